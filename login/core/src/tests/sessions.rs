//! The list of where a user is signed in. `random_scenarios` tests what ends with each entry.

use serde_json::json;

use super::fixture::{PASSWORD, RIGHT_PIN, SIGN_IN, assert_error_contains, assert_refusal};
use super::flow_helpers::{app, full_instance, new_browser, text};
use crate::api::PinPurpose;
use crate::api::SessionKind::{Application, Browser, Screen, Terminal};
use crate::help_desk::HelpDeskChange;
use crate::secrets::MacLabel;
use crate::{DAY, HOUR, LoginRefusal, MINUTE, Seconds, SecretText};

#[test]
fn a_person_sees_each_kind_of_session_and_ends_only_their_own() {
    let fixture = full_instance();
    let phone = fixture.enrol_user("kim", &[]);
    let stranger = fixture.sign_in(&fixture.enrol_user("ann", &[]));
    let login = || fixture.login();
    let enrolment = login().sessions(phone.name.user()).unwrap().remove(0);
    login()
        .end_one_session(phone.name.user(), &enrolment.id)
        .unwrap();
    let browser = fixture.sign_in(&phone);
    fixture.tokens(&browser, "shop", "openid");
    fixture.tokens(&browser, "shop", "openid offline_access");
    fixture.advance_clock(MINUTE);
    let code = fixture
        .approve_a_screen(&phone, "wiki")
        .unwrap()
        .code(&login());
    login().exchange_code_as("wiki", &code.unwrap()).unwrap();
    fixture.advance_clock(MINUTE);
    let code = fixture
        .approve_a_terminal(&phone, "shop", "offline_access")
        .unwrap();
    let terminal = login().exchange_device_code_as("shop", &code).unwrap();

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
        ("phone", fixture.now.get())
    );

    assert_refusal(
        login().end_own_session(&new_browser(), &all[0].id),
        LoginRefusal::SignedOut,
    );
    login().end_own_session(&stranger, &all[0].id).unwrap();
    login().claims_for(&terminal).unwrap();
    for _ in 0..2 {
        login().end_own_session(&browser, &all[0].id).unwrap();
    }
    assert_error_contains(
        login().request_refresh("shop", &terminal, ""),
        "invalid_grant",
    );
    assert!(
        login()
            .next_logout(app("shop", &fixture))
            .unwrap()
            .is_some()
    );
    assert_eq!(
        (
            login().own_sessions(&browser).unwrap().len(),
            fixture.count_events("session-ended")
        ),
        (3, 2)
    );

    // The wiki hears of logouts, so it may still have a session when its tokens have expired.
    fixture.advance_clock(2 * HOUR);
    login().sweep().unwrap();
    let left = login().sessions(phone.name.user()).unwrap();
    assert_eq!(
        Vec::from_iter(left.iter().map(|one| one.application.as_deref())),
        [Some("wiki"), Some("shop")]
    );
}

#[test]
fn the_help_desk_ends_the_sessions_of_those_within_its_reach() {
    let fixture = full_instance();
    let token = fixture.console_token(&fixture.sign_in(&fixture.enrol_user("hedy", &["desk"])));
    let end = |name, groups| {
        let user = fixture.enrol_user(name, groups).name.user();
        let id = fixture.login().sessions(user).unwrap().remove(0).id;
        let done = fixture.login().change_user_as_member(
            fixture.member_credentials(&token),
            user,
            &HelpDeskChange::EndSession(id),
        );
        (done, fixture.login().sessions(user).unwrap().len())
    };
    assert!(matches!(end("kim", &[]), (Ok(None), 0)));
    let (done, left) = end("ada", &["admins"]);
    assert_error_contains(done, "admins");
    assert_eq!(left, 1);
}

#[test]
fn a_logout_with_a_terminals_id_token_ends_its_offline_access_too() {
    let fixture = full_instance();
    let code =
        fixture.approve_a_terminal(&fixture.enrol_user("kim", &[]), "shop", "offline_access");
    let tokens = fixture
        .login()
        .exchange_device_code_as("shop", &code.unwrap())
        .unwrap();
    fixture.execute_sql("DELETE FROM visit");
    let next = fixture.log_out(
        &new_browser(),
        &[("id_token_hint", text(&tokens["id_token"]))],
    );
    assert!(next.unwrap().ends_with("#signed-out"));
    assert_error_contains(
        fixture.login().request_refresh("shop", &tokens, ""),
        "invalid_grant",
    );
}

