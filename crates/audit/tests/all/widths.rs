//! Rebuilt tiles have only the widths of the current size, yet still serve older checkpoints.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use audit::{Checkpoint, Log, Timestamp};
use auditor::{
    ConsistencyProof, InclusionProof, VerifyError, VerifyOptions, VerifyReport, archive, verify,
};

use crate::common::*;

/// Rebuilds the tiles, as startup does when it finds none.
fn derive_anew(place: &Place) {
    fs::remove_dir_all(place.path("tile")).unwrap();
    let (log, _) = place.open().unwrap();
    assert!(log.wait_for_tiles(Duration::from_secs(10)));
}

fn check(place: &Place, from: Option<PathBuf>) -> Result<VerifyReport, VerifyError> {
    let options = VerifyOptions {
        from: from.map(|path| kept(&path, &place.node.key)),
        ..VerifyOptions::default()
    };
    verify(&place.dir(), &place.node.key, options)
}

fn keep(place: &Place, checkpoint: &Checkpoint) -> PathBuf {
    let path = place.root.path().join("kept");
    fs::write(&path, checkpoint.note()).unwrap();
    path
}

/// A log of 420 entries, and its checkpoint over the first 400.
fn grown() -> (Place, Log, Checkpoint) {
    let place = Place::new();
    let log = place.create();
    append_up_to(&log, 400);
    place.checkpoint(&log);
    let older = log.last_checkpoint();
    append_up_to(&log, 420);
    place.checkpoint(&log);
    (place, log, older)
}

#[test]
fn an_older_checkpoint_is_verified_and_proved_out_of_wider_tiles() {
    let (place, log, older) = grown();
    let latest = log.last_checkpoint();
    drop(log);
    derive_anew(&place);
    assert!(!place.path("tile/0/001.p/144").exists());
    assert!(place.path("tile/0/001.p/164").exists());

    let kept = keep(&place, &older);
    let report = check(&place, Some(kept)).unwrap();
    assert_eq!((report.begin, report.size), (400, 420));
    for index in [0, 255, 256, 399] {
        let proof = InclusionProof::make(&place.dir(), &older, index).unwrap();
        assert_eq!(proof.check(&place.node.key).unwrap(), older);
    }
    let proof = ConsistencyProof::make(&place.dir(), &older, &latest).unwrap();
    proof.check(older.head(), &place.node.key).unwrap();

    // A truncated wider tile counts as damaged, not as a narrower tile.
    let wider = place.path("tile/0/001.p/164");
    let bytes = fs::read(&wider).unwrap();
    fs::write(&wider, &bytes[..150 * 32]).unwrap();
    let said = InclusionProof::make(&place.dir(), &older, 399).unwrap_err();
    assert!(
        said.to_string().ends_with("tile/0/001.p/164 is damaged"),
        "{said}"
    );
}

#[test]
fn a_log_whose_tiles_are_larger_than_its_checkpoint_verifies() {
    let (place, log, older) = grown();
    drop(log);
    derive_anew(&place);
    // As in a copy whose files were copied at different times.
    fs::write(place.path("checkpoint"), older.note()).unwrap();
    let report = check(&place, None).unwrap();
    assert_eq!((report.signed, report.unsigned_tail), (400, 20));
}

#[test]
fn an_archived_shard_ends_where_the_tiles_have_no_width_of_their_own() {
    let place = Place::of_two_shards();
    derive_anew(&place);
    let end = place.path("tile/0/001.p/44");
    assert!(end.exists(), "a shard ends with a checkpoint");
    let to = place.root.path().join("archive");
    fs::create_dir(&to).unwrap();
    let later: Timestamp = "9000-01-01T00:00:00.000Z".parse().unwrap();
    archive(&place.dir(), &place.node.key, &to, Some(later), None).unwrap();
    assert_eq!(check(&place, None).unwrap().begin, 300);
    // Older versions wrote no tile there.
    fs::remove_file(end).unwrap();
    assert_eq!(check(&place, None).unwrap().begin, 300);
}
