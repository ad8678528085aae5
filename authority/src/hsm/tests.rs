//! Tests what a token must prove before the authority relies on it or changes it.

use operator_protocol::operator::{HsmHealth, OperatorOp, StatusReport};
use operator_protocol::plan::HsmChangeKind;
use quorum::Name;

use super::node::ThisNode;
use super::other_hsms::ManifestHsm;
use super::ownership::HsmOwner;
use super::token::{HsmTokenError, NodeHsm};
use super::verified_token::VerifiedToken;
use crate::testing::TokenFlaw::{self, *};
use crate::testing::{AuthorityRig, assert_refused};

#[test]
fn a_token_is_ours_if_it_signs_with_the_node_key_and_agrees_with_the_disk() {
    let rig = AuthorityRig::unlocked();
    let shared = &rig.controller().shared;
    let prove = || shared.owner.verify_in_use(&rig.genesis);

    rig.assert_refuses(&rig.hsm, &TokenFlaw::NOT_OURS, prove);
    rig.assert_refuses(&rig.hsm, &[NoNodeKey], prove);
    prove().unwrap();
}

#[test]
fn a_sealed_authority_changes_nothing_on_a_token() {
    let mut rig = AuthorityRig::unlocked();
    let authority = rig.genesis.authority_id();
    let leftover: Name = "dta-seal-leftover".parse().unwrap();
    let token = rig
        .controller()
        .shared
        .owner
        .verify_in_use(&rig.genesis)
        .unwrap();
    token
        .record_pending_key(authority, Some(leftover.clone()))
        .unwrap();
    token.client().create_seal_key(leftover.as_str()).unwrap();
    drop(token);

    let try_everything = |rig: &AuthorityRig| {
        let before = rig.hsm.token().clone();
        let controller = rig.controller();
        controller.tick();
        controller.shared.checkpointer.store_now();
        rig.perform(OperatorOp::Lock {}).unwrap();
        assert_refused(
            rig.perform(OperatorOp::HsmFinish { socket: None }),
            "is sealed, so it changes nothing",
        );
        controller.shared.checkpointer.after_stop().unwrap();
        assert!(*rig.hsm.token() == before);
    };

    // The lock itself is the unlocked authority's last write.
    let before = rig.hsm.token().data.clone();
    rig.perform(OperatorOp::Lock {}).unwrap();
    assert_ne!(rig.hsm.token().data, before);
    try_everything(&rig);

    rig.kill();
    rig.components = Some(rig.start().unwrap());
    try_everything(&rig);

    let before = rig.hsm.token().data.clone();
    let session = rig.open_session();
    for holder in [0, 1] {
        rig.submit(&session, holder).unwrap();
    }
    assert_ne!(rig.hsm.token().data, before);
    assert!(!rig.hsm.token().seal_keys.contains_key(leftover.as_str()));
}

#[test]
fn ownership_is_checked_against_the_token_and_not_against_its_librarys_cache() {
    let rig = AuthorityRig::unlocked();
    let shared = &rig.controller().shared;
    let sound = Box::new(rig.hsm.token().clone());
    let behind_a_cache = |flaw, check: &dyn Fn() -> Result<(), HsmTokenError>| {
        rig.with_flaw(&rig.hsm, flaw, || {
            rig.hsm.token().cache = Some(sound.clone());
            check()
        })
    };

    let before_a_write = || shared.owner.verify_in_use(&rig.genesis).map(drop);
    for flaw in [NewerAnchor, ForkedLog] {
        assert_refused(
            behind_a_cache(flaw, &before_a_write),
            "another machine has claimed",
        );
    }
    let before_an_unlock = || shared.token.compare(&rig.genesis).map(drop);
    assert_refused(
        behind_a_cache(NewerAnchor, &before_an_unlock),
        "was rolled back to an older copy",
    );
}

#[test]
fn a_node_key_counts_only_for_the_hsm_that_the_manifest_gives_it() {
    let rig = AuthorityRig::with_spare();
    let chain = rig.chain();
    let spare_node = ThisNode::known(chain.current().node_keys[1].clone());
    let owner = HsmOwner::new(&rig.spare.socket, &spare_node, &rig.controller().shared.log);
    owner.allow_writes();
    owner.verify_in_use(&chain).unwrap();

    let unknown = ThisNode::from_chain(&chain);
    rig.with_flaw(&rig.spare, OtherNodeKey, || {
        unknown.identify(&rig.spare.client())
    })
    .unwrap();
    assert_ne!(*unknown, *spare_node, "a label is not enough");
    unknown.identify(&rig.spare.client()).unwrap();
    assert_eq!(*unknown, *spare_node);

    rig.spare.token().serial = "first".to_owned();
    assert_refused(
        owner.verify_in_use(&chain),
        "is not the manifest's node key",
    );

    // The first manifest does not have the spare's node.
    rig.spare.token().data.clear();
    let token = NodeHsm::new(&rig.spare.socket, &spare_node);
    assert_refused(
        token.compare(&rig.genesis),
        "is not the manifest's node key",
    );
}

#[test]
fn a_spare_is_found_by_its_serial_number_and_its_node_key() {
    let rig = AuthorityRig::with_spare();
    let chain = rig.chain();
    let hsms = &rig.controller().shared.other_hsms;
    let find = || {
        rig.controller()
            .verify_other_hsm(hsms, &ManifestHsm::all(&chain)[1], &chain)
    };

    for (flaw, refusal) in [
        (OtherSerial, "found token"),
        (OtherNodeKey, "does not have its node key"),
        (NoNodeKey, "does not have its node key"),
    ] {
        assert_refused(rig.with_flaw(&rig.spare, flaw, find), refusal);
    }
    rig.assert_refuses(&rig.spare, &[NewerAnchor, ForkedLog], find);
    find().unwrap();
}

