//! The state of a running portal: its settings, and the verifier's latest report.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use base::Result;
use base::error::failed;
use base::sync::lock;
use bytes::Bytes;
use http::Request;
use listener::Terms;
use listener::party::Party;
use prometheus::IntCounterVec;
use server_support::certificates::{Callers, Renewed};
use server_support::config::OTHER_FILES;
use server_support::fair::{Fair, Limits};
use server_support::link::Health;
use server_support::monitor::{Monitored, Scrape, counter};
use server_support::reload::ConfigFile;
use server_support::seldom::Seldom;
use server_support::tls::PublicServer;

use super::config::Config;
use super::rates::Rates;
use super::upstream::Upstream;
use crate::link::{PEER, SITE_PATH, SITE_WITHIN, Site, WRONG_HOST_PATH};

/// Limits on requests with bodies in memory, and on how many of them are at the verifier. Addresses take turns.
const IN_WORK: Limits = Limits {
    places: 2_048,
    places_each: 128,
    turns: 48,
};
/// Requests for shares wait for the D-TAs, which may hang. They queue apart, so that they hold up no login.
const ENROLLING: Limits = Limits {
    places: 512,
    places_each: 128,
    turns: 12,
};
const READY_FOR: Duration = Duration::from_millis(500);

pub(super) struct Portal {
    file: ConfigFile<Config>,
    settings: Mutex<Arc<Settings>>,
    site: Mutex<Option<Arc<Site>>>,
    ready: tokio::sync::Mutex<Option<(Instant, bool)>>,
    /// One of the listeners' addresses that is not on loopback.
    facing: OnceLock<SocketAddr>,
    pub(super) strangers: Seldom,
    pub(super) in_work: Arc<Fair<Party>>,
    pub(super) enrolling: Arc<Fair<Party>>,
    pub(super) upstream: Upstream,
    pub(super) rates: Mutex<Rates>,
    pub(super) replies: IntCounterVec,
}

pub(super) struct Settings {
    pub(super) config: Config,
    connections: Arc<Fair<Party>>,
    tls: Option<Arc<Renewed<Arc<PublicServer>>>>,
}

impl Settings {
    fn new(file: &Path, config: Config, site: Option<&Site>) -> Result<Self> {
        let host = site.map(|site| site.origin(config.serves[0]).host());
        let files = config.tls_cert.as_ref().zip(config.tls_key.as_ref());
        let tls = files
            .map(|(chain, key)| {
                listener::certificate(
                    chain,
                    key,
                    Callers::of("portal", file, host),
                    config.oldest_tls(),
                )
            })
            .transpose()?;

        let (all, each) = config.connection_limits();
        Ok(Self {
            config,
            connections: listener::places(all, each),
            tls,
        })
    }
}

impl Portal {
    pub(super) fn new(path: PathBuf) -> Result<Self> {
        let (file, config) = ConfigFile::<Config>::open(path)?;
        Ok(Self {
            settings: Mutex::new(Arc::new(Settings::new(file.path(), config, None)?)),
            file,
            site: Mutex::default(),
            ready: tokio::sync::Mutex::default(),
            facing: OnceLock::new(),
            strangers: Seldom::default(),
            in_work: Fair::new(IN_WORK),
            enrolling: Fair::new(ENROLLING),
            upstream: Upstream::default(),
            rates: Mutex::default(),
            replies: counter(
                "dta_portal_replies_total",
                "Replies by their HTTP status.",
                &["status"],
            ),
        })
    }

    /// A socket unit can name another address than `listen`, and a reload moves no listener.
    pub(super) fn listens_on(&self, address: SocketAddr) -> Result {
        if !address.ip().is_loopback() {
            self.facing.get_or_init(|| address);
        }
        self.suits_the_listeners(&self.settings().config)
    }

    fn suits_the_listeners(&self, config: &Config) -> Result {
        match self.facing.get() {
            Some(address) if !config.may_face_a_network() => Err(failed(format!(
                "the portal listens on {address}, but neither `tls_cert` nor `plain_http` is set"
            ))
            .remedy_is(
                "set one of them, or restart the portal and its socket unit on a loopback address",
            )),
            _ => Ok(()),
        }
    }

