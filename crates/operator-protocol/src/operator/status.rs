//! The state of an authority, and its unlock session.

use base::time::Timestamp;
use quorum::{Name, ShareIndex};
use serde::{Deserialize, Serialize};

use super::{DrillStatus, NotIssuingReason};
use crate::session::SignedSession;

/// `dta status --json`, and the reply to `status` and `lock`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusReport {
    /// Sealed, unlocking or unlocked.
    pub state: AuthorityState,
    /// The unlock set.
    pub set: UnlockSetReport,
    /// The shares that the open session has accepted, by index.
    pub accepted: Vec<AcceptedShare>,
    /// The open unlock session.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session: Option<QuorumSessionReport>,
    /// Whether the HSM answers with the right key.
    pub hsm: HsmState,
    /// Why the HSM is unavailable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hsm_reason: Option<String>,
    /// What to do about the unavailable HSM.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hsm_remedy: Option<String>,
    /// Whether the HSM stores the log's checkpoint.
    pub hsm_checkpoint: HsmCheckpointStatus,
    /// Every HSM of the manifest, in its order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hsms: Vec<HsmStatus>,
    /// Whether the unlocked authority could not be unlocked again, because its HSM is taken or has lost the seal key,
    /// or because `state.db` is damaged.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub must_keep_running: bool,
    /// When the backup was made from which this machine was restored, in Unix seconds. The first unlock clears it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_from: Option<u64>,
    /// The audit log.
    pub audit: AuditLogReport,
    /// The drill status of each set that opens backups.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub drills: Vec<DrillStatus>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drilling: Option<OpenDrillReport>,
    /// Retired seal keys that are not destroyed yet. While one exists, its HSM and M shares of its epoch can open an
    /// old copy of the state directory.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub owed: Vec<KeyPendingDestruction>,
    /// The serial numbers of removed HSMs that may still have this epoch's keys, even if they were declared gone.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub removed_with_keys: Vec<String>,
    /// How many seconds the clock is ahead of the customers' clocks, if that is more than a signed request tolerates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock_difference: Option<i64>,
    /// When the last backup was made, in Unix seconds, if that was within the last month.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_backup: Option<u64>,
    /// The state digest of the keys, customers and holders, which shows whether a backup has them all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fingerprint: Option<base::Hash>,
    /// The protections that have failed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub degraded: Vec<base::degraded::DegradedReport>,
    /// The version of the running authority.
    pub version: String,
    /// The SHA-256 of the authority's program. Absent until the authority has started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub binary: Option<base::Hash>,
}

impl StatusReport {
    /// The caveat that ends any advice to unlock. It is empty unless this machine was just restored.
    pub fn practice_restore_caveat(&self) -> &'static str {
        self.restored_from
            .map_or("", |_| ", unless this is a practice restore")
    }

    /// The HSMs other than the active one. While the active one does not answer, it counts among them.
    pub fn spares(&self) -> impl Iterator<Item = &HsmStatus> {
        let has_several = self.hsms.len() > 1;
        self.hsms
            .iter()
            .filter(move |hsm| has_several && !hsm.in_use)
    }

    /// Why the authority is not issuing.
    pub fn not_issuing_reason(&self) -> Option<NotIssuingReason> {
        match self.audit.state {
            AuditLogState::Blocked => Some(
                self.audit
                    .reason
                    .as_deref()
                    .and_then(NotIssuingReason::from_name)
                    .unwrap_or(NotIssuingReason::Failed),
            ),
            AuditLogState::Ready => {
                (self.state != AuthorityState::Unlocked).then_some(NotIssuingReason::Sealed)
            }
        }
    }
}

/// The reply to `clock-confirm`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockConfirmReply {
    pub now: Timestamp,
    /// The time that the authority expected. Absent if it had detected no clock fault.
    pub expected: Option<Timestamp>,
}

/// A seal key that is still to be destroyed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyPendingDestruction {
    /// The serial number of the key's HSM.
    pub hsm: String,
    /// The label of the token.
    pub label: String,
    /// The label of the key.
    pub key: String,
    /// Why the last attempt to destroy it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AuthorityState {
    /// Nothing is unlocked and no session is open.
    Sealed,
    /// A session is open and collecting shares.
    Unlocking,
    /// Issuing.
    Unlocked,
}

/// An unlock set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnlockSetReport {
    /// The set id, 16 bytes in hex.
    pub id: String,
    pub epoch: u32,
    /// How many shares are needed to unlock.
    pub m: u8,
    pub n: u8,
    /// Who can unlock, in the order of their shares.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub holders: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcceptedShare {
    pub index: u8,
    pub holder: String,
}

