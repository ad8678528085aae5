//! The state of a running portal: its settings, and the verifier's latest report.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use base::Result;
use base::degraded::DegradedReport;
use base::error::failed;
use base::sync::lock;
use bytes::Bytes;
use http::Request;
use listener::ConnectionSettings;
use listener::fairness_party::FairnessParty;
use prometheus::IntCounterVec;
use server_support::certificates::{CertificateRequirements, ReloadingTlsConfig};
use server_support::config::RESERVED_FILE_DESCRIPTORS;
use server_support::config_reload::ServerConfigFile;
use server_support::fair_queue::{FairQueue, FairQueueLimits};
use server_support::log_throttle::LogThrottle;
use server_support::monitoring::{MetricsScrape, MonitoredProcess, counter};
use server_support::proxy_link::IssuingHealth;
use server_support::tls::PublicTlsConfig;

use super::config::Config;
use super::degraded::PortalCondition;
use super::rate_limit::PortalRateLimiter;
use super::upstream::VerifierConnectionPool;
use crate::portal_protocol::{
    INSTANCE_INFO_PATH, INSTANCE_INFO_TIMEOUT, LoginInstanceInfo, PEER_HEADER, WRONG_HOST_PATH,
};

/// Limits on requests with bodies in memory, and on how many of them are at the verifier. Addresses take turns.
const REQUEST_QUEUE_LIMITS: FairQueueLimits = FairQueueLimits {
    capacity: 2_048,
    capacity_per_party: 128,
    turns: 48,
};
/// Requests for shares wait for the D-TAs, which may hang. They queue apart, so that they hold up no login.
const ENROLMENT_QUEUE_LIMITS: FairQueueLimits = FairQueueLimits {
    capacity: 512,
    capacity_per_party: 128,
    turns: 12,
};
const READINESS_CACHE_LIFETIME: Duration = Duration::from_millis(500);

pub(super) struct PortalServer {
    file: ServerConfigFile<Config>,
    settings: Mutex<Arc<PortalSettings>>,
    instance_info: Mutex<Option<Arc<LoginInstanceInfo>>>,
    ready: tokio::sync::Mutex<Option<(Instant, bool)>>,
    /// One of the listeners' addresses that is not on loopback.
    network_address: OnceLock<SocketAddr>,
    pub(super) unlisted_peer_log: LogThrottle,
    pub(super) unlisted_proxy_log: LogThrottle,
    pub(super) request_queue: Arc<FairQueue<FairnessParty>>,
    pub(super) enrolment_queue: Arc<FairQueue<FairnessParty>>,
    pub(super) upstream: VerifierConnectionPool,
    pub(super) rate_limiter: Mutex<PortalRateLimiter>,
    pub(super) replies: IntCounterVec,
}

pub(super) struct PortalSettings {
    pub(super) config: Config,
    connections: Arc<FairQueue<FairnessParty>>,
    tls: Option<Arc<ReloadingTlsConfig<Arc<PublicTlsConfig>>>>,
}

impl PortalSettings {
    fn new(file: &Path, config: Config, instance: Option<&LoginInstanceInfo>) -> Result<Self> {
        let host = instance.map(|instance| instance.origin(config.serves()[0]).host());
        let files = config.tls_cert.as_ref().zip(config.tls_key.as_ref());
        let tls = files
            .map(|(chain, key)| {
                listener::load_certificate(
                    chain,
                    key,
                    CertificateRequirements::for_public_server(file, host),
                    config.oldest_tls(),
                )
            })
            .transpose()?;

        let (all, each) = config.connection_limits();
        Ok(Self {
            config,
            connections: listener::connection_queue(all, each),
            tls,
        })
    }
}

impl PortalServer {
    pub(super) fn new(path: PathBuf) -> Result<Self> {
        let (file, config) = ServerConfigFile::<Config>::open(path)?;
        Ok(Self {
            settings: Mutex::new(Arc::new(PortalSettings::new(file.path(), config, None)?)),
            file,
            instance_info: Mutex::default(),
            ready: tokio::sync::Mutex::default(),
            network_address: OnceLock::new(),
            unlisted_peer_log: LogThrottle::default(),
            unlisted_proxy_log: LogThrottle::default(),
            request_queue: FairQueue::new(REQUEST_QUEUE_LIMITS),
            enrolment_queue: FairQueue::new(ENROLMENT_QUEUE_LIMITS),
            upstream: VerifierConnectionPool::default(),
            rate_limiter: Mutex::default(),
            replies: counter(
                "dta_portal_replies_total",
                "Replies by their HTTP status.",
                &["status"],
            ),
        })
    }

    /// A socket unit can name another address than `listen`, and a reload moves no listener.
    pub(super) fn register_listener(&self, address: SocketAddr) -> Result {
        if !address.ip().is_loopback() {
            self.network_address.get_or_init(|| address);
        }
        self.check_against_listeners(&self.settings().config)
    }

    fn check_against_listeners(&self, config: &Config) -> Result {
        match self.network_address.get() {
            Some(address) if !config.may_face_a_network() => Err(failed(format!(
                "the portal listens on {address}, but neither `tls_cert` nor `plain_http` is set"
            ))
            .remedy_is(
                "set one of them, or restart the portal and its socket unit on a loopback address",
            )),
            _ => Ok(()),
        }
    }

