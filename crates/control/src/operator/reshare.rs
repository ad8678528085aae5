//! Replies about a reshare and the manifest chain.

use quorum::SignedManifest;
use serde::{Deserialize, Serialize};

use super::{AcceptedShare, SessionReport};
use crate::approval::SignedApproval;
use crate::reshare::{SignedProposal, SignedReshareTranscript};
use crate::session::SignedSession;

/// The reply to `reshare-open` and `reshare-get`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReshareReply {
    /// The signed session document, with the purpose `reshare`.
    pub session: SignedSession,
    pub proposal: SignedProposal,
    /// The new shares, each sealed to its holder, in index order. The unlock set's come first, then those of any new
    /// domain set. An entry is empty while it waits for a one-time key.
    pub shares: Vec<String>,
    pub plan: String,
    pub approvals: Vec<SignedApproval>,
    /// Who has answered, and what is missing.
    pub progress: ReshareProgress,
}

/// The reply to any operation that advances a reshare.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReshareProgress {
    /// Describes what is still missing. Absent if the reshare can be committed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing: Option<String>,
    /// The old holders who have consented.
    pub consented: Vec<AcceptedShare>,
    /// The new holders who have brought a one-time key.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub one_time_keys: Vec<String>,
    /// The new holders who have confirmed their shares.
    pub confirmed: Vec<AcceptedShare>,
    /// The holders of a new domain set who have confirmed their shares.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub domain_confirmed: Vec<AcceptedShare>,
    /// Waivers, by which old holders excuse a new holder from confirming.
    pub waivers: Vec<WaiverReport>,
    /// When the session ends, and how many seconds are left.
    pub session: SessionReport,
}

/// An old holder's signed statement that a new holder need not confirm.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaiverReport {
    /// The index of the new holder's share.
    pub index: u8,
    /// The new holder.
    pub holder: String,
    /// The old holder's index.
    pub signer: u8,
}

/// A seal key that was destroyed. A second query confirmed that the HSM has no key with that label.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DestroyedKey {
    /// The serial number of the HSM.
    pub hsm: String,
    /// The label of the key.
    pub key: String,
}

/// The reply to `reshare-commit`. From now on, only the new set can unlock.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReshareDone {
    /// The signed manifests, genesis first, the new one last.
    pub chain: Vec<SignedManifest>,
    /// The seal keys that were destroyed, each verified to be gone.
    pub destroyed: Vec<DestroyedKey>,
    /// Why an old seal key is not destroyed yet. The authority keeps retrying.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unfinished: Option<String>,
    pub transcript: SignedReshareTranscript,
}

/// The reply to `reshare-papers`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ResharePapersReply {
    /// The signed manifests, genesis first.
    pub chain: Vec<SignedManifest>,
    /// The signed transcript of the last reshare.
    pub transcript: SignedReshareTranscript,
}

/// The reply to `manifest-chain`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ManifestChainReply {
    /// The signed manifests, genesis first.
    pub chain: Vec<SignedManifest>,
}
