//! The points of the OpenID Basic profile and of RFC 9700, as this folder's `README.md` lists them.

use std::collections::HashMap;

use base64::prelude::{BASE64_STANDARD, Engine};
use jsonwebtoken::jwk::JwkSet;
use jsonwebtoken::{DecodingKey, Validation};
use serde_json::{Value, json};

use crate::common::http::HttpResponse;
use crate::common::login_instance::{ETC, LoginInstance, PIN};
use crate::common::portal_client::TestPortalClient;

pub(super) const REDIRECT: &str = "redirect_uri=https://app.example/cb";
const AUTHORIZE_QUERY: &str = "client_id=app&response_type=code&scope=openid";
/// RFC 7636, appendix B.
const CHALLENGE: &str =
    "code_challenge=E9Melhoa2OwvFrEMTJguCHaoeK1t8URWbuGJSstw-cM&code_challenge_method=S256";
const VERIFIER: &str = "code_verifier=dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk";

/// A login service with a browser and an application's server.
pub(super) struct OidcFixture {
    instance: LoginInstance,
    browser: TestPortalClient,
    server: TestPortalClient,
    secret: String,
}

type Parameters = HashMap<String, String>;

/// The parameters in the query or the fragment.
fn parameters(address: &str) -> Parameters {
    url::form_urlencoded::parse(address.split_once(['?', '#']).unwrap().1.as_bytes())
        .into_owned()
        .collect()
}

impl OidcFixture {
    /// Alice is signed in, and the verifier's clock stands still.
    fn new() -> Self {
        let instance = LoginInstance::prepare("https").with_clock();
        let mut fixture = Self::with_app(instance.running());
        let instance = &fixture.instance;
        instance.add_app("spa --public --es256 --scope profile --redirect https://app.example/cb");
        instance.add_enrolled_user("alice");
        instance.add_enrolled_user("bob");
        fixture.wait(0);
        fixture.browser.sign_in("alice");
        fixture
    }

    /// Registers the application `app`. Nobody is signed in.
    pub(super) fn with_app(instance: LoginInstance) -> Self {
        Self {
            secret: instance.add_app(
                "app --redirect https://app.example/cb --logout-redirect https://app.example/bye",
            ),
            browser: TestPortalClient::new(&instance),
            server: TestPortalClient::new(&instance),
            instance,
        }
    }

    fn wait(&self, seconds: u64) {
        if seconds > 0 {
            self.instance.wait_for_a_weeks_permits();
        }
        let clock = self.instance.clock.as_ref().unwrap();
        clock.stop_at(clock.now() + seconds);
    }

    fn authorize(&mut self, query: &str) -> Parameters {
        parameters(
            self.browser
                .get(&format!("/authorize?{REDIRECT}&{query}"))
                .header("location")
                .unwrap(),
        )
    }

    pub(super) fn ask(&mut self, more: &str) -> Parameters {
        self.authorize(&format!("{AUTHORIZE_QUERY}{more}"))
    }

    pub(super) fn type_pin(&mut self, name: &str, page: &Parameters) -> Parameters {
        let accepted = self.browser.prove(
            name,
            &json!({ "to": "sign-in", "request": page["request"] }),
        );
        parameters(
            self.browser
                .api("onward", &json!({ "onward": accepted["onward"] }))["redirect"]
                .as_str()
                .unwrap(),
        )
    }

    fn post(&mut self, back: &Parameters, fields: &[&str], more: &str) -> HttpResponse {
        self.server.send(
            "POST /token",
            fields,
            &format!("grant_type=authorization_code&code={}&{more}", back["code"]),
        )
    }

    pub(super) fn redeem(&mut self, back: &Parameters, more: &str) -> Value {
        let basic = format!(
            "authorization: Basic {}",
            BASE64_STANDARD.encode(format!("%61pp:{}", self.secret))
        );
        self.post(back, &[&basic], more).json()
    }

    fn tokens(&mut self, more: &str) -> Value {
        let back = self.ask(more);
        self.redeem(&back, REDIRECT)
    }

