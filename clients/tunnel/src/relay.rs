//! Relays connections, from the first byte until one end closes or the peer loses its access.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use prometheus::IntCounterVec;
use rustix::net::sockopt;
use rustls::pki_types::ServerName;
use rustls::{CertificateError, CommonState};
use server_support::log_throttle::LogThrottle;
use server_support::monitoring::{MetricsScrape, counter};
use server_support::tcp_listeners::TcpListeners;
use tokio::io::{
    AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, copy_bidirectional_with_sizes,
};
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::AbortHandle;
use tokio_rustls::client::TlsStream;

use crate::Tunnel;
use crate::config::TlsSide;
use crate::credentials::{ALPN_PASS_EXCHANGE, ALPN_RELAY};
use crate::pass_verifier::{PeerClaim, PeerRefusal};

/// A further handshake aborts the oldest, so that idle unauthenticated connections lock nobody out.
pub(crate) const MAX_PENDING_HANDSHAKES: usize = 1_024;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// A peer that has vanished is noticed after about this long, plus the system's probes.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(120);
/// For each direction: two TLS records.
const BUFFER_LEN: usize = 32 << 10;

#[derive(Debug, thiserror::Error)]
enum RelayError {
    #[error(transparent)]
    Refused(#[from] PeerRefusal),
    #[error("`max_connections` is reached")]
    Full,
    #[error("cannot reach `to`: {0}")]
    Unreachable(io::Error),
    #[error(transparent)]
    Broken(#[from] io::Error),
}

impl RelayError {
    /// The error's metric label and its log message. `None` if a connection has merely been cut.
    fn label_and_message(&self) -> Option<(&'static str, String)> {
        let refused = |refusal: &PeerRefusal| (refusal.into(), refusal.to_string());
        Some(match self {
            Self::Refused(refusal) => refused(refusal),
            Self::Full => ("full", self.to_string()),
            Self::Unreachable(_) => ("unreachable", self.to_string()),
            Self::Broken(error) => match error.get_ref()?.downcast_ref()? {
                rustls::Error::InvalidCertificate(CertificateError::Other(other)) => {
                    refused(other.0.downcast_ref()?)
                }
                rustls::Error::AlertReceived(alert) => (
                    "by-peer",
                    format!(
                        "the peer refused this connection ({alert:?}); see the peer's log for the reason"
                    ),
                ),
                other => (
                    "tls",
                    format!(
                        "{other}; both ends must be `dta tunnel`, and `tls` must be set on the side that faces the other tunnel"
                    ),
                ),
            },
        })
    }
}

pub(crate) struct RelayMetrics {
    relayed: IntCounterVec,
    refused: IntCounterVec,
    log_throttles: [LogThrottle; 2],
}

impl Default for RelayMetrics {
    fn default() -> Self {
        Self {
            relayed: counter(
                "dta_tunnel_connections_total",
                "Connections that were accepted.",
                &[],
            ),
            refused: counter(
                "dta_tunnel_refused_total",
                "Connections that were refused or closed here.",
                &["reason"],
            ),
            log_throttles: Default::default(),
        }
    }
}

impl RelayMetrics {
    pub(crate) fn measure(&self, scrape: &mut MetricsScrape) {
        scrape.register(&self.relayed);
        scrape.register(&self.refused);
    }

    fn record_outcome(&self, from: Option<SocketAddr>, outcome: Result<(), RelayError>) {
        let Some((reason, why)) = outcome.err().and_then(|error| error.label_and_message()) else {
            return;
        };

        self.refused.with_label_values(&[reason]).inc();
        // TLS errors are throttled separately, so that scanners do not drown out a real peer's errors.
        if let Some(times) = self.log_throttles[usize::from(reason == "tls")].count() {
            tracing::warn!(
                from = from.map(tracing::field::display),
                times,
                "no connection: {why}"
            );
        }
    }
}

impl Tunnel {
    pub(crate) async fn accept(self: &Arc<Self>, mut listeners: TcpListeners) {
        let mut opening = VecDeque::<AbortHandle>::new();
        loop {
            let (stream, from) = listeners.accept().await;
            let tunnel = Arc::clone(self);
            set_socket_options(&stream);

            if self.config.tls == TlsSide::To {
                let plain = PlaintextStream::new(stream);
                tokio::spawn(async move {
                    let outcome = tunnel.relay_outbound(plain, from).await;
                    tunnel.metrics.record_outcome(Some(from), outcome);
                });
                continue;
            }

            let handshake = tokio::spawn(with_timeout(self.credentials().acceptor.accept(stream)));
            if opening.len() >= MAX_PENDING_HANDSHAKES {
                opening.retain(|handshake| !handshake.is_finished());
            }
            if opening.len() >= MAX_PENDING_HANDSHAKES
                && let Some(oldest) = opening.pop_front()
            {
                oldest.abort();
            }
            opening.push_back(handshake.abort_handle());

            tokio::spawn(async move {
                let carrying = async {
                    tunnel
                        .relay_inbound(handshake.await.map_err(io::Error::other)??, from)
                        .await
                };
                tunnel.metrics.record_outcome(Some(from), carrying.await);
            });
        }
    }

    /// A handshake that carries nothing. From it both ends learn of renewed passes, and so keep their connections.
    pub(crate) async fn exchange_passes(&self) {
        let showing = async {
            with_timeout(self.dial(ALPN_PASS_EXCHANGE).await?.read(&mut [0])).await?;
            Ok(())
        };
        if self.config.tls == TlsSide::To && self.open_connections() > 0 {
            self.metrics.record_outcome(None, showing.await);
        }
    }

    async fn relay_outbound(
        &self,
        plain: PlaintextStream,
        from: SocketAddr,
    ) -> Result<(), RelayError> {
        let _slot = self.reserve_slot()?;
        let tls = self.dial(ALPN_RELAY).await?;
        let peer = peer_claim(tls.get_ref().1)?;
        let _peer_guard = self.verifier.reserve_connection(&peer.pass.name)?;
        self.relay(&peer, from, tls, plain).await
    }

    async fn relay_inbound(
        &self,
        mut tls: tokio_rustls::server::TlsStream<TcpStream>,
        from: SocketAddr,
    ) -> Result<(), RelayError> {
        let state = tls.get_ref().1;
        if state.alpn_protocol() != Some(ALPN_RELAY) {
            return Ok(with_timeout(tls.shutdown()).await?);
        }

        let peer = peer_claim(state)?;
        let _guards = (
            self.verifier.reserve_connection(&peer.pass.name)?,
            self.reserve_slot()?,
        );
        let plain = PlaintextStream::new(self.connect().await?);
        self.relay(&peer, from, tls, plain).await
    }

    async fn relay(
        &self,
        peer: &PeerClaim,
        from: SocketAddr,
        mut tls: impl AsyncRead + AsyncWrite + Unpin,
        mut plain: PlaintextStream,
    ) -> Result<(), RelayError> {
        self.metrics.relayed.with_label_values::<&str>(&[]).inc();
        // The program behind `plain` sees only `via`, so this line alone ties its log to a peer.
        let key = peer.key.keyid();
        let via = plain.0.local_addr()?;
        tracing::info!(peer = %peer.pass.name, key, %from, %via, "relaying a connection");

        tokio::select! {
            biased;
            refusal = self.verifier.wait_until_refused(peer) => return Err(refusal.into()),
            copied = copy_bidirectional_with_sizes(&mut tls, &mut plain.0, BUFFER_LEN, BUFFER_LEN) => copied?,
        };
        Ok(plain.close()?)
    }

    fn reserve_slot(&self) -> Result<OwnedSemaphorePermit, RelayError> {
        Arc::clone(&self.connection_slots)
            .try_acquire_owned()
            .map_err(|_| RelayError::Full)
    }

    async fn dial(&self, protocol: &[u8]) -> Result<TlsStream<TcpStream>, RelayError> {
        let stream = self.connect().await?;
        let credentials = self.credentials();
        // rustls needs a server name, which the verifier ignores.
        let name = ServerName::from(stream.peer_addr()?.ip());
        Ok(with_timeout(
            credentials
                .connector
                .with_alpn(vec![protocol.to_vec()])
                .connect(name, stream),
        )
        .await?)
    }

    async fn connect(&self) -> Result<TcpStream, RelayError> {
        let to = &self.config.to;
        let stream = with_timeout(dial::connect((to.host.as_str(), to.port))).await;
        stream
            .inspect(set_socket_options)
            .map_err(RelayError::Unreachable)
    }
}

/// A connection to a program on this side. Unless it is closed, it ends with a reset, even if this process is killed. So
/// the program cannot take a stream that was cut for a whole one. Between the tunnels, TLS tells the two apart.
struct PlaintextStream(TcpStream);

impl PlaintextStream {
    fn new(stream: TcpStream) -> Self {
        #[expect(
            clippy::let_underscore_must_use,
            reason = "this fails only for a connection that is closed already"
        )]
        let _ = sockopt::set_socket_linger(&stream, Some(Duration::ZERO));
        Self(stream)
    }

    /// Closes without a reset, after a clean end in both directions. The system still delivers what is on its way.
    fn close(self) -> io::Result<()> {
        Ok(sockopt::set_socket_linger(&self.0, None)?)
    }
}

fn peer_claim(state: &CommonState) -> Result<PeerClaim, PeerRefusal> {
    PeerClaim::from_certificate(
        state
            .peer_certificates()
            .and_then(<[_]>::first)
            .ok_or(PeerRefusal::NoPass)?,
    )
}

/// Sets no-delay and keepalive.
fn set_socket_options(stream: &TcpStream) {
    #[expect(
        clippy::let_underscore_must_use,
        reason = "the connection is closed already"
    )]
    let _ = (
        stream.set_nodelay(true),
        sockopt::set_socket_keepalive(stream, true),
        sockopt::set_tcp_keepidle(stream, KEEPALIVE_IDLE),
    );
}

async fn with_timeout<T>(work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    tokio::time::timeout(CONNECT_TIMEOUT, work).await?
}
