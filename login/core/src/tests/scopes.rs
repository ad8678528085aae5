//! What a token for an API has: its scopes, a service's groups, and no more than its login could have.

use serde_json::{Value, json};

use super::api_tokens::{WIKI, enable_apis, rules, signed_in};
use super::fixture::{LoginFixture, assert_error_contains, assert_refusal};
use super::flow_helpers::{
    app, code_from_redirect, form, full_instance, jwt_part, request_form, text,
};
use crate::settings::{RegisteredApp, ScopeRule};
use crate::{BrowserCookies, DAY, LoginRefusal, MINUTE, Result, SecretText};

pub(super) fn allowed(resource: &str, scope: &str, group: Option<&str>) -> ScopeRule {
    ScopeRule {
        resource: resource.to_owned(),
        scope: scope.to_owned(),
        group: group.map(str::to_owned),
    }
}

fn names(all: &[&str]) -> Vec<String> {
    all.iter().map(|one| (*one).to_owned()).collect()
}

/// The wiki has three scopes. The shop may read for everybody, and write for staff. Kim and the service are staff.
fn with_scopes() -> (LoginFixture, BrowserCookies) {
    let (mut fixture, browser) = signed_in(&["staff"]);
    fixture.change_app("wiki", |wiki| {
        wiki.api_scopes = names(&["read", "write", "purge"]);
        wiki.claims = rules(&[["role", "staff", "Editor"]]);
    });
    fixture.change_app("shop", |shop| {
        shop.allowed_scopes = vec![
            allowed(WIKI, "read", None),
            allowed(WIKI, "write", Some("staff")),
        ];
        shop.service_groups = names(&["staff"]);
    });
    (fixture, browser)
}

fn log_in(
    fixture: &LoginFixture,
    browser: &BrowserCookies,
    more: &[(&str, &str)],
) -> Result<Value> {
    let back = fixture
        .login()
        .authorize(&request_form("shop", more), browser)?
        .url();
    let code = code_from_redirect(&back).ok_or(crate::Error::Mistake(back.0.clone()))?;
    fixture.login().exchange_code_as("shop", &code)
}

fn claims(tokens: &Value) -> Value {
    jwt_part(text(&tokens["access_token"]), 1)
}

#[test]
fn a_scope_lasts_while_its_api_and_its_rule_allow_it() {
    type Change = fn(&mut LoginFixture);
    // What a person and a service keep, of `read write`, and the service's role.
    let rows: [(Change, &str, &str, Option<&str>); 8] = [
        (|_| (), "read write", "read write", Some("Editor")),
        (
            |fixture| fixture.change_app("wiki", |wiki| drop(wiki.api_scopes.remove(0))),
            "write",
            "write",
            Some("Editor"),
        ),
        (
            |fixture| fixture.change_app("shop", |shop| shop.allowed_scopes.clear()),
            "",
            "",
            Some("Editor"),
        ),
        (
            |fixture| fixture.change_app("shop", |shop| shop.allowed_scopes[0].resource.push('2')),
            "write",
            "write",
            Some("Editor"),
        ),
        (
            |fixture| {
                fixture.change_app("shop", |shop| {
                    shop.allowed_scopes[0].group = Some("board".into())
                })
            },
            "write",
            "write",
            Some("Editor"),
        ),
        (
            |fixture| fixture.set_groups(fixture.user("kim").id, &["guests"]),
            "read",
            "read write",
            Some("Editor"),
        ),
        (
            |fixture| fixture.change_app("shop", |shop| shop.service_groups.clear()),
            "read write",
            "read",
            None,
        ),
        (
            |fixture| fixture.change_app("wiki", |wiki| wiki.claims.clear()),
            "read write",
            "read write",
            None,
        ),
    ];
    for (row, (change, of_the_person, of_the_service, role)) in rows.into_iter().enumerate() {
        let (mut fixture, browser) = with_scopes();
        let asked = [("scope", "write purge read unknown"), ("resource", WIKI)];
        let person = log_in(&fixture, &browser, &asked).unwrap();
        let service = fixture
            .login()
            .request_service_token("shop", &asked)
            .unwrap();
        change(&mut fixture);
        let told = |tokens: &Value| {
            fixture
                .login()
                .introspect_as("wiki", &tokens["access_token"])
                .unwrap()
        };
        let refreshed = fixture
            .login()
            .request_refresh("shop", &person, "")
            .unwrap();
        let anew = log_in(&fixture, &browser, &asked).unwrap();
        for message in [
            told(&person),
            claims(&refreshed),
            refreshed,
            claims(&anew),
            anew,
        ] {
            assert_eq!(message["scope"], of_the_person, "row {row}");
        }
        let anew = fixture
            .login()
            .request_service_token("shop", &asked)
            .unwrap();
        assert_eq!(anew["scope"], of_the_service, "row {row}");
        for message in [told(&service), claims(&anew)] {
            assert_eq!(
                [&message["scope"], &message["role"]],
                [&json!(of_the_service), &json!(role)],
                "row {row}"
            );
        }
    }
}

