//! Tests the steps that a reshare and a change of HSMs share.

use base::Hex;
use operator_protocol::operator::{HsmDocumentsReply, OperatorOp};
use operator_protocol::plan::HsmChangeKind::{Add, Remove};

use super::*;
use crate::testing::TokenFlaw::Missigns;
use crate::testing::{AuthorityRig, assert_refused};

#[test]
fn a_change_needs_all_approvals_the_current_manifest_and_no_other_open_change() {
    let rig = AuthorityRig::unlocked();
    let orders = [
        rig.open_reshare_op(&rig.hsm.token_choice()),
        rig.open_hsm_change_op(Add, &rig.spare.token_choice()),
    ];
    let assert_both_refused = |refusal| {
        for order in orders.clone() {
            assert_refused(rig.perform(order), refusal);
        }
    };

    for mut order in orders.clone() {
        if let OperatorOp::ReshareOpen { approvals, .. } | OperatorOp::HsmOpen { approvals, .. } =
            &mut order
        {
            approvals[1] = approvals[0].clone();
        }
        assert_refused(rig.perform(order), "approval 2: xena has already approved");
    }

    rig.sign_reshare();
    assert_both_refused("a reshare is already open");
    rig.perform(OperatorOp::ReshareAbort {}).unwrap();

    rig.sign_hsm_change(Add);
    assert_both_refused("a change of HSMs is already open");
    rig.perform(OperatorOp::HsmCommit {}).unwrap();
    assert_both_refused("`succeeds` in the plan is not the hash of the current manifest");
}

#[test]
fn a_wrong_signature_of_the_node_key_never_leaves_the_authority() {
    let rig = AuthorityRig::sealed();
    let sign = || rig.controller().sign_as_node(b"a transcript");

    rig.assert_refuses(&rig.hsm, &[Missigns("a transcript")], sign);
    sign().unwrap();
}

#[test]
fn a_kept_transcript_counts_if_an_earlier_node_signed_it_for_the_last_manifest() {
    let rig = AuthorityRig::with_spare();
    let counts = |bytes: Vec<u8>| {
        let kept = String::from_utf8(bytes).unwrap();
        event_from_transcript(&kept, &rig.chain(), 1, RegistryRoots::default()).is_some()
    };
    let kept = rig
        .perform_ok::<HsmDocumentsReply>(OperatorOp::HsmPapers {})
        .transcript;
    assert!(counts(kept.to_bytes()));

    let mut edited = kept.clone();
    edited.transcript.operator += 1;
    assert!(!counts(edited.to_bytes()));

    let told = &kept.transcript;
    let signature = rig
        .spare
        .client()
        .sign(told.hsm_node.node.as_str(), &told.signed_bytes());
    let mut by_the_newcomer = kept.clone();
    by_the_newcomer.signature = Hex(signature.unwrap().try_into().unwrap());
    assert!(!counts(by_the_newcomer.to_bytes()));

    rig.change_hsms(Remove);
    assert!(!counts(kept.to_bytes()));
}
