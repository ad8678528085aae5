//! A checkpoint or a tile of a forked log is noticed, also where the entries in question are no longer read.

use std::fs;
use std::path::Path;

use audit::{Checkpoint, Hex, OpenError, TileError, TreeHead};
use auditor::{
    SignedEntries, VerifiedEntries, VerifyError, VerifyOptions, VerifyReport, anchored_checkpoint,
    verify,
};
use test_support::copy_directory;

use crate::common::*;

fn check(
    directory: &Path,
    node: &Node,
    seen: Option<Checkpoint>,
) -> Result<VerifyReport, VerifyError> {
    let options = VerifyOptions {
        known: Vec::from_iter(seen.map(|seen| ("seen".into(), seen))),
        ..VerifyOptions::default()
    };
    verify(directory, &node.key, options)
}

#[test]
fn a_forked_checkpoint_is_noticed_without_the_closed_shard() {
    let place = Place::short();
    let differs_at = |at: u64| {
        check(&place.dir(), &place.node, None).unwrap();
        let error = check(&place.dir(), &place.node, Some(place.node.fork(at))).unwrap_err();
        assert!(
            matches!(error, VerifyError::Differs { size, .. } if size == at),
            "{at}: {error}"
        );
    };

    fs::remove_dir_all(place.path("shards")).unwrap();
    for size in [0, 5, 10, 12] {
        differs_at(size);
    }

    // Wrong tiles do not hide the fork behind a lesser fault.
    let damaged = place.copy();
    copy_directory(&Place::short_fork().path("tile"), &damaged.path("tile"));
    let error = check(&damaged.dir(), &place.node, None).unwrap_err();
    assert!(
        matches!(error, VerifyError::ArchivedTile(TileError::Differ { .. })),
        "{error}"
    );
    let error = check(&damaged.dir(), &place.node, Some(place.node.fork(10))).unwrap_err();
    assert!(matches!(error, VerifyError::Differs { .. }), "{error}");

    // A shard by itself has only its header to compare with.
    fs::remove_dir_all(place.path("tile")).unwrap();
    fs::remove_file(place.path("reserve")).unwrap();
    differs_at(10);
}

#[test]
fn a_forked_anchor_of_any_age_stops_the_start() {
    let mut place = Place::short();
    place.options.anchor_dir = Some(place.root.path().join("anchor"));
    drop(place.open_settled());

    for at in [5, 10, 12] {
        fs::write(place.anchored(), place.node.fork(at).note()).unwrap();
        let error = place.open().unwrap_err();
        assert!(
            matches!(error, OpenError::Differs { size, .. } if size == at),
            "{at}: {error}"
        );
    }
}

#[test]
fn no_reader_takes_the_right_root_under_a_strangers_signature() {
    let place = Place::with_anchor();
    let key = &place.node.key;
    let log = place.create();
    place.checkpoint(&log);
    let forged = Node::of_log(7, 9).checkpoint(log.tree_head());
    drop(log);
    let mut follower = VerifiedEntries::open(&place.dir(), key, &[], |_| {}).unwrap();

    fs::write(place.anchored(), forged.note()).unwrap();
    let anchored = anchored_checkpoint(&place.root.path().join("anchor"), key);
    for error in [anchored.unwrap_err(), place.open().unwrap_err()] {
        assert!(matches!(error, OpenError::Checkpoint { .. }), "{error}");
    }

    fs::write(place.path("checkpoint"), forged.note()).unwrap();
    let signed = SignedEntries::open(&place.dir(), key, &[]);
    for error in [signed.unwrap_err(), follower.look_again().unwrap_err()] {
        assert!(matches!(error, VerifyError::Checkpoint { .. }), "{error}");
    }
}

#[test]
fn a_follower_refuses_a_forked_checkpoint_before_it_hands_out_more() {
    for size in [3, 5] {
        let place = Place::filled(5, 2);
        let mut follower =
            VerifiedEntries::open(&place.dir(), &place.node.key, &[], |_| {}).unwrap();
        follower.look_again().unwrap();

        fs::write(place.path("checkpoint"), place.node.fork(size).note()).unwrap();
        let error = follower.look_again().unwrap_err();
        assert!(matches!(error, VerifyError::Differs { .. }), "{error}");
    }
}

#[test]
fn a_tile_that_was_made_to_fit_the_hsms_checkpoint_is_not_believed() {
    let place = Place::of_two_shards();
    let log = place.open_settled();
    fs::remove_dir_all(place.path("shards")).unwrap();

    // The root of one entry is its leaf, which is the first hash of the lowest tile.
    let leaf = [0xf0; 32];
    let fork = place.node.checkpoint(TreeHead {
        size: 1,
        root: Hex(leaf),
    });
    let keepsake = serde_json::json!({ "checkpoint": fork.note(), "v": 1 }).to_string();
    let refusal = || log.check_keepsake(keepsake.as_bytes()).unwrap_err();

    let lowest = vec![("tile/0/000", 0)];
    // A wrong last leaf spoils the consistency proof, so the log turns to the tile above.
    let above = vec![("tile/0/001.p/144", 143), ("tile/1/000.p/1", 0)];
    for tiles in [lowest, above] {
        let good = place.copy();
        for &(tile, at) in &tiles {
            let mut hashes = fs::read(place.path(tile)).unwrap();
            hashes[32 * at..][..32].copy_from_slice(&leaf);
            fs::write(place.path(tile), hashes).unwrap();
        }
        let error = refusal();
        assert!(
            matches!(error, OpenError::Tiles(TileError::Differ { .. })),
            "{tiles:?}: {error}"
        );
        copy_directory(&good.path("tile"), &place.path("tile"));
    }
    assert!(matches!(refusal(), OpenError::Differs { size: 1, .. }));
}

#[test]
fn a_start_does_not_build_on_the_tiles_of_a_fork() {
    let place = Place::short();
    let fork = Place::short_fork();
    for folder in ["tile/entries", "tile"] {
        copy_directory(&fork.path(folder), &place.path(folder));
        let error = check(&place.dir(), &place.node, None).unwrap_err();
        assert!(matches!(error, VerifyError::Tile(_)), "{error}");

        drop(place.open_settled());
        check(&place.dir(), &place.node, None).unwrap();
    }
}

#[test]
fn a_journal_that_is_cut_while_in_use_fails_its_reader_and_the_hsms_checkpoint() {
    let place = Place::filled(5, 3);
    let log = place.open_settled();
    let kept = place.node.checkpoint(log.tree_head());
    let keepsake = serde_json::json!({ "checkpoint": kept.note(), "v": 1 }).to_string();
    let mut reader = auditor::Entries::open(&place.dir(), &[]).unwrap();
    while reader.next_entry().unwrap().is_some() {}

    let journal = place.path("journal");
    let good = fs::read(&journal).unwrap();
    let last = entries(&place.dir())[4].offset as usize;
    let cut_at = |length: usize| {
        fs::write(&journal, &good[..length]).unwrap();
        log.check_keepsake(keepsake.as_bytes())
    };
    assert!(matches!(cut_at(last + 1), Err(OpenError::BadEntry(_))));
    assert!(matches!(
        cut_at(last),
        Err(OpenError::Shorter { found: 4, .. })
    ));
    let said = chain(&reader.look_again().unwrap_err());
    assert!(said.ends_with("truncated while being read"), "{said}");
    cut_at(good.len()).unwrap();
}
