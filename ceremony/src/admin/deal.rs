//! Deals a new admin set: writes the shares, reads them back, and collects the signatures for the set's record.
//!
//! The record is complete before the first holder is called, with the holders who are absent. So a current holder sees
//! it, signs it, and takes a new share in one turn.

use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};

use base::error::{Context, conflict, failed, refused, usage};
use base::words::agreeing;
use base::{Error, Result, files};
use cli_support::console::ConsoleError;
use getrandom::SysRng;
use getrandom::rand_core::UnwrapErr;
use operator_protocol::apart::keep_from_approvers;
use operator_protocol::approval::Approved;
use operator_protocol::change::HOLDER_APPROVES_REMEDY;
use operator_protocol::change::reshare::holder_who_approves;
use operator_protocol::plan::{Plan, SetPlan};
use quorum::{
    AdminChain, AdminRecord, AdminSignature, Collector, Name, NotAHolder, QuorumSecret,
    SetDescription, SetId, SetKind, Share, ShareIndex, ShareValue, SignedAdminRecord, Version1,
    split,
};
use state::StateDir;

use super::asked::{Authorising, Renewal, confirm_share, sign_record};
use super::collect::Stage;
use super::steps;
use crate::keys::hand_over::{
    CANNOT_WRITE_SHARE, CHECK_MEDIUM, HandOverError, NewCopy, differs, not_read_back,
};
use crate::keys::paper::PaperError;
use crate::keys::sharefile::{self, OpenedShare, ShareCopy, ShareLabel};
use crate::keys::{HolderSecrets, try_plugins};
use crate::terminal::{Agreed, CopyName, Prompter, PrompterError, Seat, forgive_no};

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
        let plan = self.plan;
        let manifest = state.chain().current();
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

/// A new set whose shares are being handed out.
pub(super) struct Deal<'a> {
    authority: &'a Name,
    plan: &'a SetPlan,
    out_dir: &'a Path,
    /// Each holder slot with its share, in the order of the roster.
    seats: Vec<(Seat<'a>, Share)>,
    /// The shares that were read back.
    collector: Collector,
    signatures: Vec<AdminSignature>,
    confirmations: BTreeMap<ShareIndex, AdminSignature>,
}

/// A new set whose holders have shown that they can decrypt their shares.
pub(super) struct Fresh {
    pub(super) record: SignedAdminRecord,
    /// Reconstructed from the shares that were read back.
    pub(super) secret: QuorumSecret,
}

