//! A removed HSM never comes back. Once an operator confirms that, the D-TA stops waiting to destroy its keys.

use hsm::harness::SoftHsm;
use test_support::wait_for;

use crate::common::process::{self, CommandOutput};
use crate::common::{Dta, seal_key_count};
use crate::hsms::several_hsms::urges_a_reshare;
use crate::reshares::reshare_two_hsms::{configure_hsm_sockets, started_hsm};
use crate::storage::forged_state::{forge, start_twice};

fn flat(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn gone(dta: &Dta, serial: &str, again: &str) -> CommandOutput {
    dta.operator(&format!("hsm gone {serial:?} --yes {again:?}"))
}

fn doctor_warns(dta: &Dta) -> bool {
    let findings = dta
        .dta(&format!("doctor --config-dir {:?}", dta.arg("")))
        .stdout;
    findings.contains("can ask the holders for their current shares")
}

/// An unlocked D-TA that removed its second HSM while that HSM was unreachable.
struct PendingDestructionFixture {
    dta: Dta,
    second: SoftHsm,
    serial: String,
    /// The label of the node key on the second HSM.
    node: String,
}

fn in_debt(name: &str) -> PendingDestructionFixture {
    let dta = Dta::unlocked(name);
    let mut second = started_hsm();
    let serial = second.client().token_info().unwrap().serial;
    dta.add_hsm(&second.socket(), "both", &[1, 3]).ok();
    let printed = flat(&gone(&dta, &serial, &serial).failed(6));
    assert!(printed.contains("belongs to this D-TA"), "{printed}");
    assert!(printed.contains("dta hsm remove"), "{printed}");
    let node = dta.hsms()[1]["node"].as_str().unwrap().to_owned();
    second.kill();
    dta.remove_hsm((&serial, None), "without", &[1, 2]).ok();
    assert_eq!(dta.status()["owed"][0]["hsm"], serial.as_str());
    PendingDestructionFixture {
        dta,
        second,
        serial,
        node,
    }
}

fn count(dta: &Dta, event: &str) -> usize {
    let entries = dta.audit_entries();
    entries.iter().filter(|e| e["event"] == event).count()
}

#[test]
fn an_hsm_that_is_declared_gone_has_no_key_to_destroy_and_the_log_says_who_said_so() {
    let PendingDestructionFixture {
        mut dta,
        mut second,
        serial,
        ..
    } = in_debt("ashes");

    // Refused without confirmation, after a typing mistake, and for an HSM that owes nothing.
    dta.operator(&format!("hsm gone {serial:?}")).failed(2);
    let printed = flat(&gone(&dta, &serial, "another").failed(4));
    let wanted = format!("you have not confirmed that HSM {serial} is gone");
    assert!(printed.contains(&wanted), "{printed}");
    let printed = flat(&gone(&dta, "another", "another").failed(4));
    let wanted = "no seal key on HSM another is waiting to be destroyed";
    assert!(printed.contains(wanted), "{printed}");
    assert_eq!(dta.status()["owed"][0]["hsm"], serial.as_str());

    let socket = second.socket().display().to_string();
    let sought = format!("hsm gone {serial:?} --yes {serial:?} --hsm-socket {socket:?}");
    let declared = dta.operator(&sought);
    assert!(urges_a_reshare(&declared), "{declared:?}");
    let printed = flat(&declared.ok());
    assert!(printed.contains("is declared gone"), "{printed}");
    assert!(
        printed.contains("Nobody could confirm that its seal key"),
        "{printed}"
    );
    assert!(dta.status()["owed"].is_null());
    gone(&dta, &serial, &serial).failed(4);
    assert_eq!(count(&dta, "seal-key-destroyed"), 0);
    let entries = dta.audit_entries();
    let mut entries = entries.iter().filter(|e| e["event"] == "hsm-declared-gone");
    let entry = entries.next().unwrap();
    let another = entries.next();
    assert!(another.is_none());
    assert_eq!(entry["hsm"], serial.as_str());
    assert!(
        entry["operator"].is_u64() && entry["keys"][0].is_string(),
        "{entry}"
    );
    let tried = entry["tried"][0].as_str().unwrap();
    assert!(tried.contains("no dta hsm process answers"), "{tried}");

    // The record survives a restart. If the HSM does answer again, it is still cleared.
    for back in [false, true] {
        dta.authority.as_mut().unwrap().kill();
        if back {
            second.start_with(process::dta()).unwrap();
            assert_eq!(seal_key_count(&second), 1);
            configure_hsm_sockets(&dta, &[&second.socket()]);
        }
        dta.start_authority();
        assert!(dta.status()["owed"].is_null());
        assert!(back || doctor_warns(&dta));
    }
    assert_eq!(seal_key_count(&second), 1);
    dta.unlock(&[1, 2]);
    wait_for("cleared", || seal_key_count(&second) == 0);
    wait_for("logged", || count(&dta, "seal-key-destroyed") == 1);
    wait_for("forgotten", || !doctor_warns(&dta));
    dta.audit_verify().ok();
}

#[test]
fn an_hsm_that_answers_when_it_is_declared_gone_is_cleared_instead() {
    let PendingDestructionFixture {
        dta,
        mut second,
        serial,
        ..
    } = in_debt("phoenix");
    let socket = second.socket().display().to_string();
    second.start_with(process::dta()).unwrap();
    let printed = dta
        .operator(&format!(
            "hsm gone {serial:?} --yes {serial:?} --hsm-socket {socket:?} --json"
        ))
        .ok();
    let printed: serde_json::Value = serde_json::from_str(&printed).unwrap();
    assert_eq!(printed["destroyed"][0]["hsm"], serial.as_str(), "{printed}");
    assert_eq!(printed["given_up"], serde_json::json!([]));
    assert_eq!(seal_key_count(&second), 0);
    assert!(dta.status()["owed"].is_null());
    assert_eq!(count(&dta, "hsm-declared-gone"), 0);
}

#[test]
fn an_hsm_that_still_has_the_seal_key_and_not_its_node_key_is_not_declared_gone() {
    let PendingDestructionFixture {
        dta,
        mut second,
        serial,
        node,
    } = in_debt("headless");
    let socket = second.socket().display().to_string();
    let sought = format!("hsm gone {serial:?} --yes {serial:?} --hsm-socket {socket:?}");
    second.start_with(process::dta()).unwrap();
    // The HSM can no longer prove its identity, but the seal key is still visible.
    second.client().destroy_key(&node).unwrap();
    let printed = flat(&dta.operator(&sought).failed(6));
    assert!(
        printed.contains("it answers, and still has the seal key"),
        "{printed}"
    );
    assert_eq!(dta.status()["owed"][0]["hsm"], serial.as_str());
    assert_eq!(count(&dta, "hsm-declared-gone"), 0);
}

#[test]
fn an_unsigned_entry_forgives_no_seal_key() {
    let PendingDestructionFixture {
        mut dta, serial, ..
    } = in_debt("debtor");
    let key = dta.status()["owed"][0]["key"].clone();
    dta.authority.as_mut().unwrap().kill();
    forge(
        &dta,
        serde_json::json!({ "event": "seal-key-destroyed", "hsm": serial, "key": key, "reason": "removed" }),
    );
    forge(
        &dta,
        serde_json::json!({ "event": "hsm-declared-gone", "hsm": serial, "keys": [key], "tried": [], "operator": 0 }),
    );
    start_twice(&mut dta, |dta| {
        assert_eq!(dta.status()["owed"][0]["key"], key)
    });
}
