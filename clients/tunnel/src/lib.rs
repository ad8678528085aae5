//! `dta tunnel`: carries TCP connections over TLS 1.3 between machines that have no CA in common, only D-TAs.
//!
//! Each end authenticates with a pass: the D-TAs' joint signature over its name, its key and a last day. `pass` defines
//! the format, `verifier` checks a peer's pass, `credentials` loads this machine's, and `relay` moves the bytes. This
//! file is the process.
//!
//! The crate may use only the customer's client, the M-Pin arithmetic, the API's types and the helpers that servers
//! share. It links no code of the authority or the login service.
#![forbid(unsafe_code)]

mod config;
mod judge;
mod own;
pub mod pass;
mod relay;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base::Result;
use base::error::{causes, failed};
use base::sync::lock;
use server_support::link::Health;
use server_support::listen::Inherited;
use server_support::monitor::{self, Monitored, Scrape};
use server_support::process::{self, Shutdown};
use server_support::reload::ConfigFile;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{Instant, timeout};

pub use self::config::Config;
use self::judge::Judge;
use self::own::{LastPass, Own};
use self::pass::today;

/// How often the pass is read again, and how often while there is no good one.
const REFRESH: Duration = Duration::from_secs(600);
const RETRY: Duration = Duration::from_secs(10);
const GLANCE: Duration = Duration::from_secs(1);

struct Tunnel {
    file: ConfigFile<Config>,
    /// The configuration at startup. The verifier has the current peers.
    config: Config,
    judge: Arc<Judge>,
    own: Mutex<Arc<Own>>,
    last_pass: LastPass,
    places: Arc<Semaphore>,
    meters: relay::Meters,
    is_stale: AtomicBool,
}

/// The pass in a peer's certificate, unchecked. For the fuzz target.
pub fn pass_in(certificate: &[u8]) -> Option<pass::Pass> {
    judge::Claim::of(certificate).ok().map(|claim| claim.pass)
}

/// Runs the process until it is told to stop.
pub fn run(file: PathBuf) -> Result {
    let hangup = Arc::new(Notify::new());
    let heard = Arc::clone(&hangup);
    process::begin(move || heard.notify_one())?;

    process::runtime().map_err(failed)?.block_on(async {
        let shutdown = Shutdown::on_signals().map_err(failed)?;
        tokio::select! {
            failure = serve(&file, &hangup) => failure,
            () = shutdown.requested() => Ok(()),
        }
    })
}

/// Runs the tunnel, and returns only if it cannot start. `hangup` makes it read `file` and its pass again.
pub async fn serve(file: &Path, hangup: &Notify) -> Result {
    let (file, config) = ConfigFile::<Config>::open(file.to_owned())?;
    let listen = config.listen;
    let most = config.max_connections.get();
    let judge = Arc::new(Judge::new(config.public_key()?, config.peers()));

    let last_pass = LastPass::of(file.path());
    let (own, is_stale) = match Own::fetch(&config, &config.pass, &judge).await {
        Ok(own) => (own, false),
        Err(error) => match Own::fetch(&config, &last_pass.source(), &judge).await {
            Ok(own) => {
                tracing::error!(error = causes(&error), "starting with the last good pass");
                (own, true)
            }
            Err(_) => return Err(error),
        },
    };
    judge.set_identity(own.identity);
    last_pass.keep(&own.pass);

    let tunnel = Arc::new(Tunnel {
        own: Mutex::new(Arc::new(own)),
        places: Arc::new(Semaphore::new(most as usize)),
        meters: relay::Meters::default(),
        is_stale: AtomicBool::new(is_stale),
        file,
        last_pass,
        judge,
        config,
    });
    process::check_file_limit(tunnel.needed_files());

    let listeners = Inherited::default()
        .or_bind(Some(listen))
        .await
        .map_err(|error| {
            failed(format!("cannot listen on {listen}: {error}"))
                .remedy_is("check that the `listen` address is free, and its port above 1023")
        })?;
    if let Some(address) = tunnel.config.monitor_listen {
        tokio::spawn(monitor::serve(
            Inherited::default(),
            Some(address.get()),
            Arc::clone(&tunnel),
        ));
    }

    tracing::info!(%listen, name = %tunnel.own().pass.name, "listening");
    process::notify_ready();

    let (reloaded, current) = watch::channel(tunnel.config.clone());
    tokio::join!(
        tunnel.accept(listeners),
        tunnel.watch_the_day(),
        tunnel.heed_hangups(hangup, reloaded),
        tunnel.keep_fresh(current)
    );
    Ok(())
}

