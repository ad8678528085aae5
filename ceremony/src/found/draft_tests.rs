//! Drafts that become a genesis manifest, and drafts that must be refused.
#![allow(clippy::unwrap_used)]

use super::*;
use crate::testing::{self, Dealt};

fn first() -> (SetKind, ShareIndex) {
    (SetKind::Unlock, ShareIndex::new(1).unwrap())
}

#[test]
fn a_genesis_is_finished_when_every_holder_has_confirmed_and_the_set_opens() {
    let dealt = Dealt::new(3, 5);
    assert_eq!(
        dealt.chain.current().unlock.threshold().to_string(),
        "3 of 5"
    );
    assert_eq!(dealt.chain.manifests()[0].signatures.len(), 5);
}

#[test]
fn nothing_is_founded_while_a_holder_is_missing() {
    let (mut genesis, holders, node) = testing::genesis(2, 3);
    let dir = tempfile::tempdir().unwrap();
    for number in [1, 3] {
        testing::confirm(&mut genesis, &holders, number, dir.path());
    }
    let error = genesis.finish(node).unwrap_err();
    assert_eq!(error.to_string(), "share 2 was not confirmed by its holder");
}

#[test]
fn a_share_read_back_from_another_slot_or_set_is_refused() {
    let (mut genesis, holders, _) = testing::genesis(2, 2);
    let (mine, yours) = (first(), (SetKind::Unlock, ShareIndex::new(2).unwrap()));
    let dir = tempfile::tempdir().unwrap();
    let path = testing::write(&genesis, 2, dir.path());
    let opened = crate::keys::sharefile::open(&path, &holders[1]).unwrap();
    let error = genesis.confirm(mine, opened, &holders[0]).unwrap_err();
    assert_eq!(
        error.to_string(),
        "share 1 was read back and differs from the share that was written"
    );

    let other = Dealt::new(2, 2);
    let path = other.write_share(dir.path(), 2);
    let opened = crate::keys::sharefile::open(&path, &other.holders[1]).unwrap();
    assert!(matches!(
        genesis.confirm(yours, opened, &holders[1]),
        Err(DraftError::ReadBack(_))
    ));
}

#[test]
fn a_colleagues_key_does_not_confirm() {
    let (mut genesis, holders, _) = testing::genesis(2, 2);
    let dir = tempfile::tempdir().unwrap();
    let path = testing::write(&genesis, 1, dir.path());
    let opened = crate::keys::sharefile::open(&path, &holders[0]).unwrap();
    let error = genesis.confirm(first(), opened, &holders[1]).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the signing key of holder-2 is not the one that the plan lists for holder 1"
    );
}
