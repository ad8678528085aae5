//! Small pieces of HTTP that the processes share: bounded bodies and problem replies.

use std::convert::Infallible;
use std::io;
use std::pin::Pin;

use bytes::Bytes;
use futures_util::future::{BoxFuture, OptionFuture};
use futures_util::{FutureExt, Stream, StreamExt};
use http_body_util::{BodyExt, Either, Full, Limited, StreamBody};
use hyper::body::{Body, Frame, Incoming};
use hyper::client::conn::http1::SendRequest;
use hyper::header::{
    CACHE_CONTROL, CONTENT_LENGTH, CONTENT_TYPE, HeaderName, HeaderValue, RETRY_AFTER, USER_AGENT,
};
use hyper::http::request::Parts;
use hyper::{Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::AsyncReadExt;
use wire::problem::MEDIA_TYPE;
use wire::signature::RequestParts;
use wire::{Problem, ProblemType};

use crate::type_erasure::{self, AsyncStream, BoxedResponse, ResponseBody};

/// A reply whose body is in memory.
pub type BufferedResponse = Response<Full<Bytes>>;

/// Parts of a body, as they arrive.
pub type BodyFrameStream = Pin<Box<dyn Stream<Item = Result<Frame<Bytes>, Infallible>> + Send>>;

/// A body in memory, or a streamed one.
pub type ReplyBody = Either<Full<Bytes>, StreamBody<BodyFrameStream>>;

/// How many bytes of an oversized body are read and discarded. Otherwise a caller that writes its whole request before
/// reading would see a connection reset instead of the refusal.
const MAX_DISCARDED_BYTES: usize = 1 << 20;

/// Reads a whole body of at most `limit` bytes.
///
/// # Errors
/// `too-large` for a longer body, after discarding up to `MAX_DISCARDED_BYTES` bytes of it. `malformed` for a truncated
/// body.
pub async fn read_body<B>(mut body: B, limit: usize) -> Result<Bytes, Problem>
where
    B: Body<Data = Bytes> + Unpin,
{
    let max = limit + MAX_DISCARDED_BYTES;
    let mut length = 0_usize;
    let mut bytes = Vec::new();

    while let Some(frame) = body.frame().await {
        let cut = |_| Problem::new(ProblemType::Malformed, "the body was cut short");
        let Ok(data) = frame.map_err(cut)?.into_data() else {
            continue;
        };

        length = length.saturating_add(data.len());
        if length <= limit {
            bytes.extend_from_slice(&data);
        } else if length > max || body.size_hint().lower() > MAX_DISCARDED_BYTES as u64 {
            break;
        }
    }

    if length > limit {
        let detail = format!("the body is longer than the {limit} bytes allowed here");
        return Err(Problem::new(ProblemType::TooLarge, detail));
    }
    Ok(bytes.into())
}

/// Reads and discards up to `MAX_DISCARDED_BYTES` bytes of the body, so that the caller sees the refusal.
pub async fn discard_body<B>(mut body: B)
where
    B: Body<Data = Bytes> + Unpin,
{
    let mut left = MAX_DISCARDED_BYTES;
    while let Some(Ok(frame)) = body.frame().await {
        let length = frame.data_ref().map_or(0, Bytes::len);
        match left.checked_sub(length) {
            Some(rest) => left = rest,
            None => return,
        }
    }
}

/// The request line and fields as the signature profile reads them.
pub fn request_parts(head: &Parts) -> RequestParts<'_> {
    RequestParts {
        method: head.method.as_str(),
        path: head.uri.path(),
        query: head.uri.query(),
        headers: head
            .headers
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_bytes()))
            .collect(),
    }
}

/// Identifies a request in its reply, and in the logs of proxy and authority.
pub const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");

/// The reply to `HEAD`. Over HTTP/2 the library would send the body, which breaks the stream.
pub fn without_body<B: Body<Data = Bytes>>(reply: Response<B>) -> BufferedResponse {
    let (mut head, body) = reply.into_parts();
    if let Some(length @ 1..) = body.size_hint().exact() {
        head.headers.entry(CONTENT_LENGTH).or_insert(length.into());
    }
    Response::from_parts(head, Full::default())
}

/// Whether a request claims to be signed.
pub fn is_signed(head: &Parts) -> bool {
    head.headers.contains_key("signature") || head.headers.contains_key("signature-input")
}

