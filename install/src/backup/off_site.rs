//! The off-site copy of the backup folder: who makes it, and the stamp `last-copy` that records it.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base::Result;
use base::error::{ErrorContext, failed, refused, usage};
use base::files;
use base::time::unix_seconds;
use cli_support::terminal_io::print_diagnostic;
use cli_support::{Instance, InstanceArgs, InstanceKind, output};
use rustix::process::geteuid;
use server_support::backup_stamps::{
    BackupStamp, BackupStampFile, MAX_STAMP_LEN, is_copy_configured,
};

use super::copy::read_error;
use super::copy_target::{CopyTarget, convert_released_program};
use super::mount_task::MountTask;
use super::watchdog::STALL_TIMEOUT;
use super::{BackupSet, backup_command, find_instance_with_folder, restore_prerequisites};
use crate::steps;
use crate::writing::write_public;

/// Record that the backup folder has just been copied off this machine.
///
/// `dta backup` records a copy to NFS, SMB or sshfs, and one by your own program. Run this command when a copy to any
/// other destination has left the machine, or if you copy the folder in another way.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  dta backup copied east\n  dta backup copied east --kept pin",
    arg = cli_support::name_argument(cli_support::ANY_INSTANCE_HELP)
)]
pub struct BackupCopiedArgs {
    /// A copy of the folder's `last-backup` file, saved before copying began. Backups created after that are not
    /// recorded as copied.
    #[arg(long, value_name = "FILE")]
    began_with: Option<PathBuf>,
    /// Record that you keep an off-site copy of this item, instead of recording a copy of the folder. The copy must
    /// survive the loss of this machine and of any one HSM. `dta doctor` lists the items.
    #[arg(long, value_name = "ITEM", conflicts_with = "began_with")]
    kept: Vec<String>,
    /// Only check the destination directory before copying. The check fails if it is on this machine's own file system
    /// or in memory, or if it contains a newer backup or another instance's.
    #[arg(long, value_name = "DIR", conflicts_with_all = ["began_with", "kept"])]
    check: Option<PathBuf>,
    #[command(flatten)]
    instance: InstanceArgs,
}

/// Copy the backup folder off this machine, without recording that. The package's unit runs this.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta backup copy-folder --instance east")]
pub struct CopyFolderArgs {
    /// Copy to this directory, instead of to the configured destination.
    #[arg(long, value_name = "DIR")]
    to: Option<PathBuf>,
    /// Write the stamp of the copied backup to this file, for `dta backup copied --began-with`.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    #[command(flatten)]
    instance: InstanceArgs,
}

pub fn run_copied(args: &BackupCopiedArgs) -> Result {
    let (instance, kind) = find_instance_with_folder(&args.instance)?;

    if let Some(destination) = &args.check {
        let is_local_disk: bool =
            MountTask::Check.run(&instance, kind, destination, STALL_TIMEOUT)?;
        if is_local_disk {
            let warning = format!(
                "{} is not on NFS, SMB or sshfs, so whatever destroys this machine may destroy the copy too.",
                destination.display()
            );
            print_diagnostic("warning: ", &warning);
        }
        output::print(
            &serde_json::json!({ "checked": destination.to_string_lossy(), "local_disk": is_local_disk }),
            |_| {},
        )
    } else if args.kept.is_empty() {
        record_reported_copy(&instance, kind, args.began_with.as_deref())?;
        output::print(&serde_json::json!({ "copied": unix_seconds() }), |_| {})
    } else if kind == InstanceKind::Dta {
        restore_prerequisites::record(&instance, &args.kept)?;
        output::print(&serde_json::json!({ "kept": args.kept }), |_| {})
    } else {
        Err(usage("--kept is only for a D-TA")
            .remedy_is("keep the login service's recovery key elsewhere, and delete it here"))
    }
}

pub fn run_copy_folder(args: &CopyFolderArgs) -> Result {
    if let Some(served) = MountTask::serve() {
        return served;
    }

    let (instance, kind) = find_instance_with_folder(&args.instance)?;
    let target = match &args.to {
        Some(to) => CopyTarget::Directory(to.clone()),
        None => CopyTarget::read(&instance)?.ok_or_else(|| {
            refused("no off-site backup is configured").remedy_is(setup_remedy(&instance))
        })?,
    };

    let stamp = target.copy(&instance, kind)?;
    match &args.out {
        Some(file) => write_stamp(file, stamp.as_ref()),
        None => Ok(()),
    }
}

/// Copies the folder with `set` in it, verifies the copy and records it. Does nothing if no copy is configured.
pub(super) fn copy_now(instance: &Instance, kind: InstanceKind, set: &BackupSet) -> Result {
    if let Some(unit) = unit(instance) {
        // The timer's job does not run as root, and its own unit starts the copy.
        return match geteuid().is_root() {
            true => run_unit(&unit, &instance.backup_folder(kind), set),
            false => Ok(()),
        };
    }

    match CopyTarget::read(instance)? {
        Some(target) => record(instance, kind, target.copy(instance, kind)?),
        None => Ok(()),
    }
}

fn run_unit(unit: &str, folder: &Path, set: &BackupSet) -> Result {
    // The first start may only join a run that had finished copying before this backup was made.
    for _ in 0..2 {
        if steps::systemctl(&["start", unit]).is_err() {
            break;
        }
        let copied = BackupSet::from_stamp(BackupStampFile::LastOffsiteCopy, folder);
        if !set.is_complete()? || copied.as_ref() >= Some(set) {
            return Ok(());
        }
    }
    Err(failed(format!("{unit} has failed"))
        .remedy_is(format!("read `journalctl -u {unit}`, and fix the cause")))
}

