//! An older, genuine checkpoint replaces the latest. Entries beyond it are never reported as signed, and a tile that
//! disagrees with them is not blamed. The shards' closing checkpoints still count.

use std::fs;
use std::path::PathBuf;

use audit::{AuditLog, Checkpoint};
use auditor::{
    LogVerifyError, LogVerifyOptions, LogVerifyReport, OutdatedCheckpoint, SignedEntries,
    VerifiedEntries, verify,
};

use crate::common::*;

fn check(
    fixture: &LogFixture,
    known: Vec<(PathBuf, Checkpoint)>,
) -> Result<LogVerifyReport, LogVerifyError> {
    let options = LogVerifyOptions {
        known,
        ..LogVerifyOptions::default()
    };
    verify(&fixture.dir(), &fixture.node.key, options)
}

/// A log of one shard whose `checkpoint` was rolled back to 100 entries, and the path of its latest checkpoint.
fn put_back(size: u64) -> (LogFixture, PathBuf) {
    let fixture = LogFixture::new();
    let log = fixture.create();
    append_up_to(&log, 100);
    fixture.checkpoint(&log);
    let older = log.last_checkpoint();
    append_up_to(&log, size);
    fixture.checkpoint(&log);
    drop(log);
    let latest = fixture.root.path().join("latest");
    fs::rename(fixture.path("checkpoint"), &latest).unwrap();
    fs::write(fixture.path("checkpoint"), older.note()).unwrap();
    (fixture, latest)
}

#[test]
fn an_entry_that_no_checkpoint_covers_and_its_tile_are_both_kept() {
    let (fixture, latest) = put_back(150);
    rewrite(&fixture.path("journal"), 120);
    let offset = entries(&fixture.dir())[120].offset;
    let error = check(&fixture, Vec::new()).unwrap_err();
    let expected = format!(
        "entry 120 at byte {offset} of {} does not match {}, and no available checkpoint covers \
         it: the latest checkpoint covers 100 entries",
        fixture.path("journal").display(),
        fixture.path("tile/entries/000.p/150").display()
    );
    assert_eq!(error.to_string(), expected);
    assert!(error.is_verdict());
    let remedy = error.remedy().unwrap();
    assert!(
        remedy.starts_with("keep both files as they are"),
        "{remedy}"
    );

    // The later checkpoint shows that the entry was changed.
    let later = vec![stored_checkpoint(&latest, &fixture.node.key)];
    let message = check(&fixture, later.clone()).unwrap_err().to_string();
    let expected = format!("entry 120 at byte {offset} of ");
    assert!(message.starts_with(&expected), "{message}");
    assert!(message.contains(&latest.display().to_string()), "{message}");

    // Here it shows that the tile was changed.
    let (fixture, latest) = put_back(150);
    let tile = fixture.path("tile/0/000.p/150");
    let mut bytes = fs::read(&tile).unwrap();
    bytes[120 * 32] ^= 1;
    fs::write(&tile, bytes).unwrap();
    let error = check(&fixture, Vec::new()).unwrap_err();
    assert!(matches!(error, LogVerifyError::Disputed { .. }), "{error}");
    let later = vec![stored_checkpoint(&latest, &fixture.node.key)];
    let error = check(&fixture, later).unwrap_err();
    assert!(matches!(error, LogVerifyError::Tile(_)), "{error}");
}

#[test]
fn a_hash_over_many_entries_accuses_none_of_them_alone() {
    let (fixture, _) = put_back(600);
    rewrite(&fixture.path("journal"), 120);
    for lower in ["tile/0/000", "tile/entries/000"] {
        fs::remove_file(fixture.path(lower)).unwrap();
    }
    let message = check(&fixture, Vec::new()).unwrap_err().to_string();
    assert!(
        message.starts_with("one of the entries 100 to 255, which begin at byte "),
        "{message}"
    );
}

#[test]
fn what_is_left_of_an_end_that_was_cut_off_is_kept() {
    let (fixture, _) = put_back(150);
    let journal = fixture.path("journal");
    let mut entries = journal_entries(&journal);
    entries.truncate(100);
    forge(&journal, &entries);
    let error = check(&fixture, Vec::new()).unwrap_err();
    assert!(
        error
            .to_string()
            .ends_with("is not a valid tile for a log of 100 entries"),
        "{error}"
    );
    assert!(error.remedy().unwrap().starts_with("keep the file:"));
}

/// A log of 400 entries, 300 of them in a closed shard, whose `checkpoint` covers only the first 10.
fn put_back_before_a_closed_shard() -> LogFixture {
    let fixture = LogFixture::new();
    let log = fixture.create();
    append_up_to(&log, 10);
    fixture.checkpoint(&log);
    let older = log.last_checkpoint();
    append_up_to(&log, 300);
    fixture.rotate(&log);
    append_up_to(&log, 400);
    fixture.checkpoint(&log);
    drop(log);
    fs::write(fixture.path("checkpoint"), older.note()).unwrap();
    fixture
}