impl AcceptedShare {
    pub fn new(index: ShareIndex, holder: &Name) -> Self {
        Self {
            index: index.get(),
            holder: holder.to_string(),
        }
    }
}

/// An open drill of the unlock set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenDrillReport {
    pub session: QuorumSessionReport,
    /// The shares that the drill has accepted, by index.
    pub accepted: Vec<AcceptedShare>,
}

/// An open unlock or drill session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuorumSessionReport {
    pub id: String,
    /// When the session ends, in Unix seconds by the authority's clock.
    pub expires: u64,
    /// Seconds until the session ends. Setting the clock does not affect this.
    #[serde(default)]
    pub left: u64,
}

/// The HSM's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HsmState {
    /// The HSM answers with the right key.
    Ready,
    /// The HSM does not answer, or not with the right key.
    Unavailable,
}

/// One HSM of the manifest, as the authority finds it behind `hsm_socket` and `other_hsm_sockets`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HsmStatus {
    pub serial: String,
    /// The label of the HSM's token.
    pub label: String,
    /// The socket on which the HSM has answered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub socket: Option<String>,
    /// Whether that socket is `hsm_socket`.
    pub in_use: bool,
    pub state: HsmHealth,
    /// Why the HSM is not ready.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

impl HsmStatus {
    /// A clause about the HSM's state, such as `is unreachable: ...`.
    pub fn describe(&self) -> String {
        let state = match self.state {
            HsmHealth::Ready => "is ready",
            HsmHealth::NoSocket => "has no socket in authority.toml",
            HsmHealth::Unreachable => "is unreachable",
            HsmHealth::Unusable => "cannot unlock this D-TA",
        };

        let reason = self.reason.iter().map(|reason| format!(": {reason}"));
        let Self { label, serial, .. } = self;
        format!(
            "{label}, serial {serial}, {state}{}",
            String::from_iter(reason)
        )
    }

    /// What to do about a spare HSM that is not ready.
    pub fn spare_remedy(&self) -> &'static str {
        match self.state {
            HsmHealth::Ready => "",
            HsmHealth::NoSocket => {
                "add the socket of that HSM's `dta hsm` process to `other_hsm_sockets` in authority.toml, and \
                 restart the authority when M holders can unlock it (docs/reference/ceremonies/hsms.md)"
            }
            HsmHealth::Unreachable => {
                "check that HSM's token and PIN file, and start its `dta hsm`. If the HSM is lost, remove it with \
                 `dta hsm remove` (docs/reference/ceremonies/hsms.md)"
            }
            HsmHealth::Unusable => {
                "if the HSM is ahead of this machine, first rule out that this machine is an older snapshot, which \
                 serves revoked keys again and must be restored. A reclaim would erase the evidence \
                 (docs/reference/operations/troubleshooting.md). If the HSM has lost its keys, remove it with \
                 `dta hsm remove`, run `dta hsm gone SERIAL`, and add an HSM in its place \
                 (docs/reference/ceremonies/hsms.md)"
            }
        }
    }
}

/// Whether one HSM could unlock the D-TA.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HsmHealth {
    /// The HSM has its node key, and decrypts its copy of `k_hsm`.
    Ready,
    /// Every configured socket leads to another of the manifest's HSMs.
    NoSocket,
    /// The HSM does not answer, or could not be checked.
    Unreachable,
    /// The HSM answers, but has lost a key or belongs to another machine.
    Unusable,
}

/// The outcome of the last attempt to store a checkpoint on the HSM. That checkpoint reveals an older snapshot of the machine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "kebab-case")]
pub enum HsmCheckpointStatus {
    /// The attempt succeeded, or none was due yet.
    #[default]
    Ready,
    /// The token has no data objects.
    Unsupported,
    Failed {
        reason: String,
    },
}

/// The audit log's state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditLogReport {
    /// The number of entries.
    pub size: u64,
    /// Whether entries can be written.
    pub state: AuditLogState,
    /// Why entries cannot be written: the name of a [`NotIssuingReason`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// Whether entries can be written to the audit log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AuditLogState {
    /// Entries can be written.
    Ready,
    /// Entries cannot be written, so nothing is issued.
    Blocked,
}

/// The reply to `session-open` and `session-get`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SessionReply {
    pub session: SignedSession,
}

/// The reply to `share-submit` when the share was accepted; otherwise the problem `share-refused`
/// with its `verdict`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareSubmitReply {
    /// `accepted`.
    pub verdict: String,
    pub share: AcceptedShare,
    /// The current status: `unlocking` while shares are missing.
    pub status: StatusReport,
}
