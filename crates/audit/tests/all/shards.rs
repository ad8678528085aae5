//! A sharded log is still one log. It verifies as a whole, shard by shard, and without its old shards.
#![allow(clippy::print_stdout)]

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use audit::{
    AuditEvent, AuditLog, Checkpoint, Hex, LogOptions, OpenLogError, RotationPeriod, ShardPolicy,
    ShareSetInfo,
};
use auditor::{ConsistencyProof, InclusionProof, LogVerifyOptions, LogVerifyReport, verify};
use test_support::copy_directory;
use test_support::kills::{kill_after, kill_delays};

use crate::common::*;

fn check(directory: &Path, fixture: &LogFixture) -> LogVerifyReport {
    verify(directory, &fixture.node.key, LogVerifyOptions::default()).unwrap()
}

fn shard(fixture: &LogFixture, first: u64) -> PathBuf {
    fixture.path(&format!("shards/{first:012}"))
}

/// A log with closed shards of 300 and 10 entries. The current shard has 5 signed entries and one unsigned.
fn three_shards() -> (LogFixture, Vec<Checkpoint>) {
    let fixture = LogFixture::with_anchor();
    let log = fixture.create();
    let mut checkpoints = Vec::new();
    append_up_to(&log, 7);
    fixture.checkpoint(&log);
    checkpoints.push(log.last_checkpoint());
    append_up_to(&log, 300);
    checkpoints.push(fixture.rotate(&log));
    append_up_to(&log, 310);
    checkpoints.push(fixture.rotate(&log));
    append_up_to(&log, 315);
    fixture.checkpoint(&log);
    checkpoints.push(log.last_checkpoint());
    log.append_blocking(locked()).unwrap();
    drop(log);
    (fixture, checkpoints)
}

#[test]
fn a_chain_of_shards_verifies_as_one_log_and_each_shard_by_itself() {
    let (fixture, checkpoints) = three_shards();
    let report = check(&fixture.dir(), &fixture);
    assert_eq!((report.size, report.signed, report.shards), (316, 315, 3));
    assert_eq!((report.begin, report.unsigned_tail), (0, 1));
    let all = entries(&fixture.dir());
    assert_eq!(all.len(), 316);
    let AuditEvent::ShardOpened { checkpoint, .. } = &all[300].event else {
        panic!("{:?}", all[300]);
    };
    assert_eq!(checkpoint, checkpoints[1].note());

    let away = fixture.root.path().join("away");
    copy_directory(&shard(&fixture, 300), &away);
    let report = check(&away, &fixture);
    assert_eq!((report.begin, report.size, report.signed), (300, 310, 310));
    assert_eq!(check(&shard(&fixture, 0), &fixture).size, 300);
}

