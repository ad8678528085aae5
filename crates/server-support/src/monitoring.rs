//! `/health` and `/metrics` on a loopback listener, or for listed callers. docs/reference/operations/metrics.md lists the names.

use std::collections::{HashMap, VecDeque};
use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use base::degraded::DegradedReport;
use base::sync::lock;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hyper::body::Incoming;
use hyper::header::{ALLOW, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request};
use hyper_util::rt::TokioIo;
use prometheus::core::Collector;
use prometheus::{
    GaugeVec, HistogramOpts, HistogramVec, IntCounterVec, Opts, Registry, TextEncoder,
};
use tokio::task::JoinHandle;
use wire::Problem;
pub use wire::address::IpRange;
use wire::api::JSON_MEDIA_TYPE;

use crate::http::{BufferedResponse, reply};
use crate::log_throttle::LogThrottle;
use crate::proxy_link::IssuingHealth;
use crate::routes::ApiCall;
use crate::tcp_listeners::InheritedListeners;
use crate::{logging, process};

/// The commit that the program is built from. The program sets it, so that a new commit does not rebuild the servers.
/// `dta-authority` has none.
pub static COMMIT: OnceLock<&str> = OnceLock::new();
/// The version of `dta`. This crate itself has the version of `dta-authority`.
pub static VERSION: OnceLock<&str> = OnceLock::new();

/// Answers with the process's degraded conditions as JSON, for the doctor. It does not count as a scrape.
pub const DEGRADED_PATH: &str = "/degraded";

/// Where a proxy serves the metrics of its authority, which needs no network port for that.
pub const AUTHORITY_METRICS_PATH: &str = "/authority/metrics";

/// A field of the reply to `/health`: the seconds since `/metrics` was last read, unless it never was.
pub const LAST_SCRAPE_HEADER: &str = "dta-scraped";
static LAST_SCRAPE: Mutex<Option<Instant>> = Mutex::new(None);

/// A further connection closes the oldest, so idle connections cannot lock anyone out.
const MAX_CONNECTIONS: usize = 32;
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);
const LATENCY_SECONDS: [f64; 12] = [
    0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0,
];
const WELL_FORMED: &str = "the names of metrics are constants, and each is used once";

/// A process that can be monitored.
pub trait MonitoredProcess: Send + Sync + 'static {
    /// The value of the label `role`.
    const ROLE: &str;

    fn health(self: &Arc<Self>) -> impl Future<Output = IssuingHealth> + Send;

    fn measure(self: &Arc<Self>, scrape: &mut MetricsScrape) -> impl Future<Output = ()> + Send;

    /// The reply to [`AUTHORITY_METRICS_PATH`]. Only a proxy has one.
    fn authority_metrics(
        self: &Arc<Self>,
    ) -> impl Future<Output = Option<BufferedResponse>> + Send {
        async { None }
    }
}

/// Checks the keys `monitor_listen` and `monitor_callers` of a role that has both.
pub fn check_config(
    address: Option<SocketAddr>,
    callers: Option<&[IpRange]>,
) -> Result<(), &'static str> {
    match (address, callers) {
        (_, Some([])) => Err("`monitor_callers` is empty"),
        (None, Some(_)) => Err("`monitor_callers` needs `monitor_listen`"),
        (Some(address), None) if !address.ip().is_loopback() => Err(
            "`monitor_listen` must be a loopback address, unless `monitor_callers` lists the allowed callers",
        ),
        _ => Ok(()),
    }
}

/// Like [`check_config`], with an error that names the file.
pub fn check_config_file(
    file: &Path,
    address: Option<SocketAddr>,
    callers: Option<&[IpRange]>,
) -> base::Result {
    check_config(address, callers).map_err(|why| {
        base::error::usage(format!("{}: {why}", file.display())).remedy_is(
            "list your monitors' addresses in `monitor_callers`, or omit that key and keep `monitor_listen` on 127.0.0.1",
        )
    })
}

/// Serves for as long as the runtime lives. If the port is in use, the process carries on without monitoring.
pub async fn serve(
    inherited: InheritedListeners,
    address: Option<SocketAddr>,
    process: Arc<impl MonitoredProcess>,
) {
    serve_to(None, inherited, address, process).await;
}

