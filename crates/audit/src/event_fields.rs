//! Fields that several events share.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{Hash, Hex};

/// The registry's roots before and after a change. A root is a MAC over the whole registry, as stored in `state.db`.
/// The roots chain log and registry together. Entries from older versions have none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegistryRoots {
    /// The root after the change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub registry: Option<Hash>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub registry_before: Option<Hash>,
}

/// Who ran an operator's command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperatorIdentity {
    /// The command's numeric user id, as the kernel reports it. It is 0 for everybody who uses `sudo`.
    #[serde(rename = "operator")]
    pub uid: u32,
    /// The user id with which that person logged in, as the command reports it. Nobody has checked it, so it must
    /// decide nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub claimed_login_uid: Option<u32>,
}

/// The user with this id, who claims no login uid.
impl From<u32> for OperatorIdentity {
    fn from(uid: u32) -> Self {
        Self {
            uid,
            claimed_login_uid: None,
        }
    }
}

/// `user 0`, or `user 0 (claims login uid 1001)`.
impl fmt::Display for OperatorIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "user {}", self.uid)?;
        if let Some(claimed) = self.claimed_login_uid {
            write!(f, " (claims login uid {claimed})")?;
        }
        Ok(())
    }
}

/// An HSM that was added or removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HsmEvent {
    /// The HSM's serial number.
    pub hsm: String,
    /// The label of its seal key.
    pub key: String,
    /// The node whose key is on the HSM.
    pub node: String,
    /// The hash of the new current manifest.
    pub manifest: Hash,
    /// The holders who signed it.
    pub signed: Vec<LoggedHolder>,
    /// SHA-256 of the transcript of the change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transcript: Option<Hash>,
    /// The token, if the transcript describes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<Box<LoggedToken>>,
    /// The registry's new generation.
    pub generation: u64,
    #[serde(flatten)]
    pub roots: RegistryRoots,
    #[serde(flatten)]
    pub operator: OperatorIdentity,
}

/// An HSM's token, as it describes itself (`C_GetTokenInfo`). Nothing proves that description.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LoggedToken {
    /// The HSM's serial number.
    pub hsm: String,
    pub manufacturer: String,
    pub model: String,
}

impl LoggedToken {
    /// Whether the token is SoftHSM2, whose keys are files.
    pub fn is_softhsm(&self) -> bool {
        self.model.starts_with("SoftHSM")
    }
}

/// The token's maker and model.
impl fmt::Display for LoggedToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} by {}", self.model, self.manufacturer)?;
        if self.is_softhsm() {
            f.write_str(", which keeps its keys in files and is only for a trial")?;
        }
        Ok(())
    }
}

/// A seal key that was destroyed on an HSM.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DestroyedSealKey {
    /// The HSM's serial number.
    pub hsm: String,
    /// The key's label.
    pub key: String,
    /// The reason from its `seal-key-destroyed` entry.
    pub reason: String,
}

/// A seal key on an HSM that was declared gone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostSealKey {
    /// The HSM's serial number.
    pub hsm: String,
    /// The key's label.
    pub key: String,
}

/// A set of shares and its threshold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareSetInfo {
    /// The set's id, 16 bytes.
    pub set: Hex<16>,
    pub epoch: u32,
    /// How many shares are needed.
    pub m: u8,
    pub n: u8,
}

/// A holder on the roster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoggedHolder {
    /// The share's index, from 1.
    pub index: u8,
    pub holder: String,
}

/// The fields that every registry change records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CustomerChange {
    pub customer: String,
    /// The registry's generation after the change.
    pub generation: u64,
    #[serde(flatten)]
    pub roots: RegistryRoots,
    #[serde(flatten)]
    pub operator: Option<OperatorIdentity>,
}

/// The request, signed or with a ticket, that led to an issuance.
///
/// The log keeps no hash of the request: that would be an unkeyed hash of the identity in its body.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IssuanceRequestFields {
    pub customer: String,
    /// The master key's version, such as `k1`.
    pub key: String,
    /// The id of the signing key.
    pub keyid: String,
    /// The request's nonce, or its ticket's id.
    pub nonce: String,
    /// The request's `expires`, in Unix seconds.
    pub expires: u64,
    /// The tag of a request that used a ticket, whose id is in `nonce`. Absent for a signed request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ticket: Option<Hash>,
}

/// The signed request behind a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedRequestFields {
    pub customer: String,
    /// The id of the signing key.
    pub keyid: String,
    pub nonce: String,
    /// The request's `expires`, in Unix seconds.
    pub expires: u64,
}

/// The signed request behind a refusal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusedRequestFields {
    pub customer: String,
    /// The master key's version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The id of the signing key.
    pub keyid: String,
    /// The request's nonce, or its ticket's id.
    pub nonce: String,
    /// The request's `expires`, in Unix seconds.
    pub expires: u64,
    /// The tag of a request that used a ticket, whose id is in `nonce`. Absent for a signed request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ticket: Option<Hash>,
}
