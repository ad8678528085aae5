//! The device grant: what a terminal hears, and who can approve it.

use serde_json::json;

use super::api_tokens::{enable_apis, resource_of};
use super::fixture::{LoginFixture, RIGHT_PIN, TestPhone, assert_error_contains, assert_refusal};
use super::flow_helpers::{app, form, full_instance, jwt_part, new_browser, text};
use crate::api::{AdmissionCheckRequest, AdmissionPurpose, PinPurpose};
use crate::flows::device_grant::GRANT_TYPE;
use crate::settings::ClaimRule;
use crate::{BrowserCookies, DAY, LoginRefusal, MINUTE, SecretText};

const WRONG_PIN: u32 = 1;

#[test]
fn only_the_terminal_that_asked_gets_tokens_after_a_right_pin_and_only_once() {
    let fixture = full_instance();
    let phone = fixture.enrol_user("kim", &[]);
    let (own, code) = fixture.terminal("shop", "profile unknown").unwrap();
    let poll = |app, code: &str| fixture.login().exchange_device_code_as(app, code);
    let typed = SecretText(code.0.to_lowercase());
    let approve = |pin| {
        fixture.type_pin(
            &phone,
            pin,
            PinPurpose::Approve {
                code: typed.clone(),
            },
        )
    };

    let shown = fixture.login().screen_to_approve(&typed).unwrap();
    let terminal = shown.terminal.unwrap();
    assert!(terminal.stays && !shown.same_address);
    assert_eq!(terminal.code.hyphenated().0, code.0);
    assert_refusal(approve(WRONG_PIN), LoginRefusal::WrongPin { left: 2 });
    assert_error_contains(poll("shop", &own), "authorization_pending");

    let finished = approve(RIGHT_PIN).unwrap();
    assert!(finished.session.is_none() && finished.accepted.code.is_none());
    assert_refusal(approve(RIGHT_PIN), LoginRefusal::UnknownPhoneCode);
    let of_a_browser = fixture.silent_code(&fixture.sign_in(&phone), "shop", "openid");
    for (app, other) in [
        ("wiki", &own),
        ("shop", &code.0),
        ("shop", &of_a_browser.unwrap()),
    ] {
        assert_error_contains(poll(app, other), "the device code is unknown");
    }
    assert_error_contains(poll("shop", ""), "device_code is missing");

    let tokens = poll("shop", &own).unwrap();
    assert_eq!(tokens["scope"], "openid profile");
    let renewed = fixture
        .login()
        .request_refresh("shop", &tokens, "")
        .unwrap();
    for answer in [&tokens, &renewed] {
        let claims = jwt_part(text(&answer["id_token"]), 1);
        assert_eq!(claims["preferred_username"], "kim");
        assert_eq!(claims["amr"], json!(["pin", "swk", "mfa", "mca"]));
    }
    assert_error_contains(poll("shop", &own), "invalid_grant");
    assert_error_contains(fixture.login().claims_for(&renewed), "invalid_token");
    assert_eq!(fixture.count_events("approved"), 1);
}

#[test]
fn a_terminal_hears_that_its_code_was_declined_or_has_expired_and_that_is_no_event() {
    let fixture = full_instance();
    let phone = fixture.enrol_user("kim", &[]);
    let [declined, late, last] = [(); 3].map(|()| fixture.terminal("shop", "").unwrap());
    let poll = |code: &str| {
        let login = fixture.login();
        let complain = |error: &_| login.record_refused_call(None, &form(&[]), error).unwrap();
        login
            .exchange_device_code_as("shop", code)
            .inspect_err(complain)
    };
    let approve = |code| fixture.type_pin(&phone, RIGHT_PIN, PinPurpose::Approve { code });

    fixture.login().decline_screen(&declined.1).unwrap();
    assert_error_contains(poll(&declined.0), "access_denied");
    assert_refusal(approve(declined.1), LoginRefusal::UnknownPhoneCode);
    fixture.advance_clock(10 * MINUTE - 1);
    assert_error_contains(poll(&late.0), "authorization_pending");
    approve(last.1).unwrap();
    fixture.advance_clock(1);
    assert_error_contains(poll(&late.0), "expired_token");
    assert_refusal(approve(late.1), LoginRefusal::UnknownPhoneCode);
    poll(&last.0).unwrap();
    assert_eq!(fixture.count_events("call-refused"), 0);
}

