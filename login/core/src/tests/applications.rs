//! Who may enter an application, how long they stay, and how it hears that they have left.

use serde_json::Value;

use super::site::part;
use super::world::{BACK, PASSWORD, Phone, RIGHT, World, refused, says};
use crate::applications::Form;
use crate::users::Person;
use crate::{Browser, DAY, Ending, HOUR, MINUTE, Refusal, Result, Secret};

/// Alice is in the group `staff`, and the shop has refresh tokens and a back channel.
fn shop() -> (World, Phone) {
    let mut world = World::new();
    let app = &mut world.settings.apps[0];
    (app.refresh_tokens, app.groups) = (true, vec!["staff".to_owned()]);
    app.backchannel_logout = Some(BACK.to_owned());
    let phone = world.enrol(&world.invite("alice"));
    put_into(&world, "staff");
    (world, phone)
}

fn put_into(world: &World, group: &str) {
    let groups = Some(vec![group.to_owned()]);
    world
        .login()
        .save(&Person {
            groups,
            ..Person::named("alice")
        })
        .unwrap();
}

fn form(text: &str) -> Form {
    Form::parse(text.as_bytes())
}

fn ask(world: &World, browser: &Browser, query: &str) -> Result<String> {
    let browser = Browser {
        marks: vec![Secret::long()],
        ..browser.clone()
    };
    let asked = form(&format!("client_id=shop&response_type=code&{query}"));
    Ok(world.login().authorize(&asked, &browser)?.url().0.clone())
}

fn tokens(world: &World, browser: &Browser, scope: &str) -> Value {
    let back = ask(
        world,
        browser,
        &format!("redirect_uri={BACK}&nonce=n&scope=openid+{scope}"),
    )
    .unwrap();
    let code = form(&format!(
        "grant_type=authorization_code&redirect_uri={BACK}&{}",
        &back[BACK.len() + 1..]
    ));
    world.login().token(&world.settings.apps[0], &code).unwrap()
}

