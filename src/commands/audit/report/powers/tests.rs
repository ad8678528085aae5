use super::super::testing::{event, facts_of_days};
use super::*;

/// The table for the days 10 to 19, from a log of these events on these days.
fn table_of(events: &[(u64, Value)]) -> PowerTable {
    let events = events.iter();
    let events = events.map(|(day, fields)| (day * 24, event(&fields.to_string())));
    facts_of_days(10..20, events).powers()
}

fn set_id(epoch: u8) -> String {
    format!("{epoch:02x}").repeat(16)
}

/// A quorum of two. A name that ends in `*` has another key.
fn quorum(epoch: u8, people: &[&str]) -> Value {
    let people = people.iter().map(|name| {
        let keys = format!("{:02x}", name.len()).repeat(32);
        json!({ "name": name.trim_end_matches('*'), "keys": keys })
    });
    json!({ "m": 2, "set": set_id(epoch), "epoch": epoch, "people": Vec::from_iter(people) })
}

/// An event about a set of 2 of 2, with the fields that any of these events needs. Null powers are absent.
fn entry(name: &str, epoch: u8, powers: Value) -> Value {
    let hash = "7a".repeat(32);
    let holders = json!([{ "index": 1, "holder": "ann" }, { "index": 2, "holder": "ben" }]);
    json!({
        "event": name, "set": set_id(epoch), "epoch": epoch, "m": 2, "n": 2, "powers": powers,
        "authority": hash, "name": "east", "holders": holders, "session": "s", "generation": 1, "manifest": hash,
        "consented": [], "plan": hash, "operator": 0, "hsms": [], "backup": hash, "made": 1,
    })
}

fn initial_ceremony() -> (u64, Value) {
    let powers = json!({
        "holders": quorum(1, &["ann", "ben"]), "recovery": quorum(1, &["quentin", "<b>zach"]),
        "admin": quorum(1, &["dora", "emil"]), "approvers": quorum(1, &["yves", "zoe"]),
    });
    (0, entry("ceremony-init", 1, powers))
}

fn changes(table: &PowerTable, row: usize) -> Vec<String> {
    let changes = table.rows[row].changes.iter();
    changes
        .map(|(_, _, change)| describe_change(change))
        .collect()
}

#[test]
fn a_period_without_a_ceremony_names_the_people_of_the_last_one_before_it() {
    let later = json!({ "holders": quorum(2, &["cleo", "dave"]) });
    let table = table_of(&[initial_ceremony(), (25, entry("reshared", 2, later))]);

    let expected =
        json!({ "recorded": true, "m": 2, "n": 2, "people": ["ann", "ben"], "changes": [] });
    assert_eq!(to_json(&table)["holders"], expected);
    let page = to_html(&table).into_string();
    assert!(page.contains("quentin, &lt;b&gt;zach"), "{page}");
    assert!(!page.contains("does not record"), "{page}");
}

#[test]
fn a_reshare_shows_who_left_who_joined_new_keys_and_the_threshold() {
    let powers = json!({
        "holders": quorum(2, &["ann*", "cleo", "dave"]), "recovery": quorum(2, &["quentin", "<b>zach"]),
        "approvers": { "m": 0, "people": [] },
    });
    let table = table_of(&[initial_ceremony(), (12, entry("reshared", 2, powers))]);

    assert_eq!(
        changes(&table, 0),
        ["left: ben; joined: cleo, dave; new key: ann; threshold: 2 of 2 before, 2 of 3 now"]
    );
    assert_eq!(changes(&table, 1), ["new shares for the same names"]);
    assert!(changes(&table, 2).is_empty());
    assert_eq!(
        changes(&table, 3),
        ["left: yves, zoe; threshold: 2 of 2 before, none now"]
    );
    assert_eq!(
        to_json(&table)["holders"]["changes"][0]["left"],
        json!(["ben"])
    );
}

#[test]
fn an_older_log_says_what_it_does_not_record_until_the_upgrade_records_it() {
    let old = (0, entry("ceremony-init", 1, Value::Null));
    let table = table_of(std::slice::from_ref(&old));
    assert_eq!(to_json(&table)["holders"]["people"], json!(["ann", "ben"]));
    let page = to_html(&table).into_string();
    assert_eq!(page.matches("The log does not record them.").count(), 3);
    assert!(page.contains("The log does not record their keys."));

    let sets =
        json!({ "holders": quorum(1, &["ann", "ben"]), "recovery": quorum(1, &["fred", "gina"]) });
    let unlock = entry("unlocked", 1, sets);
    let table = table_of(&[old, (11, unlock.clone()), (12, unlock)]);
    assert!(changes(&table, 0).is_empty());
    assert_eq!(
        changes(&table, 1),
        ["first recorded; these entries do not show earlier changes"]
    );
    assert_eq!(to_json(&table)["approvers"]["recorded"], false);
}

#[test]
fn a_change_by_an_older_release_never_leaves_the_former_people_in_the_table() {
    let confirmed = |slot: u8, holder: &str| json!({ "event": "reshare-confirmed", "session": "s", "slot": slot, "holder": holder });
    let table = table_of(&[
        initial_ceremony(),
        (11, confirmed(2, "dave")),
        (11, confirmed(1, "ann")),
        (11, entry("reshared", 2, Value::Null)),
        (12, entry("admin-renewed", 2, Value::Null)),
    ]);

    assert_eq!(changes(&table, 0), ["left: ben; joined: dave"]);
    for row in 1..4 {
        assert_eq!(table.rows[row].current(), None);
        assert_eq!(
            changes(&table, row),
            ["may have changed; the entry does not record how"]
        );
    }
}

