//! What a customer may ask for, and how much of it.

mod rate;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use mpin::Suite;
use serde::{Deserialize, Deserializer, Serialize};

use crate::identifiers::UnknownNameError;

pub use self::rate::PolicyRateLimit;
pub use wire::address::{IpRange, WebOrigin};

/// A customer's policy. Every field has a default, so older policies still parse and a file lists only what differs.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct CustomerPolicy {
    /// What may be issued: all three by default.
    pub operations: BTreeSet<PolicyOperation>,
    /// How many days of permits may be requested, counting from today: 2 by default (today and tomorrow).
    pub permit_window_days: PermitWindow,
    /// The maximum number of permits per request, 1 to [`CustomerPolicy::MAX_PERMITS`]: 31,000 by default.
    #[serde(deserialize_with = "batch")]
    pub max_batch: u32,
    /// The suites that the customer's master keys may have: `RO` alone by default.
    #[serde(with = "suites")]
    pub suites: Vec<Suite>,
    /// The rate limit for each operation. Those not listed use [`PolicyRateLimit::default_for`]. See [`CustomerPolicy::rate`].
    pub rates: BTreeMap<PolicyOperation, PolicyRateLimit>,
    /// Allowed source addresses, at most [`CustomerPolicy::MAX_LIST_LEN`] ranges. The default, empty, allows all. Only the
    /// proxies can enforce this, and a compromised proxy can lie about the caller's address.
    #[serde(deserialize_with = "listed")]
    pub ip_ranges: BTreeSet<IpRange>,
    /// Operations whose replies must be encrypted to a key in the request. By default, server shares.
    pub require_sealed: BTreeSet<PolicyOperation>,
    /// The web origins whose pages may redeem tickets, at most [`CustomerPolicy::MAX_LIST_LEN`]; none by default.
    #[serde(deserialize_with = "listed")]
    pub origins: BTreeSet<WebOrigin>,
}

impl CustomerPolicy {
    /// The upper limit for `max_batch`: 1,000 identities for 31 days.
    pub const MAX_PERMITS: u32 = 31_000;
    /// The maximum number of address ranges, and of origins.
    pub const MAX_LIST_LEN: usize = 64;

    /// The intersection of both policies. The allowed sources of requests come from `other`, since they are enforced
    /// elsewhere.
    pub fn intersection(&self, other: &Self) -> Self {
        let slower = |operation: PolicyOperation| {
            let one = self.rate(operation);
            let other = other.rate(operation);
            (operation, one.slower(other))
        };

        Self {
            operations: &self.operations & &other.operations,
            permit_window_days: self.permit_window_days.min(other.permit_window_days),
            max_batch: self.max_batch.min(other.max_batch),
            suites: {
                let both = |suite: &Suite| other.allows_suite(*suite);
                self.suites.iter().copied().filter(both).collect()
            },
            rates: PolicyOperation::ALL.map(slower).into(),
            ip_ranges: other.ip_ranges.clone(),
            require_sealed: &self.require_sealed | &other.require_sealed,
            origins: &self.origins & &other.origins,
        }
    }

    /// The rate limit for this operation.
    pub fn rate(&self, operation: PolicyOperation) -> PolicyRateLimit {
        let configured = self.rates.get(&operation).copied();
        configured.unwrap_or_else(|| PolicyRateLimit::default_for(operation))
    }

    /// Whether replies to this operation must be encrypted.
    pub fn requires_encryption(&self, operation: PolicyOperation) -> bool {
        self.require_sealed.contains(&operation)
    }

    /// Whether a request may come from this address, as far as that can be known.
    pub fn admits(&self, address: IpAddr) -> bool {
        let mut ranges = self.ip_ranges.iter();
        self.ip_ranges.is_empty() || ranges.any(|range| range.contains(address))
    }

    /// Whether a page from this origin, as its browser reports it, may redeem tickets.
    pub fn allows_origin(&self, origin: &str) -> bool {
        self.origins.iter().any(|known| known.as_str() == origin)
    }

    /// Whether the customer may have a master key with this suite.
    pub fn allows_suite(&self, suite: Suite) -> bool {
        self.suites.contains(&suite)
    }

    pub fn allows(&self, operation: PolicyOperation) -> bool {
        self.operations.contains(&operation)
    }
}

impl Default for CustomerPolicy {
    fn default() -> Self {
        Self {
            operations: PolicyOperation::ALL.into(),
            permit_window_days: PermitWindow::DEFAULT,
            max_batch: Self::MAX_PERMITS,
            suites: vec![Suite::Ro],
            rates: PolicyOperation::ALL
                .map(|operation| (operation, PolicyRateLimit::default_for(operation)))
                .into(),
            ip_ranges: BTreeSet::new(),
            require_sealed: [PolicyOperation::ServerShare].into(),
            origins: BTreeSet::new(),
        }
    }
}

