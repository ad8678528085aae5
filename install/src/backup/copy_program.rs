//! `dta backup --copy-to`: writes the program that copies the backup folder to a mounted disk.

use std::path::Path;
use std::process::Command;

use base::Result;
use base::error::{conflict, failed, refused, usage};
use base::files;
use base::paths::shell_quote;
use base::text::MAX_FILE_LEN;
use cli_support::instance_files::entries;
use cli_support::{Instance, InstanceKind, OFFSITE_BACKUP_COMMAND, OFFSITE_BACKUP_USER};
use rustix::fs::{Access, access};

use super::off_site;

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

/// Has every later backup copied to `destination`. Nothing is changed unless all checks pass.
pub(super) fn install(instance: &Instance, kind: InstanceKind, destination: &Path) -> Result {
    let real = destination.canonicalize().ok().filter(|it| it.is_dir());
    let destination = real.ok_or_else(|| {
        usage(format!("{} is not a directory", destination.display())).remedy_is(
            "mount another machine's disk, and name a directory on it. To copy over SSH or with another tool, write \
             your own program (docs/guide/operations/backup.md)",
        )
    })?;
    if instance.is_system && OUT_OF_REACH.iter().any(|it| destination.starts_with(it)) {
        let what = format!(
            "the off-site backup runs in a sandbox, and cannot write to {}",
            destination.display()
        );
        return Err(refused(what).remedy_is("mount the disk below /mnt or /srv, and name it there"));
    }
    off_site::check_destination(instance, kind, &destination)?;

    let path = instance.etc(OFFSITE_BACKUP_COMMAND);
    let program = program_text(instance, &destination)?;
    ensure_no_other_program(&path, &program)?;

    if Command::new("rsync").arg("--version").output().is_err() {
        return Err(failed("the copy needs rsync, which is not installed")
            .remedy_is("install the package rsync, and run the same command again"));
    }

    grant_write_access(instance, &destination)?;
    instance.write_file(&path, program.as_bytes(), ("root", None), 0o755)
}

/// Refuses to replace a different program, which may be the operator's own work.
fn ensure_no_other_program(path: &Path, program: &str) -> Result {
    if path.symlink_metadata().is_ok() && *files::read(path, MAX_FILE_LEN)? != program.as_bytes() {
        let what = format!("{} exists already, and does something else", path.display());
        return Err(conflict(what).remedy_is(format!(
            "to replace it, run `rm {}`, and then the same command again",
            shell_quote(path)
        )));
    }
    Ok(())
}

fn program_text(instance: &Instance, destination: &Path) -> Result<String> {
    if destination.to_str().is_none() {
        return Err(usage("the name of the destination is not valid UTF-8"));
    }

    let destination = shell_quote(destination);
    Ok(format!(
        r#"#!/bin/sh
# Copies the backup folder, which is the first argument. It stops if the mount is missing, or has a newer backup.
dta backup copied {}{} --check {destination} || exit
# A file that would be overwritten or removed moves to replaced/TIME.
exec rsync -rtH --delete-after --backup --backup-dir="replaced/$(date +%FT%H%M%S.%N)" "$1" {destination}
"#,
        instance.name,
        instance.root_flag()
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
    let is_unused = entries(destination)
        .iter()
        .all(|entry| entry.ends_with("lost+found"));
    if is_unused && instance.chown(destination, OFFSITE_BACKUP_USER).is_ok() && can_write()? {
        return Ok(());
    }

    let what = format!(
        "the user {OFFSITE_BACKUP_USER}, who makes the copy, cannot write to {}",
        destination.display()
    );
    Err(refused(what).remedy_is(format!(
        "name an empty directory, or let that user write there, as with `chown {OFFSITE_BACKUP_USER} {}`",
        shell_quote(destination)
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestMachine;

    #[test]
    fn only_the_same_program_is_written_again() {
        let machine = TestMachine::new();
        let file = machine.write("copy-backup", "restic");
        machine.assert_refuses("exists already, and does something else", || {
            ensure_no_other_program(&file, "rsync")
        });
        ensure_no_other_program(&file, "restic").unwrap();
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
}
