//! The process `dta proxy`: the public HTTPS side of a D-TA.
//!
//! The proxy terminates TLS 1.3 and checks each request's shape, signature and time. It forwards valid requests whole
//! to the authority, and returns the signed replies unchanged. Its only secret is its TLS key, and the authority checks
//! its decisions again. It logs neither bodies nor shares.
//!
//! Of this workspace it may use only `base`, `listener`, `server-support` and `wire`, so it can reach neither the state
//! directory nor the HSM.
#![forbid(unsafe_code)]

mod access;
mod clocks;
mod config;
mod cors;
mod documents;
mod handler;
mod lane;
mod metrics;
mod openapi;
mod problem_page;
mod remote;
mod sent;
mod settings;
mod upstream;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use base::time::unix_seconds;
use base::{Error, Exit, Result};
use server_support::config::Loopback;
use server_support::link::{CLOCK_PATH, ClockReport, REFUSALS_PATH, clock_warning};
use server_support::listen::Inherited;
use server_support::monitor;
use server_support::process::{self, Shutdown};
use server_support::reload::ConfigFile;
use thiserror::Error;
use tokio::sync::watch;
use wire::signature::SKEW_SECONDS;

use self::handler::{Proxy, Tallies};
use self::metrics::Metrics;
use self::settings::Settings;
use self::upstream::{Target, View};

pub use self::config::Config;
pub use self::settings::link_certificates;

/// How often to check for completed minutes of refusal counts.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// How often to report the customers' time to the authority.
const CLOCK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a new proxy keeps callers waiting for an authority that is reachable but slow.
const FIRST_VIEW: Duration = Duration::from_secs(10);
/// How long a shutdown waits for the authority to accept the last counters.
const LAST_REPORT: Duration = Duration::from_secs(2);

/// Runs the process until it is told to stop.
pub fn run(file: PathBuf) -> Result {
    let inherited = Inherited::take();
    let (hangup, hangups) = watch::channel(());
    process::begin(move || hangup.send_replace(()))?;

    let (file, config) = ConfigFile::<Config>::open(file)?;
    let settings = Settings::new(file.path(), config)?;
    let reloader = Reloader {
        file: Arc::new(file),
        hangups,
        targets: watch::Sender::new(Arc::clone(&settings.target)),
        settings: watch::Sender::new(Arc::new(settings)),
    };

    let runtime = process::lean_runtime().map_err(|error| Error::new(Exit::Failed, error))?;
    runtime.block_on(serve(reloader, inherited))
}

#[derive(Debug, Error)]
enum ServeError {
    #[error("cannot listen on {address}")]
    Listen {
        address: std::net::SocketAddr,
        source: std::io::Error,
    },
    #[error("cannot wait for signals")]
    Signals(#[source] std::io::Error),
}

impl From<ServeError> for Error {
    fn from(error: ServeError) -> Self {
        Self::new(Exit::Failed, error)
            .remedy_is("check that the `listen` address is free and that this user may bind it")
    }
}

async fn serve(reloader: Reloader, mut inherited: Inherited) -> Result {
    let shutdown = Shutdown::on_signals().map_err(ServeError::Signals)?;
    let settings = reloader.settings.subscribe();
    let Config {
        listen,
        monitor_listen,
        ..
    } = settings.borrow().config;

    let monitor_listen = monitor_listen.map(Loopback::get);
    let for_monitor = inherited.at(monitor_listen);
    let listeners = inherited
        .or_bind(Some(listen))
        .await
        .map_err(|source| ServeError::Listen {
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
    let tallies = Arc::<Tallies>::default();
    let metrics = Metrics {
        settings: settings.clone(),
        views: views.clone(),
        tallies: Arc::clone(&tallies),
        file: Arc::clone(&reloader.file),
    };

    tokio::spawn(monitor::serve(
        for_monitor,
        monitor_listen,
        Arc::new(metrics),
    ));
    tokio::spawn(reloader.run());
    tokio::spawn(report_refusals(Arc::clone(&tallies), views.clone()));
    tokio::spawn(report_clocks(Arc::clone(&tallies), views.clone()));

    // Callers wait in the backlog until the registry arrives or the authority proves unreachable.
    tokio::select! {
        _ = tokio::time::timeout(FIRST_VIEW, views.changed()) => process::notify_ready(),
        () = shutdown.requested() => {}
    }

    let current = || {
        let settings = settings.borrow();
        let proxy = Proxy {
            public_authority: settings.target.public_authority.clone(),
            views: views.clone(),
            tallies: Arc::clone(&tallies),
            memory: settings.memory.clone(),
            body_time: settings.config.body_seconds.seconds(),
        };
        (settings.terms(), proxy)
    };
    listener::serve(listeners, shutdown, current).await;

    process::notify_stopping();
    let last = async {
        for report in tallies.refusals.take_all() {
            tell(&views, REFUSALS_PATH, report).await;
        }
    };
    let _ = tokio::time::timeout(LAST_REPORT, last).await;
    tracing::info!("stopped");
    Ok(())
}

/// Reloads the configuration on SIGHUP.
struct Reloader {
    file: Arc<ConfigFile<Config>>,
    hangups: watch::Receiver<()>,
    settings: watch::Sender<Arc<Settings>>,
    targets: watch::Sender<Arc<Target>>,
}

impl Reloader {
    async fn run(mut self) {
        while self.hangups.changed().await.is_ok() {
            let outcome = tokio::task::block_in_place(|| self.reload());
            self.file.report(&outcome);
        }
    }

    /// Returns the keys that wait for a restart.
    fn reload(&self) -> Result<Vec<String>> {
        let reread = self.file.read_again()?;
        let new = Settings::new(self.file.path(), reread.config)?;
        let old = Arc::clone(&self.settings.borrow());
        new.tls.may_replace(&old.tls)?;

        self.targets.send_replace(Arc::clone(&new.target));
        self.settings.send_replace(Arc::new(new.after(&old)));
        Ok(reread.waiting)
    }
}

/// Sends each completed minute of refusal counts to the authority, for its audit log.
async fn report_refusals(tallies: Arc<Tallies>, views: watch::Receiver<Arc<View>>) {
    loop {
        tokio::time::sleep(REPORT_INTERVAL).await;
        for report in tallies.refusals.take_finished() {
            if !tell(&views, REFUSALS_PATH, &report).await {
                tallies.refusals.put_back(report);
            }
        }
    }
}

/// Reports the customers' time to the authority. Logs when the local clock drifts from theirs or agrees again.
async fn report_clocks(tallies: Arc<Tallies>, views: watch::Receiver<Arc<View>>) {
    let mut is_off = false;
    loop {
        tokio::time::sleep(CLOCK_INTERVAL).await;
        let now = unix_seconds();
        let Some(ahead) = tallies.clocks.difference(now) else {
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
        tell(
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
async fn tell(
    views: &watch::Receiver<Arc<View>>,
    path: &str,
    report: impl serde::Serialize,
) -> bool {
    let link = views.borrow().link();
    match link {
        Some(link) => link.tell(path, report).await,
        None => false,
    }
}
