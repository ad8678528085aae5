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
use server_support::listen::Listeners;
use server_support::monitor::{Scrape, counter};
use server_support::seldom::Seldom;
use tokio::io::{
    AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, copy_bidirectional_with_sizes,
};
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::AbortHandle;
use tokio_rustls::client::TlsStream;

use crate::Tunnel;
use crate::config::Side;
use crate::judge::{Claim, Refusal};
use crate::own::{CARRY, SHOW};

/// A further handshake aborts the oldest, so that idle unauthenticated connections lock nobody out.
pub(crate) const MOST_OPENING: usize = 1_024;
const OPENED_WITHIN: Duration = Duration::from_secs(10);
/// A peer that has vanished is noticed after about this long, plus the system's probes.
const IDLE: Duration = Duration::from_secs(120);
/// For each direction: two TLS records.
const BUFFER: usize = 32 << 10;

#[derive(Debug, thiserror::Error)]
enum Trouble {
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error("`max_connections` is reached")]
    Full,
    #[error("cannot reach `to`: {0}")]
    Unreachable(io::Error),
    #[error(transparent)]
    Broken(#[from] io::Error),
}

impl Trouble {
    /// The error's metric label and its log message. `None` if a connection has merely been cut.
    fn told(&self) -> Option<(&'static str, String)> {
        let refused = |refusal: &Refusal| (refusal.into(), refusal.to_string());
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
                    format!("the other end refused this one ({alert:?}); its log says why"),
                ),
                other => (
                    "tls",
                    format!(
                        "{other}; both ends must be `dta tunnel`, with `tls` facing each other"
                    ),
                ),
            },
        })
    }
}

pub(crate) struct Meters {
    carried: IntCounterVec,
    refused: IntCounterVec,
    complaints: [Seldom; 2],
}

impl Default for Meters {
    fn default() -> Self {
        Self {
            carried: counter(
                "dta_tunnel_connections_total",
                "Connections that were let through.",
                &[],
            ),
            refused: counter(
                "dta_tunnel_refused_total",
                "Connections that were refused or closed here.",
                &["reason"],
            ),
            complaints: Default::default(),
        }
    }
}

impl Meters {
    pub(crate) fn measure(&self, scrape: &mut Scrape) {
        scrape.add(&self.carried);
        scrape.add(&self.refused);
    }

    fn note(&self, from: Option<SocketAddr>, outcome: Result<(), Trouble>) {
        let Some((reason, why)) = outcome.err().and_then(|trouble| trouble.told()) else {
            return;
        };

        self.refused.with_label_values(&[reason]).inc();
        // TLS errors are throttled separately, so that scanners do not drown out a real peer's errors.
        if let Some(times) = self.complaints[usize::from(reason == "tls")].count() {
            tracing::warn!(
                from = from.map(tracing::field::display),
                times,
                "no connection: {why}"
            );
        }
    }
}

impl Tunnel {
    pub(crate) async fn accept(self: &Arc<Self>, mut listeners: Listeners) {
        let mut opening = VecDeque::<AbortHandle>::new();
        loop {
            let (stream, from) = listeners.accept().await;
            let tunnel = Arc::clone(self);
            tune(&stream);

            if self.config.tls == Side::To {
                let plain = Plain::new(stream);
                tokio::spawn(async move {
                    let outcome = tunnel.carry_out(plain, from).await;
                    tunnel.meters.note(Some(from), outcome);
                });
                continue;
            }

            let handshake = tokio::spawn(in_time(self.own().acceptor.accept(stream)));
            if opening.len() >= MOST_OPENING {
                opening.retain(|handshake| !handshake.is_finished());
            }
            if opening.len() >= MOST_OPENING
                && let Some(oldest) = opening.pop_front()
            {
                oldest.abort();
            }
            opening.push_back(handshake.abort_handle());

            tokio::spawn(async move {
                let carrying = async {
                    tunnel
                        .carry_in(handshake.await.map_err(io::Error::other)??, from)
                        .await
                };
                tunnel.meters.note(Some(from), carrying.await);
            });
        }
    }

