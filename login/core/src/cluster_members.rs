//! The verifiers that share a database: what each reports about itself, and which of them has different settings.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::Seconds;
use crate::name_normalisation::shorten;

/// Stands in a report's `release` once its verifier has stopped.
pub(crate) const STOPPED: &str = "stopped";

/// What this release's verifier can do. Raise it for a feature that may turn on only when every verifier has it.
///
/// - 0: release 0.10.0.
/// - 1: reports `values`.
pub const FEATURE_LEVEL: u32 = 1;

/// What a verifier tells the others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct VerifierDetails {
    /// Its release's [`FEATURE_LEVEL`].
    pub features: u32,
    /// Each setting that must be the same on all machines, as a digest of its canonical JSON.
    pub values: BTreeMap<String, String>,
    /// The same settings, as the digests that a verifier of 0.10.0 compares.
    pub settings: BTreeMap<String, String>,
    /// A digest of its `[[app]]` tables, which need not be.
    pub tables: String,
    /// Since when it has run with these settings.
    pub since: Seconds,
    /// Why the verifier is not serving.
    pub reason: Option<String>,
}

impl VerifierDetails {
    /// The settings in which two verifiers differ. One that only a later release has does not count.
    pub fn differences<'a>(&'a self, other: &'a Self) -> Vec<&'a str> {
        let (own, others, keys) = match self.features.min(other.features) {
            0 => {
                let keys = self.settings.keys().chain(other.settings.keys());
                (&self.settings, &other.settings, BTreeSet::from_iter(keys))
            }
            _ => {
                let keys = self
                    .values
                    .keys()
                    .filter(|key| other.values.contains_key(*key));
                (&self.values, &other.values, BTreeSet::from_iter(keys))
            }
        };

        (keys.into_iter().map(String::as_str))
            .filter(|key| own.get(*key) != others.get(*key))
            .collect()
    }

    pub fn agrees_with(&self, other: &Self) -> bool {
        self.differences(other).is_empty()
    }
}

/// A verifier, as it last reported.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ClusterMember {
    pub name: String,
    pub release: String,
    /// A hash of its settings and keys.
    pub settings: String,
    pub seen_at: Seconds,
    /// Why the verifier is not serving.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The settings in which this verifier differs from the others. Empty unless it is an outlier.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub differs_in: Vec<String>,
    #[serde(skip)]
    pub details: VerifierDetails,
}

impl ClusterMember {
    pub(crate) fn new(name: &str, release: &str, details: &VerifierDetails, now: Seconds) -> Self {
        Self {
            name: name.to_owned(),
            release: release.to_owned(),
            settings: digest(&details.settings),
            seen_at: now,
            reason: details.reason.as_deref().map(shorten),
            differs_in: Vec::new(),
            details: details.clone(),
        }
    }
}

/// Twelve hexadecimal digits that tell values apart. They are no defence against somebody who chooses the values.
pub fn digest(value: &impl Serialize) -> String {
    let text = serde_json::json!(value).to_string();
    hex::encode(&base::sha256(text.as_bytes()).0[..6])
}

/// Fills in `differs_in`. The norm is the settings with which most verifiers serve, then those that most have, and then
/// the oldest. So of two verifiers, the outlier is the one that has changed.
pub(crate) fn mark_outliers(members: &mut [ClusterMember]) {
    let weight = |one: &&ClusterMember| {
        let alike = || {
            members
                .iter()
                .filter(|other| other.details.agrees_with(&one.details))
        };
        let serving = alike().filter(|other| other.reason.is_none()).count();
        (serving, alike().count(), Reverse(one.details.since))
    };
    let Some(norm) = members.iter().max_by_key(weight).cloned() else {
        return;
    };

    for one in members {
        let keys = one.details.differences(&norm.details);
        one.differs_in = keys.into_iter().map(shorten).collect();
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn details(report: Value) -> VerifierDetails {
        serde_json::from_value(report).unwrap()
    }

    #[test]
    fn verifiers_compare_the_settings_that_both_report() {
        let own =
            details(json!({ "features": 1, "values": { "a": "1" }, "settings": { "a": "x" } }));

        for (other, expected) in [
            (
                json!({ "features": 2, "values": { "a": "1", "new": "1" } }),
                &[][..],
            ),
            (
                json!({ "features": 2, "values": { "a": "2", "new": "1" } }),
                &["a"],
            ),
            (
                json!({ "settings": { "a": "x" }, "keeps_notes": true }),
                &[],
            ),
            (
                json!({ "settings": { "a": "y", "app": "x" } }),
                &["a", "app"],
            ),
            (json!({}), &["a"]),
        ] {
            let other = details(other);
            assert_eq!(own.differences(&other), expected);
            assert_eq!(other.differences(&own), expected);
        }
    }
}
