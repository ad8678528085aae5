//! The open log: appending, group commit, the clock, reopening, the anchor.

use std::fs;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use audit::{
    AppendError, AppendReceipt, AuditEvent, AuditLog, Clock, ClockReading, Hex, LogOptions,
    LogState, OpenLogError, ShardRotationError, SystemClock,
};
use test_support::copy_directory;

use crate::common;
use crate::common::*;

#[test]
fn what_was_appended_is_there_after_opening_again() {
    let fixture = LogFixture::new();
    let log = fixture.create();
    for number in 0..5 {
        assert_eq!(
            log.append_blocking(client_share(number)).unwrap().index,
            number
        );
    }
    assert_eq!(log.state().as_str(), "good");
    drop(log);

    let (log, recovered) = fixture.open().unwrap();
    assert_eq!((recovered.size, recovered.repaired), (5, None));
    assert_eq!(log.append_blocking(locked()).unwrap().index, 5);
    let shown = entries(&fixture.dir());
    assert_eq!(shown.len(), 6);
    assert_eq!(shown[3].event, client_share(3));
    assert_eq!(shown[5].event, locked());
}

/// The writer reads the clock for each batch, so a test that holds this lock makes a batch as slow as it likes.
#[derive(Default)]
struct BlockingClock(Mutex<()>);

impl Clock for BlockingClock {
    fn now(&self) -> ClockReading {
        drop(self.0.lock().unwrap());
        SystemClock.now()
    }
}

#[tokio::test]
async fn entries_that_arrive_during_a_batch_share_the_next_sync() {
    let mut fixture = LogFixture::new();
    let clock = Arc::new(BlockingClock::default());
    fixture.options.clock = clock.clone();
    let log = fixture.create();
    let before = log.statistics().syncs;

    let (futures, blocking) = {
        let _slow_batch = clock.0.lock().unwrap();
        let futures = Vec::from_iter((0..499).map(|number| log.append(client_share(number))));
        (futures, log.enqueue(&client_share(499)).unwrap())
    };

    for (number, future) in futures.into_iter().enumerate() {
        assert_eq!(future.await.unwrap().index, number as u64);
    }
    assert_eq!(blocking.wait().unwrap().index, 499);

    let statistics = log.statistics();
    assert_eq!(statistics.entries, 500);
    assert!(statistics.syncs - before <= 2, "{statistics:?}");
}

#[tokio::test]
async fn an_entry_is_written_even_if_the_announced_next_one_never_comes() {
    let fixture = LogFixture::new();
    let log = fixture.create();
    let entry = log.append_batched(client_share(0), true, audit::BATCH_TIMEOUT);
    let receipt = entry.await.unwrap();
    assert_eq!((receipt.index, log.statistics().entries), (0, 1));
}

#[tokio::test]
async fn a_batch_waits_only_as_long_as_its_least_patient_entry() {
    let fixture = LogFixture::new();
    let log = fixture.create();
    let hour = std::time::Duration::from_secs(3_600);
    let before = log.statistics().syncs;
    let first = log.append_batched(client_share(0), true, hour);
    let second = log.append_batched(client_share(1), true, audit::BATCH_TIMEOUT);
    assert_eq!(second.await.unwrap().index, 1);
    assert_eq!(first.await.unwrap().index, 0);
    assert_eq!(log.statistics().syncs, before + 1);
}

#[tokio::test]
async fn an_entry_stops_waiting_when_the_announced_one_is_called_off() {
    let fixture = LogFixture::new();
    let log = fixture.create();
    let hour = std::time::Duration::from_secs(3_600);
    let entry = log.append_batched(client_share(0), true, hour);
    log.flush_batch();
    assert_eq!(entry.await.unwrap().index, 0);
}