impl<'a> Deal<'a> {
    /// Asks which holders attend, and splits a new secret. Also returns the set's record, for the HSMs with these serial
    /// numbers.
    pub(super) fn begin(
        (authority, chain): (&'a Name, &AdminChain),
        (plan, hsms): (&'a SetPlan, Vec<Name>),
        out_dir: &'a Path,
        prompter: &mut dyn Prompter,
    ) -> Result<(Self, AdminRecord)> {
        let (set, values) = split_anew(chain, plan)?;

        let seat = |(index, holder)| Seat {
            set: SetKind::Admin,
            index,
            threshold: plan.threshold,
            holder,
        };
        let seats: Vec<_> = plan
            .threshold
            .indexes()
            .zip(&plan.holders)
            .map(seat)
            .collect();

        let waived = prompter.absent(&seats)?;
        for Seat { holder, .. } in seats.iter().filter(|seat| waived.contains(&seat.index)) {
            // A page counts only once its holder has read it back.
            if prompter
                .papers_ordered()
                .iter()
                .any(|copy| copy.holder == holder.name)
            {
                return Err(PrompterError::Absent(holder.name.clone()).into());
            }
        }

        let with_share = |(seat, value): (Seat<'a>, ShareValue)| {
            let share = Share {
                genesis: chain.authority(),
                set_id: set.set_id(),
                epoch: set.epoch(),
                threshold: set.threshold(),
                holder: seat.holder.name.to_name(),
                value,
            };
            (seat, share)
        };
        let deal = Self {
            authority,
            plan,
            out_dir,
            seats: seats.into_iter().zip(values).map(with_share).collect(),
            collector: Collector::for_set(chain.authority(), (SetKind::Admin, &set), []),
            signatures: Vec::new(),
            confirmations: BTreeMap::new(),
        };

        let record = AdminRecord {
            v: Version1,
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
        prompter: &mut dyn Prompter,
        agreed: &Agreed<'_, Authorising<'_>>,
        written: &mut Vec<PathBuf>,
    ) -> Result {
        self.signatures
            .push(sign_record(agreed).map_err(cannot_sign)?);
        match agreed.matter().0.is_for(agreed.key().public()) {
            true => self.hand_over(prompter, agreed, written),
            false => Ok(()),
        }
    }

    /// Calls the new holders who are here and have not taken their shares yet. Holders who are not ready, or say no, go
    /// last.
    pub(super) fn call_the_rest(
        &mut self,
        prompter: &mut dyn Prompter,
        renewal: &Renewal<'_>,
        written: &mut Vec<PathBuf>,
    ) -> Result {
        let is_awaited = |seat: &Seat<'_>| {
            !renewal.record.waived.contains(&seat.index)
                && !self.confirmations.contains_key(&seat.index)
        };
        let seats = self.seats.iter().map(|(seat, _)| *seat);
        let mut waiting: VecDeque<_> = seats.filter(is_awaited).collect();

        while let Some(seat) = waiting.pop_front() {
            let called = self.call(prompter, (seat, renewal), written);
            if !called.map_err(|error| not_taken(seat, error))? {
                waiting.push_back(seat);
            }
        }
        Ok(())
    }

    /// After the last turn, writes the shares of the holders who are absent, and reports every share.
    pub(super) fn complete(
        self,
        stage: &mut Stage<'_>,
        renewal: &Renewal<'_>,
        written: &mut Vec<PathBuf>,
    ) -> Result<Fresh> {
        let AdminRecord { set, waived, .. } = &renewal.record;
        stage.done(steps::deal(set.threshold(), set.set_id(), set.epoch()));

        let n = set.threshold().n();
        for (seat, share) in &self.seats {
            if waived.contains(&seat.index) {
                self.leave(share, *seat, written)?;
                stage.done(steps::waived(seat.index, n, &seat.holder.name));
            } else {
                stage.done(steps::share(seat.index, n, &seat.holder.name));
            }
        }

        if !self.collector.is_complete() {
            let have = self.collector.have();
            let need = set.threshold().m();
            let message = format!(
                "only {}; {need} are needed",
                agreeing(
                    have,
                    "holder of the new admin set opened their share",
                    "holders of the new admin set opened their shares"
                )
            );
            return Err(
                refused(message).remedy_is("have M holders of the new set bring their keys")
            );
        }

        Ok(Fresh {
            secret: self.collector.combine().map_err(failed)?,
            record: SignedAdminRecord {
                record: renewal.record.clone(),
                signatures: self.signatures,
                confirmations: self.confirmations.into_values().collect(),
            },
        })
    }

    /// The turn of a new holder who has given no old share. Returns whether the holder has taken the new one.
    fn call(
        &mut self,
        prompter: &mut dyn Prompter,
        (seat, renewal): (Seat<'_>, &Renewal<'_>),
        written: &mut Vec<PathBuf>,
    ) -> Result<bool> {
        let key = match prompter.call(seat) {
            Err(PrompterError::Later) => return Ok(false),
            called => called?,
        };

        match forgive_no(&key, prompter.turn().take(&key, renewal))? {
            Some(agreed) => self.hand_over(prompter, &agreed, written).map(|()| true),
            None => Ok(false),
        }
    }

    /// Makes the copies of a holder's new share, and has the holder confirm it.
    fn hand_over<'r>(
        &mut self,
        prompter: &mut dyn Prompter,
        agreed: &Agreed<'_, impl AsRef<Renewal<'r>>>,
        written: &mut Vec<PathBuf>,
    ) -> Result {
        let key = agreed.key();
        let mut seats = self.seats.iter();
        let own = seats.find(|(seat, _)| seat.holder.sign_key == key.public().sign_key);
        let (seat, share) = own.ok_or_else(|| cannot_sign(NotAHolder))?;

        let copies = self.make_copies(share, *seat, key, prompter, written)?;
        let mut offer = |copy: &OpenedShare| self.collector.offer(seat.index, copy.encoded());
        if !copies.first().is_some_and(|copy| offer(copy).is_accepted()) {
            return Err(differs(seat.index).remedy_is(CHECK_MEDIUM));
        }

        let confirmation = confirm_share(agreed).map_err(cannot_sign)?;
        self.confirmations.insert(seat.index, confirmation);
        Ok(())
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
            let medium = prompter.medium(seat, number)?;
            let pin = prompter.pin(seat, number)?;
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
}

fn split_anew(chain: &AdminChain, plan: &SetPlan) -> Result<(SetDescription, Vec<ShareValue>)> {
    let rng = &mut UnwrapErr(SysRng);
    let epoch = chain
        .next_epoch()
        .ok_or_else(|| failed("the limit on the number of admin sets has been reached"))?;

    let secret = QuorumSecret::random(rng);
    let (values, commitments) = split(&secret, plan.threshold, rng);
    let set = plan.describe(SetId::random(rng), epoch, commitments);
    let set = set.map_err(|error| failed("the planned set is not valid").because(error))?;
    Ok((set, values))
}

/// The error for a command that is stopped while it waits for a holder who was said to be here. Other errors stay as
/// they are.
fn not_taken(seat: Seat<'_>, error: Error) -> Error {
    if !matches!(
        crate::terminal::unanswered(&error),
        Some(ConsoleError::BrokenOff)
    ) {
        return error;
    }

    let name = &seat.holder.name;
    let message = format!(
        "{name} has not taken a new share, so the SO PIN was not put together; the old shares are still the valid ones"
    );
    error.context(message).remedy_is(format!(
        "run this command again; to go on without {name}, pass no --holder-key for {name}, and answer that {name} is \
         not here"
    ))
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

/// Checks that every copy can be encrypted, before the SO PIN is reconstructed. An absent holder's share needs the
/// plugin too.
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

#[cfg(test)]
mod tests;
