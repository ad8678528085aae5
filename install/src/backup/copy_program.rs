//! The instance's `copy-backup` program. `dta backup --copy-to` writes one, or the operator does.

use std::fs::DirBuilder;
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use base::error::{conflict, failed, refused, usage};
use base::files::{self, low_level};
use base::paths::shell_quote;
use base::text::MAX_FILE_LEN;
use base::{Error, Result};
use cli_support::instance_files::{create_error, entries};
use cli_support::terminal_io::{print_diagnostic, print_stderr};
use cli_support::{Instance, InstanceKind, OFFSITE_BACKUP_COMMAND, OFFSITE_BACKUP_USER};
use rustix::fs::{Access, access};
use rustix::process::geteuid;
use server_support::backup_stamps::BackupStamp;

use super::destination::Destination;
use super::mirror::read_error;
use super::mount::{MountChain, copier_ids};
use super::off_site::{FolderVersion, POLL_INTERVAL};
use super::watchdog::{Progress, STALL_TIMEOUT, watch};
use super::{BackupScope, real_path};
use crate::steps;

/// The home of the user who copies, and the time that the operator's program gets, as in `dta-copy@.service`.
const COPY_USER_HOME: &str = "/var/lib/dta-copy";
const PROGRAM_TIMEOUT: Duration = Duration::from_secs(12 * 3_600);
/// The last line of the programs of releases 0.6.0 to 0.9.0, up to the destination.
const RSYNC_COMMAND: &str = r#"exec rsync -rtH --delete-after --backup --backup-dir="replaced/$(date +%FT%H%M%S.%N)" "$1" "#;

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

pub(super) enum CopyProgram {
    /// The program only names a destination. `dta` makes the copy itself, and reads it back.
    BuiltIn(Destination),
    /// The operator's own program. Only its exit code shows whether it has worked.
    Custom,
}

impl CopyProgram {
    /// `None` if the instance has no program.
    pub(super) fn read(instance: &Instance, kind: InstanceKind) -> Result<Option<Self>> {
        let path = instance.etc(OFFSITE_BACKUP_COMMAND);
        let directory = match low_level::read_regular(&path, MAX_FILE_LEN) {
            Ok(bytes) => str::from_utf8(&bytes).ok().and_then(find_destination),
            Err(error) if error.kind() == ErrorKind::FileTooLarge => None,
            Err(error) if error.kind() == ErrorKind::NotFound && !path.is_symlink() => {
                return Ok(None);
            }
            Err(error) => {
                return Err(read_error(&path)(error).remedy_is(format!(
                    "make it a file that {OFFSITE_BACKUP_USER} may read and run"
                )));
            }
        };

        Ok(Some(match directory {
            Some(directory) => Self::BuiltIn(Destination::new(instance, kind, &directory)),
            None => Self::Custom,
        }))
    }

    /// Copies the folder. Returns the stamp of the backup that was copied.
    pub(super) fn run(
        &self,
        instance: &Instance,
        kind: InstanceKind,
    ) -> Result<Option<BackupStamp>> {
        if let Self::BuiltIn(destination) = self {
            return destination.copy(BackupScope::Incremental);
        }

        // Given a link, a tool might copy only the link, and succeed.
        let folder = real_path(&instance.backup_folder(kind));
        loop {
            let version = FolderVersion::read(&folder, None)?;
            let outcome = run_custom(instance, &folder);
            if FolderVersion::read(&folder, None)? == version {
                return outcome.map(|()| version.stamp);
            }
        }
    }
}

/// The destination of a program that `--copy-to` wrote or a manual taught. A program that does more is the operator's.
fn find_destination(program: &str) -> Option<PathBuf> {
    let program = program.trim_end();
    let words = shlex::split(program)?;
    let (directory, before) = words.split_last()?;

    // A remote host, or a word that the shell would expand, is no directory that `dta` knows.
    let directory = PathBuf::from(directory);
    let command = program.strip_suffix(&shell_quote(&directory))?;
    if !directory.is_absolute() {
        return None;
    }

    let before = Vec::from_iter(before.iter().map(String::as_str));
    let is_known = matches!(
        before[..],
        [
            "exec",
            "dta",
            "backup",
            "copy-folder",
            "--instance",
            _,
            "--to"
        ] | [
            "exec",
            "dta",
            "backup",
            "copy-folder",
            "--instance",
            _,
            "--root",
            _,
            "--to"
        ]
    ) || command
        .strip_suffix(RSYNC_COMMAND)
        .and_then(shlex::split)
        .is_some_and(|check| {
            matches!(
                Vec::from_iter(check.iter().map(String::as_str))[..],
                [] | ["dta", "backup", "copied", _, "--check", _, "||", "exit"]
                    | [
                        "dta",
                        "backup",
                        "copied",
                        _,
                        "--root",
                        _,
                        "--check",
                        _,
                        "||",
                        "exit"
                    ]
            )
        });
    is_known.then_some(directory)
}