#[test]
fn a_log_of_many_blocks_opens_in_order_and_its_damage_is_found() {
    const SIZE: u64 = 15_000;
    let fixture = LogFixture::new();
    let log = fixture.create();
    append_up_to(&log, SIZE);
    let head = log.tree_head();
    drop(log);
    let path = fixture.path("journal");
    let shown = entries(&fixture.dir());
    let good = fs::read(&path).unwrap();
    assert!(good.len() > 3 << 20);

    let mut visited = Vec::new();
    let options = fixture.options.clone();
    let (log, _) = AuditLog::open_with(&fixture.dir(), &fixture.node.key, options, |entry, _| {
        visited.push((entry.index, entry.offset));
    })
    .unwrap();
    assert_eq!(log.tree_head(), head);
    assert!(shown.iter().map(|one| (one.index, one.offset)).eq(visited));
    drop(log);

    let mut damaged = good.clone();
    damaged[shown[9_000].offset as usize + 40] ^= 1;
    fs::write(&path, damaged).unwrap();
    let refused = fixture.open().err().unwrap();
    assert!(
        matches!(&refused, OpenLogError::BadEntry(bad) if bad.index == 9_000),
        "{refused}"
    );

    fs::write(&path, &good[..good.len() - 1]).unwrap();
    let (_, recovered) = fixture.open().unwrap();
    assert_eq!(recovered.size, SIZE - 1);
    assert_eq!(
        recovered.repaired.unwrap().offset,
        shown.last().unwrap().offset
    );
}

#[test]
fn sixty_four_writers_lose_no_entry() {
    let fixture = LogFixture::new();
    let log = fixture.create();
    std::thread::scope(|scope| {
        for writer in 0..64 {
            let log = &log;
            scope.spawn(move || {
                for number in 0..20 {
                    log.append_blocking(client_share(writer * 100 + number))
                        .unwrap();
                }
            });
        }
    });
    assert_eq!(log.statistics().entries, 64 * 20);
    drop(log);
    assert_eq!(entries(&fixture.dir()).len(), 64 * 20);
}

#[test]
fn a_second_opener_is_refused_until_the_first_is_gone() {
    let fixture = LogFixture::new();
    let log = fixture.create();
    let error = fixture.open().unwrap_err();
    assert!(matches!(error, OpenLogError::InUse { .. }));
    assert!(
        error
            .to_string()
            .ends_with("journal is in use by another process"),
        "{error}"
    );
    assert_eq!(
        error.remedy(),
        Some("stop the other authority that uses this directory")
    );
    drop(log);
    assert!(fixture.open().is_ok());
}

#[test]
fn a_log_is_never_created_over_another_nor_recreated() {
    let fixture = LogFixture::new();
    drop(fixture.create());
    let again = || {
        let sign = |text: &[u8]| fixture.node.sign(text);
        AuditLog::create(
            &fixture.dir(),
            &fixture.node.key,
            LogOptions::default(),
            sign,
        )
        .unwrap_err()
    };
    assert!(
        again()
            .to_string()
            .contains("there is already an audit log in")
    );

    fs::remove_file(fixture.path("journal")).unwrap();
    assert!(
        matches!(again(), OpenLogError::Exists { .. }),
        "its checkpoint is still there"
    );
    let error = fixture.open().unwrap_err();
    assert!(error.to_string().ends_with("journal is missing"), "{error}");
    assert!(!fixture.path("journal").exists());
}

#[test]
fn a_log_without_its_checkpoint_is_refused() {
    let fixture = LogFixture::filled(3, 0);
    fs::remove_file(fixture.path("checkpoint")).unwrap();
    let error = fixture.open().unwrap_err();
    assert!(
        error.to_string().ends_with("checkpoint is missing"),
        "{error}"
    );
}

