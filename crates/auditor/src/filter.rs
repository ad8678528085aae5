//! Filters that select entries, and the outcome that an entry records.

use std::fmt;
use std::str::FromStr;

use serde_json::{Map, Value};

use audit::{EventName, LogEntry, Timestamp};

/// The outcome that an entry records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EntryOutcome {
    /// The operation succeeded.
    Good,
    /// Something was refused: a request, an unlock share or a start.
    Refused,
    /// An operation began but did not complete, or something is wrong with the D-TA itself.
    Failed,
}

impl EntryOutcome {
    pub const ALL: [Self; 3] = [Self::Good, Self::Refused, Self::Failed];

    /// The outcome of an entry with these fields. An event that a newer version wrote counts as good.
    pub fn from_fields(fields: &Map<String, Value>) -> Self {
        use EventName::*;

        let text = |name: &str| fields.get(name).and_then(Value::as_str).unwrap_or_default();
        let Some(event) = EventName::parse(text("event")) else {
            return Self::Good;
        };

        match event {
            Refused | RefusalCounts | StartRefused => Self::Refused,
            UnlockShare if text("verdict") != "accepted" => Self::Refused,
            Drill if text("outcome") != "good" => Self::Failed,
            UnlockFailed | SessionClosed | ReshareClosed | HsmChangeClosed | DrillOverdue
            | ClockFault | Outage | LogRepaired | LogUnblocked | ChangeRecovered | SplitClosed => {
                Self::Failed
            }
            CeremonyInit | CeremonyRecover | Start | UnsignedFound | ConfigReloaded | Stop
            | SessionOpened | SessionExtended | UnlockShare | Unlocked | Locked | CustomerAdded
            | CustomerSuspended | CustomerResumed | PolicyChanged | KeyAdded | KeyRevoked
            | IdentityRevoked | RevocationLifted | MasterKeyCreated | MasterKeyRetired
            | SplitJoined | SplitSigned | SplitDealt | SplitFinished | BackupMade | Drill
            | Restored | ReshareOpened | ReshareConsent | ReshareKey | ReshareConfirmed
            | ReshareWaiver | Reshared | HsmChangeOpened | HsmChangeSigned | HsmAdded
            | HsmRemoved | HsmDeclaredGone | HsmReclaimed | SealKeyDestroyed | AdminPinUsed
            | AdminRenewed | UserPinReset | LogKeyExported | ClientShare | ServerShare
            | TimePermits | AnchorAdded | ShardOpened | ClockConfirmed => Self::Good,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Refused => "refused",
            Self::Failed => "failed",
        }
    }
}

impl fmt::Display for EntryOutcome {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

/// There is no such outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected good, refused or failed")]
pub struct UnknownOutcomeError;

impl FromStr for EntryOutcome {
    type Err = UnknownOutcomeError;

    fn from_str(name: &str) -> Result<Self, UnknownOutcomeError> {
        let mut all = Self::ALL.into_iter();
        all.find(|outcome| outcome.name() == name)
            .ok_or(UnknownOutcomeError)
    }
}

/// Which entries to show. An empty filter matches all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EntryFilter {
    /// Only these events, such as `client-share`; any when empty.
    pub events: Vec<EventName>,
    /// Only entries of this customer.
    pub customer: Option<String>,
    /// Only entries that name this holder or approver.
    pub holder: Option<String>,
    /// Only entries with this outcome.
    pub outcome: Option<EntryOutcome>,
    /// Only entries at or after this time.
    pub since: Option<Timestamp>,
    /// Only entries before this time.
    pub until: Option<Timestamp>,
}

impl EntryFilter {
    /// Whether the entry matches the filter.
    pub fn matches(&self, entry: &LogEntry<'_>) -> bool {
        self.since.is_none_or(|since| entry.wall_time() >= since)
            && self.until.is_none_or(|until| entry.wall_time() < until)
            && (self.events.is_empty() || entry.is_one_of(&self.events))
            && self.matches_fields(entry)
    }

    /// Whether this entry is past the filter's time range. Earlier times can still follow if the clock was set back.
    pub fn is_past_range(&self, entry: &LogEntry<'_>) -> bool {
        self.until.is_some_and(|until| entry.wall_time() >= until)
    }

