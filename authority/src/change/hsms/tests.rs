//! Tests what stops the addition or the removal of an HSM.

use operator_protocol::plan::HsmChangeKind::{Add, Remove};
use operator_protocol::plan::PlannedHsmToken;
use operator_protocol::session::SessionPurpose;
use quorum::{ShareIndex, SignaturePurpose};

use super::*;
use crate::change::signatures::SigningSubject;
use crate::testing::TokenFlaw::{self, *};
use crate::testing::{AuthorityRig, assert_refused, next_week};

fn commit(rig: &AuthorityRig) -> Result<OperatorReplyBody, Problem> {
    rig.perform(OperatorOp::HsmCommit {})
}

fn declare_gone(rig: &AuthorityRig, serial: &str) -> Result<OperatorReplyBody, Problem> {
    rig.perform(OperatorOp::HsmGone {
        serial: serial.to_owned(),
        socket: None,
    })
}

/// A D-TA whose spare was removed while it was unplugged, and so still has its keys.
fn owed_a_key() -> AuthorityRig {
    let rig = AuthorityRig::with_spare();
    rig.with_flaw(&rig.spare, Unplugged, || rig.change_hsms(Remove));
    rig
}

#[test]
fn an_addition_opens_only_for_the_planned_token_while_the_hsm_in_use_is_sound() {
    let rig = AuthorityRig::unlocked();
    let add = |token: PlannedHsmToken| rig.perform(rig.open_hsm_change_op(Add, &token));
    let spare = || rig.spare.token_choice();

    let other = || "other".to_owned();
    for token in [
        PlannedHsmToken {
            serial: other(),
            ..spare()
        },
        PlannedHsmToken {
            label: other(),
            ..spare()
        },
    ] {
        assert_refused(add(token), "but the plan names");
    }
    let seal = base::hsm_seal::SealMechanism::RsaOaepSha256;
    assert_refused(
        add(PlannedHsmToken { seal, ..spare() }),
        "this HSM is not suitable",
    );

    // Even the fitness check, which destroys such a key, must not touch the spare.
    rig.spare
        .client()
        .create_seal_key("dta-check-left")
        .unwrap();
    rig.assert_refuses(&rig.hsm, &TokenFlaw::NOT_OURS, || add(spare()));
    rig.assert_refuses(&rig.hsm, &[OtherSealKey], || add(spare()));
    rig.assert_refuses(&rig.spare, &[NewerAnchor, ForkedLog], || add(spare()));
    assert_eq!(rig.spare.token().seal_keys.len(), 1);

    rig.spare.token().serial = "first".to_owned();
    assert_refused(add(spare()), "another token with the serial number first");
    rig.spare.token().serial = "spare".to_owned();
    add(spare()).unwrap();
}

#[test]
fn a_change_of_hsms_needs_each_holders_own_signature_over_its_manifest() {
    let rig = AuthorityRig::unlocked();
    let open: HsmChangeReply =
        rig.perform_ok(rig.open_hsm_change_op(Add, &rig.spare.token_choice()));
    let manifest = &open.proposal.proposal.manifest;
    let id = &open.progress.session.id;
    let sign = |session: &str, signature| {
        rig.perform(OperatorOp::HsmSign {
            session: session.to_owned(),
            signature,
        })
    };
    let alice = || rig.signature(manifest, 0);
    let bob = || rig.signature(manifest, 1);

    let as_a_consent = rig.holders[0].signing_key().sign(
        operator_protocol::split_consent::SPLIT_CONSENT_PURPOSE,
        manifest.hash().as_bytes(),
    );
    for wrong in [
        ManifestSignature {
            name: bob().name,
            ..alice()
        },
        ManifestSignature {
            index: ShareIndex::new(3).unwrap(),
            ..alice()
        },
        ManifestSignature {
            signature: bob().signature,
            ..alice()
        },
        ManifestSignature {
            signature: as_a_consent,
            ..alice()
        },
        rig.signature(rig.genesis.current(), 0),
    ] {
        assert_refused(
            sign(id, wrong),
            "not a holder's signature over the proposed manifest",
        );
    }
    assert_refused(
        sign(&"7".repeat(32), alice()),
        "does not belong to the open change of HSMs",
    );

    sign(id, alice()).unwrap();
    sign(id, alice()).unwrap();
    assert_eq!(rig.count_logged("hsm-change-signed"), 1);
    assert_refused(commit(&rig), "one more current holder must sign");

    sign(id, bob()).unwrap();
    commit(&rig).unwrap();
}

