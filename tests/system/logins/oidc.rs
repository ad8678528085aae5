//! The points of the OpenID Basic profile and of RFC 9700, as `docs/design/conformance.md` lists them.

use std::collections::HashMap;

use base64::prelude::{BASE64_STANDARD, Engine};
use jsonwebtoken::jwk::JwkSet;
use jsonwebtoken::{DecodingKey, Validation};
use serde_json::{Value, json};

use crate::common::clock::{Clock, Monotonic};
use crate::common::http::Answer;
use crate::common::login_site::{ETC, LoginSite, PIN};
use crate::common::visitor::Visitor;

const BACK: &str = "redirect_uri=https://app.example/cb";
const ASK: &str = "client_id=app&response_type=code&scope=openid";
/// RFC 7636, appendix B.
const CHALLENGE: &str =
    "code_challenge=E9Melhoa2OwvFrEMTJguCHaoeK1t8URWbuGJSstw-cM&code_challenge_method=S256";
const VERIFIER: &str = "code_verifier=dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk";

/// Alice is signed in, and the verifier's clock stands still.
struct Scene {
    site: LoginSite,
    browser: Visitor,
    server: Visitor,
    secret: String,
}

type Parameters = HashMap<String, String>;

/// The parameters in the query or the fragment.
fn parameters(address: &str) -> Parameters {
    url::form_urlencoded::parse(address.split_once(['?', '#']).unwrap().1.as_bytes())
        .into_owned()
        .collect()
}

impl Scene {
    fn new() -> Self {
        let mut site = LoginSite::prepare("https");
        site.clock = Some(Clock::new(&site.path("clock"), Monotonic::Stays));
        let site = site.running();
        let secret = site
            .app("app --redirect https://app.example/cb --logout-redirect https://app.example/bye");
        site.app("spa --public --es256 --scope profile --redirect https://app.example/cb");
        site.enrolled("alice");
        site.enrolled("bob");
        let mut scene = Self {
            browser: Visitor::of(&site),
            server: Visitor::of(&site),
            site,
            secret,
        };
        scene.wait(0);
        scene.browser.sign_in("alice");
        scene
    }

    fn wait(&self, seconds: u64) {
        let clock = self.site.clock.as_ref().unwrap();
        clock.stop_at(clock.now() + seconds);
    }

    fn authorize(&mut self, query: &str) -> Parameters {
        parameters(
            self.browser
                .get(&format!("/authorize?{BACK}&{query}"))
                .header("location")
                .unwrap(),
        )
    }

    fn ask(&mut self, more: &str) -> Parameters {
        self.authorize(&format!("{ASK}{more}"))
    }

