//! Deals a new admin set: writes the shares, reads them back, has the holders confirm them, and signs the set's record.

use std::path::{Path, PathBuf};

use base::error::{Context, conflict, failed, refused, usage};
use base::{Error, Result, files};
use control::apart::keep_from_approvers;
use control::approval::Approved;
use control::change::HOLDER_APPROVES_REMEDY;
use control::change::reshare::holder_who_approves;
use control::plan::{Plan, SetPlan};
use getrandom::SysRng;
use getrandom::rand_core::UnwrapErr;
use quorum::{
    AdminChain, AdminRecord, AdminSignature, Collector, Name, NotAHolder, QuorumSecret,
    SetDescription, SetId, SetKind, Share, ShareIndex, ShareValue, SignedAdminRecord, Version1,
    confirm_admin_share, split,
};
use state::StateDir;

use super::collect::{Quorum, Stage};
use super::steps;
use crate::keys::hand_over::{
    CANNOT_WRITE_SHARE, CHECK_MEDIUM, HandOverError, NewCopy, differs, not_read_back,
};
use crate::keys::paper::PaperError;
use crate::keys::sharefile::{self, OpenedShare, ShareCopy, ShareLabel};
use crate::keys::{HolderSecrets, try_plugins};
use crate::terminal::{CopyName, Prompter, PrompterError, Seat};

/// A plan whose `[admin]` names the holders of the next set, with its approvals. Like any plan, it is valid for only
/// one state of one D-TA.
#[derive(Clone, Copy, Debug)]
pub struct PlannedSet<'a> {
    pub plan: &'a Plan,
    /// Proof that the plan has enough approvals.
    pub approved: &'a Approved,
}

impl<'a> PlannedSet<'a> {
    /// The next set. The plan must name `current`, the set in force, so that one approval can deal only one set.
    pub(super) fn next(&self, current: &SetDescription, state: &StateDir) -> Result<&'a SetPlan> {
        let (plan, manifest) = (self.plan, state.chain().current());
        let next = plan.admin.as_ref().ok_or_else(|| {
            usage("the plan has no [admin] table, so it does not say who gets the next admin set")
                .remedy_is("name the next admin holders in a plan, and check it")
        })?;
        if plan.authority != manifest.authority {
            let message = format!("the plan is for another D-TA, {}", plan.authority);
            return Err(conflict(message).remedy_is("pass the plan that was written for this D-TA"));
        }
        if plan.follows != Some(current.set_id()) {
            let message = format!(
                "the plan does not follow the current admin set, {}",
                current.set_id()
            );
            return Err(conflict(message).remedy_is(
                "add that set id to the plan as `follows`, above the first table, then have the plan reviewed and \
                 approved",
            ));
        }
        if let Some(both) = holder_who_approves(plan, manifest) {
            let message = format!("{both} is both an approver of this plan and a current holder");
            return Err(refused(message).remedy_is(HOLDER_APPROVES_REMEDY));
        }
        keep_from_approvers(plan.approval.as_ref(), state)?;
        Ok(next)
    }
}

/// The set to deal, and the holders who authorise it.
pub(super) struct Deal<'a> {
    pub(super) authority: &'a Name,
    pub(super) chain: &'a AdminChain,
    pub(super) plan: &'a SetPlan,
    /// The serial numbers of the HSMs that the set is for.
    pub(super) hsms: Vec<Name>,
    pub(super) out_dir: &'a Path,
    /// The M holders of the previous set.
    pub(super) old: &'a Quorum,
}

/// A new set that its holders can open.
pub(super) struct Fresh {
    pub(super) record: SignedAdminRecord,
    /// Reconstructed from the shares that were read back.
    pub(super) secret: QuorumSecret,
}

