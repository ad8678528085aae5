//! The request for holders who cannot reach the authority: the signed session with its manifest chain.
//!
//! The format is canonical JSON in [`ArmourKind::SessionRequest`]: `{"v":1,"session":SIGNED SESSION,"chain":[SIGNED MANIFEST,
//! ...]}`, genesis first. Parsing verifies the chain. The holder's tool decides whether the holder should answer.

use base::json;
use quorum::{FormatVersion1, ManifestChain, ManifestChainError, SignedManifest};
use serde::{Deserialize, Serialize};

use super::document::SignedSession;
use super::envelope::{ParseEnvelopeError, ShareEnvelope};
use crate::armour::{ArmourError, ArmourKind};

/// An authority's request, with proof that it is authorised.
#[derive(Clone, Debug)]
pub struct SessionRequest {
    pub session: SignedSession,
    /// The manifest chain, verified from genesis.
    pub chain: ManifestChain,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct SessionRequestFields {
    v: FormatVersion1,
    session: SignedSession,
    chain: Vec<SignedManifest>,
}

/// Why a text is not a valid request.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SessionRequestError {
    #[error(transparent)]
    Armour(#[from] ArmourError),
    #[error("not a session request")]
    NotJson(#[from] serde_json::Error),
    #[error("the request's manifest chain does not verify")]
    Chain(#[from] ManifestChainError),
}

impl SessionRequestError {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Armour(error) => error.remedy(),
            Self::NotJson(_) => Some("use the same version of dta as the authority"),
            Self::Chain(_) => {
                Some("do not answer; this authority cannot prove who its holders are")
            }
        }
    }
}

impl SessionRequest {
    /// The request as text that can be sent over any channel.
    #[must_use]
    pub fn to_armour(&self) -> String {
        let fields = SessionRequestFields {
            v: FormatVersion1,
            session: self.session.clone(),
            chain: self.chain.manifests().to_vec(),
        };
        ArmourKind::SessionRequest.write_request(
            &json::canonical(&fields),
            &self.session.session,
            &self.chain,
        )
    }

    /// Extracts a request from a text and verifies its manifest chain.
    pub fn from_armour(text: &[u8]) -> Result<Self, SessionRequestError> {
        let document = ArmourKind::SessionRequest.read(text)?;
        let fields: SessionRequestFields = serde_json::from_slice(&document)?;
        Ok(Self {
            session: fields.session,
            chain: ManifestChain::verify(fields.chain)?,
        })
    }
}

/// Why a text is not a valid answer.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SessionAnswerError {
    #[error(transparent)]
    Armour(#[from] ArmourError),
    #[error(transparent)]
    Envelope(#[from] ParseEnvelopeError),
}

impl SessionAnswerError {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Armour(error) => error.remedy(),
            Self::Envelope(_) => Some("use the same version of dta as the authority"),
        }
    }
}

impl ShareEnvelope {
    /// The answer as text that can be sent over any channel.
    #[must_use]
    pub fn to_armour(&self) -> String {
        ArmourKind::SessionAnswer.write(&json::canonical(self))
    }

    /// Extracts an answer from a text.
    pub fn from_armour(text: &[u8]) -> Result<Self, SessionAnswerError> {
        Ok(Self::parse(&ArmourKind::SessionAnswer.read(text)?)?)
    }
}