#[test]
fn every_checkpoint_is_found_again_with_the_old_shards_and_without_them() {
    let (fixture, checkpoints) = three_shards();
    let seen: Vec<PathBuf> = (0..checkpoints.len())
        .map(|number| {
            let path = fixture.root.path().join(format!("seen-{number}"));
            fs::write(&path, checkpoints[number].note()).unwrap();
            path
        })
        .collect();
    let with_seen = |shards: Vec<PathBuf>| {
        let options = LogVerifyOptions {
            known: seen
                .iter()
                .map(|path| stored_checkpoint(path, &fixture.node.key))
                .collect(),
            shards,
            ..LogVerifyOptions::default()
        };
        verify(&fixture.dir(), &fixture.node.key, options)
    };
    assert_eq!(with_seen(Vec::new()).unwrap().seen, 4);
    let away = fixture.root.path().join("away");
    fs::rename(shard(&fixture, 0), &away).unwrap();
    let report = with_seen(Vec::new()).unwrap();
    assert_eq!(
        (report.begin, report.seen),
        (300, 4),
        "by the hashes in the tiles"
    );
    assert_eq!(with_seen(vec![away.clone()]).unwrap().begin, 0);
    for old in &checkpoints {
        for new in checkpoints
            .iter()
            .filter(|new| new.head().size >= old.head().size)
        {
            let proof = ConsistencyProof::make(&fixture.dir(), old, new).unwrap();
            assert_eq!(proof.check(old.head(), &fixture.node.key).unwrap(), *new);
        }
    }
    let last = checkpoints.last().unwrap();
    let proof = InclusionProof::build(&fixture.dir(), last, 299).unwrap();
    assert_eq!(proof.check(&fixture.node.key).unwrap(), *last);

    fs::remove_dir_all(fixture.path("tile")).unwrap();
    let message = with_seen(Vec::new()).unwrap_err().to_string();
    assert!(
        message.ends_with(
            "neither those entries nor their tiles are available: the log begins with entry 300"
        ),
        "{message}"
    );
    let message = verify(
        &fixture.dir(),
        &fixture.node.key,
        LogVerifyOptions::default(),
    );
    let message = message.unwrap_err().to_string();
    assert!(
        message.ends_with("/tile is missing"),
        "nothing else knows of the entries before: {message}"
    );

    fs::rename(&away, shard(&fixture, 0)).unwrap();
    fs::rename(shard(&fixture, 300), &away).unwrap();
    let message = error_chain(&with_seen(Vec::new()).unwrap_err());
    assert!(
        message.contains(
            "it begins with entry 310, but the previous shard ends just before entry 300"
        ),
        "{message}"
    );
}

#[test]
fn any_changed_byte_of_a_closed_shard_is_noticed_and_named() {
    let (fixture, _) = three_shards();
    let copy = fixture.copy();
    for (first, name) in [(0, "journal"), (300, "journal")] {
        let path = copy.dir().join(format!("shards/{first:012}/{name}"));
        let good = fs::read(&path).unwrap();
        for _ in 0..short_or_long(60, 2000) {
            let mut random = [0; 5];
            getrandom::fill(&mut random).unwrap();
            let at = u32::from_le_bytes(random[..4].try_into().unwrap()) as usize % good.len();
            let mut changed = good.clone();
            changed[at] ^= random[4] | 1;
            fs::write(&path, &changed).unwrap();
            let message =
                verify(&copy.dir(), &fixture.node.key, LogVerifyOptions::default()).unwrap_err();
            let message = error_chain(&message);
            let entry = message.contains("entry ") && message.contains(" at byte ");
            assert!(entry || message.contains("journal"), "byte {at}: {message}");
        }
        for cut in [1, 100, good.len() / 2] {
            fs::write(&path, &good[..good.len() - cut]).unwrap();
            assert!(verify(&copy.dir(), &fixture.node.key, LogVerifyOptions::default()).is_err());
        }
        fs::write(&path, &good).unwrap();
    }
    check(&copy.dir(), &copy);
}

