//! A proxy, a portal or a console that has a certificate: which one it is configured with, and which one it serves.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base::Result;
use login_server::link::Audience;
use login_server::{portal, verifier};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, aws_lc_rs, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, ClientConnection, DigitallySignedStruct, SignatureScheme};
use service::certificates::{Callers, Certificate, Chain, read_certificates};
use service::config::load;
use service::tls::{Identity, Pem};

use crate::ping::connect_tcp;

pub(crate) struct Listener {
    /// `proxy`, `portal` or `console`
    pub(crate) role: &'static str,
    pub(crate) user: &'static str,
    pub(crate) callers: Callers,
    pub(crate) listen: SocketAddr,
    /// The chain and the key.
    pub(crate) files: [PathBuf; 2],
}

impl Listener {
    /// Those that the files in `directory` configure. The doctor reports a file that cannot be read.
    pub(crate) fn all_in(directory: &Path) -> Vec<Self> {
        let callers = |role, host| Callers::of(role, &directory.join(format!("{role}.toml")), host);
        let proxy = || {
            let config: proxy::Config = load(&directory.join("proxy.toml")).ok()?;
            Some(Self {
                role: "proxy",
                user: "dta-proxy",
                callers: callers("proxy", Some(config.public_authority.host())),
                listen: config.listen,
                files: [config.tls_cert, config.tls_key],
            })
        };
        let portal = || {
            let config = portal::Config::read(&directory.join("portal.toml")).ok()?;
            let verifier = verifier::Config::read(&directory.join("verifier.toml")).ok();
            let host = verifier.map(|verifier| {
                if config.serves.contains(&Audience::People) {
                    verifier.page().host()
                } else {
                    verifier.issuer.host()
                }
            });
            Some(Self {
                role: "portal",
                user: "dta-portal",
                callers: callers("portal", host),
                listen: config.listen,
                files: [config.tls_cert?, config.tls_key?],
            })
        };
        let console = || {
            let config = login_console::Config::read(&directory.join("console.toml")).ok()?;
            Some(Self {
                role: "console",
                user: "dta-console",
                callers: callers("console", Some(config.url.host())),
                listen: config.listen,
                files: [config.tls_cert?, config.tls_key?],
            })
        };
        [proxy(), portal(), console()]
            .into_iter()
            .flatten()
            .collect()
    }

    pub(crate) fn of(directory: &Path, role: &str) -> Option<Self> {
        (Self::all_in(directory).into_iter()).find(|one| one.role == role)
    }

    pub(crate) fn host(&self) -> Option<&str> {
        self.callers.host.as_deref()
    }

    /// What its next start would serve.
    pub(crate) fn configured(&self) -> Result<Certificate> {
        let pem = |key, path| Pem { key, path };
        let [chain, key] = &self.files;
        let identity = Identity::read(pem("tls_cert", chain), pem("tls_key", key))?;
        Ok(self.callers.judge(&identity.chain))
    }

    /// The chain in its file, also without the key, which no backup holds.
    pub(crate) fn configured_chain(&self) -> Option<Certificate> {
        let without_key = || {
            let (key, path) = ("tls_cert", &self.files[0]);
            Some(self.callers.judge(&Chain::as_sent(
                &read_certificates(Pem { key, path }).ok()?,
            )?))
        };
        self.configured().ok().or_else(without_key)
    }

    /// What it serves in a handshake. `None` if it is not running.
    pub(crate) fn served(&self) -> Option<io::Result<Certificate>> {
        let chain = served_at(self.listen, self.host().unwrap_or("localhost"))?;
        Some(chain.map(|chain| self.callers.judge(&chain)))
    }
}

/// Makes a handshake as our client does, and returns the server's chain. `None` if nothing listens there.
pub(crate) fn served_at(address: SocketAddr, host: &str) -> Option<io::Result<Chain>> {
    let mut stream = connect_tcp(address).ok()?;
    let mut shake = || -> Result<Chain, Box<dyn std::error::Error + Send + Sync>> {
        let provider = Arc::new(aws_lc_rs::default_provider());
        let config = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(JudgedLater(provider)))
            .with_no_client_auth();
        let mut tls = ClientConnection::new(config.into(), host.to_owned().try_into()?)?;
        while tls.is_handshaking() {
            tls.complete_io(&mut stream)?;
        }
        let chain = Chain::as_sent(tls.peer_certificates().unwrap_or_default());
        Ok(chain.ok_or("its certificate is not X.509")?)
    };
    Some(shake().map_err(io::Error::other))
}

/// Checks only that the server has its certificate's key. The caller judges the chain, which tells more than a failed
/// handshake would. Nothing is ever sent on such a connection.
#[derive(Debug)]
struct JudgedLater(Arc<CryptoProvider>);

impl ServerCertVerifier for JudgedLater {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(
            message,
            leaf,
            signed,
            &self.0.signature_verification_algorithms,
        )
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(
            message,
            leaf,
            signed,
            &self.0.signature_verification_algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}
