//! Replies that both kinds of change share.

use quorum::SignedManifest;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::approval::SignedApproval;
use crate::change::SignedProposal;
use crate::session::SignedSession;
use crate::transcript::NodeSignedTranscript;

/// The open change, with everything that a holder's tool needs to check it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct OpenChangeReply<Progress> {
    pub session: SignedSession,
    pub proposal: SignedProposal,
    /// A reshare's new shares, each encrypted to its holder, in index order. The unlock set's come first, then those of
    /// any new recovery quorum. An entry is empty while it waits for a one-time key.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shares: Vec<String>,
    pub plan: String,
    /// The valid approvals.
    pub approvals: Vec<SignedApproval>,
    /// Who has answered, and what is missing.
    pub progress: Progress,
}

/// The public record of a change.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(bound(deserialize = "Transcript: DeserializeOwned"))]
pub struct ChangeDocuments<Transcript> {
    /// The signed manifests, genesis first.
    pub chain: Vec<SignedManifest>,
    /// The content of `authority.vkey`, after a change of HSMs: the keys of all nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verifier_key: Option<String>,
    pub transcript: NodeSignedTranscript<Transcript>,
}

/// A committed change. Its manifest is the last in the chain.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(bound(deserialize = "Transcript: DeserializeOwned"))]
pub struct ChangeCommitReply<Transcript> {
    #[serde(flatten)]
    pub papers: ChangeDocuments<Transcript>,
    /// The seal keys that were destroyed, each verified to be gone.
    pub destroyed: Vec<DestroyedKey>,
    /// Why a final step, such as destroying an old seal key, is not done yet. The authority keeps retrying.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unfinished: Option<String>,
}

/// A seal key that was destroyed. A second query confirmed that the HSM has no key with that label.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DestroyedKey {
    /// The serial number of the HSM.
    pub hsm: String,
    /// The label of the key.
    pub key: String,
}

/// The reply to `manifest-chain`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ManifestChainReply {
    /// The signed manifests, genesis first.
    pub chain: Vec<SignedManifest>,
}

/// The reply to `hsm-abort` and `reshare-abort`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeAbortReply {
    #[serde(flatten)]
    pub status: super::StatusReport,
    /// Which keys of an aborted addition are still on their token, and why.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys_left: Option<String>,
}
