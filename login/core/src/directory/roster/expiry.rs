//! Whether an account has expired, by the ways in which directories and their tools write a time.

use time::format_description::well_known::Rfc3339;
use time::{Date, OffsetDateTime};

use crate::{DAY, HOUR, MINUTE, Seconds};

/// Active Directory counts tenths of a microsecond from the year 1601.
const TICKS_IN_A_SECOND: i64 = 10_000_000;
const YEAR_1601: Seconds = -11_644_473_600;

/// `None` if the cell has no time, or if the answer depends on which number is the day and which the month.
pub(super) fn has_passed(cell: &str, now: Seconds) -> Option<bool> {
    // The start of Active Directory's calendar stands for never.
    let has_passed = |time: Seconds| (YEAR_1601 + 2 * DAY..=now).contains(&time);
    let mut verdicts = possible_times(cell)?.into_iter().map(has_passed);
    let first = verdicts.next()?;
    verdicts.all(|other| other == first).then_some(first)
}

/// The same for `shadowExpire`, which counts days from 1970 and has -1 for never.
pub(super) fn day_has_passed(cell: &str, now: Seconds) -> Option<bool> {
    Some((0..=now / DAY).contains(&cell.parse::<i64>().ok()?))
}

/// Each time that the cell may mean. A time without a zone counts as UTC.
fn possible_times(cell: &str) -> Option<Vec<Seconds>> {
    let lower = cell.to_ascii_lowercase();
    // The last is Kerberos's.
    if ["0", "never", "<never>", "(never)", "19700101000000z"].contains(&&*lower) {
        return Some(vec![Seconds::MAX]);
    }

    if let Ok(ticks) = cell.parse::<i64>() {
        return (cell.len() >= 18).then(|| vec![YEAR_1601 + ticks / TICKS_IN_A_SECOND]);
    }
    if let Ok(time) = OffsetDateTime::parse(cell, &Rfc3339) {
        return Some(vec![time.unix_timestamp()]);
    }
    // Windows PowerShell's JSON.
    if let Some(rest) = cell.strip_prefix("/Date(") {
        return Some(vec![rest.strip_suffix(")/")?.parse::<i64>().ok()? / 1_000]);
    }

    let mut words = Vec::from_iter(cell.split(|c: char| !c.is_ascii_digit()));
    words.retain(|word| !word.is_empty());
    // LDAP's generalized time (RFC 4517, section 3.3.13).
    if let Some(&all) = words.first().filter(|all| matches!(all.len(), 12 | 14)) {
        words = vec![&all[..4], &all[4..6], &all[6..8], &all[8..10], &all[10..12]];
    }

    let number = |at: usize| words.get(at)?.parse::<u16>().ok();
    let first = number(0)?;
    let second = number(1)?;
    let third = number(2)?;
    let dates = match (words[0].len(), words[2].len()) {
        (4, _) => vec![(first, second, third)],
        (_, 4) if !cell.contains(['/', '-']) => vec![(third, second, first)],
        (_, 4) => vec![(third, second, first), (third, first, second)],
        _ => return None,
    };

    let [hour, minute] = [3, 4].map(|at| Seconds::from(number(at).unwrap_or_default()));
    let hour = match (lower.ends_with("am"), lower.ends_with("pm")) {
        (false, false) => hour,
        (_, is_pm) => hour % 12 + 12 * Seconds::from(is_pm),
    };

    let time_of = |(year, month, day): (u16, u16, u16)| {
        let month = u8::try_from(month).ok()?.try_into().ok()?;
        let date = Date::from_calendar_date(year.into(), month, day.try_into().ok()?).ok()?;
        Some(date.midnight().assume_utc().unix_timestamp() + hour * HOUR + minute * MINUTE)
    };
    Some(dates.into_iter().filter_map(time_of).collect())
}
