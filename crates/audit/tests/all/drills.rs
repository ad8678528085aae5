//! Pins the schema of drill events. Never edit `vectors/drills.ndjson`.

use std::path::Path;

use audit::{AuditEvent, Hex, LoggedHolder, ShareSetInfo};

use crate::common::assert_events_pinned;

fn drill(kind: &str, reason: Option<&str>, held: Option<u64>) -> AuditEvent {
    let holder = |index, name: &str| LoggedHolder {
        index,
        holder: name.to_owned(),
    };
    let good = reason.is_none();
    AuditEvent::Drill {
        kind: kind.to_owned(),
        set: ShareSetInfo {
            set: Hex([0x5f; 16]),
            epoch: 2,
            m: 3,
            n: 5,
        },
        backup: Hex([0xba; 32]),
        holders: match good {
            true => vec![holder(1, "alice"), holder(4, "dave")],
            false => Vec::new(),
        },
        keys: if good { 3 } else { 0 },
        outcome: if good { "good" } else { "failed" }.to_owned(),
        reason: reason.map(str::to_owned),
        held,
    }
}

#[test]
fn the_events_of_drills_are_the_pinned_ones_and_read_back() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/vectors/drills.ndjson");
    let pinned = std::fs::read_to_string(path).unwrap();
    let events = [
        drill("unlock", None, None),
        drill("unlock", Some("the HSM is away"), None),
        drill("domain", None, Some(1_795_200_480)),
        AuditEvent::DrillOverdue {
            kind: "domain".to_owned(),
            due: 1_795_200_480,
        },
    ];
    assert_events_pinned(&events, &pinned);
}
