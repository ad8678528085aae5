//! A logout of a browser's own session ends all of that device's browser sessions. Any other ends only the one it names.

use serde_json::Value;

use super::fixture::{
    LoginFixture, REDIRECT_URI, assert_error_contains, assert_refusal, id_token_keys,
};
use super::flow_helpers::{UnfetchedCode, full_instance, new_browser, text};
use crate::{BrowserCookies, HOUR, LoginRefusal, MINUTE};

const NEXT: (&str, &str) = ("post_logout_redirect_uri", REDIRECT_URI);

fn hint(tokens: &Value) -> (&str, &str) {
    ("id_token_hint", text(&tokens["id_token"]))
}

fn works(fixture: &LoginFixture, tokens: &Value) -> bool {
    fixture.login().claims_for(tokens).is_ok()
}

#[test]
fn the_id_token_of_each_flow_ends_its_own_session_only() {
    let fixture = full_instance();
    let phone = fixture.enrol_user("kim", &[]);
    let once = |approved: UnfetchedCode, app| {
        let login = fixture.login();
        login
            .exchange_code_as(app, &approved.code(&login).unwrap())
            .unwrap()
    };
    let all = [
        once(fixture.approve_a_screen(&phone, "shop").unwrap(), "shop"),
        once(fixture.approve_a_screen(&phone, "shop").unwrap(), "shop"),
        once(fixture.sign(&phone, "wiki").unwrap(), "wiki"),
        fixture.tokens(&fixture.sign_in(&phone), "shop", "openid"),
        once(fixture.approve_a_screen(&phone, "wiki").unwrap(), "wiki"),
        fixture.tokens(&fixture.sign_in(&phone), "wiki", "openid"),
    ];
    for (ended, tokens) in all.iter().enumerate() {
        assert_eq!(
            fixture
                .log_out(&new_browser(), &[hint(tokens), NEXT])
                .unwrap(),
            REDIRECT_URI
        );
        for (at, other) in all.iter().enumerate() {
            assert_eq!(works(&fixture, other), at > ended, "{at} after {ended}");
        }
    }
}

#[test]
fn an_invalid_hint_ends_nothing_and_redirects_nowhere() {
    let fixture = full_instance();
    let browser = fixture.sign_in(&fixture.enrol_user("kim", &[]));
    let tokens = fixture.tokens(&browser, "shop", "openid");
    let (signed, _) = text(&tokens["id_token"]).rsplit_once('.').unwrap();
    let forged = format!("{signed}.{}", "A".repeat(86));
    for (app, token) in [
        ("shop", "nonsense"),
        ("shop", &forged),
        ("wiki", hint(&tokens).1),
    ] {
        let fields = [("client_id", app), ("id_token_hint", token), NEXT];
        assert_refusal(
            fixture.log_out(&BrowserCookies::default(), &fields),
            LoginRefusal::NoSession,
        );
        // A person who is signed in may still say yes, and then stays on the page.
        let asked = fixture.log_out(&browser, &fields).unwrap();
        let next = fixture
            .login()
            .post_logout_redirect(asked.split_once("#logout=").unwrap().1);
        assert!(next.unwrap().0.ends_with("#signed-out"));
        assert!(works(&fixture, &tokens));
    }
}

#[test]
fn the_hint_of_a_retired_key_counts_as_none() {
    let mut fixture = full_instance();
    let browser = fixture.sign_in(&fixture.enrol_user("kim", &[]));
    let tokens = fixture.tokens(&browser, "shop", "openid");
    fixture.settings.id_tokens = id_token_keys();
    let fields = [("client_id", "shop"), hint(&tokens), NEXT];
    assert_eq!(
        fixture
            .log_out(&BrowserCookies::default(), &fields)
            .unwrap(),
        REDIRECT_URI
    );
    let asked = fixture.log_out(&browser, &fields).unwrap();
    let next = fixture
        .login()
        .post_logout_redirect(asked.split_once("#logout=").unwrap().1);
    assert_eq!(next.unwrap().0, REDIRECT_URI);
    assert!(works(&fixture, &tokens));
}

#[test]
fn a_logout_without_a_hint_ends_the_chains_of_a_session_that_was_swept() {
    let fixture = full_instance();
    let browser = fixture.sign_in(&fixture.enrol_user("kim", &[]));
    let tokens = fixture.tokens(&browser, "shop", "openid");
    fixture.advance_clock(13 * HOUR);
    fixture.login().sweep().unwrap();
    assert_eq!(fixture.count_rows("session"), 0);

    let message = fixture.log_out(&BrowserCookies::default(), &[]).unwrap();
    assert!(message.ends_with("#signed-out=nobody"), "{message}");
    assert!(fixture.log_out(&browser, &[]).unwrap().contains("#logout="));
    let tokens = fixture
        .login()
        .request_refresh("shop", &tokens, "")
        .unwrap();
    fixture.login().sign_out(&browser).unwrap();
    assert_error_contains(
        fixture.login().request_refresh("shop", &tokens, ""),
        "invalid_grant",
    );
}

#[test]
fn a_browsers_own_logout_ends_its_sessions_from_before_it_was_closed() {
    let fixture = full_instance();
    let phone = fixture.enrol_user("kim", &[]);
    let elsewhere = fixture.tokens(
        &fixture.sign_in(&fixture.add_device(&phone)),
        "shop",
        "openid",
    );
    let code = fixture.approve_a_terminal(&phone, "shop", "").unwrap();
    let terminal = fixture
        .login()
        .exchange_device_code_as("shop", &code)
        .unwrap();

    for (is_by_hint, is_gone) in [(false, false), (true, false), (false, true), (true, true)] {
        let closed = fixture.sign_in(&phone);
        let earlier = fixture.tokens(&closed, "wiki", "openid");
        let offline = fixture.tokens(&closed, "shop", "openid offline_access");
        fixture.advance_clock(MINUTE);
        let browser = fixture.sign_in(&phone);
        let own = fixture.tokens(&browser, "shop", "openid");
        let log_out = || {
            if is_by_hint {
                assert_eq!(
                    fixture.log_out(&browser, &[hint(&own), NEXT]).unwrap(),
                    REDIRECT_URI
                );
            } else {
                fixture.login().sign_out(&browser).unwrap();
            }
        };
        if is_gone {
            // Like the sweep, a server's logout leaves nothing of this session but its cookie.
            fixture
                .log_out(&BrowserCookies::default(), &[hint(&own)])
                .unwrap();
        }
        assert!(works(&fixture, &earlier));

        log_out();
        assert!(!works(&fixture, &own));
        assert_error_contains(
            fixture.login().request_refresh("wiki", &earlier, ""),
            "invalid_grant",
        );
        assert_refusal(
            fixture.login().own_sessions(&closed),
            LoginRefusal::SignedOut,
        );

        // A copy of the old cookie ends no later session.
        let later = fixture.tokens(&fixture.sign_in(&phone), "shop", "openid");
        log_out();
        for tokens in [&later, &offline, &elsewhere, &terminal] {
            assert!(works(&fixture, tokens));
        }
    }
}
