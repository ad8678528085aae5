//! An older, genuine checkpoint replaces the latest. Entries beyond it are never reported as signed, and a tile that
//! disagrees with them is not blamed. The shards' closing checkpoints still count.

use std::fs;
use std::path::PathBuf;

use audit::{Checkpoint, Log};
use auditor::{
    Outdated, SignedEntries, VerifiedEntries, VerifyError, VerifyOptions, VerifyReport, verify,
};

use crate::common::*;

fn check(place: &Place, known: Vec<(PathBuf, Checkpoint)>) -> Result<VerifyReport, VerifyError> {
    let options = VerifyOptions {
        known,
        ..VerifyOptions::default()
    };
    verify(&place.dir(), &place.node.key, options)
}

/// A log of one shard whose `checkpoint` was rolled back to 100 entries, and the path of its latest checkpoint.
fn put_back(size: u64) -> (Place, PathBuf) {
    let place = Place::new();
    let log = place.create();
    append_up_to(&log, 100);
    place.checkpoint(&log);
    let older = log.last_checkpoint();
    append_up_to(&log, size);
    place.checkpoint(&log);
    drop(log);
    let latest = place.root.path().join("latest");
    fs::rename(place.path("checkpoint"), &latest).unwrap();
    fs::write(place.path("checkpoint"), older.note()).unwrap();
    (place, latest)
}

#[test]
fn an_entry_that_no_checkpoint_covers_and_its_tile_are_both_kept() {
    let (place, latest) = put_back(150);
    rewrite(&place.path("journal"), 120);
    let offset = entries(&place.dir())[120].offset;
    let error = check(&place, Vec::new()).unwrap_err();
    let expected = format!(
        "entry 120 at byte {offset} of {} does not match {}, and no available checkpoint covers \
         it: the latest covers 100 entries",
        place.path("journal").display(),
        place.path("tile/entries/000.p/150").display()
    );
    assert_eq!(error.to_string(), expected);
    assert!(error.is_verdict());
    let remedy = error.remedy().unwrap();
    assert!(
        remedy.starts_with("keep both files as they are"),
        "{remedy}"
    );

    // The later checkpoint shows that the entry was changed.
    let later = vec![kept(&latest, &place.node.key)];
    let said = check(&place, later.clone()).unwrap_err().to_string();
    let expected = format!("entry 120 at byte {offset} of ");
    assert!(said.starts_with(&expected), "{said}");
    assert!(said.contains(&latest.display().to_string()), "{said}");

    // Here it shows that the tile was changed.
    let (place, latest) = put_back(150);
    let tile = place.path("tile/0/000.p/150");
    let mut bytes = fs::read(&tile).unwrap();
    bytes[120 * 32] ^= 1;
    fs::write(&tile, bytes).unwrap();
    let error = check(&place, Vec::new()).unwrap_err();
    assert!(matches!(error, VerifyError::Disputed { .. }), "{error}");
    let later = vec![kept(&latest, &place.node.key)];
    let error = check(&place, later).unwrap_err();
    assert!(matches!(error, VerifyError::Tile(_)), "{error}");
}

#[test]
fn a_hash_over_many_entries_accuses_none_of_them_alone() {
    let (place, _) = put_back(600);
    rewrite(&place.path("journal"), 120);
    for lower in ["tile/0/000", "tile/entries/000"] {
        fs::remove_file(place.path(lower)).unwrap();
    }
    let said = check(&place, Vec::new()).unwrap_err().to_string();
    assert!(
        said.starts_with("one of the entries 100 to 255, which begin at byte "),
        "{said}"
    );
}

#[test]
fn what_is_left_of_an_end_that_was_cut_off_is_kept() {
    let (place, _) = put_back(150);
    let journal = place.path("journal");
    let mut entries = journal_entries(&journal);
    entries.truncate(100);
    forge(&journal, &entries);
    let error = check(&place, Vec::new()).unwrap_err();
    assert!(
        error
            .to_string()
            .ends_with("is not a valid tile for a log of 100 entries"),
        "{error}"
    );
    assert!(error.remedy().unwrap().starts_with("keep the file:"));
}

