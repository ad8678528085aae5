//! The authority's interface to proxies: HTTP/2 over a Unix socket from a permitted user, and over mutual TLS from
//! other hosts.
//!
//! This module only transports requests and replies. [`ShareIssuer`] decides the answers, and does not deal with sockets.

use std::convert::Infallible;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::stream::{self, Stream, StreamExt};
use http_body_util::{Either, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper::{Method, Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::graceful::{GracefulShutdown, Watcher};
use serde::de::DeserializeOwned;
use server_support::http::{BodyFrameStream, ReplyBody, problem_reply, read_body, reply};
use server_support::monitoring::{SerialScraper, health_reply};
use server_support::process::ShutdownSignal;
use server_support::proxy_link::{
    CLOCK_PATH, HEALTH_PATH, INTERNAL_PREFIX, METRICS_PATH, REFUSALS_PATH, REGISTRY_PATH,
    RegistrySnapshot, SNAPSHOT_ACK_PATH, SnapshotAck,
};
use server_support::unix_socket::{AllowedUsers, BoundSocket};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::UnixStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use wire::api::JSON_MEDIA_TYPE;
use wire::{Problem, ProblemType};

use super::fast_path;
use super::remote_proxies::RemoteProxyListener;
use crate::issue::issuer::ShareIssuer;
use crate::registry::proxy_acks::{ProxyAcks, SnapshotSubscription};

const KEEP_ALIVE: Duration = Duration::from_secs(20);
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// Limit on concurrent connections, counted separately for local and remote ones. A remote proxy uses one, and a local
/// proxy two.
const MAX_CONNECTIONS: usize = 64;
/// Limit on snapshot streams per connection. A proxy needs one.
const MAX_SNAPSHOT_STREAMS: usize = 2;
const MAX_STREAMS: u32 = 1_024;
/// Flow-control windows in bytes, per body and per connection.
const BODY_WINDOW: u32 = 256 * 1024;
const LINK_WINDOW: u32 = 1024 * 1024;
const MAX_HEADER_BYTES: u32 = 32 * 1024;
/// A minute's report lists each problem type at most once.
const REPORT_LIMIT: usize = 4 * 1024;

/// Serves the proxies, and holds what each of their connections needs.
#[derive(Clone)]
pub(crate) struct ProxyLinkServer {
    pub(crate) issuer: Arc<ShareIssuer>,
    pub(crate) snapshots: watch::Receiver<Arc<RegistrySnapshot>>,
    pub(crate) acks: Arc<ProxyAcks>,
    pub(crate) metrics: SerialScraper,
    pub(crate) shutdown: ShutdownSignal,
}

impl ProxyLinkServer {
    /// Serves local proxies, and remote ones if there is a listener for them. At shutdown, lets requests in flight
    /// finish.
    pub(crate) async fn serve(
        self,
        socket: BoundSocket,
        users: AllowedUsers,
        remote: Option<RemoteProxyListener>,
    ) {
        let graceful = GracefulShutdown::new();
        let local = self.serve_local(socket, users, &graceful);
        let remote = async {
            if let Some(remote) = remote {
                remote.serve(&self, &graceful).await;
            }
        };
        tokio::join!(local, remote);

        if tokio::time::timeout(DRAIN_TIMEOUT, graceful.shutdown())
            .await
            .is_err()
        {
            tracing::warn!("cut off requests that did not finish in time");
        }
    }

    async fn serve_local(
        &self,
        mut socket: BoundSocket,
        users: AllowedUsers,
        graceful: &GracefulShutdown,
    ) {
        let slots = ProxyConnectionSlots::new();
        loop {
            let stream = tokio::select! {
                stream = socket.accept() => stream,
                () = self.shutdown.requested() => return,
            };

            if let Err(error) = users.admit(&stream) {
                tracing::warn!(%error, "refused a proxy connection");
                continue;
            }

            if let Some(reservation) = slots.try_acquire() {
                let connection = self.connection(reservation, None);
                tokio::spawn(connection.run_local(stream, graceful.watcher()));
            }
        }
    }

    /// A connection that occupies one slot and ends at `until`.
    pub(crate) fn connection(
        &self,
        reservation: OwnedSemaphorePermit,
        until: Option<Instant>,
    ) -> ProxyConnection {
        ProxyConnection {
            server: self.clone(),
            until,
            watchers: Arc::new(Semaphore::new(MAX_SNAPSHOT_STREAMS)),
            subscription: OnceLock::new(),
            _reservation: reservation,
        }
    }
}

/// Limits the number of connections of one kind, local or remote.
pub(crate) struct ProxyConnectionSlots(Arc<Semaphore>);

impl ProxyConnectionSlots {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Semaphore::new(MAX_CONNECTIONS)))
    }

    /// Takes a slot, if one is free.
    pub(crate) fn try_acquire(&self) -> Option<OwnedSemaphorePermit> {
        let reservation = Arc::clone(&self.0).try_acquire_owned().ok();
        if reservation.is_none() {
            tracing::warn!(
                "refused a connection: {MAX_CONNECTIONS} proxy connections are already open"
            );
        }
        reservation
    }
}

