//! The flags that select entries, shared by `show` and `export`.

use std::path::PathBuf;

use audit::{AuditEvent, EventName, Timestamp};
use auditor::{EntryFilter, EntryOutcome};
use base::Result;
use base::time::{check_period, parse_since, parse_until};
use clap::builder::{PossibleValuesParser, TypedValueParser};

/// The log's location and the entry filters.
#[derive(Debug, clap::Args)]
pub(super) struct FilterArgs {
    /// The directory of an archived shard, or a whole archive (repeatable).
    #[arg(long, value_name = "DIR")]
    pub(super) shard: Vec<PathBuf>,
    /// Only this event, such as client-share (repeatable).
    #[arg(long, value_name = "NAME", value_parser = event_name_parser(), hide_possible_values = true)]
    event: Vec<EventName>,
    /// Only entries for this customer.
    #[arg(long, value_name = "NAME")]
    customer: Option<String>,
    /// Only entries that name this holder or approver.
    #[arg(long, value_name = "NAME")]
    holder: Option<String>,
    /// Only entries with this outcome: good, refused or failed.
    #[arg(long, value_name = "OUTCOME")]
    outcome: Option<EntryOutcome>,
    /// Only entries from this day or time on: 2026-11-20, or 2026-11-20T18:48:00Z (UTC).
    #[arg(long, value_name = "TIME", value_parser = parse_since)]
    since: Option<Timestamp>,
    /// Only entries up to the end of this day, or before this time (UTC).
    #[arg(long, value_name = "TIME", value_parser = parse_until)]
    until: Option<Timestamp>,
}

impl FilterArgs {
    /// Converts the flags to the library's filter.
    pub(super) fn filter(&self) -> Result<EntryFilter> {
        check_period(self.since, self.until)?;
        Ok(EntryFilter {
            events: self.event.clone(),
            customer: self.customer.clone(),
            holder: self.holder.clone(),
            outcome: self.outcome,
            since: self.since,
            until: self.until,
        })
    }
}

/// Parses the value of `--event`. Its error lists all names.
fn event_name_parser() -> impl TypedValueParser<Value = EventName> {
    PossibleValuesParser::new(AuditEvent::NAMES)
        .map(|name| EventName::parse(&name).expect("every listed name is an event's"))
}

const DAY_MILLIS: u64 = 86_400_000;

/// The start of a report's first day.
pub(super) fn parse_first_day(text: &str) -> Result<Timestamp, String> {
    ensure_midnight(parse_since(text)?)
}

/// The start of the day after a report's last day.
pub(super) fn parse_last_day(text: &str) -> Result<Timestamp, String> {
    ensure_midnight(parse_until(text)?)
}

/// Accepts only midnight. Otherwise the report would omit part of a day, or include more than was requested.
fn ensure_midnight(moment: Timestamp) -> Result<Timestamp, String> {
    match moment.unix_millis().is_multiple_of(DAY_MILLIS) {
        true => Ok(moment),
        false => {
            Err("a report covers whole days: expected a date such as 2026-11-20 (UTC)".to_owned())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_takes_no_part_of_a_day() {
        assert_eq!(
            parse_first_day("2026-11-20").ok(),
            parse_since("2026-11-20").ok()
        );
        assert_eq!(
            parse_last_day("2026-11-20").ok(),
            parse_until("2026-11-20").ok()
        );
        for parse in [parse_first_day, parse_last_day] {
            let said = parse("2026-11-03T05:00:00Z").unwrap_err();
            assert!(said.starts_with("a report covers whole days"), "{said}");
        }
    }
}
