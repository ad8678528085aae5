//! `dta tunnel`: carries TCP connections over TLS 1.3 between machines that have no CA in common, only D-TAs.
//!
//! Each end authenticates with a pass: the D-TAs' joint signature over its name, its key and a last day. `pass` defines
//! the format, `pass_verifier` checks a peer's pass, `credentials` loads this machine's, and `relay` moves the bytes. This
//! file is the process.
//!
//! The crate may use only the customer's client, the M-Pin arithmetic, the API's types and the helpers that servers
//! share. It links no code of the authority or the login service.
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

mod config;
mod credentials;
pub mod pass;
mod pass_verifier;
mod relay;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base::Result;
use base::degraded::{DegradedReport, FindingLevel};
use base::error::{error_chain, failed};
use base::sync::lock;
use server_support::config_reload::ServerConfigFile;
use server_support::monitoring::{self, MetricsScrape, MonitoredProcess};
use server_support::process::{self, ShutdownSignal};
use server_support::proxy_link::IssuingHealth;
use server_support::tcp_listeners::InheritedListeners;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{Instant, timeout};

pub use self::config::Config;
use self::credentials::{PassCache, TunnelCredentials};
use self::pass::today;
use self::pass_verifier::PassVerifier;

/// How often the pass is read again, and how often while there is no good one.
const REFRESH_INTERVAL: Duration = Duration::from_secs(600);
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// After one failed read, the next comes before the alert does.
const STALE_INTERVAL: Duration = Duration::from_secs(60);
const DAY_CHECK_INTERVAL: Duration = Duration::from_secs(1);

struct Tunnel {
    file: ServerConfigFile<Config>,
    /// The configuration at startup. The verifier has the current peers.
    config: Config,
    verifier: Arc<PassVerifier>,
    credentials: Mutex<Arc<TunnelCredentials>>,
    last_pass: PassCache,
    connection_slots: Arc<Semaphore>,
    metrics: relay::RelayMetrics,
    is_stale: AtomicBool,
}

/// The pass in a peer's certificate, unchecked. For the fuzz target.
pub fn pass_from_certificate(certificate: &[u8]) -> Option<pass::TunnelPass> {
    pass_verifier::PeerClaim::from_certificate(certificate)
        .ok()
        .map(|claim| claim.pass)
}

/// Runs the process until it is told to stop.
pub fn run(file: PathBuf) -> Result {
    let hangup = Arc::new(Notify::new());
    let notifier = Arc::clone(&hangup);
    process::init_server(move || notifier.notify_one())?;

    process::runtime().map_err(failed)?.block_on(async {
        let shutdown = ShutdownSignal::on_signals().map_err(failed)?;
        tokio::select! {
            failure = serve(&file, &hangup) => failure,
            () = shutdown.requested() => Ok(()),
        }
    })
}

/// Runs the tunnel, and returns only if it cannot start. `hangup` makes it read `file` and its pass again.
pub async fn serve(file: &Path, hangup: &Notify) -> Result {
    let (file, config) = ServerConfigFile::<Config>::open(file.to_owned())?;
    let listen = config.listen;
    let max = config.max_connections.get();
    let verifier = Arc::new(PassVerifier::new(config.public_key()?, config.peers()));

    let last_pass = PassCache::for_config(file.path());
    let (credentials, is_stale) = match TunnelCredentials::fetch(&config, &config.pass, &verifier)
        .await
    {
        Ok(credentials) => (credentials, false),
        Err(error) => match TunnelCredentials::fetch(&config, &last_pass.source(), &verifier).await
        {
            Ok(credentials) => {
                tracing::error!(
                    error = error_chain(&error),
                    "starting with the last good pass"
                );
                (credentials, true)
            }
            Err(_) => return Err(error),
        },
    };
    verifier.set_identity(credentials.identity);
    last_pass.store(&credentials.pass);

    let tunnel = Arc::new(Tunnel {
        credentials: Mutex::new(Arc::new(credentials)),
        connection_slots: Arc::new(Semaphore::new(max as usize)),
        metrics: relay::RelayMetrics::default(),
        is_stale: AtomicBool::new(is_stale),
        file,
        last_pass,
        verifier,
        config,
    });
    process::check_file_limit(tunnel.needed_files());

    let listeners = InheritedListeners::default()
        .or_bind(Some(listen))
        .await
        .map_err(|error| {
            failed(format!("cannot listen on {listen}: {error}")).remedy_is(
                "check that the `listen` address is free, and that its port is above 1023",
            )
        })?;
    if let Some(address) = tunnel.config.monitor_listen {
        tokio::spawn(monitoring::serve(
            InheritedListeners::default(),
            Some(address.get()),
            Arc::clone(&tunnel),
        ));
    }

    tracing::info!(%listen, name = %tunnel.credentials().pass.name, "listening");
    process::notify_ready();

    let (reloaded, current) = watch::channel(tunnel.config.clone());
    tokio::join!(
        tunnel.accept(listeners),
        tunnel.watch_day_change(),
        tunnel.reload_on_hangup(hangup, reloaded),
        tunnel.refresh_pass_loop(current)
    );
    Ok(())
}

