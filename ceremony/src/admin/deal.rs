//! Deals a new admin set: writes the shares, reads them back, and collects the signatures for the set's record.
//!
//! The record is complete before the first holder is called, with the holders who are absent. So a current holder sees
//! it, signs it, and takes a new share in one turn.

use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};

use base::error::{ErrorContext, conflict, failed, refused, usage};
use base::plural::pluralise_with;
use base::{Error, Result, files};
use cli_support::terminal_io::PromptError;
use getrandom::SysRng;
use getrandom::rand_core::UnwrapErr;
use operator_protocol::approval::VerifiedApprovals;
use operator_protocol::change::HOLDER_APPROVES_REMEDY;
use operator_protocol::change::reshare::find_approving_holder;
use operator_protocol::plan::{CeremonyPlan, HolderSetPlan};
use operator_protocol::role_separation::ensure_no_admin_approves;
use quorum::{
    AdminChain, AdminRecord, AdminSignature, FormatVersion1, HolderSet, HolderShare, Name,
    NotAHolder, QuorumSecret, SetId, SetKind, ShareCollector, ShareIndex, ShareValue,
    SignedAdminRecord, split,
};
use state::StateDir;

use super::collect::AdminProgress;
use super::consent::{AdminRenewal, RenewalAuthorisation, confirm_share, sign_record};
use super::steps;
use crate::keys::paper::PaperShareError;
use crate::keys::share_copy::{
    CANNOT_WRITE_SHARE, CHECK_MEDIUM, NewShareCopy, ShareHandOverError, mismatch_error,
    read_back_error,
};
use crate::keys::sharefile::{self, DecryptedShare, ShareCopyOptions, ShareFileLabel};
use crate::keys::{HolderSecrets, check_plugins};
use crate::terminal::own_copy::save_beside_key;
use crate::terminal::{
    CeremonyPrompter, HolderAgreement, HolderSlot, PrompterError, ShareCopyId, allow_decline,
};

/// A plan whose `[admin]` names the holders of the next set, with its approvals. Like any plan, it is valid for only
/// one state of one D-TA.
#[derive(Clone, Copy, Debug)]
pub struct PlannedSet<'a> {
    pub plan: &'a CeremonyPlan,
    /// Proof that the plan has enough approvals.
    pub approved: &'a VerifiedApprovals,
}

impl<'a> PlannedSet<'a> {
    /// The next set. The plan must name `current`, the set in force, so that one approval can deal only one set.
    pub(super) fn next(&self, current: &HolderSet, state: &StateDir) -> Result<&'a HolderSetPlan> {
        let plan = self.plan;
        let manifest = state.chain().current();
        let next = plan.admin.as_ref().ok_or_else(|| {
            usage("the plan has no [admin] table, which must list the next admin holders")
                .remedy_is("name the next admin holders in a plan, and check the plan")
        })?;

        if plan.authority != manifest.authority {
            let message = format!("the plan is for another D-TA, {}", plan.authority);
            return Err(conflict(message).remedy_is("pass the plan that was written for this D-TA"));
        }

        if plan.follows != Some(current.set_id()) {
            let message = format!(
                "`follows` in the plan is not the id of the current admin set, {}",
                current.set_id()
            );
            return Err(conflict(message).remedy_is(
                "add that set id to the plan as `follows`, above the first table, then have the plan reviewed and \
                 approved",
            ));
        }

        // Approvers are a check on the holders, so nobody may be both.
        if let Some(both) = find_approving_holder(plan, manifest) {
            let message = format!("{both} is both an approver of this plan and a current holder");
            return Err(refused(message).remedy_is(HOLDER_APPROVES_REMEDY));
        }

        ensure_no_admin_approves(plan.approval.as_ref(), state)?;
        Ok(next)
    }
}

/// A new set whose shares are being handed out.
pub(super) struct AdminSetDeal<'a> {
    authority: &'a Name,
    plan: &'a HolderSetPlan,
    out_dir: &'a Path,
    /// Each holder slot with its share, in the order of the roster.
    slots: Vec<(HolderSlot<'a>, HolderShare)>,
    /// The shares that were read back.
    collector: ShareCollector,
    signatures: Vec<AdminSignature>,
    confirmations: BTreeMap<ShareIndex, AdminSignature>,
}

