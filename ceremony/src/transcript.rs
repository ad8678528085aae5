//! The transcript of a ceremony: what was done, when, with what and by whom, signed by the node key.
//!
//! Canonical JSON `{"signature":"128 hex digits","transcript":{...}}`; the signature is over the line `dta transcript v1\n` and the
//! canonical JSON of `transcript`. It is closed before the state directory is put in place, so that its hash can be in the first
//! entry of the audit log; it holds no secret.

use std::fmt;

use base::{Hex, json};
use quorum::{
    AuthorityId, Epoch, HolderKey, ManifestHash, Name, NodeKey, Purpose, SetId, SetKind,
    ShareIndex, Timestamp, Version1,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::approval::SignedApproval;
use crate::confirmation::SetConfirmation;
use crate::plan::PlannedChange;

/// What the node key's signature on a transcript is for.
pub const TRANSCRIPT: Purpose = Purpose::new("dta transcript v1");

/// Which ceremony it was.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum CeremonyKind {
    /// A D-TA was founded.
    Init,
    /// A founding was rehearsed; there is no D-TA.
    Rehearsal,
    /// A D-TA got new holders; its transcript is a [`crate::reshare::ReshareTranscript`].
    Reshare,
    /// A D-TA that had lost its HSM went on with another.
    Recovery,
    /// A D-TA got one HSM more; its transcript is a [`crate::hsms::HsmTranscript`].
    HsmAdd,
    /// A D-TA got one HSM less; its transcript is such a one, too.
    HsmRemove,
}

/// The token as it described itself (`C_GetTokenInfo`).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TranscriptToken {
    pub label: String,
    /// Its serial number.
    pub serial: String,
    /// Who made it.
    pub manufacturer: String,
    pub model: String,
    /// Its firmware version.
    pub firmware: String,
}

impl fmt::Display for TranscriptToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "token {}, serial {} ({} {}, firmware {})",
            self.label, self.serial, self.manufacturer, self.model, self.firmware
        )
    }
}

/// A holder who took part.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Attendance {
    /// The holder's place in the roster.
    pub index: ShareIndex,
    /// The holder's name.
    pub name: Name,
    /// The key with which the holder signed the manifest.
    pub sign_key: HolderKey,
    /// The name of the share file that was written and read back.
    pub share_file: String,
}

/// A set beside the unlock set: who took part, and what they signed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TranscriptSet {
    pub set: SetKind,
    pub set_id: SetId,
    pub epoch: Epoch,
    /// How many shares open it.
    pub m: u8,
    pub n: u8,
    /// Who took part, in the order of the roster.
    pub present: Vec<Attendance>,
    /// Each holder's confirmation that they opened their share.
    pub confirmations: Vec<SetConfirmation>,
}

/// What a recovery went on from, and who allowed it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RecoveryRecord {
    /// SHA-256 of the backup.
    pub backup: Hex<32>,
    /// The generation of the registry in it.
    pub generation: u64,
    /// How many master keys were opened from their escrows and found to be under their commitments.
    pub master_keys: u32,
    /// How many commitments that customers had pinned were found among them.
    pub pins: u32,
    /// The last checkpoint known of the audit log that was lost: the signed note.
    pub before: String,
    /// The manifest before.
    pub predecessor: ManifestHash,
    /// The domain set that authorised it.
    pub domain_set: SetId,
    /// Whose shares opened the domain key, and who signed the manifest.
    pub authorised: Vec<Authorisation>,
    /// Each new unlock holder's confirmation that they opened their share.
    pub confirmations: Vec<SetConfirmation>,
}

/// A domain holder who authorised a recovery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Authorisation {
    /// The holder's place in the domain set.
    pub index: ShareIndex,
    /// The holder's name.
    pub name: Name,
}

/// One step that was done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StepRecord {
    /// From 1.
    pub number: u32,
    /// The step's name, such as `seal-key`.
    pub step: String,
    /// What came of it, in words.
    pub detail: String,
    /// When it was done, by the machine's clock.
    pub time: Timestamp,
}