/// An unsigned `application/problem+json` reply.
pub fn problem_reply(problem: &Problem) -> BufferedResponse {
    reply(
        problem.status(),
        MEDIA_TYPE,
        problem.to_json(),
        problem.retry_after(),
    )
}

/// A reply with a body of the given media type; never to be cached.
pub fn reply(
    status: u16,
    media_type: &'static str,
    body: Vec<u8>,
    retry_after: Option<u32>,
) -> BufferedResponse {
    let mut reply = Response::new(Full::new(Bytes::from(body)));
    *reply.status_mut() =
        StatusCode::from_u16(status).expect("every status here is one of HTTP's own");

    let headers = reply.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    if let Some(seconds) = retry_after {
        headers.insert(RETRY_AFTER, HeaderValue::from(seconds));
    }
    reply
}

pub fn json_reply(status: u16, value: &impl serde::Serialize) -> BufferedResponse {
    reply(
        status,
        "application/json",
        serde_json::to_vec(value).expect("its maps have text for keys"),
        None,
    )
}

/// Streams a file of that length. If reading fails the body falls short, which the caller notices.
pub fn file_reply(
    media_type: &'static str,
    file: std::fs::File,
    length: u64,
) -> Response<ReplyBody> {
    let parts = futures_util::stream::unfold(tokio::fs::File::from_std(file), |mut file| async {
        let mut part = Vec::with_capacity(64 * 1024);
        let read = file.read_buf(&mut part).await.ok()?;
        (read > 0).then_some((part, file))
    });

    let mut reply = streamed_reply(media_type, parts);
    reply.headers_mut().insert(CONTENT_LENGTH, length.into());
    reply
}

/// Sends each part as it is made.
pub fn streamed_reply(
    media_type: &'static str,
    parts: impl Stream<Item = Vec<u8>> + Send + 'static,
) -> Response<ReplyBody> {
    let frames = parts.map(|part| Ok(Frame::data(part.into())));
    reply(200, media_type, Vec::new(), None)
        .map(|_| Either::Right(StreamBody::new(Box::pin(frames) as BodyFrameStream)))
}

pub fn see_other(address: &str) -> BufferedResponse {
    with_header(
        reply(303, "text/plain", Vec::new(), None),
        http::header::LOCATION,
        address,
    )
}

/// Adds a header field, unless the value is not valid in a header.
pub fn with_header(mut reply: BufferedResponse, name: HeaderName, value: &str) -> BufferedResponse {
    if let Ok(value) = value.parse() {
        reply.headers_mut().append(name, value);
    }
    reply
}

/// The name and value of each cookie in a request. A non-ASCII cookie does not hide the others.
pub fn cookies(headers: &http::HeaderMap) -> impl Iterator<Item = (&str, &str)> {
    headers
        .get_all(http::header::COOKIE)
        .iter()
        .flat_map(|field| field.as_bytes().split(|byte| *byte == b';'))
        .filter_map(|pair| str::from_utf8(pair).ok()?.trim().split_once('='))
}

/// Sends one HTTP/1.1 request, and reads a reply of at most `limit` bytes.
pub async fn exchange(
    stream: impl AsyncStream,
    request: http::Request<Bytes>,
    limit: usize,
) -> io::Result<Response<Bytes>> {
    exchange_with(stream, request, |reply| async move {
        let (head, body) = reply.into_parts();
        let body = Limited::new(body, limit)
            .collect()
            .await
            .map_err(io::Error::other)?;
        Ok(Response::from_parts(head, body.to_bytes()))
    })
    .await
}

/// Sends one HTTP/1.1 request, and lets `read` take the reply as it arrives.
pub async fn exchange_with<T, F: Future<Output = io::Result<T>>>(
    stream: impl AsyncStream,
    mut request: http::Request<Bytes>,
    read: impl FnOnce(Response<Incoming>) -> F,
) -> io::Result<T> {
    // Common firewall rules refuse a request without this field.
    request
        .headers_mut()
        .entry(USER_AGENT)
        .or_insert(HeaderValue::from_static("dta"));

    let (mut sender, connection) = handshake(Box::new(stream)).await?;
    let asking = async move {
        let reply = sender.send_request(request.map(Full::new)).await;
        read(reply.map_err(io::Error::other)?).await
    };
    // The connection ends with `sender`, and its error also reaches the request.
    tokio::join!(asking, connection).0
}