#[test]
fn the_log_of_another_authority_is_refused() {
    let fixture = LogFixture::filled(3, 0);
    let other = SoftwareNodeKey::new(8);
    let error = AuditLog::open(&fixture.dir(), &other.key, LogOptions::default()).unwrap_err();
    assert!(
        error_chain(&error).contains("it belongs to the log \"dta/0707"),
        "{}",
        error_chain(&error)
    );

    let foreign = LogFixture {
        node: SoftwareNodeKey::new(8),
        ..LogFixture::new()
    };
    drop(foreign.create());
    fs::copy(foreign.path("journal"), fixture.path("journal")).unwrap();
    let error = fixture.open().unwrap_err();
    assert!(
        error
            .to_string()
            .starts_with("the journal belongs to the log \"dta/0808"),
        "{error}"
    );
    fs::write(fixture.path("journal"), "something else entirely").unwrap();
    let error = fixture.open().unwrap_err();
    assert!(
        error_chain(&error).ends_with("it does not start with a journal header"),
        "{}",
        error_chain(&error)
    );
}

#[test]
fn a_checkpoint_with_a_wrong_signature_is_neither_written_nor_believed() {
    let fixture = LogFixture::new();
    let log = fixture.create();
    log.append_blocking(client_share(0)).unwrap();
    let other = SoftwareNodeKey::new(8);
    let error = log.checkpoint(|text| other.sign(text)).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the audit checkpoint was not signed by this log's node key"
    );
    let error = log.checkpoint(|_| Err("token removed")).unwrap_err();
    assert_eq!(
        error_chain(&error),
        "the audit checkpoint could not be signed: token removed"
    );
    assert_eq!(log.last_checkpoint().head().size, 0);
    drop(log);

    let forged = fs::read_to_string(fixture.path("checkpoint"))
        .unwrap()
        .replace("\n0\n", "\n1\n");
    fs::write(fixture.path("checkpoint"), forged).unwrap();
    let error = fixture.open().unwrap_err();
    assert!(
        error_chain(&error).contains("its signature does not verify"),
        "{}",
        error_chain(&error)
    );
}

#[test]
fn a_checkpoint_is_due_at_most_once_in_its_time_and_only_for_new_entries() {
    let often = Duration::from_millis(20);
    for every in [Duration::from_secs(3_600), often] {
        let mut fixture = LogFixture::new();
        fixture.options.checkpoint_interval = every;
        checkpoints_are_due(&fixture, every == often);
    }
}

fn checkpoints_are_due(fixture: &LogFixture, often: bool) {
    let log = fixture.create();
    assert_eq!(log.checkpoint_due(), None, "nothing to sign");
    assert_eq!(log.unsigned_for(), Duration::ZERO);
    log.append_blocking(client_share(0)).unwrap();
    assert_eq!(log.checkpoint_due(), Some(log.tree_head()));
    fixture.checkpoint(&log);
    assert_eq!(log.last_checkpoint().head(), log.tree_head());
    assert_eq!(log.unsigned_for(), Duration::ZERO);
    log.append_blocking(client_share(1)).unwrap();
    std::thread::sleep(Duration::from_millis(30));
    assert!(log.unsigned_for() >= Duration::from_millis(30));
    match often {
        true => assert_eq!(log.checkpoint_due().unwrap().size, 2),
        false => assert_eq!(log.checkpoint_due(), None, "the last one is not old enough"),
    }
}

#[test]
fn requests_read_the_latest_checkpoint_while_the_hsm_signs() {
    let fixture = LogFixture::new();
    let log = fixture.create();
    log.append_blocking(client_share(0)).unwrap();
    let sign = |text: &[u8]| {
        assert_eq!(log.last_checkpoint().head().size, 0);
        assert_eq!(log.checkpoint_due(), None, "one is being made");
        assert_eq!(log.append_blocking(client_share(1)).unwrap().index, 1);
        fixture.node.sign(text)
    };
    assert_eq!(log.checkpoint(sign).unwrap().head().size, 1);
    assert!(
        log.unsigned_for() > Duration::ZERO,
        "an entry came meanwhile"
    );
}

