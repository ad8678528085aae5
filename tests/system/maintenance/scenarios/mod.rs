//! While `dta doctor` passes, no single mistake or loss costs a master secret.
//!
//! In a scenario, a D-TA is initialised, its people make mistakes, the operator follows the doctor, and something is
//! lost. The shares are dealt onto the machine, and the token is a directory there. People keep only what a screen
//! names, at the moment when it names it, and a loss saves nothing. The scenarios trust that the operator has really
//! made each copy that he records.

mod changes;
mod doctor_remedies;
mod hsms;
mod losses;
mod mistakes;

use std::panic::catch_unwind;

use serde_json::json;

use self::losses::Loss;
use self::mistakes::{HumanMistake, PROMPTS};
use super::*;
use crate::reshares::reshare_faults::{SeededRng, is_long_run};

const DOMAIN_HOLDER: &str = "dee";
/// The directory of the token, on the machine.
const TOKENS: &str = "var/lib/dta-hsm/east";

#[test]
fn the_machine_is_lost_after_an_unread_screen_a_closed_file_and_a_missing_mount() {
    let slips = [
        HumanMistake::UnreadScreen,
        HumanMistake::ClosedHsmEnv,
        HumanMistake::MissingMount,
    ];
    LossScenario::begin(ScenarioSets::Unlock).live(&slips, Loss::Machine);
}

#[test]
fn the_hsm_is_lost_after_a_hang_up_in_a_reshare() {
    LossScenario::begin(ScenarioSets::Unlock)
        .live(&[HumanMistake::HangUpAt(PROMPTS - 2)], Loss::Hsm);
}

#[test]
fn the_seal_key_is_lost_after_a_practice_was_unlocked() {
    LossScenario::begin(ScenarioSets::Unlock)
        .live(&[HumanMistake::UnlockedPractice], Loss::SealKey);
}

#[test]
fn a_share_is_lost_after_a_broken_reshare_and_one_that_needs_every_holder() {
    let slips = [
        HumanMistake::KillAt(PROMPTS - 2),
        HumanMistake::EveryHolderNeeded,
    ];
    LossScenario::begin(ScenarioSets::Unlock).live(&slips, Loss::Share);
}

#[test]
fn the_disks_go_back_after_the_token_was_full() {
    LossScenario::begin(ScenarioSets::Unlock).live(&[HumanMistake::FullToken], Loss::Snapshot);
}

#[test]
fn the_disks_and_the_token_go_back_after_the_holders_have_ended_a_restore() {
    LossScenario::begin(ScenarioSets::Unlock).live(
        &[HumanMistake::RestoreEndedByUnlock],
        Loss::SnapshotWithToken,
    );
}