/// Keeps other copies that lock `path` waiting while the returned file is open.
pub(super) fn lock(path: &Path) -> Result<File> {
    let locked = File::open(path).and_then(|file| file.lock().map(|()| file));
    locked.map_err(read_error(path))
}

/// Records a copy that the package's unit or the operator has made.
fn record_reported_copy(
    instance: &Instance,
    kind: InstanceKind,
    began_with: Option<&Path>,
) -> Result {
    let folder = instance.backup_folder(kind);
    let Some(file) = began_with else {
        let mut stamp = BackupStampFile::LastBackup.read(&folder);
        if let Some(CopyTarget::Directory(directory)) = CopyTarget::read(instance)? {
            match BackupStampFile::LastOffsiteCopy.read(&folder) {
                // That copy was read back when it was made, and its disk may be unplugged by now.
                Some(copy) if copy.local => {
                    stamp = Some(BackupStamp {
                        local: false,
                        off_site: None,
                        ..copy
                    });
                }
                _ => MountTask::ReadBackFolder.run::<()>(
                    instance,
                    kind,
                    &directory,
                    STALL_TIMEOUT,
                )?,
            }
        }
        return record(instance, kind, stamp);
    };

    let bytes = files::read(file, MAX_STAMP_LEN)?;
    let stamp = BackupStamp::parse(&bytes);
    // The stamp of release 0.5.0 is empty.
    if stamp.is_none() && !bytes.is_empty() {
        let what = format!("{} does not name a backup", file.display());
        return Err(refused(what).remedy_is(format!(
            "save {} before copying, and pass that file",
            BackupStampFile::LastBackup.path(&folder).display()
        )));
    }
    record(instance, kind, stamp)
}

/// Records that the backup of `stamp` is copied.
fn record(instance: &Instance, kind: InstanceKind, mut stamp: Option<BackupStamp>) -> Result {
    let folder = instance.backup_folder(kind);
    if let Some(stamp) = stamp.as_mut().filter(|stamp| stamp.local) {
        stamp.off_site = BackupStampFile::LastOffsiteCopy.event(&folder);
    }
    let file = BackupStampFile::LastOffsiteCopy.path(&folder);
    instance.run_as_user(kind.user(), || write_stamp(&file, stamp.as_ref()))?;

    // An upgrade and a restore both lead here, as root. For a caller who may not convert it, the program stays in force.
    let _ = convert_released_program(instance);
    Ok(())
}

pub(super) fn write_stamp(file: &Path, stamp: Option<&BackupStamp>) -> Result {
    write_public(file, stamp.map_or_default(BackupStamp::to_line))
}

/// Fails if the configured copy cannot work, or its directory does not return the backup that is recorded as copied.
pub(crate) fn check_copy(instance: &Instance, kind: InstanceKind, timeout: Duration) -> Result {
    let folder = instance.backup_folder(kind);
    let record = BackupStampFile::LastOffsiteCopy;
    match CopyTarget::read(instance)? {
        Some(CopyTarget::Program(program)) => program.check(),
        Some(CopyTarget::Directory(directory)) if record.age(&folder).is_some() => {
            MountTask::ReadBack(record.read(&folder))
                .run(instance, kind, &directory, timeout)
                .context("cannot read the off-site backup back")
        }
        _ => Ok(()),
    }
}

/// The unit that copies this instance's folder, if there is one.
pub(crate) fn unit(instance: &Instance) -> Option<String> {
    (instance.has_systemd() && is_configured(instance))
        .then(|| format!("dta-copy@{}.service", instance.name))
}

/// Whether the folder's last backup is recorded as copied.
pub(super) fn has_last_backup(folder: &Path) -> bool {
    let copied = BackupSet::from_stamp(BackupStampFile::LastOffsiteCopy, folder);
    copied.is_some() && copied == BackupSet::from_stamp(BackupStampFile::LastBackup, folder)
}

/// Whether `dta` copies this instance's folder, to a directory or with the operator's program.
pub(crate) fn is_configured(instance: &Instance) -> bool {
    is_copy_configured(&instance.config_dir())
}

/// Whether anything copies this instance's folder, including a job of the operator's own.
pub(crate) fn is_set_up(instance: &Instance, kind: InstanceKind) -> bool {
    let last_copy = BackupStampFile::LastOffsiteCopy.age(&instance.backup_folder(kind));
    is_configured(instance) || last_copy.is_some()
}

/// What the operator does to have the folder copied now.
pub(crate) fn remedy(instance: &Instance, kind: InstanceKind) -> String {
    match unit(instance) {
        Some(unit) => format!("run `systemctl start {unit}`, and read `journalctl -u {unit}`"),
        None if is_configured(instance) => format!("run `{}`", backup_command(instance)),
        None => format!(
            "copy {} off this machine, and run `{}`",
            instance.backup_folder(kind).display(),
            steps::dta_command("backup copied", instance)
        ),
    }
}

/// What the operator does to have every backup copied.
pub(crate) fn setup_remedy(instance: &Instance) -> String {
    format!(
        "mount another machine's disk, and run `dta backup {} --copy-to DIR{}`",
        instance.name,
        instance.root_flag()
    )
}
