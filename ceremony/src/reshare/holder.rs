//! The holders' side: examine what is proposed, sign it; open the new share, confirm it.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use base::seal::SealWay;
use quorum::{
    Holder, HsmKey, Manifest, ManifestChain, ManifestSignature, NotAHolder, SetDescription,
    SetKind, Version1,
};

use super::change::SetChange;
use super::papers::{CONFIRMATION, Confirmation, SignedProposal, WAIVER, Waiver, dealt, slot_of};
use crate::approval::{Approved, NotApproved, SignedApproval};
use crate::confirmation::SetConfirmation;
use crate::holder::{HolderName, HolderSecrets};
use crate::plan::{HoldsTwo, Plan, PlanHash, SetPlan};
use crate::session::SignedSession;
use crate::sharefile::OpenedShare;

/// What a holder was shown.
#[derive(Clone, Copy, Debug)]
pub struct Candidate<'a> {
    /// What the authority sent.
    pub proposal: &'a SignedProposal,
    /// The session that it sent with it.
    pub session: &'a SignedSession,
    /// The manifests in force, verified.
    pub chain: &'a ManifestChain,
    /// The plan that was reviewed.
    pub plan: &'a Plan,
    /// The approvals of it that the authority was given.
    pub approvals: &'a [SignedApproval],
}

/// Why a proposal is not signed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ExamineError {
    /// Not signed by a node of the manifest in force.
    #[error("the proposal is not signed by a node of this authority")]
    NotSigned,
    #[error("the proposal belongs to another session")]
    OtherSession,
    /// The plan asks for approvals that the authority was not given.
    #[error(transparent)]
    NotApproved(#[from] NotApproved),
    #[error("the proposal does not do what the plan says: {0} differs")]
    NotThePlan(&'static str),
    #[error(
        "the plan deals an admin set, which has a chain of its own and is not part of a reshare"
    )]
    AdminSet,
    #[error("{0} is an approver of this plan and a holder in force")]
    HolderApproves(String),
    #[error(transparent)]
    HoldsTwo(#[from] HoldsTwo),
    #[error("the plan succeeds another manifest than the one in force, {0}")]
    OtherPredecessor(quorum::ManifestHash),
    #[error("the proposed manifest cannot follow the one in force: {0} differs")]
    NoSuccessor(&'static str),
    #[error("the manifest cannot be signed")]
    NotAHolder(#[from] NotAHolder),
}

impl ExamineError {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::OtherPredecessor(_) => {
                Some("put the hash of the manifest in force into the plan as `succeeds`")
            }
            Self::HolderApproves(_) => Some(HOLDER_APPROVES_REMEDY),
            Self::HoldsTwo(error) => Some(error.remedy()),
            Self::AdminSet => {
                Some("take [admin] out of the plan; `dta ceremony admin` renews the admin set")
            }
            Self::NotApproved(_) => Some("do not sign; nobody may carry this plan out yet"),
            Self::NotAHolder(_) => Some("use the key of a holder of the set in force"),
            _ => Some("do not sign; tell the operator and the other holders"),
        }
    }
}

/// A proposal that does what the plan says. Only such a one is signed.
#[derive(Debug)]
pub struct Reviewed<'a> {
    candidate: Candidate<'a>,
}

