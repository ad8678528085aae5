//! The certificates of an instance's public listeners: those that an operator supplies, and those that `dta` generates.

mod install;
mod listener;
mod own;

use std::fs;
use std::path::{Path, PathBuf};

use base::error::refused;
use base::files::{self, Privacy};
use base::text::LONGEST_FILE;
use base::{Error, Exit, Result};
use cli_support::Site;
use cli_support::console::print_wrapped;
use cli_support::files::{at, can_read};
use rustls::pki_types::CertificateDer;
pub(crate) use server_support::certificates::CA_FILE;
use server_support::certificates::{Certificate, Chain, Trust, Worse, pem_of, read_certificates};
use server_support::tls::{Identity, Pem, TlsError};

pub use self::install::{CertificateCommand, run_certificate};
pub(crate) use self::install::{Renewal, Source};
pub(crate) use self::listener::{Listener, served_at};
pub(crate) use self::own::certify;

/// A file for a service, and where that service will find it.
pub(crate) struct Handed {
    pub(crate) source: PathBuf,
    pub(crate) place: PathBuf,
    user: &'static str,
}

impl Handed {
    /// The service gets the file as `copy` if an earlier run has made that copy, or if this one `may_copy` and the
    /// service's user cannot read `source`.
    pub(crate) fn new(
        site: &Site,
        source: &Path,
        (copy, may_copy): (&str, bool),
        user: &'static str,
    ) -> Self {
        let copy = site.etc(copy);
        let is_copied = copy.exists() || may_copy && site.is_system && !can_read(user, source);
        Self {
            source: source.to_owned(),
            place: if is_copied { copy } else { source.to_owned() },
            user,
        }
    }

    /// Creates the first copy, if the service needs one. A [`Renewal`] replaces it.
    pub(crate) fn deliver(&self, site: &Site) -> Result {
        let Self {
            source,
            place,
            user,
        } = self;

        if !place.exists() {
            fs::create_dir_all(site.directory()).map_err(at(place))?;
            files::replace(place, &files::read(source, LONGEST_FILE)?, Privacy::Secret)?;
            let note = format!(
                "{user} cannot read {}, so it has a copy. After each renewal, run `dta certificate install`.",
                source.display()
            );
            print_wrapped("note: ", &note);
        }

        match source == place {
            true => Ok(()),
            false => site.give(place, user),
        }
    }
}

/// Reads a chain and its key that an operator has named with these flags.
pub(crate) fn brought([chain, key]: [&Path; 2], flags: [&'static str; 2]) -> Result<Identity> {
    let pem = |key, path| Pem { key, path };
    Ok(Identity::read_to_copy(
        pem(flags[0], chain),
        pem(flags[1], key),
    )?)
}

pub(crate) fn read_cas(path: &Path) -> Result<Vec<CertificateDer<'static>>> {
    let key = "--ca-file";
    Ok(read_certificates(Pem { key, path })?)
}

/// Whether a caller who trusts the CAs of this file, or else the public ones, can verify the chain.
pub(crate) fn is_trusted(chain: &Chain, ca_file: Option<&Path>) -> Result<bool> {
    let cas = ca_file.map(read_cas).transpose()?;
    Ok(chain.verified(cas.as_deref()).is_some())
}

/// Refuses a certificate that did not verify under the CAs of `--ca-file`.
pub(crate) fn expect_under_named_ca(new: &Certificate) -> Result {
    match new.fault() {
        _ if new.trust == Trust::Named => Ok(()),
        Some(fault) => Err(refusal(Worse::Faulty(fault))),
        None => Err(refused(format!(
            "--ca-file lacks the CA of the certificate, {}",
            new.chain.anchor()
        ))
        .remedy_is("name the CA that callers trust, and give --tls-cert the whole chain")),
    }
}

fn refusal(worse: Worse) -> Error {
    Error::from(TlsError::Worse(worse)).with_exit(Exit::Refused)
}

pub(crate) fn recorded_ca(site: &Site) -> Option<PathBuf> {
    Some(site.etc(CA_FILE)).filter(|file| file.exists())
}

/// The recorded CA, unless the proxy's certificate has since come from another.
pub fn ca_of_proxy(site: &Site) -> Option<PathBuf> {
    let proxy = Listener::of(&site.directory(), "proxy").and_then(|proxy| proxy.configured().ok());
    recorded_ca(site)
        .filter(|ca| proxy.is_none_or(|it| is_trusted(&it.chain, Some(ca)).unwrap_or(false)))
}

pub(crate) fn record_ca(site: &Site, file: &Path) -> Result {
    let pem = pem_of(&read_cas(file)?);
    Ok(files::replace(
        &site.etc(CA_FILE),
        pem.as_bytes(),
        Privacy::Public,
    )?)
}
