//! One of several verifiers is stale or misconfigured. It harms no other, and is named.

use std::collections::BTreeSet;
use std::fs;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::thread::{scope, sleep};
use std::time::Duration;

use login_server::verifier::Config;
use rustix::process::Signal;
use serde_json::{Value, json};

use super::machines::{OnDrop, phone};
use super::miracl::register_miracl_customer;
use crate::common::customer::{TestCustomer, random};
use crate::common::login_instance::{ETC, LoginInstance};
use crate::common::login_machine::{LoginMachine, await_health};
use crate::common::phone::SimulatedPhone;
use crate::common::portal_client::TestPortalClient;
use crate::common::process::{ServerProcess, dta, wait_for};
use crate::common::shell_commands::assert_contains;
use crate::common::write_private;

const APP: &str = "app --refresh-tokens --redirect https://app.example/cb";

impl LoginMachine {
    fn stop_verifier(&mut self) {
        assert_eq!(self.servers[0].take().unwrap().terminate(), 0);
    }

    /// It need not serve afterwards.
    fn start_verifier(&mut self, instance: &LoginInstance) {
        let line = format!("verifier --config {}", self.config("verifier"));
        let log = instance.path(&format!("{}/verifier.log", self.root));
        let mut verifier = ServerProcess::start(instance.command(dta(), &line), &log);
        verifier.wait_until("answering", || {
            self.run(instance, "user events --last 1").code == 0
        });
        self.servers[0] = Some(verifier);
    }

    fn restart_with(&mut self, instance: &LoginInstance, file: &str) {
        self.stop_verifier();
        instance.write(&self.config("verifier"), file);
        self.start_verifier(instance);
    }

    fn reload_with(&self, instance: &LoginInstance, file: &str) {
        let verifier = self.servers[0].as_ref().unwrap();
        let reloads = || verifier.log().matches("reloaded the configuration").count();
        let before = reloads();
        instance.write(&self.config("verifier"), file);
        verifier.signal(Signal::HUP);
        wait_for("the reload", || {
            assert!(
                !verifier.log().contains("keeping the old"),
                "{}",
                verifier.log()
            );
            reloads() > before
        });
    }

    fn file(&self, instance: &LoginInstance) -> String {
        instance.read(&self.config("verifier"))
    }

    fn first_server_log(&self) -> String {
        self.servers[0].as_ref().unwrap().log()
    }
}

/// A person who is signed in, and an application with a refresh token of hers.
struct SignedInPerson {
    phone: SimulatedPhone,
    browser: TestPortalClient,
    secret: String,
    tokens: Value,
}

impl SignedInPerson {
    fn at(instance: &LoginInstance, secret: String) -> Self {
        let phone = phone(instance, "alice");
        let mut browser = TestPortalClient::new(instance);
        let tokens = phone.code_flow(&mut browser, &secret).unwrap();
        Self {
            phone,
            browser,
            secret,
            tokens,
        }
    }

    fn is_still_in(&mut self) -> bool {
        let form = format!(
            "grant_type=refresh_token&client_id=app&client_secret={}&refresh_token={}",
            self.secret,
            self.tokens["refresh_token"].as_str().unwrap()
        );
        let answer = self.browser.send("POST /token", &[], &form);
        if answer.status == 200 {
            self.tokens = answer.json();
        }
        answer.status == 200 && self.browser.is_signed_in()
    }
}

/// Whether this machine takes a request of the application.
fn serves(instance: &LoginInstance, port: u16, id: &str) -> bool {
    let asking = format!(
        "/authorize?client_id={id}&response_type=code&scope=openid&redirect_uri=https://app.example/cb"
    );
    TestPortalClient::at(instance, port).get(&asking).status == 303
}

/// The settings in which each odd verifier differs.
fn odd_ones(instance: &LoginInstance) -> Vec<Value> {
    let mut status = instance.json("status");
    let verifiers = status["cluster"]["verifiers"].as_array_mut().unwrap();
    verifiers
        .iter_mut()
        .filter_map(|one| Some(one.get_mut("differs_in")?.take()))
        .collect()
}

