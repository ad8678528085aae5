//! The public side: accepts TCP, speaks TLS 1.3, then HTTP/1.1 or HTTP/2, within limits and timeouts.
//!
//! No peer can hold a place without using it: handshake, first request, headers and body each have
//! their time, and a connection without a request in work is closed after a while, over HTTP/2 too,
//! where a peer that answers pings would else keep it for ever. No address can take all places.

use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures_util::poll;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper::{Request, Version};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use hyper_util::server::graceful::{GracefulShutdown, Watcher};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;

use super::activity::{Activity, Work};
use super::config::Config;
use super::handler::{MAX_HEADER_BYTES, Proxy, Visitor};
use super::party::Party;
use crate::service::fair::{Fair, Limits, Place};
use crate::service::process::{Shutdown, cores};
use crate::service::seldom::Seldom;
use crate::service::tls::PublicServer;

/// Time that requests in flight get when the process is told to stop.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(20);
/// The pause after a failed `accept`, which mostly means that file descriptors have run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Header fields of one request.
const MAX_HEADERS: usize = 64;
/// HTTP/2 streams at once on one connection.
const MAX_STREAMS: u32 = 100;
/// HTTP/2 bytes of bodies that a connection may send before somebody reads them.
const WINDOW: u32 = 64 * 1024;
/// HTTP/2 streams that a peer opened and reset before anybody looked at them; one more ends the connection.
const MAX_RESETS_UNSEEN: usize = 20;
/// HTTP/2 streams that had to be reset for what the peer did on them; one more ends the connection.
const MAX_RESETS_EARNED: usize = 100;

/// How much time a peer gets for what.
#[derive(Clone, Copy, Debug)]
struct Patience {
    handshake: Duration,
    header: Duration,
    idle: Duration,
}

/// The public side before it runs.
pub(super) struct Door {
    pub(super) listener: TcpListener,
    pub(super) tls: Arc<PublicServer>,
    pub(super) proxy: Arc<Proxy>,
}

impl Door {
    /// Serves until shutdown is requested, then lets what is in flight finish.
    pub(super) async fn serve(self, config: &Config, shutdown: Shutdown) {
        let Self {
            listener,
            tls,
            proxy,
        } = self;
        let connections = Fair::of_cores(Limits {
            places: config.max_connections.get(),
            places_each: config.max_connections_per_address.get(),
            turns: cores(),
        });
        let patience = Patience {
            handshake: config.handshake_seconds.seconds(),
            header: config.header_seconds.seconds(),
            idle: config.idle_seconds.seconds(),
        };
        let graceful = GracefulShutdown::new();
        let protocols = Arc::new(Protocols::new(patience));
        let refused = Seldom::default();
        loop {
            let (stream, peer) = tokio::select! {
                accepted = accept(&listener) => accepted,
                () = shutdown.requested() => break,
            };
            let party = Party::Network(peer.ip().into());
            let Ok(place) = connections.enter(party, 1) else {
                if let Some(count) = refused.count() {
                    tracing::warn!(%peer, count, "connections are refused: there are too many");
                }
                continue;
            };
            let connection = Connection {
                tls: Arc::clone(&tls),
                proxy: Arc::clone(&proxy),
                protocols: Arc::clone(&protocols),
                patience,
                watcher: graceful.watcher(),
                from: peer.ip(),
                place,
            };
            tokio::spawn(connection.run(stream));
        }
        drop(listener);
        if tokio::time::timeout(DRAIN_TIMEOUT, graceful.shutdown())
            .await
            .is_err()
        {
            tracing::warn!("some requests did not finish in time and are cut off");
        }
    }
}

async fn accept(listener: &TcpListener) -> (TcpStream, SocketAddr) {
    loop {
        match listener.accept().await {
            Ok(accepted) => return accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// How each protocol is spoken; chosen by ALPN, never by guessing.
struct Protocols {
    http1: auto::Builder<TokioExecutor>,
    http2: auto::Builder<TokioExecutor>,
}

impl Protocols {
    fn new(patience: Patience) -> Self {
        let mut http1 = auto::Builder::new(TokioExecutor::new()).http1_only();
        http1
            .http1()
            .timer(TokioTimer::new())
            .header_read_timeout(patience.header)
            .max_headers(MAX_HEADERS)
            .max_buf_size(MAX_HEADER_BYTES as usize);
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
            .keep_alive_interval(patience.header)
            .keep_alive_timeout(patience.handshake);
        Self { http1, http2 }
    }

    fn speaking(&self, version: Version) -> &auto::Builder<TokioExecutor> {
        if version == Version::HTTP_2 {
            &self.http2
        } else {
            &self.http1
        }
    }
}

struct Connection {
    tls: Arc<PublicServer>,
    proxy: Arc<Proxy>,
    protocols: Arc<Protocols>,
    patience: Patience,
    watcher: Watcher,
    from: IpAddr,
    place: Place<Party>,
}

impl Connection {
    async fn run(self, stream: TcpStream) {
        // Replies are small; waiting to fill a packet would only delay them.
        let _ = stream.set_nodelay(true);
        let shaken = handshake(stream, self.tls, &self.place);
        let shaken = tokio::time::timeout(self.patience.handshake, shaken);
        let Ok(Ok(stream)) = shaken.await else {
            tracing::debug!("a TLS handshake failed or took too long");
            return;
        };
        let version = match stream.get_ref().1.alpn_protocol() {
            Some(b"h2") => Version::HTTP_2,
            _ => Version::HTTP_11,
        };
        let activity = Arc::new(Activity::new());
        let visitor = Arc::new(Visitor {
            from: self.from,
            place: self.place,
            activity: Arc::clone(&activity),
        });
        let proxy = self.proxy;
        let service = service_fn(move |request: Request<Incoming>| {
            let work = Work::begin(&visitor.activity);
            let (proxy, visitor) = (Arc::clone(&proxy), Arc::clone(&visitor));
            async move {
                let reply = proxy.handle(request, &visitor).await;
                drop(work);
                Ok::<_, Infallible>(reply)
            }
        });
        let connection = self
            .protocols
            .speaking(version)
            .serve_connection(TokioIo::new(stream), service);
        tokio::select! {
            result = self.watcher.watch(connection.into_owned()) => {
                if let Err(error) = result {
                    tracing::debug!(error, "a connection ended badly");
                }
            }
            () = activity.ends(self.patience.handshake, self.patience.idle) => {
                tracing::debug!("a connection on which nothing goes on is closed");
            }
        }
    }
}

/// The key exchange and the signature, which are made the moment the client's first message is there, take a
/// turn among all addresses.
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
