use std::collections::BTreeMap;
use std::path::Path;

use super::super::coverage::{backup_rows, gap_rows, omissions, unknown_time};
use super::super::testing::{event, november_facts};
use super::*;

/// One event of each name, from the schema's pinned vectors.
fn one_of_each() -> BTreeMap<String, audit::AuditEvent> {
    let named = |event: audit::AuditEvent| (event.name().to_owned(), event);
    pinned_events().into_iter().map(named).collect()
}

/// Every event in the schema's pinned vectors.
fn pinned_events() -> Vec<audit::AuditEvent> {
    let vectors = Path::new(env!("CARGO_MANIFEST_DIR")).join("crates/audit/tests/vectors");
    let files = std::fs::read_dir(vectors).unwrap();
    let files: std::collections::BTreeSet<_> = files.map(|file| file.unwrap().path()).collect();
    let mut events = Vec::new();
    for file in files
        .iter()
        .rev()
        .filter(|path| path.extension().is_some_and(|end| end == "ndjson"))
    {
        for line in std::fs::read_to_string(file).unwrap().lines() {
            let mut fields: serde_json::Map<_, _> = serde_json::from_str(line).unwrap();
            for own in ["v", "index", "time"] {
                fields.remove(own);
            }
            events.push(event(&serde_json::Value::Object(fields).to_string()));
        }
    }
    events
}

