//! Pins the schema of a permits entry with revoked identities left out. Never edit `vectors/permits-revoked.ndjson`.

use std::path::Path;

use audit::{AuditEvent, Hex, IssuanceRequestFields};

#[test]
fn the_entry_about_permits_that_were_left_out_is_the_pinned_one_and_reads_back() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/vectors/permits-revoked.ndjson");
    let pinned = std::fs::read_to_string(path).unwrap();
    let event = AuditEvent::TimePermits {
        request: IssuanceRequestFields {
            customer: "acme".to_owned(),
            key: "k1".to_owned(),
            keyid: "NFcWBst6DXG-N35nHdzMri".to_owned(),
            nonce: "BwcHBwcHBwcHBwcHBwcHBw".to_owned(),
            expires: 1_795_200_120,
            ticket: None,
        },
        identities: vec![Hex([0x1d; 32])],
        revoked: vec![Hex([0x2e; 32]), Hex([0x3f; 32])],
        from: "2026-11-20".to_owned(),
        days: 2,
        chunk: 0,
    };
    let value = serde_json::to_value(&event).unwrap();
    assert_eq!(pinned, format!("{value}\n"));
    assert_eq!(serde_json::from_str::<AuditEvent>(&pinned).unwrap(), event);
}
