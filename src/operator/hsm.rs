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
    /// In the order of the manifest.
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
    /// Whether it is the one that this authority uses.
    pub(crate) in_use: bool,
}

/// The open change of the HSMs, with everything that a holder's tool needs to examine it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct HsmChangeReply {
    pub(crate) session: SignedSession,
    pub(crate) proposal: SignedProposal,
    pub(crate) plan: String,
    /// The approvals that count.
    pub(crate) approvals: Vec<SignedApproval>,
    /// How far it is.
    pub(crate) progress: HsmProgress,
}

/// How far a change of the HSMs is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HsmProgress {
    /// How many holders must still sign.
    pub(crate) missing: u8,
    pub(crate) signed: Vec<AcceptedShare>,
    /// The session that asks.
    pub(crate) session: SessionReport,
}

impl HsmProgress {
    /// What is missing, in words; nothing when it can be committed.
    #[must_use]
    pub(crate) fn missing_in_words(&self) -> Option<String> {
        match self.missing {
            0 => None,
            1 => Some("one more holder of the set in force must sign".to_owned()),
            more => Some(format!("{more} more holders of the set in force must sign")),
        }
    }
}

/// The papers of a change of the HSMs.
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
    /// The papers of it; the new manifest is the last one.
    #[serde(flatten)]
    pub(crate) papers: HsmPapersReply,
    /// The seal keys that were destroyed on an HSM that was removed, each verified to be gone.
    pub(crate) destroyed: Vec<DestroyedKey>,
    /// Why they were not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) unfinished: Option<String>,
}

/// The reply to `hsm-finish`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HsmFinished {
    /// The seal keys that were destroyed, each verified to be gone.
    pub(crate) destroyed: Vec<DestroyedKey>,
    /// Why others are still owed.
    pub(crate) left: Vec<String>,
}
