//! When a right PIN gets the application's code at once, and when the device must ask for it with `onward`.

use super::site::{Approved, code_at, new_browser, site};
use super::world::{BACK, Phone, RIGHT, SIGN_IN, World, refused, says};
use crate::api::Purpose;
use crate::applications::Form;
use crate::{Browser, Finished, HOUR, Refusal, Tested};

/// A right PIN for a request of `shop` with the parameters `more`, up to its pairing.
fn tested(world: &World, phone: &Phone, browser: &Browser, more: &[(&str, &str)]) -> Tested {
    let request = Some(world.request(browser, "shop", more).unwrap());
    let answer = world.answer_at(browser, phone, RIGHT, Purpose::SignIn { request });
    let counted = world.login().count(&answer.unwrap(), browser).unwrap();
    counted.test(&world.settings)
}

/// Expects a session and no code.
#[track_caller]
fn without_a_code(world: &World, browser: &Browser, finished: Finished) -> Approved {
    assert!(finished.accepted.redirect.is_none());
    let browser = Browser {
        session: finished.session,
        ..browser.clone()
    };
    assert!(world.login().account(&browser).unwrap().is_some());
    Approved {
        onward: finished.accepted.onward.unwrap(),
        browser,
    }
}

#[test]
fn a_right_pin_gets_a_code_that_belongs_to_its_session() {
    let world = site();
    let phone = world.person("kim", &[]);
    let browser = new_browser();
    let tested = tested(&world, &phone, &browser, &[("state", "s")]);
    let finished = world.login().conclude(&tested, &browser, true).unwrap();
    assert!(finished.accepted.onward.is_none());
    let back = finished.accepted.redirect.unwrap();
    assert!(back.0.contains("&state=s&"));

    let tokens = world.login().buy("shop", &code_at(&back).unwrap()).unwrap();
    world.login().claims_for(&tokens).unwrap();
    let browser = Browser {
        session: finished.session,
        ..browser
    };
    world.login().sign_out(&browser).unwrap();
    says(world.login().claims_for(&tokens), "invalid_token");
}

#[test]
fn news_a_form_and_a_device_that_does_not_ask_leave_the_code_to_onward() {
    let world = site();
    let phone = world.person("kim", &[]);
    let browser = new_browser();
    let goes_by_onward = |more: &[(&str, &str)], goes_onward| {
        let codes = world.count("code");
        let tested = tested(&world, &phone, &browser, more);
        let finished = world
            .login()
            .conclude(&tested, &browser, goes_onward)
            .unwrap();
        assert_eq!(world.count("code"), codes);
        let approved = without_a_code(&world, &browser, finished);
        approved.code(&world.login()).unwrap();
    };

    goes_by_onward(&[], false);
    goes_by_onward(&[("response_mode", "form_post")], true);
    refused(
        world.type_pin(&phone, 1, SIGN_IN),
        Refusal::WrongPin { left: 2 },
    );
    goes_by_onward(&[], true);
    world.add(&phone);
    goes_by_onward(&[], true);
}

#[test]
fn a_refused_person_and_a_request_that_expires_during_the_pairing_still_get_the_session() {
    let mut world = site();
    let phone = world.person("kim", &[]);
    let browser = new_browser();
    let late = tested(&world, &phone, &browser, &[]);
    world.wait(HOUR + 1);
    let finished = world.login().conclude(&late, &browser, true).unwrap();
    let approved = without_a_code(&world, &browser, finished);
    refused(approved.code(&world.login()), Refusal::StaleRequest);

    world.change_app("shop", |app| app.groups = vec!["staff".to_owned()]);
    let outsider = tested(&world, &phone, &browser, &[]);
    let finished = world.login().conclude(&outsider, &browser, true).unwrap();
    let approved = without_a_code(&world, &browser, finished);
    refused(approved.code(&world.login()), Refusal::NotAllowed);
    assert_eq!((world.events("not-allowed"), world.count("code")), (1, 0));
}

#[test]
fn a_waiting_request_takes_another_tabs_session_only_if_a_new_request_would() {
    let mut world = site();
    let phone = world.person("kim", &[]);
    let mut browser = new_browser();
    let waiting = [
        (("state", "s"), true),
        (("max_age", "61"), true),
        (("max_age", "60"), false),
        (("login_hint", "kim"), true),
        (("login_hint", "ann"), false),
        (("prompt", "login"), false),
        (("prompt", "select_account"), false),
    ]
    .map(|(field, goes_on)| {
        (
            world.request(&browser, "shop", &[field]).unwrap(),
            field,
            goes_on,
        )
    });
    let plain = &waiting[0].0;
    assert!(
        world
            .login()
            .asked(plain, &browser)
            .unwrap()
            .onward
            .is_none()
    );

    world.sign_in_at(&mut browser, &phone).unwrap();
    world.wait(60);
    for (request, field, goes_on) in &waiting {
        let login = world.login();
        let onward = login.asked(request, &browser).unwrap().onward;
        assert_eq!(onward.is_some(), *goes_on, "{field:?}");
        if let Some(onward) = onward {
            let back = login.onward(&onward, &browser).unwrap().url();
            login.buy("shop", &code_at(&back).unwrap()).unwrap();
        }
    }

    world.change_app("shop", |app| app.groups = vec!["staff".to_owned()]);
    let asked = world.login().asked(plain, &browser).unwrap();
    assert!(asked.refuses && asked.onward.is_none());
}

#[test]
fn a_stale_request_leads_back_to_a_registered_address_and_never_gets_a_code() {
    let mut world = site();
    let request = world
        .request(&new_browser(), "shop", &[("state", "a&b")])
        .unwrap();
    world.wait(HOUR);
    let other = world.sign_in(&world.person("kim", &[]));

    let way = world.login().way_back(&request, &other).unwrap();
    let query = way.address.0.strip_prefix("/authorize?").unwrap();
    let form = Form::parse(query.as_bytes());
    let back = world.login().authorize(&form, &other).unwrap().url();
    assert!(back.0.starts_with(&format!("{BACK}?error=login_required&")));
    assert!(back.0.contains("&state=a%26b&") && code_at(&back).is_none());

    world.change_app("shop", |app| app.redirect.clear());
    for packed in [request.as_str(), "", ".", "e30.x", &request[9..]] {
        assert!(world.login().way_back(packed, &other).is_none());
    }
}
