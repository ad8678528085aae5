//! Tests when the answer to a round may leave.

#![allow(clippy::unwrap_used)]

use base::Hex;

use super::*;
use crate::testing::{Flaw, Rig, assert_refused};

#[test]
fn a_round_is_answered_only_once_a_checkpoint_covers_the_log() {
    let rig = Rig::sealed();
    let answer = || {
        let says = Says::Opening(split::Opening { key: Hex([9; 32]) });
        rig.controller().sign_split_answer(Unsigned {
            split: Hex([7; 32]),
            says,
            recalled: None,
        })
    };

    assert_refused(
        rig.with_flaw(&rig.hsm, Flaw::MissignsCheckpoints, answer),
        "cannot be signed at the moment",
    );
    answer().unwrap();
}
