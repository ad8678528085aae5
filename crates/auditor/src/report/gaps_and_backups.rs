//! The report's tables of gaps and of backups. What happens every night takes one row, and only the exceptions get rows
//! of their own.

use std::collections::BTreeMap;
use std::ops::Range;

use audit::Timestamp;

use super::{CappedRows, MAX_ROWS, ReportPeriod, UptimeGap, UptimeGapKind};

/// After 36 hours, a nightly job has missed a night, whatever its timer's random delay.
const MISSED_NIGHT_MILLIS: u64 = 36 * 3_600_000;

/// Something that happened once or many times.
#[derive(Clone, Copy, Debug)]
pub struct RecurringEvent {
    pub count: u64,
    pub from: Timestamp,
    pub to: Timestamp,
}

impl RecurringEvent {
    fn starting(from: Timestamp) -> Self {
        Self {
            count: 0,
            from,
            to: from,
        }
    }

    fn add(&mut self, to: Timestamp) {
        self.count += 1;
        self.to = to;
    }
}

fn misses_a_night(from: Timestamp, to: Timestamp) -> bool {
    to.unix_millis().saturating_sub(from.unix_millis()) > MISSED_NIGHT_MILLIS
}

/// The table of gaps: each downtime, each long silence, and one row for the quiet nights.
#[derive(Debug, Default)]
pub struct GapTable {
    pub exceptions: CappedRows<UptimeGap>,
    pub quiet_nights: Option<RecurringEvent>,
}

impl GapTable {
    pub(super) fn add(&mut self, gap: &UptimeGap) {
        if gap.kind == UptimeGapKind::Quiet && !misses_a_night(gap.from, gap.to) {
            let nights = self
                .quiet_nights
                .get_or_insert(RecurringEvent::starting(gap.from));
            nights.add(gap.to);
            return;
        }

        self.exceptions.push(*gap);
    }
}

/// The table of backups: each time without a backup, and one row for each user who made backups.
#[derive(Debug, Default)]
pub struct BackupTable {
    /// The time of the last backup, or else of the first entry read.
    since: Option<Timestamp>,
    pub pauses: CappedRows<Range<Timestamp>>,
    pub by_user: BTreeMap<String, RecurringEvent>,
    /// How many backups were made by users beyond the table's row limit.
    pub left_out: u64,
}

impl BackupTable {
    /// Notes the time of the first entry read.
    pub(super) fn begin(&mut self, time: Timestamp) {
        self.since = Some(time);
    }

    /// Takes the next backup, even if it is outside the period.
    pub(super) fn add(&mut self, period: ReportPeriod, time: Timestamp, user: String) {
        self.end_pause(period, time);
        if !period.overlaps(time, time) {
            return;
        }

        if self.by_user.len() < MAX_ROWS || self.by_user.contains_key(&user) {
            let backups = self
                .by_user
                .entry(user)
                .or_insert(RecurringEvent::starting(time));
            backups.add(time);
        } else {
            self.left_out += 1;
        }
    }

    /// Ends the time without a backup, at a backup or at the last entry read.
    pub(super) fn end_pause(&mut self, period: ReportPeriod, time: Timestamp) {
        if let Some(since) = self.since.replace(time)
            && misses_a_night(since, time)
            && period.overlaps(since, time)
        {
            self.pauses.push(since..time);
        }
    }
}
