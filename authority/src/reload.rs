//! Reads `authority.toml` again at a SIGHUP. Only settings that touch neither secrets nor who may operate take effect.

use std::sync::Arc;

use audit::Event;
use base::error::failed;
use base::sync::lock;
use base::{Hex, Result};
use server_support::reload::{ConfigFile, Reloadable, Reread};
use tokio::sync::watch;

use crate::config::Config;
use crate::controller::Controller;
use crate::unlock::phase::Phase;

impl Reloadable for Config {
    const RELOADED: &[&str] = &[
        "session_minutes",
        "max_unsigned_seconds",
        "drill_days",
        "audit_shard",
        "audit_shard_mib",
    ];
}

pub(crate) struct Reloader {
    pub(crate) file: Arc<ConfigFile<Config>>,
    /// The last hash in the log.
    logged: [u8; 32],
    hangups: watch::Receiver<()>,
}

impl Reloader {
    pub(crate) fn new(file: ConfigFile<Config>, hangups: watch::Receiver<()>) -> Self {
        Self {
            logged: file.hash_at_start(),
            file: Arc::new(file),
            hangups,
        }
    }

    pub(crate) async fn run(mut self, controller: Arc<Controller>) {
        while self.hangups.changed().await.is_ok() {
            let outcome = tokio::task::block_in_place(|| self.reload(&controller));
            self.file.report(&outcome);
        }
    }

    /// Returns the keys that wait for a restart. Nothing takes effect before its log entry is durable.
    fn reload(&mut self, controller: &Controller) -> Result<Vec<String>> {
        let Reread {
            config,
            waiting,
            hash,
        } = self.file.read_again()?;

        // Holding the controller keeps the entry before `stop`.
        let state = controller.occupy();
        if matches!(state.phase, Phase::Stopping) {
            return Err(failed("the authority is stopping"));
        }
        if hash == self.logged {
            return Ok(waiting);
        }

        // What is in force is then a mix of two files, and holders must not take it for either.
        let shown = match waiting.is_empty() {
            true => hash,
            false => base::sha256(&[self.file.hash_at_start(), hash].concat()).0,
        };
        let event = Event::ConfigReloaded {
            config: Hex(hash),
            waiting: waiting.clone(),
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
        Ok(waiting)
    }
}
