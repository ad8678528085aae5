//! How two sets of applications differ, key by key. An operator sees that before a change, and events keep it afterwards.
//!
//! A [`AppDifference`] says that a secret changes, and holds nothing of the secret or its hash.

use std::collections::BTreeSet;
use std::fmt;

use base::Hash;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{
    AppChange, AppRegistry, AppTable, KnownApps, SECRET_HASH_KEY, changed_ids, find, tables_of,
};
use crate::cluster_members::digest;
use crate::events::LoginEventKind;
use crate::name_normalisation::strip_invisible;
use crate::settings::RegisteredApp;
use crate::store::NewLoginEvent;
use crate::{Error, LoginContext, Result};

/// What a difference calls the key [`SECRET_HASH_KEY`], and what it shows in the place of its value.
const SHOWN_SECRET: (&str, &str) = ("secret", "hidden");
pub(super) const UNDOES: &str = " (undoes a change from elsewhere)";

/// What this machine's file would change in the applications.
#[derive(Serialize, Deserialize)]
pub struct AppComparison {
    pub differences: Vec<AppDifference>,
    /// A hash of both sets. [`AppChange::ApplyAsSeen`] takes it, and refuses if either set has changed since.
    pub seen: Hash,
}

/// What happens to one application.
#[derive(Debug, Serialize, Deserialize)]
pub struct AppDifference {
    pub id: String,
    pub action: AppDifferenceKind,
    pub keys: Vec<AppSettingDifference>,
    /// Whether it takes back something that the console, a command or another machine has done.
    pub undoes: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, strum::IntoStaticStr)]
#[serde(rename_all = "lowercase")]
#[strum(serialize_all = "lowercase")]
pub enum AppDifferenceKind {
    Add,
    Change,
    Remove,
}

/// A key that is not set has its default here.
#[derive(Debug, Serialize, Deserialize)]
pub struct AppSettingDifference {
    pub key: String,
    pub old: Value,
    pub new: Value,
    pub undoes: bool,
}

impl KnownApps {
    /// How `tables` differ from the applications in force.
    pub fn compare(&self, tables: &[RegisteredApp]) -> AppComparison {
        let tables = tables_of(tables);
        // A verifier with a new disk cannot tell which differences come from an edit of its file.
        let base = self.taken.as_ref().unwrap_or(&tables);
        AppComparison {
            differences: self.registry.differences(&tables, base),
            seen: hash_of(&self.registry.apps, &tables),
        }
    }

    /// What [`AppChange::Reload`] would change: only the keys that have been edited since the last one.
    pub fn compare_edits(&self, tables: &[RegisteredApp], is_alone: bool) -> AppComparison {
        let mut tried = self.registry.clone();
        tried.adopt_edits(&self.read, &tables_of(tables), !is_alone);
        AppComparison {
            differences: self.registry.differences(&tried.apps, &self.base()),
            seen: hash_of(&self.registry.apps, &tried.apps),
        }
    }
}

impl AppComparison {
    /// For a caller that does not know who has made which change. Each difference may then undo one.
    pub fn between(in_force: &[RegisteredApp], tables: &[RegisteredApp]) -> Self {
        let known = KnownApps {
            registry: AppRegistry::from_apps(tables_of(in_force)),
            ..KnownApps::default()
        };
        known.compare(tables)
    }

    /// Refuses unless this comparison is the one that the operator has `seen`. If another machine has applied the same
    /// tables meanwhile, nothing is left to agree to.
    pub fn ensure_unchanged(&self, seen: Hash) -> Result<()> {
        let stale = "the applications or verifier.toml have changed since they were compared, so nothing was applied; run `dta app apply` again";
        match self.seen == seen || self.differences.is_empty() {
            true => Ok(()),
            false => Err(Error::Mistake(stale.to_owned())),
        }
    }
}

impl LoginContext<'_> {
    /// Records how `change` has turned the applications of `before` into those of `after`, and returns that.
    pub(super) fn record_differences(
        &self,
        before: &KnownApps,
        after: &KnownApps,
        change: AppChange<'_>,
    ) -> Result<Vec<AppDifference>> {
        let registry = &before.registry;
        let new = &after.registry.apps;
        // A command names what it changes, so it undoes nothing unseen.
        let named =
            || AppRegistry::from_apps(registry.apps.clone()).differences(new, &registry.apps);

        let mut user = None;
        let (way, differences) = match change {
            AppChange::Command(_) => ("command", named()),
            AppChange::Console(_, administrator) => {
                user = Some(administrator);
                ("console", named())
            }
            AppChange::ApplyAsSeen { .. } => ("apply", before.compare(&after.apps()).differences),
            AppChange::Reload { .. } => ("reload", registry.differences(new, &before.base())),
            AppChange::None | AppChange::Disputed | AppChange::Agreed { .. } => {
                ("start", registry.differences(new, &before.base()))
            }
        };

        for difference in &differences {
            let what = match difference.action {
                AppDifferenceKind::Add => LoginEventKind::AppAdded,
                AppDifferenceKind::Change => LoginEventKind::AppChanged,
                AppDifferenceKind::Remove => LoginEventKind::AppRemoved,
            };
            self.record(&NewLoginEvent {
                user,
                client: Some(&difference.id),
                detail: Some(&difference.detail(way)),
                ..NewLoginEvent::new(what)
            })?;
        }

        Ok(differences)
    }
}

