//! The device grant: what a terminal hears, and who can approve it.

use serde_json::json;

use super::apis::{make_apis, resource_of};
use super::site::{app, form, new_browser, part, site, text};
use super::world::{Phone, RIGHT, World, refused, says};
use crate::api::{Admission, Purpose, Wanted};
use crate::flows::terminal::GRANT_TYPE;
use crate::settings::ClaimRule;
use crate::{Browser, DAY, MINUTE, Refusal, Secret};

const WRONG: u32 = 1;

#[test]
fn only_the_terminal_that_asked_gets_tokens_after_a_right_pin_and_only_once() {
    let world = site();
    let phone = world.person("kim", &[]);
    let (own, code) = world.terminal("shop", "profile unknown").unwrap();
    let poll = |app, code: &str| world.login().buy_at_terminal(app, code);
    let typed = Secret(code.0.to_lowercase());
    let approve = |pin| {
        world.type_pin(
            &phone,
            pin,
            Purpose::Approve {
                code: typed.clone(),
            },
        )
    };

    let shown = world.login().screen_to_approve(&typed).unwrap();
    let terminal = shown.terminal.unwrap();
    assert!(terminal.stays && !shown.same_address);
    assert_eq!(terminal.code.in_halves().0, code.0);
    refused(approve(WRONG), Refusal::WrongPin { left: 2 });
    says(poll("shop", &own), "authorization_pending");

    let finished = approve(RIGHT).unwrap();
    assert!(finished.session.is_none() && finished.accepted.code.is_none());
    refused(approve(RIGHT), Refusal::UnknownPhoneCode);
    let of_a_browser = world.silent_code(&world.sign_in(&phone), "shop", "openid");
    for (app, other) in [
        ("wiki", &own),
        ("shop", &code.0),
        ("shop", &of_a_browser.unwrap()),
    ] {
        says(poll(app, other), "the device code is unknown");
    }
    says(poll("shop", ""), "device_code is missing");

    let tokens = poll("shop", &own).unwrap();
    assert_eq!(tokens["scope"], "openid profile");
    let renewed = world.login().renew("shop", &tokens, "").unwrap();
    for answer in [&tokens, &renewed] {
        let claims = part(text(&answer["id_token"]), 1);
        assert_eq!(claims["preferred_username"], "kim");
        assert_eq!(claims["amr"], json!(["pin", "swk", "mfa", "mca"]));
    }
    says(poll("shop", &own), "invalid_grant");
    says(world.login().claims_for(&renewed), "invalid_token");
    assert_eq!(world.events("approved"), 1);
}

#[test]
fn a_terminal_hears_that_its_code_was_declined_or_has_expired_and_that_is_no_event() {
    let world = site();
    let phone = world.person("kim", &[]);
    let [declined, late, last] = [(); 3].map(|()| world.terminal("shop", "").unwrap());
    let poll = |code: &str| {
        let login = world.login();
        let complain = |error: &_| login.complain_of_call(None, &form(&[]), error).unwrap();
        login.buy_at_terminal("shop", code).inspect_err(complain)
    };
    let approve = |code| world.type_pin(&phone, RIGHT, Purpose::Approve { code });

    world.login().decline(&declined.1).unwrap();
    says(poll(&declined.0), "access_denied");
    refused(approve(declined.1), Refusal::UnknownPhoneCode);
    world.wait(10 * MINUTE - 1);
    says(poll(&late.0), "authorization_pending");
    approve(last.1).unwrap();
    world.wait(1);
    says(poll(&late.0), "expired_token");
    refused(approve(late.1), Refusal::UnknownPhoneCode);
    poll(&last.0).unwrap();
    assert_eq!(world.events("call-refused"), 0);
}

#[test]
fn the_device_grant_is_apart_from_the_phones_flow_and_has_its_own_room() {
    let mut world = site();
    let phone = world.person("kim", &[]);
    says(world.terminal("console", ""), "does not have device_grant");

    world.change_app("shop", |shop| {
        (shop.phone, shop.refresh_tokens) = (false, false)
    });
    let [used, unused] = [(); 2].map(|()| world.approve_a_terminal(&phone, "shop", "").unwrap());
    let tokens = world.login().buy_at_terminal("shop", &used).unwrap();
    assert!(tokens["refresh_token"].is_null());
    says(world.login().buy("shop", &unused), "invalid_grant");

    let (own, code) = world.terminal("shop", "").unwrap();
    world.change_app("shop", |shop| {
        (shop.phone, shop.device_grant) = (true, false)
    });
    refused(
        world.type_pin(&phone, RIGHT, Purpose::Approve { code }),
        Refusal::UnknownPhoneCode,
    );
    says(
        world.login().buy_at_terminal("shop", &own),
        "unauthorized_client",
    );

    let ask = || {
        world
            .login()
            .authorize_terminal(app("wiki", &world), &form(&[]))
    };
    (0..30).for_each(|_| drop(ask().unwrap()));
    refused(ask(), Refusal::TooMany);
    world.terminal("wiki", "").unwrap();
}

