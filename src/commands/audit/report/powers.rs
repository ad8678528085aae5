//! The report's table of who holds which power at the period's end, and of what changed in the period.

use audit::entry_trust::JournalPrescan;
use audit::{
    AuditEvent, EventName, LogEntry, LoggedPerson, LoggedPowers, LoggedQuorum, PowerTracker,
    Timestamp,
};
use maud::{Markup, html};
use serde_json::{Value, json};

use super::facts::{MAX_ROWS, ReportPeriod};
use super::html::{UntrustedText, format_time};

/// One of the four powers over a D-TA.
#[derive(Debug)]
struct Power {
    /// Its member of `powers`, in an entry and in `--json`.
    id: &'static str,
    title: &'static str,
    allows: &'static str,
    /// Where an auditor finds the people if the log does not record them.
    elsewhere: &'static str,
    quorum_in: fn(&LoggedPowers) -> Option<&LoggedQuorum>,
}

static POWERS: [Power; 4] = [
    Power {
        id: "holders",
        title: "Holders",
        allows: "unlock the D-TA with its HSM, and consent to new holders and HSMs",
        elsewhere: "The manifest names them.",
        quorum_in: |powers| powers.holders.as_ref(),
    },
    Power {
        id: "recovery",
        title: "Recovery quorum",
        allows: "decrypt every secret in a backup, without the HSM",
        elsewhere: "The manifest names them.",
        quorum_in: |powers| powers.recovery.as_ref(),
    },
    Power {
        id: "admin",
        title: "Admin set",
        allows: "reconstruct the PIN of the HSM's security officer",
        elsewhere: "The operator can list them with dta ceremony admin status.",
        quorum_in: |powers| powers.admin.as_ref(),
    },
    Power {
        id: "approvers",
        title: "Approvers",
        allows: "approve plans, and new signing keys for customers",
        elsewhere: "The plan of the latest initial ceremony, reshare or recovery names them.",
        quorum_in: |powers| powers.approvers.as_ref(),
    },
];

/// Collects the entries about powers. They can be judged only at the end, because a later start may report that no
/// checkpoint covered them.
#[derive(Debug, Default)]
pub(super) struct PowerHistory {
    entries: Vec<(u64, Timestamp, AuditEvent)>,
    starts: JournalPrescan,
    /// The times of the first and the last entry of any kind.
    span: Option<(Timestamp, Timestamp)>,
}

impl PowerHistory {
    /// Takes the next entry of the log.
    pub(super) fn apply(&mut self, entry: &LogEntry<'_>) {
        self.starts.apply(entry.index, entry.bytes);
        let time = entry.wall_time();
        self.span = Some((self.span.map_or(time, |(first, _)| first), time));

        let changes_hsms = entry.is_one_of(&[EventName::HsmAdded, EventName::HsmRemoved]);
        if (changes_hsms || entry.is_one_of(&PowerTracker::EVENTS))
            && let Ok(event) = entry.event()
        {
            self.entries.push((entry.index, time, event));
        }
    }

    /// The table for a period.
    pub(super) fn table(&self, period: ReportPeriod) -> PowerTable {
        let trust = self.starts.trust_map(u64::MAX);
        let mut tracker = PowerTracker::default();
        let mut rows = POWERS.each_ref().map(PowerRow::new);
        let mut own_pins = HsmsWithOwnPin::default();

        for (index, time, event) in &self.entries {
            // Anybody who can write to the disk can forge an unsigned entry.
            if period.ends_before(*time) || !trust.get(*index).is_signed() {
                continue;
            }

            tracker.record_event(event);
            own_pins.record_event(event);
            for row in &mut rows {
                let change = row.update(tracker.current(), event);
                if let Some(change) = change
                    && !period.starts_after(*time)
                {
                    row.changes.push((*index, *time, change));
                }
            }
        }

        let [_, recovery, admin, _] = &mut rows;
        recovery.caveat = recovery.has_former_shares.then(|| {
            "An earlier recovery quorum can still decrypt the backups that were made in its time.".to_owned()
        });
        if admin.current().is_some_and(|set| !set.people.is_empty()) {
            admin.caveat = own_pins.describe();
        }

        let span = self.span.filter(|(first, _)| !period.ends_before(*first));
        PowerTable {
            rows,
            has_entries: span.is_some(),
            log_end: span
                .map(|(_, last)| last)
                .filter(|last| !period.ends_before(*last)),
        }
    }
}