#[test]
fn an_addition_commits_only_with_the_hsm_that_the_holders_signed_for() {
    const ANOTHER: &str = "is not the HSM that the holders approved";
    let rig = AuthorityRig::unlocked();
    rig.sign_hsm_change(Add);

    for flaw in [OtherSerial, OtherNodeKey] {
        assert_refused(rig.with_flaw(&rig.spare, flaw, || commit(&rig)), ANOTHER);
    }
    rig.assert_refuses(&rig.spare, &[NewerAnchor, ForkedLog, Misseals], || {
        commit(&rig)
    });
    rig.assert_refuses(&rig.hsm, &TokenFlaw::NOT_OURS, || commit(&rig));
    rig.assert_refuses(&rig.hsm, &[OtherSealKey], || commit(&rig));

    let switch_user = || {
        current_hsm_change(&mut rig.controller().acquire())
            .unwrap()
            .endpoint
            .as_mut()
            .unwrap()
            .user ^= 1
    };
    switch_user();
    assert_refused(commit(&rig), ANOTHER);
    switch_user();
    commit(&rig).unwrap();
}

#[test]
fn an_aborted_addition_destroys_only_the_keys_that_it_made() {
    let rig = AuthorityRig::unlocked();
    let abort = || {
        rig.perform_ok::<ChangeAbortReply>(OperatorOp::HsmAbort {})
            .keys_left
    };

    rig.sign_hsm_change(Add);
    assert!(
        rig.assert_no_write(&rig.spare, OtherNodeKey, abort)
            .is_some()
    );

    rig.sign_hsm_change(Add);
    assert_eq!(abort(), None);
    assert!(rig.spare.token().seal_keys.is_empty());
}

#[test]
fn a_change_of_hsms_ends_with_its_session() {
    let rig = AuthorityRig::unlocked();
    rig.sign_hsm_change(Add);

    let mut session = rig.untracked_session(SessionPurpose::HsmAdd);
    session.expire(next_week());
    let subject = SigningSubject {
        purpose: SignaturePurpose::MANIFEST,
        hash: Hex([7; 32]),
        occasion: "change",
        document: "manifest",
    };
    let expired = HolderSigningSession::new(session, rig.genesis.current().unlock.clone(), subject);
    current_hsm_change(&mut rig.controller().acquire())
        .unwrap()
        .signatures = expired;

    assert_refused(commit(&rig), "no change of HSMs is open");
}

#[test]
fn a_spare_is_removed_only_if_no_machine_needs_it() {
    let rig = AuthorityRig::with_spare();
    let remove = |token: PlannedHsmToken| rig.perform(rig.open_hsm_change_op(Remove, &token));
    let assert_guarded = |step: &dyn Fn() -> Result<OperatorReplyBody, Problem>| {
        rig.assert_refuses(&rig.hsm, &[NewerAnchor, OtherSealKey, NoSealKey], step);
        rig.assert_refuses(&rig.spare, &[NewerAnchor, ForkedLog], step);
    };

    assert_refused(remove(rig.hsm.token_choice()), "is the one in use");
    assert_guarded(&|| remove(rig.spare.token_choice()));
    rig.sign_hsm_change(Remove);
    assert_guarded(&|| commit(&rig));

    commit(&rig).unwrap();
    assert!(rig.spare.token().seal_keys.is_empty());
}

