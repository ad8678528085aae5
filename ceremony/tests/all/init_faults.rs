//! The initial key ceremony on SoftHSM2: failures half way through, and what they leave behind.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use ceremony::init;
use ceremony::keys::HolderSecrets;
use ceremony::terminal::screens::wall_clock;
use ceremony::terminal::{
    CeremonyPrompter, HolderSlot, HolderTurn, PrompterError, ScriptedPrompter,
};
use hsm::HsmClient;
use operator_protocol::plan;
use operator_protocol::transcript::StepRecord;
use quorum::Timestamp;
use state::StateDir;
use test_ceremony::init_inputs;

use crate::machine::{CallbackPrompter, CeremonyMachine, holder, plan_text, token_of};

#[test]
fn a_missing_holder_ends_the_ceremony_and_everything_is_taken_back() {
    let machine = CeremonyMachine::new(2, 3);
    let mut keys = machine.keys();
    keys.remove(1);
    let mut prompter = ScriptedPrompter::new(keys, wall_clock, |_, _| {});
    let absent = prompter.ensure_keys_for(&machine.plan.unlock).unwrap_err();
    assert_eq!(absent.to_string(), "no key was passed for holder-2");
    let failure = machine.initialise_with(&mut prompter, "a").unwrap_err();
    assert_eq!(failure.to_string(), absent.to_string());
    let aftermath = &failure.cleanup_report;
    assert!(
        aftermath.iter().all(|line| line.starts_with("removed: ")),
        "{aftermath:#?}"
    );
    // One share in two places, the seal key, the node key, and both directories.
    assert_eq!(aftermath.len(), 6, "{aftermath:#?}");
    assert_eq!(
        aftermath
            .iter()
            .filter(|line| line.contains(" on token "))
            .count(),
        2
    );
    machine.assert_clean(&failure, "a");
    machine.initialise("a").unwrap();
}

#[test]
fn a_share_that_does_not_read_back_ends_the_ceremony() {
    // The plan seals the second holder's share to a key that the second holder does not have.
    let machine = CeremonyMachine::new(2, 3);
    let good = plan_text(2, &machine.holders, &token_of(&machine.hsm.client()));
    let theirs = machine.holders[1].public().recipient.to_string();
    let text = good.replace(&theirs, &holder("other").public().recipient.to_string());
    let plan = plan::parse_plan(&text).unwrap();
    let mut prompter = ScriptedPrompter::new(machine.keys(), wall_clock, |_, _| {});
    let failure = machine
        .initialise_with_plan(&plan, &mut prompter, "a")
        .unwrap_err();
    assert_eq!(
        failure.to_string(),
        "share 2 was written, but cannot be decrypted when read back"
    );
    let cause = std::error::Error::source(&failure.error)
        .unwrap()
        .to_string();
    assert!(
        cause.ends_with("is not encrypted to the key of holder-2: it is another holder's share"),
        "{cause}"
    );
    machine.assert_clean(&failure, "a");
}

#[test]
fn the_medium_that_vanishes_half_way_is_named() {
    let machine = CeremonyMachine::new(2, 3);
    let out = machine.path("a-out");
    let mut prompter = CallbackPrompter {
        keys: ScriptedPrompter::new(machine.keys(), wall_clock, |_, _| {}),
        at: 2,
        event: || fs::remove_dir_all(&out).unwrap(),
    };
    let failure = machine.initialise_with(&mut prompter, "a").unwrap_err();
    assert_eq!(failure.to_string(), "cannot write a share");
    machine.assert_clean(&failure, "a");
}

#[test]
fn an_hsm_that_dies_half_way_is_named_and_what_is_left_on_it_too() {
    let mut machine = CeremonyMachine::new(2, 2);
    let hsm = machine.hsm.client();
    let plan = machine.plan.clone();
    let keys = machine.keys();
    let state_dir = machine.path("a-state");
    let out_dir = machine.path("a-out");
    let softhsm = &mut machine.hsm;
    let mut prompter = CallbackPrompter {
        keys: ScriptedPrompter::new(keys, wall_clock as fn() -> Timestamp, |_, _| {}),
        at: 2,
        event: || softhsm.kill(),
    };
    let init = init_inputs(&plan, &hsm, &state_dir, &out_dir);
    let failure = init::run(init, &mut prompter).unwrap_err();
    assert!(
        failure.error.downcast_ref::<hsm::HsmError>().is_some(),
        "{failure}"
    );
    assert_eq!(failure.error.exit(), base::ExitKind::Hsm);
    let left: Vec<_> = failure
        .cleanup_report
        .iter()
        .filter(|line| line.starts_with("left: key dta-"))
        .collect();
    assert_eq!(left.len(), 2, "{:#?}", failure.cleanup_report);
    machine.hsm.restart();
    machine.initialise("b").unwrap();
}

