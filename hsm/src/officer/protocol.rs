//! What an [`super::Officer`] asks its process, in the frames of [`crate::protocol`]. PINs travel in
//! bodies only.

use serde::{Deserialize, Serialize};

use crate::error::HsmError;
use crate::types::{KeyLabel, LastTry, OfficerInfo, TokenId};

/// A request. The body belongs to the variants that say so.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) enum Request {
    /// What the token tells without a login.
    Look {
        token: TokenId,
    },
    /// The value of a public data object, without a login.
    Note {
        token: TokenId,
        label: KeyLabel,
    },
    /// Log in; body: the officer's PIN.
    LogIn {
        token: TokenId,
        last_try: LastTry,
    },
    /// Set the user's PIN; body: the new one.
    SetUserPin {},
    /// Set the officer's PIN; body: the new one.
    SetSoPin {},
    /// Write a public data object; body: its value.
    PutNote {
        label: KeyLabel,
    },
    /// Try all that an admin set does, and change nothing.
    TryDuties {},
    LogOut {},
    /// Offer the user PIN once; body: the PIN.
    CheckUserPin {
        token: TokenId,
    },
}

impl Request {
    /// What is being done, for messages.
    pub(crate) fn doing(&self) -> &'static str {
        match self {
            Self::Look { .. } => "reading the token's description",
            Self::Note { .. } => "reading a data object",
            Self::LogIn { .. } => "logging in as the security officer",
            Self::SetUserPin {} => "setting the user PIN",
            Self::SetSoPin {} => "setting the security officer's PIN",
            Self::PutNote { .. } => "writing a data object",
            Self::TryDuties {} => "trying what an admin set does",
            Self::LogOut {} => "logging out",
            Self::CheckUserPin { .. } => "checking the user PIN",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "reply", rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) enum Reply {
    /// The greeting.
    Hello { server: String },
    /// Done; nothing to return.
    Done {},
    /// The token.
    Officer { info: OfficerInfo },
    /// What the token refused of `try-duties`.
    Lacks { lacks: Vec<String> },
    /// Body: the value.
    Bytes {},
    /// It did not work.
    Failed { error: HsmError },
}