/// A new set whose holders have shown that they can decrypt their shares.
pub(super) struct NewAdminSet {
    pub(super) record: SignedAdminRecord,
    /// Reconstructed from the shares that were read back.
    pub(super) secret: QuorumSecret,
}

impl<'a> AdminSetDeal<'a> {
    /// Asks which holders attend, and splits a new secret. Also returns the set's record, for the HSMs with these serial
    /// numbers.
    pub(super) fn begin(
        (authority, chain): (&'a Name, &AdminChain),
        (plan, hsms): (&'a HolderSetPlan, Vec<Name>),
        out_dir: &'a Path,
        prompter: &mut dyn CeremonyPrompter,
    ) -> Result<(Self, AdminRecord)> {
        let (set, values) = split_new_secret(chain, plan)?;

        let slot = |(index, holder)| HolderSlot {
            set: SetKind::Admin,
            index,
            threshold: plan.threshold,
            holder,
        };
        let slots: Vec<_> = plan
            .threshold
            .indexes()
            .zip(&plan.holders)
            .map(slot)
            .collect();

        let waived = prompter.absent_holders(&slots)?;
        for HolderSlot { holder, .. } in slots.iter().filter(|slot| waived.contains(&slot.index)) {
            // A page counts only once its holder has read it back.
            if prompter
                .paper_copies()
                .iter()
                .any(|copy| copy.holder == holder.name)
            {
                return Err(PrompterError::Absent(holder.name.clone()).into());
            }
        }

        let with_share = |(slot, value): (HolderSlot<'a>, ShareValue)| {
            let share = HolderShare {
                genesis: chain.authority(),
                set_id: set.set_id(),
                epoch: set.epoch(),
                threshold: set.threshold(),
                holder: slot.holder.name.to_name(),
                value,
            };
            (slot, share)
        };
        let deal = Self {
            authority,
            plan,
            out_dir,
            slots: slots.into_iter().zip(values).map(with_share).collect(),
            collector: ShareCollector::for_set(chain.authority(), (SetKind::Admin, &set), []),
            signatures: Vec::new(),
            confirmations: BTreeMap::new(),
        };

        let record = AdminRecord {
            v: FormatVersion1,
            authority: chain.authority(),
            predecessor: chain.head(),
            set,
            hsms,
            waived,
            created: prompter.now(),
        };
        Ok((deal, record))
    }

    /// The turn of a current holder, who signs the record and takes a new share if there is one. Adds the path of every
    /// share file to `written`, even on failure.
    pub(super) fn authorise(
        &mut self,
        prompter: &mut dyn CeremonyPrompter,
        agreed: &HolderAgreement<'_, RenewalAuthorisation<'_>>,
        written: &mut Vec<PathBuf>,
    ) -> Result {
        self.signatures
            .push(sign_record(agreed).map_err(cannot_sign)?);
        match agreed.signable().0.has_share_for(agreed.key().public()) {
            true => self.hand_over(prompter, agreed, written),
            false => Ok(()),
        }
    }

    /// Calls the new holders who are here and have not taken their shares yet. Holders who are not ready, or say no, go
    /// last.
    pub(super) fn call_remaining_holders(
        &mut self,
        prompter: &mut dyn CeremonyPrompter,
        renewal: &AdminRenewal<'_>,
        written: &mut Vec<PathBuf>,
    ) -> Result {
        let is_awaited = |slot: &HolderSlot<'_>| {
            !renewal.record.waived.contains(&slot.index)
                && !self.confirmations.contains_key(&slot.index)
        };
        let slots = self.slots.iter().map(|(slot, _)| *slot);
        let mut waiting: VecDeque<_> = slots.filter(is_awaited).collect();

        while let Some(slot) = waiting.pop_front() {
            let called = self.call_holder(prompter, (slot, renewal), written);
            if !called.map_err(|error| explain_interruption(slot, error))? {
                waiting.push_back(slot);
            }
        }
        Ok(())
    }

    /// After the last turn, writes the shares of the holders who are absent, and reports every share.
    pub(super) fn complete(
        self,
        progress: &mut AdminProgress<'_>,
        renewal: &AdminRenewal<'_>,
        written: &mut Vec<PathBuf>,
    ) -> Result<NewAdminSet> {
        let AdminRecord { set, waived, .. } = &renewal.record;
        progress.record_step(steps::deal(set.threshold(), set.set_id(), set.epoch()));

        let n = set.threshold().n();
        for (slot, share) in &self.slots {
            if waived.contains(&slot.index) {
                self.write_for_absent(share, *slot, written)?;
                progress.record_step(steps::waived(slot.index, n, &slot.holder.name));
            } else {
                progress.record_step(steps::share(slot.index, n, &slot.holder.name));
            }
        }

        // Unless M new shares are known to decrypt, the new SO PIN could be lost from the start.
        if !self.collector.is_complete() {
            let have = self.collector.accepted_count();
            let need = set.threshold().m();
            let message = format!(
                "only {}; {need} are needed",
                pluralise_with(
                    have,
                    "holder of the new admin set decrypted their share",
                    "holders of the new admin set decrypted their shares"
                )
            );
            return Err(
                refused(message).remedy_is("have M of the new admin holders bring their key files")
            );
        }

        Ok(NewAdminSet {
            secret: self.collector.combine().map_err(failed)?,
            record: SignedAdminRecord {
                record: renewal.record.clone(),
                signatures: self.signatures,
                confirmations: self.confirmations.into_values().collect(),
            },
        })
    }

    /// The turn of a new holder who has given no old share. Returns whether the holder has taken the new one.
    fn call_holder(
        &mut self,
        prompter: &mut dyn CeremonyPrompter,
        (slot, renewal): (HolderSlot<'_>, &AdminRenewal<'_>),
        written: &mut Vec<PathBuf>,
    ) -> Result<bool> {
        let key = match prompter.call_holder(slot) {
            Err(PrompterError::Postponed) => return Ok(false),
            called => called?,
        };

        match allow_decline(&key, prompter.turn().take(&key, renewal))? {
            Some(agreed) => self.hand_over(prompter, &agreed, written).map(|()| true),
            None => Ok(false),
        }
    }

    /// Makes the copies of a holder's new share, and has the holder confirm it.
    fn hand_over<'r>(
        &mut self,
        prompter: &mut dyn CeremonyPrompter,
        agreed: &HolderAgreement<'_, impl AsRef<AdminRenewal<'r>>>,
        written: &mut Vec<PathBuf>,
    ) -> Result {
        let key = agreed.key();
        let mut slots = self.slots.iter();
        let own = slots.find(|(slot, _)| slot.holder.sign_key == key.public().sign_key);
        let (slot, share) = own.ok_or_else(|| cannot_sign(NotAHolder))?;

        let earlier = written.len();
        let copies = self.write_copies(share, *slot, key, prompter, written)?;
        let mut offer = |copy: &DecryptedShare| self.collector.offer(slot.index, copy.encoded());
        if !copies.first().is_some_and(|copy| offer(copy).is_accepted()) {
            return Err(mismatch_error(slot.index).remedy_is(CHECK_MEDIUM));
        }

        let files = written[earlier..].to_vec();
        save_beside_key(key, &files, prompter.turn(), written)?;

        let confirmation = confirm_share(agreed).map_err(cannot_sign)?;
        self.confirmations.insert(slot.index, confirmation);
        Ok(())
    }