    pub(super) fn claims(&mut self, tokens: &Value, audience: &str) -> Value {
        let token = text(&tokens["id_token"]);
        let keys = serde_json::from_value::<JwkSet>(self.server.get("/jwks").json()).unwrap();
        let header = jsonwebtoken::decode_header(token).unwrap();
        let mut rules = Validation::new(header.alg);
        rules.set_audience(&[audience]);
        rules.set_issuer(&[&self.instance.issuer]);
        jsonwebtoken::decode(
            token,
            &DecodingKey::from_jwk(keys.find(&header.kid.unwrap()).unwrap()).unwrap(),
            &rules,
        )
        .unwrap()
        .claims
    }

    fn userinfo(&mut self, method: &str, tokens: &Value) -> HttpResponse {
        self.server.send(
            &format!("{method} /userinfo"),
            &[&format!(
                "authorization: Bearer {}",
                text(&tokens["access_token"])
            )],
            "",
        )
    }
}

#[track_caller]
fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

#[test]
fn claims_follow_scope_and_application_and_outlast_a_change_of_keys() {
    let mut fixture = OidcFixture::new();
    let bare = fixture.tokens(
        "&display=popup&ui_locales=se&claims_locales=se&acr_values=1&claims=%7B%7D&unknown=1",
    );
    let claims = fixture.claims(&bare, "app");
    assert!(claims["nonce"].is_null() && claims["email"].is_null() && claims["iat"].is_u64());
    assert_eq!(claims["amr"], json!(["pin", "swk", "mfa"]));
    let all = fixture.tokens("+groups+email+phone+address+profile+offline_access&nonce=n%261");
    assert_eq!(fixture.claims(&all, "app")["nonce"], "n&1");
    let wanted = json!({ "sub": claims["sub"], "preferred_username": "alice", "email": "alice@example.com", "email_verified": true, "groups": ["staff"] });
    let in_body = fixture.server.send(
        "POST /userinfo",
        &[],
        &format!("access_token={}", text(&all["access_token"])),
    );
    for answer in [
        fixture.userinfo("GET", &all),
        fixture.userinfo("POST", &all),
        in_body,
    ] {
        assert_eq!(answer.json(), wanted);
    }
    assert_eq!(
        fixture
            .server
            .get(&format!(
                "/userinfo?access_token={}",
                text(&all["access_token"])
            ))
            .status,
        401
    );

    let back = fixture.authorize(&format!(
        "client_id=spa&response_type=code&scope=email+openid+profile&{CHALLENGE}"
    ));
    let public = fixture.post(&back, &[], &format!("client_id=spa&{REDIRECT}&{VERIFIER}"));
    assert_eq!(
        (
            public.header("cache-control"),
            public.header("access-control-allow-origin")
        ),
        (Some("no-store"), Some("*"))
    );
    assert_eq!(public.json()["scope"], "openid profile");
    assert!(fixture.claims(&public.json(), "spa")["email"].is_null());

    fixture
        .instance
        .run(&format!("app new-key --out {ETC}/next.pem"))
        .ok();
    fixture.instance.configure(
        "verifier",
        "id_token_keys = ['next.pem', 'id-token-rs256.pem']",
    );
    fixture.instance.run("app remove spa").ok();
    let next = fixture.tokens("");
    assert_eq!(fixture.claims(&next, "app"), fixture.claims(&bare, "app"));
    assert_ne!(next["id_token"], bare["id_token"]);
    assert_eq!(fixture.userinfo("GET", &public.json()).status, 401);
}