fn batch<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u32, D::Error> {
    let permits = u32::deserialize(deserializer)?;
    if (1..=CustomerPolicy::MAX_PERMITS).contains(&permits) {
        Ok(permits)
    } else {
        Err(serde::de::Error::custom(PolicyError::Batch { permits }))
    }
}

fn listed<'de, D: Deserializer<'de>, T: Deserialize<'de> + Ord>(
    deserializer: D,
) -> Result<BTreeSet<T>, D::Error> {
    let listed = BTreeSet::deserialize(deserializer)?;
    if listed.len() <= CustomerPolicy::MAX_LIST_LEN {
        Ok(listed)
    } else {
        let length = listed.len();
        Err(serde::de::Error::custom(PolicyError::TooMany { length }))
    }
}

/// What a D-TA issues.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PolicyOperation {
    ClientShare,
    ServerShare,
    TimePermit,
}

impl PolicyOperation {
    pub const ALL: [Self; 3] = [Self::ClientShare, Self::ServerShare, Self::TimePermit];

    /// As in policies and in the log: `client-share`, `server-share`, `time-permit`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::ClientShare => "client-share",
            Self::ServerShare => "server-share",
            Self::TimePermit => "time-permit",
        }
    }
}

impl fmt::Display for PolicyOperation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for PolicyOperation {
    type Err = UnknownNameError;

    fn from_str(name: &str) -> Result<Self, UnknownNameError> {
        UnknownNameError::find(name, &Self::ALL, Self::as_str)
    }
}

/// A number of days, 1 to 31.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(try_from = "u32", into = "u32")]
pub struct PermitWindow(u32);

impl PermitWindow {
    /// Today and tomorrow, for a policy that names no window.
    pub const DEFAULT: Self = Self(2);
    /// A week, so that logins outlast a D-TA that is sealed over a long weekend.
    pub const FOR_NEW_CUSTOMERS: Self = Self(7);

    /// A window of `days` days.
    ///
    /// # Errors
    /// When it is 0 or over 31.
    pub fn new(days: u32) -> Result<Self, PolicyError> {
        if (1..=31).contains(&days) {
            Ok(Self(days))
        } else {
            Err(PolicyError::PermitWindow { days })
        }
    }

    /// The number of days, 1 to 31.
    pub const fn days(self) -> u32 {
        self.0
    }
}

impl TryFrom<u32> for PermitWindow {
    type Error = PolicyError;

    fn try_from(days: u32) -> Result<Self, PolicyError> {
        Self::new(days)
    }
}

impl From<PermitWindow> for u32 {
    fn from(window: PermitWindow) -> u32 {
        window.0
    }
}

/// A value that no policy may have.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum PolicyError {
    /// Days outside 1..=31.
    #[error("a permit window must be 1 to 31 days, not {days}")]
    PermitWindow { days: u32 },
    /// Permits outside 1..=31,000.
    #[error(
        "a batch must have 1 to {} permits, not {permits}",
        CustomerPolicy::MAX_PERMITS
    )]
    Batch { permits: u32 },
    /// A rate outside 1..=10,000,000.
    #[error("{name} must be 1 to {}, not {value}", PolicyRateLimit::MAX)]
    Rate {
        /// `per_minute` or `burst`.
        name: &'static str,
        value: u32,
    },
    #[error(
        "a list in a policy may have at most {} elements, not {length}",
        CustomerPolicy::MAX_LIST_LEN
    )]
    TooMany { length: usize },
}

