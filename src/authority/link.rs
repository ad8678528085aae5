//! The proxies' side of the authority: HTTP/2 over a Unix socket from a permitted user, and over mutual TLS
//! from other hosts.
//!
//! This file moves requests and replies; what is answered is decided in [`Issuer`], which knows
//! nothing of sockets.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::select;
use futures_util::stream::{self, Stream, StreamExt};
use http_body_util::{BodyExt, BodyStream, Either, Full, StreamBody};
use hyper::body::{Body, Frame, Incoming};
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper::{Method, Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::graceful::{GracefulShutdown, Watcher};
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tracing::{Instrument, Span};
use wire::api::JSON_MEDIA_TYPE;
use wire::{Problem, ProblemType};

use super::issuer::Issuer;
use super::remote::RemoteProxies;
use super::seen::{Follower, Seen};
use crate::service::http::{Frames, ReplyBody, problem_reply, read_body, reply};
use crate::service::http::{REQUEST_ID, request_span, without_body};
use crate::service::lane::{Message, Outgoing, Reader, is_short};
use crate::service::link::{
    CLOCK_PATH, HEALTH_PATH, INTERNAL_PREFIX, LANE_PATH, REFUSALS_PATH, REGISTRY_PATH, SEEN_PATH,
    SeenReport, Snapshot,
};
use crate::service::monitor::health_reply;
use crate::service::process::Shutdown;
use crate::service::routes::Call;
use crate::service::unix::{AllowedUsers, BoundSocket};

const KEEP_ALIVE: Duration = Duration::from_secs(20);
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// The most connections at once, of each kind; a proxy has one.
const MAX_CONNECTIONS: usize = 64;
/// The most streams of snapshots on one connection; a proxy reads one.
const MAX_SNAPSHOT_STREAMS: usize = 2;
const MAX_STREAMS: u32 = 1_024;
/// Flow-control windows in bytes, per body and per connection.
const BODY_WINDOW: u32 = 256 * 1024;
const LINK_WINDOW: u32 = 1024 * 1024;
const MAX_HEADER_BYTES: u32 = 32 * 1024;
/// A report of one minute names each problem type at most once.
const REPORT_LIMIT: usize = 4 * 1024;

/// What every connection needs.
#[derive(Clone)]
pub(crate) struct Proxies {
    pub(crate) issuer: Arc<Issuer>,
    pub(crate) snapshots: watch::Receiver<Arc<Snapshot>>,
    pub(super) seen: Arc<Seen>,
    pub(crate) shutdown: Shutdown,
}

impl Proxies {
    /// Serves proxies on this host and, where there is a listener for them, on others, until shutdown is
    /// requested; then lets what is in flight finish.
    pub(crate) async fn serve(
        self,
        socket: BoundSocket,
        users: AllowedUsers,
        remote: Option<RemoteProxies>,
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
            tracing::warn!("some requests did not finish in time and are cut off");
        }
    }

    async fn serve_local(
        &self,
        mut socket: BoundSocket,
        users: AllowedUsers,
        graceful: &GracefulShutdown,
    ) {
        let places = Places::new();
        loop {
            let stream = tokio::select! {
                stream = socket.accept() => stream,
                () = self.shutdown.requested() => return,
            };
            if let Err(error) = users.admit(&stream) {
                tracing::warn!(%error, "a proxy's connection is refused");
                continue;
            }
            if let Some(place) = places.take() {
                tokio::spawn(self.connection(place, None).run(stream, graceful.watcher()));
            }
        }
    }

    /// A connection that has its place, until its time is over.
    pub(super) fn connection(
        &self,
        place: OwnedSemaphorePermit,
        until: Option<Instant>,
    ) -> Connection {
        Connection {
            proxies: self.clone(),
            until,
            watchers: Arc::new(Semaphore::new(MAX_SNAPSHOT_STREAMS)),
            follower: OnceLock::new(),
            has_lane: AtomicBool::new(false),
            _place: place,
        }
    }
}

/// Places for connections of one kind.
pub(super) struct Places(Arc<Semaphore>);

impl Places {
    pub(super) fn new() -> Self {
        Self(Arc::new(Semaphore::new(MAX_CONNECTIONS)))
    }

    /// One, if one is free.
    pub(super) fn take(&self) -> Option<OwnedSemaphorePermit> {
        let place = Arc::clone(&self.0).try_acquire_owned().ok();
        if place.is_none() {
            tracing::warn!("a connection is refused: there are {MAX_CONNECTIONS} of proxies");
        }
        place
    }
}

/// One proxy's connection.
pub(super) struct Connection {
    proxies: Proxies,
    /// When it ends, whatever is in flight.
    until: Option<Instant>,
    /// One for each stream of snapshots.
    watchers: Arc<Semaphore>,
    /// There once it follows the snapshots.
    follower: OnceLock<Follower>,
    /// It gets only one.
    has_lane: AtomicBool,
    _place: OwnedSemaphorePermit,
}

