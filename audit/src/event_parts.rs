//! What several events have in common.

use serde::{Deserialize, Serialize};

use crate::{Hash, Hex};

/// The registry's roots before and after a change. A root is a MAC over the whole registry, as stored in `state.db`.
/// The roots chain log and registry together. Entries from older versions have none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Roots {
    /// The root after the change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub registry: Option<Hash>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub registry_before: Option<Hash>,
}

/// An HSM that was added or removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HsmEvent {
    /// Its serial number.
    pub hsm: String,
    /// The label of its seal key.
    pub key: String,
    /// The node whose key is on it.
    pub node: String,
    /// The hash of the manifest in force now.
    pub manifest: Hash,
    /// The holders who signed it.
    pub signed: Vec<Participant>,
    /// SHA-256 of the transcript of the change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transcript: Option<Hash>,
    /// The registry's generation after it.
    pub generation: u64,
    #[serde(flatten)]
    pub roots: Roots,
    /// The numeric user id that asked for it.
    pub operator: u32,
}

/// A seal key that was destroyed on an HSM.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DestroyedKey {
    /// The HSM's serial number.
    pub hsm: String,
    /// The key's label.
    pub key: String,
    /// Why, as its `seal-key-destroyed` says.
    pub reason: String,
}

/// A seal key on an HSM that was declared gone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GoneKey {
    /// The HSM's serial number.
    pub hsm: String,
    /// The key's label.
    pub key: String,
}

/// A set of shares and its threshold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Set {
    /// The set's id, 16 bytes.
    pub set: Hex<16>,
    pub epoch: u32,
    /// How many shares are needed.
    pub m: u8,
    pub n: u8,
}

/// A holder on the roster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Participant {
    /// The share's index, from 1.
    pub index: u8,
    pub holder: String,
}

/// What every change of the registry says.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CustomerChange {
    pub customer: String,
    /// The registry's generation after the change.
    pub generation: u64,
    #[serde(flatten)]
    pub roots: Roots,
    /// The numeric user id that asked for it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operator: Option<u32>,
}

/// The request, signed or with a ticket, that led to an issuance.
///
/// The log keeps no hash of the request: that would be an unkeyed hash of the identity in its body.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    pub customer: String,
    /// The master key's version, such as `k1`.
    pub key: String,
    /// The id of the signing key.
    pub keyid: String,
    /// The request's nonce, or its ticket's id.
    pub nonce: String,
    /// The request's `expires`, unix seconds.
    pub expires: u64,
    /// The tag of a request with a ticket, whose id is `nonce`; absent for a signed one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ticket: Option<Hash>,
}

/// The signed request behind a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedRequest {
    pub customer: String,
    /// The id of the signing key.
    pub keyid: String,
    pub nonce: String,
    /// The request's `expires`, unix seconds.
    pub expires: u64,
}

/// The signed request behind a refusal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusedRequest {
    pub customer: String,
    /// The master key's version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The id of the signing key.
    pub keyid: String,
    /// The request's nonce, or its ticket's id.
    pub nonce: String,
    /// The request's `expires`, unix seconds.
    pub expires: u64,
    /// The tag of a request with a ticket, whose id is `nonce`; absent for a signed one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ticket: Option<Hash>,
}
