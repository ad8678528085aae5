//! A PIN for one occasion: another screen, a signature, a password.

use serde_json::json;

use super::fixture::{
    LoginFixture, PASSWORD, REDIRECT_URI, RIGHT_PIN, TestPhone, assert_error_contains,
    assert_refusal,
};
use super::flow_helpers::{new_browser, signature};
use crate::api::PinPurpose;
use crate::applications::FormParams;
use crate::settings::RegisteredApp;
use crate::{BrowserCookies, LoginRefusal, MINUTE, Result, SecretText};

const WRONG_PIN: u32 = 1;

fn bank() -> (LoginFixture, TestPhone) {
    let mut fixture = LoginFixture::new();
    let app = &mut fixture.settings.apps[0];
    (app.phone, app.may_sign) = (true, true);
    fixture.browser = new_browser();
    let phone = fixture.enrol(&fixture.invite("ann"));
    (fixture, phone)
}

fn form(more: &[(&str, &str)]) -> FormParams {
    let mut query = url::form_urlencoded::Serializer::new(format!(
        "client_id=shop&response_type=code&scope=openid&redirect_uri={REDIRECT_URI}"
    ));
    FormParams::parse(query.extend_pairs(more).finish().as_bytes())
}

/// What the page gets after its `#`, or else the way back.
fn request(
    fixture: &LoginFixture,
    browser: &BrowserCookies,
    more: &[(&str, &str)],
) -> Result<String> {
    let url = fixture.login().authorize(&form(more), browser)?.url();
    Ok(url.0.rsplit("#request=").next().unwrap().to_owned())
}

fn push(fixture: &LoginFixture, text: &str) -> Result<String> {
    let details = json!([{ "type": "sign", "text": text }]).to_string();
    let pushed = fixture.login().push_request(
        &fixture.settings.apps[0],
        &form(&[("nonce", "n"), ("authorization_details", &details)]),
    )?;
    Ok(pushed["request_uri"].as_str().unwrap().to_owned())
}

#[test]
fn only_the_screen_that_asked_gets_in_and_only_with_the_phones_digits() {
    let (fixture, phone) = bank();
    let screen = new_browser();
    let stranger = new_browser();
    let [asked, strangers] =
        [&screen, &stranger].map(|browser| request(&fixture, browser, &[]).unwrap());
    let new_code = || {
        fixture
            .login()
            .request_phone_approval(&asked, &screen, "Firefox")
            .map(|(code, _)| code)
    };
    let approve = |code: &SecretText, pin| {
        Ok(fixture
            .type_pin(&phone, pin, PinPurpose::Approve { code: code.clone() })?
            .accepted
            .code
            .unwrap())
    };
    let confirm = |code: &SecretText, digits: &SecretText| {
        fixture
            .login()
            .confirm_digits(&asked, &screen, code, digits)
    };
    let code = new_code().unwrap();
    let guess = SecretText("guess".to_owned());

    assert_refusal(confirm(&code, &guess), LoginRefusal::NotApproved);
    assert_refusal(
        approve(&SecretText::random_short(), WRONG_PIN),
        LoginRefusal::UnknownPhoneCode,
    );
    assert_refusal(
        approve(&code, WRONG_PIN),
        LoginRefusal::WrongPin { left: 2 },
    );
    let digits = approve(&code, RIGHT_PIN).unwrap();
    assert_refusal(approve(&code, RIGHT_PIN), LoginRefusal::UnknownPhoneCode);
    assert_refusal(
        fixture
            .login()
            .confirm_digits(&asked, &stranger, &code, &digits),
        LoginRefusal::StaleRequest,
    );
    assert_refusal(
        fixture
            .login()
            .confirm_digits(&strangers, &stranger, &code, &digits),
        LoginRefusal::UnknownPhoneCode,
    );
    for left in [2, 1] {
        assert_refusal(confirm(&code, &guess), LoginRefusal::WrongDigits { left });
    }
    for last in [&guess, &digits] {
        assert_refusal(confirm(&code, last), LoginRefusal::UnknownPhoneCode);
    }

    let code = new_code().unwrap();
    let sessions = fixture.count_rows("session");
    let (onward, _) = confirm(&code, &approve(&code, RIGHT_PIN).unwrap()).unwrap();
    assert!(
        fixture
            .login()
            .continue_to_app(&onward, &screen)
            .unwrap()
            .url()
            .0
            .contains("?code=")
    );
    assert!(
        fixture.login().continue_to_app(&onward, &screen).is_err()
            && fixture.count_rows("session") == sessions
    );

    let codes = [(); 30].map(|()| new_code().unwrap());
    assert_refusal(new_code(), LoginRefusal::TooMany);
    fixture.advance_clock(2 * MINUTE);
    assert_refusal(
        approve(&codes[0], RIGHT_PIN),
        LoginRefusal::UnknownPhoneCode,
    );
    new_code().unwrap();
}

