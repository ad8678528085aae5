//! A 2-of-2 D-TA on any module, driven by command lines in its own directory.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use ceremony::keys::HolderSecrets;
use ceremony::keys::passphrase::Passphrase;
use hsm::harness::softhsm_module;
use hsm::{HsmClient, HsmTimeouts};

use crate::common::faulty_hsm::compile;
use crate::common::process::{CommandOutput, ServerProcess, dta};
use crate::common::{Dta, write_holder};

pub(super) const PLAN: &str = "ceremony plan --authority any --m 2 --hsm-config hsm/hsm.toml \
    --holder-pub holders/any-holder-1.holder.pub --holder-pub holders/any-holder-2.holder.pub";
pub(super) const HOLDERS: &str = "--holder-key holders/any-holder-1.holder --passphrase-file passphrase \
    --holder-key holders/any-holder-2.holder --passphrase-file passphrase";
pub(super) const ADMIN_SET: &str = "--admin-m 1 --admin-pub ann.holder.pub";
pub(super) const ADMIN: &str = "--holder-key ann.holder --passphrase-file passphrase";
pub(super) const INIT: &str =
    "ceremony run plan.toml --state-dir state --hsm-config hsm/hsm.toml --out out";
pub(super) const CHECK: &str = "hsm check --config hsm/hsm.toml";
pub(super) const OFFICER: &str = "--so-pin-file hsm/so-pin";
/// The quirks of two vendors' modules.
pub(super) const YUBIHSM: &str = "yubihsm no-gcm no-officer hides-tries";
pub(super) const NETHSM: &str = "nethsm no-gcm hides-tries";

/// Generates three tests from a function that takes a token's quirks.
macro_rules! on_each_kind_of_token {
    ($test:ident) => {
        mod $test {
            #[test]
            fn with_data_objects() {
                super::$test("");
            }

            #[test]
            fn without_data_objects() {
                super::$test("no-data");
            }

            #[test]
            fn without_a_serial_number() {
                super::$test("zero-serial");
            }
        }
    };
}
pub(super) use on_each_kind_of_token;

pub(super) struct HsmRig {
    pub(super) service: Option<ServerProcess>,
    daemons: Option<ServerProcess>,
    pub(super) dta: Dta,
}

impl HsmRig {
    pub(super) fn softhsm() -> Self {
        let dta = Dta::before_the_ceremony("any", 2, 2);
        std::os::unix::fs::symlink(dta.hsm.directory(), dta.path("hsm")).unwrap();
        let passphrase = Passphrase::from_file(&dta.path("passphrase")).unwrap();
        for name in ["ann", "dora"] {
            write_holder(
                &HolderSecrets::generate(&name.parse().unwrap()).unwrap(),
                &dta.path("."),
                &passphrase,
            );
        }
        let rig = Self {
            service: None,
            daemons: None,
            dta,
        };
        rig.write(
            "hsm/hsm.env",
            &format!("SOFTHSM2_CONF={}\n", rig.dta.arg("hsm/softhsm2.conf")),
        );
        rig
    }

    /// SoftHSM2 with these quirks from `deviant.c`.
    pub(super) fn with_quirks(quirks: &str) -> Self {
        let rig = Self::softhsm();
        compile(
            "tests/system/any_hsm/deviant.c",
            &rig.dta.path("deviant.so"),
        );
        rig.configure("module", &rig.dta.arg("deviant.so"));
        let before = rig.read("hsm/hsm.env");
        let memory = rig.dta.arg("hsm");
        let real = softhsm_module().unwrap();
        rig.write(
            "hsm/hsm.env",
            &format!(
                "{before}DTA_HSM_HABITS={quirks}\nDTA_HSM_MEMORY={memory}\nDTA_HSM_MODULE={}\n",
                real.display()
            ),
        );
        rig
    }

    /// A running D-TA on a token with these quirks. Its shares are in `out`.
    pub(super) fn unlocked(quirks: &str) -> Self {
        let mut rig = Self::with_quirks(quirks);
        rig.plan("");
        rig.run(&[INIT, HOLDERS]).ok();
        rig.serve();
        rig.dta.start_authority();
        rig.unlock("out");
        rig
    }

    /// One of the module kinds in `module.sh`.
    pub(super) fn module(kind: &str) -> Self {
        let mut rig = Self::softhsm();
        rig.start_daemons(kind);
        rig
    }

