//! Gathers the report's facts in one pass over the log. Memory grows with the number of days, customers and manual
//! actions, and up to a limit with the number of enrolled identities.

use std::collections::{BTreeMap, BTreeSet};

use audit::{AuditEvent, EventName, LogEntry, LoggedToken, Timestamp};
use auditor::ImpossibleEntry;
use serde_json::{Map, Value};

use super::anomalies::{Anomaly, AnomalyDetector};
use super::daily_rules;
use super::findings::ReportFindings;
use super::gaps_and_backups::{BackupTable, GapTable};
use super::html::format_time;
use super::powers::{PowerHistory, PowerTable};
use super::sections::{ActivityCounter, ReportSection, describe_operator, details, plain_text};
use super::uptime::UptimeTracker;

const DAY_MILLIS: u64 = 86_400_000;
/// Row limit per table. Further rows are only counted.
pub(super) const MAX_ROWS: usize = 1_000;

/// A period of whole days in UTC, both ends included.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReportPeriod {
    from: u64,
    to: u64,
}

impl ReportPeriod {
    /// From the start of the first day to the start of the day after the last. A period has 1 to 366 days.
    pub(super) fn new(from: Timestamp, until: Timestamp) -> Option<Self> {
        let from = from.unix_millis() / DAY_MILLIS;
        let end = until.unix_millis() / DAY_MILLIS;
        let days = end.checked_sub(from)?;
        (1..=366)
            .contains(&days)
            .then_some(Self { from, to: end - 1 })
    }

    /// Like [`Self::new`]. By default, the period ends today and has 30 days.
    pub(super) fn with_defaults(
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
    pub(super) fn days(self) -> Vec<String> {
        (self.from..=self.to).map(format_day).collect()
    }

    fn day_of(self, time: Timestamp) -> Option<usize> {
        let day = time.unix_millis() / DAY_MILLIS;
        let inside = (self.from..=self.to).contains(&day);
        inside.then(|| usize::try_from(day - self.from).expect("at most 366"))
    }

    /// Whether any of the time between these moments is in the period.
    pub(super) fn overlaps(self, from: Timestamp, to: Timestamp) -> bool {
        !self.ends_before(from) && !self.starts_after(to)
    }

    pub(super) fn starts_after(self, time: Timestamp) -> bool {
        time.unix_millis() / DAY_MILLIS < self.from
    }

    pub(super) fn ends_before(self, time: Timestamp) -> bool {
        time.unix_millis() / DAY_MILLIS > self.to
    }
}

fn format_day(day: u64) -> String {
    Timestamp::from_unix_millis(day * DAY_MILLIS).to_string()[..10].to_owned()
}

/// What was issued to a customer on a day.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct DailyActivity {
    pub(super) client_shares: u64,
    pub(super) server_shares: u64,
    /// Single permits: identities times days.
    pub(super) permits: u64,
    /// Correctly signed requests that were refused.
    pub(super) refused: u64,
    /// Requests that revoked an identity.
    pub(super) revocations: u64,
    /// Requests that lifted a revocation.
    pub(super) lifts: u64,
}

impl DailyActivity {
    pub(super) fn total(&self) -> u64 {
        sum([self.client_shares, self.server_shares, self.permits])
    }

    fn add(&mut self, other: &Self) {
        add(&mut self.client_shares, other.client_shares);
        add(&mut self.server_shares, other.server_shares);
        add(&mut self.permits, other.permits);
        add(&mut self.refused, other.refused);
        add(&mut self.revocations, other.revocations);
        add(&mut self.lifts, other.lifts);
    }
}

/// One of the numbers in [`DailyActivity`], with its name on the page.
#[derive(Clone, Copy)]
pub(super) struct ActivityMetric {
    pub(super) name: &'static str,
    pub(super) value_of: fn(&DailyActivity) -> u64,
}

impl ActivityMetric {
    pub(super) const CLIENT_SHARES: Self = Self::new("client shares", |day| day.client_shares);
    pub(super) const SERVER_SHARES: Self = Self::new("server shares", |day| day.server_shares);
    pub(super) const PERMITS: Self = Self::new("time permits", |day| day.permits);
    pub(super) const REVOCATIONS: Self = Self::new("revocations", |day| day.revocations);
    pub(super) const LIFTS: Self = Self::new("lifts", |day| day.lifts);
    pub(super) const REFUSED: Self = Self::new("signed requests refused", |day| day.refused);

    /// All kinds but the refusals.
    pub(super) const SERVED: [Self; 5] = [
        Self::CLIENT_SHARES,
        Self::SERVER_SHARES,
        Self::PERMITS,
        Self::REVOCATIONS,
        Self::LIFTS,
    ];