/// Checks a proposal against the chain and the plan.
///
/// # Errors
/// The first reason not to sign.
pub fn examine(candidate: Candidate<'_>) -> Result<Reviewed<'_>, ExamineError> {
    let Candidate {
        proposal,
        session,
        chain,
        plan,
        approvals,
    } = candidate;
    let current = chain.current();
    let signed = |key| proposal.is_signed_by(key);
    let mut nodes = current.node_keys.iter();
    if !nodes.any(|key| key.node == session.session.node && signed(key)) {
        return Err(ExamineError::NotSigned);
    }
    if proposal.proposal.session.as_bytes() != session.session.hash().as_bytes() {
        return Err(ExamineError::OtherSession);
    }
    if plan.hash != PlanHash(proposal.proposal.plan) {
        return Err(ExamineError::NotThePlan("plan"));
    }
    check_plan(plan, current)?;
    let numbered = approvals.iter().zip(1..);
    let numbered = numbered.map(|(signed, number)| (format!("approval {number}"), signed.clone()));
    Approved::check(plan, numbered.collect())?;
    check_successor(&proposal.proposal.manifest, current)?;
    if proposal.proposal.manifest.suites != Some(plan.suite_names()) {
        return Err(ExamineError::NotThePlan("suites"));
    }
    if let Some(part) = differs_from(plan, &proposal.proposal.manifest, current) {
        return Err(ExamineError::NotThePlan(part));
    }
    Ok(Reviewed { candidate })
}

/// What to do where a holder would approve.
pub(crate) const HOLDER_APPROVES_REMEDY: &str =
    "name somebody else, or say in [approval] that a holder may approve (`holders_approve`)";

/// Checks that a plan is for this D-TA in its current state. Current holders may approve it only if the plan says so.
///
/// # Errors
/// [`ExamineError::NotThePlan`] for another D-TA, [`ExamineError::AdminSet`], [`ExamineError::OtherPredecessor`],
/// [`ExamineError::HolderApproves`], [`ExamineError::HoldsTwo`].
pub fn check_plan(plan: &Plan, in_force: &Manifest) -> Result<(), ExamineError> {
    if plan.authority != in_force.authority {
        return Err(ExamineError::NotThePlan("authority"));
    }
    // Each HSM keeps its way. A plan need not repeat it, and must not name another one.
    let differs =
        |key: &HsmKey| key.hsm.as_str() == plan.token.serial && key.seal.way() != plan.token.seal;
    if plan.token.seal != SealWay::AesGcm && in_force.hsm_keys.iter().any(differs) {
        return Err(ExamineError::NotThePlan("way of sealing"));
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
    // A domain set that the plan deals anew was compared when the plan was read; one that stays is not in it.
    match (&plan.domain, in_force.set(SetKind::Domain)) {
        (None, Some(kept)) => Ok(plan.check_apart(SetKind::Unlock, (SetKind::Domain, kept))?),
        _ => Ok(()),
    }
}

/// The approver who is a holder in force as well, against the plan's word. The plan's own rosters are compared when it is read.
pub(crate) fn holder_who_approves<'p>(plan: &'p Plan, in_force: &Manifest) -> Option<&'p str> {
    let holders = in_force.sets().flat_map(|(_, set)| set.roster());
    let keys = holders.map(|holder| holder.sign_key);
    let both = plan.approval.as_ref()?.approver_among(keys);
    both.map(HolderName::as_str)
}

