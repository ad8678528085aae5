//! TLS 1.3, preferring the post-quantum hybrid X25519MLKEM768. Only a portal can allow 1.2. Pairs a chain with its key,
//! and explains handshake failures.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use base::files::{FileError, check_secret_permissions};
use base::{Error, ExitKind};
use rustls::client::WebPkiServerVerifier;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::server::{ClientHello, WebPkiClientVerifier};
use rustls::{ClientConfig, NamedGroup, RootCertStore, ServerConfig};
use rustls_pki_types::PrivateKeyDer;
use thiserror::Error;
use zeroize::Zeroizing;

use crate::certificates::{
    CertificateChain, CertificateFileError, RenewalRegression, read_certificates, read_key, to_pem,
};

/// The ALPN name of the link between proxy and authority. It keeps either end from being mistaken for a public HTTPS
/// peer.
const LINK_PROTOCOL: &[u8] = b"dta-link/1";

/// Why TLS cannot be used. `key` is the configuration key at fault.
#[derive(Debug, Error)]
pub enum TlsError {
    #[error("cannot read {}", path.display())]
    Read {
        key: &'static str,
        path: PathBuf,
        source: std::io::Error,
    },
    #[error("{} {why}", path.display())]
    Content {
        key: &'static str,
        path: PathBuf,
        why: CertificateFileError,
    },
    #[error("the key {} does not match any certificate in {}", path.display(), chain.display())]
    OtherKey {
        key: &'static str,
        path: PathBuf,
        chain: PathBuf,
    },
    #[error("the new certificate {0}")]
    Regression(RenewalRegression),
    #[error("the TLS key {} has mode {mode:03o}: every user on this machine can read it", path.display())]
    Exposed { path: PathBuf, mode: u32 },
    #[error("the certificate and TLS key cannot be used")]
    Unusable {
        key: &'static str,
        source: rustls::Error,
    },
    #[error("the certificates in {} cannot be used as CA certificates", path.display())]
    Roots {
        key: &'static str,
        path: PathBuf,
        source: Box<dyn std::error::Error + Send + Sync>,
    },
}

impl From<TlsError> for Error {
    fn from(error: TlsError) -> Self {
        let remedy = match &error {
            TlsError::Read { key, .. } => {
                format!("check `{key}`, and that the service's user may read the file")
            }
            TlsError::Content { key, path, why } => why.remedy(key, path),
            TlsError::OtherKey { key, .. } => {
                format!("set `{key}` to the key for which the certificate was issued")
            }
            TlsError::Regression(RenewalRegression::Incomplete(_)) => {
                "use the file with the whole chain, which certbot calls fullchain.pem. If callers trust the issuer \
                 directly, pass its certificate with --ca-file".to_owned()
            }
            TlsError::Regression(RenewalRegression::Faulty(_)) => "get another certificate".to_owned(),
            TlsError::Regression(RenewalRegression::OtherCa { .. }) => {
                "check that the chain is complete. If all callers trust its CA, run `dta certificate install` with \
                 --force. For a private CA, also pass --ca-file".to_owned()
            }
            TlsError::Regression(RenewalRegression::ExpiresSooner(_)) => {
                "if the earlier expiry is intended, run `dta certificate install` with --force".to_owned()
            }
            TlsError::Exposed { .. } => {
                "chmod 600 the file; only its owner and group may have access".to_owned()
            }
            TlsError::Unusable { key, .. } => {
                format!(
                    "`{key}` must be RSA with 2,048 bits or more, ECDSA on a NIST curve, or Ed25519. Its \
                     certificate must be X.509 version 3"
                )
            }
            TlsError::Roots { key, .. } => {
                format!("set `{key}` to a PEM file with the CA's certificate")
            }
        };

        Self::new(ExitKind::Failed, error).remedy_is(remedy)
    }
}

/// A file of certificates or with a key, and the configuration key that names it.
#[derive(Clone, Copy, Debug)]
pub struct PemFileSetting<'a> {
    pub key: &'static str,
    pub path: &'a Path,
}

/// A certificate chain, and its leaf's private key.
pub struct TlsIdentity {
    pub chain: CertificateChain,
    private_key: Zeroizing<PrivateKeyDer<'static>>,
    key: &'static str,
}

impl TlsIdentity {
    /// Reads the files that a service is to use.
    ///
    /// # Errors
    /// If a file cannot be read, the key is world-readable, or it belongs to no certificate.
    pub fn read(
        chain: PemFileSetting<'_>,
        private_key: PemFileSetting<'_>,
    ) -> Result<Self, TlsError> {
        let identity = Self::read_ignoring_mode(chain, private_key)?;
        match check_secret_permissions(private_key.path) {
            Err(FileError::Exposed { path, mode }) => return Err(TlsError::Exposed { path, mode }),
            Err(error) => tracing::warn!(remedy = error.remedy(), "{error}"),
            Ok(()) => {}
        }
        Ok(identity)
    }

