use super::fixture::{LoginFixture, RIGHT_PIN, SIGN_IN, assert_refusal, code_in, text_of};
use crate::api::PinPurpose;
use crate::outbox::MailerScope;
use crate::records::UserUpdate;
use crate::{HOUR, LoginRefusal, MINUTE, SecretText};

#[test]
fn an_invitation_survives_a_lost_reply_and_enrols_one_device() {
    let fixture = LoginFixture::new();
    let code = fixture.invite("alice");
    let abandoned = fixture.claim(&code).unwrap();
    let phone = fixture.enrol(&code);
    assert_refusal(
        fixture.type_pin(&abandoned, RIGHT_PIN, SIGN_IN),
        LoginRefusal::Removed,
    );
    assert_refusal(fixture.claim(&code), LoginRefusal::UnknownCode);

    let next = fixture.invite("alice");
    assert_refusal(
        fixture.login().enrol(&next, &phone.name, "a second share"),
        LoginRefusal::Malformed,
    );
    let late = fixture.claim(&next).unwrap();
    fixture.advance_clock(HOUR);
    assert_refusal(
        fixture.type_pin(&late, RIGHT_PIN, SIGN_IN),
        LoginRefusal::Removed,
    );
}

#[test]
fn a_code_for_another_device_lasts_five_minutes_and_ends_with_its_maker() {
    let fixture = LoginFixture::new();
    let phone = fixture.enrol(&fixture.invite("alice"));
    let bob = fixture.enrol(&fixture.invite("bob"));
    let code = |purpose| {
        fixture
            .type_pin(&phone, RIGHT_PIN, purpose)
            .unwrap()
            .accepted
            .code
            .unwrap()
    };
    assert_refusal(
        fixture.claim(&code(super::fixture::PASSWORD)),
        LoginRefusal::UnknownCode,
    );
    let old = code(PinPurpose::AddDevice);
    fixture.advance_clock(5 * MINUTE);
    assert_refusal(fixture.claim(&old), LoginRefusal::UnknownCode);
    let laptop = fixture.enrol(&SecretText(format!(
        " {}-",
        code(PinPurpose::AddDevice)
            .0
            .to_lowercase()
            .replace('0', "o")
    )));
    assert_eq!(
        [(); 2].map(|()| fixture
            .type_pin(&phone, RIGHT_PIN, SIGN_IN)
            .unwrap()
            .accepted
            .new_devices
            .len()),
        [1, 0]
    );

    let open = code(PinPurpose::AddDevice);
    let remove = PinPurpose::Remove {
        devices: vec![phone.name.id()],
        lost: false,
        keep: Vec::new(),
    };
    assert_refusal(
        fixture.type_pin(&bob, RIGHT_PIN, remove.clone()),
        LoginRefusal::Malformed,
    );
    fixture.type_pin(&laptop, RIGHT_PIN, remove).unwrap();
    assert_refusal(fixture.claim(&open), LoginRefusal::UnknownCode);
    assert_eq!(
        fixture.login().statistics().unwrap().owed,
        0,
        "only lost devices are revoked"
    );
}

#[test]
fn email_enrols_only_a_first_device_unless_recovery_is_on() {
    let mut fixture = LoginFixture::new();
    fixture.user("alice");
    let asks =
        |fixture: &LoginFixture, typed| fixture.login().invite_by_email(typed, None).unwrap();
    let mailed = |fixture: &LoginFixture| loop {
        let (letter, mail) = fixture
            .login()
            .next_email(MailerScope::All)
            .unwrap()
            .unwrap();
        fixture.login().mark_sent(&[letter]).unwrap();
        if text_of(&mail).0.contains("code=") {
            break code_in(&text_of(&mail));
        }
    };
    let phone = fixture.claim(&fixture.invite("alice")).unwrap();
    assert!(asks(&fixture, "Alice@Example.com"));
    assert!(!asks(&fixture, "alice"), "too soon");
    let code = mailed(&fixture);
    fixture.login().read_invitation(&code).unwrap();
    fixture.sign_in(&phone);
    assert_refusal(fixture.claim(&code), LoginRefusal::UnknownCode);
    fixture.advance_clock(HOUR);
    assert!(!asks(&fixture, "alice"));
    fixture.settings.mail_recovery = true;
    assert!(asks(&fixture, "alice"));
    fixture.enrol(&mailed(&fixture));
}

