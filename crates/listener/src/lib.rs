//! The public listener: TCP, TLS 1.3, then HTTP/1.1 or HTTP/2, with limits and timeouts.
//!
//! A peer cannot hold a slot without using it. The handshake, first request, headers and body each have a timeout. Idle
//! connections are closed, including HTTP/2 ones that only answer pings. No address can take all slots.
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

pub mod connection_activity;
mod eager_poll;
pub mod fairness_party;

use std::convert::Infallible;
use std::net::IpAddr;
use std::path::Path;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, LocalBoxFuture, join, select};
use futures_util::{FutureExt, poll};
use http::Response;
use hyper::Request;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use hyper_util::server::graceful::GracefulConnection;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;

use crate::connection_activity::{ConnectionActivity, InFlightRequestGuard, SHUTDOWN_GRACE};
use crate::eager_poll::poll_eagerly;
use crate::fairness_party::FairnessParty;
use server_support::certificates::{CertificateRequirements, ReloadingTlsConfig};
use server_support::config::RESERVED_FILE_DESCRIPTORS;
use server_support::fair_queue::{FairQueue, FairQueueLimits, Reservation};
use server_support::log_throttle::LogThrottle;
use server_support::process::{ShutdownSignal, check_file_limit, cores, file_limit};
use server_support::tcp_listeners::TcpListeners;
use server_support::tls::{MinTlsVersion, PemFileSetting, PublicTlsConfig, TlsError, TlsIdentity};
use server_support::type_erasure::{self, AsyncStream, BoxError, BoxedResponse, ResponseBody};

/// How long requests in flight may take to finish at shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(20);
/// The maximum number of header fields in one request.
const MAX_HEADERS: usize = 64;
/// The maximum number of concurrent HTTP/2 streams on one connection.
const MAX_STREAMS: u32 = 100;
/// How many body bytes an HTTP/2 connection may send before we read them.
const HTTP2_WINDOW: u32 = 64 * 1024;
/// Limit on HTTP/2 streams that a peer opens and resets before we accept them. One more ends the connection.
const MAX_PENDING_RESETS: usize = 20;
/// Limit on HTTP/2 streams reset through the peer's fault. One more ends the connection.
const MAX_ERROR_RESETS: usize = 100;

/// The connections of all peers that [`RequestHandler::expects`] denies. They stay only to hear their refusal.
const UNEXPECTED_PEER_LIMITS: FairQueueLimits = FairQueueLimits {
    capacity: 16,
    capacity_per_party: 2,
    turns: 1,
};

/// The maximum size of a request head, in bytes.
pub const MAX_HEADER_BYTES: u32 = 16 * 1024;

/// The handler for a connection's requests.
pub trait RequestHandler: Send + Sync + 'static {
    type Body: ResponseBody;

    fn handle(
        &self,
        request: Request<Incoming>,
        visitor: &ConnectedPeer,
    ) -> impl Future<Output = Response<Self::Body>> + Send;

    /// `false` if [`Self::handle`] refuses every request of this peer. Such a peer takes none of the others' capacity.
    fn expects(&self, _peer: IpAddr) -> bool {
        true
    }
}

impl<H: RequestHandler> RequestHandler for Arc<H> {
    type Body = H::Body;

    async fn handle(
        &self,
        request: Request<Incoming>,
        connected_peer: &ConnectedPeer,
    ) -> Response<H::Body> {
        H::handle(self, request, connected_peer).await
    }

    fn expects(&self, peer: IpAddr) -> bool {
        H::expects(self, peer)
    }
}

/// A [`RequestHandler`] of any type, so that the listener is compiled once. See [`server_support::type_erasure`].
trait DynRequestHandler: Send + Sync {
    fn respond<'a>(
        &'a self,
        request: Request<Incoming>,
        visitor: &'a ConnectedPeer,
    ) -> BoxFuture<'a, BoxedResponse>;

    fn is_expected(&self, peer: IpAddr) -> bool;
}

impl<H: RequestHandler> DynRequestHandler for H {
    fn respond<'a>(
        &'a self,
        request: Request<Incoming>,
        connected_peer: &'a ConnectedPeer,
    ) -> BoxFuture<'a, BoxedResponse> {
        self.handle(request, connected_peer)
            .map(type_erasure::response)
            .boxed()
    }

    fn is_expected(&self, peer: IpAddr) -> bool {
        self.expects(peer)
    }
}

/// The peer of one connection.
#[derive(Debug)]
pub struct ConnectedPeer {
    pub address: IpAddr,
    /// The connection's reservation. Its turns cover the work done before authentication.
    pub reservation: Reservation<FairnessParty>,
    pub activity: Arc<ConnectionActivity>,
}

