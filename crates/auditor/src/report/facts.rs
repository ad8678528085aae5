//! Gathers the report's facts in one pass over the log. Memory grows with the number of days, customers and manual
//! actions, and up to a limit with the number of enrolled identities.

use std::collections::{BTreeMap, BTreeSet};

use audit::{AuditEvent, EventName, LogEntry, LoggedPermits, LoggedToken, Timestamp};
use serde_json::{Map, Value};

use super::anomalies::{Anomaly, AnomalyDetector};
use super::findings::ReportFindings;
use super::gaps_and_backups::{BackupTable, GapTable};
use super::powers::{PowerHistory, PowerTable};
use super::tallies::{ActivityByDay, CappedCounts, CappedRows, DailyActivity, MAX_ROWS, add};
use super::uptime::{UptimeGap, UptimeTracker};
use super::{AnomalyRule, ReportPeriod, ReportSection, daily_rules, format_time};
use crate::ImpossibleEntry;

/// An entry that gets a row of its own.
#[derive(Debug)]
pub struct ListedEntry {
    pub index: u64,
    pub time: Timestamp,
    pub event: String,
    /// The entry's JSON, for display. It is untyped, because a later version may have written it.
    pub fields: Map<String, Value>,
}

/// The facts that the log records for a period.
#[derive(Debug)]
pub struct ReportFacts {
    pub period: ReportPeriod,
    /// The name of the D-TA, if its ceremony is in these shards.
    pub name: Option<String>,
    /// The number of entries in the period, and the first and last of them.
    pub entries: u64,
    pub range: Option<(u64, u64)>,
    /// Daily issuance by customer, for as many customers as a table shows.
    pub customers: BTreeMap<String, ActivityByDay>,
    /// Daily issuance of all remaining customers together.
    pub other_customers: ActivityByDay,
    /// Refusals before a valid signature, on each day.
    pub unsigned_refusals: Vec<u64>,
    /// Refused signed requests, by customer and problem.
    pub refusals: CappedCounts<(String, String)>,
    /// Requests refused before a valid signature, by problem.
    pub unsigned_by_problem: CappedCounts<String>,
    /// Entries that are listed individually, by their section of the page.
    pub lists: BTreeMap<ReportSection, CappedRows<ListedEntry>>,
    pub gaps: GapTable,
    pub backups: BackupTable,
    pub findings: ReportFindings,
    /// The tokens that the log describes up to the period's end, except those that were removed before the period.
    pub tokens: BTreeSet<LoggedToken>,
    powers: PowerHistory,
    detector: AnomalyDetector,
    /// The finding for a change of HSMs that was opened in the period. A commit drops it, even after the period.
    uncommitted: Option<Anomaly>,
    uptime: UptimeTracker,
    /// The index and time of the first entry read, even if it is outside the period.
    pub begin: Option<(u64, Timestamp)>,
    /// The time of the last entry read.
    pub end: Option<Timestamp>,
}

