//! Connects to an authority on another host by TCP and TLS 1.3. Both sides present a certificate from the link's own
//! CA.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use base::{Error, ExitKind};
use dial::HostAddresses;
use rustls_pki_types::ServerName;
use server_support::certificates::ReloadingTlsConfig;
use server_support::config::HostPort;
use server_support::tls::{self, LinkHandshakeError, PemFileSetting, TlsError};
use thiserror::Error;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::config::Config;

/// How long to wait for the other side to accept us.
const TIMEOUT: Duration = Duration::from_secs(10);

/// An authority on another host.
pub(crate) struct RemoteAuthority {
    address: HostPort,
    name: ServerName<'static>,
    pub(crate) tls: Arc<ReloadingTlsConfig<TlsConnector>>,
}

impl RemoteAuthority {
    /// Reads the files that the configuration names.
    ///
    /// # Errors
    /// If a file is not configured or cannot be used.
    pub(crate) fn from_config(
        config: &Config,
        address: &HostPort,
    ) -> Result<Self, AuthorityRouteError> {
        let ca = required("authority_ca", &config.authority_ca)?;
        let chain = required("authority_cert", &config.authority_cert)?;
        let key = required("authority_key", &config.authority_key)?;

        let name = ServerName::try_from(address.host.clone());
        Ok(Self {
            name: name.map_err(|_| AuthorityRouteError::Name(address.host.clone()))?,
            address: address.clone(),
            tls: ReloadingTlsConfig::load_and_watch(&[chain, key, ca], None, |own, cas| {
                Ok(tls::link_client(own, cas[0])?.into())
            })?,
        })
    }

    /// Connects, and returns once both sides have authenticated each other.
    pub(crate) async fn connect(
        &self,
    ) -> Result<BufReader<TlsStream<TcpStream>>, RemoteAuthorityError> {
        let connect = tokio::time::timeout(TIMEOUT, self.try_connect());
        connect.await.map_err(|_| RemoteAuthorityError::Timeout)?
    }

    async fn try_connect(&self) -> Result<BufReader<TlsStream<TcpStream>>, RemoteAuthorityError> {
        let HostPort { host, port } = &self.address;
        let addresses = HostAddresses::resolve((host.as_str(), *port)).await;
        addresses
            .map_err(RemoteAuthorityError::Connect)?
            .first_to_answer(
                |address| self.connect_to(address),
                |error| !matches!(error, RemoteAuthorityError::Connect(_)),
            )
            .await
    }

    async fn connect_to(
        &self,
        address: SocketAddr,
    ) -> Result<BufReader<TlsStream<TcpStream>>, RemoteAuthorityError> {
        let stream = TcpStream::connect(address).await;
        let stream = stream.map_err(RemoteAuthorityError::Connect)?;
        #[expect(
            clippy::let_underscore_must_use,
            reason = "without this option, requests are only slower"
        )]
        let _ = stream.set_nodelay(true);

        let peer =
            |error: std::io::Error| RemoteAuthorityError::Peer(LinkHandshakeError::from_io(&error));
        let handshake = self.tls.get().connect(self.name.clone(), stream);
        let mut stream = BufReader::new(handshake.await.map_err(peer)?);

        // In TLS 1.3 the client finishes before the server has checked the client certificate. The server's first
        // message, settings or an alert, shows whether it was accepted.
        if stream.fill_buf().await.map_err(peer)?.is_empty() {
            return Err(RemoteAuthorityError::Closed);
        }
        Ok(stream)
    }
}

impl std::fmt::Debug for RemoteAuthority {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "RemoteAuthority({})", self.address)
    }
}

impl std::fmt::Display for RemoteAuthority {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.address.fmt(f)
    }
}

fn required<'a>(
    key: &'static str,
    path: &'a Option<PathBuf>,
) -> Result<PemFileSetting<'a>, AuthorityRouteError> {
    let path: Option<&Path> = path.as_deref();
    let path = path.ok_or(AuthorityRouteError::Missing(key))?;
    Ok(PemFileSetting { key, path })
}

/// Why connecting to a remote authority failed.
#[derive(Debug, Error)]
pub(crate) enum RemoteAuthorityError {
    #[error("cannot connect to the authority")]
    Connect(#[source] std::io::Error),
    #[error("authentication between the authority and this proxy failed: {0}")]
    Peer(LinkHandshakeError),
    #[error("the authority closed the connection at once")]
    Closed,
    #[error("the authority did not accept this proxy within {} s", TIMEOUT.as_secs())]
    Timeout,
}

/// Why the configuration gives no usable route to the authority.
#[derive(Debug, Error)]
pub(crate) enum AuthorityRouteError {
    #[error("`authority_socket` and `authority_address` are both set")]
    Both,
    #[error("neither `authority_socket` nor `authority_address` is set")]
    None,
    #[error("`authority_address` is set but `{0}` is not")]
    Missing(&'static str),
    #[error("{0:?} in `authority_address` is not a valid name for a certificate")]
    Name(String),
    #[error(transparent)]
    Tls(#[from] TlsError),
}

impl From<AuthorityRouteError> for Error {
    fn from(error: AuthorityRouteError) -> Self {
        let remedy = match error {
            AuthorityRouteError::Tls(error) => return error.into(),
            AuthorityRouteError::Both | AuthorityRouteError::None => {
                "set either the socket of an authority on this host, or the address of an authority on another host"
            }
            AuthorityRouteError::Missing(_) => {
                "a link to another host needs certificates on both sides: set `authority_ca`, `authority_cert` and \
                 `authority_key`"
            }
            AuthorityRouteError::Name(_) => "use the host name from the authority's certificate",
        };
        Self::new(ExitKind::Usage, error).remedy_is(remedy)
    }
}