#[test]
fn a_code_works_once_and_a_second_use_revokes_the_token() {
    let mut fixture = OidcFixture::new();
    for pause in [0, 30, 600] {
        let back = fixture.ask("");
        let tokens = fixture.redeem(&back, REDIRECT);
        fixture.wait(pause);
        assert_eq!(fixture.userinfo("GET", &tokens).status, 200);
        assert_eq!(fixture.redeem(&back, REDIRECT)["error"], "invalid_grant");
        assert_eq!(fixture.userinfo("GET", &tokens).status, 401);
    }
    let late = fixture.ask("");
    fixture.wait(60);
    assert_eq!(fixture.redeem(&late, REDIRECT)["error"], "invalid_grant");
    for (asked, form) in [
        (CHALLENGE, REDIRECT.to_owned()),
        (CHALLENGE, format!("{REDIRECT}&{VERIFIER}x")),
        ("", format!("{REDIRECT}&{VERIFIER}")),
        ("", format!("{REDIRECT}/")),
        ("", String::new()),
    ] {
        let back = fixture.ask(&format!("&{asked}"));
        assert_eq!(
            fixture.redeem(&back, &form)["error"],
            "invalid_grant",
            "{form}"
        );
    }
    for (who, status) in [
        ("app".to_owned(), 401),
        ("app&client_secret=x".to_owned(), 401),
        ("spa".to_owned(), 400),
        (format!("app&client_secret={}", fixture.secret), 200),
    ] {
        let back = fixture.ask(&format!("&{CHALLENGE}"));
        assert_eq!(
            fixture
                .post(
                    &back,
                    &[],
                    &format!("{REDIRECT}&{VERIFIER}&client_id={who}")
                )
                .status,
            status,
            "{who}"
        );
    }
    let tokens = fixture.tokens("");
    fixture.instance.run("user disable alice").ok();
    assert_eq!(fixture.userinfo("GET", &tokens).status, 401);
}

#[test]
fn redirect_addresses_match_exactly_and_other_errors_go_back() {
    let mut fixture = OidcFixture::new();
    for address in [
        "",
        "https://app.example/cb/",
        "https://APP.example/cb",
        "https://app.example/cb%3Fx",
        "https://app.example:443/cb",
        "https://app.example/bye",
        &format!("https://evil.example&{REDIRECT}"),
    ] {
        let page = fixture.browser.get(&format!(
            "/authorize?{AUTHORIZE_QUERY}&redirect_uri={address}"
        ));
        assert_eq!(
            (page.status, page.header("location")),
            (400, None),
            "{address}"
        );
        assert!(String::from_utf8_lossy(&page.body).contains("unknown-redirect"));
    }
    for (query, error) in [
        (AUTHORIZE_QUERY.replace("code", ""), "invalid_request"),
        (
            AUTHORIZE_QUERY.replace("code", "token"),
            "unsupported_response_type",
        ),
        (AUTHORIZE_QUERY.replace("openid", "email"), "invalid_scope"),
        (AUTHORIZE_QUERY.replace("app", "spa"), "invalid_request"),
        (
            format!("{AUTHORIZE_QUERY}&{}", CHALLENGE.replace("S256", "plain")),
            "invalid_request",
        ),
        (
            format!("{AUTHORIZE_QUERY}&nonce=1&nonce=2"),
            "invalid_request",
        ),
        (
            format!("{AUTHORIZE_QUERY}&prompt=none+login"),
            "invalid_request",
        ),
        (
            format!("{AUTHORIZE_QUERY}&id_token_hint=a.b.c"),
            "invalid_request",
        ),
        (
            format!("{AUTHORIZE_QUERY}&request=a.b."),
            "request_not_supported",
        ),
        (
            format!("{AUTHORIZE_QUERY}&request_uri=urn:x"),
            "request_uri_not_supported",
        ),
    ] {
        let back = fixture.authorize(&format!("{query}&state=a%0D%0A%26b"));
        assert_eq!(
            [&back["error"], &back["state"], &back["iss"]],
            [error, "a\r\n&b", &fixture.instance.issuer],
            "{query}"
        );
    }
    let posted = fixture.server.send(
        "POST /authorize",
        &[],
        &format!("{AUTHORIZE_QUERY}&{REDIRECT}"),
    );
    assert_eq!(posted.status, 303);
    let followed = fixture.browser.get(posted.header("location").unwrap());
    assert!(parameters(followed.header("location").unwrap()).contains_key("code"));
}

