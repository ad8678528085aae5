//! The request for the holders' consent to a split, and a holder's answer.
//!
//! Request and answer are public: canonical JSON in [armour](ArmourKind).
//!
//! ```text
//! request  {"chain":[SIGNED MANIFEST,...],"members":[NAME,...],"order":ORDER,"session":SIGNED SESSION,"v":1}
//! old      ORDER, in a block of its own, which the tools of earlier releases skip
//! answer   {"session":"32 hex","signature":{"index":1,"name":"alice","signature":"128 hex"},"v":1}
//! ```

use base::{Hash, json};
use quorum::{
    FormatVersion1, ManifestChain, ManifestChainError, ManifestSignature, SignedManifest,
};
use serde::{Deserialize, Serialize};
use split::{SplitOrder, SplitRefusal, check_names};
use wire::api::AuthorityIdHex;

use crate::armour::{ArmourError, ArmourKind};
use crate::session::{SessionId, SignedSession};

use super::consent_hash;

/// A dealer's request to its holders.
#[derive(Clone, Debug)]
pub struct SplitConsentRequest {
    pub session: SignedSession,
    /// The manifest chain, verified from genesis.
    pub chain: ManifestChain,
    pub order: SplitOrder,
    /// The operator's name for each of the order's members.
    pub members: Vec<String>,
    /// The order that created the current group. Like the names, it is only the operator's claim.
    pub previous_order: Option<SplitOrder>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ConsentRequestFields {
    v: FormatVersion1,
    session: SignedSession,
    chain: Vec<SignedManifest>,
    order: SplitOrder,
    members: Vec<String>,
}

/// One holder's signed consent to a split.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SplitConsent {
    pub v: FormatVersion1,
    pub session: SessionId,
    pub signature: ManifestSignature,
}

/// Why a text is not a valid request or answer.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SplitConsentError {
    #[error(transparent)]
    Armour(#[from] ArmourError),
    #[error("the file is neither a key split request nor a holder's answer to such a request")]
    NotJson(#[from] serde_json::Error),
    #[error("the request's manifest chain does not verify")]
    Chain(#[from] ManifestChainError),
    #[error("the request's split proposal is not valid")]
    Order(#[from] SplitRefusal),
    #[error("the request's split proposal does not ask this D-TA to distribute a key")]
    NoDealer,
}

impl SplitConsentError {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Armour(error) => error.remedy(),
            Self::NotJson(_) => Some("use the same version of dta as the authority"),
            Self::Chain(_) | Self::Order(_) | Self::NoDealer => {
                Some("do not answer; tell the operator and the other holders")
            }
        }
    }
}

impl SplitConsentRequest {
    /// Checks the order and the names, which come from the operator. The holder's tool checks the session later.
    pub fn new(
        session: SignedSession,
        chain: ManifestChain,
        order: SplitOrder,
        members: Vec<String>,
        previous_order: Option<SplitOrder>,
    ) -> Result<Self, SplitConsentError> {
        order.check()?;
        previous_order.iter().try_for_each(SplitOrder::check)?;
        check_names(&order, &members)?;

        let request = Self {
            session,
            chain,
            order,
            members,
            previous_order,
        };

        match request.order.dealer(request.authority()) {
            Some(_) => Ok(request),
            None => Err(SplitConsentError::NoDealer),
        }
    }

    /// The D-TA that asks.
    pub fn authority(&self) -> AuthorityIdHex {
        AuthorityIdHex::from_bytes(*self.chain.authority_id().as_bytes())
    }

    /// What a holder signs for this request.
    pub fn hash(&self) -> Hash {
        consent_hash(&self.session.session, &self.order, &self.members)
    }

    /// The request as text that can be sent over any channel.
    #[must_use]
    pub fn to_armour(&self) -> String {
        let fields = ConsentRequestFields {
            v: FormatVersion1,
            session: self.session.clone(),
            chain: self.chain.manifests().to_vec(),
            order: self.order.clone(),
            members: self.members.clone(),
        };

        let previous_order = self
            .previous_order
            .iter()
            .map(|order| ArmourKind::OldGroup.write(&json::canonical(order)));

        let request = ArmourKind::SplitRequest.write_request(
            &json::canonical(&fields),
            &self.session.session,
            &self.chain,
        );
        request + &String::from_iter(previous_order)
    }

    /// Extracts a request from a text, and verifies its manifest chain.
    pub fn from_armour(text: &[u8]) -> Result<Self, SplitConsentError> {
        let fields: ConsentRequestFields =
            serde_json::from_slice(&ArmourKind::SplitRequest.read(text)?)?;
        let chain = ManifestChain::verify(fields.chain)?;
        let previous_order = match ArmourKind::OldGroup.read(text) {
            Err(ArmourError::OtherKind { .. }) => None,
            block => Some(serde_json::from_slice(&block?)?),
        };
        Self::new(
            fields.session,
            chain,
            fields.order,
            fields.members,
            previous_order,
        )
    }
}

impl SplitConsent {
    /// The answer as text that can be sent over any channel.
    #[must_use]
    pub fn to_armour(&self) -> String {
        ArmourKind::SplitAnswer.write(&json::canonical(self))
    }

    /// Extracts an answer from a text. The authority checks its signature later.
    pub fn from_armour(text: &[u8]) -> Result<Self, SplitConsentError> {
        Ok(serde_json::from_slice(
            &ArmourKind::SplitAnswer.read(text)?,
        )?)
    }
}