fn check_successor(next: &Manifest, current: &Manifest) -> Result<(), ExamineError> {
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

/// What of the sets of `next` is not as planned: the unlock set, and the domain set, which stays when the plan has none.
pub(crate) fn differs_from(
    plan: &Plan,
    next: &Manifest,
    before: &Manifest,
) -> Option<&'static str> {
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

impl<'a> Reviewed<'a> {
    /// The manifest that would be in force.
    #[must_use]
    pub fn manifest(&self) -> &'a Manifest {
        &self.candidate.proposal.proposal.manifest
    }

    /// What would change of each set that is dealt.
    #[must_use]
    pub fn changes(&self) -> Vec<SetChange> {
        SetChange::between(self.candidate.chain.current(), self.manifest())
    }

    /// An old holder's consent.
    pub fn sign(&self, holder: &HolderSecrets) -> Result<ManifestSignature, ExamineError> {
        let signers = &self.candidate.chain.current().unlock;
        Ok(self.manifest().sign(signers, holder.signing_key())?)
    }

    /// The sets whose holders confirm: the unlock set, and the domain set where a new one is dealt.
    #[must_use]
    pub fn dealt(&self) -> Vec<(SetKind, &'a SetDescription)> {
        dealt(self.manifest(), self.candidate.chain.current())
    }

    /// A new holder's confirmation of the share that this holder opened.
    ///
    /// # Errors
    /// [`NotMyShare`]: nothing is signed.
    pub fn confirm(
        &self,
        holder: &HolderSecrets,
        opened: &OpenedShare,
    ) -> Result<Confirmation, NotMyShare> {
        let set = &self.manifest().unlock;
        let slot = self.check_share(set, holder, opened)?;
        let hash = self.manifest().hash();
        Ok(Confirmation {
            v: Version1,
            manifest: hash,
            index: slot.index,
            holder: slot.name.clone(),
            signature: holder.sign(CONFIRMATION, &slot_of(&hash, slot.index)),
        })
    }

    /// The same for a holder of the new domain set.
    ///
    /// # Errors
    /// [`NotMyShare`]: nothing is signed.
    pub fn confirm_domain(
        &self,
        holder: &HolderSecrets,
        opened: &OpenedShare,
    ) -> Result<SetConfirmation, NotMyShare> {
        let not_mine = |what| NotMyShare {
            holder: holder.name().to_string(),
            what,
        };
        let mut sets = self.dealt().into_iter();
        let (_, set) = sets
            .find(|(kind, _)| *kind == SetKind::Domain)
            .ok_or_else(|| not_mine("set"))?;
        self.check_share(set, holder, opened)?;
        let hash = self.manifest().hash();
        SetConfirmation::sign(hash, (SetKind::Domain, set), holder)
            .ok_or_else(|| not_mine("holder"))
    }

    /// Whether `opened` is the share of `set` that the manifest describes for this holder.
    fn check_share<'s>(
        &self,
        set: &'s SetDescription,
        holder: &HolderSecrets,
        opened: &OpenedShare,
    ) -> Result<&'s Holder, NotMyShare> {
        let share = opened.share();
        let not_mine = |what| NotMyShare {
            holder: holder.name().to_string(),
            what,
        };
        let slot = set
            .holder_by_key(&holder.public().sign_key)
            .ok_or_else(|| not_mine("holder"))?;
        let faults = [
            (
                "authority",
                share.genesis != self.candidate.chain.authority_id(),
            ),
            ("set", share.set_id != set.set_id()),
            ("epoch", share.epoch != set.epoch()),
            ("threshold", share.threshold != set.threshold()),
            ("index", share.index() != slot.index),
            ("holder", share.holder != slot.name),
            ("value", !set.commitments().accept(&share.value)),
            (
                "encoding",
                verify_slices_are_equal(&share.encode(), opened.encoded()).is_err(),
            ),
        ];
        match faults.iter().find(|(_, wrong)| *wrong) {
            Some((what, _)) => Err(not_mine(what)),
            None => Ok(slot),
        }
    }

    /// An old holder's waiver: the new holder `absent` need not confirm.
    pub fn waive(&self, holder: &HolderSecrets, absent: &Holder) -> Result<Waiver, ExamineError> {
        let signers = &self.candidate.chain.current().unlock;
        let signer = signers
            .holder_by_key(&holder.public().sign_key)
            .ok_or(NotAHolder)?;
        let hash = self.manifest().hash();
        Ok(Waiver {
            v: Version1,
            manifest: hash,
            index: absent.index,
            holder: absent.name.clone(),
            signer: signer.index,
            signature: holder.sign(WAIVER, &slot_of(&hash, absent.index)),
        })
    }
}

/// What was opened is not the share that the manifest describes for this holder.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the new share is not the one that the new manifest describes for {holder}: its {what} differs"
)]
pub struct NotMyShare {
    holder: String,
    what: &'static str,
}

impl NotMyShare {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        Some("do not confirm; tell the operator and the other holders")
    }
}