    /// Checks the conditions that require parsing the entry.
    fn matches_fields(&self, entry: &LogEntry<'_>) -> bool {
        if (&self.customer, &self.holder, self.outcome) == (&None, &None, None) {
            return true;
        }

        let fields = entry.fields();
        let customer = fields.get("customer").and_then(Value::as_str);
        (self.customer.is_none() || self.customer.as_deref() == customer)
            && self
                .outcome
                .is_none_or(|of| EntryOutcome::from_fields(&fields) == of)
            && self.holder.as_deref().is_none_or(|holder| {
                named_holders(&fields).contains(&holder) || is_approved_by(&fields, holder)
            })
    }
}

/// Whether the entry lists this person as an approver.
fn is_approved_by(fields: &Map<String, Value>, name: &str) -> bool {
    let approvers = fields.get("approved_by").and_then(Value::as_array);
    approvers.is_some_and(|names| names.iter().any(|approver| approver == name))
}

/// The holders named in any field of an entry, in order and without duplicates.
pub fn named_holders(fields: &Map<String, Value>) -> Vec<&str> {
    fn collect<'a>(fields: &'a Map<String, Value>, found: &mut Vec<&'a str>) {
        for (name, value) in fields {
            match value {
                Value::String(holder) if name == "holder" && !found.contains(&holder.as_str()) => {
                    found.push(holder);
                }
                Value::Object(inner) => collect(inner, found),
                Value::Array(items) => {
                    let objects = items.iter().filter_map(Value::as_object);
                    objects.for_each(|inner| collect(inner, found));
                }
                _ => {}
            }
        }
    }

    let mut found = Vec::new();
    collect(fields, &mut found);
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fields(text: &str) -> Map<String, Value> {
        serde_json::from_str(text).unwrap()
    }

    #[test]
    fn every_outcome_is_read_by_its_name_and_no_other_is() {
        for outcome in EntryOutcome::ALL {
            assert_eq!(outcome.to_string().parse(), Ok(outcome));
        }
        let said = "bad".parse::<EntryOutcome>().unwrap_err().to_string();
        assert_eq!(said, "expected good, refused or failed");
    }

    #[test]
    fn the_outcome_is_that_of_the_event_and_of_its_verdict() {
        let cases = [
            (r#"{"event":"client-share"}"#, EntryOutcome::Good),
            (r#"{"event":"refused"}"#, EntryOutcome::Refused),
            (
                r#"{"event":"unlock-share","verdict":"accepted"}"#,
                EntryOutcome::Good,
            ),
            (
                r#"{"event":"unlock-share","verdict":"damaged"}"#,
                EntryOutcome::Refused,
            ),
            (r#"{"event":"drill","outcome":"good"}"#, EntryOutcome::Good),
            (
                r#"{"event":"drill","outcome":"failed"}"#,
                EntryOutcome::Failed,
            ),
            (r#"{"event":"clock-fault"}"#, EntryOutcome::Failed),
            // The failure itself could not be written.
            (r#"{"event":"log-unblocked"}"#, EntryOutcome::Failed),
            (r#"{"event":"of-another-version"}"#, EntryOutcome::Good),
        ];
        for (text, outcome) in cases {
            assert_eq!(EntryOutcome::from_fields(&fields(text)), outcome, "{text}");
        }
    }

    #[test]
    fn holders_are_found_wherever_an_entry_names_them() {
        let entry = r#"{"consented":[{"holder":"alice","index":1},{"holder":"bob","index":2}],
            "holder":"carol","name":"dave","signer":{"holder":"alice","index":1}}"#;
        assert_eq!(named_holders(&fields(entry)), ["alice", "bob", "carol"]);
    }

    #[test]
    fn who_approved_something_took_part() {
        let entry = fields(r#"{"approved_by":["yves","zoe"],"event":"key-added"}"#);
        assert!(is_approved_by(&entry, "zoe"));
        assert!(!is_approved_by(&entry, "alice"));
        assert!(!is_approved_by(&fields("{}"), "zoe"));
    }
}
