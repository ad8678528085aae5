//! Every change to the files is detected and named. A torn tail is repaired and reported.

use std::fs;
use std::ops::ControlFlow;

use audit::{AuditEvent, OpenLogError, Timestamp};
use auditor::{EntryFilter, LogVerifyError, LogVerifyOptions, LogVerifyReport, show, verify};
use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};

use crate::common::*;

fn check(fixture: &LogFixture) -> Result<LogVerifyReport, LogVerifyError> {
    verify(
        &fixture.dir(),
        &fixture.node.key,
        LogVerifyOptions::default(),
    )
}

#[test]
fn an_honest_log_verifies_and_its_unsigned_tail_is_counted() {
    let fixture = LogFixture::filled(40, 3);
    let mut calls = Vec::new();
    let mut progress = |progress| calls.push(progress);
    let options = LogVerifyOptions {
        progress: Some(&mut progress),
        ..LogVerifyOptions::default()
    };
    let report = verify(&fixture.dir(), &fixture.node.key, options).unwrap();
    assert_eq!(
        (report.size, report.signed, report.unsigned_tail),
        (40, 37, 3)
    );
    assert_eq!((report.torn_bytes, report.seen), (0, 0));
    assert!(report.first.unwrap() <= report.last.unwrap());
    let last = calls.last().unwrap();
    assert_eq!(last.done, last.total);
}

#[test]
fn a_checkpoint_shown_earlier_is_found_again_and_missed_in_a_rewritten_log() {
    let fixture = LogFixture::filled(5, 0);
    let seen = fixture.path("seen");
    fs::copy(fixture.path("checkpoint"), &seen).unwrap();
    let (log, _) = fixture.open().unwrap();
    log.append_blocking(locked()).unwrap();
    fixture.checkpoint(&log);
    drop(log);
    let with_seen = |fixture: &LogFixture| {
        let options = LogVerifyOptions {
            known: vec![stored_checkpoint(&seen, &fixture.node.key)],
            ..LogVerifyOptions::default()
        };
        verify(&fixture.dir(), &fixture.node.key, options)
    };
    assert_eq!(with_seen(&fixture).unwrap().seen, 1);

    let short = LogFixture::filled(4, 0);
    let error = with_seen(&short).unwrap_err();
    assert!(
        error.to_string().contains("the log ends after 4 entries"),
        "{error}"
    );
    let other = LogFixture::new();
    let log = other.create();
    for _ in 0..6 {
        log.append_blocking(locked()).unwrap();
    }
    other.checkpoint(&log);
    drop(log);
    let error = with_seen(&other).unwrap_err();
    assert!(
        error
            .to_string()
            .starts_with("entries 0 to 4 are well formed but do not match"),
        "{error}"
    );
}

#[test]
fn any_changed_byte_of_the_journal_is_noticed_and_its_entry_named() {
    let fixture = LogFixture::filled(60, 0);
    let journal = fs::read(fixture.path("journal")).unwrap();
    let offsets: Vec<u64> = entries(&fixture.dir())
        .iter()
        .map(|entry| entry.offset)
        .collect();
    let copy = fixture.copy();
    let cases = u32::try_from(short_or_long(500, 10_000)).unwrap();
    let mut runner = TestRunner::new(Config {
        cases,
        failure_persistence: None,
        ..Config::default()
    });
    let change = (any::<prop::sample::Index>(), 1_u8..=255);
    runner
        .run(&change, |(at, flip)| {
            let at = at.index(journal.len());
            let mut changed = journal.clone();
            changed[at] ^= flip;
            fs::write(copy.path("journal"), &changed).unwrap();
            let named = offsets.iter().rposition(|offset| *offset <= at as u64);
            match (check(&copy), named) {
                (Err(LogVerifyError::BadEntry(bad)), Some(index)) => {
                    prop_assert_eq!(bad.index, index as u64, "{}", bad);
                    prop_assert_eq!(bad.offset, offsets[index]);
                }
                (Err(LogVerifyError::Header { .. } | LogVerifyError::OtherOrigin { .. }), None) => {
                }
                (outcome, named) => prop_assert!(false, "byte {at}: {outcome:?}, {named:?}"),
            }
            prop_assert!(copy.open().is_err(), "the authority would have gone on");
            Ok(())
        })
        .unwrap();
}