#[test]
fn a_newcomer_has_no_current_node_key_and_nothing_of_another_machine() {
    let rig = AuthorityRig::unlocked();
    let owner = &rig.controller().shared.owner;
    let prove = |connection| {
        VerifiedToken::for_new_hsm(connection, "spare".parse().unwrap(), owner, &rig.genesis)
    };

    assert_refused(prove(rig.hsm.pinned()), "already belongs to this D-TA");
    let garbled = rig.with_flaw(&rig.hsm, Missigns(""), || prove(rig.hsm.pinned()));
    assert_refused(garbled, "already belongs to this D-TA");
    rig.assert_refuses(&rig.spare, &[NewerAnchor, ForkedLog, Busy], || {
        prove(rig.spare.pinned())
    });

    prove(rig.spare.pinned()).unwrap();
}

#[test]
fn a_key_is_destroyed_only_if_it_is_out_of_force_and_the_state_opens_without_it() {
    let rig = AuthorityRig::with_spare();
    let chain = rig.chain();
    let controller = rig.controller();
    let member = &ManifestHsm::all(&chain)[1];
    let spare = controller
        .verify_other_hsm(&controller.shared.other_hsms, member, &chain)
        .unwrap();
    let destroy = |label: &Name| spare.destroy(label, &controller.acquire().state);
    let seal_key = &member.key.key_label;

    for label in [seal_key, &member.node.node] {
        assert_refused(destroy(label), "so its keys are not destroyed");
    }

    rig.with_flaw(&rig.spare, Unplugged, || {
        rig.change_hsms(HsmChangeKind::Remove)
    });
    rig.assert_refuses(&rig.hsm, &[NewerAnchor, OtherSealKey], || destroy(seal_key));
    rig.assert_refuses(&rig.spare, &[KeepsKeys], || destroy(seal_key));

    destroy(seal_key).unwrap();
    assert!(rig.spare.token().seal_keys.is_empty());
}

#[test]
fn the_anchor_advances_only_if_the_token_opens_this_state() {
    let rig = AuthorityRig::unlocked();
    rig.hsm.token().data.clear();
    let token = rig
        .controller()
        .shared
        .owner
        .verify_in_use(&rig.genesis)
        .unwrap();
    let advance = || token.advance_anchor(&rig.controller().acquire().state);

    rig.assert_refuses(&rig.hsm, &[OtherSealKey], advance);

    advance().unwrap();
    assert_eq!(rig.hsm.token().data.len(), 1);
}

#[test]
fn no_checkpoint_is_stored_on_a_token_that_is_not_ours() {
    let rig = AuthorityRig::unlocked();
    let keep = || rig.controller().shared.checkpointer.store_now();
    let operator = 0.into();
    rig.controller()
        .log(audit::AuditEvent::LogKeyExported { operator })
        .unwrap();
    for flaw in TokenFlaw::NOT_OURS {
        rig.assert_no_write(&rig.hsm, flaw, keep);
    }

    let before = rig.hsm.token().data.clone();
    keep();
    assert_ne!(rig.hsm.token().data, before);
}

#[test]
fn a_token_that_was_down_at_the_start_is_compared_before_it_signs_the_log() {
    let rig = AuthorityRig::stopped();
    let parts = rig.with_flaw(&rig.hsm, Unplugged, || rig.start()).unwrap();
    let sign = || parts.tasks.checkpointer.ensure_log_signed();

    rig.assert_refuses(&rig.hsm, &TokenFlaw::NOT_OURS, sign);
    sign().unwrap();
}

/// The status, however slow this machine is.
fn status(rig: &AuthorityRig) -> StatusReport {
    loop {
        let status = rig.controller().shared.status.report();
        if !format!("{status:?}").contains("did not answer within") {
            return status;
        }
    }
}

#[test]
fn the_probe_reports_a_token_that_would_not_unlock_again() {
    let rig = AuthorityRig::sealed();
    let ask = || status(&rig).hsm_reason.map_or(Ok(()), Err);

    let flaws = [
        OtherSerial,
        NoSealKey,
        OtherSealKey,
        OtherNodeKey,
        NewerAnchor,
        ForkedLog,
    ];
    rig.assert_refuses(&rig.hsm, &flaws, ask);
    ask().unwrap();
}

#[test]
fn the_status_says_of_each_hsm_whether_it_could_unlock() {
    let mut rig = AuthorityRig::with_spare();
    let health = |rig: &AuthorityRig| {
        Vec::from_iter(status(rig).hsms.iter().map(|hsm| (hsm.in_use, hsm.state)))
    };
    let with_spare = |state| [(true, HsmHealth::Ready), (false, state)];
    assert_eq!(health(&rig), with_spare(HsmHealth::Ready));

    let active_is_down = rig.with_flaw(&rig.hsm, Unplugged, || health(&rig));
    assert_eq!(
        active_is_down,
        [(true, HsmHealth::Unreachable), (false, HsmHealth::Ready)]
    );

    for (flaws, state) in [
        (
            &[
                NoSealKey,
                OtherSealKey,
                NoNodeKey,
                OtherNodeKey,
                NewerAnchor,
                ForkedLog,
            ][..],
            HsmHealth::Unusable,
        ),
        (&[Unplugged, Busy, OtherSerial][..], HsmHealth::Unreachable),
    ] {
        for &flaw in flaws {
            let found = rig.with_flaw(&rig.spare, flaw, || health(&rig));
            assert_eq!(found, with_spare(state), "{flaw:?}");
        }
    }

    rig.kill();
    rig.config.other_hsm_sockets.clear();
    rig.components = Some(rig.start().unwrap());
    assert_eq!(health(&rig), with_spare(HsmHealth::NoSocket));
}
