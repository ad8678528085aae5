//! Commands as a person types them: in a directory, with short paths.

use std::path::Path;
use std::process::Command;

use super::Dta;
use super::customer::Customer;
use super::process::{Ran, dta};

/// A shell in `directory`, which is also its home, with `dta` on the path.
pub fn shell(directory: &Path, script: &str) -> Command {
    let path = format!(
        "{}:{}",
        dta().parent().unwrap().display(),
        std::env::var("PATH").unwrap()
    );
    let mut command = Command::new("bash");
    command
        .args(["-eo", "pipefail", "-c", script])
        .current_dir(directory)
        .env("PATH", path)
        .env("HOME", directory)
        .env_remove("XDG_STATE_HOME");
    command
}

/// Wraps a script without single quotes, so that it sees a copy of `directory` on a disk without room. Another copy is
/// in `DIRECTORY.kept`.
pub fn on_a_full_disk(directory: &str, script: &str) -> String {
    format!(
        "rm -rf {directory}.kept; cp -a {directory} {directory}.kept
         unshare --map-root-user --mount bash -ec '
           mount -t tmpfs -o size=1m none {directory}; cp -a {directory}.kept/. {directory}
           cat /dev/zero >{directory}/filler 2>/dev/null || true
           {script}'"
    )
}

impl Dta {
    pub fn key_name(&self, number: u8) -> String {
        format!("holders/{}.holder", self.holder(number))
    }

    /// `$HSM` is its hsm.toml, `$SHARE1` the first holder's share, and `$KEY1` the flags for that holder's key.
    pub fn sh(&self, script: &str) -> Ran {
        let mut command = shell(&self.path("."), script);
        command
            .envs([self.hsm.environment()])
            .env("HSM", self.hsm.config_path())
            .env("DTA_SOCKET", self.path("operator.sock"));
        for number in 1..=self.holders() {
            command.env(format!("SHARE{number}"), format!("out/*-{number}-1.share"));
            command.env(
                format!("KEY{number}"),
                format!(
                    "--holder-key {} --passphrase-file passphrase",
                    self.key_name(number)
                ),
            );
        }
        command.output().unwrap().into()
    }
}

impl Customer {
    pub fn sh(&self, script: &str) -> Ran {
        shell(&self.path("."), script).output().unwrap().into()
    }
}

#[track_caller]
pub fn says(text: impl AsRef<str>, part: &str) {
    assert!(
        text.as_ref().contains(part),
        "no {part:?} in:\n{}",
        text.as_ref()
    );
}
