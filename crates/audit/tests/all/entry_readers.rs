//! Reading a log while it is being written, and reading only the signed entries.

use audit::AuditEvent;
use auditor::{
    EntryFilter, EntryOutcome, LogVerifyError, SignedEntries, UnverifiedEntries, VerifiedEntries,
};

use crate::common::*;

fn indexes(entries: &mut UnverifiedEntries) -> Vec<u64> {
    let mut found = Vec::new();
    while let Some(entry) = entries.next_entry().unwrap() {
        found.push(entry.index);
    }
    found
}

#[test]
fn a_reader_goes_on_with_what_is_written_and_into_the_next_shards() {
    let fixture = LogFixture::new();
    let log = fixture.create();
    append_up_to(&log, 3);
    let mut entries = UnverifiedEntries::open(&fixture.dir(), &[]).unwrap();
    assert_eq!(indexes(&mut entries), [0, 1, 2]);
    entries.refresh().unwrap();
    assert!(indexes(&mut entries).is_empty(), "nothing is new");

    append_up_to(&log, 5);
    assert!(indexes(&mut entries).is_empty(), "it did not look again");
    entries.refresh().unwrap();
    assert_eq!(indexes(&mut entries), [3, 4]);

    // Add one more entry to this shard, then close two shards before the reader looks again.
    append_up_to(&log, 6);
    fixture.rotate(&log);
    append_up_to(&log, 8);
    fixture.rotate(&log);
    append_up_to(&log, 10);
    let mut found = Vec::new();
    for _ in 0..3 {
        entries.refresh().unwrap();
        found.extend(indexes(&mut entries));
    }
    let size = 1 + found.last().unwrap();
    assert_eq!(found, (5..size).collect::<Vec<_>>());
    assert!(size >= 10, "{found:?}");
}

#[test]
fn a_reader_of_an_empty_log_waits_for_its_first_entry() {
    let fixture = LogFixture::new();
    let log = fixture.create();
    let mut entries = UnverifiedEntries::open(&fixture.dir(), &[]).unwrap();
    entries.refresh().unwrap();
    assert!(indexes(&mut entries).is_empty());
    append_up_to(&log, 1);
    entries.refresh().unwrap();
    assert_eq!(indexes(&mut entries), [0]);
}

#[test]
fn only_what_is_signed_is_read_as_signed() {
    let fixture = LogFixture::filled(5, 2);
    let mut entries = SignedEntries::open(&fixture.dir(), &fixture.node.key, &[]).unwrap();
    let mut count = 0;
    while entries.next_entry().unwrap().is_some() {
        count += 1;
    }
    let size = entries.checkpoint().head().size;
    assert_eq!((entries.first_index(), count), (0, size));
    assert_eq!(
        indexes(&mut UnverifiedEntries::open(&fixture.dir(), &[]).unwrap()).len() as u64,
        size + 2
    );

    // Another log with the same key and size: well formed, but not what was signed.
    let other = LogFixture::new();
    let log = other.create();
    for _ in 0..size {
        log.append_blocking(locked()).unwrap();
    }
    drop(log);
    std::fs::copy(fixture.path("checkpoint"), other.path("checkpoint")).unwrap();
    let mut entries = SignedEntries::open(&other.dir(), &fixture.node.key, &[]).unwrap();
    let outcome = loop {
        match entries.next_entry() {
            Ok(Some(_)) => {}
            Ok(None) => panic!("it was believed"),
            Err(error) => break error,
        }
    };
    assert!(
        matches!(outcome, LogVerifyError::Differs { .. }),
        "{outcome}"
    );
}

#[test]
fn a_log_that_ends_before_its_checkpoint_is_not_read_as_signed() {
    let fixture = LogFixture::filled(5, 0);
    let other = LogFixture::filled(3, 0);
    std::fs::copy(fixture.path("checkpoint"), other.path("checkpoint")).unwrap();
    let mut entries = SignedEntries::open(&other.dir(), &fixture.node.key, &[]).unwrap();
    while let Ok(Some(_)) = entries.next_entry() {}
    let message = entries.next_entry().unwrap_err().to_string();
    assert!(message.contains("is the first one missing"), "{message}");
    let stranger = SoftwareNodeKey::new(9);
    let message = SignedEntries::open(&fixture.dir(), &stranger.key, &[]).unwrap_err();
    assert!(
        matches!(message, LogVerifyError::Checkpoint { .. }),
        "{message}"
    );
}

