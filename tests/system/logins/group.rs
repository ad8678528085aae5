//! The login in front of any 2 of 3 D-TAs. Founding them takes long, so one test goes through the group's whole life.

use rustix::process::Signal;
use serde_json::json;

use super::{rotation, stock, weekend};
use crate::building::tunnel::Fleet;
use crate::common::Dta;
use crate::common::customer::Customer;
use crate::common::login_site::LoginSite;
use crate::common::process::wait_for;

const NAMES: [&str; 3] = ["one", "two", "three"];

#[test]
fn devices_outlive_the_split_and_the_login_does_without_any_one_member() {
    let mut site = LoginSite::start();
    let mut three = LoginSite::found_dta("three");
    site.enrolled("ann");
    let status = site.json("user status");
    assert!(status.get("spare").is_none(), "{status}");
    let _stock = split_brings_the_new_member_what_was_revoked(&site, &three);
    for (name, dta) in NAMES
        .into_iter()
        .zip([&site.dtas[0], &site.dtas[1], &three])
    {
        frozen_member_is_named_and_costs_no_enrolment(&site, name, dta);
    }
    revocation_reaches_a_member_that_was_away(&mut site, &mut three);
    restore_waits_for_t_lists_and_a_start_makes_do_with_one(&mut site, &three);
    a_new_key_and_machines_need_only_two(&mut site, &mut three);
}

/// Returns the customer for MIRACL's client, whose files the verifier reads.
fn split_brings_the_new_member_what_was_revoked(site: &LoginSite, three: &Dta) -> Customer {
    let members = [&site.dtas[0], &site.dtas[1], three];
    let section = site.customer.section(three);
    let share = site.customer.arg("etc/dta/login/server-share");
    site.customer.split(
        &members,
        &format!("--threshold 2 --add {section:?} --server-share {share:?}"),
    );
    // The verifier still has the old file, so the new member does not hear of this.
    let lost = revoked(site, "lost");
    assert!(site.json("user status")["owed"] == 0 && !lists(site, "three", &lost));

    let stock = stock_group(&members);
    let customer = stock.path("customer.toml");
    let share = stock.path("server.share");
    site.configure(
        "verifier",
        "customer = '../../../customer.toml'\nstock_clients = true",
    );
    site.configure(
        "verifier",
        &format!("stock_customer = {customer:?}\nstock_server_share = {share:?}"),
    );
    site.app("shop --stock --redirect https://shop.example/cb");
    reload_until_all_serve(site);
    wait_for("the revocation", || lists(site, "three", &lost));
    site.customer.finish_split(&members);
    site.log_in("ann", "pin").ok();
    stock
}

fn frozen_member_is_named_and_costs_no_enrolment(site: &LoginSite, name: &str, dta: &Dta) {
    let proxy = dta.proxy.as_ref().unwrap();
    proxy.signal(Signal::STOP);
    let user = format!("without-{name}");
    site.enrolled(&user);
    site.log_in(&user, "pin").ok();
    stock::enrol_and_log_in(site, &format!("stock-{user}"));
    wait_for("the member's name", || {
        let status = site.json("user status");
        status["spare"] == 0 && status["dtas"][name].is_string()
    });
    wait_for("the gauge", || {
        site.monitored("/metrics")[0].contains("\ndta_login_dtas_spare{role=\"verifier\"} 0\n")
    });
    wait_for("the log", || {
        let names_it = |line: &str| {
            line.contains("is not answering") && line.contains(&format!("D-TA {name}"))
        };
        site.read("verifier.log").lines().any(names_it)
    });
    proxy.signal(Signal::CONT);
    reload_until_all_serve(site);
}

fn revocation_reaches_a_member_that_was_away(site: &mut LoginSite, three: &mut Dta) {
    three.proxy.as_ref().unwrap().signal(Signal::STOP);
    site.start_verifier();
    assert_eq!(site.json("user status")["lacks_lists"], false);
    let stolen = revoked(site, "stolen");
    assert!(lists(site, "one", &stolen) && lists(site, "two", &stolen));
    assert_eq!(site.json("user status")["owed"], 1);
    // It may also complain of the split, which has used a copy of the login's key.
    let doctor = site.run("doctor --root .").stdout;
    assert!(
        doctor.contains("D-TA three")
            && doctor.contains("no more parties may be away")
            && doctor.contains("everybody is covered until")
            && !doctor.contains("nobody can enrol"),
        "{doctor}"
    );
    // The requests that it has not read die with it.
    three.proxy = None;
    three.start_proxy();
    reload_until_all_serve(site);
    wait_for("the last confirmation", || {
        site.json("user status")["owed"] == 0
    });
    assert!(lists(site, "three", &stolen));
}

