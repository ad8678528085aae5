//! The holders' side of a reshare. Old holders examine and sign the proposal. New holders open and confirm their
//! shares.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use base::seal::SealWay;
use quorum::{
    Holder, HsmKey, Manifest, ManifestChain, ManifestSignature, NotAHolder, SetDescription,
    SetKind, Version1,
};

use super::change::SetChange;
use super::error::NotWaivable;
use super::papers::{CONFIRMATION, Confirmation, SignedProposal, WAIVER, Waiver, dealt, slot_of};
use super::sealed::{OneTimeKey, SignedOneTimeKey};
use crate::approval::{Approved, NotApproved, SignedApproval};
use crate::confirmation::SetConfirmation;
use crate::holder::{HolderName, HolderSecrets, ShareRecipient};
use crate::plan::{HoldsTwo, Plan, PlanHash, SetPlan};
use crate::session::SignedSession;
use crate::sharefile::{OpenedShare, ShareFileError};

/// What a holder was shown.
#[derive(Clone, Copy, Debug)]
pub struct Candidate<'a> {
    /// The authority's proposal.
    pub proposal: &'a SignedProposal,
    /// The session that came with the proposal.
    pub session: &'a SignedSession,
    /// The current manifest chain, already verified.
    pub chain: &'a ManifestChain,
    /// The plan that was reviewed.
    pub plan: &'a Plan,
    /// The approvals of the plan that the authority received.
    pub approvals: &'a [SignedApproval],
}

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

/// A proposal that matches the plan. Holders can sign no other kind.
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

/// The remedy when an approver is also a holder.
pub(crate) const HOLDER_APPROVES_REMEDY: &str =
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

/// The first way in which the sets of `next` differ from the plan. The domain set must stay the same if the plan has
/// none.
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
    /// The proposed manifest.
    #[must_use]
    pub fn manifest(&self) -> &'a Manifest {
        &self.candidate.proposal.proposal.manifest
    }

    /// How each dealt set would change.
    #[must_use]
    pub fn changes(&self) -> Vec<SetChange> {
        SetChange::between(self.candidate.chain.current(), self.manifest())
    }

    /// Signs the proposed manifest as an old holder's consent.
    pub fn sign(&self, holder: &HolderSecrets) -> Result<ManifestSignature, ExamineError> {
        let signers = &self.candidate.chain.current().unlock;
        Ok(self.manifest().sign(signers, holder.signing_key())?)
    }

    /// The sets whose holders must confirm: the unlock set, and the domain set if a new one is dealt.
    #[must_use]
    pub fn dealt(&self) -> Vec<(SetKind, &'a SetDescription)> {
        dealt(self.manifest(), self.candidate.chain.current())
    }

    /// Makes and signs the key that a new holder with a plugin's key brings for their shares.
    ///
    /// # Errors
    /// When the plugin is missing, or the hardware key does not open what the plugin sealed. Nothing is signed.
    pub fn one_time_key(&self, holder: &HolderSecrets) -> Result<SignedOneTimeKey, ShareFileError> {
        Ok(OneTimeKey::make(self.manifest().hash(), holder)?.sign(holder))
    }

    /// Signs a new holder's confirmation of the share they opened.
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
        let planned = slot.recipient.as_str().parse::<ShareRecipient>();
        let needs_plugin = planned.is_ok_and(|recipient| recipient.plugin().is_some());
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
            // With a one-time key, the share opens even if the plan has another recipient than the holder's.
            (
                "recipient",
                needs_plugin && slot.recipient != holder.public().recipient.to_recipient(),
            ),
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

    /// Signs an old holder's waiver, so that the new holder `absent` need not confirm.
    pub fn waive(&self, holder: &HolderSecrets, absent: &Holder) -> Result<Waiver, ExamineError> {
        check_waivable(self.candidate.plan, absent.name.as_str())?;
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

/// The opened share is not the one that the manifest describes for this holder.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the new share of {holder} does not match the new manifest: its {what} differs")]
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