#[test]
fn expired_nonces_are_dropped_while_a_long_log_is_read() {
    let clock = ManualClock::at(START_MILLIS);
    let fixture = LogFixture {
        options: at(Arc::clone(&clock)),
        ..LogFixture::new()
    };
    let log = fixture.create();
    std::thread::scope(|scope| {
        for writer in 0..30 {
            let log = &log;
            scope.spawn(move || {
                for number in 0..100 {
                    log.append_blocking(client_share(writer * 100 + number))
                        .unwrap();
                }
            });
        }
    });
    clock.advance(661_000);
    let mut fresh = request(9999);
    fresh.expires = START_MILLIS / 1000 + 700;
    log.append_blocking(AuditEvent::ServerShare { request: fresh })
        .unwrap();
    drop(log);
    let (_log, recovered) = fixture.open().unwrap();
    assert_eq!(recovered.size, 3001);
    let nonces: Vec<_> = recovered
        .recent_nonces(0)
        .map(|nonce| nonce.nonce.as_str())
        .collect();
    assert_eq!(nonces, ["nonce-0000009999"]);
}

#[test]
fn a_cut_log_is_refused_by_its_checkpoint_and_by_its_anchor() {
    let fixture = LogFixture::with_anchor();
    let log = fixture.create();
    log.append_blocking(client_share(0)).unwrap();
    fixture.checkpoint(&log);
    drop(log);
    let earlier = fixture.copy();
    let (log, _) = fixture.open().unwrap();
    log.append_blocking(client_share(1)).unwrap();
    fixture.checkpoint(&log);
    drop(log);

    let cut = fixture.copy();
    fs::copy(earlier.path("journal"), cut.path("journal")).unwrap();
    let cut = LogFixture {
        options: LogOptions {
            anchor_dir: None,
            ..cut.options.clone()
        },
        ..cut
    };
    let error = cut.open().unwrap_err();
    assert!(
        error
            .to_string()
            .ends_with("covers 3: the log was truncated, or replaced with an older copy"),
        "{error}"
    );

    // Roll back the whole directory, with its own valid checkpoint. Only the anchor can reveal that.
    copy_directory(&earlier.dir(), &fixture.dir());
    let error = fixture.open().unwrap_err();
    assert!(
        matches!(
            &error,
            OpenLogError::Shorter {
                found: 2,
                signed: 3,
                ..
            }
        ),
        "{error}"
    );
    assert!(error.to_string().contains("/anchor/dta-0707"), "{error}");
}

#[test]
fn a_rewritten_log_is_refused_by_its_anchor() {
    let fixture = LogFixture::with_anchor();
    let log = fixture.create();
    log.append_blocking(client_share(0)).unwrap();
    fixture.checkpoint(&log);
    drop(log);

    // An attacker with the node key writes another history of the same length.
    let other = LogFixture {
        options: fixture.options.clone(),
        ..LogFixture::new()
    };
    let other = LogFixture {
        options: LogOptions {
            anchor_dir: None,
            ..other.options.clone()
        },
        ..other
    };
    let log = other.create();
    log.append_blocking(client_share(8)).unwrap();
    log.append_blocking(client_share(9)).unwrap();
    other.checkpoint(&log);
    drop(log);
    copy_directory(&other.dir(), &fixture.dir());
    let error = fixture.open().unwrap_err();
    assert!(
        error
            .to_string()
            .starts_with("the first 2 entries of the audit log do not match"),
        "{error}"
    );
}

#[test]
fn an_anchor_directory_is_said_once_and_missed_when_it_is_empty() {
    let fixture = LogFixture::with_anchor();
    let log = fixture.create();
    fixture.checkpoint(&log);
    drop(log);
    drop(fixture.open().unwrap());
    assert_eq!(event_names(&fixture.dir()), ["anchor-added"]);

    fs::remove_file(fixture.anchor_file()).unwrap();
    let error = fixture.open().unwrap_err();
    assert!(
        error
            .to_string()
            .ends_with("is missing, although it was stored there earlier"),
        "{error}"
    );
    assert_eq!(error.remedy(), Some(audit::MISSING_ANCHOR_REMEDY));
}

