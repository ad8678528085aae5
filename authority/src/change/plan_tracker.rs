//! Finds in the audit log the plan of this D-TA's latest initial ceremony, recovery or reshare, and its approvers.
//!
//! The log has the hash of each ceremony's transcript, which names the plan, and the hashes of the approvers' keys. The
//! state directory has neither. A restore takes over the approvers from the old log or its copy, but not the transcript.

use std::sync::Mutex;

use audit::{AuditEvent, EventName, LoggedQuorum, PowerTracker};
use base::Hash;
use base::sync::lock;

/// What the log says about the latest plan.
#[derive(Debug, Default)]
pub(crate) struct PlanTracker {
    transcript: Mutex<Option<Hash>>,
    powers: Mutex<PowerTracker>,
}

impl PlanTracker {
    /// The events that the tracker records.
    pub(crate) const TRACKED_EVENTS: &[EventName] = &PowerTracker::EVENTS;

    /// Records a log entry.
    pub(crate) fn record_event(&self, event: &AuditEvent) {
        lock(&self.powers).record_event(event);

        let now = match event {
            AuditEvent::CeremonyInit { transcript, .. }
            | AuditEvent::Reshared { transcript, .. }
            | AuditEvent::ShardOpened { transcript, .. } => *transcript,
            AuditEvent::CeremonyRecover { transcript, .. } => Some(*transcript),
            _ => return,
        };
        *lock(&self.transcript) = now;
    }

    pub(crate) fn transcript(&self) -> Option<Hash> {
        *lock(&self.transcript)
    }

    /// The approvers in force. `None` if the log does not record them.
    pub(crate) fn approvers(&self) -> Option<LoggedQuorum> {
        lock(&self.powers).current().approvers.clone()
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
