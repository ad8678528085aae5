//! Opens a TLS stream to a URL. Uses whichever address of the host answers, and the outbound proxy if there is one.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use base::error::error_chain;
use bytes::Bytes;
use dial::HostAddresses;
use futures_util::future::BoxFuture;
use http::header::{HOST, PROXY_AUTHORIZATION, USER_AGENT};
use http_body_util::Empty;
use hyper::client::conn::http1;
use hyper_util::client::proxy::matcher::Intercept;
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls_pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::config::Endpoint;
use crate::error::DtaError;
use crate::outbound::OutboundProxy;
use crate::tls::TlsRoots;

/// The `User-Agent` of every request. Common firewall rules refuse a request without one.
pub(crate) const USER_AGENT_VALUE: &str = "dta-client";

/// Opens a TLS stream for the program's own HTTP/1.1 calls to a login service. `ca` is PEM. Without it, the public CAs
/// and the system's are trusted.
pub async fn dial_http1(
    url: &str,
    ca: Option<&str>,
) -> Result<TlsStream<TcpStream>, Box<dyn std::error::Error + Send + Sync>> {
    let mut tls = ca
        .map_or_else(|| Ok(TlsRoots::system()), TlsRoots::from_pem)?
        .client_config()?;
    Arc::make_mut(&mut tls).alpn_protocols.clear();
    Ok(dial(&Endpoint::parse(url)?, &tls).await?)
}

pub(crate) fn dial<'a>(
    endpoint: &'a Endpoint,
    tls: &'a Arc<ClientConfig>,
) -> BoxFuture<'a, Result<TlsStream<TcpStream>, DtaError>> {
    Box::pin(async move {
        let name = &ServerName::try_from(endpoint.host.clone()).map_err(|_| DtaError::Request)?;
        let proxy = &proxy_for(endpoint)?;
        let first_hop = match proxy.as_ref().map(Intercept::uri) {
            Some(uri) => (
                uri.host().unwrap_or_default().trim_matches(['[', ']']),
                uri.port_u16().unwrap_or(80),
            ),
            None => (endpoint.host.as_str(), endpoint.port),
        };

        let unreachable = |error: io::Error| {
            DtaError::Connect(match proxy {
                Some(_) => io::Error::new(
                    error.kind(),
                    format!(
                        "HTTPS_PROXY {}:{}: {error}; set NO_PROXY={} to bypass it",
                        first_hop.0, first_hop.1, endpoint.host
                    ),
                ),
                None => error,
            })
        };

        let connect = |address: SocketAddr| async move {
            let mut tcp = TcpStream::connect(address).await.map_err(unreachable)?;
            tcp.set_nodelay(true).map_err(unreachable)?;
            if let Some(proxy) = proxy {
                tcp = tunnel(tcp, proxy, endpoint).await.map_err(unreachable)?;
            }
            TlsConnector::from(Arc::clone(tls))
                .connect(name.clone(), tcp)
                .await
                .map_err(DtaError::Tls)
        };

        let addresses = HostAddresses::resolve(first_hop)
            .await
            .map_err(unreachable)?;
        addresses
            .first_to_answer(connect, |error| matches!(error, DtaError::Tls(_)))
            .await
    })
}

/// The outbound proxy for this endpoint, if any. A proxy that cannot be used is an error, so that no call bypasses it
/// unnoticed.
fn proxy_for(endpoint: &Endpoint) -> Result<Option<Intercept>, DtaError> {
    let unusable = |why: String| DtaError::Connect(io::Error::other(why));
    let proxy = OutboundProxy::current().map_err(|error| unusable(error_chain(&error)))?;
    let Some(proxy) = proxy.filter(|proxy| proxy.carries(endpoint)) else {
        return Ok(None);
    };

    // The value may hold a password, so the message does not show it.
    proxy.intercept().map(Some).ok_or_else(|| {
        unusable(format!(
            "HTTPS_PROXY: expected http://HOST:PORT; set NO_PROXY={} to bypass it",
            endpoint.host
        ))
    })
}

/// `CONNECT` (RFC 9110, section 9.3.6). The proxy sees nothing but TLS afterwards.
async fn tunnel(tcp: TcpStream, proxy: &Intercept, endpoint: &Endpoint) -> io::Result<TcpStream> {
    let target = match endpoint.port {
        443 => format!("{}:443", endpoint.public_authority),
        _ => endpoint.public_authority.clone(),
    };
    let mut request = http::Request::connect(&target)
        .header(HOST, &target)
        .header(USER_AGENT, USER_AGENT_VALUE);
    if let Some(credentials) = proxy.basic_auth() {
        request = request.header(PROXY_AUTHORIZATION, credentials);
    }
    let request = request
        .body(Empty::<Bytes>::new())
        .map_err(io::Error::other)?;

    let (mut sender, connection) = http1::handshake(TokioIo::new(tcp))
        .await
        .map_err(io::Error::other)?;
    // Safe to ignore: the waiting request gets the same error.
    tokio::spawn(async move { connection.with_upgrades().await.ok() });

    let reply = sender
        .send_request(request)
        .await
        .map_err(io::Error::other)?;
    if !reply.status().is_success() {
        return Err(io::Error::other(format!(
            "the proxy answered {}",
            reply.status()
        )));
    }

    let upgraded = hyper::upgrade::on(reply).await.map_err(io::Error::other)?;
    Ok(upgraded
        .downcast::<TokioIo<TcpStream>>()
        .expect("the upgraded stream is the one passed to the handshake")
        .io
        .into_inner())
}