#[test]
fn a_terminal_gets_a_token_for_an_api_that_its_application_may_call() {
    let mut world = site();
    make_apis(&mut world);
    let phone = world.person("kim", &[]);
    let shop = app("shop", &world);
    let ask = |resource: &str| {
        world
            .login()
            .authorize_terminal(shop, &form(&[("resource", resource)]))
    };
    says(ask("https://other.example/"), "invalid_target");

    let asked = ask(&resource_of("wiki")).unwrap();
    let code = Secret(text(&asked["user_code"]).to_owned());
    world
        .type_pin(&phone, RIGHT, Purpose::Approve { code })
        .unwrap();
    let tokens = world
        .login()
        .buy_at_terminal("shop", text(&asked["device_code"]));
    let claims = part(text(&tokens.unwrap()["access_token"]), 1);
    assert_eq!(claims["aud"], resource_of("wiki"));
}

#[test]
fn an_api_can_tell_a_terminals_token_and_taking_the_grant_away_ends_it_for_good() {
    let mut world = site();
    let phone = world.person("kim", &[]);
    let (own, code) = world.terminal("shop", "").unwrap();
    world
        .type_pin(&phone, RIGHT, Purpose::Approve { code })
        .unwrap();
    let tokens = world.login().buy_at_terminal("shop", &own).unwrap();
    let of_a_browser = world.tokens(&world.sign_in(&phone), "shop", "openid");
    world.change_app("shop", |app| app.introspect = true);
    let asked = form(&[("token", text(&tokens["access_token"]))]);
    let described = world
        .login()
        .introspect(app("shop", &world), &asked)
        .unwrap();
    assert_eq!(described["amr"][3], "mca");

    for is_on in [false, true] {
        world.change_app("shop", |app| app.device_grant = is_on);
    }
    says(world.login().claims_for(&tokens), "invalid_token");
    says(world.login().renew("shop", &tokens, ""), "invalid_grant");
    world.login().claims_for(&of_a_browser).unwrap();
}

#[test]
fn a_terminal_gets_what_the_page_has_shown_and_nothing_that_its_application_gains_later() {
    let mut world = site();
    make_apis(&mut world);
    let wiki = resource_of("wiki");
    let stock = resource_of("stock");
    world.change_app("wiki", |app| app.name = Some("The wiki".to_owned()));
    world.change_app("console", |app| app.resource = Some(stock.clone()));
    world.change_app("wiki", |app| app.refresh_tokens = false);
    let phone = world.person("kim", &[]);
    let [(staying, first), (brief, second)] =
        ["shop", "wiki"].map(|app| world.terminal(app, "email offline_access").unwrap());
    world.change_app("shop", |app| app.may_call.push(stock.clone()));
    world.change_app("wiki", |app| app.refresh_tokens = true);

    let shown = |code| json!(world.login().screen_to_approve(code).unwrap().terminal);
    assert_eq!(
        shown(&first),
        json!({
            "code": first.as_meant(),
            "stays": true,
            "days": 30,
            "scopes": ["email"],
            "apis": [{ "name": "The wiki", "resource": wiki }],
        })
    );
    assert_eq!(shown(&second)["stays"], false);
    // A terminal that names one API gets no other.
    let named = form(&[("resource", &stock)]);
    let named = world
        .login()
        .authorize_terminal(app("shop", &world), &named);
    let named = Secret(text(&named.unwrap()["user_code"]).to_owned());
    assert_eq!(
        shown(&named)["apis"],
        json!([{ "name": "console", "resource": stock }])
    );

    for code in [first, second] {
        world
            .type_pin(&phone, RIGHT, Purpose::Approve { code })
            .unwrap();
    }
    let login = world.login();
    assert!(login.buy_at_terminal("wiki", &brief).unwrap()["refresh_token"].is_null());
    let tokens = login.buy_at_terminal("shop", &staying).unwrap();
    let tokens = login.renew_for("shop", &tokens, &wiki).unwrap();
    says(
        login.renew_for("shop", &tokens, &stock),
        "got this resource only after the login",
    );
}