#[test]
fn a_silence_longer_than_the_period_is_a_gap_of_it_and_what_is_lacking_is_said() {
    let stop = || event(r#"{"event":"stop","reason":"signal"}"#);
    let start = &one_of_each()["start"];
    let silent = november_facts([(1, start.clone()), (35 * 24 + 1, stop())]);
    assert_eq!(
        gap_rows(&silent).rows[0][2..],
        ["35 d 00 h 00 min 00 s", "no entry"]
    );
    assert!(omissions(&silent).is_empty(), "{:?}", omissions(&silent));
    let cut = omissions(&november_facts([(0, start.clone()), (24, stop())]));
    assert!(cut[0].contains("ends at 2026-11-02 00:00:00"), "{cut:?}");
}

#[test]
fn every_event_of_the_schema_is_told_in_its_section() {
    let events = one_of_each();
    let names: Vec<_> = events.keys().cloned().collect();
    let mut all: Vec<_> = audit::AuditEvent::NAMES.into();
    all.sort_unstable();
    assert_eq!(names, all, "the vectors have one of each");

    let facts = november_facts(events.into_values().map(|event| (0, event)));
    assert_eq!(facts.entries, all.len() as u64);
    let page = page_of(&facts);
    let told = |id: &str, what: &str| {
        let (_, rest) = page.split_once(&format!("<section id=\"{id}\">")).unwrap();
        rest.split_once("</section>").unwrap().0.contains(what)
    };
    for name in &all {
        let Some(section) = ReportSection::from_event(audit::EventName::parse(name)) else {
            continue;
        };
        let id = format!("{section:?}").to_lowercase();
        assert!(told(&id, &format!(">{name}</td>")), "{name}");
    }
    assert!(told("backups", ">1 backup by user 1000</td>"));
    // The counted ones: client share, server share, permits, refusal, revoked and lifted.
    let days = &facts.customers["acme"][&0];
    let counted = [
        days.client_shares,
        days.server_shares,
        days.refused,
        days.revocations,
        days.lifts,
    ];
    assert_eq!(counted, [1; 5]);
    assert!(days.permits > 0 && !facts.unsigned_by_problem.by_name.is_empty());
    assert!(told("activity", "revocations"));
    assert!(!page.contains("id=\"unknown\""));
}

#[test]
fn no_kind_of_entry_is_shown_as_json() {
    const BRACKETS: [char; 4] = ['{', '}', '[', ']'];

    // Each variant of each event, with its optional fields.
    for pinned in pinned_events() {
        let fields = serde_json::to_value(&pinned).unwrap();
        let shown = details(fields.as_object().unwrap());
        assert!(!shown.contains(BRACKETS), "{}: {shown}", pinned.name());
    }

    // The vectors abridge the two kinds of free-form fields: a split's proposal, and policies.
    let hash = "5b".repeat(32);
    let member = |authority: &str, number: u8| serde_json::json!({ "authority": authority, "customer": "shop", "node_keys": ["0a"], "number": number });
    let joined = serde_json::json!({
        "event": "split-joined", "customer": "acme", "operator": 0, "split": hash,
        "members": ["east", "west", "west-2"],
        "order": {
            "threshold": 2,
            "members": [member("e1", 1), member("f1", 2), member("f2", 2)],
            "dealers": [{ "authority": "e1", "key": "k1" }],
        },
    });
    let policy = serde_json::json!({
        "event": "policy-changed", "customer": "acme", "generation": 7, "policy": hash,
        "before": { "ip_ranges": [], "rates": {} },
        "after": {
            "ip_ranges": ["10.0.0.0/8"],
            "rates": { "client-share": { "burst": 5, "per_minute": 60 } },
        },
    });
    let mut events = one_of_each();
    for unabridged in [joined, policy] {
        let unabridged = event(&unabridged.to_string());
        events.insert(unabridged.name().to_owned(), unabridged);
    }

    // The whole page, because the findings quote entries too.
    let page = page_of(&november_facts(
        events.into_values().map(|event| (0, event)),
    ));
    let (_, body) = page.split_once("<body>").unwrap();
    for text in body.split('<') {
        assert!(!text.contains(BRACKETS), "{text}");
    }
    for expected in [
        "customer acme; threshold 2 of 2 parties; members east (party 1, authority e1), \
         west (party 2, authority f1), west-2 (party 2, authority f2); split SHA-256 5b5b",
        "ip_ranges: none before, 10.0.0.0/8 now",
        "rates: none before, client-share (burst 5, per_minute 60) now",
    ] {
        assert!(body.contains(expected), "{expected}");
    }
}

#[test]
fn nightly_backups_and_quiet_nights_are_one_row_each_after_their_exceptions() {
    let backup = |hour: u64, user: u32| {
        let hash = "ba".repeat(32);
        let text = format!(
            r#"{{"event":"backup-made","backup":"{hash}","size":1,"generation":1,"operator":{user}}}"#
        );
        (hour, event(&text))
    };
    let stop = event(r#"{"event":"stop","reason":"signal"}"#);
    // The timer misses the night after hour 100, and ends four days before the log does.
    let nightly = [0, 25, 50, 75, 100, 150, 175].map(|hour| backup(hour, 0));
    let facts = november_facts(nightly.into_iter().chain([backup(176, 1000), (274, stop)]));

    let what = |rows: CappedRows<Vec<String>>| -> Vec<String> {
        let rows = rows.rows.into_iter();
        rows.map(|row| row[2..].join(", ")).collect()
    };
    // The test's clock adds some milliseconds to each time, so only the days are exact.
    let begins = |rows: Vec<String>, expected: &[&str]| {
        assert_eq!(rows.len(), expected.len(), "{rows:?}");
        for (row, expected) in rows.iter().zip(expected) {
            assert!(row.starts_with(expected), "{expected}: {rows:?}");
        }
    };
    begins(
        what(backup_rows(&facts)),
        &[
            "no backup for 2 d",
            "no backup for 4 d",
            "1 backup by user 1000",
            "7 backups by user 0",
        ],
    );
    begins(
        what(gap_rows(&facts)),
        &["2 d", "4 d", "24 to 36 h each, 5 quiet nights"],
    );
}

#[test]
fn people_who_use_sudo_are_told_apart_by_what_they_claim() {
    let backup = |claim: &str| {
        let hash = "ba".repeat(32);
        let text = format!(
            r#"{{"event":"backup-made","backup":"{hash}","size":1,"generation":1,"operator":0{claim}}}"#
        );
        (0, event(&text))
    };
    let export = event(r#"{"event":"log-key-exported","operator":0,"claimed_login_uid":1002}"#);
    let by_hand = backup(r#","claimed_login_uid":1001"#);

    let page = page_of(&november_facts([backup(""), by_hand, (0, export)]));
    for message in [
        ">1 backup by user 0</td>",
        ">1 backup by user 0 (claims login uid 1001)</td>",
        "exported to user 0 (claims login uid 1002)",
    ] {
        assert!(page.contains(message), "{message}");
    }
}

fn page_of(facts: &ReportFacts) -> String {
    let heading = ReportHeading {
        generated: Timestamp::from_unix_millis(0),
        verifier_key: "dta/07+0a1b2c3d+key".to_owned(),
        origin: "dta/07".to_owned(),
        accepted: &[],
        verdict: LogVerdict::Verified {
            checked: Vec::new(),
            notes: Vec::new(),
            missing: Some("earlier shards".to_owned()),
        },
    };
    render(&heading, facts)
}

#[test]
fn nothing_is_said_of_a_time_that_no_entry_tells_of() {
    let stop = || event(r#"{"event":"stop","reason":"signal"}"#);
    let never = "The authority was never down";
    let unknown = |events: Vec<(u64, audit::AuditEvent)>| {
        let facts = november_facts(events);
        assert!(!page_of(&facts).contains(never));
        unknown_time(&facts).unwrap()
    };
    let message = unknown(vec![(24, stop()), (48, stop())]);
    let expected = "the time before 2026-11-02 00:00:00 and after 2026-11-03 00:00:00";
    assert!(message.contains(expected), "{message}");
    for events in [Vec::new(), vec![(35 * 24, stop())]] {
        let message = unknown(events);
        assert!(
            message.starts_with("Nothing is known about this period"),
            "{message}"
        );
    }
}

#[test]
fn the_page_opens_with_the_verdict_the_findings_and_the_powers() {
    let export = event(r#"{"event":"log-key-exported","operator":0}"#);
    let page = page_of(&november_facts([(0, export)]));
    let parts = [
        "class=\"verdict",
        "1 finding needs an explanation.",
        "id=\"anomalies\"",
        "id=\"powers\"",
        "<b>1</b>entry<",
        "id=\"days\"",
        "dta/07+0a1b2c3d",
    ];
    assert!(parts.map(|part| page.find(part).unwrap()).is_sorted());
}

#[test]
fn a_finding_has_only_the_beginning_of_a_hash() {
    let text = format!("größe {0}, then {0}", "ab".repeat(32));
    assert_eq!(
        abbreviate_hashes(&text),
        "größe abababababab…, then abababababab…"
    );
}

#[test]
fn a_part_that_is_missing_is_said_in_the_verdict() {
    let page = page_of(&november_facts([]));
    assert!(page.contains("part of the log is MISSING.</strong><p>earlier shards</p>"));
    assert!(!page.contains("The log verifies."));
}

#[test]
fn a_log_of_very_many_customers_and_numbers_is_summed_up() {
    // The largest number that an entry can have.
    const MOST: u64 = (1 << 53) - 1;
    let share = |customer: u64| {
        event(&format!(
            r#"{{"event":"server-share","customer":"c{customer}","key":"k1","keyid":"k","nonce":"n","expires":1}}"#
        ))
    };
    let counts = format!(
        r#"{{"event":"refusal-counts","minute":"2026-11-01T00:00:00.000Z","counts":{{"unsigned":{}}}}}"#,
        MOST
    );
    let many = (0..1_003).map(|customer| (0, share(customer)));
    let facts = november_facts(many.chain([(1, event(&counts)), (2, event(&counts))]));
    assert_eq!(facts.customers.len(), 1_000);
    assert_eq!(facts.other_customers[&0].server_shares, 3);
    assert_eq!(facts.by_day()[0].server_shares, 1_003);
    assert_eq!(facts.unsigned_by_problem.by_name["unsigned"], 2 * MOST);
    assert_eq!(sum([u64::MAX, 1]), u64::MAX);
    let message = omissions(&facts).join(" ");
    assert!(message.contains("more than 1000 customers"), "{message}");
    let page = page_of(&facts);
    assert!(page.contains(">(all other customers)</td>"));
}

#[test]
fn a_token_that_is_added_after_the_period_is_not_listed() {
    let token = |hsm: &str| audit::LoggedToken {
        hsm: hsm.to_owned(),
        manufacturer: "Acme".to_owned(),
        model: "Vault".to_owned(),
    };
    let added = |hsm: &str| {
        let mut event = one_of_each()["hsm-added"].clone();
        if let audit::AuditEvent::HsmAdded(change) = &mut event {
            change.token = Some(Box::new(token(hsm)));
        }
        event
    };

    let facts = november_facts([(1, added("within")), (31 * 24, added("later"))]);
    assert_eq!(Vec::from_iter(facts.tokens), [token("within")]);
}
