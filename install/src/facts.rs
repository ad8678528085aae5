//! Observes the machine. A fact is present, absent, or an error.
//!
//! `Path::exists` and its relatives answer "no" if they cannot look, and a command would then overwrite what it could
//! not see. Clippy forbids them in this crate.

use std::error::Error as _;
use std::fs::Metadata;
use std::io::{self, ErrorKind};
use std::path::Path;

pub(crate) use base::files::exists;
use base::{Result, files};
use cli_support::operator_client::OperatorSocketArgs;
use cli_support::{Instance, InstanceKind, ServerRole};
use login_server::verifier;
use operator_protocol::operator::StatusReport;
use quorum::ManifestChain;
use state::{StateDir, StateError};

pub(crate) fn is_file(path: &Path) -> Result<bool> {
    Ok(metadata(path)?.is_some_and(|found| found.is_file()))
}

pub(crate) fn is_dir(path: &Path) -> Result<bool> {
    Ok(metadata(path)?.is_some_and(|found| found.is_dir()))
}

pub(crate) fn is_symlink(path: &Path) -> Result<bool> {
    Ok(files::entry_at(path)?.is_some_and(|found| found.is_symlink()))
}

fn metadata(path: &Path) -> Result<Option<Metadata>> {
    if_present(path, path.metadata())
}

/// Turns the outcome of reading `path` into a fact.
pub(crate) fn if_present<T>(path: &Path, read: io::Result<T>) -> Result<Option<T>> {
    Ok(files::unless_absent(path, read)?)
}

/// The status of the authority, or `None` if nothing listens on its socket. A frozen authority is an error.
pub(crate) fn authority(socket: &OperatorSocketArgs) -> Result<Option<StatusReport>> {
    socket.status().map(Some).or_else(|error| {
        let cause = error.source().and_then(|it| it.downcast_ref::<io::Error>());
        match cause.map(io::Error::kind) {
            Some(ErrorKind::NotFound | ErrorKind::ConnectionRefused) => Ok(None),
            _ => Err(error),
        }
    })
}

/// The manifests of the state in a directory, which is opened as the authority's user.
pub(crate) fn state_chain(
    instance: &Instance,
    directory: &Path,
) -> Result<Result<ManifestChain, StateError>> {
    let open = || Ok(StateDir::open(directory).map(|state| state.chain().clone()));
    instance.run_as_user(InstanceKind::Dta.user(), open)
}

pub(crate) fn verifier_config(instance: &Instance) -> Result<verifier::Config> {
    let file = instance.config_file(ServerRole::Verifier);
    Ok(verifier::Config::read(&file)?)
}

/// The D-TAs and the signing key that a `customer.toml` pins.
pub(crate) fn pins(customer: &Path) -> Result<client::Config> {
    client::Config::load(customer).map_err(client::failure::from_config_error)
}

/// False only if `path` is known to be no file. For a caller that goes on to read it, and so reports an error.
pub(crate) fn may_be_file(path: &Path) -> bool {
    is_file(path).unwrap_or(true)
}
