//! Where an instance's backups are copied: to the directory that `backup.toml` names, or by its `copy-backup` program.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use base::Result;
use base::error::{conflict, failed, usage};
use base::paths::shell_quote;
use cli_support::{Instance, InstanceKind, OFFSITE_BACKUP_COMMAND};
use serde::{Deserialize, Serialize};
use server_support::backup_stamps::{BackupStamp, BackupStampFile, COPY_SETTINGS_FILE};

use super::copy::read_error;
use super::copy_program::CopyProgram;
use super::mount_task::MountTask;
use super::off_site::lock;
use super::recovery_key;
use super::watchdog::STALL_TIMEOUT;
use crate::writing::remove_if_exists;

/// The contents of `backup.toml`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct CopySettings {
    copy_to: PathBuf,
}

pub(super) enum CopyTarget {
    /// `dta` makes the copy itself, and reads it back.
    Directory(PathBuf),
    /// Only the program's exit code shows whether it has worked.
    Program(CopyProgram),
}

impl CopyTarget {
    /// `None` if no copy is configured. A program overrides the setting.
    pub(super) fn read(instance: &Instance) -> Result<Option<Self>> {
        if let Some(program) = CopyProgram::read(instance)? {
            let released = program.released_destination().map(Self::Directory);
            return Ok(Some(released.unwrap_or(Self::Program(program))));
        }

        let path = instance.etc(COPY_SETTINGS_FILE);
        match path.symlink_metadata() {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            found => found.map_err(read_error(&path))?,
        };
        let CopySettings { copy_to } = server_support::config::load(&path)?;

        // The units and the commands run in different directories.
        if !copy_to.is_absolute() {
            let what = format!("`copy_to` in {} is a relative path", path.display());
            return Err(usage(what).remedy_is("write the whole path, from /"));
        }
        Ok(Some(Self::Directory(copy_to)))
    }

    /// Copies the folder. Returns the stamp of the backup that was copied.
    pub(super) fn copy(
        &self,
        instance: &Instance,
        kind: InstanceKind,
    ) -> Result<Option<BackupStamp>> {
        ensure_may_leave(instance, kind)?;
        match self {
            Self::Directory(directory) => {
                // One copy at a time. The folder's own lock would keep backups out, and a child that hangs would keep
                // its locks.
                let _lock = lock(&instance.config_dir())?;
                MountTask::Copy.run(instance, kind, directory, STALL_TIMEOUT)
            }
            Self::Program(program) => program.run(instance, kind),
        }
    }
}

/// Refuses a login service whose backups are not encrypted.
pub(super) fn ensure_may_leave(instance: &Instance, kind: InstanceKind) -> Result {
    if kind == InstanceKind::Login && !recovery_key::is_configured(instance) {
        let what = "without a recovery key, the copy would show everybody's name and address";
        return Err(usage(what).remedy_is(recovery_key::setup_command(instance)));
    }
    Ok(())
}

/// Whether the instance copies to `directory`. A frozen mount is not touched, so a link does not match.
pub(super) fn is_directory(instance: &Instance, directory: &Path) -> Result<bool> {
    let directory = std::path::absolute(directory).map_err(failed)?;
    Ok(matches!(CopyTarget::read(instance)?, Some(CopyTarget::Directory(set)) if set == directory))
}

/// Has every later backup copied to `directory`. Nothing is changed unless all checks pass. Returns the copy's path.
pub(super) fn set_directory(
    instance: &Instance,
    kind: InstanceKind,
    directory: &Path,
) -> Result<PathBuf> {
    if CopyProgram::read(instance)?.is_some_and(|it| it.released_destination().is_none()) {
        let path = instance.etc(OFFSITE_BACKUP_COMMAND);
        let what = format!("{} exists already, and does something else", path.display());
        return Err(conflict(what).remedy_is(format!(
            "to replace it, run `rm {}`, and then the same command again",
            shell_quote(&path)
        )));
    }

    let (directory, copy): (PathBuf, PathBuf) =
        MountTask::Prepare.run(instance, kind, directory, STALL_TIMEOUT)?;

    // The record of another destination would pass for this one's. A damaged setting may be replaced.
    if !is_directory(instance, &directory).unwrap_or(false) {
        let record = BackupStampFile::LastOffsiteCopy.path(&instance.backup_folder(kind));
        remove_if_exists(&record)?;
    }
    write_setting(instance, directory)?;
    Ok(copy)
}

/// Replaces the program that an earlier release has written or taught by the setting that means the same.
pub(super) fn convert_released_program(instance: &Instance) -> Result {
    let released = CopyProgram::read(instance)?.and_then(|it| it.released_destination());
    released.map_or(Ok(()), |directory| write_setting(instance, directory))
}

/// The program goes last, so that a kill leaves a destination in force.
fn write_setting(instance: &Instance, copy_to: PathBuf) -> Result {
    let text = toml::to_string(&CopySettings { copy_to }).map_err(failed)?;
    let path = instance.etc(COPY_SETTINGS_FILE);
    instance.write_file(&path, text.as_bytes(), ("root", None), 0o644)?;

    let program = instance.etc(OFFSITE_BACKUP_COMMAND);
    remove_if_exists(&program)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestMachine;

    #[test]
    fn only_the_program_of_an_earlier_release_becomes_the_setting() {
        let machine = TestMachine::with_dta_files("");
        let east = machine.instance("east");
        let program = east.etc(OFFSITE_BACKUP_COMMAND);
        let ours = "#!/bin/sh\nexec dta backup copy-folder --instance east --to '/mnt/a \"b'\n";

        machine.write(&program, format!("{ours}umount /mnt\n"));
        machine.assert_refuses("exists already, and does something else", || {
            convert_released_program(&east)?;
            set_directory(&east, InstanceKind::Dta, Path::new("/mnt"))
        });

        machine.write(&program, ours);
        convert_released_program(&east).unwrap();
        assert!(!program.try_exists().unwrap());
        assert!(is_directory(&east, Path::new("/mnt/a \"b")).unwrap());
    }

    #[test]
    fn a_destination_that_cannot_be_read_does_not_count_as_none() {
        let machine = TestMachine::with_dta_files("");
        let east = machine.instance("east");

        for (text, refusal) in [
            ("copy_to = 'mnt'", "is a relative path"),
            ("# copy_to = '/mnt'", COPY_SETTINGS_FILE),
        ] {
            machine.write(east.etc(COPY_SETTINGS_FILE), text);
            machine.assert_refuses(refusal, || CopyTarget::read(&east));
        }

        std::os::unix::fs::symlink("unmounted", east.etc(OFFSITE_BACKUP_COMMAND)).unwrap();
        machine.assert_refuses("may read and run", || CopyTarget::read(&east));
    }
}
