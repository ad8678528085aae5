//! Reports on the customers in the registry.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use state::CustomerPolicy;
use wire::api::{CustomerStatus, KeyRole, PermitDate};

/// The reply to `customer-list`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CustomerListReply {
    /// All customers, by name.
    pub customers: Vec<CustomerReport>,
}

/// The registry's record of one customer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CustomerReport {
    pub name: String,
    /// Active or suspended.
    pub status: CustomerStatus,
    /// The master keys, oldest first, including retired ones.
    pub keys: Vec<MasterKeyReport>,
    /// The signing keys, oldest first.
    pub signing_keys: Vec<SigningKeyReport>,
    /// The customer's policy. Omitted in lists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<CustomerPolicy>,
    /// How many identities the customer has revoked. Omitted in lists.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub revocations: u64,
    /// Daily issuance over the last few days according to the audit log, latest first. Omitted in lists.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub issued: Vec<DailyIssuanceReport>,
    /// When each master key last issued anything, in Unix seconds, by its version. A key that has been idle for 32 days
    /// may be missing. Omitted in lists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_issued: Option<BTreeMap<String, u64>>,
    /// When the audit log replaced a lost one, in Unix seconds. `last_issued` lacks every earlier use. May be omitted
    /// after 32 days.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_replaced: Option<u64>,
    /// What the customer puts into its customer.toml to pin this D-TA and its keys.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub customer_toml: String,
}

/// What one customer got on one day.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DailyIssuanceReport {
    /// The day, in UTC.
    pub day: PermitDate,
    pub client_shares: u64,
    pub server_shares: u64,
    /// Time permits, counted individually.
    pub time_permits: u64,
    /// Correctly signed requests that were refused and logged.
    pub refused: u64,
}

// `skip_serializing_if` passes a reference.
fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// The registry's record of one master key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MasterKeyReport {
    /// Version, suite, commitment.
    #[serde(flatten)]
    pub info: wire::api::MasterKeyInfo,
    pub state: MasterKeyState,
    /// Set if the key is this D-TA's threshold share of a group's key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub part: Option<split::ThresholdShareRecord>,
}

/// A master key's stage in its life cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MasterKeyState {
    /// The newest key in service.
    Live,
    /// Still served, alongside its successor.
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

/// The registry's record of one signing key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SigningKeyReport {
    pub keyid: String,
    /// `ed25519` or `ecdsa-p256-sha256`.
    pub alg: String,
    /// What the key may ask for.
    pub roles: Vec<KeyRole>,
    pub revoked: bool,
    /// The key is not valid before this time, in Unix seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_before: Option<u64>,
    /// The key is not valid from this time on, in Unix seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_after: Option<u64>,
}