/// A connection's limits, fixed when it opens.
pub struct ConnectionSettings {
    pub connections: Arc<FairQueue<FairnessParty>>,
    /// `None`: plain HTTP/1.1.
    pub tls: Option<Arc<PublicTlsConfig>>,
    /// The time limit for the handshake, and again for the first request.
    pub opening_timeout: Duration,
    pub header_timeout: Duration,
    pub idle_timeout: Duration,
}

/// A queue with capacity for `all` connections, of which one address may have `each`.
pub fn connection_queue(all: u32, each: u32) -> Arc<FairQueue<FairnessParty>> {
    check_file_limit(u64::from(all) + RESERVED_FILE_DESCRIPTORS);

    // Public connections must not use up the file descriptors needed to reach the private process.
    let possible = file_limit()
        .saturating_sub(RESERVED_FILE_DESCRIPTORS)
        .max(file_limit() / 2);

    FairQueue::for_cores(FairQueueLimits {
        capacity: all.min(possible.try_into().unwrap_or(u32::MAX)),
        capacity_per_party: each,
        turns: cores(),
    })
}

/// Loads `tls_cert` and `tls_key`, and reloads them when they are renewed.
pub fn load_certificate(
    chain: &Path,
    key: &Path,
    callers: CertificateRequirements,
    min_version: MinTlsVersion,
) -> Result<Arc<ReloadingTlsConfig<Arc<PublicTlsConfig>>>, TlsError> {
    let files =
        [("tls_cert", chain), ("tls_key", key)].map(|(key, path)| PemFileSetting { key, path });

    fn server(
        identity: &TlsIdentity,
        min_version: MinTlsVersion,
    ) -> Result<Arc<PublicTlsConfig>, TlsError> {
        PublicTlsConfig::new(identity, min_version).map(Arc::new)
    }

    match min_version {
        MinTlsVersion::Tls12 => {
            ReloadingTlsConfig::load_and_watch(&files, Some(callers), |own, _| {
                server(&own, MinTlsVersion::Tls12)
            })
        }
        MinTlsVersion::Tls13 => {
            ReloadingTlsConfig::load_and_watch(&files, Some(callers), |own, _| {
                server(&own, MinTlsVersion::Tls13)
            })
        }
    }
}

/// Serves until shutdown is requested, then lets what is in flight finish.
pub async fn serve<H: RequestHandler>(
    listeners: TcpListeners,
    shutdown: ShutdownSignal,
    current: impl Fn() -> (ConnectionSettings, H),
) {
    let current = || {
        let (settings, handler) = current();
        (settings, Arc::new(handler) as Arc<dyn DynRequestHandler>)
    };
    accept(listeners, shutdown, &current).await;
}

/// Returns the limits and the handler for a connection that opens now.
type CurrentSettings<'a> = &'a dyn Fn() -> (ConnectionSettings, Arc<dyn DynRequestHandler>);

fn accept(
    listeners: TcpListeners,
    shutdown: ShutdownSignal,
    current: CurrentSettings<'_>,
) -> LocalBoxFuture<'_, ()> {
    Box::pin(accept_loop(listeners, shutdown, current))
}

async fn accept_loop(
    mut listeners: TcpListeners,
    shutdown: ShutdownSignal,
    current: CurrentSettings<'_>,
) {
    let mut open = JoinSet::new();
    let refused = LogThrottle::default();
    let unexpected = FairQueue::new(UNEXPECTED_PEER_LIMITS);

    loop {
        let (stream, peer) = tokio::select! {
            biased;
            () = shutdown.requested() => break,
            Some(_) = open.join_next() => continue,
            accepted = listeners.accept() => accepted,
        };

        let (settings, handler) = current();
        let queue = match handler.is_expected(peer.ip()) {
            true => &settings.connections,
            false => &unexpected,
        };
        let Ok(reservation) = queue.try_reserve(FairnessParty::Network(peer.ip().into()), 1) else {
            if let Some(count) = refused.count() {
                tracing::warn!(%peer, count, "refused connections: too many are open");
            }
            continue;
        };

        let connection = AcceptedConnection {
            settings,
            handler,
            shutdown: shutdown.clone(),
            address: peer.ip(),
            reservation,
        };
        open.spawn(connection.run(stream));
    }

    drop(listeners);
    let drained = async { while open.join_next().await.is_some() {} };
    if tokio::time::timeout(DRAIN_TIMEOUT, drained).await.is_err() {
        tracing::warn!("cut off requests that did not finish in time");
    }
}