#[test]
fn anchors_nonces_generation_and_drills_are_known_after_a_rotation() {
    let fixture = LogFixture::with_anchor();
    let log = fixture.create();
    log.append_blocking(AuditEvent::CustomerAdded(customer_change("acme", 4)))
        .unwrap();
    log.append_blocking(AuditEvent::CustomerSuspended(customer_change("acme", 5)))
        .unwrap();
    log.append_blocking(AuditEvent::CustomerAdded(customer_change("bank", 6)))
        .unwrap();
    let set = ShareSetInfo {
        set: Hex([0x5e; 16]),
        epoch: 1,
        m: 2,
        n: 3,
    };
    let drill = AuditEvent::Drill {
        kind: "unlock".to_owned(),
        set,
        backup: Hex([1; 32]),
        holders: Vec::new(),
        keys: 1,
        outcome: "good".to_owned(),
        reason: None,
        held: Some(1_700_000_000),
    };
    log.append_blocking(drill).unwrap();
    let mut share = request(1);
    share.expires = u64::MAX >> 12;
    log.append_blocking(AuditEvent::ServerShare {
        request: share.clone(),
    })
    .unwrap();
    log.append_blocking(AuditEvent::SealKeyDestroyed {
        hsm: "1a2b".to_owned(),
        key: "dta-seal-1".to_owned(),
        reason: "superseded".to_owned(),
    })
    .unwrap();
    log.append_blocking(AuditEvent::HsmDeclaredGone {
        hsm: "3c4d".to_owned(),
        keys: vec!["dta-seal-1".to_owned()],
        tried: Vec::new(),
        operator: 0.into(),
    })
    .unwrap();
    fixture.rotate(&log);
    fixture.rotate(&log);
    drop(log);

    let first = &entries(&fixture.dir())
        .into_iter()
        .rev()
        .find(|entry| entry.event.name() == "shard-opened")
        .unwrap();
    let AuditEvent::ShardOpened {
        drills,
        begun,
        generation,
        anchors,
        destroyed,
        gone,
        ..
    } = &first.event
    else {
        panic!("{first:?}");
    };
    assert_eq!(
        drills.values().copied().collect::<Vec<_>>(),
        [1_700_000_000]
    );
    assert_eq!((*generation, *begun), (Some(5), Some(6)));
    assert_eq!(anchors.len(), 1);
    assert_eq!(
        (&*destroyed[0].key, &*destroyed[0].reason),
        ("dta-seal-1", "superseded")
    );
    assert_eq!(destroyed.len(), 1);
    assert_eq!((gone.len(), &*gone[0].hsm), (1, "3c4d"));
    let (log, recovered) = fixture.open().unwrap();
    assert_eq!(
        recovered.registry.latest,
        Some(5),
        "the new customer's entries are not all there"
    );
    assert!(
        recovered
            .recent_nonces(0)
            .any(|nonce| nonce.nonce == share.nonce)
    );
    drop(log);

    fs::remove_file(fixture.anchor_file()).unwrap();
    assert!(matches!(
        fixture.open().unwrap_err(),
        OpenLogError::AnchorMissing { .. }
    ));
}

#[test]
fn the_shard_with_the_last_nonces_is_not_done_without() {
    let (fixture, _) = three_shards();
    fs::remove_dir_all(fixture.path("shards")).unwrap();
    let error = fixture.open().unwrap_err();
    assert!(
        error
            .to_string()
            .ends_with("which begins with entry 310, is missing"),
        "{error}"
    );
    assert!(
        error
            .remedy()
            .unwrap()
            .starts_with("put the missing shards back")
    );
}

#[test]
fn an_entry_too_many_in_a_closed_shard_is_named_there() {
    let (fixture, _) = three_shards();
    let path = shard(&fixture, 0).join("journal");
    let good = journal_entries(&path);
    let next = journal_entries(&shard(&fixture, 300).join("journal"));
    for more in [&good[299], &next[0]] {
        let mut entries = good.clone();
        entries.push(more.clone());
        renumber(&mut entries, 0);
        forge(&path, &entries);
        let message = verify(
            &fixture.dir(),
            &fixture.node.key,
            LogVerifyOptions::default(),
        )
        .unwrap_err();
        let expected = format!(
            "{} has an extra entry 300: its closing checkpoint ",
            path.display()
        );
        assert!(message.to_string().starts_with(&expected), "{message}");
        assert!(
            message.to_string().ends_with("covers only 300 entries"),
            "{message}"
        );
        let mut signed =
            auditor::SignedEntries::open(&fixture.dir(), &fixture.node.key, &[]).unwrap();
        let read = loop {
            match signed.next_entry() {
                Ok(Some(_)) => {}
                other => break other.map(|_| ()),
            }
        };
        let read = read.unwrap_err().to_string();
        let named = read.contains("entry 300") && read.contains(&path.display().to_string());
        assert!(named, "{read}");
    }
}

#[test]
fn a_start_does_not_believe_a_closed_shard_that_was_written_anew() {
    let (fixture, _) = three_shards();
    rewrite(&shard(&fixture, 300).join("journal"), 5);
    let error = fixture.open().unwrap_err();
    assert!(
        matches!(error, OpenLogError::NotContinued { .. }),
        "{error}"
    );
    assert!(error.remedy().unwrap().contains("dta audit verify"));
}

