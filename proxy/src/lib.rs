//! The process `dta proxy`: the public HTTPS side of a D-TA.
//!
//! The proxy terminates TLS 1.3 and checks each request's shape, signature and time. It forwards valid requests whole
//! to the authority, and returns the signed replies unchanged. Its only secret is its TLS key, and the authority checks
//! its decisions again. It logs neither bodies nor shares.
//!
//! Of this workspace it may use only `base`, `listener`, `server-support` and `wire`, so it can reach neither the state
//! directory nor the HSM.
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

mod access_log;
mod clock_skew;
mod config;
mod cors;
mod fast_path;
mod handler;
mod metrics;
mod openapi;
mod problem_page;
mod public_documents;
mod remote_authority;
mod reply_body;
mod settings;
mod upstream;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use base::time::unix_seconds;
use base::{Error, ExitKind, Result};
use server_support::config_reload::ServerConfigFile;
use server_support::monitoring;
use server_support::process::{self, ShutdownSignal};
use server_support::proxy_link::{CLOCK_PATH, ClockReport, REFUSALS_PATH, clock_warning};
use server_support::tcp_listeners::InheritedListeners;
use thiserror::Error;
use tokio::sync::watch;
use wire::signature::SKEW_SECONDS;

use self::handler::{ProxyCounters, ProxyHandler};
use self::metrics::ProxyMetrics;
use self::settings::ProxySettings;
use self::upstream::{AuthorityView, UpstreamTarget};

pub use self::config::Config;
pub use self::settings::link_certificates;

/// How often to check for completed minutes of refusal counts.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// How often to report the customers' time to the authority.
const CLOCK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a new proxy keeps callers waiting for an authority that is reachable but slow.
const FIRST_SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a shutdown waits for the authority to accept the last counters.
const LAST_REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs the process until it is told to stop.
pub fn run(file: PathBuf) -> Result {
    let inherited = InheritedListeners::take();
    let (hangup, hangups) = watch::channel(());
    process::init_server(move || hangup.send_replace(()))?;

    let (file, config) = ServerConfigFile::<Config>::open(file)?;
    let settings = ProxySettings::new(file.path(), config)?;
    let reloader = ProxyReloader {
        file: Arc::new(file),
        hangups,
        targets: watch::Sender::new(Arc::clone(&settings.target)),
        settings: watch::Sender::new(Arc::new(settings)),
    };

    let runtime = process::lean_runtime().map_err(|error| Error::new(ExitKind::Failed, error))?;
    runtime.block_on(serve(reloader, inherited))
}

/// Reads the configuration and the files that it names, as a start or a reload does.
pub fn check(file: PathBuf) -> Result {
    let (file, config) = ServerConfigFile::<Config>::open(file)?;
    ProxySettings::new(file.path(), config).map(drop)
}

#[derive(Debug, Error)]
enum ProxyServeError {
    #[error("cannot listen on {address}")]
    Listen {
        address: std::net::SocketAddr,
        source: std::io::Error,
    },
    #[error("cannot wait for signals")]
    Signals(#[source] std::io::Error),
}

impl From<ProxyServeError> for Error {
    fn from(error: ProxyServeError) -> Self {
        Self::new(ExitKind::Failed, error)
            .remedy_is("check that the `listen` address is free and that this user may bind it")
    }
}

async fn serve(reloader: ProxyReloader, mut inherited: InheritedListeners) -> Result {
    let shutdown = ShutdownSignal::on_signals().map_err(ProxyServeError::Signals)?;
    let settings = reloader.settings.subscribe();
    let Config {
        listen,
        monitor_listen,
        ..
    } = settings.borrow().config;

    let monitor_callers = settings.borrow().config.monitor_callers.clone();
    let for_monitor = inherited.take_for_port(monitor_listen);
    let listeners =
        inherited
            .or_bind(Some(listen))
            .await
            .map_err(|source| ProxyServeError::Listen {
                address: listen,
                source,
            })?;
    for address in listeners.addresses() {
        tracing::info!(%address, "listening");
        if ![0, address.port()].contains(&listen.port()) {
            tracing::warn!(%listen, "the socket unit's port differs from `listen`; using the unit's port");
        }
    }

    let mut views = upstream::connect(reloader.targets.subscribe());
    let counters = Arc::<ProxyCounters>::default();
    let metrics = ProxyMetrics {
        settings: settings.clone(),
        views: views.clone(),
        counters: Arc::clone(&counters),
        file: Arc::clone(&reloader.file),
    };

    tokio::spawn(monitoring::serve_to(
        monitor_callers,
        for_monitor,
        monitor_listen,
        Arc::new(metrics),
    ));
    tokio::spawn(reloader.run());
    tokio::spawn(report_refusals(Arc::clone(&counters), views.clone()));
    tokio::spawn(report_clocks(Arc::clone(&counters), views.clone()));

    // Callers wait in the backlog until the registry arrives or the authority proves unreachable.
    tokio::select! {
        _ = tokio::time::timeout(FIRST_SNAPSHOT_TIMEOUT, views.changed()) => process::notify_ready(),
        () = shutdown.requested() => {}
    }

    let current = || {
        let settings = settings.borrow();
        let proxy = ProxyHandler {
            public_authority: settings.target.public_authority.clone(),
            views: views.clone(),
            counters: Arc::clone(&counters),
            memory: settings.memory.clone(),
            body_timeout: settings.config.body_seconds.seconds(),
        };
        (settings.connection_settings(), proxy)
    };
    listener::serve(listeners, shutdown, current).await;

    process::notify_stopping();
    let last = async {
        for report in counters.refusals.take_all() {
            send_report(&views, REFUSALS_PATH, report).await;
        }
    };
    #[expect(
        clippy::let_underscore_must_use,
        reason = "only the last minute's counts of refusals are lost"
    )]
    let _ = tokio::time::timeout(LAST_REPORT_TIMEOUT, last).await;
    tracing::info!("stopped");
    Ok(())
}

