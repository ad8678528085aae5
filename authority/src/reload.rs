//! Reads `authority.toml` again at a SIGHUP. Only settings that touch neither secrets nor who may operate take effect.

use std::sync::Arc;

use audit::AuditEvent;
use base::error::failed;
use base::sync::lock;
use base::{Hex, Result};
use server_support::config_reload::{ReloadableConfig, ReloadedConfig, ServerConfigFile};
use tokio::sync::watch;

use crate::config::Config;
use crate::controller::Controller;
use crate::unlock::phase::AuthorityPhase;

impl ReloadableConfig for Config {
    const RELOADABLE_KEYS: &[&str] = &[
        "session_minutes",
        "max_unsigned_seconds",
        "drill_days",
        "audit_shard",
        "audit_shard_mib",
    ];
}

pub(crate) struct AuthorityReloader {
    pub(crate) file: Arc<ServerConfigFile<Config>>,
    /// The last hash in the log.
    logged: [u8; 32],
    hangups: watch::Receiver<()>,
}

impl AuthorityReloader {
    pub(crate) fn new(file: ServerConfigFile<Config>, hangups: watch::Receiver<()>) -> Self {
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
        let ReloadedConfig {
            config,
            needs_restart: waiting,
            hash,
        } = self.file.reload()?;

        // Holding the controller keeps the entry before `stop`.
        let state = controller.acquire();
        if matches!(state.phase, AuthorityPhase::Stopping) {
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
        let event = AuditEvent::ConfigReloaded {
            config: Hex(hash),
            waiting: waiting.clone(),
        };
        controller.log(event).map_err(failed)?;
        self.logged = hash;

        let shared = &controller.shared;
        lock(&shared.digests).config = shown;
        *lock(&shared.session_lifetime) = config.session_lifetime();
        shared
            .status
            .set_limits(config.max_unsigned_time(), config.drill_days);
        shared.log.set_shard_policy(config.shard_policy());
        Ok(waiting)
    }
}
