//! The checks that the verifier and the portal make before `login` decides anything. They need the running processes.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use base64::prelude::{BASE64_STANDARD, Engine};
use cli_support::confirmation::Question;
use serde_json::{Value, json};

use super::miracl::serve_miracl_clients;
use crate::common::consent::assert_unanswered;
use crate::common::login_instance::LoginInstance;
use crate::common::portal_client::TestPortalClient;

const SOCKETS: &str = "run/dta-login/login";
const CONSOLE: &str = "client_id=console&redirect_uri=https://console.example/";

/// Restarts the verifier with a help desk of the group `staff` and further `keys`. Returns the secret of its console.
fn open_help_desk(instance: &mut LoginInstance, keys: &str) -> String {
    let secret = instance.add_app("console --redirect https://console.example/");
    let socket = instance.path(SOCKETS).join("operator.sock");
    instance.configure("verifier", &format!("operator_socket = {socket:?}"));
    instance.configure(
        "verifier",
        &format!("[help_desk]\ngroup = 'staff'\napplication = 'console'\n{keys}"),
    );
    instance.start_verifier();
    secret
}

/// Posts `body` to a socket of the verifier. Returns `ANSWER:STATUS`, with the status `000` if the verifier hangs up.
fn post(
    instance: &LoginInstance,
    uid: Option<u32>,
    socket: &str,
    token: &str,
    body: &Value,
) -> String {
    let user = String::from_iter(
        uid.map(|uid| format!("setpriv --reuid {uid} --regid {uid} --clear-groups")),
    );
    let line = format!(
        "{user} curl -qs --noproxy * -w :%{{http_code}} --unix-socket {socket} --oauth2-bearer {token} -H idempotency-key:one -d {body} http://localhost/"
    );
    let output = instance
        .command("env", &line)
        .current_dir(instance.path(SOCKETS))
        .output();
    String::from_utf8(output.unwrap().stdout).unwrap()
}

#[test]
fn a_foreign_user_is_turned_away_at_each_socket_of_the_verifier() {
    let mut instance = LoginInstance::start();
    instance.configure("verifier", "portal_users = ['47110']");
    open_help_desk(&mut instance, "users = ['47111']");

    // The files let everybody in, so that only the verifier's own check is left.
    let sockets = ["verifier.sock", "console.sock", "operator.sock"];
    let set_mode =
        |path, mode| fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
    set_mode(instance.path(SOCKETS), 0o755);
    for socket in sockets {
        set_mode(instance.path(SOCKETS).join(socket), 0o666);
    }

    for (uid, expected) in [
        (0, [true, true, true]),
        (47_110, [true, false, false]),
        (47_111, [false, true, false]),
    ] {
        let answers =
            sockets.map(|socket| post(&instance, Some(uid), socket, "none", &json!({})) != ":000");
        assert_eq!(answers, expected, "uid {uid}");
    }
}

/// Opens a help desk, and returns the access token of its member hedy.
fn help_desk_token(instance: &mut LoginInstance) -> String {
    let secret = open_help_desk(instance, "admin_group = 'root'");
    instance.add_enrolled_user("hedy");
    let mut browser = TestPortalClient::new(instance);
    browser.sign_in("hedy");
    let back = browser.get(&format!(
        "/authorize?{CONSOLE}&response_type=code&scope=openid"
    ));
    let (_, code) = back.header("location").unwrap().split_once('?').unwrap();
    let form = format!("{CONSOLE}&client_secret={secret}&grant_type=authorization_code&{code}");
    let tokens = browser.send("POST /token", &[], &form).json();
    tokens["access_token"].as_str().unwrap().to_owned()
}

#[test]
fn a_script_promotes_no_user_whose_address_the_help_desk_gave() {
    let mut instance = LoginInstance::start();
    let token = help_desk_token(&mut instance);
    let user = json!({ "name": "kim", "full_name": "Kim", "email": "kim@example.com" });
    let add = json!({ "order": { "add": { "user": user, "by_mail": false } } });
    let answer = post(&instance, None, "console.sock", &token, &add);
    assert!(answer.ends_with(":200"), "{answer}");

    let before = instance.json("user show kim");
    let promote = "user set kim --add-group root";
    assert_unanswered(&instance.run(promote), Question::PromoteUser);
    assert_eq!(instance.json("user show kim"), before);
    assert_eq!(
        instance.json(&format!("{promote} --yes"))["groups"],
        json!(["root"])
    );
}

#[test]
fn the_consoles_socket_shows_nothing_beyond_the_role_that_the_verifier_knows() {
    let mut instance = LoginInstance::start();
    let token = &*help_desk_token(&mut instance);

    let claimed = json!({ "group": "staff", "application": "console", "admin_group": "staff" });
    for (token, sent, ending) in [
        (token, json!({ "order": { "show": "hedy" } }), "200"),
        ("unknown", json!({ "order": { "show": "hedy" } }), "401"),
        (
            token,
            json!({ "order": { "administer": "apps" } }),
            "only an administrator can do this:409",
        ),
        (
            token,
            json!({ "order": { "administer": "apps" }, "help_desk": claimed }),
            "after an upgrade:500",
        ),
    ] {
        let answer = post(&instance, None, "console.sock", token, &sent);
        assert!(answer.ends_with(ending), "{sent}: {answer}");
    }
}

#[test]
fn each_endpoint_checks_its_callers_secret_method_origin_and_cookie() {
    let instance = LoginInstance::start();
    serve_miracl_clients(&instance);
    let secret = instance.add_app("bank --stock --redirect https://bank.example/");
    instance.add_app("plain --redirect https://plain.example/");
    let mut visitor = TestPortalClient::new(&instance);

    for path in [
        "/token",
        "/introspect",
        "/revoke",
        "/par",
        "/device_authorization",
        "/dvs/verify",
        "/verification",
        "/otp/radius",
    ] {
        let are_refused = [secret.as_str(), "wrong"].map(|secret| {
            let field = format!(
                "authorization: Basic {}",
                BASE64_STANDARD.encode(format!("bank:{secret}"))
            );
            visitor.send(&format!("POST {path}"), &[&field], "").json()["error"] == "invalid_client"
        });
        assert_eq!(are_refused, [false, true], "{path}");
    }

    for (app, is_known) in [("bank", true), ("plain", false)] {
        let id = format!("x-miracl-cid: {app}");
        let origin = format!("origin: https://{app}.example");
        let answer = visitor.send("POST /registration", &[&id, &origin], "{}");
        assert_eq!(
            answer.json()["info"] != "the application is unknown",
            is_known
        );
        assert_eq!(
            answer.header("access-control-allow-origin").is_some(),
            is_known
        );
    }

    instance.add_enrolled_user("alice");
    visitor.sign_in("alice");
    let by_get = visitor.send(
        "GET /api/sign-out",
        &["content-type: application/json"],
        "{}",
    );
    assert!(by_get.status == 400 && visitor.is_signed_in());

    // A neighbouring host can set a cookie without the prefix.
    let session = visitor.cookies.remove("__Host-dta-session").unwrap();
    visitor.cookies.insert("dta-session".to_owned(), session);
    assert!(!visitor.is_signed_in());
}