#[test]
fn an_application_is_changed_once_for_all_machines_and_a_stale_file_changes_none() {
    let mut instance = LoginInstance::prepare("https")
        .with_postgres(true)
        .running();
    let mut two = LoginMachine::join(&instance, "two");
    let without = two.file(&instance);
    let secret = instance.add_app(APP);
    let mut alice = SignedInPerson::at(&instance, secret);
    let ports = [instance.port, two.port];
    let everywhere = |instance: &LoginInstance, id, is_served| {
        wait_for("the change", || {
            ports
                .iter()
                .all(|port| serves(instance, *port, id) == is_served)
        });
    };
    everywhere(&instance, "app", true);
    let mut browser = TestPortalClient::at(&instance, two.port);
    alice.phone.code_flow(&mut browser, &alice.secret).unwrap();

    // A machine whose file lacks the application can change it, also while its verifier is stopped.
    two.stop_verifier();
    two.run(&instance, "app set app --name Renamed").ok();
    two.run(&instance, "app add wiki --redirect https://app.example/cb")
        .ok();
    wait_for("the change", || serves(&instance, instance.port, "wiki"));
    assert_eq!(instance.json("app list")[0]["name"], "Renamed");
    let with_wiki = two.file(&instance);
    instance.run("app remove wiki").ok();
    two.start_verifier(&instance);
    everywhere(&instance, "wiki", false);
    assert!(
        two.run(&instance, "app list")
            .stderr
            .contains("[[app]] tables for wiki differ")
    );
    assert_eq!(odd_ones(&instance), [(); 0].map(|()| json!(null)));

    let stale = with_wiki.replace("name = \"Renamed\"", "groups = [\"payroll\"]");
    two.restart_with(&instance, &stale);
    await_health(&instance, two.port, 200);
    alice.phone.code_flow(&mut browser, &alice.secret).unwrap();
    assert!(alice.is_still_in());
    assert!(
        two.first_server_log()
            .contains("the change is not in effect"),
        "{}",
        two.first_server_log()
    );
    assert!(two.run(&instance, "status").ok().contains("dta app apply"));
    assert_eq!(odd_ones(&instance), [json!(["app"])]);

    // Files from git: a reload on any machine counts, and so does a restart of all.
    let table = |id| {
        format!(
            "\n[[app]]\nid = '{id}'\npublic = false\nsecret_sha256 = '{}'\nredirect = ['https://app.example/cb']\n",
            login::random::<32>()
        )
    };
    let first = table("first");
    let second = table("second");
    two.reload_with(&instance, &format!("{stale}{first}"));
    everywhere(&instance, "first", true);
    assert!(alice.is_still_in());
    two.restart_with(&instance, &format!("{without}{second}"));
    assert!(!serves(&instance, two.port, "second"));
    let own = instance.read(&format!("{ETC}/verifier.toml"));
    let (own, _) = own.split_once("[[app]]").unwrap();
    instance.write(&format!("{ETC}/verifier.toml"), &format!("{own}{second}"));
    instance.start_verifier();
    everywhere(&instance, "second", true);
    // A command has added it, so no file takes it away unasked.
    assert!(alice.is_still_in());
    assert_eq!(
        instance.json("app apply --yes")["changed"],
        json!(["app", "first"])
    );
    everywhere(&instance, "app", false);
}

#[test]
fn a_new_signing_key_takes_over_once_a_d_ta_accepts_it_and_every_verifier_has_it() {
    let mut instance = LoginInstance::prepare("https")
        .with_postgres(true)
        .running();
    let mut alice = SignedInPerson::at(&instance, instance.add_app(APP));
    let mut two = LoginMachine::join(&instance, "two");
    instance.run("request new-key --out next.key").ok();
    let use_next_key = |instance: &LoginInstance, root: &str| {
        let line = format!("key_file = {:?}", instance.path("next.key"));
        instance.configure_file(&format!("{root}/{ETC}/customer.toml"), &line);
    };

    // Even a verifier that runs alone ends nothing for a key that no D-TA takes.
    instance.verifier.take().unwrap().terminate();
    use_next_key(&instance, "two");
    two.restart_with(&instance, &two.file(&instance));
    await_health(&instance, two.port, 503);
    instance.start_verifier();
    await_health(&instance, instance.port, 200);
    let roles = ["enrol", "permit", "revoke"]
        .map(|role| ["--role", role])
        .concat();
    for dta in &instance.dtas {
        instance
            .customer
            .add_key(dta, &instance.customer.arg("next.pub"), &roles)
            .ok();
    }
    wait_for("the D-TAs", || {
        two.run(&instance, "status").stdout.contains("one: healthy")
    });
    two.reload_with(&instance, &two.file(&instance));
    let printed = two.run(&instance, "status").failed(1);
    assert!(
        printed.contains("at this machine")
            && printed.contains("these verifiers last reported that they are available")
            && printed.contains("signing key differs from the login service's"),
        "{printed}"
    );
    assert!(
        two.run(&instance, "user add bob")
            .failed(1)
            .contains("signing key")
    );
    assert!(
        instance.run("status").ok().contains(
            "refuses all requests (signing-key), and differs from the others in key_file"
        )
    );
    // The wrong one is alone while the right one restarts.
    instance.verifier.take().unwrap().terminate();
    two.reload_with(&instance, &two.file(&instance));
    instance.start_verifier();
    await_health(&instance, instance.port, 200);
    assert!(alice.is_still_in());

    use_next_key(&instance, ".");
    instance.start_verifier();
    for port in [instance.port, two.port] {
        await_health(&instance, port, 200);
    }
    assert!(!alice.is_still_in());
    alice.browser.round_robin(&[instance.port, two.port]);
    alice
        .phone
        .code_flow(&mut alice.browser, &alice.secret)
        .unwrap();
}

