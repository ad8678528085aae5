//! Entries that a start found without a checkpoint, and the checkpoint that an HSM keeps.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use audit::{AppendError, AuditEvent, AuditLog, Clock, ClockReading, OpenLogError};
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

/// Appends an unsigned entry, and restarts. The next entry reports it, and a checkpoint covers both.
fn restart_with_an_unsigned_entry(fixture: &LogFixture, log: AuditLog) -> AuditLog {
    log.append_blocking(locked()).unwrap();
    drop(log);

    let log = fixture.open_settled();
    fixture.checkpoint(&log);
    log
}

/// Hides the report of unsigned entries from the first pass, which checks no entry. Returns the genuine journal.
fn hide_the_report(journal: &Path) -> Vec<u8> {
    let genuine = fs::read(journal).unwrap();
    let event = b"unsigned-found";
    let at = genuine.windows(event.len()).position(|it| it == event);

    let mut forged = genuine.clone();
    forged[at.unwrap()] = b'x';
    fs::write(journal, forged).unwrap();
    genuine
}

/// Puts a journal back when it is asked for the time, which a start does between its two passes.
struct RewritingClock {
    journal: PathBuf,
    genuine: Vec<u8>,
    inner: Arc<dyn Clock>,
}

impl Clock for RewritingClock {
    fn now(&self) -> ClockReading {
        if fs::read(&self.journal).unwrap() != self.genuine {
            fs::write(&self.journal, &self.genuine).unwrap();
        }
        self.inner.now()
    }
}

#[test]
fn a_journal_that_is_rewritten_between_the_two_passes_of_a_start_is_refused() {
    let mut fixture = LogFixture::filled(3, 0);
    drop(restart_with_an_unsigned_entry(
        &fixture,
        fixture.open_settled(),
    ));

    let journal = fixture.path("journal");
    fixture.options.clock = Arc::new(RewritingClock {
        genuine: hide_the_report(&journal),
        journal,
        inner: Arc::clone(&fixture.options.clock),
    });
    test_support::assert_refused(fixture.open(), "journal was rewritten");
    fixture.open().unwrap();
}

#[test]
fn a_closed_shard_that_is_rewritten_between_the_two_passes_of_a_start_is_refused() {
    let mut fixture = LogFixture::filled(3, 0);
    fixture.options.look_back = Duration::MAX;

    // A pass reads up to 16 blocks ahead of the entry that it visits, and each shard takes a block.
    let log = fixture.open_settled();
    for number in 0..20 {
        log.append_blocking(client_share(number)).unwrap();
        fixture.rotate(&log);
    }
    let first = log.tree_head().size - 1;
    let log = restart_with_an_unsigned_entry(&fixture, log);
    fixture.rotate(&log);
    drop(log);

    let journal = fixture.path(&format!("shards/{first:012}/journal"));
    let genuine = hide_the_report(&journal);
    let options = fixture.options.clone();
    let opened = AuditLog::open_with(&fixture.dir(), &fixture.node.key, options, |entry, _| {
        if entry.index == 0 {
            fs::write(&journal, &genuine).unwrap();
        }
    });
    test_support::assert_refused(opened, "journal was rewritten");
    fixture.open().unwrap();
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
