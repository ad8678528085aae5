//! The transcript of a ceremony: what was done, when, with what and by whom. The node key signs it.
//!
//! The format is canonical JSON: `{"signature":"128 hex digits","transcript":{...}}`. The signature covers the line
//! `dta transcript v1\n` and the canonical JSON of `transcript`.
//!
//! The transcript is closed before the state directory is put in place, so that the audit log's first entry can include
//! its hash. It contains no secret.

use std::fmt;

use base::{Hex, json};
use quorum::{
    AuthorityId, Epoch, FormatVersion1, HolderKey, ManifestHash, Name, NodeKey, SetId, SetKind,
    ShareIndex, SignaturePurpose, Timestamp,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::approval::SignedApproval;
use crate::plan::HsmChangeKind;
use crate::share_confirmation::SetConfirmation;

/// The program, as transcripts and backups name it.
pub const TOOL: &str = concat!("dta ", env!("CARGO_PKG_VERSION"));
/// The domain separator for the node key's signature on a transcript.
pub const TRANSCRIPT_PURPOSE: SignaturePurpose = SignaturePurpose::new("dta transcript v1");

/// The kind of ceremony that a transcript records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum CeremonyKind {
    /// A D-TA was initialised.
    Init,
    /// An initial key ceremony was rehearsed; there is no D-TA.
    Rehearsal,
    /// A D-TA got new holders; its transcript is a [`crate::change::reshare::ReshareTranscript`].
    Reshare,
    /// A D-TA that had lost its HSM moved to another.
    Recovery,
    /// An HSM was added. The transcript is a [`crate::change::hsms::HsmTranscript`].
    HsmAdd,
    /// An HSM was removed. The transcript has the same type as for adding one.
    HsmRemove,
}

/// The token as it described itself (`C_GetTokenInfo`).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TranscriptHsmToken {
    pub label: String,
    pub serial: String,
    pub manufacturer: String,
    pub model: String,
    pub firmware: String,
}

impl fmt::Display for TranscriptHsmToken {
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
pub struct AttendingHolder {
    /// The holder's index in the roster.
    pub index: ShareIndex,
    pub name: Name,
    /// The key with which the holder signed the manifest.
    pub sign_key: HolderKey,
    /// The name of the share file that was written and read back.
    pub share_file: String,
}

/// The admin set or recovery quorum: who took part, and what they signed.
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
    pub present: Vec<AttendingHolder>,
    /// Each holder's confirmation that they opened their share.
    pub confirmations: Vec<SetConfirmation>,
}

/// What a recovery started from, and who authorised it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RecoveryRecord {
    /// SHA-256 of the backup.
    pub backup: Hex<32>,
    /// The registry's generation in the backup.
    pub generation: u64,
    /// How many master keys were opened from their escrows and matched their commitments.
    pub master_keys: u32,
    /// How many of the customers' pinned commitments were found among them.
    pub pins: u32,
    /// The last known checkpoint of the lost audit log, as a signed note.
    pub before: String,
    /// The previous manifest.
    pub predecessor: ManifestHash,
    /// The recovery quorum that authorised the recovery.
    pub domain_set: SetId,
    /// The holders whose shares opened the domain key, and who signed the manifest.
    pub authorised: Vec<AuthorisingHolder>,
    /// Each new unlock holder's confirmation that they opened their share.
    pub confirmations: Vec<SetConfirmation>,
}

/// A recovery holder who authorised a recovery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AuthorisingHolder {
    /// The holder's index in the recovery quorum.
    pub index: ShareIndex,
    pub name: Name,
}

/// One completed step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StepRecord {
    /// The step's number, from 1.
    pub number: u32,
    /// The step's name, such as `seal-key`.
    pub step: String,
    /// The step's result, in words.
    pub detail: String,
    /// When it was done, by the machine's clock.
    pub time: Timestamp,
}

/// The record of a ceremony.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Transcript {
    pub v: FormatVersion1,
    pub ceremony: CeremonyKind,
    pub tool: String,
    pub authority: Name,
    /// The hash of the D-TA's genesis manifest.
    pub authority_id: AuthorityId,
    /// SHA-256 of the plan file.
    pub plan: Hex<32>,
    /// The valid approvals, as received. Empty when the plan names no approvers.
    pub approvals: Vec<SignedApproval>,
    /// The suites that the plan allows.
    pub suites: Vec<String>,
    /// The resulting manifest.
    pub manifest_hash: ManifestHash,
    /// The set that was dealt.
    pub set_id: SetId,
    pub epoch: Epoch,
    /// How many shares open the set.
    pub m: u8,
    pub n: u8,
    pub token: TranscriptHsmToken,
    /// Who took part, in the order of the roster.
    pub present: Vec<AttendingHolder>,
    /// The sets other than the unlock set. Absent if there are none.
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

/// A transcript of any kind of ceremony, which a node key signs.
pub trait SignableTranscript: Serialize + DeserializeOwned {
    /// What the node key signs.
    #[must_use]
    fn signed_bytes(&self) -> Vec<u8>;

    /// The manifest that the ceremony made.
    #[must_use]
    fn manifest_hash(&self) -> ManifestHash;

    /// The node whose key signs it.
    #[must_use]
    fn node(&self) -> &Name;
}

/// A transcript signed by the node key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, bound(deserialize = "T: DeserializeOwned"))]
pub struct NodeSignedTranscript<T> {
    pub transcript: T,
    /// Ed25519, or ECDSA P-256 as `r || s`: 64 bytes.
    pub signature: Hex<64>,
}

/// The signed transcript of an initial key ceremony, a rehearsal or a recovery.
pub type SignedTranscript = NodeSignedTranscript<Transcript>;

/// The input is not a valid transcript.
#[derive(Debug, thiserror::Error)]
#[error("not a ceremony transcript")]
pub struct ParseTranscriptError(#[from] serde_json::Error);

impl From<HsmChangeKind> for CeremonyKind {
    fn from(change: HsmChangeKind) -> Self {
        match change {
            HsmChangeKind::Add => Self::HsmAdd,
            HsmChangeKind::Remove => Self::HsmRemove,
        }
    }
}

impl CeremonyKind {
    /// Reads only which kind of ceremony a transcript claims to record.
    pub fn from_transcript(bytes: &[u8]) -> Result<Self, ParseTranscriptError> {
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

impl SignableTranscript for Transcript {
    fn signed_bytes(&self) -> Vec<u8> {
        TRANSCRIPT_PURPOSE.frame(&json::canonical(self))
    }

    fn manifest_hash(&self) -> ManifestHash {
        self.manifest_hash
    }

    fn node(&self) -> &Name {
        &self.node
    }
}

impl<T: SignableTranscript> NodeSignedTranscript<T> {
    /// Parses a transcript of this kind. Check its signature with [`NodeSignedTranscript::is_signed_by`].
    pub fn parse(bytes: &[u8]) -> Result<Self, ParseTranscriptError> {
        Ok(serde_json::from_slice(bytes)?)
    }

    /// One line of canonical JSON.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = json::canonical(self);
        bytes.push(b'\n');
        bytes
    }

    /// SHA-256 of what the node key signed. It identifies the transcript in the audit log.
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

/// A note to show if the steps' times go backwards.
pub fn clock_note(steps: &[StepRecord]) -> Option<String> {
    let back = |pair: &[StepRecord]| pair[1].time < pair[0].time;
    steps.windows(2).any(back).then(|| CLOCK_NOTE.to_owned())
}

/// The one line among a transcript's proven facts that is a warning.
pub const CLOCK_NOTE: &str = "note: the machine's clock was set back during the ceremony; the step numbers give the true order";
