//! Collects M shares of an admin set, checks each as it arrives, and combines them.

use audit::Participant;
use control::logbook::participant;
use control::transcript::StepRecord;
use quorum::{AdminChain, QuorumSecret};

use super::error::AdminError;
use super::steps::AdminStep;
use crate::keys::HolderSecrets;
use crate::terminal::{self, Prompter};

/// M holders and the secret that their shares reconstruct.
pub(super) struct Quorum {
    pub(super) secret: QuorumSecret,
    /// The keys of the holders whose shares were accepted.
    pub(super) keys: Vec<HolderSecrets>,
    pub(super) holders: Vec<Participant>,
}

/// The prompter, with a count of completed steps.
pub(super) struct Stage<'a> {
    pub(super) prompter: &'a mut dyn Prompter,
    pub(super) total: usize,
    number: u32,
}

impl<'a> Stage<'a> {
    pub(super) fn new(prompter: &'a mut dyn Prompter, total: usize) -> Self {
        Self {
            prompter,
            total,
            number: 0,
        }
    }

    /// Reports a completed step of [`super::perform`].
    pub(super) fn note(&mut self, step: &AdminStep<'_>) {
        self.done(step.name(), step.line());
    }

    pub(super) fn done(&mut self, step: &str, detail: String) {
        self.number += 1;
        let record = StepRecord {
            number: self.number,
            step: step.to_owned(),
            detail,
            time: self.prompter.now(),
        };
        let total = u32::try_from(self.total).unwrap_or(u32::MAX);
        self.prompter.report(&record, total.max(self.number));
    }

    /// Collects M shares of the set with this number. A wrong share is reported and discarded; the others are kept.
    pub(super) fn collect(
        &mut self,
        chain: &AdminChain,
        number: u32,
    ) -> Result<Quorum, AdminError> {
        let mut collector = chain
            .collector(number)
            .ok_or(AdminError::NoSuchSet { number })?;
        let keys = terminal::collect(self.prompter, &mut collector)?;
        if !collector.is_complete() {
            return Err(AdminError::TooFewShares {
                number,
                have: collector.have(),
                need: collector.set().threshold().m(),
            });
        }
        let holders = collector.accepted().map(participant).collect();
        Ok(Quorum {
            secret: collector.combine()?,
            keys,
            holders,
        })
    }
}

/// "alice, bob"
pub(super) fn names<'a>(holders: impl IntoIterator<Item = &'a Participant>) -> String {
    let names: Vec<&str> = holders
        .into_iter()
        .map(|holder| holder.holder.as_str())
        .collect();
    names.join(", ")
}
