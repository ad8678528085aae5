//! Scenarios in which HSMs are added, switched, removed and wiped, and in which the HSM and the backup differ in age.
//!
//! The second HSM is set up as the manual says for SoftHSM2, so its keys are files on the D-TA's machine too.

use super::doctor_remedies::quoted;
use super::losses::RESTORE_FROM_OFF_SITE;
use super::*;

/// The instance of the second HSM, and the label of its token.
const SECOND: &str = "east-2";
const LABEL: &str = "dta-east-2";

#[test]
fn the_machine_is_lost_after_its_hsm_was_replaced() {
    let mut scenario = LossScenario::with_two_hsms();
    scenario.use_hsms(SECOND, "east");
    scenario.remove_spare();
    scenario.add_customer();
    scenario.follow_the_doctor();

    // Nobody needs the removed HSM, or its PIN.
    scenario.run(&format!("rm -r ../safe/{TOKENS} ../safe/etc/dta/east/pin"));
    scenario.survive(Loss::Machine);
    assert_eq!(scenario.hsms()[0]["label"], LABEL);
    scenario.follow_the_doctor();
    scenario.reshare(2);
}

#[test]
fn the_doctor_asks_for_a_reshare_after_a_replacement_even_after_a_restore() {
    let asks = |scenario: &LossScenario| {
        let findings = scenario.east.findings("hsm");
        findings.contains("was removed and no reshare has followed")
    };
    let mut scenario = LossScenario::with_two_hsms();
    scenario.use_hsms(SECOND, "east");
    assert!(!asks(&scenario));

    // The removal destroys the HSM's keys, but not the copy that the doctor has had the operator keep.
    scenario.remove_spare();
    wait_for("the destruction of its keys", || {
        json(scenario.east.sh("dta status --json"))["removed_with_keys"].is_null()
    });
    assert!(asks(&scenario));
    scenario.restart();
    assert!(asks(&scenario));

    scenario.run("dta backup");
    scenario.east.copy();
    scenario.run(&format!("rm -r ../safe/{TOKENS} ../safe/etc/dta/east/pin"));
    scenario.replace_machine("east");
    assert!(asks(&scenario));

    // The new log knows that the removed HSM's keys were destroyed.
    let status = json(scenario.east.sh("dta status --json"));
    assert!(status["removed_with_keys"].is_null(), "{status}");
    assert!(status["owed"][0].is_null(), "{status}");

    scenario.reshare(2);
    assert!(!asks(&scenario));
}

#[test]
fn a_backup_continues_a_copy_of_the_log_that_a_removed_hsm_has_signed() {
    let mut scenario = LossScenario::begin(ScenarioSets::Unlock);
    scenario.run("cp -a var/backups/dta/east ../folder");
    scenario.add_second_hsm(LABEL);
    scenario.use_hsms(SECOND, "east");
    scenario.remove_spare();

    // The off-site copy would rightly refuse a folder that is older than itself.
    scenario.run("rm etc/dta/east/copy-backup");
    scenario.run("rm -r var/backups/dta/east; mv ../folder var/backups/dta/east; dta backup");
    assert_eq!(scenario.run(VERIFY_OLD_LOGS), "");
}

#[test]
fn the_doctor_asks_for_a_new_hsms_pin_that_is_a_credential() {
    let mut scenario = LossScenario::with_two_hsms();
    scenario.east.servers.clear();
    scenario.run(&format!(
        "for name in east {SECOND}; do mkdir -m 700 credentials-$name; mv etc/dta/$name/pin credentials-$name; done"
    ));
    scenario.use_hsms(SECOND, "east");
    scenario.follow_the_doctor();

    scenario.remove_spare();
    assert_output_contains(scenario.east.findings("kept"), "--kept pin`");
}

