//! When a right PIN gets the application's code at once, and when the device must ask for it with `onward`.

use super::fixture::{
    LoginFixture, REDIRECT_URI, RIGHT_PIN, SIGN_IN, TestPhone, assert_error_contains,
    assert_refusal,
};
use super::flow_helpers::{UnfetchedCode, code_from_redirect, full_instance, new_browser};
use crate::api::PinPurpose;
use crate::applications::FormParams;
use crate::{BrowserCookies, HOUR, LoginRefusal, SuccessfulLogin, TestedPinAnswer};

/// A right PIN for a request of `shop` with the parameters `more`, up to its pairing.
fn tested(
    fixture: &LoginFixture,
    phone: &TestPhone,
    browser: &BrowserCookies,
    more: &[(&str, &str)],
) -> TestedPinAnswer {
    let request = Some(fixture.request(browser, "shop", more).unwrap());
    let answer = fixture.answer_at(browser, phone, RIGHT_PIN, PinPurpose::SignIn { request });
    let counted = fixture
        .login()
        .count_answer(&answer.unwrap(), browser)
        .unwrap();
    counted.test_pin(&fixture.settings)
}

/// Expects a session and no code.
#[track_caller]
fn without_a_code(
    fixture: &LoginFixture,
    browser: &BrowserCookies,
    finished: SuccessfulLogin,
) -> UnfetchedCode {
    assert!(finished.accepted.redirect.is_none());
    let browser = BrowserCookies {
        session: finished.session,
        ..browser.clone()
    };
    assert!(fixture.login().account(&browser).unwrap().is_some());
    UnfetchedCode {
        onward: finished.accepted.onward.unwrap(),
        browser,
    }
}

#[test]
fn a_right_pin_gets_a_code_that_belongs_to_its_session() {
    let fixture = full_instance();
    let phone = fixture.enrol_user("kim", &[]);
    let browser = new_browser();
    let tested = tested(&fixture, &phone, &browser, &[("state", "s")]);
    let finished = fixture
        .login()
        .conclude_login(&tested, &browser, true)
        .unwrap();
    assert!(finished.accepted.onward.is_none());
    let back = finished.accepted.redirect.unwrap();
    assert!(back.0.contains("&state=s&"));

    let tokens = fixture
        .login()
        .exchange_code_as("shop", &code_from_redirect(&back).unwrap())
        .unwrap();
    fixture.login().claims_for(&tokens).unwrap();
    let browser = BrowserCookies {
        session: finished.session,
        ..browser
    };
    fixture.login().sign_out(&browser).unwrap();
    assert_error_contains(fixture.login().claims_for(&tokens), "invalid_token");
}

#[test]
fn news_a_form_and_a_device_that_does_not_ask_leave_the_code_to_onward() {
    let fixture = full_instance();
    let phone = fixture.enrol_user("kim", &[]);
    let browser = new_browser();
    let goes_by_onward = |more: &[(&str, &str)], goes_onward| {
        let codes = fixture.count_rows("code");
        let tested = tested(&fixture, &phone, &browser, more);
        let finished = fixture
            .login()
            .conclude_login(&tested, &browser, goes_onward)
            .unwrap();
        assert_eq!(fixture.count_rows("code"), codes);
        let approved = without_a_code(&fixture, &browser, finished);
        approved.code(&fixture.login()).unwrap();
    };

    goes_by_onward(&[], false);
    goes_by_onward(&[("response_mode", "form_post")], true);
    assert_refusal(
        fixture.type_pin(&phone, 1, SIGN_IN),
        LoginRefusal::WrongPin { left: 2 },
    );
    goes_by_onward(&[], true);
    fixture.add_device(&phone);
    goes_by_onward(&[], true);
}

#[test]
fn a_refused_person_and_a_request_that_expires_during_the_pairing_still_get_the_session() {
    let mut fixture = full_instance();
    let phone = fixture.enrol_user("kim", &[]);
    let browser = new_browser();
    let late = tested(&fixture, &phone, &browser, &[]);
    fixture.advance_clock(HOUR + 1);
    let finished = fixture
        .login()
        .conclude_login(&late, &browser, true)
        .unwrap();
    let approved = without_a_code(&fixture, &browser, finished);
    assert_refusal(approved.code(&fixture.login()), LoginRefusal::StaleRequest);

    fixture.change_app("shop", |app| app.groups = vec!["staff".to_owned()]);
    let outsider = tested(&fixture, &phone, &browser, &[]);
    let finished = fixture
        .login()
        .conclude_login(&outsider, &browser, true)
        .unwrap();
    let approved = without_a_code(&fixture, &browser, finished);
    assert_refusal(approved.code(&fixture.login()), LoginRefusal::NotAllowed);
    assert_eq!(
        (
            fixture.count_events("not-allowed"),
            fixture.count_rows("code")
        ),
        (1, 0)
    );
}

#[test]
fn a_waiting_request_takes_another_tabs_session_only_if_a_new_request_would() {
    let mut fixture = full_instance();
    let phone = fixture.enrol_user("kim", &[]);
    let mut browser = new_browser();
    let waiting = [
        (("state", "s"), true),
        (("max_age", "61"), true),
        (("max_age", "60"), false),
        (("login_hint", "kim"), true),
        (("login_hint", "ann"), false),
        (("prompt", "login"), false),
        (("prompt", "select_account"), false),
    ]
    .map(|(field, goes_on)| {
        (
            fixture.request(&browser, "shop", &[field]).unwrap(),
            field,
            goes_on,
        )
    });
    let plain = &waiting[0].0;
    assert!(
        fixture
            .login()
            .describe_request(plain, &browser)
            .unwrap()
            .onward
            .is_none()
    );

    fixture.sign_in_at(&mut browser, &phone).unwrap();
    fixture.advance_clock(60);
    for (request, field, goes_on) in &waiting {
        let login = fixture.login();
        let onward = login.describe_request(request, &browser).unwrap().onward;
        assert_eq!(onward.is_some(), *goes_on, "{field:?}");
        if let Some(onward) = onward {
            let back = login.continue_to_app(&onward, &browser).unwrap().url();
            login
                .exchange_code_as("shop", &code_from_redirect(&back).unwrap())
                .unwrap();
        }
    }

    fixture.change_app("shop", |app| app.groups = vec!["staff".to_owned()]);
    let asked = fixture.login().describe_request(plain, &browser).unwrap();
    assert!(asked.refuses && asked.onward.is_none());
}

#[test]
fn a_stale_request_leads_back_to_a_registered_address_and_never_gets_a_code() {
    let mut fixture = full_instance();
    let request = fixture
        .request(&new_browser(), "shop", &[("state", "a&b")])
        .unwrap();
    fixture.advance_clock(HOUR);
    let other = fixture.sign_in(&fixture.enrol_user("kim", &[]));

    let way = fixture.login().return_link(&request, &other).unwrap();
    let query = way.address.0.strip_prefix("/authorize?").unwrap();
    let form = FormParams::parse(query.as_bytes());
    let back = fixture.login().authorize(&form, &other).unwrap().url();
    assert!(
        back.0
            .starts_with(&format!("{REDIRECT_URI}?error=login_required&"))
    );
    assert!(back.0.contains("&state=a%26b&") && code_from_redirect(&back).is_none());

    fixture.change_app("shop", |app| app.redirect.clear());
    for packed in [request.as_str(), "", ".", "e30.x", &request[9..]] {
        assert!(fixture.login().return_link(packed, &other).is_none());
    }
}
