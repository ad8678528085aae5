//! Devices move to a new master key.

use mpin::MasterSecret;

use super::world::{BACK, Phone, RIGHT, SIGN_IN, World, master_of, refused, says};
use crate::api::Purpose;
use crate::settings::Previous;
use crate::{DAY, Ending, Finished, Listing, Refusal, Result};

/// Gives the world a new key, and returns the old one, which lasts two more days.
fn rotate(world: &mut World) -> MasterSecret {
    let old = std::mem::replace(&mut world.secret, MasterSecret::random().unwrap());
    let master = std::mem::replace(&mut world.settings.master, master_of(&world.secret));
    world.settings.previous = Some(Previous {
        master,
        until: world.now.get() + 2 * DAY,
        new_pin: false,
    });
    world.restart().unwrap();
    old
}

fn under(
    world: &mut World,
    old: &mut MasterSecret,
    phone: &Phone,
    pin: u32,
    purpose: Purpose,
) -> Result<Finished> {
    std::mem::swap(&mut world.secret, old);
    let outcome = world.type_pin(phone, pin, purpose);
    std::mem::swap(&mut world.secret, old);
    outcome
}

#[test]
fn the_old_device_works_until_its_successor_has_logged_in_or_its_last_day_is_over() {
    let mut world = World::new();
    let [ann, ben] = ["ann", "ben"].map(|name| world.enrol(&world.invite(name)));
    refused(
        world.type_pin(&ann, RIGHT, Purpose::Move),
        Refusal::Malformed,
    );
    let old = &mut rotate(&mut world);
    let left = |world: &World| world.login().counts().unwrap().devices_to_move;
    assert!(left(&world) == 2 && world.login().moving(&ann.name).unwrap().moves);
    refused(
        under(&mut world, old, &ann, 1, Purpose::Move),
        Refusal::WrongPin { left: 2 },
    );

    // The first attempt breaks off.
    let code = |world: &mut World, old: &mut _| {
        under(world, old, &ann, RIGHT, Purpose::Move)
            .unwrap()
            .accepted
            .code
            .unwrap()
    };
    let first = code(&mut world, old);
    let abandoned = world.claim_as(ann.name.user(), &first).unwrap();
    let second = code(&mut world, old);
    let mails = world.count("outbox");
    let next = world.claim_as(ann.name.user(), &second).unwrap();
    assert!(
        world
            .type_pin(&next, RIGHT, SIGN_IN)
            .unwrap()
            .accepted
            .new_devices
            .is_empty()
    );
    assert_eq!(
        (left(&world), world.count("outbox"), world.events("moved")),
        (1, mails, 1)
    );
    refused(
        under(&mut world, old, &ann, RIGHT, SIGN_IN),
        Refusal::Removed,
    );
    refused(world.type_pin(&abandoned, RIGHT, SIGN_IN), Refusal::Removed);

    under(&mut world, old, &ben, RIGHT, SIGN_IN).unwrap();
    world.wait(2 * DAY);
    refused(
        under(&mut world, old, &ben, RIGHT, SIGN_IN),
        Refusal::Removed,
    );
    world.settings.previous = None;
    world.restart().unwrap();
    world.sign_in(&next);
}

/// Ann's device under the old key, its successor, and the old key.
fn moved(world: &mut World) -> (Phone, Phone, MasterSecret) {
    let phone = world.enrol(&world.invite("ann"));
    let mut old = rotate(world);
    let moving = under(world, &mut old, &phone, RIGHT, Purpose::Move).unwrap();
    let next = world
        .claim_as(phone.name.user(), &moving.accepted.code.unwrap())
        .unwrap();
    world.sign_in(&next);
    (phone, next, old)
}

#[test]
fn a_list_that_names_a_device_before_its_move_signs_its_successor_out() {
    let mut world = World::new();
    world.settings.apps[0].backchannel_logout = Some(BACK.to_owned());
    let (phone, next, _) = moved(&mut world);
    let token = world.token(&world.sign_in(&next)).unwrap();
    let heed = |named: &[_]| {
        let (master, listing) = (
            &world.settings.previous.as_ref().unwrap().master,
            Listing::Whole(world.now.get() + 1),
        );
        world
            .login()
            .heed_list(master, "one", named, listing)
            .unwrap();
    };
    heed(&[phone.name.id()]);
    refused(world.type_pin(&next, RIGHT, SIGN_IN), Refusal::Revoked);
    assert_eq!(world.login().counts().unwrap().logouts, 1);
    heed(&[]);
    world.sign_in(&next);
    says(world.userinfo(&token), "invalid_token");
}

#[test]
fn revoking_a_device_before_or_after_its_move_revokes_both() {
    for names_the_old in [true, false] {
        let mut world = World::new();
        let (phone, next, mut old) = moved(&mut world);
        let named = if names_the_old { &phone } else { &next };
        world
            .login()
            .end(named.name.id(), Ending::ReportedLost)
            .unwrap();
        refused(world.type_pin(&next, RIGHT, SIGN_IN), Refusal::Revoked);
        refused(
            under(&mut world, &mut old, &phone, RIGHT, SIGN_IN),
            Refusal::Revoked,
        );
    }
}