/// A client's sender, and the future that drives its connection.
type ClientConnection<'s> = (SendRequest<Full<Bytes>>, BoxFuture<'s, hyper::Result<()>>);

fn handshake<'s>(
    stream: Box<dyn AsyncStream + 's>,
) -> BoxFuture<'s, io::Result<ClientConnection<'s>>> {
    Box::pin(async move {
        let result = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await;
        let (sender, connection) = result.map_err(io::Error::other)?;
        Ok((sender, connection.boxed()))
    })
}

/// Answers one HTTP/1.1 request from a peer on this machine.
pub async fn serve_one<F: Future<Output = Response<impl ResponseBody>> + Send>(
    stream: impl AsyncStream + 'static,
    limit: usize,
    answer: impl Fn(Parts, Bytes) -> F + Sync,
) {
    let answer = |head, body| answer(head, body).map(type_erasure::response).boxed();
    serve(Box::new(stream), limit, None, &answer).await;
}

/// Answers a peer on this machine until `end`, and finishes the request that is then in flight.
pub async fn serve_until<F: Future<Output = Response<impl ResponseBody>> + Send>(
    stream: impl AsyncStream + 'static,
    limit: usize,
    end: impl Future<Output = ()> + Send,
    answer: impl Fn(Parts, Bytes) -> F + Sync,
) {
    let answer = |head, body| answer(head, body).map(type_erasure::response).boxed();
    serve(Box::new(stream), limit, Some(end.boxed()), &answer).await;
}

/// Without an `end`, the connection serves one request.
fn serve<'a, 'f: 'a>(
    stream: Box<dyn AsyncStream>,
    limit: usize,
    end: Option<BoxFuture<'a, ()>>,
    answer: &'a (dyn Fn(Parts, Bytes) -> BoxFuture<'f, BoxedResponse> + Sync),
) -> BoxFuture<'a, ()> {
    let service = hyper::service::service_fn(move |request: http::Request<Incoming>| async move {
        let (head, body) = request.into_parts();
        Ok::<_, Infallible>(match read_body(body, limit).await {
            Ok(body) => answer(head, body).await,
            Err(problem) => type_erasure::response(problem_reply(&problem)),
        })
    });

    let mut server = hyper::server::conn::http1::Builder::new();
    // With `half_close`, the work finishes even if the caller disconnects.
    server.keep_alive(end.is_some()).half_close(true);
    // Only the peer closes a connection that is kept, or its next request could cross our close.
    if end.is_none() {
        server.timer(TokioTimer::new());
    }
    let mut connection = Box::pin(server.serve_connection(TokioIo::new(stream), service));

    Box::pin(async move {
        let served = tokio::select! {
            served = &mut connection => served,
            Some(()) = OptionFuture::from(end) => {
                connection.as_mut().graceful_shutdown();
                connection.await
            }
        };
        if let Err(error) = served {
            tracing::debug!(%error, "a connection ended with an error");
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_body_at_the_limit_is_read_and_one_byte_more_is_too_large() {
        let body = |length: usize| Full::new(Bytes::from(vec![b'x'; length]));
        assert_eq!(read_body(body(8), 8).await.unwrap().len(), 8);
        let problem = read_body(body(4 * MAX_DISCARDED_BYTES), 8)
            .await
            .unwrap_err();
        assert_eq!(problem.kind(), ProblemType::TooLarge);
        let problem = read_body(body(9), 8).await.unwrap_err();
        assert_eq!(problem.kind(), ProblemType::TooLarge);
        assert_eq!(
            problem.detail(),
            "the body is longer than the 8 bytes allowed here"
        );
    }

    #[tokio::test]
    async fn a_problem_reply_carries_its_status_type_and_retry_after() {
        let problem = Problem::new(ProblemType::Sealed, "no quorum yet").with_retry_after(5);
        let reply = problem_reply(&problem);
        assert_eq!(reply.status(), 503);
        assert_eq!(reply.headers()[CONTENT_TYPE], "application/problem+json");
        assert_eq!(reply.headers()[RETRY_AFTER], "5");
        let body = read_body(reply.into_body(), 1_000).await.unwrap();
        assert_eq!(Problem::from_json(&body).unwrap(), problem);
    }
}