/// Reloads the configuration on SIGHUP.
struct ProxyReloader {
    file: Arc<ServerConfigFile<Config>>,
    hangups: watch::Receiver<()>,
    settings: watch::Sender<Arc<ProxySettings>>,
    targets: watch::Sender<Arc<UpstreamTarget>>,
}

impl ProxyReloader {
    async fn run(mut self) {
        while self.hangups.changed().await.is_ok() {
            let outcome = tokio::task::block_in_place(|| self.reload());
            self.file.report(&outcome);
        }
    }

    /// Returns the keys that wait for a restart.
    fn reload(&self) -> Result<Vec<String>> {
        let reread = self.file.reload()?;
        let new = ProxySettings::new(self.file.path(), reread.config)?;
        let old = Arc::clone(&self.settings.borrow());
        new.tls.ensure_may_replace(&old.tls)?;

        self.targets.send_replace(Arc::clone(&new.target));
        self.settings.send_replace(Arc::new(new.inherit_from(&old)));
        Ok(reread.needs_restart)
    }
}

/// Sends each completed minute of refusal counts to the authority, for its audit log.
async fn report_refusals(counters: Arc<ProxyCounters>, views: watch::Receiver<Arc<AuthorityView>>) {
    loop {
        tokio::time::sleep(REPORT_INTERVAL).await;
        for report in counters.refusals.take_finished() {
            if !send_report(&views, REFUSALS_PATH, &report).await {
                counters.refusals.put_back(report);
            }
        }
    }
}

/// Reports the customers' time to the authority. Logs when the local clock drifts from theirs or agrees again.
async fn report_clocks(counters: Arc<ProxyCounters>, views: watch::Receiver<Arc<AuthorityView>>) {
    let mut is_off = false;
    loop {
        tokio::time::sleep(CLOCK_INTERVAL).await;
        let now = unix_seconds();
        let Some(ahead) = counters.clocks.difference(now) else {
            continue;
        };

        // Two thresholds, so that a clock near the limit is not reported every second.
        if !is_off && ahead.unsigned_abs() > SKEW_SECONDS {
            is_off = true;
            tracing::error!("the clock is {}", clock_warning(ahead));
        } else if is_off && ahead.unsigned_abs() <= SKEW_SECONDS / 2 {
            is_off = false;
            tracing::info!("the clock agrees with the customers' clocks again");
        }

        let proxy = now.cast_signed();
        send_report(
            &views,
            CLOCK_PATH,
            ClockReport {
                customers: proxy.saturating_sub(ahead),
                proxy,
            },
        )
        .await;
    }
}

/// Returns whether the authority accepted the report.
async fn send_report(
    views: &watch::Receiver<Arc<AuthorityView>>,
    path: &str,
    report: impl serde::Serialize,
) -> bool {
    let link = views.borrow().link();
    match link {
        Some(link) => link.send_report(path, report).await,
        None => false,
    }
}
