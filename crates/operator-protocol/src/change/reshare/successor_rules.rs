//! Whether a plan and its manifest may follow the current manifest. Authority, holders and verifier apply the same rules.

use base::hsm_seal::SealMechanism;
use quorum::{Holder, HolderSet, HsmKey, Manifest, SetKind};

use super::error::HolderNotWaivable;
use crate::change::{ChangePlan, ProposalError};
use crate::holder::HolderName;
use crate::plan::{self, CeremonyPlan, HolderSetPlan, PlanMistakes};
use crate::session::SessionPurpose;
use crate::steps::CeremonyStep;

impl ChangePlan for CeremonyPlan {
    fn read(text: &str) -> Result<Self, PlanMistakes> {
        plan::parse_plan(text)
    }

    fn purpose(&self) -> SessionPurpose {
        SessionPurpose::Reshare
    }

    fn check_against(&self, in_force: &Manifest) -> Result<(), ProposalError> {
        if self.authority != in_force.authority {
            return Err(ProposalError::PlanMismatch("authority"));
        }

        // Each HSM keeps its sealing method. A plan may omit it, but must not name a different one.
        let differs = |key: &HsmKey| {
            key.hsm.as_str() == self.token.serial && key.seal.mechanism() != self.token.seal
        };
        if self.token.seal != SealMechanism::AesGcm && in_force.hsm_keys.iter().any(differs) {
            return Err(ProposalError::PlanMismatch("sealing method"));
        }

        if self.admin.is_some() {
            return Err(ProposalError::AdminSet);
        }

        let current = in_force.hash();
        if self.succeeds != Some(current) {
            return Err(ProposalError::OtherPredecessor(current));
        }

        // A plan that was copied from an earlier one must not give up backups unnoticed.
        let epoch = in_force.unlock.epoch();
        if self
            .forget_backups_before
            .is_some_and(|named| named != u64::from(epoch.number()))
        {
            return Err(ProposalError::ForgetsOtherEpoch(epoch));
        }

        if let Some(both) = find_approving_holder(self, in_force) {
            return Err(ProposalError::HolderApproves(both.to_owned()));
        }

        // A newly dealt recovery quorum was checked when the plan was read. One that stays is not in the plan, so check it here.
        match (&self.domain, in_force.set(SetKind::Domain)) {
            (None, Some(kept)) => {
                Ok(self.ensure_no_shared_holder(SetKind::Unlock, (SetKind::Domain, kept))?)
            }
            _ => Ok(()),
        }
    }

    fn check_successor(&self, next: &Manifest, current: &Manifest) -> Result<(), ProposalError> {
        check_next_epoch(next, current)?;
        if next.suites != Some(self.suite_names()) {
            return Err(ProposalError::PlanMismatch("suites"));
        }
        if let Some(part) = plan_mismatch(self, next, current) {
            return Err(ProposalError::PlanMismatch(part));
        }
        Ok(next.check_set_id()?)
    }

    fn plan_checked_step(&self) -> CeremonyStep {
        let authority = &self.authority;
        let threshold = self.unlock.threshold;
        let line = format!(
            "plan for {authority} checked: {threshold}, sha256 {}",
            self.hash
        );
        CeremonyStep::new("plan", line)
    }
}

fn check_next_epoch(next: &Manifest, current: &Manifest) -> Result<(), ProposalError> {
    let hsms = |manifest: &Manifest| -> Vec<_> {
        let keys = manifest.hsm_keys.iter();
        keys.map(|key| {
            (
                key.hsm.clone(),
                key.token_label.clone(),
                key.seal.mechanism(),
            )
        })
        .collect()
    };

    let is_same = |(new, old): (&HsmKey, &HsmKey)| {
        new.key_label == old.key_label || (!new.seal.is_aes_gcm() && new.seal == old.seal)
    };
    let reused = next.hsm_keys.iter().zip(&current.hsm_keys).any(is_same);

    let mismatches = [
        ("predecessor", next.predecessor != Some(current.hash())),
        ("authority", next.authority != current.authority),
        ("admin set", next.admin != current.admin),
        ("authorisation", next.authorised_by.is_some()),
        (
            "epoch",
            current.unlock.epoch().next() != Some(next.unlock.epoch()),
        ),
        ("set id", next.unlock.set_id() == current.unlock.set_id()),
        ("HSMs", hsms(next) != hsms(current)),
        ("seal key", reused),
        ("node keys", next.node_keys != current.node_keys),
        ("check value", next.check_value == current.check_value),
    ];

    match mismatches.iter().find(|(_, wrong)| *wrong) {
        Some((what, _)) => Err(ProposalError::InvalidSuccessor(what)),
        None => Ok(()),
    }
}

/// Checks that the new holder `name` may be waived.
///
/// # Errors
/// [`ProposalError::NotWaivable`]
pub fn check_waivable(plan: &CeremonyPlan, name: &str) -> Result<(), ProposalError> {
    let mut holders = plan.unlock.holders.iter();
    match holders.find(|holder| holder.name.as_str() == name) {
        Some(holder) if holder.recipient.plugin().is_some() => {
            Err(HolderNotWaivable(holder.name.to_name()).into())
        }
        _ => Ok(()),
    }
}

/// Finds an approver who is also a current holder, unless the plan allows that. The plan's own rosters are checked when
/// it is read.
pub fn find_approving_holder<'p>(plan: &'p CeremonyPlan, in_force: &Manifest) -> Option<&'p str> {
    let holders = in_force.sets().flat_map(|(_, set)| set.roster());
    let keys = holders.map(|holder| holder.sign_key);
    let both = plan.approval.as_ref()?.approver_among(keys);
    both.map(HolderName::as_str)
}

/// The first way in which the sets of `next` differ from the plan. The recovery quorum must stay the same if the plan has
/// none.
fn plan_mismatch(plan: &CeremonyPlan, next: &Manifest, before: &Manifest) -> Option<&'static str> {
    let names = ("M of N", "roster");
    if let Some(part) = set_mismatch(&plan.unlock, &next.unlock, names) {
        return Some(part);
    }

    let names = (
        "M of N of the recovery quorum",
        "roster of the recovery quorum",
    );
    match (&plan.domain, &next.domain) {
        (None, kept) => (*kept != before.domain).then_some("recovery quorum"),
        (Some(_), None) => Some("recovery quorum"),
        (Some(_), kept) if *kept == before.domain => Some("recovery quorum"),
        (Some(planned), Some(domain)) => set_mismatch(planned, &domain.set, names),
    }
}

fn set_mismatch(
    planned: &HolderSetPlan,
    set: &HolderSet,
    (threshold, roster): (&'static str, &'static str),
) -> Option<&'static str> {
    if set.threshold() != planned.threshold {
        return Some(threshold);
    }

    let same = |(holder, planned): (&Holder, &crate::plan::PlannedHolder)| {
        holder.name == planned.name.to_name()
            && holder.sign_key == planned.sign_key
            && holder.recipient == planned.recipient.to_recipient()
    };
    let all = set.roster().iter().zip(&planned.holders).all(same);
    (!all).then_some(roster)
}
