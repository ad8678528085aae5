//! TLS 1.3 to D-TAs, and the root certificates to trust.

use std::fmt;
use std::sync::{Arc, LazyLock};

use rustls::crypto::aws_lc_rs;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;

/// The root certificates that a D-TA's TLS certificate must chain to.
#[derive(Clone)]
pub struct TlsRoots(Arc<RootCertStore>);

impl TlsRoots {
    /// The public web roots.
    pub fn web() -> TlsRoots {
        let mut store = RootCertStore::empty();
        store.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned());
        TlsRoots(Arc::new(store))
    }

    /// The public web roots, and the CAs that this system trusts. A process reads the system's CAs only once.
    ///
    /// `SSL_CERT_FILE` and `SSL_CERT_DIR` name other places than the system's. What cannot be read is left out.
    pub fn system() -> TlsRoots {
        static SYSTEM: LazyLock<TlsRoots> = LazyLock::new(|| {
            let mut roots = TlsRoots::web();
            let found = rustls_native_certs::load_native_certs();
            Arc::make_mut(&mut roots.0).add_parsable_certificates(found.certs);
            roots
        });
        SYSTEM.clone()
    }

    /// Parses one or more PEM certificates.
    ///
    /// # Errors
    /// A message that describes what was expected.
    pub fn from_pem(pem: &str) -> Result<TlsRoots, String> {
        let mut store = RootCertStore::empty();
        // The library passes over a block that does not begin a line, as after a file without a last line break.
        let blocks = base::text::find_blocks(pem).into_iter();
        let blocks = blocks.filter(|block| block.label == "CERTIFICATE");
        for block in blocks {
            let certificate = CertificateDer::from_pem_slice(block.to_pem().as_bytes());
            let certificate = certificate.map_err(|error| format!("not PEM: {error}"))?;
            store
                .add(certificate)
                .map_err(|error| format!("not a certificate: {error}"))?;
        }

        if store.is_empty() {
            return Err("expected at least one PEM certificate".to_owned());
        }
        Ok(TlsRoots(Arc::new(store)))
    }

    /// The TLS configuration: 1.3 only, HTTP/2 preferred, no client certificate.
    pub(crate) fn client_config(&self) -> Result<Arc<ClientConfig>, rustls::Error> {
        let provider = Arc::new(aws_lc_rs::default_provider());
        let mut config = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_root_certificates(Arc::clone(&self.0))
            .with_no_client_auth();
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok(Arc::new(config))
    }
}

impl fmt::Debug for TlsRoots {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Roots({})", self.0.len())
    }
}