impl Tunnel {
    fn own(&self) -> Arc<Own> {
        Arc::clone(&lock(&self.own))
    }

    fn has_a_pass(&self) -> bool {
        self.own().pass.last_day.day_number() >= today()
    }

    fn open_connections(&self) -> u32 {
        self.config.max_connections.get() - self.places.available_permits() as u32
    }

    fn needed_files(&self) -> u64 {
        2 * u64::from(self.config.max_connections.get())
            + relay::MOST_OPENING as u64
            + server_support::config::OTHER_FILES
    }

    /// Polls for a new day, since no timer notices that the clock was set or that the machine slept.
    async fn watch_the_day(&self) {
        let mut day = today();
        loop {
            tokio::time::sleep(GLANCE).await;
            if std::mem::replace(&mut day, today()) != day {
                self.judge.begin_day();
            }
        }
    }

    /// Reloads the configuration on SIGHUP. This is separate from `keep_fresh`, so that a web server that hangs cannot
    /// delay a change of `deny`.
    async fn heed_hangups(&self, hangup: &Notify, current: watch::Sender<Config>) {
        loop {
            hangup.notified().await;
            current.send_modify(|config| self.file.report(&self.reload(config)));
        }
    }

    async fn keep_fresh(&self, mut current: watch::Receiver<Config>) {
        let mut refreshed = Instant::now();
        loop {
            let is_reloaded = timeout(RETRY, current.changed()).await.is_ok();
            if !is_reloaded && self.has_a_pass() && refreshed.elapsed() < REFRESH {
                continue;
            }

            let config = current.borrow_and_update().clone();
            refreshed = Instant::now();
            let fetched = Own::fetch(&config, &config.pass, &self.judge).await;
            self.is_stale.store(fetched.is_err(), Ordering::Relaxed);
            match fetched {
                Ok(own) => self.adopt(own),
                Err(error) => tracing::error!(error = causes(&error), "keeping the old pass"),
            }

            self.show_passes().await;
        }
    }

    fn adopt(&self, new: Own) {
        let old = self.own();
        // A cache on the way may return an earlier pass. The pass of a new key is taken however soon it ends.
        if new.identity == old.identity && new.pass.last_day <= old.pass.last_day {
            return;
        }

        let pass = new.pass.clone();
        self.judge.set_identity(new.identity);
        *lock(&self.own) = Arc::new(new);
        self.last_pass.keep(&pass);
        tracing::info!(name = %pass.name, last_day = %pass.last_day, "has a new pass");
    }

    /// Reloads the configuration. Returns the changed keys that take effect only at a restart.
    fn reload(&self, config: &mut Config) -> Result<Vec<String>> {
        let reread = self.file.read_again()?;
        *config = reread.config;
        self.judge.set_peers(config.peers());
        Ok(reread.waiting)
    }
}

impl Monitored for Tunnel {
    const ROLE: &str = "tunnel";

    async fn health(self: &Arc<Self>) -> Health {
        Health::unless((!self.has_a_pass()).then_some("pass-expired"))
    }

    async fn measure(self: &Arc<Self>, scrape: &mut Scrape) {
        let end = f64::from(self.own().pass.last_day.day_number() + 1) * 86_400.0;
        scrape.gauge(
            "dta_tunnel_pass_end_timestamp_seconds",
            "When this machine's pass ends.",
            end,
        );
        scrape.gauge(
            "dta_tunnel_pass_stale",
            "Whether the last attempt to read the pass failed.",
            self.is_stale.load(Ordering::Relaxed),
        );
        scrape.gauge(
            "dta_tunnel_connections",
            "Open connections.",
            self.open_connections(),
        );

        scrape.file_limit(self.needed_files());
        self.file.measure(scrape);
        scrape.add(&self.judge.checks);
        self.meters.measure(scrape);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
