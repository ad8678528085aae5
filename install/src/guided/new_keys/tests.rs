use serde_json::{Value, json};

use super::*;
use crate::testing::{ASKS_FOR_CONSENT, TestMachine, assert_refused, signing_key};

/// The configuration of a machine with the keys of this number, after `change` has replaced its first text by its second.
fn config(number: u32, change: [&str; 2]) -> Config {
    let text = format!(
        "issuer = 'https://login.example'
         portal_socket = 'portal.sock'
         operator_socket = 'operator.sock'
         state_dir = 'state'
         customer = 'customer.toml'
         server_share = 'server-share-{number}'
         id_token_keys = []
         database = {{ url = 'postgres://verifier@db.example/login' }}
         previous = {{ customer = 'old.toml', server_share = 'old', last_day = 2999-01-01, detached = true }}"
    );
    toml::from_str(&text.replace(change[0], change[1])).unwrap()
}

const UNCHANGED: [&str; 2] = ["", ""];

#[test]
fn a_machine_takes_the_same_or_newer_keys_and_never_older_ones() {
    let own = config(3, UNCHANGED);
    let refusal = |number| check_newer_keys(&own, &config(number, UNCHANGED)).err();
    assert_eq!(
        [2, 3, 4, 10].map(refusal),
        [
            Some("has no newer keys than this machine"),
            None,
            None,
            None
        ]
    );
}

#[test]
fn a_machine_takes_keys_only_from_a_finished_change_of_its_own_service() {
    let own = config(1, UNCHANGED);
    for (change, refusal) in [
        (["login.example", "other.example"], "does not belong"),
        (["detached = true", "detached = false"], "has no newer keys"),
        (["previous =", "#"], "has no newer keys"),
        (
            ["'customer.toml'", "'next.toml'"],
            "unfinished key rotation",
        ),
    ] {
        let found = check_newer_keys(&own, &config(2, change)).unwrap_err();
        assert!(found.contains(refusal), "{change:?}: {found}");
    }

    let on_sqlite = config(1, ["database =", "#"]);
    let found = check_newer_keys(&on_sqlite, &config(2, UNCHANGED)).unwrap_err();
    assert!(found.contains("shares its database"), "{found}");
}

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
        (json!({ "reason": OTHER_KEY_REASON }), "signing key differs"),
        (json!({ "logs": null }), "runs an earlier release"),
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
fn keys_from_another_machine_are_checked_and_then_need_consent() {
    let machine = TestMachine::with_login_files();
    let login = machine.instance("login");
    let take = || take_from(&login, &login.config_dir(), false);
    machine.assert_refuses("does not belong to a login service that shares", take);

    let settings = format!(
        "database.url = 'postgres://verifier@{}/login'
         previous = {{ customer = 'customer.toml', server_share = 'server-share', last_day = 2999-01-01, detached = true }}
         issuer",
        machine.address
    );
    machine.edit(login.config_file(ServerRole::Verifier), "issuer", &settings);
    machine.assert_refuses(ASKS_FOR_CONSENT, take);
}

/// Requests new keys for the machine's login service.
fn request_keys(machine: &TestMachine) -> KeyChangeRecord {
    let key = signing_key();
    machine.write("etc/dta/login/request.txt", "");
    KeyChangeRecord::create(&machine.instance("login"), 2, machine.request(&key), &key).unwrap()
}

fn agreement(to_suspend: Vec<UnsuspendedCustomer>) -> ConfirmedKeyChange {
    ConfirmedKeyChange {
        command: base::sha256(b""),
        threshold: None,
        to_suspend,
        stolen_since: None,
        agreed_at: None,
        is_finished: false,
    }
}

/// An alarm about one request that was signed with `keyid`.
fn alarm(keyid: &str, at: Seconds) -> Value {
    let request =
        json!({ "number": 1, "dta": "east", "index": 1, "at": at, "what": "", "keyid": keyid });
    let account = json!({ "dta": "east", "is_second_machine": false });
    json!({ "found": 1, "unknown": [request], "unchecked": {}, "accounts": [account] })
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

#[test]
fn only_an_alarm_about_old_keys_that_no_d_ta_serves_is_acknowledged() {
    let mut findings: DtaLogFindings = serde_json::from_value(alarm("old", 0)).unwrap();
    let agreed = agreement(vec![UnsuspendedCustomer {
        dta: "east".to_owned(),
        customer: "shop".to_owned(),
        was_served: true,
    }]);

    assert!(may_acknowledge(&findings, "new", true, &agreed).unwrap());
    assert_refused(
        may_acknowledge(&findings, "old", true, &agreed),
        "does not resolve",
    );
    assert_refused(
        may_acknowledge(&findings, "new", false, &agreed),
        "does not resolve",
    );

    findings.unsuspended.insert("shop at east".to_owned());
    assert!(!may_acknowledge(&findings, "new", true, &agreed).unwrap());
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
        check(json!({ "reason": OTHER_KEY_REASON }), "shop-2"),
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

#[test]
fn an_unfinished_rotation_takes_neither_another_change_nor_the_flag_for_a_theft() {
    let machine = TestMachine::with_login_files();
    let login = machine.instance("login");
    let mut record = request_keys(&machine);
    record.agreed = Some(agreement(Vec::new()));
    record.save(&login).unwrap();
    machine.write(
        login.etc("customer.key"),
        machine.read(login.etc(PENDING_KEY_FILE)),
    );

    machine.assert_refuses("the last key rotation is not finished", || {
        find_key_change(&login, &machine.args("--threshold 2"))
    });
    machine.assert_refuses("--stolen can no longer be applied", || {
        change(&login, record, &machine.args("--stolen"))
    });
}