#[test]
fn a_restore_refuses_a_log_that_is_older_than_a_spare_hsms_checkpoint() {
    const DISKS: &str = "etc var/lib/dta var/lib/dta-anchor var/backups";
    let mut scenario = LossScenario::with_two_hsms();
    scenario.run("dta backup");
    scenario.east.servers.clear();
    scenario.copy_at_rest(DISKS, "../snapshot");
    scenario.use_hsms(SECOND, "east");
    scenario.add_customer();
    scenario.east.copy();
    let before = scenario.customers();

    scenario.east.servers.clear();
    scenario.run(&format!(
        "for disk in {DISKS}; do rm -r $disk; cp -a ../snapshot/$disk $disk; done"
    ));
    scenario.east.servers = vec![scenario.serve_hsm(SECOND)];
    let refusal = scenario
        .east
        .sh("dta restore var/backups/dta/east --replace --root . --yes")
        .failed(4);
    assert_output_contains(&refusal, &format!("the spare HSM {LABEL}"));
    assert_output_contains(&refusal, "pass `--log-is-lost`");
    scenario.run("diff -r ../snapshot/var/lib/dta/east/audit var/lib/dta/east/audit");

    scenario.east.servers.clear();
    scenario.restore("dta restore ../away/east --replace --log-is-lost");
    assert_eq!(scenario.customers(), before);
}

#[test]
fn the_machine_is_lost_with_the_active_hsm_after_the_spare_has_got_a_new_pin() {
    let mut scenario = LossScenario::with_two_hsms();
    scenario.run(&format!(
        "cd etc/dta/{SECOND}; set -a; . ./hsm.env
         pkcs11-tool --module $(grep ^module hsm.toml | cut -d'\"' -f2) --token-label {LABEL} --login --pin $(cat pin) \
           --change-pin --new-pin 31415926; echo 31415926 >pin"
    ));
    scenario.restart();
    scenario.follow_the_doctor();
    let before = scenario.customers();

    scenario.run(&format!("rm -r ../safe/{TOKENS} ../safe/etc/dta/east/pin"));
    scenario.lose_machine("east");
    let refusal = scenario
        .east
        .sh(&format!("{RESTORE_FROM_OFF_SITE} --root . --yes"))
        .stderr;
    assert_output_contains(refusal, &format!("of the token {LABEL} (serial"));
    scenario.restore(&format!(
        "{RESTORE_FROM_OFF_SITE} --token-label {LABEL} --pin-file ../safe/etc/dta/{SECOND}/pin"
    ));
    assert_eq!(scenario.customers(), before);
}

#[test]
fn the_machine_is_lost_with_the_active_hsm_whose_label_the_spare_has_too() {
    let mut scenario = LossScenario::with_a_spare("dta-east");
    let before = scenario.customers();
    let hsms = scenario.hsms();
    let serial = &hsms.iter().find(|hsm| hsm["in_use"] == false).unwrap()["serial"];

    scenario.run(&format!("rm -r ../safe/{TOKENS} ../safe/etc/dta/east/pin"));
    scenario.lose_machine("east");
    scenario.restore(&format!(
        "{RESTORE_FROM_OFF_SITE} --token-serial {serial} --pin-file ../safe/etc/dta/{SECOND}/pin"
    ));
    assert_eq!(scenario.customers(), before);
}

#[test]
fn the_machine_is_lost_after_the_spare_was_wiped() {
    let mut scenario = LossScenario::with_two_hsms();
    assert_output_contains(
        scenario.run("dta status"),
        &format!("spare {LABEL}, serial"),
    );
    scenario.east.servers.clear();
    scenario.run(&format!(
        "cd etc/dta/{SECOND}; set -a; . ./hsm.env
         softhsm2-util --init-token --token {LABEL} --label {LABEL} --pin $(cat pin) --so-pin $(cat so-pin)"
    ));
    scenario.restart();

    assert_output_contains(
        scenario.east.sh("dta status").failed(5),
        "error: the spare HSM",
    );
    assert_output_contains(
        scenario.east.findings("hsm"),
        &format!("fail: the spare HSM {LABEL}"),
    );
    scenario.follow_the_doctor();
    assert_eq!(scenario.hsms().len(), 1);
    scenario.survive(Loss::Machine);
}

