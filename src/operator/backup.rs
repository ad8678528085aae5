//! Backups, the drills that prove they can be opened, and the log key.

use ceremony::session::SignedSession;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::AcceptedShare;

/// The longest piece of a backup or a report in one request, in bytes: with every byte escaped it fits a line.
pub(crate) const PIECE: usize = 400 * 1024;

/// The reply to `drill-load`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DrillLoaded {
    /// How many bytes are there now.
    pub(crate) bytes: u64,
}

/// The reply to `drill-open` and `drill-get`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct DrillReply {
    /// The signed session document, with the purpose `drill`.
    pub(crate) session: SignedSession,
    /// SHA-256 of the backup, in hex.
    pub(crate) backup: String,
    /// Whose shares the session has accepted, by index.
    pub(crate) accepted: Vec<AcceptedShare>,
}

/// The reply to `drill-share` when the share was accepted; otherwise the problem `share-refused` with its `verdict`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DrillProgress {
    /// `accepted`.
    pub(crate) verdict: String,
    pub(crate) share: AcceptedShare,
    /// How many shares are there.
    pub(crate) have: u8,
    /// How many it takes.
    pub(crate) m: u8,
    /// The result, once the M-th share is in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) outcome: Option<DrillOutcome>,
}

/// A drill that succeeded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DrillOutcome {
    /// How many master keys were opened, each secret compared with its commitment.
    pub(crate) keys: u64,
    pub(crate) customers: u64,
    /// How many of them the running registry has too, with the same commitment.
    pub(crate) compared: u64,
}

/// When a set last proved that it opens a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DrillStatus {
    /// `unlock` or `domain`.
    pub(crate) kind: String,
    /// The set id, 16 bytes in hex.
    pub(crate) set: String,
    /// When it last did, in seconds since 1970; absent: never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) last: Option<u64>,
    /// When it shall the next time; absent when the configuration demands none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) due: Option<u64>,
    /// Whether that is over.
    pub(crate) overdue: bool,
}

/// The reply to `backup`: the second and third line of the file; the first is fixed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct BackupReply {
    /// The document that `state` defines.
    pub(crate) document: Value,
    pub(crate) trailer: Value,
    /// SHA-256 of the file, in hex, as the audit log has it.
    pub(crate) sha256: String,
}
