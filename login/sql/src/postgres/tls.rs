//! Which certificate a server may have, and what to tell the operator about one that is refused.
//!
//! `psql` takes certificates that the web's rules do not. Of those, we take one that is itself in `ca_file`, since it has
//! no chain to check. For the others we name what they lack, and the command that issues them again.

use std::error::Error as StdError;
use std::net::IpAddr;
use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, OtherError, RootCertStore,
    SignatureScheme,
};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate, X509Version};

/// Why a certificate was refused.
#[derive(Clone, Debug, thiserror::Error)]
#[error("its certificate {what}")]
pub(super) struct PostgresCertificateError {
    what: String,
    pub(super) remedy: String,
}

#[derive(Debug)]
struct PostgresCertVerifier {
    /// The certificates in `ca_file`.
    from_ca_file: Vec<CertificateDer<'static>>,
    chains: Arc<WebPkiServerVerifier>,
    algorithms: WebPkiSupportedAlgorithms,
}

/// Trusts the certificates in `ca`, or else the public CAs and the system's. `None` if `ca` is not certificates in PEM.
pub(super) fn client_config(ca: Option<&str>) -> Option<ClientConfig> {
    let named = CertificateDer::pem_slice_iter(ca.unwrap_or_default().as_bytes());
    let named: Vec<_> = named.collect::<Result<_, _>>().ok()?;
    let mut roots = RootCertStore::empty();
    for certificate in &named {
        roots.add(certificate.clone()).ok()?;
    }
    if ca.is_none() {
        roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned());
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    }

    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let chains = WebPkiServerVerifier::builder_with_provider(roots.into(), Arc::clone(&provider));
    let trust = PostgresCertVerifier {
        from_ca_file: named,
        chains: chains.build().ok()?,
        algorithms: provider.signature_verification_algorithms,
    };

    let builder = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .ok()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(trust));
    Some(builder.with_no_client_auth())
}

impl ServerCertVerifier for PostgresCertVerifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let chained = self
            .chains
            .verify_server_cert(own, intermediates, host, ocsp, now);
        let Err(refusal) = chained else {
            return chained;
        };

        let certificate = parse_certificate(own)?;
        let host = host.to_str();
        let flaw = match find_validity_or_name_flaw(&certificate, &host, now) {
            Some(flaw) => flaw,
            None if self.from_ca_file.contains(own) => return Ok(ServerCertVerified::assertion()),
            None => explain_untrusted_chain(&certificate, &host, &refusal),
        };
        Err(CertificateError::Other(OtherError(Arc::new(flaw))).into())
    }

    /// Checks the signature with the bare public key, because rustls reads no certificate of version 1.
    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let key = parse_certificate(own)?
            .tbs_certificate
            .subject_pki
            .raw
            .into();
        verify_tls13_signature_with_raw_key(message, &key, signature, &self.algorithms)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.chains.verify_tls12_signature(message, own, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}

impl PostgresCertificateError {
    /// The flaw that ended a handshake with `error`, if a flaw did.
    pub(super) fn find_in(error: &tokio_postgres::Error) -> Option<&Self> {
        let io: &std::io::Error = error.source()?.downcast_ref()?;
        match io.get_ref()?.downcast_ref()? {
            rustls::Error::InvalidCertificate(CertificateError::Other(other)) => {
                other.0.downcast_ref()
            }
            _ => None,
        }
    }
}

fn parse_certificate<'a>(
    der: &'a CertificateDer<'_>,
) -> Result<X509Certificate<'a>, CertificateError> {
    let read = X509Certificate::from_der(der);
    Ok(read.map_err(|_| CertificateError::BadEncoding)?.1)
}