#[test]
fn a_terminal_can_be_ended_before_it_has_fetched_its_tokens() {
    let fixture = full_instance();
    let phone = fixture.enrol_user("kim", &[]);
    fixture.advance_clock(1);
    let code = fixture.approve_a_terminal(&phone, "shop", "").unwrap();
    let login = fixture.login();
    let listed = login.sessions(phone.name.user()).unwrap().remove(0);
    login
        .end_one_session(phone.name.user(), &listed.id)
        .unwrap();
    assert_error_contains(
        login.exchange_device_code_as("shop", &code),
        "access_denied",
    );
}

#[test]
fn ending_an_entry_ends_its_earlier_days_and_nothing_of_another_device_or_a_terminal() {
    let fixture = full_instance();
    let phone = fixture.enrol_user("kim", &[]);
    let kim = phone.name.user();
    let elsewhere = fixture.tokens(
        &fixture.sign_in(&fixture.add_device(&phone)),
        "shop",
        "openid",
    );
    let terminals = [(); 2].map(|()| {
        let code = fixture.approve_a_terminal(&phone, "shop", "").unwrap();
        fixture
            .login()
            .exchange_device_code_as("shop", &code)
            .unwrap()
    });
    let yesterday = fixture.sign_in(&phone);
    let online = fixture.tokens(&yesterday, "wiki", "openid");
    let offline = fixture.tokens(&yesterday, "shop", "openid offline_access");

    // The browser was closed twice, and its second session of today has not run out.
    fixture.advance_clock(DAY);
    fixture.login().sweep().unwrap();
    let closed = fixture.sign_in(&phone);
    let today = fixture.tokens(&closed, "shop", "openid");
    fixture.sign_in(&phone);
    let login = fixture.login();
    let listed = login.sessions(kim).unwrap();
    let counts = [Browser, Application, Terminal]
        .map(|kind| listed.iter().filter(|one| one.kind == kind).count());
    assert_eq!(counts, [1, 3, 2]);

    let browser = listed.iter().find(|one| one.kind == Browser).unwrap();
    login.end_one_session(kim, &browser.id).unwrap();
    assert_refusal(login.own_sessions(&closed), LoginRefusal::SignedOut);
    assert_error_contains(login.request_refresh("wiki", &online, ""), "invalid_grant");
    assert_error_contains(login.request_refresh("shop", &today, ""), "invalid_grant");
    assert!(login.next_logout(app("wiki", &fixture)).unwrap().is_some());
    let offline = login.request_refresh("shop", &offline, "").unwrap();

    fixture.tokens(&fixture.sign_in(&phone), "shop", "openid");
    let listed = login.sessions(kim).unwrap();
    let shop = listed.iter().find(|one| one.kind == Application).unwrap();
    login.end_one_session(kim, &shop.id).unwrap();
    assert_error_contains(login.request_refresh("shop", &offline, ""), "invalid_grant");
    for tokens in terminals.iter().chain([&elsewhere]) {
        login.request_refresh("shop", tokens, "").unwrap();
    }
}

#[test]
fn one_action_ends_all_of_a_persons_sessions_and_nobody_elses() {
    let fixture = full_instance();
    let token = fixture.console_token(&fixture.sign_in(&fixture.enrol_user("hedy", &["desk"])));
    let phone = fixture.enrol_user("kim", &[]);
    let kim = phone.name.user();
    for is_by_the_help_desk in [false, true] {
        let browser = fixture.sign_in(&phone);
        let offline = fixture.tokens(&browser, "shop", "openid offline_access");
        let code = fixture.approve_a_terminal(&phone, "shop", "").unwrap();
        let login = fixture.login();
        let terminal = login.exchange_device_code_as("shop", &code).unwrap();

        if is_by_the_help_desk {
            let change = HelpDeskChange::EndAllSessions;
            login
                .change_user_as_member(fixture.member_credentials(&token), kim, &change)
                .unwrap();
        } else {
            login.end_own_session(&browser, "all").unwrap();
        }
        assert!(login.sessions(kim).unwrap().is_empty());
        for tokens in [offline, terminal] {
            assert_error_contains(login.request_refresh("shop", &tokens, ""), "invalid_grant");
        }
        login
            .authenticate_member(fixture.member_credentials(&token))
            .unwrap();
    }
    assert_eq!(fixture.count_events("all-sessions-ended"), 2);
}