/// What was done in a ceremony.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Transcript {
    pub v: Version1,
    pub ceremony: CeremonyKind,
    pub tool: String,
    pub authority: Name,
    /// The hash of its genesis manifest.
    pub authority_id: AuthorityId,
    /// SHA-256 of the plan file.
    pub plan: Hex<32>,
    /// The approvals that counted, as they were given; empty when the plan names no approvers.
    pub approvals: Vec<SignedApproval>,
    /// The suites that the plan allows.
    pub suites: Vec<String>,
    /// The manifest that came of it.
    pub manifest_hash: ManifestHash,
    /// The set that was dealt.
    pub set_id: SetId,
    pub epoch: Epoch,
    /// How many shares open.
    pub m: u8,
    pub n: u8,
    pub token: TranscriptToken,
    /// Who took part, in the order of the roster.
    pub present: Vec<Attendance>,
    /// The sets beside the unlock set; absent where there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sets: Vec<TranscriptSet>,
    /// Present only for a recovery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<RecoveryRecord>,
    /// Every step, in order.
    pub steps: Vec<StepRecord>,
    /// The node whose key signs this.
    pub node: Name,
}

/// An account of a ceremony that a node key signs.
pub trait Account: Serialize + DeserializeOwned {
    /// What the node key signs.
    #[must_use]
    fn signed_bytes(&self) -> Vec<u8>;

    /// The node whose key signs it.
    #[must_use]
    fn node(&self) -> &Name;
}

/// A transcript with the signature of the node key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, bound(deserialize = "T: DeserializeOwned"))]
pub struct Signed<T> {
    pub transcript: T,
    /// Ed25519, or ECDSA P-256 as `r || s`: 64 bytes.
    pub signature: Hex<64>,
}

/// The transcript of a founding, a rehearsal or a recovery, signed.
pub type SignedTranscript = Signed<Transcript>;

/// Bytes that are no transcript.
#[derive(Debug, thiserror::Error)]
#[error("not a ceremony transcript")]
pub struct BadTranscript(#[from] serde_json::Error);

impl From<PlannedChange> for CeremonyKind {
    fn from(change: PlannedChange) -> Self {
        match change {
            PlannedChange::Add => Self::HsmAdd,
            PlannedChange::Remove => Self::HsmRemove,
        }
    }
}

impl CeremonyKind {
    /// Which ceremony a transcript says it is of, whatever else is in it.
    pub fn of_transcript(bytes: &[u8]) -> Result<Self, BadTranscript> {
        #[derive(Deserialize)]
        struct Outer {
            transcript: Inner,
        }
        #[derive(Deserialize)]
        struct Inner {
            ceremony: CeremonyKind,
        }
        let outer: Outer = serde_json::from_slice(bytes)?;
        Ok(outer.transcript.ceremony)
    }
}

impl Account for Transcript {
    fn signed_bytes(&self) -> Vec<u8> {
        TRANSCRIPT.frame(&json::canonical(self))
    }

    fn node(&self) -> &Name {
        &self.node
    }
}

impl<T: Account> Signed<T> {
    /// Reads a transcript of this kind. Its signature is for [`Signed::is_signed_by`].
    pub fn parse(bytes: &[u8]) -> Result<Self, BadTranscript> {
        Ok(serde_json::from_slice(bytes)?)
    }

    /// One line of canonical JSON.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = json::canonical(self);
        bytes.push(b'\n');
        bytes
    }

    /// SHA-256 of what the node key signed: the transcript's name in the audit log.
    #[must_use]
    pub fn hash(&self) -> Hex<32> {
        base::sha256(&self.transcript.signed_bytes())
    }

    #[must_use]
    pub fn is_signed_by(&self, node: &NodeKey) -> bool {
        node.node == *self.transcript.node()
            && node
                .verify(&self.transcript.signed_bytes(), self.signature.as_bytes())
                .is_ok()
    }
}

/// What to say of steps that are recorded in an order that their times deny.
pub(crate) fn clock_note(steps: &[StepRecord]) -> Option<String> {
    let back = |pair: &[StepRecord]| pair[1].time < pair[0].time;
    steps.windows(2).any(back).then(|| {
        "note: the machine's clock was set back during the ceremony; the order of the steps is that of their numbers"
            .to_owned()
    })
}
