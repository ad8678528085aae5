//! All that touches the destination's mount. Each task runs in a child process, under the [watchdog].

use std::fs::DirBuilder;
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use base::error::{failed, refused, usage};
use base::paths::shell_quote;
use base::{Error, Result};
use cli_support::instance_files::{create_error, entries};
use cli_support::terminal_io::print_diagnostic;
use cli_support::{Instance, InstanceKind, OFFSITE_BACKUP_USER};
use rustix::fs::{Access, access};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use server_support::backup_stamps::BackupStamp;

use super::copy::verify_copy;
use super::destination::{Destination, ensure_has_backup};
use super::mount::{MountChain, copier_ids};
use super::watchdog::{self, report_progress};
use crate::steps;

/// Tells `dta backup copy-folder` that it is the child, and what to do.
const TASK_VARIABLE: &str = "DTA_MOUNT_TASK";

/// Directories that the sandbox of `dta-copy@.service` hides, or makes read-only.
const OUT_OF_REACH: [&str; 8] = [
    "/boot",
    "/etc",
    "/home",
    "/root",
    "/run/user",
    "/tmp",
    "/usr",
    "/var/tmp",
];

#[derive(Serialize, Deserialize)]
pub(super) enum MountTask {
    /// Checks a new destination, and creates the copy's directory. Yields the real paths of both.
    Prepare,
    /// Checks the destination of the operator's own program. Yields whether it may be on this machine.
    Check,
    /// Copies the folder, and reads it back. Yields the stamp that records the copy.
    Copy,
    /// Fails unless the destination has the backup of this stamp.
    ReadBack(Option<BackupStamp>),
    /// Fails unless the destination has every file of the folder.
    ReadBackFolder,
}

impl MountTask {
    pub(super) fn run<T: DeserializeOwned>(
        self,
        instance: &Instance,
        kind: InstanceKind,
        directory: &Path,
        timeout: Duration,
    ) -> Result<T> {
        let order = (self, &instance.name, &instance.root, kind, directory);
        let mut child = Command::new(std::env::current_exe().map_err(failed)?);
        child
            .args(["backup", "copy-folder"])
            .env(TASK_VARIABLE, serde_json::to_string(&order).map_err(usage)?);
        watchdog::watch(directory, timeout, child)
    }

    /// Does the task for which this process was started. `None` if it is no such child.
    pub(super) fn serve() -> Option<Result> {
        let (task, name, root, kind, directory): (Self, String, PathBuf, InstanceKind, PathBuf) =
            serde_json::from_str(&std::env::var(TASK_VARIABLE).ok()?).ok()?;
        let instance = Instance::at(&name, &root);
        let destination = Destination::new(&instance, kind, &directory);
        let is_local = || MountChain::to(&destination.copy_path()).map(|it| !it.is_remote());

        Some(match task {
            Self::Prepare => watchdog::serve(|| prepare(&instance, kind, &directory)),
            Self::Check => {
                watchdog::serve(|| destination.check_for_program().and_then(|()| is_local()))
            }
            Self::Copy => watchdog::serve(|| {
                let stamp = destination.copy()?;
                let local = is_local()?;
                Ok(stamp.map(|stamp| BackupStamp { local, ..stamp }))
            }),
            Self::ReadBack(stamp) => watchdog::serve(|| {
                destination.access(|_, copy| ensure_has_backup(copy, stamp.as_ref()))
            }),
            Self::ReadBackFolder => watchdog::serve(|| {
                destination.access(|folder, copy| verify_copy(folder, copy, &report_progress))
            }),
        })
    }
}

