//! The authority's end of the [fast path](server_support::fast_path). It trusts such a connection no more than any other from a
//! proxy.

use std::convert::Infallible;
use std::io;
use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::{Either, select};
use http_body_util::{BodyExt, Full};
use hyper::Request;
use rustix::net::{RecvFlags, recv};
use server_support::fast_path::{
    FastPathConnection, FastPathMessage, FastPathReader, GREETING, is_short,
};
use server_support::process::ShutdownSignal;
use tokio::io::{AsyncRead, Interest};
use tokio::net::UnixStream;
use tokio::sync::mpsc::Sender;

use crate::issue::issuer::ShareIssuer;

/// Peeks at a connection's first byte to see whether the proxy wants the fast path.
pub(crate) async fn is_requested(stream: &UnixStream) -> bool {
    let mut first = [0];
    let peek = || Ok(recv(stream, &mut first[..], RecvFlags::PEEK)?.0);
    let peeked = stream.async_io(Interest::READABLE, peek).await;
    peeked.is_ok() && GREETING.starts_with(&first)
}

/// Serves until the proxy leaves or the authority stops. Requests in progress still get their replies.
pub(crate) async fn serve(
    issuer: &Arc<ShareIssuer>,
    stream: UnixStream,
    shutdown: &ShutdownSignal,
) -> io::Result<()> {
    let mut stop = pin!(shutdown.requested());
    let Either::Left((end, _)) = select(pin!(FastPathConnection::open(stream)), &mut stop).await
    else {
        return Ok(());
    };
    let end = end?;

    let read = async {
        select(stop, pin!(answer_all(issuer, end.incoming, end.outgoing))).await;
        Ok(())
    };
    tokio::try_join!(read, end.writer.run(|| issuer.is_busy())).map(drop)
}

/// Answers requests concurrently. Reads more only while there is room for a reply, and stops at a request that does not
/// belong on the fast path.
async fn answer_all(
    issuer: &Arc<ShareIssuer>,
    mut requests: FastPathReader<impl AsyncRead + Unpin>,
    replies: Sender<FastPathMessage>,
) -> Option<Infallible> {
    loop {
        let room = replies.clone().reserve_owned().await.ok()?;
        let message = requests.next().await?;
        if !is_short(&message.fields, &message.body) {
            return None;
        }

        let mut request = Request::post(&message.start_line[..])
            .body(Full::new(message.body))
            .ok()?;
        *request.headers_mut() = message.fields;

        let issuer = Arc::clone(issuer);
        tokio::spawn(async move {
            let (head, body) = issuer.answer_request(request).await.into_parts();
            let Ok(body) = body.collect().await else {
                return;
            };
            room.send(FastPathMessage {
                id: message.id,
                start_line: Bytes::copy_from_slice(head.status.as_str().as_bytes()),
                fields: head.headers,
                body: body.to_bytes(),
            });
        });
    }
}
