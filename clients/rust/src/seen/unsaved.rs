//! The evidence for which the disk has no room. A running client keeps it in memory until it can save it.

use audit::{Checkpoint, TreeHead};

use super::evidence::Occasion;

/// What belongs into one log's [`Evidence`](super::evidence::Evidence), and is not there yet.
#[derive(Debug, Default)]
pub(super) struct Unsaved {
    /// How many old logs there were when the D-TA showed all this. Another number means that it is about an earlier log.
    pub(super) old_logs: usize,
    pub(super) latest: Option<Checkpoint>,
    set_aside: Vec<Checkpoint>,
    /// The text of the file that proves a fork.
    pub(super) fork: Option<String>,
}

impl Unsaved {
    pub(super) fn after(old_logs: usize) -> Self {
        Self {
            old_logs,
            ..Self::default()
        }
    }

    pub(super) fn checkpoints(&self) -> impl Iterator<Item = &Checkpoint> {
        self.latest.iter().chain(&self.set_aside)
    }

    pub(super) fn set_latest_aside(&mut self, occasion: Occasion) {
        if let Some(latest) = self.latest.clone() {
            self.set_aside(&latest, occasion);
        }
    }

    pub(super) fn set_aside(&mut self, checkpoint: &Checkpoint, occasion: Occasion) {
        let is_new = |kept: &Checkpoint| kept.head() != checkpoint.head();
        if self.set_aside.len() < occasion as usize && self.set_aside.iter().all(is_new) {
            self.set_aside.push(checkpoint.clone());
        }
    }

    /// Drops checkpoints that were set aside here, and are now saved or proved. Returns whether there were any.
    pub(super) fn forget(&mut self, heads: &[TreeHead]) -> bool {
        let before = self.set_aside.len();
        self.set_aside.retain(|kept| !heads.contains(&kept.head()));
        self.set_aside.len() < before
    }
}