#[test]
fn the_machine_is_lost_after_an_hsm_was_added_and_before_the_next_copy() {
    let mut scenario = LossScenario::begin(ScenarioSets::Unlock);
    scenario.add_customer();
    scenario.follow_the_doctor();
    let before = scenario.customers();
    scenario.add_second_hsm(LABEL);

    // The first HSM outlives the machine, and records the later manifest.
    scenario.copy_at_rest(TOKENS, "../safe");
    scenario.lose_machine("east");
    let refusal = scenario
        .east
        .sh(&format!("{RESTORE_FROM_OFF_SITE} --root . --yes"))
        .failed(4);
    let restore = format!(
        "{RESTORE_FROM_OFF_SITE} {}",
        quoted(&refusal, "--accept-older")
    );

    let warned = scenario
        .east
        .sh(&format!("{restore} --root . --yes"))
        .failed(WAITING);
    assert_output_contains(
        warned,
        "move their checkpoint files (NAME.holder.seen*) aside",
    );
    scenario.run("rm ../*.holder.seen*");
    assert_output_contains(
        scenario.restore(&restore),
        "move their checkpoint files (NAME.holder.seen*) aside",
    );
    assert_eq!((scenario.customers(), scenario.hsms().len()), (before, 1));
}

#[test]
fn the_state_goes_back_to_before_a_removal_only_with_a_new_log() {
    let mut scenario = LossScenario::with_two_hsms();
    let before = scenario.customers();
    scenario.run("cp -a ../away/east ../earlier");
    scenario.remove_spare();
    scenario.east.servers.clear();
    scenario.run("rm var/lib/dta/east/state.db* ../*.holder.seen*; rm -r var/backups/dta/east");

    let restore = "dta restore ../earlier --accept-older";
    let refusal = scenario
        .east
        .sh(&format!("{restore} --root . --yes"))
        .failed(6);
    assert_output_contains(&refusal, "was destroyed, so that log cannot be continued");

    scenario.run(&format!("rm etc/dta/{SECOND}/pin"));
    scenario.restore(&format!("{restore} --log-is-lost"));
    assert_eq!(scenario.customers(), before);
}

#[test]
fn machine_and_hsm_are_lost_after_a_reshare_and_before_the_hsms_next_backup() {
    let mut scenario = LossScenario::begin(ScenarioSets::Unlock);
    scenario.add_customer();
    scenario.follow_the_doctor();
    let before = scenario.customers();
    scenario.reshare(2);
    scenario.east.copy();
    scenario.lose_machine("east");

    let refusal = scenario
        .east
        .sh(&format!("{RESTORE_FROM_OFF_SITE} --root . --yes"))
        .failed(5);
    assert_output_contains(&refusal, "The holders of epoch 1 bring their old shares");
    let mut advice = refusal
        .split_whitespace()
        .skip_while(|word| *word != "--backup");
    let earlier = advice.nth(1).unwrap().trim_end_matches(',');

    let check = format!("dta restore ../away/east --check --without-hsm --backup {earlier}");
    assert_output_contains(
        scenario.east.sh(&check).failed(4),
        "or an HSM that still has the seal key of epoch 1",
    );
    scenario.run(&format!("{check} --accept-older; rm ../*.holder.seen*"));
    scenario.restore(&format!("{RESTORE_FROM_OFF_SITE} --backup {earlier}"));
    assert_eq!(scenario.customers(), before);
}

impl LossScenario {
    fn with_two_hsms() -> Self {
        Self::with_a_spare(LABEL)
    }

    fn with_a_spare(label: &str) -> Self {
        let mut scenario = Self::begin(ScenarioSets::Unlock);
        scenario.add_customer();
        scenario.add_second_hsm(label);

        assert_output_contains(
            scenario.east.findings("hsm"),
            "has no socket in authority.toml",
        );
        scenario.follow_the_doctor();
        scenario
    }

