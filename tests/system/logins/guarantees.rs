//! Guarantees that only real processes can show: a lost state directory, a restore, false and unnamed lists, email, a
//! hanging D-TA.

use std::fs;
use std::sync::mpsc;

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::common::login_instance::{DATABASE, ETC, LoginInstance, PIN};
use crate::common::portal_client::TestPortalClient;
use crate::common::process::wait_for;
use crate::storage::backup::{backup, lose_the_disk, restore};

fn device(instance: &LoginInstance, name: &str) -> Value {
    instance.json(&format!("user show {name}"))["devices"][0].take()
}

#[test]
fn the_proof_is_required_by_default_and_the_doctor_warns_without_it() {
    let mut instance = LoginInstance::start();
    let file = format!("{ETC}/verifier.toml");
    instance.write(
        &file,
        &instance.read(&file).replace("require_proof = true\n", ""),
    );
    instance.start_verifier();
    instance.add_enrolled_user("alice");
    let mut visitor = TestPortalClient::new(&instance);
    let mut answer = visitor
        .answer("alice", PIN, &json!({ "to": "sign-in" }))
        .unwrap();
    answer["proof"].take();
    assert_eq!(visitor.api("finish", &answer)["error"], "proof-required");
    let warns = |instance: &LoginInstance| {
        instance
            .run("doctor --root .")
            .stdout
            .contains("ten PIN guesses a month")
    };
    assert!(!warns(&instance));
    instance.configure("verifier", "require_proof = false");
    instance.start_verifier();
    assert!(warns(&instance));
}

#[test]
fn a_lost_state_directory_is_refused_until_a_restore_or_a_new_beginning() {
    let mut instance = LoginInstance::start();
    instance.add_enrolled_user("alice");
    let invitation = instance.run("user add bob").ok();
    instance.run("backup --out night.db").ok();
    assert!(
        instance
            .run("restore night.db")
            .failed(1)
            .contains("stop it first")
    );
    for (command, users) in [("restore night.db", 2), ("login new-database", 0)] {
        instance.verifier = None;
        fs::remove_dir_all(instance.path(DATABASE).with_file_name("")).unwrap();
        instance.empty_postgres();
        let printed = instance
            .run(&format!("verifier --config {ETC}/verifier.toml"))
            .failed(1);
        assert!(
            printed.contains("empty") && printed.contains("dta restore FILE"),
            "{printed}"
        );
        assert!(
            instance
                .run("restore pin")
                .failed(4)
                .contains("pin is not a backup")
        );
        instance.run(command).ok();
        instance.start_verifier();
        // No anchor is left to show that nobody was shut out since the backup.
        if users > 0 {
            let refusal = instance.log_in("alice", "pin").failed(1);
            assert!(refusal.contains("not available"), "{refusal}");
            instance.run("login acknowledge --yes").ok();
            wait_for("the lists", || instance.run("status").code == 0);
        }
        assert_eq!(instance.json("status")["users"], users);
        assert_eq!(instance.log_in("alice", "pin").code == 0, users > 0);
        assert!(
            instance
                .enrol("bob", &invitation)
                .failed(4)
                .contains("used or expired")
        );
    }
}

#[test]
fn one_d_tas_list_blocks_a_device_across_its_outage_and_reaches_no_other() {
    let mut instance = LoginInstance::start();
    instance.add_enrolled_user("ann");
    let identity = device(&instance, "ann")["identity"]
        .as_str()
        .unwrap()
        .to_owned();
    instance.run(&format!(
        "request revoke --config customer.toml --identity {identity} --dta one --from 2099-01-01"
    ))
    .ok();
    instance.start_verifier();
    instance.dtas[0].proxy = None;
    instance.start_verifier();
    assert!(instance.log_in("ann", "pin").failed(4).contains("revoked"));
    assert_eq!(device(&instance, "ann")["listed_by"], json!(["one"]));
    assert_eq!(instance.json("status")["owed"], 0);
    assert!(
        !instance
            .run("request revocations --config customer.toml --dta two")
            .ok()
            .contains(&identity)
    );
}

#[test]
fn a_revocation_that_only_a_restored_d_ta_knows_and_cannot_name_still_blocks() {
    let mut instance = LoginInstance::start();
    instance.configure("verifier", "permits = 'off'");
    instance.start_verifier();
    instance.add_enrolled_user("ann");
    instance.add_enrolled_user("bob");
    let identity = device(&instance, "ann")["identity"]
        .as_str()
        .unwrap()
        .to_owned();
    instance.run("backup --out night.db").ok();
    instance.verifier = None;
    backup(&instance.dtas[0], "one.backup").ok();
    instance
        .run(&format!(
            "request revoke --config customer.toml --identity {identity} --dta one"
        ))
        .ok();
    let one = &mut instance.dtas[0];
    lose_the_disk(one);
    let audit = one.arg("saved");
    restore(
        one,
        "one.backup",
        &format!("--audit {audit:?} --accept-older"),
    )
    .ok();
    one.start_authority();
    one.unlock(&[1]);
    instance.empty_postgres();
    instance
        .run("restore night.db --root . --discard-restrictions")
        .ok();
    instance.start_verifier();
    wait_for("both whole lists", || instance.run("status").code == 0);
    assert!(instance.log_in("ann", "pin").failed(4).contains("revoked"));
    instance.log_in("bob", "pin").ok();
}

#[test]
fn an_announcement_that_could_not_be_sent_goes_out_after_a_kill() {
    let mut instance = LoginInstance::start();
    instance.configure("verifier", "mail_command = ['false']");
    instance.start_verifier();
    instance.add_enrolled_user("ann");
    assert_eq!(instance.json("status")["mails"], 1);
    instance.configure("verifier", "mail_command = ['tee', 'mail']");
    instance.start_verifier();
    wait_for("an empty outbox", || instance.json("status")["mails"] == 0);
    assert!(instance.read("mail").contains("“ann” was added"));
}

#[test]
fn while_a_d_ta_hangs_an_invitation_has_one_enrolment_in_flight_and_logins_go_on() {
    let instance = LoginInstance::start();
    instance.add_enrolled_user("ann");
    let code = instance
        .run("user add new")
        .ok()
        .trim()
        .split_once("code=")
        .unwrap()
        .1
        .to_owned();
    let user = instance.json("user show new")["id"]
        .as_str()
        .unwrap()
        .to_owned();
    let hanging = instance.dtas[1].proxy.as_ref().unwrap();
    let (tell, told) = mpsc::channel();
    hanging.signal(Signal::STOP);
    std::thread::scope(|scope| {
        for _ in 0..60 {
            let mut visitor = TestPortalClient::new(&instance);
            let tell = tell.clone();
            let device = json!({ "mpin_id": format!("{user}{}", login::random::<16>()), "public_key": login::random::<65>() });
            let order = json!({ "code": code, "device": device, "label": "", "recipient": login::random::<32>() });
            scope.spawn(move || tell.send(visitor.api("enrol", &order)));
        }
        let refused = told
            .iter()
            .take(55)
            .filter(|reply| reply["error"] == "too-many")
            .count();
        let login = instance.log_in("ann", "pin");
        hanging.signal(Signal::CONT);
        assert!(refused >= 50 && login.code == 0, "{refused} {login:?}");
    });
}
