//! Entries that a start found without a checkpoint, and the checkpoint that an HSM keeps.

use audit::{AppendError, Event, OpenError};
use auditor::{VerifyOptions, verify};

use crate::common::*;

#[test]
fn neither_a_later_checkpoint_nor_a_later_shard_makes_an_unsigned_entry_count() {
    let place = Place::filled(3, 0);
    let hsm = "a".to_owned();
    let key = "k".to_owned();
    let reason = "removed".to_owned();
    place
        .open()
        .unwrap()
        .0
        .append_blocking(Event::SealKeyDestroyed { hsm, key, reason })
        .unwrap();
    let (log, recovered) = place.open().unwrap();
    assert_eq!(recovered.unsigned, Some(3));
    place.rotate(&log);
    place.checkpoint(&log);
    drop(log);

    let mut unsigned = Vec::new();
    let mut carried = None;
    let read = place.open().unwrap().0.read_back(|entry, weight| {
        unsigned.extend((!weight.is_signed()).then_some(entry.index));
        if let Ok(Event::ShardOpened { destroyed, .. }) = entry.event() {
            carried = Some(destroyed);
        }
    });
    read.unwrap();
    assert_eq!((unsigned, carried), (vec![3], Some(Vec::new())));
    let report = verify(&place.dir(), &place.node.key, VerifyOptions::default()).unwrap();
    assert!(report.found_unsigned.into_iter().flatten().eq([3]));
}

#[test]
fn nothing_is_appended_after_the_last_entry() {
    let place = Place::new();
    let log = place.create();
    log.append_last(&locked()).unwrap();
    assert!(matches!(
        log.append_blocking(locked()),
        Err(AppendError::Closed)
    ));
    place.checkpoint(&log);
}

#[test]
fn a_keepsake_refuses_a_shorter_log_and_a_fork_and_takes_every_later_state() {
    let place = Place::filled(3, 0);
    let older = place.copy();
    let (log, _) = place.open().unwrap();
    append_up_to(&log, 5);
    place.checkpoint(&log);
    let kept = log.keepsake();
    log.check_keepsake(&kept).unwrap();
    append_up_to(&log, 300);
    place.rotate(&log);
    log.wait_for_tiles(std::time::Duration::from_secs(60));
    log.check_keepsake(&kept).unwrap();

    let (fork, _) = older.open().unwrap();
    assert!(matches!(
        fork.check_keepsake(&kept),
        Err(OpenError::Shorter {
            found: 3,
            signed: 5,
            ..
        })
    ));
    fork.append_blocking(locked()).unwrap();
    append_up_to(&fork, 9);
    older.checkpoint(&fork);
    assert!(matches!(
        fork.check_keepsake(&kept),
        Err(OpenError::Differs { size: 5, .. })
    ));

    // A value that the node key did not sign cannot lock anybody out.
    let made_up = String::from_utf8(kept.clone())
        .unwrap()
        .replace("\\n5\\n", "\\n500\\n");
    for value in [made_up.as_bytes(), &kept[..40], &kept.repeat(2), b""] {
        fork.check_keepsake(value).unwrap();
    }
}

#[test]
fn an_anchor_is_missed_even_if_its_entry_is_unsigned() {
    let place = Place::with_anchor();
    drop(place.create());
    assert_eq!(place.open().unwrap().1.unsigned, Some(0));

    std::fs::remove_file(place.anchored()).unwrap();
    assert!(matches!(place.open(), Err(OpenError::AnchorMissing { .. })));
}

#[test]
fn an_entry_is_not_covered_while_its_checkpoint_is_still_being_signed() {
    let place = Place::new();
    let log = place.create();
    log.append_blocking(locked()).unwrap();
    let cover = || log.cover(1, std::time::Instant::now(), |text| place.node.sign(text));

    let sign = |text: &[u8]| {
        assert!(matches!(cover(), Err(audit::CheckpointError::Busy)));
        place.node.sign(text)
    };
    log.checkpoint(sign).unwrap();
    cover().unwrap();
}
