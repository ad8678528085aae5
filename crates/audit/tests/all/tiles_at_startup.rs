//! Startup makes the tiles match the journal, and leaves correct tiles unchanged.

use std::fs;
use std::time::Duration;

use audit::AuditLog;
use auditor::{LogVerifyOptions, verify};

use crate::common::*;

/// The error from [`verify`], if any.
fn refused(fixture: &LogFixture) -> Option<String> {
    let verified = verify(
        &fixture.dir(),
        &fixture.node.key,
        LogVerifyOptions::default(),
    );
    verified.err().map(|error| error_chain(&error))
}

/// Asserts that verification names this tile.
fn is_named(fixture: &LogFixture, tile: &str) {
    let message = refused(fixture).unwrap();
    let faults = ["is ", "does not match the log's entries"];
    assert!(
        faults
            .iter()
            .any(|fault| message.contains(&format!("/{tile} {fault}"))),
        "{message}"
    );
}

/// Opens the log, waits for its tiles, and closes it.
fn start_again(fixture: &LogFixture) {
    let (log, _) = fixture.open().unwrap();
    assert!(log.wait_for_tiles(Duration::from_secs(10)));
}

fn rotate(fixture: &LogFixture, log: &AuditLog) {
    fixture.rotate(log);
}

/// A log whose second shard begins at entry 300, inside a tile that has since been filled.
fn begun_within_a_full_tile() -> LogFixture {
    let fixture = LogFixture::new();
    let log = fixture.create();
    append_up_to(&log, 300);
    rotate(&fixture, &log);
    append_up_to(&log, 600);
    fixture.checkpoint(&log);
    drop(log);
    assert!(!fixture.path("tile/0/001.p").exists());
    assert_eq!(refused(&fixture), None);
    fixture
}

fn is_unchanged(fixture: &LogFixture, as_in: &LogFixture, tiles: &[&str]) {
    let read = |fixture: &LogFixture, tile: &str| fs::read(fixture.path(tile)).unwrap();
    for tile in tiles {
        assert!(read(fixture, tile) == read(as_in, tile), "{tile}");
    }
}

#[test]
fn a_shard_that_begins_within_a_tile_goes_on_after_the_tile_was_filled() {
    let fixture = begun_within_a_full_tile();
    let before = fixture.copy();
    for _ in 0..2 {
        start_again(&fixture);
        assert_eq!(refused(&fixture), None);
        is_unchanged(&fixture, &before, &["tile/0/001", "tile/0/002.p/88"]);
    }
    let (log, _) = fixture.open().unwrap();
    append_up_to(&log, 800);
    fixture.checkpoint(&log);
    drop(log);
    assert_eq!(refused(&fixture), None);
}

#[test]
fn tiles_that_are_ahead_of_the_checkpoint_that_closed_a_shard_stay_right() {
    let fixture = begun_within_a_full_tile();
    let before = fixture.copy();
    // Simulate a process killed after writing the tiles but before writing their checkpoint.
    let closing = fixture.path("shards/000000000000/checkpoint");
    fs::copy(closing, fixture.path("checkpoint")).unwrap();
    start_again(&fixture);
    assert_eq!(refused(&fixture), None);
    is_unchanged(&fixture, &before, &["tile/0/001"]);
    assert_eq!(
        fs::read(fixture.path("tile/0/001.p/44")).unwrap(),
        fs::read(fixture.path("tile/0/001")).unwrap()[..44 * 32]
    );
}

#[test]
fn partial_tiles_that_do_not_fit_the_journal_are_named_and_put_right_at_the_next_start() {
    let fixture = LogFixture::new();
    let log = fixture.create();
    for size in [3, 200] {
        append_up_to(&log, size);
        fixture.checkpoint(&log);
    }
    drop(log);
    let good = fixture.copy();
    for tile in ["tile/0/000.p/3", "tile/entries/000.p/3", "tile/0/000.p/200"] {
        let path = fixture.path(tile);
        let mut bytes = fs::read(&path).unwrap();
        bytes[40] ^= 1;
        fs::write(&path, &bytes).unwrap();
        is_named(&fixture, tile);
        start_again(&fixture);
        assert_eq!(refused(&fixture), None);
        is_unchanged(&fixture, &good, &[tile]);
    }
    for tile in [
        "tile/0/000.p/230",
        "tile/1/000.p/1",
        "tile/entries/000.p/201",
    ] {
        let path = fixture.path(tile);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, "of a log that went on otherwise").unwrap();
        is_named(&fixture, tile);
        start_again(&fixture);
        assert!(!path.exists());
        assert_eq!(refused(&fixture), None);
    }
}

#[test]
fn a_tile_of_a_closed_shard_that_a_power_cut_left_empty_is_made_again() {
    let fixture = LogFixture::new();
    let log = fixture.create();
    append_up_to(&log, 600);
    rotate(&fixture, &log);
    append_up_to(&log, 610);
    fixture.checkpoint(&log);
    drop(log);
    let good = fixture.copy();
    let longer = [fs::read(good.path("tile/0/001")).unwrap(), vec![7; 32]].concat();
    let damages: [(&str, &[u8]); 3] = [
        ("tile/0/000", b""),
        ("tile/entries/001", b""),
        ("tile/0/001", &longer),
    ];
    for (tile, damage) in damages {
        fs::write(fixture.path(tile), damage).unwrap();
        is_named(&fixture, tile);
        start_again(&fixture);
        assert_eq!(refused(&fixture), None);
        is_unchanged(&fixture, &good, &[tile]);
    }
    assert!(fixture.path("tile/0/002.p/98").exists());
}
