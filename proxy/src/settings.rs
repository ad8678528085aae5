//! The proxy's settings, built from its configuration and rebuilt on SIGHUP. A connection keeps the settings it started
//! with.

use std::path::Path;
use std::sync::Arc;

use base::Result;
use listener::ConnectionSettings;
use listener::fairness_party::FairnessParty;
use server_support::certificates::{
    CertificateRequirements, ConfiguredCertificate, ReloadingTlsConfig,
};
use server_support::fair_queue::FairQueue;
use server_support::tls::PublicTlsConfig;

use crate::config::Config;
use crate::handler::RequestMemoryQuotas;
use crate::upstream::{AuthorityRoute, UpstreamTarget};

pub(crate) struct ProxySettings {
    pub(crate) config: Config,
    pub(crate) tls: Arc<ReloadingTlsConfig<Arc<PublicTlsConfig>>>,
    pub(crate) target: Arc<UpstreamTarget>,
    pub(crate) connections: Arc<FairQueue<FairnessParty>>,
    pub(crate) memory: RequestMemoryQuotas,
}

impl ProxySettings {
    /// Reads the files that the configuration names.
    pub(crate) fn new(file: &Path, config: Config) -> Result<Self> {
        let target = UpstreamTarget {
            route: AuthorityRoute::from_config(&config)?,
            public_authority: config.public_authority.as_str().to_owned(),
        };
        let tls = listener::load_certificate(
            &config.tls_cert,
            &config.tls_key,
            CertificateRequirements::for_public_server(file, Some(config.public_authority.host())),
            server_support::tls::MinTlsVersion::Tls13,
        )?;

        Ok(Self {
            tls,
            target: Arc::new(target),
            connections: listener::connection_queue(
                config.max_connections.get(),
                config.max_connections_per_address.get(),
            ),
            memory: RequestMemoryQuotas::from_mib(config.request_memory_mib.get()),
            config,
        })
    }

    pub(crate) fn connection_settings(&self) -> ConnectionSettings {
        ConnectionSettings {
            connections: Arc::clone(&self.connections),
            tls: Some(self.tls.get()),
            opening_timeout: self.config.handshake_seconds.seconds(),
            header_timeout: self.config.header_seconds.seconds(),
            idle_timeout: self.config.idle_seconds.seconds(),
        }
    }

    /// Takes over from the old settings. A limit that is unchanged keeps its current count.
    pub(crate) fn inherit_from(mut self, old: &Self) -> Self {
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
pub fn link_certificates(config: &Config) -> Result<Vec<ConfiguredCertificate>> {
    Ok(match AuthorityRoute::from_config(config)? {
        AuthorityRoute::Remote(remote) => remote.tls.certificates(),
        _ => Vec::new(),
    })
}