#[test]
fn all_entries_are_read_back_through_the_shards_that_are_left() {
    let (fixture, _) = three_shards();
    let read = |fixture: &LogFixture| {
        let mut indexes = Vec::new();
        let (log, _) = fixture.open().unwrap();
        log.replay(|entry, _| indexes.push(entry.index)).unwrap();
        indexes
    };
    assert!(read(&fixture).into_iter().eq(0..316));
    let mut later = fixture.copy();
    later.options.look_back = Duration::ZERO;
    fs::remove_dir_all(shard(&later, 0)).unwrap();
    assert!(read(&later).into_iter().eq(300..316));
}

#[test]
fn a_shard_in_a_folder_of_another_name_is_told_at_the_start() {
    let (fixture, _) = three_shards();
    fs::rename(shard(&fixture, 300), shard(&fixture, 301)).unwrap();
    let error = fixture.open().unwrap_err();
    let message = error.to_string();
    assert!(
        message.ends_with("begins with entry 300, so its folder should be named 000000000300"),
        "{message}"
    );
    assert!(error.remedy().unwrap().contains("12 digits"));
}

#[test]
fn an_older_copy_in_the_anchor_directory_is_compared_by_the_tiles_or_the_journals() {
    let (mut fixture, checkpoints) = three_shards();
    fs::write(fixture.anchor_file(), checkpoints[0].note()).unwrap();
    drop(fixture.open().unwrap());
    fs::write(fixture.anchor_file(), checkpoints[0].note()).unwrap();
    fs::remove_dir_all(fixture.path("tile")).unwrap();
    // A file in the folder's place keeps the log from deriving the tiles again.
    fs::write(fixture.path("tile"), "").unwrap();
    drop(fixture.open().unwrap());

    fixture.options.look_back = Duration::ZERO;
    fs::remove_dir_all(shard(&fixture, 0)).unwrap();
    let error = fixture.open().unwrap_err();
    assert!(matches!(error, OpenLogError::Tiles(_)), "{error}");
}

/// An open log with shards that were closed at 10 and at 20 entries, and its HSM checkpoints at 5, 10 and 15 entries.
/// The tiles end at 15, as they do just after the second shard is closed.
fn just_closed(fixture: &LogFixture) -> (AuditLog, Vec<Vec<u8>>) {
    let log = fixture.create();
    let mut checkpoints = Vec::new();
    for size in [5, 10, 15] {
        append_up_to(&log, size);
        if size == 10 {
            fixture.rotate(&log);
        } else {
            fixture.checkpoint(&log);
        }
        checkpoints.push(log.hsm_checkpoint());
    }
    let earlier = fixture.copy();

    append_up_to(&log, 20);
    fixture.rotate(&log);
    // After this checkpoint no order for tiles is left, even if the rotation was tried twice.
    fixture.checkpoint(&log);
    fs::remove_dir_all(fixture.path("tile")).unwrap();
    copy_directory(&earlier.path("tile"), &fixture.path("tile"));
    (log, checkpoints)
}

#[test]
fn an_hsm_checkpoint_is_found_before_the_closed_shard_has_its_tiles() {
    let fixture = LogFixture::new();
    let (log, checkpoints) = just_closed(&fixture);
    for kept in &checkpoints {
        log.check_hsm_checkpoint(kept).unwrap();
    }

    // A head is computed once, however often it is asked for.
    for folder in [
        shard(&fixture, 0),
        shard(&fixture, 10),
        fixture.path("tile"),
    ] {
        fs::remove_dir_all(folder).unwrap();
    }
    for kept in &checkpoints {
        log.check_hsm_checkpoint(kept).unwrap();
    }
}

