//! Whom a reshare needs: the holders who have yet to answer, and whether a script has passed the files of enough.

use base::Result;
use base::error::{refused, usage};
use base::plural::pluralise;
use cli_support::operator_client::share_refused;
use operator_protocol::operator::ReshareProgress;
use operator_protocol::plan::CeremonyPlan;
use quorum::{Holder, ManifestChain, SetKind, ShareCollector};

use super::command::ReshareHolderArgs;
use crate::answers::{AwaitedHolder, has_answered};
use crate::change::driver::ChangeInProgress;
use crate::cli::share_args::{HolderCredentials, HolderFiles};
use crate::terminal::ShareCheckOutcome;

/// The current holders who may consent, until enough have.
pub(super) fn awaited_consents(open: &ChangeInProgress<ReshareProgress>) -> Vec<AwaitedHolder> {
    AwaitedHolder::share_givers(
        &open.request.chain.current().unlock,
        &open.progress.consented,
    )
}

/// The new holders who have not confirmed their shares, and are not excused. `people` are about to waive further ones.
pub(super) fn awaited_confirmations(
    open: &ChangeInProgress<ReshareProgress>,
    people: &ReshareHolderArgs,
) -> Vec<AwaitedHolder> {
    let ChangeInProgress { request, progress } = open;
    let old_m = request.chain.current().unlock.threshold().m();
    let new_m = request.proposal.proposal.manifest.unlock.threshold().m();

    let mut awaited = Vec::new();
    for (kind, holder, _) in request.encrypted_shares() {
        let name = holder.name.as_str();
        // Waivers excuse nobody while fewer than the new M have confirmed.
        let is_excused = kind == SetKind::Unlock
            && progress.confirmed.len() >= new_m.into()
            && progress
                .waivers
                .iter()
                .filter(|it| it.holder == name)
                .count()
                >= old_m.into();

        if !is_excused && !people.waives(kind, name) && !has_confirmed(progress, kind, holder) {
            awaited.push(AwaitedHolder {
                holder: holder.clone(),
                gives_share: false,
                takes_share: true,
            });
        }
    }
    awaited
}

/// Whether a new holder of a set has confirmed the share.
pub(super) fn has_confirmed(progress: &ReshareProgress, set: SetKind, holder: &Holder) -> bool {
    match set {
        SetKind::Unlock => has_answered(&progress.confirmed, holder),
        SetKind::Admin | SetKind::Domain => has_answered(&progress.domain_confirmed, holder),
    }
}

impl ReshareHolderArgs {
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
    fn waives(&self, set: SetKind, holder: &str) -> bool {
        set == SetKind::Unlock && self.waived.iter().any(|name| name == holder)
    }

    /// Decrypts a script's keys and shares. Refuses duplicates and shares that are not from the current set.
    pub(super) fn gather_for(&self, chain: &ManifestChain) -> Result<HolderCredentials> {
        let mut collector = ShareCollector::new(chain);
        HolderCredentials::gather(&self.holder_files(), |offered| {
            let share_check = ShareCheckOutcome::offer(&mut collector, offered.key, offered.share);
            let message = format!(
                "{}, decrypted by {}: {share_check}",
                offered.path.display(),
                offered.key.name()
            );
            let error = match &share_check {
                verdict if verdict.is_accepted() => return Ok(()),
                ShareCheckOutcome::Verdict(verdict) => share_refused(verdict.as_str(), message),
                ShareCheckOutcome::UnknownHolder(..) => refused(message),
            };
            Err(error.with_remedy(share_check.remedy()))
        })
    }

    /// Checks that every required holder is `present` or waived.
    pub(super) fn ensure_sufficient(
        &self,
        present: &HolderCredentials,
        plan: &CeremonyPlan,
        chain: &ManifestChain,
    ) -> Result {
        let need = usize::from(chain.current().unlock.threshold().m());
        if present.shares.len() < need {
            let message = format!(
                "you passed {} of the current set, but {need} are needed",
                pluralise(present.shares.len(), "share")
            );
            return Err(usage(message).remedy_is(
                "pass --share and --holder-key for each of M old holders; for remote holders, use --open first",
            ));
        }

        for (kind, set) in plan.sets() {
            for holder in &set.holders {
                let name = holder.name.as_str();
                let is_here = present
                    .keys
                    .iter()
                    .any(|key| key.public().sign_key == holder.sign_key);
                if is_here || self.waives(kind, name) {
                    continue;
                }

                let message = format!(
                    "you did not pass the key of new {} holder {name}",
                    kind.adjective()
                );
                return Err(usage(message).remedy_is(match kind {
                    SetKind::Unlock => "pass --holder-key for each new holder, or --waive for one who cannot come",
                    SetKind::Admin | SetKind::Domain => {
                        "pass --holder-key for each holder, because every holder in this holder set must confirm their \
                         share; for remote holders, use --open first"
                    }
                }));
            }
        }
        Ok(())
    }
}
