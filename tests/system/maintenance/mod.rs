//! An instance after its first day: restores, renewals, a third D-TA, and flags that come too late.
//!
//! Each machine is a directory, and a lost one comes back in another. `tests/package/year.sh` does the same under systemd.

mod backing_up;
mod backup_folder;
mod certificates;
mod consent;
mod flags;
mod forged_logins;
mod group_growth;
mod hsm_library;
mod instance_selection;
mod network;
mod off_site;
mod recovering;
mod rekeying;
mod remote_holders;
mod removing;
mod resharing;
mod restoring;
mod retired_keys;
mod scenarios;
mod shared_directories;

use std::fs;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use crate::common::process::{CommandOutput, ServerProcess, dta, free_port, wait_for};
use crate::common::{PASSPHRASE, write_private};
use crate::instances::guided_setup::{WAITING, json, start};

const VERIFIER: &str = "--config etc/dta/login/verifier.toml";
/// The login's address, in a script on its machine.
const ISSUER: &str = "$(sed -n 's/^issuer = \"\\(.*\\)\"/\\1/p' etc/dta/login/verifier.toml)";

/// Verifies each log that has ended, as an auditor does, and prints a line for it.
const VERIFY_OLD_LOGS: &str = "dta audit archive --log var/backups/dta/east --out unpacked >/dev/null
    for old in $(find unpacked -name 'until-*'); do dta audit verify --json --log $old/log --vkey $old/authority.vkey; done";

/// The directory of all machines. Files that people carry or keep lie in it, as `../NAME`.
struct TestDeployment {
    directory: tempfile::TempDir,
    /// The disk for off-site backups, on another file system. `../away` is a link to it.
    _off_site: tempfile::TempDir,
}

struct DeployedMachine {
    root: PathBuf,
    name: String,
    servers: Vec<ServerProcess>,
}

impl TestDeployment {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        write_private(&directory.path().join("pass"), PASSPHRASE);
        write_private(&directory.path().join("pin"), "904711");

        let device = |it: &tempfile::TempDir| it.path().metadata().unwrap().dev();
        let away = ["/var/tmp", "/tmp", "/dev/shm"]
            .into_iter()
            .flat_map(tempfile::tempdir_in)
            .find(|it| device(it) != device(&directory))
            .expect("/dev/shm and /tmp are two file systems");
        symlink(away.path(), directory.path().join("away")).unwrap();

        // On a computer with one disk, only memory is left to play the other machine. Its refusal is the last check.
        let excuse = if away.path().starts_with("/dev/shm") {
            r#"! echo $said | grep -q "machine's memory" || exit 0"#
        } else {
            ""
        };
        let check = format!(
            "said=$({:?} \"$@\" 2>&1); code=$?\n{excuse}\necho \"$said\" >&2; exit $code",
            dta()
        );
        fs::write(directory.path().join("dta.sh"), check).unwrap();

        Self {
            directory,
            _off_site: away,
        }
    }

    /// An empty machine, for the site of this name.
    fn machine(&self, directory: &str, name: &str) -> DeployedMachine {
        let root = self.path().join(directory);
        fs::create_dir(&root).unwrap();
        DeployedMachine {
            root,
            name: name.to_owned(),
            servers: Vec::new(),
        }
    }

    /// An unlocked trial, whose holder has `../NAME.holder`, and a share in `../NAME-shares`.
    fn dta(&self, name: &str) -> DeployedMachine {
        self.dta_with(name, "--self-signed")
    }

    fn dta_with(&self, name: &str, flags: &str) -> DeployedMachine {
        let mut machine = self.machine(name, name);
        machine
            .sh(&format!(
                "cd ..; dta holder new {name} --passphrase-file pass"
            ))
            .ok();
        let found = format!(
            "dta init {name} --root . --public-authority localhost:{} --softhsm {flags} --yes --out ../{name}-shares \
             --holder-pub ../{name}.holder.pub {}",
            free_port(),
            machine.holder()
        );
        machine.sh(&found).failed(WAITING);
        machine.start();
        machine.sh(&found).ok();
        machine.note_authority_id();
        machine
    }

    /// A login that has asked these D-TAs, and has their answers in `../NAME.answer`. Returns its command to start.
    fn login_to_be(&self, dtas: &[&DeployedMachine]) -> (DeployedMachine, String) {
        let login = self.machine("login", "login");
        let issuer = format!("https://localhost:{}", free_port());
        login
            .sh(&format!(
                "dta login request {issuer} --root . --out ../login.request"
            ))
            .ok();
        dtas.iter().for_each(|dta| dta.answer());
        let answers = dtas.iter().map(|dta| format!("../{}.answer ", dta.name));
        let begin = format!(
            "dta login start {} --root . --self-signed --admin kim --yes --console http://localhost:{} \
             --recovery-key ../recovery-key",
            String::from_iter(answers),
            free_port()
        );
        (login, begin)
    }

    /// A running login, at which `../kim.device` is enrolled.
    fn login(&self, dtas: &[&DeployedMachine]) -> DeployedMachine {
        self.login_with(dtas, "")
    }

    fn login_with(&self, dtas: &[&DeployedMachine], flags: &str) -> DeployedMachine {
        let (mut login, begin) = self.login_to_be(dtas);
        let begin = format!("{begin} {flags}");
        login.sh(&begin).failed(WAITING);
        login.start();
        login.sh(&begin).ok();
        login.sh("cp etc/dta/login/ca.pem ../login-ca.pem").ok();
        login.enrol("invite", "kim");
        login
    }

    fn path(&self) -> &Path {
        self.directory.path()
    }
}