#[test]
fn only_a_request_for_an_api_may_lack_openid_and_it_gets_no_id_token() {
    let (mut fixture, browser) = with_scopes();
    assert_error_contains(
        log_in(&fixture, &browser, &[("scope", "read")]),
        "invalid_scope",
    );
    let tokens = log_in(
        &fixture,
        &browser,
        &[("scope", "read offline_access"), ("resource", WIKI)],
    )
    .unwrap();
    assert_eq!(
        [&tokens["scope"], &claims(&tokens)["scope"]],
        ["read offline_access", "read"]
    );
    let next = fixture
        .login()
        .request_refresh("shop", &tokens, "openid read")
        .unwrap();
    assert_eq!([tokens.get("id_token"), next.get("id_token")], [None, None]);
    let details = json!([{ "type": "sign", "text": "Pay" }]).to_string();
    let more = [
        ("scope", "read"),
        ("resource", WIKI),
        ("nonce", "n"),
        ("authorization_details", &details),
    ];
    assert_error_contains(
        fixture
            .login()
            .push_request(app("shop", &fixture), &request_form("shop", &more)),
        "must include openid",
    );

    fixture.change_app("shop", |shop| {
        shop.may_call.push("urn:other".to_owned());
        shop.default_resource = Some(WIKI.to_owned());
    });
    let by_default = [
        log_in(&fixture, &browser, &[("scope", "")]),
        fixture.login().request_service_token("shop", &[]),
    ];
    for tokens in by_default {
        assert_eq!(claims(&tokens.unwrap())["aud"], WIKI);
    }
    assert_error_contains(
        log_in(&fixture, &browser, &[("resource", "urn:wrong")]),
        "invalid_target",
    );
    let detail = fixture
        .login()
        .events(None, 1)
        .unwrap()
        .remove(0)
        .detail
        .unwrap();
    assert!(detail.ends_with("may_call: urn:wrong"), "{detail}");
}

#[test]
fn each_token_for_an_api_keeps_its_own_scopes_and_its_five_minutes() {
    let (fixture, browser) = with_scopes();
    let first = log_in(
        &fixture,
        &browser,
        &[("scope", "read write"), ("resource", WIKI)],
    )
    .unwrap();
    let narrow = fixture
        .login()
        .request_refresh("shop", &first, "read purge")
        .unwrap();
    fixture.advance_clock(MINUTE);
    let whole = fixture
        .login()
        .request_refresh("shop", &narrow, "")
        .unwrap();
    let told = |tokens: &Value| {
        fixture
            .login()
            .introspect_as("wiki", &tokens["access_token"])
            .unwrap()["scope"]
            .take()
    };
    assert_eq!(
        [&first, &narrow, &whole].map(told),
        ["read write", "read", "read write"]
    );
    fixture.advance_clock(4 * MINUTE);
    assert_eq!(
        [&first, &whole].map(|one| fixture.login().is_active("wiki", one)),
        [false, true]
    );
}

