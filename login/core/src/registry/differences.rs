//! How two sets of applications differ, key by key. An operator sees that before a change, and events keep it afterwards.
//!
//! A [`Difference`] says that a secret changes, and holds nothing of the secret or its hash.

use std::collections::BTreeSet;
use std::fmt;

use base::Hash;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{AppChange, KnownApps, Registry, SECRET, Table, changed, find, tables_of};
use crate::crew::digest;
use crate::events::What;
use crate::names::visible;
use crate::settings::App;
use crate::store::Note;
use crate::{Error, Login, Result};

/// What a difference calls the key [`SECRET`], and what it shows in the place of its value.
const SHOWN_SECRET: (&str, &str) = ("secret", "hidden");
const UNDOES: &str = " (undoes a change from elsewhere)";

/// What this machine's file would change in the applications.
#[derive(Serialize, Deserialize)]
pub struct Comparison {
    pub differences: Vec<Difference>,
    /// A hash of both sets. [`AppChange::ApplyAsSeen`] takes it, and refuses if either set has changed since.
    pub seen: Hash,
}

/// What happens to one application.
#[derive(Debug, Serialize, Deserialize)]
pub struct Difference {
    pub id: String,
    pub action: Action,
    pub keys: Vec<KeyDifference>,
    /// Whether it takes back something that the console, a command or another machine has done.
    pub undoes: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, strum::IntoStaticStr)]
#[serde(rename_all = "lowercase")]
#[strum(serialize_all = "lowercase")]
pub enum Action {
    Add,
    Change,
    Remove,
}

/// A key that is not set has its default here.
#[derive(Debug, Serialize, Deserialize)]
pub struct KeyDifference {
    pub key: String,
    pub old: Value,
    pub new: Value,
    pub undoes: bool,
}

impl KnownApps {
    /// How `tables` differ from the applications in force.
    pub fn compare(&self, tables: &[App]) -> Comparison {
        let tables = tables_of(tables);
        // A verifier with a new disk cannot tell which differences come from an edit of its file.
        let base = self.taken.as_ref().unwrap_or(&tables);
        Comparison {
            differences: self.registry.differences(&tables, base),
            seen: hash_of(&self.registry.apps, &tables),
        }
    }

    /// What [`AppChange::Reload`] would change: only the keys that have been edited since the last one.
    pub fn compare_edits(&self, tables: &[App], is_alone: bool) -> Comparison {
        let mut tried = self.registry.clone();
        tried.take(&self.read, &tables_of(tables), !is_alone);
        Comparison {
            differences: self.registry.differences(&tried.apps, &self.base()),
            seen: hash_of(&self.registry.apps, &tried.apps),
        }
    }
}

impl Comparison {
    /// For a caller that does not know who has made which change. Each difference may then undo one.
    pub fn between(in_force: &[App], tables: &[App]) -> Self {
        let known = KnownApps {
            registry: Registry::of(tables_of(in_force)),
            ..KnownApps::default()
        };
        known.compare(tables)
    }

    /// Refuses unless this comparison is the one that the operator has `seen`. If another machine has applied the same
    /// tables meanwhile, nothing is left to agree to.
    pub fn expect_as(&self, seen: Hash) -> Result<()> {
        let stale = "the applications or verifier.toml have changed since they were compared, so nothing was applied; run `dta app apply` again";
        match self.seen == seen || self.differences.is_empty() {
            true => Ok(()),
            false => Err(Error::Mistake(stale.to_owned())),
        }
    }
}

impl Login<'_> {
    /// Records how `change` has turned the applications of `before` into those of `after`, and returns that.
    pub(super) fn note_differences(
        &self,
        before: &KnownApps,
        after: &KnownApps,
        change: AppChange<'_>,
    ) -> Result<Vec<Difference>> {
        let registry = &before.registry;
        let new = &after.registry.apps;
        // A command names what it changes, so it undoes nothing unseen.
        let named = || Registry::of(registry.apps.clone()).differences(new, &registry.apps);

        let mut user = None;
        let (way, differences) = match change {
            AppChange::Command(_) => ("command", named()),
            AppChange::Order(_, administrator) => {
                user = Some(administrator);
                ("console", named())
            }
            AppChange::Apply | AppChange::ApplyAsSeen { .. } => {
                ("apply", before.compare(&after.apps()).differences)
            }
            AppChange::Reload { .. } => ("reload", registry.differences(new, &before.base())),
            AppChange::None | AppChange::Disputed | AppChange::Agreed { .. } => {
                ("start", registry.differences(new, &before.base()))
            }
        };

        for difference in &differences {
            let what = match difference.action {
                Action::Add => What::AppAdded,
                Action::Change => What::AppChanged,
                Action::Remove => What::AppRemoved,
            };
            self.record(&Note {
                user,
                client: Some(&difference.id),
                detail: Some(&difference.detail(way)),
                ..Note::of(what)
            })?;
        }

        Ok(differences)
    }
}

