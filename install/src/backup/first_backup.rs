//! The first backup of the commands that set an instance up, and their `--copy-to`.

use std::path::PathBuf;

use base::Result;
use cli_support::{Instance, InstanceKind};
use server_support::backup_stamps::BackupStampFile;

use super::freshness::{BackupFreshness, LiveStateSummary};
use super::{copy_target, off_site};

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
        if copy_target::is_directory(instance, directory)? {
            return Ok(false);
        }

        copy_target::set_directory(instance, kind, directory)?;
        Ok(true)
    }
}

/// The backup at the end of a set-up, if the instance `has_changed`, or if its folder or its copy lacks
/// its keys or holders. Returns whether it has made one. It fails if the copy does, so that no set-up ends as if its
/// backups left the machine.
pub(crate) fn back_up_new_instance(
    instance: &Instance,
    kind: InstanceKind,
    has_changed: bool,
) -> Result<bool> {
    let folder = instance.backup_folder(kind);
    let live = LiveStateSummary::query(instance, kind);
    let lacks_backup = BackupStampFile::LastBackup.age(&folder).is_none()
        || live.freshness(BackupStampFile::LastBackup, &folder) == BackupFreshness::Outdated;
    let [backed_up, copied] =
        super::STAMP_FILES.map(|file| file.read(&folder).map(|stamp| stamp.fingerprint));
    let lacks_copy = off_site::is_configured(instance) && copied != backed_up;

    let is_due = has_changed || lacks_backup || lacks_copy;
    if is_due {
        super::create(instance, kind)?;
    }
    Ok(is_due)
}