#[test]
fn a_screen_and_the_phone_that_signed_it_in_have_an_entry_each() {
    let fixture = full_instance();
    let phone = fixture.enrol_user("kim", &[]);
    let kim = phone.name.user();
    let code = fixture
        .approve_a_screen(&phone, "wiki")
        .unwrap()
        .code(&fixture.login());
    let screen = fixture
        .login()
        .exchange_code_as("wiki", &code.unwrap())
        .unwrap();
    fixture.advance_clock(MINUTE);
    let own = fixture.tokens(&fixture.sign_in(&phone), "wiki", "openid");

    let login = fixture.login();
    let mut listed = login.sessions(kim).unwrap();
    listed.retain(|one| one.kind != Browser);
    assert_eq!(
        Vec::from_iter(listed.iter().map(|one| one.kind)),
        [Application, Screen]
    );

    login.end_one_session(kim, &listed[1].id).unwrap();
    assert_error_contains(login.claims_for(&screen), "invalid_token");
    login.claims_for(&own).unwrap();
}

#[test]
fn signing_out_everywhere_withdraws_the_codes_of_devices_and_leaves_an_invitation() {
    let fixture = full_instance();
    let phone = fixture.enrol_user("kim", &[]);
    let invitation = fixture.invite("kim");
    let made = fixture.type_pin(&phone, RIGHT_PIN, PinPurpose::AddDevice);
    let code = made.unwrap().accepted.code.unwrap();
    let password = fixture.password(&phone, "shop").unwrap();
    let browser = fixture.sign_in(&phone);
    assert!(
        fixture
            .login()
            .is_password_open(&browser, &password)
            .unwrap()
    );

    fixture.login().end_own_session(&browser, "all").unwrap();
    assert_refusal(fixture.claim(&code), LoginRefusal::UnknownCode);
    let browser = fixture.sign_in(&phone);
    assert!(
        !fixture
            .login()
            .is_password_open(&browser, &password)
            .unwrap()
    );
    fixture.claim(&invitation).unwrap();
}

#[test]
fn a_lock_ends_the_devices_sessions_and_tells_its_applications() {
    let fixture = full_instance();
    let phone = fixture.enrol_user("kim", &[]);
    fixture.tokens(&fixture.sign_in(&phone), "shop", "openid offline_access");
    for is_locked in [false, false, true] {
        assert!(fixture.type_pin(&phone, 1, SIGN_IN).is_err());
        let left = fixture.login().sessions(phone.name.user()).unwrap();
        assert_eq!(left.is_empty(), is_locked);
    }
    assert!(
        fixture
            .login()
            .next_logout(app("shop", &fixture))
            .unwrap()
            .is_some()
    );
}

#[test]
fn the_next_persons_sign_in_ends_the_sessions_from_before_the_browser_was_closed() {
    let fixture = full_instance();
    let [dora, emil] = ["dora", "emil"].map(|name| fixture.enrol_user(name, &[]));
    let signed_in = fixture.type_pin(&dora, RIGHT_PIN, SIGN_IN).unwrap();
    let mut browser = new_browser();
    (browser.session, browser.last_sign_in) = (signed_in.session, signed_in.last_sign_in);
    let tokens = fixture.tokens(&browser, "shop", "openid");

    // The lasting cookie is no session, and Dora's own return ends nothing.
    browser.session = browser.last_sign_in.clone();
    assert!(fixture.login().account(&browser).unwrap().is_none());
    browser.session = None;
    fixture.sign_in_at(&mut browser.clone(), &dora).unwrap();
    fixture.login().claims_for(&tokens).unwrap();

    fixture.advance_clock(1);
    let later = fixture.sign_in(&dora);
    fixture.sign_in_at(&mut browser, &emil).unwrap();
    let login = fixture.login();
    assert_error_contains(login.claims_for(&tokens), "invalid_token");
    assert!(login.next_logout(app("shop", &fixture)).unwrap().is_some());
    assert!(login.account(&later).unwrap().is_some());

    assert_refusal(
        login.ensure_no_other_user(&browser, dora.name.user()),
        LoginRefusal::OtherUser,
    );
    login
        .ensure_no_other_user(&browser, emil.name.user())
        .unwrap();
}

