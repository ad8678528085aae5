//! The rule by which every server reloads: a changed key takes effect, or the log names it.
//!
//! A key that waits for a restart keeps its old value in the reloaded configuration, so that no part of a server can act
//! on the new value too early. A file with a mistake changes nothing.

use std::marker::PhantomData;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use base::degraded::DegradedReport;
use base::error::error_chain;
use base::sync::lock;
use base::{Error, Result};
use serde::de::DeserializeOwned;
use toml::Table;

use crate::certificates::measure_reload;
use crate::config::{ConfigError, ConfigSnapshot, load_table, load_with_source, parse};
use crate::config_in_effect::{ConfigInEffect, changed_keys};
use crate::monitoring::MetricsScrape;

/// The configuration of a server that applies some keys while it runs.
pub trait ReloadableConfig: DeserializeOwned {
    /// The keys that a reload puts in force. Every other key waits for a restart.
    const RELOADABLE_KEYS: &[&str];

    /// Refuses a file before the TOML reader can quote it in an error.
    fn check_file(_path: &Path) -> Result<(), ConfigError> {
        Ok(())
    }

    /// Resolves relative paths, and checks that the keys fit together.
    fn complete(self, _path: &Path) -> Result<Self> {
        Ok(self)
    }
}

/// The configuration file of a running server.
#[derive(Debug)]
pub struct ServerConfigFile<T> {
    path: PathBuf,
    /// The file as the server found it at its start.
    at_start: ConfigSnapshot,
    in_effect: ConfigInEffect,
    /// The settings of the reload in progress.
    reloading: Mutex<Option<Table>>,
    has_failed: AtomicBool,
    config: PhantomData<fn() -> T>,
}

/// What a reload is to put in force.
#[derive(Debug)]
pub struct ReloadedConfig<T> {
    /// The new file's settings, with the old values of the keys that wait.
    pub config: T,
    /// The changed keys that wait for a restart.
    pub needs_restart: Vec<String>,
    /// The SHA-256 of the new file.
    pub hash: [u8; 32],
}

impl<T: ReloadableConfig> ServerConfigFile<T> {
    /// Reads the file at the server's start.
    pub fn open(path: PathBuf) -> Result<(Self, T)> {
        let (config, started) = Self::read(&path)?;
        let file = Self {
            in_effect: ConfigInEffect::new::<T>(&path, started.table.clone(), T::RELOADABLE_KEYS),
            reloading: Mutex::default(),
            path,
            at_start: started,
            has_failed: AtomicBool::default(),
            config: PhantomData,
        };
        Ok((file, config))
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn hash_at_start(&self) -> [u8; 32] {
        self.at_start.hash
    }

    /// Reads the file for a reload. The file must be valid as it stands too, since the next start takes all of it.
    pub fn reload(&self) -> Result<ReloadedConfig<T>> {
        let (mut config, ConfigSnapshot { table, hash }) = Self::read(&self.path)?;
        let mut needs_restart = changed_keys(&self.at_start.table, &table);
        needs_restart.retain(|key| !T::RELOADABLE_KEYS.contains(&key.as_str()));

        let table = self.with_old_values(table, &needs_restart);
        if !needs_restart.is_empty() {
            config = self.parse(&table).map_err(|error| {
                let keys = needs_restart.join(", ");
                error
                    .context(format!("the new settings conflict with the old {keys}"))
                    .remedy_is("restart the server to apply the whole file")
            })?;
        }

        *lock(&self.reloading) = Some(table);
        Ok(ReloadedConfig {
            config,
            needs_restart,
            hash,
        })
    }

    /// Tells the log and the metrics how a reload has ended. A success has the keys that wait.
    pub fn report(&self, outcome: &Result<Vec<String>>) {
        self.has_failed.store(outcome.is_err(), Ordering::Relaxed);
        if let Some(table) = lock(&self.reloading).take()
            && outcome.is_ok()
        {
            self.in_effect.replace(table);
        }
        log(outcome);
    }

    /// Records that the server has put the file's value of `key` in effect without a reload.
    pub fn mark_in_effect(&self, key: &str) {
        self.in_effect.mark_in_effect(key);
    }

    /// Reads the file, and reports its changes that are not in effect.
    pub fn degraded(&self) -> Vec<DegradedReport> {
        self.in_effect.degraded()
    }

    /// Includes [`ServerConfigFile::degraded`].
    pub fn measure(&self, scrape: &mut MetricsScrape) {
        scrape.degraded(self.degraded());
        measure_reload(scrape, "config", self.has_failed.load(Ordering::Relaxed));
    }

    fn read(path: &Path) -> Result<(T, ConfigSnapshot)> {
        T::check_file(path)?;
        let (config, source) = load_with_source::<T>(path)?;
        Ok((config.complete(path)?, source))
    }

    fn with_old_values(&self, mut table: Table, keys: &[String]) -> Table {
        for key in keys {
            match self.at_start.table.get(key) {
                Some(old) => table.insert(key.clone(), old.clone()),
                None => table.remove(key),
            };
        }
        table
    }

    fn parse(&self, table: &Table) -> Result<T> {
        parse::<T>(&table.to_string(), &self.path)?.complete(&self.path)
    }
}

/// The SIGHUP handler of a server whose keys all wait for a restart. Call it before the server reads its file.
pub fn log_changed_keys(path: &Path) -> impl Fn() + Send + use<> {
    let path = path.to_owned();
    // A pipe can be read only once. The server itself reports a file that it cannot read.
    let started = path.is_file().then(|| load_table(&path).ok()).flatten();

    move || {
        if let Some(started) = &started {
            let table = load_table(&path).map_err(Error::from);
            log(&table.map(|table| changed_keys(started, &table)));
        }
    }
}

fn log(outcome: &Result<Vec<String>>) {
    // The log drops a repeated warning unless an `info` line comes between, and each reload needs its answer.
    tracing::info!("reloading the configuration");

    match outcome {
        Ok(needs_restart) if needs_restart.is_empty() => {
            tracing::info!("reloaded the configuration")
        }
        Ok(needs_restart) => tracing::warn!(
            keys = needs_restart.join(", "),
            "reloaded the configuration, but these settings need a restart"
        ),
        Err(error) => tracing::error!(
            error = error_chain(error),
            remedy = error.remedy(),
            "keeping the old configuration"
        ),
    }
}
