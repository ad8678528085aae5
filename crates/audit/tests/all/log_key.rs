//! What later shards carry forward, and the log's commitment to its key. The files in `vectors` are never edited.

use std::collections::BTreeMap;
use std::path::Path;

use audit::{AuditEvent, Hash, Hex, LogKey, LoggedHolder, ShareSetInfo};

use crate::common::*;

fn check_value() -> Hash {
    LogKey::from_bytes(&[9; 32]).check_value()
}

fn set() -> ShareSetInfo {
    ShareSetInfo {
        set: Hex([0x5e; 16]),
        epoch: 1,
        m: 1,
        n: 1,
    }
}

fn unlocked(log_key_check: Option<Hash>) -> AuditEvent {
    AuditEvent::Unlocked {
        session: "2f1c".to_owned(),
        set: set(),
        holders: vec![LoggedHolder {
            index: 1,
            holder: "alice".to_owned(),
        }],
        generation: 3,
        registry: None,
        log_key_check,
        powers: None,
        tokens: Vec::new(),
    }
}

fn shard_opened(log_key_check: Option<Hash>, transcript: Option<Hash>) -> AuditEvent {
    AuditEvent::ShardOpened {
        checkpoint: "a note\n".to_owned(),
        anchors: Vec::new(),
        generation: None,
        begun: None,
        registry: None,
        session: None,
        manifest: None,
        begun_anew: None,
        drills: BTreeMap::new(),
        destroyed: Vec::new(),
        gone: Vec::new(),
        log_key_check,
        transcript,
        powers: None,
    }
}

#[test]
fn the_events_are_the_pinned_ones_and_read_back() {
    let named = shard_opened(Some(check_value()), None);
    compare("log-key.ndjson", &[unlocked(Some(check_value())), named]);
    let named = shard_opened(None, Some(Hex([0x7a; 32])));
    compare("shard-transcript.ndjson", &[named]);
}

fn compare(name: &str, events: &[AuditEvent]) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/vectors");
    let path = path.join(name);
    let pinned = std::fs::read_to_string(path).unwrap();
    assert_eq!(pinned.lines().count(), events.len());
    for (line, event) in pinned.lines().zip(events) {
        assert_eq!(line, serde_json::to_value(event).unwrap().to_string());
        assert_eq!(&serde_json::from_str::<AuditEvent>(line).unwrap(), event);
    }
}

#[test]
fn every_later_shard_names_who_holds_which_power() {
    let pinned = include_str!("../vectors/power-holders.ndjson")
        .lines()
        .next();
    let founded: AuditEvent = serde_json::from_str(pinned.unwrap()).unwrap();
    let AuditEvent::CeremonyInit {
        powers: expected, ..
    } = founded.clone()
    else {
        panic!("the vector begins with the initial ceremony");
    };

    let fixture = LogFixture::new();
    let log = fixture.create();
    log.append_blocking(founded).unwrap();
    for _ in 0..2 {
        log.rotate(|text| fixture.node.sign(text)).unwrap();
    }
    drop(log);

    let carried = entries(&fixture.dir())
        .into_iter()
        .filter_map(|entry| match entry.event {
            AuditEvent::ShardOpened { powers, .. } => Some(powers),
            _ => None,
        });
    assert!(expected.is_some());
    assert_eq!(carried.collect::<Vec<_>>(), [expected.clone(), expected]);
}

#[test]
fn every_later_shard_names_the_transcript_in_force() {
    let fixture = LogFixture::new();
    let log = fixture.create();
    let founded = AuditEvent::CeremonyInit {
        authority: Hex([7; 32]),
        name: "one".to_owned(),
        set: set(),
        holders: Vec::new(),
        transcript: Some(Hex([2; 32])),
        powers: None,
    };
    log.append_blocking(founded).unwrap();
    for _ in 0..2 {
        log.rotate(|text| fixture.node.sign(text)).unwrap();
    }
    drop(log);
    let message = entries(&fixture.dir()).into_iter().filter_map(|entry| {
        let AuditEvent::ShardOpened { transcript, .. } = entry.event else {
            return None;
        };
        Some(transcript)
    });
    assert_eq!(message.collect::<Vec<_>>(), [Some(Hex([2; 32])); 2]);
}

#[test]
fn every_later_shard_says_which_key_the_last_unlock_had() {
    let fixture = LogFixture::new();
    let log = fixture.create();
    log.append_blocking(unlocked(Some(check_value()))).unwrap();
    // An unlock by an older version, which uses the same key but logs no check value.
    log.append_blocking(unlocked(None)).unwrap();
    for _ in 0..2 {
        log.rotate(|text| fixture.node.sign(text)).unwrap();
    }
    drop(log);
    let message = entries(&fixture.dir()).into_iter().filter_map(|entry| {
        let AuditEvent::ShardOpened { log_key_check, .. } = entry.event else {
            return None;
        };
        Some(log_key_check)
    });
    assert_eq!(message.collect::<Vec<_>>(), [Some(check_value()); 2]);
}