#[test]
fn any_changed_bit_of_the_checkpoint_is_noticed() {
    let fixture = LogFixture::filled(3, 0);
    let note = fs::read(fixture.path("checkpoint")).unwrap();
    for at in 0..note.len() * 8 {
        let mut changed = note.clone();
        changed[at / 8] ^= 1 << (at % 8);
        fs::write(fixture.path("checkpoint"), &changed).unwrap();
        assert!(check(&fixture).is_err(), "bit {at}");
    }
}

#[test]
fn entries_moved_with_good_checksums_are_noticed_and_named() {
    let fixture = LogFixture::filled(10, 0);
    let (good, times): (Vec<Vec<u8>>, Vec<String>) = entries(&fixture.dir())
        .into_iter()
        .map(|entry| (entry.bytes, entry.time))
        .unzip();
    forge(&fixture.path("journal"), &good);
    assert_eq!(
        check(&fixture).unwrap().size,
        10,
        "the forger's framing is right"
    );
    let said = |entries: &[Vec<u8>]| {
        forge(&fixture.path("journal"), entries);
        assert!(fixture.open().is_err(), "the authority would have gone on");
        check(&fixture).unwrap_err().to_string()
    };

    let mut swapped = good.clone();
    swapped.swap(3, 6);
    assert!(said(&swapped).starts_with("entry 3 at byte "), "swapped");
    assert!(said(&swapped).ends_with(": it has index 6"));

    let mut dropped = good.clone();
    dropped.remove(4);
    assert!(said(&dropped).starts_with("entry 4 at byte "), "dropped");
    renumber(&mut dropped, 0);
    let message = said(&dropped);
    assert!(message.starts_with("entry 4 at byte "), "{message}");
    assert!(
        message.contains(" is not the entry signed in "),
        "{message}"
    );

    let mut duplicated = good.clone();
    duplicated.insert(5, good[5].clone());
    assert!(
        said(&duplicated).starts_with("entry 6 at byte "),
        "duplicated"
    );
    renumber(&mut duplicated, 0);
    assert!(said(&duplicated).starts_with("entry 6 at byte "));
    assert!(said(&duplicated).contains(" is not the entry signed in "));

    let mut changed = good.clone();
    changed[2] = String::from_utf8(good[2].clone())
        .unwrap()
        .replace("acme", "evil")
        .into_bytes();
    assert!(said(&changed).starts_with("entry 2 at byte "), "changed");
    assert!(
        said(&changed).contains(" is not the entry signed in "),
        "changed"
    );

    let mut spaced = good.clone();
    spaced[2].push(b' ');
    assert!(
        said(&spaced).ends_with("unexpected data after the object"),
        "not canonical"
    );

    let mut older = good.clone();
    let text = String::from_utf8(good[7].clone()).unwrap();
    older[7] = text
        .replace(&times[7], "2020-01-01T00:00:00.000Z")
        .into_bytes();
    let message = said(&older);
    assert!(message.starts_with("entry 7 at byte "), "{message}");
    assert!(
        message.contains("its time 2020-01-01T00:00:00.000Z is earlier than the previous entry's"),
        "{message}"
    );

    assert!(
        said(&good[..9]).starts_with("the log ends after 9 entries"),
        "truncated"
    );
}

#[test]
fn a_tail_torn_at_any_byte_is_cut_off_and_said_and_nothing_else_is_lost() {
    let fixture = LogFixture::filled(4, 2);
    let journal = fs::read(fixture.path("journal")).unwrap();
    let shown = entries(&fixture.dir());
    let last = shown.last().unwrap().offset;
    for length in last..journal.len() as u64 {
        let copy = fixture.copy();
        fs::write(copy.path("journal"), &journal[..length as usize]).unwrap();
        let (log, recovered) = copy.open().unwrap();
        drop(log);
        assert_eq!(recovered.size, 3, "cut at {length}");
        let after = entries(&copy.dir());
        assert_eq!(after[..3], shown[..3]);
        if length == last {
            assert_eq!((recovered.repaired, after.len()), (None, 3));
        } else {
            let repair = recovered.repaired.unwrap();
            assert_eq!((repair.offset, repair.removed), (last, length - last));
            let message = AuditEvent::LogRepaired {
                offset: last,
                removed: length - last,
            };
            assert_eq!(after[3].event, message);
        }
        assert!(check(&copy).is_ok());
    }
}

