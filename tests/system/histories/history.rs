//! One D-TA with its operator, who takes the steps. The model is only what the program has reported to that operator.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};

use serde_json::Value;
use tempfile::TempDir;
use test_support::full_disk::FullDisk;

use super::holders::{AnswerSource, DESTROY_OLD_SHARES, Holders, M, PEOPLE, key_flags, names};
use super::invariant::RestoreInputs;
use super::machine::{Machine, log, printed, run, sh, succeeded};
use super::steps::{Luck, Operation, Step};
use crate::common::process::{CommandOutput, free_port};
use crate::instances::guided_setup::WAITING;

/// Parts of the paths whose writes count towards a kill: the machine's files, the operator's, and the off-site disk's.
const KILL_PLACES: &str = "/live/var/:/live/etc/:east-reshare-:/.dta-:/off-site/";

/// What the program has reported so far.
#[derive(Debug, Default)]
pub(super) struct Model {
    /// The server share that each customer has got. It stands for the customer's master key.
    pub(super) server_shares: BTreeMap<String, String>,
    /// The customers whose master keys were reported as copied off-site.
    pub(super) copied: Vec<String>,
    /// The epoch of the last reshare that has reported success.
    pub(super) reshared_to: u64,
    /// The HSMs that the operator keeps connected, by the names of their instances. The active one is the first.
    pub(super) hsms: Vec<String>,
}

pub(super) struct History {
    /// All machines and people have their directories in this one.
    pub(super) top: PathBuf,
    pub(super) live: Machine,
    pub(super) holders: Holders,
    pub(super) model: Model,
    /// The last answer of `dta status`.
    pub(super) status: Value,
    /// What the last restore depended on.
    pub(super) last_checked: RestoreInputs,
    /// Numbers the customers, the HSMs and the directories for documents.
    counter: u32,
    machine_disk: FullDisk,
    off_site_disk: FullDisk,
    /// A directory on another file system, which has the mount point `off-site`.
    mounts: TempDir,
}

impl History {
    /// Initialises a D-TA with one customer, and sets up its off-site backup.
    pub(super) fn begin(top: &Path, seed: u64) -> Self {
        let mut history = Self {
            top: top.to_owned(),
            live: Machine::new(top, "live"),
            holders: Holders::new(top, seed),
            model: Model {
                reshared_to: 1,
                hsms: vec!["east".to_owned()],
                ..Model::default()
            },
            status: Value::Null,
            last_checked: RestoreInputs::default(),
            counter: 1,
            machine_disk: FullDisk::new(),
            off_site_disk: FullDisk::new(),
            mounts: tempfile::tempdir_in("/var/tmp").unwrap(),
        };
        history.initialise();
        history.operate(Operation::AddCustomer, Luck::Good).ok();

        let device = |path: &Path| path.metadata().unwrap().dev();
        assert_ne!(device(top), device(history.mounts.path()));
        fs::create_dir(history.off_site()).unwrap();
        history
            .live
            .dta(&format!("backup --copy-to {:?}", history.off_site()))
            .ok();
        history.note_copy();
        sh(top, "cp -a live/var/backups/dta/east stolen").ok();
        history.last_checked = history.restore_inputs();
        history
    }

    fn initialise(&mut self) {
        let people = PEOPLE[..3].iter();
        let people = people.map(|name| {
            format!(
                " --holder-pub ../keys/{name}.holder.pub {}",
                key_flags("keys", name)
            )
        });
        let init = format!(
            "init east --root . --public-authority localhost:{} --softhsm --self-signed --yes --out dealt --m {M} {}",
            free_port(),
            String::from_iter(people)
        );
        run(&self.live.root, &init, &[]).failed(WAITING);

        // Other tests have the usual ports for monitoring.
        sh(
            &self.top,
            "sed -i /^monitor_listen/d live/etc/dta/east/*.toml",
        )
        .ok();
        self.live.start_hsm("east");
        self.start_authority();
        let _proxy = self.live.start_proxy();
        run(&self.live.root, &init, &[]).ok();
        self.status = self.live.status();
    }

    pub(super) fn take(&mut self, step: Step) {
        log(&self.top, &format!("\n=== {step:?}"));
        self.holders.step += 1;
        match step {
            Step::Run(operation, luck) => drop(self.operate(operation, luck)),
            Step::Answer => self.answer_reshare(),
            Step::Restart => self.restart(),
            Step::SwitchHsms => {
                self.model.hsms.reverse();
                self.restart();
            }
            Step::Unmount => self.unmount(),
            Step::Mount => self.mount(),
        }
    }

