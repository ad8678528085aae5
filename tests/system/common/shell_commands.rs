//! Commands as a person types them: in a directory, with short paths.

use std::path::Path;
use std::process::Command;

use super::Dta;
use super::customer::TestCustomer;
use super::process::{CommandOutput, dta};

/// `$(read_out MEMBER FILE...)` is the flags for the fingerprints of these public files. MEMBER is `words` or
/// `approver_words`.
const READ_OUT: &str = r#"read_out() {
  for public in "${@:2}"; do
    dta holder inspect "$public" --json | jq -r --arg name "$(basename "$public" .holder.pub)" \
      '"--fingerprint=\($name)=\(.'$1' | gsub(" "; "-"))"'
  done
}
"#;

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

/// Wraps a script without single quotes, so that it cannot write to `directory`.
pub fn on_a_read_only_disk(directory: &str, script: &str) -> String {
    format!(
        "unshare --map-root-user --mount bash -ec '
           mount --bind -o ro {directory} {directory}
           {script}'"
    )
}

/// Wraps a script, so that root runs it while another user owns the current directory. It fails if root then owns
/// something in `seen`. `None` unless the tests run as root.
pub fn with_sudo(script: &str) -> Option<String> {
    rustix::process::geteuid().is_root().then(|| {
        format!(
            "chown -R 47110:47111 .
             {script}
             test -d seen
             find seen ! -user 47110 -o ! -group 47111 | diff /dev/null - >&2
             chown -R 0:0 ."
        )
    })
}

/// A script in which a server that cannot write beside `customer.toml` runs `command`, then root, and then the server
/// again. Root without its rights over files stands in for the server's user. It needs root, and no `seen` yet.
pub fn before_and_after_sudo(command: &str) -> String {
    let server = format!(
        "XDG_STATE_HOME=$PWD/state setpriv --bounding-set=-dac_override,-dac_read_search env {command}"
    );
    format!(
        "mkdir state; chmod 755 .; chown 47110 .
         {server}; test -d state/dta/seen
         {command}; test -d seen
         {server}
         chown 0 .; rm -r state seen"
    )
}

impl Dta {
    pub fn key_name(&self, number: u8) -> String {
        format!("holders/{}.holder", self.holder(number))
    }

    /// `$HSM` is its hsm.toml, `$SHARE1` the first holder's share, and `$KEY1` the flags for that holder's key.
    pub fn sh(&self, script: &str) -> CommandOutput {
        let mut command = shell(&self.path("."), &format!("{READ_OUT}{script}"));
        command
            .envs([self.hsm.environment()])
            .env("HSM", self.hsm.config_path())
            .env("DTA_SOCKET", self.path("operator.sock"));
        for number in 1..=self.holder_count() {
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

impl TestCustomer {
    pub fn sh(&self, script: &str) -> CommandOutput {
        shell(&self.path("."), script).output().unwrap().into()
    }
}

#[track_caller]
pub fn assert_contains(text: impl AsRef<str>, part: &str) {
    assert!(
        text.as_ref().contains(part),
        "no {part:?} in:\n{}",
        text.as_ref()
    );
}
