//! Somebody else uses the login's signing key.

use cli_support::confirmation::Question;
use rustix::process::Signal;

use crate::common::clock::FakeClock;
use crate::common::consent::assert_unanswered;
use crate::common::login_instance::{ETC, LoginInstance};
use crate::common::login_machine::{LoginMachine, await_health};
use crate::common::portal_client::TestPortalClient;
use crate::common::process::{next_second, wait_for};
use crate::common::shell_commands::assert_contains;

/// Has an attacker fetch a share at the first D-TA, and waits for the alarm.
pub(super) fn use_stolen_key(instance: &LoginInstance) {
    let found = || instance.json("status")["logs"]["found"].clone();
    let before = found();
    instance.customer.request_as_attacker(&instance.dtas[0]);
    instance.verifier.as_ref().unwrap().signal(Signal::HUP);
    wait_for("the alarm", || found() != before);
}

#[test]
fn a_copy_of_the_key_raises_an_alarm_that_ends_no_login_and_stays_until_it_is_acknowledged() {
    let mut instance = LoginInstance::start();
    instance.add_enrolled_user("alice");
    instance
        .run(&format!(
            "request server-share --config {ETC}/customer.toml"
        ))
        .ok();
    use_stolen_key(&instance);
    instance.start_verifier();
    let keyid = instance.customer.key.verifying_key().keyid();
    let alarm =
        format!("somebody else has used the login service's signing key {keyid} for 1 request");
    let gauge = |count| format!("\ndta_login_unknown_requests{{role=\"verifier\"}} {count}\n");
    wait_for("the lists", || instance.run("status").code == 0);
    assert_contains(instance.run("status").ok(), &alarm);
    assert_contains(instance.run("doctor --root .").stdout, &alarm);
    assert_contains(
        instance.run("user events").ok(),
        &format!("revoke the signing key {keyid}"),
    );
    assert_contains(&instance.monitor_replies("/metrics")[0], &gauge(1));
    instance.log_in("alice", "pin").ok();

    let unasked = instance.run("login acknowledge");
    assert_contains(&unasked.stdout, "a client share at one, in entry");
    assert_unanswered(&unasked, Question::AcknowledgeRequests);
    instance.run("login acknowledge --yes").ok();
    assert_contains(&instance.monitor_replies("/metrics")[0], &gauge(0));
    assert_contains(
        instance.run("login acknowledge --yes").stderr,
        "no unknown request",
    );
    use_stolen_key(&instance);
    assert_contains(instance.run("status").ok(), &alarm);
    instance.run("login acknowledge --yes").ok();

    // The login's own order comes first, and the thief's is signed with a copy.
    for (name, config) in [
        ("own", format!("{ETC}/customer.toml")),
        ("thief", "customer.toml".to_owned()),
    ] {
        let order = format!(
            "dta request new-key --out {name}.key; mkdir {name}-orders
             dta request sign-key --config {config} --key {name}.pub --out {name}-orders"
        );
        instance.customer.sh(&order).ok();
        let file = instance.customer.arg(&format!("{name}-orders"));
        instance.dtas[0]
            .sh(&format!(
                "dta customer key add login --signed-by {file}/one-*"
            ))
            .ok();
    }
    instance.verifier.as_ref().unwrap().signal(Signal::HUP);
    let status = || instance.run("status").stdout;
    wait_for("the alarm", || {
        status().contains("a further signing key at one")
    });
    assert_contains(status(), &alarm);
}

#[test]
#[ignore = "the gate changes the keys of a login with one machine"]
fn two_verifiers_on_postgres_take_new_keys_and_one_of_them_always_serves() {
    let instance = LoginInstance::prepare("https")
        .with_postgres(true)
        .running();
    let mut other = LoginMachine::join(&instance, "two");
    instance.add_enrolled_user("alice");
    let phone = super::machines::phone(&instance, "bob");
    use_stolen_key(&instance);

    instance
        .run("login request --new-keys --root . --out login.request")
        .ok();
    for dta in &instance.dtas {
        let [request, answer] =
            ["login.request", &dta.name].map(|name| instance.customer.arg(name));
        let accept =
            format!("dta customer accept {request} --ca-file ca.pem --yes >{answer}.answer");
        dta.sh(&format!("dta customer suspend login; {accept}"))
            .ok();
    }
    let since = next_second();
    let change = &format!(
        "login change one.answer two.answer --root . --yes --stolen --since {since} --no-break-in"
    );
    assert_contains(instance.run(change).failed(6), "login change --from");
    await_health(&instance, instance.port, 503);
    let secret = other
        .run(
            &instance,
            "app add app --redirect https://app.example/cb --json",
        )
        .ok();
    let secret = secret.parse::<serde_json::Value>().unwrap()["client_secret"].take();
    let bob_logs_in = |port| {
        phone
            .code(
                &mut TestPortalClient::at(&instance, port),
                secret.as_str().unwrap(),
            )
            .is_ok()
    };
    assert!(bob_logs_in(other.port));

    let copy = format!("login change --from {ETC} --root two");
    assert_unanswered(&instance.run(&copy), Question::CopyNewKeys);
    instance.run(&format!("{copy} --yes")).ok();
    assert_contains(instance.run(change).ok(), "The login service has new keys");
    other.servers[0] = None;
    other.start(&instance);
    for root in [".", "two"] {
        assert!(!instance.path(root).join(ETC).join("customer.key").exists());
    }
    instance.write("new-pin", "582930");
    let moved =
        instance.run("device login --device alice.device --pin-file pin --new-pin-file new-pin");
    assert_contains(moved.ok(), "moved to the new key");
    let status = instance.json("status");
    assert_eq!(status["logs"]["found"], status["logs"]["acknowledged"]);
    assert!(!instance.run("status").ok().contains("warning"));
}

#[test]
fn a_new_signing_key_finds_what_an_attacker_did_an_hour_before_it_came() {
    let mut instance = LoginInstance::start();
    use_stolen_key(&instance);
    instance.verifier = None;
    instance.customer.request_as_attacker(&instance.dtas[0]);
    let roles = "$(printf -- '--role %s ' enrol permit server-share revoke)";
    let order = format!(
        "dta request new-key --out next.key; mkdir orders
         dta request sign-key --config {ETC}/customer.toml --key next.pub --out orders {roles}
         cp next.key {ETC}/customer.key"
    );
    instance.customer.sh(&order).ok();

    let an_hour_later = |file| {
        let clock = FakeClock::machine_wide(&instance.customer.path(file));
        clock.set(3_600);
        Some(clock)
    };
    instance.clock = an_hour_later("login.clock");
    for (dta, file) in instance.dtas.iter_mut().zip(["one.clock", "two.clock"]) {
        let order = format!("{}/{}-*", instance.customer.arg("orders"), dta.name);
        dta.sh(&format!("dta customer key add login --signed-by {order}"))
            .ok();
        (dta.authority, dta.proxy, dta.clock) = (None, None, an_hour_later(file));
        dta.start_authority();
        dta.start_proxy();
        dta.unlock(&[1]);
    }
    instance.start_verifier();
    wait_for("the second alarm", || {
        instance.run("status").stdout.contains("for 2 requests")
    });
}