    /// Reads files of which a service gets copies, so their modes do not matter.
    pub fn read_ignoring_mode(
        chain: PemFileSetting<'_>,
        private_key: PemFileSetting<'_>,
    ) -> Result<Self, TlsError> {
        let all = read_certificates(chain)?;
        let secret = read_key(private_key)?;
        let key = private_key.key;
        let signer = aws_lc_rs::sign::any_supported_type(&secret).map_err(unusable(key))?;
        let found = signer
            .public_key()
            .and_then(|it| CertificateChain::for_key(&all, &it));

        Ok(Self {
            chain: found.ok_or_else(|| TlsError::OtherKey {
                key,
                path: private_key.path.to_owned(),
                chain: chain.path.to_owned(),
            })?,
            private_key: secret,
            key,
        })
    }

    /// The private key in strict PEM.
    pub fn key_pem(&self) -> base::text::ZeroizingText {
        let label = match *self.private_key {
            PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
            PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
            _ => "PRIVATE KEY",
        };
        to_pem(label, self.private_key.secret_der())
    }
}

/// The oldest version of TLS that a public server speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MinTlsVersion {
    Tls12,
    Tls13,
}

/// The TLS configurations of a server that anybody may connect to (ALPN `h2`, `http/1.1`).
#[derive(Debug)]
pub struct PublicTlsConfig {
    hybrid: Arc<ServerConfig>,
    any: Arc<ServerConfig>,
}

impl PublicTlsConfig {
    /// Serves with this certificate.
    pub fn new(identity: &TlsIdentity, min_version: MinTlsVersion) -> Result<Self, TlsError> {
        let mut hybrid = aws_lc_rs::default_provider();
        hybrid.kx_groups = vec![aws_lc_rs::kx_group::X25519MLKEM768];
        Ok(Self {
            hybrid: public_config(identity, Arc::new(hybrid), MinTlsVersion::Tls13)?,
            any: public_config(identity, provider(), min_version)?,
        })
    }

    /// Chooses the TLS configuration for this client. By default the library takes the client's first group. Here any
    /// client that supports the hybrid gets it, even if that costs a round trip.
    pub fn config_for(&self, hello: &ClientHello<'_>) -> Arc<ServerConfig> {
        let groups = hello.named_groups().unwrap_or_default();
        if groups.contains(&NamedGroup::X25519MLKEM768) {
            Arc::clone(&self.hybrid)
        } else {
            Arc::clone(&self.any)
        }
    }
}

fn public_config(
    identity: &TlsIdentity,
    provider: Arc<CryptoProvider>,
    min_version: MinTlsVersion,
) -> Result<Arc<ServerConfig>, TlsError> {
    let unusable = unusable(identity.key);
    let mut tls = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(match min_version {
            MinTlsVersion::Tls12 => rustls::ALL_VERSIONS,
            MinTlsVersion::Tls13 => const { &[&rustls::version::TLS13] },
        })
        .map_err(unusable)?
        .with_no_client_auth()
        .with_single_cert(
            identity.chain.certificates(),
            identity.private_key.clone_key(),
        )
        .map_err(unusable)?;

    tls.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(Arc::new(tls))
}

/// The authority's end of the link: accepts only clients with a certificate from this CA.
pub fn link_server(
    identity: TlsIdentity,
    ca: PemFileSetting<'_>,
) -> Result<Arc<ServerConfig>, TlsError> {
    let unusable = unusable(identity.key);
    let roots = read_roots(ca)?;
    let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider());
    let verifier = verifier.build().map_err(|error| TlsError::Roots {
        key: ca.key,
        path: ca.path.to_owned(),
        source: error.into(),
    })?;

    let mut tls = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(unusable)?
        .with_client_cert_verifier(verifier)
        .with_single_cert(
            identity.chain.certificates(),
            identity.private_key.clone_key(),
        )
        .map_err(unusable)?;

    tls.alpn_protocols = vec![LINK_PROTOCOL.to_vec()];
    // A resumed session would outlive the certificate that it was opened with.
    tls.send_tls13_tickets = 0;
    Ok(Arc::new(tls))
}

