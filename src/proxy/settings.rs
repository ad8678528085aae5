//! The proxy's settings, built from its configuration and rebuilt on SIGHUP. A connection keeps the settings it started
//! with.

use std::sync::Arc;

use super::config::Config;
use super::handler::Memory;
use super::upstream::{Target, Way};
use crate::service::certificates::{Certificate, Renewed};
use crate::service::door::{self, Terms};
use crate::service::fair::Fair;
use crate::service::party::Party;
use crate::service::tls::PublicServer;
use crate::term::CliResult;

pub(super) struct Settings {
    pub(super) config: Config,
    pub(super) tls: Arc<Renewed<Arc<PublicServer>>>,
    pub(super) target: Arc<Target>,
    pub(super) connections: Arc<Fair<Party>>,
    pub(super) memory: Memory,
}

impl Settings {
    /// Reads the files that `config` names.
    pub(super) fn new(config: Config) -> CliResult<Self> {
        let target = Target {
            way: Way::configured(&config)?,
            public_authority: config.public_authority.as_str().to_owned(),
        };
        let tls = door::certificate(
            &config.tls_cert,
            &config.tls_key,
            Some(&config.public_authority.host()),
        )?;
        Ok(Self {
            tls,
            target: Arc::new(target),
            connections: door::places(
                config.max_connections.get(),
                config.max_connections_per_address.get(),
            ),
            memory: Memory::of_mib(config.request_memory_mib.get()),
            config,
        })
    }

    pub(super) fn terms(&self) -> Terms {
        Terms {
            connections: Arc::clone(&self.connections),
            tls: Some(self.tls.get()),
            opening: self.config.handshake_seconds.seconds(),
            header: self.config.header_seconds.seconds(),
            idle: self.config.idle_seconds.seconds(),
        }
    }

    /// An unchanged limit keeps its current count.
    pub(super) fn after(mut self, old: &Self) -> Self {
        let (new, before) = (&self.config, &old.config);
        if (new.max_connections, new.max_connections_per_address)
            == (before.max_connections, before.max_connections_per_address)
        {
            self.connections = Arc::clone(&old.connections);
        }
        if new.request_memory_mib == before.request_memory_mib {
            self.memory = old.memory.clone();
        }
        if (new.listen, new.monitor_listen) != (before.listen, before.monitor_listen) {
            tracing::warn!("`listen` and `monitor_listen` change only with a restart");
        }
        self
    }
}

/// Reads every file that the configuration names, as at start-up.
pub(crate) fn certificates(config: &Config) -> CliResult<Vec<Certificate>> {
    let settings = Settings::new(config.clone())?;
    let mut all = settings.tls.certificates();
    if let Way::Remote(remote) = &settings.target.way {
        all.extend(remote.tls.certificates());
    }
    Ok(all)
}