    const fn new(name: &'static str, value_of: fn(&DailyActivity) -> u64) -> Self {
        Self { name, value_of }
    }
}

/// The days that had activity, by their index in the period.
pub(super) type ActivityByDay = BTreeMap<usize, DailyActivity>;

/// Saturates, because a log can contain any number.
pub(super) fn sum(values: impl IntoIterator<Item = u64>) -> u64 {
    values.into_iter().fold(0, u64::saturating_add)
}

fn add(sum: &mut u64, value: u64) {
    *sum = sum.saturating_add(value);
}

/// Counts by name, for as many names as a table shows. All other names share one sum.
#[derive(Debug)]
pub(super) struct CappedCounts<K> {
    pub(super) by_name: BTreeMap<K, u64>,
    pub(super) others: u64,
}

impl<K> Default for CappedCounts<K> {
    fn default() -> Self {
        Self {
            by_name: BTreeMap::new(),
            others: 0,
        }
    }
}

impl<K: Ord> CappedCounts<K> {
    fn add(&mut self, name: K, count: u64) {
        match self.by_name.len() < MAX_ROWS || self.by_name.contains_key(&name) {
            true => add(self.by_name.entry(name).or_default(), count),
            false => add(&mut self.others, count),
        }
    }
}

/// The rows of a table, and the number of rows left out.
#[derive(Clone, Debug, Default)]
pub(super) struct CappedRows {
    pub(super) rows: Vec<Vec<String>>,
    pub(super) more: u64,
}

impl CappedRows {
    /// The number of rows, shown or not.
    pub(super) fn count(&self) -> u64 {
        self.rows.len() as u64 + self.more
    }

    pub(super) fn push(&mut self, row: Vec<String>) {
        match self.rows.len() < MAX_ROWS {
            true => self.rows.push(row),
            false => self.more += 1,
        }
    }
}

/// The facts that the log records for a period.
#[derive(Debug)]
pub(super) struct ReportFacts {
    period: ReportPeriod,
    /// The name of the D-TA, if its ceremony is in these shards.
    pub(super) name: Option<String>,
    /// The number of entries in the period, and the first and last of them.
    pub(super) entries: u64,
    pub(super) range: Option<(u64, u64)>,
    /// Daily issuance by customer, for as many customers as a table shows.
    pub(super) customers: BTreeMap<String, ActivityByDay>,
    /// Daily issuance of all remaining customers together.
    pub(super) other_customers: ActivityByDay,
    /// Refusals before a valid signature, on each day.
    pub(super) unsigned_refusals: Vec<u64>,
    /// Refused signed requests, by customer and problem.
    pub(super) refusals: CappedCounts<(String, String)>,
    /// Requests refused before a valid signature, by problem.
    pub(super) unsigned_by_problem: CappedCounts<String>,
    /// Entries that are listed individually, by their section of the page.
    pub(super) lists: BTreeMap<ReportSection, CappedRows>,
    pub(super) gaps: GapTable,
    pub(super) backups: BackupTable,
    pub(super) findings: ReportFindings,
    /// The tokens that the log describes up to the period's end, except those that were removed before the period.
    pub(super) tokens: BTreeSet<LoggedToken>,
    powers: PowerHistory,
    detector: AnomalyDetector,
    /// The finding for a change of HSMs that was opened in the period. A commit drops it, even after the period.
    uncommitted: Option<Anomaly>,
    uptime: UptimeTracker,
    /// The index and time of the first entry read, even if it is outside the period.
    begin: Option<(u64, Timestamp)>,
    /// The time of the last entry read.
    end: Option<Timestamp>,
}

impl ReportFacts {
    pub(super) fn new(period: ReportPeriod) -> Self {
        Self {
            period,
            name: None,
            entries: 0,
            range: None,
            customers: BTreeMap::new(),
            other_customers: ActivityByDay::new(),
            unsigned_refusals: vec![0; period.days().len()],
            refusals: CappedCounts::default(),
            unsigned_by_problem: CappedCounts::default(),
            lists: BTreeMap::new(),
            gaps: GapTable::default(),
            backups: BackupTable::default(),
            findings: ReportFindings::default(),
            tokens: BTreeSet::new(),
            powers: PowerHistory::default(),
            detector: AnomalyDetector::default(),
            uncommitted: None,
            uptime: UptimeTracker::default(),
            begin: None,
            end: None,
        }
    }

