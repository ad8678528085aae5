//! The requests that an [`super::SecurityOfficer`] sends to its process, framed as in [`hsm_client::protocol`]. PINs travel only in
//! bodies.

use serde::{Deserialize, Serialize};

use hsm_client::HsmError;
use hsm_client::types::{HsmTokenId, KeyLabel, LastPinAttemptPolicy, SecurityOfficerInfo};

/// A request. Only the variants that mention a body have one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) enum SecurityOfficerRequest {
    /// What the token reports without a login.
    Look {
        token: HsmTokenId,
    },
    /// The value of a public data object, without a login.
    Note {
        token: HsmTokenId,
        label: KeyLabel,
    },
    /// Log in; body: the officer's PIN.
    LogIn {
        token: HsmTokenId,
        last_try: LastPinAttemptPolicy,
    },
    /// Set the user's PIN; body: the new one.
    SetUserPin {},
    /// Set the officer's PIN; body: the new one.
    SetSoPin {},
    /// Write a public data object; body: its value.
    PutNote {
        label: KeyLabel,
    },
    /// Test every operation that an admin set needs, without changing anything.
    TryDuties {},
    LogOut {},
    /// Try the user PIN once; body: the PIN.
    CheckUserPin {
        token: HsmTokenId,
    },
}

impl SecurityOfficerRequest {
    /// Describes the request in messages.
    pub(crate) fn description(&self) -> &'static str {
        match self {
            Self::Look { .. } => "reading the token's description",
            Self::Note { .. } => "reading a data object",
            Self::LogIn { .. } => "logging in as the security officer",
            Self::SetUserPin {} => "setting the user PIN",
            Self::SetSoPin {} => "setting the security officer's PIN",
            Self::PutNote { .. } => "writing a data object",
            Self::TryDuties {} => "testing the operations of an admin set",
            Self::LogOut {} => "logging out",
            Self::CheckUserPin { .. } => "checking the user PIN",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "reply", rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) enum SecurityOfficerReply {
    /// The greeting.
    Hello {
        server: String,
    },
    /// Done; nothing to return.
    Done {},
    /// What the token reports about its security officer.
    Officer {
        info: SecurityOfficerInfo,
    },
    /// The operations that the token refused during `try-duties`.
    Lacks {
        lacks: Vec<String>,
    },
    /// Body: the value.
    Bytes {},
    Failed {
        error: HsmError,
    },
}
