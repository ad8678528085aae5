//! What comes of a reshare, and the manifests that it adds to.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{AcceptedShare, SessionReport};

/// The reply to `reshare-open` and `reshare-get`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReshareReply {
    /// The signed session document that `ceremony` defines, with the purpose `reshare`.
    pub session: Value,
    /// The signed proposal that `ceremony` defines.
    pub proposal: Value,
    /// The new shares as share files, each sealed to its holder, in the order of their indexes; those of a new domain set after
    /// those of the unlock set.
    pub shares: Vec<String>,
    /// The text of the plan.
    pub plan: String,
    pub approvals: Vec<Value>,
    /// Who has spoken, and what is missing.
    pub progress: ReshareProgress,
}

/// The reply to whatever brings a reshare further.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReshareProgress {
    /// What is still missing, in words; absent when it can be committed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing: Option<String>,
    /// The old holders who have consented.
    pub consented: Vec<AcceptedShare>,
    /// The new holders who have confirmed their shares.
    pub confirmed: Vec<AcceptedShare>,
    /// The holders of a new domain set who have confirmed their shares.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub domain_confirmed: Vec<AcceptedShare>,
    /// What old holders signed so that somebody need not confirm.
    pub waivers: Vec<WaiverReport>,
    /// When it ends, and in how many seconds.
    pub session: SessionReport,
}

/// An old holder signed that a new one need not confirm.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaiverReport {
    /// The new holder's share.
    pub index: u8,
    /// The new holder.
    pub holder: String,
    /// The old holder's index.
    pub signer: u8,
}

/// A seal key that was destroyed on an HSM, which was asked again and has none of that label.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DestroyedKey {
    /// The serial number of the HSM.
    pub hsm: String,
    /// The label of the key.
    pub key: String,
}

/// The reply to `reshare-commit`: from now on only the new set opens.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReshareDone {
    /// The signed manifests, genesis first, the new one last.
    pub chain: Vec<Value>,
    /// The seal keys that were destroyed, each verified to be gone.
    pub destroyed: Vec<DestroyedKey>,
    /// Why an old seal key is not destroyed yet; the authority tries again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unfinished: Option<String>,
    /// The signed transcript that `ceremony` defines.
    pub transcript: Value,
}

/// The reply to `reshare-papers`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ResharePapers {
    /// The signed manifests, genesis first.
    pub chain: Vec<Value>,
    /// The signed transcript of the last reshare.
    pub transcript: Value,
}

/// The reply to `manifest-chain`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ManifestChainReply {
    /// The signed manifests that `quorum` defines, genesis first.
    pub chain: Vec<Value>,
}
