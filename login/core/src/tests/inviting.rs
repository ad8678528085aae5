use super::fixture::{LoginFixture, RIGHT_PIN, SIGN_IN, assert_refusal, code_in, text_of};
use crate::api::PinPurpose;
use crate::outbox::MailerScope;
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
fn mail_enrols_only_a_first_device_unless_recovery_is_on() {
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
