//! Who holds which power at the period's end, and what changed in the period.

use audit::entry_trust::JournalPrescan;
use audit::{
    AuditEvent, EventName, LogEntry, LoggedPerson, LoggedPowers, LoggedQuorum, PowerTracker,
    Timestamp,
};

use super::ReportPeriod;

/// The holder with whom `dta init --remote-holders` begins, as the specification of the manifest names it.
const TEMPORARY_HOLDER: &str = "temporary-init-holder";

/// One of the four powers over a D-TA.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Power {
    Holders,
    Recovery,
    Admin,
    Approvers,
}

impl Power {
    const ALL: [Self; 4] = [Self::Holders, Self::Recovery, Self::Admin, Self::Approvers];

    fn quorum_in(self, powers: &LoggedPowers) -> Option<&LoggedQuorum> {
        match self {
            Self::Holders => powers.holders.as_ref(),
            Self::Recovery => powers.recovery.as_ref(),
            Self::Admin => powers.admin.as_ref(),
            Self::Approvers => powers.approvers.as_ref(),
        }
    }
}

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
        let may_concern_handover =
            entry.is_one_of(&[EventName::SealKeyDestroyed, EventName::CustomerAdded]);
        if (changes_hsms || may_concern_handover || entry.is_one_of(&PowerTracker::EVENTS))
            && let Ok(event) = entry.event()
        {
            self.entries.push((entry.index, time, event));
        }
    }

    /// The table for a period.
    pub(super) fn table(&self, period: ReportPeriod) -> PowerTable {
        let trust = self.starts.trust_map(u64::MAX);
        let mut tracker = PowerTracker::default();
        let mut rows = Power::ALL.map(PowerRow::new);
        let mut own_pins = HsmsWithOwnPin::default();
        let mut handover = Handover::default();

        for (index, time, event) in &self.entries {
            // Anybody who can write to the disk can forge an unsigned entry.
            if period.ends_before(*time) || !trust.get(*index).is_signed() {
                continue;
            }

            tracker.record_event(event);
            own_pins.record_event(event);
            handover.record_event(*index, event, tracker.current());
            for row in &mut rows {
                let change = row.update(tracker.current(), event);
                if let Some(change) = change
                    && !period.starts_after(*time)
                {
                    row.changes.push((*index, *time, change));
                }
            }
        }

        let [holders, recovery, admin, _] = &mut rows;
        holders.caveat = handover.describe();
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

/// The time in which the operator alone could unlock a new D-TA, through its temporary holder.
#[derive(Debug, Default)]
struct Handover {
    has_begun: bool,
    /// The entry that records the destruction of the temporary seal key.
    ended_at: Option<u64>,
    /// The authority refuses customers in that time, so any shows that somebody has changed the program.
    early_customers: Vec<String>,
}

impl Handover {
    fn record_event(&mut self, index: u64, event: &AuditEvent, powers: &LoggedPowers) {
        let mut holders = powers.holders.iter().flat_map(|set| &set.people);
        let is_temporary = holders.any(|person| person.name == TEMPORARY_HOLDER);
        if is_temporary {
            // A restore of an early backup, onto a copy of the HSM, brings that holder back.
            self.has_begun = true;
            self.ended_at = None;
        }
        if !self.has_begun || self.ended_at.is_some() {
            return;
        }

        match event {
            AuditEvent::CustomerAdded(change) => self.early_customers.push(change.customer.clone()),
            AuditEvent::SealKeyDestroyed { reason, .. }
                if !is_temporary && reason == "superseded" =>
            {
                self.ended_at = Some(index);
            }
            _ => {}
        }
    }

    fn describe(&self) -> Option<String> {
        if !self.has_begun {
            return None;
        }

        let end = match self.ended_at {
            Some(index) => format!("whose share is void since entry {index}"),
            None => "whose share is NOT VOID yet".to_owned(),
        };
        let customers = match self.early_customers.as_slice() {
            [] => "No customer was added before that.".to_owned(),
            names => format!(
                "The operator may know the master secrets of these customers, who were ADDED BEFORE that: {}.",
                names.join(", ")
            ),
        };
        Some(format!(
            "The operator initialised this D-TA alone, with a temporary holder {end}. {customers} Check this log \
             against the holders' checkpoint files, have their shares pass a drill, and inspect the HSM yourself."
        ))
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
pub struct PowerTable {
    pub rows: [PowerRow; 4],
    /// Whether the supplied log begins before the period's end.
    pub has_entries: bool,
    /// The time of the last entry, if the period ends later. The people may have changed since.
    pub log_end: Option<Timestamp>,
}

/// Who holds one power.
#[derive(Debug)]
pub struct PowerRow {
    pub power: Power,
    /// The last quorum that the log records.
    last: Option<LoggedQuorum>,
    /// Whether `last` is known to be still in force.
    is_current: bool,
    /// The changes in the period, each with the index and time of its entry.
    pub changes: Vec<(u64, Timestamp, PowerChange)>,
    /// Whether the supplied entries show that other shares were in force earlier.
    has_former_shares: bool,
    /// Who else has this power.
    pub caveat: Option<String>,
}

/// What an entry says about the people who hold a power.
#[derive(Debug)]
pub enum PowerChange {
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
pub struct QuorumDifference {
    pub joined: Vec<String>,
    pub left: Vec<String>,
    pub new_key: Vec<String>,
    /// M and N, before and after.
    pub threshold: Option<[(u8, usize); 2]>,
    pub new_shares: bool,
}

impl PowerRow {
    fn new(power: Power) -> Self {
        Self {
            power,
            last: None,
            is_current: false,
            changes: Vec::new(),
            has_former_shares: false,
            caveat: None,
        }
    }

    /// The people at the period's end, if the log records them.
    pub fn current(&self) -> Option<&LoggedQuorum> {
        self.last.as_ref().filter(|_| self.is_current)
    }

    /// Takes the powers as they are after `event`, and returns how this one has changed.
    fn update(&mut self, powers: &LoggedPowers, event: &AuditEvent) -> Option<PowerChange> {
        let now = self.power.quorum_in(powers);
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
}

fn find<'a>(quorum: &'a LoggedQuorum, person: &LoggedPerson) -> Option<&'a LoggedPerson> {
    quorum.people.iter().find(|other| other.name == person.name)
}
