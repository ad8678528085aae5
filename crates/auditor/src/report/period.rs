//! The period of a report, and how a report spells days and times.

use audit::Timestamp;

pub(super) const DAY_MILLIS: u64 = 86_400_000;

/// A period of whole days in UTC, both ends included.
#[derive(Clone, Copy, Debug)]
pub struct ReportPeriod {
    from: u64,
    to: u64,
}

impl ReportPeriod {
    /// From the start of the first day to the start of the day after the last. A period has 1 to 366 days.
    pub fn new(from: Timestamp, until: Timestamp) -> Option<Self> {
        let from = from.unix_millis() / DAY_MILLIS;
        let end = until.unix_millis() / DAY_MILLIS;
        let days = end.checked_sub(from)?;
        (1..=366)
            .contains(&days)
            .then_some(Self { from, to: end - 1 })
    }

    /// Like [`Self::new`]. By default, the period ends today and has 30 days.
    pub fn with_defaults(
        from: Option<Timestamp>,
        until: Option<Timestamp>,
        now: Timestamp,
    ) -> Option<Self> {
        let until = until.unwrap_or(Timestamp::from_unix_millis(now.unix_millis() + DAY_MILLIS));
        let month_before = until.unix_millis().saturating_sub(30 * DAY_MILLIS);
        Self::new(
            from.unwrap_or(Timestamp::from_unix_millis(month_before)),
            until,
        )
    }

    /// The period's days, `YYYY-MM-DD`.
    pub fn days(self) -> Vec<String> {
        (self.from..=self.to).map(format_day).collect()
    }

    /// The index of this moment's day in the period.
    pub(super) fn day_of(self, time: Timestamp) -> Option<usize> {
        let day = time.unix_millis() / DAY_MILLIS;
        let inside = (self.from..=self.to).contains(&day);
        inside.then(|| usize::try_from(day - self.from).expect("at most 366"))
    }

    /// Whether any of the time between these moments is in the period.
    pub(super) fn overlaps(self, from: Timestamp, to: Timestamp) -> bool {
        !self.ends_before(from) && !self.starts_after(to)
    }

    pub fn starts_after(self, time: Timestamp) -> bool {
        time.unix_millis() / DAY_MILLIS < self.from
    }

    pub fn ends_before(self, time: Timestamp) -> bool {
        time.unix_millis() / DAY_MILLIS > self.to
    }
}

fn format_day(day: u64) -> String {
    Timestamp::from_unix_millis(day * DAY_MILLIS).to_string()[..10].to_owned()
}

/// Formats a time for people, in UTC: `2026-11-20 18:48:00`.
pub fn format_time(time: Timestamp) -> String {
    time.to_string()[..19].replace('T', " ")
}
