//! The reply to `GET /v1/authority`: who this D-TA is, and what the caller may do there.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::fields::{AuthorityIdHex, CommitmentHex, FieldError, KeyVersion, Suite, named, quote};
use super::shares::{from_json, to_json};
use crate::keys::VerifyingKey;
use crate::signature::ResponseCertificate;

/// Body of the reply to `GET /v1/authority`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AuthorityReply {
    /// The members that every release of a D-TA sends.
    #[serde(flatten)]
    pub info: AuthorityInfo,
    /// What the caller's policy allows. Absent if the request was not signed, or the D-TA is of an earlier release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operations: Option<Vec<PolicyOperation>>,
    /// The caller's master keys that are threshold shares of a group's key, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parts: Vec<ThresholdShareInfo>,
    /// Present if the D-TA has started a new audit log, and the request was signed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_began: Option<NewLogInfo>,
}

impl AuthorityReply {
    /// A reply with `info` and none of the optional members.
    pub fn of(info: AuthorityInfo) -> Self {
        Self {
            info,
            operations: None,
            parts: Vec::new(),
            log_began: None,
        }
    }

    /// Parses a body.
    ///
    /// # Errors
    /// [`FieldError`] says what is wrong.
    pub fn parse(body: &[u8]) -> Result<Self, FieldError> {
        from_json(body)
    }

    /// The body, as JSON.
    pub fn to_json(&self) -> Vec<u8> {
        to_json(self)
    }
}

named!(
    /// What a customer's policy may allow.
    PolicyOperation, "an operation" {
        /// Issue client shares.
        ClientShare = "client-share",
        /// Issue server shares.
        ServerShare = "server-share",
        /// Issue time permits.
        TimePermit = "time-permit",
    }
);

/// Why a D-TA has started a new audit log, according to the log's first entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewLogInfo {
    /// When the log was started, in seconds since 1970.
    pub time: u64,
    /// How the earlier log was lost.
    pub cause: NewLogCause,
    /// SHA-256 of the backup from which the D-TA was restored or recovered.
    pub backup: base::Hash,
    /// When that backup was made. A recovery does not record it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_made: Option<u64>,
}

named!(
    /// How a D-TA has lost its earlier log.
    NewLogCause, "a cause" {
        /// The D-TA's disk was lost, and the D-TA was restored from a backup.
        Restore = "restore",
        /// The D-TA's HSM was lost, and its recovery quorum has recovered the D-TA.
        Recovery = "recovery",
    }
);

/// A master key that is one party's threshold share of a group's key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ThresholdShareInfo {
    /// The version.
    pub key: KeyVersion,
    /// How many parties its group needs.
    pub threshold: u8,
}

/// Who a D-TA is, and the caller's record there.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AuthorityInfo {
    /// The authority's name, from its manifest.
    pub name: String,
    /// The authority id: the hash of the genesis manifest.
    pub authority: AuthorityIdHex,
    /// The node key that certifies the response key. A client trusts only the one it pinned.
    pub node_key: NodeKeyInfo,
    /// The response key's certificate; absent while the authority is sealed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub response_key: Option<ResponseCertificate>,
    /// The authority's clock: seconds since 1970.
    pub time: u64,
    /// The caller's own customer record. Present only in the reply to a signed request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub customer: Option<CustomerInfo>,
}

impl AuthorityInfo {
    /// Parses a body.
    ///
    /// # Errors
    /// [`FieldError`] says what is wrong.
    pub fn parse(body: &[u8]) -> Result<Self, FieldError> {
        from_json(body)
    }

    /// The body, as JSON.
    pub fn to_json(&self) -> Vec<u8> {
        to_json(self)
    }
}

/// A node's name, and the algorithm and public half of its key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeKeyInfo {
    /// The node's name, from the manifest.
    pub node: String,
    /// `ed25519` or `ecdsa-p256`, as in the manifest.
    pub alg: String,
    /// Raw bytes in hex: 32 for Ed25519, 65 (`04 x y`) for P-256.
    pub public_key: String,
}

impl NodeKeyInfo {
    /// Describes this node's key.
    pub fn new(node: impl Into<String>, key: &VerifyingKey) -> NodeKeyInfo {
        let alg = match key {
            VerifyingKey::Ed25519(_) => "ed25519",
            VerifyingKey::EcdsaP256(_) => "ecdsa-p256",
        };
        NodeKeyInfo {
            node: node.into(),
            alg: alg.to_owned(),
            public_key: key.to_hex(),
        }
    }
}

/// A customer's own record at this D-TA.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CustomerInfo {
    /// The customer's name in this D-TA's registry.
    pub id: String,
    /// Active or suspended.
    pub status: CustomerStatus,
    /// The `keyid` that signed this request.
    pub keyid: String,
    /// The roles of that key.
    pub roles: Vec<KeyRole>,
    /// The customer's live master keys.
    pub keys: Vec<MasterKeyInfo>,
    /// The customer's limits.
    pub limits: CustomerLimits,
}

named!(
    /// Whether a customer is served.
    CustomerStatus, "a status" {
        /// The D-TA serves the customer.
        Active = "active",
        /// The D-TA refuses the customer's requests until it is resumed.
        Suspended = "suspended",
    }
);

named!(
    /// What a signing key may ask for.
    KeyRole, "a role" {
        /// Request client shares.
        Enrol = "enrol",
        /// Request time permits.
        Permit = "permit",
        /// Request server shares.
        ServerShare = "server-share",
        /// Revoke identities.
        Revoke = "revoke",
        /// Lift revocations.
        Lift = "lift",
        /// Sign tickets for devices.
        Ticket = "ticket",
    }
);

/// One master key of a customer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MasterKeyInfo {
    /// The version.
    pub key: KeyVersion,
    /// The suite, fixed when the key was made.
    pub suite: Suite,
    /// The commitment `s * G1`.
    pub commitment: CommitmentHex,
    /// Schnorr proof of knowledge of `s`, in hex, bound to authority, customer, version and suite.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proof: Option<String>,
}

/// A customer's limits per request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CustomerLimits {
    /// The length of the permit window in days, starting today. 2 means today and tomorrow.
    pub permit_days: u32,
    /// The maximum number of permits per request: identities times days.
    pub permits_at_once: u32,
}
