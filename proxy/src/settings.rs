//! The proxy's settings, built from its configuration and rebuilt on SIGHUP. A connection keeps the settings it started
//! with.

use std::path::Path;
use std::sync::Arc;

use base::Result;
use listener::Terms;
use listener::party::Party;
use server_support::certificates::{Callers, Certificate, Renewed};
use server_support::fair::Fair;
use server_support::tls::PublicServer;

use crate::config::Config;
use crate::handler::Memory;
use crate::upstream::{Target, Way};

pub(crate) struct Settings {
    pub(crate) config: Config,
    pub(crate) tls: Arc<Renewed<Arc<PublicServer>>>,
    pub(crate) target: Arc<Target>,
    pub(crate) connections: Arc<Fair<Party>>,
    pub(crate) memory: Memory,
}

impl Settings {
    /// Reads the files that the configuration names.
    pub(crate) fn new(file: &Path, config: Config) -> Result<Self> {
        let target = Target {
            way: Way::configured(&config)?,
            public_authority: config.public_authority.as_str().to_owned(),
        };
        let tls = listener::certificate(
            &config.tls_cert,
            &config.tls_key,
            Callers::of("proxy", file, Some(config.public_authority.host())),
            server_support::tls::Oldest::Tls13,
        )?;

        Ok(Self {
            tls,
            target: Arc::new(target),
            connections: listener::places(
                config.max_connections.get(),
                config.max_connections_per_address.get(),
            ),
            memory: Memory::of_mib(config.request_memory_mib.get()),
            config,
        })
    }

    pub(crate) fn terms(&self) -> Terms {
        Terms {
            connections: Arc::clone(&self.connections),
            tls: Some(self.tls.get()),
            opening: self.config.handshake_seconds.seconds(),
            header: self.config.header_seconds.seconds(),
            idle: self.config.idle_seconds.seconds(),
        }
    }

    /// Takes over from the old settings. A limit that is unchanged keeps its current count.
    pub(crate) fn after(mut self, old: &Self) -> Self {
        let new = &self.config;
        let before = &old.config;
        if (new.max_connections, new.max_connections_per_address)
            == (before.max_connections, before.max_connections_per_address)
        {
            self.connections = Arc::clone(&old.connections);
        }
        if new.request_memory_mib == before.request_memory_mib {
            self.memory = old.memory.clone();
        }
        self
    }
}

/// Reads the TLS files of the link to a remote authority, as at start-up.
pub fn link_certificates(config: &Config) -> Result<Vec<Certificate>> {
    Ok(match Way::configured(config)? {
        Way::Remote(remote) => remote.tls.certificates(),
        _ => Vec::new(),
    })
}