    /// A handshake that carries nothing. From it both ends learn of renewed passes, and so keep their connections.
    pub(crate) async fn show_passes(&self) {
        let showing = async {
            in_time(self.dial(SHOW).await?.read(&mut [0])).await?;
            Ok(())
        };
        if self.config.tls == Side::To && self.open_connections() > 0 {
            self.meters.note(None, showing.await);
        }
    }

    async fn carry_out(&self, plain: Plain, from: SocketAddr) -> Result<(), Trouble> {
        let _place = self.place()?;
        let tls = self.dial(CARRY).await?;
        let peer = peer_of(tls.get_ref().1)?;
        let _seat = self.judge.seat(&peer.pass.name)?;
        self.carry(&peer, from, tls, plain).await
    }

    async fn carry_in(
        &self,
        mut tls: tokio_rustls::server::TlsStream<TcpStream>,
        from: SocketAddr,
    ) -> Result<(), Trouble> {
        let state = tls.get_ref().1;
        if state.alpn_protocol() != Some(CARRY) {
            return Ok(in_time(tls.shutdown()).await?);
        }

        let peer = peer_of(state)?;
        let _room = (self.judge.seat(&peer.pass.name)?, self.place()?);
        let plain = Plain::new(self.connect().await?);
        self.carry(&peer, from, tls, plain).await
    }

    async fn carry(
        &self,
        peer: &Claim,
        from: SocketAddr,
        mut tls: impl AsyncRead + AsyncWrite + Unpin,
        mut plain: Plain,
    ) -> Result<(), Trouble> {
        self.meters.carried.with_label_values::<&str>(&[]).inc();
        // The program behind `plain` sees only `via`, so this line alone ties its log to a peer.
        let key = peer.key.keyid();
        let via = plain.0.local_addr()?;
        tracing::info!(peer = %peer.pass.name, key, %from, %via, "carrying a connection");

        tokio::select! {
            biased;
            refusal = self.judge.dismissal(peer) => return Err(refusal.into()),
            copied = copy_bidirectional_with_sizes(&mut tls, &mut plain.0, BUFFER, BUFFER) => copied?,
        };
        Ok(plain.close()?)
    }

    fn place(&self) -> Result<OwnedSemaphorePermit, Trouble> {
        Arc::clone(&self.places)
            .try_acquire_owned()
            .map_err(|_| Trouble::Full)
    }

    async fn dial(&self, protocol: &[u8]) -> Result<TlsStream<TcpStream>, Trouble> {
        let stream = self.connect().await?;
        let own = self.own();
        // rustls needs a server name, which the verifier ignores.
        let name = ServerName::from(stream.peer_addr()?.ip());
        Ok(in_time(
            own.connector
                .with_alpn(vec![protocol.to_vec()])
                .connect(name, stream),
        )
        .await?)
    }

    async fn connect(&self) -> Result<TcpStream, Trouble> {
        let to = &self.config.to;
        let stream = in_time(TcpStream::connect((to.host.as_str(), to.port))).await;
        stream.inspect(tune).map_err(Trouble::Unreachable)
    }
}

/// A connection to a program on this side. Unless it is closed, it ends with a reset, even if this process is killed. So
/// the program cannot take a stream that was cut for a whole one. Between the tunnels, TLS tells the two apart.
struct Plain(TcpStream);

impl Plain {
    fn new(stream: TcpStream) -> Self {
        // This fails only for a connection that is closed already.
        let _ = sockopt::set_socket_linger(&stream, Some(Duration::ZERO));
        Self(stream)
    }

    /// Closes without a reset, after a clean end in both directions. The system still delivers what is on its way.
    fn close(self) -> io::Result<()> {
        Ok(sockopt::set_socket_linger(&self.0, None)?)
    }
}

fn peer_of(state: &CommonState) -> Result<Claim, Refusal> {
    Claim::of(
        state
            .peer_certificates()
            .and_then(<[_]>::first)
            .ok_or(Refusal::NoPass)?,
    )
}

/// Sets no-delay and keepalive. Errors are ignored, because they mean that the connection is closed already.
fn tune(stream: &TcpStream) {
    let _ = (
        stream.set_nodelay(true),
        sockopt::set_socket_keepalive(stream, true),
        sockopt::set_tcp_keepidle(stream, IDLE),
    );
}

async fn in_time<T>(work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    tokio::time::timeout(OPENED_WITHIN, work).await?
}
