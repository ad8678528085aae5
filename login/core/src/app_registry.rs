//! The registered applications: one set for all verifiers, which the database stores, and what changes it.
//!
//! Each machine also has `[[app]]` tables in its `verifier.toml`, and they may be stale. So a file never says what the
//! set is. Only a *change* of the file does, key by key:
//!
//! | occasion | what the set takes |
//! |---|---|
//! | a command | that change |
//! | a reload | what has changed in the tables since this verifier last read them |
//! | a start | what has changed since its last run, once all running verifiers have the same tables |
//! | `dta app apply` | the tables as they are, if they and the set are still what the operator has seen |
//!
//! Nobody can be asked at a reload or a start, so neither brings back a secret that a command has replaced. Each change
//! is recorded in the transaction that makes it.
//!
//! The set has a MAC and a revision. A verifier keeps the newest that it has seen, and writes it back over an older one.

mod differences;
mod recorded_change;

use std::collections::{BTreeMap, BTreeSet};

use base::Hash;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

pub use self::differences::{
    AppComparison, AppDifference, AppDifferenceKind, AppSettingDifference,
};
pub use self::recorded_change::{RecordedAppChange, RecordedSetting};
use crate::cluster_members::digest;
use crate::ids::UserId;
use crate::settings::RegisteredApp;
use crate::{Error, LoginContext, Result};

const REGISTRY_ROW: &str = "applications";
const SECRET_HASH_KEY: &str = "secret_sha256";
/// How many replaced values are remembered for one application, and for one of its keys.
const MAX_OVERRULED: usize = 32;

/// The keys of an application that differ from their defaults. So a new key disturbs no earlier release until it is set.
type AppTable = BTreeMap<String, Value>;

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct AppRegistry {
    /// 0 until the first verifier has put its tables in.
    revision: u64,
    apps: Vec<AppTable>,
    /// For each id, digests of what commands have replaced and some file may still say. A copied file never brings those
    /// back. The absence of an application counts as such a state.
    overruled: BTreeMap<String, Vec<String>>,
    /// The same for each key of those applications. A verifier with a new disk cannot tell otherwise which keys of an
    /// edited table are stale.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    overruled_values: BTreeMap<String, BTreeMap<String, Vec<String>>>,
    /// For each id, digests of the secrets that commands have replaced. They stay when all files have caught up, because
    /// an old file can return at any time. A verifier of 0.4.0 drops them when it changes the set.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    replaced_secrets: BTreeMap<String, Vec<String>>,
    /// For each id, the digest of a secret that a command has taken away without giving another, such as by a removal.
    /// It counts as replaced once a later command gives another.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    dropped_secrets: BTreeMap<String, String>,
}

/// What one verifier knows of the applications. It keeps this in its state directory.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct KnownApps {
    registry: AppRegistry,
    /// This machine's tables, as far as the registry has taken their changes. `None` on a new disk.
    taken: Option<Vec<AppTable>>,
    /// The digest of tables that other verifiers have disputed. They do not become right by starting first.
    disputed: Option<String>,
    /// What applications were before this verifier changed them, until it has ended what they can no longer have.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    unenforced: Vec<AppTable>,
    /// This machine's tables, as it last read them.
    #[serde(skip)]
    read: Vec<AppTable>,
}

/// Adds, changes or removes one application.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AppRegistryCommand {
    pub id: String,
    pub old: Option<RegisteredApp>,
    pub new: Option<RegisteredApp>,
    /// Whether `new` has been written into this machine's `verifier.toml` too.
    pub in_file: bool,
}

