//! A checkpoint or a tile of a forked log is noticed, also where the entries in question are no longer read.

use std::fs;
use std::path::Path;

use audit::{Checkpoint, Hex, OpenLogError, TileError, TreeHead};
use auditor::{
    LogVerifyError, LogVerifyOptions, LogVerifyReport, SignedEntries, VerifiedEntries,
    anchored_checkpoint, verify,
};
use test_support::copy_directory;

use crate::common::*;

fn check(
    directory: &Path,
    node: &SoftwareNodeKey,
    seen: Option<Checkpoint>,
) -> Result<LogVerifyReport, LogVerifyError> {
    let options = LogVerifyOptions {
        known: Vec::from_iter(seen.map(|seen| ("seen".into(), seen))),
        ..LogVerifyOptions::default()
    };
    verify(directory, &node.key, options)
}

#[test]
fn a_forked_checkpoint_is_noticed_without_the_closed_shard() {
    let fixture = LogFixture::short();
    let differs_at = |at: u64| {
        check(&fixture.dir(), &fixture.node, None).unwrap();
        let error = check(&fixture.dir(), &fixture.node, Some(fixture.node.fork(at))).unwrap_err();
        assert!(
            matches!(error, LogVerifyError::Differs { size, .. } if size == at),
            "{at}: {error}"
        );
    };

    fs::remove_dir_all(fixture.path("shards")).unwrap();
    for size in [0, 5, 10, 12] {
        differs_at(size);
    }

    // Wrong tiles do not hide the fork behind a lesser fault.
    let damaged = fixture.copy();
    copy_directory(
        &LogFixture::short_fork().path("tile"),
        &damaged.path("tile"),
    );
    let error = check(&damaged.dir(), &fixture.node, None).unwrap_err();
    assert!(
        matches!(
            error,
            LogVerifyError::ArchivedTile(TileError::Differ { .. })
        ),
        "{error}"
    );
    let error = check(&damaged.dir(), &fixture.node, Some(fixture.node.fork(10))).unwrap_err();
    assert!(matches!(error, LogVerifyError::Differs { .. }), "{error}");

    // A shard by itself has only its header to compare with.
    fs::remove_dir_all(fixture.path("tile")).unwrap();
    fs::remove_file(fixture.path("reserve")).unwrap();
    differs_at(10);
}

#[test]
fn a_forked_anchor_of_any_age_stops_the_start() {
    let mut fixture = LogFixture::short();
    fixture.options.anchor_dir = Some(fixture.root.path().join("anchor"));
    drop(fixture.open_settled());

    for at in [5, 10, 12] {
        fs::write(fixture.anchor_file(), fixture.node.fork(at).note()).unwrap();
        let error = fixture.open().unwrap_err();
        assert!(
            matches!(error, OpenLogError::Differs { size, .. } if size == at),
            "{at}: {error}"
        );
    }
}

#[test]
fn no_reader_takes_the_right_root_under_an_unknown_keys_signature() {
    let fixture = LogFixture::with_anchor();
    let key = &fixture.node.key;
    let log = fixture.create();
    fixture.checkpoint(&log);
    let forged = SoftwareNodeKey::with_seed(7, 9).checkpoint(log.tree_head());
    drop(log);
    let mut follower = VerifiedEntries::open(&fixture.dir(), key, &[], |_| {}).unwrap();

    fs::write(fixture.anchor_file(), forged.note()).unwrap();
    let anchored = anchored_checkpoint(&fixture.root.path().join("anchor"), key);
    for error in [anchored.unwrap_err(), fixture.open().unwrap_err()] {
        assert!(matches!(error, OpenLogError::Checkpoint { .. }), "{error}");
    }

    fs::write(fixture.path("checkpoint"), forged.note()).unwrap();
    let signed = SignedEntries::open(&fixture.dir(), key, &[]);
    for error in [signed.unwrap_err(), follower.refresh().unwrap_err()] {
        assert!(
            matches!(error, LogVerifyError::Checkpoint { .. }),
            "{error}"
        );
    }
}