/// Runs the operator's program as the package's unit would, if this is not that unit already.
fn run_custom(instance: &Instance, folder: &Path) -> Result {
    let program = instance.etc(OFFSITE_BACKUP_COMMAND);
    let mut command = Command::new("/bin/sh");
    command
        .args(["-c", r#"umask 077; exec "$0" "$1""#])
        .args([&program, folder])
        .stdin(Stdio::null())
        .stdout(std::io::stderr());

    if geteuid().is_root()
        && let Some((uid, gid)) = instance.account(OFFSITE_BACKUP_USER)?
    {
        instance.create_private_directory(Path::new(COPY_USER_HOME), OFFSITE_BACKUP_USER)?;
        command
            .uid(uid)
            .gid(gid)
            .current_dir(COPY_USER_HOME)
            .env("HOME", COPY_USER_HOME);
    }

    let mut child = command.spawn().map_err(read_error(&program))?;
    let began = Instant::now();
    let fate = loop {
        match child.try_wait().map_err(failed)? {
            Some(status) if status.success() => return Ok(()),
            Some(status) => break format!("has failed ({status})"),
            None if began.elapsed() < PROGRAM_TIMEOUT => std::thread::sleep(POLL_INTERVAL),
            None => {
                child.kill().map_err(failed)?;
                break "took too long, and was stopped".to_owned();
            }
        }
    };

    Err(
        failed(format!("{} {fate}", program.display())).remedy_is(format!(
            "fix the cause, and run `dta backup {}{}`",
            instance.name,
            instance.root_flag()
        )),
    )
}

/// Whether the instance's program only copies to `directory`. A frozen mount is not touched, so a link does not match.
pub(super) fn names(instance: &Instance, kind: InstanceKind, directory: &Path) -> Result<bool> {
    let directory = std::path::absolute(directory).map_err(failed)?;
    let program = CopyProgram::read(instance, kind)?;
    Ok(matches!(program, Some(CopyProgram::BuiltIn(known)) if known.directory == directory))
}

/// Has every later backup copied to `directory`. Nothing is changed unless all checks pass. Returns the copy's path.
pub(super) fn install(
    instance: &Instance,
    kind: InstanceKind,
    directory: &Path,
) -> Result<PathBuf> {
    let (instance, named) = (instance.clone(), directory.to_owned());
    watch(directory, STALL_TIMEOUT, move |progress| {
        check_and_install(&instance, kind, &named, progress)
    })
}

fn check_and_install(
    instance: &Instance,
    kind: InstanceKind,
    directory: &Path,
    progress: &Progress,
) -> Result<PathBuf> {
    // Another user's FUSE mount is closed even to root, and an NFS server takes root for nobody.
    if directory
        .join(".")
        .metadata()
        .is_err_and(|it| it.kind() == ErrorKind::PermissionDenied)
    {
        let directory = std::path::absolute(directory).map_err(failed)?;
        return Err(write_access_error(instance, &directory)?);
    }

    let real = directory.canonicalize().ok().filter(|it| it.is_dir());
    let directory = real.ok_or_else(|| {
        usage(format!("{} is not a directory", directory.display())).remedy_is(
            "mount another machine's disk, and name a directory on it. To copy over SSH or with another tool, write \
             your own program (docs/guide/operations/backup.md)",
        )
    })?;
    if instance.is_system && OUT_OF_REACH.iter().any(|it| directory.starts_with(it)) {
        let what = format!(
            "the off-site backup runs in a sandbox, and cannot write to {}",
            directory.display()
        );
        return Err(refused(what).remedy_is("mount the disk below /mnt or /srv, and name it there"));
    }

    let destination = Destination::new(instance, kind, &directory);
    destination.check(progress)?;
    let program = program_text(instance, &directory)?;
    ensure_no_other_program(instance, kind, &directory)?;

    grant_write_access(instance, &directory)?;
    let copy = destination.copy_path();
    instance.run_as_user(OFFSITE_BACKUP_USER, || {
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&copy);
        created.map_err(create_error(&copy))
    })?;

    let path = instance.etc(OFFSITE_BACKUP_COMMAND);
    instance.write_file(&path, program.as_bytes(), ("root", None), 0o755)?;
    warn_of_mount(instance, &directory)?;
    Ok(copy)
}

fn warn_of_mount(instance: &Instance, directory: &Path) -> Result {
    let mounts = MountChain::to(directory);
    let ids = copier_ids(instance)?;
    if let Some(warning) = mounts.exposure_warning(ids) {
        print_diagnostic("warning: ", &warning);
    }

    // A container's mounts are its host's business.
    if !steps::is_in_containers(instance)
        && let Some(warning) = mounts.reboot_warning(&instance.root, ids)
    {
        // The line for fstab must not be wrapped.
        let mut lines = warning.lines();
        print_diagnostic("warning: ", lines.next().unwrap_or_default());
        lines.for_each(|line| print_stderr(&format!("{line}\n")));
    }
    Ok(())
}

/// Refuses to replace a program that copies elsewhere, or is the operator's own work.
fn ensure_no_other_program(instance: &Instance, kind: InstanceKind, directory: &Path) -> Result {
    match CopyProgram::read(instance, kind)? {
        None => Ok(()),
        Some(CopyProgram::BuiltIn(known)) if known.directory == directory => Ok(()),
        Some(_) => {
            let path = instance.etc(OFFSITE_BACKUP_COMMAND);
            let what = format!("{} exists already, and does something else", path.display());
            Err(conflict(what).remedy_is(format!(
                "to replace it, run `rm {}`, and then the same command again",
                shell_quote(&path)
            )))
        }
    }
}

fn program_text(instance: &Instance, directory: &Path) -> Result<String> {
    if directory.to_str().is_none() {
        return Err(usage("the name of the destination is not valid UTF-8"));
    }

    Ok(format!(
        "#!/bin/sh\n\
         # Written by `dta backup --copy-to`. If you add a command, `dta doctor` no longer looks at the destination.\n\
         exec dta backup copy-folder --instance {}{} --to {}\n",
        instance.name,
        instance.root_flag(),
        shell_quote(directory)
    ))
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
    let what = format!(
        "the user {OFFSITE_BACKUP_USER}, who makes the copy, cannot write to {}",
        destination.display()
    );
    let remedy = MountChain::to(destination).write_remedy(destination, copier_ids(instance)?);
    Ok(refused(what).remedy_is(remedy.unwrap_or_else(|| {
        format!(
            "name an empty directory, or let that user write there, as with `chown {OFFSITE_BACKUP_USER} {}`",
            shell_quote(destination)
        )
    })))
}

/// What is wrong with the operator's copy program, as the end of a sentence about it.
pub(crate) fn program_flaw(instance: &Instance) -> Option<&'static str> {
    let program = files::read(&instance.etc(OFFSITE_BACKUP_COMMAND), MAX_FILE_LEN).ok()?;
    let program = base::text::decode_lossy(&program).ok()?;
    find_flaw(&program).filter(|_| find_destination(&program).is_none())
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
    use crate::testing::TestMachine;

    #[test]
    fn the_destination_is_known_only_if_the_program_does_nothing_else() {
        for (root, directory) in [("/", "/mnt/backups"), ("/srv/a b", "/mnt/it's $HOME\n#")] {
            let instance = Instance::at("east", Path::new(root));
            let quoted = shell_quote(Path::new(directory));
            let check = format!(
                "dta backup copied east{} --check {quoted} || exit",
                instance.root_flag()
            );

            for program in [
                program_text(&instance, Path::new(directory)).unwrap(),
                format!(
                    "#!/bin/sh\n# It's a comment.\n{check}\n# Another.\n{RSYNC_COMMAND}{quoted}\n"
                ),
                format!("#!/bin/sh\n{RSYNC_COMMAND}{quoted}\n"),
            ] {
                assert_eq!(
                    find_destination(&program),
                    Some(directory.into()),
                    "{program}"
                );
                assert_eq!(find_destination(&format!("mount /mnt\n{program}")), None);
                assert_eq!(find_destination(&format!("{program}umount /mnt")), None);
            }
        }

        for destination in ["vault:/srv", "/mnt/$HOST", "\"/mnt/$HOST\"", "'", ""] {
            assert_eq!(
                find_destination(&format!("{RSYNC_COMMAND}{destination}")),
                None
            );
        }
    }

    #[test]
    fn only_a_program_with_the_same_destination_is_written_again() {
        let machine = TestMachine::with_dta_files("");
        let east = machine.instance("east");
        let check = || ensure_no_other_program(&east, InstanceKind::Dta, Path::new("/mnt/a"));

        for other in ["restic".to_owned(), format!("{RSYNC_COMMAND}/mnt/b")] {
            machine.write(east.etc(OFFSITE_BACKUP_COMMAND), other);
            machine.assert_refuses("exists already, and does something else", check);
        }
        machine.write(
            east.etc(OFFSITE_BACKUP_COMMAND),
            format!("{RSYNC_COMMAND}/mnt/a"),
        );
        check().unwrap();
    }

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
    fn no_program_is_written_for_a_directory_on_the_instances_own_disk() {
        let machine = TestMachine::with_dta_files("");
        std::fs::create_dir(machine.path("mnt")).unwrap();
        machine.assert_refuses("is on this machine's own file system", || {
            install(
                &machine.instance("east"),
                InstanceKind::Dta,
                &machine.path("mnt"),
            )
        });
    }

    #[test]
    fn no_program_is_written_for_a_directory_that_its_sandbox_hides() {
        let root = tempfile::tempdir_in("/tmp").unwrap();
        let instance = Instance {
            is_system: true,
            ..Instance::at("east", root.path())
        };
        crate::testing::assert_refused(
            install(&instance, InstanceKind::Dta, root.path()),
            "runs in a sandbox",
        );
    }

    #[test]
    fn a_program_that_cannot_be_read_does_not_count_as_none() {
        let machine = TestMachine::with_dta_files("");
        let east = machine.instance("east");
        std::os::unix::fs::symlink("unmounted", east.etc(OFFSITE_BACKUP_COMMAND)).unwrap();
        machine.assert_refuses("may read and run", || {
            CopyProgram::read(&east, InstanceKind::Dta)
        });
    }
}
