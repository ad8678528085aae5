//! How a reshare changes a set: M of N, who joins and who leaves.
//!
//! Local and remote consent prompts, the printed script and the transcript share this definition. The verifier of a
//! transcript recomputes the change from the manifests.

use std::fmt;

use quorum::{Holder, HolderKey, HolderSet, Manifest, Name, SetKind, Threshold};
use serde::{Deserialize, Serialize};

use super::confirmations::newly_dealt_sets;
use crate::plan::{CeremonyPlan, HolderSetPlan, PlannedHolder};

/// How a newly dealt set differs from the current one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HolderSetChange {
    pub set: SetKind,
    /// M and N before the change. Absent if the set did not exist.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<RecordedThreshold>,
    /// M and N after the change.
    pub after: RecordedThreshold,
    /// The holders who are only in the new roster, in its order.
    pub joining: Vec<Name>,
    /// The holders who are only in the old roster, in its order. A holder with the same name but a new key both leaves
    /// and joins.
    pub leaving: Vec<Name>,
}

/// M of N as a transcript records them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RecordedThreshold {
    /// How many shares open the set.
    pub m: u8,
    pub n: u8,
}

impl From<Threshold> for RecordedThreshold {
    fn from(threshold: Threshold) -> Self {
        Self {
            m: threshold.m(),
            n: threshold.n(),
        }
    }
}

impl fmt::Display for RecordedThreshold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {}", self.m, self.n)
    }
}

/// What identifies a holder.
type HolderIdentity = (Name, HolderKey);

impl HolderSetChange {
    /// How `plan` would change each set that it deals.
    #[must_use]
    pub fn planned(plan: &CeremonyPlan, in_force: &Manifest) -> Vec<Self> {
        let person = |holder: &PlannedHolder| (holder.name.to_name(), holder.sign_key);
        let change = |(kind, set): (SetKind, &HolderSetPlan)| {
            let people = set.holders.iter().map(person).collect();
            Self::new(kind, find_set(in_force, kind), (set.threshold, people))
        };
        plan.sets().map(change).collect()
    }

    /// How the sets changed from `before` to `after`.
    #[must_use]
    pub fn between(before: &Manifest, after: &Manifest) -> Vec<Self> {
        let sets = newly_dealt_sets(after, before).into_iter();
        let change = |(kind, set): (SetKind, &HolderSet)| {
            Self::new(
                kind,
                find_set(before, kind),
                (set.threshold(), identities(set)),
            )
        };
        sets.map(change).collect()
    }

    fn new(
        set: SetKind,
        before: Option<&HolderSet>,
        (threshold, now): (Threshold, Vec<HolderIdentity>),
    ) -> Self {
        let old = before.map(identities).unwrap_or_default();
        let only_in = |these: &[HolderIdentity], those: &[HolderIdentity]| {
            let only = these.iter().filter(|person| !those.contains(person));
            only.map(|(name, _)| name.clone()).collect()
        };

        Self {
            set,
            before: before.map(|set| set.threshold().into()),
            after: threshold.into(),
            joining: only_in(&now, &old),
            leaving: only_in(&old, &now),
        }
    }
}

/// `unlock set: 2 of 3 instead of 3 of 5; joining: dave; leaving: bob, carol, erin`.
impl fmt::Display for HolderSetChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let set = self.set.noun();
        let after = self.after;
        match self.before {
            None => write!(f, "{set}: {after}, newly created")?,
            Some(before) if before == after => write!(f, "{set}: {after} as before")?,
            Some(before) => write!(f, "{set}: {after} instead of {before}")?,
        }

        let joining = format_names(&self.joining, &self.leaving, "new");
        let leaving = format_names(&self.leaving, &self.joining, "old");
        write!(f, "; joining: {joining}; leaving: {leaving}")
    }
}

/// Formats names for the screen. A name in both lists is a holder with an old and a new key.
fn format_names(these: &[Name], those: &[Name], key: &str) -> String {
    let name = |name: &Name| match those.contains(name) {
        true => format!("{name} ({key} key)"),
        false => name.to_string(),
    };
    match these.is_empty() {
        true => "nobody".to_owned(),
        false => these.iter().map(name).collect::<Vec<_>>().join(", "),
    }
}

fn find_set(manifest: &Manifest, kind: SetKind) -> Option<&HolderSet> {
    let mut sets = manifest.sets();
    sets.find_map(|(of, set)| (of == kind).then_some(set))
}

fn identities(set: &HolderSet) -> Vec<HolderIdentity> {
    let person = |holder: &Holder| (holder.name.clone(), holder.sign_key);
    set.roster().iter().map(person).collect()
}
