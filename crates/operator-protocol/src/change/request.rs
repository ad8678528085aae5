//! The request for holders who cannot reach the authority. It is public: canonical JSON in [armour](ArmourKind).
//!
//! ```text
//! request  {"approvals":[SIGNED APPROVAL,...],"chain":[SIGNED MANIFEST,...],"plan":TEXT,"proposal":SIGNED PROPOSAL,
//!           "session":SIGNED SESSION,"shares":[SHARE FILE,...],"v":1}
//! ```

use base::json;
use base::plural::pluralise;
use quorum::{FormatVersion1, Holder, ManifestChain, ManifestChainError, SetKind, SignedManifest};
use serde::{Deserialize, Serialize};

use super::reshare::newly_dealt_sets;
use super::{SignedProposal, UnverifiedProposal};
use crate::approval::SignedApproval;
use crate::armour::{ArmourError, ArmourKind};
use crate::plan::{AnyPlan, Approvable, parse_any_plan};
use crate::session::SignedSession;

/// The authority's request to old and new holders, with proof that it is authorised. An HSM change uses the same
/// request, without new shares.
#[derive(Clone, Debug)]
pub struct ManifestChangeRequest {
    /// The session that collects the old holders' shares.
    pub session: SignedSession,
    pub proposal: SignedProposal,
    /// The current manifest chain, verified from genesis.
    pub chain: ManifestChain,
    /// The text of the plan that the authority received.
    pub plan: String,
    pub approvals: Vec<SignedApproval>,
    /// The new shares, each encrypted to its holder, in index order. Unlock shares come first, then any new recovery
    /// shares. See [`super::reshare::awaits_key`].
    pub shares: Vec<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ChangeRequestFields {
    v: FormatVersion1,
    session: SignedSession,
    proposal: SignedProposal,
    chain: Vec<SignedManifest>,
    plan: String,
    approvals: Vec<SignedApproval>,
    shares: Vec<String>,
}

/// Why a text is not a valid request.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeRequestError {
    #[error(transparent)]
    Armour(#[from] ArmourError),
    #[error("not a request for a reshare or an HSM change")]
    NotJson(#[from] serde_json::Error),
    #[error("the request's manifest chain does not verify")]
    Chain(#[from] ManifestChainError),
    #[error(
        "the request has {} for {}",
        pluralise(found, "share"),
        pluralise(holders, "new holder")
    )]
    Shares { found: usize, holders: usize },
}

impl ChangeRequestError {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Armour(error) => error.remedy(),
            Self::NotJson(_) => Some("use the same version of dta as the authority"),
            Self::Chain(_) | Self::Shares { .. } => {
                Some("do not answer; tell the operator and the other holders")
            }
        }
    }
}

/// The authority's plan differs from the reviewed plan.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the authority has a different plan: {}", self.difference())]
pub struct PlanTextMismatch {
    /// The first line that differs, from 1.
    pub line: usize,
    /// What the authority's plan and the reviewed one are for, if that differs. The holder has then picked the wrong
    /// file, which is no sign of an attack.
    pub ceremonies: Option<(String, String)>,
}

impl PlanTextMismatch {
    fn difference(&self) -> String {
        match &self.ceremonies {
            Some((wanted, chosen)) => {
                format!("it asks for {wanted}, but your plan is for {chosen}")
            }
            None => format!("the first difference is on line {}", self.line),
        }
    }

    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        Some(match self.ceremonies {
            Some(_) => {
                "use the plan that you reviewed for what the authority asks. If you have none, ask the operator for it, and read it first"
            }
            None => {
                "use the reviewed plan, byte for byte. If you have already done so, do not answer, and tell the other holders"
            }
        })
    }
}

