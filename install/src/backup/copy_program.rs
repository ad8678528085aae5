//! The operator's own `copy-backup` program.

use std::io::ErrorKind;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use base::Result;
use base::error::{failed, refused};
use base::files::low_level;
use base::paths::shell_quote;
use base::text::MAX_FILE_LEN;
use cli_support::{Instance, InstanceKind, OFFSITE_BACKUP_COMMAND, OFFSITE_BACKUP_USER};
use rustix::process::geteuid;
use server_support::backup_stamps::{BackupStamp, BackupStampFile};

use super::copy::{POLL_INTERVAL, lock_shared, read_error};
use super::off_site::lock;
use super::{BackupSet, backup_command, real_path};

/// The home of the user who copies, and the time that the operator's program gets, as in `dta-copy@.service`.
const COPY_USER_HOME: &str = "/var/lib/dta-copy";
const PROGRAM_TIMEOUT: Duration = Duration::from_secs(12 * 3_600);

/// The programs that releases up to 0.10.0 wrote or taught, without their destinations. `*` is any word.
const RELEASED_PROGRAMS: [&str; 6] = [
    "exec rsync -rtH --delete $1",
    "exec rsync -rtH --delete-after --backup * $1",
    "dta backup copied * --check * || exit exec rsync -rtH --delete-after --backup * $1",
    "dta backup copied * --root * --check * || exit exec rsync -rtH --delete-after --backup * $1",
    "exec dta backup copy-folder --instance * --to",
    "exec dta backup copy-folder --instance * --root * --to",
];

pub(super) struct CopyProgram {
    path: PathBuf,
    /// `None` for a compiled program.
    script: Option<String>,
}

impl CopyProgram {
    /// `None` if the instance has no program.
    pub(super) fn read(instance: &Instance) -> Result<Option<Self>> {
        let path = instance.etc(OFFSITE_BACKUP_COMMAND);
        let read = match path.symlink_metadata() {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            _ => low_level::read_regular(&path, MAX_FILE_LEN),
        };

        let script = match read {
            Ok(bytes) => String::from_utf8(bytes).ok(),
            Err(error) if error.kind() == ErrorKind::FileTooLarge => None,
            Err(error) => {
                return Err(read_error(&path)(error).remedy_is(format!(
                    "make it a file that {OFFSITE_BACKUP_USER} may read and run"
                )));
            }
        };
        Ok(Some(Self { path, script }))
    }

    /// The directory to which one of [`RELEASED_PROGRAMS`] copies. A program that does more is the operator's.
    pub(super) fn released_destination(&self) -> Option<PathBuf> {
        let script = self.script.as_ref()?.trim_end();
        let mut words = shlex::split(script)?;
        let directory = PathBuf::from(words.pop()?);

        let is_released = RELEASED_PROGRAMS.iter().any(|program| {
            let pattern = Vec::from_iter(program.split(' '));
            pattern.len() == words.len()
                && (pattern.iter().zip(&words))
                    .all(|(due, word)| *due == "*" || *due == word.as_str())
        });
        // A remote host, or a word that the shell would expand, is no directory that `dta` knows.
        let is_plain = directory.is_absolute() && script.ends_with(&shell_quote(&directory));
        (is_released && is_plain).then_some(directory)
    }

    /// Refuses a script that would succeed without copying, or fail for a cause that the shell does not name.
    pub(super) fn check(&self) -> Result {
        let Some(script) = &self.script else {
            return Ok(());
        };
        let path = shell_quote(&self.path);

        let mut lines = script.lines().map(str::trim);
        if lines.all(|line| line.is_empty() || line.starts_with('#')) {
            return Err(
                refused(format!("{path} has no command, so it copies nothing"))
                    .remedy_is("put its command back, or remove the file"),
            );
        }
        if script
            .split('\n')
            .next()
            .is_some_and(|it| it.ends_with('\r'))
        {
            return Err(refused(format!("{path} has Windows line ends (CRLF)"))
                .remedy_is(format!(r"run `sed -i 's/\r$//' {path}`")));
        }
        Ok(())
    }

    /// Copies the folder. Returns the stamp of the backup that was copied.
    pub(super) fn run(
        &self,
        instance: &Instance,
        kind: InstanceKind,
    ) -> Result<Option<BackupStamp>> {
        self.check()?;
        let _lock = lock(&self.path)?;

        // Given a link, a tool might copy only the link, and succeed.
        let folder = real_path(&instance.backup_folder(kind));
        let observe = || -> Result<_> {
            let _lock = lock_shared(&folder, &|| Ok(()))?;
            let stamp = BackupStampFile::LastBackup.read(&folder);
            Ok((stamp, BackupSet::list(&folder)?.pop()))
        };

        // If a backup has changed the folder during a copy, that copy may be inconsistent.
        loop {
            let before = observe()?;
            let outcome = run_custom(instance, &folder);
            if observe()? == before {
                return outcome.map(|()| before.0);
            }
        }
    }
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

    let remedy = format!("fix the cause, and run `{}`", backup_command(instance));
    Err(failed(format!("{} {fate}", program.display())).remedy_is(remedy))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::assert_refused;

    const RSYNC: &str = r#"exec rsync -rtH --delete-after --backup --backup-dir="replaced/$(date +%FT%H%M%S.%N)" "$1""#;

    fn program(script: &str) -> CopyProgram {
        CopyProgram {
            path: "copy-backup".into(),
            script: Some(script.to_owned()),
        }
    }

    #[test]
    fn the_destination_is_known_only_if_the_program_does_nothing_else() {
        let destination = |script: &str| program(script).released_destination();
        for (root, directory) in [("/", "/mnt/backups"), ("/srv/a b", "/mnt/it's $HOME\n#")] {
            let root = Instance::at("east", Path::new(root)).root_flag();
            let to = shell_quote(Path::new(directory));

            for commands in [
                format!("exec rsync -rtH --delete \"$1\" {to}"),
                format!("{RSYNC} {to}"),
                format!(
                    "dta backup copied east{root} --check {to} || exit\n# Another.\n{RSYNC} {to}"
                ),
                format!("exec dta backup copy-folder --instance east{root} --to {to}"),
            ] {
                let script = format!("#!/bin/sh\n# It's a comment.\n{commands}\n");
                assert_eq!(destination(&script), Some(directory.into()), "{script}");
                assert_eq!(destination(&format!("mount /mnt\n{script}")), None);
                assert_eq!(destination(&format!("{script}umount /mnt")), None);
            }
        }

        for to in ["vault:/srv", "/mnt/$HOST", "\"/mnt/$HOST\"", "'", ""] {
            assert_eq!(destination(&format!("{RSYNC} {to}")), None);
        }
    }

    #[test]
    fn a_script_without_a_command_or_with_windows_line_ends_is_refused() {
        program("#!/bin/sh\n# Nightly.\nexec restic backup \"$1\"\n")
            .check()
            .unwrap();

        for (script, refusal) in [
            ("", "has no command"),
            ("#!/bin/sh\n\n  # exec restic backup\n", "has no command"),
            ("#!/bin/sh\r\nexec restic backup\r\n", "Windows line ends"),
        ] {
            assert_refused(program(script).check(), refusal);
        }
    }
}