/// One proxy's connection.
pub(crate) struct ProxyConnection {
    server: ProxyLinkServer,
    /// When the connection ends, even with requests in flight.
    until: Option<Instant>,
    /// One permit per snapshot stream.
    watchers: Arc<Semaphore>,
    /// Set once the proxy subscribes to snapshots.
    subscription: OnceLock<SnapshotSubscription>,
    _reservation: OwnedSemaphorePermit,
}

impl ProxyConnection {
    /// Serves the fast path or HTTP/2, whichever the proxy begins with.
    async fn run_local(self, stream: UnixStream, watcher: Watcher) {
        let ProxyLinkServer {
            issuer, shutdown, ..
        } = &self.server;

        let is_fast_path = tokio::select! {
            is_fast_path = fast_path::is_requested(&stream) => is_fast_path,
            () = shutdown.requested() => return,
        };
        if !is_fast_path {
            return self.run(stream, watcher).await;
        }

        // Shutdown waits until `watcher` is dropped.
        if let Err(error) = fast_path::serve(issuer, stream, shutdown).await {
            tracing::debug!(%error, "a proxy's fast path ended");
        }
    }

    /// Answers requests until the proxy disconnects or the process stops.
    pub(crate) async fn run(
        self,
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        watcher: Watcher,
    ) {
        let until = self.until;
        let this = Arc::new(self);
        let service = service_fn(move |request| {
            let this = Arc::clone(&this);
            async move { Ok::<_, Infallible>(this.answer(request).await) }
        });

        let connection = http2::Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .max_concurrent_streams(MAX_STREAMS)
            .max_header_list_size(MAX_HEADER_BYTES)
            .initial_stream_window_size(BODY_WINDOW)
            .initial_connection_window_size(LINK_WINDOW)
            .keep_alive_interval(KEEP_ALIVE)
            .keep_alive_timeout(KEEP_ALIVE)
            .serve_connection(TokioIo::new(stream), service);

        tokio::select! {
            ended = watcher.watch(connection) => {
                if let Err(error) = ended {
                    tracing::debug!(%error, "a proxy's connection ended");
                }
            }
            () = sleep_until(until) => {
                tracing::info!("closing a proxy connection, so that the proxy presents its certificate again");
            }
        }
    }

    async fn answer(&self, request: Request<Incoming>) -> Response<ReplyBody> {
        if request.uri().path().starts_with(INTERNAL_PREFIX) {
            return self.answer_internal(request).await;
        }
        self.server.issuer.answer_request(request).await
    }

