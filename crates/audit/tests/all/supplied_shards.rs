//! Each shard supplied with a log is read, or refused with a reason. None is silently skipped.

use std::fs;
use std::path::{Path, PathBuf};

use audit::AuditLog;
use auditor::{
    LogVerifyError, LogVerifyOptions, LogVerifyReport, SignedEntries, UnverifiedEntries, verify,
};
use test_support::copy_directory;

use crate::common::*;

fn check(fixture: &LogFixture, shards: &[&Path]) -> Result<LogVerifyReport, LogVerifyError> {
    let options = LogVerifyOptions {
        shards: shards.iter().map(|path| path.to_path_buf()).collect(),
        ..LogVerifyOptions::default()
    };
    verify(&fixture.dir(), &fixture.node.key, options)
}

fn rotated(fixture: &LogFixture, log: &AuditLog, closed: u64, size: u64) {
    append_up_to(log, closed);
    fixture.rotate(log);
    append_up_to(log, size);
    fixture.checkpoint(log);
}

/// A log of 400 entries whose first shard has 300, and a copy of that shard elsewhere.
fn world() -> (LogFixture, PathBuf) {
    let fixture = LogFixture::new();
    let log = fixture.create();
    rotated(&fixture, &log, 300, 400);
    drop(log);
    let archived = fixture.root.path().join("archived");
    copy_directory(&fixture.path("shards/000000000000"), &archived);
    (fixture, archived)
}

/// Asserts that export, find and show also refuse the shard, naming it and the file that it contradicts.
fn is_refused_by_readers(fixture: &LogFixture, shard: &Path, other: &str) {
    let shards = [shard.to_owned()];
    let signed = SignedEntries::open(&fixture.dir(), &fixture.node.key, &shards).unwrap_err();
    let all = UnverifiedEntries::open(&fixture.dir(), &shards).unwrap_err();
    for error in [signed, all] {
        let expected = format!(
            "{} is not a shard of this log: {} holds different entries",
            shard.join("journal").display(),
            fixture.path(other).display()
        );
        assert_eq!(error.to_string(), expected);
        assert!(error.is_verdict());
    }
}

#[test]
fn a_shard_that_the_log_has_as_well_is_the_same_one() {
    let (fixture, archived) = world();
    for shards in [vec![], vec![&*archived], vec![&*archived, &*archived]] {
        let report = check(&fixture, &shards).unwrap();
        assert_eq!((report.begin, report.size, report.shards), (0, 400, 2));
    }
    fs::remove_dir_all(fixture.path("shards")).unwrap();
    assert_eq!(check(&fixture, &[&archived]).unwrap().begin, 0);
    // The log's own directory counts as a copy of its shards.
    check(&fixture, &[&archived, &fixture.dir()]).unwrap();

    let (fixture, archived) = world();
    rewrite(&archived.join("journal"), 7);
    let message = check(&fixture, &[&archived]).unwrap_err().to_string();
    let expected = format!(
        "{} is not a shard of this log: {} holds different entries",
        archived.join("journal").display(),
        fixture.path("shards/000000000000/journal").display()
    );
    assert_eq!(message, expected);
    is_refused_by_readers(&fixture, &archived, "shards/000000000000/journal");
}

#[test]
fn a_log_that_was_cut_below_a_signed_shard_is_shorter() {
    let (_place, archived) = world();
    let cut = LogFixture::filled(290, 0);
    let message = check(&cut, &[&archived]).unwrap_err().to_string();
    let expected = format!(
        "the log ends after 290 entries, but {} covers 300: entry 290 is the first one missing",
        archived.join("checkpoint").display()
    );
    assert_eq!(message, expected);
    is_refused_by_readers(&cut, &archived, "journal");

    // A later shard of the log as it was before truncation.
    let (whole, _) = world();
    let (log, _) = whole.open().unwrap();
    whole.rotate(&log);
    drop(log);
    let later = whole.path("shards/000000000300");
    let message = check(&cut, &[&later]).unwrap_err().to_string();
    assert!(
        message.starts_with("the log ends after 290 entries, but "),
        "{message}"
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
    let fork = LogFixture::new();
    let log = fork.create();
    log.append_blocking(locked()).unwrap();
    append_up_to(&log, 420);
    fork.checkpoint(&log);
    drop(log);
    let is_another = |fixture: &LogFixture| {
        let message = check(fixture, &[&archived]).unwrap_err().to_string();
        let expected = format!(
            "entries 0 to 299 are well formed but do not match {}: their root is ",
            archived.join("checkpoint").display()
        );
        assert!(message.starts_with(&expected), "{message}");
    };
    is_another(&fork);
    is_refused_by_readers(&fork, &archived, "journal");
    let fork = LogFixture::new();
    let log = fork.create();
    log.append_blocking(locked()).unwrap();
    rotated(&fork, &log, 300, 420);
    drop(log);
    is_another(&fork);
    is_refused_by_readers(&fork, &archived, "shards/000000000000/journal");
}

#[test]
fn a_shard_of_another_authority_and_a_folder_that_is_none_are_refused() {
    let (fixture, _) = world();
    let mut other = LogFixture::new();
    other.node = SoftwareNodeKey::new(8);
    let log = other.create();
    rotated(&other, &log, 300, 310);
    drop(log);
    let error = check(&fixture, &[&other.path("shards/000000000000")]).unwrap_err();
    assert!(
        matches!(error, LogVerifyError::OtherOrigin { .. }),
        "{error}"
    );
    let shards = [other.path("shards/000000000000")];
    let error = UnverifiedEntries::open(&fixture.dir(), &shards).unwrap_err();
    assert!(
        matches!(error, LogVerifyError::OtherOrigin { .. }),
        "{error}"
    );
    let error = check(&fixture, &[&fixture.root.path().join("anchor")]).unwrap_err();
    assert!(matches!(error, LogVerifyError::Missing { .. }), "{error}");
}

#[test]
fn the_checkpoint_of_a_given_shard_is_not_another_one() {
    let (fixture, archived) = world();
    let path = archived.join("checkpoint");
    let good = fs::read_to_string(&path).unwrap();
    let mut changed = good.clone().into_bytes();
    let last = changed.len() - 10;
    changed[last] ^= 1;
    fs::write(&path, changed).unwrap();
    let error = check(&fixture, &[&archived]).unwrap_err();
    assert!(
        matches!(error, LogVerifyError::Checkpoint { .. }),
        "{error}"
    );
    fs::remove_file(&path).unwrap();
    let error = check(&fixture, &[&archived]).unwrap_err();
    assert!(matches!(error, LogVerifyError::Missing { .. }), "{error}");

    // The signing HSM has since been removed. Its key is not in the verifier key, and the next shard vouches for it.
    let fixture = closed_by_a_removed_hsm();
    let shard = fixture.path("shards/000000000000");
    check(&fixture, &[&shard]).unwrap();
}

#[test]
fn a_given_shard_is_neither_shorter_nor_longer_than_the_logs_own() {
    let fixture = LogFixture::short();
    let given = fixture.root.path().join("given");
    copy_directory(&fixture.path(FIRST_CLOSED_SHARD), &given);
    check(&fixture, &[&given]).unwrap();

    let good = fs::read(given.join("journal")).unwrap();
    for length in [good.len() - 1, good.len() + 1] {
        let mut journal = good.clone();
        journal.resize(length, 0);
        fs::write(given.join("journal"), journal).unwrap();
        let error = check(&fixture, &[&given]).unwrap_err();
        assert!(
            matches!(error, LogVerifyError::OtherShard { .. }),
            "{error}"
        );
    }
}