#[test]
fn the_device_grant_is_apart_from_the_phones_flow_and_has_its_own_room() {
    let mut fixture = full_instance();
    let phone = fixture.enrol_user("kim", &[]);
    assert_error_contains(
        fixture.terminal("console", ""),
        "does not have device_grant",
    );

    fixture.change_app("shop", |shop| {
        (shop.phone, shop.refresh_tokens) = (false, false)
    });
    let [used, unused] = [(); 2].map(|()| fixture.approve_a_terminal(&phone, "shop", "").unwrap());
    let tokens = fixture
        .login()
        .exchange_device_code_as("shop", &used)
        .unwrap();
    assert!(tokens["refresh_token"].is_null());
    assert_error_contains(
        fixture.login().exchange_code_as("shop", &unused),
        "invalid_grant",
    );

    let (own, code) = fixture.terminal("shop", "").unwrap();
    fixture.change_app("shop", |shop| {
        (shop.phone, shop.device_grant) = (true, false)
    });
    assert_refusal(
        fixture.type_pin(&phone, RIGHT_PIN, PinPurpose::Approve { code }),
        LoginRefusal::UnknownPhoneCode,
    );
    assert_error_contains(
        fixture.login().exchange_device_code_as("shop", &own),
        "unauthorized_client",
    );

    let ask = || {
        fixture
            .login()
            .authorize_terminal(app("wiki", &fixture), &form(&[]))
    };
    (0..30).for_each(|_| drop(ask().unwrap()));
    assert_refusal(ask(), LoginRefusal::TooMany);
    fixture.terminal("wiki", "").unwrap();
}

#[test]
fn a_terminal_gets_a_token_for_an_api_that_its_application_may_call() {
    let mut fixture = full_instance();
    enable_apis(&mut fixture);
    let phone = fixture.enrol_user("kim", &[]);
    let shop = app("shop", &fixture);
    let ask = |resource: &str| {
        fixture
            .login()
            .authorize_terminal(shop, &form(&[("resource", resource)]))
    };
    assert_error_contains(ask("https://other.example/"), "invalid_target");

    let asked = ask(&resource_of("wiki")).unwrap();
    let code = SecretText(text(&asked["user_code"]).to_owned());
    fixture
        .type_pin(&phone, RIGHT_PIN, PinPurpose::Approve { code })
        .unwrap();
    let tokens = fixture
        .login()
        .exchange_device_code_as("shop", text(&asked["device_code"]));
    let claims = jwt_part(text(&tokens.unwrap()["access_token"]), 1);
    assert_eq!(claims["aud"], resource_of("wiki"));
}

#[test]
fn an_api_can_tell_a_terminals_token_and_taking_the_grant_away_ends_it_for_good() {
    let mut fixture = full_instance();
    let phone = fixture.enrol_user("kim", &[]);
    let (own, code) = fixture.terminal("shop", "").unwrap();
    fixture
        .type_pin(&phone, RIGHT_PIN, PinPurpose::Approve { code })
        .unwrap();
    let tokens = fixture
        .login()
        .exchange_device_code_as("shop", &own)
        .unwrap();
    let of_a_browser = fixture.tokens(&fixture.sign_in(&phone), "shop", "openid");
    fixture.change_app("shop", |app| app.introspect = true);
    let asked = form(&[("token", text(&tokens["access_token"]))]);
    let described = fixture
        .login()
        .introspect(app("shop", &fixture), &asked)
        .unwrap();
    assert_eq!(described["amr"][3], "mca");

    for is_on in [false, true] {
        fixture.change_app("shop", |app| app.device_grant = is_on);
    }
    assert_error_contains(fixture.login().claims_for(&tokens), "invalid_token");
    assert_error_contains(
        fixture.login().request_refresh("shop", &tokens, ""),
        "invalid_grant",
    );
    fixture.login().claims_for(&of_a_browser).unwrap();
}