#[test]
fn a_link_that_somebody_put_into_the_anchor_directory_is_not_followed() {
    let fixture = LogFixture::with_anchor();
    let log = fixture.create();
    let precious = fixture.root.path().join("precious");
    fs::write(&precious, "precious").unwrap();
    let draft = format!("{}.new", fixture.anchor_file().display());
    std::os::unix::fs::symlink(&precious, &draft).unwrap();
    log.append_blocking(locked()).unwrap();
    fixture.checkpoint(&log);
    assert_eq!(fs::read_to_string(&precious).unwrap(), "precious");
    assert!(
        !fs::symlink_metadata(fixture.anchor_file())
            .unwrap()
            .is_symlink()
    );
}

#[test]
fn an_anchor_that_somebody_else_replaced_stops_checkpoints() {
    let fixture = LogFixture::with_anchor();
    let log = fixture.create();
    fixture.checkpoint(&log);
    fs::write(fixture.anchor_file(), "a second copy of this authority").unwrap();
    let error = log.checkpoint(|text| fixture.node.sign(text)).unwrap_err();
    assert!(
        error.to_string().ends_with("was changed by somebody else"),
        "{error}"
    );
}

#[test]
fn a_change_counts_once_it_has_all_its_entries_and_a_start_proves_none() {
    let fixture = LogFixture::new();
    let log = fixture.create();
    let change = || customer_change("acme", 7);
    let key_added = AuditEvent::KeyAdded {
        change: change(),
        keyid: "BhJw2PE3zR6qJZvIb0oMcA".to_owned(),
        alg: "ed25519".to_owned(),
        roles: vec!["enrol".to_owned()],
        order: None,
        signed_by: None,
        approved_by: Vec::new(),
        not_before: None,
        not_after: None,
    };
    let master_created = AuditEvent::MasterKeyCreated {
        change: change(),
        key: "k1".to_owned(),
        suite: "RO".to_owned(),
        commitment: Hex([1; 48]),
        escrow: None,
        reason: None,
        split: None,
    };
    let start = AuditEvent::Start {
        version: "0".to_owned(),
        binary: Hex([0; 32]),
        config: Hex([0; 32]),
        generation: 9,
        unsigned: None,
    };
    let suspended = AuditEvent::CustomerSuspended(customer_change("acme", 6));
    let mut log = log;
    for (event, known) in [
        (suspended, Some(6)),
        (AuditEvent::CustomerAdded(change()), Some(6)),
        (key_added.clone(), Some(6)),
        (master_created, Some(7)),
        (start, Some(7)),
        (key_added, Some(7)),
    ] {
        log.append_blocking(event.clone()).unwrap();
        drop(log);
        let (again, recovered) = fixture.open().unwrap();
        assert_eq!(recovered.registry.latest, known, "after {}", event.name());
        log = again;
    }
}

#[test]
fn opening_tells_the_highest_generation_and_the_recent_nonces() {
    let fixture = LogFixture {
        options: at(ManualClock::at(START_MILLIS)),
        ..LogFixture::new()
    };
    let log = fixture.create();
    log.append_blocking(AuditEvent::CustomerAdded(customer_change("acme", 7)))
        .unwrap();
    log.append_blocking(AuditEvent::CustomerSuspended(customer_change("acme", 8)))
        .unwrap();
    let mut old = request(1);
    old.expires = START_MILLIS / 1000 - 601;
    log.append_blocking(AuditEvent::ServerShare { request: old })
        .unwrap();
    log.append_blocking(client_share(2)).unwrap();
    log.append_blocking(locked()).unwrap();
    drop(log);

    let mut seen = 0;
    let (_log, recovered) = AuditLog::open_with(
        &fixture.dir(),
        &fixture.node.key,
        fixture.options.clone(),
        |_, _| seen += 1,
    )
    .unwrap();
    assert_eq!((seen, recovered.size), (5, 5));
    assert_eq!(recovered.registry.latest, Some(8));
    let nonces: Vec<_> = recovered
        .recent_nonces(0)
        .map(|nonce| nonce.nonce.as_str())
        .collect();
    assert_eq!(nonces, ["nonce-0000000002"]);
    let first = recovered.recent_nonces(START_MILLIS / 1000).next().unwrap();
    assert_eq!(
        (first.keyid.len(), first.expires),
        (22, START_MILLIS / 1000 + 60)
    );
    assert_eq!(recovered.recent_nonces(START_MILLIS / 1000 + 61).count(), 0);
}

