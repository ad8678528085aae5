//! The process `dta console`: plain HTML forms, with which a help desk and administrators send requests to the
//! verifier.
//!
//! The console holds no secret but its TLS key and its members' sessions, and decides nothing. It is an application of
//! the login service, and sends each request with the access token of the member who made it. It uses the types of
//! `login` and `login_server`, but never opens their database.
//!
//! This file is the process, `sessions` has the sessions, `actions` reads the forms, `submissions` carries each out
//! once, `routes` answers each address, and `pages` has the HTML.
#![forbid(unsafe_code)]
// A failure that is ignored needs a reason.
#![cfg_attr(
    not(test),
    warn(
        clippy::let_underscore_must_use,
        clippy::unused_result_ok,
        clippy::allow_attributes_without_reason
    )
)]

mod actions;
mod app_fields;
mod event_query;
mod pages;
pub mod relying_party;
mod routes;
mod sessions;
mod submissions;
mod verifier_client;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use base::error::failed;
use base::{Error, ExitKind, Result};
use listener::ConnectionSettings;
use login::settings::Origin;
use serde::Deserialize;
use server_support::certificates::{CertificateRequirements, ReloadingTlsConfig};
use server_support::config_in_effect::ConfigInEffect;
use server_support::monitoring::{self, IpRange, MetricsScrape, MonitoredProcess};
use server_support::process::{self, ShutdownSignal};
use server_support::proxy_link::IssuingHealth;
use server_support::tcp_listeners::InheritedListeners;
use server_support::tls::{MinTlsVersion, PublicTlsConfig};

use self::sessions::ConsoleServer;

const MAX_CONNECTIONS: u32 = 256;

/// `docs/samples/console.toml` explains each key.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    pub listen: SocketAddr,
    pub url: Origin,
    pub tls_cert: Option<PathBuf>,
    pub tls_key: Option<PathBuf>,
    issuer: Origin,
    client_id: Option<String>,
    pub ca_file: Option<PathBuf>,
    verifier_socket: PathBuf,
    pub monitor_listen: Option<SocketAddr>,
    pub monitor_callers: Option<Vec<IpRange>>,
}

impl Config {
    /// Paths are relative to the file's directory.
    pub fn read(file: &Path) -> Result<Self> {
        let mut config: Self = server_support::config::load(file)?;

        let paths = [
            &mut config.tls_cert,
            &mut config.tls_key,
            &mut config.ca_file,
        ];
        for path in paths
            .into_iter()
            .flatten()
            .chain([&mut config.verifier_socket])
        {
            *path = file.with_file_name("").join(&*path);
        }

        monitoring::check_config_file(
            file,
            config.monitor_listen,
            config.monitor_callers.as_deref(),
        )?;
        Ok(config)
    }

    /// The application that stands for the console at the login.
    pub fn client_id(&self) -> &str {
        self.client_id.as_deref().unwrap_or("console")
    }
}

/// Runs the process until it is told to stop.
pub fn run(file: &Path) -> Result {
    let inherited = InheritedListeners::take();
    process::init_server(server_support::config_reload::log_changed_keys(file))?;
    let config = Config::read(file)?;
    login_server::http_client::use_proxy_beside(file);

    process::runtime()
        .map_err(failed)?
        .block_on(serve(file, config, inherited))
}

async fn serve(file: &Path, config: Config, inherited: InheritedListeners) -> Result {
    let shutdown = ShutdownSignal::on_signals().map_err(failed)?;
    let listen = config.listen;
    let tls = match (&config.tls_cert, &config.tls_key) {
        (Some(chain), Some(key)) => Some(listener::load_certificate(
            chain,
            key,
            CertificateRequirements::for_console(file, Some(config.url.host())),
            MinTlsVersion::Tls13,
        )?),
        (None, None) if listen.ip().is_loopback() => None,
        _ => {
            return Err(Error::new(
                ExitKind::Usage,
                "set both `tls_cert` and `tls_key`, or omit both and set `listen` to a loopback address",
            ));
        }
    };

    let console = Arc::new(ConsoleServer::new(&config)?);
    let listeners = inherited.or_bind(Some(listen)).await.map_err(|error| {
        failed(format!("cannot listen on {listen}: {error}"))
            .remedy_is("check that the `listen` address is free, and that its port is above 1023")
    })?;

    if let Some(address) = config.monitor_listen {
        // A pipe can be read only once.
        let table = match file.is_file() {
            true => {
                server_support::config::load_with_source::<Config>(file)?
                    .1
                    .table
            }
            false => Default::default(),
        };
        let metrics = Arc::new(ConsoleMetrics {
            file: ConfigInEffect::new::<Config>(file, table, &[]),
            tls: tls.clone(),
        });
        tokio::spawn(monitoring::serve_to(
            config.monitor_callers.clone(),
            InheritedListeners::default(),
            Some(address),
            metrics,
        ));
    }

    tracing::info!(%listen, "listening");
    process::notify_ready();

    let connections = listener::connection_queue(MAX_CONNECTIONS, MAX_CONNECTIONS);
    let terms = || ConnectionSettings {
        connections: Arc::clone(&connections),
        tls: tls.as_ref().map(|tls| tls.get()),
        opening_timeout: Duration::from_secs(10),
        header_timeout: Duration::from_secs(30),
        idle_timeout: Duration::from_secs(60),
    };
    listener::serve(listeners, shutdown, || (terms(), Arc::clone(&console))).await;
    Ok(())
}

/// Reports on the configuration file and the TLS certificate, which are what can go wrong unnoticed in a console.
struct ConsoleMetrics {
    file: ConfigInEffect,
    tls: Option<Arc<ReloadingTlsConfig<Arc<PublicTlsConfig>>>>,
}

impl MonitoredProcess for ConsoleMetrics {
    const ROLE: &str = "console";

    async fn health(self: &Arc<Self>) -> IssuingHealth {
        IssuingHealth::from_reason(None)
    }

    async fn measure(self: &Arc<Self>, scrape: &mut MetricsScrape) {
        scrape.degraded(self.file.degraded());
        if let Some(tls) = &self.tls {
            tls.measure(scrape);
        }
    }
}