/// A log of 400 entries, 300 of them in a closed shard, whose `checkpoint` covers only the first 10.
fn put_back_before_a_closed_shard() -> Place {
    let place = Place::new();
    let log = place.create();
    append_up_to(&log, 10);
    place.checkpoint(&log);
    let older = log.last_checkpoint();
    append_up_to(&log, 300);
    place.rotate(&log);
    append_up_to(&log, 400);
    place.checkpoint(&log);
    drop(log);
    fs::write(place.path("checkpoint"), older.note()).unwrap();
    place
}

#[test]
fn entries_under_a_checkpoint_that_closed_a_shard_are_signed() {
    let place = put_back_before_a_closed_shard();
    let closing = place.path("shards/000000000000/checkpoint");
    let report = check(&place, Vec::new()).unwrap();
    assert_eq!((report.signed, report.unsigned_tail), (300, 100));
    let Outdated { covers, size, .. } = report.outdated.unwrap();
    assert_eq!((covers, size), (10, 400), "the tiles are of a later one");

    let bare = place.copy();
    fs::remove_dir_all(bare.path("tile")).unwrap();
    let outdated = Outdated {
        covers: 10,
        newer: bare.path("shards/000000000000/checkpoint"),
        size: 300,
    };
    let report = check(&bare, Vec::new()).unwrap();
    assert_eq!(report.outdated, Some(outdated));
    let mut signed = SignedEntries::open(&place.dir(), &place.node.key, &[]).unwrap();
    assert_eq!(signed.checkpoint().head().size, 300);
    while signed.next_entry().unwrap().is_some() {}
    assert_eq!(signed.unsigned_tail().unwrap(), 100);
    assert_eq!(signed.outdated().map(|found| found.size), Some(300));
    let mut followed = VerifiedEntries::open(&place.dir(), &place.node.key, &[], |_| {}).unwrap();
    while followed.next_entry().unwrap().is_some() {}
    followed.look_again().unwrap();
    assert!(followed.next_entry().unwrap().is_none());

    // So verification names a rewritten entry among them.
    rewrite(&place.path("shards/000000000000/journal"), 30);
    let said = check(&place, Vec::new()).unwrap_err().to_string();
    assert!(said.starts_with("entry 30 at byte "), "{said}");
    assert!(said.contains(&closing.display().to_string()), "{said}");

    assert_eq!(
        check(&Place::filled(3, 0), Vec::new()).unwrap().outdated,
        None
    );
}

#[test]
fn what_a_later_checkpoint_covers_that_was_seen_is_read_as_signed() {
    let (place, latest) = put_back(150);
    let open = || SignedEntries::open(&place.dir(), &place.node.key, &[]).unwrap();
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
    let seen = vec![kept(&latest, &place.node.key)];
    assert_eq!(read(open().with_seen(seen.clone())).unwrap(), (150, 0));

    // A checkpoint that covers fewer entries must match the log too.
    let other = Place::new();
    let log = other.create();
    append_up_to(&log, 7);
    log.append_blocking(locked()).unwrap();
    other.checkpoint(&log);
    let fork = kept(&other.path("checkpoint"), &place.node.key);
    let error = read(open().with_seen(vec![fork])).unwrap_err();
    assert!(
        matches!(error, VerifyError::Differs { size: 8, .. }),
        "{error}"
    );

    // A damaged entry after the signed ones does not hide later entries.
    let at = entries(&place.dir())[120].offset as usize + 60;
    let mut journal = fs::read(place.path("journal")).unwrap();
    journal[at] ^= 1;
    fs::write(place.path("journal"), journal).unwrap();
    assert_eq!(read(open()).unwrap(), (100, 50));
}

#[test]
fn a_closed_shard_that_nobody_signed_is_refused() {
    let mut place = Place::new();
    let stranger = Node::of_log(7, 9);
    let node = Node::new(7);
    let both = node.key.clone().or([stranger.key.clone()]).unwrap();
    let log = place.create();
    append_up_to(&log, 10);
    place.checkpoint(&log);
    let older = log.last_checkpoint();
    drop(log);
    place.node = stranger;
    let (log, _) = Log::open(&place.dir(), &both, place.options.clone()).unwrap();
    append_up_to(&log, 20);
    place.rotate(&log);
    drop(log);
    place.node = node;
    fs::write(place.path("checkpoint"), older.note()).unwrap();
    let said = chain(&check(&place, Vec::new()).unwrap_err());
    let expected = format!(
        "the checkpoint {} was rejected: it is not signed by the key of dta/",
        place.path("shards/000000000000/checkpoint").display()
    );
    assert!(said.starts_with(&expected), "{said}");
}
