//! Pins the schema of rotation, backup and restore events. Never edit `vectors/keys.ndjson`.

use std::path::Path;

use audit::{AuditEvent, CustomerChange, Hex, RegistryRoots, ShareSetInfo};

use crate::common::assert_events_pinned;

fn change(generation: u64) -> CustomerChange {
    CustomerChange {
        customer: "acme".to_owned(),
        generation,
        roots: RegistryRoots::default(),
        operator: Some(1000.into()),
    }
}

fn every_event() -> Vec<AuditEvent> {
    vec![
        AuditEvent::MasterKeyCreated {
            change: change(12),
            key: "k2".to_owned(),
            suite: "RO".to_owned(),
            commitment: Hex([0xc2; 48]),
            escrow: Some(Hex([0xe5; 32])),
            reason: Some("rotated".to_owned()),
            split: None,
        },
        AuditEvent::MasterKeyRetired {
            change: change(13),
            key: "k1".to_owned(),
            commitment: Hex([0xc0; 48]),
            reason: None,
            split: None,
        },
        AuditEvent::BackupMade {
            backup: Hex([0xba; 32]),
            size: 21_345,
            generation: 13,
            operator: 1000.into(),
        },
        AuditEvent::Restored {
            undone_epoch: None,
            backup_epoch: None,
            backup: Hex([0xba; 32]),
            made: 1_795_200_480,
            manifest: Hex([0x3b; 32]),
            set: ShareSetInfo {
                set: Hex([0x5f; 16]),
                epoch: 2,
                m: 3,
                n: 5,
            },
            generation: 13,
            registry: None,
            since: None,
            lost: Some(15),
            before: Some("dta/07\n26\nroot\n\nsigned\n".to_owned()),
            destroyed: Vec::new(),
            powers: None,
        },
    ]
}

#[test]
fn the_events_of_rotations_backups_and_restores_are_the_pinned_ones_and_read_back() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/vectors/keys.ndjson");
    let pinned = std::fs::read_to_string(path).unwrap();
    let events = every_event();
    assert_events_pinned(&events, &pinned);
}
