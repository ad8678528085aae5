//! Enrolment, tries and revocation.

use std::fs;
use std::sync::mpsc;

use serde_json::json;
use test_support::kills;

use crate::api::requests::twice_with_a_long_body;
use crate::common::login_site::{DATABASE, ETC, LoginSite, PIN};
use crate::common::process::wait_for;
use crate::common::pty::{Place, Pty};
use crate::common::visitor::Visitor;

mod smoke {
    use super::*;

    #[test]
    fn a_device_enrols_by_invitation_logs_in_and_is_locked_by_the_third_wrong_pin() {
        let site = LoginSite::start();
        site.enrolled("alice");
        assert!(
            site.enrol("again", &site.read("invitation"))
                .failed(4)
                .contains("used")
        );
        for dta in &site.dtas {
            assert_eq!(
                dta.audit_entries()
                    .iter()
                    .filter(|entry| entry["event"] == "client-share")
                    .count(),
                1
            );
        }
        site.log_in("alice", "wrong-pin").failed(4);
        assert!(
            site.log_in("alice", "pin")
                .ok()
                .contains("since the last login: 1")
        );
        for (pin, said) in [
            ("wrong-pin", "device: 2"),
            ("wrong-pin", "device: 1"),
            ("wrong-pin", "locked"),
            ("pin", "locked"),
        ] {
            assert!(site.log_in("alice", pin).failed(4).contains(said));
        }
        site.enrol("next", &site.run("user invite ALICE --qr").ok())
            .ok();
        site.log_in("next", "pin").ok();
    }
}

#[test]
fn fifty_guesses_at_once_and_kills_between_cost_three_tries_and_win_nothing() {
    let mut site = LoginSite::start();
    site.enrolled("alice");
    let sign_in = json!({ "to": "sign-in" });
    let mut verdicts = Vec::new();
    // In each round, the verifier checks at least one guess and is killed while checking the others.
    for _ in 0..3 {
        let mut thief = Visitor::of(&site);
        let guesses: Vec<_> = (0..50)
            .flat_map(|guess| thief.answer("alice", &format!("{guess:06}"), &sign_in))
            .collect();
        let (tell, told) = mpsc::channel();
        std::thread::scope(|scope| {
            for guess in guesses {
                let mut thief = Visitor::of(&site);
                let tell = tell.clone();
                scope.spawn(move || tell.send(thief.api("finish", &guess)));
            }
            drop(tell);
            verdicts.extend(told.recv());
            site.start_verifier();
            verdicts.extend(&told);
        });
    }
    assert!(verdicts.iter().all(|verdict| verdict["error"].is_string()));
    assert!(
        verdicts
            .iter()
            .filter(|verdict| verdict["error"] == "wrong-pin")
            .count()
            <= 2,
        "{verdicts:?}"
    );
    assert_eq!(
        site.json("user show alice")["devices"][0]["wrong_in_a_row"],
        3
    );
    assert_eq!(
        Visitor::of(&site)
            .answer("alice", PIN, &sign_in)
            .unwrap_err()["error"],
        "locked"
    );
}

#[test]
fn a_revoked_device_stays_out_with_yesterdays_database_and_one_d_ta_down() {
    let mut site = LoginSite::start();
    let [mut alice, mut bob] = ["alice", "bob"].map(|name| {
        site.enrolled(name);
        let mut browser = Visitor::of(&site);
        browser.sign_in(name);
        browser
    });
    wait_for("tomorrow's permits", || {
        site.json("user status")["covered_until"].as_u64()
            > Some(base::time::unix_seconds() + 86_400)
    });
    site.run("user backup --out yesterday.db").ok();
    assert_eq!(
        site.json("user revoke alice --all")["devices"][0]["owed"],
        false
    );
    assert!(!alice.is_signed_in());

    site.verifier = None;
    if site.postgres.is_some() {
        site.empty_postgres();
        site.run("user restore yesterday.db").ok();
    } else {
        // Beside the log that the killed verifier has left.
        fs::copy(site.path("yesterday.db"), site.path(DATABASE)).unwrap();
    }
    site.dtas.iter_mut().for_each(|dta| dta.proxy = None);
    site.start_verifier();
    assert!(
        site.log_in("alice", "pin")
            .failed(1)
            .contains("not available")
    );
    site.dtas[1].start_proxy();
    wait_for("one D-TA's answer", || {
        site.run("user status")
            .stdout
            .contains("all revocations of one;")
    });
    site.log_in("bob", "pin").failed(1);
    site.run("user resume").ok();
    assert!(
        site.run("user resume")
            .failed(4)
            .contains("no restore is waiting")
    );
    assert!(site.log_in("alice", "pin").failed(4).contains("revoked"));
    assert!(!alice.is_signed_in() && !bob.is_signed_in());
    site.log_in("bob", "pin").ok();

    // Pending revocations and an invitation that could not be used both survive the outage.
    let invitation = site.run("user invite alice").ok();
    site.enrol("next", &invitation).failed(1);
    assert_eq!(site.json("user revoke bob bob")["devices"][0]["owed"], true);
    site.dtas[0].start_proxy();
    site.enrol("next", &invitation).ok();
    wait_for("both D-TAs to confirm", || {
        site.json("user status")["owed"] == 0
    });
}