/// The HTTP settings for a protocol. ALPN selects the protocol; it is never guessed.
fn http_builder(
    protocol: Option<&[u8]>,
    settings: &ConnectionSettings,
) -> auto::Builder<TokioExecutor> {
    if protocol != Some(b"h2") {
        let mut http1 = auto::Builder::new(TokioExecutor::new()).http1_only();
        http1
            .http1()
            .timer(TokioTimer::new())
            .header_read_timeout(settings.header_timeout)
            .max_headers(MAX_HEADERS)
            .max_buf_size(MAX_HEADER_BYTES as usize);
        return http1;
    }

    let mut http2 = auto::Builder::new(TokioExecutor::new()).http2_only();
    http2
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(MAX_STREAMS)
        .max_header_list_size(MAX_HEADER_BYTES)
        .initial_stream_window_size(HTTP2_WINDOW)
        .initial_connection_window_size(HTTP2_WINDOW)
        .max_send_buf_size(HTTP2_WINDOW as usize)
        .max_pending_accept_reset_streams(MAX_PENDING_RESETS)
        .max_local_error_reset_streams(MAX_ERROR_RESETS)
        .keep_alive_interval(settings.header_timeout)
        .keep_alive_timeout(settings.opening_timeout);
    http2
}

struct AcceptedConnection {
    settings: ConnectionSettings,
    handler: Arc<dyn DynRequestHandler>,
    shutdown: ShutdownSignal,
    address: IpAddr,
    reservation: Reservation<FairnessParty>,
}

impl AcceptedConnection {
    async fn run(self, stream: TcpStream) {
        // Replies are small; waiting to fill a packet would only delay them.
        #[expect(
            clippy::let_underscore_must_use,
            reason = "without this option, replies are only slower"
        )]
        let _ = stream.set_nodelay(true);

        let Some(tls) = self.settings.tls.clone() else {
            let protocol = http_builder(None, &self.settings);
            return self.serve_requests(Box::new(stream), protocol).await;
        };

        let outcome = tokio::time::timeout(
            self.settings.opening_timeout,
            handshake(stream, tls, &self.reservation),
        );
        let given_up = join(
            self.shutdown.requested(),
            tokio::time::sleep(SHUTDOWN_GRACE),
        );
        let outcome = tokio::select! {
            biased;
            outcome = outcome => outcome,
            _ = given_up => return,
        };
        let Ok(Ok(stream)) = outcome else {
            tracing::debug!("a TLS handshake failed or took too long");
            return;
        };

        let protocol = http_builder(stream.get_ref().1.alpn_protocol(), &self.settings);
        self.serve_requests(Box::new(stream), protocol).await;
    }

    async fn serve_requests(
        self,
        stream: Box<dyn AsyncStream>,
        protocol: auto::Builder<TokioExecutor>,
    ) {
        let activity = Arc::new(ConnectionActivity::default());
        let connected_peer = Arc::new(ConnectedPeer {
            address: self.address,
            reservation: self.reservation,
            activity: Arc::clone(&activity),
        });
        let mut connection = serve_http(stream, &protocol, self.handler, connected_peer);

        // Serve a connection accepted just before shutdown: the next process will never see it.
        let stopping = async {
            self.shutdown.requested().await;
            activity.wait_for_first_request().await;
        };

        tokio::select! {
            biased;
            result = poll_eagerly(&mut connection) => {
                if let Err(error) = result {
                    tracing::debug!(error, "a connection ended with an error");
                }
            }
            () = activity.wait_until_idle(self.settings.opening_timeout, self.settings.idle_timeout) => {
                tracing::debug!("closed an idle connection");
            }
            () = stopping => {
                connection.as_mut().graceful_shutdown();
                select(connection, pin!(activity.wait_until_drained())).await;
            }
        }
    }
}

/// Serves a connection's requests when it is polled.
type HttpConnection =
    Pin<Box<dyn GracefulConnection<Error = BoxError, Output = Result<(), BoxError>> + Send>>;

fn serve_http(
    stream: Box<dyn AsyncStream>,
    protocol: &auto::Builder<TokioExecutor>,
    handler: Arc<dyn DynRequestHandler>,
    connected_peer: Arc<ConnectedPeer>,
) -> HttpConnection {
    let service = service_fn(move |request: Request<Incoming>| {
        let in_flight = InFlightRequestGuard::begin(&connected_peer.activity);
        let handler = Arc::clone(&handler);
        let connected_peer = Arc::clone(&connected_peer);
        async move {
            let reply = handler.respond(request, &connected_peer).await;
            drop(in_flight);
            Ok::<_, Infallible>(reply)
        }
    });

    let connection = protocol.serve_connection(TokioIo::new(stream), service);
    Box::pin(connection.into_owned())
}

/// Addresses take turns for the key exchange and the signature, which are computed once the client's first message
/// arrives.
async fn handshake(
    stream: TcpStream,
    tls: Arc<PublicTlsConfig>,
    reservation: &Reservation<FairnessParty>,
) -> std::io::Result<TlsStream<TcpStream>> {
    let start = LazyConfigAcceptor::new(Default::default(), stream).await?;
    let config = tls.config_for(&start.client_hello());
    let mut accept = start.into_stream(config);

    let turn = reservation.turn().await;
    let computed = poll!(&mut accept);
    drop(turn);

    match computed {
        std::task::Poll::Ready(done) => done,
        std::task::Poll::Pending => accept.await,
    }
}
