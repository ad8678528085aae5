//! Who may invite, and what may claim an invitation.

use super::{kim, rewrite_device};
use crate::api::DeviceName;
use crate::ids::DeviceId;
use crate::invitations::{Invitee, VerifiedInvitationRequest};
use crate::records::CodePurpose;
use crate::tests::fixture::{
    LoginFixture, REDIRECT_URI, RIGHT_PIN, SIGN_IN, assert_error_contains, assert_refusal, code_in,
};
use crate::{HOUR, LoginRefusal, quotas};

#[test]
fn an_invitation_is_claimed_only_for_its_user_and_with_a_whole_key() {
    let fixture = LoginFixture::new();
    let code = fixture.invite("kim");
    let [kim, ann] = ["kim", "ann"].map(|name| fixture.user(name).id);
    let enrol = |user, key_bytes| {
        fixture
            .login()
            .enrol(&code, &DeviceName::new(user, vec![4; key_bytes]), "")
    };

    assert_refusal(enrol(ann, 65), LoginRefusal::Malformed);
    assert_refusal(enrol(kim, 64), LoginRefusal::Malformed);
    enrol(kim, 65).unwrap();
}

#[test]
fn an_invitation_that_was_read_earlier_is_checked_again_at_each_later_step() {
    let fixture = LoginFixture::new();
    let code = fixture.invite("kim");
    let open = fixture
        .login()
        .validate_code(&code, CodePurpose::Enrol)
        .unwrap();
    let kim = open.user.id;
    let owner = || {
        fixture
            .login()
            .with_user_lock(kim, |locked| locked.owner_of(&open.code).map(drop))
    };
    owner().unwrap();

    let claimed = fixture.claim(&code).unwrap().name.id();
    fixture.advance_clock(HOUR);
    let login = fixture.login();
    let device = login.store.device(claimed).unwrap().unwrap();

    assert_refusal(owner(), LoginRefusal::UnknownCode);
    assert_refusal(
        login.with_user_lock(kim, |_| login.store.count_claim(&open.code, claimed)),
        LoginRefusal::UnknownCode,
    );
    assert_refusal(
        login.with_user_lock(kim, |_| login.complete_enrolment(&open.user, &device)),
        LoginRefusal::Removed,
    );
}

#[test]
fn a_user_with_fifty_devices_enrols_no_further_one() {
    let (fixture, phone, _) = kim();
    for number in 2..50 {
        // A row under a new identity is a further device.
        rewrite_device(&fixture, &phone, |copy| {
            copy.identity = DeviceId(crate::random());
            copy.number = number;
        });
    }

    fixture.enrol(&fixture.invite("kim"));
    assert_refusal(
        fixture.claim(&fixture.invite("kim")),
        LoginRefusal::TooManyDevices,
    );
}

#[test]
fn an_applications_invitation_needs_may_enrol_and_leads_only_to_a_registered_address() {
    let mut fixture = LoginFixture::new();
    let invite = |fixture: &LoginFixture, name, redirect| {
        let order = VerifiedInvitationRequest {
            invitee: Invitee::Name(name),
            label: None,
            redirect: Some(redirect),
            expires: None,
        };
        fixture
            .login()
            .invite_verified(&fixture.settings.apps[0], &order)
    };
    assert_error_contains(
        invite(&fixture, "ann", "https://other.example/"),
        "not registered",
    );

    let [ann, bob] = ["ann", "bob"].map(|name| {
        fixture
            .claim(&code_in(&invite(&fixture, name, REDIRECT_URI).unwrap().url))
            .unwrap()
    });
    let redirect = |fixture: &LoginFixture, phone| {
        fixture
            .type_pin(phone, RIGHT_PIN, SIGN_IN)
            .unwrap()
            .accepted
            .redirect
    };
    assert_eq!(redirect(&fixture, &ann).unwrap().0, REDIRECT_URI);
    fixture.settings.apps[0].redirect = vec![format!("{REDIRECT_URI}other")];
    assert!(redirect(&fixture, &bob).is_none());

    fixture.settings.apps[0].may_enrol = false;
    assert_error_contains(
        invite(&fixture, "ann", REDIRECT_URI),
        "does not have may_enrol",
    );
}

#[test]
fn a_users_shares_permits_and_text_messages_stop_at_their_quotas() {
    let fixture = LoginFixture::new();
    let kim = fixture.user("kim").id;
    let login = fixture.login();
    let invitation = login.invite(kim, HOUR, false).unwrap();
    for quota in [
        quotas::share_fetches(kim),
        quotas::permit_fetches(kim),
        quotas::text_messages(kim),
    ] {
        let spend_all_but_one =
            || (1..quota.limit).try_for_each(|_| login.store.spend(&quota, login.now, None));
        login.atomically(spend_all_but_one).unwrap();
    }

    login.count_share_request(kim).unwrap();
    assert_refusal(login.count_share_request(kim), LoginRefusal::TooMany);
    login.count_permit_request(kim).unwrap();
    assert_refusal(login.count_permit_request(kim), LoginRefusal::TooMany);
    login.text_message(&invitation, true).unwrap();
    assert_error_contains(login.text_message(&invitation, true), "10 text messages");
}
