//! The state of an authority, and its unlock session.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::DrillStatus;

/// `dta status --json`, and the reply to `status` and `lock`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusReport {
    /// Sealed, unlocking or unlocked.
    pub state: AuthorityState,
    /// The unlock set.
    pub set: SetReport,
    /// Whose shares the open session has accepted, by index.
    pub accepted: Vec<AcceptedShare>,
    /// The open unlock session.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session: Option<SessionReport>,
    /// Whether the HSM answers with the right key.
    pub hsm: HsmState,
    /// Why it does not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hsm_reason: Option<String>,
    /// The audit log.
    pub audit: AuditReport,
    /// The drills, a line for each set that opens backups.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub drills: Vec<DrillStatus>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drilling: Option<OpenDrill>,
    /// The seal keys that are left behind and not destroyed yet. While one exists, its HSM, M shares of its epoch and an old
    /// copy of the state directory open what that holds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub owed: Vec<OwedKey>,
    /// The version of the running `dta`.
    pub version: String,
}

/// A seal key that must be destroyed, and is not yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwedKey {
    /// The serial number of the HSM that it is on.
    pub hsm: String,
    /// The label of the token.
    pub label: String,
    /// The label of the key.
    pub key: String,
    /// Why it was not destroyed the last time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// The states of an authority.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AuthorityState {
    /// Nothing is unlocked and no session is open.
    Sealed,
    /// A session is open and collects shares.
    Unlocking,
    /// Issuing.
    Unlocked,
}

/// An unlock set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetReport {
    /// The set id, 16 bytes in hex.
    pub id: String,
    pub epoch: u32,
    /// How many shares unlock.
    pub m: u8,
    pub n: u8,
}

/// An accepted share.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcceptedShare {
    pub index: u8,
    /// Its holder's name.
    pub holder: String,
}

/// An open drill of the unlock set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenDrill {
    pub session: SessionReport,
    /// Whose shares it has accepted, by index.
    pub accepted: Vec<AcceptedShare>,
}

/// An open session: of an unlock, or of a drill.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionReport {
    pub id: String,
    /// When it ends: seconds since 1970, by the authority's clock.
    pub expires: u64,
    /// In how many seconds it ends, whatever happened to that clock since.
    #[serde(default)]
    pub left: u64,
}

/// What is known of the HSM.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HsmState {
    /// It answers with the right key.
    Ready,
    /// It does not.
    Unavailable,
}

/// What is known of the audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditReport {
    /// How many entries it has.
    pub size: u64,
    /// Whether entries can be written.
    pub state: AuditState,
    /// Why they cannot: `clock-fault`, `disk-full`, `failed` or [`UNSIGNED`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// The reason of a log that takes entries, of which nothing more is issued until a checkpoint covers those it has.
pub const UNSIGNED: &str = "unsigned";

/// Whether entries can be written to the audit log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AuditState {
    /// They can.
    Ready,
    /// They cannot, so nothing is issued.
    Blocked,
}

/// The reply to `session-open` and `session-get`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SessionReply {
    /// The signed session document that `ceremony` defines.
    pub session: Value,
}

/// The reply to `share-submit` when the share was accepted; otherwise the problem `share-refused`
/// with its `verdict`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareReply {
    /// `accepted`.
    pub verdict: String,
    pub share: AcceptedShare,
    /// The state now: `unlocking` while shares are missing.
    pub status: StatusReport,
}