    fn add_second_hsm(&mut self, label: &str) {
        self.run(&format!(
            "dta setup {SECOND} --root . --public-authority localhost:8444 --softhsm --self-signed
             rm etc/dta/{SECOND}/authority.toml etc/dta/{SECOND}/proxy.toml
             cd etc/dta/{SECOND}; set -a; . ./hsm.env; sed -i '/^token_label/s/{LABEL}/{label}/' hsm.toml
             softhsm2-util --init-token --token {LABEL} --label {label} --pin $(cat pin) --so-pin $(cat so-pin)"
        ));
        self.east.servers.push(self.serve_hsm(SECOND));

        let socket = self.socket_of(SECOND);
        self.run(&format!(
            "dta hsm plan --add --hsm-socket {socket} >add.toml
             dta hsm add add.toml --hsm-socket {socket} --out added {}",
            keys(self.quorum())
        ));
        self.spare_socket = Some(socket);
    }

    pub(super) fn attach_spare(&mut self) {
        self.set_sockets(&self.socket_of("east"), &self.spare_socket.clone().unwrap());
    }

    fn use_hsms(&mut self, active: &str, spare: &str) {
        self.set_sockets(&self.socket_of(active), &self.socket_of(spare));
    }

    fn set_sockets(&mut self, active: &str, spare: &str) {
        self.run(&format!(
            "sed -i '/^other_hsm_sockets/d; s|^hsm_socket.*|hsm_socket = {active:?}\\nother_hsm_sockets = [{spare:?}]|' \
               etc/dta/east/authority.toml"
        ));
        self.restart();
    }

    /// Removes the HSM that is not the active one. That succeeds even if its keys cannot be destroyed.
    pub(super) fn remove_spare(&self) {
        let hsms = self.hsms();
        let serial = &hsms.iter().find(|hsm| hsm["in_use"] == false).unwrap()["serial"];
        let removed = self.east.sh(&format!(
            "dta hsm plan --remove {serial} >remove.toml; dta hsm remove remove.toml --out removed {}",
            keys(self.quorum())
        ));
        assert_eq!(self.hsms().len(), hsms.len() - 1, "{removed:?}");
    }

    /// Starts each HSM whose configuration and PIN the machine has, and the D-TA.
    pub(super) fn start_services(&mut self) {
        let can_start = |name: &&str| {
            let etc = self.east.root.join("etc/dta").join(name);
            etc.join("hsm.toml").exists()
                && (etc.join("pin").exists() || self.credentials(name).exists())
        };
        let hsms = ["east", SECOND].into_iter().filter(can_start);

        let mut servers = Vec::from_iter(hsms.map(|name| self.serve_hsm(name)));
        servers.splice(
            1..1,
            ["authority", "proxy"].map(|role| serve(&self.east, role)),
        );
        self.east.servers = servers;
    }

    fn serve_hsm(&self, name: &str) -> ServerProcess {
        let credentials = self.credentials(name);
        let variables = match credentials.exists() {
            true => format!("CREDENTIALS_DIRECTORY={credentials:?}"),
            false => String::new(),
        };
        serve_with(
            &self.east,
            "hsm",
            &format!("../{name}/hsm.toml"),
            &variables,
        )
    }

    /// The directory in which systemd would hand this HSM its PIN.
    fn credentials(&self, name: &str) -> PathBuf {
        self.east.root.join(format!("credentials-{name}"))
    }

    fn socket_of(&self, name: &str) -> String {
        let root = self.east.root.canonicalize().unwrap();
        format!("{}/run/dta/{name}/hsm.sock", root.display())
    }

    fn hsms(&self) -> Vec<Value> {
        let listed = json(self.east.sh("dta hsm list --json"));
        listed["hsms"].as_array().unwrap().clone()
    }
}
