//! Pins the schema of HSM change events. Never edit `vectors/hsms.ndjson`.

use std::path::Path;

use audit::{AuditEvent, Hex, HsmEvent, LoggedHolder, RegistryRoots};

use crate::common::assert_events_pinned;

fn change(transcript: Option<Hex<32>>) -> HsmEvent {
    HsmEvent {
        hsm: "8a4b1c2d".to_owned(),
        key: "dta-seal-5e5e-1".to_owned(),
        node: "dta-node-8a4b1c2d".to_owned(),
        manifest: Hex([0x3b; 32]),
        signed: vec![
            LoggedHolder {
                index: 1,
                holder: "alice".to_owned(),
            },
            LoggedHolder {
                index: 3,
                holder: "carol".to_owned(),
            },
        ],
        transcript,
        token: None,
        generation: 12,
        roots: RegistryRoots::default(),
        operator: 1000.into(),
    }
}

#[test]
fn the_steps_of_a_change_of_hsms_are_the_pinned_events_and_read_back() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/vectors/hsm-changes.ndjson");
    let pinned = std::fs::read_to_string(path).unwrap();
    let session = || "0123456789abcdef0123456789abcdef".to_owned();
    let events = [
        AuditEvent::HsmChangeOpened {
            session: session(),
            change: "add".to_owned(),
            hsm: "8a4b1c2d".to_owned(),
            plan: Hex([0x5a; 32]),
            manifest: Hex([0x3b; 32]),
            operator: 1000.into(),
            approvers_overridden: false,
        },
        AuditEvent::HsmChangeSigned {
            session: session(),
            slot: 3,
            holder: "carol".to_owned(),
        },
        AuditEvent::HsmChangeClosed {
            session: session(),
            reason: "expired".to_owned(),
        },
    ];
    assert_events_pinned(&events, &pinned);
}

#[test]
fn the_events_of_a_change_of_hsms_are_the_pinned_ones_and_read_back() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/vectors/hsms.ndjson");
    let pinned = std::fs::read_to_string(path).unwrap();
    let with = || change(Some(Hex([0x7c; 32])));
    let events = [
        // The form without a transcript, which older versions write.
        AuditEvent::HsmAdded(change(None)),
        AuditEvent::HsmRemoved(change(None)),
        AuditEvent::HsmAdded(with()),
        AuditEvent::HsmRemoved(with()),
        AuditEvent::SealKeyDestroyed {
            hsm: "8a4b1c2d".to_owned(),
            key: "dta-seal-5e5e-1".to_owned(),
            reason: "removed".to_owned(),
        },
    ];
    assert_events_pinned(&events, &pinned);
}
