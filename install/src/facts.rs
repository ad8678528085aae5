//! Observes the machine. A fact is present, absent, or an error.
//!
//! `Path::exists` and its relatives answer "no" if they cannot look, and a command would then overwrite what it could
//! not see. Clippy forbids them in this crate.

use std::error::Error as _;
use std::fs::Metadata;
use std::io::{self, ErrorKind};
use std::path::Path;

use base::Result;
use base::error::failed;
use cli_support::operator_client::OperatorSocketArgs;
use operator_protocol::operator::StatusReport;

/// Whether `path` leads to anything. A broken link does not.
pub(crate) fn exists(path: &Path) -> Result<bool> {
    Ok(metadata(path)?.is_some())
}

pub(crate) fn is_file(path: &Path) -> Result<bool> {
    Ok(metadata(path)?.is_some_and(|found| found.is_file()))
}

pub(crate) fn is_dir(path: &Path) -> Result<bool> {
    Ok(metadata(path)?.is_some_and(|found| found.is_dir()))
}

pub(crate) fn is_symlink(path: &Path) -> Result<bool> {
    Ok(if_present(path, path.symlink_metadata())?.is_some_and(|found| found.is_symlink()))
}

fn metadata(path: &Path) -> Result<Option<Metadata>> {
    if_present(path, path.metadata())
}

/// Turns the outcome of reading `path` into a fact.
pub(crate) fn if_present<T>(path: &Path, read: io::Result<T>) -> Result<Option<T>> {
    match read {
        Ok(found) => Ok(Some(found)),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            Ok(None)
        }
        Err(error) => Err(failed(format!("cannot read {}", path.display()))
            .because(error)
            .remedy_is("make that path readable, or run the same command as root")),
    }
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
