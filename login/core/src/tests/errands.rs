//! A PIN for one occasion: another screen, a signature, a password.

use serde_json::json;

use super::site::{new_browser, signature};
use super::world::{BACK, PASSWORD, Phone, RIGHT, World, refused, says};
use crate::api::Purpose;
use crate::applications::Form;
use crate::settings::App;
use crate::{Browser, MINUTE, Refusal, Result, Secret};

const WRONG: u32 = 1;

fn bank() -> (World, Phone) {
    let mut world = World::new();
    let app = &mut world.settings.apps[0];
    (app.phone, app.may_sign) = (true, true);
    world.browser = new_browser();
    let phone = world.enrol(&world.invite("ann"));
    (world, phone)
}

fn form(more: &[(&str, &str)]) -> Form {
    let mut query = url::form_urlencoded::Serializer::new(format!(
        "client_id=shop&response_type=code&scope=openid&redirect_uri={BACK}"
    ));
    Form::parse(query.extend_pairs(more).finish().as_bytes())
}

/// What the page gets after its `#`, or else the way back.
fn request(world: &World, browser: &Browser, more: &[(&str, &str)]) -> Result<String> {
    let url = world.login().authorize(&form(more), browser)?.url();
    Ok(url.0.rsplit("#request=").next().unwrap().to_owned())
}

fn push(world: &World, text: &str) -> Result<String> {
    let details = json!([{ "type": "sign", "text": text }]).to_string();
    let pushed = world.login().push(
        &world.settings.apps[0],
        &form(&[("nonce", "n"), ("authorization_details", &details)]),
    )?;
    Ok(pushed["request_uri"].as_str().unwrap().to_owned())
}

#[test]
fn only_the_screen_that_asked_gets_in_and_only_with_the_phones_digits() {
    let (world, phone) = bank();
    let screen = new_browser();
    let stranger = new_browser();
    let [asked, strangers] =
        [&screen, &stranger].map(|browser| request(&world, browser, &[]).unwrap());
    let new_code = || {
        world
            .login()
            .ask_phone(&asked, &screen, "Firefox")
            .map(|(code, _)| code)
    };
    let approve = |code: &Secret, pin| {
        Ok(world
            .type_pin(&phone, pin, Purpose::Approve { code: code.clone() })?
            .accepted
            .code
            .unwrap())
    };
    let confirm =
        |code: &Secret, digits: &Secret| world.login().confirm(&asked, &screen, code, digits);
    let code = new_code().unwrap();
    let guess = Secret("guess".to_owned());

    refused(confirm(&code, &guess), Refusal::NotApproved);
    refused(approve(&Secret::short(), WRONG), Refusal::UnknownPhoneCode);
    refused(approve(&code, WRONG), Refusal::WrongPin { left: 2 });
    let digits = approve(&code, RIGHT).unwrap();
    refused(approve(&code, RIGHT), Refusal::UnknownPhoneCode);
    refused(
        world.login().confirm(&asked, &stranger, &code, &digits),
        Refusal::StaleRequest,
    );
    refused(
        world.login().confirm(&strangers, &stranger, &code, &digits),
        Refusal::UnknownPhoneCode,
    );
    for left in [2, 1] {
        refused(confirm(&code, &guess), Refusal::WrongDigits { left });
    }
    for last in [&guess, &digits] {
        refused(confirm(&code, last), Refusal::UnknownPhoneCode);
    }

    let code = new_code().unwrap();
    let sessions = world.count("session");
    let onward = confirm(&code, &approve(&code, RIGHT).unwrap()).unwrap();
    assert!(
        world
            .login()
            .onward(&onward, &screen)
            .unwrap()
            .url()
            .0
            .contains("?code=")
    );
    assert!(world.login().onward(&onward, &screen).is_err() && world.count("session") == sessions);

    let codes = [(); 5].map(|()| new_code().unwrap());
    refused(new_code(), Refusal::TooMany);
    world.wait(2 * MINUTE);
    refused(approve(&codes[0], RIGHT), Refusal::UnknownPhoneCode);
    new_code().unwrap();
}