#[test]
fn a_chain_gains_no_api_and_no_scope_and_ends_from_disuse() {
    let (mut fixture, browser) = with_scopes();
    let kim = fixture.user("kim").id;
    fixture.set_groups(kim, &[]);
    let tokens = log_in(&fixture, &browser, &[("scope", "openid read write purge")]).unwrap();
    fixture.set_groups(kim, &["staff"]);
    fixture.change_app("console", |other| {
        other.resource = Some("urn:other".to_owned())
    });
    fixture.change_app("shop", |shop| {
        shop.may_call.push("urn:other".to_owned());
        shop.allowed_scopes.push(allowed(WIKI, "purge", None));
    });
    assert_error_contains(
        fixture
            .login()
            .request_refresh_for("shop", &tokens, "urn:other"),
        "sign in again",
    );
    fixture.advance_clock(14 * DAY - 1);
    let tokens = fixture
        .login()
        .request_refresh_for("shop", &tokens, WIKI)
        .unwrap();
    assert_eq!(tokens["scope"], "openid read");
    fixture.advance_clock(14 * DAY);
    assert_error_contains(
        fixture.login().request_refresh("shop", &tokens, ""),
        "invalid_grant",
    );
}

#[test]
fn a_chain_of_the_last_release_goes_on_and_is_bound_from_its_next_refresh() {
    let (mut fixture, browser) = with_scopes();
    let tokens = log_in(&fixture, &browser, &[]).unwrap();
    fixture.login().store.write_grants_as_0_4_0(30 * DAY);
    fixture.advance_clock(20 * DAY);
    let tokens = fixture
        .login()
        .request_refresh_for("shop", &tokens, WIKI)
        .unwrap();
    fixture.change_app("console", |other| {
        other.resource = Some("urn:other".to_owned())
    });
    fixture.change_app("shop", |shop| shop.may_call.push("urn:other".to_owned()));
    assert_error_contains(
        fixture
            .login()
            .request_refresh_for("shop", &tokens, "urn:other"),
        "sign in again",
    );
}

#[test]
fn an_api_sees_a_login_by_phone_and_a_terminals_page_names_the_scopes() {
    let (mut fixture, _) = with_scopes();
    fixture.change_app("shop", |shop| shop.default_resource = Some(WIKI.to_owned()));
    let phone = fixture.enrol_user("ann", &[]);
    let code = fixture
        .approve_a_screen(&phone, "shop")
        .unwrap()
        .code(&fixture.login());
    let tokens = fixture
        .login()
        .exchange_code_as("shop", &code.unwrap())
        .unwrap();
    let told = fixture
        .login()
        .introspect_as("wiki", &tokens["access_token"])
        .unwrap();
    for message in [
        jwt_part(text(&tokens["id_token"]), 1),
        claims(&tokens),
        told,
    ] {
        assert_eq!(message["amr"], json!(["pin", "swk", "mfa", "mca"]));
    }
    assert!(tokens.get("refresh_token").is_none());

    let (_, code) = fixture.terminal("shop", "write purge").unwrap();
    let shown = fixture
        .login()
        .screen_to_approve(&code)
        .unwrap()
        .terminal
        .unwrap();
    assert_eq!(shown.apis[0].scopes, ["write"]);
}

#[test]
fn a_services_groups_reach_its_apis_and_never_the_console() {
    let mut fixture = full_instance();
    enable_apis(&mut fixture);
    fixture.change_app("console", |console| {
        console.resource = Some("urn:console".to_owned())
    });
    fixture.change_app("wiki", |wiki| wiki.visible_groups = Some(names(&["desk"])));
    fixture.change_app("shop", |shop| {
        shop.service_groups = names(&["root", "desk"]);
        shop.may_call.push("urn:console".to_owned());
    });
    for (resource, groups) in [
        (WIKI, json!(["desk"])),
        ("urn:console", json!(["root", "desk"])),
    ] {
        let tokens = fixture
            .login()
            .request_service_token("shop", &[("resource", resource)])
            .unwrap();
        assert_eq!(claims(&tokens)["groups"], groups);
        let token = SecretText(text(&tokens["access_token"]).to_owned());
        assert_refusal(
            fixture
                .login()
                .authenticate_member(fixture.member_credentials(&token)),
            LoginRefusal::SignedOut,
        );
    }
    assert!(fixture.login().lacks_an_administrator().unwrap());
}

