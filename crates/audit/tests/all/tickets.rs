//! Pins the schema of entries about tickets. Never edit `vectors/tickets.ndjson`.

use std::path::Path;

use audit::{AuditEvent, Hex, IssuanceRequestFields, RefusedRequestFields};

#[test]
fn the_entries_about_tickets_are_the_pinned_ones_and_read_back() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/vectors/tickets.ndjson");
    let pinned = std::fs::read_to_string(path).unwrap();
    let keyid = "NFcWBst6DXG-N35nHdzMri".to_owned();
    let nonce = "BwcHBwcHBwcHBwcHBwcHBw".to_owned();
    let events = [
        AuditEvent::ClientShare {
            request: IssuanceRequestFields {
                customer: "acme".to_owned(),
                key: "k1".to_owned(),
                keyid: keyid.clone(),
                nonce: nonce.clone(),
                expires: 1_795_200_120,
                ticket: Some(Hex([0x71; 32])),
            },
            identity: Hex([0x1d; 32]),
        },
        AuditEvent::Refused {
            request: RefusedRequestFields {
                customer: "acme".to_owned(),
                key: None,
                keyid,
                nonce,
                expires: 1_795_200_120,
                ticket: Some(Hex([0x72; 32])),
            },
            op: "client-share".to_owned(),
            problem: "replayed".to_owned(),
            identity: None,
        },
    ];
    assert_eq!(pinned.lines().count(), events.len());
    for (line, event) in pinned.lines().zip(events) {
        let value = serde_json::to_value(&event).unwrap();
        assert_eq!(line, value.to_string());
        assert_eq!(serde_json::from_str::<AuditEvent>(line).unwrap(), event);
    }
}
