//! The HTTP/2 connection to the authority, over a Unix socket or mutual TLS. It carries every request that does not take
//! the [`FastPathClient`], and reconnects when it breaks.
//!
//! It also carries the [`RegistrySnapshot`]s, so the proxy's view never outlives the connection. Without a connection, every
//! request gets `authority-unavailable` at once.

use std::collections::{HashMap, HashSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use base::error::error_chain;
use bytes::{Bytes, BytesMut};
use http_body_util::{BodyExt, Either, Full};
use hyper::body::{Body, Incoming};
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper::{Method, Request, Response, Uri};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use server_support::proxy_link::{REGISTRY_PATH, RegistrySnapshot, SNAPSHOT_ACK_PATH, SnapshotAck};
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::UnixStream;
use tokio::sync::watch;
use wire::address::IpRange;
use wire::keys::VerifyingKey;
use wire::{Problem, ProblemType};

use crate::config::Config;
use crate::fast_path::FastPathClient;
use crate::remote_authority::{AuthorityRouteError, RemoteAuthority, RemoteAuthorityError};

/// How long the authority may take to answer one request.
const REPLY_TIMEOUT: Duration = Duration::from_secs(15);
/// The initial and the maximum pause between connection attempts.
const MIN_RETRY_PAUSE: Duration = Duration::from_millis(50);
const MAX_REMOTE_RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Drop the connection when pings go unanswered for this long.
const KEEP_ALIVE: Duration = Duration::from_secs(10);
/// Flow-control windows in bytes, per reply and in total. The total is large enough that a stalled reader does not
/// block others.
const REPLY_WINDOW: u32 = 64 * 1024;
const LINK_WINDOW: u32 = 1 << 30;
/// Replies up to this many bytes are buffered whole. Every request reserves this much.
const MAX_BUFFERED_REPLY_LEN: u64 = 16 * 1024;
/// The longest line of the snapshot stream, in bytes: 100,000 keys.
const MAX_SNAPSHOT: usize = 32 * 1024 * 1024;

/// The proxy's current view of its authority.
#[derive(Debug)]
pub(crate) enum AuthorityView {
    /// No connection, or no snapshot on it yet.
    Unreachable,
    /// Connected; nothing is issued.
    Sealed(AuthorityLink),
    /// Connected; requests signed by a known key are forwarded.
    Unlocked(AuthorityLink, Box<CustomerKeyCache>),
}

/// The public keys of the customers.
#[derive(Debug)]
pub(crate) struct CustomerKeyCache {
    /// The id that requests must name in `dta-authority`, 64 hex digits.
    pub(crate) authority_id: String,
    keys: HashMap<String, VerifyingKey>,
    /// Customer names by key id.
    customers: HashMap<String, String>,
    /// Allowed source addresses by key id, for customers whose policy restricts them.
    ranges: HashMap<String, Vec<IpRange>>,
    /// The origins that any customer has registered.
    origins: HashSet<String>,
}

impl CustomerKeyCache {
    pub(crate) fn key(&self, keyid: &str) -> Option<&VerifyingKey> {
        self.keys.get(keyid)
    }

    /// The key's owner: the customer's name, or failing that, another value that identifies the owner.
    pub(crate) fn owner(&self, keyid: &str) -> String {
        let name = self.customers.get(keyid);
        name.map_or_else(|| keyid.to_owned(), Clone::clone)
    }

    /// The origins whose pages may call.
    pub(crate) fn origins(&self) -> &HashSet<String> {
        &self.origins
    }

    /// Whether requests signed with this key may come from this address.
    pub(crate) fn admits(&self, keyid: &str, address: IpAddr) -> bool {
        let ranges = self.ranges.get(keyid);
        ranges.is_none_or(|ranges| ranges.iter().any(|range| range.contains(address)))
    }
}

/// A handle on the connection. Requests sent through its clones run concurrently.
#[derive(Clone, Debug)]
pub(crate) struct AuthorityLink {
    streams: SendRequest<Full<Bytes>>,
    fast_path: Option<FastPathClient>,
}

impl AuthorityLink {
    /// Sends one of the proxy's own reports. Returns whether the authority accepted it.
    pub(crate) async fn send_report(self, path: &str, report: impl serde::Serialize) -> bool {
        let body = serde_json::to_vec(&report).expect("a report is plain JSON");
        self.send(post(path, body.into()))
            .await
            .is_ok_and(|reply| reply.status().is_success())
    }

    /// Sends a request and returns the authority's reply unchanged. A short reply is buffered whole, so a broken
    /// connection still yields a clean refusal. A long reply is streamed.
    ///
    /// # Errors
    /// `authority-unavailable` if the connection broke or timed out. Issuing is deterministic and a nonce is burnt at
    /// most once, so the caller may sign and send again.
    pub(crate) async fn send(
        mut self,
        request: Request<Bytes>,
    ) -> Result<Response<Either<Full<Bytes>, Incoming>>, Problem> {
        let replied = async {
            if let Some(fast_path) = self
                .fast_path
                .filter(|fast_path| fast_path.can_carry(&request))
            {
                let reply = fast_path
                    .send(request)
                    .await
                    .ok_or(AuthorityLinkError::FastPathEnded)?;
                return Ok(reply.map(buffered_body));
            }

            let reply = self.streams.send_request(request.map(Full::new)).await?;
            let short = reply
                .body()
                .size_hint()
                .upper()
                .is_some_and(|all| all <= MAX_BUFFERED_REPLY_LEN);
            if !short {
                return Ok(reply.map(Either::Right));
            }

            let (head, body) = reply.into_parts();
            let body = body.collect().await?.to_bytes();
            Ok::<_, AuthorityLinkError>(Response::from_parts(head, buffered_body(body)))
        };

        match tokio::time::timeout(REPLY_TIMEOUT, replied).await {
            Ok(Ok(reply)) => Ok(reply),
            Ok(Err(error)) => {
                tracing::warn!("{}", error_chain(&error));
                Err(unavailable("the connection to the authority broke"))
            }
            Err(_) => Err(unavailable("the authority did not answer in time")),
        }
    }
}

/// Opens the fast path to a local authority. Without it, all requests use HTTP/2.
async fn open_fast_path(route: &AuthorityRoute) -> Option<FastPathClient> {
    let AuthorityRoute::Socket(path) = route else {
        return None;
    };

    let opened = tokio::time::timeout(KEEP_ALIVE, FastPathClient::open(path)).await;
    let fast_path = opened.ok().and_then(Result::ok);
    tracing::debug!(open = fast_path.is_some(), "asked for a fast path");
    fast_path
}

fn buffered_body(body: Bytes) -> Either<Full<Bytes>, Incoming> {
    Either::Left(Full::new(body))
}

fn post(path: &str, body: Bytes) -> Request<Bytes> {
    let mut request = Request::new(body);
    *request.method_mut() = Method::POST;
    *request.uri_mut() = internal_uri(path);
    request
}

/// The problem to return when the proxy cannot reach its authority.
pub(crate) fn unavailable(detail: &str) -> Problem {
    Problem::new(ProblemType::AuthorityUnavailable, detail).with_retry_after(1)
}

/// Where the authority is, and the name it is expected to have.
#[derive(Debug)]
pub(crate) struct UpstreamTarget {
    pub(crate) route: AuthorityRoute,
    pub(crate) public_authority: String,
}

/// How to reach the authority.
#[derive(Debug)]
pub(crate) enum AuthorityRoute {
    /// On this host: its Unix socket.
    Socket(PathBuf),
    /// On another host, over mutual TLS.
    Remote(RemoteAuthority),
}

impl AuthorityRoute {
    /// The route that the configuration selects.
    ///
    /// # Errors
    /// If it sets both routes or neither, or names files that cannot be used.
    pub(crate) fn from_config(config: &Config) -> Result<Self, AuthorityRouteError> {
        match (&config.authority_socket, &config.authority_address) {
            (Some(_), Some(_)) => Err(AuthorityRouteError::Both),
            (None, None) => Err(AuthorityRouteError::None),
            (Some(socket), None) => Ok(Self::Socket(socket.clone())),
            (None, Some(address)) => {
                Ok(Self::Remote(RemoteAuthority::from_config(config, address)?))
            }
        }
    }

    fn max_retry_pause(&self) -> Duration {
        match self {
            Self::Socket(_) => MIN_RETRY_PAUSE,
            Self::Remote(_) => MAX_REMOTE_RETRY_PAUSE,
        }
    }
}

impl std::fmt::Display for AuthorityRoute {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Socket(path) => path.display().fmt(f),
            Self::Remote(remote) => remote.fmt(f),
        }
    }
}

