//! The list of where a user is signed in. `combining` has what ends with each entry.

use super::site::{app, new_browser, site, text};
use super::world::{refused, says};
use crate::api::SessionKind::{Application, Browser, Screen, Terminal};
use crate::help_desk::Change;
use crate::{DAY, HOUR, MINUTE, Refusal};

#[test]
fn a_person_sees_each_kind_of_session_and_ends_only_their_own() {
    let world = site();
    let phone = world.person("kim", &[]);
    let stranger = world.sign_in(&world.person("ann", &[]));
    let login = || world.login();
    let enrolment = login().sessions(phone.name.user()).unwrap().remove(0);
    login()
        .end_one_session(phone.name.user(), &enrolment.id)
        .unwrap();
    let browser = world.sign_in(&phone);
    world.tokens(&browser, "shop", "openid");
    world.tokens(&browser, "shop", "openid offline_access");
    world.wait(MINUTE);
    let code = world
        .approve_a_screen(&phone, "wiki")
        .unwrap()
        .code(&login());
    login().buy("wiki", &code.unwrap()).unwrap();
    world.wait(MINUTE);
    let code = world
        .approve_a_terminal(&phone, "shop", "offline_access")
        .unwrap();
    let terminal = login().buy_at_terminal("shop", &code).unwrap();

    let all = login().own_sessions(&browser).unwrap();
    let shown = Vec::from_iter(all.iter().map(|one| (one.kind, one.application.as_deref())));
    assert_eq!(
        shown[..2],
        [(Terminal, Some("shop")), (Screen, Some("wiki"))]
    );
    assert!(
        shown.len() == 4
            && shown.contains(&(Browser, None))
            && shown.contains(&(Application, Some("shop")))
    );
    assert_eq!(
        (&*all[0].device, all[0].last_used),
        ("phone", world.now.get())
    );

    refused(
        login().end_own_session(&new_browser(), &all[0].id),
        Refusal::SignedOut,
    );
    login().end_own_session(&stranger, &all[0].id).unwrap();
    login().claims_for(&terminal).unwrap();
    for _ in 0..2 {
        login().end_own_session(&browser, &all[0].id).unwrap();
    }
    says(login().renew("shop", &terminal, ""), "invalid_grant");
    assert!(login().next_logout(app("shop", &world)).unwrap().is_some());
    assert_eq!(
        (
            login().own_sessions(&browser).unwrap().len(),
            world.events("session-ended")
        ),
        (3, 2)
    );

    // The wiki hears of logouts, so it may still have a session when its tokens have expired.
    world.wait(2 * HOUR);
    login().sweep().unwrap();
    let left = login().sessions(phone.name.user()).unwrap();
    assert_eq!(
        Vec::from_iter(left.iter().map(|one| one.application.as_deref())),
        [Some("wiki"), Some("shop")]
    );
}

#[test]
fn the_help_desk_ends_the_sessions_of_those_within_its_reach() {
    let world = site();
    let token = world.console_token(&world.sign_in(&world.person("hedy", &["desk"])));
    let end = |name, groups| {
        let user = world.person(name, groups).name.user();
        let id = world.login().sessions(user).unwrap().remove(0).id;
        let done = world
            .login()
            .change_for(world.badge(&token), user, &Change::EndSession(id));
        (done, world.login().sessions(user).unwrap().len())
    };
    assert!(matches!(end("kim", &[]), (Ok(None), 0)));
    let (done, left) = end("ada", &["admins"]);
    says(done, "admins");
    assert_eq!(left, 1);
}

#[test]
fn a_logout_with_a_terminals_id_token_ends_its_offline_access_too() {
    let world = site();
    let code = world.approve_a_terminal(&world.person("kim", &[]), "shop", "offline_access");
    let tokens = world
        .login()
        .buy_at_terminal("shop", &code.unwrap())
        .unwrap();
    world.change("DELETE FROM visit");
    let next = world.log_out(
        &new_browser(),
        &[("id_token_hint", text(&tokens["id_token"]))],
    );
    assert!(next.unwrap().ends_with("#signed-out"));
    says(world.login().renew("shop", &tokens, ""), "invalid_grant");
}