impl Registry {
    /// These applications, without a memory of earlier commands.
    fn of(apps: Vec<Table>) -> Self {
        Self {
            apps,
            ..Self::default()
        }
    }

    /// From the applications in force to `wanted`. `base` is what this machine's file said before it was edited, so
    /// whatever is in force and not in `base` has come from elsewhere.
    fn differences(&self, wanted: &[Table], base: &[Table]) -> Vec<Difference> {
        let usual = json!(App::default());
        let describe = |id: String| {
            let [old, new, base] = [&self.apps[..], wanted, base].map(|tables| find(tables, &id));
            let action = match (old, new) {
                (None, _) => Action::Add,
                (_, None) => Action::Remove,
                _ => Action::Change,
            };
            let is_back = self.has_overruled(&id, new) || self.has_replaced_secret_of(new);

            let describe_key = |key: &String| {
                let [old, new, base] = [old, new, base].map(|table| table?.get(key));
                let values = self
                    .overruled_values
                    .get(&id)
                    .and_then(|keys| keys.get(key));
                let is_back = values.is_some_and(|values| values.contains(&digest(&new)))
                    || (key == SECRET && self.has_replaced_secret_of(find(wanted, &id)));
                let shown = |value: Option<&Value>| match value {
                    Some(_) if key == SECRET => json!(SHOWN_SECRET.1),
                    value => value.unwrap_or(&usual[key]).clone(),
                };

                (key != "id" && old != new).then(|| KeyDifference {
                    key: if key == SECRET { SHOWN_SECRET.0 } else { key }.to_owned(),
                    old: shown(old),
                    new: shown(new),
                    undoes: action == Action::Change && (base != old || is_back),
                })
            };

            let names = BTreeSet::from_iter(old.into_iter().chain(new).flat_map(Table::keys));
            let keys = Vec::from_iter(names.into_iter().filter_map(describe_key));
            let undoes = match action {
                Action::Change => keys.iter().any(|key| key.undoes),
                Action::Add | Action::Remove => base != old || is_back,
            };
            Difference {
                id,
                action,
                keys,
                undoes,
            }
        };

        changed(&self.apps, wanted)
            .into_iter()
            .map(describe)
            .collect()
    }
}

impl Difference {
    /// The difference as an event's detail. Queries are cut from addresses, because they may have a token and the help
    /// desk reads events too.
    fn detail(&self, way: &str) -> String {
        let keys = self.keys.iter().map(|key| self.line(key, without_queries));
        format!("{way}{}: {}", self.mark(), Vec::from_iter(keys).join("; "))
    }

    fn line(&self, difference: &KeyDifference, shown: fn(&Value) -> Value) -> String {
        let KeyDifference {
            key,
            old,
            new,
            undoes,
        } = difference;

        let [old, new] = [old, new].map(|value| match value {
            Value::Null => "not set".to_owned(),
            _ if key == SHOWN_SECRET.0 => "set".to_owned(),
            value => shown(value).to_string(),
        });
        let values = match self.action {
            Action::Add => new,
            Action::Remove => old,
            Action::Change if key == SHOWN_SECRET.0 && old == new => "replaced".to_owned(),
            Action::Change => format!("{old} -> {new}"),
        };

        visible(&format!(
            "{key}: {values}{}",
            if *undoes { UNDOES } else { "" }
        ))
    }

    /// A changed application has the mark at each key that it concerns.
    fn mark(&self) -> &'static str {
        match self.undoes && self.action != Action::Change {
            true => UNDOES,
            false => "",
        }
    }
}

/// One line for the application, and one for each key.
impl fmt::Display for Difference {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let action: &str = self.action.into();
        write!(out, "{action} {}{}", visible(&self.id), self.mark())?;
        let mut lines = self.keys.iter().map(|key| self.line(key, Value::clone));
        lines.try_for_each(|line| write!(out, "\n  {line}"))
    }
}

fn without_queries(value: &Value) -> Value {
    match (value, value.as_str().and_then(|text| text.split_once('?'))) {
        (Value::Array(values), _) => values.iter().map(without_queries).collect(),
        (_, Some((address, _))) => json!(format!("{address}?...")),
        _ => value.clone(),
    }
}

fn hash_of(in_force: &[Table], tables: &[Table]) -> Hash {
    base::sha256(json!([in_force, tables]).to_string().as_bytes())
}
