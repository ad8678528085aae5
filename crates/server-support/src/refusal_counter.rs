//! Counts refusals decided before a valid signature, per problem type and minute.
//!
//! These refusals are not written to disk one by one, so a flood cannot fill it. One audit entry records each minute's
//! counts.

use std::collections::BTreeMap;
use std::sync::Mutex;

use base::sync::lock;
use base::time::unix_seconds;
use wire::ProblemType;

use crate::proxy_link::RefusalReport;

/// How many minutes of counts to keep while they cannot be delivered: one day.
const MAX_STORED_MINUTES: usize = 1_440;
/// The maximum age of a minute that another process reports, in seconds.
const MAX_AGE: u64 = 300;
/// The largest integer that canonical JSON can represent.
const MAX_COUNT: u64 = (1 << 53) - 1;

/// The counters for the current minute and for minutes not yet delivered.
#[derive(Debug, Default)]
pub struct RefusalCounter(Mutex<BTreeMap<u64, BTreeMap<String, u64>>>);

impl RefusalCounter {
    /// Counts one refusal now.
    pub fn count(&self, kind: ProblemType) {
        self.count_at(kind, unix_minute());
    }

    /// Removes and returns every completed minute.
    pub fn take_finished(&self) -> Vec<RefusalReport> {
        self.take_before(unix_minute())
    }

    /// Removes and returns everything, including the current minute. Used at shutdown.
    pub fn take_all(&self) -> Vec<RefusalReport> {
        self.take_before(u64::MAX)
    }

    /// Adds another process's counts. A minute outside the last five counts as the current one, so a reporter cannot
    /// invent minutes.
    pub fn add(&self, report: RefusalReport) {
        let now = unix_minute();
        let recent = now.saturating_sub(MAX_AGE)..=now;
        let credible = recent.contains(&report.minute) && report.minute.is_multiple_of(60);
        let minute = if credible { report.minute } else { now };
        self.put_back(RefusalReport { minute, ..report });
    }

    /// Puts back a report that could not be delivered.
    pub fn put_back(&self, report: RefusalReport) {
        let mut minutes = lock(&self.0);
        let counts = minutes.entry(report.minute).or_default();
        for (name, count) in report.counts {
            let total = counts.entry(name).or_default();
            *total = total.saturating_add(count).min(MAX_COUNT);
        }
    }

    fn count_at(&self, kind: ProblemType, minute: u64) {
        let mut minutes = lock(&self.0);
        *minutes
            .entry(minute)
            .or_default()
            .entry(kind.name().to_owned())
            .or_default() += 1;

        while minutes.len() > MAX_STORED_MINUTES {
            minutes.pop_first();
        }
    }

    fn take_before(&self, end: u64) -> Vec<RefusalReport> {
        let mut minutes = lock(&self.0);
        let open = minutes.split_off(&end);
        let finished = std::mem::replace(&mut *minutes, open);
        finished
            .into_iter()
            .map(|(minute, counts)| RefusalReport { minute, counts })
            .collect()
    }
}

/// The start of the current minute, in Unix seconds.
fn unix_minute() -> u64 {
    let now = unix_seconds();
    now - now % 60
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_minute_is_taken_once_and_only_when_it_is_over() {
        let counter = RefusalCounter::default();
        counter.count_at(ProblemType::Unsigned, 60);
        counter.count_at(ProblemType::Unsigned, 60);
        counter.count_at(ProblemType::Expired, 120);
        let finished = counter.take_before(120);
        assert_eq!(finished.len(), 1);
        assert_eq!(finished[0].minute, 60);
        assert_eq!(
            finished[0].counts,
            BTreeMap::from([("unsigned".to_owned(), 2)])
        );
        assert!(counter.take_before(120).is_empty());
        assert_eq!(counter.take_all().len(), 1);
    }

    #[test]
    fn what_could_not_be_handed_over_is_added_up_again() {
        let counter = RefusalCounter::default();
        counter.count_at(ProblemType::Unsigned, 60);
        let report = counter.take_before(120).remove(0);
        counter.count_at(ProblemType::Unsigned, 60);
        counter.put_back(report);
        assert_eq!(counter.take_all()[0].counts["unsigned"], 2);
    }

    #[test]
    fn whoever_reports_makes_neither_minutes_nor_numbers_that_cannot_be() {
        let counter = RefusalCounter::default();
        let counts = || BTreeMap::from([("expired".to_owned(), u64::MAX)]);
        for minute in [0, 61, u64::MAX, unix_minute() + 600, unix_minute() - 1] {
            counter.add(RefusalReport {
                minute,
                counts: counts(),
            });
        }
        let taken = counter.take_all();
        assert!(
            taken.len() <= 2,
            "the present minute, and the next if it has just begun"
        );
        assert!(
            taken
                .iter()
                .all(|report| report.counts["expired"] == MAX_COUNT)
        );
        assert!(taken.iter().all(|report| report.minute.is_multiple_of(60)));
        let last = unix_minute() - 60;
        counter.add(RefusalReport {
            minute: last,
            counts: counts(),
        });
        assert_eq!(counter.take_all()[0].minute, last);
    }

    #[test]
    fn a_day_without_a_taker_is_the_most_that_is_kept() {
        let counter = RefusalCounter::default();
        for minute in 0..3_000 {
            counter.count_at(ProblemType::Unsigned, minute * 60);
        }
        assert_eq!(counter.take_all().len(), MAX_STORED_MINUTES);
    }
}
