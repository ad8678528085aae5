//! The report's tables of gaps and of backups. What happens every night takes one row, and only the exceptions get rows
//! of their own.

use std::collections::BTreeMap;

use audit::Timestamp;
use base::plural::pluralise;

use super::facts::{CappedRows, MAX_ROWS, ReportPeriod};
use super::html::{format_duration, format_time};
use super::uptime::{UptimeGap, UptimeGapKind};

/// After 36 hours, a nightly job has missed a night, whatever its timer's random delay.
const MISSED_NIGHT_MILLIS: u64 = 36 * 3_600_000;

/// Something that happened once or many times.
#[derive(Clone, Copy, Debug)]
struct RecurringEvent {
    count: u64,
    from: Timestamp,
    to: Timestamp,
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
pub(super) struct GapTable {
    exceptions: CappedRows,
    quiet_nights: Option<RecurringEvent>,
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

        self.exceptions.push(vec![
            format_time(gap.from),
            format_time(gap.to),
            format_duration(gap.from, gap.to),
            gap.kind.description().to_owned(),
        ]);
    }

    /// The columns are: from, to, how long, what.
    pub(super) fn rows(&self) -> CappedRows {
        let mut rows = self.exceptions.clone();
        rows.rows.extend(self.quiet_nights.map(|nights| {
            vec![
                format_time(nights.from),
                format_time(nights.to),
                "24 to 36 h each".to_owned(),
                pluralise(nights.count, "quiet night") + " without an entry",
            ]
        }));
        rows
    }
}

/// The table of backups: each time without a backup, and one row for each user who made backups.
#[derive(Debug, Default)]
pub(super) struct BackupTable {
    /// The time of the last backup, or else of the first entry read.
    since: Option<Timestamp>,
    pauses: CappedRows,
    by_user: BTreeMap<String, RecurringEvent>,
    /// How many backups were made by users beyond the table's row limit.
    left_out: u64,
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
            let what = format!("no backup for {}", format_duration(since, time));
            self.pauses
                .push(vec![format_time(since), format_time(time), what]);
        }
    }

    /// The columns are: from, to, what.
    pub(super) fn rows(&self) -> CappedRows {
        let mut users: Vec<_> = self.by_user.iter().collect();
        // The user of the nightly timer comes last.
        users.sort_by_key(|(_, backups)| backups.count);

        let mut rows = self.pauses.clone();
        rows.more += self.left_out;
        for (user, backups) in users {
            let made = pluralise(backups.count, "backup");
            rows.rows.push(vec![
                format_time(backups.from),
                format_time(backups.to),
                format!("{made} by {user}"),
            ]);
        }
        rows
    }
}
