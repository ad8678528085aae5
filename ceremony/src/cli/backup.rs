//! Reads a backup named on the command line, and says what a ceremony means for backups.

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

/// The warning for a D-TA that comes up without its old log.
pub(crate) const REVOCATIONS_LOST: &str = "revocations made after the backup are lost, and there is no record of which they \
 were. Have every customer revoke those identities again before it asks for permits.";

/// The next step after a ceremony that made a domain set.
pub(crate) const DRILL_NEXT: &str = "have the new domain set open its first backup in a drill (`dta ceremony drill \
 --domain`). Only a drill proves to its holders that the escrow key is theirs.";

/// The next step after any change that invalidates earlier backups.
pub(crate) const BACKUP_NEXT: &str =
    "run `dta backup --out FILE` now; earlier backups can no longer be restored.";
