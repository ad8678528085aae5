//! Recovering a D-TA onto another HSM from a backup and the domain key.
use std::convert::Infallible;

use super::*;
use crate::backup::{BACKUP, BackupMetadata};
use crate::testing::{TestKeyMaterial, customer, node_key, now, signing_key};

struct RecoveryFixture {
    world: TestKeyMaterial,
    state: StateDir,
    backup: StateBackup,
    directory: tempfile::TempDir,
}

fn lost_of(world: TestKeyMaterial) -> RecoveryFixture {
    let directory = tempfile::tempdir().unwrap();
    let mut state = world.create(&directory.path().join("dta")).unwrap();
    let key = world.key();
    let bank = "bank".parse().unwrap();
    for name in ["bank", "shop"] {
        state.add_customer(&key, customer(name)).unwrap();
    }
    state
        .add_signing_key(&key, &bank, signing_key(1), now())
        .unwrap();
    state.rotate_master_key(&key, &bank, None, now()).unwrap();
    let backup = backup_of(&world, &state);
    RecoveryFixture {
        world,
        state,
        backup,
        directory,
    }
}

fn backup_of(world: &TestKeyMaterial, state: &StateDir) -> StateBackup {
    let node = world.manifest.manifest.node_keys[0].node.clone();
    let facts = BackupMetadata {
        node: &node,
        tool: "dta 0.1.0",
        checkpoint: "note\n",
        now: now(),
    };
    let sign = |bytes: &[u8]| -> Result<Vec<u8>, Infallible> {
        let message = bytes.strip_prefix(b"dta backup v1\n").unwrap();
        Ok(node_key().sign(BACKUP, message).as_bytes().to_vec())
    };
    state.backup(&world.key(), facts, sign).unwrap()
}

#[test]
fn the_domain_key_alone_opens_a_backup_and_the_secrets_are_the_same_after_a_recovery() {
    let RecoveryFixture {
        world,
        state,
        backup,
        directory,
    } = lost_of(TestKeyMaterial::with_domain());
    let before = state.unlock(&world.key()).unwrap();
    let log_key = state.log_key(&world.key()).unwrap();
    let opened = backup
        .decrypt_with_domain(&world.domain_key(backup.chain()))
        .unwrap();
    assert_eq!(opened.master_keys().count(), 3);
    assert_eq!(opened.registry(), &before);

    let next = world.recovered();
    let to = world.key_of(&next);
    let path = directory.path().join("recovered");
    let recovery = || StateRecovery {
        backup: &backup,
        decrypted: &opened,
        manifest: next.manifest.clone(),
        wraps: next.wraps(),
        sealing_key: &to,
    };
    let recovered = StateDir::recover(&path, recovery()).unwrap();
    let after = recovered.unlock(&to).unwrap();
    assert_eq!(after.generation(), before.generation() + 1);
    for (old, new) in before.master_keys().zip(after.master_keys()) {
        let old_secret = world.key().open_master(old);
        let new_secret = to.open_master(new);
        assert_eq!(
            *old_secret.unwrap().to_be_bytes(),
            *new_secret.unwrap().to_be_bytes()
        );
        world.key().open_master(new).unwrap_err();
    }
    assert_eq!(*recovered.log_key(&to).unwrap(), *log_key);
    assert!(recovered.unlock(&world.key()).is_err());
    let masters = open_masters(&after, |master| to.open_master(master)).unwrap();
    let backup_key = recovered.backup_key(&to).unwrap();
    backup.check_mac(&backup_key, &masters).unwrap();
    drop(recovered);
    let error = StateDir::recover(&path, recovery()).unwrap_err();
    assert!(
        error
            .to_string()
            .ends_with("already holds a state.db, which will not be overwritten")
    );
}

#[test]
fn without_a_recovery_quorum_or_with_another_key_a_backup_does_not_open() {
    let RecoveryFixture { backup, .. } = lost_of(TestKeyMaterial::new());
    let other = TestKeyMaterial::with_domain();
    let key = other.domain_key(&other.chain());
    assert_eq!(
        backup.decrypt_with_domain(&key).unwrap_err().to_string(),
        "its D-TA has no recovery quorum, so decrypting the backup requires both the HSM and the unlock shares"
    );
    let RecoveryFixture { backup, .. } = lost_of(TestKeyMaterial::with_domain());
    assert_eq!(
        backup.decrypt_with_domain(&key).unwrap_err().to_string(),
        "the key from the recovery shares does not match its manifest"
    );
}

#[test]
fn a_successor_that_is_no_recovery_or_changes_the_recovery_quorum_makes_no_state() {
    let RecoveryFixture {
        world,
        backup,
        directory,
        ..
    } = lost_of(TestKeyMaterial::with_domain());
    let opened = backup
        .decrypt_with_domain(&world.domain_key(backup.chain()))
        .unwrap();
    let path = directory.path().join("recovered");
    let refused = |next: &TestKeyMaterial, wraps: Vec<WrappedHsmSecret>| {
        let key = world.key_of(next);
        let recovery = StateRecovery {
            backup: &backup,
            decrypted: &opened,
            manifest: next.manifest.clone(),
            wraps,
            sealing_key: &key,
        };
        StateDir::recover(&path, recovery).unwrap_err().to_string()
    };
    let new_domain = world.next_with_new_domain();
    assert_eq!(
        refused(&new_domain, new_domain.wraps()),
        "the successor manifest is not a valid recovery: it must be authorised by the recovery quorum, and must not change that quorum"
    );
    let next = world.recovered();
    assert!(refused(&next, world.wraps()).contains("there is no wrapped copy of k_hsm"));
    let mut unsigned = world.recovered();
    unsigned.manifest.signatures.truncate(1);
    assert_eq!(
        refused(&unsigned, unsigned.wraps()),
        "the manifest chain in state.db does not verify"
    );
    assert!(!path.exists(), "nothing was made");
}

#[test]
fn a_recovery_needs_the_recovery_quorums_signatures_the_same_recovery_quorum_and_the_new_key() {
    let RecoveryFixture {
        world,
        backup,
        directory,
        ..
    } = &lost_of(TestKeyMaterial::with_domain());
    let domain_key = world.domain_key(backup.chain());
    let opened = backup.decrypt_with_domain(&domain_key).unwrap();
    let recover = |next: &TestKeyMaterial, sealing_key: &SealingKey| {
        let recovery = StateRecovery {
            backup,
            decrypted: &opened,
            manifest: next.manifest.clone(),
            wraps: next.wraps(),
            sealing_key,
        };
        StateDir::recover(&directory.path().join("recovered"), recovery)
    };

    let signed_by_unlock_set = world.next();
    let with_new_domain = world.successor(|next| {
        next.authorised_by = Some(SetKind::Domain);
        next.domain = world.next_with_new_domain().manifest.manifest.domain;
    });
    for next in [signed_by_unlock_set, with_new_domain] {
        let error = recover(&next, &world.key_of(&next)).unwrap_err();
        assert!(matches!(error, StateError::NotARecovery), "{error:?}");
    }

    let next = world.recovered();
    let error = recover(&next, &world.key()).unwrap_err();
    assert!(matches!(error, StateError::OtherSealingKey), "{error:?}");
    recover(&next, &world.key_of(&next)).unwrap();
}