    /// Takes the next entry of the log, even if it is outside the period.
    pub(super) fn apply(&mut self, entry: &LogEntry<'_>) {
        if self.begin.is_none() {
            self.begin = Some((entry.index, entry.time));
            self.backups.begin(entry.time);
        }
        self.end = Some(entry.time);
        self.powers.apply(entry);
        self.track_tokens(entry);

        let gap = self.uptime.apply(entry.event, entry.time);
        if let Some(gap) = &gap
            && self.period.overlaps(gap.from, gap.to)
        {
            self.gaps.add(gap);
        }

        // Entries before the period set the baseline for anomalies in it. Most entries are only counted, and among
        // those the rules need to parse only the shares.
        self.detector.enrolments.apply_permits(entry);
        let day = self.period.day_of(entry.wall_time());
        let section = ReportSection::from_event(entry.event);
        let is_counted = matches!(
            section,
            ReportSection::Activity(_) | ReportSection::Refusals
        );
        if day.is_none()
            && is_counted
            && !matches!(
                entry.event,
                Some(EventName::ServerShare | EventName::ClientShare)
            )
        {
            return;
        }

        let fields = entry.fields();
        if let Some(EventName::CeremonyInit | EventName::CeremonyRecover) = entry.event {
            self.name = Some(field_text(&fields, "name"));
        }
        if section == ReportSection::Backups {
            self.backups
                .add(self.period, entry.time, describe_operator(&fields));
        }
        let found = self.detector.apply(entry, &fields, gap.as_ref());

        // A start does not settle a change of HSMs: after a crash, the authority may still log the commit.
        match entry.event {
            Some(EventName::HsmAdded | EventName::HsmRemoved) => self.uncommitted = None,
            Some(EventName::HsmChangeOpened | EventName::HsmChangeClosed) => {
                self.record_uncommitted()
            }
            _ => {}
        }

        let Some(day) = day else {
            return;
        };
        if entry.event == Some(EventName::HsmChangeOpened) {
            self.uncommitted = Some(Anomaly::uncommitted(entry, &fields));
        }
        self.record_anomalies(found);

        self.entries += 1;
        let first = self.range.map_or(entry.index, |(first, _)| first);
        self.range = Some((first, entry.index));
        self.count(day, entry.event, &fields);
        self.list(entry, &fields);
    }

    fn track_tokens(&mut self, entry: &LogEntry<'_>) {
        use EventName::{HsmAdded, HsmRemoved, Unlocked};

        if !entry.is_one_of(&[Unlocked, HsmAdded, HsmRemoved])
            || self.period.ends_before(entry.wall_time())
        {
            return;
        }

        let has_room = self.tokens.len() < MAX_ROWS;
        match entry.event() {
            Ok(AuditEvent::Unlocked { tokens, .. }) if has_room => self.tokens.extend(tokens),
            Ok(AuditEvent::HsmAdded(added)) if has_room => {
                self.tokens.extend(added.token.map(|token| *token));
            }
            Ok(AuditEvent::HsmRemoved(removed)) if self.period.starts_after(entry.wall_time()) => {
                self.tokens.retain(|token| token.hsm != removed.hsm);
            }
            _ => {}
        }
    }

    /// Records the impossible entries that verification found anywhere in the log. There are `count` in all, starting
    /// with `first`.
    pub(super) fn record_impossible(&mut self, first: &[ImpossibleEntry], count: u64) {
        let anomaly = |found: &ImpossibleEntry| Anomaly {
            rule: "impossible",
            index: Some(found.index),
            time: format_time(found.time),
            what: found.what.clone(),
        };
        self.record_anomalies(first.iter().map(anomaly).collect());
        self.findings
            .leave_out("impossible", count - first.len() as u64);
    }

    /// Call this after the last entry.
    pub(super) fn finish(&mut self) {
        if let Some(end) = self.end {
            self.backups.end_pause(self.period, end);
        }
        self.record_uncommitted();
        self.record_anomalies(daily_rules::find_anomalies(
            &self.period.days(),
            &self.customers,
        ));
    }

    /// Who holds which power at the period's end.
    pub(super) fn powers(&self) -> PowerTable {
        self.powers.table(self.period)
    }

    fn record_uncommitted(&mut self) {
        if let Some(anomaly) = self.uncommitted.take() {
            self.findings.add(anomaly);
        }
    }

    fn record_anomalies(&mut self, found: Vec<Anomaly>) {
        for anomaly in found {
            self.findings.add(anomaly);
        }
    }

    /// Describes the gaps in the period, so that readers do not assume the page is complete.
    pub(super) fn omissions(&self) -> Vec<String> {
        let mut sentences = Vec::new();
        match self.begin {
            Some((index @ 1.., time)) if !self.period.starts_after(time) => sentences.push(format!(
                "This report omits the entries before {} (0 to {}): their shards were not supplied.",
                format_time(time),
                index - 1
            )),
            Some((0, time)) if self.period.ends_before(time) => sentences.push(format!(
                "The log begins at {}, after this period.",
                format_time(time)
            )),
            _ => {}
        }

        if !self.other_customers.is_empty() {
            sentences.push(format!(
                "There are more than {MAX_ROWS} customers. Customers after the first {MAX_ROWS} are counted \
                 together, and the rules on daily volumes do not check them."
            ));
        }

        match self.end {
            None => sentences.push("There are no entries.".to_owned()),
            Some(time) if !self.period.ends_before(time) => sentences.push(format!(
                "The supplied log ends at {}, so this report covers nothing later.",
                format_time(time)
            )),
            Some(_) => {}
        }

        sentences
    }

