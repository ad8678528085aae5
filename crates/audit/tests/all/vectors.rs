//! Pins the schema of every event and the bytes of every file, because a log written today must verify in ten years.
//! Never edit the files under `vectors/`; add new lines for new events.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use audit::{
    AuditEvent, AuditLog, Hex, LogKey, LogOptions, LoggedHolder, RefusedRequestFields,
    RegistryRoots, ShareSetInfo, Timestamp, VerifierKey,
};
use auditor::{LogVerifyOptions, verify};

use crate::common::*;

fn vectors() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/vectors")
}

/// One of each event, with every optional field set.
fn every_event() -> Vec<AuditEvent> {
    let set = || ShareSetInfo {
        set: Hex([0x5e; 16]),
        epoch: 1,
        m: 2,
        n: 3,
    };
    let holder = |index, name: &str| LoggedHolder {
        index,
        holder: name.to_owned(),
    };
    let session = || "2f1c".to_owned();
    let tag = |byte| LogKey::from_bytes(&[9; 32]).tag(&[byte; 48]);
    vec![
        AuditEvent::CeremonyInit {
            authority: Hex([7; 32]),
            name: "D-TA \"one\" of Zürich".to_owned(),
            set: set(),
            holders: vec![holder(1, "alice"), holder(2, "bob"), holder(3, "carol")],
            transcript: Some(Hex([0x7a; 32])),
            powers: None,
        },
        AuditEvent::Start {
            version: "0.1.0".to_owned(),
            binary: Hex([0xb1; 32]),
            config: Hex([0xcf; 32]),
            generation: 3,
            unsigned: None,
        },
        AuditEvent::StartRefused {
            reason: "the state directory is an older copy".to_owned(),
        },
        AuditEvent::SessionOpened {
            session: session(),
            purpose: "unlock".to_owned(),
            set: set(),
            expires: 1_795_201_080,
            manifest: Hex([0x3a; 32]),
        },
        AuditEvent::UnlockShare {
            session: session(),
            slot: 2,
            holder: "bob".to_owned(),
            verdict: "duplicate".to_owned(),
        },
        AuditEvent::UnlockFailed {
            session: session(),
            reason: "the HSM is away".to_owned(),
        },
        AuditEvent::SessionClosed {
            session: session(),
            reason: "expired".to_owned(),
        },
        AuditEvent::Unlocked {
            session: session(),
            set: set(),
            holders: vec![holder(1, "alice"), holder(3, "carol")],
            generation: 3,
            registry: None,
            log_key_check: None,
            powers: None,
            tokens: Vec::new(),
        },
        AuditEvent::CustomerAdded(customer_change("acme", 4)),
        AuditEvent::PolicyChanged {
            change: customer_change("acme", 5),
            policy: Hex([0x90; 32]),
            before: None,
            after: None,
        },
        AuditEvent::KeyAdded {
            change: customer_change("acme", 6),
            keyid: request(0).keyid,
            alg: "ed25519".to_owned(),
            roles: vec!["enrol".to_owned(), "permit".to_owned()],
            order: None,
            signed_by: None,
            approved_by: Vec::new(),
            not_before: None,
            not_after: None,
        },
        AuditEvent::MasterKeyCreated {
            change: customer_change("acme", 7),
            key: "k1".to_owned(),
            suite: "RO".to_owned(),
            commitment: Hex([0xc0; 48]),
            escrow: Some(Hex([0xe5; 32])),
            reason: None,
            split: None,
        },
        AuditEvent::ChangeRecovered {
            change: "customer-suspended".to_owned(),
            generation: 8,
            roots: RegistryRoots::default(),
        },
        client_share(1),
        AuditEvent::ServerShare {
            request: request(2),
        },
        AuditEvent::TimePermits {
            request: request(3),
            identities: vec![tag(1), tag(2)],
            revoked: Vec::new(),
            from: "2026-11-20".to_owned(),
            days: 2,
            chunk: 0,
        },
        AuditEvent::Refused {
            request: RefusedRequestFields {
                customer: "acme".to_owned(),
                key: Some("k1".to_owned()),
                keyid: request(0).keyid,
                nonce: request(4).nonce,
                expires: request(4).expires,
                ticket: None,
            },
            op: "client-share".to_owned(),
            problem: "suspended".to_owned(),
            identity: Some(tag(1)),
        },
        AuditEvent::RefusalCounts {
            minute: Timestamp::from_unix_millis(1_795_200_480_000),
            counts: BTreeMap::from([("unsigned".to_owned(), 17), ("expired".to_owned(), 2)]),
        },
        AuditEvent::CustomerSuspended(customer_change("acme", 8)),
        AuditEvent::CustomerResumed(customer_change("acme", 9)),
        AuditEvent::KeyRevoked {
            change: customer_change("acme", 10),
            keyid: request(0).keyid,
        },
        AuditEvent::AnchorAdded {
            directory: "/mnt/anchor".to_owned(),
        },
        AuditEvent::LogRepaired {
            offset: 4711,
            removed: 42,
        },
        AuditEvent::ClockFault {
            wall: Timestamp::from_unix_millis(START_MILLIS - 1000),
            expected: Timestamp::from_unix_millis(START_MILLIS),
            fault: "behind".to_owned(),
        },
        AuditEvent::Locked {
            reason: "operator".to_owned(),
            operator: Some(1000.into()),
        },
        AuditEvent::Stop {
            reason: "signal".to_owned(),
        },
    ]
}