impl DeployedMachine {
    /// Runs a script in the machine's directory, with `dta` as a command.
    fn script(&self, script: &str) -> Command {
        let mut shell = Command::new("sh");
        shell
            .args(["-ec", &format!("dta() {{ \"$0\" \"$@\"; }}\n{script}")])
            .arg(dta());
        let socket = self
            .root
            .join(format!("run/dta/{}/operator.sock", self.name));
        shell.current_dir(&self.root).env("DTA_SOCKET", socket);
        shell
    }

    fn sh(&self, script: &str) -> CommandOutput {
        self.script(script).output().unwrap().into()
    }

    /// Writes `../NAME.id`, for a restore on another machine.
    fn note_authority_id(&self) {
        let name = &self.name;
        self.sh(&format!(
            "head -n 1 etc/dta/{name}/authority.vkey | cut -c 5-68 >../{name}.id"
        ))
        .ok();
    }

    fn holder(&self) -> String {
        format!(
            "--holder-key ../{}.holder --passphrase-file ../pass",
            self.name
        )
    }

    /// Does what systemd would.
    fn start(&mut self) {
        let is_login = self.name == "login";
        let roles = if is_login {
            ["verifier", "portal", "console"]
        } else {
            ["hsm", "authority", "proxy"]
        };
        self.servers = start(&self.root, &self.name, roles).into();
        if is_login {
            wait_for("the lists", || {
                let output = self.sh(&format!("dta status {VERIFIER} --json"));
                let status: Value = output.stdout.parse().unwrap_or_default();
                // After a restore, the sign-ins also wait for the operator.
                let has_lists = status["waiting_for"].as_array().is_some_and(Vec::is_empty);
                output.code == 0 || (has_lists && status["reason"] == "rolled-back")
            });
        }
    }

    fn answer(&self) {
        self.sh(&format!(
            "dta customer accept ../login.request --yes --out ../{}.answer",
            self.name
        ))
        .ok();
    }

    /// Destroys the machine, but saves all that a restore needs in `../NAME-kept`. `lives` tests what people really keep.
    fn lose(mut self) {
        let name = self.name.clone();
        if name != "login" {
            self.note_authority_id();
        }
        self.sh(&format!(
            "rm -rf ../{name}-kept; mkdir ../{name}-kept; cp -a var/backups/*/{name} ../{name}-kept/folder
             [ {name} = login ] || cp -a var/lib/dta-hsm etc/dta/{name}/pin etc/dta/{name}/tls.key ../{name}-kept"
        ))
        .ok();
        self.servers.clear();
        fs::remove_dir_all(&self.root).unwrap();
    }

    /// Copies the backup folder to `../away`, with a program of the operator's own, which each later backup runs too.
    fn copy(&self) {
        self.begin_copy();
        self.end_copy();
    }

    fn begin_copy(&self) {
        self.try_copy().ok();
    }

    fn try_copy(&self) -> CommandOutput {
        let name = &self.name;
        self.sh(&format!(
            r#"printf '%s\n' '#!/bin/sh' "cd '$PWD'" 'sh ../dta.sh backup copied {name} --root . --check ../away || exit' \
               'exec rsync -rtH --delete-after --backup --backup-dir="replaced/$(date +%FT%H%M%S.%N)" "$1" ../away' |
               install -m 755 /dev/stdin etc/dta/{name}/copy-backup
             cp var/backups/*/{name}/last-backup began-with; etc/dta/{name}/copy-backup var/backups/*/{name}"#
        ))
    }

    fn end_copy(&self) {
        self.sh("dta backup copied --root . --began-with began-with")
            .ok();
    }

    /// The levels of the doctor's findings on the backup and on the copy.
    fn upkeep(&self) -> Vec<String> {
        let levels = r#".findings[] | select(.topic == "backup" or .topic == "copy").level"#;
        let printed = self.sh(&format!("dta doctor --root . --json | jq -r '{levels}'"));
        printed.ok().lines().map(str::to_owned).collect()
    }

    /// `how` is `add` or `invite`.
    fn enrol(&self, how: &str, user: &str) {
        self.sh(&format!(
            "dta user {how} {user} {VERIFIER} >invitation; rm -f ../{user}.device
             dta device enroll --invitation invitation --device ../{user}.device --pin-file ../pin --ca-file $(realpath ../login-ca.pem)"
        ))
        .ok();
    }

    fn log_in(&self, user: &str) -> CommandOutput {
        self.sh(&format!(
            "dta device login --device ../{user}.device --pin-file ../pin"
        ))
    }

    /// The doctor's findings on a topic, each as `level: what; remedy`.
    fn findings(&self, topic: &str) -> String {
        let report: Value =
            serde_json::from_str(&self.sh("dta doctor --root . --json").stdout).unwrap();
        let all = report["findings"].as_array().unwrap().iter();
        let line = |one: &Value| {
            let [level, what, remedy] =
                ["level", "what", "remedy"].map(|key| one[key].as_str().unwrap_or_default());
            format!("{level}: {what}; {remedy}\n")
        };
        all.filter(|one| one["topic"] == topic).map(line).collect()
    }

    fn status(&self) -> Value {
        json(self.sh(&format!("dta status --json {VERIFIER}")))
    }
}

/// Whatever the screen's width has done to its lines.
#[track_caller]
fn assert_output_contains(printed: impl AsRef<str>, part: &str) {
    let printed = Vec::from_iter(printed.as_ref().split_whitespace()).join(" ");
    assert!(printed.contains(part), "no {part:?} in: {printed}");
}