#[test]
fn one_persons_pins_and_phone_end_nothing_of_theirs_and_the_next_person_ends_it_all() {
    let fixture = full_instance();
    let [dora, emil] = ["dora", "emil"].map(|name| fixture.enrol_user(name, &[]));
    let phone = fixture.add_device(&dora);
    let on_the_phone = fixture.tokens(&fixture.sign_in(&phone), "wiki", "openid");

    let mut browser = new_browser();
    fixture.sign_in_at(&mut browser, &dora).unwrap();
    let mut here = vec![fixture.tokens(&browser, "wiki", "openid")];
    let mut codes = Vec::new();
    for (purpose, app) in [(PinPurpose::AddDevice, "shop"), (PASSWORD, "wiki")] {
        fixture.advance_clock(1);
        let typed = fixture.type_pin_at(&browser, &dora, RIGHT_PIN, purpose);
        let typed = typed.unwrap();
        browser.last_sign_in = typed.last_sign_in;
        codes.extend(typed.accepted.code);

        let approved = fixture.approve_this_screen(browser, &phone, app).unwrap();
        let login = fixture.login();
        let code = approved.code(&login).unwrap();
        here.push(login.exchange_code_as(app, &code).unwrap());
        browser = approved.browser;
    }

    let elsewhere = fixture.sign_in(&phone);
    let what_works = || {
        let login = fixture.login();
        let mut works = Vec::from_iter(here.iter().map(|one| login.claims_for(one).is_ok()));
        works.push(login.read_invitation(&codes[0]).is_ok());
        works.push(login.is_password_open(&elsewhere, &codes[1]).unwrap());
        works
    };
    assert_eq!(what_works(), [true; 5]);

    // The browser is closed, and a wrong PIN displaces nobody.
    browser.session = None;
    let wrong = fixture.type_pin_at(&browser, &emil, 1, SIGN_IN);
    assert_refusal(wrong, LoginRefusal::WrongPin { left: 2 });
    assert_eq!(what_works(), [true; 5]);

    fixture.approve_this_screen(browser, &emil, "shop").unwrap();
    assert_eq!(what_works(), [false; 5]);
    fixture.login().claims_for(&on_the_phone).unwrap();
}

#[test]
fn the_last_sign_in_of_0_10_0_is_read_and_written() {
    let fixture = full_instance();
    let [dora, emil] = ["dora", "emil"].map(|name| fixture.enrol_user(name, &[]));
    let tokens = fixture.tokens(&fixture.sign_in(&dora), "shop", "openid");
    let key = &fixture.settings.key;
    let now = fixture.now.get();

    let old = json!({ "user": dora.name.user(), "device": dora.name.id(), "at": now });
    let mut browser = new_browser();
    let packed = key.pack(MacLabel::LastSignIn, &old, Seconds::MAX);
    browser.last_sign_in = Some(SecretText(packed));
    let typed = fixture.type_pin_at(&browser, &emil, RIGHT_PIN, SIGN_IN);
    assert_error_contains(fixture.login().claims_for(&tokens), "invalid_token");

    let new = typed.unwrap().last_sign_in.unwrap();
    let expected =
        json!({ "user": emil.name.user(), "device": emil.name.id(), "at": now, "standalone": [] });
    let written = key.unpack(MacLabel::LastSignIn, &new.0, now);
    assert_eq!(written, Some(expected));
}
