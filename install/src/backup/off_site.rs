//! The off-site copy of the backup folder. The instance's `copy-backup` program creates it, run by the package's unit.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base::error::{refused, usage};
use base::files::{self, FileVisibility};
use base::paths::shell_quote;
use base::text::MAX_FILE_LEN;
use base::time::unix_seconds;
use base::{Error, Result};
use cli_support::instance_files::create_error;
use cli_support::terminal_io::print_diagnostic;
use cli_support::{Instance, InstanceArgs, InstanceKind, OFFSITE_BACKUP_COMMAND, output};
use rustix::fs::{major, statfs};
use server_support::backup_stamps::{BackupStamp, BackupStampFile, MAX_STAMP_LEN};

use super::capture::{file_name, real_path};
use super::{BackupSet, VKEY_FILE, find_instance_with_folder, origin_in, restore_prerequisites};

/// One second, plus the tick by which the kernel's clock for files lags.
const MTIME_GRANULARITY: Duration = Duration::from_millis(1_020);
/// The `statfs` types of tmpfs, ramfs and hugetlbfs.
const IN_MEMORY: [u32; 3] = [0x0102_1994, 0x8584_58f6, 0x9584_58f6];
/// The `statfs` types of Btrfs, ZFS and overlayfs, whose files name no block device.
const LOCAL_WITHOUT_DEVICE: [u32; 3] = [0x9123_683e, 0x2fc1_2fc1, 0x794c_7630];

/// Record that the backup folder has just been copied off this machine.
///
/// The packaged systemd unit runs this command after your `copy-backup` script. Run it yourself if you copy the folder
/// in another way.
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
    /// or in memory, or if it contains a newer backup.
    #[arg(long, value_name = "DIR", conflicts_with_all = ["began_with", "kept"])]
    check: Option<PathBuf>,
    #[command(flatten)]
    instance: InstanceArgs,
}

pub fn run_copied(args: &BackupCopiedArgs) -> Result {
    let (instance, kind) = find_instance_with_folder(&args.instance)?;

    if let Some(destination) = &args.check {
        let is_local_disk = check_destination(&instance, kind, destination)?;
        output::print(
            &serde_json::json!({ "checked": destination.to_string_lossy(), "local_disk": is_local_disk }),
            |_| {},
        )
    } else if args.kept.is_empty() {
        write_copied_stamp(&instance, kind, args.began_with.as_deref())
    } else if kind == InstanceKind::Dta {
        restore_prerequisites::record(&instance, &args.kept)?;
        output::print(&serde_json::json!({ "kept": args.kept }), |_| {})
    } else {
        Err(usage("--kept is only for a D-TA")
            .remedy_is("keep the login service's recovery key elsewhere, and delete it here"))
    }
}

/// Refuses a destination that would not keep a copy safe. Returns whether it is another disk of this machine.
pub(super) fn check_destination(
    instance: &Instance,
    kind: InstanceKind,
    destination: &Path,
) -> Result<bool> {
    ensure_another_disk(instance, kind, destination)?;
    ensure_no_later_backup(instance, kind, destination)?;
    check_medium(destination)
}

/// Without its mount, a destination is a plain directory on this machine, and rsync succeeds there too.
fn ensure_another_disk(instance: &Instance, kind: InstanceKind, destination: &Path) -> Result {
    let destination = std::path::absolute(destination).map_err(create_error(destination))?;
    let device = |path: &Path| Some(nearest_directory(path)?.metadata().ok()?.dev());

    if [
        device(&instance.backup_folder(kind)),
        device(&instance.root),
    ]
    .contains(&device(&destination))
    {
        let what = format!(
            "{} is on this machine's own file system",
            destination.display()
        );
        return Err(refused(what).remedy_is("mount another machine's disk there, and copy again"));
    }
    Ok(())
}

/// The directory itself, or the one in which rsync would create it. The dot makes an automounter mount it first.
fn nearest_directory(path: &Path) -> Option<PathBuf> {
    let mut ancestors = path.ancestors().map(|ancestor| ancestor.join("."));
    ancestors.find(|directory| directory.exists())
}

