//! What a browser presents: an application's request, the step after a PIN, a hint or a cookie.

use super::kim;
use crate::api::PinPurpose;
use crate::applications::IdTokenHint;
use crate::tests::fixture::{
    LoginFixture, REDIRECT_URI, RIGHT_PIN, assert_error_contains, assert_refusal, id_token_keys,
};
use crate::tests::flow_helpers::{
    UnfetchedCode, app, code_from_redirect, form, full_instance, new_browser, request_form, text,
};
use crate::{BrowserCookies, HOUR, LoginRefusal, MINUTE};

#[test]
fn a_request_with_one_flaw_is_neither_pushed_nor_given_a_code() {
    let (mut fixture, _, browser) = kim();
    fixture.settings.apps[1].public = true;
    let login = fixture.login();
    let authorize = |id, more: &[(&str, &str)]| {
        login
            .authorize(&request_form(id, more), &browser)
            .unwrap()
            .url()
    };
    let hash = "c".repeat(43);
    let long = "s".repeat(8 << 10);
    let challenge = ("code_challenge", &*hash);
    let s256 = ("code_challenge_method", "S256");

    assert!(code_from_redirect(&authorize("wiki", &[challenge, s256])).is_some());
    for (id, more, why) in [
        ("wiki", &[][..], "S256"),
        ("shop", &[challenge], "S256"),
        (
            "shop",
            &[challenge, ("code_challenge_method", "plain")],
            "S256",
        ),
        ("shop", &[("code_challenge", "short"), s256], "S256"),
        ("shop", &[("nonce", "a"), ("nonce", "b")], "once"),
        ("shop", &[("scope", "profile")], "invalid_scope"),
        ("shop", &[("request", "a.b.c")], "request_not_supported"),
        ("shop", &[("id_token_hint", "a.b.c")], "id_token_hint"),
        ("shop", &[("nonce", &*long)], "exceed"),
    ] {
        let back = authorize(id, more);
        assert!(
            back.0.contains(why) && code_from_redirect(&back).is_none(),
            "{}",
            back.0
        );
        assert_error_contains(
            login.push_request(app(id, &fixture), &request_form(id, more)),
            why,
        );
    }

    let without_a_nonce = [("authorization_details", r#"[{"type":"sign","text":"Pay"}]"#)];
    assert_error_contains(
        login.push_request(
            app("shop", &fixture),
            &request_form("shop", &without_a_nonce),
        ),
        "needs a nonce",
    );
}

#[test]
fn a_request_needs_its_browser_and_a_redirect_that_is_registered_at_each_step() {
    let mut fixture = full_instance();
    let browser = new_browser();
    let fields = request_form("shop", &[]);
    let request = fixture.request(&browser, "shop", &[]).unwrap();
    fixture
        .login()
        .describe_request(&request, &browser)
        .unwrap();
    assert_refusal(
        fixture.login().describe_request(&request, &new_browser()),
        LoginRefusal::StaleRequest,
    );

    fixture.settings.apps[0].redirect = vec![format!("{REDIRECT_URI}other")];
    assert_refusal(
        fixture.login().authorize(&fields, &browser),
        LoginRefusal::UnknownRedirect,
    );
    assert_error_contains(
        fixture.login().push_request(app("shop", &fixture), &fields),
        "not registered",
    );
    assert_refusal(
        fixture.login().describe_request(&request, &browser),
        LoginRefusal::UnknownRedirect,
    );

    fixture.settings.apps.remove(0);
    assert_refusal(
        fixture.login().describe_request(&request, &browser),
        LoginRefusal::UnknownApplication,
    );
}

#[test]
fn the_step_after_a_pin_works_once_in_time_and_only_in_that_pins_session() {
    let (fixture, phone, older) = kim();
    let type_pin = || {
        let mut browser = BrowserCookies {
            session: None,
            ..older.clone()
        };
        let request = fixture
            .request(&browser, "shop", &[("prompt", "login")])
            .ok();
        let finished = fixture
            .type_pin_at(&browser, &phone, RIGHT_PIN, PinPurpose::SignIn { request })
            .unwrap();
        browser.session = finished.session;
        UnfetchedCode {
            onward: finished.accepted.onward.unwrap(),
            browser,
        }
    };

    let approved = type_pin();
    assert_refusal(
        fixture.login().continue_to_app(&approved.onward, &older),
        LoginRefusal::SignedOut,
    );
    approved.code(&fixture.login()).unwrap();
    assert_refusal(approved.code(&fixture.login()), LoginRefusal::Expired);

    let late = type_pin();
    fixture.advance_clock(10 * MINUTE);
    assert_refusal(late.code(&fixture.login()), LoginRefusal::StaleRequest);
}

#[test]
fn an_approval_and_its_last_step_are_each_spent_by_their_use() {
    let (fixture, phone, _) = kim();
    let approved = fixture.approve_a_screen(&phone, "shop").unwrap();
    approved.code(&fixture.login()).unwrap();

    assert_refusal(approved.code(&fixture.login()), LoginRefusal::Expired);
    fixture.execute_sql("DELETE FROM answered");
    assert_refusal(approved.code(&fixture.login()), LoginRefusal::SignedOut);
}

#[test]
fn a_phone_code_needs_the_applications_switch_and_an_approval_that_still_stands() {
    let (mut fixture, phone, _) = kim();
    assert_refusal(fixture.screen("console"), LoginRefusal::NotFound);

    let (request, screen, code) = fixture.screen("shop").unwrap();
    fixture.settings.apps[0].phone = false;
    assert_refusal(
        fixture.login().screen_to_approve(&code),
        LoginRefusal::UnknownPhoneCode,
    );
    fixture.settings.apps[0].phone = true;

    let approved = fixture.type_pin(
        &phone,
        RIGHT_PIN,
        PinPurpose::Approve { code: code.clone() },
    );
    let digits = approved.unwrap().accepted.code.unwrap();
    fixture.login().end_all_sessions(phone.name.user()).unwrap();
    assert_refusal(
        fixture
            .login()
            .confirm_digits(&request, &screen, &code, &digits),
        LoginRefusal::UnknownPhoneCode,
    );
}

#[test]
fn a_hint_counts_only_if_it_is_one_id_token_of_this_issuer() {
    let (mut fixture, _, browser) = kim();
    let tokens = fixture.tokens(&browser, "shop", "openid");
    let hint = ("id_token_hint", text(&tokens["id_token"]));
    let read = |fixture: &LoginFixture, times| {
        IdTokenHint::from_form(&form(&vec![hint; times]), &fixture.settings)
    };
    assert!(matches!(read(&fixture, 1), IdTokenHint::Genuine(_)));
    assert!(matches!(read(&fixture, 2), IdTokenHint::Invalid));

    fixture.settings.issuer = "https://other.example".parse().unwrap();
    assert!(matches!(read(&fixture, 1), IdTokenHint::Invalid));
    fixture.settings.id_tokens = id_token_keys();
    assert!(matches!(read(&fixture, 1), IdTokenHint::Invalid));

    fixture.settings.issuer = fixture.settings.page.clone();
    assert!(matches!(read(&fixture, 1), IdTokenHint::RetiredKey(_)));
    assert_refusal(
        fixture.log_out(&new_browser(), &[hint, ("client_id", "wiki")]),
        LoginRefusal::NoSession,
    );
}

#[test]
fn a_logout_asks_first_if_its_hint_or_its_address_is_foreign() {
    let (fixture, phone, browser) = kim();
    let own = fixture.tokens(&browser, "shop", "openid");
    let foreign = fixture.tokens(&fixture.sign_in(&phone), "shop", "openid");
    assert_refusal(
        fixture.login().logout(&form(&[]), &new_browser(), false),
        LoginRefusal::NoSession,
    );

    let questions = [
        (
            &own,
            "https://other.example/",
            "https://login.example/#signed-out",
        ),
        (&foreign, REDIRECT_URI, REDIRECT_URI),
    ]
    .map(|(tokens, wanted, next)| {
        let fields = [
            ("id_token_hint", text(&tokens["id_token"])),
            ("post_logout_redirect_uri", wanted),
        ];
        let page = fixture.log_out(&browser, &fields).unwrap();
        let (_, question) = page.split_once("#logout=").unwrap();
        assert_eq!(
            fixture.login().post_logout_redirect(question).unwrap().0,
            next
        );
        fixture.login().claims_for(&own).unwrap();
        question.to_owned()
    });

    fixture.advance_clock(HOUR);
    assert!(
        fixture
            .login()
            .post_logout_redirect(&questions[0])
            .is_none()
    );
}

#[test]
fn a_replaced_cookie_ends_nothing_and_another_users_pin_ends_the_browsers_session() {
    let (fixture, phone, earlier) = kim();
    fixture.advance_clock(MINUTE);
    let replaced = fixture.sign_in(&phone);
    let mut browser = replaced.clone();
    fixture.sign_in_at(&mut browser, &phone).unwrap();
    let is_signed_in = |browser| fixture.login().account(browser).unwrap().is_some();

    fixture.login().sign_out(&replaced).unwrap();
    assert!(is_signed_in(&browser) && is_signed_in(&earlier));

    fixture
        .sign_in_at(&mut browser.clone(), &fixture.enrol_user("ann", &[]))
        .unwrap();
    assert!(!is_signed_in(&browser));
}