#[test]
fn a_start_long_before_the_last_entry_stops_issuing_and_nothing_else() {
    let clock = ManualClock::at(START_MILLIS);
    let fixture = LogFixture {
        options: at(Arc::clone(&clock)),
        ..LogFixture::new()
    };
    let log = fixture.create();
    log.append_blocking(client_share(0)).unwrap();
    drop(log);
    clock.set(START_MILLIS - 600_000);
    let (log, _) = fixture.open().unwrap();

    let error = log.append_blocking(client_share(1)).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the clock reads 2026-11-20T18:38:00.123Z, which is before the last audit entry at \
         2026-11-20T18:48:00.123Z"
    );
    assert_eq!(log.state(), LogState::ClockFault);
    log.append_blocking(locked()).unwrap();
    assert!(matches!(
        log.append_blocking(client_share(1)),
        Err(AppendError::ClockBehind { .. })
    ));
    clock.advance(600_005);
    log.append_blocking(client_share(1)).unwrap();
    assert_eq!(log.state(), LogState::Good);
    drop(log);

    assert_eq!(
        event_names(&fixture.dir()),
        ["client-share", "clock-fault", "locked", "client-share"]
    );
    let times: Vec<_> = entries(&fixture.dir())
        .into_iter()
        .map(|entry| entry.time)
        .collect();
    assert!(times.is_sorted());
    assert_eq!(
        times[2], "2026-11-20T18:48:00.123Z",
        "never before the entry before it"
    );
}

#[test]
fn a_jump_of_five_minutes_stops_issuing_and_does_not_poison_the_log() {
    let clock = ManualClock::at(START_MILLIS);
    let fixture = LogFixture {
        options: at(Arc::clone(&clock)),
        ..LogFixture::new()
    };
    let log = fixture.create();
    clock.advance(1000);
    clock.set(START_MILLIS + 365 * 86_400_000);
    let error = log.append_blocking(client_share(0)).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the clock jumped to 2027-11-20T18:48:00.123Z, expected about 2026-11-20T18:48:01.123Z"
    );
    log.append_blocking(locked()).unwrap();
    clock.set(START_MILLIS + 1000);
    log.append_blocking(client_share(0)).unwrap();
    drop(log);
    let shown = entries(&fixture.dir());
    assert_eq!(
        shown[1].time, "2026-11-20T18:48:01.123Z",
        "the jumped clock is not believed"
    );
    assert!(matches!(&shown[0].event, AuditEvent::ClockFault { fault, .. } if fault == "jumped"));
}

#[test]
fn an_entry_that_is_too_long_or_cannot_be_written_is_refused_alone() {
    let fixture = LogFixture::new();
    let log = fixture.create();
    let long = AuditEvent::Stop {
        reason: "x".repeat(70_000),
    };
    let error = log.append_blocking(long).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the entry is 70078 bytes long; the limit is 65535"
    );
    let mut request = request(0);
    request.expires = 1 << 53;
    let error = log
        .append_blocking(AuditEvent::ServerShare { request })
        .unwrap_err();
    assert_eq!(
        error.to_string(),
        "the event contains a number that canonical JSON cannot represent"
    );
    assert!(matches!(
        log.append_blocking(locked()),
        Ok(AppendReceipt { index: 0, .. })
    ));
}

#[test]
fn a_full_queue_is_said_at_once() {
    let mut fixture = LogFixture::new();
    fixture.options.max_waiting = 0;
    // A queue of size 0 accepts nothing. Creating the log does not use the queue.
    let log = fixture.create();
    let error = log.append_blocking(locked()).unwrap_err();
    assert_eq!(
        error.to_string(),
        "0 events are already waiting for the audit log"
    );
}