#[test]
fn a_repair_that_is_broken_off_at_any_byte_is_made_and_said_the_next_time() {
    let fixture = LogFixture::filled(4, 2);
    let journal = fs::read(fixture.path("journal")).unwrap();
    let last = entries(&fixture.dir()).last().unwrap().offset as usize;
    // One tail is longer than the entry that replaces it, and one is shorter.
    for torn in [
        [&journal[..last], &[b'x'; 900]].concat(),
        journal[..last + 30].to_vec(),
    ] {
        fs::write(fixture.path("journal"), &torn).unwrap();
        let whole = fixture.copy();
        drop(whole.open().unwrap());
        let repaired = fs::read(whole.path("journal")).unwrap();
        for written in last..=repaired.len() {
            let copy = fixture.copy();
            let left = torn.get(written..).unwrap_or_default();
            fs::write(copy.path("journal"), [&repaired[..written], left].concat()).unwrap();
            drop(copy.open().unwrap());
            let after = event_names(&copy.dir());
            assert_eq!(after[..3], ["client-share"; 3], "after {written} bytes");
            assert!(after.len() > 3, "after {written} bytes nothing is said");
            assert!(after[3..].iter().all(|name| *name == "log-repaired"));
            assert_eq!(check(&copy).unwrap().torn_bytes, 0);
        }
    }
}

#[test]
fn a_log_that_cannot_be_opened_keeps_its_torn_tail() {
    let fixture = LogFixture::filled(4, 2);
    let journal = fs::read(fixture.path("journal")).unwrap();
    let torn = &journal[..journal.len() - 5];
    fs::write(fixture.path("journal"), torn).unwrap();
    // For example, there is no room for the reserve.
    let reserve = fixture.path("reserve");
    fs::remove_file(&reserve).unwrap();
    fs::create_dir(&reserve).unwrap();
    assert!(fixture.open().is_err());
    assert_eq!(fs::read(fixture.path("journal")).unwrap(), torn);
    fs::remove_dir(&reserve).unwrap();
    drop(fixture.open().unwrap());
    assert_eq!(event_names(&fixture.dir()).pop().unwrap(), "log-repaired");
}

#[test]
fn a_tail_of_zeros_or_with_a_lost_page_is_torn_too() {
    let fixture = LogFixture::filled(4, 2);
    let journal = fs::read(fixture.path("journal")).unwrap();
    let last = entries(&fixture.dir()).last().unwrap().offset as usize;
    for from in [last, last + 4, last + 30] {
        let copy = fixture.copy();
        let mut torn = journal.clone();
        torn[from..].fill(0);
        fs::write(copy.path("journal"), torn).unwrap();
        assert_eq!(
            check(&copy).unwrap().torn_bytes,
            (journal.len() - last) as u64
        );
        assert_eq!(copy.open().unwrap().1.size, 3);
    }
}

#[test]
fn a_batch_whose_first_record_was_lost_is_cut_off_whole() {
    let fixture = LogFixture::filled(4, 2);
    // Two more records in one batch. The first never reached the disk.
    let mut journal = fs::read(fixture.path("journal")).unwrap();
    let start = journal.len();
    let shown = entries(&fixture.dir());
    for _ in 0..2 {
        let mut head = b"DTAE".to_vec();
        head.extend_from_slice(&(shown[3].bytes.len() as u32).to_be_bytes());
        head.extend_from_slice(&(start as u64).to_be_bytes());
        let checksum = crc32c::crc32c_append(crc32c::crc32c(&head), &shown[3].bytes);
        journal.extend_from_slice(&head);
        journal.extend_from_slice(&checksum.to_be_bytes());
        journal.extend_from_slice(&shown[3].bytes);
    }
    journal[start + 40] ^= 1;
    fs::write(fixture.path("journal"), &journal).unwrap();
    let (_, recovered) = fixture.open().unwrap();
    assert_eq!(recovered.repaired.unwrap().offset, start as u64);
    assert_eq!(recovered.size, 4);
}