#[derive(Clone, Copy)]
pub enum AppChange<'a> {
    /// Only what other verifiers have changed.
    None,
    /// From `dta app`.
    Command(&'a AppRegistryCommand),
    /// From this administrator at the console.
    Console(&'a AppRegistryCommand, UserId),
    /// Unless this verifier `is_alone`, its new tables may be a copy of another's stale ones.
    Reload {
        tables: &'a [RegisteredApp],
        is_alone: bool,
    },
    /// At a start: other verifiers have other tables.
    Disputed,
    /// All running verifiers have this machine's tables. `takes` what has changed in them while it was stopped.
    Agreed { takes: bool, is_alone: bool },
    /// `seen` is from the [`AppComparison`] that the operator has agreed to.
    ApplyAsSeen {
        tables: &'a [RegisteredApp],
        seen: Hash,
    },
}

impl LoginContext<'_> {
    /// For a start with these `tables`. [`Self::sync_apps`] must follow.
    pub fn known_apps(&self, tables: &[RegisteredApp]) -> KnownApps {
        KnownApps {
            read: tables_of(tables),
            ..self
                .store
                .remembered_apps(self.settings)
                .unwrap_or_default()
        }
    }

    /// Brings `known` and the database to the newer of their two sets, with `change` made. Returns the differences that
    /// it has recorded.
    pub fn sync_apps(
        &self,
        known: &mut KnownApps,
        change: AppChange<'_>,
    ) -> Result<Vec<AppDifference>> {
        let decide = || {
            let stored: AppRegistry = self.store.instance_value(REGISTRY_ROW)?.unwrap_or_default();
            let next = known.after_change(&stored, change)?;
            Ok::<_, Error>((stored, next))
        };

        let (next, differences) = match decide()? {
            (stored, next) if next.registry == stored => (next, Vec::new()),
            _ => self.atomically(|| {
                self.lock_apps()?;
                let (stored, next) = decide()?;
                self.store
                    .put_instance_value(REGISTRY_ROW, &next.registry)?;
                let differences =
                    self.record_differences(&known.with_newer_registry(&stored), &next, change)?;
                Ok((next, differences))
            })?,
        };

        *known = next;
        Ok(differences)
    }

    /// Locks the applications, so that nobody else changes them during this transaction.
    pub(crate) fn lock_apps(&self) -> Result<()> {
        self.store.lock("the applications")
    }

    /// Saves `known` for the next start.
    pub fn remember_apps(&self, known: &KnownApps) -> Result<()> {
        self.store.remember_apps(self.settings, known)
    }
}

impl KnownApps {
    /// The applications in force. One with a key that only a later release knows is left out, since that key may
    /// restrict it.
    pub fn apps(&self) -> Vec<RegisteredApp> {
        self.registry.apps.iter().filter_map(app_of).collect()
    }

    /// Notes those of the applications `before` that have changed since, for [`LoginContext::apply_app_changes`].
    pub fn note_unenforced(&mut self, before: &[RegisteredApp]) {
        let current = tables_of(&self.apps());
        let before = tables_of(before).into_iter();
        self.unenforced
            .extend(before.filter(|old| !current.contains(old)));
    }

    pub fn unenforced(&self) -> Vec<RegisteredApp> {
        self.unenforced.iter().filter_map(app_of).collect()
    }

    /// Forgets the first `count` of [`Self::unenforced`].
    pub fn mark_enforced(&mut self, count: usize) {
        self.unenforced.drain(..count);
    }

    /// Whether `tables` are those that this verifier has read, or has heard of through `dta app`.
    pub fn has_read(&self, tables: &[RegisteredApp]) -> bool {
        changed_ids(&self.read, &tables_of(tables)).is_empty()
    }

    pub fn revision(&self) -> u64 {
        self.registry.revision
    }

    /// Whether it is unknown what this machine's tables were at its last run.
    pub fn is_new_here(&self) -> bool {
        self.taken.is_none()
    }

    /// Equal for verifiers with the same tables.
    pub fn tables_digest(&self) -> String {
        digest(&self.read)
    }

    /// The applications whose tables have changed here, and whose change the registry has not taken.
    pub fn pending_ids(&self) -> Vec<String> {
        let mut tried = self.registry.clone();
        let base = self.base();
        tried.adopt_edits(&base, &self.read, self.is_new_here());
        let mut refused = changed_ids(&base, &self.read);
        refused.retain(|id| self.registry.revives_a_secret(id, &base, &self.read));
        [changed_ids(&self.registry.apps, &tried.apps), refused].concat()
    }

    /// The applications for which this machine's tables say something else than what is in force.
    pub fn differing_ids(&self) -> Vec<String> {
        changed_ids(&self.registry.apps, &self.read)
    }

    /// What this machine's tables were before their changes.
    fn base(&self) -> Vec<AppTable> {
        let presumed = || self.registry.presumed_before(&self.read);
        self.taken.clone().unwrap_or_else(presumed)
    }

    /// This verifier's knowledge, with the newer of its own set and the `stored` one.
    fn with_newer_registry(&self, stored: &AppRegistry) -> Self {
        let mut known = self.clone();
        if stored.revision > self.revision() {
            known.registry = stored.clone();
        }
        known
    }

    fn after_change(&self, stored: &AppRegistry, change: AppChange<'_>) -> Result<Self> {
        let mut next = self.with_newer_registry(stored);
        let before = next.registry.clone();
        if before.revision == 0 {
            next.registry.apps.clone_from(&self.read);
        }

        next.apply_change(change)?;
        if next.registry.apps != before.apps {
            RegisteredApp::check_all(&next.apps()).map_err(Error::Mistake)?;
        }

        // Two sets can have one revision after the database has lost a commit.
        let is_fork = stored.revision == before.revision && *stored != before;
        if next.registry != before || is_fork || before.revision == 0 {
            next.registry.revision += 1;
        }
        if next.taken.as_ref() != Some(&next.read) && next.pending_ids().is_empty() {
            next.taken = Some(next.read.clone());
        }

        Ok(next)
    }

