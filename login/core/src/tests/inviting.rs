use super::world::{RIGHT, SIGN_IN, World, code_in, refused, text_of};
use crate::api::Purpose;
use crate::outbox::Duty;
use crate::{HOUR, MINUTE, Refusal, Secret};

#[test]
fn an_invitation_survives_a_lost_reply_and_enrols_one_device() {
    let world = World::new();
    let code = world.invite("alice");
    let abandoned = world.claim(&code).unwrap();
    let phone = world.enrol(&code);
    refused(world.type_pin(&abandoned, RIGHT, SIGN_IN), Refusal::Removed);
    refused(world.claim(&code), Refusal::UnknownCode);

    let next = world.invite("alice");
    refused(
        world.login().enrol(&next, &phone.name, "a second share"),
        Refusal::Malformed,
    );
    let late = world.claim(&next).unwrap();
    world.wait(HOUR);
    refused(world.type_pin(&late, RIGHT, SIGN_IN), Refusal::Removed);
}

#[test]
fn a_code_for_another_device_lasts_five_minutes_and_ends_with_its_maker() {
    let world = World::new();
    let phone = world.enrol(&world.invite("alice"));
    let bob = world.enrol(&world.invite("bob"));
    let code = |purpose| {
        world
            .type_pin(&phone, RIGHT, purpose)
            .unwrap()
            .accepted
            .code
            .unwrap()
    };
    refused(
        world.claim(&code(super::world::PASSWORD)),
        Refusal::UnknownCode,
    );
    let old = code(Purpose::AddDevice);
    world.wait(5 * MINUTE);
    refused(world.claim(&old), Refusal::UnknownCode);
    let laptop = world.enrol(&Secret(format!(
        " {}-",
        code(Purpose::AddDevice).0.to_lowercase().replace('0', "o")
    )));
    assert_eq!(
        [(); 2].map(|()| world
            .type_pin(&phone, RIGHT, SIGN_IN)
            .unwrap()
            .accepted
            .new_devices
            .len()),
        [1, 0]
    );

    let open = code(Purpose::AddDevice);
    let remove = Purpose::Remove {
        devices: vec![phone.name.id()],
        lost: false,
    };
    refused(
        world.type_pin(&bob, RIGHT, remove.clone()),
        Refusal::Malformed,
    );
    world.type_pin(&laptop, RIGHT, remove).unwrap();
    refused(world.claim(&open), Refusal::UnknownCode);
    assert_eq!(
        world.login().counts().unwrap().owed,
        0,
        "only lost devices are revoked"
    );
}

#[test]
fn mail_enrols_only_a_first_device_unless_recovery_is_on() {
    let mut world = World::new();
    world.user("alice");
    let asks = |world: &World, typed| world.login().invite_by_mail(typed, None).unwrap();
    let mailed = |world: &World| loop {
        let (letter, mail) = world.login().next_mail(Duty::All).unwrap().unwrap();
        world.login().mailed(&[letter]).unwrap();
        if text_of(&mail).0.contains("code=") {
            break code_in(&text_of(&mail));
        }
    };
    let phone = world.claim(&world.invite("alice")).unwrap();
    assert!(asks(&world, "Alice@Example.com"));
    assert!(!asks(&world, "alice"), "too soon");
    let code = mailed(&world);
    world.login().invited(&code).unwrap();
    world.sign_in(&phone);
    refused(world.claim(&code), Refusal::UnknownCode);
    world.wait(HOUR);
    assert!(!asks(&world, "alice"));
    world.settings.mail_recovery = true;
    assert!(asks(&world, "alice"));
    world.enrol(&mailed(&world));
}

#[test]
fn cleaning_revokes_what_the_portal_saw_and_what_that_added() {
    let world = World::new();
    let [unseen, seen] = ["alice", "bob"].map(|name| world.enrol(&world.invite(name)));
    world.wait(HOUR);
    let break_in = world.now.get();
    world.type_pin(&seen, RIGHT, SIGN_IN).unwrap();
    world.wait(HOUR);
    let added = world.enrol(
        &world
            .type_pin(&seen, RIGHT, Purpose::AddDevice)
            .unwrap()
            .accepted
            .code
            .unwrap(),
    );
    assert_eq!(
        world
            .login()
            .clean(break_in, break_in + 1, false)
            .unwrap()
            .len(),
        2
    );
    for phone in [seen, added] {
        refused(world.type_pin(&phone, RIGHT, SIGN_IN), Refusal::Revoked);
    }
    world.type_pin(&unseen, RIGHT, SIGN_IN).unwrap();
}
