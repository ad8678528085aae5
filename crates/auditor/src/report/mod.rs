//! What an auditor's report says about a period: the findings of fixed rules, the counts, and who holds which power.
//!
//! Pass each entry of a log to [`ReportFacts::apply`], and then call [`ReportFacts::finish`].

mod anomalies;
mod customer_rules;
mod daily_rules;
mod facts;
mod findings;
mod gaps_and_backups;
mod period;
mod powers;
mod refetched_shares;
mod rule;
mod sections;
mod tallies;
#[cfg(test)]
mod testing;
mod uptime;

pub use self::anomalies::Anomaly;
pub use self::daily_rules::MIN_BASELINE_DAYS;
pub use self::facts::{ListedEntry, ReportFacts};
pub use self::findings::{FindingRow, ReportFindings};
pub use self::gaps_and_backups::{BackupTable, GapTable, RecurringEvent};
pub use self::period::{ReportPeriod, format_time};
pub use self::powers::{Power, PowerChange, PowerRow, PowerTable, QuorumDifference};
pub use self::rule::AnomalyRule;
pub use self::sections::ReportSection;
pub use self::tallies::{
    ActivityByDay, ActivityMetric, CappedCounts, CappedRows, DailyActivity, MAX_ROWS, sum,
};
pub use self::uptime::{UptimeGap, UptimeGapKind};
#[cfg(test)]
use crate::SignedEntries;