/// A new HSM keeps the SO PIN that somebody gave it, until the admin set takes that PIN over.
#[derive(Debug, Default)]
struct HsmsWithOwnPin {
    /// The HSM of the recovery that began this log. The entry does not have its serial number.
    recovered: bool,
    /// The serial numbers of the HSMs that were added.
    added: Vec<String>,
    /// Every HSM that was added, even if it is no longer in `added`.
    ever_added: Vec<String>,
}

impl HsmsWithOwnPin {
    fn record_event(&mut self, event: &AuditEvent) {
        match event {
            AuditEvent::CeremonyRecover { .. } => self.recovered = true,
            AuditEvent::HsmAdded(change) => {
                self.added.push(change.hsm.clone());
                self.ever_added.push(change.hsm.clone());
            }
            AuditEvent::HsmRemoved(change) => self.forget(&change.hsm),
            AuditEvent::AdminRenewed { hsms, .. } => {
                for serial in hsms {
                    self.forget(serial);
                }
            }
            _ => {}
        }
    }

    fn forget(&mut self, serial: &str) {
        self.added.retain(|other| other != serial);
        // The only HSM that was not added is the one with which the log began.
        if !self.ever_added.iter().any(|other| other == serial) {
            self.recovered = false;
        }
    }

    fn describe(&self) -> Option<String> {
        let mut hsms = Vec::from_iter(self.added.iter().map(|serial| format!("HSM {serial}")));
        if self.recovered {
            hsms.insert(0, "the HSM of the recovery".to_owned());
        }
        (!hsms.is_empty()).then(|| {
            format!(
                "They have not taken over the PIN of {}. Whoever set that PIN still has this power.",
                hsms.join(" or ")
            )
        })
    }
}

/// A row for each power.
#[derive(Debug)]
pub(super) struct PowerTable {
    rows: [PowerRow; 4],
    /// Whether the supplied log begins before the period's end.
    has_entries: bool,
    /// The time of the last entry, if the period ends later. The people may have changed since.
    log_end: Option<Timestamp>,
}

#[derive(Debug)]
struct PowerRow {
    power: &'static Power,
    /// The last quorum that the log records.
    last: Option<LoggedQuorum>,
    /// Whether `last` is known to be still in force.
    is_current: bool,
    /// The changes in the period, each with the index and time of its entry.
    changes: Vec<(u64, Timestamp, PowerChange)>,
    /// Whether the supplied entries show that other shares were in force earlier.
    has_former_shares: bool,
    /// Who else has this power.
    caveat: Option<String>,
}

#[derive(Debug)]
enum PowerChange {
    /// The initial ceremony named the first people.
    Appointed,
    /// A recovery started this log. The people before it are in the lost log.
    Recovered,
    /// The first record in the supplied entries, of people who held the power before.
    FirstRecorded,
    /// The entry may have changed the people, and does not name them.
    Unrecorded,
    Changed(QuorumDifference),
}

/// How a quorum differs from the one before it.
#[derive(Debug, Default, PartialEq)]
struct QuorumDifference {
    joined: Vec<String>,
    left: Vec<String>,
    new_key: Vec<String>,
    /// M and N, before and after.
    threshold: Option<[(u8, usize); 2]>,
    new_shares: bool,
}

impl PowerRow {
    fn new(power: &'static Power) -> Self {
        Self {
            power,
            last: None,
            is_current: false,
            changes: Vec::new(),
            has_former_shares: false,
            caveat: None,
        }
    }