    fn apply_change(&mut self, change: AppChange<'_>) -> Result<()> {
        match change {
            AppChange::None => {}
            AppChange::Command(command) | AppChange::Console(command, _) => {
                self.registry.apply_command(command)?;
                if command.in_file {
                    let new = command.new.as_ref().map(table_of);
                    for tables in self.taken.iter_mut().chain([&mut self.read]) {
                        put(tables, &command.id, new.clone());
                    }
                }
            }
            AppChange::Reload { tables, is_alone } => {
                let before = std::mem::replace(&mut self.read, tables_of(tables));
                self.adopt_edits_since(&before, !is_alone);
            }
            AppChange::Disputed => {
                self.disputed = self.taken.as_ref().map(|_| self.tables_digest());
            }
            AppChange::Agreed { takes, is_alone } => {
                let is_disputed = is_alone && self.disputed == Some(self.tables_digest());
                if takes && !is_disputed {
                    let base = self.base();
                    self.adopt_edits_since(&base, self.is_new_here() || !is_alone);
                }

                if !is_alone {
                    // Every file has caught up with the other commands.
                    let behind = self.differing_ids();
                    self.registry.overruled.retain(|id, _| behind.contains(id));
                    let values = &mut self.registry.overruled_values;
                    values.retain(|id, _| behind.contains(id));
                }
            }
            AppChange::ApplyAsSeen { tables, seen } => {
                self.compare(tables).ensure_unchanged(seen)?;
                self.read = tables_of(tables);
                self.registry.apps.clone_from(&self.read);
                self.taken = Some(self.read.clone());
            }
        }

        Ok(())
    }

    /// Gives the registry what has changed in the tables since `before`. What the registry does not take stays pending.
    fn adopt_edits_since(&mut self, before: &[AppTable], may_be_copy: bool) {
        let ids = self.registry.adopt_edits(before, &self.read, may_be_copy);
        if let Some(taken) = &mut self.taken {
            for id in ids {
                put(taken, &id, find(&self.read, &id).cloned());
            }
        }
    }
}

impl AppRegistry {
    fn apply_command(&mut self, command: &AppRegistryCommand) -> Result<()> {
        let AppRegistryCommand { id, old, new, .. } = command;
        let [old, new] = [old, new].map(|app| app.as_ref().map(table_of));

        let mistake = match (&old, &new, find(&self.apps, id)) {
            (_, Some(new), _) if id_of(new) != id => Some("its id cannot change"),
            (None, Some(new), Some(other)) if other != new => {
                return Err(Error::Exists(format!(
                    "application {id:?}: this id is already in use"
                )));
            }
            (Some(_), Some(_), None) => Some("it has just been removed"),
            _ => None,
        };
        if let Some(mistake) = mistake {
            return Err(Error::Mistake(format!("application {id:?}: {mistake}")));
        }

        self.merge(id, old.as_ref(), new.as_ref());
        self.record_secret_change(id, secret_of(old.as_ref()), secret_of(new.as_ref()));

        if old != new {
            remember(self.overruled.entry(id.clone()).or_default(), digest(&old));
        }
        if let Some(old) = &old {
            let new = new.unwrap_or_default();
            for key in old.keys().chain(new.keys()) {
                if old.get(key) != new.get(key) {
                    let values = self.overruled_values.entry(id.clone()).or_default();
                    remember(
                        values.entry(key.clone()).or_default(),
                        digest(&old.get(key)),
                    );
                }
            }
        }

        Ok(())
    }

    /// Notes that a command has changed an application's secret from `old` to `new`.
    fn record_secret_change(&mut self, id: &str, old: Option<&Value>, new: Option<&Value>) {
        let mut earlier = Vec::from_iter(self.dropped_secrets.remove(id));
        earlier.extend(old.map(digest));
        let Some(new) = new.map(digest) else {
            let last = earlier.pop().map(|last| (id.to_owned(), last));
            return self.dropped_secrets.extend(last);
        };

        for replaced in earlier.into_iter().filter(|earlier| *earlier != new) {
            let known = self.replaced_secrets.entry(id.to_owned()).or_default();
            remember(known, replaced);
        }
    }

    /// For a new disk: the applications in force, but with whatever these `tables` still say against a command.
    fn presumed_before(&self, tables: &[AppTable]) -> Vec<AppTable> {
        let mut before = self.apps.clone();
        for table in tables {
            let id = id_of(table);
            let Some(overruled) = self.overruled_values.get(id) else {
                continue;
            };

            // An application that a command has removed stays so, whatever its table says.
            let mut earlier = find(&before, id).unwrap_or(table).clone();
            for (key, values) in overruled {
                if values.contains(&digest(&table.get(key))) {
                    earlier.remove(key);
                    earlier.extend(table.get(key).map(|value| (key.clone(), value.clone())));
                }
            }
            put(&mut before, id, Some(earlier));
        }

        before
    }

