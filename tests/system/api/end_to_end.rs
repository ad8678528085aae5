//! The main job: two D-TAs, one customer, one device, one login.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use mpin::ProofVersion::{V1, V2};
use mpin::ShareProof;
use serde_json::{Value, json};

use crate::common::customer::{TestCustomer, new_identity, send_with};
use crate::common::golden::masked;
use crate::common::process::{dta, run};
use crate::common::{Dta, write_private};

mod smoke {
    use super::*;

    #[test]
    fn a_device_logs_in_with_shares_of_two_d_tas_and_only_with_the_right_pin_and_a_permit() {
        let one = Dta::unlocked("one");
        let two = Dta::unlocked("two");
        let customer = TestCustomer::register(&[&one, &two], "acme");

        let out = customer.arg("server.share");
        customer
            .request(&format!("server-share --out {out:?}"))
            .ok();
        write_private(&customer.path("pin"), "4711");
        write_private(&customer.path("wrong"), "1174");
        let config = customer.arg("customer.toml");
        let device = customer.arg("alice.device");
        let pin_file = customer.arg("pin");
        run(
            &format!(
                "device enroll --config {config:?} --id alice@example.com --device {device:?} \
                 --pin-file {pin_file:?}"
            ),
            &[],
        )
        .ok();
        let stored = std::fs::read_to_string(&device).unwrap();
        // The PIN's digits can occur by chance in random hex. A member that held the PIN would be a fifth.
        assert!(!masked(&stored).contains("4711"), "{stored}");
        let members: BTreeMap<String, Value> = serde_json::from_str(&stored).unwrap();
        assert_eq!(
            Vec::from_iter(members.keys()),
            ["mpin_id", "suite", "token", "version"]
        );

        let mut server = Command::new(dta())
            .args([
                "device",
                "server",
                "--server-share",
                &customer.arg("server.share"),
            ])
            .args(["--listen", "127.0.0.1:0", "--require-permit"])
            .stdout(Stdio::piped())
            .stdin(Stdio::null())
            .spawn()
            .unwrap();
        let mut line = String::new();
        BufReader::new(server.stdout.take().unwrap())
            .read_line(&mut line)
            .unwrap();
        let address = line
            .split_whitespace()
            .find(|word| word.starts_with("127.0.0.1:"));
        let address = address.unwrap_or_else(|| panic!("{line}")).to_owned();

        let login = |pin: &str, permit: &str| {
            let pin = customer.arg(pin);
            run(
                &format!(
                    "device login --device {device:?} --server {address:?} \
                     --pin-file {pin:?} {permit}"
                ),
                &[],
            )
        };
        let permit = format!("--config {config:?}");
        let printed = login("pin", &permit).ok();
        assert!(printed.contains("accepted"), "{printed}");
        let printed = login("wrong", &permit).failed(4);
        assert!(printed.contains("wrong PIN"), "{printed}");
        let printed = login("pin", "--no-permit").failed(4);
        assert!(printed.contains("permit"), "{printed}");
        server.kill().unwrap();
        server.wait().unwrap();
    }
}

#[test]
fn the_combined_share_is_the_sum_of_the_shares_of_each_d_ta() {
    let one = Dta::unlocked("first");
    let two = Dta::unlocked("second");
    let customer = TestCustomer::register(&[&one, &two], "acme");
    let identity = new_identity();
    let raw = |name: &str| {
        let share = customer
            .request(&format!(
                "client-share --identity {identity:?} --dta {name:?} --raw"
            ))
            .ok();
        mpin::ClientShare::<mpin::Blst>::from_compressed(&hex::decode(share.trim()).unwrap())
            .unwrap()
    };
    let sum = mpin::ClientShare::combine(&[raw("first"), raw("second")]).unwrap();
    let combined = customer
        .request(&format!("client-share --identity {identity:?} --raw"))
        .ok();
    assert_eq!(combined.trim(), hex::encode(sum.to_compressed().as_slice()));
}

#[test]
fn two_customers_have_independent_master_secrets() {
    let dta = Dta::unlocked("apart");
    let acme = TestCustomer::register(&[&dta], "acme");
    let other = TestCustomer::register(&[&dta], "other");
    let identity = new_identity();
    let share =
        |customer: &TestCustomer| customer.client_share(&dta, &identity).json()["share"].clone();
    assert_ne!(share(&acme), share(&other));
    assert_eq!(share(&acme), share(&acme), "issuing is deterministic");
}

#[test]
fn a_proof_is_in_version_2_only_for_a_request_that_prefers_it() {
    let dta = Dta::unlocked("proofs");
    let customer = TestCustomer::register(&[&dta], "acme");
    let identity = new_identity();
    let today = crate::api::bad_requests::day(0);
    let share = json!({ "identity": identity, "proof": true });
    let permits = json!({ "identities": [identity], "from": today, "days": 2, "proof": true });
    for (path, body, at) in [
        ("/v1/client-shares", share, "/proof"),
        ("/v1/time-permits", permits, "/chunks/0/proof"),
    ] {
        for (preference, version) in [(None, V1), (Some("proof=2"), V2), (Some("proof=3"), V1)] {
            let draft = customer.draft(&dta, path, &body);
            let mut fields = customer.sign(&draft);
            fields.extend(preference.map(|value| ("Prefer".to_owned(), value.to_owned())));
            let reply = send_with(&dta, &draft, &fields).json();
            let proof = hex::decode(reply.pointer(at).unwrap().as_str().unwrap()).unwrap();
            assert_eq!(
                <ShareProof>::from_bytes(&proof).unwrap().version(),
                version,
                "{path} {preference:?}"
            );
        }
    }
}