/// The proxy's end of the link: requires a server certificate from this CA, and presents its own.
pub fn link_client(
    identity: TlsIdentity,
    ca: PemFileSetting<'_>,
) -> Result<Arc<ClientConfig>, TlsError> {
    let unusable = unusable(identity.key);
    let verifier = WebPkiServerVerifier::builder_with_provider(read_roots(ca)?, provider());
    let verifier = verifier.build().map_err(|error| TlsError::Roots {
        key: ca.key,
        path: ca.path.to_owned(),
        source: error.into(),
    })?;

    let mut tls = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(unusable)?
        .with_webpki_verifier(verifier)
        .with_client_auth_cert(
            identity.chain.certificates(),
            identity.private_key.clone_key(),
        )
        .map_err(unusable)?;

    tls.alpn_protocols = vec![LINK_PROTOCOL.to_vec()];
    tls.resumption = rustls::client::Resumption::disabled();
    Ok(Arc::new(tls))
}

/// Why the link's handshake failed, worded for this end's log.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum LinkHandshakeError {
    #[error("its certificate has expired")]
    Expired,
    #[error("its certificate is not valid yet, according to this machine's clock")]
    NotYetValid,
    #[error("its certificate comes from a different CA than ours")]
    OtherCa,
    #[error("its certificate does not cover the expected name")]
    OtherName,
    #[error("its certificate is for another purpose")]
    OtherPurpose,
    #[error("it presented no certificate")]
    NoCertificate,
    #[error("it reports that our certificate has expired or is not valid yet")]
    OursExpired,
    #[error("it reports that our certificate comes from a different CA than its own")]
    OursOfOtherCa,
    #[error("it reports that our certificate is for another purpose")]
    OursForOtherPurpose,
    #[error("it requires a certificate from us")]
    OursMissing,
    #[error("it does not accept our certificate")]
    OursRefused,
    #[error("{0}")]
    Other(String),
}

impl LinkHandshakeError {
    /// Extracts the cause from a TLS stream's error.
    pub fn from_io(error: &std::io::Error) -> Self {
        let tls = error.get_ref().and_then(|inner| inner.downcast_ref());
        match tls {
            Some(error) => Self::from_tls(error),
            None => Self::Other(error.to_string()),
        }
    }

    fn from_tls(error: &rustls::Error) -> Self {
        use rustls::{AlertDescription as Alert, CertificateError as Bad, Error};
        match error {
            Error::NoCertificatesPresented => Self::NoCertificate,
            Error::InvalidCertificate(bad) => match bad {
                Bad::Expired | Bad::ExpiredContext { .. } => Self::Expired,
                Bad::NotValidYet | Bad::NotValidYetContext { .. } => Self::NotYetValid,
                // A CA with the same name but a different key shows up as a bad signature.
                Bad::UnknownIssuer | Bad::BadSignature => Self::OtherCa,
                Bad::NotValidForName | Bad::NotValidForNameContext { .. } => Self::OtherName,
                Bad::InvalidPurpose | Bad::InvalidPurposeContext { .. } => Self::OtherPurpose,
                other => Self::Other(other.to_string()),
            },
            Error::AlertReceived(Alert::CertificateExpired) => Self::OursExpired,
            Error::AlertReceived(Alert::UnknownCA | Alert::DecryptError) => Self::OursOfOtherCa,
            Error::AlertReceived(Alert::UnsupportedCertificate) => Self::OursForOtherPurpose,
            Error::AlertReceived(Alert::CertificateRequired) => Self::OursMissing,
            Error::AlertReceived(Alert::BadCertificate) => Self::OursRefused,
            other => Self::Other(other.to_string()),
        }
    }
}

fn provider() -> Arc<CryptoProvider> {
    Arc::new(aws_lc_rs::default_provider())
}

fn unusable(key: &'static str) -> impl Fn(rustls::Error) -> TlsError + Copy {
    move |source| TlsError::Unusable { key, source }
}

fn read_roots(ca: PemFileSetting<'_>) -> Result<Arc<RootCertStore>, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in read_certificates(ca)? {
        roots.add(certificate).map_err(|error| TlsError::Roots {
            key: ca.key,
            path: ca.path.to_owned(),
            source: error.into(),
        })?;
    }
    Ok(Arc::new(roots))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_without_certificates_is_refused_and_its_configuration_key_named() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("ca.pem");
        std::fs::write(&path, "nothing here\n").unwrap();
        let pem = PemFileSetting {
            key: "proxy_ca",
            path: &path,
        };
        let error = read_roots(pem).unwrap_err();
        assert_eq!(
            error.to_string(),
            format!("{} contains no certificate", path.display())
        );
        assert!(format!("{:?}", Error::from(error)).contains("set `proxy_ca` to"));
    }
}
