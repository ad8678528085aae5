//! Notices a configuration file that was edited and not reloaded. Whoever reads such a file, the doctor included, would
//! take its settings for those of the running server.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use base::degraded::{DegradedLevel, DegradedReport};
use base::sync::lock;
use toml::Table;

use crate::config::load_table;

/// The settings that a running server uses, and the file that they came from.
#[derive(Debug)]
pub struct ConfigInEffect {
    path: PathBuf,
    /// A pipe can be read only once.
    is_file: bool,
    table: Mutex<Table>,
    reloadable_keys: &'static [&'static str],
}

impl ConfigInEffect {
    pub fn new(path: &Path, table: Table, reloadable_keys: &'static [&'static str]) -> Self {
        Self {
            path: path.to_owned(),
            is_file: path.is_file(),
            table: Mutex::new(table),
            reloadable_keys,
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

        let path = self.path.display();
        // The parser's message could quote a secret.
        let Ok(on_disk) = load_table(&self.path) else {
            return vec![report(
                "config-unreadable",
                format!(
                    "the running server cannot read {path} as TOML, so its next start would fail"
                ),
                "put the file back, or correct its syntax and permissions",
            )];
        };

        let (reloadable, others): (Vec<_>, Vec<_>) = changed_keys(&lock(&self.table), &on_disk)
            .into_iter()
            .partition(|key| self.reloadable_keys.contains(&key.as_str()));
        let mut conditions = Vec::new();
        for (keys, condition, step, remedy) in [
            (
                reloadable,
                "config-not-reloaded",
                "reload",
                "reload that server with `systemctl reload`, or send it SIGHUP. If this warning stays, the server's \
                 log says why it refuses the file",
            ),
            (
                others,
                "config-needs-restart",
                "restart",
                "restart that server, or undo the change. An authority must then be unlocked by its holders",
            ),
        ] {
            if !keys.is_empty() {
                let keys = keys.join(", ");
                let message = format!("changes in {path} are not in effect until a {step}: {keys}");
                conditions.push(report(condition, message, remedy));
            }
        }
        conditions
    }
}

fn report(condition: &str, message: String, remedy: &str) -> DegradedReport {
    DegradedReport {
        condition: condition.to_owned(),
        level: DegradedLevel::Warn,
        message,
        remedy: remedy.to_owned(),
    }
}

/// The top-level keys whose values differ.
pub(crate) fn changed_keys(old: &Table, new: &Table) -> Vec<String> {
    let mut keys = BTreeSet::from_iter(old.keys().chain(new.keys()));
    keys.retain(|key| old.get(*key) != new.get(*key));
    keys.into_iter().cloned().collect()
}
