//! Collects M shares of an admin set, checks each as it arrives, and combines them.

use audit::LoggedHolder;
use base::error::{failed, refused};
use base::{Error, Result};
use operator_protocol::log_names::participant;
use operator_protocol::steps::{CeremonyStep, CompletedSteps};
use quorum::{AdminChain, QuorumSecret, ShareCollector};

use crate::terminal::{self, CeremonyPrompter, HolderAgreement, Signable};

/// M holders and the secret that their shares reconstruct.
pub(super) struct AdminQuorum {
    pub(super) secret: QuorumSecret,
    pub(super) holders: Vec<LoggedHolder>,
}

impl AdminQuorum {
    /// Reconstructs the secret from the M shares that [`AdminProgress::collect`] returns.
    pub(super) fn combine(collector: ShareCollector) -> Result<Self> {
        Ok(Self {
            holders: collector.accepted().map(participant).collect(),
            secret: collector.combine().map_err(failed)?,
        })
    }
}

/// The prompter, with the steps completed so far.
pub(super) struct AdminProgress<'a> {
    pub(super) prompter: &'a mut dyn CeremonyPrompter,
    pub(super) total: usize,
    steps: CompletedSteps,
}

impl<'a> AdminProgress<'a> {
    pub(super) fn new(prompter: &'a mut dyn CeremonyPrompter, total: usize) -> Self {
        Self {
            prompter,
            total,
            steps: CompletedSteps::default(),
        }
    }

    pub(super) fn record_step(&mut self, step: CeremonyStep) {
        let record = self.steps.record_step(step, self.prompter.now());
        let total = u32::try_from(self.total).unwrap_or(u32::MAX);
        self.prompter.report(record, total.max(record.number));
    }

    /// Gives M holders of the set with this number their turns, as [`terminal::collect_shares`] does. Returns their shares.
    pub(super) fn collect<M: Signable>(
        &mut self,
        (chain, number): (&AdminChain, u32),
        wanted: RequestedSet,
        signable: &M,
        sign: impl FnMut(&mut dyn CeremonyPrompter, &HolderAgreement<'_, M>) -> Result,
    ) -> Result<ShareCollector> {
        let mut collector = chain.collector(number).ok_or_else(|| no_such_set(number))?;
        terminal::collect_shares(self.prompter, &mut collector, signable, sign)?;

        if !collector.is_complete() {
            let need = collector.set().threshold().m();
            return Err(wanted.too_few_shares(number, collector.accepted_count(), need));
        }
        Ok(collector)
    }
}

/// Which set's shares are collected.
#[derive(Clone, Copy)]
pub(super) enum RequestedSet {
    Newest,
    /// An earlier set, whose PIN an HSM still has. By now that HSM may have refused the newest PIN.
    Earlier,
}

impl RequestedSet {
    fn too_few_shares(self, number: u32, have: u8, need: u8) -> Error {
        let (so, remedy) = match self {
            Self::Newest => (
                "; no PIN was sent to any HSM",
                "run this command again when M admin holders are present with their shares and keys",
            ),
            Self::Earlier => (
                ", so its SO PIN cannot be replaced; nothing was changed",
                "run this command again when you also have M shares of that admin set. If the HSM may already have \
                 the newest SO PIN, each run tries that PIN once",
            ),
        };

        let message = format!(
            "only {have} of the {need} shares needed for admin set {number} were entered{so}"
        );
        refused(message).remedy_is(remedy)
    }
}

pub(super) fn no_such_set(number: u32) -> Error {
    failed(format!("there is no admin set number {number}"))
}

/// Joins the holders' names, as in "alice, bob".
pub(super) fn join_names<'a>(holders: impl IntoIterator<Item = &'a LoggedHolder>) -> String {
    let names: Vec<&str> = holders
        .into_iter()
        .map(|holder| holder.holder.as_str())
        .collect();
    names.join(", ")
}