#[test]
fn a_terminal_gets_what_the_page_has_shown_and_nothing_that_its_application_gains_later() {
    let mut fixture = full_instance();
    enable_apis(&mut fixture);
    let wiki = resource_of("wiki");
    let stock = resource_of("stock");
    fixture.change_app("wiki", |app| app.name = Some("The wiki".to_owned()));
    fixture.change_app("console", |app| app.resource = Some(stock.clone()));
    fixture.change_app("wiki", |app| app.refresh_tokens = false);
    let phone = fixture.enrol_user("kim", &[]);
    let [(staying, first), (brief, second)] =
        ["shop", "wiki"].map(|app| fixture.terminal(app, "email offline_access").unwrap());
    fixture.change_app("shop", |app| app.may_call.push(stock.clone()));
    fixture.change_app("wiki", |app| app.refresh_tokens = true);

    let shown = |code| json!(fixture.login().screen_to_approve(code).unwrap().terminal);
    assert_eq!(
        shown(&first),
        json!({
            "code": first.normalised(),
            "stays": true,
            "days": 30,
            "scopes": ["email"],
            "apis": [{ "name": "The wiki", "resource": wiki }],
        })
    );
    assert_eq!(shown(&second)["stays"], false);
    // A terminal that names one API gets no other.
    let named = form(&[("resource", &stock)]);
    let named = fixture
        .login()
        .authorize_terminal(app("shop", &fixture), &named);
    let named = SecretText(text(&named.unwrap()["user_code"]).to_owned());
    assert_eq!(
        shown(&named)["apis"],
        json!([{ "name": "console", "resource": stock }])
    );

    for code in [first, second] {
        fixture
            .type_pin(&phone, RIGHT_PIN, PinPurpose::Approve { code })
            .unwrap();
    }
    let login = fixture.login();
    assert!(login.exchange_device_code_as("wiki", &brief).unwrap()["refresh_token"].is_null());
    let tokens = login.exchange_device_code_as("shop", &staying).unwrap();
    let tokens = login.request_refresh_for("shop", &tokens, &wiki).unwrap();
    assert_error_contains(
        login.request_refresh_for("shop", &tokens, &stock),
        "was granted this resource after the user signed in",
    );
}

#[test]
fn the_page_shows_what_the_application_may_get_back_and_the_days_that_it_shows_hold() {
    let mut fixture = full_instance();
    enable_apis(&mut fixture);
    let phone = fixture.enrol_user("kim", &[]);
    let (own, code) = fixture.terminal("shop", "offline_access").unwrap();
    for has_rules in [true, false] {
        let [name, group, value] = ["role", "staff", "Boss"].map(str::to_owned);
        let rules = Vec::from_iter(has_rules.then_some(ClaimRule { name, group, value }));
        fixture.change_app("wiki", |api| api.claims.clone_from(&rules));
        let screen = fixture.login().screen_to_approve(&code).unwrap();
        assert_eq!(screen.terminal.unwrap().roles, has_rules);
    }
    fixture.change_app("shop", |app| {
        (app.may_call, app.refresh_tokens) = (Vec::new(), false);
        let [name, group, value] = ["role", "staff", "Admin"].map(str::to_owned);
        app.claims.push(ClaimRule { name, group, value });
    });
    let shown = fixture
        .login()
        .screen_to_approve(&code)
        .unwrap()
        .terminal
        .unwrap();
    assert_eq!(
        (&shown.apis[0].resource, shown.days, shown.roles),
        (&resource_of("wiki"), Some(30), true)
    );

    fixture.change_app("shop", |app| app.refresh_tokens = true);
    (
        fixture.settings.refresh_lifetime,
        fixture.settings.refresh_idle,
    ) = (90 * DAY, 90 * DAY);
    fixture
        .type_pin(&phone, RIGHT_PIN, PinPurpose::Approve { code })
        .unwrap();
    let tokens = fixture
        .login()
        .exchange_device_code_as("shop", &own)
        .unwrap();
    fixture.advance_clock(30 * DAY - 1);
    let tokens = fixture
        .login()
        .request_refresh("shop", &tokens, "")
        .unwrap();
    fixture.advance_clock(1);
    assert_error_contains(
        fixture.login().request_refresh("shop", &tokens, ""),
        "invalid_grant",
    );
}

