//! One D-TA with its operator, who takes the steps. The model is only what the program has reported to that operator.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;
use test_support::full_disk::{FullDisk, NEVER};

use super::destination::Destination;
use super::holders::{AnswerSource, DESTROY_OLD_SHARES, Holders, M, PEOPLE, key_flags, names};
use super::invariant::CheckedBackups;
use super::machine::{Machine, log, printed, run, sh};
use super::steps::{Luck, Operation, Step};
use crate::common::process::{CommandOutput, free_port};
use crate::instances::guided_setup::WAITING;

/// Parts of the paths whose writes count towards a kill: the machine's files, the operator's, and the off-site disk's.
const KILL_PLACES: &str = "/live/var/:/live/etc/:east-reshare-:/.dta-:/off-site/";
/// Every backup but that of the initialisation has this customer.
pub(super) const FIRST_CUSTOMER: &str = "shop2";

/// What the program has reported so far.
#[derive(Debug, Default)]
pub(super) struct Model {
    /// What `dta customer add` has printed for each customer. It has the commitment of the master key.
    pub(super) customers: BTreeMap<String, String>,
    /// The server share of the [`FIRST_CUSTOMER`].
    pub(super) server_share: String,
    /// The customers whose master keys were reported as copied, by a destination that did not lie.
    pub(super) copied: Vec<String>,
    /// The epoch of the last reshare that has reported success.
    pub(super) reshared_to: u64,
    /// The HSMs that the operator keeps connected, by the names of their instances. The active one is the first.
    pub(super) hsms: Vec<String>,
    /// The D-TA's HSMs when the last reshare or removal began.
    pub(super) hsms_in_history: Vec<String>,
    /// Each epoch that has ended, or may end, with a plan that forgets the backups from before it.
    pub(super) forgets: BTreeSet<u64>,
    has_asked_to_forget: bool,
    /// Whether the destination has ever lied. The folder's record of the last copy then proves nothing.
    was_lied_to: bool,
}

pub(super) struct History {
    /// All machines and people have their directories in this one.
    pub(super) top: PathBuf,
    pub(super) live: Machine,
    pub(super) holders: Holders,
    pub(super) destination: Destination,
    pub(super) model: Model,
    /// The last answer of `dta status`.
    pub(super) status: Value,
    /// False if the authority was killed since that answer.
    pub(super) is_status_current: bool,
    pub(super) checked: CheckedBackups,
    /// Numbers the customers, the HSMs and the directories for documents.
    counter: u32,
    machine_disk: FullDisk,
    off_site_disk: FullDisk,
}

