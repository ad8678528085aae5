//! A proxy in front of the portal that `behind` does not list, or that names no caller.

use serde_json::json;

use crate::common::login_instance::LoginInstance;
use crate::common::portal_client::TestPortalClient;
use crate::common::shell_commands::assert_contains;

const FORWARDED: &[&str] = &["x-forwarded-for: 192.0.2.7"];
const BEHIND: &str = "behind = { proxies = ['127.0.0.1'], header = 'X-Forwarded-For' }";

/// What the page is told, when a terminal and a phone send these header fields.
fn is_same_network(instance: &LoginInstance, terminal: &[&str], phone: &[&str]) -> bool {
    let mut client = TestPortalClient::new(instance);
    let grant = client.send("POST /device_authorization", terminal, "client_id=cli");
    let body = json!({ "code": grant.json()["user_code"] }).to_string();
    let fields = [phone, &["content-type: application/json"]].concat();
    let prompt = client.send("POST /api/approval", &fields, &body).json();
    prompt["same_address"].as_bool().unwrap()
}

#[test]
fn a_proxys_address_is_never_the_same_network() {
    let mut instance = LoginInstance::start();
    instance.add_app("cli --public --device-grant");
    assert!(is_same_network(&instance, &[], &[]));
    assert!(!is_same_network(&instance, FORWARDED, FORWARDED));
    assert!(!is_same_network(&instance, FORWARDED, &[]));
    assert!(!is_same_network(&instance, &[], FORWARDED));
    assert_contains(
        instance.portal.as_ref().unwrap().log(),
        "ignored x-forwarded-for from a peer that is not in `behind.proxies`",
    );
    assert!(instance.json("status login --root .")["shared_address"].is_null());

    instance.configure("portal", BEHIND);
    instance.start_portal();
    assert!(is_same_network(&instance, FORWARDED, FORWARDED));
    assert!(!is_same_network(&instance, &[], &[]));

    // An unlisted balancer in front of the listed proxy.
    let terminal = &["x-forwarded-for: 10.0.0.5, 198.51.100.7, 10.0.0.5"];
    let phone = &["x-forwarded-for: 203.0.113.9, 10.0.0.5"];
    assert!(!is_same_network(&instance, terminal, phone));
}

#[test]
fn one_address_for_all_users_is_a_hint_and_no_alert() {
    const HINT: &str = "all recent sign-ins came from 127.0.0.1";
    let mut instance = LoginInstance::start();
    for name in ["ann", "bob", "cyd", "dan", "eve"] {
        assert!(!instance.run("status login --root .").ok().contains(HINT));
        instance.add_enrolled_user(name);
        TestPortalClient::new(&instance).sign_in(name);
    }
    assert_contains(instance.run("status login --root .").ok(), HINT);
    assert_contains(instance.run("doctor --root .").stdout, HINT);
    assert!(!instance.monitor_replies("/metrics")[0].contains("address"));

    instance.configure("portal", BEHIND);
    instance.start_portal();
    let mut client = TestPortalClient::new(&instance);
    let answer = client.answer(
        "ann",
        crate::common::login_instance::PIN,
        &json!({ "to": "sign-in" }),
    );
    let fields = [FORWARDED[0], "content-type: application/json"];
    let accepted = client.send("POST /api/finish", &fields, &answer.unwrap().to_string());
    assert_eq!(accepted.status, 200);
    assert!(!instance.run("status login --root .").ok().contains(HINT));
}