#[test]
fn damage_in_a_synced_entry_is_never_repaired_away() {
    // No checkpoint covers entry 2, but entry 3 proves that it was durable.
    let fixture = LogFixture::filled(4, 3);
    let mut journal = fs::read(fixture.path("journal")).unwrap();
    let offset = entries(&fixture.dir())[2].offset;
    // Corrupt the length, so that the entry seems to run past the end of the file.
    journal[offset as usize + 6] ^= 0x80;
    fs::write(fixture.path("journal"), &journal).unwrap();
    let error = fixture.open().unwrap_err();
    assert!(matches!(error, OpenLogError::BadEntry(_)));
    assert_eq!(
        error.to_string(),
        format!(
            "the audit log was changed or damaged: entry 2 at byte {offset} of {}: the file ends \
             in the middle of the record",
            fixture.path("journal").display()
        )
    );
    assert!(
        check(&fixture)
            .unwrap_err()
            .to_string()
            .starts_with("entry 2 at byte ")
    );
    assert_eq!(
        fs::read(fixture.path("journal")).unwrap(),
        journal,
        "nothing was changed"
    );
}

#[test]
fn the_last_signed_entry_is_never_repaired_away() {
    let fixture = LogFixture::filled(4, 0);
    let journal = fs::read(fixture.path("journal")).unwrap();
    fs::write(fixture.path("journal"), &journal[..journal.len() - 1]).unwrap();
    let error = fixture.open().unwrap_err();
    assert!(error.to_string().contains("entry 3 at byte "), "{error}");
    assert!(
        error
            .to_string()
            .ends_with("the file ends in the middle of the record"),
        "{error}"
    );
}

#[test]
fn a_missing_file_is_a_verdict_and_so_is_a_directory_in_its_place() {
    let fixture = LogFixture::filled(2, 0);
    for name in ["journal", "checkpoint"] {
        let copy = fixture.copy();
        fs::remove_file(copy.path(name)).unwrap();
        let error = check(&copy).unwrap_err();
        assert!(
            error.to_string().ends_with(&format!("{name} is missing")),
            "{error}"
        );
        assert!(error.is_verdict());
        fs::create_dir(copy.path(name)).unwrap();
        assert!(check(&copy).unwrap_err().is_verdict());
    }
}

#[test]
fn showing_filters_by_event_customer_and_time() {
    let fixture = LogFixture::new();
    let log = fixture.create();
    log.append_blocking(client_share(0)).unwrap();
    log.append_blocking(AuditEvent::CustomerAdded(customer_change("globex", 1)))
        .unwrap();
    let last = log.append_blocking(locked()).unwrap();
    drop(log);
    let shown = |filter: EntryFilter| {
        let mut indexes = Vec::new();
        show(&fixture.dir(), &filter, |entry| {
            indexes.push(entry.index);
            ControlFlow::Continue(())
        })
        .unwrap();
        indexes
    };
    let all = EntryFilter::default;
    assert_eq!(shown(all()), [0, 1, 2]);
    assert_eq!(
        shown(EntryFilter {
            events: vec![audit::EventName::Locked],
            ..all()
        }),
        [2]
    );
    assert_eq!(
        shown(EntryFilter {
            customer: Some("globex".to_owned()),
            ..all()
        }),
        [1]
    );
    assert!(
        shown(EntryFilter {
            since: Some(last.time),
            ..all()
        })
        .ends_with(&[2])
    );
    let later = Timestamp::from_unix_millis(last.time.unix_millis() + 1);
    assert_eq!(
        shown(EntryFilter {
            since: Some(later),
            ..all()
        }),
        [0_u64; 0]
    );
    let mut count = 0;
    show(&fixture.dir(), &all(), |_| {
        count += 1;
        ControlFlow::Break(())
    })
    .unwrap();
    assert_eq!(count, 1);
}
