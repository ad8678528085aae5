//! The document that opens an unlock session: the authority's request to its holders, signed by its node key.
//!
//! The format is canonical JSON: `{"session":{...},"signature":"128 hex digits"}`. The node key's signature covers
//! `"dta unlock session v1\n"` and the canonical JSON of `session`. The **session hash** is the SHA-256 of the same
//! bytes.

use std::fmt;
use std::str::FromStr;

use base::{Hex, json};
use quorum::{
    AuthorityId, Epoch, FormatVersion1, ManifestHash, Name, SetId, SignaturePurpose, Timestamp,
};
use serde::{Deserialize, Serialize};

/// The domain separator for the node key's signature on a session.
pub const SESSION_PURPOSE: SignaturePurpose = SignaturePurpose::new("dta unlock session v1");
/// The maximum size of a session, in bytes of JSON.
pub const MAX_SESSION_LEN: usize = 16 * 1024;

/// A session's id: 16 random bytes.
pub type SessionId = Hex<16>;

/// SHA-256 of what the node key signed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionHash(Hex<32>);

impl SessionHash {
    pub(super) fn from_signed_bytes(signed: &[u8]) -> Self {
        Self(base::sha256(signed))
    }

    #[must_use]
    pub fn as_bytes(&self) -> &[u8; 32] {
        self.0.as_bytes()
    }
}

impl fmt::Display for SessionHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// What a session's shares will be used for. A holder's tool answers only for the purpose that the holder expects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum SessionPurpose {
    /// Open the customer keys and start issuing.
    Unlock,
    /// Give the D-TA new holders: the shares re-seal everything under a new set.
    Reshare,
    /// Prove that the shares open a backup; nothing goes live and nothing changes.
    Drill,
    /// Add an HSM. M holders sign the manifest; nobody presents a share.
    HsmAdd,
    /// Remove an HSM. M holders sign the manifest; nobody presents a share.
    HsmRemove,
    /// Deal a customer's key to a group. M holders sign the order; nobody presents a share.
    Split,
}

impl SessionPurpose {
    const ALL: [Self; 6] = [
        Self::Unlock,
        Self::Reshare,
        Self::Drill,
        Self::HsmAdd,
        Self::HsmRemove,
        Self::Split,
    ];

    /// The effect of a holder's answer, in one sentence.
    #[must_use]
    pub fn effect(self) -> &'static str {
        match self {
            Self::Unlock => "The D-TA decrypts its keys and starts issuing.",
            Self::Reshare => "The D-TA gets new shares, and perhaps new holders.",
            Self::Drill => "A backup is decrypted as a test, and nothing goes live.",
            Self::HsmAdd => "The D-TA gets one more HSM.",
            Self::HsmRemove => "An HSM is removed from the D-TA.",
            Self::Split => "A customer's key leaves the D-TA, split across a group of D-TAs.",
        }
    }

    /// What the D-TA asks a holder to do, as the end of a sentence.
    #[must_use]
    pub fn requested_action(self) -> &'static str {
        match self {
            Self::Unlock => "to unlock it",
            Self::Reshare => "to take part in a reshare",
            Self::Drill => "to take part in a drill",
            Self::HsmAdd => "to agree that it adds an HSM",
            Self::HsmRemove => "to agree that it removes an HSM",
            Self::Split => "to agree to a split of a customer's key",
        }
    }

    /// The word used in documents and on the operator socket.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Unlock => "unlock",
            Self::Reshare => "reshare",
            Self::Drill => "drill",
            Self::HsmAdd => "hsm-add",
            Self::HsmRemove => "hsm-remove",
            Self::Split => "split",
        }
    }
}

impl fmt::Display for SessionPurpose {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// An unknown purpose.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} is not a session purpose; expected `unlock`, `reshare`, `drill`, `hsm-add`, `hsm-remove` or `split`"
)]
pub struct UnknownSessionPurpose(String);

impl FromStr for SessionPurpose {
    type Err = UnknownSessionPurpose;

