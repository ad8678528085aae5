//! The first backup of the commands that set an instance up, and their `--copy-to`.

use std::path::PathBuf;

use base::Result;
use base::error::failed;
use base::files::low_level;
use cli_support::{Instance, InstanceKind, OFFSITE_BACKUP_COMMAND};
use server_support::backup_stamps::BackupStampFile;

use super::copy_program;

#[derive(Debug, clap::Args)]
pub(crate) struct CopyToArgs {
    /// Copy every backup to a directory where another machine's disk is mounted.
    #[arg(long, value_name = "DIR")]
    copy_to: Option<PathBuf>,
}

impl CopyToArgs {
    /// Checks the destination and has later backups copied there, unless an earlier run has. Returns whether this one has.
    pub(crate) fn apply(&self, instance: &Instance, kind: InstanceKind) -> Result<bool> {
        let Some(directory) = &self.copy_to else {
            return Ok(false);
        };
        if copy_program::names(instance, kind, directory)? {
            return Ok(false);
        }

        let is_new = !instance.etc(OFFSITE_BACKUP_COMMAND).exists();
        copy_program::install(instance, kind, directory)?;
        if is_new {
            // The record is of another destination, and would keep the set-up from making its copy.
            let record = BackupStampFile::LastOffsiteCopy.path(&instance.backup_folder(kind));
            low_level::remove_if_exists(&record).map_err(failed)?;
        }
        Ok(true)
    }
}

/// The backup at the end of a set-up, if the instance `has_changed`, has no backup, or has an off-site copy that lacks
/// its keys or holders. Returns whether it has made one. It fails if the copy does, so that no set-up ends as if its
/// backups left the machine.
pub(crate) fn back_up_new_instance(
    instance: &Instance,
    kind: InstanceKind,
    has_changed: bool,
) -> Result<bool> {
    let folder = instance.backup_folder(kind);
    let lacks_backup = BackupStampFile::LastBackup.age(&folder).is_none();
    let [backed_up, copied] = [
        BackupStampFile::LastBackup,
        BackupStampFile::LastOffsiteCopy,
    ]
    .map(|file| file.read(&folder).map(|stamp| stamp.fingerprint));
    let lacks_copy = instance.etc(OFFSITE_BACKUP_COMMAND).exists() && copied != backed_up;

    let is_due = has_changed || lacks_backup || lacks_copy;
    if is_due {
        super::create(instance, kind)?;
    }
    Ok(is_due)
}