/// Keeps a connection to the authority for as long as the runtime lives. The receiver always holds the current view.
pub(crate) fn connect(
    mut targets: watch::Receiver<Arc<UpstreamTarget>>,
) -> watch::Receiver<Arc<AuthorityView>> {
    let (views, receiver) = watch::channel(Arc::new(AuthorityView::Unreachable));
    tokio::spawn(async move {
        let mut last_reason = String::new();
        let mut pause = MIN_RETRY_PAUSE;
        while !views.is_closed() {
            let target = Arc::clone(&targets.borrow());
            let is_elsewhere =
                |new: &Arc<UpstreamTarget>| new.route.to_string() != target.route.to_string();
            let moved = async { targets.wait_for(is_elsewhere).await.is_ok() };
            let error = tokio::select! {
                error = follow_snapshots(&target, &views) => error,
                true = moved => AuthorityLinkError::Moved,
            };

            // Without a connection, the proxy hears of no revoked key, so it must not keep the old snapshot.
            let was = views.send_replace(Arc::new(AuthorityView::Unreachable));
            if !matches!(*was, AuthorityView::Unreachable) {
                (last_reason, pause) = (String::new(), MIN_RETRY_PAUSE);
            }

            let reason = error_chain(&error);

            // Retries are frequent, so log a reason only when it changes.
            if reason != last_reason {
                tracing::warn!(authority = %target.route, "no authority: {reason}");
                last_reason = reason;
            }

            tokio::time::sleep(pause).await;
            pause = (2 * pause).min(target.route.max_retry_pause());
        }
    });
    receiver
}

