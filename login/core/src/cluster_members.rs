//! The verifiers that share a database: what each reports about itself, and which of them has different settings.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::Seconds;
use crate::name_normalisation::shorten;

/// Stands in a report's `release` once its verifier has stopped.
pub(crate) const STOPPED: &str = "stopped";

/// What a verifier tells the others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct VerifierDetails {
    /// A digest of each setting that must be the same on all machines.
    pub settings: BTreeMap<String, String>,
    /// A digest of its `[[app]]` tables, which need not be.
    pub tables: String,
    /// Since when it has run with these settings.
    pub since: Seconds,
    /// Why the verifier is not serving.
    pub reason: Option<String>,
    /// Always true. Without it, a verifier of 0.9.0 cannot tell whether an unknown request to a D-TA was this one's.
    pub keeps_notes: bool,
    /// Always true. Without it, a verifier of 0.9.0 accepts login ids and approvals by their MAC alone.
    pub checks_packed: bool,
    /// Whether the verifier gives each of its restrictions a generation, by which the others' anchors learn of it.
    pub numbers_restrictions: bool,
    /// Whether the verifier updates the stored sizes of groups when it changes a user.
    pub keeps_group_sizes: bool,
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
                .filter(|other| other.settings == one.settings)
        };
        let serving = alike().filter(|other| other.reason.is_none()).count();
        (serving, alike().count(), Reverse(one.details.since))
    };
    let Some(norm) = members.iter().max_by_key(weight).cloned() else {
        return;
    };

    for one in members
        .iter_mut()
        .filter(|one| one.settings != norm.settings)
    {
        let own = &one.details.settings;
        let usual = &norm.details.settings;
        let keys = BTreeSet::from_iter(own.keys().chain(usual.keys())).into_iter();
        one.differs_in = (keys.filter(|key| own.get(*key) != usual.get(*key)))
            .map(|key| shorten(key))
            .collect();
    }
}
