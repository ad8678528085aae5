//! Each shard supplied with a log is read, or refused with a reason. None is silently skipped.

use std::fs;
use std::path::{Path, PathBuf};

use audit::Log;
use auditor::{Entries, SignedEntries, VerifyError, VerifyOptions, VerifyReport, verify};
use test_support::copy_directory;

use crate::common::*;

fn check(place: &Place, shards: &[&Path]) -> Result<VerifyReport, VerifyError> {
    let options = VerifyOptions {
        shards: shards.iter().map(|path| path.to_path_buf()).collect(),
        ..VerifyOptions::default()
    };
    verify(&place.dir(), &place.node.key, options)
}

fn rotated(place: &Place, log: &Log, closed: u64, size: u64) {
    append_up_to(log, closed);
    place.rotate(log);
    append_up_to(log, size);
    place.checkpoint(log);
}

/// A log of 400 entries whose first shard has 300, and a copy of that shard elsewhere.
fn world() -> (Place, PathBuf) {
    let place = Place::new();
    let log = place.create();
    rotated(&place, &log, 300, 400);
    drop(log);
    let archived = place.root.path().join("archived");
    copy_directory(&place.path("shards/000000000000"), &archived);
    (place, archived)
}

/// Asserts that export, find and show also refuse the shard, naming it and the file that it contradicts.
fn is_refused_by_readers(place: &Place, shard: &Path, other: &str) {
    let shards = [shard.to_owned()];
    let signed = SignedEntries::open(&place.dir(), &place.node.key, &shards).unwrap_err();
    let all = Entries::open(&place.dir(), &shards).unwrap_err();
    for error in [signed, all] {
        let expected = format!(
            "{} is not a shard of this log: {} holds different entries",
            shard.join("journal").display(),
            place.path(other).display()
        );
        assert_eq!(error.to_string(), expected);
        assert!(error.is_verdict());
    }
}

#[test]
fn a_shard_that_the_log_has_as_well_is_the_same_one() {
    let (place, archived) = world();
    for shards in [vec![], vec![&*archived], vec![&*archived, &*archived]] {
        let report = check(&place, &shards).unwrap();
        assert_eq!((report.begin, report.size, report.shards), (0, 400, 2));
    }
    fs::remove_dir_all(place.path("shards")).unwrap();
    assert_eq!(check(&place, &[&archived]).unwrap().begin, 0);
    // The log's own directory counts as a copy of its shards.
    check(&place, &[&archived, &place.dir()]).unwrap();

    let (place, archived) = world();
    rewrite(&archived.join("journal"), 7);
    let said = check(&place, &[&archived]).unwrap_err().to_string();
    let expected = format!(
        "{} is not a shard of this log: {} holds different entries",
        archived.join("journal").display(),
        place.path("shards/000000000000/journal").display()
    );
    assert_eq!(said, expected);
    is_refused_by_readers(&place, &archived, "shards/000000000000/journal");
}

#[test]
fn a_log_that_was_cut_below_a_signed_shard_is_shorter() {
    let (_place, archived) = world();
    let cut = Place::filled(290, 0);
    let said = check(&cut, &[&archived]).unwrap_err().to_string();
    let expected = format!(
        "the log ends after 290 entries, but {} covers 300: entry 290 is the first one missing",
        archived.join("checkpoint").display()
    );
    assert_eq!(said, expected);
    is_refused_by_readers(&cut, &archived, "journal");

    // A later shard of the log as it was before truncation.
    let (whole, _) = world();
    let (log, _) = whole.open().unwrap();
    whole.rotate(&log);
    drop(log);
    let later = whole.path("shards/000000000300");
    let said = check(&cut, &[&later]).unwrap_err().to_string();
    assert!(
        said.starts_with("the log ends after 290 entries, but "),
        "{said}"
    );
    let (shorter, _) = world();
    let log = shorter.path("journal");
    let mut entries = journal_entries(&log);
    entries.truncate(50);
    forge(&log, &entries);
    is_refused_by_readers(&shorter, &later, "journal");
}

#[test]
fn a_log_that_was_forked_before_the_end_of_a_signed_shard_is_another_one() {
    let (_place, archived) = world();
    let fork = Place::new();
    let log = fork.create();
    log.append_blocking(locked()).unwrap();
    append_up_to(&log, 420);
    fork.checkpoint(&log);
    drop(log);
    let is_another = |place: &Place| {
        let said = check(place, &[&archived]).unwrap_err().to_string();
        let expected = format!(
            "entries 0 to 299 are well formed but do not match {}: their root is ",
            archived.join("checkpoint").display()
        );
        assert!(said.starts_with(&expected), "{said}");
    };
    is_another(&fork);
    is_refused_by_readers(&fork, &archived, "journal");
    let fork = Place::new();
    let log = fork.create();
    log.append_blocking(locked()).unwrap();
    rotated(&fork, &log, 300, 420);
    drop(log);
    is_another(&fork);
    is_refused_by_readers(&fork, &archived, "shards/000000000000/journal");
}

#[test]
fn a_shard_of_another_authority_and_a_folder_that_is_none_are_refused() {
    let (place, _) = world();
    let mut other = Place::new();
    other.node = Node::new(8);
    let log = other.create();
    rotated(&other, &log, 300, 310);
    drop(log);
    let error = check(&place, &[&other.path("shards/000000000000")]).unwrap_err();
    assert!(matches!(error, VerifyError::OtherOrigin { .. }), "{error}");
    let shards = [other.path("shards/000000000000")];
    let error = Entries::open(&place.dir(), &shards).unwrap_err();
    assert!(matches!(error, VerifyError::OtherOrigin { .. }), "{error}");
    let error = check(&place, &[&place.root.path().join("anchor")]).unwrap_err();
    assert!(matches!(error, VerifyError::Missing { .. }), "{error}");
}

#[test]
fn the_checkpoint_of_a_given_shard_is_not_another_one() {
    let (place, archived) = world();
    let path = archived.join("checkpoint");
    let good = fs::read_to_string(&path).unwrap();
    let mut changed = good.clone().into_bytes();
    let last = changed.len() - 10;
    changed[last] ^= 1;
    fs::write(&path, changed).unwrap();
    let error = check(&place, &[&archived]).unwrap_err();
    assert!(matches!(error, VerifyError::Checkpoint { .. }), "{error}");
    fs::remove_file(&path).unwrap();
    let error = check(&place, &[&archived]).unwrap_err();
    assert!(matches!(error, VerifyError::Missing { .. }), "{error}");

    // The signing HSM has since been removed. Its key is not in the verifier key, and the next shard vouches for it.
    let place = closed_by_a_removed_hsm();
    let shard = place.path("shards/000000000000");
    check(&place, &[&shard]).unwrap();
}

#[test]
fn a_given_shard_is_neither_shorter_nor_longer_than_the_logs_own() {
    let place = Place::short();
    let given = place.root.path().join("given");
    copy_directory(&place.path(CLOSED), &given);
    check(&place, &[&given]).unwrap();

    let good = fs::read(given.join("journal")).unwrap();
    for length in [good.len() - 1, good.len() + 1] {
        let mut journal = good.clone();
        journal.resize(length, 0);
        fs::write(given.join("journal"), journal).unwrap();
        let error = check(&place, &[&given]).unwrap_err();
        assert!(matches!(error, VerifyError::OtherShard { .. }), "{error}");
    }
}