#[test]
fn any_loss_may_follow_any_mistake_with_or_without_a_recovery_quorum() {
    // The other lives have no recovery quorum.
    let slips = [HumanMistake::OwnHsmAdded, HumanMistake::ClosedHsmEnv];
    LossScenario::begin(ScenarioSets::UnlockAndDomain).live(&slips, Loss::Machine);
    if !is_long_run() {
        return;
    }

    let mut rng = SeededRng::new();
    let mut failed = Vec::new();
    for sets in [ScenarioSets::Unlock, ScenarioSets::UnlockAndDomain] {
        for loss in Loss::ALL {
            for mistake in HumanMistake::all(&mut rng) {
                if catch_unwind(|| LossScenario::begin(sets).live(&[mistake], loss)).is_err() {
                    failed.push((sets, mistake, loss));
                }
            }
        }
    }
    assert!(failed.is_empty(), "these lives failed: {failed:?}");
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum ScenarioSets {
    Unlock,
    UnlockAndDomain,
}

/// One D-TA and its people. Off the machine, `../sticks` has the holders' shares, `../safe` the operator's files, and
/// `../away` the off-site backup.
struct LossScenario {
    east: DeployedMachine,
    sets: ScenarioSets,
    /// The unlock holders who have a share. Each has the key `../NAME.holder`.
    holders: Vec<&'static str>,
    m: usize,
    /// The last ceremony has dealt its shares into `dealt-EPOCH` on the machine.
    epoch: u32,
    customers: u32,
    /// The socket of the HSM that was added last.
    spare_socket: Option<String>,
    world: TestDeployment,
}

impl LossScenario {
    /// Founds a D-TA that 2 of 3 holders unlock, and makes its doctor content.
    fn begin(sets: ScenarioSets) -> Self {
        println!("a life with {sets:?}");
        let world = TestDeployment::new();
        let mut scenario = Self {
            east: world.machine("east", "east"),
            sets,
            holders: vec!["ann", "ben", "cy"],
            m: 2,
            epoch: 1,
            customers: 0,
            spare_socket: None,
            world,
        };

        let mut people = scenario.holders.clone();
        let mut roster = scenario.roster();
        if sets == ScenarioSets::UnlockAndDomain {
            people.push(DOMAIN_HOLDER);
            roster += &format!(" --domain-pub ../{DOMAIN_HOLDER}.holder.pub");
        }
        scenario.run(&format!(
            "cd ..; mkdir sticks safe; for name in {}; do dta holder new $name --passphrase-file pass; done",
            people.join(" ")
        ));

        let found = format!(
            "dta init east --root . --public-authority localhost:{} --softhsm --self-signed --yes --out dealt-1 \
             --m 2 {roster} {}",
            free_port(),
            keys(&people)
        );
        scenario.east.sh(&found).failed(WAITING);
        scenario.east.start();
        assert_output_contains(scenario.run(&found), "`dta doctor`");

        scenario.east.note_authority_id();
        scenario.keep_certificate();
        scenario.follow_the_doctor();
        scenario
    }

    fn live(mut self, slips: &[HumanMistake], loss: Loss) {
        self.add_customer();
        for &mistake in slips {
            println!("{mistake:?}");
            self.make_mistake(mistake);
            self.add_customer();
            self.follow_the_doctor();
        }

        println!("{loss:?}");
        self.survive(loss);
    }

    /// Runs a script on the D-TA's machine, which must succeed.
    #[track_caller]
    fn run(&self, script: &str) -> String {
        self.east.sh(script).ok()
    }

    fn add_customer(&mut self) {
        self.customers += 1;
        let name = format!("shop{}", self.customers);
        let add = format!(
            "mkdir ../{name}; cp etc/dta/east/ca.pem ../{name}; cd ../{name}; dta request new-key --out first.key
             dta customer add {name} --key first.pub --key-file first.key --ca-file ca.pem >customer.toml"
        );
        let added = self.east.sh(&add);
        if added.code != 0 {
            // After a mistake that breaks the copy, the customer waits for it.
            assert_output_contains(added.stderr, "the new key exists, but only on this machine");
        }
    }

    /// The customers with their commitments. An unlock has compared each master secret with its commitment.
    fn customers(&self) -> Value {
        assert_eq!(json(self.east.sh("dta status --json"))["state"], "unlocked");
        Value::from_iter((1..=self.customers).map(|number| {
            let shown = json(
                self.east
                    .sh(&format!("dta customer show shop{number} --json")),
            );
            json!(["status", "keys", "signing_keys", "policy"].map(|member| &shown[member]))
        }))
    }

    fn roster(&self) -> String {
        let flag = |name| format!(" --holder-pub ../{name}.holder.pub");
        self.holders.iter().map(flag).collect()
    }

    /// The first M holders.
    fn quorum(&self) -> &[&'static str] {
        &self.holders[..self.m]
    }

    fn unlock(&self) {
        for name in self.quorum() {
            self.run(&format!("dta unlock --yes --no-wait {}", brought_by(name)));
        }
    }

    fn plan_reshare(&self, m: usize) {
        self.run(&format!(
            "dta ceremony plan --authority east --m {m} --root . {} \
               --succeeds $(dta ceremony reshare --hash) >reshare.toml",
            self.roster()
        ));
    }

    /// Reshares to `self.holders`, of whom the first M have old shares. The new shares stay on the machine.
    fn reshare(&mut self, m: usize) {
        self.plan_reshare(m);
        self.epoch += 1;

        let shares = self
            .quorum()
            .iter()
            .map(|name| format!(" --share {}", stick(name)));
        self.run(&format!(
            "dta ceremony reshare reshare.toml --out dealt-{} {} {}",
            self.epoch,
            String::from_iter(shares),
            keys(&self.holders)
        ));
        self.m = m;
    }
}

/// The flags with which these people sign.
fn keys(names: &[&str]) -> String {
    let flags = |name| format!(" --holder-key ../{name}.holder --passphrase-file ../pass");
    names.iter().map(flags).collect()
}

/// A pattern for a holder's own copy of their share.
fn stick(name: &str) -> String {
    format!("../sticks/*-{name}-*.share")
}

fn brought_by(name: &str) -> String {
    format!("--share {} {}", stick(name), keys(&[name]))
}

/// Starts one process of a machine.
pub(super) fn serve(machine: &DeployedMachine, role: &str) -> ServerProcess {
    serve_with(machine, role, &format!("{role}.toml"), "")
}

/// Starts one process with this file, whose path counts from the site's directory. It gets the variables of the `hsm.env`
/// beside that file, and these too.
fn serve_with(
    machine: &DeployedMachine,
    role: &str,
    config: &str,
    variables: &str,
) -> ServerProcess {
    let file = format!("etc/dta/{}/{config}", machine.name);
    let line = format!("{role} --config {file}");
    let start = machine.script(&format!(
        "set -a; file=$(dirname {file})/hsm.env; [ ! -e $file ] || . $file; exec env {variables} \"$0\" {line}"
    ));

    let log = machine
        .root
        .join(format!("{}.log", config.replace(['.', '/'], "-")));
    let mut server = ServerProcess::start(start, &log);
    server.wait_until("answering", || {
        machine.sh(&format!("dta ping {line}")).code == 0
    });
    server
}