#[derive(Debug, Error)]
enum AuthorityLinkError {
    #[error("cannot connect to the authority's socket")]
    Connect(#[source] std::io::Error),
    #[error(transparent)]
    Remote(#[from] RemoteAuthorityError),
    #[error("the connection to the authority broke")]
    Broken(#[from] hyper::Error),
    #[error("the authority refused the snapshot stream with status {0}")]
    Refused(u16),
    #[error("the authority ended the snapshot stream")]
    Ended,
    #[error("the connection to the authority broke: the fast path ended")]
    FastPathEnded,
    #[error("the configured route to the authority has changed")]
    Moved,
    #[error("the authority sent a snapshot longer than {MAX_SNAPSHOT} bytes")]
    TooLong,
    #[error("the authority sent a snapshot that cannot be read: {0}")]
    Unreadable(String),
}

/// Connects once and publishes every snapshot. Returns the reason why the connection ended.
async fn follow_snapshots(
    target: &UpstreamTarget,
    views: &watch::Sender<Arc<AuthorityView>>,
) -> AuthorityLinkError {
    match try_follow_snapshots(target, views).await {
        Ok(()) => AuthorityLinkError::Ended,
        Err(error) => error,
    }
}

async fn try_follow_snapshots(
    target: &UpstreamTarget,
    views: &watch::Sender<Arc<AuthorityView>>,
) -> Result<(), AuthorityLinkError> {
    match &target.route {
        AuthorityRoute::Socket(path) => {
            let stream = UnixStream::connect(path).await;
            read_snapshot_stream(stream.map_err(AuthorityLinkError::Connect)?, target, views).await
        }
        AuthorityRoute::Remote(remote) => {
            read_snapshot_stream(remote.connect().await?, target, views).await
        }
    }
}

async fn read_snapshot_stream(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    target: &UpstreamTarget,
    views: &watch::Sender<Arc<AuthorityView>>,
) -> Result<(), AuthorityLinkError> {
    let (mut sender, connection) = Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(KEEP_ALIVE)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(REPLY_WINDOW)
        .initial_connection_window_size(LINK_WINDOW)
        .handshake(TokioIo::new(stream))
        .await?;
    tokio::spawn(connection);

    let mut request = Request::new(Full::default());
    *request.uri_mut() = internal_uri(REGISTRY_PATH);
    let reply = sender.send_request(request).await?;
    if !reply.status().is_success() {
        return Err(AuthorityLinkError::Refused(reply.status().as_u16()));
    }

    let link = AuthorityLink {
        streams: sender,
        fast_path: open_fast_path(&target.route).await,
    };

    let mut body = reply.into_body();
    let mut buffer = BytesMut::new();
    while let Some(frame) = body.frame().await {
        let data = frame?.into_data().unwrap_or_default();
        for part in data.split_inclusive(|byte| *byte == b'\n') {
            buffer.extend_from_slice(part);
            if !part.ends_with(b"\n") {
                break;
            }

            let line = std::mem::take(&mut buffer);
            let snapshot: RegistrySnapshot = serde_json::from_slice(&line)
                .map_err(|error| AuthorityLinkError::Unreadable(error.to_string()))?;
            let number = snapshot.number;
            let view = read_snapshot(snapshot, link.clone(), &target.public_authority)?;
            tracing::info!(state = view.state(), "the authority pushed its registry");
            views.send_replace(Arc::new(view));
            // An operator may be waiting for this.
            tokio::spawn(
                link.clone()
                    .send_report(SNAPSHOT_ACK_PATH, SnapshotAck { number }),
            );
        }

        // A line that never ends must not use up the proxy's memory.
        if buffer.len() > MAX_SNAPSHOT {
            return Err(AuthorityLinkError::TooLong);
        }
    }
    Ok(())
}

impl AuthorityView {
    pub(crate) fn link(&self) -> Option<AuthorityLink> {
        match self {
            Self::Unreachable => None,
            Self::Sealed(link) | Self::Unlocked(link, _) => Some(link.clone()),
        }
    }

    fn state(&self) -> &'static str {
        match self {
            Self::Unreachable => "unreachable",
            Self::Sealed(_) => "sealed",
            Self::Unlocked(..) => "unlocked",
        }
    }
}

fn read_snapshot(
    snapshot: RegistrySnapshot,
    link: AuthorityLink,
    own: &str,
) -> Result<AuthorityView, AuthorityLinkError> {
    if snapshot.public_authority != own {
        let theirs = &snapshot.public_authority;
        tracing::error!(
            own,
            theirs,
            "`public_authority` differs from the authority's setting, so no signature will verify"
        );
    }

    let Some(rows) = snapshot.keys else {
        return Ok(AuthorityView::Sealed(link));
    };

    let mut registry = CustomerKeyCache {
        authority_id: snapshot.authority_id,
        keys: HashMap::with_capacity(rows.len()),
        customers: HashMap::with_capacity(rows.len()),
        ranges: HashMap::new(),
        origins: HashSet::new(),
    };

    for row in rows {
        let key = VerifyingKey::from_pem(&row.pem)
            .map_err(|error| AuthorityLinkError::Unreadable(error.to_string()))?;
        if !row.ranges.is_empty() {
            registry.ranges.insert(key.keyid(), row.ranges);
        }
        if let Some(customer) = row.customer {
            registry.customers.insert(key.keyid(), customer);
        }
        let origins = row.origins.iter().map(ToString::to_string);
        registry.origins.extend(origins);
        registry.keys.insert(key.keyid(), key);
    }

    Ok(AuthorityView::Unlocked(link, Box::new(registry)))
}

/// A URI on the link. The host is fixed: the authority compares `@authority` with its own configuration.
pub(crate) fn internal_uri(path_and_query: &str) -> Uri {
    Uri::builder()
        .scheme("http")
        .authority("authority")
        .path_and_query(path_and_query)
        .build()
        .expect("a path taken from a parsed URI, or one of our own, is valid")
}

#[cfg(test)]
pub(crate) mod tests;