/// Writes every event into a log, with the clock fixed at a known time.
fn write_all(directory: &Path, node: &SoftwareNodeKey) {
    let clock = ManualClock::at(START_MILLIS);
    let options = LogOptions {
        clock: Arc::clone(&clock) as _,
        reserve_bytes: 16,
        ..LogOptions::default()
    };
    let log = AuditLog::create(directory, &node.key, options, |text| node.sign(text)).unwrap();
    for event in every_event() {
        log.append_blocking(event).unwrap();
        clock.advance(250);
    }
    log.checkpoint(|text| node.sign(text)).unwrap();
    fs::write(directory.join("authority.vkey"), node.key.to_file()).unwrap();
}

#[test]
fn todays_log_is_byte_for_byte_the_pinned_one() {
    let root = tempfile::tempdir().unwrap();
    write_all(root.path(), &SoftwareNodeKey::new(7));
    for name in ["journal", "checkpoint", "authority.vkey"] {
        let written = fs::read(root.path().join(name)).unwrap();
        let pinned = fs::read(vectors().join("log").join(name));
        assert_eq!(
            String::from_utf8_lossy(&written),
            String::from_utf8_lossy(&pinned.unwrap()),
            "{name}"
        );
    }
}

#[test]
fn the_pinned_entries_are_those_of_the_pinned_log_and_read_back() {
    let lines = fs::read_to_string(vectors().join("entries.ndjson")).unwrap();
    let shown = entries(&vectors().join("log"));
    assert_eq!(lines.lines().count(), shown.len());
    for (line, entry) in lines.lines().zip(&shown) {
        assert_eq!(line.as_bytes(), entry.bytes);
        let value: serde_json::Value = serde_json::from_str(line).unwrap();
        assert_eq!(value["event"], entry.event.name());
    }
    let events: Vec<_> = shown.into_iter().map(|entry| entry.event).collect();
    assert_eq!(events, every_event());
}

#[test]
fn the_pinned_log_verifies_with_its_pinned_key() {
    let log = vectors().join("log");
    let text = fs::read_to_string(log.join("authority.vkey")).unwrap();
    let key = VerifierKey::from_file(&text).unwrap();
    let report = verify(&log, &key, LogVerifyOptions::default()).unwrap();
    assert_eq!(report.size, every_event().len() as u64);
    assert_eq!((report.signed, report.unsigned_tail), (report.size, 0));
    assert_eq!(
        report.root.to_string(),
        fs::read_to_string(vectors().join("root.hex"))
            .unwrap()
            .trim_end()
    );
}

#[test]
fn no_entry_can_carry_what_would_be_an_oracle() {
    // These fields must never exist, because they would be an oracle for PINs.
    let lines = fs::read_to_string(vectors().join("entries.ndjson")).unwrap();
    for line in lines.lines() {
        let fields: serde_json::Map<_, _> = serde_json::from_str(line).unwrap();
        for forbidden in [
            "share",
            "proof",
            "permit",
            "permits",
            "reply",
            "blind",
            "signature",
            "digest",
            "request",
        ] {
            assert!(!fields.contains_key(forbidden), "{forbidden} in {line}");
        }
    }
}

#[test]
fn the_pinned_proof_leads_to_the_pinned_checkpoint() {
    let key = fs::read_to_string(vectors().join("log/authority.vkey")).unwrap();
    let proof = fs::read_to_string(vectors().join("entry-7.tlog-proof")).unwrap();
    let proof = auditor::InclusionProof::parse(&proof).unwrap();
    let checkpoint = proof.check(&VerifierKey::from_file(&key).unwrap()).unwrap();
    assert_eq!((proof.index(), checkpoint.head().size), (7, 26));
    let entries = fs::read_to_string(vectors().join("entries.ndjson")).unwrap();
    assert_eq!(proof.entry(), entries.lines().nth(7).unwrap().as_bytes());
}

#[test]
fn the_entry_that_opens_a_shard_and_the_one_that_clears_a_latch_are_the_pinned_ones() {
    let set = "5e".repeat(16);
    let events = [
        AuditEvent::ShardOpened {
            checkpoint: "a note\n".to_owned(),
            anchors: vec!["/anchor".to_owned()],
            generation: Some(5),
            begun: Some(6),
            registry: None,
            session: None,
            manifest: None,
            begun_anew: None,
            drills: BTreeMap::from([(set, 1_700_000_000)]),
            destroyed: vec![audit::DestroyedSealKey {
                hsm: "1a2b".to_owned(),
                key: "dta-seal-1".to_owned(),
                reason: "superseded".to_owned(),
            }],
            gone: Vec::new(),
            log_key_check: None,
            transcript: None,
            powers: None,
        },
        AuditEvent::LogUnblocked {
            operation: "syncing".to_owned(),
            entry: 41,
            error: "Input/output error (os error 5)".to_owned(),
            failed: Timestamp::from_unix_millis(START_MILLIS),
            operator: 1000.into(),
        },
    ];
    let pinned = fs::read_to_string(vectors().join("shards.ndjson")).unwrap();
    assert_eq!(pinned.lines().count(), events.len());
    for (line, event) in pinned.lines().zip(events) {
        assert_eq!(
            serde_json::to_value(&event).unwrap(),
            serde_json::from_str::<serde_json::Value>(line).unwrap()
        );
        assert_eq!(serde_json::from_str::<AuditEvent>(line).unwrap(), event);
    }
}