/// Like [`serve`]. If there are `callers`, it hangs up on everybody else. The list lasts as long as the listener, so
/// that no reload can leave a public address without one.
pub async fn serve_to(
    callers: Option<Vec<IpRange>>,
    inherited: InheritedListeners,
    address: Option<SocketAddr>,
    process: Arc<impl MonitoredProcess>,
) {
    let started = Instant::now();
    let handler = move |request| answer(request, Arc::clone(&process), started).boxed();
    accept(callers, inherited, address, Arc::new(handler)).await;
}

/// Answers a request about one kind of process. [`crate::type_erasure`] says why its type is erased.
type MonitorHandler = Arc<
    dyn Fn(Request<()>) -> BoxFuture<'static, Result<BufferedResponse, Infallible>> + Send + Sync,
>;

fn accept(
    callers: Option<Vec<IpRange>>,
    inherited: InheritedListeners,
    address: Option<SocketAddr>,
    handler: MonitorHandler,
) -> BoxFuture<'static, ()> {
    Box::pin(accept_loop(callers, inherited, address, handler))
}

async fn accept_loop(
    callers: Option<Vec<IpRange>>,
    inherited: InheritedListeners,
    address: Option<SocketAddr>,
    handler: MonitorHandler,
) {
    let mut listeners = match inherited.or_bind(address).await {
        Ok(listeners) => listeners,
        Err(error) => {
            return tracing::error!(%error, "cannot serve /health and /metrics: check `monitor_listen` and the socket unit");
        }
    };
    for at in listeners.addresses() {
        tracing::info!(%at, "serving /health and /metrics");
    }

    let mut open = VecDeque::<JoinHandle<_>>::new();
    let refused = LogThrottle::default();
    loop {
        let (stream, peer) = listeners.accept().await;
        if let Some(callers) = &callers
            && !callers.iter().any(|range| range.contains(peer.ip()))
        {
            if let Some(count) = refused.count() {
                tracing::warn!(%peer, count, "refused a caller that is not in `monitor_callers`");
            }
            continue;
        }

        open.retain(|connection| !connection.is_finished());
        if open.len() >= MAX_CONNECTIONS
            && let Some(oldest) = open.pop_front()
        {
            oldest.abort();
        }

        let handler = Arc::clone(&handler);
        let service = service_fn(move |request: Request<Incoming>| handler(request.map(drop)));
        let connection = http1::Builder::new()
            .keep_alive(false)
            .max_buf_size(16 * 1024)
            .serve_connection(TokioIo::new(stream), service);
        open.push_back(tokio::spawn(tokio::time::timeout(
            CONNECTION_TIMEOUT,
            connection,
        )));
    }
}

async fn answer<M: MonitoredProcess>(
    request: Request<()>,
    process: Arc<M>,
    started: Instant,
) -> Result<BufferedResponse, Infallible> {
    let refuse = |status| {
        reply(
            status,
            "text/plain",
            b"try GET /health or GET /metrics\n".to_vec(),
            None,
        )
    };

    if !matches!(*request.method(), Method::GET | Method::HEAD) {
        let mut refusal = refuse(405);
        refusal
            .headers_mut()
            .insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
        return Ok(refusal);
    }

    Ok(match request.uri().path() {
        "/health" => {
            let mut reply = health_reply(&process.health().await);
            if let Some(last) = *lock(&LAST_SCRAPE) {
                let seconds = last.elapsed().as_secs();
                reply
                    .headers_mut()
                    .insert(LAST_SCRAPE_HEADER, seconds.into());
            }
            reply
        }
        "/metrics" => scrape(process, started).await,
        AUTHORITY_METRICS_PATH => {
            let relayed = process.authority_metrics().await;
            relayed.unwrap_or_else(|| refuse(404))
        }
        DEGRADED_PATH => {
            let mut scrape = MetricsScrape::new(M::ROLE, started, &process.health().await);
            process.measure(&mut scrape).await;
            let body = serde_json::to_vec(&scrape.degraded).expect("strings");
            reply(200, JSON_MEDIA_TYPE, body, None)
        }
        _ => refuse(404),
    })
}

async fn scrape<M: MonitoredProcess>(process: Arc<M>, started: Instant) -> BufferedResponse {
    *lock(&LAST_SCRAPE) = Some(Instant::now());
    let mut scrape = MetricsScrape::new(M::ROLE, started, &process.health().await);
    process.measure(&mut scrape).await;
    metrics_reply(scrape.into_text().into_bytes())
}