impl ReportFacts {
    pub fn new(period: ReportPeriod) -> Self {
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
    pub fn apply(&mut self, entry: &LogEntry<'_>) {
        if self.begin.is_none() {
            self.begin = Some((entry.index, entry.time));
            self.backups.begin(entry.time);
        }
        self.end = Some(entry.time);
        self.powers.apply(entry);

        let gap = self.uptime.apply(entry.event, entry.time);
        if let Some(gap) = &gap
            && self.period.overlaps(gap.from, gap.to)
        {
            self.gaps.add(gap);
        }

        let day = self.period.day_of(entry.wall_time());
        if day.is_some() {
            self.list(entry);
        }

        // Permits are most of a log's bytes, and need no full parse.
        if entry.event == Some(EventName::TimePermits)
            && let Some(permits) = entry.permits()
        {
            self.detector.enrolments.apply_permits(entry);
            if let Some(day) = day {
                self.count_permits(day, entry.customer().unwrap_or_default(), permits);
            }
            return;
        }

        // Entries before the period set the baseline for anomalies in it, but no rule remembers these frequent ones.
        let is_only_counted = entry.is_one_of(&[
            EventName::Refused,
            EventName::RefusalCounts,
            EventName::IdentityRevoked,
        ]);
        if entry.event.is_none() || (day.is_none() && is_only_counted) {
            return;
        }

        match entry.event() {
            Ok(event) => self.apply_event(entry, &event, day, gap.as_ref()),
            // Otherwise a dishonest authority could evade a rule by leaving out a field.
            Err(_) if day.is_some() => self.findings.add(Anomaly::malformed(entry)),
            Err(_) => {}
        }
    }

    /// Counts an entry of the period, and gives it a row if its event has a section.
    fn list(&mut self, entry: &LogEntry<'_>) {
        self.entries += 1;
        let first = self.range.map_or(entry.index, |(first, _)| first);
        self.range = Some((first, entry.index));

        if let Some(section) = ReportSection::from_event(entry.event) {
            self.lists.entry(section).or_default().push(ListedEntry {
                index: entry.index,
                time: entry.wall_time(),
                event: entry.event_text().to_owned(),
                fields: entry.fields(),
            });
        }
    }

    /// `day` is the index of the entry's day, or `None` outside the period.
    fn apply_event(
        &mut self,
        entry: &LogEntry<'_>,
        event: &AuditEvent,
        day: Option<usize>,
        gap: Option<&UptimeGap>,
    ) {
        self.track_tokens(entry.wall_time(), event);
        match event {
            AuditEvent::CeremonyInit { name, .. } | AuditEvent::CeremonyRecover { name, .. } => {
                self.name = Some(name.clone());
            }
            AuditEvent::BackupMade { operator, .. } => {
                self.backups
                    .add(self.period, entry.time, operator.to_string());
            }

            // A start does not settle a change of HSMs: after a crash, the authority may still log the commit.
            AuditEvent::HsmAdded(_) | AuditEvent::HsmRemoved(_) => self.uncommitted = None,
            AuditEvent::HsmChangeClosed { .. } => self.findings.extend(self.uncommitted.take()),
            AuditEvent::HsmChangeOpened {
                operator,
                change,
                hsm,
                ..
            } => {
                self.findings.extend(self.uncommitted.take());
                let what = format!(
                    "{operator} opened a change to {change} HSM {hsm}, and the log shows no commit"
                );
                self.uncommitted = day.map(|_| Anomaly::at(entry, AnomalyRule::HsmChange, what));
            }
            _ => {}
        }

        let found = self.detector.apply(entry, event, gap);
        if let Some(day) = day {
            self.findings.extend(found);
            self.count(day, event);
        }
    }

    fn track_tokens(&mut self, time: Timestamp, event: &AuditEvent) {
        if self.period.ends_before(time) {
            return;
        }

        let has_room = self.tokens.len() < MAX_ROWS;
        match event {
            AuditEvent::Unlocked { tokens, .. } if has_room => {
                self.tokens.extend(tokens.iter().cloned());
            }
            AuditEvent::HsmAdded(added) if has_room => {
                self.tokens.extend(added.token.as_deref().cloned());
            }
            AuditEvent::HsmRemoved(removed) if self.period.starts_after(time) => {
                self.tokens.retain(|token| token.hsm != removed.hsm);
            }
            _ => {}
        }
    }

    /// Records the impossible entries that verification found anywhere in the log. There are `count` in all, starting
    /// with `first`.
    pub fn record_impossible(&mut self, first: &[ImpossibleEntry], count: u64) {
        self.findings.extend(first.iter().map(|found| Anomaly {
            rule: AnomalyRule::Impossible,
            index: Some(found.index),
            time: format_time(found.time),
            what: found.what.clone(),
        }));
        self.findings
            .leave_out(AnomalyRule::Impossible, count - first.len() as u64);
    }

    /// Call this after the last entry.
    pub fn finish(&mut self) {
        if let Some(end) = self.end {
            self.backups.end_pause(self.period, end);
        }
        self.findings.extend(self.uncommitted.take());
        self.findings.extend(daily_rules::find_anomalies(
            &self.period.days(),
            &self.customers,
        ));
    }

    /// Who holds which power at the period's end.
    pub fn powers(&self) -> PowerTable {
        self.powers.table(self.period)
    }

    /// What was issued on each day, summed over all customers.
    pub fn by_day(&self) -> Vec<DailyActivity> {
        let mut sums = vec![DailyActivity::default(); self.unsigned_refusals.len()];
        for days in self.customers.values().chain([&self.other_customers]) {
            for (day, issued) in days {
                sums[*day].add(issued);
            }
        }
        sums
    }

    fn count(&mut self, day: usize, event: &AuditEvent) {
        match event {
            AuditEvent::ClientShare { request, .. } => {
                self.activity(&request.customer, day).client_shares += 1;
            }
            AuditEvent::ServerShare { request } => {
                self.activity(&request.customer, day).server_shares += 1;
            }
            AuditEvent::IdentityRevoked { request, .. } => {
                self.activity(&request.customer, day).revocations += 1;
            }
            AuditEvent::RevocationLifted { request, .. } => {
                self.activity(&request.customer, day).lifts += 1;
            }
            AuditEvent::Refused {
                request, problem, ..
            } => self.count_refusals(day, &request.customer, problem, 1),
            AuditEvent::RefusalCounts { counts, .. } => {
                for (problem, count) in counts {
                    self.unsigned_by_problem.add(problem.clone(), *count);
                    add(&mut self.unsigned_refusals[day], *count);
                }
            }
            _ => {}
        }
    }

    fn count_permits(&mut self, day: usize, customer: &str, permits: LoggedPermits<'_>) {
        let issued = u64::from(permits.days) * permits.identities() as u64;
        add(&mut self.activity(customer, day).permits, issued);

        if permits.revoked() > 0 {
            self.count_refusals(day, customer, "revoked", permits.revoked() as u64);
        }
    }

    fn count_refusals(&mut self, day: usize, customer: &str, problem: &str, count: u64) {
        add(&mut self.activity(customer, day).refused, count);
        self.refusals
            .add((customer.to_owned(), problem.to_owned()), count);
    }

    fn activity(&mut self, customer: &str, day: usize) -> &mut DailyActivity {
        let days = if self.customers.len() < MAX_ROWS || self.customers.contains_key(customer) {
            self.customers.entry(customer.to_owned()).or_default()
        } else {
            &mut self.other_customers
        };
        days.entry(day).or_default()
    }
}