fn restore_waits_for_t_lists_and_a_start_makes_do_with_one(site: &mut LoginSite, three: &Dta) {
    site.run("user backup --out night.db").ok();
    revoked(site, "ann");
    site.verifier = None;
    three.proxy.as_ref().unwrap().signal(Signal::STOP);
    site.empty_postgres();
    site.run("user restore night.db").ok();
    site.start_verifier();
    wait_for("two whole lists", || site.run("user status").code == 0);
    assert_eq!(site.json("user status")["waiting_for"], json!([]));
    assert!(site.log_in("ann", "pin").failed(4).contains("revoked"));
    site.log_in("without-one", "pin").ok();

    // One device has no permit when a second member goes.
    weekend::turn_permits_off(site);
    site.enrolled("late");
    site.configure("verifier", "permits = 'required'");
    site.dtas[1].proxy = None;
    site.start_verifier();
    let ran = site.run("user status");
    let status = ran.stdout.clone();
    assert!(ran.failed(1).contains(weekend::RUN_OUT), "{status}");
    assert!(
        status.contains("too few parties have sent their revocations")
            && status.contains("nobody can enrol without 1 more"),
        "{status}"
    );
    let added = site.run("user add too-late --no-mail");
    assert!(added.stderr.contains(weekend::NOBODY_ENROLS), "{added:?}");
    site.log_in("without-one", "pin").ok();
}

/// With one member away: a device moves to a new key of the group, and machines get passes.
fn a_new_key_and_machines_need_only_two(site: &mut LoginSite, three: &mut Dta) {
    site.dtas[1].start_proxy();
    three.proxy.as_ref().unwrap().signal(Signal::CONT);
    let members = [&site.dtas[0], &site.dtas[1], &*three];
    let fleet = Fleet(Customer::of(&members, "plant-machines"));
    fleet.0.split(&members, "--threshold 2 --new");

    // The helpers split only `customer.toml`.
    site.write("k1.toml", &site.read("customer.toml"));
    site.configure("verifier", "customer = '../../../k1.toml'");
    rotation::rotate(site, &members, "k2");
    site.write("customer.toml", &site.read("k2.toml"));
    wait_for("the new keys", || site.run("request key").code == 0);
    site.customer.split(&members, "--threshold 2 --new");
    site.write("k2.toml", &site.read("customer.toml"));
    rotation::configure(site, "k2", false);

    three.proxy = None;
    site.start_verifier();
    rotation::moves(site, "without-two");
    for name in ["broker", "a.plant"] {
        fleet.add(name);
    }
    fleet.run("machine renew").ok();
    fleet.connect(None);
    fleet.run("machine revoke a.plant").ok();
}

fn stock_group(members: &[&Dta]) -> Customer {
    let stock = Customer::of(&[], "stock");
    for dta in members {
        let key = stock.arg("customer.pub");
        let suite = "--suite=MILAGRO";
        dta.operator(&format!(
            "customer add stock --key {key:?} {suite:?} --accept-milagro-risk"
        ))
        .ok();
    }
    stock.pin_again(members, "");
    wait_for("the new customer", || stock.request("key").code == 0);
    stock.split(members, "--threshold 2 --new");
    let out = stock.arg("server.share");
    stock.request(&format!("server-share --out {out:?}")).ok();
    stock
}

/// Revokes the user's device, and returns its identity. Enrols the user first if there is none.
fn revoked(site: &LoginSite, name: &str) -> String {
    if !site.path(&format!("{name}.device")).exists() {
        site.enrolled(name);
    }
    let user = site.json(&format!("user revoke {name} --all"));
    user["devices"][0]["identity"].as_str().unwrap().to_owned()
}

fn lists(site: &LoginSite, dta: &str, identity: &str) -> bool {
    let list = site.run(&format!(
        "request revocations --config customer.toml --dta {dta}"
    ));
    list.ok().contains(identity)
}

/// Without the reload, the verifier would ask again only after a minute.
fn reload_until_all_serve(site: &LoginSite) {
    site.verifier.as_ref().unwrap().signal(Signal::HUP);
    wait_for("all three", || site.json("user status")["spare"] == 1);
}
