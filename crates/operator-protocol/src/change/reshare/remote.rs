//! A remote holder's answer to a reshare.
//!
//! The answer is public: canonical JSON in [armour](Armoured). Anyone who relays it learns who answered and nothing
//! else.
//!
//! ```text
//! answer   {"confirmation":CONFIRMATION,"consent":{"envelope":ENVELOPE,"signature":MANIFEST SIGNATURE},
//!           "domain_confirmation":SET CONFIRMATION,"one_time_key":ONE-TIME KEY,"session":"32 hex","v":1,
//!           "waivers":[WAIVER,...]}; all but `session` and `v` only where there are any
//! ```

use base::json;
use quorum::{ManifestSignature, Version1};
use serde::{Deserialize, Serialize};

use super::papers::{Confirmation, Waiver};
use super::sealed::SignedOneTimeKey;
use crate::armour::{ArmourError, Armoured};
use crate::confirmation::SetConfirmation;
use crate::session::{Envelope, SessionId};

/// The maximum size of an answer, in bytes of JSON.
pub const LONGEST_RESHARE_ANSWER: usize = 64 * 1024;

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
    /// The old share, encrypted to the session's key.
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
