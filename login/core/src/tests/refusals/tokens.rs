//! What an application presents: its secret, a code, a token or a password.

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use serde_json::json;

use super::kim;
use crate::applications::{authenticate_client, authenticate_confidential_client};
use crate::id_tokens::JwtAlgorithm;
use crate::settings::LoginSettings;
use crate::tests::api_tokens::{WIKI, signed_in};
use crate::tests::fixture::{REDIRECT_URI, assert_error_contains, assert_refusal, id_token_keys};
use crate::tests::flow_helpers::{
    app, code_from_redirect, form, full_instance, jwt_part, request_form, text,
};
use crate::{DAY, HOUR, LoginRefusal, MINUTE};

type SettingsEdit = fn(&mut LoginSettings);

#[test]
fn a_caller_needs_its_own_secret_and_only_one_name() {
    let mut settings = full_instance().settings;
    settings.apps[0].secret_sha256 = Some(base::sha256(b"right"));
    settings.apps[1].public = true;
    let basic = |pair: &str| Some(format!("Basic {}", BASE64_STANDARD.encode(pair)));
    let bearer = |secret: &str| Some(format!("Bearer {secret}"));
    let call = |header: Option<String>, fields: &[(&str, &str)]| {
        authenticate_client(&settings, header.as_deref(), &form(fields))
    };
    let [shop, wiki] = ["shop", "wiki"].map(|id| ("client_id", id));
    let [right, wrong] = ["right", "wrong"].map(|secret| ("client_secret", secret));

    call(basic("shop:right"), &[shop, right]).unwrap();
    call(None, &[wiki]).unwrap();
    for (header, fields, why) in [
        (None, &[shop][..], "invalid_client"),
        (None, &[shop, wrong], "invalid_client"),
        (None, &[wiki, right], "invalid_client"),
        (None, &[wiki, right, right], "more than once"),
        (basic("shop:wrong"), &[], "invalid_client"),
        (basic("shop:right&more"), &[], "invalid_client"),
        (basic("shop:right"), &[wiki], "different credentials"),
        (basic("shop:right"), &[wrong], "different credentials"),
        (
            bearer(&BASE64_STANDARD.encode("shop:right")),
            &[shop, right],
            "invalid_client",
        ),
    ] {
        assert_error_contains(call(header, fields), why);
    }

    authenticate_confidential_client(&settings, bearer("right").as_deref()).unwrap();
    for header in [None, bearer("wrong"), basic("wiki:")] {
        assert_error_contains(
            authenticate_confidential_client(&settings, header.as_deref()),
            "invalid_client",
        );
    }
}

#[test]
fn a_code_needs_its_redirect_and_its_verifier_and_a_mistake_ends_it() {
    let (fixture, _, browser) = kim();
    let login = fixture.login();
    let code_for = |verifier: &str| {
        let challenge = BASE64_URL_SAFE_NO_PAD.encode(base::sha256(verifier.as_bytes()).0);
        let pkce = [
            ("code_challenge", &*challenge),
            ("code_challenge_method", "S256"),
        ];
        code_from_redirect(
            &login
                .authorize(&request_form("shop", &pkce), &browser)
                .unwrap()
                .url(),
        )
        .unwrap()
    };
    let buy = |code: &str, redirect: &str, verifier: &str| {
        let fields = [
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", redirect),
            ("code_verifier", verifier),
        ];
        login.handle_token_request(app("shop", &fixture), &form(&fields))
    };
    let [short, right, other, long] = [42, 43, 44, 129].map(|length| "v".repeat(length));

    buy(&code_for(&right), REDIRECT_URI, &right).unwrap();
    for (redirect, verifier, why) in [
        (
            "https://shop.example/other",
            &*right,
            "redirect_uri does not match",
        ),
        (REDIRECT_URI, &*other, "code_verifier does not match"),
        (REDIRECT_URI, "", "code_verifier does not match"),
    ] {
        let code = code_for(&right);
        assert_error_contains(buy(&code, redirect, verifier), why);
        assert_error_contains(
            buy(&code, REDIRECT_URI, &right),
            "the code is unknown, used",
        );
    }
    for verifier in [short, long] {
        assert_error_contains(
            buy(&code_for(&verifier), REDIRECT_URI, &verifier),
            "code_verifier",
        );
    }
    let without_pkce = fixture.silent_code(&browser, "shop", "openid").unwrap();
    assert_error_contains(buy(&without_pkce, REDIRECT_URI, &right), "code_verifier");
}

#[test]
fn no_application_uses_what_was_made_for_another() {
    let (fixture, browser) = signed_in(&[]);
    let login = fixture.login();
    let code = fixture.silent_code(&browser, "shop", "openid").unwrap();
    let tokens = fixture.tokens(&browser, "shop", "openid");
    let (device_code, _) = fixture.terminal("shop", "").unwrap();
    let pushed = login
        .push_request(app("shop", &fixture), &request_form("shop", &[]))
        .unwrap();
    let pushed = [("request_uri", text(&pushed["request_uri"]))];

    assert_error_contains(login.exchange_code_as("wiki", &code), "the code is unknown");
    assert_error_contains(
        login.request_refresh("wiki", &tokens, ""),
        "the refresh token is unknown",
    );
    assert_error_contains(
        login.exchange_device_code_as("wiki", &device_code),
        "the device code is unknown",
    );
    assert_refusal(
        login.authorize(&request_form("wiki", &pushed), &browser),
        LoginRefusal::StaleRequest,
    );
    assert!(!login.is_active("wiki", &tokens));

    assert!(login.is_active("shop", &tokens));
    login
        .authorize(&request_form("shop", &pushed), &browser)
        .unwrap();
    assert_error_contains(
        login.exchange_device_code_as("shop", &device_code),
        "authorization_pending",
    );

    let for_the_wiki = login.request_refresh_for("shop", &tokens, WIKI).unwrap();
    assert!(login.is_active("wiki", &for_the_wiki));
    assert!(!login.is_active("shop", &for_the_wiki));
}