    pub(super) fn start_daemons(&mut self, kind: &str) {
        let mut command = self.command(&project_path("tests/system/any_hsm/module.sh"), kind);
        command.current_dir(self.dta.hsm.directory());
        let ready = self.dta.path("hsm/ready");
        self.daemons
            .insert(ServerProcess::start(command, &self.dta.path("module.log")))
            .wait_until("ready", || ready.exists());
        fs::remove_file(ready).unwrap();
    }

    pub(super) fn stop_daemons(&mut self) {
        if let Some(mut daemons) = self.daemons.take()
            && !daemons.has_ended()
        {
            daemons.terminate();
        }
    }

    pub(super) fn configure(&self, key: &str, value: &str) {
        let mut config: toml::Table = self.read("hsm/hsm.toml").parse().unwrap();
        config.insert(key.to_owned(), value.into());
        self.write("hsm/hsm.toml", &config.to_string());
    }

    /// Starts `dta hsm`, replacing any running instance.
    pub(super) fn serve(&mut self) {
        self.serve_by(dta());
    }

    pub(super) fn serve_by(&mut self, program: &Path) {
        if let Some(mut old) = self.service.take() {
            assert_eq!(old.terminate(), 0, "{}", old.log());
        }
        let service = ServerProcess::start(
            self.command(program, "hsm --config hsm/hsm.toml"),
            &self.dta.path("hsm.log"),
        );
        self.service.insert(service).wait_until("greeting", || {
            HsmClient::connect(&self.dta.hsm.socket()).is_ok()
        });
    }

    pub(super) fn client(&self) -> HsmClient {
        HsmClient::new(&self.dta.hsm.socket(), HsmTimeouts::default())
    }

    pub(super) fn run(&self, parts: &[&str]) -> CommandOutput {
        self.command(dta(), &parts.join(" "))
            .output()
            .unwrap()
            .into()
    }

    #[track_caller]
    pub(super) fn plan(&self, more: &str) {
        self.write("plan.toml", &self.run(&[PLAN, more]).ok());
    }

    pub(super) fn command(&self, program: &Path, line: &str) -> Command {
        let mut command = Command::new(program);
        command
            .args(line.split_whitespace())
            .current_dir(self.dta.path("."))
            .env("DTA_SOCKET", self.dta.path("operator.sock"))
            .envs(
                self.read("hsm/hsm.env")
                    .lines()
                    .filter_map(|line| line.split_once('=')),
            )
            .stdin(Stdio::null());
        command
    }

    /// `--share FILE`, for the share of `holder` in `directory`.
    pub(super) fn share(&self, directory: &str, holder: &str) -> String {
        let files = fs::read_dir(self.dta.path(directory)).unwrap();
        let mut names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
        format!(
            "--share {directory}/{}",
            names
                .find(|name| name.contains(holder) && name.ends_with(".share"))
                .unwrap()
        )
    }

    #[track_caller]
    pub(super) fn unlock(&self, shares: &str) {
        for holder in ["any-holder-1", "any-holder-2"] {
            let key = format!("--holder-key holders/{holder}.holder --passphrase-file passphrase");
            self.run(&["unlock --yes", &self.share(shares, holder), &key])
                .ok();
        }
        assert_eq!(self.dta.status()["state"], "unlocked");
    }

    #[track_caller]
    pub(super) fn restart(&mut self, shares: &str) {
        self.stop_authority();
        self.dta.start_authority();
        self.unlock(shares);
    }

    /// The labels of our keys on the token, sorted.
    pub(super) fn keys(&self) -> Vec<String> {
        let labels = self.client().list_keys("dta-").unwrap();
        let mut keys = Vec::from_iter(labels.iter().map(ToString::to_string));
        keys.sort();
        keys
    }

    pub(super) fn stop_authority(&mut self) {
        assert_eq!(self.dta.authority.take().unwrap().terminate(), 0);
    }

    pub(super) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.dta.path(name)).unwrap()
    }

    pub(super) fn write(&self, name: &str, text: &str) {
        fs::write(self.dta.path(name), text).unwrap();
    }
}

impl Drop for HsmRig {
    fn drop(&mut self) {
        self.stop_daemons();
    }
}

pub(super) fn project_path(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

/// Asserts that the command exited with `code` and printed each of `wanted`, ignoring line breaks.
#[track_caller]
pub(super) fn assert_output(output: &CommandOutput, code: i32, wanted: &[&str]) {
    let all = format!("{}\n{}", output.stdout, output.stderr);
    let flat = all.split_whitespace().collect::<Vec<_>>().join(" ");
    assert_eq!(output.code, code, "{all}");
    for text in wanted {
        assert!(flat.contains(text), "no {text:?} in:\n{all}");
    }
}
