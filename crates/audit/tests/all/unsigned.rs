//! Entries that a start found without a checkpoint, and the checkpoint that an HSM keeps.

use audit::{AppendError, AuditEvent, OpenLogError};
use auditor::{LogVerifyOptions, verify};

use crate::common::*;

#[test]
fn neither_a_later_checkpoint_nor_a_later_shard_makes_an_unsigned_entry_count() {
    let fixture = LogFixture::filled(3, 0);
    let hsm = "a".to_owned();
    let key = "k".to_owned();
    let reason = "removed".to_owned();
    fixture
        .open()
        .unwrap()
        .0
        .append_blocking(AuditEvent::SealKeyDestroyed { hsm, key, reason })
        .unwrap();
    let (log, recovered) = fixture.open().unwrap();
    assert_eq!(recovered.unsigned, Some(3));
    fixture.rotate(&log);
    fixture.checkpoint(&log);
    drop(log);

    let mut unsigned = Vec::new();
    let mut summary = None;
    let read = fixture.open().unwrap().0.replay(|entry, trust| {
        unsigned.extend((!trust.is_signed()).then_some(entry.index));
        if let Ok(AuditEvent::ShardOpened { destroyed, .. }) = entry.event() {
            summary = Some(destroyed);
        }
    });
    read.unwrap();
    assert_eq!((unsigned, summary), (vec![3], Some(Vec::new())));
    let report = verify(
        &fixture.dir(),
        &fixture.node.key,
        LogVerifyOptions::default(),
    )
    .unwrap();
    assert!(report.found_unsigned.into_iter().flatten().eq([3]));
}

#[test]
fn nothing_is_appended_after_the_last_entry() {
    let fixture = LogFixture::new();
    let log = fixture.create();
    log.append_last(&locked()).unwrap();
    assert!(matches!(
        log.append_blocking(locked()),
        Err(AppendError::Closed)
    ));
    fixture.checkpoint(&log);
}

#[test]
fn an_hsm_checkpoint_detects_a_truncated_or_forked_log() {
    let fixture = LogFixture::filled(3, 0);
    let older = fixture.copy();
    let (log, _) = fixture.open().unwrap();
    append_up_to(&log, 5);
    fixture.checkpoint(&log);
    let kept = log.hsm_checkpoint();
    log.check_hsm_checkpoint(&kept).unwrap();
    append_up_to(&log, 300);
    fixture.rotate(&log);
    log.wait_for_tiles(std::time::Duration::from_secs(60));
    log.check_hsm_checkpoint(&kept).unwrap();

    let (fork, _) = older.open().unwrap();
    assert!(matches!(
        fork.check_hsm_checkpoint(&kept),
        Err(OpenLogError::Shorter {
            found: 3,
            signed: 5,
            ..
        })
    ));
    fork.append_blocking(locked()).unwrap();
    append_up_to(&fork, 9);
    older.checkpoint(&fork);
    assert!(matches!(
        fork.check_hsm_checkpoint(&kept),
        Err(OpenLogError::Differs { size: 5, .. })
    ));

    // A value that the node key did not sign cannot lock anybody out.
    let made_up = String::from_utf8(kept.clone())
        .unwrap()
        .replace("\\n5\\n", "\\n500\\n");
    for value in [made_up.as_bytes(), &kept[..40], &kept.repeat(2), b""] {
        fork.check_hsm_checkpoint(value).unwrap();
    }
}

#[test]
fn an_anchor_is_missed_even_if_its_entry_is_unsigned() {
    let fixture = LogFixture::with_anchor();
    drop(fixture.create());
    assert_eq!(fixture.open().unwrap().1.unsigned, Some(0));

    std::fs::remove_file(fixture.anchor_file()).unwrap();
    assert!(matches!(
        fixture.open(),
        Err(OpenLogError::AnchorMissing { .. })
    ));
}

#[test]
fn an_entry_is_not_covered_while_its_checkpoint_is_still_being_signed() {
    let fixture = LogFixture::new();
    let log = fixture.create();
    log.append_blocking(locked()).unwrap();
    let cover = || {
        log.ensure_checkpoint_covers(1, std::time::Instant::now(), |text| fixture.node.sign(text))
    };

    let sign = |text: &[u8]| {
        assert!(matches!(
            cover(),
            Err(audit::CheckpointError::SignerTimedOut)
        ));
        fixture.node.sign(text)
    };
    log.checkpoint(sign).unwrap();
    cover().unwrap();
}
