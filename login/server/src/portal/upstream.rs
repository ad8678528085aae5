//! The portal's connections to its verifier. They stay open, since a new one costs as much as a small request.

use std::path::{Path, PathBuf};
use std::sync::Mutex;

use base::sync::lock;
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use tokio::net::UnixStream;

type Connection = SendRequest<Full<Bytes>>;

/// No more are open than requests were once in flight together.
#[derive(Default)]
pub(super) struct Upstream {
    idle: Mutex<Vec<(PathBuf, Connection)>>,
}

impl Upstream {
    /// `None` if no verifier answers. A request that may have reached one is never sent again.
    pub(super) async fn ask(
        &self,
        socket: &Path,
        request: Request<Bytes>,
    ) -> Option<Response<Bytes>> {
        let mut request = request.map(Full::new);
        loop {
            let kept = lock(&self.idle).pop();
            let is_new = kept.is_none();
            let (to, mut connection) = match kept {
                Some(kept) => kept,
                None => (socket.to_owned(), connect(socket).await?),
            };
            if !is_new && (to != socket || connection.ready().await.is_err()) {
                continue;
            }
            match connection.try_send_request(request).await {
                Ok(reply) => {
                    let (head, body) = reply.into_parts();
                    let body = body.collect().await.ok()?.to_bytes();
                    lock(&self.idle).push((to, connection));
                    return Some(Response::from_parts(head, body));
                }
                Err(mut error) => request = error.take_message().filter(|_| !is_new)?,
            }
        }
    }
}

async fn connect(socket: &Path) -> Option<Connection> {
    let stream = UnixStream::connect(socket).await.ok()?;
    let (connection, driver) = handshake(TokioIo::new(stream)).await.ok()?;
    tokio::spawn(driver);
    Some(connection)
}
