//! Real, signed logs for the tests, written with a fake clock. The tests of `dta audit report` include this file too.

use std::convert::Infallible;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use audit::{
    AuditEvent, AuditLog, Clock, ClockReading, LogEntry, LogOptions, LogOrigin, Timestamp,
    VerifierKey,
};
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};

use super::{ReportFacts, ReportPeriod, SignedEntries};

/// 2026-11-01T00:00:00Z.
const MONTH_START_MILLIS: u64 = 1_793_491_200_000;
const AN_HOUR: u64 = 3_600_000;

/// Parses an event as it appears in an entry, without index and time.
pub(super) fn event(text: &str) -> AuditEvent {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{text}: {error}"))
}

/// The facts for November from a log of these events. Each event comes with its offset in hours from the start of the
/// month.
pub(super) fn november_facts(events: impl IntoIterator<Item = (u64, AuditEvent)>) -> ReportFacts {
    facts_of_days(0..30, events)
}

/// Like [`november_facts`], for these days of the month, counted from 0.
pub(super) fn facts_of_days(
    days: Range<u64>,
    events: impl IntoIterator<Item = (u64, AuditEvent)>,
) -> ReportFacts {
    let [from, until] = [days.start, days.end]
        .map(|day| Timestamp::from_unix_millis(MONTH_START_MILLIS + day * 24 * AN_HOUR));
    let mut facts = ReportFacts::new(ReportPeriod::new(from, until).unwrap());
    each_entry(events, |entry| facts.apply(entry));
    facts.finish();
    facts
}

/// Writes a log of these events, and reads it back.
pub(super) fn each_entry(
    events: impl IntoIterator<Item = (u64, AuditEvent)>,
    mut take: impl FnMut(&LogEntry<'_>),
) {
    let directory = tempfile::tempdir().unwrap();
    let log = directory.path().join("audit");
    let key = write(&log, events);

    let mut entries = SignedEntries::open(&log, &key, &[]).unwrap();
    while let Some(entry) = entries.next_entry().unwrap() {
        take(&entry);
    }
}

fn write(directory: &Path, events: impl IntoIterator<Item = (u64, AuditEvent)>) -> VerifierKey {
    let pair = Ed25519KeyPair::from_seed_unchecked(&[7; 32]).unwrap();
    let public = pair.public_key().as_ref().try_into().unwrap();
    let key = VerifierKey::ed25519(LogOrigin::of_authority(&[7; 32]), public);
    let sign = |text: &[u8]| Ok::<_, Infallible>(pair.sign(text).as_ref().to_vec());
    let clock = Arc::new(MonthClock::default());
    let options = LogOptions {
        clock: Arc::clone(&clock) as _,
        reserve_bytes: 4_096,
        ..LogOptions::default()
    };
    let log = AuditLog::create(directory, &key, options, sign).unwrap();
    for (hour, event) in events {
        clock.0.fetch_max(hour * AN_HOUR, Ordering::SeqCst);
        log.append_blocking(event).unwrap();
    }
    log.checkpoint(sign).unwrap();
    key
}

/// Milliseconds since the start of the month. Each read adds one.
#[derive(Default)]
struct MonthClock(AtomicU64);

impl Clock for MonthClock {
    fn now(&self) -> ClockReading {
        let passed = self.0.fetch_add(1, Ordering::SeqCst);
        ClockReading {
            wall: Timestamp::from_unix_millis(MONTH_START_MILLIS + passed),
            monotonic_millis: passed,
        }
    }
}