impl AppRegistry {
    /// These applications, without a memory of earlier commands.
    fn from_apps(apps: Vec<AppTable>) -> Self {
        Self {
            apps,
            ..Self::default()
        }
    }

    /// From the applications in force to `wanted`. `base` is what this machine's file said before it was edited, so
    /// whatever is in force and not in `base` has come from elsewhere.
    fn differences(&self, wanted: &[AppTable], base: &[AppTable]) -> Vec<AppDifference> {
        let usual = json!(RegisteredApp::default());
        let describe = |id: String| {
            let [old, new, base] = [&self.apps[..], wanted, base].map(|tables| find(tables, &id));
            let action = match (old, new) {
                (None, _) => AppDifferenceKind::Add,
                (_, None) => AppDifferenceKind::Remove,
                _ => AppDifferenceKind::Change,
            };
            let is_back = self.has_overruled(&id, new) || self.has_replaced_secret_of(new);

            let describe_key = |key: &String| {
                let [old, new, base] = [old, new, base].map(|table| table?.get(key));
                let values = self
                    .overruled_values
                    .get(&id)
                    .and_then(|keys| keys.get(key));
                let is_back = values.is_some_and(|values| values.contains(&digest(&new)))
                    || (key == SECRET_HASH_KEY && self.has_replaced_secret_of(find(wanted, &id)));
                let shown = |value: Option<&Value>| match value {
                    Some(_) if key == SECRET_HASH_KEY => json!(SHOWN_SECRET.1),
                    value => value.unwrap_or(&usual[key]).clone(),
                };

                (key != "id" && old != new).then(|| AppSettingDifference {
                    key: if key == SECRET_HASH_KEY {
                        SHOWN_SECRET.0
                    } else {
                        key
                    }
                    .to_owned(),
                    old: shown(old),
                    new: shown(new),
                    undoes: action == AppDifferenceKind::Change && (base != old || is_back),
                })
            };

            let names = BTreeSet::from_iter(old.into_iter().chain(new).flat_map(AppTable::keys));
            let keys = Vec::from_iter(names.into_iter().filter_map(describe_key));
            let undoes = match action {
                AppDifferenceKind::Change => keys.iter().any(|key| key.undoes),
                AppDifferenceKind::Add | AppDifferenceKind::Remove => base != old || is_back,
            };
            AppDifference {
                id,
                action,
                keys,
                undoes,
            }
        };

        changed_ids(&self.apps, wanted)
            .into_iter()
            .map(describe)
            .collect()
    }
}

impl AppDifference {
    /// The difference as an event's detail. Queries are cut from addresses, because they may have a token and the help
    /// desk reads events too. [`super::RecordedAppChange`] reads it back.
    pub(super) fn detail(&self, way: &str) -> String {
        let keys = self.keys.iter().map(|key| self.line(key, without_queries));
        format!(
            "{way}{}: {}",
            self.undo_marker(),
            Vec::from_iter(keys).join("; ")
        )
    }

    fn line(&self, difference: &AppSettingDifference, shown: fn(&Value) -> Value) -> String {
        let AppSettingDifference {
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
            AppDifferenceKind::Add => new,
            AppDifferenceKind::Remove => old,
            AppDifferenceKind::Change if key == SHOWN_SECRET.0 && old == new => {
                "replaced".to_owned()
            }
            AppDifferenceKind::Change => format!("{old} -> {new}"),
        };

        strip_invisible(&format!(
            "{key}: {values}{}",
            if *undoes { UNDOES } else { "" }
        ))
    }

    /// A changed application has the mark at each key that it concerns.
    fn undo_marker(&self) -> &'static str {
        match self.undoes && self.action != AppDifferenceKind::Change {
            true => UNDOES,
            false => "",
        }
    }
}

/// One line for the application, and one for each key.
impl fmt::Display for AppDifference {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let action: &str = self.action.into();
        write!(
            out,
            "{action} {}{}",
            strip_invisible(&self.id),
            self.undo_marker()
        )?;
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

fn hash_of(in_force: &[AppTable], tables: &[AppTable]) -> Hash {
    base::sha256(json!([in_force, tables]).to_string().as_bytes())
}
