//! Guards against regressions in the cost of a login.

#[path = "../../../../tests/instructions/guard.rs"]
mod instructions;

use base::Hex;

use super::world::{RIGHT, SIGN_IN, World};
use crate::api::Begin;

#[test]
fn no_login_takes_three_percent_more_instructions_than_recorded() {
    instructions::guard("the_logins_that_are_counted", &["pin-login"]);
}

/// The verifier's part: the challenge, the signature, the proof of `x`, the pairings, and both commits on SQLite.
#[test]
#[ignore = "the guard runs it under valgrind"]
fn the_logins_that_are_counted() {
    let world = World::on_sqlite();
    let phone = world.enrol(&world.invite("alice"));
    for _ in 0..instructions::ROUNDS {
        // The device's work is not counted, so the two calls are those of two logins.
        let answer = world.answer(&phone, RIGHT, SIGN_IN).unwrap();
        let begin = Begin {
            device: phone.name.clone(),
            purpose: SIGN_IN,
            day: Some(world.login().today()),
            u: Hex(answer.v.0),
        };
        let finished = instructions::counted(|| {
            world.login().begin(begin, &world.browser).unwrap();
            world.finish(&answer)
        });
        assert!(finished.unwrap().session.is_some());
    }
}
