//! Backups, the drills that prove they can be opened, and the log key.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::AcceptedShare;

/// The longest piece of a backup or a report in one request, in bytes: with every byte escaped it fits a line.
pub const PIECE: usize = 400 * 1024;

/// The reply to `drill-load`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrillLoaded {
    /// How many bytes are there now.
    pub bytes: u64,
}

/// The reply to `drill-open` and `drill-get`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DrillReply {
    /// The signed session document that `ceremony` defines, with the purpose `drill`.
    pub session: Value,
    /// SHA-256 of the backup, in hex.
    pub backup: String,
    /// Whose shares the session has accepted, by index.
    pub accepted: Vec<AcceptedShare>,
}

/// The reply to `drill-share` when the share was accepted; otherwise the problem `share-refused` with its `verdict`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrillProgress {
    /// `accepted`.
    pub verdict: String,
    pub share: AcceptedShare,
    /// How many shares are there.
    pub have: u8,
    /// How many it takes.
    pub m: u8,
    /// What came of it, with the M-th share.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outcome: Option<DrillOutcome>,
}

/// A drill that succeeded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrillOutcome {
    /// How many master keys were opened, each secret compared with its commitment.
    pub keys: u64,
    pub customers: u64,
    /// How many of them the running registry has too, with the same commitment.
    pub compared: u64,
}

/// When a set last proved that it opens a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrillStatus {
    /// `unlock` or `domain`.
    pub kind: String,
    /// The set id, 16 bytes in hex.
    pub set: String,
    /// When it last did, in seconds since 1970; absent: never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last: Option<u64>,
    /// When it shall the next time; absent when the configuration demands none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub due: Option<u64>,
    /// Whether that is over.
    pub overdue: bool,
}

/// The reply to `backup`: the second and third line of the file; the first is fixed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BackupReply {
    /// The document that `state` defines.
    pub document: Value,
    pub trailer: Value,
    /// SHA-256 of the file, in hex, as the audit log has it.
    pub sha256: String,
}
