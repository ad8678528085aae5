//! The report's tables of gaps and of backups. What happens every night takes one row, and only the exceptions get rows
//! of their own.

use std::collections::BTreeMap;

use audit::Timestamp;
use base::words::counted;

use super::facts::{MAX_ROWS, Period, Rows};
use super::html::{duration, moment};
use super::uptime::{Gap, GapKind};

/// After 36 hours, a nightly job has missed a night, whatever its timer's random delay.
const A_MISSED_NIGHT: u64 = 36 * 3_600_000;

/// Something that happened once or many times.
#[derive(Clone, Copy, Debug)]
struct Repeated {
    count: u64,
    from: Timestamp,
    to: Timestamp,
}

impl Repeated {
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
    to.unix_millis().saturating_sub(from.unix_millis()) > A_MISSED_NIGHT
}

/// The table of gaps: each downtime, each long silence, and one row for the quiet nights.
#[derive(Debug, Default)]
pub(super) struct Gaps {
    exceptions: Rows,
    quiet_nights: Option<Repeated>,
}

impl Gaps {
    pub(super) fn take(&mut self, gap: &Gap) {
        if gap.kind == GapKind::Quiet && !misses_a_night(gap.from, gap.to) {
            let nights = self
                .quiet_nights
                .get_or_insert(Repeated::starting(gap.from));
            nights.add(gap.to);
            return;
        }

        self.exceptions.push(vec![
            moment(gap.from),
            moment(gap.to),
            duration(gap.from, gap.to),
            gap.kind.said().to_owned(),
        ]);
    }

    /// The columns are: from, to, how long, what.
    pub(super) fn rows(&self) -> Rows {
        let mut rows = self.exceptions.clone();
        rows.rows.extend(self.quiet_nights.map(|nights| {
            vec![
                moment(nights.from),
                moment(nights.to),
                "24 to 36 h each".to_owned(),
                counted(nights.count, "quiet night") + " without an entry",
            ]
        }));
        rows
    }
}

/// The table of backups: each time without a backup, and one row for each user who made backups.
#[derive(Debug, Default)]
pub(super) struct Backups {
    /// The time of the last backup, or else of the first entry read.
    since: Option<Timestamp>,
    pauses: Rows,
    by_user: BTreeMap<String, Repeated>,
    /// How many backups were made by users beyond the table's row limit.
    left_out: u64,
}

impl Backups {
    /// Notes the time of the first entry read.
    pub(super) fn begin(&mut self, time: Timestamp) {
        self.since = Some(time);
    }

    /// Takes the next backup, even if it is outside the period.
    pub(super) fn take(&mut self, period: Period, time: Timestamp, user: String) {
        self.end_pause(period, time);
        if !period.overlaps(time, time) {
            return;
        }

        if self.by_user.len() < MAX_ROWS || self.by_user.contains_key(&user) {
            let backups = self.by_user.entry(user).or_insert(Repeated::starting(time));
            backups.add(time);
        } else {
            self.left_out += 1;
        }
    }

    /// Ends the time without a backup, at a backup or at the last entry read.
    pub(super) fn end_pause(&mut self, period: Period, time: Timestamp) {
        if let Some(since) = self.since.replace(time)
            && misses_a_night(since, time)
            && period.overlaps(since, time)
        {
            let what = format!("no backup for {}", duration(since, time));
            self.pauses.push(vec![moment(since), moment(time), what]);
        }
    }

    /// The columns are: from, to, what.
    pub(super) fn rows(&self) -> Rows {
        let mut users: Vec<_> = self.by_user.iter().collect();
        // The user of the nightly timer comes last.
        users.sort_by_key(|(_, backups)| backups.count);

        let mut rows = self.pauses.clone();
        rows.more += self.left_out;
        for (user, backups) in users {
            let made = counted(backups.count, "backup");
            rows.rows.push(vec![
                moment(backups.from),
                moment(backups.to),
                format!("{made} by {user}"),
            ]);
        }
        rows
    }
}
