use aws_lc_rs::signature::KeyPair;

use super::world::{Phone, RIGHT, SIGN_IN, World, new_key, refused, says};
use crate::api::DeviceName;
use crate::records::Device;
use crate::{Browser, Counted, DAY, Ending, HOUR, Key, MINUTE, Past, Refusal};

fn alice() -> (World, Phone) {
    let world = World::new();
    let phone = world.enrol(&world.invite("alice"));
    (world, phone)
}

/// The right PIN, up to the moment of its pairing.
fn counted(world: &World, phone: &Phone) -> Counted {
    let answer = world.answer(phone, RIGHT, SIGN_IN).unwrap();
    world.login().count(&answer, &Browser::default()).unwrap()
}

#[test]
fn a_device_that_is_revoked_during_the_pairing_stays_revoked() {
    let (world, phone) = alice();
    let counted = counted(&world, &phone);
    world.login().end(phone.name.id(), Ending::Lost).unwrap();
    refused(world.conclude(counted), Refusal::Revoked);
    refused(world.type_pin(&phone, RIGHT, SIGN_IN), Refusal::Revoked);
}

#[test]
fn of_two_tries_that_read_the_same_row_one_is_granted() {
    let (world, phone) = alice();
    let login = world.login();
    let before = login.store.device(phone.name.id()).unwrap().unwrap();
    let after = Device {
        wrong_in_a_row: 1,
        ..before.clone()
    };
    let change = || login.as_user(before.user, |_| login.store.change_device(&before, &after));
    change().unwrap();
    refused(change(), Refusal::Expired);
}

#[test]
fn the_try_is_in_the_database_while_the_pairing_is_computed() {
    let (world, phone) = alice();
    let tries = || world.count("device WHERE wrong_in_a_row = 1");
    let counted = counted(&world, &phone);
    assert_eq!(tries(), 1);
    world.conclude(counted).unwrap();
    assert_eq!(tries(), 0);
}

#[test]
fn a_late_refund_takes_back_its_own_try_and_no_other() {
    let (world, phone) = alice();
    let slip = |refusal| refused(world.type_pin(&phone, 1, SIGN_IN), refusal);
    let after_refunds = || {
        world.login().make_refunds().unwrap();
        assert!(!world.database().owes_refunds());
        let device = world.login().store.device(phone.name.id());
        device.unwrap().unwrap().wrong_in_a_row
    };

    // A PIN that was found wrong stays counted, and one that was never tested does not.
    let guess = || {
        let answer = world.answer(&phone, 1, SIGN_IN).unwrap();
        world.login().count(&answer, &Browser::default()).unwrap()
    };
    drop(guess().test(&world.settings));
    drop(guess());
    assert_eq!(after_refunds(), 1);

    // It unlocks the device, but forgives no wrong PIN before or after it.
    drop(counted(&world, &phone).test(&world.settings));
    slip(Refusal::Locked);
    assert_eq!(after_refunds(), 2);

    // Once a login has ended its row of wrong PINs, it has no part in the next row.
    world.sign_in(&phone);
    drop(counted(&world, &phone));
    world.sign_in(&phone);
    slip(Refusal::WrongPin { left: 2 });
    slip(Refusal::WrongPin { left: 1 });
    slip(Refusal::Locked);
    assert_eq!(after_refunds(), 3);
    refused(world.type_pin(&phone, RIGHT, SIGN_IN), Refusal::Locked);
}

#[test]
fn ten_wrong_pins_in_thirty_days_lock_whatever_succeeded_between() {
    let (world, phone) = alice();
    let slip = |left| {
        refused(
            world.type_pin(&phone, 1, SIGN_IN),
            Refusal::WrongPin { left },
        );
        assert_eq!(
            world
                .type_pin(&phone, RIGHT, SIGN_IN)
                .unwrap()
                .accepted
                .wrong,
            1
        );
        world.wait(DAY);
    };
    for _ in 0..2 {
        world.wait(30 * DAY);
        [2, 2, 2, 2, 2, 2, 2, 2, 1].into_iter().for_each(slip);
    }
    refused(world.type_pin(&phone, 1, SIGN_IN), Refusal::Locked);
    world.wait(60 * DAY);
    refused(world.type_pin(&phone, RIGHT, SIGN_IN), Refusal::Locked);
}

