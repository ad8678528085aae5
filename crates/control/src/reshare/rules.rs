//! Whether a plan and its manifest may follow the current manifest. Authority, holders and verifier apply the same rules.

use base::seal::SealWay;
use quorum::{Holder, HsmKey, Manifest, NotAHolder, SetDescription, SetKind};

use super::error::NotWaivable;
use crate::approval::NotApproved;
use crate::holder::HolderName;
use crate::plan::{HoldsTwo, Plan, SetPlan};

/// Why a holder's tool refuses to sign a proposal.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ExamineError {
    /// Not signed by a node of the current manifest.
    #[error("the proposal is not signed by a node of this authority")]
    NotSigned,
    #[error("the proposal belongs to a different session")]
    OtherSession,
    /// The plan requires approvals that the authority did not receive.
    #[error(transparent)]
    NotApproved(#[from] NotApproved),
    #[error("the proposal does not match the plan: {0} differs")]
    NotThePlan(&'static str),
    #[error("the plan deals an admin set, which has its own chain and is not part of a reshare")]
    AdminSet,
    #[error("{0} is both an approver of this plan and a current holder")]
    HolderApproves(String),
    #[error(transparent)]
    HoldsTwo(#[from] HoldsTwo),
    #[error("the plan does not succeed the current manifest, {0}")]
    OtherPredecessor(quorum::ManifestHash),
    #[error("the proposed manifest cannot follow the current one: {0} differs")]
    NoSuccessor(&'static str),
    #[error("cannot sign the manifest")]
    NotAHolder(#[from] NotAHolder),
    #[error(transparent)]
    NotWaivable(#[from] NotWaivable),
}

impl ExamineError {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::OtherPredecessor(_) => {
                Some("set `succeeds` in the plan to the hash of the current manifest")
            }
            Self::HolderApproves(_) => Some(HOLDER_APPROVES_REMEDY),
            Self::HoldsTwo(error) => Some(error.remedy()),
            Self::AdminSet => Some(
                "remove [admin] from the plan; use `dta ceremony admin` to renew the admin set",
            ),
            Self::NotApproved(_) => Some("do not sign; this plan is not approved yet"),
            Self::NotAHolder(_) => Some("use the key of a holder in the current set"),
            Self::NotWaivable(error) => error.remedy(),
            _ => Some("do not sign; tell the operator and the other holders"),
        }
    }
}

/// The remedy when an approver is also a holder.
pub const HOLDER_APPROVES_REMEDY: &str =
    "choose another approver, or allow holders to approve with `holders_approve` in [approval]";

/// Checks that a plan is for this D-TA in its current state. Current holders may approve it only if the plan says so.
///
/// # Errors
/// [`ExamineError::NotThePlan`] for another D-TA, [`ExamineError::AdminSet`], [`ExamineError::OtherPredecessor`],
/// [`ExamineError::HolderApproves`], [`ExamineError::HoldsTwo`].
pub fn check_plan(plan: &Plan, in_force: &Manifest) -> Result<(), ExamineError> {
    if plan.authority != in_force.authority {
        return Err(ExamineError::NotThePlan("authority"));
    }
    // Each HSM keeps its sealing method. A plan may omit it, but must not name a different one.
    let differs =
        |key: &HsmKey| key.hsm.as_str() == plan.token.serial && key.seal.way() != plan.token.seal;
    if plan.token.seal != SealWay::AesGcm && in_force.hsm_keys.iter().any(differs) {
        return Err(ExamineError::NotThePlan("sealing method"));
    }
    if plan.admin.is_some() {
        return Err(ExamineError::AdminSet);
    }
    let current = in_force.hash();
    if plan.succeeds != Some(current) {
        return Err(ExamineError::OtherPredecessor(current));
    }
    if let Some(both) = holder_who_approves(plan, in_force) {
        return Err(ExamineError::HolderApproves(both.to_owned()));
    }
    // A newly dealt domain set was checked when the plan was read. One that stays is not in the plan, so check it here.
    match (&plan.domain, in_force.set(SetKind::Domain)) {
        (None, Some(kept)) => Ok(plan.check_apart(SetKind::Unlock, (SetKind::Domain, kept))?),
        _ => Ok(()),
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
pub fn differs_from(plan: &Plan, next: &Manifest, before: &Manifest) -> Option<&'static str> {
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