    /// Writes every copy for a holder who is present, and reads each back.
    fn write_copies(
        &self,
        share: &HolderShare,
        slot: HolderSlot<'_>,
        key: &HolderSecrets,
        prompter: &mut dyn CeremonyPrompter,
        written: &mut Vec<PathBuf>,
    ) -> Result<Vec<DecryptedShare>> {
        let make = |number| {
            let medium = prompter.medium(slot, number)?;
            let pin = prompter.pin(slot, number)?;
            let copy = NewShareCopy {
                share,
                number,
                medium,
                pin: pin.as_ref(),
                recipient: &slot.holder.recipient,
                key,
                directory: self.out_dir,
                label: &self.label(share),
            };
            copy.hand_over(written, |printed| prompter.read_page(slot, printed))
                .map_err(|error| hand_over_error(slot.index, error))
        };

        (1..=self.plan.copies).map(make).collect()
    }

    /// Writes every copy for an absent holder, without a PIN. Checks only that the files can be read.
    fn write_for_absent(
        &self,
        share: &HolderShare,
        slot: HolderSlot<'_>,
        written: &mut Vec<PathBuf>,
    ) -> Result {
        for copy in 1..=self.plan.copies {
            let recipient = &slot.holder.recipient;
            let label = self.label(share);
            let path = sharefile::write(
                self.out_dir,
                ShareCopyOptions::from(copy).with_label(&label),
                share,
                recipient,
            )
            .context(CANNOT_WRITE_SHARE)?;
            written.push(path.clone());

            files::drop_page_cache(&path);
            files::read_secret(&path, sharefile::MAX_FILE_LEN)?;
        }
        Ok(())
    }

