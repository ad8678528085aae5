//! The portal's connections to its verifier. They stay open, since a new one costs as much as a small request.

use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use base::sync::lock;
use bytes::Bytes;
use http::{Request, Response, Uri};
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use tokio::net::UnixStream;
use tokio::time::{sleep, timeout};

use crate::portal_protocol::PING_PATH;

/// While requests wait, the verifier is asked this often whether it still runs.
const PING_INTERVAL: Duration = Duration::from_secs(2);
/// The interval and this timeout together leave most of a challenge's 30 seconds for another machine.
const PING_TIMEOUT: Duration = Duration::from_secs(5);

type VerifierConnection = SendRequest<Full<Bytes>>;

/// No more connections are open than requests were once in flight together.
#[derive(Default)]
pub(super) struct VerifierConnectionPool {
    idle: Mutex<Vec<(PathBuf, VerifierConnection)>>,
    /// When the last ping ended, and whether it was in vain.
    pinged: tokio::sync::Mutex<Option<(Instant, bool)>>,
}

/// Why a request has no reply.
#[derive(PartialEq, Eq)]
pub(super) enum VerifierCallError {
    /// No verifier has seen it, so another machine can have it.
    Unsent,
    /// It may have been carried out.
    Unanswered,
}

impl VerifierConnectionPool {
    /// Ends once the verifier is frozen. One that merely waits for a D-TA or its database still answers a ping.
    pub(super) async fn wait_until_frozen(&self, socket: &Path) {
        loop {
            sleep(PING_INTERVAL).await;
            let mut last = self.pinged.lock().await;
            if last.is_none_or(|(ended, _)| ended.elapsed() >= PING_INTERVAL) {
                let mut ping = Request::new(Bytes::new());
                *ping.uri_mut() = Uri::from_static(PING_PATH);
                // A verifier that is stopping refuses the ping, and still finishes its requests.
                let is_silent = timeout(PING_TIMEOUT, self.send(socket, ping))
                    .await
                    .is_err();
                *last = Some((Instant::now(), is_silent));
            }

            if last.is_some_and(|(_, is_silent)| is_silent) {
                return;
            }
        }
    }

    /// A request that may have reached a verifier is never sent again.
    pub(super) async fn send(
        &self,
        socket: &Path,
        request: Request<Bytes>,
    ) -> Result<Response<Bytes>, VerifierCallError> {
        let mut request = request.map(Full::new);
        loop {
            let cached = lock(&self.idle).pop();
            let is_new = cached.is_none();
            let (to, mut connection) = match cached {
                Some(cached) => cached,
                None => (
                    socket.to_owned(),
                    connect(socket).await.ok_or(VerifierCallError::Unsent)?,
                ),
            };
            if !is_new && (to != socket || connection.ready().await.is_err()) {
                continue;
            }

            match connection.try_send_request(request).await {
                Ok(reply) => {
                    let (head, body) = reply.into_parts();
                    let body = body
                        .collect()
                        .await
                        .map_err(|_| VerifierCallError::Unanswered)?
                        .to_bytes();
                    lock(&self.idle).push((to, connection));
                    return Ok(Response::from_parts(head, body));
                }
                Err(mut error) => match error.take_message() {
                    Some(unsent) if !is_new => request = unsent,
                    Some(_) => return Err(VerifierCallError::Unsent),
                    None => return Err(VerifierCallError::Unanswered),
                },
            }
        }
    }
}

async fn connect(socket: &Path) -> Option<VerifierConnection> {
    let stream = UnixStream::connect(socket).await.ok()?;
    let (connection, driver) = handshake(TokioIo::new(stream)).await.ok()?;
    tokio::spawn(driver);
    Some(connection)
}
