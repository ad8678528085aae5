//! The login service in front of any 2 of 3 D-TAs. Initialising them takes long, so one test goes through the group's
//! whole life.

use rustix::process::Signal;
use serde_json::json;

use super::{miracl, permit_expiry, rotation};
use crate::common::Dta;
use crate::common::customer::TestCustomer;
use crate::common::login_instance::LoginInstance;
use crate::common::process::wait_for;
use crate::developers::tunnel::MachineFleet;

const NAMES: [&str; 3] = ["one", "two", "three"];

#[test]
fn devices_outlive_the_split_and_the_login_does_without_any_one_member() {
    let mut instance = LoginInstance::start();
    let mut three = LoginInstance::unlocked_dta("three");
    instance.add_enrolled_user("ann");
    let status = instance.json("status");
    assert!(status.get("spare").is_none(), "{status}");
    let _stock = split_brings_the_new_member_what_was_revoked(&instance, &three);
    for (name, dta) in NAMES
        .into_iter()
        .zip([&instance.dtas[0], &instance.dtas[1], &three])
    {
        frozen_member_is_named_and_costs_no_enrolment(&instance, name, dta);
    }
    revocation_reaches_a_member_that_was_away(&mut instance, &mut three);
    restore_waits_for_t_lists_and_a_start_makes_do_with_one(&mut instance, &three);
    a_new_key_and_machines_need_only_two(&mut instance, &mut three);
}

/// Returns the customer for MIRACL's client, whose files the verifier reads.
fn split_brings_the_new_member_what_was_revoked(
    instance: &LoginInstance,
    three: &Dta,
) -> TestCustomer {
    let members = [&instance.dtas[0], &instance.dtas[1], three];
    let section = instance.customer.section(three);
    let share = instance.customer.arg("etc/dta/login/server-share");
    instance.customer.split(
        &members,
        &format!("--threshold 2 --add {section:?} --server-share {share:?}"),
    );
    // The verifier still has the old file, so the new member does not hear of this.
    let lost = revoked(instance, "lost");
    assert!(instance.json("status")["owed"] == 0 && !lists(instance, "three", &lost));

    let stock = register_group_customer(&members);
    let customer = stock.path("customer.toml");
    let share = stock.path("server.share");
    instance.configure(
        "verifier",
        "customer = '../../../customer.toml'\nstock_clients = true",
    );
    instance.configure(
        "verifier",
        &format!("stock_customer = {customer:?}\nstock_server_share = {share:?}"),
    );
    instance.add_app("shop --stock --redirect https://shop.example/cb");
    reload_until_all_serve(instance);
    wait_for("the revocation", || lists(instance, "three", &lost));
    instance.customer.finish_split(&members);
    instance.log_in("ann", "pin").ok();
    stock
}

fn frozen_member_is_named_and_costs_no_enrolment(instance: &LoginInstance, name: &str, dta: &Dta) {
    let proxy = dta.proxy.as_ref().unwrap();
    proxy.signal(Signal::STOP);
    let user = format!("without-{name}");
    instance.add_enrolled_user(&user);
    instance.log_in(&user, "pin").ok();
    miracl::enrol_and_log_in(instance, &format!("stock-{user}"));
    wait_for("the member's name", || {
        let status = instance.json("status");
        status["spare"] == 0 && status["dtas"][name].is_string()
    });
    wait_for("the gauge", || {
        instance.monitor_replies("/metrics")[0]
            .contains("\ndta_login_dtas_spare{role=\"verifier\"} 0\n")
    });
    wait_for("the log", || {
        let names_it = |line: &str| {
            line.contains("is not answering") && line.contains(&format!("D-TA {name}"))
        };
        instance.read("verifier.log").lines().any(names_it)
    });
    proxy.signal(Signal::CONT);
    reload_until_all_serve(instance);
}

fn revocation_reaches_a_member_that_was_away(instance: &mut LoginInstance, three: &mut Dta) {
    three.proxy.as_ref().unwrap().signal(Signal::STOP);
    instance.start_verifier();
    assert_eq!(instance.json("status")["lacks_lists"], false);
    let stolen = revoked(instance, "stolen");
    assert!(lists(instance, "one", &stolen) && lists(instance, "two", &stolen));
    assert_eq!(instance.json("status")["owed"], 1);
    // It may also complain of the split, which has used a copy of the login's key.
    let doctor = instance.run("doctor --root .").stdout;
    assert!(
        doctor.contains("three: not serving")
            && doctor.contains("tolerates no more outages")
            && doctor.contains("for all users until")
            && !doctor.contains("nobody can enrol"),
        "{doctor}"
    );
    // The requests that it has not read die with it.
    three.proxy = None;
    three.start_proxy();
    reload_until_all_serve(instance);
    wait_for("the last confirmation", || {
        instance.json("status")["owed"] == 0
    });
    assert!(lists(instance, "three", &stolen));
}