#[test]
fn the_page_shows_what_the_application_may_get_back_and_the_days_that_it_shows_hold() {
    let mut world = site();
    make_apis(&mut world);
    let phone = world.person("kim", &[]);
    let (own, code) = world.terminal("shop", "offline_access").unwrap();
    for has_rules in [true, false] {
        let [name, group, value] = ["role", "staff", "Boss"].map(str::to_owned);
        let rules = Vec::from_iter(has_rules.then_some(ClaimRule { name, group, value }));
        world.change_app("wiki", |api| api.claims.clone_from(&rules));
        let screen = world.login().screen_to_approve(&code).unwrap();
        assert_eq!(screen.terminal.unwrap().roles, has_rules);
    }
    world.change_app("shop", |app| {
        (app.may_call, app.refresh_tokens) = (Vec::new(), false);
        let [name, group, value] = ["role", "staff", "Admin"].map(str::to_owned);
        app.claims.push(ClaimRule { name, group, value });
    });
    let shown = world
        .login()
        .screen_to_approve(&code)
        .unwrap()
        .terminal
        .unwrap();
    assert_eq!(
        (&shown.apis[0].resource, shown.days, shown.roles),
        (&resource_of("wiki"), Some(30), true)
    );

    world.change_app("shop", |app| app.refresh_tokens = true);
    (world.settings.refresh_life, world.settings.refresh_idle) = (90 * DAY, 90 * DAY);
    world
        .type_pin(&phone, RIGHT, Purpose::Approve { code })
        .unwrap();
    let tokens = world.login().buy_at_terminal("shop", &own).unwrap();
    world.wait(30 * DAY - 1);
    let tokens = world.login().renew("shop", &tokens, "").unwrap();
    world.wait(1);
    says(world.login().renew("shop", &tokens, ""), "invalid_grant");
}

/// A site whose API `wiki` is only for the group `staff`, with one user outside it and one in it.
fn site_with_a_closed_api() -> (World, [Phone; 2]) {
    let mut world = site();
    make_apis(&mut world);
    world.change_app("wiki", |app| app.groups = vec!["staff".to_owned()]);
    let people = [world.person("kim", &[]), world.person("lee", &["staff"])];
    (world, people)
}

#[test]
fn somebody_whom_the_api_of_a_screen_would_refuse_is_refused_before_the_pin() {
    let (world, [outsider, member]) = site_with_a_closed_api();
    let shop = app("shop", &world);
    let wiki = resource_of("wiki");
    let poll = |own: &str, resource: &str| {
        let fields = [
            ("grant_type", GRANT_TYPE),
            ("device_code", own),
            ("resource", resource),
        ];
        world.login().token(shop, &form(&fields))
    };
    let named = world
        .login()
        .authorize_terminal(shop, &form(&[("resource", &wiki)]));
    let named = Secret(text(&named.unwrap()["user_code"]).to_owned());
    let (own, polled) = world.terminal("shop", "").unwrap();
    says(poll(&own, &wiki), "authorization_pending");
    let browser = new_browser();
    let request = world
        .request(&browser, "shop", &[("resource", &wiki)])
        .unwrap();
    let (of_a_screen, _) = world.login().ask_phone(&request, &browser, "").unwrap();

    for code in [named, polled, of_a_screen] {
        let shown = world.login().screen_to_approve(&code).unwrap();
        assert_eq!(shown.needs.unwrap(), "wiki");
        let admission = Admission {
            device: outsider.name.clone(),
            wanted: Wanted::Approve { code: code.clone() },
        };
        refused(
            world.login().admission(&admission, &Browser::default()),
            Refusal::NotAllowed,
        );
        let purpose = Purpose::Approve { code };
        refused(
            world.answer(&outsider, RIGHT, purpose.clone()),
            Refusal::NotAllowed,
        );
        world.type_pin(&member, RIGHT, purpose).unwrap();
    }
    assert_eq!(
        part(text(&poll(&own, &wiki).unwrap()["access_token"]), 1)["aud"],
        wiki
    );

    // Nobody can approve a terminal that has been refused.
    let (own, code) = world.terminal("shop", "").unwrap();
    says(poll(&own, "https://other.example"), "invalid_target");
    refused(
        world.login().screen_to_approve(&code),
        Refusal::UnknownPhoneCode,
    );
}

#[test]
fn an_approval_fails_if_the_person_or_the_application_loses_the_api_meanwhile() {
    let (mut world, [_, member]) = site_with_a_closed_api();
    let asked = form(&[("resource", &resource_of("wiki"))]);
    let asked = world
        .login()
        .authorize_terminal(app("shop", &world), &asked);
    let code = Secret(text(&asked.unwrap()["user_code"]).to_owned());
    let answer = world.answer(&member, RIGHT, Purpose::Approve { code: code.clone() });
    let counted = world
        .login()
        .count(&answer.unwrap(), &world.browser)
        .unwrap();
    world.put_into(member.name.user(), &[]);
    refused(world.conclude(counted), Refusal::NotAllowed);
    assert_eq!(world.events("approved"), 0);

    world.change_app("wiki", |app| app.resource = None);
    refused(
        world.login().screen_to_approve(&code),
        Refusal::UnknownPhoneCode,
    );
}