/// A wrong value for each setting that must agree, with the other keys that it needs.
fn wrong_values(instance: &LoginInstance, other: &TestCustomer) -> Vec<(&'static str, String)> {
    let customer = other.arg("customer.toml");
    let share = other.arg("share");
    other.request(&format!("server-share --out {share:?}")).ok();
    let other = format!("customer = {customer:?}\nserver_share = {share:?}");
    let stock = format!(
        "stock_clients = true\nstock_customer = {:?}\nstock_server_share = {:?}",
        instance.path("stock.toml"),
        instance.path("stock.share")
    );
    register_miracl_customer(instance);
    instance.write("logo.png", "<svg/>");
    write_private(
        &instance.path("own.pem"),
        &instance.read(&format!("{ETC}/id-token-rs256.pem")),
    );
    let plain = [
        ("issuer", "'https://old.example'".to_owned()),
        ("page", "'https://old.example'".to_owned()),
        ("id_token_keys", format!("[{:?}]", instance.path("own.pem"))),
        (
            "application_ca_file",
            format!("{:?}", instance.path(ETC).join("ca.pem")),
        ),
        ("logo", format!("{:?}", instance.path("logo.png"))),
        (
            "previous",
            format!("{{ {}, last_day = 2999-01-01 }}", other.replace('\n', ", ")),
        ),
        (
            "app",
            "[{ id = 'app', public = true, groups = ['payroll'] }]".to_owned(),
        ),
    ];
    let short = [
        ("pin_digits", "4"),
        ("permits", "'off'"),
        ("session_idle_minutes", "1"),
        ("session_hours", "1"),
        ("refresh_days", "1"),
        ("refresh_idle_days", "1"),
        ("event_days", "1"),
        ("site_name", "'Old'"),
        ("help_contact", "'nobody'"),
        ("words", "{ en = { 'code.how' = 'Ask.' } }"),
        ("verify_at", "'https://old.example/verify'"),
        ("mail_command", "['false']"),
        ("mail_from", "'old@example.com'"),
        ("sms_command", "['false']"),
        ("phone_networks", "['192.0.2.0/24']"),
        ("third_factor", "true"),
        ("mail_recovery", "true"),
        ("mails_per_hour", "1"),
        ("require_proof", "false"),
        ("help_desk", "{ group = 'payroll' }"),
    ];
    let singles = plain
        .into_iter()
        .chain(short.map(|(key, value)| (key, value.to_owned())));
    let mut all = Vec::from_iter(singles.map(|(key, value)| (key, format!("{key} = {value}"))));
    all.extend(["customer", "server_share"].map(|key| (key, other.clone())));
    all.extend(
        ["stock_clients", "stock_customer", "stock_server_share"].map(|key| (key, stock.clone())),
    );
    all
}

