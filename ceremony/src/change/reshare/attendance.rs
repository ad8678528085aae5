//! The holders at the terminal for a reshare, and whether they are enough.

use std::fmt::Display;

use base::plural::pluralise;
use base::{Error, ExitKind, Result};
use cli_support::operator_client::share_refused;
use operator_protocol::operator::ReshareProgress;
use operator_protocol::plan::{CeremonyPlan, PlannedHolder};
use quorum::{HolderKey, ManifestChain, SetKind, ShareCollector};

use super::command::ReshareHolderArgs;
use crate::cli::share_args::{HolderCredentials, HolderFiles};
use crate::cli::share_copy_args::ShareCopyFlags;
use crate::keys::HolderSecrets;
use crate::terminal::ShareCheckOutcome;

impl ReshareHolderArgs {
    /// Whether no key or share was given, so that the holders present are prompted.
    pub(super) fn nobody_is_named(&self) -> bool {
        self.holder_keys.is_empty() && self.shares.is_empty() && self.pages.is_empty()
    }

    /// The arguments for the copies of new shares.
    pub(super) fn copy_options(&self) -> ShareCopyFlags<'_> {
        ShareCopyFlags {
            pin_files: &self.new_pin_files,
            onto: &self.onto,
            scans: &self.paper_readbacks,
        }
    }

    /// Decrypts all keys and shares. Refuses duplicates and shares that are not from the current set.
    pub(super) fn gather_for(&self, chain: &ManifestChain) -> Result<HolderCredentials> {
        let mut collector = ShareCollector::new(chain);
        HolderCredentials::gather_validated(&self.holder_files(), |offered| {
            let share_check = ShareCheckOutcome::offer(&mut collector, offered.key, offered.share);
            let message = describe_refusal(offered.path.display(), offered.key, &share_check);
            let error = match &share_check {
                verdict if verdict.is_accepted() => return Ok(()),
                ShareCheckOutcome::Verdict(verdict) => share_refused(verdict.as_str(), message),
                ShareCheckOutcome::UnknownHolder(..) => Error::new(ExitKind::Refused, message),
            };
            Err(error.with_remedy(share_check.remedy()))
        })
    }

    pub(super) fn holder_files(&self) -> HolderFiles<'_> {
        HolderFiles {
            shares: &self.shares,
            pages: &self.pages,
            pin_files: &self.pin_files,
            holder_keys: &self.holder_keys,
            passphrase_files: &self.passphrase_files,
        }
    }

    /// Whether the old holders waive this holder's confirmation. Recovery holders are never waived.
    pub(super) fn waives(&self, set: SetKind, holder: &str) -> bool {
        set == SetKind::Unlock && self.waived.iter().any(|name| name == holder)
    }

    /// Everybody who gets a new share under the plan, set by set.
    pub(super) fn expected_holders<'p>(
        &self,
        plan: &'p CeremonyPlan,
    ) -> impl Iterator<Item = (SetKind, &'p PlannedHolder)> {
        let sets = plan.sets();
        let all = sets.flat_map(|(kind, set)| set.holders.iter().map(move |holder| (kind, holder)));
        all.filter(|(kind, holder)| !self.waives(*kind, holder.name.as_str()))
    }
}

impl HolderCredentials {
    /// Checks that every required holder is present or waived.
    pub(super) fn ensure_sufficient(
        &self,
        people: &ReshareHolderArgs,
        plan: &CeremonyPlan,
        chain: &ManifestChain,
    ) -> Result {
        let need = usize::from(chain.current().unlock.threshold().m());
        if self.shares.len() < need {
            let message = format!(
                "you passed {} of the current set, but {need} are needed",
                pluralise(self.shares.len(), "share")
            );
            return Err(Error::new(ExitKind::Usage, message).remedy_is(concat!(
                "pass --share and --holder-key for each of M old holders; ",
                "for remote holders, use --open first"
            )));
        }

        let absent = people
            .expected_holders(plan)
            .find(|(_, holder)| !self.has_key(&holder.sign_key));
        match absent {
            None => Ok(()),
            Some((kind, holder)) => Err(missing_key_error(kind, holder)),
        }
    }

    /// Whether this key's holder is present.
    fn has_key(&self, key: &HolderKey) -> bool {
        let mut keys = self.keys.iter();
        keys.any(|(_, here)| here.public().sign_key == *key)
    }
}

/// Describes a refused share: which one, whose key opened it, and why it was refused.
pub(super) fn describe_refusal(
    share: impl Display,
    key: &HolderSecrets,
    share_check: &ShareCheckOutcome,
) -> String {
    format!("{share}, decrypted by {}: {share_check}", key.name())
}

/// Whether a new holder of a set has confirmed the share.
pub(super) fn has_confirmed(progress: &ReshareProgress, set: SetKind, holder: &str) -> bool {
    let confirmations = match set {
        SetKind::Unlock => &progress.confirmed,
        SetKind::Admin | SetKind::Domain => &progress.domain_confirmed,
    };
    confirmations
        .iter()
        .any(|confirmation| confirmation.holder == holder)
}

/// The prefix for "share" or "holder", such as `recovery `. Empty for the unlock set.
pub(super) fn set_prefix(set: SetKind) -> String {
    match set {
        SetKind::Unlock => String::new(),
        SetKind::Admin | SetKind::Domain => format!("{} ", set.adjective()),
    }
}

fn missing_key_error(kind: SetKind, holder: &PlannedHolder) -> Error {
    let remedy = match kind {
        SetKind::Unlock => {
            "pass --holder-key for each new holder, or --waive for one who cannot come"
        }
        SetKind::Admin | SetKind::Domain => {
            "pass --holder-key for each holder, because every holder in this holder set must confirm their share; \
             for remote holders, use --open first"
        }
    };

    let message = format!(
        "you did not pass the key of new {}holder {}",
        set_prefix(kind),
        holder.name
    );
    Error::new(ExitKind::Usage, message).remedy_is(remedy)
}
