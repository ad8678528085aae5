//! Budgets and the outbox.

use super::world::{RIGHT, SIGN_IN, World, code_in, refused, text_of};
use crate::api::Purpose;
use crate::outbox::Duty;
use crate::{DAY, Ending, HOUR, MINUTE, Refusal, budgets};

#[test]
fn a_user_spends_ten_revocations_a_month_and_can_still_block_every_device() {
    let world = World::new();
    let phone = world.enrol(&world.invite("ann"));
    let owed = || world.login().counts().unwrap().owed;
    for _ in 0..12 {
        let lost = world.add(&phone);
        world
            .type_pin(
                &phone,
                RIGHT,
                Purpose::Remove {
                    devices: vec![lost.name.id()],
                    lost: true,
                },
            )
            .unwrap();
        refused(world.type_pin(&lost, RIGHT, SIGN_IN), Refusal::Revoked);
    }
    assert_eq!((owed(), world.events("revoked-here")), (10, 2));
    world
        .login()
        .revoke(&world.user("ann"), &[], Ending::Lost)
        .unwrap();
    assert_eq!(owed(), 13);
}

#[test]
fn a_user_enrols_a_hundred_times_a_month_but_an_operator_can_always_invite() {
    let world = World::new();
    let phone = world.enrol(&world.invite("ann"));
    let code = || {
        world
            .type_pin(&phone, RIGHT, Purpose::AddDevice)
            .unwrap()
            .accepted
            .code
            .unwrap()
    };
    for code in (0..20).map(|_| code()) {
        (0..5).for_each(|_| drop(world.claim(&code).unwrap()));
    }
    refused(world.claim(&code()), Refusal::TooManyEnrolments);
    world.enrol(&world.invite("ann"));
    let asks = (0..200).filter(|_| world.login().ask_for_shares(phone.name.user()).is_ok());
    assert_eq!(asks.count(), 120);
    let asks = (0..200).filter(|_| world.login().ask_for_permit(phone.name.user()).is_ok());
    assert_eq!(asks.count(), 120);
}

#[test]
fn a_users_sessions_codes_tokens_and_events_are_bounded_and_hide_nothing_from_a_clean_up() {
    let world = World::new();
    let [ann, bob] = ["ann", "bob"].map(|name| world.enrol(&world.invite(name)));
    let others = world.token(&world.sign_in(&bob)).unwrap();
    let browser = (0..=budgets::SESSIONS)
        .map(|_| world.sign_in(&ann))
        .last()
        .unwrap();
    (0..=budgets::TOKENS).for_each(|_| drop(world.token(&browser).unwrap()));
    (0..=budgets::OPEN_CODES).for_each(|_| drop(world.authorize(&browser).unwrap()));
    let own = |table| world.count(&format!("{table} WHERE user = '{}'", ann.name.user()));
    assert_eq!(
        ["session", "code", "event"].map(own),
        [
            budgets::SESSIONS,
            budgets::TOKENS + budgets::OPEN_CODES,
            budgets::EVENTS + 1
        ]
    );
    world.userinfo(&others).unwrap();
    let [_, unrecorded, _] = [(); 3].map(|()| {
        world.wait(HOUR);
        world.sign_in(&ann);
        world.now.get()
    });
    assert_eq!(
        world
            .login()
            .clean(unrecorded, unrecorded, false)
            .unwrap()
            .len(),
        1
    );
}

#[test]
fn strangers_mail_is_capped_and_an_announcement_goes_first_until_it_is_taken() {
    let mut world = World::new();
    let asked = (0..30).filter(|number| {
        let user = world.user(&format!("u{number}"));
        let asked = world
            .login()
            .invite_by_mail(&user.name, None, &format!("net {}", number / 5))
            .unwrap();
        assert!(!asked || number % 5 < 2, "a network gets a quarter");
        asked
    });
    assert_eq!(asked.count(), 8);
    world.enrol(&world.invite("ann"));
    let next = |world: &World, duty| {
        world
            .login()
            .next_mail(duty)
            .unwrap()
            .map(|(id, mail)| (id, text_of(&mail)))
    };
    let (letter, text) = next(&world, Duty::All).unwrap();
    assert!(text.0.contains("was added") && next(&world, Duty::Announcements).is_none());
    world.wait(MINUTE);
    assert_eq!(next(&world, Duty::Announcements).unwrap().0, letter);
    world.restart().unwrap();
    world.login().tidy_up("one", true).unwrap();
    assert_eq!(next(&world, Duty::All).unwrap().0, letter);
    world.login().mailed(&[letter]).unwrap();

    let code = code_in(&next(&world, Duty::All).unwrap().1);
    assert!(!String::from_utf8_lossy(&world.dump()).contains(&code.0));
    world.enrol(&code);
    world.wait(8 * DAY);
    assert!(next(&world, Duty::All).is_none());
    assert_eq!(world.count("outbox"), 0);
}

#[test]
fn an_invitation_that_a_killed_command_did_not_mail_goes_out_after_the_restart() {
    let world = World::new();
    let invitation = world
        .login()
        .invite(world.user("ann").id, HOUR, true)
        .unwrap();
    assert!(world.login().next_mail(Duty::All).unwrap().is_none());
    world.login().tidy_up("one", true).unwrap();
    let (_, mail) = world.login().next_mail(Duty::All).unwrap().unwrap();
    assert!(text_of(&mail).0.contains(&invitation.url.0));
}
