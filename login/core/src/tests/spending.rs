//! Budgets and the outbox.

use super::site::{app, new_browser, request_form, site};
use super::world::{RIGHT, SIGN_IN, World, code_in, refused, says, text_of};
use crate::api::Purpose;
use crate::events::What;
use crate::outbox::Duty;
use crate::settings::App;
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
fn strangers_mail_is_capped_and_an_announcement_goes_first_until_it_is_taken() {
    let mut world = World::new();
    let asked = (0..30).filter(|number| {
        let user = world.user(&format!("u{number}"));
        let address = format!("2001:db8:{}::{number}", number / 5);
        let login = world.login_from(&address).unwrap();
        let asked = login.invite_by_mail(&user.name, None).unwrap();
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

#[test]
fn strangers_store_little_from_one_network_and_little_in_all() {
    let mut world = site();
    let public = App {
        id: "spa".to_owned(),
        public: true,
        ..app("shop", &world).clone()
    };
    world.settings.apps.push(public);
    let push = |id, address: &str, more: &str| {
        let fields = [
            ("code_challenge", &*"a".repeat(43)),
            ("code_challenge_method", "S256"),
            ("other", more),
        ];
        let login = world.login_from(address).unwrap();
        login.push(app(id, &world), &request_form(id, &fields))
    };
    let taken = |addresses: Vec<String>| {
        let pushed = addresses
            .iter()
            .map(|address| push("spa", address, &"x".repeat(47_000)));
        pushed.flatten().count()
    };
    assert_eq!(
        taken((0..20).map(|host| format!("2001:db8::{host}")).collect()),
        10
    );
    assert_eq!(
        taken((0..250).map(|host| format!("192.0.2.{host}")).collect()),
        190
    );
    refused(push("spa", "198.51.100.1", ""), Refusal::TooMany);
    assert_eq!(world.count("errand WHERE length(content) > 1000"), 0);

    // They take no room from an application that has a secret, or from a screen.
    push("shop", "192.0.2.1", "").unwrap();
    let screen = new_browser();
    world
        .login()
        .ask_phone(&world.request(&screen, "shop", &[]).unwrap(), &screen, "")
        .unwrap();
    world.wait(5 * MINUTE);
    push("spa", "192.0.2.1", "").unwrap();

    let state = "€".repeat(2_000);
    let long = request_form(
        "spa",
        &[
            ("code_challenge", &"a".repeat(43)),
            ("code_challenge_method", "S256"),
            ("state", &state),
        ],
    );
    says(
        world.login().push(app("spa", &world), &long),
        "exceeds 10 KiB",
    );
}

#[test]
fn one_network_cannot_cause_all_the_complaints_of_a_site() {
    let mut world = World::new();
    let apps = (0..5).map(|number| App {
        id: format!("app{number}"),
        ..App::default()
    });
    world.settings.apps = apps.collect();
    let complain = |address, number: u32| {
        let app = &world.settings.apps[number as usize % 5];
        let login = world.login_from(address).unwrap();
        login
            .complain(What::CallRefused, Some(app), &number.to_string())
            .unwrap();
    };
    (0..120).for_each(|number| complain("192.0.2.1", number));
    assert_eq!(world.events("call-refused"), 100);
    complain("192.0.2.2", 120);
    assert_eq!(world.events("call-refused"), 101);
}

mod slow {
    use super::*;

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
            ["session", "code"].map(own),
            [budgets::SESSIONS, budgets::TOKENS + budgets::OPEN_CODES]
        );
        world.userinfo(&others).unwrap();
        world.flood(What::Login, &ann, None);
        let rows = |what| {
            let user = ann.name.user();
            world.count(&format!("event WHERE user = '{user}' AND what = '{what}'"))
        };
        assert_eq!(
            ["token", "login", "events-dropped"].map(rows),
            [budgets::EVENTS, budgets::EVENTS, 1]
        );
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
}
