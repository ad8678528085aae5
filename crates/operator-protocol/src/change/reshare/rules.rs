//! Whether a plan and its manifest may follow the current manifest. Authority, holders and verifier apply the same rules.

use base::seal::SealWay;
use quorum::{Holder, HsmKey, Manifest, SetDescription, SetKind};

use super::error::NotWaivable;
use crate::change::{ChangePlan, ExamineError};
use crate::holder::HolderName;
use crate::plan::{self, Mistakes, Plan, SetPlan};
use crate::session::SessionPurpose;
use crate::steps::Step;

impl ChangePlan for Plan {
    fn read(text: &str) -> Result<Self, Mistakes> {
        plan::check(text)
    }

    fn purpose(&self) -> SessionPurpose {
        SessionPurpose::Reshare
    }

    fn check_against(&self, in_force: &Manifest) -> Result<(), ExamineError> {
        if self.authority != in_force.authority {
            return Err(ExamineError::NotThePlan("authority"));
        }

        // Each HSM keeps its sealing method. A plan may omit it, but must not name a different one.
        let differs = |key: &HsmKey| {
            key.hsm.as_str() == self.token.serial && key.seal.way() != self.token.seal
        };
        if self.token.seal != SealWay::AesGcm && in_force.hsm_keys.iter().any(differs) {
            return Err(ExamineError::NotThePlan("sealing method"));
        }

        if self.admin.is_some() {
            return Err(ExamineError::AdminSet);
        }

        let current = in_force.hash();
        if self.succeeds != Some(current) {
            return Err(ExamineError::OtherPredecessor(current));
        }

        if let Some(both) = holder_who_approves(self, in_force) {
            return Err(ExamineError::HolderApproves(both.to_owned()));
        }

        // A newly dealt domain set was checked when the plan was read. One that stays is not in the plan, so check it here.
        match (&self.domain, in_force.set(SetKind::Domain)) {
            (None, Some(kept)) => Ok(self.check_apart(SetKind::Unlock, (SetKind::Domain, kept))?),
            _ => Ok(()),
        }
    }

    fn check_successor(&self, next: &Manifest, current: &Manifest) -> Result<(), ExamineError> {
        check_next_epoch(next, current)?;
        if next.suites != Some(self.suite_names()) {
            return Err(ExamineError::NotThePlan("suites"));
        }
        if let Some(part) = differs_from(self, next, current) {
            return Err(ExamineError::NotThePlan(part));
        }
        Ok(next.check_set_id()?)
    }

    fn checked(&self) -> Step {
        let authority = &self.authority;
        let threshold = self.unlock.threshold;
        let line = format!(
            "plan for {authority} checked: {threshold}, sha256 {}",
            self.hash
        );
        Step::new("plan", line)
    }
}

fn check_next_epoch(next: &Manifest, current: &Manifest) -> Result<(), ExamineError> {
    let hsms = |manifest: &Manifest| -> Vec<_> {
        let keys = manifest.hsm_keys.iter();
        keys.map(|key| (key.hsm.clone(), key.token_label.clone(), key.seal.way()))
            .collect()
    };

    let is_same = |(new, old): (&HsmKey, &HsmKey)| {
        new.key_label == old.key_label || (!new.seal.is_aes_gcm() && new.seal == old.seal)
    };
    let reused = next.hsm_keys.iter().zip(&current.hsm_keys).any(is_same);

    let faults = [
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

    match faults.iter().find(|(_, wrong)| *wrong) {
        Some((what, _)) => Err(ExamineError::NoSuccessor(what)),
        None => Ok(()),
    }
}

/// Checks that the new holder `name` may be waived.
///
/// # Errors
/// [`ExamineError::NotWaivable`]
pub fn check_waivable(plan: &Plan, name: &str) -> Result<(), ExamineError> {
    let mut holders = plan.unlock.holders.iter();
    match holders.find(|holder| holder.name.as_str() == name) {
        Some(holder) if holder.recipient.plugin().is_some() => {
            Err(NotWaivable(holder.name.to_name()).into())
        }
        _ => Ok(()),
    }
}

/// Finds an approver who is also a current holder, unless the plan allows that. The plan's own rosters are checked when
/// it is read.
pub fn holder_who_approves<'p>(plan: &'p Plan, in_force: &Manifest) -> Option<&'p str> {
    let holders = in_force.sets().flat_map(|(_, set)| set.roster());
    let keys = holders.map(|holder| holder.sign_key);
    let both = plan.approval.as_ref()?.approver_among(keys);
    both.map(HolderName::as_str)
}

/// The first way in which the sets of `next` differ from the plan. The domain set must stay the same if the plan has
/// none.
fn differs_from(plan: &Plan, next: &Manifest, before: &Manifest) -> Option<&'static str> {
    let names = ("M of N", "roster");
    if let Some(part) = differs(&plan.unlock, &next.unlock, names) {
        return Some(part);
    }

    let names = ("M of N of the domain set", "roster of the domain set");
    match (&plan.domain, &next.domain) {
        (None, kept) => (*kept != before.domain).then_some("domain set"),
        (Some(_), None) => Some("domain set"),
        (Some(_), kept) if *kept == before.domain => Some("domain set"),
        (Some(planned), Some(domain)) => differs(planned, &domain.set, names),
    }
}

fn differs(
    planned: &SetPlan,
    set: &SetDescription,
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
