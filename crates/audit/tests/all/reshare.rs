//! Pins the schema of reshare events. Never edit `vectors/reshare.ndjson`.

use std::path::Path;

use audit::{AuditEvent, Hex, LoggedHolder, RegistryRoots, ShareSetInfo};

use crate::common::assert_events_pinned;

fn holder(index: u8, name: &str) -> LoggedHolder {
    LoggedHolder {
        index,
        holder: name.to_owned(),
    }
}

fn every_event() -> Vec<AuditEvent> {
    let session = || "2f1c".to_owned();
    let set = || ShareSetInfo {
        set: Hex([0x5f; 16]),
        epoch: 2,
        m: 3,
        n: 5,
    };
    vec![
        AuditEvent::ReshareOpened {
            session: session(),
            plan: Hex([0x91; 32]),
            manifest: Hex([0x3b; 32]),
            set: set(),
            operator: 1000.into(),
            approvers_overridden: false,
            backups_since: None,
            powers: None,
        },
        AuditEvent::ReshareConsent {
            session: session(),
            slot: 1,
            holder: "alice".to_owned(),
        },
        AuditEvent::ReshareConfirmed {
            session: session(),
            slot: 4,
            holder: "dave".to_owned(),
            kind: None,
        },
        AuditEvent::ReshareWaiver {
            session: session(),
            slot: 5,
            holder: "erin".to_owned(),
            signer: holder(1, "alice"),
        },
        AuditEvent::ReshareClosed {
            session: session(),
            reason: "expired".to_owned(),
        },
        AuditEvent::Reshared {
            session: session(),
            manifest: Hex([0x3b; 32]),
            set: set(),
            consented: vec![holder(1, "alice"), holder(2, "bob")],
            waived: vec![holder(5, "erin")],
            transcript: None,
            generation: 11,
            roots: RegistryRoots::default(),
            powers: None,
        },
        AuditEvent::SealKeyDestroyed {
            hsm: "7f3a9b2c".to_owned(),
            key: "dta-seal-5e5e-1".to_owned(),
            reason: "superseded".to_owned(),
        },
    ]
}

#[test]
fn the_events_of_a_reshare_are_the_pinned_ones_and_read_back() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/vectors/reshare.ndjson");
    let pinned = std::fs::read_to_string(path).unwrap();
    let events = every_event();
    assert_events_pinned(&events, &pinned);
}

#[test]
fn a_reshare_with_a_transcript_names_its_hash() {
    let path =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/vectors/reshare-transcript.ndjson");
    let pinned = std::fs::read_to_string(path).unwrap();
    let mut events = every_event().into_iter();
    let mut event = events
        .find(|event| matches!(event, AuditEvent::Reshared { .. }))
        .unwrap();
    if let AuditEvent::Reshared { transcript, .. } = &mut event {
        *transcript = Some(Hex([0x7c; 32]));
    }
    let value = serde_json::to_value(&event).unwrap();
    assert_eq!(pinned.trim_end(), value.to_string());
    assert_eq!(serde_json::from_str::<AuditEvent>(&pinned).unwrap(), event);
}
