//! TLS 1.3, preferring the post-quantum hybrid X25519MLKEM768. Only a portal can allow 1.2. Loads certificates and keys,
//! and explains handshake failures.

use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base::{Error, Exit};
use rustls::client::WebPkiServerVerifier;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::server::{ClientHello, WebPkiClientVerifier};
use rustls::{ClientConfig, NamedGroup, RootCertStore, ServerConfig};
use rustls_pki_types::pem::{self, PemObject};
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use thiserror::Error;

/// The ALPN name of the link between proxy and authority. It keeps either end from being mistaken for a public HTTPS
/// peer.
const LINK_PROTOCOL: &[u8] = b"dta-link/1";

/// Why TLS cannot be used. `key` is the configuration key at fault.
#[derive(Debug, Error)]
pub enum TlsError {
    #[error("cannot read the certificates in {}", path.display())]
    Certificate {
        key: &'static str,
        path: PathBuf,
        source: pem::Error,
    },
    #[error("{} contains no certificate", path.display())]
    NoCertificate { key: &'static str, path: PathBuf },
    #[error("cannot read the TLS key {}", path.display())]
    Key {
        key: &'static str,
        path: PathBuf,
        source: pem::Error,
    },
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
            TlsError::Certificate { key, .. } | TlsError::NoCertificate { key, .. } => {
                format!("set `{key}` to a PEM file of certificates, leaf first")
            }
            TlsError::Key { key, .. } => {
                format!("set `{key}` to the PEM file with the leaf's private key")
            }
            TlsError::Exposed { .. } => {
                "chmod 600 the file; only its owner and group may have access".to_owned()
            }
            TlsError::Unusable { key, .. } => {
                format!("check that `{key}` belongs to the first certificate")
            }
            TlsError::Roots { key, .. } => {
                format!("set `{key}` to a PEM file with the CA's certificate")
            }
        };
        Self::new(Exit::Failed, error).remedy_is(remedy)
    }
}

/// A PEM file, and the configuration key that names it.
#[derive(Clone, Copy, Debug)]
pub struct Pem<'a> {
    pub key: &'static str,
    pub path: &'a Path,
}

/// A certificate chain, leaf first, and the leaf's private key.
#[derive(Debug)]
pub struct Identity {
    chain: Vec<CertificateDer<'static>>,
    private_key: PrivateKeyDer<'static>,
    key: &'static str,
}

impl Identity {
    /// Reads the chain and the key.
    ///
    /// # Errors
    /// If a file cannot be read, or the key is world-readable.
    pub fn read(chain: Pem<'_>, private_key: Pem<'_>) -> Result<Self, TlsError> {
        Ok(Self {
            chain: read_chain(chain)?,
            private_key: read_key(private_key)?,
            key: private_key.key,
        })
    }
}

/// The oldest version of TLS that a public server speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Oldest {
    Tls12,
    Tls13,
}

/// A server that anybody may connect to (ALPN `h2`, `http/1.1`).
#[derive(Debug)]
pub struct PublicServer {
    hybrid: Arc<ServerConfig>,
    any: Arc<ServerConfig>,
}

