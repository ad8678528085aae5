//! A refresh that is repeated, and one that asks for less.

use serde_json::Value;

use super::site::site;
use super::world::{World, says};
use crate::MINUTE;

fn chain(scope: &str) -> (World, Value) {
    let world = site();
    let browser = world.sign_in(&world.person("kim", &["staff"]));
    let tokens = world.tokens(&browser, "shop", scope);
    (world, tokens)
}

#[test]
fn for_a_minute_a_refresh_token_gives_the_same_successor_also_after_a_restart() {
    let (mut world, first) = chain("openid");
    let second = world.login().renew("shop", &first, "").unwrap();
    world.wait(MINUTE - 1);
    world.restart().unwrap();
    let again = world.login().renew("shop", &first, "").unwrap();
    for token in ["refresh_token", "access_token"] {
        assert_eq!(again[token], second[token]);
    }
    assert_eq!(again["expires_in"], 3600 - 59);
    says(world.login().renew("wiki", &first, ""), "invalid_grant");
    world.login().renew("shop", &second, "").unwrap();
    assert_eq!(world.events("token-reused"), 0);
}

#[test]
fn a_retry_does_not_prolong_the_minute_and_a_later_one_ends_the_chain() {
    let (world, first) = chain("openid");
    let second = world.login().renew("shop", &first, "").unwrap();
    world.wait(MINUTE - 1);
    world.login().renew("shop", &first, "").unwrap();
    world.wait(1);
    for tokens in [&first, &second] {
        says(world.login().renew("shop", tokens, ""), "invalid_grant");
    }
    says(world.login().claims_for(&second), "invalid_token");
    assert_eq!(world.events("token-reused"), 1);
}

#[test]
fn a_scope_narrows_one_refresh_and_widens_none() {
    let (world, first) = chain("openid profile groups");
    let login = world.login();
    let narrow = login.renew("shop", &first, "groups email").unwrap();
    assert_eq!(narrow["scope"], "openid groups");
    let claims = login.claims_for(&narrow).unwrap();
    assert_eq!(claims["groups"][0], "staff");
    assert!(claims["preferred_username"].is_null() && claims["email"].is_null());

    let whole = login.renew("shop", &narrow, "").unwrap();
    assert_eq!(whole["scope"], first["scope"]);
    assert_eq!(
        login.claims_for(&whole).unwrap()["preferred_username"],
        "kim"
    );
}