#[test]
fn whichever_setting_is_wrong_at_one_verifier_of_three_the_others_serve_and_name_it() {
    let given = std::env::var("PROPTEST_RNG_SEED")
        .ok()
        .and_then(|seed| seed.parse().ok());
    let seed: u128 = given.unwrap_or_else(|| u128::from_le_bytes(random()));
    println!("PROPTEST_RNG_SEED={seed}");
    let shuffle_key = |key: &str| base::sha256(format!("{seed} {key}").as_bytes()).0;
    let instance = LoginInstance::prepare("https")
        .with_postgres(true)
        .running();
    let mut alice = SignedInPerson::at(&instance, instance.add_app(APP));
    let [right, mut odd] = ["two", "three"].map(|root| LoginMachine::join(&instance, root));
    let other = TestCustomer::register(&[&instance.dtas[0], &instance.dtas[1]], "other");
    let mut cases = wrong_values(&instance, &other);
    cases.sort_by_key(|(key, _)| shuffle_key(key));
    let own = "portal_socket portal_users operator_socket state_dir database monitor_listen monitor_callers log_events";
    assert_eq!(
        BTreeSet::from_iter(cases.iter().map(|(key, _)| *key).chain(own.split(' '))),
        BTreeSet::from_iter(base::config::field_names::<Config>().iter().copied())
    );
    let busy = phone(&instance, "busy");
    let invitation = instance.run("user add late").ok();
    let secret = alice.secret.clone();
    let good = odd.file(&instance);
    let done = AtomicU32::new(0);
    let is_over = AtomicBool::new(false);
    alice.browser.round_robin(&[instance.port, right.port]);
    scope(|threads| {
        let load = threads.spawn(|| {
            let mut browser = TestPortalClient::new(&instance);
            browser.round_robin(&[right.port, instance.port]);
            while !is_over.load(Ordering::SeqCst) {
                busy.code_flow(&mut browser, &secret).unwrap();
                // Its sessions would otherwise pile up, and its work would slow the test down.
                sleep(Duration::from_millis(50));
                done.fetch_add(1, Ordering::SeqCst);
            }
        });
        let _stops_it = OnDrop(|| is_over.store(true, Ordering::SeqCst));
        for (key, lines) in &cases {
            let mut wrong: toml::Table = good.parse().unwrap();
            wrong.extend(lines.parse::<toml::Table>().unwrap());
            // A reload with other tables is how an operator changes the applications.
            let by_restart = *key == "app" || shuffle_key(key)[31] % 2 == 0;
            let mut give = |file: &str| match by_restart {
                true => odd.restart_with(&instance, file),
                false => odd.reload_with(&instance, file),
            };
            give(&wrong.to_string());
            let named = odd_ones(&instance);
            let before = done.load(Ordering::SeqCst);
            assert!(
                matches!(&named[..], [Value::Array(keys)] if keys.contains(&json!(key))),
                "{key}: {named:?}"
            );
            wait_for("more logins", || {
                done.load(Ordering::SeqCst) > before || load.is_finished()
            });
            assert!(alice.is_still_in(), "{key}");
            if *key == "app" {
                give(&good);
            }
        }
    });
    odd.reload_with(&instance, &good);
    assert!(odd_ones(&instance).is_empty());
    instance.enrol("late", &invitation).ok();
}

#[test]
fn a_dump_is_noticed_by_a_verifier_with_an_empty_disk() {
    let mut instance = LoginInstance::prepare("https")
        .with_postgres(true)
        .running();
    let mut alice = SignedInPerson::at(&instance, instance.add_app(APP));
    let empty_disk = |instance: &mut LoginInstance| {
        instance.verifier = None;
        fs::remove_dir_all(instance.path("var/lib/dta-login/login")).unwrap();
    };
    empty_disk(&mut instance);
    instance.start_verifier();
    assert!(alice.is_still_in());

    let dump = instance
        .cluster()
        .client("pg_dump")
        .arg("login")
        .output()
        .unwrap();
    instance.run("user disable alice").ok();
    empty_disk(&mut instance);
    instance.empty_postgres();
    fs::write(instance.path("dump"), dump.stdout).unwrap();
    let mut psql = instance.cluster().client("psql");
    assert!(
        psql.args(["login", "-f"])
            .arg(instance.path("dump"))
            .output()
            .unwrap()
            .status
            .success()
    );
    instance.start_verifier();
    let status = instance.run("status").failed(1);
    assert!(status.contains("nobody can sign in"), "{status}");
    instance.run("login acknowledge --yes").ok();
    await_health(&instance, instance.port, 200);
    assert!(!alice.is_still_in() && serves(&instance, instance.port, "app"));
}

#[test]
fn a_verifier_does_not_start_beside_one_before_the_oldest_peer() {
    let mut instance = LoginInstance::prepare("https")
        .with_postgres(true)
        .running();
    instance.verifier = None;

    // This machine's own predecessor is no obstacle, even if it was killed.
    let sql = |instance: &LoginInstance, text| instance.cluster().sql("login", text);
    sql(&instance, "UPDATE verifier SET release = '0.9.0 (b27a60e)'");
    instance.start_verifier();

    instance.verifier = None;
    sql(
        &instance,
        "UPDATE verifier SET release = '0.9.0 (b27a60e)', name = 'old'",
    );
    let refusal = instance
        .run(&format!("verifier --config {ETC}/verifier.toml"))
        .failed(4);
    assert_contains(
        &refusal,
        "the verifier old, which has used this database in the last three minutes, runs a release before 0.10.0",
    );
    assert_contains(&refusal, "install release 0.10.0");

    sql(&instance, "UPDATE verifier SET seen_at = seen_at - 180");
    instance.start_verifier();
}