#[test]
fn entries_under_a_checkpoint_that_closed_a_shard_are_signed() {
    let fixture = put_back_before_a_closed_shard();
    let closing = fixture.path("shards/000000000000/checkpoint");
    let report = check(&fixture, Vec::new()).unwrap();
    assert_eq!((report.signed, report.unsigned_tail), (300, 100));
    let OutdatedCheckpoint { covers, size, .. } = report.outdated.unwrap();
    assert_eq!((covers, size), (10, 400), "the tiles are of a later one");

    let bare = fixture.copy();
    fs::remove_dir_all(bare.path("tile")).unwrap();
    let outdated = OutdatedCheckpoint {
        covers: 10,
        newer: bare.path("shards/000000000000/checkpoint"),
        size: 300,
    };
    let report = check(&bare, Vec::new()).unwrap();
    assert_eq!(report.outdated, Some(outdated));
    let mut signed = SignedEntries::open(&fixture.dir(), &fixture.node.key, &[]).unwrap();
    assert_eq!(signed.checkpoint().head().size, 300);
    while signed.next_entry().unwrap().is_some() {}
    assert_eq!(signed.unsigned_tail().unwrap(), 100);
    assert_eq!(signed.outdated().map(|found| found.size), Some(300));
    let mut followed =
        VerifiedEntries::open(&fixture.dir(), &fixture.node.key, &[], |_| {}).unwrap();
    while followed.next_entry().unwrap().is_some() {}
    followed.refresh().unwrap();
    assert!(followed.next_entry().unwrap().is_none());

    // So verification names a rewritten entry among them.
    rewrite(&fixture.path("shards/000000000000/journal"), 30);
    let message = check(&fixture, Vec::new()).unwrap_err().to_string();
    assert!(message.starts_with("entry 30 at byte "), "{message}");
    assert!(
        message.contains(&closing.display().to_string()),
        "{message}"
    );

    assert_eq!(
        check(&LogFixture::filled(3, 0), Vec::new())
            .unwrap()
            .outdated,
        None
    );
}

#[test]
fn what_a_later_checkpoint_covers_that_was_seen_is_read_as_signed() {
    let (fixture, latest) = put_back(150);
    let open = || SignedEntries::open(&fixture.dir(), &fixture.node.key, &[]).unwrap();
    let read = |mut entries: SignedEntries| loop {
        match entries.next_entry() {
            Ok(Some(_)) => {}
            Ok(None) => {
                break Ok((
                    entries.checkpoint().head().size,
                    entries.unsigned_tail().unwrap(),
                ));
            }
            Err(error) => break Err(error),
        }
    };
    assert_eq!(read(open()).unwrap(), (100, 50));
    let seen = vec![stored_checkpoint(&latest, &fixture.node.key)];
    assert_eq!(read(open().with_seen(seen.clone())).unwrap(), (150, 0));

    // A checkpoint that covers fewer entries must match the log too.
    let other = LogFixture::new();
    let log = other.create();
    append_up_to(&log, 7);
    log.append_blocking(locked()).unwrap();
    other.checkpoint(&log);
    let fork = stored_checkpoint(&other.path("checkpoint"), &fixture.node.key);
    let error = read(open().with_seen(vec![fork])).unwrap_err();
    assert!(
        matches!(error, LogVerifyError::Differs { size: 8, .. }),
        "{error}"
    );

    // A damaged entry after the signed ones does not hide later entries.
    let at = entries(&fixture.dir())[120].offset as usize + 60;
    let mut journal = fs::read(fixture.path("journal")).unwrap();
    journal[at] ^= 1;
    fs::write(fixture.path("journal"), journal).unwrap();
    assert_eq!(read(open()).unwrap(), (100, 50));
}

#[test]
fn a_closed_shard_that_nobody_signed_is_refused() {
    let mut fixture = LogFixture::new();
    let stranger = SoftwareNodeKey::with_seed(7, 9);
    let node = SoftwareNodeKey::new(7);
    let both = node.key.clone().or([stranger.key.clone()]).unwrap();
    let log = fixture.create();
    append_up_to(&log, 10);
    fixture.checkpoint(&log);
    let older = log.last_checkpoint();
    drop(log);
    fixture.node = stranger;
    let (log, _) = AuditLog::open(&fixture.dir(), &both, fixture.options.clone()).unwrap();
    append_up_to(&log, 20);
    fixture.rotate(&log);
    drop(log);
    fixture.node = node;
    fs::write(fixture.path("checkpoint"), older.note()).unwrap();
    let message = error_chain(&check(&fixture, Vec::new()).unwrap_err());
    let expected = format!(
        "the checkpoint {} was rejected: it is not signed by the key of dta/",
        fixture.path("shards/000000000000/checkpoint").display()
    );
    assert!(message.starts_with(&expected), "{message}");
}
