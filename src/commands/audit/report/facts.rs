//! Gathers the report's facts in one pass over the log. Memory grows with the number of days, customers and manual
//! actions, and up to a limit with the number of enrolled identities.

use std::collections::BTreeMap;

use audit::{Entry, EventName, Timestamp};
use auditor::Impossible;
use serde_json::{Map, Value};

use super::anomalies::{Anomaly, Watch};
use super::daily;
use super::findings::Findings;
use super::html::moment;
use super::place::{Place, details, operator, plain};
use super::routine::{Backups, Gaps};
use super::uptime::Uptime;

const A_DAY: u64 = 86_400_000;
/// Row limit per table. Further rows are only counted.
pub(super) const MAX_ROWS: usize = 1_000;

/// A period of whole days in UTC, both ends included.
#[derive(Clone, Copy, Debug)]
pub(super) struct Period {
    from: u64,
    to: u64,
}

impl Period {
    /// From the start of the first day to the start of the day after the last. A period has 1 to 366 days.
    pub(super) fn new(from: Timestamp, until: Timestamp) -> Option<Self> {
        let from = from.unix_millis() / A_DAY;
        let end = until.unix_millis() / A_DAY;
        let days = end.checked_sub(from)?;
        (1..=366)
            .contains(&days)
            .then_some(Self { from, to: end - 1 })
    }

    /// The period's days, `YYYY-MM-DD`.
    pub(super) fn days(self) -> Vec<String> {
        (self.from..=self.to).map(name_of).collect()
    }

    fn day_of(self, time: Timestamp) -> Option<usize> {
        let day = time.unix_millis() / A_DAY;
        let inside = (self.from..=self.to).contains(&day);
        inside.then(|| usize::try_from(day - self.from).expect("at most 366"))
    }

    /// Whether any of the time between these moments is in the period.
    pub(super) fn overlaps(self, from: Timestamp, to: Timestamp) -> bool {
        !self.is_after(from) && !self.is_before(to)
    }

    fn is_before(self, time: Timestamp) -> bool {
        time.unix_millis() / A_DAY < self.from
    }

    fn is_after(self, time: Timestamp) -> bool {
        time.unix_millis() / A_DAY > self.to
    }
}

fn name_of(day: u64) -> String {
    Timestamp::from_unix_millis(day * A_DAY).to_string()[..10].to_owned()
}

/// What was issued to a customer on a day.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Issued {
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

impl Issued {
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

/// One of the numbers in [`Issued`], with its name on the page.
#[derive(Clone, Copy)]
pub(super) struct Kind {
    pub(super) name: &'static str,
    pub(super) of: fn(&Issued) -> u64,
}

impl Kind {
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

