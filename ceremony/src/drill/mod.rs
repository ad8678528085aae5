//! `drill` for the domain set: proves offline that M holders can open everything in a backup.
//!
//! Each share is checked as it arrives. A refused share is reported and discarded; accepted shares stay. Nothing goes
//! live, and the domain key and all secrets are wiped when [`DomainDrill::finish`] returns. The only result is a
//! report, signed by the holders who took part. The authority checks it against its own manifests and logs it.
//!
//! A drill of the unlock set needs the HSM, so it is an authority session with the purpose `drill`.

pub(crate) mod command;
mod domain;
mod script;

use std::fmt::Display;

use base::{Hex, json};
use quorum::{Collector, SetKind, Timestamp, Version1};
use state::backup::Backup;

use crate::keys::HolderSecrets;
use crate::keys::sharefile::OpenedShare;
use crate::terminal::{self, AskError, Judgement, Prompter};

pub use control::drill::{DRILL, DrillError, DrillReport, DrillSignature, ProvenKey, SignedReport};

/// Shown when the unlock set and the HSM have opened the backup.
pub const OPENED_WITH_THE_HSM: &str =
    "The drill succeeded: these shares and the HSM open the backup.";
/// Shown next, to confirm that the D-TA is unchanged.
pub const NOTHING_CHANGED: &str = "Everything opened has been wiped; nothing has changed.";
/// Shown when the domain set has opened the backup.
pub const OPENED_ALONE: &str = "The drill succeeded: these shares open the backup without the HSM.";
/// Shown next, to confirm that no secret remains.
pub const WIPED: &str = "Everything opened has been wiped.";
/// Shown when the authority has accepted a report.
pub const RECORDED: &str = "recorded: the log shows who held the drill and when";

/// The screen line for a share: its index, holder and verdict, then the number of shares accepted and needed.
#[must_use]
pub fn judged(
    (index, holder, verdict): (&dyn Display, &dyn Display, &dyn Display),
    (have, m): (u8, u8),
) -> String {
    format!("share {index} of {holder} is {verdict}; {have} of {m}")
}

/// A drill that is collecting shares.
pub struct DomainDrill<'a> {
    backup: &'a Backup,
    collector: Collector,
    /// The keys of the holders whose shares were accepted, in order.
    signers: Vec<HolderSecrets>,
}

impl<'a> DomainDrill<'a> {
    /// Starts a drill with no shares.
    pub fn begin(backup: &'a Backup) -> Result<Self, DrillError> {
        let collector = Collector::of_kind(backup.chain(), SetKind::Domain);
        Ok(Self {
            backup,
            collector: collector.ok_or(DrillError::NoDomainSet)?,
            signers: Vec::new(),
        })
    }

    /// Calls holders to `prompter` until there are enough shares or no more holders come.
    ///
    /// # Errors
    /// When the prompter can no longer prompt.
    pub fn call_holders(&mut self, prompter: &mut dyn Prompter) -> Result<(), AskError> {
        self.signers
            .extend(terminal::collect(prompter, &mut self.collector)?);
        Ok(())
    }

    /// How many shares were accepted.
    #[must_use]
    pub fn have(&self) -> u8 {
        self.collector.have()
    }

    /// Whether M shares have been accepted.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.collector.is_complete()
    }

    /// Checks a share that this key opened. A refused share changes nothing.
    pub fn offer(&mut self, key: &HolderSecrets, share: &OpenedShare) -> Judgement {
        let judgement = Judgement::of(&mut self.collector, key, share);
        if judgement.is_accepted() {
            self.signers.push(key.twin());
        }
        judgement
    }

    /// Opens everything in the backup with the accepted shares, and has their holders sign the result.
    ///
    /// # Errors
    /// When there are too few shares, or something in the backup does not open.
    pub fn finish(self, time: Timestamp) -> Result<SignedReport, DrillError> {
        let (backup, set) = (self.backup, self.collector.set());
        let secret = self.collector.combine()?;
        let opened = backup.open_with_domain(&secret.domain_key(&set.set_id()))?;
        let report = DrillReport {
            v: Version1,
            authority: backup.chain().authority_id(),
            domain_set: set.set_id(),
            backup: Hex(backup.sha256()),
            made: backup.created(),
            generation: backup.generation(),
            keys: opened.master_keys().map(ProvenKey::from).collect(),
            time,
        };
        drop(opened);
        let message = json::canonical(&report);
        let sign = |key: &HolderSecrets| {
            let holder = set.holder_by_key(&key.public().sign_key)?;
            Some(DrillSignature {
                index: holder.index,
                name: holder.name.clone(),
                signature: key.sign(DRILL, &message),
            })
        };
        Ok(SignedReport {
            signatures: self.signers.iter().filter_map(sign).collect(),
            report,
        })
    }
}