#[test]
fn a_terminal_can_be_ended_before_it_has_fetched_its_tokens() {
    let world = site();
    let phone = world.person("kim", &[]);
    world.wait(1);
    let code = world.approve_a_terminal(&phone, "shop", "").unwrap();
    let login = world.login();
    let listed = login.sessions(phone.name.user()).unwrap().remove(0);
    login
        .end_one_session(phone.name.user(), &listed.id)
        .unwrap();
    says(login.buy_at_terminal("shop", &code), "access_denied");
}

#[test]
fn ending_an_entry_ends_its_earlier_days_and_nothing_of_another_device_or_a_terminal() {
    let world = site();
    let phone = world.person("kim", &[]);
    let kim = phone.name.user();
    let elsewhere = world.tokens(&world.sign_in(&world.add(&phone)), "shop", "openid");
    let terminals = [(); 2].map(|()| {
        let code = world.approve_a_terminal(&phone, "shop", "").unwrap();
        world.login().buy_at_terminal("shop", &code).unwrap()
    });
    let yesterday = world.sign_in(&phone);
    let online = world.tokens(&yesterday, "wiki", "openid");
    let offline = world.tokens(&yesterday, "shop", "openid offline_access");

    // The browser was closed twice, and its second session of today has not run out.
    world.wait(DAY);
    world.login().sweep().unwrap();
    let closed = world.sign_in(&phone);
    let today = world.tokens(&closed, "shop", "openid");
    world.sign_in(&phone);
    let login = world.login();
    let listed = login.sessions(kim).unwrap();
    let counts = [Browser, Application, Terminal]
        .map(|kind| listed.iter().filter(|one| one.kind == kind).count());
    assert_eq!(counts, [1, 3, 2]);

    let browser = listed.iter().find(|one| one.kind == Browser).unwrap();
    login.end_one_session(kim, &browser.id).unwrap();
    refused(login.own_sessions(&closed), Refusal::SignedOut);
    says(login.renew("wiki", &online, ""), "invalid_grant");
    says(login.renew("shop", &today, ""), "invalid_grant");
    assert!(login.next_logout(app("wiki", &world)).unwrap().is_some());
    let offline = login.renew("shop", &offline, "").unwrap();

    world.tokens(&world.sign_in(&phone), "shop", "openid");
    let listed = login.sessions(kim).unwrap();
    let shop = listed.iter().find(|one| one.kind == Application).unwrap();
    login.end_one_session(kim, &shop.id).unwrap();
    says(login.renew("shop", &offline, ""), "invalid_grant");
    for tokens in terminals.iter().chain([&elsewhere]) {
        login.renew("shop", tokens, "").unwrap();
    }
}

#[test]
fn one_action_ends_all_of_a_persons_sessions_and_nobody_elses() {
    let world = site();
    let token = world.console_token(&world.sign_in(&world.person("hedy", &["desk"])));
    let phone = world.person("kim", &[]);
    let kim = phone.name.user();
    for is_by_the_help_desk in [false, true] {
        let browser = world.sign_in(&phone);
        let offline = world.tokens(&browser, "shop", "openid offline_access");
        let code = world.approve_a_terminal(&phone, "shop", "").unwrap();
        let login = world.login();
        let terminal = login.buy_at_terminal("shop", &code).unwrap();

        if is_by_the_help_desk {
            let change = Change::EndAllSessions;
            login.change_for(world.badge(&token), kim, &change).unwrap();
        } else {
            login.end_own_session(&browser, "all").unwrap();
        }
        assert!(login.sessions(kim).unwrap().is_empty());
        for tokens in [offline, terminal] {
            says(login.renew("shop", &tokens, ""), "invalid_grant");
        }
        login.member(world.badge(&token)).unwrap();
    }
    assert_eq!(world.events("all-sessions-ended"), 2);
}
