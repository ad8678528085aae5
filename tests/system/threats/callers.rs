//! Attackers who call a running D-TA, with a customer's key or with none.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::{Value, json};

use crate::api::bad_requests::{assert_problem, day};
use crate::common::Dta;
use crate::common::customer::{RequestDraft, TestCustomer, new_identity};
use crate::common::monitored_dta::{MonitoredDta, get};
use crate::common::shell_commands::assert_contains;

#[test]
fn a_request_signed_by_a_ticket_key_reads_the_log_but_gets_no_share_and_changes_nothing() {
    let dta = Dta::unlocked("east");
    let acme = TestCustomer::register(&[&dta], "acme");
    let thief = TestCustomer::register(&[], "acme");
    acme.add_key(&dta, &thief.arg("customer.pub"), &["--role", "ticket"])
        .ok();

    let one = json!({ "identity": new_identity() });
    let permits = json!({ "identities": [new_identity()], "from": day(0), "days": 1 });
    let sealed = json!({ "recipient": hex::encode([9; 32]) });
    for (draft, role) in [
        (thief.draft(&dta, "/v1/client-shares", &one), "enrol"),
        (
            thief.draft(&dta, "/v1/server-shares", &sealed),
            "server-share",
        ),
        (thief.draft(&dta, "/v1/time-permits", &permits), "permit"),
        (thief.draft(&dta, "/v1/revocations", &one), "revoke"),
        (thief.draft(&dta, "/v1/revocations/lift", &one), "lift"),
        (
            thief.draft(&dta, "/v1/splits", &json!({ "recall": "k1" })),
            "enrol",
        ),
        (revocations(&dta), "revoke or lift"),
    ] {
        let answer = thief.send(&dta, &draft);
        assert_problem(&answer, 403, "not-permitted");
        assert_eq!(
            answer.json()["detail"],
            format!("this signing key does not have the role {role}")
        );
    }

    let page = thief.send(&dta, &RequestDraft::get(&dta, "/v1/log/entries", "from=0"));
    assert_eq!(page.json()["entries"][0]["customer"], "acme");
}

#[test]
fn a_signing_key_reaches_no_master_key_or_revocation_of_another_customer() {
    let dta = Dta::unlocked("east");
    let acme = TestCustomer::register(&[&dta], "acme");
    let rival = TestCustomer::register(&[&dta], "rival");
    dta.operator("customer rotate acme").ok();
    let post =
        |who: &TestCustomer, path: &str, body: &Value| who.send(&dta, &who.draft(&dta, path, body));
    let identity = new_identity();

    // The signing key alone chooses the customer. Only acme has a key k2.
    let share = |who, key: &str| {
        post(
            who,
            "/v1/client-shares",
            &json!({ "identity": identity, "key": key }),
        )
    };
    assert_ne!(
        share(&rival, "k1").json()["share"],
        share(&acme, "k1").json()["share"]
    );
    assert_eq!(share(&acme, "k2").status, 200);
    assert_eq!(share(&rival, "k2").problem(), "key-unknown");
    let named = json!({ "identity": identity, "customer": "acme" });
    assert_eq!(
        post(&rival, "/v1/client-shares", &named).problem(),
        "malformed"
    );

    // A revocation neither holds nor shows at the other customer.
    assert_eq!(
        post(&rival, "/v1/revocations", &json!({ "identity": identity })).status,
        200
    );
    let permits = json!({ "identities": [identity], "from": day(1), "days": 1, "key": "k1" });
    assert_eq!(
        post(&rival, "/v1/time-permits", &permits).problem(),
        "revoked"
    );
    assert_eq!(post(&acme, "/v1/time-permits", &permits).status, 200);

    let list = |who: &TestCustomer| who.send(&dta, &revocations(&dta)).json()["revocations"].take();
    assert_eq!(list(&rival)[0]["identity"], identity);
    assert_eq!(list(&acme), json!([]));
}

