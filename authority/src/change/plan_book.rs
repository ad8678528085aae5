//! Finds in the audit log the plan of this D-TA's latest initial ceremony, recovery or reshare.
//!
//! The log has the hash of each ceremony's transcript, and the transcript names the plan. This identifies the approvers
//! without storing them. A new log started after a restore names no plan.

use std::sync::Mutex;

use audit::{Event, EventName};
use base::Hash;
use base::sync::lock;

/// The latest transcript that the log names.
#[derive(Debug, Default)]
pub(crate) struct PlanBook(Mutex<Option<Hash>>);

impl PlanBook {
    /// The events that the tracker records.
    pub(crate) const NOTED: [EventName; 4] = [
        EventName::CeremonyInit,
        EventName::CeremonyRecover,
        EventName::Reshared,
        EventName::ShardOpened,
    ];

    /// Records a log entry.
    pub(crate) fn note(&self, event: &Event) {
        let now = match event {
            Event::CeremonyInit { transcript, .. }
            | Event::Reshared { transcript, .. }
            | Event::ShardOpened { transcript, .. } => *transcript,
            Event::CeremonyRecover { transcript, .. } => Some(*transcript),
            _ => return,
        };
        *lock(&self.0) = now;
    }

    pub(crate) fn transcript(&self) -> Option<Hash> {
        *lock(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use base::Hex;

    use super::*;

    #[test]
    fn it_is_known_from_a_later_shard_alone() {
        let event = format!(
            r#"{{"event":"shard-opened","checkpoint":"","anchors":[],"drills":{{}},"destroyed":[],"transcript":"{}"}}"#,
            "7a".repeat(32)
        );
        let event: Event = serde_json::from_str(&event).expect("an event");
        assert!(PlanBook::NOTED.contains(&EventName::from(&event)));
        let book = PlanBook::default();
        book.note(&event);
        assert_eq!(book.transcript(), Some(Hex([0x7a; 32])));
    }
}
