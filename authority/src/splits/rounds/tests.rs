//! Tests when the answer to a round may leave.

use base::Hex;

use super::*;
use crate::testing::{AuthorityRig, TokenFlaw, assert_refused};

#[test]
fn a_round_is_answered_only_once_a_checkpoint_covers_the_log() {
    let rig = AuthorityRig::sealed();
    let answer = || {
        let says = UnsignedMemberAnswer::Opening(split::OpeningMessage { key: Hex([9; 32]) });
        rig.controller().sign_split_answer(UnsignedSplitAnswer {
            split: Hex([7; 32]),
            content: says,
            recalled: None,
        })
    };

    assert_refused(
        rig.with_flaw(&rig.hsm, TokenFlaw::MissignsCheckpoints, answer),
        "cannot be signed at the moment",
    );
    answer().unwrap();
}