    /// Describes the parts of the period before the first entry and after the last, for which uptime is unknown. `None`
    /// if the entries span the period.
    pub(super) fn unknown_time(&self) -> Option<String> {
        let (Some((_, begin)), Some(end)) = (self.begin, self.end) else {
            return Some("Nothing is known about this period: there are no entries.".to_owned());
        };
        if self.period.ends_before(begin) || self.period.starts_after(end) {
            return Some("Nothing is known about this period: the entries that were read are all before it or all after it.".to_owned());
        }

        let from =
            (!self.period.starts_after(begin)).then(|| format!("before {}", format_time(begin)));
        let to = (!self.period.ends_before(end)).then(|| format!("after {}", format_time(end)));
        let parts: Vec<_> = from.into_iter().chain(to).collect();
        (!parts.is_empty()).then(|| {
            format!(
                "Nothing is known about the time {}: the entries that were read do not cover it.",
                parts.join(" and ")
            )
        })
    }

    /// What was issued on each day, summed over all customers.
    pub(super) fn by_day(&self) -> Vec<DailyActivity> {
        let mut sums = vec![DailyActivity::default(); self.unsigned_refusals.len()];
        for days in self.customers.values().chain([&self.other_customers]) {
            for (day, issued) in days {
                sums[*day].add(issued);
            }
        }
        sums
    }

    fn count(&mut self, day: usize, event: Option<EventName>, fields: &Map<String, Value>) {
        if event == Some(EventName::RefusalCounts) {
            let counts = fields.get("counts").and_then(Value::as_object);
            for (problem, count) in counts.into_iter().flatten() {
                let count = count.as_u64().unwrap_or_default();
                self.unsigned_by_problem.add(problem.clone(), count);
                add(&mut self.unsigned_refusals[day], count);
            }
            return;
        }

        let counter = match ReportSection::from_event(event) {
            ReportSection::Activity(counter) => Some(counter),
            ReportSection::Refusals => None,
            _ => return,
        };

        let customer = field_text(fields, "customer");
        let is_shown = self.customers.len() < MAX_ROWS || self.customers.contains_key(&customer);
        let days = match is_shown {
            true => self.customers.entry(customer.clone()).or_default(),
            false => &mut self.other_customers,
        };
        let issued = days.entry(day).or_default();

        match counter {
            Some(ActivityCounter::ClientShares) => issued.client_shares += 1,
            Some(ActivityCounter::ServerShares) => issued.server_shares += 1,
            Some(ActivityCounter::Revocations) => issued.revocations += 1,
            Some(ActivityCounter::Lifts) => issued.lifts += 1,
            Some(ActivityCounter::Permits) => {
                let count = |name: &str| {
                    let identities = fields.get(name).and_then(Value::as_array);
                    identities.map_or(0, Vec::len) as u64
                };
                let days = fields
                    .get("days")
                    .and_then(Value::as_u64)
                    .unwrap_or_default();
                add(
                    &mut issued.permits,
                    days.saturating_mul(count("identities")),
                );

                let left_out = count("revoked");
                if left_out > 0 {
                    add(&mut issued.refused, left_out);
                    let problem = "revoked".to_owned();
                    self.refusals.add((customer, problem), left_out);
                }
            }
            None => {
                issued.refused += 1;
                let problem = field_text(fields, "problem");
                self.refusals.add((customer, problem), 1);
            }
        }
    }

    fn list(&mut self, entry: &LogEntry<'_>, fields: &Map<String, Value>) {
        let row = |details: String| {
            vec![
                entry.index.to_string(),
                format_time(entry.wall_time()),
                entry.event_text().to_owned(),
                auditor::named_holders(fields).join(", "),
                details,
            ]
        };

        match ReportSection::from_event(entry.event) {
            ReportSection::Activity(_) | ReportSection::Refusals | ReportSection::Backups => {}
            section => {
                let rows = self.lists.entry(section).or_default();
                rows.push(row(details(fields)));
            }
        }
    }
}

/// A field as people read it, or nothing if the entry lacks it.
pub(super) fn field_text(fields: &Map<String, Value>, name: &str) -> String {
    fields.get(name).map(plain_text).unwrap_or_default()
}