#[test]
fn no_token_is_longer_than_a_form_may_be_and_the_refusal_spends_nothing() {
    let (mut fixture, browser) = with_scopes();
    let kim = fixture.user("kim").id;
    let join = |count| {
        let groups = Vec::from_iter((0..count).map(|at| format!("{at:050}")));
        fixture.set_groups(kim, &Vec::from_iter(groups.iter().map(String::as_str)));
    };
    join(870);
    let with_id = log_in(&fixture, &browser, &[("scope", "openid groups")]).unwrap();
    let for_api = log_in(
        &fixture,
        &browser,
        &[("scope", "groups"), ("resource", WIKI)],
    )
    .unwrap();
    for token in [&with_id["id_token"], &for_api["access_token"]] {
        assert!((60_000..63 << 10).contains(&text(token).len()));
    }
    join(1_000);
    for tokens in [&with_id, &for_api] {
        assert_error_contains(
            fixture.login().request_refresh("shop", tokens, ""),
            "visible_groups",
        );
    }
    fixture.change_app("shop", |shop| shop.visible_groups = Some(names(&["staff"])));
    fixture.advance_clock(2 * MINUTE);
    for tokens in [&with_id, &for_api] {
        fixture.login().request_refresh("shop", tokens, "").unwrap();
    }
}

#[test]
fn another_applications_token_is_unknown_at_revoke() {
    let (fixture, browser) = with_scopes();
    let tokens = log_in(&fixture, &browser, &[("resource", WIKI)]).unwrap();
    let of_a_service = fixture.login().request_service_token("shop", &[]).unwrap();
    for token in [
        &tokens["access_token"],
        &tokens["refresh_token"],
        &of_a_service["access_token"],
    ] {
        let asked = form(&[("token", text(token))]);
        fixture
            .login()
            .revoke_token(app("wiki", &fixture), &asked)
            .unwrap();
    }
    assert!(fixture.login().is_active("wiki", &tokens));
}

#[test]
fn every_setting_that_names_a_group_or_an_api_warns_of_one_that_does_not_exist() {
    let (mut fixture, _) = with_scopes();
    let warnings = |fixture: &LoginFixture, app| fixture.login().settings_warnings(app).unwrap();
    assert_eq!(
        warnings(&fixture, None),
        ["`help_desk.protected_groups`: no user is in the group \"admins\" yet"]
    );
    fixture.change_app("wiki", |wiki| wiki.service_groups = names(&["stuff"]));
    assert_eq!(
        [None, Some("wiki")].map(|app| warnings(&fixture, app).concat().contains("stuff")),
        [false, true]
    );
    fixture.change_app("wiki", |wiki| wiki.service_groups = names(&["reporting"]));
    assert!(
        !warnings(&fixture, Some("wiki"))
            .concat()
            .contains("reporting")
    );
    let rule = json!([{ "name": "role", "group": "Staff", "value": "v" }]);
    let meant = "did you mean \"staff\"?";
    let before = json!(app("shop", &fixture));
    for (key, value, end) in [
        ("groups", json!(["Staff"]), meant),
        (
            "visible_groups",
            json!(["nobody"]),
            "the group \"nobody\" yet",
        ),
        ("claims", rule.clone(), meant),
        ("list_claims", rule, meant),
        ("service_groups", json!(["Staff"]), meant),
        (
            "allowed_scopes",
            json!([allowed(WIKI, "read", Some("Staff"))]),
            meant,
        ),
        (
            "allowed_scopes",
            json!([allowed(WIKI, "reed", None)]),
            "has no scope \"reed\" yet",
        ),
        (
            "allowed_scopes",
            json!([allowed("urn:other", "read", None)]),
            "is not in `may_call`",
        ),
        (
            "may_call",
            json!([WIKI, format!("{WIKI}/")]),
            "did you mean \"https://wiki.example/api\"?",
        ),
    ] {
        let mut table = before.clone();
        table[key] = value;
        fixture.settings.apps[0] = serde_json::from_value::<RegisteredApp>(table).unwrap();
        let message = warnings(&fixture, Some("shop"));
        let is_right = |one: &str| {
            one.starts_with(&format!("application \"shop\", `{key}`: ")) && one.ends_with(end)
        };
        assert!(
            message.len() == 1 && is_right(&message[0]),
            "{key}: {message:?}"
        );
    }
}

