//! This machine's pass: where it comes from, and the TLS settings that present it.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use base::Result;
use base::error::{error_chain, failed, refused};
use base::files::{self, FileVisibility};
use http::header::HOST;
use mpin::Identity;
use rustls::client::Resumption;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::NoServerSessionStorage;
use rustls::version::TLS13;
use rustls::{ClientConfig, ServerConfig};
use server_support::http::exchange;
use tokio_rustls::{TlsAcceptor, TlsConnector};
use url::{Position, Url};
use wire::keys::SigningKey;

use crate::config::{Config, PassSource};
use crate::pass::{TunnelPass, today};
use crate::pass_verifier::{PassVerifier, PeerClaim};

/// The protocols, by ALPN: one carries a connection, and the other is only a handshake, to show new passes.
pub(crate) const ALPN_RELAY: &[u8] = b"dta-tunnel/1";
pub(crate) const ALPN_PASS_EXCHANGE: &[u8] = b"dta-pass/1";
const MAX_PASS_FILE_LEN: usize = 4_096;
const FETCH_TIMEOUT: Duration = Duration::from_secs(20);

type CredentialsError = Box<dyn Error + Send + Sync>;

pub(crate) struct TunnelCredentials {
    pub(crate) pass: TunnelPass,
    pub(crate) identity: Identity,
    pub(crate) acceptor: TlsAcceptor,
    pub(crate) connector: TlsConnector,
}

impl TunnelCredentials {
    /// Loads the key and the pass. Fails unless peers would accept the pass, so that the error shows on the machine
    /// that has it.
    pub(crate) async fn fetch(
        config: &Config,
        source: &PassSource,
        verifier: &Arc<PassVerifier>,
    ) -> Result<Self> {
        let key = client::config::read_signing_key(&config.key).map_err(|error| {
            let remedy = error.remedy();
            failed(error).with_remedy(remedy)
        })?;

        let (text, source) = match source {
            PassSource::File(path) => (
                files::read_text(path, MAX_PASS_FILE_LEN as u64)?.to_string(),
                path.display().to_string(),
            ),
            PassSource::Web(url) => {
                let ca = config
                    .ca_file
                    .as_deref()
                    .map(|path| files::read_text(path, base::text::MAX_FILE_LEN))
                    .transpose()?;
                let source = format!("{}{}", url.origin().ascii_serialization(), url.path());
                let text = tokio::time::timeout(
                    FETCH_TIMEOUT,
                    download(url, ca.as_ref().map(|pem| pem.as_str())),
                )
                .await
                .unwrap_or_else(|late| Err(late.into()));
                let text = text.map_err(|error| {
                    failed(format!("cannot fetch {source}: {}", error_chain(&*error)))
                        .remedy_is("check `pass`; for a private CA, set `ca_file`")
                })?;
                (text, source)
            }
        };

        let pass = text.trim().parse().map_err(|why| {
            refused(format!("{source} is not a pass: {why}"))
                .remedy_is("`pass` must name this machine's file from `dta machine renew`")
        })?;
        let claim = PeerClaim {
            pass,
            key: key.verifying_key().clone(),
        };
        verifier
            .check_pass(&claim, today())
            .map_err(|refusal| refused(format!("{source}: {refusal}")))?;

        Self::new(claim.pass, &key, verifier).map_err(failed)
    }

    /// Builds the TLS settings. Resumption is off, since a resumed session presents no pass.
    pub(crate) fn new(
        pass: TunnelPass,
        key: &SigningKey,
        verifier: &Arc<PassVerifier>,
    ) -> Result<Self, CredentialsError> {
        let identity = pass.name.identity(key.verifying_key());
        let (certificate, key) = self_signed(&pass, key)?;
        let provider = Arc::new(default_provider());

        let mut server = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(verifier.clone())
            .with_single_cert(vec![certificate.clone()], key.clone_key())?;
        server.alpn_protocols = vec![ALPN_RELAY.to_vec(), ALPN_PASS_EXCHANGE.to_vec()];
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;

        let mut client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(verifier.clone())
            .with_client_auth_cert(vec![certificate], key)?;
        client.resumption = Resumption::disabled();
        client.enable_sni = false;

        Ok(Self {
            pass,
            identity,
            acceptor: Arc::new(server).into(),
            connector: Arc::new(client).into(),
        })
    }
}

/// A copy of the last good pass, so that a tunnel can start while the source of its pass is unreachable or damaged.
pub(crate) struct PassCache(PathBuf);

impl PassCache {
    /// The cache is in the state directory that systemd gives, or else beside the configuration.
    pub(crate) fn for_config(config: &Path) -> Self {
        Self(std::env::var_os("STATE_DIRECTORY").map_or_else(
            || config.with_extension("last-pass"),
            |directory| Path::new(&directory).join("last-pass"),
        ))
    }

    /// The cached pass as a source, so that it is checked like any other.
    pub(crate) fn source(&self) -> PassSource {
        PassSource::File(self.0.clone())
    }

    pub(crate) fn store(&self, pass: &TunnelPass) {
        if let Err(error) = files::replace(
            &self.0,
            format!("{pass}\n").as_bytes(),
            FileVisibility::Public,
        ) {
            tracing::warn!(
                error = error_chain(&error),
                "cannot cache this machine's credential, so the source in `pass` must be available at the next start"
            );
        }
    }
}

pub(crate) fn self_signed(
    pass: &TunnelPass,
    key: &SigningKey,
) -> Result<(CertificateDer<'static>, PrivateKeyDer<'static>), CredentialsError> {
    let key = rcgen::KeyPair::from_pem(&key.to_pem()?)?;
    let mut content = rcgen::CertificateParams::default();
    content.subject_alt_names = vec![rcgen::SanType::URI(pass.to_string().try_into()?)];
    Ok((content.self_signed(&key)?.into(), key.into()))
}

/// Plain HTTP will do, since a pass is public and proves itself.
async fn download(url: &Url, ca: Option<&str>) -> Result<String, CredentialsError> {
    let request = http::Request::get(&url[Position::BeforePath..Position::AfterQuery])
        .header(HOST, &url[Position::BeforeHost..Position::AfterPort])
        .body(Default::default())?;

    let reply = match url.scheme() {
        "https" => {
            exchange(
                client::dial_http1(&url.origin().ascii_serialization(), ca).await?,
                request,
                MAX_PASS_FILE_LEN,
            )
            .await?
        }
        _ => {
            let address = format!(
                "{}:{}",
                url.host_str().unwrap_or_default(),
                url.port().unwrap_or(80)
            );
            exchange(dial::connect(address).await?, request, MAX_PASS_FILE_LEN).await?
        }
    };

    match reply.status() {
        http::StatusCode::OK => Ok(base::text::decode(reply.body())?.to_string()),
        status => Err(format!("it answered {status}").into()),
    }
}