#[test]
fn prompts_ages_and_hints_decide_whether_a_pin_is_typed() {
    let mut fixture = OidcFixture::new();
    let first = fixture.tokens("");
    let began = fixture.claims(&first, "app")["auth_time"].as_u64().unwrap();
    let hint = format!("&id_token_hint={}", text(&first["id_token"]));
    fixture.wait(2);
    for more in [
        "&prompt=none",
        "&max_age=10000",
        "&login_hint=ALICE@example.com",
        &format!("{hint}&prompt=none"),
    ] {
        let tokens = fixture.tokens(more);
        assert_eq!(fixture.claims(&tokens, "app")["auth_time"], began, "{more}");
    }
    let framed = fixture.browser.send(
        &format!("GET /authorize?{AUTHORIZE_QUERY}&{REDIRECT}&prompt=none"),
        &["sec-fetch-dest: iframe"],
        "",
    );
    assert_eq!(
        parameters(framed.header("location").unwrap())["error"],
        "login_required"
    );
    for (more, name) in [
        ("&max_age=1", "alice"),
        ("&max_age=0", "alice"),
        ("&prompt=login", "alice"),
        ("&login_hint=bob", "bob"),
    ] {
        let page = fixture.ask(more);
        let cookies = fixture.browser.cookies.clone();
        let back = fixture.type_pin(name, &page);
        let tokens = fixture.redeem(&back, REDIRECT);
        assert_eq!(fixture.claims(&tokens, "app")["auth_time"], began + 2);
        fixture.server.cookies = cookies;
        assert!(
            !fixture.server.is_signed_in(),
            "each login has a new session id"
        );
    }
    assert_eq!(
        fixture.ask(&format!("{hint}&prompt=none"))["error"],
        "login_required"
    );
    let page = fixture.ask(&hint);
    assert_eq!(
        fixture.browser.prove(
            "bob",
            &json!({ "to": "sign-in", "request": page["request"] })
        )["error"],
        "other-user"
    );
}

#[test]
fn a_login_ends_in_the_browser_and_the_tab_where_it_began() {
    let mut fixture = OidcFixture::new();
    // Both tabs arrive before either has a cookie.
    let [(first, mark), (second, _)] = ["&state=1", "&state=2"].map(|state| {
        fixture.browser.cookies.clear();
        (fixture.ask(state), fixture.browser.cookies.clone())
    });
    fixture.browser.cookies.extend(mark);
    let mut other = TestPortalClient::new(&fixture.instance);
    let purpose = json!({ "to": "sign-in", "request": first["request"] });
    let marked = other.get(&format!("/authorize?{AUTHORIZE_QUERY}&{REDIRECT}"));
    assert!(
        marked
            .header("set-cookie")
            .is_some_and(|cookie| cookie.starts_with("__Host-")
                && cookie.ends_with("Path=/; HttpOnly; SameSite=Lax; Secure"))
    );
    other.sign_in("alice");
    assert_eq!(other.prove("alice", &purpose)["error"], "stale-request");
    let answer = fixture.browser.answer("alice", PIN, &purpose).unwrap();
    assert_eq!(other.api("finish", &answer)["error"], "stale-request");
    let onward = json!({ "onward": fixture.browser.api("finish", &answer)["onward"] });
    assert_eq!(other.api("onward", &onward)["error"], "stale-request");

    let second = fixture.type_pin("alice", &second);
    fixture.wait(120);
    let first = parameters(text(&fixture.browser.api("onward", &onward)["redirect"]));
    assert_eq!([&first["state"], &second["state"]], ["1", "2"]);
    assert!(fixture.redeem(&first, REDIRECT)["id_token"].is_string());
    assert_eq!(fixture.browser.api("onward", &onward)["error"], "expired");

    // With the flag, `finish` itself gives the code, also only once and only to this browser.
    let third = fixture.ask("&prompt=login&state=3");
    let purpose = json!({ "to": "sign-in", "request": third["request"] });
    let answer = fixture.browser.answer("alice", PIN, &purpose).unwrap();
    assert_eq!(
        other.api("finish?onward", &answer)["error"],
        "stale-request"
    );
    let accepted = fixture.browser.api("finish?onward", &answer);
    assert!(accepted["onward"].is_null(), "{accepted}");
    let third = parameters(text(&accepted["redirect"]));
    assert_eq!(third["state"], "3");
    assert!(fixture.redeem(&third, REDIRECT)["id_token"].is_string());
    assert_eq!(
        fixture.browser.api("finish?onward", &answer)["error"],
        "expired"
    );
}

