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
use super::stock::register_stock_customer;
use crate::common::customer::{Customer, random};
use crate::common::login_site::{ETC, LoginSite};
use crate::common::machine::{Machine, await_health};
use crate::common::phone::Phone;
use crate::common::process::{Server, dta, wait_for};
use crate::common::visitor::Visitor;
use crate::common::write_private;

const APP: &str = "app --refresh-tokens --redirect https://app.example/cb";

impl Machine {
    fn stop_verifier(&mut self) {
        assert_eq!(self.servers[0].take().unwrap().terminate(), 0);
    }

    /// It need not serve afterwards.
    fn start_verifier(&mut self, site: &LoginSite) {
        let line = format!("verifier --config {}", self.config("verifier"));
        let log = site.path(&format!("{}/verifier.log", self.root));
        let mut verifier = Server::start(site.command(dta(), &line), &log);
        verifier.wait_until("answering", || {
            self.run(site, "user events --last 1").code == 0
        });
        self.servers[0] = Some(verifier);
    }

    fn restart_with(&mut self, site: &LoginSite, file: &str) {
        self.stop_verifier();
        site.write(&self.config("verifier"), file);
        self.start_verifier(site);
    }

    fn reload_with(&self, site: &LoginSite, file: &str) {
        let verifier = self.servers[0].as_ref().unwrap();
        let reloads = || verifier.log().matches("reloaded the configuration").count();
        let before = reloads();
        site.write(&self.config("verifier"), file);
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

    fn file(&self, site: &LoginSite) -> String {
        site.read(&self.config("verifier"))
    }

    fn said(&self) -> String {
        self.servers[0].as_ref().unwrap().log()
    }
}

/// A person who is signed in, and an application with a refresh token of hers.
struct Alice {
    phone: Phone,
    browser: Visitor,
    secret: String,
    tokens: Value,
}

impl Alice {
    fn at(site: &LoginSite, secret: String) -> Self {
        let phone = phone(site, "alice");
        let mut browser = Visitor::of(site);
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
fn serves(site: &LoginSite, port: u16, id: &str) -> bool {
    let asking = format!(
        "/authorize?client_id={id}&response_type=code&scope=openid&redirect_uri=https://app.example/cb"
    );
    Visitor::at(site, port).get(&asking).status == 303
}

/// The settings in which each odd verifier differs.
fn odd_ones(site: &LoginSite) -> Vec<Value> {
    let mut status = site.json("user status");
    let verifiers = status["cluster"]["verifiers"].as_array_mut().unwrap();
    verifiers
        .iter_mut()
        .filter_map(|one| Some(one.get_mut("differs_in")?.take()))
        .collect()
}

#[test]
fn an_application_is_changed_once_for_all_machines_and_a_stale_file_changes_none() {
    let mut site = LoginSite::prepare("https").with_postgres(true).running();
    let mut two = Machine::join(&site, "two");
    let without = two.file(&site);
    let secret = site.app(APP);
    let mut alice = Alice::at(&site, secret);
    let ports = [site.port, two.port];
    let everywhere = |site: &LoginSite, id, is_served| {
        wait_for("the change", || {
            ports
                .iter()
                .all(|port| serves(site, *port, id) == is_served)
        });
    };
    everywhere(&site, "app", true);
    let mut browser = Visitor::at(&site, two.port);
    alice.phone.code_flow(&mut browser, &alice.secret).unwrap();

    // A machine whose file lacks the application can change it, also while its verifier is stopped.
    two.stop_verifier();
    two.run(&site, "app set app --name Renamed").ok();
    two.run(&site, "app add wiki --redirect https://app.example/cb")
        .ok();
    wait_for("the change", || serves(&site, site.port, "wiki"));
    assert_eq!(site.json("app list")[0]["name"], "Renamed");
    let with_wiki = two.file(&site);
    site.run("app remove wiki").ok();
    two.start_verifier(&site);
    everywhere(&site, "wiki", false);
    assert!(
        two.run(&site, "app list")
            .stderr
            .contains("for wiki, the [[app]] tables")
    );
    assert_eq!(odd_ones(&site), [(); 0].map(|()| json!(null)));

    let stale = with_wiki.replace("name = \"Renamed\"", "groups = [\"payroll\"]");
    two.restart_with(&site, &stale);
    await_health(&site, two.port, 200);
    alice.phone.code_flow(&mut browser, &alice.secret).unwrap();
    assert!(alice.is_still_in());
    assert!(
        two.said().contains("the change is not in force"),
        "{}",
        two.said()
    );
    assert!(two.run(&site, "user status").ok().contains("dta app apply"));
    assert_eq!(odd_ones(&site), [json!(["app"])]);

    // Files from git: a reload on any machine counts, and so does a restart of all.
    let table = |id| {
        format!(
            "\n[[app]]\nid = '{id}'\npublic = false\nsecret_sha256 = '{}'\nredirect = ['https://app.example/cb']\n",
            login::random::<32>()
        )
    };
    let first = table("first");
    let second = table("second");
    two.reload_with(&site, &format!("{stale}{first}"));
    everywhere(&site, "first", true);
    assert!(alice.is_still_in());
    two.restart_with(&site, &format!("{without}{second}"));
    assert!(!serves(&site, two.port, "second"));
    let own = site.read(&format!("{ETC}/verifier.toml"));
    let (own, _) = own.split_once("[[app]]").unwrap();
    site.write(&format!("{ETC}/verifier.toml"), &format!("{own}{second}"));
    site.start_verifier();
    everywhere(&site, "second", true);
    // A command has added it, so no file takes it away unasked.
    assert!(alice.is_still_in());
    assert_eq!(site.json("app apply")["changed"], json!(["app", "first"]));
    everywhere(&site, "app", false);
}

#[test]
fn a_new_signing_key_takes_over_once_a_d_ta_accepts_it_and_every_verifier_has_it() {
    let mut site = LoginSite::prepare("https").with_postgres(true).running();
    let mut alice = Alice::at(&site, site.app(APP));
    let mut two = Machine::join(&site, "two");
    site.run("request new-key --out next.key").ok();
    let use_next_key = |site: &LoginSite, root: &str| {
        let line = format!("key_file = {:?}", site.path("next.key"));
        site.configure_file(&format!("{root}/{ETC}/customer.toml"), &line);
    };

    // Even a verifier that runs alone ends nothing for a key that no D-TA takes.
    site.verifier.take().unwrap().terminate();
    use_next_key(&site, "two");
    two.restart_with(&site, &two.file(&site));
    await_health(&site, two.port, 503);
    site.start_verifier();
    await_health(&site, site.port, 200);
    let roles = ["enrol", "permit", "revoke"]
        .map(|role| ["--role", role])
        .concat();
    for dta in &site.dtas {
        site.customer
            .add_key(dta, &site.customer.arg("next.pub"), &roles)
            .ok();
    }
    wait_for("the D-TAs", || {
        two.run(&site, "user status")
            .stdout
            .contains("one: answers")
    });
    two.reload_with(&site, &two.file(&site));
    let said = two.run(&site, "user status").failed(1);
    assert!(
        said.contains("at this machine")
            && said.contains("these verifiers serve")
            && said.contains("signing key is not the site's"),
        "{said}"
    );
    assert!(
        two.run(&site, "user add bob")
            .failed(1)
            .contains("signing key")
    );
    assert!(
        site.run("user status")
            .ok()
            .contains("serves nobody (signing-key), and differs from the others in key_file")
    );
    // The wrong one is alone while the right one restarts.
    site.verifier.take().unwrap().terminate();
    two.reload_with(&site, &two.file(&site));
    site.start_verifier();
    await_health(&site, site.port, 200);
    assert!(alice.is_still_in());

    use_next_key(&site, ".");
    site.start_verifier();
    for port in [site.port, two.port] {
        await_health(&site, port, 200);
    }
    assert!(!alice.is_still_in());
    alice.browser.take_turns(&[site.port, two.port]);
    alice
        .phone
        .code_flow(&mut alice.browser, &alice.secret)
        .unwrap();
}

/// A wrong value for each setting that must agree, with the other keys that it needs.
fn wrong_values(site: &LoginSite, other: &Customer) -> Vec<(&'static str, String)> {
    let customer = other.arg("customer.toml");
    let share = other.arg("share");
    other.request(&format!("server-share --out {share:?}")).ok();
    let other = format!("customer = {customer:?}\nserver_share = {share:?}");
    let stock = format!(
        "stock_clients = true\nstock_customer = {:?}\nstock_server_share = {:?}",
        site.path("stock.toml"),
        site.path("stock.share")
    );
    register_stock_customer(site);
    site.write("logo.png", "<svg/>");
    write_private(
        &site.path("own.pem"),
        &site.read(&format!("{ETC}/id-token-rs256.pem")),
    );
    let plain = [
        ("issuer", "'https://old.example'".to_owned()),
        ("page", "'https://old.example'".to_owned()),
        ("id_token_keys", format!("[{:?}]", site.path("own.pem"))),
        (
            "application_ca_file",
            format!("{:?}", site.path(ETC).join("ca.pem")),
        ),
        ("logo", format!("{:?}", site.path("logo.png"))),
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
    let dice = |key: &str| base::sha256(format!("{seed} {key}").as_bytes()).0;
    let site = LoginSite::prepare("https").with_postgres(true).running();
    let mut alice = Alice::at(&site, site.app(APP));
    let [right, mut odd] = ["two", "three"].map(|root| Machine::join(&site, root));
    let other = Customer::of(&[&site.dtas[0], &site.dtas[1]], "other");
    let mut cases = wrong_values(&site, &other);
    cases.sort_by_key(|(key, _)| dice(key));
    let own = "portal_socket portal_users operator_socket state_dir database monitor_listen monitor_callers";
    assert_eq!(
        BTreeSet::from_iter(cases.iter().map(|(key, _)| *key).chain(own.split(' '))),
        BTreeSet::from_iter(base::config::field_names::<Config>().iter().copied())
    );
    let busy = phone(&site, "busy");
    let invitation = site.run("user add late").ok();
    let secret = alice.secret.clone();
    let good = odd.file(&site);
    let done = AtomicU32::new(0);
    let is_over = AtomicBool::new(false);
    alice.browser.take_turns(&[site.port, right.port]);
    scope(|threads| {
        let load = threads.spawn(|| {
            let mut browser = Visitor::of(&site);
            browser.take_turns(&[right.port, site.port]);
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
            let by_restart = *key == "app" || dice(key)[31] % 2 == 0;
            let mut give = |file: &str| match by_restart {
                true => odd.restart_with(&site, file),
                false => odd.reload_with(&site, file),
            };
            give(&wrong.to_string());
            let named = odd_ones(&site);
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
    odd.reload_with(&site, &good);
    assert!(odd_ones(&site).is_empty());
    site.enrol("late", &invitation).ok();
}

#[test]
fn a_dump_is_noticed_by_a_verifier_with_an_empty_disk() {
    let mut site = LoginSite::prepare("https").with_postgres(true).running();
    let mut alice = Alice::at(&site, site.app(APP));
    let empty_disk = |site: &mut LoginSite| {
        site.verifier = None;
        fs::remove_dir_all(site.path("var/lib/dta-login/login")).unwrap();
    };
    empty_disk(&mut site);
    site.start_verifier();
    assert!(
        site.verifier
            .as_ref()
            .unwrap()
            .log()
            .contains("cannot know whether")
    );
    assert!(alice.is_still_in());

    let dump = site
        .cluster()
        .client("pg_dump")
        .arg("login")
        .output()
        .unwrap();
    site.run("user disable alice").ok();
    empty_disk(&mut site);
    site.empty_postgres();
    fs::write(site.path("dump"), dump.stdout).unwrap();
    let mut psql = site.cluster().client("psql");
    assert!(
        psql.args(["login", "-f"])
            .arg(site.path("dump"))
            .output()
            .unwrap()
            .status
            .success()
    );
    site.start_verifier();
    await_health(&site, site.port, 200);
    assert!(
        site.verifier
            .as_ref()
            .unwrap()
            .log()
            .contains("an older copy")
    );
    assert!(!alice.is_still_in() && serves(&site, site.port, "app"));
}