impl History {
    /// Initialises a D-TA with one customer, and sets up its off-site backup.
    pub(super) fn begin(top: &Path, seed: u64) -> Self {
        let live = Machine::new(top, "live");
        let mut history = Self {
            top: top.to_owned(),
            destination: Destination::new(&live.root),
            live,
            holders: Holders::new(top, seed),
            model: Model {
                reshared_to: 1,
                hsms: vec!["east".to_owned()],
                ..Model::default()
            },
            status: Value::Null,
            is_status_current: true,
            checked: CheckedBackups::default(),
            counter: 1,
            machine_disk: FullDisk::new(),
            off_site_disk: FullDisk::new(),
        };
        history.initialise();
        history.operate(Operation::AddCustomer, Luck::Good).ok();
        history.model.server_share = history.fetch_server_share(&history.live);

        let copy_to = format!("backup --copy-to {:?}", history.destination.mount_point());
        history.run_with(&copy_to, Luck::Good).ok();
        history.check();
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
            Step::Unmount => self.destination.unmount(),
            Step::Mount => self.destination.mount(),
            Step::BeginLie(lie) => {
                self.model.was_lied_to = true;
                self.destination.set_lie(Some(lie));
            }
            Step::EndLie => self.destination.set_lie(None),
            Step::Restore => self.restore_any(),
        }
    }

    /// Once the bad luck is over, no history may leave the operator stuck: a backup, a reshare and a drill succeed.
    /// The machine is lost before the next copy.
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
        self.operate(Operation::Drill, Luck::Good).ok();
        self.check();
        self.restore_earlier();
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
            Operation::Forget => self.forget(luck),
            Operation::Drill => self.drill(),
            Operation::Cancel => self.run_with("reshare --cancel", luck),
            Operation::AddHsm => self.add_hsm(luck),
            Operation::RemoveHsm => self.remove_hsm(luck),
        }
    }

    /// Runs a command on the live machine, and has the holders do what it prints.
    fn run_with(&mut self, line: &str, luck: Luck) -> CommandOutput {
        let mut environment = self.machine_disk.environment(KILL_PLACES);
        match luck {
            Luck::Good => self.machine_disk.kill_at(NEVER),
            Luck::KillAt(write) => self.machine_disk.kill_at(write),
            Luck::FullAt(write) => {
                self.off_site_disk.fill_at(write);
                environment = self.off_site_disk.environment("/off-site/");
            }
            Luck::FailedSync => self.machine_disk.fail_syncs(),
        }
        let (preload, library) = environment[0];
        let libraries = format!("{library}:{}", self.destination.create_only.display());
        environment[0] = (preload, &libraries);

        let shares = self.holders.shares();
        let output = self.live.dta_with(line, &environment);
        self.machine_disk.make_room();
        match luck {
            Luck::Good | Luck::KillAt(_) => log(
                &self.top,
                &format!("[{} writes and syncs]", self.machine_disk.writes()),
            ),
            Luck::FullAt(_) => log(
                &self.top,
                &format!("[{} writes off-site]", self.off_site_disk.writes()),
            ),
            Luck::FailedSync => {}
        }

        self.destination.settle();
        self.holders.obey(&printed(&output), &shares);
        self.refresh_status();
        output
    }

    fn refresh_status(&mut self) {
        let status = self.live.status();
        self.is_status_current = status["set"].is_object();
        if self.is_status_current {
            let (epoch, members) = (self.epoch(), self.member_hsms());
            self.status = status;
            if self.epoch() != epoch || self.member_hsms().len() < members.len() {
                self.model.hsms_in_history = members;
            }

            // The doctor and the metrics call the off-site backup current when these two agree.
            let stamp = fs::read(self.live.root.join("var/backups/dta/east/last-copy"));
            let stamp: Value =
                serde_json::from_slice(&stamp.unwrap_or_default()).unwrap_or_default();
            if !self.model.was_lied_to
                && stamp["fingerprint"].is_string()
                && stamp["fingerprint"] == self.status["fingerprint"]
            {
                self.note_copy();
            }
        }

        // The operator reads the plan.
        let epoch = self.epoch();
        match fs::read_to_string(self.holders.plan(epoch + 1)) {
            Ok(plan) if plan.contains("\nforget_backups_before") => {
                assert!(self.model.has_asked_to_forget, "{plan}");
                self.model.forgets.insert(epoch);
            }
            Ok(_) => drop(self.model.forgets.remove(&epoch)),
            Err(_) => {}
        }
    }

    fn epoch(&self) -> u64 {
        self.status["set"]["epoch"].as_u64().unwrap()
    }

    fn note_copy(&mut self) {
        if self.destination.lie.is_none() {
            self.model.copied = self.model.customers.keys().cloned().collect();
        }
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
            self.model.customers.insert(name, output.stdout.clone());
            // Success says that a configured copy has the key.
            if !self.destination.backups.is_empty() {
                self.note_copy();
            }
        }
        output
    }

    /// The first customer takes the node keys that the operator sends after a change of HSMs, and accepts a new log.
    pub(super) fn fetch_server_share(&self, machine: &Machine) -> String {
        let _proxy = machine.start_proxy();
        let shown = machine.dta(&format!("customer show {FIRST_CUSTOMER} --json"));
        let shown: Value = serde_json::from_str(&shown.ok()).unwrap();
        let head = format!(
            "key_file = '{FIRST_CUSTOMER}.key'\n[[dta]]\nca_file = '../live/etc/dta/east/ca.pem'\n"
        );
        let config = shown["customer_toml"]
            .as_str()
            .unwrap()
            .replacen("[[dta]]\n", &head, 1);
        fs::write(self.top.join("keys/customer.toml"), config).unwrap();
        sh(&self.top, "rm -rf state keys/seen").ok();

        run(
            &self.top.join("keys"),
            "request server-share --config customer.toml --raw",
            &[],
        )
        .ok()
    }

    /// The drill's backup stays on the machine, as the manual has it.
    fn drill(&mut self) -> CommandOutput {
        let backup = format!("drill-{}.backup", self.counter);
        let made = self.run_with(&format!("backup --out {backup}"), Luck::Good);
        if made.code != 0 {
            return made;
        }

        let quorum = self.holders.quorum(&self.status["set"], "keys").unwrap();
        let flags = String::from_iter(quorum.into_iter().map(|(_, flags)| flags));
        let output = self.run_with(
            &format!("ceremony drill --backup {backup} {flags}"),
            Luck::Good,
        );
        if output.code == 0 {
            self.holders.note_drill(self.epoch());
        }
        output
    }

    fn forget(&mut self, luck: Luck) -> CommandOutput {
        self.model.has_asked_to_forget = true;
        let output = self.reshare("--forget-earlier-backups", luck);
        assert!(
            output.code != 0 || self.model.forgets.contains(&(self.epoch() - 1)),
            "a reshare that forgets nothing has reported success"
        );
        output
    }

    fn reshare(&mut self, flags: &str, luck: Luck) -> CommandOutput {
        let output = self.run_with(&format!("reshare --yes {flags}"), luck);
        if output.code == 0 {
            let told = printed(&output);
            assert!(
                told.contains(DESTROY_OLD_SHARES) || told.contains("already done"),
                "{told}"
            );
            self.model.reshared_to = self.epoch();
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
        self.model.hsms.push(name);
        let output = self.change_hsms("add", &socket, &socket, luck);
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
    fn submit_hsm_answers(&mut self, verb: &str, remote: &[&str]) -> Result<(), CommandOutput> {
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
            self.holders.answer_change(&request, &flags, &answer).ok();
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

        if let Err(why) = self.holders.unlock(&self.live, "keys") {
            panic!("the live D-TA cannot be unlocked: {why}");
        }
        self.refresh_status();
    }

    fn start_authority(&mut self) {
        self.live
            .start_authority(&self.machine_disk.environment(KILL_PLACES));
    }
}
