//! The protocol between proxy and authority: HTTP/2 with prior knowledge, over a Unix socket or mutual TLS.
//!
//! Customers' requests are forwarded unchanged. There are also internal calls. The authority streams [`RegistrySnapshot`]s, one
//! JSON object per line. The proxy reports which snapshot it uses, and each minute's [`RefusalReport`]. A snapshot lets
//! the proxy refuse early. It authorises nothing, since the authority checks again.

use serde::{Deserialize, Serialize};

/// `GET`: the stream of snapshots, one immediately and one after each change.
pub const REGISTRY_PATH: &str = "/internal/v1/registry";

/// `POST`: one minute's refusal counts.
pub const REFUSALS_PATH: &str = "/internal/v1/refusals";

/// `POST`: the snapshot that the proxy now uses.
pub const SNAPSHOT_ACK_PATH: &str = "/internal/v1/seen";

/// `GET`: the authority's [`IssuingHealth`].
pub const HEALTH_PATH: &str = "/internal/v1/health";
/// `GET`: the authority's metrics, in Prometheus's text format.
pub const METRICS_PATH: &str = "/internal/v1/metrics";
/// `POST`: a [`ClockReport`].
pub const CLOCK_PATH: &str = "/internal/v1/clock";
/// The prefix of calls reserved for proxies. Customers must not reach them through a proxy.
pub const INTERNAL_PREFIX: &str = "/internal/";

/// What a proxy must know to refuse early.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RegistrySnapshot {
    /// The id that requests must name in `dta-authority`, 64 hex digits.
    pub authority_id: String,
    /// The `host[:port]` that the authority expects in signatures. A proxy with a different value logs an error.
    pub public_authority: String,
    /// Every unrevoked signing key, or `None` while sealed. Includes suspended customers, so that the authority itself
    /// refuses them with a signed reply and an audit entry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<Vec<SnapshotSigningKey>>,
    /// Grows with each change. The proxy reports back the number it uses.
    #[serde(default)]
    pub number: u64,
}

/// One registered signing key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SnapshotSigningKey {
    /// PEM `PUBLIC KEY`. The key id and algorithm are derived from it.
    pub pem: String,
    /// The customer's name. All of a customer's keys share one quota.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub customer: Option<String>,
    /// The source addresses that the customer's policy allows. If absent, any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ranges: Vec<wire::address::IpRange>,
    /// The origins whose pages may redeem its customer's tickets.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub origins: Vec<wire::address::WebOrigin>,
}

/// The snapshot that a proxy now uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SnapshotAck {
    pub number: u64,
}

/// How many requests a proxy refused in one minute, before verifying a signature.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RefusalReport {
    /// Unix seconds at which the minute began.
    pub minute: u64,
    /// Refusal counts by problem type name.
    pub counts: std::collections::BTreeMap<String, u64>,
}

/// Whether the process is issuing right now, and if not, why. Also the body of `/health`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IssuingHealth {
    pub issuing: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

impl IssuingHealth {
    pub fn from_reason(reason: Option<&str>) -> Self {
        Self {
            issuing: reason.is_none(),
            reason: reason.map(str::to_owned),
        }
    }
}

/// The current time in Unix seconds, according to the customers' signed requests and to the proxy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockReport {
    pub customers: i64,
    pub proxy: i64,
}

/// The warning for an operator whose clock is `ahead` seconds ahead of the customers' clocks.
pub fn clock_warning(ahead: i64) -> String {
    let side = if ahead > 0 { "ahead of" } else { "behind" };
    format!(
        "{} s {side} the clocks of most customers: check NTP on every host of this D-TA",
        ahead.unsigned_abs()
    )
}
