//! Quotas and the outbox.

use super::fixture::{
    LoginFixture, RIGHT_PIN, SIGN_IN, assert_error_contains, assert_refusal, code_in, text_of,
};
use super::flow_helpers::{app, full_instance, new_browser, request_form};
use crate::api::PinPurpose;
use crate::events::LoginEventKind;
use crate::outbox::MailerScope;
use crate::settings::RegisteredApp;
use crate::{DAY, DeviceEndReason, HOUR, LoginRefusal, MINUTE, quotas};

#[test]
fn each_loss_that_a_user_reports_goes_to_the_d_tas() {
    let fixture = LoginFixture::new();
    let phone = fixture.enrol(&fixture.invite("ann"));
    let owed = || fixture.login().statistics().unwrap().owed;
    for _ in 0..12 {
        let lost = fixture.add_device(&phone);
        fixture
            .type_pin(
                &phone,
                RIGHT_PIN,
                PinPurpose::Remove {
                    devices: vec![lost.name.id()],
                    lost: true,
                    keep: Vec::new(),
                },
            )
            .unwrap();
        assert_refusal(
            fixture.type_pin(&lost, RIGHT_PIN, SIGN_IN),
            LoginRefusal::Revoked,
        );
    }
    assert_eq!((owed(), fixture.count_events("revoked-here")), (12, 0));
    fixture
        .login()
        .revoke(&fixture.user("ann"), &[], DeviceEndReason::Lost)
        .unwrap();
    assert_eq!(owed(), 13);
}

#[test]
fn a_user_enrols_a_hundred_times_a_month_but_an_operator_can_always_invite() {
    let fixture = LoginFixture::new();
    let phone = fixture.enrol(&fixture.invite("ann"));
    let code = || {
        fixture
            .type_pin(&phone, RIGHT_PIN, PinPurpose::AddDevice)
            .unwrap()
            .accepted
            .code
            .unwrap()
    };
    for code in (0..20).map(|_| code()) {
        (0..5).for_each(|_| drop(fixture.claim(&code).unwrap()));
    }
    assert_refusal(fixture.claim(&code()), LoginRefusal::TooManyEnrolments);
    fixture.enrol(&fixture.invite("ann"));
    let asks = (0..200).filter(|_| {
        fixture
            .login()
            .count_share_request(phone.name.user())
            .is_ok()
    });
    assert_eq!(asks.count(), 120);
    let asks = (0..200).filter(|_| {
        fixture
            .login()
            .count_permit_request(phone.name.user())
            .is_ok()
    });
    assert_eq!(asks.count(), 120);
}

#[test]
fn unauthenticated_callers_email_is_capped_and_an_announcement_goes_first_until_it_is_taken() {
    let mut fixture = LoginFixture::new();
    let asked = (0..30).filter(|number| {
        let user = fixture.user(&format!("u{number}"));
        let address = format!("2001:db8:{}::{number}", number / 5);
        let login = fixture.login_from(&address).unwrap();
        let asked = login.invite_by_email(&user.name, None).unwrap();
        assert!(!asked || number % 5 < 2, "a network gets a quarter");
        asked
    });
    assert_eq!(asked.count(), 8);
    fixture.enrol(&fixture.invite("ann"));
    let next = |fixture: &LoginFixture, duty| {
        fixture
            .login()
            .next_email(duty)
            .unwrap()
            .map(|(id, mail)| (id, text_of(&mail)))
    };
    let (letter, text) = next(&fixture, MailerScope::All).unwrap();
    assert!(text.0.contains("was added") && next(&fixture, MailerScope::Announcements).is_none());
    fixture.advance_clock(MINUTE);
    assert_eq!(
        next(&fixture, MailerScope::Announcements).unwrap().0,
        letter
    );
    fixture.restart().unwrap();
    fixture
        .login()
        .recover_interrupted_work("one", true)
        .unwrap();
    assert_eq!(next(&fixture, MailerScope::All).unwrap().0, letter);
    fixture.login().mark_sent(&[letter]).unwrap();

    let code = code_in(&next(&fixture, MailerScope::All).unwrap().1);
    assert!(!String::from_utf8_lossy(&fixture.dump()).contains(&code.0));
    fixture.enrol(&code);
    fixture.advance_clock(8 * DAY);
    assert!(next(&fixture, MailerScope::All).is_none());
    assert_eq!(fixture.count_rows("outbox"), 0);
}

