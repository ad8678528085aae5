//! An excerpt comes from the tiles, so it hands out only what leads to the signed root.

use std::fs;
use std::ops::ControlFlow;

use audit::{Log, Read, TileError};
use test_support::copy_directory;

use crate::common::*;

/// Asks for more than the whole log. Also returns how many entries were handed out.
fn read(log: &Log) -> (Result<Read, TileError>, usize) {
    let mut count = 0;
    let outcome = log.excerpt().read(0..99, usize::MAX, |_| {
        count += 1;
        ControlFlow::Continue(())
    });
    (outcome, count)
}

#[test]
fn an_excerpt_ends_at_the_checkpoint() {
    let place = Place::filled(5, 2);
    let log = place.open_settled();

    assert!(matches!(read(&log), (Ok(Read::Until(3)), 3)));
    assert!(log.excerpt().prove(2).unwrap().is_some());
    assert_eq!(log.excerpt().prove(4).unwrap(), None);
}

#[test]
fn an_excerpt_takes_neither_entries_nor_hashes_from_a_fork() {
    let place = Place::short();
    let fork = Place::short_fork();
    let log = place.open_settled();
    assert!(matches!(read(&log), (Ok(Read::Until(15)), 15)));

    copy_directory(&fork.path("tile/entries"), &place.path("tile/entries"));
    assert!(matches!(
        read(&log),
        (Err(TileError::Entry { index: 0, .. }), 0)
    ));

    // Now the entries match their hashes, and only the root tells.
    copy_directory(&fork.path("tile"), &place.path("tile"));
    assert!(matches!(read(&log), (Err(TileError::Differ { .. }), 0)));
    assert!(matches!(
        log.excerpt().prove(5),
        Err(TileError::Differ { .. })
    ));
}

#[test]
fn a_deleted_bundle_is_not_passed_off_as_archived() {
    let place = Place::short();
    let log = place.open_settled();
    fs::remove_dir_all(place.path("tile/entries")).unwrap();
    assert!(matches!(read(&log), (Err(TileError::Missing { .. }), 0)));
}
