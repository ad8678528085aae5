//! Pins the schema of policy and revocation events. Never edit `vectors/revocations.ndjson`.

use std::path::Path;

use audit::{AuditEvent, CustomerChange, Hex, RegistryRoots, SignedRequestFields};

use crate::common::assert_events_pinned;
use serde_json::json;

fn request() -> SignedRequestFields {
    SignedRequestFields {
        customer: "acme".to_owned(),
        keyid: "AbCdEfGhIjKlMnOpQrSt-_".to_owned(),
        nonce: "bm9uY2Ugb2YgMTYgYg".to_owned(),
        expires: 1_795_200_540,
    }
}

fn every_event() -> Vec<AuditEvent> {
    vec![
        AuditEvent::PolicyChanged {
            change: CustomerChange {
                customer: "acme".to_owned(),
                generation: 7,
                roots: RegistryRoots::default(),
                operator: Some(1000.into()),
            },
            policy: Hex([0x90; 32]),
            before: Some(json!({ "permit_window_days": 2 })),
            after: Some(json!({ "permit_window_days": 31 })),
        },
        AuditEvent::IdentityRevoked {
            request: request(),
            identities: vec![Hex([1; 32]), Hex([2; 32]), Hex([3; 32])],
            from: "2026-11-20".to_owned(),
            effective_from: "2026-11-22".to_owned(),
            generation: Some(8),
            roots: RegistryRoots::default(),
        },
        AuditEvent::RevocationLifted {
            request: request(),
            identities: vec![Hex([1; 32]), Hex([2; 32]), Hex([3; 32])],
            generation: 9,
            roots: RegistryRoots::default(),
        },
    ]
}

#[test]
fn the_events_of_policies_and_revocations_are_the_pinned_ones_and_read_back() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/vectors/revocations.ndjson");
    let pinned = std::fs::read_to_string(path).unwrap();
    let events = every_event();
    assert_events_pinned(&events, &pinned);
}
