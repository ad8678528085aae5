//! Proxies on other hosts: TCP and mutual TLS 1.3, with certificates from the link's own CA.
//!
//! A certificate gives a peer only a proxy's rights. The authority checks every request again, so a compromised proxy
//! can deny service but cannot get anything issued. A connection ends when its certificate expires, and after a day at
//! most, so the proxy must authenticate again.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use base::error::{failed, usage};
use base::time::unix_seconds;
use base::{Error, Result};
use hyper_util::server::graceful::GracefulShutdown;
use server_support::certificates::ReloadingTlsConfig;
use server_support::fair_queue::{FairQueue, FairQueueLimits};
use server_support::log_throttle::LogThrottle;
use server_support::tcp_listeners::back_off_after_accept_error;
use server_support::tls::{self, LinkHandshakeError, PemFileSetting};
use sha2::{Digest, Sha256};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::proxy_link::{ProxyConnectionSlots, ProxyLinkServer};
use crate::config::Config;

/// Time for the TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Limits on concurrent handshakes, in total and per address. Unauthenticated peers do not take a proxy's slot.
const HANDSHAKE_LIMITS: FairQueueLimits = FairQueueLimits {
    capacity: 256,
    capacity_per_party: 32,
    turns: 1,
};
/// A connection lasts at most a day.
const MAX_CONNECTION_AGE: Duration = Duration::from_secs(86_400);

/// The settings for proxies on other hosts.
pub(crate) struct RemoteProxySettings {
    listen: SocketAddr,
    pub(crate) tls: Arc<ReloadingTlsConfig<TlsAcceptor>>,
}

impl RemoteProxySettings {
    /// Reads the files that the configuration names. Returns `None` if it names none.
    ///
    /// # Errors
    /// If only some of the files are configured, or one cannot be used.
    pub(crate) fn from_config(config: &Config) -> Result<Option<Self>> {
        let files: [(&'static str, &Option<PathBuf>); 3] = [
            ("proxy_tls_cert", &config.proxy_tls_cert),
            ("proxy_tls_key", &config.proxy_tls_key),
            ("proxy_ca", &config.proxy_ca),
        ];

        let Some(listen) = config.proxy_listen else {
            return match files.iter().find(|(_, path)| path.is_some()) {
                Some((key, _)) => Err(incomplete_config(key, "proxy_listen")),
                None => Ok(None),
            };
        };
        if let Some((key, _)) = files.iter().find(|(_, path)| path.is_none()) {
            return Err(incomplete_config("proxy_listen", key));
        }

        let files = files.map(|(key, path)| PemFileSetting {
            key,
            path: path.as_deref().unwrap_or("".as_ref()),
        });
        let tls = ReloadingTlsConfig::load_and_watch(&files, None, |own, cas| {
            Ok(tls::link_server(own, cas[0])?.into())
        })?;
        Ok(Some(Self { listen, tls }))
    }

    /// Binds the address.
    pub(crate) async fn bind(self) -> Result<RemoteProxyListener> {
        let listen = |source: std::io::Error| {
            failed(format!("cannot listen for proxies on {}", self.listen))
                .because(source)
                .remedy_is("check that `proxy_listen` is an address of this host and is not in use")
        };

        let listener = server_support::tcp_listeners::bind(self.listen)
            .await
            .map_err(listen)?;
        let address = listener.local_addr().map_err(listen)?;
        tracing::info!(%address, "listening for proxies on other hosts");

        Ok(RemoteProxyListener {
            listener,
            tls: self.tls,
            refused: Arc::default(),
        })
    }
}

fn incomplete_config(present_key: &str, missing_key: &str) -> Error {
    usage(format!("`{present_key}` is set, but `{missing_key}` is not")).remedy_is(
        "proxies on other hosts need `proxy_listen`, `proxy_tls_cert`, `proxy_tls_key` and `proxy_ca`",
    )
}

/// Where proxies on other hosts connect.
pub(crate) struct RemoteProxyListener {
    listener: TcpListener,
    tls: Arc<ReloadingTlsConfig<TlsAcceptor>>,
    refused: Arc<LogThrottle>,
}

impl RemoteProxyListener {
    /// Serves until shutdown is requested.
    pub(crate) async fn serve(self, proxies: &ProxyLinkServer, graceful: &GracefulShutdown) {
        let slots = Arc::new(ProxyConnectionSlots::new());
        let handshakes = FairQueue::new(HANDSHAKE_LIMITS);
        loop {
            let accepted = tokio::select! {
                accepted = self.listener.accept() => accepted,
                () = proxies.shutdown.requested() => return,
            };
            let (stream, peer) = match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    back_off_after_accept_error(&error).await;
                    continue;
                }
            };