/// Refuses a file system in memory, and warns of a disk of this machine. Returns whether it is such a disk.
fn check_medium(destination: &Path) -> Result<bool> {
    let destination = std::path::absolute(destination).map_err(create_error(destination))?;
    let directory = nearest_directory(&destination).unwrap_or_else(|| "/".into());
    let file_system = statfs(&directory).map_err(|error| create_error(&directory)(error.into()))?;
    let device = directory
        .metadata()
        .map_err(create_error(&directory))?
        .dev();

    // The type of this field depends on the processor. Every magic number has 32 bits.
    let magic = i128::from(file_system.f_type) as u32;
    let shown = destination.display();
    if IN_MEMORY.contains(&magic) {
        let what =
            format!("{shown} is in this machine's memory, so a restart would erase the copy");
        return Err(refused(what).remedy_is("mount another machine's disk there, and copy again"));
    }

    // A network or FUSE file system has no block device, and counts as remote. An iSCSI volume counts as local.
    let is_local_disk = major(device) != 0 || LOCAL_WITHOUT_DEVICE.contains(&magic);
    if is_local_disk {
        let warning = format!(
            "{shown} is a disk of this machine, which is not off-site. Whatever destroys the machine can destroy \
             the copy too, unless you move or copy that disk off-site."
        );
        print_diagnostic("warning: ", &warning);
    }

    Ok(is_local_disk)
}

/// A machine that has gone back to a snapshot would replace the only backups that have the newer keys.
fn ensure_no_later_backup(instance: &Instance, kind: InstanceKind, destination: &Path) -> Result {
    let folder = instance.backup_folder(kind);

    // A program copies either the folder or its contents.
    for copy in [
        destination.join(file_name(&real_path(&folder))),
        destination.to_owned(),
    ] {
        let stamp = BackupStampFile::LastBackup.path(&copy);
        match files::low_level::open_regular(&stamp) {
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            Err(error) => return Err(create_error(&stamp)(error)),
        }

        if let Some(theirs) = stamped_name(BackupStampFile::LastBackup, &copy)
            && is_rolled_back(&folder, &theirs)
        {
            return Err(later_backup_error(instance, kind, &copy, &theirs));
        }
    }

    Ok(())
}

/// The refusal of a `copy` that has the backup `theirs`, which this machine lacks.
fn later_backup_error(instance: &Instance, kind: InstanceKind, copy: &Path, theirs: &str) -> Error {
    // A removed D-TA, such as a trial, has left its backups under the same name. They cannot replace this one's state.
    let own_origin = origin_in(&instance.backup_folder(kind).join(VKEY_FILE))
        .or_else(|| origin_in(&instance.etc(VKEY_FILE)));
    let origins = own_origin.zip(origin_in(&copy.join(VKEY_FILE)));
    if origins.is_some_and(|(ours, other)| ours != other) {
        let what = format!("{} contains the backups of another D-TA", copy.display());
        return refused(what).remedy_is(
            "if that D-TA was removed, rename the off-site folder, and copy again. Otherwise copy to another directory",
        );
    }

    let what = format!(
        "{} contains the newer backup {theirs}, which is not on this machine",
        copy.display()
    );

    let copy = shell_quote(copy);
    let restore = match kind {
        InstanceKind::Dta => format!(
            "`dta restore {copy} --backup {theirs} --replace --log-is-lost{}`",
            instance.root_flag()
        ),
        // A restore in place would keep the login's older keys.
        InstanceKind::Login => format!(
            "`dta restore {copy}` on an empty machine. If the login service's keys have not changed since, \
             you can instead run `dta restore {copy}/{theirs} --instance {}{}` here, and then rename the \
             off-site folder",
            instance.name,
            instance.root_flag()
        ),
    };

    // Only the recovery key would show whose backups a login service's are.
    refused(what).remedy_is(format!(
        "if this machine was rolled back to a snapshot, stop the instance and run {restore}. If only its \
         backup folder was lost, or those backups are of a removed instance with the same name, rename the \
         off-site folder, and copy again"
    ))
}

/// Whether the machine's folder was rolled back to before `backup`, which the off-site copy has. The folder's later
/// backups then lack that backup's keys too.
pub(crate) fn is_rolled_back(folder: &Path, backup: &str) -> bool {
    // The names of backups sort by time.
    let is_later = stamped_name(BackupStampFile::LastOffsiteCopy, folder)
        .is_none_or(|ours| backup > ours.as_str());
    is_later && !folder.join(backup).exists()
}