impl ManifestChangeRequest {
    /// The request as text that can be sent over any channel. `kind` tells a reshare from a change of HSMs.
    #[must_use]
    pub fn to_armour(&self, kind: ArmourKind) -> String {
        let fields = ChangeRequestFields {
            v: FormatVersion1,
            session: self.session.clone(),
            proposal: self.proposal.clone(),
            chain: self.chain.manifests().to_vec(),
            plan: self.plan.clone(),
            approvals: self.approvals.clone(),
            shares: self.shares.clone(),
        };

        kind.write_request(
            &json::canonical(&fields),
            &self.session.session,
            &self.chain,
        )
    }

    /// Extracts a request from a text and verifies its manifest chain.
    pub fn from_armour(kind: ArmourKind, text: &[u8]) -> Result<Self, ChangeRequestError> {
        let document = kind.read(text)?;
        let fields: ChangeRequestFields = serde_json::from_slice(&document)?;
        let request = Self {
            session: fields.session,
            proposal: fields.proposal,
            chain: ManifestChain::verify(fields.chain)?,
            plan: fields.plan,
            approvals: fields.approvals,
            shares: fields.shares,
        };

        let found = request.shares.len();
        let holders = request.slots().count();
        if found == holders {
            Ok(request)
        } else {
            Err(ChangeRequestError::Shares { found, holders })
        }
    }

    /// Compares the plan in the request with the one that was reviewed.
    ///
    /// # Errors
    /// [`PlanTextMismatch`] says how the plans differ.
    pub fn compare_plan(&self, reviewed: &str) -> Result<(), PlanTextMismatch> {
        if self.plan == reviewed {
            return Ok(());
        }

        let mut pairs = self.plan.split('\n').zip(reviewed.split('\n'));
        let first_difference = pairs.position(|(theirs, ours)| theirs != ours);
        let shorter = self
            .plan
            .split('\n')
            .count()
            .min(reviewed.split('\n').count());

        let ceremonies = self.ceremony_of(&self.plan).zip(self.ceremony_of(reviewed));
        Err(PlanTextMismatch {
            line: first_difference.unwrap_or(shorter) + 1,
            ceremonies: ceremonies.filter(|(wanted, chosen)| wanted != chosen),
        })
    }

    /// What a plan is for, in words that tell it from a holder's other plans. `None` if the text is no plan.
    fn ceremony_of(&self, plan: &str) -> Option<String> {
        let plan = parse_any_plan(plan).ok()?;
        let (ceremony, succeeds) = match &plan {
            AnyPlan::Ceremony(plan) if plan.succeeds.is_none() => {
                ("the initial key ceremony", None)
            }
            AnyPlan::Ceremony(plan) => ("a reshare", plan.succeeds),
            AnyPlan::Hsm(plan) => ("a change of HSMs", Some(plan.succeeds)),
        };

        let mut earlier = self.chain.manifests().iter().rev().skip(1);
        let is_past = earlier.any(|signed| Some(signed.manifest.hash()) == succeeds);
        let when = if is_past { " that is over" } else { "" };
        Some(format!("{ceremony} of {}{when}", plan.authority()))
    }

    /// Pairs the request with the plan that a holder has reviewed, for [`verify_proposal`](super::verify_proposal()).
    #[must_use]
    pub fn unverified_proposal<'a, P>(&'a self, plan: &'a P) -> UnverifiedProposal<'a, P> {
        UnverifiedProposal {
            proposal: &self.proposal,
            session: &self.session,
            chain: &self.chain,
            plan,
            approvals: &self.approvals,
        }
    }

    /// Every slot of every new set, with the share encrypted to its holder.
    pub fn encrypted_shares(&self) -> impl Iterator<Item = (SetKind, &Holder, &str)> {
        let shares = self.shares.iter().map(String::as_str);
        let slots = self.slots().zip(shares);
        slots.map(|((kind, holder), encrypted)| (kind, holder, encrypted))
    }

    fn slots(&self) -> impl Iterator<Item = (SetKind, &Holder)> {
        let sets = newly_dealt_sets(&self.proposal.proposal.manifest, self.chain.current());
        sets.into_iter()
            .flat_map(|(kind, set)| set.roster().iter().map(move |holder| (kind, holder)))
    }
}
