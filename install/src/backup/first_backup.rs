//! The first backup of the commands that set an instance up, and their `--copy-to`.

use std::path::PathBuf;

use base::Result;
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
    /// Checks the destination and has later backups copied there, unless an earlier run has.
    pub(crate) fn apply(&self, instance: &Instance, kind: InstanceKind) -> Result {
        if let Some(directory) = &self.copy_to
            && !copy_program::names(instance, kind, directory)?
        {
            copy_program::install(instance, kind, directory)?;
        }
        Ok(())
    }
}

/// The backup at the end of a set-up, if the instance `has_changed`, or has no backup or no first copy yet. Returns
/// whether it has made one. It fails if the copy does, so that no set-up ends as if its backups left the machine.
pub(crate) fn back_up_new_instance(
    instance: &Instance,
    kind: InstanceKind,
    has_changed: bool,
) -> Result<bool> {
    let folder = instance.backup_folder(kind);
    let lacks_backup = BackupStampFile::LastBackup.age(&folder).is_none();
    let lacks_copy = instance.etc(OFFSITE_BACKUP_COMMAND).exists()
        && BackupStampFile::LastOffsiteCopy.age(&folder).is_none();

    let is_due = has_changed || lacks_backup || lacks_copy;
    if is_due {
        super::create(instance, kind)?;
    }
    Ok(is_due)
}
