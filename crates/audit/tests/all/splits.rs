//! The events of a split: their schema, and the histories that no honest authority writes. Never edit
//! `vectors/splits.ndjson`.

use std::path::Path;

use audit::{AuditEvent, CustomerChange, Hash, Hex, RegistryRoots, SignedRequestFields};
use auditor::EntryOutcome;

use crate::common::{assert_events_pinned, locked};
use crate::plausibility::{assert_only_last_impossible, findings_after, holders, set, unlocked};

const SPLIT: Hash = Hex([0x5b; 32]);
const ANOTHER: Hash = Hex([0x5c; 32]);

fn change(generation: u64) -> CustomerChange {
    CustomerChange {
        customer: "acme".to_owned(),
        generation,
        roots: RegistryRoots::default(),
        operator: None,
    }
}

/// Only a dealer has a session.
fn joined(split: Hash, session: Option<&str>) -> AuditEvent {
    AuditEvent::SplitJoined {
        customer: "acme".to_owned(),
        split,
        order: serde_json::json!({ "threshold": 2 }),
        members: vec!["east".to_owned(), "north".to_owned()],
        session: session.map(str::to_owned),
        operator: 1000.into(),
    }
}

fn asked(split: Hash) -> AuditEvent {
    joined(split, Some("2f1c"))
}

fn signed(split: Hash, slot: u8) -> AuditEvent {
    AuditEvent::SplitSigned {
        split,
        session: "2f1c".to_owned(),
        slot,
        holder: if slot == 1 { "alice" } else { "bob" }.to_owned(),
        consent: Hex([0xc5; 32]),
        signature: Hex([0x51; 64]),
    }
}

fn closed() -> AuditEvent {
    AuditEvent::SplitClosed {
        split: SPLIT,
        session: "2f1c".to_owned(),
        reason: "expired".to_owned(),
    }
}

fn dealt() -> AuditEvent {
    AuditEvent::SplitDealt {
        request: SignedRequestFields {
            customer: "acme".to_owned(),
            keyid: "NFcWBst6DXG-N35nHdzMri".to_owned(),
            nonce: "AAECAwQFBgcICQoLDA0ODw".to_owned(),
            expires: 1_795_200_060,
        },
        split: SPLIT,
        key: "k1".to_owned(),
        openings: Hex([0x0e; 32]),
    }
}

fn stored(split: Hash) -> AuditEvent {
    AuditEvent::MasterKeyCreated {
        change: change(2),
        key: "k2".to_owned(),
        suite: "RO".to_owned(),
        commitment: Hex([0xc2; 48]),
        escrow: None,
        reason: Some("split".to_owned()),
        split: Some(split),
    }
}

fn finished() -> AuditEvent {
    let mut change = change(3);
    change.roots.registry_before = Some(Hex([0xa2; 32]));
    change.roots.registry = Some(Hex([0xa3; 32]));
    AuditEvent::SplitFinished {
        change,
        split: SPLIT,
        key: "k2".to_owned(),
        wiped: vec!["k1".to_owned()],
    }
}

fn wiped() -> AuditEvent {
    AuditEvent::MasterKeyRetired {
        change: change(3),
        key: "k1".to_owned(),
        commitment: Hex([0xc1; 48]),
        reason: Some("split".to_owned()),
        split: Some(SPLIT),
    }
}

fn consented(split: Hash) -> Vec<AuditEvent> {
    vec![asked(split), signed(split, 1), signed(split, 2)]
}

fn unlocked_again() -> Vec<AuditEvent> {
    vec![locked(), unlocked(set(1), holders(&["alice", "bob"]))]
}

#[test]
fn the_events_of_a_split_are_the_pinned_ones_and_read_back() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/vectors/splits.ndjson");
    let pinned = std::fs::read_to_string(path).unwrap();
    let events = [
        joined(SPLIT, None),
        asked(SPLIT),
        signed(SPLIT, 1),
        closed(),
        dealt(),
        stored(SPLIT),
        finished(),
        wiped(),
    ];
    assert_events_pinned(&events, &pinned);
    for event in events {
        let value = serde_json::to_value(&event).unwrap();
        let has_failed =
            EntryOutcome::from_fields(value.as_object().unwrap()) == EntryOutcome::Failed;
        assert_eq!(has_failed, event == closed(), "{value}");
    }
}

#[test]
fn the_splits_of_an_honest_dealer_and_of_a_new_member_are_possible() {
    let dealer = [
        vec![asked(SPLIT), signed(SPLIT, 1), closed()],
        consented(SPLIT),
        vec![dealt(), stored(SPLIT)],
        unlocked_again(),
        vec![finished(), wiped()],
    ];
    assert_eq!(findings_after(&dealer.concat()), []);
    assert_eq!(
        findings_after(&[joined(SPLIT, None), stored(SPLIT), finished()]),
        []
    );
}

#[test]
fn a_threshold_share_is_impossible_unless_an_operator_joined_its_split_since_the_last_unlock() {
    let why = format!("a threshold share was stored from split {SPLIT}, which no operator joined");
    for before in [
        vec![],
        vec![joined(ANOTHER, None)],
        [vec![joined(SPLIT, None)], unlocked_again()].concat(),
        vec![joined(SPLIT, None), stored(SPLIT)],
    ] {
        assert_only_last_impossible(&[before, vec![stored(SPLIT)]].concat(), &why);
    }
}

#[test]
fn a_dealing_is_impossible_without_m_unused_signatures_in_an_open_session() {
    let after_consent = |events: Vec<AuditEvent>| [consented(SPLIT), events].concat();
    for (before, unused) in [
        (vec![asked(SPLIT), signed(SPLIT, 1)], 1),
        (vec![asked(SPLIT), signed(SPLIT, 1), signed(SPLIT, 1)], 1),
        (vec![signed(SPLIT, 1), signed(SPLIT, 2)], 0),
        (consented(ANOTHER), 0),
        (after_consent(vec![dealt()]), 0),
        (after_consent(vec![closed()]), 0),
        (after_consent(vec![asked(SPLIT)]), 0),
        (after_consent(unlocked_again()), 0),
    ] {
        let why = format!(
            "a key was distributed for split {SPLIT} with only {unused} of the 2 required holder signatures (not counting signatures already used)"
        );
        assert_only_last_impossible(&[before, vec![dealt()]].concat(), &why);
    }
    let why =
        format!("split {SPLIT} was signed for share 9, which does not exist in the holder set");
    assert_only_last_impossible(&[asked(SPLIT), signed(SPLIT, 9)], &why);
}

#[test]
fn a_finish_is_impossible_without_its_threshold_share_unless_the_log_may_lack_the_entry() {
    let why = format!("split {SPLIT} was finished, but gave this D-TA no threshold share");
    assert_only_last_impossible(&[joined(SPLIT, None), finished()], &why);
    assert_only_last_impossible(&[joined(ANOTHER, None), stored(ANOTHER), finished()], &why);
    let recovered = AuditEvent::ChangeRecovered {
        change: "a crash".to_owned(),
        generation: 2,
        roots: RegistryRoots::default(),
    };
    let restored = AuditEvent::Restored {
        undone_epoch: None,
        backup_epoch: None,
        backup: Hex([0xba; 32]),
        made: 1_795_200_480,
        manifest: Hex([0x3b; 32]),
        set: set(1),
        generation: 2,
        registry: None,
        since: None,
        lost: None,
        before: None,
        destroyed: Vec::new(),
        powers: None,
    };
    for gap in [recovered, restored] {
        let events = [vec![gap], unlocked_again(), vec![finished()]];
        assert_eq!(findings_after(&events.concat()), []);
    }
}
