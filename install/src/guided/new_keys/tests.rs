use serde_json::{Value, json};

use super::*;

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

/// Why a healthy verifier whose status has these `changes` may not change its keys.
fn refusal_to_change(changes: &Value, is_stolen: bool) -> Option<String> {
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

    let status = serde_json::from_value(status).unwrap();
    let checked = ensure_ready_for_key_change(&status, is_stolen);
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
