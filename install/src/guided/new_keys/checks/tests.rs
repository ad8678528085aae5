use serde_json::{Value, json};

use super::*;
use crate::guided::answers;
use crate::guided::key_change_record::PENDING_KEY_FILE;
use crate::guided::new_keys::testing::{alarm, config, request_keys};
use crate::testing::{TestMachine, assert_refused, signing_key};

/// The status of a healthy verifier, with these `changes`.
fn status(changes: &Value) -> VerifierStatus {
    let mut status = json!({
        "issuing": true,
        "dtas": {},
        "logs": { "unchecked": {}, "accounts": [{ "dta": "east", "is_second_machine": false }] },
    });
    let counts = json!(login::devices::LoginStoreStatistics::default());
    for members in [&counts, changes] {
        let members = members.as_object().unwrap().clone();
        status.as_object_mut().unwrap().extend(members);
    }

    serde_json::from_value(status).unwrap()
}

/// Why a verifier with this [`status`] may not change its keys.
fn refusal_to_change(changes: &Value, is_stolen: bool) -> Option<String> {
    let checked = ensure_ready_for_key_change(&status(changes), is_stolen);
    checked.err().map(|error| error.to_string())
}

#[test]
fn a_verifier_with_another_signing_key_or_an_incomplete_state_changes_no_keys() {
    assert_eq!(refusal_to_change(&json!({}), false), None);
    for (changes, refusal) in [
        (json!({ "reason": "signing-key" }), "signing key differs"),
        (
            json!({ "waiting_for": ["east"] }),
            "waiting for revocation lists",
        ),
    ] {
        let found = refusal_to_change(&changes, true).unwrap_or_default();
        assert!(found.contains(refusal), "{changes}: {found}");
    }
}

#[test]
fn only_a_theft_cuts_the_migration_of_devices_short() {
    let migrating = json!({ "move_until": 1, "devices_to_move": 2 });
    let found = refusal_to_change(&migrating, false).unwrap_or_default();
    assert!(found.contains("2 devices have not migrated"), "{found}");
    assert_eq!(refusal_to_change(&migrating, true), None);
}

#[test]
fn verifiers_that_differ_change_no_keys() {
    let verifiers =
        ["1", "2"].map(|it| json!({ "name": "", "release": it, "settings": "", "seen_at": 0 }));
    let cluster =
        json!({ "fsync": true, "synchronous": true, "standbys": 0, "verifiers": verifiers });
    let found = refusal_to_change(&json!({ "cluster": cluster }), true).unwrap_or_default();
    assert!(found.contains("the verifiers differ"), "{found}");
}

#[test]
fn a_pending_key_is_not_used_after_a_later_alarm_or_if_it_was_replaced() {
    let machine = TestMachine::new();
    let login = machine.instance("login");
    let record = request_keys(&machine);
    let key_after = |at| {
        usable_key(
            &login,
            &record,
            &status(&json!({ "logs": alarm("old", at) })),
        )
    };

    key_after(record.made).unwrap();
    assert_refused(
        key_after(record.made + 1),
        "may have the new signing key too",
    );

    machine.write(login.etc(PENDING_KEY_FILE), signing_key().to_pem().unwrap());
    assert_refused(key_after(record.made), "no longer has the signing key");
}

/// The answers of these D-TAs to one request.
fn answers_with(
    machine: &TestMachine,
    pins: impl IntoIterator<Item = String>,
) -> Vec<ReceivedAnswer> {
    let request = machine.request(&signing_key());
    let mut files = Vec::new();
    for pins in pins {
        files.push(machine.write_answer(&format!("{}.answer", files.len()), &request, pins));
    }
    answers::read_for(&request, "", &files).unwrap()
}

#[test]
fn an_answer_with_an_old_customer_or_an_old_master_key_is_refused() {
    let machine = TestMachine::new();
    let pinned = client::Config::parse(&machine.pins(1, "shop-2", 2), &machine.root).unwrap();
    let earlier = machine.write("old.toml", machine.pins(1, "shop", 1));
    let config = config(2, ["old.toml", earlier.to_str().unwrap()]);
    let check = |customer, master| {
        ensure_new_customers(
            &config,
            &pinned,
            &answers_with(&machine, [machine.pins(1, customer, master)]),
        )
    };

    check("shop-3", 3).unwrap();
    for (customer, master) in [("shop-2", 3), ("shop-3", 2), ("shop", 3), ("shop-3", 1)] {
        assert_refused(
            check(customer, master),
            "refers to the old customer account",
        );
    }
}

#[test]
fn a_change_of_keys_checks_the_verifier_and_the_answers_and_takes_an_alarm_for_a_theft() {
    let machine = TestMachine::new();
    let record = request_keys(&machine);
    let pinned = client::Config::parse(&machine.pins(1, "shop", 1), &machine.root).unwrap();
    let check = |changes: Value, customer| {
        let answers = answers_with(&machine, [machine.pins(1, customer, 2)]);
        check_key_change(
            &machine.instance("login"),
            &record,
            &machine.args(""),
            &config(1, ["previous =", "#"]),
            &status(&changes),
            &pinned,
            &answers,
        )
    };

    assert_refused(
        check(json!({ "reason": "signing-key" }), "shop-2"),
        "signing key differs",
    );
    assert_refused(
        check(json!({}), "shop"),
        "refers to the old customer account",
    );

    assert!(!check(json!({}), "shop-2").unwrap().is_stolen);
    assert!(
        check(json!({ "logs": alarm("old", 0) }), "shop-2")
            .unwrap()
            .is_stolen
    );
}

#[test]
fn new_keys_need_as_many_d_tas_as_the_old_ones_and_drop_none_silently() {
    let machine = TestMachine::new();
    let old = machine.pins(1, "shop", 1) + &machine.pins(2, "shop", 2);
    let pinned = client::Config::parse(&old, &machine.root).unwrap();
    let check = |dtas: &[u8], flags| {
        let pins = dtas
            .iter()
            .map(|dta| machine.pins(*dta, "shop-2", dta + 10));
        validate_membership(&pinned, &answers_with(&machine, pins), &machine.args(flags))
    };

    assert_eq!(check(&[1, 3], "--remove dta-2").unwrap(), None);
    for (dtas, flags, refusal) in [
        (&[1, 3][..], "", "the answer file from dta-2 is missing"),
        (&[1], "--remove dta-2", "but only 1 would be left"),
        (&[1, 2], "--remove dta-2", "was also given"),
        (
            &[1, 2],
            "--remove dta-3",
            "is not a D-TA of this login service",
        ),
        (&[1, 2], "--threshold 1", "--threshold must be at least 2"),
    ] {
        assert_refused(check(dtas, flags), refusal);
    }
}

#[test]
fn the_recovery_key_in_use_cannot_be_the_new_one_after_a_theft() {
    let machine = TestMachine::new();
    let login = machine.instance("login");
    let record = request_keys(&machine);
    recovery_key::configure(&login, &machine.path("old.key")).unwrap();
    let new_key =
        |flags, is_stolen| new_recovery_key(&login, &record, &machine.args(flags), is_stolen);

    machine.assert_refuses("is an old recovery key", || {
        new_key("--recovery-key ~/old.key", true)
    });
    assert_eq!(
        new_key("", true).unwrap(),
        Some("login-2.recovery-key".into())
    );
    assert_eq!(new_key("", false).unwrap(), None);
}