#[test]
fn userinfo_gives_a_single_claim_that_was_asked_for_if_the_application_may_read_it() {
    let (mut fixture, browser) = with_scopes();
    fixture.change_app("shop", |shop| shop.scopes = Some(names(&["profile"])));
    let asked = r#"{"userinfo":{"preferred_username":{"essential":true},"email":null,"sid":null}}"#;
    for (asked, name) in [(asked, json!("kim")), ("[no JSON", Value::Null)] {
        let tokens = log_in(&fixture, &browser, &[("claims", asked)]).unwrap();
        let told = fixture.login().claims_for(&tokens).unwrap();
        assert_eq!(
            [&told["preferred_username"], &told["email"]],
            [&name, &Value::Null]
        );
        assert!(jwt_part(text(&tokens["id_token"]), 1)["preferred_username"].is_null());
    }
    let tokens = log_in(&fixture, &browser, &[("claims", asked)]).unwrap();
    fixture.change_app("shop", |shop| shop.scopes = None);
    let told = fixture.login().claims_for(&tokens).unwrap();
    assert!(told["email"].is_null(), "a later scope adds nothing");
}

#[test]
fn an_application_gets_a_scope_only_if_one_of_its_rules_fits_in_every_part() {
    let api = RegisteredApp {
        resource: Some(WIKI.to_owned()),
        api_scopes: names(&["read", "write"]),
        ..RegisteredApp::default()
    };
    let granted = |rules: Vec<ScopeRule>, asked: &[&str]| {
        let caller = RegisteredApp {
            allowed_scopes: rules,
            ..RegisteredApp::default()
        };
        caller.granted_scopes(&api, &names(&["staff"]), asked)
    };
    let all = ["read", "write", "purge"];

    for group in [None, Some("staff")] {
        assert_eq!(granted(vec![allowed(WIKI, "read", group)], &all), ["read"]);
    }
    for (why, rules) in [
        ("no rule", Vec::new()),
        (
            "another API",
            vec![allowed("https://other.example", "read", None)],
        ),
        ("another group", vec![allowed(WIKI, "read", Some("board"))]),
        (
            "a scope that the API lacks",
            vec![allowed(WIKI, "purge", None)],
        ),
    ] {
        assert!(granted(rules, &all).is_empty(), "{why}");
    }
    let unasked = granted(vec![allowed(WIKI, "read", None)], &["write"]);
    assert!(unasked.is_empty(), "{unasked:?}");
}

#[test]
fn a_scope_is_one_plain_word_of_an_api_and_none_of_the_logins_own() {
    let mistake = |resource: Option<&str>, api_scopes: &[&str], rule: &str| {
        let api = RegisteredApp {
            resource: resource.map(str::to_owned),
            api_scopes: names(api_scopes),
            allowed_scopes: vec![allowed(WIKI, rule, None)],
            ..RegisteredApp::default()
        };
        api.find_scopes_mistake().unwrap_or_default()
    };
    assert_eq!(mistake(Some(WIKI), &["orders:read"], "read"), "");
    assert!(mistake(None, &["read"], "read").contains("needs `resource`"));
    assert!(mistake(Some(WIKI), &["read"; 201], "read").contains("more than 200"));

    for (scope, why) in [
        ("read write", "must be one word"),
        ("read,write", "must be one word"),
        ("", "must be one word"),
        ("openid", "of the login service itself"),
        ("offline_access", "of the login service itself"),
    ] {
        assert!(
            mistake(Some(WIKI), &[scope], "read").contains(why),
            "{scope}"
        );
        assert!(
            mistake(Some(WIKI), &["read"], scope).contains(why),
            "{scope}"
        );
    }
}
