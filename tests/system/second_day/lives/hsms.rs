//! Lives in which HSMs are added, switched, removed and wiped, and in which the HSM and the backup differ in age.
//!
//! The second HSM is set up as the manual says for SoftHSM2, so its keys are files on the D-TA's machine too.

use super::keeping::quoted;
use super::losses::RESTORE_FROM_COPY;
use super::*;

/// The instance of the second HSM, and the label of its token.
const SECOND: &str = "east-2";
const LABEL: &str = "dta-east-2";

#[test]
fn the_machine_is_lost_after_its_hsm_was_replaced() {
    let mut life = Life::with_two_hsms();
    life.use_hsms(SECOND, "east");
    life.remove_spare();
    life.add_customer();
    life.follow_the_doctor();

    // Nobody needs the removed HSM, or its PIN.
    life.run(&format!("rm -r ../safe/{TOKENS} ../safe/etc/dta/east/pin"));
    life.survive(Loss::Machine);
    assert_eq!(life.hsms()[0]["label"], LABEL);
    life.follow_the_doctor();
    life.reshare(2);
}

#[test]
fn the_machine_is_lost_with_the_active_hsm_after_the_spare_has_got_a_new_pin() {
    let mut life = Life::with_two_hsms();
    life.run(&format!(
        "cd etc/dta/{SECOND}; set -a; . ./hsm.env
         pkcs11-tool --module $(grep ^module hsm.toml | cut -d'\"' -f2) --token-label {LABEL} --login --pin $(cat pin) \
           --change-pin --new-pin 31415926; echo 31415926 >pin"
    ));
    life.restart();
    life.follow_the_doctor();
    let before = life.customers();

    life.run(&format!("rm -r ../safe/{TOKENS} ../safe/etc/dta/east/pin"));
    life.lose_machine("east");
    let refusal = life
        .east
        .sh(&format!("{RESTORE_FROM_COPY} --root . --yes"))
        .stderr;
    says(refusal, &format!("or {LABEL} (serial"));
    life.restore(&format!(
        "{RESTORE_FROM_COPY} --token-label {LABEL} --pin-file ../safe/etc/dta/{SECOND}/pin"
    ));
    assert_eq!(life.customers(), before);
}

#[test]
fn the_machine_is_lost_with_the_active_hsm_whose_label_the_spare_has_too() {
    let mut life = Life::with_a_spare("dta-east");
    let before = life.customers();
    let hsms = life.hsms();
    let serial = &hsms.iter().find(|hsm| hsm["in_use"] == false).unwrap()["serial"];

    life.run(&format!("rm -r ../safe/{TOKENS} ../safe/etc/dta/east/pin"));
    life.lose_machine("east");
    life.restore(&format!(
        "{RESTORE_FROM_COPY} --token-serial {serial} --pin-file ../safe/etc/dta/{SECOND}/pin"
    ));
    assert_eq!(life.customers(), before);
}

#[test]
fn the_machine_is_lost_after_the_spare_was_wiped() {
    let mut life = Life::with_two_hsms();
    says(life.run("dta status"), &format!("spare {LABEL}, serial"));
    life.east.servers.clear();
    life.run(&format!(
        "cd etc/dta/{SECOND}; set -a; . ./hsm.env
         softhsm2-util --init-token --token {LABEL} --label {LABEL} --pin $(cat pin) --so-pin $(cat so-pin)"
    ));
    life.restart();

    says(life.east.sh("dta status").failed(5), "its spare HSM");
    says(
        life.east.findings("hsm"),
        &format!("fail: the spare HSM {LABEL}"),
    );
    life.follow_the_doctor();
    assert_eq!(life.hsms().len(), 1);
    life.survive(Loss::Machine);
}

#[test]
fn the_machine_is_lost_after_an_hsm_was_added_and_before_the_next_copy() {
    let mut life = Life::begin(Sets::Unlock);
    life.add_customer();
    life.follow_the_doctor();
    let before = life.customers();
    life.add_second_hsm(LABEL);

    // The first HSM outlives the machine, and records the later manifest.
    life.copy_at_rest(TOKENS, "../safe");
    life.lose_machine("east");
    let refusal = life
        .east
        .sh(&format!("{RESTORE_FROM_COPY} --root . --yes"))
        .failed(4);
    let restore = format!("{RESTORE_FROM_COPY} {}", quoted(&refusal, "--accept-older"));

    let warned = life
        .east
        .sh(&format!("{restore} --root . --yes"))
        .failed(WAITING);
    says(warned, "move their files NAME.holder.seen* aside");
    life.run("rm ../*.holder.seen*");
    life.restore(&restore);
    assert_eq!((life.customers(), life.hsms().len()), (before, 1));
}

#[test]
fn the_state_goes_back_to_before_a_removal_only_with_a_new_log() {
    let mut life = Life::with_two_hsms();
    let before = life.customers();
    life.remove_spare();
    life.east.servers.clear();
    life.run("rm var/lib/dta/east/state.db* ../*.holder.seen*; rm -r var/backups/dta/east");

    let restore = "dta restore ../away/east --accept-older";
    let refusal = life.east.sh(&format!("{restore} --root . --yes")).failed(6);
    says(&refusal, "was destroyed, so that log cannot go on");

    life.run(&format!("rm etc/dta/{SECOND}/pin"));
    life.restore(&format!("{restore} --log-is-lost"));
    assert_eq!(life.customers(), before);
}

#[test]
fn machine_and_hsm_are_lost_after_a_reshare_and_before_the_hsms_next_backup() {
    let mut life = Life::begin(Sets::Unlock);
    life.add_customer();
    life.follow_the_doctor();
    let before = life.customers();
    life.reshare(2);
    life.east.copy();
    life.lose_machine("east");

    let refusal = life
        .east
        .sh(&format!("{RESTORE_FROM_COPY} --root . --yes"))
        .failed(5);
    says(&refusal, "The holders of epoch 1 bring their old shares");
    let mut advice = refusal
        .split_whitespace()
        .skip_while(|word| *word != "--backup");
    let earlier = advice.nth(1).unwrap().trim_end_matches(',');

    let check = format!("dta restore ../away/east --check --backup {earlier}");
    says(
        life.east.sh(&check).failed(4),
        "opens only with an HSM that still has the seal key of epoch 1",
    );
    life.run(&format!("{check} --accept-older; rm ../*.holder.seen*"));
    life.restore(&format!("{RESTORE_FROM_COPY} --backup {earlier}"));
    assert_eq!(life.customers(), before);
}

impl Life {
    fn with_two_hsms() -> Self {
        Self::with_a_spare(LABEL)
    }

    fn with_a_spare(label: &str) -> Self {
        let mut life = Self::begin(Sets::Unlock);
        life.add_customer();
        life.add_second_hsm(label);

        says(life.east.findings("hsm"), "has no socket in authority.toml");
        life.follow_the_doctor();
        life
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
            etc.join("hsm.toml").exists() && etc.join("pin").exists()
        };
        let hsms = ["east", SECOND].into_iter().filter(can_start);

        let mut servers = Vec::from_iter(hsms.map(|name| self.serve_hsm(name)));
        servers.splice(
            1..1,
            ["authority", "proxy"].map(|role| serve(&self.east, role)),
        );
        self.east.servers = servers;
    }

    fn serve_hsm(&self, name: &str) -> Server {
        serve_with(&self.east, "hsm", &format!("../{name}/hsm.toml"), "")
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