    fn current(&self) -> Option<&LoggedQuorum> {
        self.last.as_ref().filter(|_| self.is_current)
    }

    /// Takes the powers as they are after `event`, and returns how this one has changed.
    fn update(&mut self, powers: &LoggedPowers, event: &AuditEvent) -> Option<PowerChange> {
        let now = (self.power.quorum_in)(powers);
        let was_current = std::mem::replace(&mut self.is_current, now.is_some());
        let Some(now) = now else {
            return was_current.then_some(PowerChange::Unrecorded);
        };

        let Some(before) = self.last.replace(now.clone()) else {
            return match event {
                AuditEvent::CeremonyInit { .. } if now.people.is_empty() => None,
                AuditEvent::CeremonyInit { .. } => Some(PowerChange::Appointed),
                AuditEvent::CeremonyRecover { .. } => Some(PowerChange::Recovered),
                _ => Some(PowerChange::FirstRecorded),
            };
        };

        self.has_former_shares |= before.set.is_some() && before.set != now.set;
        let difference = QuorumDifference::between(&before, now);
        let is_news = !was_current || difference != QuorumDifference::default();
        is_news.then_some(PowerChange::Changed(difference))
    }
}

impl QuorumDifference {
    fn between(before: &LoggedQuorum, after: &LoggedQuorum) -> Self {
        let mut difference = Self::default();
        for person in &after.people {
            let name = person.name.clone();
            match (find(before, person).map(|old| old.keys), person.keys) {
                (None, _) => difference.joined.push(name),
                (Some(Some(old)), Some(new)) if old != new => difference.new_key.push(name),
                _ => {}
            }
        }
        for person in &before.people {
            if find(after, person).is_none() {
                difference.left.push(person.name.clone());
            }
        }

        let [old, new] = [before, after].map(|quorum| (quorum.m, quorum.people.len()));
        difference.threshold = (old != new).then_some([old, new]);
        difference.new_shares = after.set.is_some() && before.set != after.set;
        difference
    }

    fn describe(&self) -> String {
        let mut parts = Vec::new();
        for (label, names) in [
            ("left", &self.left),
            ("joined", &self.joined),
            ("new key", &self.new_key),
        ] {
            if !names.is_empty() {
                parts.push(format!("{label}: {}", names.join(", ")));
            }
        }
        if let Some(thresholds) = self.threshold {
            let [old, new] = thresholds.map(|(m, n)| match n {
                0 => "none".to_owned(),
                _ => format!("{m} of {n}"),
            });
            parts.push(format!("threshold: {old} before, {new} now"));
        }

        match (parts.is_empty(), self.new_shares) {
            (true, true) => "new shares for the same names".to_owned(),
            (true, false) => "recorded again, with the same names".to_owned(),
            (false, _) => parts.join("; "),
        }
    }
}

fn find<'a>(quorum: &'a LoggedQuorum, person: &LoggedPerson) -> Option<&'a LoggedPerson> {
    quorum.people.iter().find(|other| other.name == person.name)
}

fn names(quorum: &LoggedQuorum) -> Vec<&str> {
    let people = quorum.people.iter();
    people.map(|person| person.name.as_str()).collect()
}

impl PowerChange {
    fn describe(&self) -> String {
        match self {
            Self::Appointed => "named in the initial ceremony",
            Self::Recovered => "recorded in a recovery; the previous log has the people before it",
            Self::FirstRecorded => "first recorded; these entries do not show earlier changes",
            Self::Unrecorded => "may have changed; the entry does not record how",
            Self::Changed(difference) => return difference.describe(),
        }
        .to_owned()
    }

