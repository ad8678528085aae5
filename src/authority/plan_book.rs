//! By which plan this D-TA was last founded, recovered or reshared, as far as the audit log tells.
//!
//! The log names the transcript of each ceremony by its hash, and the transcript names the plan. So the approvers of that
//! plan are known here without anything being kept about them. A log that was begun anew after a restore names none.

use std::sync::Mutex;

use audit::Event;
use base::Hash;
use base::sync::lock;

/// The latest transcript that the log names.
#[derive(Debug, Default)]
pub(super) struct PlanBook(Mutex<Option<Hash>>);

impl PlanBook {
    /// The events that it takes note of.
    pub(super) const NOTED: [&str; 4] = [
        "ceremony-init",
        "ceremony-recover",
        "reshared",
        "shard-opened",
    ];

    /// Takes note of an entry of the log.
    pub(super) fn note(&self, event: &Event) {
        let now = match event {
            Event::CeremonyInit { transcript, .. }
            | Event::Reshared { transcript, .. }
            | Event::ShardOpened { transcript, .. } => *transcript,
            Event::CeremonyRecover { transcript, .. } => Some(*transcript),
            _ => return,
        };
        *lock(&self.0) = now;
    }

    pub(super) fn transcript(&self) -> Option<Hash> {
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
        assert!(PlanBook::NOTED.contains(&event.name()));
        let book = PlanBook::default();
        book.note(&event);
        assert_eq!(book.transcript(), Some(Hex([0x7a; 32])));
    }
}
