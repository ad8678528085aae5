//! A remote holder's answer to a reshare.
//!
//! The answer is public: canonical JSON in [armour](ArmourKind). Anyone who relays it learns who answered and nothing
//! else.
//!
//! ```text
//! answer   {"confirmation":CONFIRMATION,"consent":{"envelope":ENVELOPE,"signature":MANIFEST SIGNATURE},
//!           "domain_confirmation":SET CONFIRMATION,"one_time_key":ONE-TIME KEY,"session":"32 hex","v":1,
//!           "waivers":[WAIVER,...]}; all but `session` and `v` only where there are any
//! ```

use base::json;
use quorum::{FormatVersion1, ManifestSignature};
use serde::{Deserialize, Serialize};

use super::confirmations::{ConfirmationWaiver, NewShareConfirmation};
use super::share_encryption::SignedOneTimeKey;
use crate::armour::{ArmourError, ArmourKind};
use crate::session::{SessionId, ShareEnvelope};
use crate::share_confirmation::SetConfirmation;

/// The maximum size of an answer, in bytes of JSON.
pub const MAX_RESHARE_ANSWER_LEN: usize = 64 * 1024;

/// One holder's answer. An old holder consents or waives, and a new holder confirms. A person in both sets answers in
/// both roles.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReshareAnswer {
    pub v: FormatVersion1,
    pub session: SessionId,
    /// An old holder's share and signature.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consent: Option<ReshareConsent>,
    /// A new holder's confirmation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub confirmation: Option<NewShareConfirmation>,
    /// The confirmation of a holder of the new recovery quorum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub domain_confirmation: Option<SetConfirmation>,
    /// The first answer of a new holder whose key needs a plugin has this in place of the confirmations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub one_time_key: Option<SignedOneTimeKey>,
    /// An old holder's waivers for new holders who cannot confirm.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waivers: Vec<ConfirmationWaiver>,
}

/// An old holder's consent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReshareConsent {
    /// The old share, encrypted to the session's key.
    pub envelope: ShareEnvelope,
    /// The signature over the proposed manifest.
    pub signature: ManifestSignature,
}

/// Why a text is not a valid reshare answer.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReshareAnswerError {
    #[error(transparent)]
    Armour(#[from] ArmourError),
    /// More than [`MAX_RESHARE_ANSWER_LEN`] bytes.
    #[error("the holder's answer is {0} bytes long; the limit is {MAX_RESHARE_ANSWER_LEN}")]
    TooLong(usize),
    #[error("the file is not a holder's answer to a reshare request")]
    NotJson(#[from] serde_json::Error),
    #[error(
        "the holder's answer file is empty: the holder has not signed anything for this reshare"
    )]
    Empty,
}

impl ReshareAnswerError {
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
    pub fn for_session(session: SessionId) -> Self {
        Self {
            v: FormatVersion1,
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
        ArmourKind::ReshareAnswer.write(&json::canonical(self))
    }

    /// Extracts an answer from a text. The authority checks its signatures later.
    pub fn from_armour(text: &[u8]) -> Result<Self, ReshareAnswerError> {
        let document = ArmourKind::ReshareAnswer.read(text)?;
        if document.len() > MAX_RESHARE_ANSWER_LEN {
            return Err(ReshareAnswerError::TooLong(document.len()));
        }

        let answer: Self = serde_json::from_slice(&document)?;
        if answer.is_empty() {
            return Err(ReshareAnswerError::Empty);
        }
        Ok(answer)
    }
}
