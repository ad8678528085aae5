//! Enrolment, PIN attempts and revocation.

use std::fs;
use std::sync::mpsc;

use serde_json::json;
use test_support::kills;

use crate::api::bad_requests::twice_with_a_long_body;
use crate::common::login_instance::{DATABASE, ETC, LoginInstance, PIN};
use crate::common::portal_client::TestPortalClient;
use crate::common::process::wait_for;
use crate::common::pty::{Pty, PtyOptions};

mod smoke {
    use super::*;
    use crate::logins::oidc::{OidcFixture, REDIRECT};

    #[test]
    fn a_device_enrols_by_invitation_logs_in_and_is_locked_by_the_third_wrong_pin() {
        let instance = LoginInstance::start();
        instance.add_enrolled_user("alice");
        assert!(
            instance
                .enrol("again", &instance.read("invitation"))
                .failed(4)
                .contains("used")
        );
        for dta in &instance.dtas {
            assert_eq!(
                dta.audit_entries()
                    .iter()
                    .filter(|entry| entry["event"] == "client-share")
                    .count(),
                1
            );
        }
        instance.log_in("alice", "wrong-pin").failed(4);
        assert!(
            instance
                .log_in("alice", "pin")
                .ok()
                .contains("since the last sign-in: 1")
        );
        for (pin, printed) in [
            ("wrong-pin", "device: 2"),
            ("wrong-pin", "device: 1"),
            ("wrong-pin", "locked"),
            ("pin", "locked"),
        ] {
            assert!(instance.log_in("alice", pin).failed(4).contains(printed));
        }
        instance
            .enrol("next", &instance.run("user invite ALICE --qr").ok())
            .ok();
        instance.log_in("next", "pin").ok();

        let mut oidc = OidcFixture::with_app(instance);
        let page = oidc.ask("+profile&nonce=once");
        let code = oidc.type_pin("next", &page);
        let tokens = oidc.redeem(&code, REDIRECT);
        let claims = oidc.claims(&tokens, "app");
        assert_eq!(claims["preferred_username"], "alice");
        assert_eq!(claims["nonce"], "once");
        assert_eq!(oidc.redeem(&code, REDIRECT)["error"], "invalid_grant");
    }
}

