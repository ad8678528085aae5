//! A remote holder's answer to an HSM change.
//!
//! ```text
//! answer  {"session":"32 hex","signature":MANIFEST SIGNATURE,"v":1}
//! ```
//!
//! The answer is public: canonical JSON in [armour](ArmourKind). The signature covers the hash of the proposed manifest,
//! so it is useless for any other.

use base::json;
use quorum::{FormatVersion1, ManifestSignature};
use serde::{Deserialize, Serialize};

use crate::armour::{ArmourError, ArmourKind};
use crate::session::SessionId;

/// One holder's signature.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HsmChangeAnswer {
    pub v: FormatVersion1,
    pub session: SessionId,
    /// The signature over the proposed manifest.
    pub signature: ManifestSignature,
}

/// Why a text is not a valid answer to an HSM change.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HsmChangeAnswerError {
    #[error(transparent)]
    Armour(#[from] ArmourError),
    #[error("the file is not a holder's answer to an HSM change request")]
    NotJson(#[from] serde_json::Error),
}

impl HsmChangeAnswerError {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Armour(error) => error.remedy(),
            Self::NotJson(_) => Some("use the same version of dta as the authority"),
        }
    }
}

impl HsmChangeAnswer {
    /// The answer as text that can be sent over any channel.
    #[must_use]
    pub fn to_armour(&self) -> String {
        ArmourKind::HsmAnswer.write(&json::canonical(self))
    }

    /// Extracts an answer from a text. The authority checks its signature later.
    pub fn from_armour(text: &[u8]) -> Result<Self, HsmChangeAnswerError> {
        Ok(serde_json::from_slice(&ArmourKind::HsmAnswer.read(text)?)?)
    }
}
