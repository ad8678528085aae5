//! Notices a configuration file that was edited and not reloaded. Whoever reads such a file, the doctor included, would
//! take its settings for those of the running server.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use base::degraded::{DegradedReport, FindingLevel};
use base::sync::lock;
use serde::de::DeserializeOwned;
use toml::Table;

use crate::config::{load, load_table};

/// The settings that a running server uses, and the file that they came from.
#[derive(Debug)]
pub struct ConfigInEffect {
    path: PathBuf,
    /// A pipe can be read only once.
    is_file: bool,
    table: Mutex<Table>,
    /// `None` if a reload applies every key.
    reloadable_keys: Option<&'static [&'static str]>,
    /// Whether the server would accept the file.
    is_valid: fn(&Path) -> bool,
}

impl ConfigInEffect {
    /// For a server's own file, which is a `T`.
    pub fn new<T: DeserializeOwned>(
        path: &Path,
        table: Table,
        reloadable_keys: &'static [&'static str],
    ) -> Self {
        Self {
            path: path.to_owned(),
            is_file: path.is_file(),
            table: Mutex::new(table),
            reloadable_keys: Some(reloadable_keys),
            is_valid: |path| load::<T>(path).is_ok(),
        }
    }

    /// For a file that the server's own file names, and that each reload reads again. Call it before that read.
    pub fn of_included_file(path: &Path) -> Self {
        let is_file = path.is_file();
        let table = is_file.then(|| load_table(path).unwrap_or_default());
        Self {
            path: path.to_owned(),
            is_file,
            table: Mutex::new(table.unwrap_or_default()),
            reloadable_keys: None,
            is_valid: |_| true,
        }
    }

    pub(crate) fn replace(&self, table: Table) {
        *lock(&self.table) = table;
    }

    /// Takes the file's value of `key` as the one in effect. If the file cannot be read, [`Self::degraded`] says so.
    pub(crate) fn mark_in_effect(&self, key: &str) {
        if let Ok(mut on_disk) = load_table(&self.path) {
            let mut table = lock(&self.table);
            table.remove(key);
            table.extend(on_disk.remove_entry(key));
        }
    }

    /// Reads the file, and reports its changes that are not in effect. A change of comments or layout is none.
    pub fn degraded(&self) -> Vec<DegradedReport> {
        if !self.is_file {
            return Vec::new();
        }

        let changed = load_table(&self.path)
            .ok()
            .map(|on_disk| changed_keys(&lock(&self.table), &on_disk));
        // A mistyped key must not get the advice to restart. The parser's message could quote a secret.
        let Some(changed) = changed.filter(|keys| keys.is_empty() || (self.is_valid)(&self.path))
        else {
            return vec![ConfigCondition::Unreadable.report(&self.path)];
        };

        let (reloadable, others): (Vec<_>, Vec<_>) = changed.into_iter().partition(|key| {
            self.reloadable_keys
                .is_none_or(|keys| keys.contains(&key.as_str()))
        });
        let mut reports = Vec::new();
        if !reloadable.is_empty() {
            reports.push(ConfigCondition::NotReloaded { keys: reloadable }.report(&self.path));
        }
        if !others.is_empty() {
            reports.push(ConfigCondition::NeedsRestart { keys: others }.report(&self.path));
        }
        reports
    }
}

/// How a configuration file differs from the settings in effect.
#[derive(strum::IntoStaticStr)]
enum ConfigCondition {
    #[strum(serialize = "config-unreadable")]
    Unreadable,
    #[strum(serialize = "config-not-reloaded")]
    NotReloaded { keys: Vec<String> },
    #[strum(serialize = "config-needs-restart")]
    NeedsRestart { keys: Vec<String> },
}

impl ConfigCondition {
    fn report(&self, path: &Path) -> DegradedReport {
        let file = path.file_name().unwrap_or_default().to_string_lossy();
        let path = path.display();

        match self {
            Self::Unreadable => DegradedReport::new(
                self,
                FindingLevel::Warn,
                format!("the running server cannot read {file}, or would refuse it, so its next start would fail"),
                "do not restart that server. Correct the file or its permissions; `dta doctor` names the mistake",
            )
            .because(path),
            Self::NotReloaded { keys } => DegradedReport::new(
                self,
                FindingLevel::Warn,
                format!("changes in {file} are not in effect until a reload"),
                "reload that server with `systemctl reload`, or send it SIGHUP. If this warning stays, the server's \
                 log says why it refuses the file",
            )
            .because(format_args!("{} (see {path})", keys.join(", "))),
            Self::NeedsRestart { keys } => DegradedReport::new(
                self,
                FindingLevel::Warn,
                format!("changes in {file} are not in effect until a restart"),
                "restart that server, or undo the change. An authority must then be unlocked by its holders",
            )
            .because(format_args!("{} (see {path})", keys.join(", "))),
        }
    }
}

/// The top-level keys whose values differ.
pub(crate) fn changed_keys(old: &Table, new: &Table) -> Vec<String> {
    let mut keys = BTreeSet::from_iter(old.keys().chain(new.keys()));
    keys.retain(|key| old.get(*key) != new.get(*key));
    keys.into_iter().cloned().collect()
}