#[test]
fn whoever_knows_an_mpin_id_and_its_public_key_locks_nobody_out() {
    let (world, mut phone) = alice();
    let honest = world.answer(&phone, RIGHT, SIGN_IN).unwrap();
    let slip = world.answer(&phone, 1, SIGN_IN).unwrap();
    refused(world.finish(&slip), Refusal::WrongPin { left: 2 });
    phone.key = new_key();
    for _ in 0..5 {
        refused(world.type_pin(&phone, 1, SIGN_IN), Refusal::BadSignature);
        refused(world.finish(&slip), Refusal::Expired);
    }
    assert_eq!(world.finish(&honest).unwrap().accepted.wrong, 1);
    refused(world.finish(&honest), Refusal::Expired);
}

#[test]
fn neither_midnight_nor_a_late_answer_costs_a_try() {
    let (world, phone) = alice();
    let late = world.answer(&phone, 1, SIGN_IN).unwrap();
    world.wait(DAY - 1);
    refused(world.finish(&late), Refusal::Expired);
    let before_midnight = world.answer(&phone, RIGHT, SIGN_IN).unwrap();
    world.wait(2);
    assert_eq!(world.finish(&before_midnight).unwrap().accepted.wrong, 0);
}

#[test]
fn with_the_server_share_and_the_file_no_device_is_planted_or_answered_for() {
    let (mut world, phone) = alice();
    let victim = world.user("alice").id;
    let thief = world.enrol(&world.invite("thief"));
    // The server share reveals the PIN of a stolen token, but the thief still lacks the device's key.
    let stolen = Phone {
        key: new_key(),
        ..phone
    };
    refused(
        world.type_pin(&stolen, RIGHT, SIGN_IN),
        Refusal::BadSignature,
    );

    // The thief's own key gives a different identity, which has no share.
    let planted = Phone {
        name: DeviceName {
            public_key: stolen.key.public_key().as_ref().to_vec(),
            ..stolen.name.clone()
        },
        ..stolen
    };
    world.change(&format!(
        "UPDATE device SET identity = '{}' WHERE user = '{victim}'",
        planted.name.identity()
    ));
    says(
        world.type_pin(&planted, RIGHT, SIGN_IN),
        "of the table `device`",
    );

    // The thief's own invitation, session and device do not become the victim's.
    let code = world.invite("thief");
    let session = world.type_pin(&thief, RIGHT, SIGN_IN).unwrap().session;
    world.change(&format!(
        "UPDATE invitation SET user = '{victim}'; UPDATE device SET user = '{victim}'"
    ));
    says(world.claim(&code), "of the table `invitation`");
    let browser = Browser {
        session,
        ..Browser::default()
    };
    says(world.login().account(&browser), "of the table `device`");
    says(
        world.type_pin(&thief, RIGHT, SIGN_IN),
        "of the table `device`",
    );

    // Without the customer's signing key, even this crate's own code cannot create a valid invitation.
    let key = std::mem::replace(
        &mut world.settings.key,
        Key::derive(&*world.secret.server_share().to_compressed()),
    );
    let made_up = world.invite("alice");
    world.settings.key = key;
    refused(world.claim(&made_up), Refusal::UnknownCode);
}

#[test]
fn a_session_ends_when_it_is_idle_and_when_it_is_old() {
    let (world, phone) = alice();
    let [idle, busy] = [(); 2].map(|()| Browser {
        session: world.type_pin(&phone, RIGHT, SIGN_IN).unwrap().session,
        ..Browser::default()
    });
    for half_hours in 1..=24 {
        world.wait(30 * MINUTE);
        let alive = [&idle, &busy].map(|browser| world.login().account(browser).unwrap().is_some());
        assert_eq!(alive, [half_hours < 2, half_hours < 24]);
        world.authorize(&busy).unwrap();
    }
    world.wait(HOUR);
    world.login().sweep().unwrap();
    assert_eq!(world.count("session"), 0);
}

#[test]
fn a_database_that_is_in_use_here_or_of_a_later_version_is_not_opened() {
    let mut world = World::new();
    says(world.open(Past::Used), "another verifier");
    if world.postgres.is_some() {
        // A later release may add to it.
        world.change("UPDATE meta SET version = 5; ALTER TABLE device ADD COLUMN colour TEXT");
        world.restart().unwrap();
        world.enrol(&world.invite("alice"));
        world.change("UPDATE meta SET needs = 5");
        refused(world.try_login(), Refusal::Unavailable);
    } else {
        world.change("PRAGMA user_version = 5");
    }
    says(world.restart(), "version 5");
}