    const fn new(name: &'static str, of: fn(&Issued) -> u64) -> Self {
        Self { name, of }
    }
}

/// The days that had activity, by their index in the period.
pub(super) type Days = BTreeMap<usize, Issued>;

/// Saturates, because a log can contain any number.
pub(super) fn sum(values: impl IntoIterator<Item = u64>) -> u64 {
    values.into_iter().fold(0, u64::saturating_add)
}

fn add(sum: &mut u64, value: u64) {
    *sum = sum.saturating_add(value);
}

/// Counts by name, for as many names as a table shows. All other names share one sum.
#[derive(Debug)]
pub(super) struct Counts<K> {
    pub(super) of: BTreeMap<K, u64>,
    pub(super) others: u64,
}

impl<K> Default for Counts<K> {
    fn default() -> Self {
        Self {
            of: BTreeMap::new(),
            others: 0,
        }
    }
}

impl<K: Ord> Counts<K> {
    fn add(&mut self, name: K, count: u64) {
        match self.of.len() < MAX_ROWS || self.of.contains_key(&name) {
            true => add(self.of.entry(name).or_default(), count),
            false => add(&mut self.others, count),
        }
    }
}

/// The rows of a table, and the number of rows left out.
#[derive(Clone, Debug, Default)]
pub(super) struct Rows {
    pub(super) rows: Vec<Vec<String>>,
    pub(super) more: u64,
}

impl Rows {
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
pub(super) struct Facts {
    period: Period,
    /// The name of the D-TA, if its ceremony is in these shards.
    pub(super) name: Option<String>,
    /// The number of entries in the period, and the first and last of them.
    pub(super) entries: u64,
    pub(super) range: Option<(u64, u64)>,
    /// Daily issuance by customer, for as many customers as a table shows.
    pub(super) customers: BTreeMap<String, Days>,
    /// Daily issuance of all remaining customers together.
    pub(super) other_customers: Days,
    /// Refusals before a valid signature, on each day.
    pub(super) unsigned_refusals: Vec<u64>,
    /// Refused signed requests, by customer and problem.
    pub(super) refusals: Counts<(String, String)>,
    /// Requests refused before a valid signature, by problem.
    pub(super) counted: Counts<String>,
    /// Entries that are listed individually, by their section of the page.
    pub(super) lists: BTreeMap<Place, Rows>,
    pub(super) gaps: Gaps,
    pub(super) backups: Backups,
    pub(super) findings: Findings,
    watch: Watch,
    /// The finding for a change of HSMs that was opened in the period. A commit drops it, even after the period.
    uncommitted: Option<Anomaly>,
    uptime: Uptime,
    /// The index and time of the first entry read, even if it is outside the period.
    begin: Option<(u64, Timestamp)>,
    /// The time of the last entry read.
    end: Option<Timestamp>,
}

impl Facts {
    pub(super) fn of(period: Period) -> Self {
        Self {
            period,
            name: None,
            entries: 0,
            range: None,
            customers: BTreeMap::new(),
            other_customers: Days::new(),
            unsigned_refusals: vec![0; period.days().len()],
            refusals: Counts::default(),
            counted: Counts::default(),
            lists: BTreeMap::new(),
            gaps: Gaps::default(),
            backups: Backups::default(),
            findings: Findings::default(),
            watch: Watch::default(),
            uncommitted: None,
            uptime: Uptime::default(),
            begin: None,
            end: None,
        }
    }

    /// Takes the next entry of the log, even if it is outside the period.
    pub(super) fn take(&mut self, entry: &Entry<'_>) {
        if self.begin.is_none() {
            self.begin = Some((entry.index, entry.time));
            self.backups.begin(entry.time);
        }
        self.end = Some(entry.time);

        let gap = self.uptime.take(entry.event, entry.time);
        if let Some(gap) = &gap
            && self.period.overlaps(gap.from, gap.to)
        {
            self.gaps.take(gap);
        }

        // Entries before the period set the baseline for anomalies in it. Most entries are only counted, and among
        // those the rules need to parse only the shares.
        self.watch.enrolments.take_permits(entry);
        let day = self.period.day_of(entry.wall());
        let place = Place::of(entry.event);
        let is_counted = matches!(place, Place::Activity | Place::Refusals);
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
            self.name = Some(text(&fields, "name"));
        }
        if place == Place::Backups {
            self.backups
                .take(self.period, entry.time, operator(&fields));
        }
        let found = self.watch.look_at(entry, &fields, gap.as_ref());

        // A start does not settle a change of HSMs: after a crash, the authority may still log the commit.
        match entry.event {
            Some(EventName::HsmAdded | EventName::HsmRemoved) => self.uncommitted = None,
            Some(EventName::HsmChangeOpened | EventName::HsmChangeClosed) => {
                self.notice_uncommitted()
            }
            _ => {}
        }

        let Some(day) = day else {
            return;
        };
        if entry.event == Some(EventName::HsmChangeOpened) {
            self.uncommitted = Some(Anomaly::uncommitted(entry, &fields));
        }
        self.notice(found);

        self.entries += 1;
        let first = self.range.map_or(entry.index, |(first, _)| first);
        self.range = Some((first, entry.index));
        self.count(day, entry.event, &fields);
        self.list(entry, &fields);
    }

    /// Records the impossible entries that verification found anywhere in the log. There are `count` in all, starting
    /// with `first`.
    pub(super) fn notice_impossible(&mut self, first: &[Impossible], count: u64) {
        let anomaly = |found: &Impossible| Anomaly {
            rule: "impossible",
            index: Some(found.index),
            time: moment(found.time),
            what: found.what.clone(),
        };
        self.notice(first.iter().map(anomaly).collect());
        self.findings
            .leave_out("impossible", count - first.len() as u64);
    }

    /// Call this after the last entry.
    pub(super) fn finish(&mut self) {
        if let Some(end) = self.end {
            self.backups.end_pause(self.period, end);
        }
        self.notice_uncommitted();
        self.notice(daily::judge(&self.period.days(), &self.customers));
    }