fn prepare(instance: &Instance, kind: InstanceKind, named: &Path) -> Result<(PathBuf, PathBuf)> {
    // The dot makes an automounter mount the directory, and fails for a file.
    let directory = match named
        .join(".")
        .metadata()
        .and_then(|_| named.canonicalize())
    {
        Ok(real) => real,
        // Another user's FUSE mount is closed even to root, and an NFS server takes root for nobody.
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            return Err(write_access_error(instance, named)?);
        }
        Err(error) => {
            let what = format!("{} is not a directory", named.display());
            return Err(usage(what).because(error).remedy_is(
                "mount another machine's disk, and name a directory on it. To copy over SSH or with another tool, \
                 write your own program (docs/guide/operations/backup.md)",
            ));
        }
    };
    if instance.is_system && OUT_OF_REACH.iter().any(|it| directory.starts_with(it)) {
        let what = format!(
            "the off-site backup runs in a sandbox, and cannot write to {}",
            directory.display()
        );
        return Err(refused(what).remedy_is("mount the disk below /mnt or /srv, and name it there"));
    }

    let destination = Destination::new(instance, kind, &directory);
    destination.check()?;

    grant_write_access(instance, &directory)?;
    let copy = destination.copy_path();
    instance.run_as_user(OFFSITE_BACKUP_USER, || {
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&copy);
        created.map_err(create_error(&copy))
    })?;

    warn_of_mount(instance, &directory)?;
    Ok((directory, copy))
}

fn warn_of_mount(instance: &Instance, directory: &Path) -> Result {
    let mounts = MountChain::to(directory)?;
    if !mounts.is_remote() {
        let warning = format!(
            "{} is not on NFS, SMB or sshfs, so it may be a disk or a cache of this machine. A copy there counts as \
             off-site only when `dta backup copied` says that it has left.",
            directory.display()
        );
        print_diagnostic("warning: ", &warning);
    }
    if let Some(warning) = mounts.exposure_warning(copier_ids(instance)?) {
        print_diagnostic("warning: ", &warning);
    }

    // A container's mounts are its host's business.
    if !steps::is_in_containers(instance)
        && let Some(warning) = mounts.reboot_warning(&instance.root)
    {
        print_diagnostic("warning: ", &warning);
    }
    Ok(())
}

fn grant_write_access(instance: &Instance, destination: &Path) -> Result {
    let can_write = || {
        instance.run_as_user(OFFSITE_BACKUP_USER, || {
            Ok(access(destination, Access::WRITE_OK | Access::EXEC_OK).is_ok())
        })
    };
    if can_write()? {
        return Ok(());
    }

    // A directory with files in it may be somebody else's, who would lose it with its owner.
    let is_unused = entries(destination).is_ok_and(|found| found.is_empty());
    if is_unused && instance.chown(destination, OFFSITE_BACKUP_USER).is_ok() && can_write()? {
        return Ok(());
    }

    Err(write_access_error(instance, destination)?)
}

fn write_access_error(instance: &Instance, destination: &Path) -> Result<Error> {
    let destination = &std::path::absolute(destination).map_err(failed)?;
    let what = format!(
        "the user {OFFSITE_BACKUP_USER}, who makes the copy, cannot write to {}",
        destination.display()
    );
    let remedy = MountChain::to(destination)?.write_remedy(destination, copier_ids(instance)?);
    Ok(refused(what).remedy_is(remedy.unwrap_or_else(|| {
        format!(
            "name an empty directory, or let that user write there, as with `chown {OFFSITE_BACKUP_USER} {}`",
            shell_quote(destination)
        )
    })))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestMachine, assert_refused};

    #[test]
    fn a_directory_on_the_instances_own_disk_is_no_destination() {
        let machine = TestMachine::with_dta_files("");
        let (east, directory) = (machine.instance("east"), machine.path("mnt"));
        std::fs::create_dir(&directory).unwrap();
        machine.assert_refuses("is on this machine's own file system", || {
            prepare(&east, InstanceKind::Dta, &directory)
        });
    }

    #[test]
    fn a_directory_that_the_sandbox_hides_is_no_destination() {
        let root = tempfile::tempdir_in("/tmp").unwrap();
        let east = Instance {
            is_system: true,
            ..Instance::at("east", root.path())
        };
        assert_refused(
            prepare(&east, InstanceKind::Dta, root.path()),
            "runs in a sandbox",
        );
    }
}