    fn label(&self, share: &HolderShare) -> ShareFileLabel {
        ShareFileLabel::new(self.authority, SetKind::Admin, &share.holder)
    }
}

fn split_new_secret(
    chain: &AdminChain,
    plan: &HolderSetPlan,
) -> Result<(HolderSet, Vec<ShareValue>)> {
    let rng = &mut UnwrapErr(SysRng);
    let epoch = chain
        .next_epoch()
        .ok_or_else(|| failed("the limit on the number of admin sets has been reached"))?;

    let secret = QuorumSecret::random(rng);
    let (values, commitments) = split(&secret, plan.threshold, rng);
    let set = plan.to_holder_set(SetId::random(rng), epoch, commitments);
    let set =
        set.map_err(|error| failed("the holder set in the plan is not valid").because(error))?;
    Ok((set, values))
}

/// The error for a command that is stopped while it waits for a holder who was said to be here. Other errors stay as
/// they are.
fn explain_interruption(slot: HolderSlot<'_>, error: Error) -> Error {
    if !matches!(
        crate::terminal::console_error(&error),
        Some(PromptError::Interrupted)
    ) {
        return error;
    }

    let name = &slot.holder.name;
    let message = format!(
        "{name} has not received a new share, so the SO PIN was not reconstructed; the old shares are still the valid ones"
    );
    error.context(message).remedy_is(format!(
        "run this command again; to continue without {name}, pass no --holder-key for {name}, and answer that \
         {name} is not here"
    ))
}

fn cannot_sign(error: NotAHolder) -> Error {
    failed("cannot sign the record").because(error)
}

fn hand_over_error(index: ShareIndex, error: ShareHandOverError<PrompterError>) -> Error {
    match error {
        ShareHandOverError::Write(error) => Error::from(error).context(CANNOT_WRITE_SHARE),
        ShareHandOverError::ReadBack(error) => {
            read_back_error(index, error).remedy_is(CHECK_MEDIUM)
        }
        ShareHandOverError::Differs(_) => mismatch_error(index).remedy_is(CHECK_MEDIUM),
        ShareHandOverError::Paper(error) => error.into(),
        ShareHandOverError::NotRead(error) => error.into(),
    }
}

/// Refuses a PIN or page for a copy that the set does not have, so nobody believes it took effect.
pub(super) fn ensure_copies_planned(
    prompter: &dyn CeremonyPrompter,
    plan: &HolderSetPlan,
) -> Result {
    let stray = |copies: &[ShareCopyId]| {
        let is_planned = |copy: &ShareCopyId| {
            (1..=plan.copies).contains(&copy.number)
                && plan.holders.iter().any(|holder| holder.name == copy.holder)
        };
        let stray = copies.iter().find(|copy| !is_planned(copy))?;
        Some((stray.holder.to_name(), stray.number))
    };

    let message = if let Some((holder, copy)) = stray(&prompter.copies_with_pins()) {
        format!(
            "a PIN was given for copy {copy} of the share for {holder}, but the new admin set has no such copy"
        )
    } else if let Some((holder, copy)) = stray(prompter.paper_copies()) {
        format!(
            "copy {copy} for {holder} was requested on paper, but the new admin set has no such copy"
        )
    } else {
        return Ok(());
    };

    let remedy = "check the holders' names and the number of copies; nothing was changed";
    Err(usage(message).remedy_is(remedy))
}

/// Checks that every copy can be encrypted, before the SO PIN is reconstructed. An absent holder's share needs the
/// plugin too.
pub(super) fn check_hardware_keys(prompter: &dyn CeremonyPrompter, plan: &HolderSetPlan) -> Result {
    if prompter
        .paper_copies()
        .iter()
        .any(|copy| plan.has_hardware_key(&copy.holder))
    {
        return Err(PaperShareError::PluginRecipient.into());
    }

    Ok(check_plugins(plan)?)
}

#[cfg(test)]
mod tests;
