//! Tests what stops a reshare, and which seal keys it destroys.

use state::PendingSealKeyObject;

use super::*;
use crate::testing::TokenFlaw::{self, *};
use crate::testing::{AuthorityRig, assert_refused, next_week};

#[test]
fn a_reshare_opens_and_commits_only_while_this_machine_owns_every_hsm() {
    let rig = AuthorityRig::with_spare();
    let assert_guarded = |op: OperatorOp| {
        let step = || rig.perform(op.clone());
        rig.assert_refuses(&rig.hsm, &TokenFlaw::NOT_OURS, step);
        rig.assert_refuses(&rig.spare, &[Unplugged, NewerAnchor, ForkedLog], step);
    };
    let commit = || {
        rig.perform(OperatorOp::ReshareCommit {
            without_off_site_backup: true,
        })
    };

    let stranger = rig.with_flaw(&rig.hsm, OtherSerial, || rig.hsm.token_choice());
    assert_refused(
        rig.perform(rig.open_reshare_op(&stranger)),
        "does not belong to this D-TA",
    );
    assert_guarded(rig.open_reshare_op(&rig.hsm.token_choice()));

    rig.sign_reshare();
    assert_guarded(OperatorOp::ReshareCommit {
        without_off_site_backup: true,
    });
    for hsm in [&rig.hsm, &rig.spare] {
        rig.assert_refuses(hsm, &[OtherSealKey], commit);
    }
    commit().unwrap();
}

#[test]
fn a_real_d_ta_without_an_off_site_backup_retires_a_key_only_under_a_waiver() {
    let rig = AuthorityRig::with_spare();
    let without_off_site_backup = false;
    let assert_no_commit = |op| assert_refused(rig.perform(op), "has no off-site backup");

    rig.sign_reshare();
    assert_no_commit(OperatorOp::ReshareCommit {
        without_off_site_backup,
    });
    assert_no_commit(OperatorOp::OffSiteCheck { max_age: None });
    assert!(
        rig.controller()
            .shared
            .status
            .report()
            .awaits_off_site_backup
    );
    rig.perform(OperatorOp::ReshareAbort {}).unwrap();

    rig.sign_hsm_change(operator_protocol::plan::HsmChangeKind::Remove);
    assert_no_commit(OperatorOp::HsmCommit {
        without_off_site_backup,
    });
}

#[test]
fn an_open_reshare_keeps_its_seal_key_until_it_expires_or_is_locked() {
    let rig = AuthorityRig::unlocked();
    let expire = || {
        current_reshare(&mut rig.controller().acquire())
            .unwrap()
            .protocol
            .expire(next_week());
        assert_refused(
            rig.perform(OperatorOp::ReshareCommit {
                without_off_site_backup: true,
            }),
            "no reshare is open",
        );
    };
    let lock = || drop(rig.perform(OperatorOp::Lock {}));

    for end in [&expire as &dyn Fn(), &lock] {
        rig.sign_reshare();
        rig.controller().acquire().next_retirement = Some(Instant::now());
        rig.controller().tick();
        assert_eq!(rig.hsm.token().seal_keys.len(), 2);

        end();
        assert_eq!(rig.hsm.token().seal_keys.len(), 1);
    }
}

#[test]
fn a_tokens_note_of_a_pending_key_destroys_only_an_unused_seal_key() {
    let rig = AuthorityRig::unlocked();
    let authority = rig.genesis.authority_id();
    let begin_with_note = |key: &str| {
        let note = PendingSealKeyObject::new(authority, Some(key.parse().unwrap()));
        rig.hsm
            .token()
            .data
            .insert(PendingSealKeyObject::label(&authority), note.encode());
        rig.perform(rig.open_reshare_op(&rig.hsm.token_choice()))?;
        rig.perform(OperatorOp::ReshareAbort {})
    };
    let in_force = rig.genesis.current().hsm_keys[0].key_label.as_str();
    for label in ["payroll", "dta-seal-unused"] {
        rig.hsm.client().create_seal_key(label).unwrap();
    }

    assert_refused(begin_with_note("payroll"), "is not a seal key's label");
    begin_with_note(in_force).unwrap();
    begin_with_note("dta-seal-unused").unwrap();

    assert_eq!(
        Vec::from_iter(rig.hsm.token().seal_keys.keys()),
        [in_force, "payroll"]
    );
}

#[test]
fn an_old_seal_key_stays_while_a_new_one_is_lost() {
    let rig = AuthorityRig::with_spare();
    let retire = || {
        rig.controller()
            .retire_keys(&mut rig.controller().acquire())
    };
    rig.spare.token().keeps_keys = true;
    assert!(rig.reshare().unfinished.is_some());
    rig.spare.token().keeps_keys = false;

    for hsm in [&rig.hsm, &rig.spare] {
        let retired = rig.with_flaw(hsm, OtherSealKey, retire);
        assert!(retired.destroyed.is_empty());
        assert!(retired.failures.is_empty(), "another reshare can begin");
    }
    assert_eq!(retire().destroyed.len(), 1);
}

#[test]
fn a_request_to_retire_keys_fails_if_the_destruction_cannot_be_signed() {
    let rig = AuthorityRig::with_spare();
    rig.spare.token().keeps_keys = true;
    rig.reshare();
    rig.spare.token().keeps_keys = false;

    let retired = rig.with_flaw(&rig.hsm, MissignsCheckpoints, || {
        rig.perform(OperatorOp::SealKeysRetire {
            without_off_site_backup: true,
        })
    });
    assert_refused(retired, "no checkpoint covers the audit log");
}

#[test]
fn an_old_seal_key_stays_until_the_reshare_is_logged() {
    let rig = AuthorityRig::unlocked();
    rig.sign_reshare();
    rig.close_log();

    rig.perform(OperatorOp::ReshareCommit {
        without_off_site_backup: true,
    })
    .unwrap();
    assert_eq!(rig.hsm.token().seal_keys.len(), 2);
}
