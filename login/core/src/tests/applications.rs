//! Who may enter an application, how long they stay, and how it hears that they have left.

use serde_json::Value;

use super::fixture::{
    LoginFixture, PASSWORD, REDIRECT_URI, RIGHT_PIN, TestPhone, assert_error_contains,
    assert_refusal,
};
use super::flow_helpers::jwt_part;
use crate::applications::FormParams;
use crate::users::UserUpdate;
use crate::{BrowserCookies, DAY, DeviceEndReason, HOUR, LoginRefusal, MINUTE, Result, SecretText};

/// Alice is in the group `staff`, and the shop has refresh tokens and a back channel.
fn shop() -> (LoginFixture, TestPhone) {
    let mut fixture = LoginFixture::new();
    let app = &mut fixture.settings.apps[0];
    (app.refresh_tokens, app.groups) = (true, vec!["staff".to_owned()]);
    app.backchannel_logout = Some(REDIRECT_URI.to_owned());
    let phone = fixture.enrol(&fixture.invite("alice"));
    put_into(&fixture, "staff");
    (fixture, phone)
}

fn put_into(fixture: &LoginFixture, group: &str) {
    let groups = Some(vec![group.to_owned()]);
    fixture
        .login()
        .save_user(&UserUpdate {
            groups,
            ..UserUpdate::named("alice")
        })
        .unwrap();
}

fn form(text: &str) -> FormParams {
    FormParams::parse(text.as_bytes())
}

fn ask(fixture: &LoginFixture, browser: &BrowserCookies, query: &str) -> Result<String> {
    let browser = BrowserCookies {
        marks: vec![SecretText::random_long()],
        ..browser.clone()
    };
    let asked = form(&format!("client_id=shop&response_type=code&{query}"));
    Ok(fixture.login().authorize(&asked, &browser)?.url().0.clone())
}

fn tokens(fixture: &LoginFixture, browser: &BrowserCookies, scope: &str) -> Value {
    let back = ask(
        fixture,
        browser,
        &format!("redirect_uri={REDIRECT_URI}&nonce=n&scope=openid+{scope}"),
    )
    .unwrap();
    let code = form(&format!(
        "grant_type=authorization_code&redirect_uri={REDIRECT_URI}&{}",
        &back[REDIRECT_URI.len() + 1..]
    ));
    fixture
        .login()
        .handle_token_request(&fixture.settings.apps[0], &code)
        .unwrap()
}