impl Connection {
    /// Answers requests until the other side goes or the process is to stop.
    pub(super) async fn run(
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
            () = moment(until) => {
                tracing::info!("a proxy's connection ends, so that it shows its certificate anew");
            }
        }
    }

    async fn answer(&self, request: Request<Incoming>) -> Response<ReplyBody> {
        if request.uri().path().starts_with(INTERNAL_PREFIX) {
            return self.answer_internal(request).await;
        }
        answer_call(&self.proxies.issuer, request).await
    }

    async fn answer_internal(&self, request: Request<Incoming>) -> Response<ReplyBody> {
        let issuer = &self.proxies.issuer;
        match (request.method(), request.uri().path()) {
            (&Method::GET, REGISTRY_PATH) => match self.snapshots() {
                Ok(stream) => Response::new(Either::Right(StreamBody::new(stream))),
                Err(problem) => problem_reply(&problem).map(Either::Left),
            },
            (&Method::POST, LANE_PATH) if !self.has_lane.swap(true, Ordering::Relaxed) => {
                Response::new(Either::Right(StreamBody::new(
                    self.lane(request.into_body()),
                )))
            }
            (&Method::GET, HEALTH_PATH) => {
                health_reply(&issuer.status().health()).map(Either::Left)
            }
            (&Method::POST, REFUSALS_PATH) => {
                take(request, |report| issuer.take_refusals(report)).await
            }
            (&Method::POST, CLOCK_PATH) => {
                take(request, |report| {
                    issuer.status().note_clocks(report);
                    Ok(())
                })
                .await
            }
            (&Method::POST, SEEN_PATH) => {
                take(request, |SeenReport { number }| {
                    if let Some(follower) = self.follower.get() {
                        follower.note(number);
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

    /// At a stop it takes no more requests, and ends after the last reply.
    fn lane(&self, requests: Incoming) -> Frames {
        let (replies, body) = Outgoing::new();
        let served = serve_lane(Arc::clone(&self.proxies.issuer), requests, replies);
        let shutdown = self.proxies.shutdown.clone();
        tokio::spawn(async move {
            select(pin!(served), pin!(shutdown.requested())).await;
        });
        Box::pin(BodyStream::new(body))
    }

    /// The stream of snapshots. Each holds a line of all keys, so there are few.
    fn snapshots(&self) -> Result<Frames, Problem> {
        let watcher = Arc::clone(&self.watchers).try_acquire_owned();
        let watcher = watcher.map_err(|_| {
            let detail = "this connection has its streams of snapshots";
            Problem::new(ProblemType::Overloaded, detail)
        })?;
        let seen = &self.proxies.seen;
        self.follower.get_or_init(|| seen.follow());
        let shutdown = self.proxies.shutdown.clone();
        let lines = snapshot_lines(self.proxies.snapshots.clone(), watcher);
        // When the stream ends, the proxy treats the connection as closed and opens another. Requests in flight get
        // some time to finish.
        let last_call = self
            .until
            .map(|until| until.checked_sub(DRAIN_TIMEOUT).unwrap_or(until));
        let until = lines.take_until(async move {
            tokio::select! {
                () = shutdown.requested() => {}
                () = moment(last_call) => {}
            }
        });
        Ok(Box::pin(until))
    }
}

async fn answer_call<B>(issuer: &Arc<Issuer>, request: Request<B>) -> Response<ReplyBody>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    let call = match Call::find(request.method(), request.uri().path()) {
        Ok(call) => call,
        Err(problem) => return issuer.refuse_unsigned(&problem).map(Either::Left),
    };
    let (mut head, body) = request.into_parts();
    let span = head
        .headers
        .remove(REQUEST_ID)
        .map_or_else(Span::none, |id| request_span(&id));
    let is_head = head.method == Method::HEAD;
    let reply = issuer.answer(call, head, body).instrument(span).await;
    if is_head {
        without_body(reply).map(Either::Left)
    } else {
        reply
    }
}

/// Answers a lane's requests concurrently. Reads more only while there is room for a reply, and stops at a request that
/// does not belong on a lane.
async fn serve_lane(
    issuer: Arc<Issuer>,
    body: Incoming,
    replies: mpsc::Sender<Message>,
) -> Option<Infallible> {
    let mut requests = Reader::new(body);
    loop {
        let room = replies.clone().reserve_owned().await.ok()?;
        let Message {
            id,
            start,
            fields,
            body,
        } = requests
            .next()
            .await
            .filter(|one| is_short(&one.fields, &one.body))?;
        let mut request = Request::post(&start[..]).body(Full::new(body)).ok()?;
        *request.headers_mut() = fields;
        let issuer = Arc::clone(&issuer);
        tokio::spawn(async move {
            let (head, body) = answer_call(&issuer, request).await.into_parts();
            let start = Bytes::copy_from_slice(head.status.as_str().as_bytes());
            let body = body
                .collect()
                .await
                .expect("no reply's body fails")
                .to_bytes();
            room.send(Message {
                id,
                start,
                fields: head.headers,
                body,
            });
        });
    }
}

/// Reads a proxy's report and hands it to `note`.
async fn take<T: DeserializeOwned>(
    request: Request<Incoming>,
    note: impl FnOnce(T) -> Result<(), Problem>,
) -> Response<ReplyBody> {
    let parse = |body: Bytes| {
        serde_json::from_slice(&body)
            .map_err(|error| Problem::new(ProblemType::Malformed, error.to_string()))
    };
    let reply = match read_body(request.into_body(), REPORT_LIMIT)
        .await
        .and_then(parse)
        .and_then(note)
    {
        Ok(()) => reply(204, JSON_MEDIA_TYPE, Vec::new(), None),
        Err(problem) => problem_reply(&problem),
    };
    reply.map(Either::Left)
}

/// Waits for a moment; for ever without one.
async fn moment(at: Option<Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at.into()).await,
        None => std::future::pending().await,
    }
}

/// The present snapshot at once, then one line after each change. The permit goes with the stream.
fn snapshot_lines(
    mut snapshots: watch::Receiver<Arc<Snapshot>>,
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
