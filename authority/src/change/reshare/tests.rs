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
    let commit = || rig.perform(OperatorOp::ReshareCommit {});

    let stranger = rig.with_flaw(&rig.hsm, OtherSerial, || rig.hsm.token_choice());
    assert_refused(
        rig.perform(rig.open_reshare_op(&stranger)),
        "does not belong to this D-TA",
    );
    assert_guarded(rig.open_reshare_op(&rig.hsm.token_choice()));

    rig.sign_reshare();
    assert_guarded(OperatorOp::ReshareCommit {});
    for hsm in [&rig.hsm, &rig.spare] {
        rig.assert_refuses(hsm, &[OtherSealKey], commit);
    }
    commit().unwrap();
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
            rig.perform(OperatorOp::ReshareCommit {}),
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
fn a_killed_reshares_seal_key_is_destroyed_without_a_note_on_the_token() {
    let mut rig = AuthorityRig::unlocked();
    rig.sign_reshare();
    rig.kill();
    let note = PendingSealKeyObject::label(&rig.genesis.authority_id());
    rig.hsm.token().data.remove(&note).unwrap();

    let restarted = rig.start().unwrap();
    let controller = &restarted.controller;
    controller.shared.owner.allow_writes();
    controller.retire_keys(&mut controller.acquire());
    assert_eq!(rig.hsm.token().seal_keys.len(), 1);
}

#[test]
fn a_spare_that_missed_an_abort_loses_that_seal_key_at_its_removal() {
    let rig = AuthorityRig::with_spare();
    rig.sign_reshare();
    rig.with_flaw(&rig.spare, Unplugged, || {
        rig.perform(OperatorOp::ReshareAbort {})
    })
    .unwrap();
    assert_eq!(rig.spare.token().seal_keys.len(), 2);

    rig.change_hsms(operator_protocol::plan::HsmChangeKind::Remove);
    assert!(rig.spare.token().seal_keys.is_empty());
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
fn an_old_seal_key_stays_until_the_reshare_is_logged() {
    let rig = AuthorityRig::unlocked();
    rig.sign_reshare();
    rig.close_log();

    rig.perform(OperatorOp::ReshareCommit {}).unwrap();
    assert_eq!(rig.hsm.token().seal_keys.len(), 2);
}
