//! Tokens for APIs, and each application's own claims. `random_scenarios` tests their invalidation.

use serde_json::{Value, json};

use super::fixture::{LoginFixture, assert_error_contains, assert_refusal};
use super::flow_helpers::{
    app, code_from_redirect, form, full_instance, jwt_part, new_browser, request_form, text,
};
use crate::access::AccessFlow;
use crate::settings::{ClaimRule, RegisteredApp};
use crate::users::UserUpdate;
use crate::{BrowserCookies, LoginContext, LoginRefusal, Result};

pub(super) const WIKI: &str = "https://wiki.example/api";

pub(super) fn resource_of(id: &str) -> String {
    format!("https://{id}.example/api")
}

/// `shop` and `wiki` become APIs, and each may call the other, also as a service.
pub(super) fn enable_apis(fixture: &mut LoginFixture) {
    for (id, other) in [("shop", "wiki"), ("wiki", "shop")] {
        fixture.change_app(id, |app| {
            (app.resource, app.may_call) = (Some(resource_of(id)), vec![resource_of(other)]);
            (app.introspect, app.client_credentials) = (true, true);
        });
    }
}

impl LoginContext<'_> {
    pub(super) fn request_service_token(&self, app: &str, more: &[(&str, &str)]) -> Result<Value> {
        let fields = [&[("grant_type", "client_credentials")], more].concat();
        self.handle_token_request(self.settings.app(app).unwrap(), &form(&fields))
    }

    pub(super) fn request_refresh_for(
        &self,
        app: &str,
        tokens: &Value,
        resource: &str,
    ) -> Result<Value> {
        let fields = [
            ("grant_type", "refresh_token"),
            ("refresh_token", text(&tokens["refresh_token"])),
            ("resource", resource),
        ];
        self.handle_token_request(self.settings.app(app).unwrap(), &form(&fields))
    }

    pub(super) fn is_active(&self, app: &str, tokens: &Value) -> bool {
        let answer = self.introspect_as(app, &tokens["access_token"]).unwrap();
        assert!(answer["active"] == true || answer == json!({ "active": false }));
        answer["active"] == true
    }

    pub(super) fn introspect_as(&self, app: &str, token: &Value) -> Result<Value> {
        let asked = form(&[("token", text(token))]);
        self.introspect(self.settings.app(app).unwrap(), &asked)
    }
}

pub(super) fn signed_in(groups: &[&str]) -> (LoginFixture, BrowserCookies) {
    let mut fixture = full_instance();
    let mut browser = new_browser();
    enable_apis(&mut fixture);
    let phone = fixture.enrol_user("kim", groups);
    fixture.sign_in_at(&mut browser, &phone).unwrap();
    (fixture, browser)
}

pub(super) fn rules(rows: &[[&str; 3]]) -> Vec<ClaimRule> {
    let rows = rows.iter().map(|row| row.map(str::to_owned));
    Vec::from_iter(rows.map(|[name, group, value]| ClaimRule { name, group, value }))
}

#[test]
fn a_token_for_an_api_opens_nothing_else_and_no_other_token_passes_for_one() {
    let (mut fixture, browser) = signed_in(&["staff"]);
    let back = |fixture: &LoginFixture, id, more: &[(&str, &str)]| {
        let asked = request_form(id, more);
        fixture.login().authorize(&asked, &browser).unwrap().url()
    };
    let code = code_from_redirect(&back(&fixture, "shop", &[("resource", WIKI)])).unwrap();
    let tokens = fixture.login().exchange_code_as("shop", &code).unwrap();
    let login = fixture.login();
    let token = text(&tokens["access_token"]);
    let claims = jwt_part(token, 1);
    assert_eq!(jwt_part(token, 0)["typ"], "at+jwt");
    assert_eq!([&claims["aud"], &claims["client_id"]], [WIKI, "shop"]);
    assert_eq!(tokens["expires_in"], 300);
    assert!(login.is_active("wiki", &tokens));
    assert_error_contains(login.claims_for(&tokens), "invalid_token");
    let hinted = back(&fixture, "shop", &[("id_token_hint", token)]);
    assert!(hinted.0.contains("is+not+an+ID+token"));
    let owner = text(&claims["jti"]).split('.').next().unwrap();
    let others = [
        tokens["id_token"].clone(),
        tokens["refresh_token"].clone(),
        json!(owner),
        json!(token[..token.len() - 4]),
    ];
    for other in others {
        let other = json!({ "access_token": other });
        assert!(!login.is_active("wiki", &other) && !login.is_active("shop", &other));
    }
    assert_error_contains(
        login.introspect_as("console", &json!(token)),
        "does not have introspect",
    );

    // The chain stays with its resource, and a refusal does not spend it.
    assert_error_contains(
        login.request_refresh_for("shop", &tokens, &resource_of("shop")),
        "for a different resource",
    );
    let next = login.request_refresh("shop", &tokens, "").unwrap();
    assert!(login.is_active("wiki", &next) && login.is_active("wiki", &tokens));
    let asked = form(&[("token", text(&next["access_token"]))]);
    login.revoke_token(app("shop", &fixture), &asked).unwrap();
    assert!(!login.is_active("wiki", &next) && !login.is_active("wiki", &tokens));
    drop(login);

    for more in [
        &[("resource", "https://wiki.example/api/")][..],
        &[("resource", WIKI); 2],
    ] {
        assert!(
            back(&fixture, "shop", more)
                .0
                .contains("error=invalid_target")
        );
    }
    // An application without `may_call` gets the token that it always got.
    let code = code_from_redirect(&back(&fixture, "console", &[("resource", WIKI)])).unwrap();
    let plain = fixture.login().exchange_code_as("console", &code).unwrap();
    fixture.login().claims_for(&plain).unwrap();

    fixture.change_app("wiki", |app| app.groups = vec!["admins".to_owned()]);
    let code = code_from_redirect(&back(&fixture, "shop", &[("resource", WIKI)])).unwrap();
    assert_error_contains(
        fixture.login().exchange_code_as("shop", &code),
        "none of this resource's groups",
    );
    let events = fixture.login().events(None, 1).unwrap();
    assert_eq!(
        (&*events[0].what, events[0].client.as_deref()),
        ("not-allowed", Some("wiki"))
    );
}