fn stamped_name(stamp: BackupStampFile, folder: &Path) -> Option<String> {
    Some(file_name(
        &BackupSet::from_stamp(stamp, folder)?.state_file(),
    ))
}

fn write_copied_stamp(
    instance: &Instance,
    kind: InstanceKind,
    began_with: Option<&Path>,
) -> Result {
    let folder = instance.backup_folder(kind);

    let stamped = match began_with {
        None => BackupStampFile::LastBackup.read(&folder),
        Some(file) => {
            let bytes = files::read(file, MAX_STAMP_LEN)?;
            let stamped = BackupStamp::parse(&bytes);
            // The stamp of release 0.5.0 is empty.
            if stamped.is_none() && !bytes.is_empty() {
                let stamp = BackupStampFile::LastBackup.path(&folder);
                return Err(
                    refused(format!("{} does not name a backup", file.display())).remedy_is(
                        format!(
                            "save {} before copying, and pass that file",
                            stamp.display()
                        ),
                    ),
                );
            }
            stamped
        }
    };

    let line = stamped.map(|it| it.to_line()).unwrap_or_default();
    instance.run_as_user(kind.user(), || {
        Ok(files::replace(
            &BackupStampFile::LastOffsiteCopy.path(&folder),
            line.as_bytes(),
            FileVisibility::Public,
        )?)
    })?;

    output::print(&serde_json::json!({ "copied": unix_seconds() }), |_| {})
}

/// Waits until the second in which the last backup ended is over.
///
/// rsync and its like skip a file whose size and second of modification are unchanged. A backup replaces the stamp and the
/// log's checkpoint with files of the same size, so a copy would keep those of the backup before.
pub(super) fn wait_for_next_second(folder: &Path) {
    let Ok(stamp) = BackupStampFile::LastBackup.path(folder).metadata() else {
        return;
    };

    let second = UNIX_EPOCH + Duration::from_secs(stamp.mtime().try_into().unwrap_or(0));
    if let Ok(passed) = SystemTime::now().duration_since(second) {
        std::thread::sleep(MTIME_GRANULARITY.saturating_sub(passed));
    }
}

/// The unit that copies this instance's folder, if there is one.
///
/// An instance below `--root` never has one. It may be a practice restore, whose program would write to the real
/// off-site backup.
pub(crate) fn unit(instance: &Instance) -> Option<String> {
    (instance.has_systemd() && instance.etc(OFFSITE_BACKUP_COMMAND).exists())
        .then(|| instance.unit("copy"))
}

/// Whether the folder's last backup is recorded as copied.
pub(super) fn has_last_backup(folder: &Path) -> bool {
    let copied = stamped_name(BackupStampFile::LastOffsiteCopy, folder);
    copied.is_some() && copied == stamped_name(BackupStampFile::LastBackup, folder)
}

/// Whether anything copies this instance's folder, including a job of the operator's own.
pub(crate) fn is_set_up(instance: &Instance, kind: InstanceKind) -> bool {
    instance.etc(OFFSITE_BACKUP_COMMAND).exists()
        || BackupStampFile::LastOffsiteCopy
            .path(&instance.backup_folder(kind))
            .exists()
}

/// What the operator does to have the folder copied now.
pub(crate) fn remedy(instance: &Instance, kind: InstanceKind) -> String {
    match unit(instance) {
        Some(unit) => format!("run `systemctl start {unit}`, and read `journalctl -u {unit}`"),
        None => format!(
            "copy {} off this machine, and run `dta backup copied {}{}`",
            instance.backup_folder(kind).display(),
            instance.name,
            instance.root_flag()
        ),
    }
}

/// What is wrong with the operator's copy program, as the end of a sentence about it.
pub(crate) fn program_flaw(instance: &Instance) -> Option<&'static str> {
    find_flaw(&files::read_text(&instance.etc(OFFSITE_BACKUP_COMMAND), MAX_FILE_LEN).ok()?)
}

