//! Rebuilt tiles have only the widths of the current size, yet still serve older checkpoints.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use audit::{AuditLog, Checkpoint, Timestamp};
use auditor::{
    ConsistencyProof, InclusionProof, LogVerifyError, LogVerifyOptions, LogVerifyReport, archive,
    verify,
};

use crate::common::*;

/// Rebuilds the tiles, as startup does when it finds none.
fn derive_anew(fixture: &LogFixture) {
    fs::remove_dir_all(fixture.path("tile")).unwrap();
    let (log, _) = fixture.open().unwrap();
    assert!(log.wait_for_tiles(Duration::from_secs(10)));
}

fn check(fixture: &LogFixture, from: Option<PathBuf>) -> Result<LogVerifyReport, LogVerifyError> {
    let options = LogVerifyOptions {
        from: from.map(|path| stored_checkpoint(&path, &fixture.node.key)),
        ..LogVerifyOptions::default()
    };
    verify(&fixture.dir(), &fixture.node.key, options)
}

fn keep(fixture: &LogFixture, checkpoint: &Checkpoint) -> PathBuf {
    let path = fixture.root.path().join("kept");
    fs::write(&path, checkpoint.note()).unwrap();
    path
}

/// A log of 420 entries, and its checkpoint over the first 400.
fn grown() -> (LogFixture, AuditLog, Checkpoint) {
    let fixture = LogFixture::new();
    let log = fixture.create();
    append_up_to(&log, 400);
    fixture.checkpoint(&log);
    let older = log.last_checkpoint();
    append_up_to(&log, 420);
    fixture.checkpoint(&log);
    (fixture, log, older)
}

#[test]
fn an_older_checkpoint_is_verified_and_proved_out_of_wider_tiles() {
    let (fixture, log, older) = grown();
    let latest = log.last_checkpoint();
    drop(log);
    derive_anew(&fixture);
    assert!(!fixture.path("tile/0/001.p/144").exists());
    assert!(fixture.path("tile/0/001.p/164").exists());

    let kept = keep(&fixture, &older);
    let report = check(&fixture, Some(kept)).unwrap();
    assert_eq!((report.begin, report.size), (400, 420));
    for index in [0, 255, 256, 399] {
        let proof = InclusionProof::build(&fixture.dir(), &older, index).unwrap();
        assert_eq!(proof.check(&fixture.node.key).unwrap(), older);
    }
    let proof = ConsistencyProof::make(&fixture.dir(), &older, &latest).unwrap();
    proof.check(older.head(), &fixture.node.key).unwrap();

    // A truncated wider tile counts as damaged, not as a narrower tile.
    let wider = fixture.path("tile/0/001.p/164");
    let bytes = fs::read(&wider).unwrap();
    fs::write(&wider, &bytes[..150 * 32]).unwrap();
    let message = InclusionProof::build(&fixture.dir(), &older, 399).unwrap_err();
    assert!(
        message.to_string().ends_with("tile/0/001.p/164 is damaged"),
        "{message}"
    );
}

#[test]
fn a_log_whose_tiles_are_larger_than_its_checkpoint_verifies() {
    let (fixture, log, older) = grown();
    drop(log);
    derive_anew(&fixture);
    // As in a copy whose files were copied at different times.
    fs::write(fixture.path("checkpoint"), older.note()).unwrap();
    let report = check(&fixture, None).unwrap();
    assert_eq!((report.signed, report.unsigned_tail), (400, 20));
}

#[test]
fn an_archived_shard_ends_where_the_tiles_have_no_width_of_their_own() {
    let fixture = LogFixture::with_two_shards();
    derive_anew(&fixture);
    let end = fixture.path("tile/0/001.p/44");
    assert!(end.exists(), "a shard ends with a checkpoint");
    let to = fixture.root.path().join("archive");
    fs::create_dir(&to).unwrap();
    let later: Timestamp = "9000-01-01T00:00:00.000Z".parse().unwrap();
    archive(&fixture.dir(), &fixture.node.key, &to, Some(later), None).unwrap();
    assert_eq!(check(&fixture, None).unwrap().begin, 300);
    // Older versions wrote no tile there.
    fs::remove_file(end).unwrap();
    assert_eq!(check(&fixture, None).unwrap().begin, 300);
}
