//! What comes of a change of the HSMs.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{AcceptedShare, DestroyedKey, SessionReport};

/// The reply to `hsm-gone`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HsmGoneReply {
    /// The serial number of the HSM.
    pub hsm: String,
    /// The labels of the seal keys that nobody waits for any longer.
    pub given_up: Vec<String>,
    /// Each socket that was asked for it, and what was found there.
    pub tried: Vec<String>,
    /// Those that were destroyed after all, because the HSM answered.
    pub destroyed: Vec<DestroyedKey>,
}

/// The reply to `hsm-list`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HsmListReply {
    /// In the order of the manifest.
    pub hsms: Vec<HsmReport>,
}

/// One HSM.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HsmReport {
    /// Its serial number.
    pub serial: String,
    /// The label of its token.
    pub label: String,
    /// The label of its seal key.
    pub key: String,
    /// The node whose key is on it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// Whether it is the one that this authority uses.
    pub in_use: bool,
}

/// The open change of the HSMs, with everything that a holder's tool needs to examine it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HsmChangeReply {
    /// The signed session that `ceremony` defines.
    pub session: Value,
    /// The signed proposal that `ceremony` defines.
    pub proposal: Value,
    /// The text of the plan.
    pub plan: String,
    /// The approvals that count.
    pub approvals: Vec<Value>,
    /// How far it is.
    pub progress: HsmProgress,
}

/// How far a change of the HSMs is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HsmProgress {
    /// How many holders must still sign.
    pub missing: u8,
    pub signed: Vec<AcceptedShare>,
    /// The session that asks.
    pub session: SessionReport,
}

impl HsmProgress {
    /// What is missing, in words; nothing when it can be committed.
    #[must_use]
    pub fn missing_in_words(&self) -> Option<String> {
        match self.missing {
            0 => None,
            1 => Some("one more holder of the set in force must sign".to_owned()),
            more => Some(format!("{more} more holders of the set in force must sign")),
        }
    }
}

/// The papers of a change of the HSMs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HsmPapers {
    /// The signed manifests, genesis first.
    pub chain: Vec<Value>,
    /// The content of `authority.vkey`: the keys of all nodes.
    pub verifier_key: String,
    /// The signed transcript that `ceremony` defines.
    pub transcript: Value,
}

/// The reply to `hsm-commit`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HsmDone {
    /// The papers of it; the new manifest is the last one.
    #[serde(flatten)]
    pub papers: HsmPapers,
    /// The seal keys that were destroyed on an HSM that was removed, each verified to be gone.
    pub destroyed: Vec<DestroyedKey>,
    /// Why they were not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unfinished: Option<String>,
}

/// The reply to `hsm-finish`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HsmFinished {
    /// The seal keys that were destroyed, each verified to be gone.
    pub destroyed: Vec<DestroyedKey>,
    /// Why others are still owed.
    pub left: Vec<String>,
}
