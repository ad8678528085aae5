//! Backups, the drills that prove they can be opened, and the log key.

use ceremony::session::SignedSession;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::AcceptedShare;

/// The largest piece of a backup or report in one request, in bytes. It fits on a line even if every byte is escaped.
pub(crate) const PIECE: usize = 400 * 1024;

/// The reply to `drill-load`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DrillLoaded {
    /// How many bytes have been received so far.
    pub(crate) bytes: u64,
}

/// The reply to `drill-open` and `drill-get`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct DrillReply {
    /// The signed session document, with the purpose `drill`.
    pub(crate) session: SignedSession,
    /// SHA-256 of the backup, in hex.
    pub(crate) backup: String,
    /// The shares that the session has accepted, by index.
    pub(crate) accepted: Vec<AcceptedShare>,
}

/// The reply to `drill-share` when the share was accepted; otherwise the problem `share-refused` with its `verdict`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DrillProgress {
    /// `accepted`.
    pub(crate) verdict: String,
    pub(crate) share: AcceptedShare,
    /// How many shares have been accepted.
    pub(crate) have: u8,
    /// How many shares are needed.
    pub(crate) m: u8,
    /// The result, once the M-th share is in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) outcome: Option<DrillOutcome>,
}

/// A drill that succeeded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DrillOutcome {
    /// How many master keys were opened and checked against their commitments.
    pub(crate) keys: u64,
    pub(crate) customers: u64,
    /// How many of them are also in the running registry, with the same commitment.
    pub(crate) compared: u64,
}

/// When a set last proved that it opens a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DrillStatus {
    /// `unlock` or `domain`.
    pub(crate) kind: String,
    /// The set id, 16 bytes in hex.
    pub(crate) set: String,
    /// The last successful drill, in Unix seconds. Absent if there has been none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) last: Option<u64>,
    /// When the next drill is due. Absent if the configuration requires no drills.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) due: Option<u64>,
    /// Whether the due time has passed.
    pub(crate) overdue: bool,
}

/// The reply to `backup`: the second and third lines of the file. The first line is fixed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct BackupReply {
    /// The document that `state` defines.
    pub(crate) document: Value,
    pub(crate) trailer: Value,
    /// SHA-256 of the file in hex, as recorded in the audit log.
    pub(crate) sha256: String,
}
