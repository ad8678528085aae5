//! Pins the schema of the first entry after a recovery. Never edit `vectors/recovery.ndjson`.

use std::path::Path;

use audit::{AuditEvent, Hex, LoggedHolder, ShareSetInfo};

fn holder(index: u8, name: &str) -> LoggedHolder {
    LoggedHolder {
        index,
        holder: name.to_owned(),
    }
}

#[test]
fn the_entry_of_a_recovery_is_the_pinned_one_and_reads_back() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/vectors/recovery.ndjson");
    let pinned = std::fs::read_to_string(path).unwrap();
    let event = AuditEvent::CeremonyRecover {
        authority: Hex([0x07; 32]),
        name: "D-TA one".to_owned(),
        set: ShareSetInfo {
            set: Hex([0x5f; 16]),
            epoch: 2,
            m: 2,
            n: 2,
        },
        holders: vec![holder(1, "nina"), holder(2, "otto")],
        domain: vec![holder(1, "fred"), holder(3, "hans")],
        manifest: Hex([0x3b; 32]),
        backup: Hex([0xba; 32]),
        generation: 12,
        before: "dta/0707\n7\nroot\n\n".to_owned(),
        transcript: Hex([0x7a; 32]),
        powers: None,
    };
    let value = serde_json::to_value(&event).unwrap();
    assert_eq!(pinned.trim_end(), value.to_string());
    assert_eq!(value["event"], event.name());
    assert_eq!(serde_json::from_str::<AuditEvent>(&pinned).unwrap(), event);
}