#[test]
fn an_invitation_that_a_killed_command_did_not_email_goes_out_after_the_restart() {
    let fixture = LoginFixture::new();
    let invitation = fixture
        .login()
        .invite(fixture.user("ann").id, HOUR, true)
        .unwrap();
    assert!(
        fixture
            .login()
            .next_email(MailerScope::All)
            .unwrap()
            .is_none()
    );
    fixture
        .login()
        .recover_interrupted_work("one", true)
        .unwrap();
    let (_, mail) = fixture
        .login()
        .next_email(MailerScope::All)
        .unwrap()
        .unwrap();
    assert!(text_of(&mail).0.contains(&invitation.url.0));
}

#[test]
fn unauthenticated_callers_store_little_from_one_network_and_little_in_all() {
    let mut fixture = full_instance();
    let public = RegisteredApp {
        id: "spa".to_owned(),
        public: true,
        ..app("shop", &fixture).clone()
    };
    fixture.settings.apps.push(public);
    let push = |id, address: &str, more: &str| {
        let fields = [
            ("code_challenge", &*"a".repeat(43)),
            ("code_challenge_method", "S256"),
            ("other", more),
        ];
        let login = fixture.login_from(address).unwrap();
        login.push_request(app(id, &fixture), &request_form(id, &fields))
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
    assert_refusal(push("spa", "198.51.100.1", ""), LoginRefusal::TooMany);
    assert_eq!(fixture.count_rows("errand WHERE length(content) > 1000"), 0);

    // They take no room from an application that has a secret, or from a screen.
    push("shop", "192.0.2.1", "").unwrap();
    let screen = new_browser();
    fixture
        .login()
        .request_phone_approval(&fixture.request(&screen, "shop", &[]).unwrap(), &screen, "")
        .unwrap();
    fixture.advance_clock(5 * MINUTE);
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
    assert_error_contains(
        fixture.login().push_request(app("spa", &fixture), &long),
        "exceeds 10 KiB",
    );
}

#[test]
fn one_network_cannot_cause_all_the_complaints_of_an_instance() {
    let mut fixture = LoginFixture::new();
    let apps = (0..5).map(|number| RegisteredApp {
        id: format!("app{number}"),
        ..RegisteredApp::default()
    });
    fixture.settings.apps = apps.collect();
    let complain = |address, number: u32| {
        let app = &fixture.settings.apps[number as usize % 5];
        let login = fixture.login_from(address).unwrap();
        login
            .record_integration_error(LoginEventKind::CallRefused, Some(app), &number.to_string())
            .unwrap();
    };
    (0..120).for_each(|number| complain("192.0.2.1", number));
    assert_eq!(fixture.count_events("call-refused"), 100);
    complain("192.0.2.2", 120);
    assert_eq!(fixture.count_events("call-refused"), 101);
}

mod slow {
    use super::*;

    #[test]
    fn a_users_sessions_codes_tokens_and_events_are_bounded_and_hide_nothing_from_a_clean_up() {
        let fixture = LoginFixture::new();
        let [ann, bob] = ["ann", "bob"].map(|name| fixture.enrol(&fixture.invite(name)));
        let others = fixture.token(&fixture.sign_in(&bob)).unwrap();
        let browser = (0..=quotas::SESSIONS)
            .map(|_| fixture.sign_in(&ann))
            .last()
            .unwrap();
        (0..=quotas::TOKENS).for_each(|_| drop(fixture.token(&browser).unwrap()));
        (0..=quotas::OPEN_CODES).for_each(|_| drop(fixture.authorize(&browser).unwrap()));
        let own =
            |table| fixture.count_rows(&format!("{table} WHERE user = '{}'", ann.name.user()));
        assert_eq!(
            ["session", "code"].map(own),
            [quotas::SESSIONS, quotas::TOKENS + quotas::OPEN_CODES]
        );
        fixture.userinfo(&others).unwrap();
        fixture.flood(LoginEventKind::Login, &ann, None);
        let rows = |what| {
            let user = ann.name.user();
            fixture.count_rows(&format!("event WHERE user = '{user}' AND what = '{what}'"))
        };
        assert_eq!(
            ["token", "login", "events-dropped"].map(rows),
            [quotas::EVENTS, quotas::EVENTS, 1]
        );
        let [_, unrecorded, _] = [(); 3].map(|()| {
            fixture.advance_clock(HOUR);
            fixture.sign_in(&ann);
            fixture.now.get()
        });
        assert_eq!(
            fixture
                .login()
                .clean_up_compromise(unrecorded, unrecorded, false)
                .unwrap()
                .len(),
            1
        );
    }
}