#[test]
fn a_ticket_gets_no_permit_for_a_revoked_identity() {
    let dta = Dta::unlocked("east");
    let acme = TestCustomer::register(&[], "acme");
    let key = acme.arg("customer.pub");
    dta.sh(&format!(
        "dta customer add acme --key {key} --role ticket --role revoke"
    ))
    .ok();
    acme.pin_again(&[&dta], "");
    let device = acme
        .sh("dta request new-device-key --json --out device.key")
        .ok();
    let device: Value = serde_json::from_str(&device).unwrap();

    let permit = |identity: &str| {
        acme.sh(&format!(
            "ask() {{ dta request \"$@\" --identity {identity} --config customer.toml; }}
             ask ticket --for time-permit --recipient {} --out {identity}
             ask time-permit --ticket {identity} --device-key device.key",
            device["recipient"]
        ))
    };
    let lost = new_identity();
    acme.request(&format!("revoke --identity {lost:?}")).ok();

    permit(&new_identity()).ok();
    assert_contains(permit(&lost).failed(4), "revoked");
}

#[test]
fn after_a_restart_only_a_request_that_left_no_entry_can_be_repeated() {
    let mut dta = Dta::unlocked("east");
    let acme = TestCustomer::register(&[&dta], "acme");
    let one_share = "[rates.client-share]\nper_minute = 1\nburst = 1\n";
    fs::write(dta.path("policy.toml"), one_share).unwrap();
    dta.sh("dta customer policy set acme --file policy.toml")
        .ok();

    let share =
        |identity: &str| acme.draft(&dta, "/v1/client-shares", &json!({ "identity": identity }));
    let requests = [
        ("issued", share(&new_identity()), 200, 409),
        ("refused with an entry", share("no identity"), 400, 409),
        ("beyond the rate", share(&new_identity()), 429, 200),
        ("only reading", revocations(&dta), 200, 200),
    ];
    let send = |dta: &Dta, draft: &RequestDraft| acme.send(dta, draft).status;
    for (what, draft, at_first, _) in &requests {
        assert_eq!(send(&dta, draft), *at_first, "{what}");
    }

    dta.authority.as_mut().unwrap().kill();
    dta.start_authority();
    dta.unlock(&[1, 2]);

    for (what, draft, _, after_the_restart) in &requests {
        assert_eq!(send(&dta, draft), *after_the_restart, "{what}");
        assert_eq!(send(&dta, draft), 409, "{what}, once more");
    }
}

#[test]
fn the_monitoring_ports_name_nobody_and_take_no_operation() {
    let instance = MonitoredDta::new("east");
    let identity = new_identity();
    for call in ["client-share", "time-permit", "revoke"] {
        instance
            .customer
            .request(&format!("{call:?} --identity {identity:?}"))
            .ok();
    }

    let [authority, proxy] = instance.ports;
    for (port, page) in [
        (authority, "/health"),
        (authority, "/metrics"),
        (proxy, "/health"),
        (proxy, "/metrics"),
        (proxy, "/authority/metrics"),
    ] {
        let (_, text) = get(port, page).unwrap();
        assert_contains(&text, "issuing");
        for name in ["acme", &instance.dta.holder(1), &identity] {
            assert!(!text.contains(name), "{page} has {name}");
        }
    }

    for port in instance.ports {
        for (request, status) in [
            ("GET /v1/authority HTTP/1.0", " 404 "),
            ("POST /v1/client-shares HTTP/1.0", " 405 "),
            ("POST /health HTTP/1.0", " 405 "),
            (r#"{"v":1,"id":1,"op":"lock"}"#, " 400 "),
        ] {
            let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
            stream
                .write_all(format!("{request}\r\n\r\n").as_bytes())
                .unwrap();
            let mut status_line = [0; 13];
            stream.read_exact(&mut status_line).unwrap();
            assert_contains(String::from_utf8_lossy(&status_line), status);
        }
    }
    assert_eq!(instance.request_share(), 200);
}

/// A request for the list of revocations.
fn revocations(dta: &Dta) -> RequestDraft {
    RequestDraft {
        query: None,
        ..RequestDraft::get(dta, "/v1/revocations", "")
    }
}
