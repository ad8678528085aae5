//! A compromised proxy. It has the certificate and access to the authority, and can alter any request or reply.
//!
//! It terminates TLS on the D-TA's public port and speaks the real link protocol to a real authority.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::header::{CONTENT_LENGTH, HOST};
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::net::{TcpListener, UnixStream};
use tokio_rustls::TlsAcceptor;

use super::Dta;

/// A complete request.
pub type ProxiedRequest = Request<Bytes>;
/// A complete reply.
pub type ProxiedReply = Response<Bytes>;

/// How the proxy misbehaves.
pub enum ProxyBehaviour {
    /// Forwards, and keeps a copy of everything.
    Listen,
    /// Changes requests with a signature or a ticket before forwarding them.
    Change(Box<dyn Fn(&mut ProxiedRequest) + Send>),
    /// Answers such requests with the reply to another request.
    AnswerWith(ProxiedReply),
    /// Changes the replies to such requests.
    ChangeReply(Box<dyn Fn(&mut ProxiedReply) + Send>),
}

/// The proxy. It runs until dropped.
pub struct EvilProxy {
    runtime: tokio::runtime::Runtime,
    state: Arc<EvilProxyState>,
}

struct EvilProxyState {
    socket: PathBuf,
    behaviour: Mutex<ProxyBehaviour>,
    seen: Mutex<Vec<(ProxiedRequest, ProxiedReply)>>,
}

impl EvilProxy {
    /// Takes the place of the D-TA's proxy.
    pub fn replacing(dta: &mut Dta) -> Self {
        if let Some(mut honest) = dta.proxy.take() {
            honest.terminate();
        }
        let state = Arc::new(EvilProxyState {
            socket: dta.path("proxy.sock"),
            behaviour: Mutex::new(ProxyBehaviour::Listen),
            seen: Mutex::default(),
        });
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .expect("a runtime");
        let tls = acceptor(dta);
        let listener = runtime
            .block_on(TcpListener::bind(("127.0.0.1", dta.port)))
            .expect("the port that the proxy had");
        runtime.spawn(serve(listener, tls, Arc::clone(&state)));
        Self { runtime, state }
    }

    /// Switches to this behaviour.
    pub fn set_behaviour(&self, behaviour: ProxyBehaviour) {
        *self.state.behaviour.lock().expect("nobody panics") = behaviour;
    }

    /// The original requests and the authority's replies since the last call. Covers only requests with a signature or
    /// a ticket.
    pub fn take_exchanges(&self) -> Vec<(ProxiedRequest, ProxiedReply)> {
        std::mem::take(&mut *self.state.seen.lock().expect("nobody panics"))
    }

    /// Sends a request of its own to the authority.
    pub fn ask(&self, request: ProxiedRequest) -> ProxiedReply {
        self.runtime.block_on(forward(&self.state, request))
    }
}

/// Whether the request carries a signature or a ticket, and asks for more than the response key.
fn matters(request: &ProxiedRequest) -> bool {
    let fields = request.headers();
    request.uri().path() != "/v1/authority"
        && (fields.contains_key("signature") || fields.contains_key("authorization"))
}

fn acceptor(dta: &Dta) -> TlsAcceptor {
    let certificate = CertificateDer::from_pem_file(dta.path("tls.pem")).expect("a certificate");
    let key = PrivateKeyDer::from_pem_file(dta.path("tls.key")).expect("a key");
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    let config = rustls::ServerConfig::builder_with_provider(provider.into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate], key)
        .expect("they belong together");
    TlsAcceptor::from(Arc::new(config))
}

async fn serve(listener: TcpListener, tls: TlsAcceptor, state: Arc<EvilProxyState>) {
    while let Ok((stream, _)) = listener.accept().await {
        let tls = tls.clone();
        let state = Arc::clone(&state);
        tokio::spawn(async move {
            let Ok(stream) = tls.accept(stream).await else {
                return;
            };
            let answer = service_fn(move |request| answer(request, Arc::clone(&state)));
            let connection = hyper::server::conn::http1::Builder::new()
                .serve_connection(TokioIo::new(stream), answer);
            let _ = connection.await;
        });
    }
}

async fn answer(
    request: Request<Incoming>,
    state: Arc<EvilProxyState>,
) -> Result<Response<Full<Bytes>>, hyper::Error> {
    let (head, body) = request.into_parts();
    let request = Request::from_parts(head, body.collect().await?.to_bytes());
    if !matters(&request) {
        return Ok(forward(&state, request).await.map(Full::new));
    }
    let mut bent = request.clone();
    match &*state.behaviour.lock().expect("nobody panics") {
        ProxyBehaviour::Change(change) => change(&mut bent),
        ProxyBehaviour::Listen | ProxyBehaviour::AnswerWith(_) | ProxyBehaviour::ChangeReply(_) => {
        }
    }
    let mut reply = forward(&state, bent).await;
    let mut seen = state.seen.lock().expect("nobody panics");
    seen.push((request, reply.clone()));
    match &*state.behaviour.lock().expect("nobody panics") {
        ProxyBehaviour::AnswerWith(other) => reply = other.clone(),
        ProxyBehaviour::ChangeReply(change) => change(&mut reply),
        ProxyBehaviour::Listen | ProxyBehaviour::Change(_) => {}
    }
    Ok(reply.map(Full::new))
}

/// Forwards over the link, like a real proxy.
async fn forward(state: &EvilProxyState, request: ProxiedRequest) -> ProxiedReply {
    let stream = UnixStream::connect(&state.socket).await.expect("the link");
    let (mut sender, connection) = hyper::client::conn::http2::Builder::new(TokioExecutor::new())
        .handshake(TokioIo::new(stream))
        .await
        .expect("HTTP/2");
    tokio::spawn(connection);
    let (mut head, body) = request.into_parts();
    let target = head.uri.path_and_query().expect("a path").as_str();
    head.uri = format!("http://authority{target}").parse().expect("a URI");
    head.version = hyper::Version::HTTP_2;
    head.headers.remove(HOST);
    head.headers.remove(CONTENT_LENGTH);
    let request = Request::from_parts(head, Full::new(body));
    let (mut head, body) = sender
        .send_request(request)
        .await
        .expect("a reply")
        .into_parts();
    head.version = hyper::Version::HTTP_11;
    let body = body.collect().await.expect("a whole reply").to_bytes();
    Response::from_parts(head, body)
}
