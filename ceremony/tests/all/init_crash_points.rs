//! Interrupts the initial key ceremony at any point: by a kill, a full disk or a lost HSM. The result must be no D-TA,
//! or a complete one that its holders can open.
//!
//! There are 10 kills, some before the D-TA is initialised and some after. The disk fills up at about 25 of the writes.
//! With `DTA_TEST_LONG` set, there are 1,000 kills and every write is tried.
#![allow(clippy::print_stdout)]

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;

use base::{Error, ExitKind};
use ceremony::init;
use ceremony::keys::{HolderSecrets, Passphrase, key_path, sharefile};
use ceremony::terminal::screens::wall_clock;
use ceremony::terminal::{
    CeremonyPrompter, HolderSlot, HolderTurn, PrompterError, ScriptedPrompter,
};
use hsm::{HsmClient, HsmError};
use operator_protocol::plan;
use operator_protocol::transcript::StepRecord;
use quorum::{ShareCollector, Timestamp};
use state::{SealContext, SealingKey, StateDir, StateError, unwrap_k_hsm};
use test_ceremony::init_inputs;
use test_support::full_disk::{FullDisk, NEVER};
use test_support::kills::{KillSchedule, kill_after};

use crate::machine::{CeremonyMachine, plan_text, token_of};

const DIRECTORY: &str = "DTA_CEREMONY_TEST_DIRECTORY";
const SOCKET: &str = "DTA_CEREMONY_TEST_SOCKET";

fn is_long() -> bool {
    std::env::var_os("DTA_TEST_LONG").is_some()
}

fn passphrase() -> Passphrase {
    Passphrase::existing("a passphrase for tests".into()).unwrap()
}

/// The process that the tests below break. The directory contains the plan and the holders' keys.
#[test]
#[ignore = "another test runs it as a child process"]
fn a_ceremony_in_a_process_of_its_own() {
    let directory = PathBuf::from(std::env::var_os(DIRECTORY).unwrap());
    let hsm = HsmClient::connect(Path::new(&std::env::var_os(SOCKET).unwrap())).unwrap();
    let plan = plan::parse_plan(&fs::read_to_string(directory.join("plan.toml")).unwrap()).unwrap();
    let open = |holder: &plan::PlannedHolder| {
        HolderSecrets::open(&key_path(&directory, &holder.name), &passphrase()).unwrap()
    };
    let keys = plan.unlock.holders.iter().map(open).collect();
    let mut prompter = ScriptedPrompter::new(keys, wall_clock, |_, _| {});
    let state_dir = directory.join("state");
    let out_dir = directory.join("out");
    let init = init_inputs(&plan, &hsm, &state_dir, &out_dir);
    if let Err(failure) = init::run(init, &mut prompter) {
        println!(
            "> {failure}; try: {:?}; {:#?}",
            failure.error.remedy(),
            failure.cleanup_report
        );
        std::process::exit(1);
    }
}

/// A machine, and a directory for each attempt with the plan and the keys.
struct InitCrashFixture {
    machine: CeremonyMachine,
}

impl InitCrashFixture {
    fn new() -> Self {
        Self {
            machine: CeremonyMachine::new(2, 2),
        }
    }

    fn attempt(&self) -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        let token = token_of(&self.machine.hsm.client());
        let text = plan_text(2, &self.machine.holders, &token);
        fs::write(directory.path().join("plan.toml"), text).unwrap();
        for holder in &self.machine.holders {
            holder
                .write_with_cheap_kdf(directory.path(), &passphrase())
                .unwrap();
        }
        directory
    }

    fn command(&self, directory: &Path) -> Command {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command
            .args([
                "init_crash_points::a_ceremony_in_a_process_of_its_own",
                "--exact",
                "--ignored",
                "--nocapture",
                "--test-threads=1",
            ])
            .env(DIRECTORY, directory)
            .env(SOCKET, self.machine.hsm.socket())
            .stdout(Stdio::piped())
            .stderr(Stdio::null());
        command
    }

    /// The outcome of an attempt: `true` if its two holders and the HSM open the D-TA, `false` if there is no D-TA at
    /// all.
    #[track_caller]
    fn is_founded(&self, directory: &Path) -> bool {
        let state = match StateDir::open(&directory.join("state")) {
            Ok(state) => state,
            Err(StateError::Missing { .. }) => return false,
            Err(error) => panic!("half a D-TA: {error}"),
        };
        let chain = state.chain();
        let mut collector = ShareCollector::new(chain);
        for file in fs::read_dir(directory.join("out")).unwrap() {
            let path = file.unwrap().path();
            if path.extension().is_some_and(|ending| ending == "share") {
                let mut keys = self.machine.holders.iter();
                let share = keys
                    .find_map(|key| sharefile::open(&path, key).ok())
                    .unwrap();
                assert!(
                    collector
                        .offer(share.share().index(), share.encoded())
                        .is_accepted()
                );
            }
        }
        let context = SealContext::from_chain(chain);
        let client = self.machine.hsm.client();
        let k_hsm = unwrap_k_hsm(
            &client,
            &state.wraps()[0],
            &context,
            &chain.current().check_value,
        )
        .unwrap();
        let k_quorum = collector.combine().unwrap().k_quorum(&context.set_id);
        let key = SealingKey::derive(&k_hsm, &k_quorum, context).unwrap();
        state.unlock(&key).unwrap();
        true
    }
}

