//! A logout of a browser's own session ends all of that device's browser sessions. Any other ends only the one it names.

use serde_json::Value;

use super::site::{Approved, new_browser, site, text};
use super::world::{BACK, World, id_token_keys, refused, says};
use crate::{Browser, HOUR, MINUTE, Refusal};

const NEXT: (&str, &str) = ("post_logout_redirect_uri", BACK);

fn hint(tokens: &Value) -> (&str, &str) {
    ("id_token_hint", text(&tokens["id_token"]))
}

fn works(world: &World, tokens: &Value) -> bool {
    world.login().claims_for(tokens).is_ok()
}

#[test]
fn the_id_token_of_each_flow_ends_its_own_session_only() {
    let world = site();
    let phone = world.person("kim", &[]);
    let once = |approved: Approved, app| {
        let login = world.login();
        login.buy(app, &approved.code(&login).unwrap()).unwrap()
    };
    let all = [
        once(world.approve_a_screen(&phone, "shop").unwrap(), "shop"),
        once(world.approve_a_screen(&phone, "shop").unwrap(), "shop"),
        once(world.sign(&phone, "wiki").unwrap(), "wiki"),
        world.tokens(&world.sign_in(&phone), "shop", "openid"),
        once(world.approve_a_screen(&phone, "wiki").unwrap(), "wiki"),
        world.tokens(&world.sign_in(&phone), "wiki", "openid"),
    ];
    for (ended, tokens) in all.iter().enumerate() {
        assert_eq!(
            world
                .log_out(&new_browser(), &[hint(tokens), NEXT])
                .unwrap(),
            BACK
        );
        for (at, other) in all.iter().enumerate() {
            assert_eq!(works(&world, other), at > ended, "{at} after {ended}");
        }
    }
}

#[test]
fn an_invalid_hint_ends_nothing_and_redirects_nowhere() {
    let world = site();
    let browser = world.sign_in(&world.person("kim", &[]));
    let tokens = world.tokens(&browser, "shop", "openid");
    let (signed, _) = text(&tokens["id_token"]).rsplit_once('.').unwrap();
    let forged = format!("{signed}.{}", "A".repeat(86));
    for (app, token) in [
        ("shop", "nonsense"),
        ("shop", &forged),
        ("wiki", hint(&tokens).1),
    ] {
        let fields = [("client_id", app), ("id_token_hint", token), NEXT];
        refused(
            world.log_out(&Browser::default(), &fields),
            Refusal::NoSession,
        );
        // A person who is signed in may still say yes, and then stays on the page.
        let asked = world.log_out(&browser, &fields).unwrap();
        let next = world
            .login()
            .after_logout(asked.split_once("#logout=").unwrap().1);
        assert!(next.unwrap().0.ends_with("#signed-out"));
        assert!(works(&world, &tokens));
    }
}

#[test]
fn the_hint_of_a_retired_key_counts_as_none() {
    let mut world = site();
    let browser = world.sign_in(&world.person("kim", &[]));
    let tokens = world.tokens(&browser, "shop", "openid");
    world.settings.id_tokens = id_token_keys();
    let fields = [("client_id", "shop"), hint(&tokens), NEXT];
    assert_eq!(world.log_out(&Browser::default(), &fields).unwrap(), BACK);
    let asked = world.log_out(&browser, &fields).unwrap();
    let next = world
        .login()
        .after_logout(asked.split_once("#logout=").unwrap().1);
    assert_eq!(next.unwrap().0, BACK);
    assert!(works(&world, &tokens));
}

#[test]
fn a_logout_without_a_hint_ends_the_chains_of_a_session_that_was_swept() {
    let world = site();
    let browser = world.sign_in(&world.person("kim", &[]));
    let tokens = world.tokens(&browser, "shop", "openid");
    world.wait(13 * HOUR);
    world.login().sweep().unwrap();
    assert_eq!(world.count("session"), 0);

    let said = world.log_out(&Browser::default(), &[]).unwrap();
    assert!(said.ends_with("#signed-out=nobody"), "{said}");
    assert!(world.log_out(&browser, &[]).unwrap().contains("#logout="));
    let tokens = world.login().renew("shop", &tokens, "").unwrap();
    world.login().sign_out(&browser).unwrap();
    says(world.login().renew("shop", &tokens, ""), "invalid_grant");
}

#[test]
fn a_browsers_own_logout_ends_its_sessions_from_before_it_was_closed() {
    let world = site();
    let phone = world.person("kim", &[]);
    let elsewhere = world.tokens(&world.sign_in(&world.add(&phone)), "shop", "openid");
    let code = world.approve_a_terminal(&phone, "shop", "").unwrap();
    let terminal = world.login().buy_at_terminal("shop", &code).unwrap();

    for (is_by_hint, is_gone) in [(false, false), (true, false), (false, true), (true, true)] {
        let closed = world.sign_in(&phone);
        let earlier = world.tokens(&closed, "wiki", "openid");
        let offline = world.tokens(&closed, "shop", "openid offline_access");
        world.wait(MINUTE);
        let browser = world.sign_in(&phone);
        let own = world.tokens(&browser, "shop", "openid");
        let log_out = || {
            if is_by_hint {
                assert_eq!(world.log_out(&browser, &[hint(&own), NEXT]).unwrap(), BACK);
            } else {
                world.login().sign_out(&browser).unwrap();
            }
        };
        if is_gone {
            // Like the sweep, a server's logout leaves nothing of this session but its cookie.
            world.log_out(&Browser::default(), &[hint(&own)]).unwrap();
        }
        assert!(works(&world, &earlier));

        log_out();
        assert!(!works(&world, &own));
        says(world.login().renew("wiki", &earlier, ""), "invalid_grant");
        refused(world.login().own_sessions(&closed), Refusal::SignedOut);

        // A copy of the old cookie ends no later session.
        let later = world.tokens(&world.sign_in(&phone), "shop", "openid");
        log_out();
        for tokens in [&later, &offline, &elsewhere, &terminal] {
            assert!(works(&world, tokens));
        }
    }
}
