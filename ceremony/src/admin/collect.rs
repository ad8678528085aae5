//! Collects M shares of an admin set, checks each as it arrives, and combines them.

use audit::Participant;
use base::error::{failed, refused};
use base::{Error, Result};
use operator_protocol::logbook::participant;
use operator_protocol::steps::{Step, Steps};
use quorum::{AdminChain, Collector, QuorumSecret};

use crate::terminal::{self, Agreed, Matter, Prompter};

/// M holders and the secret that their shares reconstruct.
pub(super) struct Quorum {
    pub(super) secret: QuorumSecret,
    pub(super) holders: Vec<Participant>,
}

impl Quorum {
    /// Reconstructs the secret from the M shares that [`Stage::collect`] returns.
    pub(super) fn combine(collector: Collector) -> Result<Self> {
        Ok(Self {
            holders: collector.accepted().map(participant).collect(),
            secret: collector.combine().map_err(failed)?,
        })
    }
}

/// The prompter, with the steps completed so far.
pub(super) struct Stage<'a> {
    pub(super) prompter: &'a mut dyn Prompter,
    pub(super) total: usize,
    steps: Steps,
}

impl<'a> Stage<'a> {
    pub(super) fn new(prompter: &'a mut dyn Prompter, total: usize) -> Self {
        Self {
            prompter,
            total,
            steps: Steps::default(),
        }
    }

    pub(super) fn done(&mut self, step: Step) {
        let record = self.steps.note(step, self.prompter.now());
        let total = u32::try_from(self.total).unwrap_or(u32::MAX);
        self.prompter.report(record, total.max(record.number));
    }

    /// Gives M holders of the set with this number their turns, as [`terminal::collect`] does. Returns their shares.
    pub(super) fn collect<M: Matter>(
        &mut self,
        (chain, number): (&AdminChain, u32),
        wanted: Wanted,
        matter: &M,
        sign: impl FnMut(&mut dyn Prompter, &Agreed<'_, M>) -> Result,
    ) -> Result<Collector> {
        let mut collector = chain.collector(number).ok_or_else(|| no_such_set(number))?;
        terminal::collect(self.prompter, &mut collector, matter, sign)?;

        if !collector.is_complete() {
            let need = collector.set().threshold().m();
            return Err(wanted.too_few(number, collector.have(), need));
        }
        Ok(collector)
    }
}

/// Which set's shares are collected.
#[derive(Clone, Copy)]
pub(super) enum Wanted {
    Newest,
    /// An earlier set, whose PIN an HSM still has. By now that HSM may have refused the newest PIN.
    Earlier,
}

impl Wanted {
    fn too_few(self, number: u32, have: u8, need: u8) -> Error {
        let (so, remedy) = match self {
            Self::Newest => (
                "; no PIN was sent to any HSM",
                "run this command again when M admin holders are present with their shares and keys",
            ),
            Self::Earlier => (
                ", so its SO PIN cannot be replaced; nothing was changed",
                "run this command again once you also have M shares of that set; each run tries the newest PIN once \
                 if the HSM may already have it",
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
pub(super) fn names<'a>(holders: impl IntoIterator<Item = &'a Participant>) -> String {
    let names: Vec<&str> = holders
        .into_iter()
        .map(|holder| holder.holder.as_str())
        .collect();
    names.join(", ")
}