    /// Once the bad luck is over, no history may leave the operator stuck: a backup succeeds, and so does a reshare.
    pub(super) fn end(&mut self) {
        self.take(Step::Restart);
        self.operate(Operation::Backup, Luck::Good).ok();

        // A change of HSMs has outdated the plan of an unfinished reshare, and the operator follows the remedy.
        let mut reshare = self.operate(Operation::Reshare, Luck::Good);
        if printed(&reshare).contains("--cancel` and begin again") {
            self.operate(Operation::Cancel, Luck::Good).ok();
            reshare = self.operate(Operation::Reshare, Luck::Good);
        }
        if reshare.code != 0 {
            self.take(Step::Answer);
            self.operate(Operation::Reshare, Luck::Good).ok();
        }

        assert!(
            self.model.reshared_to > 1,
            "no reshare has reported success"
        );
        self.check(Step::Run(Operation::Reshare, Luck::Good));
    }

    pub(super) fn off_site(&self) -> PathBuf {
        self.mounts.path().join("off-site")
    }

    /// The off-site disk, whether it is mounted or not.
    pub(super) fn off_site_disk(&self) -> PathBuf {
        match self.off_site().is_symlink() {
            true => self.mounts.path().join("unmounted"),
            false => self.off_site(),
        }
    }

    /// The mount point becomes an empty directory of the machine's own file system.
    fn unmount(&self) {
        let empty = self.live.root.join("mnt");
        fs::create_dir_all(&empty).unwrap();
        fs::rename(self.off_site(), self.mounts.path().join("unmounted")).unwrap();
        symlink(empty, self.off_site()).unwrap();
    }

    fn mount(&self) {
        let disk = self.off_site_disk();
        fs::remove_file(self.off_site()).unwrap();
        fs::rename(disk, self.off_site()).unwrap();
    }

    // --- Commands ---

    fn operate(&mut self, operation: Operation, luck: Luck) -> CommandOutput {
        self.counter += 1;
        match operation {
            Operation::AddCustomer => self.add_customer(luck),
            Operation::Backup => {
                let output = self.run_with("backup", luck);
                if output.code == 0 {
                    self.note_copy();
                }
                output
            }
            Operation::Reshare => self.reshare("", luck),
            Operation::ReplaceHolder(place) => self.replace_holder(place, luck),
            Operation::Cancel => self.run_with("reshare --cancel", luck),
            Operation::AddHsm => self.add_hsm(luck),
            Operation::RemoveHsm => self.remove_hsm(luck),
        }
    }

    /// Runs a command on the live machine, and has the holders do what it prints.
    fn run_with(&mut self, line: &str, luck: Luck) -> CommandOutput {
        let mut environment = self.machine_disk.environment(KILL_PLACES);
        match luck {
            Luck::Good => {}
            Luck::KillAt(write) => self.machine_disk.kill_at(write),
            Luck::FullAt(write) => {
                self.off_site_disk.fill_at(write);
                environment = self.off_site_disk.environment("/off-site/");
            }
            Luck::FailedSync => self.machine_disk.fail_syncs(),
        }
        let shares = self.holders.shares();
        let output = self.live.dta_with(line, &environment);
        self.machine_disk.make_room();
        match luck {
            Luck::KillAt(_) => log(
                &self.top,
                &format!("[{} writes and syncs]", self.machine_disk.writes()),
            ),
            Luck::FullAt(_) => log(
                &self.top,
                &format!("[{} writes off-site]", self.off_site_disk.writes()),
            ),
            Luck::Good | Luck::FailedSync => {}
        }

        self.holders.obey(&printed(&output), &shares);
        self.refresh_status();
        output
    }

    fn refresh_status(&mut self) {
        let status = self.live.status();
        if !status["set"].is_object() {
            return;
        }

        // The doctor and the metrics call the off-site backup current when these two agree.
        let stamp =
            fs::read(self.live.root.join("var/backups/dta/east/last-copy")).unwrap_or_default();
        let stamp: Value = serde_json::from_slice(&stamp).unwrap_or_default();
        if stamp["fingerprint"].is_string() && stamp["fingerprint"] == status["fingerprint"] {
            self.note_copy();
        }
        self.status = status;
    }

    fn note_copy(&mut self) {
        self.model.copied = self.model.server_shares.keys().cloned().collect();
    }

