//! One HTTPS connection to a D-TA. Uses HTTP/2 if the D-TA offers it, otherwise HTTP/1.1.
//!
//! An HTTP/2 connection is kept and shared. An HTTP/1.1 connection serves one request. This module never retries,
//! because a signed request may be sent only once.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use http::{Method, Request, Response, Uri};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::ClientConfig;
use tokio::sync::Mutex;
use zeroize::Zeroizing;

use crate::config::Endpoint;
use crate::dial::{USER_AGENT_VALUE, dial};
use crate::error::DtaError;

/// The size limit for a reply, in bytes. 256 permits take a tenth of it.
const MAX_REPLY_LEN: usize = 1024 * 1024;

/// A complete reply.
pub(crate) struct BufferedReply {
    pub(crate) status: u16,
    pub(crate) headers: http::HeaderMap,
    /// Secret: it may hold a share.
    pub(crate) body: Zeroizing<Vec<u8>>,
}

impl BufferedReply {
    /// The media type, or an empty string if the reply has none.
    pub(crate) fn content_type(&self) -> String {
        let field = self.headers.get(http::header::CONTENT_TYPE);
        let text = field.and_then(|field| field.to_str().ok());
        text.unwrap_or_default().to_owned()
    }
}

/// A request to send. The host comes from the endpoint.
pub(crate) struct OutgoingRequest {
    pub(crate) method: Method,
    pub(crate) path: &'static str,
    /// Without the leading `?`.
    pub(crate) query: Option<String>,
    pub(crate) headers: Vec<(&'static str, String)>,
    pub(crate) body: Vec<u8>,
}

/// The connection to one D-TA.
pub(crate) struct DtaConnection {
    endpoint: Endpoint,
    tls: Arc<ClientConfig>,
    shared: Mutex<Option<(http2::SendRequest<Full<Bytes>>, TimeoutFlag)>>,
}

/// Set once a caller times out on a connection, so that others avoid it. A firewall that dropped it sends no reset.
#[derive(Clone, Default)]
struct TimeoutFlag(Arc<AtomicBool>);

impl TimeoutFlag {
    /// Waits for `answer`. A time-out drops this future, which marks the connection.
    async fn watch<T>(&self, answer: impl Future<Output = T>) -> T {
        struct SetOnDrop<'a>(&'a AtomicBool);
        impl Drop for SetOnDrop<'_> {
            fn drop(&mut self) {
                self.0.store(true, Ordering::Relaxed);
            }
        }

        let guard = SetOnDrop(&self.0);
        let answer = answer.await;
        std::mem::forget(guard);
        answer
    }

    fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

enum HttpSender {
    Http1(http1::SendRequest<Full<Bytes>>),
    Http2(http2::SendRequest<Full<Bytes>>),
}

impl DtaConnection {
    pub(crate) fn new(endpoint: Endpoint, tls: Arc<ClientConfig>) -> DtaConnection {
        DtaConnection {
            endpoint,
            tls,
            shared: Mutex::new(None),
        }
    }

    /// Sends one request and reads the whole reply.
    pub(crate) async fn send(&self, message: OutgoingRequest) -> Result<BufferedReply, DtaError> {
        self.open(message).await?.read_body().await
    }

    /// Sends one request and reads the head of its reply.
    pub(crate) async fn open(&self, message: OutgoingRequest) -> Result<StreamingReply, DtaError> {
        let target = match &message.query {
            Some(query) => format!("{}?{query}", message.path),
            None => message.path.to_owned(),
        };

        let (sender, timeout_flag) = self.sender().await?;
        let response = match sender {
            HttpSender::Http2(mut sender) => {
                let uri = format!("https://{}{}", self.endpoint.public_authority, target);
                timeout_flag
                    .watch(sender.send_request(build_request(message, &uri)?))
                    .await
            }
            HttpSender::Http1(mut sender) => {
                let mut request = build_request(message, &target)?;
                let host = self.endpoint.public_authority.parse();
                let host = host.map_err(|_| DtaError::Request)?;
                request.headers_mut().insert(http::header::HOST, host);
                sender.send_request(request).await
            }
        };

        Ok(StreamingReply(
            response.map_err(DtaError::Http)?,
            timeout_flag,
        ))
    }

