//! Replies about a reshare and the manifest chain.

use ceremony::approval::SignedApproval;
use ceremony::reshare::{SignedProposal, SignedReshareTranscript};
use ceremony::session::SignedSession;
use quorum::SignedManifest;
use serde::{Deserialize, Serialize};

use super::{AcceptedShare, SessionReport};

/// The reply to `reshare-open` and `reshare-get`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ReshareReply {
    /// The signed session document, with the purpose `reshare`.
    pub(crate) session: SignedSession,
    pub(crate) proposal: SignedProposal,
    /// The new shares, each sealed to its holder, in index order. The unlock set's come first, then those of any new
    /// domain set. An entry is empty while it waits for a one-time key.
    pub(crate) shares: Vec<String>,
    pub(crate) plan: String,
    pub(crate) approvals: Vec<SignedApproval>,
    /// Who has answered, and what is missing.
    pub(crate) progress: ReshareProgress,
}

/// The reply to any operation that advances a reshare.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReshareProgress {
    /// Describes what is still missing. Absent if the reshare can be committed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) missing: Option<String>,
    /// The old holders who have consented.
    pub(crate) consented: Vec<AcceptedShare>,
    /// The new holders who have brought a one-time key.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) one_time_keys: Vec<String>,
    /// The new holders who have confirmed their shares.
    pub(crate) confirmed: Vec<AcceptedShare>,
    /// The holders of a new domain set who have confirmed their shares.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) domain_confirmed: Vec<AcceptedShare>,
    /// Waivers, by which old holders excuse a new holder from confirming.
    pub(crate) waivers: Vec<WaiverReport>,
    /// When the session ends, and how many seconds are left.
    pub(crate) session: SessionReport,
}

/// An old holder's signed statement that a new holder need not confirm.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WaiverReport {
    /// The index of the new holder's share.
    pub(crate) index: u8,
    /// The new holder.
    pub(crate) holder: String,
    /// The old holder's index.
    pub(crate) signer: u8,
}

/// A seal key that was destroyed. A second query confirmed that the HSM has no key with that label.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DestroyedKey {
    /// The serial number of the HSM.
    pub(crate) hsm: String,
    /// The label of the key.
    pub(crate) key: String,
}

/// The reply to `reshare-commit`. From now on, only the new set can unlock.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ReshareDone {
    /// The signed manifests, genesis first, the new one last.
    pub(crate) chain: Vec<SignedManifest>,
    /// The seal keys that were destroyed, each verified to be gone.
    pub(crate) destroyed: Vec<DestroyedKey>,
    /// Why an old seal key is not destroyed yet. The authority keeps retrying.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) unfinished: Option<String>,
    pub(crate) transcript: SignedReshareTranscript,
}

/// The reply to `reshare-papers`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ResharePapersReply {
    /// The signed manifests, genesis first.
    pub(crate) chain: Vec<SignedManifest>,
    /// The signed transcript of the last reshare.
    pub(crate) transcript: SignedReshareTranscript,
}

/// The reply to `manifest-chain`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ManifestChainReply {
    /// The signed manifests, genesis first.
    pub(crate) chain: Vec<SignedManifest>,
}