#[test]
fn a_spare_hsms_checkpoint_of_an_archived_shard_needs_the_tiles() {
    let fixture = LogFixture::new();
    let (log, checkpoints) = just_closed(&fixture);
    fs::remove_dir_all(shard(&fixture, 0)).unwrap();
    log.check_hsm_checkpoint(&checkpoints[0]).unwrap();

    let fixture = LogFixture::new();
    let (log, checkpoints) = just_closed(&fixture);
    fs::remove_dir_all(shard(&fixture, 0)).unwrap();
    fs::remove_dir_all(fixture.path("tile")).unwrap();
    log.check_hsm_checkpoint(&checkpoints[1]).unwrap();
    let error = log.check_hsm_checkpoint(&checkpoints[0]).unwrap_err();
    assert!(error.to_string().contains("cannot be checked"), "{error}");
    assert!(!error.contradicts_checkpoint());
}

#[test]
fn an_hsm_checkpoint_refuses_a_forked_rewritten_cut_or_missing_shard_that_has_no_tiles() {
    let fixture = LogFixture::new();
    let (log, checkpoints) = just_closed(&fixture);
    let other = LogFixture::filled(12, 0);
    let (fork, _) = other.open().unwrap();
    let error = log
        .check_hsm_checkpoint(&fork.hsm_checkpoint())
        .unwrap_err();
    assert!(
        matches!(error, OpenLogError::Differs { size: 12, .. }),
        "{error}"
    );

    // Both changes lie after the entries that the checkpoint covers.
    let journal = shard(&fixture, 10).join("journal");
    let refusal = || {
        log.check_hsm_checkpoint(&checkpoints[2])
            .unwrap_err()
            .to_string()
    };
    rewrite(&journal, 8);
    assert!(refusal().contains("do not match"), "{}", refusal());
    forge(&journal, &journal_entries(&journal)[..7]);
    assert!(refusal().contains("is missing"), "{}", refusal());

    fs::remove_dir_all(shard(&fixture, 10)).unwrap();
    assert!(refusal().contains("is missing"), "{}", refusal());
}

#[test]
fn the_checkpoint_of_a_rotation_that_fails_gets_its_tiles() {
    let fixture = LogFixture::new();
    let log = fixture.create();
    append_up_to(&log, 10);
    fs::create_dir(fixture.path("journal.new")).unwrap();
    log.rotate(|text| fixture.node.sign(text)).unwrap_err();

    assert_eq!(log.last_checkpoint().head().size, 10);
    assert!(log.wait_for_tiles(Duration::from_secs(60)));
    assert!(log.snapshot().prove(5).unwrap().is_some());
}

#[test]
fn a_reader_skips_the_folder_that_a_rotation_has_just_taken_back() {
    let fixture = LogFixture::filled(3, 0);
    fs::create_dir(fixture.path("shards")).unwrap();
    // A link to nowhere is listed, and then cannot be opened.
    std::os::unix::fs::symlink("gone", shard(&fixture, 0)).unwrap();
    assert_eq!(audit::shards::find(&fixture.dir(), &[]).unwrap().len(), 1);
}

#[test]
fn a_shard_is_due_by_the_calendar_and_by_its_size() {
    let clock = ManualClock::at(START_MILLIS);
    let policy = |period, bytes| ShardPolicy { period, bytes };
    let due = |policy, later: u64| {
        let mut fixture = LogFixture::new();
        fixture.options.clock = clock.clone();
        fixture.options.shards = policy;
        clock.set(START_MILLIS);
        let log = fixture.create();
        assert!(!log.rotation_due(), "an empty one is never closed");
        log.append_blocking(locked()).unwrap();
        clock.set(START_MILLIS + later);
        log.rotation_due()
    };
    const DAY: u64 = 86_400_000;
    assert!(!due(policy(RotationPeriod::Month, u64::MAX), 9 * DAY));
    assert!(due(policy(RotationPeriod::Month, u64::MAX), 11 * DAY));
    assert!(due(policy(RotationPeriod::Day, u64::MAX), DAY));
    assert!(!due(policy(RotationPeriod::Year, u64::MAX), 11 * DAY));
    assert!(due(policy(RotationPeriod::Year, u64::MAX), 45 * DAY));
    assert!(!due(policy(RotationPeriod::Never, u64::MAX), 400 * DAY));
    assert!(due(policy(RotationPeriod::Never, 100), 0));
}