    fn from_str(word: &str) -> Result<Self, UnknownSessionPurpose> {
        Self::ALL
            .into_iter()
            .find(|purpose| purpose.as_str() == word)
            .ok_or_else(|| UnknownSessionPurpose(word.chars().take(64).collect()))
    }
}

/// The audit log as the authority sees it, so that holders can notice a shorter one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SessionLogCheckpoint {
    /// Number of entries.
    pub size: u64,
    /// Root of the RFC 6962 tree over them.
    pub root: Hex<32>,
}

/// The restore that a machine's first unlock completes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AnnouncedRestore {
    /// SHA-256 of the backup.
    pub backup: Hex<32>,
    /// When the backup was made.
    pub made: Timestamp,
    /// Whether the audit log was lost, and begins anew with this restore.
    pub new_log: bool,
}

/// Begins the extension line in which a session's note says when a restore began the log.
///
/// A member of the session would be simpler. But earlier releases refuse a member that they do not know, in a request
/// and in a checkpoint file, whereas they accept a note with an extension line and keep it.
pub const LOG_RESTORED_PREFIX: &str = "restored ";

/// When a restore began the log of a session's note. The session's signature covers the note.
#[must_use]
pub fn log_restored_at(note: Option<&str>) -> Option<Timestamp> {
    let extension = note?.lines().nth(3)?;
    extension.strip_prefix(LOG_RESTORED_PREFIX)?.parse().ok()
}

/// An authority's request to its holders.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SessionDocument {
    pub v: FormatVersion1,
    /// The D-TA: hash of its genesis manifest.
    pub authority_id: AuthorityId,
    pub session: SessionId,
    /// What the shares will be used for.
    pub purpose: SessionPurpose,
    /// The set whose shares are wanted.
    pub set_id: SetId,
    pub epoch: Epoch,
    /// The current manifest.
    pub manifest_hash: ManifestHash,
    /// The node that opened the session, as named in that manifest.
    pub node: Name,
    /// Shares are encrypted to this X25519 key, whose private half exists only in memory.
    pub hpke_key: Hex<32>,
    /// The audit log, once it has a checkpoint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checkpoint: Option<SessionLogCheckpoint>,
    /// The checkpoint as a signed note (c2sp.org/tlog-checkpoint), which a holder can keep as evidence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
    /// For the first unlock of a restored machine. A tool that cannot show this refuses it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_from: Option<AnnouncedRestore>,
    /// SHA-256 of the running program, as it reports itself.
    pub binary: Hex<32>,
    /// SHA-256 of its configuration, as it reports itself.
    pub config: Hex<32>,
    /// When the session was opened, by the authority's clock.
    pub created: Timestamp,
    /// When the session ends, by the same clock.
    pub expires: Timestamp,
}

impl SessionDocument {
    /// What the node key signs: the [`SESSION_PURPOSE`] line and the canonical JSON.
    #[must_use]
    pub fn signed_bytes(&self) -> Vec<u8> {
        SESSION_PURPOSE.frame(&json::canonical(self))
    }

    #[must_use]
    pub fn hash(&self) -> SessionHash {
        SessionHash::from_signed_bytes(&self.signed_bytes())
    }
}

/// A session document signed by the node key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SignedSession {
    pub session: SessionDocument,
    /// Ed25519, or ECDSA P-256 as `r || s`: 64 bytes.
    pub signature: Hex<64>,
}

/// Why the input is not a valid session document.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ParseSessionError {
    /// More than [`MAX_SESSION_LEN`] bytes.
    #[error("the session is {0} bytes long; the limit is {MAX_SESSION_LEN}")]
    TooLong(usize),
    #[error("not an unlock session")]
    NotJson(#[from] serde_json::Error),
}

impl SignedSession {
    /// Parses the JSON of a signed session. The holder's tool checks the signature before it answers.
    pub fn parse(bytes: &[u8]) -> Result<Self, ParseSessionError> {
        if bytes.len() > MAX_SESSION_LEN {
            return Err(ParseSessionError::TooLong(bytes.len()));
        }
        Ok(serde_json::from_slice(bytes)?)
    }
}
