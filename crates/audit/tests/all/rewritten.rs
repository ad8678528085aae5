//! Entries rewritten with valid checksums, in logs with tiles. Verification names the entry and blames no intact file.

use std::fs;
use std::path::{Path, PathBuf};

use auditor::{LogVerifyError, LogVerifyOptions, LogVerifyReport, verify};

use crate::common::*;

fn check(fixture: &LogFixture, shards: &[PathBuf]) -> Result<LogVerifyReport, LogVerifyError> {
    let options = LogVerifyOptions {
        shards: shards.to_vec(),
        ..LogVerifyOptions::default()
    };
    verify(&fixture.dir(), &fixture.node.key, options)
}

/// Asserts that [`verify`] names this entry and journal as rewritten, and advises keeping all files.
fn is_named(fixture: &LogFixture, index: u64, journal: &Path, tile: &str) {
    let offset = entries(&fixture.dir())
        .iter()
        .find(|entry| entry.index == index)
        .unwrap()
        .offset;
    let error = check(fixture, &[]).unwrap_err();
    let message = format!(
        "entry {index} at byte {offset} of {} is not the entry signed in {}: its hash differs from \
         the hash in {}",
        journal.display(),
        fixture.path("checkpoint").display(),
        fixture.path(tile).display()
    );
    assert_eq!(error.to_string(), message);
    assert!(error.is_verdict());
    let remedy = error.remedy().unwrap();
    assert!(remedy.starts_with("keep all files as they are"), "{remedy}");
    assert!(!remedy.contains("remove"), "{remedy}");
}

#[test]
fn the_rewritten_entry_is_named_and_not_the_tile_that_shows_it() {
    let fixture = LogFixture::filled(400, 0);
    for index in [0, 5, 255, 256, 399] {
        let copy = fixture.copy();
        let journal = copy.path("journal");
        rewrite(&journal, index);
        let tile = ["tile/0/000", "tile/0/001.p/144"][index / 256];
        is_named(&copy, index as u64, &journal, tile);
    }
    let copy = fixture.copy();
    for index in [300, 7, 9] {
        rewrite(&copy.path("journal"), index);
    }
    is_named(&copy, 7, &copy.path("journal"), "tile/0/000");
}

#[test]
fn a_rewritten_entry_of_a_closed_shard_is_named_and_not_the_next_shard() {
    let fixture = LogFixture::with_two_shards();
    let closed = |fixture: &LogFixture| fixture.path("shards/000000000000/journal");
    let copy = fixture.copy();
    rewrite(&closed(&copy), 5);
    is_named(&copy, 5, &closed(&copy), "tile/0/000");
    let copy = fixture.copy();
    rewrite(&copy.path("journal"), 60);
    is_named(&copy, 360, &copy.path("journal"), "tile/0/001.p/144");

    // Without tiles the entry cannot be identified. The shard's closing checkpoint only shows that one was changed.
    let copy = fixture.copy();
    rewrite(&closed(&copy), 5);
    fs::remove_dir_all(copy.path("tile")).unwrap();
    let message = check(&copy, &[]).unwrap_err().to_string();
    let closing = copy.path("shards/000000000000/checkpoint");
    let expected = format!(
        "entries 0 to 299 are well formed but do not match {}: their root is ",
        closing.display()
    );
    assert!(message.starts_with(&expected), "{message}");
}

#[test]
fn an_entry_that_was_dropped_is_named_and_not_the_end_or_the_next_shard() {
    let fixture = LogFixture::with_two_shards();
    for (journal, first, at) in [("shards/000000000000/journal", 0, 11), ("journal", 300, 60)] {
        let copy = fixture.copy();
        let path = copy.path(journal);
        let mut entries = journal_entries(&path);
        entries.remove(at);
        renumber(&mut entries, first);
        forge(&path, &entries);
        let index = first + at as u64;
        let message = check(&copy, &[]).unwrap_err().to_string();
        let named = format!("entry {index} at byte ");
        assert!(message.starts_with(&named), "{message}");
        assert!(message.contains(&path.display().to_string()), "{message}");

        // Without tiles, verification can identify the shard but not the entry.
        fs::remove_dir_all(copy.path("tile")).unwrap();
        let message = check(&copy, &[]).unwrap_err().to_string();
        let expected = match first {
            0 => format!(
                "{} ends before entry 299, but {} covers 300 entries",
                path.display(),
                copy.path("shards/000000000000/checkpoint").display()
            ),
            _ => "the log ends after 399 entries, but ".to_owned(),
        };
        assert!(message.starts_with(&expected), "{message}");
    }
}

#[test]
fn who_rewrites_the_tile_as_well_has_no_entry_named_for_him() {
    let fixture = LogFixture::filled(400, 0);
    let good = fs::read(fixture.path("tile/0/000")).unwrap();
    // Entry 9 was rewritten, but the tile points to entry 5.
    rewrite(&fixture.path("journal"), 9);
    let mut forged = good.clone();
    forged[5 * 32] ^= 1;
    fs::write(fixture.path("tile/0/000"), forged).unwrap();
    let message = check(&fixture, &[]).unwrap_err().to_string();
    assert!(
        message.starts_with("entries 0 to 399 are well formed but do not match "),
        "{message}"
    );
}

#[test]
fn a_tile_is_blamed_where_the_entries_are_the_signed_ones() {
    let fixture = LogFixture::filled(400, 0);
    let path = fixture.path("tile/0/000");
    let mut bytes = fs::read(&path).unwrap();
    bytes[40] ^= 1;
    fs::write(&path, bytes).unwrap();
    let error = check(&fixture, &[]).unwrap_err();
    assert_eq!(
        error.to_string(),
        format!(
            "the tile {} does not match the log's entries",
            path.display()
        )
    );
}

#[test]
fn what_is_wrong_in_the_journal_comes_before_what_is_wrong_in_a_tile() {
    let fixture = LogFixture::filled(400, 0);
    fs::write(fixture.path("tile/entries/000"), "nothing").unwrap();
    let journal = fixture.path("journal");
    let mut cut = journal_entries(&journal);
    cut.truncate(390);
    let mut bytes = fs::read(&journal).unwrap();
    let offset = entries(&fixture.dir())[350].offset as usize;
    bytes[offset + 50] ^= 1;
    fs::write(&journal, bytes).unwrap();
    let message = check(&fixture, &[]).unwrap_err().to_string();
    assert!(message.starts_with("entry 350 at byte "), "{message}");
    forge(&journal, &cut);
    let message = check(&fixture, &[]).unwrap_err().to_string();
    assert!(
        message.starts_with("the log ends after 390 entries"),
        "{message}"
    );
}
