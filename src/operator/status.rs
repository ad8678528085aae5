//! The state of an authority, and its unlock session.

use base::time::Timestamp;
use ceremony::session::SignedSession;
use quorum::{Name, ShareIndex};
use serde::{Deserialize, Serialize};

use super::DrillStatus;
use super::Hindrance;

/// `dta status --json`, and the reply to `status` and `lock`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StatusReport {
    /// Sealed, unlocking or unlocked.
    pub(crate) state: AuthorityState,
    /// The unlock set.
    pub(crate) set: SetReport,
    /// Whose shares the open session has accepted, by index.
    pub(crate) accepted: Vec<AcceptedShare>,
    /// The open unlock session.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) session: Option<SessionReport>,
    /// Whether the HSM answers with the right key.
    pub(crate) hsm: HsmState,
    /// Why it does not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) hsm_reason: Option<String>,
    /// The audit log.
    pub(crate) audit: AuditReport,
    /// The drills, a line for each set that opens backups.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) drills: Vec<DrillStatus>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) drilling: Option<OpenDrill>,
    /// Retired seal keys that are not destroyed yet. While one exists, its HSM and M shares of its epoch can open an
    /// old copy of the state directory.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) owed: Vec<OwedKey>,
    /// How many seconds the clock is ahead of those of the customers, where that is more than a signed request allows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) clock_difference: Option<i64>,
    /// When the last backup was made, unix seconds, if that was in the last month.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) last_backup: Option<u64>,
    /// The version of the running `dta`.
    pub(crate) version: String,
}

impl StatusReport {
    /// Why the authority does not issue.
    pub(crate) fn hindrance(&self) -> Option<Hindrance> {
        match self.audit.state {
            AuditState::Blocked => Some(
                self.audit
                    .reason
                    .as_deref()
                    .and_then(Hindrance::named)
                    .unwrap_or(Hindrance::Failed),
            ),
            AuditState::Ready => {
                (self.state != AuthorityState::Unlocked).then_some(Hindrance::Sealed)
            }
        }
    }
}

/// The reply to `clock-confirm`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClockReply {
    pub(crate) now: Timestamp,
    /// What the authority had expected; none if it did not doubt its clock.
    pub(crate) expected: Option<Timestamp>,
}

/// A seal key that must be destroyed, and is not yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OwedKey {
    /// The serial number of the HSM that it is on.
    pub(crate) hsm: String,
    /// The label of the token.
    pub(crate) label: String,
    /// The label of the key.
    pub(crate) key: String,
    /// Why it was not destroyed the last time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) reason: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum AuthorityState {
    /// Nothing is unlocked and no session is open.
    Sealed,
    /// A session is open and collects shares.
    Unlocking,
    /// Issuing.
    Unlocked,
}

/// An unlock set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SetReport {
    /// The set id, 16 bytes in hex.
    pub(crate) id: String,
    pub(crate) epoch: u32,
    /// How many shares unlock.
    pub(crate) m: u8,
    pub(crate) n: u8,
    /// Who can unlock, in the order of their shares.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) holders: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AcceptedShare {
    pub(crate) index: u8,
    pub(crate) holder: String,
}

impl AcceptedShare {
    pub(crate) fn new(index: ShareIndex, holder: &Name) -> Self {
        Self {
            index: index.get(),
            holder: holder.to_string(),
        }
    }
}

/// An open drill of the unlock set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OpenDrill {
    pub(crate) session: SessionReport,
    /// Whose shares it has accepted, by index.
    pub(crate) accepted: Vec<AcceptedShare>,
}

/// An open session: of an unlock, or of a drill.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SessionReport {
    pub(crate) id: String,
    /// When it ends: seconds since 1970, by the authority's clock.
    pub(crate) expires: u64,
    /// In how many seconds it ends, whatever happened to that clock since.
    #[serde(default)]
    pub(crate) left: u64,
}

/// What is known of the HSM.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum HsmState {
    /// It answers with the right key.
    Ready,
    /// It does not.
    Unavailable,
}

/// What is known of the audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AuditReport {
    /// How many entries it has.
    pub(crate) size: u64,
    /// Whether entries can be written.
    pub(crate) state: AuditState,
    /// Why they cannot: the word of a [`Hindrance`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) reason: Option<String>,
}

/// Whether entries can be written to the audit log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum AuditState {
    /// They can.
    Ready,
    /// They cannot, so nothing is issued.
    Blocked,
}

/// The reply to `session-open` and `session-get`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct SessionReply {
    pub(crate) session: SignedSession,
}

/// The reply to `share-submit` when the share was accepted; otherwise the problem `share-refused`
/// with its `verdict`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ShareReply {
    /// `accepted`.
    pub(crate) verdict: String,
    pub(crate) share: AcceptedShare,
    /// The state now: `unlocking` while shares are missing.
    pub(crate) status: StatusReport,
}
