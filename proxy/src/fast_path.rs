//! The proxy's end of the [fast path](server_support::fast_path). It routes each reply to the waiting request.

use std::collections::HashMap;
use std::path::Path;
use std::pin::pin;
use std::sync::{Arc, Mutex};

use base::sync::lock;
use bytes::Bytes;
use futures_util::future::{Either, select};
use hyper::{Request, Response, StatusCode};
use server_support::fast_path::{FastPathConnection, FastPathMessage, is_short};
use server_support::routes::ApiCall;
use tokio::net::UnixStream;
use tokio::sync::{mpsc, oneshot};

/// A handle on the fast path. The connection closes when the last clone is dropped.
#[derive(Clone)]
pub(crate) struct FastPathClient {
    requests: mpsc::Sender<FastPathMessage>,
    /// The requests that await their replies. `None` once the connection has ended.
    waiting: Arc<Mutex<Option<PendingReplies>>>,
}

#[derive(Default)]
struct PendingReplies {
    last_id: u64,
    callers: HashMap<u64, oneshot::Sender<FastPathMessage>>,
}

impl FastPathClient {
    /// Connects to the authority. Fails with an older one, which has no fast path.
    pub(crate) async fn open(socket: &Path) -> std::io::Result<Self> {
        let FastPathConnection {
            mut incoming,
            outgoing: requests,
            writer,
        } = FastPathConnection::open(UnixStream::connect(socket).await?).await?;
        let waiting = Arc::new(Mutex::new(Some(PendingReplies::default())));
        let fast_path = Self {
            requests,
            waiting: Arc::clone(&waiting),
        };

        tokio::spawn(async move {
            let deliver = async {
                while let Some(reply) = incoming.next().await {
                    let caller = lock(&waiting)
                        .as_mut()
                        .and_then(|open| open.callers.remove(&reply.id));
                    if let Some(caller) = caller {
                        // The caller may have gone.
                        drop(caller.send(reply));
                    }
                }
            };

            let is_busy = || (lock(&waiting).as_ref()).is_some_and(|open| open.callers.len() > 1);
            // After a failed write, the last replies of a stopping authority may still be on their way.
            if let Either::Right((Err(_), deliver)) =
                select(pin!(deliver), pin!(writer.run(is_busy))).await
            {
                deliver.await;
            }

            // Dropping the senders fails the waiting requests at once, instead of at their timeout.
            *lock(&waiting) = None;
        });

        Ok(fast_path)
    }

    pub(crate) fn can_carry(&self, request: &Request<Bytes>) -> bool {
        ApiCall::find(request.method(), request.uri().path()).is_ok_and(ApiCall::issues)
            && is_short(request.headers(), request.body())
            && !self.requests.is_closed()
    }

    /// Sends a request and waits for its reply. `None` if the connection ends first.
    pub(crate) async fn send(&self, request: Request<Bytes>) -> Option<Response<Bytes>> {
        let (head, body) = request.into_parts();
        let start = Bytes::copy_from_slice(head.uri.path_and_query()?.as_str().as_bytes());

        // Reserve first, so that a request that is cancelled while it waits leaves no entry in `callers`.
        let room = self.requests.reserve().await.ok()?;
        let (caller, answer) = oneshot::channel();
        let id = lock(&self.waiting).as_mut().map(|open| {
            open.last_id += 1;
            open.callers.insert(open.last_id, caller);
            open.last_id
        })?;
        room.send(FastPathMessage {
            id,
            start_line: start,
            fields: head.headers,
            body,
        });

        let answer = answer.await.ok()?;
        let mut reply = Response::new(answer.body);
        *reply.status_mut() = StatusCode::from_bytes(&answer.start_line).ok()?;
        *reply.headers_mut() = answer.fields;
        Some(reply)
    }
}

impl std::fmt::Debug for FastPathClient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("FastPathClient")
    }
}
