//! What needs real processes to show: a lost state directory, a restore, false and unnamed lists, mail, a hanging D-TA.

use std::fs;
use std::sync::mpsc;

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::common::login_site::{DATABASE, ETC, LoginSite, PIN};
use crate::common::process::wait_for;
use crate::common::visitor::Visitor;
use crate::storage::backup::{backup, lose_the_disk, restore};

fn device(site: &LoginSite, name: &str) -> Value {
    site.json(&format!("user show {name}"))["devices"][0].take()
}

#[test]
fn setup_requires_the_proof_and_the_doctor_warns_without_it() {
    let mut site = LoginSite::start();
    site.enrolled("alice");
    let mut visitor = Visitor::of(&site);
    let mut answer = visitor
        .answer("alice", PIN, &json!({ "to": "sign-in" }))
        .unwrap();
    answer["proof"].take();
    assert_eq!(visitor.api("finish", &answer)["error"], "proof-required");
    let warns = |site: &LoginSite| {
        site.run("doctor --root .")
            .stdout
            .contains("ten guesses a month")
    };
    assert!(!warns(&site));
    site.configure("verifier", "require_proof = false");
    site.start_verifier();
    assert!(warns(&site));
}

#[test]
fn a_lost_state_directory_is_refused_until_a_restore_or_a_new_beginning() {
    let mut site = LoginSite::start();
    site.enrolled("alice");
    let invitation = site.run("user add bob").ok();
    site.run("user backup --out night.db").ok();
    assert!(
        site.run("user restore night.db")
            .failed(1)
            .contains("stop it first")
    );
    for (command, users) in [("user restore night.db", 2), ("user new-database", 0)] {
        site.verifier = None;
        fs::remove_dir_all(site.path(DATABASE).with_file_name("")).unwrap();
        site.empty_postgres();
        let said = site
            .run(&format!("verifier --config {ETC}/verifier.toml"))
            .failed(1);
        assert!(
            said.contains("empty") && said.contains("dta restore FILE"),
            "{said}"
        );
        assert!(
            site.run("user restore pin")
                .failed(4)
                .contains("cannot restore pin")
        );
        site.run(command).ok();
        site.start_verifier();
        assert_eq!(site.json("user status")["users"], users);
        assert_eq!(site.log_in("alice", "pin").code == 0, users > 0);
        assert!(
            site.enrol("bob", &invitation)
                .failed(4)
                .contains("used or expired")
        );
    }
}

#[test]
fn one_d_tas_list_blocks_a_device_across_its_outage_and_reaches_no_other() {
    let mut site = LoginSite::start();
    site.enrolled("ann");
    let identity = device(&site, "ann")["identity"]
        .as_str()
        .unwrap()
        .to_owned();
    site.run(&format!(
        "request revoke --config customer.toml --identity {identity} --dta one --from 2099-01-01"
    ))
    .ok();
    site.start_verifier();
    site.dtas[0].proxy = None;
    site.start_verifier();
    assert!(site.log_in("ann", "pin").failed(4).contains("revoked"));
    assert_eq!(device(&site, "ann")["listed_by"], json!(["one"]));
    assert_eq!(site.json("user status")["owed"], 0);
    assert!(
        !site
            .run("request revocations --config customer.toml --dta two")
            .ok()
            .contains(&identity)
    );
}

#[test]
fn a_revocation_that_only_a_restored_d_ta_knows_and_cannot_name_still_blocks() {
    let mut site = LoginSite::start();
    site.configure("verifier", "permits = 'off'");
    site.start_verifier();
    site.enrolled("ann");
    site.enrolled("bob");
    let identity = device(&site, "ann")["identity"]
        .as_str()
        .unwrap()
        .to_owned();
    site.run("user backup --out night.db").ok();
    site.verifier = None;
    backup(&site.dtas[0], "one.backup").ok();
    site.run(&format!(
        "request revoke --config customer.toml --identity {identity} --dta one"
    ))
    .ok();
    let one = &mut site.dtas[0];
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
    site.empty_postgres();
    site.run("user restore night.db").ok();
    site.start_verifier();
    wait_for("both whole lists", || site.run("user status").code == 0);
    assert!(site.log_in("ann", "pin").failed(4).contains("revoked"));
    site.log_in("bob", "pin").ok();
}

#[test]
fn an_announcement_that_could_not_be_sent_goes_out_after_a_kill() {
    let mut site = LoginSite::start();
    site.configure("verifier", "mail_command = ['false']");
    site.start_verifier();
    site.enrolled("ann");
    assert_eq!(site.json("user status")["mails"], 1);
    site.configure("verifier", "mail_command = ['tee', 'mail']");
    site.start_verifier();
    wait_for("an empty outbox", || site.json("user status")["mails"] == 0);
    assert!(site.read("mail").contains("“ann” was added"));
}

#[test]
fn while_a_d_ta_hangs_an_invitation_has_one_enrolment_in_flight_and_logins_go_on() {
    let site = LoginSite::start();
    site.enrolled("ann");
    let code = site
        .run("user add new")
        .ok()
        .trim()
        .split_once("code=")
        .unwrap()
        .1
        .to_owned();
    let user = site.json("user show new")["id"]
        .as_str()
        .unwrap()
        .to_owned();
    let hanging = site.dtas[1].proxy.as_ref().unwrap();
    let (tell, told) = mpsc::channel();
    hanging.signal(Signal::STOP);
    std::thread::scope(|scope| {
        for _ in 0..60 {
            let mut visitor = Visitor::of(&site);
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
        let login = site.log_in("ann", "pin");
        hanging.signal(Signal::CONT);
        assert!(refused >= 50 && login.code == 0, "{refused} {login:?}");
    });
}
