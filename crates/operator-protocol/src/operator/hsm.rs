//! Replies about a change of HSMs.

use serde::{Deserialize, Serialize};

use super::{
    AcceptedShare, ChangeCommitReply, ChangeDocuments, DestroyedKey, OpenChangeReply,
    QuorumSessionReport,
};
use crate::change::hsms::HsmTranscript;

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
    /// The HSMs, in the manifest's order.
    pub hsms: Vec<HsmReport>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HsmReport {
    /// The HSM's serial number.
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

/// The reply to `hsm-open` and `hsm-get`.
pub type HsmChangeReply = OpenChangeReply<HsmChangeProgress>;
/// The reply to `hsm-commit`.
pub type HsmCommitReply = ChangeCommitReply<HsmTranscript>;
/// The reply to `hsm-papers`.
pub type HsmDocumentsReply = ChangeDocuments<HsmTranscript>;

/// The progress of a change of HSMs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HsmChangeProgress {
    /// How many holders must still sign.
    pub missing: u8,
    pub signed: Vec<AcceptedShare>,
    /// The session that collects the signatures.
    pub session: QuorumSessionReport,
}

impl HsmChangeProgress {
    /// Describes what is missing. `None` if the change can be committed.
    #[must_use]
    pub fn describe_missing(&self) -> Option<String> {
        match self.missing {
            0 => None,
            1 => Some("one more current holder must sign".to_owned()),
            more => Some(format!("{more} more current holders must sign")),
        }
    }
}

/// The reply to `hsm-finish`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HsmFinishReply {
    /// The seal keys that were destroyed, each verified to be gone.
    pub destroyed: Vec<DestroyedKey>,
    /// Why any other keys are still pending destruction.
    pub left: Vec<String>,
}

/// The reply to `hsm-reclaim`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HsmOwnershipReclaimReply {
    /// The serial numbers of the HSMs that now belong to this machine.
    pub hsms: Vec<String>,
    /// Why each of the other HSMs could not be reached.
    pub left: Vec<String>,
}