#[test]
fn a_follower_refuses_a_forked_checkpoint_before_it_hands_out_more() {
    for size in [3, 5] {
        let fixture = LogFixture::filled(5, 2);
        let mut follower =
            VerifiedEntries::open(&fixture.dir(), &fixture.node.key, &[], |_| {}).unwrap();
        follower.refresh().unwrap();

        fs::write(fixture.path("checkpoint"), fixture.node.fork(size).note()).unwrap();
        let error = follower.refresh().unwrap_err();
        assert!(matches!(error, LogVerifyError::Differs { .. }), "{error}");
    }
}

#[test]
fn a_tile_that_was_made_to_fit_the_hsms_checkpoint_is_not_believed() {
    let fixture = LogFixture::with_two_shards();
    let log = fixture.open_settled();
    fs::remove_dir_all(fixture.path("shards")).unwrap();

    // The root of one entry is its leaf, which is the first hash of the lowest tile.
    let leaf = [0xf0; 32];
    let fork = fixture.node.checkpoint(TreeHead {
        size: 1,
        root: Hex(leaf),
    });
    let hsm_checkpoint = serde_json::json!({ "checkpoint": fork.note(), "v": 1 }).to_string();
    let refusal = || {
        log.check_hsm_checkpoint(hsm_checkpoint.as_bytes())
            .unwrap_err()
    };

    let lowest = vec![("tile/0/000", 0)];
    // A wrong last leaf spoils the consistency proof, so the log turns to the tile above.
    let above = vec![("tile/0/001.p/144", 143), ("tile/1/000.p/1", 0)];
    for tiles in [lowest, above] {
        let good = fixture.copy();
        for &(tile, at) in &tiles {
            let mut hashes = fs::read(fixture.path(tile)).unwrap();
            hashes[32 * at..][..32].copy_from_slice(&leaf);
            fs::write(fixture.path(tile), hashes).unwrap();
        }
        let error = refusal();
        assert!(
            matches!(error, OpenLogError::Tiles(TileError::Differ { .. })),
            "{tiles:?}: {error}"
        );
        copy_directory(&good.path("tile"), &fixture.path("tile"));
    }
    assert!(matches!(refusal(), OpenLogError::Differs { size: 1, .. }));
}

#[test]
fn a_start_does_not_build_on_the_tiles_of_a_fork() {
    let fixture = LogFixture::short();
    let fork = LogFixture::short_fork();
    for folder in ["tile/entries", "tile"] {
        copy_directory(&fork.path(folder), &fixture.path(folder));
        let error = check(&fixture.dir(), &fixture.node, None).unwrap_err();
        assert!(matches!(error, LogVerifyError::Tile(_)), "{error}");

        drop(fixture.open_settled());
        check(&fixture.dir(), &fixture.node, None).unwrap();
    }
}

#[test]
fn a_journal_that_is_cut_while_in_use_fails_its_reader_and_the_hsms_checkpoint() {
    let fixture = LogFixture::filled(5, 3);
    let log = fixture.open_settled();
    let kept = fixture.node.checkpoint(log.tree_head());
    let hsm_checkpoint = serde_json::json!({ "checkpoint": kept.note(), "v": 1 }).to_string();
    let mut reader = auditor::UnverifiedEntries::open(&fixture.dir(), &[]).unwrap();
    while reader.next_entry().unwrap().is_some() {}

    let journal = fixture.path("journal");
    let good = fs::read(&journal).unwrap();
    let last = entries(&fixture.dir())[4].offset as usize;
    let cut_at = |length: usize| {
        fs::write(&journal, &good[..length]).unwrap();
        log.check_hsm_checkpoint(hsm_checkpoint.as_bytes())
    };
    assert!(matches!(cut_at(last + 1), Err(OpenLogError::BadEntry(_))));
    assert!(matches!(
        cut_at(last),
        Err(OpenLogError::Shorter { found: 4, .. })
    ));
    let message = error_chain(&reader.refresh().unwrap_err());
    assert!(message.ends_with("truncated while being read"), "{message}");
    cut_at(good.len()).unwrap();
}