    /// Reuses the open connection if it is still alive, otherwise opens a new one.
    async fn sender(&self) -> Result<(HttpSender, TimeoutFlag), DtaError> {
        let mut shared = self.shared.lock().await;
        if let Some((sender, timeout_flag)) = shared.as_mut() {
            if !timeout_flag.is_set() && timeout_flag.watch(sender.ready()).await.is_ok() {
                return Ok((HttpSender::Http2(sender.clone()), timeout_flag.clone()));
            }
            *shared = None;
        }

        let sender = self.connect().await?;
        let timeout_flag = TimeoutFlag::default();
        if let HttpSender::Http2(sender) = &sender {
            *shared = Some((sender.clone(), timeout_flag.clone()));
        }
        Ok((sender, timeout_flag))
    }

    async fn connect(&self) -> Result<HttpSender, DtaError> {
        let tls = dial(&self.endpoint, &self.tls).await?;
        let http2 = tls.get_ref().1.alpn_protocol() == Some(b"h2");
        let io = TokioIo::new(tls);

        if http2 {
            let handshake = http2::handshake(TokioExecutor::new(), io).await;
            let (sender, connection) = handshake.map_err(DtaError::Http)?;
            // Safe to ignore: the waiting request gets the same error.
            tokio::spawn(async move { connection.await.ok() });
            Ok(HttpSender::Http2(sender))
        } else {
            let (sender, connection) = http1::handshake(io).await.map_err(DtaError::Http)?;
            tokio::spawn(async move { connection.await.ok() });
            Ok(HttpSender::Http1(sender))
        }
    }
}

fn build_request(message: OutgoingRequest, uri: &str) -> Result<Request<Full<Bytes>>, DtaError> {
    let uri: Uri = uri.parse().map_err(|_| DtaError::Request)?;
    let mut builder = Request::builder()
        .method(message.method)
        .uri(uri)
        .header(http::header::USER_AGENT, USER_AGENT_VALUE);
    for (name, value) in &message.headers {
        builder = builder.header(*name, value);
    }

    let body = Full::new(Bytes::from(message.body));
    builder.body(body).map_err(|_| DtaError::Request)
}

/// A reply whose body has not been read yet.
pub(crate) struct StreamingReply(Response<Incoming>, TimeoutFlag);

impl StreamingReply {
    /// The media type, if the reply is a success.
    pub(crate) fn success_media_type(&self) -> Option<&str> {
        let media_type = self.0.headers().get(http::header::CONTENT_TYPE)?;
        (self.0.status() == 200).then(|| media_type.to_str().ok())?
    }

    /// Reads the whole body.
    pub(crate) async fn read_body(self) -> Result<BufferedReply, DtaError> {
        let (head, body) = self.0.into_parts();
        let collected = self
            .1
            .watch(Limited::new(body, MAX_REPLY_LEN).collect())
            .await
            .map_err(|error| match error.downcast::<hyper::Error>() {
                Ok(error) => DtaError::Http(*error),
                Err(_) => DtaError::TooLong {
                    most: MAX_REPLY_LEN,
                },
            })?;

        Ok(BufferedReply {
            status: head.status.as_u16(),
            headers: head.headers,
            body: Zeroizing::new(collected.to_bytes().to_vec()),
        })
    }

    /// Reads the body line by line.
    pub(crate) fn lines(self) -> BodyLines {
        BodyLines {
            body: self.0.into_body(),
            timeout_flag: self.1,
            buffer: Zeroizing::default(),
        }
    }
}

/// The lines of a body, read on demand.
pub(crate) struct BodyLines {
    body: Incoming,
    timeout_flag: TimeoutFlag,
    /// Bytes received but not yet returned. Secret.
    buffer: Zeroizing<Vec<u8>>,
}

impl BodyLines {
    /// The next line without its line feed, or `None` at the end of the body. Discards an incomplete last line.
    pub(crate) async fn next(&mut self) -> Result<Option<Zeroizing<Vec<u8>>>, DtaError> {
        let mut searched = 0;
        loop {
            let mut fresh = self.buffer[searched..].iter();
            if let Some(end) = fresh.position(|byte| *byte == b'\n') {
                let end = searched + end;
                let line = Zeroizing::new(self.buffer[..end].to_vec());
                self.buffer = Zeroizing::new(self.buffer[end + 1..].to_vec());
                return Ok(Some(line));
            }

            searched = self.buffer.len();
            if searched > MAX_REPLY_LEN {
                return Err(DtaError::TooLong {
                    most: MAX_REPLY_LEN,
                });
            }

            let Some(frame) = self.timeout_flag.watch(self.body.frame()).await else {
                return Ok(None);
            };
            if let Ok(data) = frame.map_err(DtaError::Http)?.into_data() {
                // Allocate a new vector: growing the old one would leave copies of shares in memory.
                let read = [&self.buffer[..], &data[..]].concat();
                self.buffer = Zeroizing::new(read);
            }
        }
    }
}