    async fn answer_internal(&self, request: Request<Incoming>) -> Response<ReplyBody> {
        let issuer = &self.server.issuer;
        match (request.method(), request.uri().path()) {
            (&Method::GET, REGISTRY_PATH) => match self.snapshots() {
                Ok(stream) => Response::new(Either::Right(StreamBody::new(stream))),
                Err(problem) => problem_reply(&problem).map(Either::Left),
            },
            (&Method::GET, HEALTH_PATH) => {
                health_reply(&issuer.status().health()).map(Either::Left)
            }
            (&Method::GET, METRICS_PATH) => self.server.metrics.scrape().await.map(Either::Left),
            (&Method::POST, REFUSALS_PATH) => {
                receive_report(request, |report| issuer.add_refusal_report(report)).await
            }
            (&Method::POST, CLOCK_PATH) => {
                receive_report(request, |report| {
                    issuer.status().record_clock_report(report);
                    Ok(())
                })
                .await
            }
            (&Method::POST, SNAPSHOT_ACK_PATH) => {
                receive_report(request, |SnapshotAck { number }| {
                    if let Some(subscription) = self.subscription.get() {
                        subscription.acknowledge(number);
                    }
                    Ok(())
                })
                .await
            }
            _ => {
                let problem = Problem::new(ProblemType::NotFound, "there is nothing at this path");
                problem_reply(&problem).map(Either::Left)
            }
        }
    }

    /// Opens a snapshot stream. Streams are limited, because each buffers a line that lists all keys.
    fn snapshots(&self) -> Result<BodyFrameStream, Problem> {
        let watcher = Arc::clone(&self.watchers).try_acquire_owned();
        let watcher = watcher.map_err(|_| {
            let detail = "this connection has reached its limit of snapshot streams";
            Problem::new(ProblemType::Overloaded, detail)
        })?;

        let acks = &self.server.acks;
        self.subscription.get_or_init(|| acks.subscribe());
        let shutdown = self.server.shutdown.clone();
        let lines = snapshot_lines(self.server.snapshots.clone(), watcher);

        // When the stream ends, the proxy treats the connection as closed and opens another. Requests in flight get
        // some time to finish.
        let last_call = self
            .until
            .map(|until| until.checked_sub(DRAIN_TIMEOUT).unwrap_or(until));
        let until = lines.take_until(async move {
            tokio::select! {
                () = shutdown.requested() => {}
                () = sleep_until(last_call) => {}
            }
        });
        Ok(Box::pin(until))
    }
}

/// Reads a proxy's report and hands it to `record`.
async fn receive_report<T: DeserializeOwned>(
    request: Request<Incoming>,
    record: impl FnOnce(T) -> Result<(), Problem>,
) -> Response<ReplyBody> {
    let parse = |body: Bytes| {
        serde_json::from_slice(&body)
            .map_err(|error| Problem::new(ProblemType::Malformed, error.to_string()))
    };

    let reply = match read_body(request.into_body(), REPORT_LIMIT)
        .await
        .and_then(parse)
        .and_then(record)
    {
        Ok(()) => reply(204, JSON_MEDIA_TYPE, Vec::new(), None),
        Err(problem) => problem_reply(&problem),
    };
    reply.map(Either::Left)
}

/// Waits until `at`, or for ever if it is `None`.
async fn sleep_until(at: Option<Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at.into()).await,
        None => std::future::pending().await,
    }
}

/// Sends the current snapshot at once, then one line after each change. The stream holds the permit until it is
/// dropped.
fn snapshot_lines(
    mut snapshots: watch::Receiver<Arc<RegistrySnapshot>>,
    permit: OwnedSemaphorePermit,
) -> impl Stream<Item = Result<Frame<Bytes>, Infallible>> {
    snapshots.mark_changed();
    stream::unfold((snapshots, permit), |(mut snapshots, permit)| async move {
        snapshots.changed().await.ok()?;
        let snapshot = Arc::clone(&snapshots.borrow_and_update());
        let mut line = serde_json::to_vec(&*snapshot).expect("a snapshot is plain JSON");
        line.push(b'\n');
        Some((Ok(Frame::data(Bytes::from(line))), (snapshots, permit)))
    })
}
