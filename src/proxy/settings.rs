//! What the proxy makes of its configuration. SIGHUP makes it anew; a connection keeps the settings that it began with.

use std::sync::Arc;

use super::config::{Config, OTHER_FILES};
use super::handler::Memory;
use super::party::Party;
use super::upstream::{Target, Way};
use crate::service::certificates::{Certificate, Renewed};
use crate::service::fair::{Fair, Limits};
use crate::service::process::{check_file_limit, cores, file_limit};
use crate::service::tls::{Identity, Pem, PublicServer};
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
        let files = [("tls_cert", &config.tls_cert), ("tls_key", &config.tls_key)]
            .map(|(key, path)| Pem { key, path });
        let tls = Renewed::read(&files, Some(&config.public_authority.host()), |files| {
            PublicServer::new(&Identity::read(files[0], files[1])?).map(Arc::new)
        })?;
        check_file_limit(config.needed_files());
        // Strangers must not take the files that the link to the authority needs.
        let possible = file_limit()
            .saturating_sub(OTHER_FILES)
            .max(file_limit() / 2);
        let limits = Limits {
            places: config
                .max_connections
                .get()
                .min(possible.try_into().unwrap_or(u32::MAX)),
            places_each: config.max_connections_per_address.get(),
            turns: cores(),
        };
        Ok(Self {
            tls,
            target: Arc::new(target),
            connections: Fair::of_cores(limits),
            memory: Memory::of_mib(config.request_memory_mib.get()),
            config,
        })
    }

    /// A limit that stays the same goes on counting what is open.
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

/// Reads every file that the configuration names, as a start does.
pub(crate) fn certificates(config: &Config) -> CliResult<Vec<Certificate>> {
    let settings = Settings::new(config.clone())?;
    let mut all = settings.tls.certificates();
    if let Way::Remote(remote) = &settings.target.way {
        all.extend(remote.tls.certificates());
    }
    Ok(all)
}
