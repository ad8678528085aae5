//! The table of events in docs/specification/audit-log.md matches the code: names, fields, and which fields are optional.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use audit::{AuditEvent, Hash, Hex, LoggedHolder, ShareSetInfo};
use serde_json::{Map, Value};

/// An event's field names, and whether each is optional.
type Fields = BTreeMap<String, bool>;

/// The table in the document.
fn documented() -> BTreeMap<String, Fields> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/specification/audit-log.md");
    let text = std::fs::read_to_string(path).unwrap();
    let (_, rest) = text.split_once("## Entries\n").unwrap();
    let (section, _) = rest.split_once("\n## ").unwrap();
    let mut events = BTreeMap::new();
    for row in section.lines().filter(|line| line.starts_with("| `")) {
        let cells: Vec<_> = row.trim_matches('|').splitn(2, " | ").collect();
        for (event, _) in quoted(cells[0]) {
            assert!(
                events.insert(event.clone(), fields(cells[1])).is_none(),
                "{event} twice"
            );
        }
    }
    events
}

/// The fields listed in a cell, up to where the explanation begins.
fn fields(cell: &str) -> Fields {
    let mut names = String::new();
    let mut depth = 0;
    for c in cell.chars() {
        depth += i32::from(c == '(') - i32::from(c == ')');
        if depth == 0 && c != ')' {
            names.push(c);
        }
    }
    let end = [": ", ". ", "; the ", "; at ", "; counts "].map(|stop| names.find(stop));
    let end = end.into_iter().flatten().min();
    let names = &names[..end.unwrap_or(names.len())];
    let mut found = Fields::new();
    for (group, members) in [
        ("*set*", &["set", "epoch", "m", "n"][..]),
        (
            "*change*",
            &[
                "customer",
                "generation",
                "operator?",
                "registry?",
                "registry_before?",
            ][..],
        ),
        ("*roots*", &["registry?", "registry_before?"][..]),
        (
            "*signed request*",
            &["customer", "key", "keyid", "nonce", "expires"][..],
        ),
        (
            "*request*",
            &["customer", "key", "keyid", "nonce", "expires", "ticket?"][..],
        ),
    ] {
        if names.contains(group) {
            found.extend(members.iter().map(|name| field(name)));
        }
    }
    // A field that is listed on its own overrides its group.
    found.extend(quoted(names));
    found
}

fn quoted(text: &str) -> Vec<(String, bool)> {
    text.split('`').skip(1).step_by(2).map(field).collect()
}

fn field(text: &str) -> (String, bool) {
    let name = text.split('{').next().unwrap();
    (name.trim_end_matches('?').to_owned(), name.ends_with('?'))
}

/// Every event of the pinned vectors, without the four fields that each entry has.
fn pinned() -> Vec<Map<String, Value>> {
    let vectors = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/vectors");
    let mut events = Vec::new();
    for file in std::fs::read_dir(vectors).unwrap() {
        let path = file.unwrap().path();
        if path.extension().is_none_or(|end| end != "ndjson") {
            continue;
        }
        for line in std::fs::read_to_string(path).unwrap().lines() {
            let mut event: Map<String, Value> = serde_json::from_str(line).unwrap();
            for common in ["v", "index", "time"] {
                event.remove(common);
            }
            events.push(event);
        }
    }
    events
}

#[test]
fn the_documented_events_are_those_of_the_code() {
    let documented: BTreeSet<_> = documented().into_keys().collect();
    let known: BTreeSet<_> = AuditEvent::NAMES
        .iter()
        .map(|&name| name.to_owned())
        .collect();
    assert_eq!(documented, known);
}

#[test]
fn every_event_is_pinned_with_just_the_fields_that_are_documented() {
    let documented = documented();
    let mut seen = BTreeMap::<String, BTreeSet<String>>::new();
    for event in pinned() {
        let name = event["event"].as_str().unwrap().to_owned();
        let fields = &documented[&name];
        for field in event.keys().filter(|field| *field != "event") {
            assert!(
                fields.contains_key(field),
                "{name}: {field} is not documented"
            );
            seen.entry(name.clone()).or_default().insert(field.clone());
        }
        for (field, may_be_absent) in fields {
            assert!(
                *may_be_absent || event.contains_key(field),
                "{name}: {field} is missing"
            );
        }
        // The code must read and write the same fields.
        let read: AuditEvent = serde_json::from_value(event.clone().into()).unwrap();
        assert_eq!(
            serde_json::to_value(&read).unwrap(),
            Value::Object(event),
            "{name}"
        );
    }
    let unpinned: Vec<_> = AuditEvent::NAMES
        .iter()
        .copied()
        .filter(|name| !seen.contains_key(*name))
        .collect();
    assert!(unpinned.is_empty(), "no vector: {unpinned:?}");
    for (event, fields) in &documented {
        let never: Vec<_> = fields
            .keys()
            .filter(|field| !seen[event].contains(*field))
            .collect();
        assert!(never.is_empty(), "{event}: no vector has {never:?}");
    }
}

#[test]
fn every_event_with_an_operator_keeps_a_claimed_login_uid() {
    let mut events = pinned();
    events.retain(|event| event.contains_key("operator"));
    assert!(!events.is_empty());

    for mut event in events {
        event.insert("claimed_login_uid".to_owned(), 1001.into());
        let read: AuditEvent = serde_json::from_value(event.clone().into()).unwrap();
        assert_eq!(serde_json::to_value(&read).unwrap(), Value::Object(event));
    }
}

#[test]
fn the_pinned_events_of_powerful_acts_are_written_as_they_stand() {
    let set = ShareSetInfo {
        set: Hex([0x5e; 16]),
        epoch: 2,
        m: 2,
        n: 3,
    };
    let holders = [(1, "ann"), (3, "cleo")].map(|(index, holder)| LoggedHolder {
        index,
        holder: holder.to_owned(),
    });
    let waived = vec![LoggedHolder {
        index: 2,
        holder: "bea".to_owned(),
    }];
    let hsms = vec!["7f3a9b2c".to_owned(), "8a4b1c2d".to_owned()];
    let events = [
        AuditEvent::AdminPinUsed {
            purpose: "renew".to_owned(),
            set: set.clone(),
            hsms: hsms.clone(),
            holders: holders.to_vec(),
            plan: None,
            approved_by: Vec::new(),
        },
        AuditEvent::AdminRenewed {
            set,
            hsms,
            record: Some(Hash::from([0x4a; 32])),
            waived,
            powers: None,
        },
        AuditEvent::UserPinReset {
            hsm: "7f3a9b2c".to_owned(),
        },
        AuditEvent::LogKeyExported {
            operator: 1000.into(),
        },
        AuditEvent::ReshareConfirmed {
            session: "2f1c".to_owned(),
            slot: 2,
            holder: "hans".to_owned(),
            kind: Some("domain".to_owned()),
        },
    ];
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/vectors/powers.ndjson");
    let pinned = std::fs::read_to_string(path).unwrap();
    let pinned = pinned
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap());
    let written = events.map(|event| serde_json::to_value(event).unwrap());
    assert_eq!(written.to_vec(), pinned.collect::<Vec<Value>>());
}