    pub(super) fn settings(&self) -> Arc<Settings> {
        Arc::clone(&lock(&self.settings))
    }

    pub(super) fn terms(&self) -> Terms {
        let settings = self.settings();
        Terms {
            connections: Arc::clone(&settings.connections),
            tls: settings.tls.as_ref().map(|tls| tls.get()),
            opening: Duration::from_secs(10),
            header: Duration::from_secs(30),
            idle: Duration::from_secs(60),
        }
    }

    pub(super) fn reload(&self) {
        let outcome = tokio::task::block_in_place(|| self.try_reload());
        self.file.report(&outcome);
    }

    /// Returns the keys that wait for a restart.
    fn try_reload(&self) -> Result<Vec<String>> {
        let reread = self.file.read_again()?;
        self.suits_the_listeners(&reread.config)?;

        let site = lock(&self.site).clone();
        let mut new = Settings::new(self.file.path(), reread.config, site.as_deref())?;
        let old = self.settings();
        if let Some((new, served)) = new.tls.as_ref().zip(old.tls.as_ref()) {
            new.may_replace(served)?;
        }

        // Unchanged limits keep their counts.
        if new.config.connection_limits() == old.config.connection_limits() {
            new.connections = Arc::clone(&old.connections);
        }
        *lock(&self.settings) = Arc::new(new);
        Ok(reread.waiting)
    }

    /// The verifier's latest report. If there is none yet, asks the verifier now.
    pub(super) async fn site(&self) -> Option<Arc<Site>> {
        let known = lock(&self.site).clone();
        if known.is_some() {
            known
        } else {
            self.ask_for_site().await
        }
    }

    pub(super) async fn ask_for_health(&self) -> Health {
        self.ask_for_site().await.map_or_else(
            || Health::unless(Some("verifier-unavailable")),
            |site| site.health.clone(),
        )
    }

    /// For a load balancer. Anybody may ask, so the verifier is asked at most twice a second.
    pub(super) async fn is_ready(&self) -> bool {
        let mut last = self.ready.lock().await;
        match *last {
            Some((asked, is_ready)) if asked.elapsed() < READY_FOR => is_ready,
            _ => {
                let is_ready = self.ask_for_health().await.issuing;
                last.insert((Instant::now(), is_ready)).1
            }
        }
    }

    /// Reports a request for the wrong host to the verifier, which records an event.
    pub(super) async fn report_host(&self, host: &str, caller: IpAddr) -> Option<()> {
        let request = Request::post(WRONG_HOST_PATH).header(PEER, caller.to_string());
        let settings = self.settings();
        let request = request.body(Bytes::from(host.to_owned())).ok()?;
        let asking = self.upstream.ask(&settings.config.verifier_socket, request);
        tokio::time::timeout(SITE_WITHIN, asking)
            .await
            .ok()?
            .ok()
            .map(drop)
    }

    pub(super) async fn ask_for_site(&self) -> Option<Arc<Site>> {
        let settings = self.settings();
        let request = Request::get(SITE_PATH).body(Bytes::new()).ok()?;
        let asking = self.upstream.ask(&settings.config.verifier_socket, request);
        let reply = tokio::time::timeout(SITE_WITHIN, asking).await.ok()?.ok()?;
        let site: Arc<Site> = Arc::new(serde_json::from_slice(reply.body()).ok()?);

        let before = lock(&self.site).replace(Arc::clone(&site));
        // Only now do we know which name the certificate must have.
        if before.is_none_or(|old| (&old.issuer, &old.page) != (&site.issuer, &site.page)) {
            self.reload();
        }
        Some(site)
    }
}

impl Monitored for Portal {
    const ROLE: &str = "portal";

    async fn health(self: &Arc<Self>) -> Health {
        self.ask_for_health().await
    }

    async fn measure(self: &Arc<Self>, scrape: &mut Scrape) {
        let settings = self.settings();
        scrape.add(&self.replies);
        scrape.file_limit(u64::from(settings.config.max_connections.get()) + OTHER_FILES);
        self.file.measure(scrape);
        if let Some(tls) = &settings.tls {
            tls.measure(scrape);
        }
    }
}