impl Tunnel {
    fn credentials(&self) -> Arc<TunnelCredentials> {
        Arc::clone(&lock(&self.credentials))
    }

    fn has_valid_pass(&self) -> bool {
        self.credentials().pass.last_day.day_number() >= today()
    }

    fn open_connections(&self) -> u32 {
        self.config.max_connections.get() - self.connection_slots.available_permits() as u32
    }

    fn needed_files(&self) -> u64 {
        2 * u64::from(self.config.max_connections.get())
            + relay::MAX_PENDING_HANDSHAKES as u64
            + server_support::config::RESERVED_FILE_DESCRIPTORS
    }

    /// Polls for a new day, since no timer notices that the clock was set or that the machine slept.
    async fn watch_day_change(&self) {
        let mut day = today();
        loop {
            tokio::time::sleep(DAY_CHECK_INTERVAL).await;
            if std::mem::replace(&mut day, today()) != day {
                self.verifier.begin_day();
            }
        }
    }

    /// Reloads the configuration on SIGHUP. This is separate from `refresh_pass_loop`, so that a web server that hangs cannot
    /// delay a change of `deny`.
    async fn reload_on_hangup(&self, hangup: &Notify, current: watch::Sender<Config>) {
        loop {
            hangup.notified().await;
            current.send_modify(|config| self.file.report(&self.reload(config)));
        }
    }

    async fn refresh_pass_loop(&self, mut current: watch::Receiver<Config>) {
        let mut refreshed = Instant::now();
        loop {
            let is_reloaded = timeout(RETRY_INTERVAL, current.changed()).await.is_ok();
            let interval = match self.is_stale.load(Ordering::Relaxed) {
                true => STALE_INTERVAL,
                false => REFRESH_INTERVAL,
            };
            if !is_reloaded && self.has_valid_pass() && refreshed.elapsed() < interval {
                continue;
            }

            let config = current.borrow_and_update().clone();
            refreshed = Instant::now();
            let fetched = TunnelCredentials::fetch(&config, &config.pass, &self.verifier).await;
            self.is_stale.store(fetched.is_err(), Ordering::Relaxed);
            match fetched {
                Ok(credentials) => self.update_credentials(credentials),
                Err(error) => tracing::error!(error = error_chain(&error), "keeping the old pass"),
            }

            self.exchange_passes().await;
        }
    }

    fn update_credentials(&self, new: TunnelCredentials) {
        let old = self.credentials();
        // A cache on the way may return an earlier pass. The pass of a new key is taken however soon it ends.
        if new.identity == old.identity && new.pass.last_day <= old.pass.last_day {
            return;
        }

        let pass = new.pass.clone();
        self.verifier.set_identity(new.identity);
        *lock(&self.credentials) = Arc::new(new);
        self.last_pass.store(&pass);
        tracing::info!(name = %pass.name, last_day = %pass.last_day, "loaded a new pass");
    }

    /// Reloads the configuration. Returns the changed keys that take effect only at a restart.
    fn reload(&self, config: &mut Config) -> Result<Vec<String>> {
        let reread = self.file.reload()?;
        *config = reread.config;
        self.verifier.set_peers(config.peers());
        Ok(reread.needs_restart)
    }
}

impl MonitoredProcess for Tunnel {
    const ROLE: &str = "tunnel";

    async fn health(self: &Arc<Self>) -> IssuingHealth {
        IssuingHealth::from_reason((!self.has_valid_pass()).then_some("pass-expired"))
    }

    async fn measure(self: &Arc<Self>, scrape: &mut MetricsScrape) {
        let end = f64::from(self.credentials().pass.last_day.day_number() + 1) * 86_400.0;
        scrape.gauge(
            "dta_tunnel_pass_end_timestamp_seconds",
            "When this machine's credential (pass) expires.",
            end,
        );
        scrape.gauge(
            "dta_tunnel_pass_stale",
            "Whether the last attempt to read this machine's credential (pass) failed.",
            self.is_stale.load(Ordering::Relaxed),
        );
        scrape.gauge(
            "dta_tunnel_connections",
            "Open connections.",
            self.open_connections(),
        );

        if self.is_stale.load(Ordering::Relaxed) {
            scrape.degraded([TunnelCondition::PassStale.report()]);
        }
        scrape.file_limit(self.needed_files());
        self.file.measure(scrape);
        scrape.register(&self.verifier.checks);
        self.metrics.measure(scrape);
    }
}

/// A protection of the tunnel that has failed.
#[derive(strum::IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
enum TunnelCondition {
    PassStale,
}

impl TunnelCondition {
    fn report(&self) -> DegradedReport {
        match self {
            Self::PassStale => DegradedReport::new(
                self,
                FindingLevel::Warn,
                "the tunnel cannot read a new credential (pass), so it stops when its current one expires",
                "the tunnel's log shows why; check the source that `pass` names",
            ),
        }
    }
}

#[cfg(test)]
mod tests;