    fn add_customer(&mut self, luck: Luck) -> CommandOutput {
        let name = format!("shop{}", self.counter);
        run(
            &self.top.join("keys"),
            &format!("request new-key --out {name}.key"),
            &[],
        )
        .ok();
        let output = self.run_with(
            &format!("customer add {name} --key ../keys/{name}.pub"),
            luck,
        );

        if output.code == 0 {
            let _proxy = self.live.start_proxy();
            match self.fetch_server_share(&self.live, &name) {
                Ok(share) => drop(self.model.server_shares.insert(name, share)),
                // The kill may have hit the authority just after its reply.
                Err(why) => assert!(matches!(luck, Luck::KillAt(_)), "{why}"),
            }
        }
        output
    }

    /// The customer takes the node keys that the operator sends after a change of HSMs, and accepts a new log.
    pub(super) fn fetch_server_share(
        &self,
        machine: &Machine,
        customer: &str,
    ) -> Result<String, String> {
        let shown = succeeded(machine.dta(&format!("customer show {customer} --json")))?;
        let shown: Value = serde_json::from_str(&shown).unwrap();
        let head = format!(
            "key_file = '{customer}.key'\n[[dta]]\nca_file = '../live/etc/dta/east/ca.pem'\n"
        );
        let config = shown["customer_toml"]
            .as_str()
            .unwrap()
            .replacen("[[dta]]\n", &head, 1);
        fs::write(self.top.join("keys/customer.toml"), config).unwrap();
        sh(&self.top, "rm -rf state keys/seen").ok();

        succeeded(run(
            &self.top.join("keys"),
            "request server-share --config customer.toml --raw",
            &[],
        ))
    }

    fn reshare(&mut self, flags: &str, luck: Luck) -> CommandOutput {
        let output = self.run_with(&format!("reshare --yes {flags}"), luck);
        if output.code == 0 {
            let told = printed(&output);
            assert!(
                told.contains(DESTROY_OLD_SHARES) || told.contains("already done"),
                "{told}"
            );
            self.model.reshared_to = self.status["set"]["epoch"].as_u64().unwrap();
        }
        output
    }

    /// Without `--yes`, a turn at the keyboard ends before the commit, which is a step of its own.
    fn answer_reshare(&mut self) {
        for (name, flags) in self.holders.reshare_turns(&self.status["set"]) {
            match self.holders.source(name) {
                AnswerSource::Keyboard => {
                    drop(self.run_with(&format!("reshare {flags}"), Luck::Good))
                }
                AnswerSource::Directory => self.holders.answer_reshare(&self.live, name, &flags),
            }
        }
    }

    fn replace_holder(&mut self, place: usize, luck: Luck) -> CommandOutput {
        let holders = names(&self.status["set"]);
        let leaver = holders[place].to_owned();
        let newcomer = PEOPLE
            .into_iter()
            .find(|name| !holders.contains(name))
            .unwrap();

        let output = self.reshare(
            &format!("--remove {leaver} --add ../keys/{newcomer}.holder.pub"),
            luck,
        );
        // The last status may be older than this command, if the authority was killed.
        let holders = self.live.status()["set"]["holders"].to_string();
        assert!(
            output.code != 0 || !holders.contains(&format!("{leaver:?}")),
            "the removal of {leaver} has reported success, but the holders are {holders}"
        );
        output
    }

    // --- HSMs ---

    /// Sets up another SoftHSM2 as the manual says, and adds it.
    fn add_hsm(&mut self, luck: Luck) -> CommandOutput {
        let name = format!("east-{}", self.counter);
        let setup = format!(
            "setup {name} --root . --public-authority localhost:8444 --softhsm --self-signed"
        );
        run(&self.live.root, &setup, &[]).ok();
        sh(
            &self.live.root,
            &format!("cd etc/dta/{name}; rm authority.toml proxy.toml"),
        )
        .ok();
        self.live.start_hsm(&name);

        let socket = format!("--hsm-socket {:?}", self.live.hsm_socket(&name));
        let output = self.change_hsms("add", &socket, &socket, luck);
        self.model.hsms.push(name);
        if output.code == 0 {
            self.restart();
        }
        output
    }

    /// Removes the last spare, and disconnects it once that has succeeded. Without a spare, the program must refuse.
    fn remove_hsm(&mut self, luck: Luck) -> CommandOutput {
        let name = self.member_hsms().pop().unwrap();
        let serial = self.hsm_status(&name).unwrap()["serial"].to_string();

        let output = self.change_hsms("remove", &serial, "", luck);
        if output.code == 0 {
            self.model.hsms.retain(|other| *other != name);
        }
        output
    }