    fn to_json(&self, index: u64, time: Timestamp) -> Value {
        let kind = match self {
            Self::Appointed => "appointed",
            Self::Recovered => "recovered",
            Self::FirstRecorded => "first-recorded",
            Self::Unrecorded => "unrecorded",
            Self::Changed(_) => "changed",
        };
        let mut fields = json!({ "index": index, "time": time, "kind": kind });

        if let Self::Changed(difference) = self {
            fields["joined"] = json!(difference.joined);
            fields["left"] = json!(difference.left);
            fields["new_key"] = json!(difference.new_key);
            fields["new_shares"] = json!(difference.new_shares);
            if let Some([old, new]) = difference.threshold {
                fields["threshold"] = json!({
                    "before": { "m": old.0, "n": old.1 },
                    "after": { "m": new.0, "n": new.1 },
                });
            }
        }
        fields
    }
}

impl PowerTable {
    /// The `powers` member of `--json`.
    pub(super) fn to_json(&self) -> Value {
        let mut table = json!({});
        for row in &self.rows {
            let changes = row.changes.iter();
            let changes = changes.map(|(index, time, change)| change.to_json(*index, *time));
            let mut fields = json!({
                "recorded": row.is_current,
                "changes": Vec::from_iter(changes),
            });
            if let Some(quorum) = row.current() {
                fields["m"] = json!(quorum.m);
                fields["n"] = json!(quorum.people.len());
                fields["people"] = json!(names(quorum));
                if let Some(end) = self.log_end {
                    fields["as_of"] = json!(end);
                }
                if let Some(caveat) = &row.caveat {
                    fields["caveat"] = json!(caveat);
                }
            }
            table[row.power.id] = fields;
        }
        table
    }

    /// The table as the page shows it.
    pub(super) fn to_html(&self) -> Markup {
        if !self.has_entries {
            return html! { p.lack { "Unknown: the supplied log has no entry from this period or before it." } };
        }

        let who = match self.log_end {
            Some(end) => format!("who, at the log's end ({})", format_time(end)),
            None => "who, at the end of the period".to_owned(),
        };
        html! {
            table {
                thead {
                    tr {
                        @for name in ["power", "needed", who.as_str(), "changes in the period"] {
                            th scope="col" { (name) }
                        }
                    }
                }
                tbody { @for row in &self.rows { (row.to_html()) } }
            }
            @if self.rows.iter().any(|row| !row.is_current) {
                p.lack {
                    "Releases before 0.9.0 logged only the holders' names. An upgraded D-TA records its holders, "
                    "recovery quorum and admin set at its next unlock, and its approvers at its next reshare. "
                    "A log that a restore has started also lacks the approvers until the next reshare."
                }
            }
        }
    }
}

impl PowerRow {
    fn to_html(&self) -> Markup {
        let lacks_keys = self
            .current()
            .is_some_and(|quorum| quorum.people.iter().any(|person| person.keys.is_none()));

        html! {
            tr {
                th scope="row" { (self.power.title) small { "can " (self.power.allows) } }
                @match self.current() {
                    None => {
                        td { "unknown" }
                        td { strong { "The log does not record them." } " " (self.power.elsewhere) }
                    }
                    Some(quorum) => {
                        @if quorum.people.is_empty() {
                            td {}
                            td { "Nobody: this D-TA has none." }
                        } @else {
                            td.word { (quorum.m) " of " (quorum.people.len()) }
                            td {
                                (UntrustedText(&names(quorum).join(", ")))
                                @if lacks_keys { small { "The log does not record their keys." } }
                                @if let Some(caveat) = &self.caveat { p.lack { (UntrustedText(caveat)) } }
                            }
                        }
                    }
                }
                td {
                    @for (index, time, change) in self.changes.iter().take(MAX_ROWS) {
                        p { (UntrustedText(&change.describe())) small { (format_time(*time)) ", entry " (index) } }
                    }
                    @if self.changes.len() > MAX_ROWS {
                        p { "And " (self.changes.len() - MAX_ROWS) " more: " code { "--json" } " lists them all." }
                    }
                    @if self.changes.is_empty() { span.none { "none recorded" } }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests;
