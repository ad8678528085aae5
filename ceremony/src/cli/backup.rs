//! Reads a backup named on the command line.

use std::path::{Path, PathBuf};

use base::{Error, Exit, Result, files};
use state::backup::{Backup, BackupError, LONGEST_BACKUP};

/// Reads a backup and checks everything except its MAC, which needs a secret.
pub fn read_backup(path: &Path) -> Result<Backup> {
    let bytes = files::read(path, LONGEST_BACKUP as u64)?;
    Backup::parse(&bytes).map_err(|error| refused(path, error))
}

/// The error for an unusable backup, naming its file.
pub fn refused(path: &Path, source: BackupError) -> Error {
    let remedy = source.remedy();
    let path = path.to_owned();
    Error::new(Exit::Refused, Refused { path, source }).with_remedy(remedy)
}

#[derive(Debug, thiserror::Error)]
#[error("cannot use {} as a backup", path.display())]
struct Refused {
    path: PathBuf,
    source: BackupError,
}