/// A reply in Prometheus's text format.
pub fn metrics_reply(text: Vec<u8>) -> BufferedResponse {
    reply(200, prometheus::TEXT_FORMAT, text, None)
}

/// Scrapes a process for callers that it does not trust, one at a time. A scrape of the authority probes its HSMs on a
/// blocking thread, so a hostile proxy must not be able to start many.
#[derive(Clone)]
pub struct SerialScraper {
    turn: Arc<tokio::sync::Mutex<()>>,
    start: Arc<dyn Fn() -> BoxFuture<'static, BufferedResponse> + Send + Sync>,
}

impl SerialScraper {
    pub fn new(process: Arc<impl MonitoredProcess>) -> Self {
        let started = Instant::now();
        Self {
            turn: Arc::default(),
            start: Arc::new(move || scrape(Arc::clone(&process), started).boxed()),
        }
    }

    /// The same reply as `/metrics` gives.
    pub async fn scrape(&self) -> BufferedResponse {
        let turn = Arc::clone(&self.turn).lock_owned().await;
        let scrape = (self.start)();

        // The task keeps the turn, so that a caller cannot start another scrape by cancelling this one.
        let task = tokio::spawn(async move {
            let _turn = turn;
            scrape.await
        });
        task.await
            .unwrap_or_else(|_| reply(500, "text/plain", b"the scrape failed\n".to_vec(), None))
    }
}

/// 200 while the process is issuing, otherwise 503.
pub fn health_reply(health: &IssuingHealth) -> BufferedResponse {
    let body = serde_json::to_vec(health).expect("a flag and some words");
    reply(
        if health.issuing { 200 } else { 503 },
        JSON_MEDIA_TYPE,
        body,
        None,
    )
}

/// A snapshot of the metrics. Each has the label `role`.
pub struct MetricsScrape {
    registry: Registry,
    gauges: HashMap<&'static str, GaugeVec>,
    degraded: Vec<DegradedReport>,
}

impl MetricsScrape {
    /// Starts with the metrics that every process reports.
    fn new(role: &str, started: Instant, health: &IssuingHealth) -> Self {
        let role = HashMap::from([("role".to_owned(), role.to_owned())]);
        let mut this = Self {
            registry: Registry::new_custom(None, Some(role)).expect(WELL_FORMED),
            gauges: HashMap::new(),
            degraded: Vec::new(),
        };

        let build = [
            (
                "version",
                *VERSION.get().unwrap_or(&env!("CARGO_PKG_VERSION")),
            ),
            ("commit", COMMIT.get().copied().unwrap_or("unknown commit")),
        ];
        this.labelled_gauge(
            "dta_build_info",
            "Build information about the running program.",
            &build,
            1,
        );
        this.gauge(
            "dta_uptime_seconds",
            "Time since the process started.",
            started.elapsed().as_secs_f64(),
        );

        this.gauge(
            "dta_issuing",
            "Whether shares are issued right now.",
            health.issuing,
        );
        if let Some(reason) = &health.reason {
            this.labelled_gauge(
                "dta_not_issuing",
                "The reason why the D-TA is not issuing shares.",
                &[("reason", reason)],
                1,
            );
        }

        let lost = counter(
            "dta_log_lines_lost_total",
            "Log lines that could not be written to standard error.",
            &[],
        );
        lost.with_label_values::<&str>(&[])
            .inc_by(logging::lost_lines());
        this.register(&lost);
        this
    }

    pub fn gauge(&mut self, name: &'static str, help: &str, value: impl Into<f64>) {
        self.labelled_gauge(name, help, &[], value);
    }

    pub fn labelled_gauge(
        &mut self,
        name: &'static str,
        help: &str,
        labels: &[(&str, &str)],
        value: impl Into<f64>,
    ) {
        let (names, values): (Vec<_>, Vec<_>) = labels.iter().copied().unzip();
        let gauge = self.gauges.entry(name).or_insert_with(|| {
            let gauge = GaugeVec::new(Opts::new(name, help), &names).expect(WELL_FORMED);
            self.registry
                .register(Box::new(gauge.clone()))
                .expect(WELL_FORMED);
            gauge
        });
        gauge.with_label_values(&values).set(value.into());
    }