impl Deal<'_> {
    /// Deals the set. Adds the path of every share file to `written`, even on failure.
    pub(super) fn perform(
        &self,
        stage: &mut Stage<'_>,
        written: &mut Vec<PathBuf>,
    ) -> Result<Fresh> {
        let (set, values) = self.split()?;
        stage.done(steps::deal(set.threshold(), set.set_id(), set.epoch()));
        let authority = self.chain.authority();
        let mut collector = Collector::for_set(authority, (SetKind::Admin, &set), []);
        let mut confirmations = Vec::new();
        let mut waived = Vec::new();
        for ((holder, planned), value) in set.roster().iter().zip(&self.plan.holders).zip(values) {
            let share = Share {
                genesis: authority,
                set_id: set.set_id(),
                epoch: set.epoch(),
                threshold: set.threshold(),
                holder: holder.name.clone(),
                value,
            };
            let (index, n, name) = (holder.index, set.threshold().n(), &holder.name);
            let seat = Seat {
                set: SetKind::Admin,
                index,
                threshold: set.threshold(),
                holder: planned,
            };
            match self.key_of(stage, seat)? {
                Some(key) => {
                    let copies = self.make_copies(&share, seat, &key, stage.prompter, written)?;
                    let mut offer = |copy: &OpenedShare| collector.offer(index, copy.encoded());
                    if !copies.first().is_some_and(|copy| offer(copy).is_accepted()) {
                        return Err(differs(index).remedy_is(CHECK_MEDIUM));
                    }
                    let confirmed = confirm_admin_share(&authority, &set, key.signing_key());
                    confirmations.push(confirmed.map_err(cannot_sign)?);
                    stage.done(steps::share(index, n, name));
                }
                None => {
                    // A page counts only once its holder has read it back.
                    let mut papers = stage.prompter.papers_ordered().iter();
                    if papers.any(|copy| copy.holder == planned.name) {
                        return Err(PrompterError::Absent(planned.name.clone()).into());
                    }
                    self.leave(&share, seat, written)?;
                    waived.push(holder.index);
                    stage.done(steps::waived(index, n, name));
                }
            }
        }
        if !collector.is_complete() {
            let (have, need) = (collector.have(), set.threshold().m());
            let message = format!(
                "only {have} holders of the new admin set opened their shares; {need} are needed"
            );
            return Err(
                refused(message).remedy_is("have M holders of the new set bring their keys")
            );
        }
        let secret = collector.combine().map_err(failed)?;
        let record = AdminRecord {
            v: Version1,
            authority,
            predecessor: self.chain.head(),
            set,
            hsms: self.hsms.clone(),
            waived,
            created: stage.prompter.now(),
        };
        let signed = self.sign(record, confirmations)?;
        Ok(Fresh {
            record: signed,
            secret,
        })
    }

    fn split(&self) -> Result<(SetDescription, Vec<ShareValue>)> {
        let rng = &mut UnwrapErr(SysRng);
        let epoch = self
            .chain
            .next_epoch()
            .ok_or_else(|| failed("the limit on the number of admin sets has been reached"))?;
        let secret = QuorumSecret::random(rng);
        let (values, commitments) = split(&secret, self.plan.threshold, rng);
        let set_id = SetId::random(rng);
        let set = self.plan.describe(set_id, epoch, commitments);
        let set = set.map_err(|error| failed("the planned set is not valid").because(error))?;
        Ok((set, values))
    }

    /// A holder's key. Asks for it unless the holder already opened it to enter an old share.
    fn key_of(&self, stage: &mut Stage<'_>, seat: Seat<'_>) -> Result<Option<HolderSecrets>> {
        let is_it = |key: &&HolderSecrets| key.public().sign_key == seat.holder.sign_key;
        match self.old.keys.iter().find(is_it) {
            Some(key) => Ok(Some(key.twin())),
            None => Ok(stage.prompter.call_if_here(seat)?),
        }
    }

    /// Writes every copy for a holder who is present, and reads each back.
    fn make_copies(
        &self,
        share: &Share,
        seat: Seat<'_>,
        key: &HolderSecrets,
        prompter: &mut dyn Prompter,
        written: &mut Vec<PathBuf>,
    ) -> Result<Vec<OpenedShare>> {
        let make = |number| {
            let (medium, pin) = (prompter.medium(seat, number)?, prompter.pin(seat, number)?);
            let copy = NewCopy {
                share,
                number,
                medium,
                pin: pin.as_ref(),
                recipient: &seat.holder.recipient,
                key,
                directory: self.out_dir,
                label: &self.label(share),
            };
            copy.hand_over(written, |printed| prompter.read_page(seat, printed))
                .map_err(|error| not_handed_over(seat.index, error))
        };
        (1..=self.plan.copies).map(make).collect()
    }

    /// Writes every copy for an absent holder, without a PIN. Checks only that the files can be read.
    fn leave(&self, share: &Share, seat: Seat<'_>, written: &mut Vec<PathBuf>) -> Result {
        for copy in 1..=self.plan.copies {
            let recipient = &seat.holder.recipient;
            let label = self.label(share);
            let path = sharefile::write(
                self.out_dir,
                ShareCopy::from(copy).labelled(&label),
                share,
                recipient,
            )
            .context(CANNOT_WRITE_SHARE)?;
            written.push(path.clone());
            files::forget_cached(&path);
            files::read_secret(&path, sharefile::LONGEST_FILE)?;
        }
        Ok(())
    }

    fn label(&self, share: &Share) -> ShareLabel {
        ShareLabel::new(self.authority, SetKind::Admin, &share.holder)
    }

    fn sign(
        &self,
        record: AdminRecord,
        confirmations: Vec<AdminSignature>,
    ) -> Result<SignedAdminRecord> {
        let before = self.chain.current();
        let signatures = self
            .old
            .keys
            .iter()
            .map(|key| record.sign(before, key.signing_key()))
            .collect::<Result<_, _>>()
            .map_err(cannot_sign)?;
        Ok(SignedAdminRecord {
            record,
            signatures,
            confirmations,
        })
    }
}

