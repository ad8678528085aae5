//! Finds in the audit log the plan of this D-TA's latest initial ceremony, recovery or reshare.
//!
//! The log has the hash of each ceremony's transcript, and the transcript names the plan. This identifies the approvers
//! without storing them. A new log started after a restore names no plan.

use std::sync::Mutex;

use audit::{AuditEvent, EventName};
use base::Hash;
use base::sync::lock;

/// The latest transcript that the log names.
#[derive(Debug, Default)]
pub(crate) struct PlanTracker(Mutex<Option<Hash>>);

impl PlanTracker {
    /// The events that the tracker records.
    pub(crate) const TRACKED_EVENTS: [EventName; 4] = [
        EventName::CeremonyInit,
        EventName::CeremonyRecover,
        EventName::Reshared,
        EventName::ShardOpened,
    ];

    /// Records a log entry.
    pub(crate) fn record_event(&self, event: &AuditEvent) {
        let now = match event {
            AuditEvent::CeremonyInit { transcript, .. }
            | AuditEvent::Reshared { transcript, .. }
            | AuditEvent::ShardOpened { transcript, .. } => *transcript,
            AuditEvent::CeremonyRecover { transcript, .. } => Some(*transcript),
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
        let event: AuditEvent = serde_json::from_str(&event).expect("an event");
        assert!(PlanTracker::TRACKED_EVENTS.contains(&EventName::from(&event)));
        let tracker = PlanTracker::default();
        tracker.record_event(&event);
        assert_eq!(tracker.transcript(), Some(Hex([0x7a; 32])));
    }
}
