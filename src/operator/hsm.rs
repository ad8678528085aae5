//! Replies about a change of HSMs.

use ceremony::approval::SignedApproval;
use ceremony::hsms::SignedHsmTranscript;
use ceremony::reshare::SignedProposal;
use ceremony::session::SignedSession;
use quorum::SignedManifest;
use serde::{Deserialize, Serialize};

use super::{AcceptedShare, DestroyedKey, SessionReport};

/// The reply to `hsm-gone`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HsmGoneReply {
    /// The serial number of the HSM.
    pub(crate) hsm: String,
    /// The labels of the seal keys that were given up.
    pub(crate) given_up: Vec<String>,
    /// Each socket that was tried, and what was found there.
    pub(crate) tried: Vec<String>,
    /// Keys that were destroyed after all, because the HSM answered.
    pub(crate) destroyed: Vec<DestroyedKey>,
}

/// The reply to `hsm-list`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HsmListReply {
    /// In the manifest's order.
    pub(crate) hsms: Vec<HsmReport>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HsmReport {
    /// Its serial number.
    pub(crate) serial: String,
    /// The label of its token.
    pub(crate) label: String,
    /// The label of its seal key.
    pub(crate) key: String,
    /// The node whose key is on it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) node: Option<String>,
    /// Whether the authority is using this HSM.
    pub(crate) in_use: bool,
}

/// The open change of HSMs, with everything that a holder's tool needs to check it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct HsmChangeReply {
    pub(crate) session: SignedSession,
    pub(crate) proposal: SignedProposal,
    pub(crate) plan: String,
    /// The valid approvals.
    pub(crate) approvals: Vec<SignedApproval>,
    pub(crate) progress: HsmProgress,
}

/// The progress of a change of HSMs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HsmProgress {
    /// How many holders must still sign.
    pub(crate) missing: u8,
    pub(crate) signed: Vec<AcceptedShare>,
    /// The session that collects the signatures.
    pub(crate) session: SessionReport,
}

impl HsmProgress {
    /// Describes what is missing. `None` if the change can be committed.
    #[must_use]
    pub(crate) fn missing_in_words(&self) -> Option<String> {
        match self.missing {
            0 => None,
            1 => Some("one more current holder must sign".to_owned()),
            more => Some(format!("{more} more current holders must sign")),
        }
    }
}

/// The papers of a change of HSMs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct HsmPapersReply {
    /// The signed manifests, genesis first.
    pub(crate) chain: Vec<SignedManifest>,
    /// The content of `authority.vkey`: the keys of all nodes.
    pub(crate) verifier_key: String,
    pub(crate) transcript: SignedHsmTranscript,
}

/// The reply to `hsm-commit`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct HsmDone {
    /// The change's papers. The new manifest is the last in the chain.
    #[serde(flatten)]
    pub(crate) papers: HsmPapersReply,
    /// The seal keys destroyed on a removed HSM, each verified to be gone.
    pub(crate) destroyed: Vec<DestroyedKey>,
    /// Why a final step, such as destroying those keys, is not done yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) unfinished: Option<String>,
}

/// The reply to `hsm-finish`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HsmFinished {
    /// The seal keys that were destroyed, each verified to be gone.
    pub(crate) destroyed: Vec<DestroyedKey>,
    /// Why any other keys are still owed.
    pub(crate) left: Vec<String>,
}
