//! Startup makes the tiles match the journal, and leaves correct tiles unchanged.

use std::fs;
use std::time::Duration;

use audit::Log;
use auditor::{VerifyOptions, verify};

use crate::common::*;

/// The error from [`verify`], if any.
fn refused(place: &Place) -> Option<String> {
    let verified = verify(&place.dir(), &place.node.key, VerifyOptions::default());
    verified.err().map(|error| chain(&error))
}

/// Asserts that verification names this tile.
fn is_named(place: &Place, tile: &str) {
    let said = refused(place).unwrap();
    let faults = ["is ", "does not match the log's entries"];
    assert!(
        faults
            .iter()
            .any(|fault| said.contains(&format!("/{tile} {fault}"))),
        "{said}"
    );
}

/// Opens the log, waits for its tiles, and closes it.
fn start_again(place: &Place) {
    let (log, _) = place.open().unwrap();
    assert!(log.wait_for_tiles(Duration::from_secs(10)));
}

fn rotate(place: &Place, log: &Log) {
    place.rotate(log);
}

/// A log whose second shard begins at entry 300, inside a tile that has since been filled.
fn begun_within_a_full_tile() -> Place {
    let place = Place::new();
    let log = place.create();
    append_up_to(&log, 300);
    rotate(&place, &log);
    append_up_to(&log, 600);
    place.checkpoint(&log);
    drop(log);
    assert!(!place.path("tile/0/001.p").exists());
    assert_eq!(refused(&place), None);
    place
}

fn is_unchanged(place: &Place, as_in: &Place, tiles: &[&str]) {
    let read = |place: &Place, tile: &str| fs::read(place.path(tile)).unwrap();
    for tile in tiles {
        assert!(read(place, tile) == read(as_in, tile), "{tile}");
    }
}

#[test]
fn a_shard_that_begins_within_a_tile_goes_on_after_the_tile_was_filled() {
    let place = begun_within_a_full_tile();
    let before = place.copy();
    for _ in 0..2 {
        start_again(&place);
        assert_eq!(refused(&place), None);
        is_unchanged(&place, &before, &["tile/0/001", "tile/0/002.p/88"]);
    }
    let (log, _) = place.open().unwrap();
    append_up_to(&log, 800);
    place.checkpoint(&log);
    drop(log);
    assert_eq!(refused(&place), None);
}

#[test]
fn tiles_that_are_ahead_of_the_checkpoint_that_closed_a_shard_stay_right() {
    let place = begun_within_a_full_tile();
    let before = place.copy();
    // Simulate a process killed after writing the tiles but before writing their checkpoint.
    let closing = place.path("shards/000000000000/checkpoint");
    fs::copy(closing, place.path("checkpoint")).unwrap();
    start_again(&place);
    assert_eq!(refused(&place), None);
    is_unchanged(&place, &before, &["tile/0/001"]);
    assert_eq!(
        fs::read(place.path("tile/0/001.p/44")).unwrap(),
        fs::read(place.path("tile/0/001")).unwrap()[..44 * 32]
    );
}

#[test]
fn partial_tiles_that_do_not_fit_the_journal_are_named_and_put_right_at_the_next_start() {
    let place = Place::new();
    let log = place.create();
    for size in [3, 200] {
        append_up_to(&log, size);
        place.checkpoint(&log);
    }
    drop(log);
    let good = place.copy();
    for tile in ["tile/0/000.p/3", "tile/entries/000.p/3", "tile/0/000.p/200"] {
        let path = place.path(tile);
        let mut bytes = fs::read(&path).unwrap();
        bytes[40] ^= 1;
        fs::write(&path, &bytes).unwrap();
        is_named(&place, tile);
        start_again(&place);
        assert_eq!(refused(&place), None);
        is_unchanged(&place, &good, &[tile]);
    }
    for tile in [
        "tile/0/000.p/230",
        "tile/1/000.p/1",
        "tile/entries/000.p/201",
    ] {
        let path = place.path(tile);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, "of a log that went on otherwise").unwrap();
        is_named(&place, tile);
        start_again(&place);
        assert!(!path.exists());
        assert_eq!(refused(&place), None);
    }
}

#[test]
fn a_tile_of_a_closed_shard_that_a_power_cut_left_empty_is_made_again() {
    let place = Place::new();
    let log = place.create();
    append_up_to(&log, 600);
    rotate(&place, &log);
    append_up_to(&log, 610);
    place.checkpoint(&log);
    drop(log);
    let good = place.copy();
    let longer = [fs::read(good.path("tile/0/001")).unwrap(), vec![7; 32]].concat();
    let damages: [(&str, &[u8]); 3] = [
        ("tile/0/000", b""),
        ("tile/entries/001", b""),
        ("tile/0/001", &longer),
    ];
    for (tile, damage) in damages {
        fs::write(place.path(tile), damage).unwrap();
        is_named(&place, tile);
        start_again(&place);
        assert_eq!(refused(&place), None);
        is_unchanged(&place, &good, &[tile]);
    }
    assert!(place.path("tile/0/002.p/98").exists());
}