fn verified(entries: &mut VerifiedEntries) -> Vec<u64> {
    let mut found = Vec::new();
    while let Some(entry) = entries.next_entry().unwrap() {
        found.push(entry.index);
    }
    found
}

#[test]
fn nothing_is_handed_out_as_verified_of_a_log_whose_last_entry_is_wrong() {
    let fixture = LogFixture::filled(300, 0);
    let open = || VerifiedEntries::open(&fixture.dir(), &fixture.node.key, &[], |_| {});
    assert_eq!(verified(&mut open().unwrap()), (0..300).collect::<Vec<_>>());
    let mut journal = std::fs::read(fixture.path("journal")).unwrap();
    let last = entries(&fixture.dir())[299].offset as usize;
    journal[last + 60] ^= 1;
    std::fs::write(fixture.path("journal"), journal).unwrap();
    let message = open().unwrap_err().to_string();
    assert!(message.starts_with("entry 299 at byte "), "{message}");
    assert!(
        message.ends_with("its checksum does not match"),
        "{message}"
    );
}

#[test]
fn what_is_signed_later_is_followed_into_the_next_shards_and_an_older_checkpoint_is_noticed() {
    let fixture = LogFixture::new();
    let log = fixture.create();
    append_up_to(&log, 3);
    fixture.checkpoint(&log);
    let before = std::fs::read(fixture.path("checkpoint")).unwrap();
    let mut entries =
        VerifiedEntries::open(&fixture.dir(), &fixture.node.key, &[], |_| {}).unwrap();
    assert_eq!(verified(&mut entries), [0, 1, 2]);
    append_up_to(&log, 5);
    entries.refresh().unwrap();
    assert!(verified(&mut entries).is_empty(), "not signed yet");

    log.rotate(|text| fixture.node.sign(text)).unwrap();
    append_up_to(&log, 8);
    log.rotate(|text| fixture.node.sign(text)).unwrap();
    append_up_to(&log, 10);
    fixture.checkpoint(&log);
    entries.refresh().unwrap();
    assert_eq!(verified(&mut entries), (3..10).collect::<Vec<_>>());

    assert_eq!(entries.outdated(), None);
    std::fs::write(fixture.path("checkpoint"), before).unwrap();
    entries.refresh().unwrap();
    assert!(verified(&mut entries).is_empty());
    let outdated = entries.outdated().unwrap();
    assert_eq!((outdated.covers, outdated.size), (3, 10));
}

#[test]
fn a_filter_admits_by_holder_outcome_event_and_time() {
    let fixture = LogFixture::new();
    let log = fixture.create();
    let share = |holder: &str, verdict: &str| AuditEvent::UnlockShare {
        session: "2f1c".to_owned(),
        slot: 1,
        holder: holder.to_owned(),
        verdict: verdict.to_owned(),
    };
    log.append_blocking(share("alice", "accepted")).unwrap();
    log.append_blocking(share("bob", "damaged")).unwrap();
    let last = log.append_blocking(locked()).unwrap();
    drop(log);
    let shown = |filter: EntryFilter| {
        let mut entries = UnverifiedEntries::open(&fixture.dir(), &[]).unwrap();
        let mut found = Vec::new();
        while let Some(entry) = entries.next_entry().unwrap() {
            if filter.matches(&entry) {
                found.push(entry.index);
            }
        }
        found
    };
    let all = EntryFilter::default;
    assert_eq!(
        shown(EntryFilter {
            holder: Some("bob".into()),
            ..all()
        }),
        [1]
    );
    assert_eq!(
        shown(EntryFilter {
            outcome: Some(EntryOutcome::Refused),
            ..all()
        }),
        [1]
    );
    assert_eq!(
        shown(EntryFilter {
            outcome: Some(EntryOutcome::Good),
            ..all()
        }),
        [0, 2]
    );
    let events = vec![audit::EventName::Locked, audit::EventName::UnlockShare];
    assert_eq!(shown(EntryFilter { events, ..all() }), [0, 1, 2]);
    let both = EntryFilter {
        holder: Some("alice".into()),
        outcome: Some(EntryOutcome::Refused),
        ..all()
    };
    assert!(shown(both).is_empty());
    let before = EntryFilter {
        until: Some(last.time),
        ..all()
    };
    assert!(!shown(before).contains(&2));
}
