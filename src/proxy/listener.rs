//! The public side: accepts TCP, speaks TLS 1.3, then HTTP/1.1 or HTTP/2, within limits and timeouts.
//!
//! No peer can hold a place without using it: handshake, first request, headers and body each have
//! their time, and a connection without a request in work is closed after a while, over HTTP/2 too,
//! where a peer that answers pings would else keep it for ever. No address can take all places.

use std::convert::Infallible;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, select};
use futures_util::poll;
use hyper::Request;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;

use super::activity::{Activity, GRACE, Work};
use super::config::Config;
use super::handler::{MAX_HEADER_BYTES, Proxy, Tallies, Visitor};
use super::party::Party;
use super::settings::Settings;
use super::upstream::View;
use crate::service::fair::Place;
use crate::service::listen::Listeners;
use crate::service::process::Shutdown;
use crate::service::seldom::Seldom;
use crate::service::tls::PublicServer;

/// Time that requests in flight get when the process is told to stop.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(20);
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

/// The public side before it runs.
pub(super) struct Door {
    pub(super) listeners: Listeners,
    pub(super) settings: watch::Receiver<Arc<Settings>>,
    pub(super) views: watch::Receiver<Arc<View>>,
    pub(super) tallies: Arc<Tallies>,
}

impl Door {
    /// Serves until shutdown is requested, then lets what is in flight finish.
    pub(super) async fn serve(mut self, shutdown: Shutdown) {
        let (mut open, refused) = (JoinSet::new(), Seldom::default());
        loop {
            let (stream, peer) = tokio::select! {
                biased;
                () = shutdown.requested() => break,
                Some(_) = open.join_next() => continue,
                accepted = self.listeners.accept() => accepted,
            };
            let settings = Arc::clone(&self.settings.borrow());
            let Ok(place) = settings
                .connections
                .enter(Party::Network(peer.ip().into()), 1)
            else {
                if let Some(count) = refused.count() {
                    tracing::warn!(%peer, count, "connections are refused: there are too many");
                }
                continue;
            };
            let proxy = Proxy {
                public_authority: settings.target.public_authority.clone(),
                views: self.views.clone(),
                tallies: Arc::clone(&self.tallies),
                memory: settings.memory.clone(),
                body_time: settings.config.body_seconds.seconds(),
            };
            let connection = Connection {
                settings,
                proxy: Arc::new(proxy),
                shutdown: shutdown.clone(),
                from: peer.ip(),
                place,
            };
            open.spawn(connection.run(stream));
        }
        drop(self.listeners);
        let drained = async { while open.join_next().await.is_some() {} };
        if tokio::time::timeout(DRAIN_TIMEOUT, drained).await.is_err() {
            tracing::warn!("some requests did not finish in time and are cut off");
        }
    }
}

/// How a protocol is spoken; chosen by ALPN, never by guessing.
fn speaking(protocol: Option<&[u8]>, config: &Config) -> auto::Builder<TokioExecutor> {
    if protocol != Some(b"h2") {
        let mut http1 = auto::Builder::new(TokioExecutor::new()).http1_only();
        http1
            .http1()
            .timer(TokioTimer::new())
            .header_read_timeout(config.header_seconds.seconds())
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
        .keep_alive_interval(config.header_seconds.seconds())
        .keep_alive_timeout(config.handshake_seconds.seconds());
    http2
}

struct Connection {
    settings: Arc<Settings>,
    proxy: Arc<Proxy>,
    shutdown: Shutdown,
    from: IpAddr,
    place: Place<Party>,
}

impl Connection {
    async fn run(self, stream: TcpStream) {
        // Replies are small; waiting to fill a packet would only delay them.
        let _ = stream.set_nodelay(true);
        let config = &self.settings.config;
        let opening = config.handshake_seconds.seconds();
        let shaken = tokio::time::timeout(
            opening,
            handshake(stream, self.settings.tls.get(), &self.place),
        );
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
        let protocol = speaking(stream.get_ref().1.alpn_protocol(), config);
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
        let mut connection = pin!(
            protocol
                .serve_connection(TokioIo::new(stream), service)
                .into_owned()
        );
        // Whoever was accepted just before a stop is served: the next process will never see that connection.
        let stopping = async {
            self.shutdown.requested().await;
            activity.has_spoken().await;
        };
        tokio::select! {
            biased;
            result = &mut connection => {
                if let Err(error) = result {
                    tracing::debug!(error, "a connection ended badly");
                }
            }
            () = activity.ends(opening, config.idle_seconds.seconds()) => {
                tracing::debug!("a connection on which nothing goes on is closed");
            }
            () = stopping => {
                connection.as_mut().graceful_shutdown();
                select(connection, pin!(activity.is_drained())).await;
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
