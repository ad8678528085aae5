//! A holder's answer to a change of HSMs, as it travels to the authority.
//!
//! ```text
//! answer  {"session":"32 hex","signature":MANIFEST SIGNATURE,"v":1}
//! ```
//!
//! Canonical JSON in [armour](Armoured), and public. The signature is over the hash of the proposed manifest, so it is worth
//! nothing for another one.

use base::json;
use quorum::{ManifestSignature, Version1};
use serde::{Deserialize, Serialize};

use crate::armour::{ArmourError, Armoured};
use crate::session::SessionId;

/// One holder's signature.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HsmAnswer {
    pub v: Version1,
    pub session: SessionId,
    /// The signature over the proposed manifest.
    pub signature: ManifestSignature,
}

/// Why a text is no such answer.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HsmAnswerFault {
    #[error(transparent)]
    Armour(#[from] ArmourError),
    #[error("not an answer to a change of HSMs")]
    NotJson(#[from] serde_json::Error),
}

impl HsmAnswerFault {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Armour(error) => error.remedy(),
            Self::NotJson(_) => Some("use the version of dta that the authority runs"),
        }
    }
}

impl HsmAnswer {
    /// The answer as text to carry over any channel.
    #[must_use]
    pub fn to_armour(&self) -> String {
        Armoured::HsmAnswer.write(&json::canonical(self))
    }

    /// Reads an answer out of a text. Its signature is for the authority to check.
    pub fn from_armour(text: &[u8]) -> Result<Self, HsmAnswerFault> {
        Ok(serde_json::from_slice(&Armoured::HsmAnswer.read(text)?)?)
    }
}