/// Recognises the uses of rsync that earlier manuals taught.
fn find_flaw(program: &str) -> Option<&'static str> {
    let program = program.replace("\\\n", " ");
    let code = Vec::from_iter(
        program
            .lines()
            .filter(|line| !line.trim_start().starts_with('#')),
    );
    let has = |text: &str| code.iter().any(|line| line.contains(text));

    // The destination is in rsync's own line, or in a variable.
    let is_remote = code
        .iter()
        .filter(|line| line.contains("rsync") || line.contains('=') && !line.contains("PATH="))
        .flat_map(|line| line.split([' ', '\t', '=']))
        .filter_map(|word| word.split_once(':'))
        .any(|(host, path)| !host.contains(['/', '%']) && !path.starts_with('-'));

    if !has("rsync") {
        None
    } else if has("--del") && !has("--backup-dir") && !has("--link-dest") {
        Some("deletes files from the off-site backup when they are lost on this machine")
    } else if is_remote || has("backup copied") && (has("--check ") || has("--check=")) {
        None
    } else {
        Some(
            "copies to a local path without checking it, so a missing mount would be recorded as an off-site backup",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestDta, assert_refused};

    #[test]
    fn only_a_local_rsync_needs_the_check() {
        for local in [
            "rsync -a \"$1\" /mnt/backups",
            "# dta backup copied --check /mnt\nrsync --checksum $1 /mnt",
            "PATH=$PATH:/opt\nrsync --backup-dir=$(date +%H:%M) $1 ${TO:-/mnt}",
        ] {
            assert!(
                find_flaw(local).is_some_and(|it| it.contains("missing mount")),
                "{local}"
            );
        }
        for sound in [
            "dta backup copied east --check /mnt && rsync $1 /mnt",
            "rsync -a $1 \\\n  copy@vault.example:backups",
            "TO='vault:/srv'\nrsync $1 $TO",
            "restic backup $1",
        ] {
            assert_eq!(find_flaw(sound), None, "{sound}");
        }
    }

    #[test]
    fn two_backups_never_share_a_second_of_modification() -> std::io::Result<()> {
        let folder = tempfile::tempdir()?;
        let stamp = BackupStampFile::LastBackup.path(folder.path());
        let back_up = || {
            wait_for_next_second(folder.path());
            std::fs::write(&stamp, "stamp")?;
            stamp.metadata().map(|it| it.mtime())
        };
        assert_ne!(back_up()?, back_up()?);
        Ok(())
    }

    /// An instance without files, on another file system than any temporary directory.
    fn instance_elsewhere() -> Instance {
        Instance::at("east", Path::new("/proc/no-root"))
    }

    #[test]
    fn a_destination_in_memory_is_refused() {
        let destination = tempfile::tempdir_in("/dev/shm").unwrap();
        let checked =
            check_destination(&instance_elsewhere(), InstanceKind::Dta, destination.path());
        assert_refused(checked, "is in this machine's memory");
    }

    #[test]
    fn a_newer_backup_is_found_in_the_destination_or_in_its_folder() {
        let dta = TestDta::new();
        dta.back_up();
        for destination in [dta.folder(), dta.folder().with_file_name("")] {
            dta.machine.assert_refuses("contains the newer backup", || {
                check_destination(&instance_elsewhere(), InstanceKind::Dta, &destination)
            });
        }
    }

    #[test]
    fn only_the_d_tas_own_newer_backup_is_offered_for_a_restore() {
        let dta = TestDta::new();
        let set = dta.back_up();
        let copy = dta.machine.path("copy");
        for name in ["last-backup", VKEY_FILE] {
            dta.machine
                .write(copy.join(name), dta.machine.read(dta.folder().join(name)));
        }
        ensure_no_later_backup(&dta.instance, InstanceKind::Dta, &copy).unwrap();

        std::fs::remove_file(set.state_file()).unwrap();
        let checked = ensure_no_later_backup(&dta.instance, InstanceKind::Dta, &copy);
        assert_refused(checked, "--replace --log-is-lost");

        let successor = TestDta::new();
        std::fs::remove_file(successor.back_up().state_file()).unwrap();
        let checked = ensure_no_later_backup(&successor.instance, InstanceKind::Dta, &copy);
        let error = assert_refused(checked, "contains the backups of another D-TA");
        assert!(!error.remedy().unwrap().contains("dta restore"));
    }
}
