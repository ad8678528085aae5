//! Certificates and keys that an operator brings.

use std::fs;
use std::path::{Path, PathBuf};

use base::Result;
use base::files::{self, Privacy};
use base::text::{LONGEST_FILE, blocks};
use ceremony::terminal::screens::print_wrapped;
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, RootCertStore};

use super::failed;
use super::site::{Site, at, can_read};

/// A file for a service, and where that service will find it.
pub(super) struct Handed {
    pub(super) source: PathBuf,
    pub(super) place: PathBuf,
    user: &'static str,
}

impl Handed {
    /// If the service's user cannot read `source`, and a name for a `copy` is given, the service gets that copy.
    pub(super) fn new(site: &Site, source: &Path, copy: Option<&str>, user: &'static str) -> Self {
        let copy = copy.filter(|_| site.is_system && !can_read(user, source));
        Self {
            source: source.to_owned(),
            place: copy.map_or_else(|| source.to_owned(), |name| site.etc(name)),
            user,
        }
    }

    /// Makes the copy, if there is to be one.
    pub(super) fn deliver(&self, site: &Site) -> Result {
        let Self {
            source,
            place,
            user,
        } = self;
        if source == place {
            return Ok(());
        }
        fs::create_dir_all(site.place("etc/dta")).map_err(at(place))?;
        files::replace(place, &files::read(source, LONGEST_FILE)?, Privacy::Secret)?;
        site.give(place, user)?;
        let (from, to) = (source.display(), place.display());
        let note = format!(
            "{user} cannot read {from}, so it has a copy. After each renewal, run: cp {from} {to}"
        );
        print_wrapped("note: ", &note);
        Ok(())
    }
}

/// The certificates of a file, in PEM. The file may hold a private key too.
pub(super) fn certificates_in(file: &Path) -> Result<String> {
    let all = blocks(&files::read_text(file, LONGEST_FILE)?);
    let all = all.iter().filter(|block| block.label == "CERTIFICATE");
    match String::from_iter(all.map(|block| block.to_pem().to_string())) {
        pem if pem.is_empty() => Err(failed(format!("{} holds no certificate", file.display()))
            .remedy_is("pass a certificate in PEM")),
        pem => Ok(pem),
    }
}

/// Whether a caller who trusts `ca`, or else the public CAs, would miss this chain's issuer. The doctor finds a chain's
/// other faults.
pub(super) fn has_unknown_issuer(chain: &Path, ca: Option<&Path>) -> Result<bool> {
    let read = |file| -> Result<Vec<_>> {
        let pem = certificates_in(file)?;
        let all = CertificateDer::pem_slice_iter(pem.as_bytes());
        all.collect::<Result<_, _>>().map_err(failed)
    };
    let mut roots = RootCertStore::empty();
    match ca {
        Some(ca) => drop(roots.add_parsable_certificates(read(ca)?)),
        None => roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned()),
    }
    let chain = read(chain)?;
    let (leaf, between) = chain
        .split_first()
        .ok_or_else(|| failed("the chain is empty"))?;
    let verdict = verify_server_cert_signed_by_trust_anchor(
        &ParsedCertificate::try_from(leaf).map_err(failed)?,
        &roots,
        between,
        UnixTime::now(),
        rustls::crypto::aws_lc_rs::default_provider()
            .signature_verification_algorithms
            .all,
    );
    Ok(matches!(
        verdict,
        Err(rustls::Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature
        ))
    ))
}