#[test]
fn only_an_id_token_of_this_session_logs_out_without_asking() {
    let mut fixture = OidcFixture::new();
    let tokens = fixture.tokens("");
    let target = format!(
        "/logout?id_token_hint={}&state=s&post_logout_redirect_uri=https://app.example/bye",
        text(&tokens["id_token"])
    );
    for doubtful in [
        format!("{target}/"),
        target.replace("hint=", "hint=x"),
        target.replace("id_token_hint", "x"),
    ] {
        let page = fixture.browser.get(&doubtful);
        assert!(
            page.header("location").unwrap().contains("#logout=") && fixture.browser.is_signed_in(),
            "{doubtful}"
        );
    }
    for fields in [
        &["content-type: text/plain"][..],
        &[
            "content-type: application/json",
            "origin: https://app.example",
        ],
    ] {
        assert_eq!(
            fixture
                .browser
                .send("POST /api/sign-out", fields, "{}")
                .status,
            400
        );
    }
    assert_eq!(
        fixture.browser.get(&target).header("location"),
        Some("https://app.example/bye?state=s")
    );
    assert_eq!(fixture.ask("&prompt=none")["error"], "login_required");
    assert_eq!(fixture.userinfo("GET", &tokens).status, 401);

    fixture.browser.sign_in("alice");
    let question = parameters(fixture.browser.get(&target).header("location").unwrap());
    assert!(fixture.browser.is_signed_in());
    assert_eq!(
        fixture.browser.api("sign-out", &json!(question))["redirect"],
        "https://app.example/bye?state=s"
    );
    assert!(!fixture.browser.is_signed_in());
}

#[test]
fn a_server_or_a_frame_ends_the_session_that_it_names_or_is_told_that_it_has_not() {
    let mut fixture = OidcFixture::new();
    for (method, fields) in [
        ("GET", &[][..]),
        ("POST", &[]),
        ("GET", &["sec-fetch-dest: iframe"]),
    ] {
        fixture.browser.sign_in("alice");
        let hint = format!("id_token_hint={}", text(&fixture.tokens("")["id_token"]));
        let mut call = |form: &str| {
            fixture
                .server
                .send(&format!("{method} /logout?{form}"), fields, form)
                .status
        };
        assert_eq!(
            [call("client_id=app"), call(&format!("{hint}x"))],
            [400, 400]
        );
        assert!(fixture.browser.is_signed_in());
        assert_eq!(call(&hint), 303);
        assert!(!fixture.browser.is_signed_in(), "{method} {fields:?}");
    }
}

#[test]
fn answers_go_back_in_the_mode_that_was_asked_for_with_the_persons_names() {
    let mut fixture = OidcFixture::new();
    fixture
        .instance
        .run("user set alice --given-name Alice --family-name Abel")
        .ok();
    let back = fixture.browser.get(&format!(
        "/authorize?{REDIRECT}&{AUTHORIZE_QUERY}+profile&response_mode=fragment"
    ));
    let back = back.header("location").unwrap();
    assert!(back.starts_with("https://app.example/cb#code="), "{back}");
    let tokens = fixture.redeem(&parameters(back), REDIRECT);
    let claims = fixture.claims(&tokens, "app");
    let discovery = fixture
        .server
        .get("/.well-known/openid-configuration")
        .json();
    assert_eq!(
        [
            &claims["name"],
            &claims["given_name"],
            &claims["family_name"]
        ],
        ["Alice Abel", "Alice", "Abel"]
    );
    assert_eq!(json!([claims["acr"]]), discovery["acr_values_supported"]);

    // The second has the mode in a request object: {"response_mode":"form_post"}.
    for (more, field) in [
        ("response_mode=form_post", "code"),
        (
            "request=e30.eyJyZXNwb25zZV9tb2RlIjoiZm9ybV9wb3N0In0.",
            "error",
        ),
    ] {
        let page = fixture.browser.get(&format!(
            "/authorize?{REDIRECT}&{AUTHORIZE_QUERY}&{more}&state=%22%3E%3Cb%3E"
        ));
        let page = String::from_utf8_lossy(&page.body);
        for part in [
            "action=\"https://app.example/cb\"",
            &format!("name=\"{field}\""),
            "value=\"&quot;&gt;&lt;b&gt;\"",
        ] {
            assert!(page.contains(part), "{page}");
        }
    }
    assert_eq!(
        fixture.server.get("/userinfo").header("www-authenticate"),
        Some("Bearer")
    );
}
