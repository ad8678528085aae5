//! While the doctor is content, no single slip or loss costs a master secret.
//!
//! In a life, a D-TA is founded, its people slip, the operator follows the doctor, and something is lost. The shares are
//! dealt onto the machine, and the token is a directory there. People keep only what a screen names, at the moment when it
//! names it, and a loss saves nothing. The lives trust that the operator has really made each copy that he records.

mod changes;
mod hsms;
mod keeping;
mod losses;
mod slips;

use std::panic::catch_unwind;

use serde_json::json;

use self::losses::Loss;
use self::slips::{PROMPTS, Slip};
use super::*;
use crate::reshares::reshare_faults::{Dice, long};

const DOMAIN_HOLDER: &str = "dee";
/// The directory of the token, on the machine.
const TOKENS: &str = "var/lib/dta-hsm/east";

#[test]
fn the_machine_is_lost_after_an_unread_screen_a_closed_file_and_a_missing_mount() {
    let slips = [Slip::UnreadScreen, Slip::ClosedHsmEnv, Slip::MissingMount];
    Life::begin(Sets::Unlock).live(&slips, Loss::Machine);
}

#[test]
fn the_hsm_is_lost_after_a_hang_up_in_a_reshare() {
    Life::begin(Sets::Unlock).live(&[Slip::HangUpAt(PROMPTS - 2)], Loss::Hsm);
}

#[test]
fn the_seal_key_is_lost_after_a_practice_was_unlocked() {
    Life::begin(Sets::Unlock).live(&[Slip::UnlockedPractice], Loss::SealKey);
}

#[test]
fn a_share_is_lost_after_a_broken_reshare_and_one_that_needs_every_holder() {
    let slips = [Slip::KillAt(PROMPTS - 2), Slip::EveryHolderNeeded];
    Life::begin(Sets::Unlock).live(&slips, Loss::Share);
}

#[test]
fn the_disks_go_back_after_the_token_was_full() {
    Life::begin(Sets::Unlock).live(&[Slip::FullToken], Loss::Snapshot);
}

#[test]
fn the_disks_and_the_token_go_back_after_the_holders_have_ended_a_restore() {
    Life::begin(Sets::Unlock).live(&[Slip::RestoreEndedByUnlock], Loss::SnapshotWithToken);
}

#[test]
fn any_loss_may_follow_any_slip_with_or_without_a_domain_set() {
    // The other lives have no domain set.
    let slips = [Slip::OwnHsmAdded, Slip::ClosedHsmEnv];
    Life::begin(Sets::UnlockAndDomain).live(&slips, Loss::Machine);
    if !long() {
        return;
    }

    let mut dice = Dice::new();
    let mut failed = Vec::new();
    for sets in [Sets::Unlock, Sets::UnlockAndDomain] {
        for loss in Loss::ALL {
            for slip in Slip::all(&mut dice) {
                if catch_unwind(|| Life::begin(sets).live(&[slip], loss)).is_err() {
                    failed.push((sets, slip, loss));
                }
            }
        }
    }
    assert!(failed.is_empty(), "these lives failed: {failed:?}");
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Sets {
    Unlock,
    UnlockAndDomain,
}

/// Off the machine, `../sticks` has the holders' shares, `../safe` the operator's files, and `../away` the folder's copy.
struct Life {
    east: Machine,
    sets: Sets,
    /// The unlock holders who have a share. Each has the key `../NAME.holder`.
    holders: Vec<&'static str>,
    m: usize,
    /// The last ceremony has dealt its shares into `dealt-EPOCH` on the machine.
    epoch: u32,
    customers: u32,
    /// The socket of the HSM that was added last.
    spare_socket: Option<String>,
    world: World,
}

impl Life {
    /// Founds a D-TA that 2 of 3 holders unlock, and makes its doctor content.
    fn begin(sets: Sets) -> Self {
        println!("a life with {sets:?}");
        let world = World::new();
        let mut life = Self {
            east: world.machine("east", "east"),
            sets,
            holders: vec!["ann", "ben", "cy"],
            m: 2,
            epoch: 1,
            customers: 0,
            spare_socket: None,
            world,
        };

        let mut people = life.holders.clone();
        let mut roster = life.roster();
        if sets == Sets::UnlockAndDomain {
            people.push(DOMAIN_HOLDER);
            roster += &format!(" --domain-pub ../{DOMAIN_HOLDER}.holder.pub");
        }
        life.run(&format!(
            "cd ..; mkdir sticks safe; for name in {}; do dta holder new $name --passphrase-file pass; done",
            people.join(" ")
        ));

        let found = format!(
            "dta found east --root . --public-authority localhost:{} --softhsm --self-signed --yes --out dealt-1 \
             --m 2 {roster} {}",
            free_port(),
            keys(&people)
        );
        life.east.sh(&found).failed(WAITING);
        life.east.start();
        says(life.run(&found), "`dta doctor`");

        life.keep_certificate();
        life.follow_the_doctor();
        life
    }

    fn live(mut self, slips: &[Slip], loss: Loss) {
        self.add_customer();
        for &slip in slips {
            println!("{slip:?}");
            self.slip(slip);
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
        self.run(&format!(
            "mkdir ../{name}; cp etc/dta/east/ca.pem ../{name}; cd ../{name}; dta request new-key --out first.key
             dta customer add {name} --key first.pub --key-file first.key --ca-file ca.pem >customer.toml"
        ));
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
            self.run(&format!("dta unlock --no-wait {}", brought_by(name)));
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
fn serve(machine: &Machine, role: &str) -> Server {
    serve_with(machine, role, &format!("{role}.toml"), "")
}

/// Starts one process with this file, whose path counts from the site's directory. It gets the variables of the `hsm.env`
/// beside that file, and these too.
fn serve_with(machine: &Machine, role: &str, config: &str, variables: &str) -> Server {
    let file = format!("etc/dta/{}/{config}", machine.name);
    let line = format!("{role} --config {file}");
    let start = machine.script(&format!(
        "set -a; file=$(dirname {file})/hsm.env; [ ! -e $file ] || . $file; exec env {variables} \"$0\" {line}"
    ));

    let log = machine
        .root
        .join(format!("{}.log", config.replace(['.', '/'], "-")));
    let mut server = Server::start(start, &log);
    server.wait_until("answering", || {
        machine.sh(&format!("dta ping {line}")).code == 0
    });
    server
}
