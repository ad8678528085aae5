//! The reshare request for holders who cannot reach the authority, and their answers.
//!
//! Both are public: canonical JSON in [armour](Armoured). Anyone who relays them learns who answered and nothing else.
//!
//! ```text
//! request  {"approvals":[SIGNED APPROVAL,...],"chain":[SIGNED MANIFEST,...],"plan":TEXT,"proposal":SIGNED PROPOSAL,
//!           "session":SIGNED SESSION,"shares":[SHARE FILE,...],"v":1}
//! answer   {"confirmation":CONFIRMATION,"consent":{"envelope":ENVELOPE,"signature":MANIFEST SIGNATURE},
//!           "domain_confirmation":SET CONFIRMATION,"one_time_key":ONE-TIME KEY,"session":"32 hex","v":1,
//!           "waivers":[WAIVER,...]}; all but `session` and `v` only where there are any
//! ```

use base::json;
use quorum::{
    ChainError, Holder, ManifestChain, ManifestSignature, SetKind, SignedManifest, Version1,
};
use serde::{Deserialize, Serialize};

use super::papers::{Confirmation, Waiver, dealt};
use super::sealed::SignedOneTimeKey;
use crate::approval::SignedApproval;
use crate::armour::{ArmourError, Armoured};
use crate::change::SignedProposal;
use crate::confirmation::SetConfirmation;
use crate::session::{Envelope, SessionId, SignedSession};

/// The maximum size of an answer, in bytes of JSON.
pub const LONGEST_RESHARE_ANSWER: usize = 64 * 1024;

