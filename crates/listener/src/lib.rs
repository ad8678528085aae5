//! The public listener: TCP, TLS 1.3, then HTTP/1.1 or HTTP/2, with limits and timeouts.
//!
//! A peer cannot hold a slot without using it. The handshake, first request, headers and body each have a timeout. Idle
//! connections are closed, including HTTP/2 ones that only answer pings. No address can take all slots.
#![forbid(unsafe_code)]

pub mod activity;
mod eager;
pub mod party;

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

use crate::activity::{Activity, GRACE, Work};
use crate::eager::eagerly;
use crate::party::Party;
use server_support::boxed::{self, BoxError, BoxedResponse, ResponseBody, Transport};
use server_support::certificates::{Callers, Renewed};
use server_support::config::OTHER_FILES;
use server_support::fair::{Fair, Limits, Place};
use server_support::listen::Listeners;
use server_support::process::{Shutdown, check_file_limit, cores, file_limit};
use server_support::seldom::Seldom;
use server_support::tls::{Identity, Oldest, Pem, PublicServer, TlsError};

/// How long requests in flight may take to finish at shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(20);
/// The maximum number of header fields in one request.
const MAX_HEADERS: usize = 64;
/// The maximum number of concurrent HTTP/2 streams on one connection.
const MAX_STREAMS: u32 = 100;
/// How many body bytes an HTTP/2 connection may send before we read them.
const WINDOW: u32 = 64 * 1024;
/// Limit on HTTP/2 streams that a peer opens and resets before we accept them. One more ends the connection.
const MAX_RESETS_UNSEEN: usize = 20;
/// Limit on HTTP/2 streams reset through the peer's fault. One more ends the connection.
const MAX_RESETS_EARNED: usize = 100;

/// The connections of all peers that [`Host::expects`] denies. They stay only to hear their refusal.
const UNEXPECTED: Limits = Limits {
    places: 16,
    places_each: 2,
    turns: 1,
};

/// The maximum size of a request head, in bytes.
pub const MAX_HEADER_BYTES: u32 = 16 * 1024;

/// The handler for a connection's requests.
pub trait Host: Send + Sync + 'static {
    type Body: ResponseBody;

    fn handle(
        &self,
        request: Request<Incoming>,
        visitor: &Visitor,
    ) -> impl Future<Output = Response<Self::Body>> + Send;

    /// `false` if [`Self::handle`] refuses every request of this peer. Such a peer takes none of the others' capacity.
    fn expects(&self, _peer: IpAddr) -> bool {
        true
    }
}

impl<H: Host> Host for Arc<H> {
    type Body = H::Body;

    async fn handle(&self, request: Request<Incoming>, visitor: &Visitor) -> Response<H::Body> {
        H::handle(self, request, visitor).await
    }

    fn expects(&self, peer: IpAddr) -> bool {
        H::expects(self, peer)
    }
}

/// A [`Host`] of any type, so that the listener is compiled once. See [`server_support::boxed`].
trait AnyHost: Send + Sync {
    fn respond<'a>(
        &'a self,
        request: Request<Incoming>,
        visitor: &'a Visitor,
    ) -> BoxFuture<'a, BoxedResponse>;

    fn is_expected(&self, peer: IpAddr) -> bool;
}

impl<H: Host> AnyHost for H {
    fn respond<'a>(
        &'a self,
        request: Request<Incoming>,
        visitor: &'a Visitor,
    ) -> BoxFuture<'a, BoxedResponse> {
        self.handle(request, visitor).map(boxed::response).boxed()
    }

    fn is_expected(&self, peer: IpAddr) -> bool {
        self.expects(peer)
    }
}

/// The peer of one connection.
#[derive(Debug)]
pub struct Visitor {
    pub from: IpAddr,
    /// The connection's reservation. Its turns cover the work done before authentication.
    pub place: Place<Party>,
    pub activity: Arc<Activity>,
}

/// A connection's limits, fixed when it opens.
pub struct Terms {
    pub connections: Arc<Fair<Party>>,
    /// `None`: plain HTTP/1.1.
    pub tls: Option<Arc<PublicServer>>,
    /// The time limit for the handshake, and again for the first request.
    pub opening: Duration,
    pub header: Duration,
    pub idle: Duration,
}

/// A queue with capacity for `all` connections, of which one address may have `each`.
pub fn places(all: u32, each: u32) -> Arc<Fair<Party>> {
    check_file_limit(u64::from(all) + OTHER_FILES);

    // Public connections must not use up the file descriptors needed to reach the private process.
    let possible = file_limit()
        .saturating_sub(OTHER_FILES)
        .max(file_limit() / 2);

    Fair::of_cores(Limits {
        places: all.min(possible.try_into().unwrap_or(u32::MAX)),
        places_each: each,
        turns: cores(),
    })
}

/// Loads `tls_cert` and `tls_key`, and reloads them when they are renewed.
pub fn certificate(
    chain: &Path,
    key: &Path,
    callers: Callers,
    oldest: Oldest,
) -> Result<Arc<Renewed<Arc<PublicServer>>>, TlsError> {
    let files = [("tls_cert", chain), ("tls_key", key)].map(|(key, path)| Pem { key, path });

    fn server(identity: &Identity, oldest: Oldest) -> Result<Arc<PublicServer>, TlsError> {
        PublicServer::new(identity, oldest).map(Arc::new)
    }

    match oldest {
        Oldest::Tls12 => Renewed::read(&files, Some(callers), |own, _| server(&own, Oldest::Tls12)),
        Oldest::Tls13 => Renewed::read(&files, Some(callers), |own, _| server(&own, Oldest::Tls13)),
    }
}