#[test]
fn the_database_opens_whole_wherever_the_verifier_is_killed() {
    let mut site = LoginSite::start();
    site.enrolled("alice");
    for (round, pause) in kills::moments(10, 200, 0..80).enumerate() {
        site.write(
            "users.csv",
            &format!(
                "name\nalice\n{}",
                String::from_iter((0..200).map(|at| format!("u{round}-{at}\n")))
            ),
        );
        let mut import = site.command(
            crate::common::process::dta(),
            "user import users.csv --force",
        );
        let importing = std::thread::spawn(move || import.output().unwrap().status.success());
        std::thread::sleep(pause);
        site.start_verifier();
        let was_answered = importing.join().unwrap();
        let there = site
            .run("user list")
            .ok()
            .matches(&format!("u{round}-"))
            .count();
        assert!(
            there == 200 || (there == 0 && !was_answered),
            "{there} in round {round}"
        );
    }
    site.log_in("alice", "pin").ok();
}

#[test]
fn a_device_gets_version_2_of_the_proof_only_if_it_says_that_it_can_check_it() {
    let site = LoginSite::start();
    let invitation = site.run("user add alice").ok();
    let code = invitation.trim().split_once("code=").unwrap().1;
    let mut browser = Visitor::of(&site);
    let invited = browser.api("invitation", &json!({ "code": code }));
    assert_eq!(invited["takes_proof_v2"], true);
    let key = wire::sealed::RecipientKey::derive(&[1; 32]);
    let [earlier, newer] = [false, true].map(|proof_v2| {
        let mpin_id = format!(
            "{}{}",
            invited["user"].as_str().unwrap(),
            login::random::<16>()
        );
        let device = json!({ "mpin_id": mpin_id, "public_key": login::random::<65>() });
        let mut order =
            json!({ "code": code, "device": device, "label": "", "recipient": key.public() });
        if proof_v2 {
            order["proof_v2"] = true.into();
        }
        let shares = browser.api("enrol", &order);
        shares[0]["ciphertext"].as_str().unwrap().len()
    });
    // One more byte, in hex inside the reply and in hex again outside.
    assert_eq!(newer, earlier + 4);
}

#[test]
fn a_device_says_whose_account_and_which_application_a_pin_is_for_before_it_asks() {
    let site = LoginSite::start();
    let invitation = site.run("user add alice").ok();
    site.write("invitation", &invitation);
    let origin = url::Url::parse(invitation.trim())
        .unwrap()
        .origin()
        .ascii_serialization();
    site.app("wiki --redirect http://localhost:1/back");
    let at_a_terminal = |line: &str| {
        let place = Place {
            directory: &site.path("."),
            environment: &[],
            term: "vt100",
        };
        Pty::start(place, line)
    };
    let mut terminal = at_a_terminal(&format!(
        "device enroll --invitation invitation --device alice.device --ca-file {ETC}/ca.pem"
    ));
    terminal.expect(&format!("This device enrols as alice at {origin}"));
    terminal.expect("New PIN").kill();

    site.enrol("alice", &invitation).ok();
    let mut terminal = at_a_terminal(&format!(
        "device login --device alice.device --at {origin}/authorize?client_id=wiki&response_type=code&scope=openid\
         &redirect_uri=http://localhost:1/back&code_challenge_method=S256&code_challenge={}",
        "A".repeat(43)
    ));
    terminal.expect(&format!("Your PIN signs you in to wiki at {origin}"));
    terminal.expect("PIN: ").kill();
}

#[test]
fn a_refusal_of_the_portal_leaves_the_connection_open() {
    let site = LoginSite::start();
    let ca = site.read(&format!("{ETC}/ca.pem"));
    for (line, host, status) in [
        ("POST /nothing", "host: localhost\r\n", 404),
        ("POST /token", "host: elsewhere.example\r\n", 421),
    ] {
        assert_eq!(
            twice_with_a_long_body(&ca, site.port, line, host),
            [status; 2],
            "{line}"
        );
    }
}
