//! The proxy's reports to Prometheus and a load balancer. The authority itself reports whether the D-TA is issuing.

use std::sync::Arc;
use std::time::Duration;

use base::time::unix_seconds;
use hyper::{Request, StatusCode};
use server_support::config_reload::ServerConfigFile;
use server_support::http::{BufferedResponse, read_body, reply};
use server_support::monitoring::{MetricsScrape, MonitoredProcess, metrics_reply};
use server_support::proxy_link::{HEALTH_PATH, IssuingHealth, METRICS_PATH};
use tokio::sync::watch;
use wire::ProblemType;

use crate::handler::ProxyCounters;
use crate::settings::ProxySettings;
use crate::upstream::{AuthorityRoute, AuthorityView, internal_uri};

/// An authority that takes longer counts as unreachable.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(2);
/// Leaves time to answer within Prometheus's default timeout of 10 seconds.
const METRICS_TIMEOUT: Duration = Duration::from_secs(9);
/// The authority's metrics take less than 100 KiB.
const MAX_METRICS_LEN: usize = 1024 * 1024;

pub(crate) struct ProxyMetrics {
    pub(crate) settings: watch::Receiver<Arc<ProxySettings>>,
    pub(crate) views: watch::Receiver<Arc<AuthorityView>>,
    pub(crate) counters: Arc<ProxyCounters>,
    pub(crate) file: Arc<ServerConfigFile<crate::Config>>,
}

impl MonitoredProcess for ProxyMetrics {
    const ROLE: &str = "proxy";

    async fn health(self: &Arc<Self>) -> IssuingHealth {
        let view = Arc::clone(&self.views.borrow());
        let health = tokio::time::timeout(HEALTH_TIMEOUT, fetch_health(&view))
            .await
            .ok()
            .flatten();
        health.unwrap_or_else(|| {
            IssuingHealth::from_reason(Some(ProblemType::AuthorityUnavailable.name()))
        })
    }

    async fn measure(self: &Arc<Self>, scrape: &mut MetricsScrape) {
        let settings = Arc::clone(&self.settings.borrow());
        self.counters.meters.measure(scrape);
        scrape.clock_difference(self.counters.clocks.difference(unix_seconds()));
        scrape.file_limit(settings.config.needed_files());
        self.file.measure(scrape);
        settings.tls.measure(scrape);
        if let AuthorityRoute::Remote(remote) = &settings.target.route {
            remote.tls.measure(scrape);
        }
    }

    async fn authority_metrics(self: &Arc<Self>) -> Option<BufferedResponse> {
        let view = Arc::clone(&self.views.borrow());
        let fetched = tokio::time::timeout(METRICS_TIMEOUT, fetch_metrics(&view)).await;

        // Any status but 200 makes Prometheus count the authority as down.
        Some(fetched.ok().flatten().unwrap_or_else(|| {
            let why = "the authority does not answer\n";
            reply(503, "text/plain", why.into(), None)
        }))
    }
}

/// Returns `None` if the authority does not answer.
async fn fetch_metrics(view: &AuthorityView) -> Option<BufferedResponse> {
    let mut request = Request::new(bytes::Bytes::new());
    *request.uri_mut() = internal_uri(METRICS_PATH);
    let answer = view.link()?.send(request).await.ok()?;
    if answer.status() != StatusCode::OK {
        return None;
    }

    let text = read_body(answer.into_body(), MAX_METRICS_LEN).await.ok()?;
    Some(metrics_reply(text.into()))
}

async fn fetch_health(view: &AuthorityView) -> Option<IssuingHealth> {
    let mut request = Request::new(bytes::Bytes::new());
    *request.uri_mut() = internal_uri(HEALTH_PATH);
    let reply = view.link()?.send(request).await.ok()?;
    if reply.status() == StatusCode::SERVICE_UNAVAILABLE {
        return serde_json::from_slice(&read_body(reply.into_body(), 1_024).await.ok()?).ok();
    }

    Some(IssuingHealth::from_reason(
        matches!(view, AuthorityView::Sealed(_)).then(|| ProblemType::Sealed.name()),
    ))
}
