//! Type-erased streams and bodies, for the HTTP code that several servers share.
//!
//! Rust compiles hyper's state machines again for each combination of stream, service and body. With these types, that
//! shared code is compiled once. A request pays for that with two or three small allocations.
//!
//! The functions that call hyper also return a boxed future, because an `async fn` is compiled in each crate that
//! awaits it.

use bytes::Bytes;
use http_body_util::BodyExt;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::Response;
use hyper::body::Body;
use tokio::io::{AsyncRead, AsyncWrite};

/// A connection of any kind: TCP, TLS or a Unix socket.
pub trait AsyncStream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> AsyncStream for T {}

/// A reply's body of any kind.
pub trait ResponseBody: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static {}

impl<B: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static> ResponseBody for B {}

pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

pub type BoxedResponse = Response<UnsyncBoxBody<Bytes, std::io::Error>>;

pub fn response(reply: Response<impl ResponseBody>) -> BoxedResponse {
    reply.map(|body| body.map_err(std::io::Error::other).boxed_unsync())
}