#[test]
fn a_service_gets_a_token_only_for_its_apis_and_no_person_has_its_sub() {
    let mut fixture = full_instance();
    enable_apis(&mut fixture);
    let tokens = fixture.login().request_service_token("shop", &[]).unwrap();
    let told = fixture
        .login()
        .introspect_as("wiki", &tokens["access_token"])
        .unwrap();
    assert_eq!([&told["sub"], &told["aud"]], ["service:shop", WIKI]);
    assert!(
        tokens
            .get("id_token")
            .or(tokens.get("refresh_token"))
            .is_none()
    );
    let login = fixture.login();
    assert_error_contains(
        login.request_service_token("console", &[]),
        "unauthorized_client",
    );
    assert_eq!(
        login
            .request_service_token("shop", &[("scope", "openid")])
            .unwrap()["scope"],
        ""
    );
    assert_error_contains(
        login.request_service_token("wiki", &[("resource", WIKI)]),
        "not in the application's may_call",
    );
    let asked = form(&[("token", text(&tokens["access_token"]))]);
    assert_error_contains(
        login.revoke_token(app("shop", &fixture), &asked),
        "unsupported_token_type",
    );
    drop(login);

    let phone = fixture.enrol_user("kim", &[]);
    let renamed = UserUpdate::named("service:shop");
    fixture
        .login()
        .update_user(phone.name.user(), &renamed)
        .unwrap();
    fixture.settings.miracl = Some(fixture.settings.master.clone());
    let login = fixture.login();
    let name = &phone.name;
    let admit = |flow| {
        let wiki = app("wiki", &fixture);
        login.with_user_lock(name.user(), |locked| {
            locked.admit(name.id(), wiki, flow).map(drop)
        })
    };
    admit(AccessFlow::Code).unwrap();
    assert_refusal(admit(AccessFlow::Miracl), LoginRefusal::NotAllowed);
    drop(login);

    fixture.change_app("shop", |app| app.may_call.push("urn:gone".to_owned()));
    assert_error_contains(
        fixture.login().request_service_token("shop", &[]),
        "resource is missing",
    );
    assert_error_contains(
        fixture
            .login()
            .request_service_token("shop", &[("resource", "urn:gone")]),
        "no application has",
    );
    fixture.change_app("shop", |app| app.client_credentials = false);
    assert!(!fixture.login().is_active("wiki", &tokens));
}

