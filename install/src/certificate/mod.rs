//! The certificates of an instance's public listeners: those that an operator supplies, and those that `dta` generates.

mod install;
mod listener;
mod self_signed;

use std::fs;
use std::path::{Path, PathBuf};

use crate::writing::{write_for_caller, write_public};
use base::error::refused;
use base::files;
use base::text::MAX_FILE_LEN;
use base::{Error, ExitKind, Result};
use cli_support::instance_files::{can_read, create_error, may_exist};
use cli_support::terminal_io::print_wrapped;
use cli_support::{Instance, ServerRole};
use rustls::pki_types::CertificateDer;
pub(crate) use server_support::certificates::CA_FILE;
use server_support::certificates::{
    CertificateChain, ChainTrust, ConfiguredCertificate, RenewalRegression, certificates_to_pem,
    read_certificates,
};
use server_support::tls::{PemFileSetting, TlsError, TlsIdentity};

pub use self::install::{CertificateCommand, run_certificate};
pub(crate) use self::install::{CertificateRenewal, CertificateSource};
pub(crate) use self::listener::{TlsListenerConfig, fetch_served_chain};
pub(crate) use self::self_signed::generate_certificate;

/// A file for a service, and where that service will find it.
pub(crate) struct ServiceFile {
    pub(crate) source: PathBuf,
    pub(crate) destination: PathBuf,
    user: &'static str,
}

impl ServiceFile {
    /// The service gets the file as `copy` if an earlier run has made that copy, or if this one `may_copy` and the
    /// service's user cannot read `source`.
    pub(crate) fn new(
        instance: &Instance,
        source: &Path,
        (copy, may_copy): (&str, bool),
        user: &'static str,
    ) -> Result<Self> {
        let copy = instance.etc(copy);
        let is_copied =
            files::exists(&copy)? || may_copy && instance.is_system && !can_read(user, source)?;
        Ok(Self {
            source: source.to_owned(),
            destination: if is_copied { copy } else { source.to_owned() },
            user,
        })
    }

    /// Creates the first copy, if the service needs one. A [`CertificateRenewal`] replaces it.
    pub(crate) fn deliver(&self, instance: &Instance) -> Result {
        let Self {
            source,
            destination,
            user,
        } = self;

        if !files::exists(destination)? {
            fs::create_dir_all(instance.config_dir()).map_err(create_error(destination))?;
            write_for_caller(destination, &files::read(source, MAX_FILE_LEN)?)?;
            let note = format!(
                "{user} cannot read {}, so the file was copied. After each renewal, run `dta certificate install`.",
                source.display()
            );
            print_wrapped("note: ", &note);
        }

        match source == destination {
            true => Ok(()),
            false => instance.chown(destination, user),
        }
    }
}

/// Reads a chain and its key that an operator has named with these flags.
pub(crate) fn read_supplied_identity(
    [chain, key]: [&Path; 2],
    flags: [&'static str; 2],
) -> Result<TlsIdentity> {
    let pem = |key, path| PemFileSetting { key, path };
    Ok(TlsIdentity::read_ignoring_mode(
        pem(flags[0], chain),
        pem(flags[1], key),
    )?)
}

pub(crate) fn read_cas(path: &Path) -> Result<Vec<CertificateDer<'static>>> {
    read_pem("--ca-file", path)
}

/// Reads the certificates in a file. An error calls the file by the flag or the setting `key`.
pub(crate) fn read_pem(key: &'static str, path: &Path) -> Result<Vec<CertificateDer<'static>>> {
    Ok(read_certificates(PemFileSetting { key, path })?)
}

/// Whether a caller who trusts the CAs of this file, or else the public ones, can verify the chain.
pub(crate) fn is_trusted(chain: &CertificateChain, ca_file: Option<&Path>) -> Result<bool> {
    let cas = ca_file.map(read_cas).transpose()?;
    Ok(chain.verified_path(cas.as_deref()).is_some())
}

/// Refuses a certificate that did not verify under the CAs of `--ca-file`.
pub(crate) fn ensure_issued_by_named_ca(new: &ConfiguredCertificate) -> Result {
    match new.fault() {
        _ if new.trust == ChainTrust::PrivateCa => Ok(()),
        Some(fault) => Err(refusal(RenewalRegression::Faulty(fault))),
        None => Err(refused(format!(
            "--ca-file does not contain the CA of the certificate, {}",
            new.chain.anchor()
        ))
        .remedy_is(
            "pass the CA that callers trust with --ca-file, and the full chain with --tls-cert",
        )),
    }
}

fn refusal(worse: RenewalRegression) -> Error {
    Error::from(TlsError::Regression(worse)).with_exit(ExitKind::Refused)
}

pub(crate) fn recorded_ca(instance: &Instance) -> Option<PathBuf> {
    Some(instance.etc(CA_FILE)).filter(|file| may_exist(file))
}

/// The recorded CA, unless the proxy's certificate has since come from another.
pub fn proxy_ca(instance: &Instance) -> Option<PathBuf> {
    let chain = TlsListenerConfig::find_chain(&instance.config_dir(), ServerRole::Proxy);
    recorded_ca(instance)
        .filter(|ca| chain.is_none_or(|it| is_trusted(&it, Some(ca)).unwrap_or(false)))
}

pub(crate) fn record_ca(instance: &Instance, file: &Path) -> Result {
    write_public(&instance.etc(CA_FILE), read_ca_pem(file)?)
}

/// The file's certificates, without the text around them.
pub(crate) fn read_ca_pem(file: &Path) -> Result<String> {
    Ok(certificates_to_pem(&read_cas(file)?))
}
