//! A machine of the D-TA `east`: a directory for `--root`, and the processes that run there.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use hsm::HsmClient;
use serde_json::Value;

use crate::common::arguments::IntoArguments;
use crate::common::process::{self, CommandOutput, ServerProcess, wait_for};

/// The file in a history's directory that has each command and its output.
const COMMAND_LOG: &str = "commands.log";

pub(super) type Environment<'a> = [(&'a str, &'a str)];

pub(super) struct Machine {
    /// The operator works in this directory too, so the operator's files are lost with the machine.
    pub(super) root: PathBuf,
    authority: Option<ServerProcess>,
    /// Each `dta hsm`, by the name of its instance. Like devices, they outlive every kill.
    hsms: BTreeMap<String, ServerProcess>,
}

impl Machine {
    /// An empty machine in the directory `name`.
    pub(super) fn new(top: &Path, name: &str) -> Self {
        let root = top.join(name);
        let _ = fs::remove_dir_all(&root);
        fs::create_dir(&root).unwrap();
        Self {
            root,
            authority: None,
            hsms: BTreeMap::new(),
        }
    }

    /// Runs `dta` for this machine's D-TA.
    pub(super) fn dta(&self, line: &str) -> CommandOutput {
        self.dta_with(line, &[])
    }

    pub(super) fn dta_with(&self, line: &str, environment: &Environment<'_>) -> CommandOutput {
        let line = format!("{line} --instance east --root {:?}", self.root);
        run(&self.root, &line, environment)
    }

    /// What `dta status` says, which is null if the authority does not answer.
    pub(super) fn status(&self) -> Value {
        let line = format!("status east --json --root {:?}", self.root);
        let output = command(&self.root, &line).output().unwrap();
        serde_json::from_slice(&output.stdout).unwrap_or_default()
    }

    pub(super) fn start_hsm(&mut self, name: &str) {
        let config = self.root.join(format!("etc/dta/{name}/hsm.toml"));
        let mut start = command(&self.root, &format!("hsm --config {config:?}"));
        start.env("SOFTHSM2_CONF", config.with_file_name("softhsm2.conf"));

        let mut hsm = ServerProcess::start(start, &self.root.join(format!("{name}.log")));
        hsm.wait_until("listening", || {
            UnixStream::connect(self.hsm_socket(name)).is_ok()
        });
        self.hsms.insert(name.to_owned(), hsm);
    }

    /// Kills the authority if it runs, and starts it.
    pub(super) fn start_authority(&mut self, environment: &Environment<'_>) {
        self.kill_authority();
        let mut start = command(
            &self.root,
            &format!("authority --config {:?}", self.config("authority")),
        );
        start.envs(environment.iter().copied());

        let mut authority = ServerProcess::start(start, &self.root.join("authority.log"));
        let socket = self.root.join("run/dta/east/operator.sock");
        authority.wait_until("answering", || {
            UnixStream::connect(&socket).is_ok() && self.status()["state"].is_string()
        });
        self.authority = Some(authority);
    }

    pub(super) fn kill_authority(&mut self) {
        self.authority = None;
    }

    /// The live machine and a restored one have the same port, so a proxy runs only while a customer needs it.
    pub(super) fn start_proxy(&self) -> ServerProcess {
        let config = self.config("proxy");
        let start = command(&self.root, &format!("proxy --config {config:?}"));
        let mut proxy = ServerProcess::start(start, &self.root.join("proxy.log"));
        proxy.wait_until("answering", || {
            let mut ping = command(&self.root, &format!("ping proxy --config {config:?}"));
            ping.output().unwrap().status.success()
        });
        proxy
    }

    pub(super) fn config(&self, role: &str) -> PathBuf {
        self.root.join(format!("etc/dta/east/{role}.toml"))
    }

    pub(super) fn hsm_socket(&self, name: &str) -> PathBuf {
        self.root.join(format!("run/dta/{name}/hsm.sock"))
    }

    pub(super) fn hsm(&self, name: &str) -> HsmClient {
        HsmClient::connect(&self.hsm_socket(name)).unwrap()
    }

    /// The label of each seal key on an HSM.
    pub(super) fn seal_keys(&self, name: &str) -> BTreeSet<String> {
        let labels = self.hsm(name).list_keys("dta-seal-").unwrap();
        labels.iter().map(|it| it.as_str().to_owned()).collect()
    }

    pub(super) fn seal_key_epochs(&self, name: &str) -> Vec<u64> {
        let labels = self.seal_keys(name).into_iter();
        labels
            .map(|label| label.rsplit('-').next().unwrap().parse().unwrap())
            .collect()
    }

    /// Gives `other` a copy of an HSM's token as it is now, and its PIN.
    pub(super) fn clone_hsm(&self, name: &str, other: &Self) {
        let (ours, theirs) = (self.root.display(), other.root.display());
        let token = format!("var/lib/dta-hsm/{name}");
        let hsm = self.hsm(name);
        wait_for("a whole copy of the token", || {
            let copied = sh(
                &self.root,
                &format!(
                    "rm -rf {theirs}/{token}; cp -a --parents {token} {theirs}; cp -p etc/dta/{name}/pin {theirs}"
                ),
            );
            // The HSM answers only after it has finished a write that the copy may have caught halfway.
            hsm.token_info().unwrap();
            let compared = sh(
                &self.root,
                &format!("diff -r {ours}/{token} {theirs}/{token}"),
            );
            copied.code == 0 && compared.code == 0
        });
    }
}

/// Runs `dta` in a machine's directory or the holders', and logs what it prints. These all lie side by side, so a path
/// such as `../keys` means the same in each.
pub(super) fn run(directory: &Path, line: &str, environment: &Environment<'_>) -> CommandOutput {
    let mut command = command(directory, line);
    let output = CommandOutput::from(command.envs(environment.iter().copied()).output().unwrap());
    let CommandOutput {
        code,
        stdout,
        stderr,
    } = &output;
    let top = directory.parent().unwrap();
    let place = directory.file_name().unwrap().display();
    log(
        top,
        &format!("{place}$ dta {line}\n{stdout}{stderr}[exit {code}]"),
    );
    output
}

fn command(directory: &Path, line: &str) -> Command {
    let program = std::env::var_os("DTA_TEST_PROGRAM");
    let mut command = Command::new(program.unwrap_or_else(|| process::dta().into()));
    command
        .args(line.into_arguments())
        .current_dir(directory)
        .env("XDG_STATE_HOME", directory.with_file_name("state"))
        .stdin(Stdio::null());
    command
}

pub(super) fn sh(directory: &Path, script: &str) -> CommandOutput {
    let mut shell = Command::new("sh");
    shell.args(["-ec", script]).current_dir(directory);
    shell.output().unwrap().into()
}

pub(super) fn log(top: &Path, text: &str) {
    let file = File::options()
        .create(true)
        .append(true)
        .open(top.join(COMMAND_LOG));
    writeln!(file.unwrap(), "{text}").unwrap();
}

pub(super) fn last_commands(top: &Path) -> String {
    sh(
        top,
        &format!("tail -n 20 live/authority.log; tail -n 400 {COMMAND_LOG}"),
    )
    .stdout
}

/// The output of a command that has succeeded, or else its error.
pub(super) fn succeeded(output: CommandOutput) -> Result<String, String> {
    match output.code {
        0 => Ok(output.stdout),
        _ => Err(output.stderr),
    }
}

/// All that a command has printed, without its line breaks.
pub(super) fn printed(output: &CommandOutput) -> String {
    let words = output
        .stdout
        .split_whitespace()
        .chain(output.stderr.split_whitespace());
    Vec::from_iter(words).join(" ")
}