#[test]
fn cleaning_revokes_what_the_portal_saw_and_what_that_added() {
    let fixture = LoginFixture::new();
    let [unseen, seen] = ["alice", "bob"].map(|name| fixture.enrol(&fixture.invite(name)));
    fixture.advance_clock(HOUR);
    let break_in = fixture.now.get();
    fixture.type_pin(&seen, RIGHT_PIN, SIGN_IN).unwrap();
    fixture.advance_clock(HOUR);
    let added = fixture.enrol(
        &fixture
            .type_pin(&seen, RIGHT_PIN, PinPurpose::AddDevice)
            .unwrap()
            .accepted
            .code
            .unwrap(),
    );
    assert_eq!(
        fixture
            .login()
            .clean_up_compromise(break_in, break_in + 1, false)
            .unwrap()
            .len(),
        2
    );
    for phone in [seen, added] {
        assert_refusal(
            fixture.type_pin(&phone, RIGHT_PIN, SIGN_IN),
            LoginRefusal::Revoked,
        );
    }
    fixture.type_pin(&unseen, RIGHT_PIN, SIGN_IN).unwrap();
}

/// The details of the events `invitation-not-sent`, oldest first.
fn unsent(fixture: &LoginFixture) -> Vec<String> {
    let mut events = fixture.login().events(None, 10_000).unwrap();
    events.retain(|event| event.what == "invitation-not-sent");
    Vec::from_iter(events.into_iter().filter_map(|event| event.detail))
}

#[test]
fn a_request_that_sends_no_email_is_an_event_with_its_reason() {
    let fixture = LoginFixture::new();
    fixture.enrol(&fixture.invite("gil"));
    let disabled = fixture.user("dan").id;
    fixture.login().disable_user(disabled).unwrap();
    fixture.login().add_user(&UserUpdate::named("noa")).unwrap();
    fixture.user("new");
    assert!(fixture.login().invite_by_email("new", None).unwrap());

    for name in ["gil", "dan", "noa", "new", "nobody"] {
        assert!(!fixture.login().invite_by_email(name, None).unwrap());
    }
    assert_eq!(
        unsent(&fixture),
        [
            "the user has had a device, so only staff can invite them again",
            "the user is disabled",
            "the user has no email address",
            "too many invitations were requested recently",
        ]
    );
}

#[test]
fn unauthenticated_callers_cause_only_so_many_events_about_unsent_invitations() {
    let fixture = LoginFixture::new();
    let names = Vec::from_iter((0..210).map(|number| format!("u{number}")));
    for name in &names {
        fixture.login().add_user(&UserUpdate::named(name)).unwrap();
    }
    let ask = |name: &str, address: &str| {
        let login = fixture.login_from(address).unwrap();
        assert!(!login.invite_by_email(name, None).unwrap());
    };

    for round in 1..=12 {
        ask("u0", "192.0.2.1");
        ask("u0", "192.0.2.2");
        assert_eq!(unsent(&fixture).len(), round.min(10), "for one user");
        fixture.advance_clock(11 * MINUTE);
    }

    fixture.advance_clock(HOUR);
    names.iter().for_each(|name| ask(name, "192.0.2.1"));
    assert_eq!(unsent(&fixture).len(), 10 + 50, "from one network");
    for (number, name) in names.iter().enumerate() {
        ask(name, &format!("198.51.100.{number}"));
    }
    assert_eq!(unsent(&fixture).len(), 10 + 200, "for the instance");
}

#[test]
fn after_a_withdrawal_only_staff_or_a_new_address_get_an_invitation_emailed() {
    for has_enrolled in [false, true] {
        let mut fixture = LoginFixture::new();
        fixture.settings.mail_recovery = true;
        if has_enrolled {
            fixture.enrol(&fixture.invite("kim"));
        }
        let kim = fixture.user("kim");
        let invite = |by_mail| drop(fixture.login().invite(kim.id, HOUR, by_mail).unwrap());
        let withdraw = || {
            invite(true);
            let reason = crate::DeviceEndReason::Lost;
            fixture.login().revoke(&kim, &[], reason).unwrap();
        };
        let set_address = |address: &str| {
            let update = UserUpdate {
                email: Some(address.to_owned()),
                ..UserUpdate::named("kim")
            };
            fixture.login().save_user(&update).unwrap();
        };
        let is_emailed = || {
            fixture.advance_clock(HOUR);
            fixture.login().invite_by_email("kim", None).unwrap()
        };

        withdraw();
        assert!(!is_emailed());
        let event = fixture.login().events(Some(kim.id), 1).unwrap().remove(0);
        assert!(event.detail.unwrap().contains("was withdrawn"));
        invite(false);
        set_address("KIM@example.com");
        assert!(!is_emailed());

        invite(true);
        assert!(is_emailed());
        withdraw();
        set_address("kim@example.org");
        assert!(is_emailed());
    }
}
