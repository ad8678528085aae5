//! Continuing a log beside a restored state directory, and starting a new log after the old one is lost.

use std::fs;

use audit::{
    AuditEvent, AuditLog, CustomerChange, Hex, OpenLogError, RegistryRoots, ShareSetInfo, Timestamp,
};
use auditor::{LogVerifyOptions, anchored_checkpoint, copy_log};

use crate::common::{LogFixture, ManualClock, START_MILLIS};
use crate::plausibility::{holders, set};

pub fn restored(generation: u64, before: Option<String>) -> AuditEvent {
    AuditEvent::Restored {
        undone_epoch: None,
        backup_epoch: None,
        backup: Hex([0xba; 32]),
        made: 1_795_200_480,
        manifest: Hex([0x3b; 32]),
        set: ShareSetInfo {
            set: Hex([0x5f; 16]),
            epoch: 1,
            m: 2,
            n: 3,
        },
        generation,
        registry: None,
        since: None,
        lost: None,
        before,
        destroyed: Vec::new(),
        powers: None,
    }
}

fn suspended(generation: u64) -> AuditEvent {
    AuditEvent::CustomerSuspended(CustomerChange {
        customer: "acme".to_owned(),
        generation,
        roots: RegistryRoots::default(),
        operator: None,
    })
}

#[test]
fn after_a_restore_the_generation_is_the_restored_one_and_counts_on_from_there() {
    let fixture = LogFixture::new();
    let log = fixture.create();
    log.append_blocking(suspended(7)).unwrap();
    log.append_blocking(restored(4, None)).unwrap();
    fixture.checkpoint(&log);
    drop(log);
    let (log, recovered) = fixture.open().unwrap();
    assert_eq!(recovered.registry.latest, Some(4));
    log.append_blocking(suspended(5)).unwrap();
    drop(log);
    assert_eq!(fixture.open().unwrap().1.registry.latest, Some(5));
}

#[test]
fn a_restore_that_no_checkpoint_covers_is_refused() {
    let fixture = LogFixture::new();
    let log = fixture.create();
    log.append_blocking(suspended(7)).unwrap();
    fixture.checkpoint(&log);
    log.append_blocking(restored(4, None)).unwrap();
    drop(log);
    let error = fixture.open().unwrap_err();
    assert!(
        matches!(error, OpenLogError::UnsignedRestore { index: 1 }),
        "{error}"
    );
    assert_eq!(
        error.to_string(),
        "entry 1 of the audit log records a restore of the state directory, but no checkpoint \
         covers it"
    );
}

#[test]
fn a_log_begun_anew_takes_over_an_anchor_that_holds_the_lost_one() {
    let fixture = LogFixture::with_anchor();
    let log = fixture.create();
    for generation in 1..=9 {
        log.append_blocking(suspended(generation)).unwrap();
    }
    fixture.checkpoint(&log);
    drop(log);
    let anchor = fixture.root.path().join("anchor");
    let lost = anchored_checkpoint(&anchor, &fixture.node.key)
        .unwrap()
        .unwrap();
    assert_eq!(lost.head().size, 10, "with the entry of the anchor");
    fs::remove_dir_all(fixture.dir()).unwrap();

    // Unless the new log mentions the lost one, the anchor's checkpoint contradicts it.
    let options = || audit::LogOptions {
        anchor_dir: None,
        ..fixture.options.clone()
    };
    let sign = |text: &[u8]| fixture.node.sign(text);
    let begin = |before| {
        let log = AuditLog::create(&fixture.dir(), &fixture.node.key, options(), sign).unwrap();
        log.append_blocking(restored(9, before)).unwrap();
        fixture.checkpoint(&log);
    };
    begin(None);
    assert!(matches!(
        fixture.open().unwrap_err(),
        OpenLogError::Shorter { .. }
    ));
    fs::remove_dir_all(fixture.dir()).unwrap();

    begin(Some(lost.note().to_owned()));
    let (log, recovered) = fixture.open().unwrap();
    assert_eq!(recovered.registry.latest, Some(9));
    fixture.checkpoint(&log);
    drop(log);
    let now = anchored_checkpoint(&anchor, &fixture.node.key)
        .unwrap()
        .unwrap();
    assert_eq!(now.head().size, 2);
    // If the lost log's checkpoint is put back, the anchor counts as missing its copy.
    fs::write(fixture.anchor_file(), lost.note()).unwrap();
    assert!(matches!(
        fixture.open().unwrap_err(),
        OpenLogError::AnchorMissing { .. }
    ));
}