#[test]
fn only_the_devices_signature_of_the_pushed_text_finishes_a_request_and_only_once() {
    let (mut world, phone) = bank();
    world.browser.session = world.sign_in(&phone).session;
    let details = json!([{ "type": "sign", "text": "Pay" }]).to_string();
    let in_the_address = request(
        &world,
        &world.browser,
        &[("nonce", "n"), ("authorization_details", &details)],
    );
    assert!(
        in_the_address
            .unwrap()
            .contains("error=invalid_authorization_details")
    );
    for bad in [
        " ",
        "a\u{202e}b",
        "a\tb",
        "\u{61c}1 2",
        "\u{3164}",
        "a\n\n \nb",
        &format!("a{}b", "\n\u{fe0f}".repeat(300)),
        "a\n\u{180b}\nb",
        "ö\u{200d}ö",
        &format!("a{}b", "\u{a0}".repeat(65)),
        &"ä".repeat(2_001),
    ] {
        says(push(&world, bad), "invalid_authorization_details");
    }
    let pushed = push(&world, &"😀".repeat(2_000)).unwrap();
    let asked = request(&world, &world.browser, &[("request_uri", &pushed)]).unwrap();
    let mut claims = world
        .login()
        .asked(&asked, &world.browser)
        .unwrap()
        .signing
        .unwrap();
    claims["sub"] = json!(phone.name.user());
    let sign = |pin, signature| {
        world.type_pin(
            &phone,
            pin,
            Purpose::Sign {
                request: asked.clone(),
                signature,
            },
        )
    };

    refused(
        world.type_pin(
            &phone,
            RIGHT,
            Purpose::SignIn {
                request: Some(asked.clone()),
            },
        ),
        Refusal::Malformed,
    );
    refused(
        world.login().ask_phone(&asked, &world.browser, ""),
        Refusal::NotFound,
    );
    for (claim, other) in [
        ("nonce", json!("m")),
        ("aud", json!("other")),
        ("authorization_details", details.parse().unwrap()),
    ] {
        let mut altered = claims.clone();
        altered[claim] = other;
        refused(
            sign(WRONG, signature(&phone, &altered)),
            Refusal::BadSignature,
        );
    }
    refused(
        sign(WRONG, signature(&world.add(&phone), &claims)),
        Refusal::BadSignature,
    );
    refused(
        sign(WRONG, signature(&phone, &claims)),
        Refusal::WrongPin { left: 2 },
    );
    assert!(
        sign(RIGHT, signature(&phone, &claims))
            .unwrap()
            .accepted
            .onward
            .is_some()
    );
    refused(
        sign(RIGHT, signature(&phone, &claims)),
        Refusal::StaleRequest,
    );

    let late = push(&world, "Pay").unwrap();
    world.wait(5 * MINUTE);
    refused(
        request(&world, &world.browser, &[("request_uri", &late)]),
        Refusal::StaleRequest,
    );
    world.settings.apps[0].may_sign = false;
    says(push(&world, "Pay"), "may_sign");
    for (name, value) in [("prompt", "none login"), ("max_age", "soon")] {
        let shop = &world.settings.apps[0];
        let asked = form(&[(name, value)]);
        says(world.login().push(shop, &asked), name);
    }
}

#[test]
fn a_password_opens_only_the_application_that_it_was_made_for() {
    let (mut world, phone) = bank();
    world.settings.apps.push(App {
        id: "wiki".to_owned(),
        radius: true,
        ..App::default()
    });
    let of = |id: &str, state: Option<&str>| Purpose::GetPassword {
        application: Some(id.to_owned()),
        state: state.map(str::to_owned),
    };
    for unknown in [of("nobody", None), of("wiki", Some("has no form"))] {
        refused(world.type_pin(&phone, WRONG, unknown), Refusal::NoPasswords);
    }
    for (purpose, own) in [(PASSWORD, 0), (of("wiki", None), 1)] {
        let password = world
            .type_pin(&phone, RIGHT, purpose)
            .unwrap()
            .accepted
            .code
            .unwrap();
        let redeem = |at: usize| {
            world
                .login()
                .redeem_password(&world.settings.apps[at], "ann", &password)
        };
        refused(redeem(1 - own), Refusal::UnknownCode);
        redeem(own).unwrap();
    }
}