    fn type_pin(&mut self, name: &str, page: &Parameters) -> Parameters {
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

    fn post(&mut self, back: &Parameters, fields: &[&str], more: &str) -> Answer {
        self.server.send(
            "POST /token",
            fields,
            &format!("grant_type=authorization_code&code={}&{more}", back["code"]),
        )
    }

    fn redeem(&mut self, back: &Parameters, more: &str) -> Value {
        let basic = format!(
            "authorization: Basic {}",
            BASE64_STANDARD.encode(format!("%61pp:{}", self.secret))
        );
        self.post(back, &[&basic], more).json()
    }

    fn tokens(&mut self, more: &str) -> Value {
        let back = self.ask(more);
        self.redeem(&back, BACK)
    }

    fn claims(&mut self, tokens: &Value, audience: &str) -> Value {
        let token = text(&tokens["id_token"]);
        let keys = serde_json::from_value::<JwkSet>(self.server.get("/jwks").json()).unwrap();
        let header = jsonwebtoken::decode_header(token).unwrap();
        let mut rules = Validation::new(header.alg);
        rules.set_audience(&[audience]);
        rules.set_issuer(&[&self.site.issuer]);
        jsonwebtoken::decode(
            token,
            &DecodingKey::from_jwk(keys.find(&header.kid.unwrap()).unwrap()).unwrap(),
            &rules,
        )
        .unwrap()
        .claims
    }

    fn userinfo(&mut self, method: &str, tokens: &Value) -> Answer {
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
    let mut scene = Scene::new();
    let bare = scene.tokens(
        "&display=popup&ui_locales=se&claims_locales=se&acr_values=1&claims=%7B%7D&unknown=1",
    );
    let claims = scene.claims(&bare, "app");
    assert!(claims["nonce"].is_null() && claims["email"].is_null() && claims["iat"].is_u64());
    assert_eq!(claims["amr"], json!(["pin", "swk", "mfa"]));
    let all = scene.tokens("+groups+email+phone+address+profile+offline_access&nonce=n%261");
    assert_eq!(scene.claims(&all, "app")["nonce"], "n&1");
    let wanted = json!({ "sub": claims["sub"], "preferred_username": "alice", "email": "alice@example.com", "email_verified": true, "groups": ["staff"] });
    let in_body = scene.server.send(
        "POST /userinfo",
        &[],
        &format!("access_token={}", text(&all["access_token"])),
    );
    for answer in [
        scene.userinfo("GET", &all),
        scene.userinfo("POST", &all),
        in_body,
    ] {
        assert_eq!(answer.json(), wanted);
    }
    assert_eq!(
        scene
            .server
            .get(&format!(
                "/userinfo?access_token={}",
                text(&all["access_token"])
            ))
            .status,
        401
    );

    let back = scene.authorize(&format!(
        "client_id=spa&response_type=code&scope=email+openid+profile&{CHALLENGE}"
    ));
    let public = scene.post(&back, &[], &format!("client_id=spa&{BACK}&{VERIFIER}"));
    assert_eq!(
        (
            public.header("cache-control"),
            public.header("access-control-allow-origin")
        ),
        (Some("no-store"), Some("*"))
    );
    assert_eq!(public.json()["scope"], "openid profile");
    assert!(scene.claims(&public.json(), "spa")["email"].is_null());

    scene
        .site
        .run(&format!("app new-key --out {ETC}/next.pem"))
        .ok();
    scene.site.configure(
        "verifier",
        "id_token_keys = ['next.pem', 'id-token-rs256.pem']",
    );
    scene.site.run("app remove spa").ok();
    let next = scene.tokens("");
    assert_eq!(scene.claims(&next, "app"), scene.claims(&bare, "app"));
    assert_ne!(next["id_token"], bare["id_token"]);
    assert_eq!(scene.userinfo("GET", &public.json()).status, 401);
}

#[test]
fn a_code_works_once_and_a_second_use_revokes_the_token() {
    let mut scene = Scene::new();
    for pause in [0, 30, 600] {
        let back = scene.ask("");
        let tokens = scene.redeem(&back, BACK);
        scene.wait(pause);
        assert_eq!(scene.userinfo("GET", &tokens).status, 200);
        assert_eq!(scene.redeem(&back, BACK)["error"], "invalid_grant");
        assert_eq!(scene.userinfo("GET", &tokens).status, 401);
    }
    let late = scene.ask("");
    scene.wait(60);
    assert_eq!(scene.redeem(&late, BACK)["error"], "invalid_grant");
    for (asked, form) in [
        (CHALLENGE, BACK.to_owned()),
        (CHALLENGE, format!("{BACK}&{VERIFIER}x")),
        ("", format!("{BACK}&{VERIFIER}")),
        ("", format!("{BACK}/")),
        ("", String::new()),
    ] {
        let back = scene.ask(&format!("&{asked}"));
        assert_eq!(
            scene.redeem(&back, &form)["error"],
            "invalid_grant",
            "{form}"
        );
    }
    for (who, status) in [
        ("app".to_owned(), 401),
        ("app&client_secret=x".to_owned(), 401),
        ("spa".to_owned(), 400),
        (format!("app&client_secret={}", scene.secret), 200),
    ] {
        let back = scene.ask(&format!("&{CHALLENGE}"));
        assert_eq!(
            scene
                .post(&back, &[], &format!("{BACK}&{VERIFIER}&client_id={who}"))
                .status,
            status,
            "{who}"
        );
    }
    let tokens = scene.tokens("");
    scene.site.run("user disable alice").ok();
    assert_eq!(scene.userinfo("GET", &tokens).status, 401);
}

#[test]
fn redirect_addresses_match_exactly_and_other_errors_go_back() {
    let mut scene = Scene::new();
    for address in [
        "",
        "https://app.example/cb/",
        "https://APP.example/cb",
        "https://app.example/cb%3Fx",
        "https://app.example:443/cb",
        "https://app.example/bye",
        &format!("https://evil.example&{BACK}"),
    ] {
        let page = scene
            .browser
            .get(&format!("/authorize?{ASK}&redirect_uri={address}"));
        assert_eq!(
            (page.status, page.header("location")),
            (400, None),
            "{address}"
        );
        assert!(String::from_utf8_lossy(&page.body).contains("unknown-redirect"));
    }
    for (query, error) in [
        (ASK.replace("code", ""), "invalid_request"),
        (ASK.replace("code", "token"), "unsupported_response_type"),
        (ASK.replace("openid", "email"), "invalid_scope"),
        (ASK.replace("app", "spa"), "invalid_request"),
        (
            format!("{ASK}&{}", CHALLENGE.replace("S256", "plain")),
            "invalid_request",
        ),
        (format!("{ASK}&nonce=1&nonce=2"), "invalid_request"),
        (format!("{ASK}&prompt=none+login"), "invalid_request"),
        (format!("{ASK}&id_token_hint=a.b.c"), "invalid_request"),
        (format!("{ASK}&request=a.b."), "request_not_supported"),
        (
            format!("{ASK}&request_uri=urn:x"),
            "request_uri_not_supported",
        ),
    ] {
        let back = scene.authorize(&format!("{query}&state=a%0D%0A%26b"));
        assert_eq!(
            [&back["error"], &back["state"], &back["iss"]],
            [error, "a\r\n&b", &scene.site.issuer],
            "{query}"
        );
    }
    let posted = scene
        .server
        .send("POST /authorize", &[], &format!("{ASK}&{BACK}"));
    assert_eq!(posted.status, 303);
    let followed = scene.browser.get(posted.header("location").unwrap());
    assert!(parameters(followed.header("location").unwrap()).contains_key("code"));
}

#[test]
fn prompts_ages_and_hints_decide_whether_a_pin_is_typed() {
    let mut scene = Scene::new();
    let first = scene.tokens("");
    let began = scene.claims(&first, "app")["auth_time"].as_u64().unwrap();
    let hint = format!("&id_token_hint={}", text(&first["id_token"]));
    scene.wait(2);
    for more in [
        "&prompt=none",
        "&max_age=10000",
        "&login_hint=ALICE@example.com",
        &format!("{hint}&prompt=none"),
    ] {
        let tokens = scene.tokens(more);
        assert_eq!(scene.claims(&tokens, "app")["auth_time"], began, "{more}");
    }
    let framed = scene.browser.send(
        &format!("GET /authorize?{ASK}&{BACK}&prompt=none"),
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
        let page = scene.ask(more);
        let cookies = scene.browser.cookies.clone();
        let back = scene.type_pin(name, &page);
        let tokens = scene.redeem(&back, BACK);
        assert_eq!(scene.claims(&tokens, "app")["auth_time"], began + 2);
        scene.server.cookies = cookies;
        assert!(
            !scene.server.is_signed_in(),
            "each login has a new session id"
        );
    }
    assert_eq!(
        scene.ask(&format!("{hint}&prompt=none"))["error"],
        "login_required"
    );
    let page = scene.ask(&hint);
    assert_eq!(
        scene.browser.prove(
            "bob",
            &json!({ "to": "sign-in", "request": page["request"] })
        )["error"],
        "other-user"
    );
}

#[test]
fn a_login_ends_in_the_browser_and_the_tab_where_it_began() {
    let mut scene = Scene::new();
    // Both tabs arrive before either has a cookie.
    let [(first, mark), (second, _)] = ["&state=1", "&state=2"].map(|state| {
        scene.browser.cookies.clear();
        (scene.ask(state), scene.browser.cookies.clone())
    });
    scene.browser.cookies.extend(mark);
    let mut other = Visitor::of(&scene.site);
    let purpose = json!({ "to": "sign-in", "request": first["request"] });
    let marked = other.get(&format!("/authorize?{ASK}&{BACK}"));
    assert!(
        marked
            .header("set-cookie")
            .is_some_and(|cookie| cookie.starts_with("__Host-")
                && cookie.ends_with("Path=/; HttpOnly; SameSite=Lax; Secure"))
    );
    other.sign_in("alice");
    assert_eq!(other.prove("alice", &purpose)["error"], "stale-request");
    let answer = scene.browser.answer("alice", PIN, &purpose).unwrap();
    assert_eq!(other.api("finish", &answer)["error"], "stale-request");
    let onward = json!({ "onward": scene.browser.api("finish", &answer)["onward"] });
    assert_eq!(other.api("onward", &onward)["error"], "stale-request");

    let second = scene.type_pin("alice", &second);
    scene.wait(120);
    let first = parameters(text(&scene.browser.api("onward", &onward)["redirect"]));
    assert_eq!([&first["state"], &second["state"]], ["1", "2"]);
    assert!(scene.redeem(&first, BACK)["id_token"].is_string());
    assert_eq!(scene.browser.api("onward", &onward)["error"], "expired");

    // With the flag, `finish` itself gives the code, also only once and only to this browser.
    let third = scene.ask("&prompt=login&state=3");
    let purpose = json!({ "to": "sign-in", "request": third["request"] });
    let answer = scene.browser.answer("alice", PIN, &purpose).unwrap();
    assert_eq!(
        other.api("finish?onward", &answer)["error"],
        "stale-request"
    );
    let accepted = scene.browser.api("finish?onward", &answer);
    assert!(accepted["onward"].is_null(), "{accepted}");
    let third = parameters(text(&accepted["redirect"]));
    assert_eq!(third["state"], "3");
    assert!(scene.redeem(&third, BACK)["id_token"].is_string());
    assert_eq!(
        scene.browser.api("finish?onward", &answer)["error"],
        "expired"
    );
}

#[test]
fn only_an_id_token_of_this_session_logs_out_without_asking() {
    let mut scene = Scene::new();
    let tokens = scene.tokens("");
    let target = format!(
        "/logout?id_token_hint={}&state=s&post_logout_redirect_uri=https://app.example/bye",
        text(&tokens["id_token"])
    );
    for doubtful in [
        format!("{target}/"),
        target.replace("hint=", "hint=x"),
        target.replace("id_token_hint", "x"),
    ] {
        let page = scene.browser.get(&doubtful);
        assert!(
            page.header("location").unwrap().contains("#logout=") && scene.browser.is_signed_in(),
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
            scene
                .browser
                .send("POST /api/sign-out", fields, "{}")
                .status,
            400
        );
    }
    assert_eq!(
        scene.browser.get(&target).header("location"),
        Some("https://app.example/bye?state=s")
    );
    assert_eq!(scene.ask("&prompt=none")["error"], "login_required");
    assert_eq!(scene.userinfo("GET", &tokens).status, 401);

    scene.browser.sign_in("alice");
    let question = parameters(scene.browser.get(&target).header("location").unwrap());
    assert!(scene.browser.is_signed_in());
    assert_eq!(
        scene.browser.api("sign-out", &json!(question))["redirect"],
        "https://app.example/bye?state=s"
    );
    assert!(!scene.browser.is_signed_in());
}

#[test]
fn a_server_or_a_frame_ends_the_session_that_it_names_or_is_told_that_it_has_not() {
    let mut scene = Scene::new();
    for (method, fields) in [
        ("GET", &[][..]),
        ("POST", &[]),
        ("GET", &["sec-fetch-dest: iframe"]),
    ] {
        scene.browser.sign_in("alice");
        let hint = format!("id_token_hint={}", text(&scene.tokens("")["id_token"]));
        let mut call = |form: &str| {
            scene
                .server
                .send(&format!("{method} /logout?{form}"), fields, form)
                .status
        };
        assert_eq!(
            [call("client_id=app"), call(&format!("{hint}x"))],
            [400, 400]
        );
        assert!(scene.browser.is_signed_in());
        assert_eq!(call(&hint), 303);
        assert!(!scene.browser.is_signed_in(), "{method} {fields:?}");
    }
}

#[test]
fn answers_go_back_in_the_mode_that_was_asked_for_with_the_persons_names() {
    let mut scene = Scene::new();
    scene
        .site
        .run("user set alice --given-name Alice --family-name Abel")
        .ok();
    let back = scene.browser.get(&format!(
        "/authorize?{BACK}&{ASK}+profile&response_mode=fragment"
    ));
    let back = back.header("location").unwrap();
    assert!(back.starts_with("https://app.example/cb#code="), "{back}");
    let tokens = scene.redeem(&parameters(back), BACK);
    let claims = scene.claims(&tokens, "app");
    let discovery = scene.server.get("/.well-known/openid-configuration").json();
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
        let page = scene.browser.get(&format!(
            "/authorize?{BACK}&{ASK}&{more}&state=%22%3E%3Cb%3E"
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
        scene.server.get("/userinfo").header("www-authenticate"),
        Some("Bearer")
    );
}
