//! The proof of `x`, and the bounds for logins without it.

use base::Hex;

use super::world::{Phone, RIGHT, SIGN_IN, World, refused};
use crate::api::Finish;
use crate::{DAY, Finished, Refusal, Result};

fn unproven(world: &World, phone: &Phone, pin: u32) -> Result<Finished> {
    world.finish(&Finish {
        proof: None,
        ..world.answer(phone, pin, SIGN_IN)?
    })
}

#[test]
fn a_wrong_proof_gets_one_refusal_for_every_pin_and_costs_no_try() {
    let world = World::new();
    let phone = world.enrol(&world.invite("bob"));
    let another = world.answer(&phone, RIGHT, SIGN_IN).unwrap().proof;
    for (pin, proof) in [
        (RIGHT, another),
        (1, another),
        (1, Some(Hex([0; 64]))),
        (RIGHT, Some(Hex([255; 64]))),
    ] {
        refused(
            world.finish(&Finish {
                proof,
                ..world.answer(&phone, pin, SIGN_IN).unwrap()
            }),
            Refusal::BadProof,
        );
    }
    assert_eq!(
        world
            .type_pin(&phone, RIGHT, SIGN_IN)
            .unwrap()
            .accepted
            .wrong,
        0
    );
    assert_eq!(world.events("bad-proof"), 4);
}

#[test]
fn a_proof_is_required_by_the_operator_or_once_the_device_has_sent_one() {
    let mut world = World::new();
    let phone = world.claim(&world.invite("bob")).unwrap();
    world.settings.require_proof = true;
    refused(unproven(&world, &phone, RIGHT), Refusal::ProofRequired);
    world.settings.require_proof = false;
    unproven(&world, &phone, RIGHT).unwrap();
    world.sign_in(&phone);
    refused(unproven(&world, &phone, RIGHT), Refusal::ProofRequired);
}

#[test]
fn ten_wrong_pins_without_a_proof_are_all_that_a_user_gets_on_however_many_devices() {
    let world = World::new();
    let old = world.claim(&world.invite("bob")).unwrap();
    (0..11).for_each(|_| drop(unproven(&world, &old, RIGHT).unwrap()));
    let guess_ten_times = || {
        for _ in 0..5 {
            // It never logs in, so the next one takes its place.
            let phone = world.claim(&world.invite("bob")).unwrap();
            for left in [2, 1] {
                refused(unproven(&world, &phone, 1), Refusal::WrongPin { left });
            }
            world.login().sweep().unwrap();
        }
        for pin in [1, RIGHT] {
            refused(unproven(&world, &old, pin), Refusal::ProofRequired);
        }
    };
    guess_ten_times();
    assert_eq!(world.events("unproven-limit"), 1);
    world.enrol(&world.invite("bob"));
    world.login().enable(old.name.user()).unwrap();
    assert_eq!(unproven(&world, &old, RIGHT).unwrap().accepted.wrong, 0);
    guess_ten_times();
    world.wait(30 * DAY);
    unproven(&world, &old, RIGHT).unwrap();
}
