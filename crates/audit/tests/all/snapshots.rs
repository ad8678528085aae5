//! A log snapshot comes from the tiles, so it hands out only what leads to the signed root.

use std::fs;
use std::ops::ControlFlow;

use audit::{AuditLog, SnapshotReadOutcome, TileError};
use test_support::copy_directory;

use crate::common::*;

/// Asks for more than the whole log. Also returns how many entries were handed out.
fn read(log: &AuditLog) -> (Result<SnapshotReadOutcome, TileError>, usize) {
    let mut count = 0;
    let outcome = log.snapshot().read(0..99, usize::MAX, |_| {
        count += 1;
        ControlFlow::Continue(())
    });
    (outcome, count)
}

#[test]
fn an_excerpt_ends_at_the_checkpoint() {
    let fixture = LogFixture::filled(5, 2);
    let log = fixture.open_settled();

    assert!(matches!(read(&log), (Ok(SnapshotReadOutcome::Until(3)), 3)));
    assert!(log.snapshot().prove(2).unwrap().is_some());
    assert_eq!(log.snapshot().prove(4).unwrap(), None);
}

#[test]
fn an_excerpt_takes_neither_entries_nor_hashes_from_a_fork() {
    let fixture = LogFixture::short();
    let fork = LogFixture::short_fork();
    let log = fixture.open_settled();
    assert!(matches!(
        read(&log),
        (Ok(SnapshotReadOutcome::Until(15)), 15)
    ));

    copy_directory(&fork.path("tile/entries"), &fixture.path("tile/entries"));
    assert!(matches!(
        read(&log),
        (Err(TileError::Entry { index: 0, .. }), 0)
    ));

    // Now the entries match their hashes, and only the root tells.
    copy_directory(&fork.path("tile"), &fixture.path("tile"));
    assert!(matches!(read(&log), (Err(TileError::Differ { .. }), 0)));
    assert!(matches!(
        log.snapshot().prove(5),
        Err(TileError::Differ { .. })
    ));
}

#[test]
fn a_deleted_bundle_is_not_passed_off_as_archived() {
    let fixture = LogFixture::short();
    let log = fixture.open_settled();
    fs::remove_dir_all(fixture.path("tile/entries")).unwrap();
    assert!(matches!(read(&log), (Err(TileError::Missing { .. }), 0)));
}