#[test]
fn an_application_gets_its_own_claims_and_only_the_groups_that_concern_it() {
    let (mut fixture, browser) = signed_in(&["staff", "admins", "union"]);
    fixture.change_app("shop", |app| {
        app.visible_groups = Some(vec!["staff".to_owned(), "sales".to_owned()]);
        app.claims = rules(&[
            ["role", "sales", "Seller"],
            ["role", "admins", "Admin"],
            ["role", "staff", "Viewer"],
            ["till", "sales", "open"],
        ]);
    });
    fixture.change_app("wiki", |app| {
        app.scopes = Some(vec!["groups".to_owned()]);
        app.list_claims = rules(&[
            ["policy", "staff", "read"],
            ["policy", "sales", "sell"],
            ["policy", "admins", "read"],
            ["policy", "admins", "write"],
        ]);
    });
    let shown = |claims: &Value| {
        let names = ["groups", "role", "till", "policy", "preferred_username"];
        json!(names.map(|name| &claims[name]))
    };
    let tokens = fixture.tokens(&browser, "shop", "openid groups profile");
    let login = fixture.login();
    for claims in [
        jwt_part(text(&tokens["id_token"]), 1),
        login.claims_for(&tokens).unwrap(),
        login
            .introspect_as("shop", &tokens["access_token"])
            .unwrap(),
    ] {
        assert_eq!(
            shown(&claims),
            json!([["staff"], "Admin", null, null, "kim"])
        );
    }
    let for_the_api = login.request_refresh_for("shop", &tokens, WIKI).unwrap();
    assert_eq!(for_the_api["scope"], "openid groups");
    let token = &for_the_api["access_token"];
    for claims in [
        jwt_part(text(token), 1),
        login.introspect_as("wiki", token).unwrap(),
    ] {
        assert_eq!(
            shown(&claims),
            json!([["staff"], null, null, ["read", "write"], null])
        );
        assert_eq!(claims["scope"], "openid groups");
    }

    // No claim that the login sets anywhere can come from a table.
    let all = [
        jwt_part(text(&tokens["id_token"]), 1),
        jwt_part(text(token), 1),
        login.introspect_as("wiki", token).unwrap(),
    ];
    let names = all
        .iter()
        .flat_map(|claims| claims.as_object().unwrap().keys());
    let names = names
        .map(String::as_str)
        .filter(|name| !["role", "policy"].contains(name));
    for name in names.chain([
        "Sub", "EMAIL", "nonce", "azp", "cnf", "nbf", "gender", "username",
    ]) {
        for key in ["claims", "list_claims"] {
            let message = mistake(&json!({ key: [{ "name": name, "group": "g", "value": "v" }] }));
            assert!(
                message.contains("is a registered claim"),
                "{name}: {message}"
            );
        }
    }
}

/// What is wrong with a public application that has these keys, beside an API.
fn mistake(keys: &Value) -> String {
    let mut table = keys.clone();
    (table["id"], table["public"]) = (json!("app"), json!(true));
    let api = json!({ "id": "api", "public": true, "resource": WIKI });
    let apps: Vec<RegisteredApp> = serde_json::from_value(json!([api, table])).unwrap();
    RegisteredApp::check_all(&apps).unwrap_err()
}

#[test]
fn a_table_with_a_mistake_about_apis_or_claims_is_refused_with_the_reason() {
    let rule = |name, value| json!([{ "name": name, "group": "staff", "value": value }]);
    for (keys, reason) in [
        (json!({ "resource": WIKI }), "already the resource of api"),
        (json!({ "resource": "shop" }), "must be a full URI"),
        (
            json!({ "may_call": ["https://a.example/#b"] }),
            "must be a full URI",
        ),
        (json!({ "introspect": true }), "require a client secret"),
        (json!({ "api_scopes": ["read"] }), "needs `resource`"),
        (
            json!({ "resource": "urn:a", "api_scopes": ["read write"] }),
            "must be one word",
        ),
        (
            json!({ "resource": "urn:a", "api_scopes": ["groups"] }),
            "a scope of the login service itself",
        ),
        (
            json!({ "allowed_scopes": [{ "resource": "wiki", "scope": "read" }] }),
            "must be a full URI",
        ),
        (
            json!({ "allowed_scopes": [{ "resource": WIKI, "scope": "read", "group": "" }] }),
            "not a valid name",
        ),
        (json!({ "default_resource": WIKI }), "must be in `may_call`"),
        (json!({ "service_groups": vec!["g"; 201] }), "more than 200"),
        (
            json!({ "scopes": ["orders:read"] }),
            "belong in `api_scopes`",
        ),
        (
            json!({ "client_credentials": true, "may_call": [WIKI] }),
            "require a client secret",
        ),
        (json!({ "visible_groups": [" staff"] }), "not a valid name"),
        (
            json!({ "claims": rule("_claim_names", "v") }),
            "must begin with a letter",
        ),
        (
            json!({ "claims": rule("name#de", "v") }),
            "must begin with a letter",
        ),
        (json!({ "claims": rule("role", "") }), "visible text"),
        (
            json!({ "claims": rule("role", "v"), "list_claims": rule("role", "v") }),
            "in both",
        ),
    ] {
        let message = mistake(&keys);
        assert!(message.contains(reason), "{keys}: {message}");
    }
}