            let tls = self.tls.get();
            let refused = Arc::clone(&self.refused);
            let Ok(handshake_slot) = handshakes.try_reserve(peer.ip(), 1) else {
                if let Some(count) = refused.count() {
                    tracing::warn!(%peer, count, "refused a proxy connection: too many handshakes are in progress");
                }
                continue;
            };

            let slots = Arc::clone(&slots);
            let proxies = proxies.clone();
            let watcher = graceful.watcher();
            tokio::spawn(async move {
                let outcome = handshake(tls, stream).await;
                drop(handshake_slot);

                match outcome {
                    Ok((stream, ProxyCertificate { fingerprint, valid })) => {
                        let Some(reservation) = slots.try_acquire() else {
                            return;
                        };
                        let certificate = fingerprint;
                        tracing::info!(%peer, certificate, "a proxy has connected");
                        let connection =
                            proxies.connection(reservation, Some(Instant::now() + valid));
                        connection.run(stream, watcher).await;
                    }
                    Err(error) => match refused.count() {
                        Some(count) => {
                            tracing::warn!(%peer, count, "refused a proxy connection: {error}");
                        }
                        None => tracing::debug!(%peer, "refused a proxy connection: {error}"),
                    },
                }
            });
        }
    }
}

/// The certificate that the peer presented.
struct ProxyCertificate {
    /// SHA-256 of the certificate in hex, as `openssl x509 -fingerprint -sha256` prints it but without colons.
    fingerprint: String,
    /// How long the connection may stay open.
    valid: Duration,
}

async fn handshake(
    tls: TlsAcceptor,
    stream: TcpStream,
) -> Result<(TlsStream<TcpStream>, ProxyCertificate), LinkHandshakeError> {
    #[expect(
        clippy::let_underscore_must_use,
        reason = "without this option, replies are only slower"
    )]
    let _ = stream.set_nodelay(true);
    match tokio::time::timeout(HANDSHAKE_TIMEOUT, tls.accept(stream)).await {
        Ok(Ok(stream)) => {
            let presented = ProxyCertificate::from_stream(&stream)?;
            Ok((stream, presented))
        }
        Ok(Err(error)) => Err(LinkHandshakeError::from_io(&error)),
        Err(_) => Err(LinkHandshakeError::Other(
            "the handshake timed out".to_owned(),
        )),
    }
}

impl ProxyCertificate {
    fn from_stream(stream: &TlsStream<TcpStream>) -> Result<Self, LinkHandshakeError> {
        let presented = stream.get_ref().1.peer_certificates();
        let leaf = presented.and_then(|chain| chain.first());
        let leaf = leaf.ok_or(LinkHandshakeError::NoCertificate)?;
        Ok(Self {
            fingerprint: hex::encode(Sha256::digest(leaf)),
            valid: time_until_expiry(leaf, unix_seconds())?.min(MAX_CONNECTION_AGE),
        })
    }
}

/// The time until a certificate (DER) expires.
fn time_until_expiry(certificate: &[u8], now: u64) -> Result<Duration, LinkHandshakeError> {
    let (_, certificate) = X509Certificate::from_der(certificate).map_err(|error| {
        LinkHandshakeError::Other(format!("its certificate cannot be read: {error}"))
    })?;

    // `notAfter` is inclusive.
    let end = certificate
        .validity()
        .not_after
        .timestamp()
        .saturating_add(1);
    let end = u64::try_from(end).unwrap_or(0);
    match end.checked_sub(now) {
        Some(0) | None => Err(LinkHandshakeError::Expired),
        Some(left) => Ok(Duration::from_secs(left)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_good_until_the_last_second_that_it_names() {
        let key = rcgen::KeyPair::generate().unwrap();
        let mut leaf = rcgen::CertificateParams::new(vec!["proxy".to_owned()]).unwrap();
        leaf.not_after = rcgen::date_time_ymd(2027, 1, 1);
        let leaf = leaf.self_signed(&key).unwrap();
        let left = |now| time_until_expiry(leaf.der(), now);
        let end = 1_798_761_600;
        assert_eq!(left(end - 60), Ok(Duration::from_secs(61)));
        assert_eq!(left(end), Ok(Duration::from_secs(1)));
        assert_eq!(left(end + 1), Err(LinkHandshakeError::Expired));
        assert!(time_until_expiry(b"no certificate", end).is_err());
    }
}
