//! Backups, the drills that prove that they can be decrypted, and the log key.

use base::Hex;
use quorum::SignaturePurpose;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::Value;

use super::AcceptedShare;
use crate::session::SignedSession;

/// The largest piece of a backup or report in one request, in bytes. It fits on a line even if every byte is escaped.
pub const MAX_CHUNK_LEN: usize = 400 * 1024;

/// The reply to `drill-load`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrillLoadReply {
    /// How many bytes have been received so far.
    pub bytes: u64,
}

/// The reply to `drill-open` and `drill-get`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DrillReply {
    /// The signed session document, with the purpose `drill`.
    pub session: SignedSession,
    /// SHA-256 of the backup, in hex.
    pub backup: String,
    /// The shares that the session has accepted, by index.
    pub accepted: Vec<AcceptedShare>,
}

/// The reply to `drill-share` when the share was accepted; otherwise the problem `share-refused` with its `verdict`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrillProgress {
    /// `accepted`.
    pub verdict: String,
    pub share: AcceptedShare,
    /// How many shares have been accepted.
    pub have: u8,
    /// How many shares are needed.
    pub m: u8,
    /// The result, once the M-th share is in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outcome: Option<DrillOutcome>,
}

/// A drill that succeeded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrillOutcome {
    /// How many master keys were opened and checked against their commitments.
    pub keys: u64,
    pub customers: u64,
    /// How many of them are also in the running registry, with the same commitment.
    pub compared: u64,
}

/// When a set last proved that it opens a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrillStatus {
    /// `unlock` or `domain`.
    pub kind: String,
    /// The set id, 16 bytes in hex.
    pub set: String,
    /// The last successful drill, in Unix seconds. Absent if there has been none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last: Option<u64>,
    /// When the next drill is due. Absent if the configuration requires no drills.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub due: Option<u64>,
    /// Whether the due time has passed.
    pub overdue: bool,
}

impl DrillStatus {
    /// What messages call the set. A newer authority may name a kind that this release does not know.
    #[must_use]
    pub fn set_name(&self) -> &str {
        let mut kinds = quorum::SetKind::ALL.into_iter();
        match kinds.find(|kind| kind.as_str() == self.kind) {
            Some(kind) => kind.noun(),
            None => &self.kind,
        }
    }
}

/// The reply to `backup`: the second and third lines of the file. The first line is fixed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BackupReply {
    /// The document that `state` defines.
    pub document: Value,
    pub trailer: Value,
    /// SHA-256 of the file in hex, as recorded in the audit log.
    pub sha256: String,
}

/// The purpose of the node key's signature on a backup's index. The message is the index's hash.
pub const INDEX_PURPOSE: SignaturePurpose = SignaturePurpose::new("dta backup index v1");

/// The reply to `backup-sign`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexSignatureReply {
    pub signature: Hex<64>,
}

/// A [`BackupReply`] as the authority sends it. Its lines are JSON already, and as a [`Value`] they would take several
/// times their size in the process that has the secrets.
#[derive(Debug)]
pub struct EncodedBackupReply(pub(super) Vec<u8>);

impl EncodedBackupReply {
    pub fn new(document: &[u8], trailer: &[u8], sha256: &[u8; 32]) -> Self {
        let between = format!(r#","sha256":"{}","trailer":"#, hex::encode(sha256));
        let parts: [&[u8]; 5] = [
            br#"{"document":"#,
            document,
            between.as_bytes(),
            trailer,
            b"}",
        ];
        Self(parts.concat())
    }
}

impl Serialize for EncodedBackupReply {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let reply: BackupReply =
            serde_json::from_slice(&self.0).map_err(serde::ser::Error::custom)?;
        reply.serialize(serializer)
    }
}
