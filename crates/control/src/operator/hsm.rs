//! Replies about a change of HSMs.

use quorum::SignedManifest;
use serde::{Deserialize, Serialize};

use super::{AcceptedShare, DestroyedKey, SessionReport};
use crate::approval::SignedApproval;
use crate::hsms::SignedHsmTranscript;
use crate::reshare::SignedProposal;
use crate::session::SignedSession;

/// The reply to `hsm-gone`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HsmGoneReply {
    /// The serial number of the HSM.
    pub hsm: String,
    /// The labels of the seal keys that were given up.
    pub given_up: Vec<String>,
    /// Each socket that was tried, and what was found there.
    pub tried: Vec<String>,
    /// Keys that were destroyed after all, because the HSM answered.
    pub destroyed: Vec<DestroyedKey>,
}

/// The reply to `hsm-list`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HsmListReply {
    /// In the manifest's order.
    pub hsms: Vec<HsmReport>,
}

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
    /// Whether the authority is using this HSM.
    pub in_use: bool,
}

/// The open change of HSMs, with everything that a holder's tool needs to check it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HsmChangeReply {
    pub session: SignedSession,
    pub proposal: SignedProposal,
    pub plan: String,
    /// The valid approvals.
    pub approvals: Vec<SignedApproval>,
    pub progress: HsmProgress,
}

/// The progress of a change of HSMs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HsmProgress {
    /// How many holders must still sign.
    pub missing: u8,
    pub signed: Vec<AcceptedShare>,
    /// The session that collects the signatures.
    pub session: SessionReport,
}

impl HsmProgress {
    /// Describes what is missing. `None` if the change can be committed.
    #[must_use]
    pub fn missing_in_words(&self) -> Option<String> {
        match self.missing {
            0 => None,
            1 => Some("one more current holder must sign".to_owned()),
            more => Some(format!("{more} more current holders must sign")),
        }
    }
}

/// The papers of a change of HSMs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HsmPapersReply {
    /// The signed manifests, genesis first.
    pub chain: Vec<SignedManifest>,
    /// The content of `authority.vkey`: the keys of all nodes.
    pub verifier_key: String,
    pub transcript: SignedHsmTranscript,
}

/// The reply to `hsm-commit`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HsmDone {
    /// The change's papers. The new manifest is the last in the chain.
    #[serde(flatten)]
    pub papers: HsmPapersReply,
    /// The seal keys destroyed on a removed HSM, each verified to be gone.
    pub destroyed: Vec<DestroyedKey>,
    /// Why a final step, such as destroying those keys, is not done yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unfinished: Option<String>,
}

/// The reply to `hsm-finish`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HsmFinished {
    /// The seal keys that were destroyed, each verified to be gone.
    pub destroyed: Vec<DestroyedKey>,
    /// Why any other keys are still owed.
    pub left: Vec<String>,
}