/// Finds the flaws that `psql` refuses too, whoever signed the certificate: it is for another time, or for another
/// host.
fn find_validity_or_name_flaw(
    certificate: &X509Certificate<'_>,
    host: &str,
    now: UnixTime,
) -> Option<PostgresCertificateError> {
    let from = certificate.validity().not_before;
    let to = certificate.validity().not_after;
    if !(from.timestamp()..=to.timestamp()).contains(&now.as_secs().cast_signed()) {
        return Some(PostgresCertificateError {
            what: format!("is valid only from {from} to {to}"),
            remedy: format!(
                "check this machine's clock, or {}",
                renewal_advice(certificate, host)
            ),
        });
    }

    let mut names = alternative_names(certificate);
    // As in libpq, the common name counts unless there is an alternative name of the host's kind.
    if !names.iter().any(|name| is_ip(name) == is_ip(host)) {
        let common = certificate.subject().iter_common_name().next();
        names.extend(common.and_then(|name| Some(name.as_str().ok()?.to_owned())));
    }

    let covers = |name: &String| match (name.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((_, own))) if !is_ip(host) => domain.eq_ignore_ascii_case(own),
        _ => name.eq_ignore_ascii_case(host),
    };
    (!names.iter().any(covers)).then(|| PostgresCertificateError {
        what: format!("is for {:.200}, not for {host}", format!("{names:?}")),
        remedy: format!(
            "use one of its names in the URL, or {}",
            renewal_advice(certificate, host)
        ),
    })
}

/// Why a certificate for this host and time leads to no trusted CA.
fn explain_untrusted_chain(
    certificate: &X509Certificate<'_>,
    host: &str,
    refusal: &rustls::Error,
) -> PostgresCertificateError {
    use CertificateError::{BadSignature, NotValidForNameContext, UnknownIssuer};
    const CA_FILE: &str = "`database.ca_file` (`--database-ca-file` of `dta setup`)";

    let what = match refusal {
        _ if is_self_signed(certificate) => {
            return PostgresCertificateError {
                what: "is self-signed, and is not in `ca_file`".to_owned(),
                remedy: format!("put a copy of the server's `ssl_cert_file` into {CA_FILE}"),
            };
        }
        rustls::Error::InvalidCertificate(UnknownIssuer | BadSignature) => {
            let issuer = format!("{:?}", certificate.issuer().to_string());
            return PostgresCertificateError {
                what: format!("comes from the CA {issuer:.200}, which is not trusted here"),
                remedy: format!("put that CA's certificate into {CA_FILE}"),
            };
        }
        _ if certificate.version() != X509Version::V3 => {
            "has no extensions, but must be of version 3 with a subjectAltName".to_owned()
        }
        _ if certificate.is_ca() => {
            "is marked as a CA certificate, but must have CA:FALSE".to_owned()
        }
        rustls::Error::InvalidCertificate(NotValidForNameContext { .. }) => {
            format!("does not list {host} as an alternative name (subjectAltName)")
        }
        other => format!("or its chain is refused: {other}"),
    };

    PostgresCertificateError {
        what,
        remedy: renewal_advice(certificate, host),
    }
}

/// The command that issues the certificate again. It keeps the key, the subject and the alternative names.
fn renewal_advice(certificate: &X509Certificate<'_>, host: &str) -> String {
    let (signer, places) = match is_self_signed(certificate) {
        true => ("-signkey server.key", "`ssl_cert_file` and `ca_file`"),
        false => (
            "-CA ca.crt -CAkey ca.key -CAcreateserial",
            "`ssl_cert_file`",
        ),
    };

    let mut names = alternative_names(certificate);
    // The names come from an untrusted certificate, and go into a shell command.
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.:*".contains(c);
    names.retain(|name| name != host && name.chars().all(is_plain));
    names.push(host.to_owned());
    let with_kind = |name: &String| format!("{}:{name}", if is_ip(name) { "IP" } else { "DNS" });
    let names = Vec::from_iter(names.iter().map(with_kind)).join(",");

    format!(
        "issue it again with `echo 'subjectAltName={names}' >names && openssl x509 -in server.crt -x509toreq -signkey server.key \
         | openssl x509 -req {signer} -days 365 -extfile names -out new.crt`, \
         put new.crt into {places}, and reload PostgreSQL"
    )
}

fn alternative_names(certificate: &X509Certificate<'_>) -> Vec<String> {
    let text = |name: &GeneralName<'_>| match *name {
        GeneralName::DNSName(name) => Some(name.to_owned()),
        GeneralName::IPAddress(bytes) => {
            let short = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            let address = short.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
            Some(address.ok()?.to_string())
        }
        _ => None,
    };

    let extension = certificate.subject_alternative_name().ok().flatten();
    let names = extension.iter().flat_map(|one| &one.value.general_names);
    names.filter_map(text).collect()
}

fn is_self_signed(certificate: &X509Certificate<'_>) -> bool {
    certificate.subject() == certificate.issuer()
}

fn is_ip(name: &str) -> bool {
    name.parse::<IpAddr>().is_ok()
}

#[cfg(test)]
mod tests;
