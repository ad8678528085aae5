//! Replies about a reshare.

use serde::{Deserialize, Serialize};

use super::{
    AcceptedShare, ChangeCommitReply, ChangeDocuments, OpenChangeReply, QuorumSessionReport,
};
use crate::change::reshare::ReshareTranscript;

/// The reply to `reshare-open` and `reshare-get`.
pub type ReshareReply = OpenChangeReply<ReshareProgress>;
/// The reply to `reshare-commit`. From now on, only the new set can unlock.
pub type ReshareCommitReply = ChangeCommitReply<ReshareTranscript>;
/// The reply to `reshare-papers`.
pub type ReshareDocumentsReply = ChangeDocuments<ReshareTranscript>;

/// The reply to any operation that advances a reshare.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReshareProgress {
    /// Describes what is still missing. Absent if the reshare can be committed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing: Option<String>,
    /// The old holders who have consented.
    pub consented: Vec<AcceptedShare>,
    /// The new holders who have supplied a one-time key.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub one_time_keys: Vec<String>,
    /// The new holders who have confirmed their shares.
    pub confirmed: Vec<AcceptedShare>,
    /// The holders of a new recovery quorum who have confirmed their shares.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub domain_confirmed: Vec<AcceptedShare>,
    /// Waivers, by which old holders excuse a new holder from confirming.
    pub waivers: Vec<WaiverReport>,
    /// When the session ends, and how many seconds are left.
    pub session: QuorumSessionReport,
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
