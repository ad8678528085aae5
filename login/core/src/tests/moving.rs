//! Devices move to a new master key.

use super::world::{BACK, Phone, RIGHT, SIGN_IN, World, refused, says};
use crate::api::Purpose;
use crate::{DAY, Ending, Listing, Refusal};

fn rotate(world: &mut World) {
    world.rotate();
    world.restart().unwrap();
}

#[test]
fn a_device_that_has_missed_one_move_is_not_awaited_in_the_next() {
    let mut world = World::new();
    let left = |world: &World| world.login().counts().unwrap().devices_to_move;
    for name in ["ann", "ben"] {
        world.enrol(&world.invite(name));
        rotate(&mut world);
        assert_eq!(left(&world), 1);
    }

    world.wait(3 * DAY);
    assert_eq!(left(&world), 2);
}

#[test]
fn the_old_device_works_until_its_successor_has_logged_in_or_its_last_day_is_over() {
    let mut world = World::new();
    let [ann, ben] = ["ann", "ben"].map(|name| world.enrol(&world.invite(name)));
    refused(
        world.type_pin(&ann, RIGHT, Purpose::Move),
        Refusal::Malformed,
    );
    rotate(&mut world);
    let left = |world: &World| world.login().counts().unwrap().devices_to_move;
    assert!(left(&world) == 2 && world.login().moving(&ann.name).unwrap().moves);
    refused(
        world.type_pin(&ann, 1, Purpose::Move),
        Refusal::WrongPin { left: 2 },
    );

    // The first attempt breaks off.
    let code = |world: &World| {
        world
            .type_pin(&ann, RIGHT, Purpose::Move)
            .unwrap()
            .accepted
            .code
            .unwrap()
    };
    let first = code(&world);
    let abandoned = world.claim_as(ann.name.user(), &first).unwrap();
    let second = code(&world);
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
    refused(world.type_pin(&ann, RIGHT, SIGN_IN), Refusal::Removed);
    refused(world.type_pin(&abandoned, RIGHT, SIGN_IN), Refusal::Removed);

    world.type_pin(&ben, RIGHT, SIGN_IN).unwrap();
    world.wait(2 * DAY);
    refused(world.type_pin(&ben, RIGHT, SIGN_IN), Refusal::Removed);
    world.settings.previous = None;
    world.restart().unwrap();
    world.sign_in(&next);
}

/// Ann's device under the old key, and its successor.
fn moved(world: &mut World) -> (Phone, Phone) {
    let phone = world.enrol(&world.invite("ann"));
    rotate(world);
    let next = world.succeed(&phone, Purpose::Move);
    (phone, next)
}

#[test]
fn only_a_successor_under_another_master_key_is_shown_as_moved() {
    let mut world = World::new();
    let (_, next) = moved(&mut world);
    world.add(&world.succeed(&next, Purpose::Renew));

    let devices = world.login().devices(next.name.user()).unwrap();
    let shown = Vec::from_iter(devices.iter().map(|device| device.moved));
    assert_eq!(shown, [false, true, false, false]);
}

#[test]
fn a_list_that_names_a_device_before_its_move_signs_its_successor_out() {
    let mut world = World::new();
    world.settings.apps[0].backchannel_logout = Some(BACK.to_owned());
    let (phone, next) = moved(&mut world);
    let token = world.token(&world.sign_in(&next)).unwrap();
    let heed = |named: &[_]| {
        let master = &world.settings.previous.as_ref().unwrap().master;
        let listing = Listing::Whole(world.now.get() + 1);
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
        let (phone, next) = moved(&mut world);
        let named = if names_the_old { &phone } else { &next };
        world
            .login()
            .end(named.name.id(), Ending::ReportedLost)
            .unwrap();
        refused(world.type_pin(&next, RIGHT, SIGN_IN), Refusal::Revoked);
        refused(world.type_pin(&phone, RIGHT, SIGN_IN), Refusal::Revoked);
    }
}

#[test]
fn a_move_keeps_the_count_of_wrong_pins() {
    let mut world = World::new();
    let phone = world.enrol(&world.invite("ann"));
    for _ in 0..9 {
        says(world.type_pin(&phone, 1, SIGN_IN), "wrong PIN");
        world.sign_in(&phone);
    }
    rotate(&mut world);
    let next = world.succeed(&phone, Purpose::Move);
    refused(world.type_pin(&next, 1, SIGN_IN), Refusal::Locked);
}

#[test]
fn removing_a_device_by_its_identity_before_its_moves_removes_what_it_has_become() {
    let mut world = World::new();
    let (first, second) = moved(&mut world);
    let third = world.succeed(&second, Purpose::Renew);
    // The page does this after each move.
    let devices = vec![first.name.id(), second.name.id()];
    let own_past = Purpose::Remove {
        devices,
        lost: false,
    };
    world.type_pin(&third, RIGHT, own_past).unwrap();
    world.sign_in(&third);

    let old = [first.name.id().to_string()];
    let login = world.login();
    let ann = world.user("ann");
    login.revoke(&ann, &old, Ending::Replaced).unwrap();
    refused(world.type_pin(&third, RIGHT, SIGN_IN), Refusal::Removed);
}

#[test]
fn a_device_renews_itself_once_under_one_key_and_nobody_is_told() {
    let world = World::new();
    let phone = world.enrol(&world.invite("ann"));
    let mails = world.count("outbox");
    let next = world.succeed(&phone, Purpose::Renew);
    assert_eq!((world.count("outbox"), world.events("moved")), (mails, 1));
    refused(world.type_pin(&phone, RIGHT, SIGN_IN), Refusal::Removed);
    refused(world.type_pin(&next, 1, Purpose::Renew), Refusal::Malformed);
}