    fn notice_uncommitted(&mut self) {
        if let Some(anomaly) = self.uncommitted.take() {
            self.findings.add(anomaly);
        }
    }

    fn notice(&mut self, found: Vec<Anomaly>) {
        for anomaly in found {
            self.findings.add(anomaly);
        }
    }

    /// Describes the gaps in the period, so that readers do not assume the page is complete.
    pub(super) fn lacks(&self) -> Vec<String> {
        let mut said = Vec::new();
        match self.begin {
            Some((index @ 1.., time)) if !self.period.is_before(time) => said.push(format!(
                "This report omits the entries before {} (0 to {}): their shards were not supplied.",
                moment(time),
                index - 1
            )),
            Some((0, time)) if self.period.is_after(time) => said.push(format!(
                "The log begins at {}, after this period.",
                moment(time)
            )),
            _ => {}
        }

        if !self.other_customers.is_empty() {
            said.push(format!(
                "There are more than {MAX_ROWS} customers. Those after the first {MAX_ROWS} are counted together, \
                 and the rules about a day's numbers do not check them."
            ));
        }

        match self.end {
            None => said.push("There are no entries.".to_owned()),
            Some(time) if !self.period.is_after(time) => said.push(format!(
                "The supplied log ends at {}, so this report covers nothing later.",
                moment(time)
            )),
            Some(_) => {}
        }

        said
    }

    /// Describes the parts of the period before the first entry and after the last, for which uptime is unknown. `None`
    /// if the entries span the period.
    pub(super) fn unknown_time(&self) -> Option<String> {
        let (Some((_, begin)), Some(end)) = (self.begin, self.end) else {
            return Some("Nothing is known about this period: there are no entries.".to_owned());
        };
        if self.period.is_after(begin) || self.period.is_before(end) {
            return Some("Nothing is known about this period: the entries that were read all lie before it or all after it.".to_owned());
        }

        let from = (!self.period.is_before(begin)).then(|| format!("before {}", moment(begin)));
        let to = (!self.period.is_after(end)).then(|| format!("after {}", moment(end)));
        let parts: Vec<_> = from.into_iter().chain(to).collect();
        (!parts.is_empty()).then(|| {
            format!(
                "Nothing is known about the time {}: the entries that were read do not cover it.",
                parts.join(" and ")
            )
        })
    }

    /// What was issued on each day, summed over all customers.
    pub(super) fn by_day(&self) -> Vec<Issued> {
        let mut sums = vec![Issued::default(); self.unsigned_refusals.len()];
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
                self.counted.add(problem.clone(), count);
                add(&mut self.unsigned_refusals[day], count);
            }
            return;
        }

        if !matches!(Place::of(event), Place::Activity | Place::Refusals) {
            return;
        }

        let customer = text(fields, "customer");
        let is_shown = self.customers.len() < MAX_ROWS || self.customers.contains_key(&customer);
        let days = match is_shown {
            true => self.customers.entry(customer.clone()).or_default(),
            false => &mut self.other_customers,
        };
        let issued = days.entry(day).or_default();

        match event {
            Some(EventName::ClientShare) => issued.client_shares += 1,
            Some(EventName::ServerShare) => issued.server_shares += 1,
            Some(EventName::IdentityRevoked) => issued.revocations += 1,
            Some(EventName::RevocationLifted) => issued.lifts += 1,
            Some(EventName::TimePermits) => {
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
            _ => {
                issued.refused += 1;
                let problem = text(fields, "problem");
                self.refusals.add((customer, problem), 1);
            }
        }
    }

    fn list(&mut self, entry: &Entry<'_>, fields: &Map<String, Value>) {
        let row = |details: String| {
            vec![
                entry.index.to_string(),
                moment(entry.wall()),
                entry.event_text().to_owned(),
                auditor::holders(fields).join(", "),
                details,
            ]
        };

        match Place::of(entry.event) {
            Place::Activity | Place::Refusals | Place::Backups => {}
            place => {
                let rows = self.lists.entry(place).or_default();
                rows.push(row(details(fields)));
            }
        }
    }
}

/// A field as people read it, or nothing if the entry lacks it.
pub(super) fn text(fields: &Map<String, Value>, name: &str) -> String {
    fields.get(name).map(plain).unwrap_or_default()
}