#[test]
fn a_rotation_whose_checkpoint_is_not_signed_changes_nothing() {
    let fixture = LogFixture::with_anchor();
    let log = fixture.create();
    append_up_to(&log, 5);
    let error = log
        .rotate(|_| Err::<Vec<u8>, _>("the HSM is away"))
        .unwrap_err();
    assert_eq!(
        error_chain(&error),
        "cannot create the shard's closing checkpoint: the audit checkpoint could not be signed: \
         the HSM is away"
    );
    log.append_blocking(locked()).unwrap();
    let slow = |text: &[u8]| {
        std::thread::sleep(Duration::from_millis(1300));
        fixture.node.sign(text)
    };
    std::thread::scope(|scope| {
        let rotation = scope.spawn(|| log.rotate(slow));
        std::thread::sleep(Duration::from_millis(300));
        log.append_blocking(locked()).unwrap();
        let error = rotation.join().unwrap().unwrap_err();
        assert_eq!(
            error.to_string(),
            "closing the shard took longer than 1000 ms"
        );
    });
    assert!(!log.unsigned_for().is_zero(), "an entry came meanwhile");
    fixture.rotate(&log);
    drop(log);
    assert_eq!(check(&fixture.dir(), &fixture).shards, 2);
}

#[test]
fn another_journal_where_the_shard_goes_is_not_overwritten() {
    let fixture = LogFixture::new();
    let log = fixture.create();
    append_up_to(&log, 5);
    fs::create_dir_all(shard(&fixture, 0)).unwrap();
    fs::write(shard(&fixture, 0).join("journal"), "somebody else's").unwrap();
    let error = log.rotate(|text| fixture.node.sign(text)).unwrap_err();
    assert!(
        error
            .to_string()
            .ends_with("already holds a different journal from the one being closed"),
        "{error}"
    );
    fs::remove_dir_all(shard(&fixture, 0)).unwrap();
    fixture.rotate(&log);
}

#[test]
fn a_second_authority_is_refused_before_and_after_a_rotation() {
    let fixture = LogFixture::new();
    let log = fixture.create();
    append_up_to(&log, 5);
    assert!(matches!(
        fixture.open().unwrap_err(),
        OpenLogError::InUse { .. }
    ));
    fixture.rotate(&log);
    assert!(matches!(
        fixture.open().unwrap_err(),
        OpenLogError::InUse { .. }
    ));
    drop(log);
    fixture.open().unwrap();
}

/// The environment variable that makes [`child`] run. It holds the log's directory.
const CHILD: &str = "DTA_TEST_AUDIT_ROTATE";

/// Appends and rotates until it is killed.
#[test]
#[ignore = "another test runs it as a child process"]
fn child() {
    let directory = std::env::var_os(CHILD).unwrap();
    let node = SoftwareNodeKey::new(7);
    let options = LogOptions {
        reserve_bytes: 4096,
        ..LogOptions::default()
    };
    let (log, _) = AuditLog::open(Path::new(&directory), &node.key, options).unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for number in 0..u64::MAX {
                log.append_blocking(client_share(number)).unwrap();
            }
        });
        loop {
            let rotation = log.rotate(|text| node.sign(text));
            log.checkpoint(|text| node.sign(text)).unwrap();
            if rotation.is_ok() {
                println!("> rotated");
            }
        }
    });
}

#[test]
fn a_failed_drill_is_not_carried_into_the_next_shard() {
    let fixture = LogFixture::new();
    let log = fixture.create();
    for (outcome, held) in [("good", 1), ("failed", 2)] {
        let drill = AuditEvent::Drill {
            kind: "unlock".to_owned(),
            set: crate::plausibility::set(1),
            backup: Hex([1; 32]),
            holders: Vec::new(),
            keys: 1,
            outcome: outcome.to_owned(),
            reason: None,
            held: Some(held),
        };
        log.append_blocking(drill).unwrap();
    }
    fixture.rotate(&log);

    let opening = entries(&fixture.dir()).pop().unwrap().event;
    assert!(
        matches!(&opening, AuditEvent::ShardOpened { drills, .. } if drills.values().eq(&[1])),
        "{opening:?}"
    );
}