    /// `verb` is `add` or `remove`. `hsm` names the HSM for the plan, and `socket` for the command that opens the change.
    fn change_hsms(&mut self, verb: &str, hsm: &str, socket: &str, luck: Luck) -> CommandOutput {
        let plan = self.live.dta(&format!("hsm plan --{verb} {hsm}"));
        if plan.code != 0 {
            return plan;
        }
        fs::write(self.live.root.join("hsms.toml"), plan.stdout).unwrap();

        let set = self.status["set"].clone();
        let (present, remote): (Vec<_>, Vec<_>) = names(&set)
            .into_iter()
            .take(M)
            .partition(|name| self.holders.source(name) == AnswerSource::Keyboard);
        let signers = String::from_iter(present.iter().map(|name| key_flags("keys", name)));
        let out = format!("--out hsms-{}", self.counter);
        if remote.is_empty() {
            return self.run_with(
                &format!("hsm {verb} hsms.toml {socket} {out} {signers}"),
                luck,
            );
        }

        let opened = self.run_with(&format!("hsm {verb} hsms.toml {socket} --open"), Luck::Good);
        if opened.code != 0 {
            return opened;
        }
        let output = match self.submit_hsm_answers(verb, &remote) {
            Err(refusal) => refusal,
            Ok(()) if present.is_empty() => {
                self.run_with(&format!("hsm {verb} --commit {out}"), luck)
            }
            Ok(()) => self.run_with(&format!("hsm {verb} hsms.toml {out} {signers}"), luck),
        };

        // An open change would keep every later one out until the next restart.
        if output.code != 0 {
            self.run_with(&format!("hsm {verb} --abort"), Luck::Good);
        }
        output
    }

    /// A holder must be able to answer. The authority may refuse, because an earlier step has broken its disk.
    fn submit_hsm_answers(&self, verb: &str, remote: &[&str]) -> Result<(), CommandOutput> {
        let operate = |flags: String| {
            let output = self.live.dta(&format!("hsm {verb} {flags}"));
            if output.code == 0 {
                Ok(())
            } else {
                Err(output)
            }
        };

        let request = self
            .live
            .root
            .join(format!("hsms-{}-request.txt", self.counter));
        operate(format!("--request --out {request:?}"))?;
        for name in remote {
            let answer = self.live.root.join(format!("{name}-hsms.txt"));
            let flags = format!(
                "--purpose hsm-{verb} --plan ../live/hsms.toml {}",
                key_flags("keys", name)
            );
            self.holders.answer(&request, &flags, &answer).ok();
            operate(format!("--submit {answer:?}"))?;
        }
        Ok(())
    }

    /// The connected HSMs that the D-TA lists as its own.
    pub(super) fn member_hsms(&self) -> Vec<String> {
        let connected = self.model.hsms.iter().cloned();
        connected
            .filter(|name| self.hsm_status(name).is_some())
            .collect()
    }

    fn hsm_status(&self, name: &str) -> Option<&Value> {
        let mut listed = self.status["hsms"].as_array()?.iter();
        listed.find(|hsm| hsm["label"] == format!("dta-{name}"))
    }

    fn restart(&mut self) {
        self.live.kill_authority();
        self.machine_disk.allow_syncs();

        // After a kill, only the authority knows whether a change of HSMs has taken effect, so it gets every socket.
        let active = self.member_hsms().remove(0);
        self.model.hsms.sort_by_key(|name| *name != active);
        let sockets = Vec::from_iter(
            self.model
                .hsms
                .iter()
                .map(|name| self.live.hsm_socket(name)),
        );
        let edit = format!(
            "sed -i '/^other_hsm_sockets/d; s|^hsm_socket.*|hsm_socket = {:?}\\nother_hsm_sockets = {:?}|' {:?}",
            sockets[0],
            &sockets[1..],
            self.live.config("authority")
        );
        sh(&self.top, &edit).ok();
        self.start_authority();

        if let Err(why) = self.holders.unlock(&self.live, "keys", &["keys"]) {
            panic!("the live D-TA cannot be unlocked: {why}");
        }
        self.refresh_status();
    }

    fn start_authority(&mut self) {
        self.live
            .start_authority(&self.machine_disk.environment(KILL_PLACES));
    }
}
