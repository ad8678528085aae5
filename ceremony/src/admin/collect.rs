//! Collects M shares of an admin set, checks each as it arrives, and combines them.

use audit::Participant;
use quorum::{AdminChain, QuorumSecret};

use super::error::AdminError;
use super::steps::AdminStep;
use crate::holder::HolderSecrets;
use crate::logbook::participant;
use crate::room;
use crate::room::Desk;
use crate::transcript::StepRecord;

/// M holders, and the secret of their set.
pub(super) struct Quorum {
    pub(super) secret: QuorumSecret,
    /// The key of each whose share was accepted.
    pub(super) keys: Vec<HolderSecrets>,
    pub(super) holders: Vec<Participant>,
}

/// The desk with a count of what was done.
pub(super) struct Stage<'a> {
    pub(super) desk: &'a mut dyn Desk,
    pub(super) total: usize,
    number: u32,
}

impl<'a> Stage<'a> {
    pub(super) fn new(desk: &'a mut dyn Desk, total: usize) -> Self {
        Self {
            desk,
            total,
            number: 0,
        }
    }

    /// A step of [`super::perform`] is done.
    pub(super) fn note(&mut self, step: &AdminStep<'_>) {
        self.done(step.name(), step.line());
    }

    pub(super) fn done(&mut self, step: &str, detail: String) {
        self.number += 1;
        let record = StepRecord {
            number: self.number,
            step: step.to_owned(),
            detail,
            time: self.desk.now(),
        };
        let total = u32::try_from(self.total).unwrap_or(u32::MAX);
        self.desk.report(&record, total.max(self.number));
    }

    /// Collects M shares of the set of this number. A wrong one is named and forgotten; the others stay.
    pub(super) fn collect(
        &mut self,
        chain: &AdminChain,
        number: u32,
    ) -> Result<Quorum, AdminError> {
        let mut collector = chain
            .collector(number)
            .ok_or(AdminError::NoSuchSet { number })?;
        let keys = room::collect(self.desk, &mut collector)?;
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