    /// A counter or a histogram that the process keeps.
    pub fn register(&mut self, collector: &(impl Collector + Clone + 'static)) {
        self.registry
            .register(Box::new(collector.clone()))
            .expect(WELL_FORMED);
    }

    /// Adds conditions to the gauge `dta_degraded`, and to the reply of [`DEGRADED_PATH`]. Each counts once.
    pub fn degraded(&mut self, conditions: impl IntoIterator<Item = DegradedReport>) {
        for report in conditions {
            if !self.degraded.contains(&report) {
                self.degraded.push(report);
            }
        }
    }

    fn into_text(mut self) -> String {
        const HELP: &str = "1 for each protection that has failed. `dta doctor` has the remedy.";
        let conditions = std::mem::take(&mut self.degraded);

        // The series without a condition keeps the metric present while the process is healthy.
        let none = [("condition", ""), ("level", "")];
        self.labelled_gauge("dta_degraded", HELP, &none, 0);
        for report in &conditions {
            let labels = [
                ("condition", report.condition.as_str()),
                ("level", report.level.name()),
            ];
            self.labelled_gauge("dta_degraded", HELP, &labels, 1);
        }

        TextEncoder
            .encode_to_string(&self.registry.gather())
            .expect(WELL_FORMED)
    }

    pub fn limit(&mut self, resource: &str, is_too_low: bool) {
        self.labelled_gauge(
            "dta_limit_too_low",
            "Whether a resource limit of the process is too low.",
            &[("resource", resource)],
            is_too_low,
        );
    }

    pub fn file_limit(&mut self, needed: u64) {
        self.limit("open-files", process::file_limit() < needed);
    }

    pub fn clock_difference(&mut self, seconds: Option<i64>) {
        self.gauge(
            "dta_clock_difference_seconds",
            "How far the clock is ahead of the customers' clocks.",
            seconds.unwrap_or(0) as f64,
        );
    }
}

pub fn counter(name: &str, help: &str, labels: &[&str]) -> IntCounterVec {
    IntCounterVec::new(Opts::new(name, help), labels).expect(WELL_FORMED)
}

/// Request metrics common to both processes.
#[derive(Debug)]
pub struct RequestMetrics {
    refused: IntCounterVec,
    latency: HistogramVec,
}

impl Default for RequestMetrics {
    fn default() -> Self {
        let latency = HistogramOpts::new(
            "dta_request_duration_seconds",
            "Time until the reply begins.",
        )
        .buckets(LATENCY_SECONDS.to_vec());

        Self {
            refused: counter(
                "dta_refused_total",
                "Requests that this process refused.",
                &["operation", "problem"],
            ),
            latency: HistogramVec::new(latency, &["operation"]).expect(WELL_FORMED),
        }
    }
}

impl RequestMetrics {
    /// `call` is `None` for a request that is not an API call.
    pub fn record_refusal(&self, call: Option<ApiCall>, problem: &Problem) {
        self.refused
            .with_label_values(&[
                call.map_or("other", ApiCall::operation),
                problem.kind().name(),
            ])
            .inc();
    }

    pub fn record_latency(&self, call: ApiCall, arrived: Instant) {
        self.latency
            .with_label_values(&[call.operation()])
            .observe(arrived.elapsed().as_secs_f64());
    }

    pub fn measure(&self, scrape: &mut MetricsScrape) {
        scrape.register(&self.refused);
        scrape.register(&self.latency);
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::Semaphore;

    use super::*;

    /// Each scrape adds a permit to `begun`, and then takes one from `may_end`.
    struct SlowProcess {
        begun: Semaphore,
        may_end: Semaphore,
    }

    impl MonitoredProcess for SlowProcess {
        const ROLE: &str = "slow";

        async fn health(self: &Arc<Self>) -> IssuingHealth {
            IssuingHealth::from_reason(None)
        }

        async fn measure(self: &Arc<Self>, _: &mut MetricsScrape) {
            self.begun.add_permits(1);
            self.may_end.acquire().await.unwrap().forget();
        }
    }

    #[test]
    fn a_cancelled_scrape_keeps_its_turn_until_it_ends() {
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        runtime.unwrap().block_on(async {
            let process = Arc::new(SlowProcess {
                begun: Semaphore::new(0),
                may_end: Semaphore::new(0),
            });
            let scraper = SerialScraper::new(Arc::clone(&process));

            for _ in 0..10 {
                assert!(scraper.scrape().now_or_never().is_none());
                tokio::task::yield_now().await;
            }
            assert_eq!(process.begun.available_permits(), 1);

            process.may_end.add_permits(2);
            assert_eq!(scraper.scrape().await.status(), 200);
        });
    }
}
