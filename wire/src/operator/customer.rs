//! What the registry holds of customers.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::api::{CustomerStatus, KeyVersion, PermitDate, Role};

/// The reply to `customer-list`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CustomerListReply {
    /// All customers, by name.
    pub customers: Vec<CustomerReport>,
}

/// What the registry holds of one customer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CustomerReport {
    pub name: String,
    /// Active or suspended.
    pub status: CustomerStatus,
    /// The master keys, oldest first, retired ones too.
    pub keys: Vec<MasterKeyReport>,
    /// The signing keys, oldest first.
    pub signing_keys: Vec<SigningKeyReport>,
    /// Its policy, as `state` defines it; not in lists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<Value>,
    /// How many identities it has revoked; not in lists.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub revocations: u64,
    /// What was issued on the last days, the latest first, as the audit log has it; not in lists.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub issued: Vec<DayReport>,
    /// What the customer puts into its customer.toml to pin this D-TA and its keys.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub customer_toml: String,
}

/// What one customer got on one day.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DayReport {
    /// The day, in UTC.
    pub day: PermitDate,
    pub client_shares: u64,
    pub server_shares: u64,
    /// Time permits, each by itself.
    pub time_permits: u64,
    /// Correctly signed requests that were refused and logged.
    pub refused: u64,
}

// `skip_serializing_if` passes a reference.
fn is_zero(number: &u64) -> bool {
    *number == 0
}

impl CustomerReport {
    pub fn key(&self, version: KeyVersion) -> Option<&MasterKeyReport> {
        self.keys.iter().find(|report| report.info.key == version)
    }
}

/// What the registry holds of one master key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MasterKeyReport {
    /// Version, suite, commitment.
    #[serde(flatten)]
    pub info: crate::api::MasterKeyInfo,
    /// Where it is in its life.
    pub state: MasterKeyState,
}

/// Where a master key is in its life.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MasterKeyState {
    /// The latest that is served.
    Live,
    /// Still served, beside its successor.
    Old,
    /// No longer served; its secret is wiped.
    Retired,
}

impl MasterKeyState {
    /// `live`, `old` or `retired`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Live => "live",
            Self::Old => "old",
            Self::Retired => "retired",
        }
    }
}

/// What the registry holds of one signing key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SigningKeyReport {
    pub keyid: String,
    /// `ed25519` or `ecdsa-p256-sha256`.
    pub alg: String,
    /// What the key may ask for.
    pub roles: Vec<Role>,
    pub revoked: bool,
    /// Not valid before: seconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_before: Option<u64>,
    /// Not valid from then on: seconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_after: Option<u64>,
}