#[test]
fn fifty_guesses_at_once_and_kills_between_cost_three_attempts_and_win_nothing() {
    let mut instance = LoginInstance::start();
    instance.add_enrolled_user("alice");
    let sign_in = json!({ "to": "sign-in" });
    let mut verdicts = Vec::new();
    // In each round, the verifier checks at least one guess and is killed while checking the others.
    for _ in 0..3 {
        let mut thief = TestPortalClient::new(&instance);
        let guesses: Vec<_> = (0..50)
            .flat_map(|guess| thief.answer("alice", &format!("{guess:06}"), &sign_in))
            .collect();
        let (tell, told) = mpsc::channel();
        std::thread::scope(|scope| {
            for guess in guesses {
                let mut thief = TestPortalClient::new(&instance);
                let tell = tell.clone();
                scope.spawn(move || tell.send(thief.api("finish", &guess)));
            }
            drop(tell);
            verdicts.extend(told.recv());
            instance.start_verifier();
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
        instance.json("user show alice")["devices"][0]["wrong_in_a_row"],
        3
    );
    assert_eq!(
        TestPortalClient::new(&instance)
            .answer("alice", PIN, &sign_in)
            .unwrap_err()["error"],
        "locked"
    );
}

#[test]
fn a_revoked_device_stays_out_with_yesterdays_database_and_one_d_ta_down() {
    let mut instance = LoginInstance::start();
    let [mut alice, mut bob] = ["alice", "bob"].map(|name| {
        instance.add_enrolled_user(name);
        let mut browser = TestPortalClient::new(&instance);
        browser.sign_in(name);
        browser
    });
    wait_for("tomorrow's permits", || {
        instance.json("status")["covered_until"].as_u64()
            > Some(base::time::unix_seconds() + 86_400)
    });
    instance.run("backup --out yesterday.db").ok();
    assert_eq!(
        instance.json("user revoke alice --all")["devices"][0]["owed"],
        false
    );
    assert!(!alice.is_signed_in());

    instance.verifier = None;
    if instance.postgres.is_some() {
        instance.empty_postgres();
        instance.run("restore yesterday.db").ok();
    } else {
        // Beside the log that the killed verifier has left.
        fs::copy(instance.path("yesterday.db"), instance.path(DATABASE)).unwrap();
    }
    instance.dtas.iter_mut().for_each(|dta| dta.proxy = None);
    instance.start_verifier();
    instance.run("login acknowledge --yes").ok();
    assert!(
        instance
            .log_in("alice", "pin")
            .failed(1)
            .contains("not available")
    );
    instance.dtas[1].start_proxy();
    wait_for("one D-TA's answer", || {
        instance
            .run("status")
            .stdout
            .contains("the revocation list of one;")
    });
    instance.log_in("bob", "pin").failed(1);
    instance.run("login resume").ok();
    assert!(
        instance
            .run("login resume")
            .failed(4)
            .contains("no restore is waiting")
    );
    assert!(
        instance
            .log_in("alice", "pin")
            .failed(4)
            .contains("revoked")
    );
    assert!(!alice.is_signed_in() && !bob.is_signed_in());
    instance.log_in("bob", "pin").ok();

    // Pending revocations and an invitation that could not be used both survive the outage.
    let invitation = instance.run("user invite alice").ok();
    instance.enrol("next", &invitation).failed(1);
    assert_eq!(
        instance.json("user revoke bob bob")["devices"][0]["owed"],
        true
    );
    instance.dtas[0].start_proxy();
    instance.enrol("next", &invitation).ok();
    wait_for("both D-TAs to confirm", || {
        instance.json("status")["owed"] == 0
    });
}

#[test]
fn the_database_opens_whole_wherever_the_verifier_is_killed() {
    let mut instance = LoginInstance::start();
    instance.add_enrolled_user("alice");
    for (round, pause) in kills::kill_delays(10, 200, 0..80).enumerate() {
        instance.write(
            "users.csv",
            &format!(
                "name\nalice\n{}",
                String::from_iter((0..200).map(|at| format!("u{round}-{at}\n")))
            ),
        );
        let mut import = instance.command(
            crate::common::process::dta(),
            "user import users.csv --force",
        );
        let importing = std::thread::spawn(move || import.output().unwrap().status.success());
        std::thread::sleep(pause);
        instance.start_verifier();
        let was_answered = importing.join().unwrap();
        let there = instance
            .run("user list")
            .ok()
            .matches(&format!("u{round}-"))
            .count();
        assert!(
            there == 200 || (there == 0 && !was_answered),
            "{there} in round {round}"
        );
    }
    instance.log_in("alice", "pin").ok();
}

#[test]
fn a_device_gets_version_2_of_the_proof_only_if_it_says_that_it_can_check_it() {
    let instance = LoginInstance::start();
    let invitation = instance.run("user add alice").ok();
    let code = invitation.trim().split_once("code=").unwrap().1;
    let mut browser = TestPortalClient::new(&instance);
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
    let instance = LoginInstance::start();
    let invitation = instance.run("user add alice").ok();
    instance.write("invitation", &invitation);
    let origin = url::Url::parse(invitation.trim())
        .unwrap()
        .origin()
        .ascii_serialization();
    instance.add_app("wiki --redirect http://localhost:1/back");
    let at_a_terminal = |line: &str| {
        let place = PtyOptions {
            directory: &instance.path("."),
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

    at_a_terminal(&format!(
        "device enroll --invitation invitation --device absent/alice.device --ca-file {ETC}/ca.pem"
    ))
    .expect("cannot write absent/alice.device");

    instance.enrol("alice", &invitation).ok();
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
    let instance = LoginInstance::start();
    let ca = instance.read(&format!("{ETC}/ca.pem"));
    for (line, host, status) in [
        ("POST /nothing", "host: localhost\r\n", 404),
        ("POST /token", "host: elsewhere.example\r\n", 421),
    ] {
        assert_eq!(
            twice_with_a_long_body(&ca, instance.port, line, host),
            [status; 2],
            "{line}"
        );
    }
}

#[test]
fn a_revocation_names_the_other_devices_that_it_ends_and_asks_only_a_person() {
    let instance = LoginInstance::start();
    instance.add_enrolled_user("alice");
    let added = TestPortalClient::new(&instance).prove("alice", &json!({ "to": "add-device" }));
    instance
        .enrol("tablet", added["url"].as_str().unwrap())
        .ok();
    let device = |at: usize| instance.json("user show alice")["devices"][at].clone();
    let id = |at| device(at)["identity"].as_str().unwrap()[..12].to_owned();
    let (lost, other) = (id(0), id(1));
    let revoke = format!("user revoke alice {lost} --config {ETC}/verifier.toml");

    let place = PtyOptions {
        directory: &instance.path("."),
        environment: &[],
        term: "vt100",
    };
    let mut terminal = Pty::start(place, &revoke);
    terminal.expect("This also revokes 1 device").expect(&other);
    terminal.answer("Revoke these devices?", "no");
    terminal.end().failed(4);
    assert_eq!(device(1)["state"], "active");

    let said = instance.run(&revoke).stderr;
    for part in ["Also revoked 1 device", &other, &format!("UTC by {lost}")] {
        assert!(said.contains(part), "{said}");
    }
    assert_eq!(device(1)["state"], "revoked");
}