impl PublicServer {
    /// Serves with this certificate.
    pub fn new(identity: &Identity, oldest: Oldest) -> Result<Self, TlsError> {
        let mut hybrid = aws_lc_rs::default_provider();
        hybrid.kx_groups = vec![aws_lc_rs::kx_group::X25519MLKEM768];
        Ok(Self {
            hybrid: public_config(identity, Arc::new(hybrid), Oldest::Tls13)?,
            any: public_config(identity, provider(), oldest)?,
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
    identity: &Identity,
    provider: Arc<CryptoProvider>,
    oldest: Oldest,
) -> Result<Arc<ServerConfig>, TlsError> {
    let unusable = unusable(identity.key);
    let mut tls = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(match oldest {
            Oldest::Tls12 => rustls::ALL_VERSIONS,
            Oldest::Tls13 => const { &[&rustls::version::TLS13] },
        })
        .map_err(unusable)?
        .with_no_client_auth()
        .with_single_cert(identity.chain.clone(), identity.private_key.clone_key())
        .map_err(unusable)?;
    tls.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(Arc::new(tls))
}

/// The authority's end of the link: accepts only clients with a certificate from this CA.
pub fn link_server(identity: Identity, ca: Pem<'_>) -> Result<Arc<ServerConfig>, TlsError> {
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
        .with_single_cert(identity.chain, identity.private_key)
        .map_err(unusable)?;
    tls.alpn_protocols = vec![LINK_PROTOCOL.to_vec()];
    // A resumed session would outlive the certificate that it was opened with.
    tls.send_tls13_tickets = 0;
    Ok(Arc::new(tls))
}

/// The proxy's end of the link: requires a server certificate from this CA, and presents its own.
pub fn link_client(identity: Identity, ca: Pem<'_>) -> Result<Arc<ClientConfig>, TlsError> {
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
        .with_client_auth_cert(identity.chain, identity.private_key)
        .map_err(unusable)?;
    tls.alpn_protocols = vec![LINK_PROTOCOL.to_vec()];
    tls.resumption = rustls::client::Resumption::disabled();
    Ok(Arc::new(tls))
}

/// Why the link's handshake failed, worded for this end's log.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum PeerError {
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

impl PeerError {
    /// Extracts the cause from a TLS stream's error.
    pub fn of(error: &std::io::Error) -> Self {
        let tls = error.get_ref().and_then(|inner| inner.downcast_ref());
        match tls {
            Some(error) => Self::of_tls(error),
            None => Self::Other(error.to_string()),
        }
    }

    fn of_tls(error: &rustls::Error) -> Self {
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

fn read_roots(ca: Pem<'_>) -> Result<Arc<RootCertStore>, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in read_chain(ca)? {
        roots.add(certificate).map_err(|error| TlsError::Roots {
            key: ca.key,
            path: ca.path.to_owned(),
            source: error.into(),
        })?;
    }
    Ok(Arc::new(roots))
}

fn read_key(pem: Pem<'_>) -> Result<PrivateKeyDer<'static>, TlsError> {
    let unreadable = |source| TlsError::Key {
        key: pem.key,
        path: pem.path.to_owned(),
        source,
    };
    let file = File::open(pem.path).map_err(|error| unreadable(pem::Error::Io(error)))?;
    let facts = file.metadata();
    let mode = facts
        .map_err(|error| unreadable(pem::Error::Io(error)))?
        .mode()
        & 0o777;
    if mode & 0o007 != 0 {
        let path = pem.path.to_owned();
        return Err(TlsError::Exposed { path, mode });
    }
    PrivateKeyDer::from_pem_reader(file).map_err(unreadable)
}

fn read_chain(pem: Pem<'_>) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let unreadable = |source| TlsError::Certificate {
        key: pem.key,
        path: pem.path.to_owned(),
        source,
    };
    let chain = CertificateDer::pem_file_iter(pem.path)
        .map_err(unreadable)?
        .collect::<Result<Vec<_>, _>>()
        .map_err(unreadable)?;
    if chain.is_empty() {
        return Err(TlsError::NoCertificate {
            key: pem.key,
            path: pem.path.to_owned(),
        });
    }
    Ok(chain)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn a_tls_key_that_everybody_can_read_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("tls.key");
        let key = wire::keys::SigningKey::generate(wire::keys::Algorithm::EcdsaP256Sha256).unwrap();
        std::fs::write(&path, key.to_pem().unwrap().as_str()).unwrap();
        let read = |mode| {
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();
            read_key(Pem {
                key: "tls_key",
                path: &path,
            })
        };
        let refused = read(0o644).unwrap_err().to_string();
        assert!(
            refused.ends_with("has mode 644: every user on this machine can read it"),
            "{refused}"
        );
        assert!(read(0o640).is_ok());
        assert!(read(0o600).is_ok());
    }

    #[test]
    fn a_file_without_certificates_is_refused_and_its_configuration_key_named() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("ca.pem");
        std::fs::write(&path, "nothing here\n").unwrap();
        let pem = Pem {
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
