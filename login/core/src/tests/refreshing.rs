//! A refresh that is repeated, and one that asks for less.

use serde_json::Value;

use super::fixture::{LoginFixture, assert_error_contains};
use super::flow_helpers::full_instance;
use crate::MINUTE;

fn chain(scope: &str) -> (LoginFixture, Value) {
    let fixture = full_instance();
    let browser = fixture.sign_in(&fixture.enrol_user("kim", &["staff"]));
    let tokens = fixture.tokens(&browser, "shop", scope);
    (fixture, tokens)
}

#[test]
fn for_a_minute_a_refresh_token_gives_the_same_successor_also_after_a_restart() {
    let (mut fixture, first) = chain("openid");
    let second = fixture.login().request_refresh("shop", &first, "").unwrap();
    fixture.advance_clock(MINUTE - 1);
    fixture.restart().unwrap();
    let again = fixture.login().request_refresh("shop", &first, "").unwrap();
    for token in ["refresh_token", "access_token"] {
        assert_eq!(again[token], second[token]);
    }
    assert_eq!(again["expires_in"], 3600 - 59);
    assert_error_contains(
        fixture.login().request_refresh("wiki", &first, ""),
        "invalid_grant",
    );
    fixture
        .login()
        .request_refresh("shop", &second, "")
        .unwrap();
    assert_eq!(fixture.count_events("token-reused"), 0);
}

#[test]
fn a_retry_does_not_prolong_the_minute_and_a_later_one_ends_the_chain() {
    let (fixture, first) = chain("openid");
    let second = fixture.login().request_refresh("shop", &first, "").unwrap();
    fixture.advance_clock(MINUTE - 1);
    fixture.login().request_refresh("shop", &first, "").unwrap();
    fixture.advance_clock(1);
    for tokens in [&first, &second] {
        assert_error_contains(
            fixture.login().request_refresh("shop", tokens, ""),
            "invalid_grant",
        );
    }
    assert_error_contains(fixture.login().claims_for(&second), "invalid_token");
    assert_eq!(fixture.count_events("token-reused"), 1);
}

#[test]
fn a_scope_narrows_one_refresh_and_widens_none() {
    let (fixture, first) = chain("openid profile groups");
    let login = fixture.login();
    let narrow = login
        .request_refresh("shop", &first, "groups email")
        .unwrap();
    assert_eq!(narrow["scope"], "openid groups");
    let claims = login.claims_for(&narrow).unwrap();
    assert_eq!(claims["groups"][0], "staff");
    assert!(claims["preferred_username"].is_null() && claims["email"].is_null());

    let whole = login.request_refresh("shop", &narrow, "").unwrap();
    assert_eq!(whole["scope"], first["scope"]);
    assert_eq!(
        login.claims_for(&whole).unwrap()["preferred_username"],
        "kim"
    );
}