/// A prompter that kills its own process at a given step, for the test below.
struct SelfKillingPrompter {
    keys: ScriptedPrompter<fn() -> Timestamp>,
    at: u32,
}

impl CeremonyPrompter for SelfKillingPrompter {
    fn now(&self) -> Timestamp {
        self.keys.now()
    }

    fn report(&mut self, step: &StepRecord, _: u32) {
        if step.number == self.at {
            let this = rustix::process::getpid();
            rustix::process::kill_process(this, rustix::process::Signal::KILL).unwrap();
        }
    }

    fn call_holder(&mut self, slot: HolderSlot<'_>) -> Result<HolderSecrets, PrompterError> {
        self.keys.call_holder(slot)
    }

    fn turn(&mut self) -> HolderTurn {
        self.keys.turn()
    }

    fn finish_turn(&mut self, _: HolderSlot<'_>, _: &[std::path::PathBuf]) {}
}

const KILL_AT: &str = "DTA_CEREMONY_TEST_KILL_AT";
const KILL_IN: &str = "DTA_CEREMONY_TEST_KILL_IN";
const KILL_SOCKET: &str = "DTA_CEREMONY_TEST_KILL_SOCKET";

/// The process that the next test kills.
#[test]
#[ignore = "another test runs it as a child process"]
fn a_ceremony_to_be_killed() {
    let at = std::env::var_os(KILL_AT).unwrap();
    let dir = PathBuf::from(std::env::var_os(KILL_IN).unwrap());
    let hsm = HsmClient::connect(Path::new(&std::env::var_os(KILL_SOCKET).unwrap())).unwrap();
    let holders = [holder("holder-1"), holder("holder-2")];
    let plan = plan::parse_plan(&plan_text(2, &holders, &token_of(&hsm))).unwrap();
    let keys = ScriptedPrompter::new(
        Vec::from(holders),
        wall_clock as fn() -> Timestamp,
        |_, _| {},
    );
    let mut prompter = SelfKillingPrompter {
        keys,
        at: at.to_str().unwrap().parse().unwrap(),
    };
    let state_dir = dir.join("a-state");
    let out_dir = dir.join("a-out");
    let init = init_inputs(&plan, &hsm, &state_dir, &out_dir);
    init::run(init, &mut prompter).unwrap();
}

mod slow {
    use super::*;

    #[test]
    fn killed_at_any_step_there_is_no_d_ta_or_a_whole_one_and_a_fresh_run_works() {
        let machine = CeremonyMachine::new(2, 2);
        const LAST: u32 = 17;
        for at in 1..=LAST {
            let dir = tempfile::tempdir().unwrap();
            let status = Command::new(std::env::current_exe().unwrap())
                .args([
                    "init_faults::a_ceremony_to_be_killed",
                    "--exact",
                    "--ignored",
                    "--test-threads=1",
                ])
                .env(KILL_AT, at.to_string())
                .env(KILL_IN, dir.path())
                .env(KILL_SOCKET, machine.hsm.socket())
                .output()
                .unwrap()
                .status;
            assert!(!status.success(), "step {at} was not reached");
            let state = dir.path().join("a-state");
            match StateDir::open(&state) {
                Ok(_) => assert_eq!(at, LAST, "a D-TA exists before the last step"),
                Err(error) => {
                    assert!(
                        error.to_string().starts_with("there is no state.db in"),
                        "{error}"
                    );
                    assert_ne!(at, LAST);
                }
            }
            // Reusing the directories is refused if they contain anything. Otherwise they are untouched.
            let hsm = machine.hsm.client();
            let out = dir.path().join("a-out");
            let init = init_inputs(&machine.plan, &hsm, &state, &out);
            let again = init::run(
                init,
                &mut ScriptedPrompter::new(machine.keys(), wall_clock, |_, _| {}),
            );
            let first_share_written = 12;
            if at < first_share_written {
                again.unwrap();
            } else {
                // Leftovers may be removed, but an existing D-TA must be inspected first.
                let expected = match at {
                    LAST => "dta ceremony admin status",
                    _ => "killed halfway",
                };
                let error = again.unwrap_err().error;
                assert!(error.remedy().unwrap().contains(expected), "{error}");
            }
        }
        machine.initialise("fresh").unwrap();
    }
}
