//! Tests that a machine which is behind neither starts nor takes the HSMs back.

use audit::{AuditEvent, HsmEvent};
use base::Hex;
use operator_protocol::log_names::audit_set;
use operator_protocol::operator::OperatorOp;
use state::PendingSealKeyObject;

use crate::reclaim_stopped;
use crate::startup::{KeyVersionTracker, replay_log_after_restore};
use crate::testing::TokenFlaw::*;
use crate::testing::{AuthorityRig, assert_refused};

/// A stopped D-TA whose log ends with this entry, under a checkpoint.
fn stopped_after(event: impl FnOnce(&AuthorityRig) -> AuditEvent) -> AuthorityRig {
    let mut rig = AuthorityRig::unlocked();
    rig.controller().log(event(&rig)).unwrap();
    rig.controller()
        .shared
        .checkpointer
        .ensure_log_signed()
        .unwrap();
    rig.kill();
    rig
}

#[test]
fn a_disk_that_is_behind_any_hsm_does_not_start() {
    let mut rig = AuthorityRig::with_spare();
    rig.kill();

    rig.assert_refuses(&rig.hsm, &[NewerAnchor, ForkedLog], || rig.start());
    rig.assert_refuses(&rig.spare, &[NewerAnchor], || rig.start());
    rig.start().unwrap();
}

#[test]
fn a_state_that_is_behind_its_log_neither_starts_nor_reclaims() {
    for (generations_behind, refusal) in [
        (0, "state.db does not contain manifest"),
        (1, "was rolled back to an older copy"),
    ] {
        let rig = stopped_after(|rig| {
            let state = &rig.controller().acquire().state;
            AuditEvent::HsmAdded(HsmEvent {
                hsm: "spare".to_owned(),
                key: "seal".to_owned(),
                node: "node".to_owned(),
                manifest: Hex([7; 32]),
                signed: Vec::new(),
                transcript: None,
                token: None,
                generation: state.generation().unwrap() + generations_behind,
                roots: audit::RegistryRoots {
                    registry: Some(Hex(state.root().unwrap())),
                    registry_before: None,
                },
                operator: 0.into(),
            })
        });

        assert_refused(reclaim_stopped(&rig.config, 0.into()), refusal);
        assert_refused(rig.start(), refusal);
    }
}

#[test]
fn a_manifest_whose_seal_key_is_logged_as_destroyed_does_not_start() {
    let destroyed = |rig: &AuthorityRig| AuditEvent::SealKeyDestroyed {
        hsm: "first".to_owned(),
        key: rig.genesis.current().hsm_keys[0].key_label.to_string(),
        reason: "superseded".to_owned(),
    };
    let mut unsigned = AuthorityRig::unlocked();
    unsigned.controller().log(destroyed(&unsigned)).unwrap();
    unsigned.kill();

    for rig in [stopped_after(destroyed), unsigned] {
        assert_refused(rig.start(), "which the audit log records as destroyed");
    }
}

#[test]
fn a_running_authority_reclaims_only_its_own_tokens_for_root_and_between_changes() {
    let rig = AuthorityRig::unlocked();
    let reclaim = || rig.perform(OperatorOp::HsmReclaim {});

    assert_refused(
        rig.controller()
            .perform(OperatorOp::HsmReclaim {}, 47_119.into()),
        "only root may do this",
    );
    rig.assert_refuses(
        &rig.hsm,
        &[OtherSerial, OtherNodeKey, MissignsCheckpoints],
        reclaim,
    );
    rig.sign_reshare();
    assert_refused(reclaim(), "a reshare is already open");
    rig.perform(OperatorOp::ReshareAbort {}).unwrap();

    // The other machine's reshare has made a key, which must not pass for a leftover of ours.
    let authority = rig.genesis.authority_id();
    let note = PendingSealKeyObject::new(authority, Some("dta-seal-theirs".parse().unwrap()));
    rig.hsm
        .token()
        .data
        .insert(PendingSealKeyObject::label(&authority), note.encode());
    rig.with_flaw(&rig.hsm, NewerAnchor, || {
        reclaim().unwrap();
        let token = rig
            .controller()
            .shared
            .owner
            .verify_in_use(&rig.genesis)
            .unwrap();
        assert_eq!(token.pending_key(authority).unwrap(), None);
    });
}

#[test]
fn a_stopped_authority_reclaims_only_a_token_that_opens_its_state() {
    let mut rig = AuthorityRig::unlocked();
    rig.kill();
    let reclaim = || reclaim_stopped(&rig.config, 0.into());

    rig.assert_refuses(&rig.hsm, &[OtherSerial, OtherNodeKey], reclaim);
    assert_refused(
        rig.assert_no_write(&rig.hsm, OtherSealKey, reclaim),
        "the HSM cannot decrypt this machine's state",
    );
    rig.with_flaw(&rig.hsm, NewerAnchor, reclaim).unwrap();
}

/// The entry for the restore of a backup that is as old as the log.
fn restored(rig: &AuthorityRig) -> AuditEvent {
    let manifest = rig.genesis.current();
    let state = &rig.controller().acquire().state;
    AuditEvent::Restored {
        undone_epoch: None,
        backup_epoch: None,
        backup: Hex([7; 32]),
        made: 0,
        manifest: Hex(*manifest.hash().as_bytes()),
        set: audit_set(&manifest.unlock),
        generation: state.generation().unwrap(),
        registry: Some(Hex(state.root().unwrap())),
        since: Some(0),
        lost: None,
        before: None,
        destroyed: Vec::new(),
        powers: None,
    }
}

#[test]
fn a_restored_machine_reclaims_nothing_before_its_first_unlock() {
    let rig = stopped_after(restored);

    assert_refused(
        reclaim_stopped(&rig.config, 0.into()),
        "before its first unlock",
    );
}

#[test]
fn a_restored_machine_does_not_start_without_the_entries_since_its_backup() {
    let mut rig = AuthorityRig::sealed();
    let shared = &rig.controller().shared;
    // The writer waits only a second for this, which may be too short on a busy machine.
    assert!((0..20).any(|_| shared.checkpointer.rotate().is_ok()));
    rig.controller().log(restored(&rig)).unwrap();
    shared.checkpointer.ensure_log_signed().unwrap();
    rig.kill();

    // A whole start would stop earlier, because a shard as young as this one may not be archived.
    let log = rig.start().unwrap().tasks.log;
    let mut names = KeyVersionTracker::load(&rig.config.state_dir).unwrap();
    std::fs::remove_dir_all(rig.config.state_dir.join("audit/shards")).unwrap();
    let mut read = |was_unlocked| replay_log_after_restore(&log, was_unlocked, &mut names);

    assert_refused(read(false), "would be served again");
    read(true).unwrap();
}