#[test]
fn a_copied_log_is_the_log_and_an_open_one_is_not_copied() {
    let fixture = LogFixture::new();
    let log = fixture.create();
    log.append_blocking(suspended(1)).unwrap();
    fixture.checkpoint(&log);
    let to = fixture.root.path().join("copy");
    assert!(matches!(
        copy_log(&fixture.dir(), &to).unwrap_err(),
        OpenLogError::InUse { .. }
    ));
    assert!(!to.exists());
    let known = vec![("the backup".into(), log.last_checkpoint())];
    drop(log);
    copy_log(&fixture.dir(), &to).unwrap();
    let options = LogVerifyOptions {
        known,
        ..LogVerifyOptions::default()
    };
    let report = auditor::verify(&to, &fixture.node.key, options).unwrap();
    assert_eq!((report.size, report.seen), (1, 1));
    assert!(matches!(
        copy_log(&fixture.dir(), &to).unwrap_err(),
        OpenLogError::Exists { .. }
    ));
}

#[test]
fn only_a_signed_unlock_ends_a_restore_and_vouches_for_a_registry() {
    let root = Hex([0xa5; 32]);
    for is_signed in [true, false] {
        let fixture = LogFixture::new();
        let log = fixture.create();
        log.append_blocking(restored(4, None)).unwrap();
        fixture.checkpoint(&log);
        let unlocked = AuditEvent::Unlocked {
            session: "2f1c".to_owned(),
            set: set(1),
            holders: holders(&["alice", "bob"]),
            generation: 4,
            registry: Some(root),
            log_key_check: None,
            powers: None,
            tokens: Vec::new(),
        };
        log.append_blocking(unlocked).unwrap();
        // A change without a root must not make the log forget the root that it knows.
        log.append_blocking(suspended(5)).unwrap();
        if is_signed {
            fixture.checkpoint(&log);
        }
        drop(log);

        // The checkpoint of the next start covers the unlock too, but gives it no weight.
        for _ in 0..2 {
            let (log, recovered) = fixture.open().unwrap();
            assert_eq!(recovered.registry.root, is_signed.then_some(root));
            assert_eq!(recovered.registry.session.is_some(), is_signed);
            let pending = log.pending_restore(&recovered).unwrap();
            assert_eq!(pending.is_none(), is_signed);
            fixture.checkpoint(&log);
        }
    }
}

#[test]
fn only_a_log_begun_anew_since_may_ignore_the_hsms_checkpoint() {
    let mut anew = restored(4, None);
    if let AuditEvent::Restored { registry, .. } = &mut anew {
        *registry = Some(Hex([0xa5; 32]));
    }

    // The log's entries, and when the log of the HSM's checkpoint was begun anew.
    for (events, begun, is_ignored) in [
        (vec![anew.clone()], None, true),
        (vec![anew.clone()], Some(START_MILLIS - 1), true),
        (vec![anew.clone()], Some(START_MILLIS), false),
        (vec![anew.clone()], Some(START_MILLIS + 1), false),
        (vec![suspended(1), anew], None, false),
        (vec![restored(4, None)], None, false),
    ] {
        let mut fixture = LogFixture::new();
        fixture.options.clock = ManualClock::at(START_MILLIS);
        let log = fixture.create();
        for event in &events {
            log.append_blocking(event.clone()).unwrap();
        }
        fixture.checkpoint(&log);
        drop(log);

        let hsm_checkpoint = serde_json::json!({
            "begun_anew": begun.map(Timestamp::from_unix_millis),
            "checkpoint": fixture.node.fork(99).note(),
            "v": 1,
        });
        let (log, _) = fixture.open().unwrap();
        match log.check_hsm_checkpoint(hsm_checkpoint.to_string().as_bytes()) {
            Ok(()) if is_ignored => {}
            Err(OpenLogError::Shorter { signed: 99, .. }) if !is_ignored => {}
            outcome => panic!("{events:?}, {begun:?}: {outcome:?}"),
        }
    }
}

#[test]
fn a_log_begun_anew_takes_over_no_anchor_but_the_one_that_it_names() {
    let mut fixture = LogFixture::new();
    let lost = fixture.node.fork(9);
    let log = fixture.create();
    log.append_blocking(restored(4, Some(lost.note().to_owned())))
        .unwrap();
    fixture.checkpoint(&log);
    drop(log);
    let anchor = audit::files::anchor_path(fixture.root.path(), fixture.node.key.origin());
    fixture.options.anchor_dir = Some(fixture.root.path().to_owned());

    fs::write(&anchor, fixture.node.fork(10).note()).unwrap();
    assert!(matches!(
        fixture.open(),
        Err(OpenLogError::Shorter { signed: 10, .. })
    ));
    fs::write(&anchor, lost.note()).unwrap();
    fixture.open().unwrap();
}