#[test]
fn a_reshare_that_was_logged_after_a_crash_has_the_approvers_of_its_proposal() {
    let proposed = json!({ "approvers": quorum(1, &["xena", "zoe"]) });
    let opened = (11, entry("reshare-opened", 2, proposed));
    let uncommitted = table_of(&[initial_ceremony(), opened.clone()]);
    assert!(changes(&uncommitted, 3).is_empty());

    let rebuilt = entry(
        "reshared",
        2,
        json!({ "holders": quorum(2, &["ann", "ben"]) }),
    );
    let table = table_of(&[initial_ceremony(), opened, (12, rebuilt)]);
    assert_eq!(changes(&table, 3), ["left: yves; joined: xena"]);
}

#[test]
fn a_restore_does_not_bring_back_an_earlier_admin_set() {
    let renewed = json!({ "admin": quorum(2, &["dora", "fay"]) });
    let in_backup = json!({ "admin": quorum(1, &["dora", "emil"]) });
    let table = table_of(&[
        initial_ceremony(),
        (11, entry("admin-renewed", 2, renewed)),
        (12, entry("restored", 1, in_backup)),
    ]);

    assert_eq!(changes(&table, 2), ["left: emil; joined: fay"]);
    assert_eq!(
        to_json(&table)["approvers"]["people"],
        json!(["yves", "zoe"])
    );
}

#[test]
fn an_unsigned_entry_gives_nobody_a_power() {
    let forged = json!({ "admin": quorum(9, &["mallory", "trudy"]) });
    let table = table_of(&[
        initial_ceremony(),
        (11, entry("admin-renewed", 9, forged)),
        (25, json!({ "event": "unsigned-found", "first": 1 })),
    ]);

    assert_eq!(to_json(&table)["admin"]["people"], json!(["dora", "emil"]));
}

#[test]
fn the_table_claims_nothing_about_a_time_that_the_log_does_not_reach() {
    let stale = table_of(&[initial_ceremony()]);
    let page = to_html(&stale).into_string();
    assert!(page.contains("end (2026-11-01 00:00:00)"), "{page}");
    assert!(!page.contains("at the end of the period"), "{page}");
    assert!(!to_json(&stale)["holders"]["as_of"].is_null());

    let (_, founded) = initial_ceremony();
    let page = to_html(&table_of(&[(25, founded)])).into_string();
    assert!(
        page.contains("no entry from this period or before it"),
        "{page}"
    );
    assert!(!page.contains("The manifest names them"), "{page}");
}

#[test]
fn an_admin_set_does_not_hold_a_new_hsms_pin_until_it_has_taken_it_over() {
    let admin = json!({ "admin": quorum(1, &["dora", "emil"]) });
    let with = |name: &str, more: Value| {
        let mut fields = entry(name, 1, admin.clone());
        for (key, value) in more.as_object().unwrap() {
            fields[key] = value.clone();
        }
        (11, fields)
    };
    let recovery = json!({ "domain": [], "before": "", "transcript": "7a".repeat(32) });
    let events = [
        with("ceremony-recover", recovery),
        with(
            "hsm-added",
            json!({ "hsm": "b2", "key": "k", "node": "n", "signed": [] }),
        ),
        with("admin-renewed", json!({ "hsms": ["b2"] })),
        with("admin-renewed", json!({ "hsms": ["a1"] })),
    ];

    for (count, hsms) in [
        (1, "the HSM of the recovery"),
        (2, "the HSM of the recovery or HSM b2"),
        (3, "the HSM of the recovery"),
    ] {
        let page = to_html(&table_of(&events[..count])).into_string();
        assert!(
            page.contains(&format!("not taken over the PIN of {hsms}.")),
            "{page}"
        );
    }
    assert!(to_json(&table_of(&events))["admin"]["caveat"].is_null());
}

#[test]
fn a_replaced_recovery_quorum_keeps_its_power_over_earlier_backups() {
    let caveat_after = |epoch: u8| {
        let powers = json!({ "recovery": quorum(epoch, &["quentin", "<b>zach"]) });
        let table = table_of(&[initial_ceremony(), (5, entry("reshared", 2, powers))]);
        to_json(&table)["recovery"]["caveat"].to_string()
    };

    assert_eq!(caveat_after(1), "null");
    assert!(caveat_after(2).contains("can still decrypt the backups"));
}

#[test]
fn the_holders_caveat_names_each_customer_of_the_temporary_holders_time() {
    let with_holders = |name, epoch, people: &[&str]| {
        let powers = json!({ "holders": quorum(epoch, people) });
        (1, entry(name, epoch, powers))
    };
    let added = |customer| {
        let fields = json!({ "event": "customer-added", "customer": customer, "generation": 1 });
        (1, fields)
    };
    let destroyed = |reason| {
        let fields =
            json!({ "event": "seal-key-destroyed", "hsm": "a1", "key": "k", "reason": reason });
        (1, fields)
    };
    let events = [
        with_holders("ceremony-init", 1, &["temporary-init-holder"]),
        added("first"),
        with_holders("reshared", 2, &["ann", "ben"]),
        destroyed("uncommitted"),
        added("second"),
        destroyed("superseded"),
        added("third"),
        with_holders("restored", 1, &["temporary-init-holder"]),
    ];

    for (count, expected) in [
        (1, "NOT VOID yet. No customer was added before that."),
        (2, "who were ADDED BEFORE that: first."),
        (5, "NOT VOID yet."),
        (7, "void since entry 5."),
        (7, "who were ADDED BEFORE that: first, second."),
        (8, "NOT VOID yet."),
    ] {
        let caveat = to_json(&table_of(&events[..count]))["holders"]["caveat"].to_string();
        assert!(caveat.contains(expected), "{count}: {caveat}");
    }
    assert!(to_json(&table_of(&[initial_ceremony()]))["holders"]["caveat"].is_null());
}
