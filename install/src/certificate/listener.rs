//! A proxy, a portal or a console that has a certificate: which one it is configured with, and which one it serves.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base::Result;
use cli_support::ServerRole;
use login_server::portal_protocol::PortalAudience;
use login_server::{portal, verifier};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{
    WebPkiSupportedAlgorithms, aws_lc_rs, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, ClientConnection, DigitallySignedStruct, SignatureScheme};
use server_support::certificates::{
    CertificateChain, CertificateRequirements, ConfiguredCertificate,
};
use server_support::config::load;
use server_support::tls::{PemFileSetting, TlsIdentity};

use crate::ping::{connect_tcp, listener_address};

pub(crate) struct TlsListenerConfig {
    pub(crate) role: ServerRole,
    pub(crate) callers: CertificateRequirements,
    pub(crate) listen: SocketAddr,
    /// The chain and the key.
    pub(crate) files: [PathBuf; 2],
}

impl TlsListenerConfig {
    pub(crate) const ROLES: [ServerRole; 3] =
        [ServerRole::Proxy, ServerRole::Portal, ServerRole::Console];

    /// `None` if `directory` does not configure that role, or configures it without TLS.
    pub(crate) fn read(directory: &Path, role: ServerRole) -> Result<Option<Self>> {
        let file = directory.join(role.config_file_name());
        if !base::files::exists(&file)? {
            return Ok(None);
        }

        let (callers, listen, files) = match role {
            ServerRole::Proxy => {
                let config: proxy::Config = load(&file)?;
                let host = Some(config.public_authority.host());
                let callers = CertificateRequirements::for_public_server(&file, host);
                (
                    callers,
                    config.listen,
                    Some((config.tls_cert, config.tls_key)),
                )
            }
            ServerRole::Portal => {
                let config = portal::Config::read(&file)?;
                let verifier = verifier::Config::read(&directory.join("verifier.toml")).ok();
                let host = verifier.map(|verifier| {
                    if config.serves().contains(&PortalAudience::People) {
                        verifier.page().host()
                    } else {
                        verifier.issuer.host()
                    }
                });
                let callers = CertificateRequirements::for_public_server(&file, host);
                (callers, config.listen, config.tls_cert.zip(config.tls_key))
            }
            ServerRole::Console => {
                let config = login_console::Config::read(&file)?;
                let callers = CertificateRequirements::for_console(&file, Some(config.url.host()));
                (callers, config.listen, config.tls_cert.zip(config.tls_key))
            }
            ServerRole::Hsm | ServerRole::Authority | ServerRole::Verifier => return Ok(None),
        };
        Ok(files.map(|files| Self {
            role,
            callers,
            listen,
            files: files.into(),
        }))
    }

    /// Like [`Self::read`], but ignores an unreadable file, which the doctor reports.
    pub(crate) fn find(directory: &Path, role: ServerRole) -> Option<Self> {
        Self::read(directory, role).ok().flatten()
    }

    /// The chain that `role` would serve after its next start, if its files can be read.
    pub(crate) fn find_chain(directory: &Path, role: ServerRole) -> Option<Arc<CertificateChain>> {
        let configured = Self::find(directory, role)?.configured_certificate();
        Some(configured.ok()?.chain)
    }

    pub(crate) fn host(&self) -> Option<&str> {
        self.callers.host.as_deref()
    }

    /// The certificate that the listener would serve after its next start.
    pub(crate) fn configured_certificate(&self) -> Result<ConfiguredCertificate> {
        let pem = |key, path| PemFileSetting { key, path };
        let [chain, key] = &self.files;
        let identity = TlsIdentity::read(pem("tls_cert", chain), pem("tls_key", key))?;
        Ok(self.callers.validate(&identity.chain))
    }

    /// The configured chain, even if its key is missing. No backup holds that key.
    pub(crate) fn configured_chain(&self) -> Option<ConfiguredCertificate> {
        let without_key = || {
            let all = super::read_pem("tls_cert", &self.files[0]).ok()?;
            Some(self.callers.validate(&CertificateChain::from_peer(&all)?))
        };
        self.configured_certificate().ok().or_else(without_key)
    }

    /// The certificate that the listener presents in a handshake. `None` if it is not running.
    pub(crate) fn served_certificate(&self) -> Option<io::Result<ConfiguredCertificate>> {
        let address = listener_address(self.role, self.listen).unwrap_or(Ok(self.listen));
        let chain = fetch_served_chain(address.ok()?, self.host().unwrap_or("localhost"))?;
        Some(chain.map(|chain| self.callers.validate(&chain)))
    }
}

/// Makes a handshake as our client does, and returns the server's chain. `None` if nothing listens there.
pub(crate) fn fetch_served_chain(
    address: SocketAddr,
    host: &str,
) -> Option<io::Result<CertificateChain>> {
    let mut stream = connect_tcp(address).ok()?;
    let mut handshake = || -> Result<CertificateChain, Box<dyn std::error::Error + Send + Sync>> {
        let provider = aws_lc_rs::default_provider();
        let verifier = DeferredChainVerifier(provider.signature_verification_algorithms);
        let config = ClientConfig::builder_with_provider(provider.into())
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_no_client_auth();

        let mut tls = ClientConnection::new(config.into(), host.to_owned().try_into()?)?;
        while tls.is_handshaking() {
            tls.complete_io(&mut stream)?;
        }

        let chain = CertificateChain::from_peer(tls.peer_certificates().unwrap_or_default());
        Ok(chain.ok_or("its certificate is not X.509")?)
    };
    Some(handshake().map_err(io::Error::other))
}

/// Checks only that the server has its certificate's key. The caller verifies the chain afterwards, which tells more
/// than a failed handshake would. Nothing is ever sent on such a connection.
#[derive(Debug)]
struct DeferredChainVerifier(WebPkiSupportedAlgorithms);

impl ServerCertVerifier for DeferredChainVerifier {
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
        verify_tls12_signature(message, leaf, signed, &self.0)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, leaf, signed, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}