#[test]
fn a_removed_hsm_keeps_its_keys_until_the_log_is_signed() {
    let rig = AuthorityRig::with_spare();
    rig.sign_hsm_change(Remove);

    rig.with_flaw(&rig.hsm, MissignsCheckpoints, || {
        commit(&rig).unwrap();
        assert_eq!(rig.spare.token().seal_keys.len(), 1);

        rig.perform(OperatorOp::HsmFinish { socket: None }).unwrap();
        assert!(rig.spare.token().seal_keys.is_empty());
        assert_eq!(
            rig.spare.token().node_keys.len(),
            1,
            "it may have to prove itself again"
        );
    });
}

#[test]
fn a_key_pending_destruction_is_destroyed_or_given_up_only_by_the_owner_and_between_changes() {
    let rig = owed_a_key();
    let finish = || rig.perform(OperatorOp::HsmFinish { socket: None });
    let give_up = || rig.with_flaw(&rig.spare, Unplugged, || declare_gone(&rig, "spare"));

    rig.assert_refuses(&rig.hsm, &TokenFlaw::NOT_OURS, finish);
    rig.assert_refuses(&rig.hsm, &TokenFlaw::NOT_OURS, give_up);
    for flaw in TokenFlaw::NOT_OURS {
        rig.assert_no_write(&rig.spare, flaw, finish).unwrap();
    }

    rig.with_flaw(&rig.spare, Unplugged, || rig.sign_reshare());
    assert_refused(finish(), "a reshare is already open");
    assert_refused(give_up(), "a reshare is already open");
    rig.with_flaw(&rig.spare, Unplugged, || {
        rig.perform(OperatorOp::ReshareAbort {})
    })
    .unwrap();

    rig.assert_refuses(&rig.hsm, &[MissignsCheckpoints], give_up);
    finish().unwrap();
    assert!(rig.spare.token().seal_keys.is_empty());
}

#[test]
fn an_hsm_that_may_still_have_a_key_to_destroy_is_neither_given_up_nor_added_again() {
    let rig = owed_a_key();
    let give_up = || declare_gone(&rig, "spare");
    let add = || rig.perform(rig.open_hsm_change_op(Add, &rig.spare.token_choice()));

    assert_refused(
        declare_gone(&rig, "other"),
        "no seal key on HSM other is waiting",
    );
    for flaw in [Busy, NoNodeKey] {
        assert_refused(
            rig.with_flaw(&rig.spare, flaw, give_up),
            "may still be connected to",
        );
    }

    // Without its node key, an empty token may be another one with the same serial number.
    rig.spare.token().node_keys.clear();
    assert_refused(
        rig.with_flaw(&rig.spare, NoSealKey, add),
        "has not been destroyed yet",
    );

    rig.with_flaw(&rig.spare, Unplugged, give_up).unwrap();
    assert_refused(add(), "has not been destroyed yet");
    rig.with_flaw(&rig.spare, NoSealKey, add).unwrap();
}

#[test]
fn a_current_spare_is_given_up_only_if_it_is_dead_and_holds_up_a_rescue() {
    let rig = AuthorityRig::with_spare();
    let give_up = || declare_gone(&rig, "spare");
    let remove = || rig.perform(rig.open_hsm_change_op(Remove, &rig.spare.token_choice()));
    assert_refused(
        rig.with_flaw(&rig.spare, Unplugged, give_up),
        "belongs to this D-TA",
    );

    rig.hsm.token().seal_keys.clear();
    assert_refused(declare_gone(&rig, "first"), "belongs to this D-TA");
    assert_refused(give_up(), "still has the seal key");
    assert_refused(
        rig.with_flaw(&rig.spare, Unplugged, remove),
        "holds no seal key",
    );

    rig.with_flaw(&rig.spare, Unplugged, give_up).unwrap();
    assert_refused(remove(), "still has the seal key");
    rig.with_flaw(&rig.spare, Unplugged, remove).unwrap();

    // No reshare can rescue a sealed authority.
    rig.perform(OperatorOp::Lock {}).unwrap();
    assert_refused(
        rig.with_flaw(&rig.spare, Unplugged, give_up),
        "belongs to this D-TA",
    );
}