    pub(super) fn settings(&self) -> Arc<PortalSettings> {
        Arc::clone(&lock(&self.settings))
    }

    pub(super) fn connection_settings(&self) -> ConnectionSettings {
        let settings = self.settings();
        ConnectionSettings {
            connections: Arc::clone(&settings.connections),
            tls: settings.tls.as_ref().map(|tls| tls.get()),
            opening_timeout: Duration::from_secs(10),
            header_timeout: Duration::from_secs(30),
            idle_timeout: Duration::from_secs(60),
        }
    }

    pub(super) fn reload(&self) {
        let outcome = tokio::task::block_in_place(|| self.try_reload());
        self.file.report(&outcome);
    }

    /// Returns the keys that wait for a restart.
    fn try_reload(&self) -> Result<Vec<String>> {
        let reread = self.file.reload()?;
        self.check_against_listeners(&reread.config)?;

        let instance = lock(&self.instance_info).clone();
        let mut new = PortalSettings::new(self.file.path(), reread.config, instance.as_deref())?;
        let old = self.settings();
        if let Some((new, served)) = new.tls.as_ref().zip(old.tls.as_ref()) {
            new.ensure_may_replace(served)?;
        }

        // Unchanged limits keep their counts.
        if new.config.connection_limits() == old.config.connection_limits() {
            new.connections = Arc::clone(&old.connections);
        }
        *lock(&self.settings) = Arc::new(new);
        Ok(reread.needs_restart)
    }

    /// The verifier's latest report. If there is none yet, asks the verifier now.
    pub(super) async fn instance_info(&self) -> Option<Arc<LoginInstanceInfo>> {
        let known = lock(&self.instance_info).clone();
        if known.is_some() {
            known
        } else {
            self.fetch_instance_info().await
        }
    }

    pub(super) async fn fetch_health(&self) -> IssuingHealth {
        self.fetch_instance_info().await.map_or_else(
            || IssuingHealth::from_reason(Some("verifier-unavailable")),
            |instance| instance.health.clone(),
        )
    }

    /// Two addresses suggest two portals, and the public one must not see the applications' codes and tokens.
    fn audience_condition(&self, config: &Config) -> Option<DegradedReport> {
        let instance = lock(&self.instance_info).clone()?;
        let file = self.file.path().to_owned();
        (instance.page != instance.issuer && config.serves.is_none())
            .then(|| PortalCondition::ServesEverybody { file }.report())
    }

    /// For a load balancer. Anybody may ask, so the verifier is asked at most twice a second.
    pub(super) async fn is_ready(&self) -> bool {
        let mut last = self.ready.lock().await;
        match *last {
            Some((asked, is_ready)) if asked.elapsed() < READINESS_CACHE_LIFETIME => is_ready,
            _ => {
                let is_ready = self.fetch_health().await.issuing;
                last.insert((Instant::now(), is_ready)).1
            }
        }
    }

    /// Reports a request for the wrong host to the verifier, which records an event.
    pub(super) async fn report_wrong_host(&self, host: &str, caller: IpAddr) -> Option<()> {
        let request = Request::post(WRONG_HOST_PATH).header(PEER_HEADER, caller.to_string());
        let settings = self.settings();
        let request = request.body(Bytes::from(host.to_owned())).ok()?;
        let asking = self
            .upstream
            .send(&settings.config.verifier_socket, request);
        tokio::time::timeout(INSTANCE_INFO_TIMEOUT, asking)
            .await
            .ok()?
            .ok()
            .map(drop)
    }

    pub(super) async fn fetch_instance_info(&self) -> Option<Arc<LoginInstanceInfo>> {
        let settings = self.settings();
        let request = Request::get(INSTANCE_INFO_PATH).body(Bytes::new()).ok()?;
        let asking = self
            .upstream
            .send(&settings.config.verifier_socket, request);
        let reply = tokio::time::timeout(INSTANCE_INFO_TIMEOUT, asking)
            .await
            .ok()?
            .ok()?;
        let instance: Arc<LoginInstanceInfo> = Arc::new(serde_json::from_slice(reply.body()).ok()?);

        let before = lock(&self.instance_info).replace(Arc::clone(&instance));
        // Only now do we know which name the certificate must have.
        if before.is_none_or(|old| (&old.issuer, &old.page) != (&instance.issuer, &instance.page)) {
            self.reload();
        }
        Some(instance)
    }
}

impl MonitoredProcess for PortalServer {
    const ROLE: &str = "portal";

    async fn health(self: &Arc<Self>) -> IssuingHealth {
        self.fetch_health().await
    }

    async fn measure(self: &Arc<Self>, scrape: &mut MetricsScrape) {
        let settings = self.settings();
        scrape.register(&self.replies);
        scrape.file_limit(
            u64::from(settings.config.max_connections.get()) + RESERVED_FILE_DESCRIPTORS,
        );
        self.file.measure(scrape);
        scrape.degraded(self.audience_condition(&settings.config));
        if let Some(tls) = &settings.tls {
            tls.measure(scrape);
        }
    }
}