fn refresh(world: &World, tokens: &Value) -> Result<Value> {
    let asked = form(&format!(
        "grant_type=refresh_token&refresh_token={}",
        text(&tokens["refresh_token"])
    ));
    world.login().token(&world.settings.apps[0], &asked)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

/// The `sid` of each logout that is due, which the shop then takes.
fn logouts(world: &World) -> Vec<Value> {
    let login = world.login();
    let app = &world.settings.apps[0];
    let next = || {
        let logout = login.next_logout(app).unwrap()?;
        login.told(app, &logout, &Ok(())).unwrap();
        Some(part(&logout.token.0, 1)["sid"].take())
    };
    std::iter::from_fn(next).collect()
}

#[test]
fn only_its_groups_enter_by_a_code_or_a_password() {
    let (world, phone) = shop();
    let browser = world.sign_in(&phone);
    let code = world.code(&browser).unwrap();
    let password = world
        .type_pin(&phone, RIGHT, PASSWORD)
        .unwrap()
        .accepted
        .code
        .unwrap();
    put_into(&world, "interns");
    says(
        world.login().token(&world.settings.apps[0], &code),
        "invalid_grant",
    );
    assert!(
        world
            .authorize(&browser)
            .unwrap()
            .0
            .contains("error=access_denied")
    );
    assert!(
        ask(
            &world,
            &browser,
            &format!("redirect_uri={BACK}&scope=openid")
        )
        .unwrap()
        .contains("#request=")
    );
    refused(world.type_pin(&phone, RIGHT, PASSWORD), Refusal::NotAllowed);
    refused(
        world
            .login()
            .redeem_password(&world.settings.apps[0], "alice", &password),
        Refusal::UnknownCode,
    );
    assert_eq!(world.events("not-allowed"), 3);
}

#[test]
fn a_refresh_token_works_once_and_its_second_use_ends_the_chain() {
    let (world, phone) = shop();
    let first = tokens(&world, &world.sign_in(&phone), "profile");
    world.wait(2 * DAY);
    world.login().sweep().unwrap();
    says(
        world.userinfo(text(&first["access_token"])),
        "invalid_token",
    );
    let second = refresh(&world, &first).unwrap();
    let [old, new] = [&first, &second].map(|tokens| part(text(&tokens["id_token"]), 1));
    assert!(
        ["sub", "sid", "auth_time"]
            .iter()
            .all(|claim| old[claim] == new[claim])
            && new["nonce"].is_null()
    );
    assert_eq!(
        world.userinfo(text(&second["access_token"])).unwrap()["preferred_username"],
        "alice"
    );

    let mut other = world.settings.apps[0].clone();
    other.id = "other".to_owned();
    let stolen = form(&format!(
        "grant_type=refresh_token&refresh_token={0}&token={0}",
        text(&second["refresh_token"])
    ));
    says(world.login().token(&other, &stolen), "invalid_grant");
    world.login().revoke_token(&other, &stolen).unwrap();
    let third = refresh(&world, &second).unwrap();

    says(refresh(&world, &first), "invalid_grant");
    says(refresh(&world, &third), "invalid_grant");
    says(
        world.userinfo(text(&third["access_token"])),
        "invalid_token",
    );
    assert_eq!(world.events("token-reused"), 1);
}

#[test]
fn each_ending_ends_the_refresh_tokens_and_tells_the_application() {
    type End = fn(&World, &Phone, &Browser);
    let endings: [(End, bool); 5] = [
        (
            |world, _, browser| world.login().sign_out(browser).unwrap(),
            true,
        ),
        (
            |world, phone, _| world.login().disable(phone.name.user()).unwrap(),
            false,
        ),
        (
            |world, phone, _| world.login().remove(phone.name.user()).unwrap(),
            false,
        ),
        (
            |world, phone, _| world.login().end(phone.name.id(), Ending::Lost).unwrap(),
            false,
        ),
        (
            |world, _, _| {
                ["interns", "staff"]
                    .into_iter()
                    .for_each(|group| put_into(world, group))
            },
            false,
        ),
    ];
    for (end, offline_stays) in endings {
        let (world, phone) = shop();
        let browser = world.sign_in(&phone);
        let [online, offline] = ["", "offline_access"].map(|scope| tokens(&world, &browser, scope));
        assert!(logouts(&world).is_empty());
        end(&world, &phone, &browser);
        assert_eq!(
            logouts(&world),
            [part(text(&online["id_token"]), 1)["sid"].take()]
        );
        assert_eq!(
            [&online, &offline].map(|tokens| refresh(&world, tokens).is_ok()),
            [false, offline_stays]
        );
    }
}

#[test]
fn a_chain_ends_by_revocation_and_with_its_time() {
    let (world, phone) = shop();
    let browser = world.sign_in(&phone);
    for kind in ["access_token", "refresh_token"] {
        let tokens = tokens(&world, &browser, "");
        for _ in 0..2 {
            world
                .login()
                .revoke_token(
                    &world.settings.apps[0],
                    &form(&format!("token={}", text(&tokens[kind]))),
                )
                .unwrap();
        }
        says(refresh(&world, &tokens), "invalid_grant");
    }
    let mut last = tokens(&world, &browser, "");
    for pause in [10 * DAY, 10 * DAY, 10 * DAY - 1] {
        world.wait(pause);
        last = refresh(&world, &last).unwrap();
    }
    world.wait(1);
    says(refresh(&world, &last), "invalid_grant");
}

#[test]
fn a_logout_reaches_sessions_that_have_run_out_here_and_waits_for_an_application_that_is_down() {
    let (mut world, phone) = shop();
    tokens(&world, &world.sign_in(&phone), "");
    world.wait(DAY);
    world.login().sweep().unwrap();
    world.login().sign_out(&world.sign_in(&phone)).unwrap();
    world.restart().unwrap();

    let app = &world.settings.apps[0];
    let logout = world.login().next_logout(app).unwrap().unwrap();
    let claims = part(&logout.token.0, 1);
    assert_eq!(part(&logout.token.0, 0)["typ"], "logout+jwt");
    assert!(
        claims["nonce"].is_null()
            && claims["events"]["http://schemas.openid.net/event/backchannel-logout"].is_object()
    );
    let as_hint = format!(
        "redirect_uri={BACK}&scope=openid&id_token_hint={}",
        logout.token.0
    );
    assert!(
        ask(&world, &Browser::default(), &as_hint)
            .unwrap()
            .contains("invalid_request")
    );
    world
        .login()
        .told(app, &logout, &Err("it answered 502".to_owned()))
        .unwrap();
    assert!(logouts(&world).is_empty() && world.login().counts().unwrap().logouts == 1);
    for _ in 0..32 {
        world.wait(HOUR);
        world.login().next_logout(app).unwrap();
    }
    assert_eq!(
        ["logout-failed", "logout-dropped"].map(|what| world.events(what)),
        [1, 1]
    );
}

#[test]
fn a_native_application_takes_any_port_and_gets_no_code_without_a_person() {
    let (mut world, phone) = shop();
    let app = &mut world.settings.apps[0];
    app.public = true;
    app.redirect = [
        "http://127.0.0.1/cb",
        "http://localhost:1/cb",
        "http://localhost/cb",
        "notes://in",
    ]
    .map(str::to_owned)
    .into();
    let browser = world.sign_in(&phone);
    let ask = |address| {
        ask(
            &world,
            &browser,
            &format!(
                "scope=openid&code_challenge={}&code_challenge_method=S256&redirect_uri={address}",
                "A".repeat(43)
            ),
        )
    };
    assert!(ask("http://localhost:1/cb").unwrap().contains("?code="));
    for address in [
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
        refused(ask(address), Refusal::UnknownRedirect);
    }
}

#[test]
fn complaints_are_limited_and_no_kind_crowds_out_another() {
    let world = World::new();
    for number in 0..40 {
        world
            .login()
            .complain_of_host(&format!("{number}.example"))
            .unwrap();
        refused(
            ask(
                &world,
                &Browser::default(),
                "redirect_uri=https://a.example/%1b",
            ),
            Refusal::UnknownRedirect,
        );
    }
    assert_eq!(
        ["wrong-host", "unknown-redirect"].map(|what| world.events(what)),
        [30, 1]
    );
    world.wait(10 * MINUTE);
    refused(
        ask(
            &world,
            &Browser::default(),
            "redirect_uri=https://a.example/%1b",
        ),
        Refusal::UnknownRedirect,
    );
    let last = world.login().events(None, 1).unwrap().remove(0);
    assert_eq!(
        [last.client, last.detail],
        ["shop", "redirect_uri: https://a.example/"].map(|text| Some(text.to_owned()))
    );
}

#[test]
fn a_logout_also_ends_the_tokens_of_an_earlier_session_that_has_gone_idle() {
    let (world, phone) = shop();
    let morning = world.sign_in(&phone);
    let [plain, offline] = ["", "offline_access"].map(|scope| tokens(&world, &morning, scope));
    world.wait(2 * HOUR);
    world.login().sign_out(&world.sign_in(&phone)).unwrap();
    says(refresh(&world, &plain), "invalid_grant");
    refresh(&world, &offline).unwrap();
}

#[test]
fn narrowing_or_removing_an_application_ends_its_tokens_for_good() {
    for is_removed in [false, true] {
        let (mut world, phone) = shop();
        let held = tokens(&world, &world.sign_in(&phone), "");
        let before = world.settings.apps.clone();
        world.settings.apps[0].groups = vec!["payroll".to_owned()];
        world.settings.apps.retain(|_| !is_removed);
        world.login().follow_apps(&before).unwrap();
        world.settings.apps = before;
        says(refresh(&world, &held), "invalid_grant");
        assert_eq!(logouts(&world).len(), 1);
    }
}