#[test]
fn an_api_token_is_active_only_with_its_issuer_key_type_rights_and_time() {
    let (mut fixture, browser) = signed_in(&[]);
    let tokens = fixture.tokens(&browser, "shop", "openid");
    let persons = fixture
        .login()
        .request_refresh_for("shop", &tokens, WIKI)
        .unwrap();
    let services = fixture.login().request_service_token("shop", &[]).unwrap();

    // The shop is the first application and the wiki the second.
    let changes: [(_, SettingsEdit); 7] = [
        (&persons, |now| {
            now.issuer = "https://other.example".parse().unwrap()
        }),
        (&persons, |now| now.id_tokens = id_token_keys()),
        (&persons, |now| now.apps[0].may_call.clear()),
        (&persons, |now| now.apps[0].groups.push("board".to_owned())),
        (&persons, |now| now.apps[1].groups.push("board".to_owned())),
        (&services, |now| now.apps[0].public = true),
        (&services, |now| {
            now.apps[0].secret_sha256 = Some(crate::random())
        }),
    ];
    for (row, (tokens, change)) in changes.into_iter().enumerate() {
        let before = fixture.settings.clone();
        change(&mut fixture.settings);
        assert!(!fixture.login().is_active("wiki", tokens), "row {row}");
        fixture.settings = before;
        assert!(fixture.login().is_active("wiki", tokens), "row {row}");
    }

    let claims = jwt_part(text(&persons["access_token"]), 1);
    let other_type = fixture
        .login()
        .logout_token(JwtAlgorithm::Es256, claims)
        .unwrap();
    assert!(
        !fixture
            .login()
            .is_active("wiki", &json!({ "access_token": other_type }))
    );

    fixture.advance_clock(5 * MINUTE);
    assert!(!fixture.login().is_active("wiki", &persons));
}

#[test]
fn an_access_token_is_sent_one_way_and_tokens_expire_without_a_sweep() {
    let (fixture, _, browser) = kim();
    let tokens = fixture.tokens(&browser, "shop", "openid");
    let token = text(&tokens["access_token"]);
    let body = form(&[("access_token", token)]);
    let has_chain = || {
        fixture
            .login()
            .find_refresh_chain(text(&tokens["refresh_token"]))
            .unwrap()
            .is_some()
    };

    fixture.advance_clock(HOUR - 1);
    fixture.login().userinfo(None, &body).unwrap();
    assert_error_contains(
        fixture
            .login()
            .userinfo(Some(&format!("Bearer {token}")), &body),
        "invalid_token",
    );
    fixture.advance_clock(1);
    assert_error_contains(fixture.userinfo(token), "invalid_token");

    assert!(has_chain());
    fixture.advance_clock(14 * DAY - HOUR);
    assert!(!has_chain());
}

#[test]
fn a_login_by_phone_or_by_signature_gets_no_refresh_token() {
    let (fixture, phone, _) = kim();
    let login = fixture.login();
    for approved in [
        fixture.approve_a_screen(&phone, "shop"),
        fixture.sign(&phone, "shop"),
    ] {
        let code = approved.unwrap().code(&login).unwrap();
        assert_eq!(
            login
                .exchange_code_as("shop", &code)
                .unwrap()
                .get("refresh_token"),
            None
        );
    }
}

#[test]
fn a_password_needs_its_own_user_and_an_application_with_radius() {
    let (fixture, phone, _) = kim();
    fixture.user("ann");
    let password = fixture.password(&phone, "shop").unwrap();
    let redeem = |id, name| {
        fixture
            .login()
            .redeem_password(app(id, &fixture), name, &password)
    };

    assert_refusal(redeem("shop", "ann"), LoginRefusal::UnknownCode);
    assert_error_contains(redeem("console", "kim"), "does not have radius");
    redeem("shop", "kim").unwrap();
}

#[test]
fn a_code_gets_no_refresh_token_unless_the_application_had_them_at_the_login_and_still_has() {
    let (mut fixture, _, browser) = kim();
    for (at_the_login, now) in [(true, true), (false, true), (true, false)] {
        fixture.settings.apps[0].refresh_tokens = at_the_login;
        let code = fixture.silent_code(&browser, "shop", "openid").unwrap();
        fixture.settings.apps[0].refresh_tokens = now;
        let tokens = fixture.login().exchange_code_as("shop", &code).unwrap();
        assert_eq!(tokens["refresh_token"].is_string(), at_the_login && now);
    }
}

#[test]
fn a_terminal_needs_the_device_grant_to_ask_and_to_poll() {
    let mut fixture = full_instance();
    let (code, _) = fixture.terminal("shop", "").unwrap();

    fixture.settings.apps[0].device_grant = false;
    assert_error_contains(fixture.terminal("shop", ""), "does not have device_grant");
    assert_error_contains(
        fixture.login().exchange_device_code_as("shop", &code),
        "does not have device_grant",
    );
}
