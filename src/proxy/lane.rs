//! The proxy's end of the [lane](crate::service::lane): it gives each reply to the request that waits for it.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use base::sync::lock;
use bytes::Bytes;
use hyper::body::Incoming;
use hyper::{Request, Response, StatusCode};
use tokio::sync::{mpsc, oneshot};

use crate::service::lane::{Message, Outgoing, Reader, is_short};
use crate::service::routes::Call;

#[derive(Clone)]
pub(super) struct Lane {
    requests: mpsc::Sender<Message>,
    /// There while the lane is open.
    waiting: Arc<Mutex<Option<Waiting>>>,
}

#[derive(Default)]
struct Waiting {
    last_id: u64,
    callers: HashMap<u64, oneshot::Sender<Message>>,
}

impl Lane {
    /// `ask` sends the request that opens it. An older authority refuses that, and the lane stays closed.
    pub(super) fn open<F>(ask: impl FnOnce(Outgoing) -> F) -> Self
    where
        F: Future<Output = hyper::Result<Response<Incoming>>> + Send + 'static,
    {
        let (requests, body) = Outgoing::new();
        let lane = Self {
            requests,
            waiting: Arc::default(),
        };
        let (reply, waiting) = (ask(body), Arc::clone(&lane.waiting));
        tokio::spawn(async move {
            let Some(reply) = reply.await.ok().filter(|reply| reply.status().is_success()) else {
                return;
            };
            tracing::debug!("the lane is open");
            *lock(&waiting) = Some(Waiting::default());
            let mut replies = Reader::new(reply.into_body());
            while let Some(reply) = replies.next().await {
                let caller = lock(&waiting)
                    .as_mut()
                    .and_then(|open| open.callers.remove(&reply.id));
                if let Some(caller) = caller {
                    // It may have gone.
                    drop(caller.send(reply));
                }
            }
            *lock(&waiting) = None;
        });
        lane
    }

    pub(super) fn takes(&self, request: &Request<Bytes>) -> bool {
        Call::find(request.method(), request.uri().path()).is_ok_and(Call::issues)
            && is_short(request.headers(), request.body())
            && lock(&self.waiting).is_some()
    }

    /// `None` if the lane ends before the reply.
    pub(super) async fn send(&self, request: Request<Bytes>) -> Option<Response<Bytes>> {
        let (head, body) = request.into_parts();
        let start = Bytes::copy_from_slice(head.uri.path_and_query()?.as_str().as_bytes());
        let room = self.requests.reserve().await.ok()?;
        let (caller, answer) = oneshot::channel();
        let id = lock(&self.waiting).as_mut().map(|open| {
            open.last_id += 1;
            open.callers.insert(open.last_id, caller);
            open.last_id
        })?;
        room.send(Message {
            id,
            start,
            fields: head.headers,
            body,
        });
        let answer = answer.await.ok()?;
        let mut reply = Response::new(answer.body);
        *reply.status_mut() = StatusCode::from_bytes(&answer.start).ok()?;
        *reply.headers_mut() = answer.fields;
        Some(reply)
    }
}

impl std::fmt::Debug for Lane {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Lane")
    }
}