/// A prompter that disconnects the HSM after a given step.
struct UnpluggingPrompter<F> {
    keys: ScriptedPrompter<fn() -> Timestamp>,
    at: u32,
    unplug: F,
}

impl<F: FnMut()> CeremonyPrompter for UnpluggingPrompter<F> {
    fn now(&self) -> Timestamp {
        self.keys.now()
    }

    fn report(&mut self, step: &StepRecord, _: u32) {
        if step.number == self.at {
            (self.unplug)();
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

mod slow {
    use super::*;

    #[test]
    fn killed_at_any_moment_there_is_no_d_ta_or_one_that_its_holders_open() {
        let mut fixture = InitCrashFixture::new();
        let whole = Instant::now();
        let first = fixture.attempt();
        let output = fixture.command(first.path()).output().unwrap();
        assert!(output.status.success());
        assert!(fixture.is_founded(first.path()));
        let mut kills = KillSchedule::within(whole.elapsed());
        for number in 1.. {
            let Some(delay) = kills.next() else { break };
            // Each attempt leaves keys on the token, and SoftHSM2 reads them all at every search.
            if number % 50 == 0 {
                fixture = InitCrashFixture::new();
            }
            let directory = fixture.attempt();
            let mut child = fixture.command(directory.path()).spawn().unwrap();
            kill_after(&mut child, delay);
            kills.record_outcome(fixture.is_founded(directory.path()));
        }
    }

    #[test]
    fn a_disk_that_is_full_at_any_write_leaves_no_d_ta_and_says_so() {
        let fixture = InitCrashFixture::new();
        let disk = FullDisk::new();
        let full = |at: usize| {
            let directory = fixture.attempt();
            disk.fill_at(at);
            let output = fixture
                .command(directory.path())
                .envs(disk.environment(directory.path().to_str().unwrap()))
                .output()
                .unwrap();
            (directory, output, disk.writes())
        };
        let (directory, output, writes) = full(NEVER);
        assert!(output.status.success());
        assert!(fixture.is_founded(directory.path()));
        assert!(writes > 20, "{writes} writes were seen");
        let step = if is_long() { 1 } else { writes.div_ceil(25) };
        println!("{writes} writes, every {step}. fails");
        for at in (1..=writes).rev().step_by(step) {
            let (directory, output, _) = full(at);
            let message = String::from_utf8_lossy(&output.stdout).into_owned();
            if output.status.success() {
                // A write that no longer matters may fail: SQLite checkpoints its journal when it closes.
                assert!(
                    fixture.is_founded(directory.path()),
                    "write {at}: {message}"
                );
                continue;
            }
            assert!(
                message.contains("> "),
                "write {at}: it ended without a word: {message}"
            );
            assert!(
                !fixture.is_founded(directory.path()),
                "write {at}: {message}"
            );
            for left in ["state", "out"] {
                let path = directory.path().join(left);
                let files: Vec<_> = fs::read_dir(&path).into_iter().flatten().collect();
                assert!(!path.exists(), "write {at}: {files:#?} is left; {message}");
            }
        }
    }

    #[test]
    fn the_hsm_lost_after_any_step_leaves_no_d_ta_and_the_next_run_works() {
        let mut fixture = InitCrashFixture::new();
        let plan = fixture.machine.plan.clone();
        let steps = u32::try_from(init::steps::sequence(&plan).len()).unwrap();
        for at in 1..=steps {
            let directory = fixture.attempt();
            let hsm = fixture.machine.hsm.client();
            let keys = fixture.machine.keys();
            let softhsm = &mut fixture.machine.hsm;
            let mut prompter = UnpluggingPrompter {
                keys: ScriptedPrompter::new(keys, wall_clock as fn() -> Timestamp, |_, _| {}),
                at,
                unplug: || softhsm.kill(),
            };
            let state_dir = directory.path().join("state");
            let out_dir = directory.path().join("out");
            let init = init_inputs(&plan, &hsm, &state_dir, &out_dir);
            let outcome = init::run(init, &mut prompter);
            fixture.machine.hsm.restart();
            match outcome {
                Ok(_) => {
                    assert_eq!(at, steps, "after step {at} the HSM is still needed");
                    assert!(fixture.is_founded(directory.path()));
                }
                Err(failure) => {
                    let mut error = &failure.error;
                    if error.to_string().starts_with("the dry run failed") {
                        let cause = std::error::Error::source(error).unwrap();
                        error = cause.downcast_ref::<Error>().unwrap();
                    }
                    let named = match failure.error.exit() {
                        ExitKind::Hsm => error.downcast_ref::<HsmError>().is_some(),
                        ExitKind::Failed => [
                            "cannot unwrap the HSM's half of the state encryption key",
                            "cannot create the audit log",
                            "cannot create the audit log's first checkpoint",
                        ]
                        .contains(&error.to_string().as_str()),
                        _ => false,
                    };
                    assert!(named, "step {at}: {failure}");
                    assert!(!fixture.is_founded(directory.path()), "step {at}");
                    assert!(!directory.path().join("state").exists(), "step {at}");
                    // The failure lists what could not be removed from the token.
                    let left = failure
                        .cleanup_report
                        .iter()
                        .filter(|line| line.starts_with("left: key "));
                    assert!(
                        left.count() <= 2,
                        "step {at}: {:#?}",
                        failure.cleanup_report
                    );
                }
            }
        }
        fixture.machine.initialise("fresh").unwrap();
    }
}
