//! What a holder's tool checks before it signs the next manifest.

use quorum::{
    HolderSigningKey, Manifest, ManifestChain, ManifestNotPinned, ManifestSignature, NotAHolder,
};

use super::{ChangePlan, SignedProposal};
use crate::approval::{SignedApproval, TooFewApprovals, VerifiedApprovals};
use crate::change::reshare::HolderNotWaivable;
use crate::plan::HolderInTwoSets;
use crate::session::SignedSession;

/// A proposal as a holder received it, with everything that is needed to verify it.
#[derive(Debug)]
pub struct UnverifiedProposal<'a, P> {
    /// The authority's proposal.
    pub proposal: &'a SignedProposal,
    /// The session that came with the proposal.
    pub session: &'a SignedSession,
    /// The current manifest chain, already verified.
    pub chain: &'a ManifestChain,
    /// The plan that was reviewed.
    pub plan: &'a P,
    /// The approvals of the plan that the authority received.
    pub approvals: &'a [SignedApproval],
}

/// A proposal that matches the plan. Holders can sign no other kind.
#[derive(Debug)]
pub struct VerifiedProposal<'a, P>(UnverifiedProposal<'a, P>);

/// Checks a proposal against the chain and the plan.
///
/// # Errors
/// The first reason not to sign.
pub fn verify_proposal<P: ChangePlan>(
    unverified: UnverifiedProposal<'_, P>,
) -> Result<VerifiedProposal<'_, P>, ProposalError> {
    let UnverifiedProposal { proposal, plan, .. } = unverified;
    let session = &unverified.session.session;
    let current = unverified.chain.current();

    // The operator carries the request, and must not be able to put another manifest into it.
    let mut nodes = current.node_keys.iter();
    if !nodes.any(|key| key.node == session.node && proposal.is_signed_by(key)) {
        return Err(ProposalError::NotSigned);
    }

    let proposal = &proposal.proposal;

    // A genuine proposal from an earlier session must not be replayed in this one.
    if proposal.session.as_bytes() != session.hash().as_bytes() {
        return Err(ProposalError::OtherSession);
    }
    if session.purpose != plan.purpose() {
        return Err(ProposalError::PlanMismatch("purpose"));
    }

    // `plan` is the copy that the holder has reviewed. The authority may have been given another.
    if plan.hash().0 != proposal.plan {
        return Err(ProposalError::PlanMismatch("plan"));
    }

    // The authority has checked all this too, but it may be compromised.
    plan.check_against(current)?;
    VerifiedApprovals::check_numbered(plan, unverified.approvals)?;
    plan.check_successor(&proposal.manifest, current)?;

    // A stored set may have an unmarked id. A new one would leave its holders unable to verify the manifest.
    let set = &proposal.manifest.unlock;
    if set.epoch() != current.unlock.epoch() && !set.set_id().is_marked() {
        let (set_id, epoch) = (set.set_id(), set.epoch());
        return Err(ManifestNotPinned { set_id, epoch }.into());
    }
    Ok(VerifiedProposal(unverified))
}

impl<'a, P> VerifiedProposal<'a, P> {
    #[must_use]
    pub fn plan(&self) -> &'a P {
        self.0.plan
    }

    /// The manifests so far.
    #[must_use]
    pub fn chain(&self) -> &'a ManifestChain {
        self.0.chain
    }

    /// The proposed manifest.
    #[must_use]
    pub fn manifest(&self) -> &'a Manifest {
        &self.0.proposal.proposal.manifest
    }

    /// Signs the proposed manifest as a current holder.
    pub fn sign(&self, key: &HolderSigningKey) -> Result<ManifestSignature, ProposalError> {
        Ok(self.manifest().sign(&self.chain().current().unlock, key)?)
    }
}

/// Why a plan or a proposal does not fit the current manifest.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ProposalError {
    /// Not signed by a node of the current manifest.
    #[error("the proposal is not signed by a node of this authority")]
    NotSigned,
    #[error("the proposal belongs to a different session")]
    OtherSession,
    /// The plan requires approvals that the authority did not receive.
    #[error(transparent)]
    NotApproved(#[from] TooFewApprovals),
    #[error("the proposal does not match the plan: {0} differs")]
    PlanMismatch(&'static str),
    #[error("the plan has an [admin] table, but a reshare cannot change the admin holders")]
    AdminSet,
    #[error("{0} is both an approver of this plan and a current holder")]
    HolderApproves(String),
    #[error(transparent)]
    HolderInTwoSets(#[from] HolderInTwoSets),
    #[error("`succeeds` in the plan is not the hash of the current manifest, {0}")]
    OtherPredecessor(quorum::ManifestHash),
    #[error("`forget_backups_before` in the plan is not the current epoch, {0}")]
    ForgetsOtherEpoch(quorum::Epoch),
    #[error("the proposed manifest cannot follow the current one: {0} differs")]
    InvalidSuccessor(&'static str),
    #[error(transparent)]
    NotPinned(#[from] ManifestNotPinned),
    #[error("the proposed manifest follows {0}, which is not the current manifest")]
    FollowsOtherManifest(String),
    #[error("the proposed manifest changes more than one HSM and its node: {0} differs")]
    ExtraChange(&'static str),
    #[error("cannot sign the manifest")]
    NotAHolder(#[from] NotAHolder),
    #[error(transparent)]
    NotWaivable(#[from] HolderNotWaivable),
}

impl ProposalError {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::OtherPredecessor(_) => {
                Some("set `succeeds` in the plan to the hash of the current manifest")
            }
            Self::ForgetsOtherEpoch(_) => {
                Some("remove that line, unless you mean to give up the earlier epochs' backups")
            }
            Self::HolderApproves(_) => Some(HOLDER_APPROVES_REMEDY),
            Self::HolderInTwoSets(error) => Some(error.remedy()),
            Self::AdminSet => Some(
                "remove [admin] from the plan; use `dta ceremony admin` to renew the admin shares",
            ),
            Self::NotApproved(_) => Some("do not sign; this plan is not approved yet"),
            Self::NotAHolder(_) => Some("use the key of a current holder"),
            Self::NotWaivable(error) => error.remedy(),
            _ => Some("do not sign; tell the operator and the other holders"),
        }
    }
}

/// The remedy when an approver is also a holder.
pub const HOLDER_APPROVES_REMEDY: &str =
    "choose another approver, or allow holders to approve with `holders_approve` in [approval]";