    /// Takes what has changed from `old` to `new`, and returns those ids. A copy of another machine's file undoes no
    /// command, and no file brings back a replaced secret.
    fn adopt_edits(
        &mut self,
        old: &[AppTable],
        new: &[AppTable],
        may_be_copy: bool,
    ) -> Vec<String> {
        if old == new {
            return Vec::new();
        }

        let undoes_a_command = |id: &String| may_be_copy && self.has_overruled(id, find(new, id));
        let mut ids = changed_ids(old, new);
        ids.retain(|id| !undoes_a_command(id) && !self.revives_a_secret(id, old, new));
        for id in &ids {
            self.merge(id, find(old, id), find(new, id));
        }

        // The first application that takes passwords is the usual one, so the order counts too.
        let rank = |table: &AppTable| new.iter().position(|one| id_of(one) == id_of(table));
        self.apps
            .sort_by_cached_key(|table| rank(table).unwrap_or(usize::MAX));
        ids
    }

    /// Whether a command has replaced exactly this table, or the absence of one.
    fn has_overruled(&self, id: &str, table: Option<&AppTable>) -> bool {
        let states = self.overruled.get(id);
        states.is_some_and(|states| states.contains(&digest(&table)))
    }

    /// Whether the change from `old` to `new` would bring back a secret that a command has replaced.
    fn revives_a_secret(&self, id: &str, old: &[AppTable], new: &[AppTable]) -> bool {
        let [old, new, in_force] = [old, new, &self.apps].map(|tables| find(tables, id));
        ![secret_of(old), secret_of(in_force)].contains(&secret_of(new))
            && self.has_replaced_secret_of(new)
    }

    fn has_replaced_secret_of(&self, table: Option<&AppTable>) -> bool {
        let replaced = table.and_then(|table| self.replaced_secrets.get(id_of(table)));
        replaced.is_some_and(|replaced| replaced.contains(&digest(&secret_of(table))))
    }

    /// Changes only the keys that differ. So a stale table brings back neither an old secret nor a removed application.
    fn merge(&mut self, id: &str, old: Option<&AppTable>, new: Option<&AppTable>) {
        let (Some(old), Some(new)) = (old, new) else {
            return put(&mut self.apps, id, new.cloned());
        };

        if let Some(table) = self.apps.iter_mut().find(|table| id_of(table) == id) {
            table.retain(|key, _| new.contains_key(key) || !old.contains_key(key));
            let differs = |(key, value): &(String, Value)| old.get(key) != Some(value);
            table.extend(new.clone().into_iter().filter(differs));
        }
    }
}

fn remember(digests: &mut Vec<String>, overruled: String) {
    if !digests.contains(&overruled) {
        digests.push(overruled);
    }
    if digests.len() > MAX_OVERRULED {
        // The first is the one that the files most likely have.
        digests.remove(1);
    }
}

fn tables_of(apps: &[RegisteredApp]) -> Vec<AppTable> {
    apps.iter().map(table_of).collect()
}

fn table_of(app: &RegisteredApp) -> AppTable {
    let usual = json!(RegisteredApp::default());
    let mut table = AppTable::deserialize(json!(app)).expect("an application is a table");
    table.retain(|key, value| usual[key] != *value);
    table
}

fn app_of(table: &AppTable) -> Option<RegisteredApp> {
    RegisteredApp::deserialize(json!(table)).ok()
}

fn id_of(table: &AppTable) -> &str {
    table.get("id").and_then(Value::as_str).unwrap_or_default()
}

fn secret_of(table: Option<&AppTable>) -> Option<&Value> {
    table?.get(SECRET_HASH_KEY)
}

fn find<'t>(tables: &'t [AppTable], id: &str) -> Option<&'t AppTable> {
    tables.iter().find(|table| id_of(table) == id)
}

fn put(tables: &mut Vec<AppTable>, id: &str, new: Option<AppTable>) {
    match (tables.iter().position(|table| id_of(table) == id), new) {
        (Some(at), Some(new)) => tables[at] = new,
        (Some(at), None) => drop(tables.remove(at)),
        (None, new) => tables.extend(new),
    }
}

/// The ids whose tables differ, or that only one side has.
fn changed_ids(old: &[AppTable], new: &[AppTable]) -> Vec<String> {
    let [old, new] =
        [old, new].map(|tables| BTreeMap::from_iter(tables.iter().map(|one| (id_of(one), one))));
    let ids = BTreeSet::from_iter(old.keys().chain(new.keys()));
    let differ = ids.into_iter().filter(|id| old.get(*id) != new.get(*id));
    differ.map(|id| (*id).to_owned()).collect()
}
