//! Reads `authority.toml` again at a SIGHUP. Only settings that touch neither secrets nor who may operate take effect.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use audit::Event;
use base::error::{causes, failed};
use base::sync::lock;
use base::{Hex, Result};
use service::config::{Source, load_with_source};
use tokio::sync::watch;

use crate::config::Config;
use crate::controller::Controller;
use crate::unlock::phase::Phase;

/// The keys that [`Reloader::reload`] puts in force.
const RELOADED: [&str; 5] = [
    "session_minutes",
    "max_unsigned_seconds",
    "drill_days",
    "audit_shard",
    "audit_shard_mib",
];

pub(crate) struct Reloader {
    file: PathBuf,
    /// The file that the process started with.
    started: Source,
    /// The last hash in the log.
    logged: [u8; 32],
    hangups: watch::Receiver<()>,
    pub(crate) has_failed: Arc<AtomicBool>,
}

impl Reloader {
    pub(crate) fn new(file: PathBuf, started: Source, hangups: watch::Receiver<()>) -> Self {
        Self {
            file,
            logged: started.hash,
            started,
            hangups,
            has_failed: Arc::default(),
        }
    }

    pub(crate) async fn run(mut self, controller: Arc<Controller>) {
        while self.hangups.changed().await.is_ok() {
            let outcome = tokio::task::block_in_place(|| self.reload(&controller));
            self.has_failed.store(outcome.is_err(), Ordering::Relaxed);
            if let Err(error) = outcome {
                tracing::error!(error = causes(&error), "keeping the old configuration");
            }
        }
    }

    /// Nothing takes effect before its log entry is durable.
    fn reload(&mut self, controller: &Controller) -> Result {
        let (config, Source { table, hash }): (Config, _) = load_with_source(&self.file)?;
        let waiting = self.waiting(&table);
        if !waiting.is_empty() {
            tracing::warn!(
                keys = waiting.join(", "),
                "these settings wait for a restart"
            );
        }
        // Holding the controller keeps the entry before `stop`.
        let state = controller.occupy();
        if hash == self.logged || matches!(state.phase, Phase::Stopping) {
            tracing::info!("SIGHUP received, carrying on: there is nothing new to load");
            return Ok(());
        }
        // What is in force is then a mix of two files, and holders must not take it for either.
        let shown = match waiting.is_empty() {
            true => hash,
            false => base::sha256(&[self.started.hash, hash].concat()).0,
        };
        let event = Event::ConfigReloaded {
            config: Hex(hash),
            waiting,
        };
        controller.log(event).map_err(failed)?;
        self.logged = hash;
        let shared = &controller.shared;
        lock(&shared.digests).config = shown;
        *lock(&shared.session_time) = config.session_time();
        shared
            .status
            .set_limits(config.unsigned_time(), config.drill_days);
        shared.log.set_shard_policy(config.shards());
        tracing::info!(sha256 = %Hex(hash), "reloaded the configuration");
        Ok(())
    }

    /// The keys that differ from those of the start, and are not reloaded.
    fn waiting(&self, table: &toml::Table) -> Vec<String> {
        let started = &self.started.table;
        let keys = BTreeSet::from_iter(started.keys().chain(table.keys()));
        let waits = |key: &&String| {
            !RELOADED.contains(&key.as_str()) && started.get(*key) != table.get(*key)
        };
        keys.into_iter().filter(waits).cloned().collect()
    }
}