/// Serves until shutdown is requested, then lets what is in flight finish.
pub async fn serve<H: Host>(
    listeners: Listeners,
    shutdown: Shutdown,
    current: impl Fn() -> (Terms, H),
) {
    let current = || {
        let (terms, host) = current();
        (terms, Arc::new(host) as Arc<dyn AnyHost>)
    };
    accept(listeners, shutdown, &current).await;
}

/// Returns the limits and the handler for a connection that opens now.
type CurrentSettings<'a> = &'a dyn Fn() -> (Terms, Arc<dyn AnyHost>);

fn accept(
    listeners: Listeners,
    shutdown: Shutdown,
    current: CurrentSettings<'_>,
) -> LocalBoxFuture<'_, ()> {
    Box::pin(accept_loop(listeners, shutdown, current))
}

async fn accept_loop(mut listeners: Listeners, shutdown: Shutdown, current: CurrentSettings<'_>) {
    let mut open = JoinSet::new();
    let refused = Seldom::default();
    let unexpected = Fair::new(UNEXPECTED);

    loop {
        let (stream, peer) = tokio::select! {
            biased;
            () = shutdown.requested() => break,
            Some(_) = open.join_next() => continue,
            accepted = listeners.accept() => accepted,
        };

        let (terms, host) = current();
        let places = match host.is_expected(peer.ip()) {
            true => &terms.connections,
            false => &unexpected,
        };
        let Ok(place) = places.enter(Party::Network(peer.ip().into()), 1) else {
            if let Some(count) = refused.count() {
                tracing::warn!(%peer, count, "refused connections: too many are open");
            }
            continue;
        };

        let connection = Connection {
            terms,
            host,
            shutdown: shutdown.clone(),
            from: peer.ip(),
            place,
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
fn speaking(protocol: Option<&[u8]>, terms: &Terms) -> auto::Builder<TokioExecutor> {
    if protocol != Some(b"h2") {
        let mut http1 = auto::Builder::new(TokioExecutor::new()).http1_only();
        http1
            .http1()
            .timer(TokioTimer::new())
            .header_read_timeout(terms.header)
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
        .initial_stream_window_size(WINDOW)
        .initial_connection_window_size(WINDOW)
        .max_send_buf_size(WINDOW as usize)
        .max_pending_accept_reset_streams(MAX_RESETS_UNSEEN)
        .max_local_error_reset_streams(MAX_RESETS_EARNED)
        .keep_alive_interval(terms.header)
        .keep_alive_timeout(terms.opening);
    http2
}

struct Connection {
    terms: Terms,
    host: Arc<dyn AnyHost>,
    shutdown: Shutdown,
    from: IpAddr,
    place: Place<Party>,
}

impl Connection {
    async fn run(self, stream: TcpStream) {
        // Replies are small; waiting to fill a packet would only delay them.
        let _ = stream.set_nodelay(true);

        let Some(tls) = self.terms.tls.clone() else {
            let protocol = speaking(None, &self.terms);
            return self.converse(Box::new(stream), protocol).await;
        };

        let shaken = tokio::time::timeout(self.terms.opening, handshake(stream, tls, &self.place));
        let given_up = join(self.shutdown.requested(), tokio::time::sleep(GRACE));
        let shaken = tokio::select! {
            biased;
            shaken = shaken => shaken,
            _ = given_up => return,
        };
        let Ok(Ok(stream)) = shaken else {
            tracing::debug!("a TLS handshake failed or took too long");
            return;
        };

        let protocol = speaking(stream.get_ref().1.alpn_protocol(), &self.terms);
        self.converse(Box::new(stream), protocol).await;
    }

    async fn converse(self, stream: Box<dyn Transport>, protocol: auto::Builder<TokioExecutor>) {
        let activity = Arc::new(Activity::default());
        let visitor = Arc::new(Visitor {
            from: self.from,
            place: self.place,
            activity: Arc::clone(&activity),
        });
        let mut connection = serve_http(stream, &protocol, self.host, visitor);

        // Serve a connection accepted just before shutdown: the next process will never see it.
        let stopping = async {
            self.shutdown.requested().await;
            activity.has_spoken().await;
        };

        tokio::select! {
            biased;
            result = eagerly(&mut connection) => {
                if let Err(error) = result {
                    tracing::debug!(error, "a connection ended with an error");
                }
            }
            () = activity.ends(self.terms.opening, self.terms.idle) => {
                tracing::debug!("closed an idle connection");
            }
            () = stopping => {
                connection.as_mut().graceful_shutdown();
                select(connection, pin!(activity.is_drained())).await;
            }
        }
    }
}

/// Serves a connection's requests when it is polled.
type HttpConnection =
    Pin<Box<dyn GracefulConnection<Error = BoxError, Output = Result<(), BoxError>> + Send>>;

fn serve_http(
    stream: Box<dyn Transport>,
    protocol: &auto::Builder<TokioExecutor>,
    host: Arc<dyn AnyHost>,
    visitor: Arc<Visitor>,
) -> HttpConnection {
    let service = service_fn(move |request: Request<Incoming>| {
        let work = Work::begin(&visitor.activity);
        let host = Arc::clone(&host);
        let visitor = Arc::clone(&visitor);
        async move {
            let reply = host.respond(request, &visitor).await;
            drop(work);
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
    tls: Arc<PublicServer>,
    place: &Place<Party>,
) -> std::io::Result<TlsStream<TcpStream>> {
    let start = LazyConfigAcceptor::new(Default::default(), stream).await?;
    let config = tls.config_for(&start.client_hello());
    let mut accept = start.into_stream(config);

    let turn = place.turn().await;
    let computed = poll!(&mut accept);
    drop(turn);

    match computed {
        std::task::Poll::Ready(done) => done,
        std::task::Poll::Pending => accept.await,
    }
}