fn cannot_sign(error: NotAHolder) -> Error {
    failed("cannot sign the record").because(error)
}

fn not_handed_over(index: ShareIndex, error: HandOverError<PrompterError>) -> Error {
    match error {
        HandOverError::Write(error) => Error::from(error).context(CANNOT_WRITE_SHARE),
        HandOverError::ReadBack(error) => not_read_back(index, error).remedy_is(CHECK_MEDIUM),
        HandOverError::Differs(_) => differs(index).remedy_is(CHECK_MEDIUM),
        HandOverError::Paper(error) => error.into(),
        HandOverError::NotRead(error) => error.into(),
    }
}

/// Refuses a PIN or page for a copy that the set does not have, so nobody believes it took effect.
pub(super) fn refuse_stray_copies(prompter: &dyn Prompter, plan: &SetPlan) -> Result {
    let stray = |copies: &[CopyName]| {
        let is_planned = |copy: &CopyName| {
            (1..=plan.copies).contains(&copy.number)
                && plan.holders.iter().any(|holder| holder.name == copy.holder)
        };
        let stray = copies.iter().find(|copy| !is_planned(copy))?;
        Some((stray.holder.to_name(), stray.number))
    };
    let message = if let Some((holder, copy)) = stray(&prompter.pins_given()) {
        format!(
            "a PIN was given for copy {copy} of the share for {holder}, but the new set has no such copy"
        )
    } else if let Some((holder, copy)) = stray(prompter.papers_ordered()) {
        format!("copy {copy} for {holder} was requested on paper, but the new set has no such copy")
    } else {
        return Ok(());
    };
    let remedy = "check the holders' names and the number of copies; nothing was changed";
    Err(usage(message).remedy_is(remedy))
}

/// Checks that every copy can be sealed, before the SO PIN is assembled. An absent holder's share needs the plugin too.
pub(super) fn check_hardware_keys(prompter: &dyn Prompter, plan: &SetPlan) -> Result {
    if prompter
        .papers_ordered()
        .iter()
        .any(|copy| plan.has_hardware_key(&copy.holder))
    {
        return Err(PaperError::PluginRecipient.into());
    }
    Ok(try_plugins(plan)?)
}
