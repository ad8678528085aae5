//! Continuing a log beside a restored state directory, and starting a new log after the old one is lost.

use std::fs;

use audit::{CustomerChange, Event, Hex, Log, OpenError, Roots, Set};
use auditor::{VerifyOptions, anchored_checkpoint, copy_log};

use crate::common::Place;

fn restored(generation: u64, before: Option<String>) -> Event {
    Event::Restored {
        backup: Hex([0xba; 32]),
        made: 1_795_200_480,
        manifest: Hex([0x3b; 32]),
        set: Set {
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
    }
}

fn suspended(generation: u64) -> Event {
    Event::CustomerSuspended(CustomerChange {
        customer: "acme".to_owned(),
        generation,
        roots: Roots::default(),
        operator: None,
    })
}

#[test]
fn after_a_restore_the_generation_is_the_restored_one_and_counts_on_from_there() {
    let place = Place::new();
    let log = place.create();
    log.append_blocking(suspended(7)).unwrap();
    log.append_blocking(restored(4, None)).unwrap();
    place.checkpoint(&log);
    drop(log);
    let (log, recovered) = place.open().unwrap();
    assert_eq!(recovered.registry.latest, Some(4));
    log.append_blocking(suspended(5)).unwrap();
    drop(log);
    assert_eq!(place.open().unwrap().1.registry.latest, Some(5));
}

#[test]
fn a_restore_that_no_checkpoint_covers_is_refused() {
    let place = Place::new();
    let log = place.create();
    log.append_blocking(suspended(7)).unwrap();
    place.checkpoint(&log);
    log.append_blocking(restored(4, None)).unwrap();
    drop(log);
    let error = place.open().unwrap_err();
    assert!(
        matches!(error, OpenError::UnsignedRestore { index: 1 }),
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
    let place = Place::with_anchor();
    let log = place.create();
    for generation in 1..=9 {
        log.append_blocking(suspended(generation)).unwrap();
    }
    place.checkpoint(&log);
    drop(log);
    let anchor = place.root.path().join("anchor");
    let lost = anchored_checkpoint(&anchor, &place.node.key)
        .unwrap()
        .unwrap();
    assert_eq!(lost.head().size, 10, "with the entry of the anchor");
    fs::remove_dir_all(place.dir()).unwrap();

    // Unless the new log mentions the lost one, the anchor's checkpoint contradicts it.
    let options = || audit::Options {
        anchor_dir: None,
        ..place.options.clone()
    };
    let sign = |text: &[u8]| place.node.sign(text);
    let begin = |before| {
        let log = Log::create(&place.dir(), &place.node.key, options(), sign).unwrap();
        log.append_blocking(restored(9, before)).unwrap();
        place.checkpoint(&log);
    };
    begin(None);
    assert!(matches!(
        place.open().unwrap_err(),
        OpenError::Shorter { .. }
    ));
    fs::remove_dir_all(place.dir()).unwrap();

    begin(Some(lost.note().to_owned()));
    let (log, recovered) = place.open().unwrap();
    assert_eq!(recovered.registry.latest, Some(9));
    place.checkpoint(&log);
    drop(log);
    let now = anchored_checkpoint(&anchor, &place.node.key)
        .unwrap()
        .unwrap();
    assert_eq!(now.head().size, 2);
    // If the lost log's checkpoint is put back, the anchor counts as missing its copy.
    fs::write(place.anchored(), lost.note()).unwrap();
    assert!(matches!(
        place.open().unwrap_err(),
        OpenError::AnchorMissing { .. }
    ));
}

#[test]
fn a_copied_log_is_the_log_and_an_open_one_is_not_copied() {
    let place = Place::new();
    let log = place.create();
    log.append_blocking(suspended(1)).unwrap();
    place.checkpoint(&log);
    let to = place.root.path().join("copy");
    assert!(matches!(
        copy_log(&place.dir(), &to).unwrap_err(),
        OpenError::InUse { .. }
    ));
    assert!(!to.exists());
    let known = vec![("the backup".into(), log.last_checkpoint())];
    drop(log);
    copy_log(&place.dir(), &to).unwrap();
    let options = VerifyOptions {
        known,
        ..VerifyOptions::default()
    };
    let report = auditor::verify(&to, &place.node.key, options).unwrap();
    assert_eq!((report.size, report.seen), (1, 1));
    assert!(matches!(
        copy_log(&place.dir(), &to).unwrap_err(),
        OpenError::Exists { .. }
    ));
}