/// Serialises suites as a list of unique names, in the order of [`Suite::ALL`]. `mpin` does not depend on serde.
mod suites {
    use mpin::Suite;
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub(super) fn serialize<S: Serializer>(
        suites: &[Suite],
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        let known = Suite::ALL
            .into_iter()
            .filter(|suite| suites.contains(suite));
        serializer.collect_seq(known.map(Suite::as_str))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Vec<Suite>, D::Error> {
        let names = Vec::<String>::deserialize(deserializer)?;
        let suites: Result<Vec<Suite>, _> = names.iter().map(|name| name.parse()).collect();
        let suites = suites.map_err(D::Error::custom)?;

        Ok(Suite::ALL
            .into_iter()
            .filter(|suite| suites.contains(suite))
            .collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_policy_has_the_documented_defaults() {
        let policy: CustomerPolicy = serde_json::from_str("{}").unwrap();
        assert_eq!(policy, CustomerPolicy::default());
        assert_eq!(
            serde_json::to_value(&policy).unwrap(),
            serde_json::json!({
                "ip_ranges": [],
                "max_batch": 31000,
                "operations": ["client-share", "server-share", "time-permit"],
                "origins": [],
                "permit_window_days": 2,
                "rates": {
                    "client-share": {"burst": 1000, "per_minute": 6000},
                    "server-share": {"burst": 100, "per_minute": 600},
                    "time-permit": {"burst": 31000, "per_minute": 60000},
                },
                "require_sealed": ["server-share"],
                "suites": ["RO"],
            })
        );
        assert!(policy.allows(PolicyOperation::TimePermit));
        assert!(policy.allows_suite(Suite::Ro) && !policy.allows_suite(Suite::Milagro));
    }

    #[test]
    fn values_that_no_policy_may_have_are_refused() {
        let message = |json: &str| {
            serde_json::from_str::<CustomerPolicy>(json)
                .unwrap_err()
                .to_string()
        };
        for days in [0, 32] {
            assert!(
                message(&format!("{{\"permit_window_days\":{days}}}"))
                    .starts_with(&format!("a permit window must be 1 to 31 days, not {days}"))
            );
        }
        assert!(message("{\"operations\":[\"mint\"]}").starts_with("unknown variant `mint`"));
        assert!(message("{\"suites\":[\"ro\"]}").starts_with("\"ro\" is not a suite"));
        assert!(message("{\"max_bach\":1}").starts_with("unknown field `max_bach`"));
        for permits in [0, 31_001] {
            assert!(
                message(&format!("{{\"max_batch\":{permits}}}")).starts_with(&format!(
                    "a batch must have 1 to 31000 permits, not {permits}"
                ))
            );
        }
        assert!(
            message("{\"rates\":{\"time-permit\":{\"per_minute\":0,\"burst\":1}}}")
                .starts_with("per_minute must be 1 to 10000000, not 0")
        );
        assert!(
            message("{\"ip_ranges\":[\"10.1.0.0/8\"]}")
                .starts_with("10.1.0.0/8 has bits set after its prefix; the range is 10.0.0.0/8")
        );
        let origins: Vec<_> = (0..65).map(|n| format!("https://a{n}.example")).collect();
        assert!(
            message(&serde_json::json!({ "origins": origins }).to_string())
                .starts_with("a list in a policy may have at most 64 elements, not 65")
        );
    }

    #[test]
    fn what_two_policies_both_allow_is_no_more_than_either() {
        let one: CustomerPolicy = serde_json::from_str(
            r#"{"operations":["client-share","time-permit"],"permit_window_days":31,"max_batch":5,
                "suites":["RO","NU"],"rates":{"client-share":{"per_minute":9,"burst":90}},
                "require_sealed":["client-share"],"origins":["https://a.example"]}"#,
        )
        .unwrap();
        let other: CustomerPolicy = serde_json::from_str(
            r#"{"operations":["client-share","server-share"],"permit_window_days":3,"suites":["NU"],
                "rates":{"client-share":{"per_minute":10,"burst":80}},
                "require_sealed":["time-permit"],"origins":["https://b.example"]}"#,
        )
        .unwrap();
        for meet in [one.intersection(&other), other.intersection(&one)] {
            assert_eq!(meet.operations, [PolicyOperation::ClientShare].into());
            assert_eq!((meet.permit_window_days.days(), meet.max_batch), (3, 5));
            assert_eq!(meet.suites, [Suite::Nu]);
            let rate = PolicyRateLimit::new(9, 80).unwrap();
            assert_eq!(meet.rate(PolicyOperation::ClientShare), rate);
            assert!(meet.requires_encryption(PolicyOperation::ClientShare));
            assert!(meet.requires_encryption(PolicyOperation::TimePermit));
            assert!(meet.origins.is_empty());
            assert!(!meet.allows(PolicyOperation::ServerShare));
        }
        assert_eq!(one.intersection(&one).operations, one.operations);
    }

    #[test]
    fn a_policy_names_some_rates_and_has_the_others_by_default() {
        let json = "{\"rates\":{\"client-share\":{\"per_minute\":60,\"burst\":5}}}";
        let policy: CustomerPolicy = serde_json::from_str(json).unwrap();
        assert_eq!(
            policy.rate(PolicyOperation::ClientShare),
            PolicyRateLimit::new(60, 5).unwrap()
        );
        let permits = policy.rate(PolicyOperation::TimePermit);
        assert_eq!((permits.per_minute(), permits.burst()), (60_000, 31_000));
    }

    #[test]
    fn a_policy_without_ranges_admits_everybody_and_one_with_ranges_those_within() {
        let address = "203.0.113.9".parse().unwrap();
        let mut policy = CustomerPolicy::default();
        assert!(policy.admits(address));
        policy.ip_ranges = ["192.0.2.0/24".parse().unwrap()].into();
        assert!(!policy.admits(address) && policy.admits("192.0.2.9".parse().unwrap()));
        assert!(!policy.allows_origin("https://app.example"));
        policy.origins = ["https://app.example".parse().unwrap()].into();
        assert!(policy.allows_origin("https://app.example"));
        assert!(!policy.allows_origin("https://app.example.evil.example"));
    }
}