fn restore_waits_for_t_lists_and_a_start_makes_do_with_one(
    instance: &mut LoginInstance,
    three: &Dta,
) {
    instance.run("backup --out night.db").ok();
    revoked(instance, "ann");
    instance.verifier = None;
    three.proxy.as_ref().unwrap().signal(Signal::STOP);
    instance.empty_postgres();
    instance
        .run("restore night.db --root . --discard-restrictions")
        .ok();
    instance.start_verifier();
    wait_for("two whole lists", || instance.run("status").code == 0);
    assert_eq!(instance.json("status")["waiting_for"], json!([]));
    assert!(instance.log_in("ann", "pin").failed(4).contains("revoked"));
    instance.log_in("without-one", "pin").ok();

    // One device has no permit when a second member goes.
    permit_expiry::turn_permits_off(instance);
    instance.add_enrolled_user("late");
    instance.configure("verifier", "permits = 'required'");
    instance.dtas[1].proxy = None;
    instance.start_verifier();
    let output = instance.run("status");
    let status = output.stdout.clone();
    assert!(
        output.failed(1).contains(permit_expiry::RUN_OUT),
        "{status}"
    );
    assert!(
        status.contains("too few D-TAs have sent their revocation lists")
            && status.contains("nobody can enrol without 1 more"),
        "{status}"
    );
    let added = instance.run("user add too-late --no-mail");
    assert!(
        added.stderr.contains(permit_expiry::NOBODY_ENROLS),
        "{added:?}"
    );
    instance.log_in("without-one", "pin").ok();
}

/// With one member away: a device moves to a new key of the group, and machines get passes.
fn a_new_key_and_machines_need_only_two(instance: &mut LoginInstance, three: &mut Dta) {
    instance.dtas[1].start_proxy();
    three.proxy.as_ref().unwrap().signal(Signal::CONT);
    let members = [&instance.dtas[0], &instance.dtas[1], &*three];
    let fleet = MachineFleet(TestCustomer::register(&members, "plant-machines"));
    fleet.0.split(&members, "--threshold 2 --new");

    // The helpers split only `customer.toml`.
    instance.write("k1.toml", &instance.read("customer.toml"));
    instance.configure("verifier", "customer = '../../../k1.toml'");
    rotation::rotate(instance, &members, "k2");
    instance.write("customer.toml", &instance.read("k2.toml"));
    wait_for("the new keys", || instance.run("request key").code == 0);
    instance.customer.split(&members, "--threshold 2 --new");
    instance.write("k2.toml", &instance.read("customer.toml"));
    rotation::configure(instance, "k2", false);

    three.proxy = None;
    instance.start_verifier();
    rotation::assert_device_moves(instance, "without-two");
    for name in ["broker", "a.plant"] {
        fleet.add(name);
    }
    fleet.run("machine renew").ok();
    fleet.connect(None);
    fleet.run("machine revoke a.plant").ok();
}

fn register_group_customer(members: &[&Dta]) -> TestCustomer {
    let stock = TestCustomer::register(&[], "stock");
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
fn revoked(instance: &LoginInstance, name: &str) -> String {
    if !instance.path(&format!("{name}.device")).exists() {
        instance.add_enrolled_user(name);
    }
    let user = instance.json(&format!("user revoke {name} --all"));
    user["devices"][0]["identity"].as_str().unwrap().to_owned()
}

fn lists(instance: &LoginInstance, dta: &str, identity: &str) -> bool {
    let list = instance.run(&format!(
        "request revocations --config customer.toml --dta {dta}"
    ));
    list.ok().contains(identity)
}

/// Without the reload, the verifier would ask again only after a minute.
fn reload_until_all_serve(instance: &LoginInstance) {
    instance.verifier.as_ref().unwrap().signal(Signal::HUP);
    wait_for("all three", || instance.json("status")["spare"] == 1);
}