fn refresh(fixture: &LoginFixture, tokens: &Value) -> Result<Value> {
    let asked = form(&format!(
        "grant_type=refresh_token&refresh_token={}",
        text(&tokens["refresh_token"])
    ));
    fixture
        .login()
        .handle_token_request(&fixture.settings.apps[0], &asked)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

/// The `sid` of each logout that is due, which the shop then takes.
fn logouts(fixture: &LoginFixture) -> Vec<Value> {
    let login = fixture.login();
    let app = &fixture.settings.apps[0];
    let next = || {
        let logout = login.next_logout(app).unwrap()?;
        login.record_logout_outcome(app, &logout, &Ok(())).unwrap();
        Some(jwt_part(&logout.token.0, 1)["sid"].take())
    };
    std::iter::from_fn(next).collect()
}

#[test]
fn only_its_groups_enter_by_a_code_or_a_password() {
    let (fixture, phone) = shop();
    let browser = fixture.sign_in(&phone);
    let code = fixture.code(&browser).unwrap();
    let password = fixture
        .type_pin(&phone, RIGHT_PIN, PASSWORD)
        .unwrap()
        .accepted
        .code
        .unwrap();
    put_into(&fixture, "interns");
    assert_error_contains(
        fixture
            .login()
            .handle_token_request(&fixture.settings.apps[0], &code),
        "invalid_grant",
    );
    assert!(
        fixture
            .authorize(&browser)
            .unwrap()
            .0
            .contains("error=access_denied")
    );
    assert!(
        ask(
            &fixture,
            &browser,
            &format!("redirect_uri={REDIRECT_URI}&scope=openid")
        )
        .unwrap()
        .contains("#request=")
    );
    assert_refusal(
        fixture.type_pin(&phone, RIGHT_PIN, PASSWORD),
        LoginRefusal::NotAllowed,
    );
    assert_refusal(
        fixture
            .login()
            .redeem_password(&fixture.settings.apps[0], "alice", &password),
        LoginRefusal::UnknownCode,
    );
    assert_eq!(fixture.count_events("not-allowed"), 3);
}

#[test]
fn a_refresh_token_works_once_and_its_second_use_ends_the_chain() {
    let (fixture, phone) = shop();
    let first = tokens(&fixture, &fixture.sign_in(&phone), "profile");
    fixture.advance_clock(2 * DAY);
    fixture.login().sweep().unwrap();
    assert_error_contains(
        fixture.userinfo(text(&first["access_token"])),
        "invalid_token",
    );
    let second = refresh(&fixture, &first).unwrap();
    let [old, new] = [&first, &second].map(|tokens| jwt_part(text(&tokens["id_token"]), 1));
    assert!(
        ["sub", "sid", "auth_time"]
            .iter()
            .all(|claim| old[claim] == new[claim])
            && new["nonce"].is_null()
    );
    assert_eq!(
        fixture.userinfo(text(&second["access_token"])).unwrap()["preferred_username"],
        "alice"
    );

    let mut other = fixture.settings.apps[0].clone();
    other.id = "other".to_owned();
    let stolen = form(&format!(
        "grant_type=refresh_token&refresh_token={0}&token={0}",
        text(&second["refresh_token"])
    ));
    assert_error_contains(
        fixture.login().handle_token_request(&other, &stolen),
        "invalid_grant",
    );
    fixture.login().revoke_token(&other, &stolen).unwrap();
    let third = refresh(&fixture, &second).unwrap();

    assert_error_contains(refresh(&fixture, &first), "invalid_grant");
    assert_error_contains(refresh(&fixture, &third), "invalid_grant");
    assert_error_contains(
        fixture.userinfo(text(&third["access_token"])),
        "invalid_token",
    );
    assert_eq!(fixture.count_events("token-reused"), 1);
}

#[test]
fn each_ending_ends_the_refresh_tokens_and_tells_the_application() {
    type End = fn(&LoginFixture, &TestPhone, &BrowserCookies);
    let endings: [(End, bool); 5] = [
        (
            |fixture, _, browser| fixture.login().sign_out(browser).unwrap(),
            true,
        ),
        (
            |fixture, phone, _| fixture.login().disable_user(phone.name.user()).unwrap(),
            false,
        ),
        (
            |fixture, phone, _| fixture.login().remove_user(phone.name.user()).unwrap(),
            false,
        ),
        (
            |fixture, phone, _| {
                fixture
                    .login()
                    .remove_or_revoke(phone.name.id(), DeviceEndReason::Lost)
                    .unwrap()
            },
            false,
        ),
        (
            |fixture, _, _| {
                ["interns", "staff"]
                    .into_iter()
                    .for_each(|group| put_into(fixture, group))
            },
            false,
        ),
    ];
    for (end, offline_stays) in endings {
        let (fixture, phone) = shop();
        let browser = fixture.sign_in(&phone);
        let [online, offline] =
            ["", "offline_access"].map(|scope| tokens(&fixture, &browser, scope));
        assert!(logouts(&fixture).is_empty());
        end(&fixture, &phone, &browser);
        assert_eq!(
            logouts(&fixture),
            [jwt_part(text(&online["id_token"]), 1)["sid"].take()]
        );
        assert_eq!(
            [&online, &offline].map(|tokens| refresh(&fixture, tokens).is_ok()),
            [false, offline_stays]
        );
    }
}

#[test]
fn a_chain_ends_by_revocation_and_with_its_time() {
    let (fixture, phone) = shop();
    let browser = fixture.sign_in(&phone);
    for kind in ["access_token", "refresh_token"] {
        let tokens = tokens(&fixture, &browser, "");
        for _ in 0..2 {
            fixture
                .login()
                .revoke_token(
                    &fixture.settings.apps[0],
                    &form(&format!("token={}", text(&tokens[kind]))),
                )
                .unwrap();
        }
        assert_error_contains(refresh(&fixture, &tokens), "invalid_grant");
    }
    let mut last = tokens(&fixture, &browser, "");
    for pause in [10 * DAY, 10 * DAY, 10 * DAY - 1] {
        fixture.advance_clock(pause);
        last = refresh(&fixture, &last).unwrap();
    }
    fixture.advance_clock(1);
    assert_error_contains(refresh(&fixture, &last), "invalid_grant");
}

#[test]
fn a_logout_reaches_sessions_that_have_run_out_here_and_waits_for_an_application_that_is_down() {
    let (mut fixture, phone) = shop();
    tokens(&fixture, &fixture.sign_in(&phone), "");
    fixture.advance_clock(DAY);
    fixture.login().sweep().unwrap();
    fixture.login().sign_out(&fixture.sign_in(&phone)).unwrap();
    fixture.restart().unwrap();

    let app = &fixture.settings.apps[0];
    let logout = fixture.login().next_logout(app).unwrap().unwrap();
    let claims = jwt_part(&logout.token.0, 1);
    assert_eq!(jwt_part(&logout.token.0, 0)["typ"], "logout+jwt");
    assert!(
        claims["nonce"].is_null()
            && claims["events"]["http://schemas.openid.net/event/backchannel-logout"].is_object()
    );
    let as_hint = format!(
        "redirect_uri={REDIRECT_URI}&scope=openid&id_token_hint={}",
        logout.token.0
    );
    assert!(
        ask(&fixture, &BrowserCookies::default(), &as_hint)
            .unwrap()
            .contains("invalid_request")
    );
    fixture
        .login()
        .record_logout_outcome(app, &logout, &Err("it answered 502".to_owned()))
        .unwrap();
    assert!(logouts(&fixture).is_empty() && fixture.login().statistics().unwrap().logouts == 1);
    // The session expires meanwhile, and the sweep leaves its logout alone.
    fixture.execute_sql("UPDATE visit SET expires = 0");
    for attempt in 2..34 {
        fixture.advance_clock(HOUR);
        let login = fixture.login();
        login.sweep().unwrap();
        login.next_logout(app).unwrap();
        assert_eq!(
            login.apps_with_failing_logouts().unwrap().is_empty(),
            attempt > 32
        );
    }
    assert_eq!(fixture.login().statistics().unwrap().undelivered.logouts, 1);
    assert_eq!(
        ["logout-failed", "logout-dropped"].map(|what| fixture.count_events(what)),
        [1, 1]
    );
}

#[test]
fn a_native_application_takes_any_port_and_gets_no_code_without_a_person() {
    let (mut fixture, phone) = shop();
    let app = &mut fixture.settings.apps[0];
    app.public = true;
    app.redirect = [
        "http://127.0.0.1/cb",
        "http://localhost:1/cb",
        "http://localhost/cb",
        "notes://in",
        "https://notes.example/cb",
    ]
    .map(str::to_owned)
    .into();
    let browser = fixture.sign_in(&phone);
    let ask = |address| {
        ask(
            &fixture,
            &browser,
            &format!(
                "scope=openid&code_challenge={}&code_challenge_method=S256&redirect_uri={address}",
                "A".repeat(43)
            ),
        )
    };
    assert!(ask("https://notes.example/cb").unwrap().contains("?code="));
    for address in [
        "http://localhost:1/cb",
        "http://127.0.0.1/cb",
        "http://127.0.0.1:49152/cb",
        "http://localhost:2/cb",
        "http://localhost/cb",
        "notes://in",
    ] {
        assert!(ask(address).unwrap().contains("#request="), "{address}");
    }
    for address in [
        "http://127.0.0.1:1/other",
        "http://127.0.0.1.evil.example/cb",
        "http://127.0.0.1:1@evil.example/cb",
        "http://[::1]/cb",
    ] {
        assert_refusal(ask(address), LoginRefusal::UnknownRedirect);
    }
}

#[test]
fn complaints_are_limited_and_no_kind_crowds_out_another() {
    let fixture = LoginFixture::new();
    for number in 0..40 {
        fixture
            .login()
            .record_wrong_host(&format!("{number}.example"))
            .unwrap();
        assert_refusal(
            ask(
                &fixture,
                &BrowserCookies::default(),
                "redirect_uri=https://a.example/%1b",
            ),
            LoginRefusal::UnknownRedirect,
        );
    }
    assert_eq!(
        ["wrong-host", "unknown-redirect"].map(|what| fixture.count_events(what)),
        [30, 1]
    );
    fixture.advance_clock(10 * MINUTE);
    assert_refusal(
        ask(
            &fixture,
            &BrowserCookies::default(),
            "redirect_uri=https://a.example/%1b",
        ),
        LoginRefusal::UnknownRedirect,
    );
    let last = fixture.login().events(None, 1).unwrap().remove(0);
    assert_eq!(
        [last.client, last.detail],
        ["shop", "redirect_uri: https://a.example/"].map(|text| Some(text.to_owned()))
    );
}

#[test]
fn a_logout_also_ends_the_tokens_of_an_earlier_session_that_has_gone_idle() {
    let (fixture, phone) = shop();
    let morning = fixture.sign_in(&phone);
    let [plain, offline] = ["", "offline_access"].map(|scope| tokens(&fixture, &morning, scope));
    fixture.advance_clock(2 * HOUR);
    fixture.login().sign_out(&fixture.sign_in(&phone)).unwrap();
    assert_error_contains(refresh(&fixture, &plain), "invalid_grant");
    refresh(&fixture, &offline).unwrap();
}

#[test]
fn narrowing_or_removing_an_application_ends_its_tokens_for_good() {
    for is_removed in [false, true] {
        let (mut fixture, phone) = shop();
        let held = tokens(&fixture, &fixture.sign_in(&phone), "");
        let before = fixture.settings.apps.clone();
        fixture.settings.apps[0].groups = vec!["payroll".to_owned()];
        fixture.settings.apps.retain(|_| !is_removed);
        fixture.login().apply_app_changes(&before).unwrap();
        fixture.settings.apps = before;
        assert_error_contains(refresh(&fixture, &held), "invalid_grant");
        assert_eq!(logouts(&fixture).len(), 1);
    }
}

#[test]
fn an_email_that_is_given_up_counts_until_it_is_acknowledged() {
    let (fixture, phone) = shop();
    let give_up = || {
        fixture.advance_clock(8 * DAY);
        fixture.login().sweep().unwrap();
        let next = fixture.login().next_email(crate::outbox::MailerScope::All);
        assert!(next.unwrap().is_none());
        fixture.login().statistics().unwrap().undelivered
    };
    let shown = give_up();
    assert_eq!(shown.emails, 1);

    // One that the operator has not seen stays.
    fixture.add_device(&phone);
    assert_eq!(give_up().emails, 2);
    fixture.login().acknowledge_undelivered(shown).unwrap();
    assert_eq!(give_up().emails, 1);
}