fn at(clock: Arc<ManualClock>) -> LogOptions {
    LogOptions {
        clock,
        reserve_bytes: 4096,
        ..LogOptions::default()
    }
}

#[test]
fn an_anchor_that_a_second_copy_moved_is_set_right_with_the_logs_own_checkpoint() {
    let fixture = LogFixture::with_anchor();
    let log = fixture.create();
    append_up_to(&log, 5);
    fixture.checkpoint(&log);
    fs::write(fixture.anchor_file(), "of a second copy").unwrap();
    append_up_to(&log, 9);
    let refused = log.checkpoint(|text| fixture.node.sign(text)).unwrap_err();
    assert!(
        refused.to_string().ends_with("changed by somebody else"),
        "{refused}"
    );
    fs::copy(fixture.path("checkpoint"), fixture.anchor_file()).unwrap();
    fixture.checkpoint(&log);
    drop(log);
    drop(fixture.open().unwrap());
}

#[test]
fn a_copy_that_was_written_although_that_failed_is_known_again_and_one_that_is_gone_is_said_to_be()
{
    let fixture = LogFixture::with_anchor();
    let log = fixture.create();
    let sign = |text: &[u8]| fixture.node.sign(text);
    log.append_blocking(locked()).unwrap();
    // Simulate a write to the anchor that reports failure but reaches the disk anyway.
    let anchored = fixture.anchor_file();
    let in_the_way = format!("{}.new", anchored.display());
    fs::create_dir(&in_the_way).unwrap();
    log.checkpoint(sign).unwrap_err();
    fs::copy(fixture.path("checkpoint"), &anchored).unwrap();
    fs::remove_dir(&in_the_way).unwrap();
    log.append_blocking(locked()).unwrap();
    log.checkpoint(sign).unwrap();

    let aside = fixture.root.path().join("aside");
    fs::rename(&anchored, &aside).unwrap();
    log.append_blocking(locked()).unwrap();
    let error = log.checkpoint(sign).unwrap_err();
    assert!(
        error
            .to_string()
            .ends_with("is missing, although it was stored there earlier"),
        "{error}"
    );
    fs::rename(&aside, &anchored).unwrap();
    log.checkpoint(sign).unwrap();
}

#[test]
fn after_a_step_back_the_time_stands_still_and_only_a_signed_wall_lets_a_start_go_on() {
    for (is_signed, state) in [(true, LogState::Good), (false, LogState::ClockFault)] {
        let clock = ManualClock::at(START_MILLIS);
        let fixture = LogFixture {
            options: at(Arc::clone(&clock)),
            ..LogFixture::new()
        };
        let log = fixture.create();
        log.append_blocking(client_share(0)).unwrap();
        clock.set(START_MILLIS - 40 * 86_400_000);
        assert!(log.append_blocking(client_share(1)).is_err());
        assert_eq!(
            log.confirm_clock(1000.into())
                .unwrap()
                .unwrap()
                .unix_millis(),
            START_MILLIS
        );
        assert_eq!(log.confirm_clock(1000.into()).unwrap(), None);
        log.append_blocking(client_share(1)).unwrap();
        assert!(!log.rotation_due(), "no new month has begun");
        if is_signed {
            fixture.checkpoint(&log);
        }
        drop(log);
        let last = String::from_utf8(entries(&fixture.dir()).pop().unwrap().bytes).unwrap();
        assert!(
            last.ends_with(
                r#""time":"2026-11-20T18:48:00.123Z","v":1,"wall":"2026-10-11T18:48:00.123Z"}"#
            ),
            "{last}"
        );
        assert_eq!(fixture.open().unwrap().0.state(), state);
    }
}

