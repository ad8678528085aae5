//! A log in pieces: each byte is stored once, no piece changes, and what is unpacked is the log again.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use auditor::{ArchiveError, LogPieces, LogVerifyOptions, verify};

use crate::common::*;

fn capture(
    log: &LogFixture,
    last: Option<&LogPieces>,
    store: &Path,
) -> Result<LogPieces, ArchiveError> {
    let name = if last.is_some() { "second" } else { "first" };
    LogPieces::capture(&log.dir(), &log.node.key, last, name, store)
}

fn files(store: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = base::files::low_level::entries(store).unwrap().into_iter();
    paths
        .map(|it| (it.clone(), fs::read(it).unwrap()))
        .collect()
}

fn unpacked(pieces: &LogPieces, store: &Path) -> LogFixture {
    let copy = LogFixture::new();
    let _ = fs::remove_dir(copy.dir());
    pieces.unpack(store, &copy.dir()).unwrap();
    copy
}

fn remove_shards(pieces: &LogPieces, log: &LogFixture, store: &Path) -> Result<(), ArchiveError> {
    let later = "9000-01-01T00:00:00.000Z".parse().unwrap();
    pieces.remove_stored_shards(&log.dir(), &log.node.key, store, later)
}

#[test]
fn a_growing_log_is_stored_once_and_goes_on_from_its_pieces_without_the_archive() {
    let directory = tempfile::tempdir().unwrap();
    let store = directory.path();
    let fixture = LogFixture::new();
    let log = fixture.create();

    let mut last = None;
    for (size, closes) in [
        (10, false),
        (700, true),
        (800, false),
        (1_000, true),
        (1_010, false),
    ] {
        append_up_to(&log, size);
        if closes {
            fixture.rotate(&log);
        }
        fixture.checkpoint(&log);

        let before = files(store);
        last = Some(capture(&fixture, last.as_ref(), store).unwrap());
        let after = files(store);
        assert!(before.iter().all(|(path, bytes)| after[path] == *bytes));
    }
    assert!(log.wait_for_tiles(std::time::Duration::from_secs(60)));
    drop(log);

    let journals = [
        "shards/000000000000/journal",
        "shards/000000000700/journal",
        "journal",
    ];
    let journals = journals.map(|name| fs::read(fixture.path(name)).unwrap());
    assert_eq!(
        Vec::from_iter(files(store).into_values()).concat(),
        journals.concat()
    );

    remove_shards(last.as_ref().unwrap(), &fixture, store).unwrap();
    assert!(!fixture.path(FIRST_CLOSED_SHARD).exists());
    let pieces = capture(&fixture, last.as_ref(), store).unwrap();
    assert_eq!(pieces.name, "first");

    let copy = unpacked(&pieces, store);
    let archive = copy.root.path().join("archive");
    assert_eq!(pieces.unpack_archive(store, &archive).unwrap(), [0; 0]);
    let options = LogVerifyOptions {
        shards: vec![archive],
        ..LogVerifyOptions::default()
    };
    let report = verify(&copy.dir(), &copy.node.key, options).unwrap();
    assert_eq!(
        (report.begin, report.signed, report.underived_tile),
        (0, 1_010, None)
    );

    // An operator deletes the archive, and the log is lost.
    for piece in pieces.archived_pieces() {
        fs::remove_file(store.join(piece.name)).unwrap();
    }
    let copy = unpacked(&pieces, store);
    let archive = copy.root.path().join("archive");
    assert_eq!(pieces.unpack_archive(store, &archive).unwrap(), [0, 700]);

    let copy = copy.after_retention();
    let log = copy.open_settled();
    append_up_to(&log, 1_300);
    copy.checkpoint(&log);
    drop(log);
    assert_eq!(capture(&copy, Some(&pieces), store).unwrap().name, "first");
}

#[test]
fn a_forked_or_shorter_log_gets_pieces_of_its_own() {
    let store = tempfile::tempdir().unwrap();
    let original = LogFixture::short();
    let earlier = capture(&original, None, store.path()).unwrap();
    for log in [LogFixture::short_fork(), LogFixture::filled(3, 0)] {
        assert_eq!(
            capture(&log, Some(&earlier), store.path()).unwrap().name,
            "second"
        );
    }
    let copy = unpacked(&earlier, store.path());
    assert_eq!(entries(&copy.dir()), entries(&original.dir()));
}

#[test]
fn a_lost_piece_is_written_again_and_a_lost_tail_is_forgotten() {
    let store = tempfile::tempdir().unwrap();
    let log = LogFixture::filled(6, 2);
    let first = capture(&log, None, store.path()).unwrap();
    let stored = files(store.path());
    stored
        .keys()
        .for_each(|piece| fs::remove_file(piece).unwrap());
    assert_eq!(capture(&log, Some(&first), store.path()).unwrap(), first);
    assert_eq!(files(store.path()), stored);

    let journal = fs::read(log.path("journal")).unwrap();
    let shorter = &journal[..journal.len() - 9];
    fs::write(log.path("journal"), shorter).unwrap();
    let second = capture(&log, Some(&first), store.path()).unwrap();
    let copy = unpacked(&second, store.path());
    assert_eq!(fs::read(copy.path("journal")).unwrap(), shorter);
}

#[test]
fn a_rewritten_entry_is_never_stored_and_never_replaces_a_piece() {
    let store = tempfile::tempdir().unwrap();
    let log = LogFixture::short();
    let first = capture(&log, None, store.path()).unwrap();
    let stored = files(store.path());

    let opened = log.open_settled();
    append_up_to(&opened, 20);
    log.checkpoint(&opened);
    drop(opened);
    rewrite(&log.path("journal"), 3);

    for last in [None, Some(&first)] {
        let error = capture(&log, last, store.path()).unwrap_err();
        assert!(matches!(error, ArchiveError::Verify(_)), "{error}");
    }
    assert_eq!(files(store.path()), stored);
}

#[test]
fn a_shard_stays_in_the_log_unless_its_pieces_read_back() {
    let store = tempfile::tempdir().unwrap();
    let log = LogFixture::short();
    drop(log.open_settled());
    let pieces = capture(&log, None, store.path()).unwrap();
    fs::write(
        store.path().join(pieces.pieces().next().unwrap().name),
        "rot",
    )
    .unwrap();

    let error = remove_shards(&pieces, &log, store.path()).unwrap_err();
    assert!(
        error_chain(&error).contains("not those that were backed up"),
        "{error}"
    );
    assert!(log.path(FIRST_CLOSED_SHARD).exists());
}
