//! `verify --from` skips what is already verified, and detects a log that was truncated or forked since.

use std::fs;
use std::path::{Path, PathBuf};

use audit::AuditEvent;
use auditor::{LogVerifyError, LogVerifyOptions, LogVerifyReport, verify};

use crate::common;
use crate::common::*;

/// A log of 400 entries, and a saved copy of its checkpoint.
fn kept() -> (LogFixture, PathBuf) {
    let fixture = LogFixture::filled(400, 0);
    let kept = fixture.root.path().join("kept");
    fs::copy(fixture.path("checkpoint"), &kept).unwrap();
    (fixture, kept)
}

fn check(fixture: &LogFixture, from: &Path) -> Result<LogVerifyReport, LogVerifyError> {
    let options = LogVerifyOptions {
        from: Some(common::stored_checkpoint(from, &fixture.node.key)),
        ..LogVerifyOptions::default()
    };
    verify(&fixture.dir(), &fixture.node.key, options)
}

/// Another log with the same key, which diverges after `after` entries.
fn forked(after: u64, size: u64) -> LogFixture {
    let fixture = LogFixture::new();
    let log = fixture.create();
    append_up_to(&log, after);
    log.append_blocking(AuditEvent::LogKeyExported { operator: 0.into() })
        .unwrap();
    append_up_to(&log, size);
    fixture.checkpoint(&log);
    drop(log);
    fixture
}

#[test]
fn a_log_that_was_cut_since_is_shorter() {
    let (_place, kept) = kept();
    for size in [1, 255, 256, 350, 399] {
        let fixture = LogFixture::filled(size, 0);
        let message = check(&fixture, &kept).unwrap_err().to_string();
        let expected = format!(
            "the log ends after {}, but {} covers 400: entry {size} is the first one \
             missing",
            base::plural::pluralise(size, "entry"),
            kept.display()
        );
        assert_eq!(message, expected);
    }
}

#[test]
fn a_log_that_was_forked_since_is_another_one() {
    let (_place, kept) = kept();
    for (after, size) in [(0, 400), (399, 400), (100, 420), (399, 700)] {
        let fixture = forked(after, size);
        let error = check(&fixture, &kept).unwrap_err();
        let expected = format!(
            "entries 0 to 399 are well formed but do not match {}: their root is ",
            kept.display()
        );
        assert!(error.to_string().starts_with(&expected), "{error}");
        assert!(
            error
                .remedy()
                .unwrap()
                .starts_with("keep the files as they are")
        );
    }
}

#[test]
fn a_log_that_grew_beyond_its_checkpoint_is_read_up_to_the_kept_one() {
    let (fixture, kept) = kept();
    // The copy has a slightly older checkpoint.
    let log = fixture.copy();
    let (opened, _) = log.open().unwrap();
    append_up_to(&opened, 420);
    log.checkpoint(&opened);
    let newer = log.root.path().join("newer");
    fs::write(&newer, opened.last_checkpoint().note()).unwrap();
    drop(opened);
    fs::copy(&kept, log.path("checkpoint")).unwrap();
    let report = check(&log, &newer).unwrap();
    assert_eq!((report.begin, report.size, report.signed), (0, 420, 420));
}

#[test]
fn tiles_that_lead_elsewhere_are_done_without() {
    let (fixture, kept) = kept();
    let (log, _) = fixture.open().unwrap();
    append_up_to(&log, 700);
    fixture.checkpoint(&log);
    drop(log);
    assert_eq!(check(&fixture, &kept).unwrap().begin, 400);
    let tile = fixture.path("tile/0/000");
    let good = fs::read(&tile).unwrap();
    let mut wrong = good.clone();
    wrong[40] ^= 1;
    fs::write(&tile, wrong).unwrap();
    let message = check(&fixture, &kept).unwrap_err().to_string();
    assert!(
        message.ends_with("tile/0/000 does not match the log's entries"),
        "{message}"
    );
    fs::remove_file(&tile).unwrap();
    let report = check(&fixture, &kept).unwrap();
    assert_eq!(
        (report.begin, report.underived_tile),
        (0, Some(tile.clone()))
    );
    fs::write(&tile, good).unwrap();
    fs::remove_dir_all(fixture.path("tile")).unwrap();
    let report = check(&fixture, &kept).unwrap();
    assert_eq!(
        (report.begin, report.size, report.tiles),
        (0, 700, None),
        "everything was read instead"
    );
}