#[test]
fn a_file_with_other_entries_is_not_taken_for_the_journal() {
    let fixture = LogFixture::filled(3, 0);
    let (log, _) = fixture.open().unwrap();
    let journal = fixture.path("journal");
    let moved = fixture.path("journal.1");
    fs::rename(&journal, &moved).unwrap();
    fs::copy(&moved, &journal).unwrap();
    common::rewrite(&journal, 1);
    log.inspect();
    assert!(matches!(
        log.append_blocking(client_share(3)),
        Err(AppendError::Displaced)
    ));
    fs::rename(&moved, &journal).unwrap();
    log.inspect();
    assert_eq!(
        log.append_blocking(client_share(3)).unwrap().index,
        4,
        "after the entry `outage`"
    );
}

#[test]
fn a_wrong_clock_stops_every_kind_of_issuing_and_the_rotation() {
    let clock = ManualClock::at(START_MILLIS);
    let mut fixture = LogFixture::new();
    fixture.options.clock = clock.clone();
    let log = fixture.create();
    let server_share = AuditEvent::ServerShare {
        request: request(1),
    };

    for event in [
        client_share(0),
        server_share,
        crate::plausibility::permits(0),
    ] {
        clock.set(START_MILLIS);
        log.append_blocking(event.clone()).unwrap();
        clock.set(START_MILLIS + 300_000);
        let error = log.append_blocking(event).unwrap_err();
        assert!(matches!(error, AppendError::ClockJumped { .. }), "{error}");
    }
    let error = log.rotate(|text| fixture.node.sign(text)).unwrap_err();
    assert!(
        matches!(error, ShardRotationError::LogUnavailable),
        "{error}"
    );
}

#[test]
fn nothing_is_appended_to_a_journal_that_was_cut_zeroed_or_replaced_by_a_longer_one() {
    let changes: [fn(&std::path::Path, Vec<u8>); 3] = [
        |path, good| fs::write(path, &good[..good.len() - 1]).unwrap(),
        |path, good| fs::write(path, vec![0; good.len()]).unwrap(),
        |path, good| {
            fs::remove_file(path).unwrap();
            fs::write(path, [good, vec![0]].concat()).unwrap();
        },
    ];
    for (number, change) in changes.iter().enumerate() {
        let fixture = LogFixture::filled(3, 0);
        let log = fixture.open_settled();
        let journal = fixture.path("journal");
        change(&journal, fs::read(&journal).unwrap());

        log.inspect();
        let outcome = log.append_blocking(client_share(3));
        assert!(
            matches!(outcome, Err(AppendError::Displaced)),
            "{number}: {outcome:?}"
        );
    }
}

#[test]
fn a_replaced_journal_is_not_closed_as_a_shard() {
    let fixture = LogFixture::filled(3, 0);
    let log = fixture.open_settled();
    let copy = fixture.copy();
    rewrite(&copy.path("journal"), 1);
    fs::rename(copy.path("journal"), fixture.path("journal")).unwrap();

    let error = log.rotate(|text| fixture.node.sign(text)).unwrap_err();
    assert!(
        matches!(error, ShardRotationError::LogUnavailable),
        "{error}"
    );
}

#[test]
fn a_link_in_place_of_the_journal_is_not_opened_for_writing() {
    let fixture = LogFixture::filled(3, 0);
    let link = fixture.path("link");
    std::os::unix::fs::symlink("journal", &link).unwrap();

    assert!(audit::lock::lock_journal(&fixture.path("journal")).is_ok());
    assert!(matches!(
        audit::lock::lock_journal(&link),
        Err(OpenLogError::Io { .. })
    ));
}

#[test]
fn a_journal_that_has_lost_its_checkpoint_is_not_overwritten() {
    let fixture = LogFixture::filled(3, 0);
    fs::remove_file(fixture.path("checkpoint")).unwrap();

    let sign = |text: &[u8]| fixture.node.sign(text);
    let outcome = AuditLog::create(
        &fixture.dir(),
        &fixture.node.key,
        LogOptions::default(),
        sign,
    );
    assert!(matches!(outcome, Err(OpenLogError::Exists { .. })));
}