/// A site whose API `wiki` is only for the group `staff`, with one user outside it and one in it.
fn fixture_with_closed_api() -> (LoginFixture, [TestPhone; 2]) {
    let mut fixture = full_instance();
    enable_apis(&mut fixture);
    fixture.change_app("wiki", |app| app.groups = vec!["staff".to_owned()]);
    let people = [
        fixture.enrol_user("kim", &[]),
        fixture.enrol_user("lee", &["staff"]),
    ];
    (fixture, people)
}

#[test]
fn somebody_whom_the_api_of_a_screen_would_refuse_is_refused_before_the_pin() {
    let (fixture, [outsider, member]) = fixture_with_closed_api();
    let shop = app("shop", &fixture);
    let wiki = resource_of("wiki");
    let poll = |own: &str, resource: &str| {
        let fields = [
            ("grant_type", GRANT_TYPE),
            ("device_code", own),
            ("resource", resource),
        ];
        fixture.login().handle_token_request(shop, &form(&fields))
    };
    let named = fixture
        .login()
        .authorize_terminal(shop, &form(&[("resource", &wiki)]));
    let named = SecretText(text(&named.unwrap()["user_code"]).to_owned());
    let (own, polled) = fixture.terminal("shop", "").unwrap();
    assert_error_contains(poll(&own, &wiki), "authorization_pending");
    let browser = new_browser();
    let request = fixture
        .request(&browser, "shop", &[("resource", &wiki)])
        .unwrap();
    let (of_a_screen, _) = fixture
        .login()
        .request_phone_approval(&request, &browser, "")
        .unwrap();

    for code in [named, polled, of_a_screen] {
        let shown = fixture.login().screen_to_approve(&code).unwrap();
        assert_eq!(shown.needs.unwrap(), "wiki");
        let admission = AdmissionCheckRequest {
            device: outsider.name.clone(),
            wanted: AdmissionPurpose::Approve { code: code.clone() },
        };
        assert_refusal(
            fixture
                .login()
                .precheck_admission(&admission, &BrowserCookies::default()),
            LoginRefusal::NotAllowed,
        );
        let purpose = PinPurpose::Approve { code };
        assert_refusal(
            fixture.answer(&outsider, RIGHT_PIN, purpose.clone()),
            LoginRefusal::NotAllowed,
        );
        fixture.type_pin(&member, RIGHT_PIN, purpose).unwrap();
    }
    assert_eq!(
        jwt_part(text(&poll(&own, &wiki).unwrap()["access_token"]), 1)["aud"],
        wiki
    );

    // Nobody can approve a terminal that has been refused.
    let (own, code) = fixture.terminal("shop", "").unwrap();
    assert_error_contains(poll(&own, "https://other.example"), "invalid_target");
    assert_refusal(
        fixture.login().screen_to_approve(&code),
        LoginRefusal::UnknownPhoneCode,
    );
}

#[test]
fn an_approval_fails_if_the_person_or_the_application_loses_the_api_meanwhile() {
    let (mut fixture, [_, member]) = fixture_with_closed_api();
    let asked = form(&[("resource", &resource_of("wiki"))]);
    let asked = fixture
        .login()
        .authorize_terminal(app("shop", &fixture), &asked);
    let code = SecretText(text(&asked.unwrap()["user_code"]).to_owned());
    let answer = fixture.answer(
        &member,
        RIGHT_PIN,
        PinPurpose::Approve { code: code.clone() },
    );
    let counted = fixture
        .login()
        .count_answer(&answer.unwrap(), &fixture.browser)
        .unwrap();
    fixture.set_groups(member.name.user(), &[]);
    assert_refusal(fixture.conclude(counted), LoginRefusal::NotAllowed);
    assert_eq!(fixture.count_events("approved"), 0);

    fixture.change_app("wiki", |app| app.resource = None);
    assert_refusal(
        fixture.login().screen_to_approve(&code),
        LoginRefusal::UnknownPhoneCode,
    );
}
