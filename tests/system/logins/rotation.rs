//! A new master key for the login, as docs/guide/login/new-key.md has it.

use serde_json::json;

use crate::common::Dta;
use crate::common::login_instance::{ETC, LoginInstance};
use crate::common::process::wait_for;

/// Rotates at these D-TAs, and writes `KEY.toml`, which pins only the new keys.
pub(super) fn rotate(instance: &LoginInstance, dtas: &[&Dta], key: &str) {
    let mut file: toml::Table = "key_file = 'customer.key'".parse().unwrap();
    let section = |dta: &&Dta| {
        let mut printed: toml::Table = dta
            .operator("customer rotate login --json")
            .ok()
            .parse::<serde_json::Value>()
            .unwrap()["customer_toml"]
            .as_str()
            .unwrap()
            .parse()
            .unwrap();
        let mut section = printed.remove("dta").unwrap()[0]
            .as_table()
            .unwrap()
            .clone();
        let keys = section["keys"].as_table_mut().unwrap();
        let newest = keys.keys().max().unwrap().clone();
        keys.retain(|version, _| version == newest);
        section.insert("ca_file".to_owned(), dta.arg("ca.pem").into());
        section
    };
    file.insert(
        "dta".to_owned(),
        Vec::from_iter(dtas.iter().map(section)).into(),
    );
    instance.write(&format!("{key}.toml"), &file.to_string());
}

/// Fetches the server share of `KEY.toml`, and makes today's key the previous one.
pub(super) fn configure(instance: &LoginInstance, key: &str, new_pin: bool) {
    wait_for("the new key", || {
        instance
            .run(&format!(
                "request server-share --config {key}.toml --out {key}.share"
            ))
            .code
            == 0
    });
    let old: toml::Table = instance
        .read(&format!("{ETC}/verifier.toml"))
        .parse()
        .unwrap();
    instance.configure(
        "verifier",
        &format!(
            "customer = '../../../{key}.toml'\nserver_share = '../../../{key}.share'\n\
         [previous]\ncustomer = {}\nserver_share = {}\nlast_day = 2999-01-01\nnew_pin = {new_pin}",
            old["customer"], old["server_share"]
        ),
    );
}

#[test]
fn the_previous_master_key_must_differ_from_the_new_one() {
    let instance = LoginInstance::start();
    instance.configure(
        "verifier",
        "[previous]\ncustomer = 'customer.toml'\nserver_share = 'server-share'\nlast_day = 2999-01-01",
    );

    let file = instance.path(&format!("{ETC}/verifier.toml"));
    let refusal = login_server::verifier::LoadedVerifierConfig::read(&file).err();
    assert_eq!(
        refusal.map(|error| error.to_string()).as_deref(),
        Some("`previous` has the same master key as `customer`")
    );
}

/// The user's device is under the previous key, and then under the new one.
#[track_caller]
pub(super) fn assert_device_moves(instance: &LoginInstance, name: &str) {
    let left = || instance.json("status")["devices_to_move"].as_u64().unwrap();
    let before = left();
    for _ in 0..2 {
        instance.log_in(name, "pin").ok();
        assert_eq!(left(), before - 1);
    }
}

#[test]
fn a_device_moves_at_its_next_login_unless_a_d_ta_is_down() {
    let mut instance = LoginInstance::start();
    instance.add_enrolled_user("ann");
    instance.add_enrolled_user("ben");
    let copy = instance.read("ann.device");
    rotate(&instance, &[&instance.dtas[0], &instance.dtas[1]], "k2");
    configure(&instance, "k2", false);
    instance.start_verifier();
    assert!(
        instance
            .run("status")
            .ok()
            .contains("old key   2 devices of 2 users; they can move until 2999")
    );
    assert_device_moves(&instance, "ann");

    let file = format!("{ETC}/verifier.toml");
    let settings = instance.read(&file);
    for (year, state) in [("2020", "cannot move"), ("2999", "old key")] {
        instance.write(&file, &settings.replace("2999-", &format!("{year}-")));
        instance.start_verifier();
        let list = instance.run("user list").ok();
        assert!(list.contains(&format!("{:<24} 1 device", "ann")), "{list}");
        assert!(
            list.contains(&format!("{:<24} {state:<11} ", "ben")),
            "{list}"
        );
    }

    instance.write("copy.device", &copy);
    assert!(instance.log_in("copy", "pin").failed(4).contains("removed"));

    instance.dtas[1].proxy = None;
    instance.log_in("ben", "pin").ok();
    assert_eq!(instance.json("status")["users_to_move"], json!(1));

    // Nobody is asked for a new PIN that could not be set up. This file would fail if it were read.
    let with_new_pin = settings.replace("new_pin = false", "new_pin = true");
    instance.write(&file, &with_new_pin);
    instance.start_verifier();
    let kept =
        instance.run("device login --device ben.device --pin-file pin --new-pin-file missing");
    assert!(
        kept.stderr.contains("moves to the new key later"),
        "{kept:?}"
    );
    kept.ok();
    instance.write(&file, &settings);

    instance.dtas[1].start_proxy();
    instance.start_verifier();
    assert_device_moves(&instance, "ben");

    for dta in &instance.dtas {
        dta.operator("customer retire login k1 --yes k1 --even-if-in-use")
            .ok();
    }
    instance.write(&file, &instance.read(&file).replace("2999", "2020"));
    instance.start_verifier();
    instance.log_in("ann", "pin").ok();
    assert!(!instance.run("status").ok().contains("old key"));
}
