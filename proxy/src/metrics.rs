//! The proxy's reports to Prometheus and a load balancer. The authority itself reports whether the D-TA is issuing.

use std::sync::Arc;
use std::time::Duration;

use base::time::unix_seconds;
use hyper::{Request, StatusCode};
use server_support::http::read_body;
use server_support::link::{HEALTH_PATH, Health};
use server_support::monitor::{Monitored, Scrape};
use server_support::reload::ConfigFile;
use tokio::sync::watch;
use wire::ProblemType;

use crate::handler::Tallies;
use crate::settings::Settings;
use crate::upstream::{View, Way, internal_uri};

/// An authority that takes longer counts as unreachable.
const PATIENCE: Duration = Duration::from_secs(2);

pub(crate) struct Metrics {
    pub(crate) settings: watch::Receiver<Arc<Settings>>,
    pub(crate) views: watch::Receiver<Arc<View>>,
    pub(crate) tallies: Arc<Tallies>,
    pub(crate) file: Arc<ConfigFile<crate::Config>>,
}

impl Monitored for Metrics {
    const ROLE: &str = "proxy";

    async fn health(self: &Arc<Self>) -> Health {
        let view = Arc::clone(&self.views.borrow());
        let said = tokio::time::timeout(PATIENCE, ask(&view))
            .await
            .ok()
            .flatten();
        said.unwrap_or_else(|| Health::unless(Some(ProblemType::AuthorityUnavailable.name())))
    }

    async fn measure(self: &Arc<Self>, scrape: &mut Scrape) {
        let settings = Arc::clone(&self.settings.borrow());
        self.tallies.meters.measure(scrape);
        scrape.clock_difference(self.tallies.clocks.difference(unix_seconds()));
        scrape.file_limit(settings.config.needed_files());
        self.file.measure(scrape);
        settings.tls.measure(scrape);
        if let Way::Remote(remote) = &settings.target.way {
            remote.tls.measure(scrape);
        }
    }
}

async fn ask(view: &View) -> Option<Health> {
    let mut request = Request::new(bytes::Bytes::new());
    *request.uri_mut() = internal_uri(HEALTH_PATH);
    let reply = view.link()?.send(request).await.ok()?;
    if reply.status() == StatusCode::SERVICE_UNAVAILABLE {
        return serde_json::from_slice(&read_body(reply.into_body(), 1_024).await.ok()?).ok();
    }

    // The authority is issuing, or is an older release without this endpoint.
    Some(Health::unless(
        matches!(view, View::Sealed(_)).then(|| ProblemType::Sealed.name()),
    ))
}