#[test]
fn only_the_devices_signature_of_the_pushed_text_finishes_a_request_and_only_once() {
    let (mut fixture, phone) = bank();
    fixture.browser.session = fixture.sign_in(&phone).session;
    let details = json!([{ "type": "sign", "text": "Pay" }]).to_string();
    let in_the_address = request(
        &fixture,
        &fixture.browser,
        &[("nonce", "n"), ("authorization_details", &details)],
    );
    assert!(
        in_the_address
            .unwrap()
            .contains("error=invalid_authorization_details")
    );
    for bad in [
        " ",
        "a\u{202e}b",
        "a\tb",
        "\u{61c}1 2",
        "\u{3164}",
        "a\n\n \nb",
        &format!("a{}b", "\n\u{fe0f}".repeat(300)),
        "a\n\u{180b}\nb",
        "ö\u{200d}ö",
        &format!("a{}b", "\u{a0}".repeat(65)),
        &"ä".repeat(2_001),
    ] {
        assert_error_contains(push(&fixture, bad), "invalid_authorization_details");
    }
    let pushed = push(&fixture, &"😀".repeat(2_000)).unwrap();
    let asked = request(&fixture, &fixture.browser, &[("request_uri", &pushed)]).unwrap();
    let mut claims = fixture
        .login()
        .describe_request(&asked, &fixture.browser)
        .unwrap()
        .signing
        .unwrap();
    claims["sub"] = json!(phone.name.user());
    let sign = |pin, signature| {
        fixture.type_pin(
            &phone,
            pin,
            PinPurpose::Sign {
                request: asked.clone(),
                signature,
            },
        )
    };

    assert_refusal(
        fixture.type_pin(
            &phone,
            RIGHT_PIN,
            PinPurpose::SignIn {
                request: Some(asked.clone()),
            },
        ),
        LoginRefusal::Malformed,
    );
    assert_refusal(
        fixture
            .login()
            .request_phone_approval(&asked, &fixture.browser, ""),
        LoginRefusal::NotFound,
    );
    for (claim, other) in [
        ("nonce", json!("m")),
        ("aud", json!("other")),
        ("authorization_details", details.parse().unwrap()),
    ] {
        let mut altered = claims.clone();
        altered[claim] = other;
        assert_refusal(
            sign(WRONG_PIN, signature(&phone, &altered)),
            LoginRefusal::BadSignature,
        );
    }
    assert_refusal(
        sign(WRONG_PIN, signature(&fixture.add_device(&phone), &claims)),
        LoginRefusal::BadSignature,
    );
    assert_refusal(
        sign(WRONG_PIN, signature(&phone, &claims)),
        LoginRefusal::WrongPin { left: 2 },
    );
    assert!(
        sign(RIGHT_PIN, signature(&phone, &claims))
            .unwrap()
            .accepted
            .onward
            .is_some()
    );
    assert_refusal(
        sign(RIGHT_PIN, signature(&phone, &claims)),
        LoginRefusal::StaleRequest,
    );

    let late = push(&fixture, "Pay").unwrap();
    fixture.advance_clock(5 * MINUTE);
    assert_refusal(
        request(&fixture, &fixture.browser, &[("request_uri", &late)]),
        LoginRefusal::StaleRequest,
    );
    fixture.settings.apps[0].may_sign = false;
    assert_error_contains(push(&fixture, "Pay"), "may_sign");
    for (name, value) in [("prompt", "none login"), ("max_age", "soon")] {
        let shop = &fixture.settings.apps[0];
        let asked = form(&[(name, value)]);
        assert_error_contains(fixture.login().push_request(shop, &asked), name);
    }
}

#[test]
fn a_password_opens_only_the_application_that_it_was_made_for() {
    let (mut fixture, phone) = bank();
    fixture.settings.apps.push(RegisteredApp {
        id: "wiki".to_owned(),
        radius: true,
        ..RegisteredApp::default()
    });
    let of = |id: &str, state: Option<&str>| PinPurpose::GetPassword {
        application: Some(id.to_owned()),
        state: state.map(str::to_owned),
    };
    for unknown in [of("nobody", None), of("wiki", Some("has no form"))] {
        assert_refusal(
            fixture.type_pin(&phone, WRONG_PIN, unknown),
            LoginRefusal::NoPasswords,
        );
    }
    for (purpose, own) in [(PASSWORD, 0), (of("wiki", None), 1)] {
        let password = fixture
            .type_pin(&phone, RIGHT_PIN, purpose)
            .unwrap()
            .accepted
            .code
            .unwrap();
        let redeem = |at: usize| {
            fixture
                .login()
                .redeem_password(&fixture.settings.apps[at], "ann", &password)
        };
        assert_refusal(redeem(1 - own), LoginRefusal::UnknownCode);
        redeem(own).unwrap();
    }
}

#[test]
fn a_password_that_names_no_application_opens_none() {
    let (fixture, phone) = bank();
    let typed = fixture.type_pin(&phone, RIGHT_PIN, PASSWORD).unwrap();
    let password = typed.accepted.code.unwrap();

    let login = fixture.login();
    let purpose = crate::records::CodePurpose::Password;
    let mut code = login
        .validate_code_of_user("ann", &password, purpose)
        .unwrap()
        .code;
    code.label = None;
    login.store.forge_single_use(&code).unwrap();

    let redeemed = login.redeem_password(&fixture.settings.apps[0], "ann", &password);
    assert_refusal(redeemed, LoginRefusal::UnknownCode);
}