#[test]
fn the_nonces_of_every_shard_can_be_burnt_again() {
    let fixture = LogFixture::short();
    let (log, _) = fixture.open().unwrap();
    let mut burnt = 0;
    log.visit_nonces(START_MILLIS / 1000, |_| burnt += 1)
        .unwrap();
    assert_eq!(burnt, 14, "every entry but `shard-opened`");
}

#[test]
fn an_open_log_takes_nothing_from_a_journal_that_was_rewritten() {
    let fixture = LogFixture::new();
    let log = fixture.create();
    append_up_to(&log, 7);
    fixture.checkpoint(&log);
    let journal = fixture.path("journal");
    let good = fs::read(&journal).unwrap();
    rewrite(&journal, 3);

    let rotated = log.rotate(|text| fixture.node.sign(text));
    for message in [
        error_chain(&log.replay(|_, _| ()).unwrap_err()),
        error_chain(&log.visit_nonces(0, |_| ()).unwrap_err()),
        error_chain(&rotated.unwrap_err()),
    ] {
        assert!(
            message.ends_with("journal was rewritten while the authority was running"),
            "{message}"
        );
    }

    fs::write(&journal, good).unwrap();
    fixture.rotate(&log);
    log.visit_nonces(0, |_| ()).unwrap();
    rewrite(&shard(&fixture, 0).join("journal"), 3);
    let error = log.visit_nonces(0, |_| ()).unwrap_err();
    assert!(matches!(error, OpenLogError::Rewritten { .. }), "{error}");
}

#[test]
fn no_shard_is_closed_after_somebody_wrote_to_its_anchor_or_its_journal() {
    let fixture = LogFixture::with_anchor();
    let log = fixture.create();
    for (path, expected) in [
        (fixture.anchor_file(), "was changed by somebody else"),
        (
            fixture.path("journal"),
            "does not end with a complete entry",
        ),
    ] {
        let good = fs::read(&path).unwrap();
        fs::write(&path, [&good[..], b"x"].concat()).unwrap();
        let message = error_chain(&log.rotate(|text| fixture.node.sign(text)).unwrap_err());
        assert!(message.ends_with(expected), "{message}");
        let file = fs::File::options().write(true).open(&path).unwrap();
        file.set_len(good.len() as u64).unwrap();
    }
    fixture.rotate(&log);
}

mod slow {
    use super::*;

    #[test]
    fn killed_at_any_moment_of_a_rotation_the_log_goes_on_and_is_whole() {
        let mut fixture = LogFixture::new();
        drop(fixture.create());
        let mut shards = 0;
        for (round, delay) in kill_delays(40, 1000, 15..100).enumerate() {
            if round % 20 == 19 {
                fixture = LogFixture::new();
                drop(fixture.create());
            }
            let mut child = Command::new(std::env::current_exe().unwrap())
                .args(["--exact", "--ignored", "shards::child", "--nocapture"])
                .env(CHILD, fixture.dir())
                .stdout(Stdio::piped())
                .spawn()
                .unwrap();

            // On a slow machine, most kills would otherwise come before the first rotation.
            let mut message = BufReader::new(child.stdout.take().unwrap()).lines();
            assert!(round % 2 == 1 || message.any(|line| line.unwrap().ends_with("> rotated")));
            kill_after(&mut child, delay);

            let (log, _) = fixture
                .open()
                .unwrap_or_else(|error| panic!("round {round}: {}", error_chain(&error)));
            assert!(log.wait_for_tiles(Duration::from_secs(20)), "round {round}");
            drop(log);
            let report = verify(
                &fixture.dir(),
                &fixture.node.key,
                LogVerifyOptions::default(),
            )
            .unwrap_or_else(|error| panic!("round {round}: {}", error_chain(&error)));
            assert_eq!(report.begin, 0);
            shards = shards.max(report.shards);
        }
        assert!(shards > 5, "only {shards} shards were made");
    }
}
