//! How a reshare changes a set: M of N, who joins and who leaves.
//!
//! Local and remote consent prompts, the printed script and the transcript share this definition. The verifier of a
//! transcript recomputes the change from the manifests.

use std::fmt;

use quorum::{Holder, HolderKey, Manifest, Name, SetDescription, SetKind, Threshold};
use serde::{Deserialize, Serialize};

use super::papers::dealt;
use crate::plan::{Plan, PlannedHolder, SetPlan};

/// How a newly dealt set differs from the current one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SetChange {
    pub set: SetKind,
    /// M and N before the change. Absent if the set did not exist.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<Size>,
    /// M and N after the change.
    pub after: Size,
    /// The holders who are only in the new roster, in its order.
    pub joining: Vec<Name>,
    /// The holders who are only in the old roster, in its order. A holder with the same name but a new key both leaves
    /// and joins.
    pub leaving: Vec<Name>,
}

/// M of N as a transcript records them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Size {
    /// How many shares open the set.
    pub m: u8,
    pub n: u8,
}

impl From<Threshold> for Size {
    fn from(threshold: Threshold) -> Self {
        Self {
            m: threshold.m(),
            n: threshold.n(),
        }
    }
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {}", self.m, self.n)
    }
}

/// What identifies a holder.
type Person = (Name, HolderKey);

impl SetChange {
    /// How `plan` would change each set that it deals.
    #[must_use]
    pub fn planned(plan: &Plan, in_force: &Manifest) -> Vec<Self> {
        let person = |holder: &PlannedHolder| (holder.name.to_name(), holder.sign_key);
        let change = |(kind, set): (SetKind, &SetPlan)| {
            let people = set.holders.iter().map(person).collect();
            Self::new(kind, find(in_force, kind), (set.threshold, people))
        };
        plan.sets().map(change).collect()
    }

    /// How the sets changed from `before` to `after`.
    #[must_use]
    pub fn between(before: &Manifest, after: &Manifest) -> Vec<Self> {
        let sets = dealt(after, before).into_iter();
        let change = |(kind, set): (SetKind, &SetDescription)| {
            Self::new(kind, find(before, kind), (set.threshold(), people(set)))
        };
        sets.map(change).collect()
    }

    fn new(
        set: SetKind,
        before: Option<&SetDescription>,
        (threshold, now): (Threshold, Vec<Person>),
    ) -> Self {
        let old = before.map(people).unwrap_or_default();
        let only_in = |these: &[Person], those: &[Person]| {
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
impl fmt::Display for SetChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let set = self.set;
        let after = self.after;
        match self.before {
            None => write!(f, "{set} set: {after}, newly created")?,
            Some(before) if before == after => write!(f, "{set} set: {after} as before")?,
            Some(before) => write!(f, "{set} set: {after} instead of {before}")?,
        }

        let comes = names(&self.joining, &self.leaving, "new");
        let goes = names(&self.leaving, &self.joining, "old");
        write!(f, "; joining: {comes}; leaving: {goes}")
    }
}

/// Formats names for the screen. A name in both lists is a holder with an old and a new key.
fn names(these: &[Name], those: &[Name], key: &str) -> String {
    let name = |name: &Name| match those.contains(name) {
        true => format!("{name} ({key} key)"),
        false => name.to_string(),
    };
    match these.is_empty() {
        true => "nobody".to_owned(),
        false => these.iter().map(name).collect::<Vec<_>>().join(", "),
    }
}

fn find(manifest: &Manifest, kind: SetKind) -> Option<&SetDescription> {
    let mut sets = manifest.sets();
    sets.find_map(|(of, set)| (of == kind).then_some(set))
}

fn people(set: &SetDescription) -> Vec<Person> {
    let person = |holder: &Holder| (holder.name.clone(), holder.sign_key);
    set.roster().iter().map(person).collect()
}