/// The authority's request to old and new holders, with proof that it is authorised. An HSM change uses the same
/// request, without new shares.
#[derive(Clone, Debug)]
pub struct ChangeRequest {
    /// The session that collects the old holders' shares.
    pub session: SignedSession,
    pub proposal: SignedProposal,
    /// The current manifest chain, verified from genesis.
    pub chain: ManifestChain,
    /// The text of the plan that the authority received.
    pub plan: String,
    pub approvals: Vec<SignedApproval>,
    /// The new shares, each sealed to its holder, in index order. Unlock shares come first, then any new domain shares.
    /// See [`super::awaits_key`].
    pub shares: Vec<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct RequestFields {
    v: Version1,
    session: SignedSession,
    proposal: SignedProposal,
    chain: Vec<SignedManifest>,
    plan: String,
    approvals: Vec<SignedApproval>,
    shares: Vec<String>,
}

/// Why a text is not a valid reshare request.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RequestFault {
    #[error(transparent)]
    Armour(#[from] ArmourError),
    #[error("not a request for a reshare or an HSM change")]
    NotJson(#[from] serde_json::Error),
    #[error("the request's manifest chain does not verify")]
    Chain(#[from] ChainError),
    #[error("the request has {found} shares for {holders} new holders")]
    Shares { found: usize, holders: usize },
}

impl RequestFault {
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
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the authority has a different plan: the first difference is on line {line}")]
pub struct OtherPlan {
    /// The first line that differs, from 1.
    pub line: usize,
}

impl OtherPlan {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        Some(
            "pass the reviewed plan, byte for byte; if you did, do not answer, and tell the other holders",
        )
    }
}

impl ChangeRequest {
    /// The request as text that can be sent over any channel. `kind` tells a reshare from a change of HSMs.
    #[must_use]
    pub fn write(&self, kind: Armoured) -> String {
        let fields = RequestFields {
            v: Version1,
            session: self.session.clone(),
            proposal: self.proposal.clone(),
            chain: self.chain.manifests().to_vec(),
            plan: self.plan.clone(),
            approvals: self.approvals.clone(),
            shares: self.shares.clone(),
        };
        kind.write(&json::canonical(&fields))
    }

    /// Extracts a request from a text and verifies its manifest chain.
    pub fn read(kind: Armoured, text: &[u8]) -> Result<Self, RequestFault> {
        let document = kind.read(text)?;
        let fields: RequestFields = serde_json::from_slice(&document)?;
        let request = Self {
            session: fields.session,
            proposal: fields.proposal,
            chain: ManifestChain::verify(fields.chain)?,
            plan: fields.plan,
            approvals: fields.approvals,
            shares: fields.shares,
        };
        let (found, holders) = (request.shares.len(), request.slots().count());
        if found == holders {
            Ok(request)
        } else {
            Err(RequestFault::Shares { found, holders })
        }
    }

    /// Compares the plan in the request with the one that was reviewed.
    ///
    /// # Errors
    /// [`OtherPlan`] names the first line that differs.
    pub fn compare_plan(&self, reviewed: &str) -> Result<(), OtherPlan> {
        if self.plan == reviewed {
            return Ok(());
        }
        let mut pairs = self.plan.split('\n').zip(reviewed.split('\n'));
        let same = pairs.position(|(theirs, ours)| theirs != ours);
        let shorter = self
            .plan
            .split('\n')
            .count()
            .min(reviewed.split('\n').count());
        Err(OtherPlan {
            line: same.unwrap_or(shorter) + 1,
        })
    }

    /// Every slot of every new set, with the share sealed to its holder.
    pub fn sealed(&self) -> impl Iterator<Item = (SetKind, &Holder, &str)> {
        let shares = self.shares.iter().map(String::as_str);
        let slots = self.slots().zip(shares);
        slots.map(|((kind, holder), sealed)| (kind, holder, sealed))
    }

    fn slots(&self) -> impl Iterator<Item = (SetKind, &Holder)> {
        let sets = dealt(&self.proposal.proposal.manifest, self.chain.current());
        sets.into_iter()
            .flat_map(|(kind, set)| set.roster().iter().map(move |holder| (kind, holder)))
    }
}

/// One holder's answer. An old holder consents or waives, and a new holder confirms. A person in both sets answers in
/// both roles.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReshareAnswer {
    pub v: Version1,
    pub session: SessionId,
    /// An old holder's share and signature.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consent: Option<Consent>,
    /// A new holder's confirmation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub confirmation: Option<Confirmation>,
    /// The confirmation of a holder of the new domain set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub domain_confirmation: Option<SetConfirmation>,
    /// The first answer of a new holder whose key needs a plugin has this in place of the confirmations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub one_time_key: Option<SignedOneTimeKey>,
    /// An old holder's waivers for new holders who cannot confirm.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waivers: Vec<Waiver>,
}

/// An old holder's consent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Consent {
    /// The old share, sealed to the session.
    pub envelope: Envelope,
    /// The signature over the proposed manifest.
    pub signature: ManifestSignature,
}

/// Why a text is not a valid reshare answer.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AnswerFault {
    #[error(transparent)]
    Armour(#[from] ArmourError),
    /// More than [`LONGEST_RESHARE_ANSWER`] bytes.
    #[error("the answer is {0} bytes long; the limit is {LONGEST_RESHARE_ANSWER}")]
    TooLong(usize),
    #[error("not an answer to a reshare")]
    NotJson(#[from] serde_json::Error),
    #[error("the answer is empty: it contains no consent, confirmation or waiver")]
    Empty,
}

impl AnswerFault {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Armour(error) => error.remedy(),
            Self::TooLong(_) => Some("check that this is the file you meant"),
            Self::NotJson(_) => Some("use the same version of dta as the authority"),
            Self::Empty => Some("have the holder answer again, with their own key"),
        }
    }
}

impl ReshareAnswer {
    /// An empty answer to the session with this id.
    #[must_use]
    pub fn to_session(session: SessionId) -> Self {
        Self {
            v: Version1,
            session,
            consent: None,
            confirmation: None,
            domain_confirmation: None,
            one_time_key: None,
            waivers: Vec::new(),
        }
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.consent.is_none()
            && self.confirmation.is_none()
            && self.domain_confirmation.is_none()
            && self.one_time_key.is_none()
            && self.waivers.is_empty()
    }

    /// The answer as text that can be sent over any channel.
    #[must_use]
    pub fn to_armour(&self) -> String {
        Armoured::ReshareAnswer.write(&json::canonical(self))
    }

    /// Extracts an answer from a text. The authority checks its signatures later.
    pub fn from_armour(text: &[u8]) -> Result<Self, AnswerFault> {
        let document = Armoured::ReshareAnswer.read(text)?;
        if document.len() > LONGEST_RESHARE_ANSWER {
            return Err(AnswerFault::TooLong(document.len()));
        }
        let answer: Self = serde_json::from_slice(&document)?;
        if answer.is_empty() {
            return Err(AnswerFault::Empty);
        }
        Ok(answer)
    }
}
