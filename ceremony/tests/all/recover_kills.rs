//! A recovery is all or nothing, even if it is killed at any moment or the disk fills up at any write.
//!
//! This test binary starts itself again with only the test [`recovery`], and sends it SIGKILL after a random delay. At
//! least one kill comes before completion and one after. The token's process survives, as an HSM would.

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Instant;

use ceremony::keys::{HolderSecrets, Passphrase};
use ceremony::recover::{self, PinnedCommitments, RecoveryInputs};
use ceremony::terminal::ScriptedPrompter;
use ceremony::terminal::screens::wall_clock;
use hsm::HsmClient;
use hsm::harness::SoftHsm;
use operator_protocol::approval::VerifiedApprovals;
use operator_protocol::plan;
use state::backup::StateBackup;
use state::{StateDir, StateError};
use test_support::full_disk::{FullDisk, NEVER};
use test_support::kills::{KillSchedule, kill_after};

use crate::lost_hsm_fixture::{LostHsmFixture, plan_for};

const DIRECTORY: &str = "DTA_RECOVER_TEST_DIRECTORY";
const PASSPHRASE: &str = "a passphrase for tests";
/// A token becomes slow once killed recoveries have left thousands of keys on it.
const ROUNDS_PER_TOKEN: u32 = 60;

/// The child process that the parent kills.
#[test]
#[ignore = "another test runs it as a child process"]
fn recovery() {
    let directory = PathBuf::from(std::env::var_os(DIRECTORY).unwrap());
    let read = |name: &str| std::fs::read_to_string(directory.join(name)).unwrap();
    let name = read("name");
    let passphrase = Passphrase::existing(PASSPHRASE.into()).unwrap();
    let keys: Vec<_> = ["fred", "gina", "nina", "otto"]
        .map(|name| directory.join(format!("keys/{name}.holder")))
        .iter()
        .map(|path| HolderSecrets::open(path, &passphrase).unwrap())
        .collect();
    let backup = StateBackup::parse(&std::fs::read(directory.join("backup")).unwrap()).unwrap();
    let mut prompter = ScriptedPrompter::new(keys, wall_clock, |_, _| {});
    for share in read("shares").lines() {
        prompter.add_share(Path::new(share), None).unwrap();
    }
    let hsm = HsmClient::connect(Path::new(&read("socket"))).unwrap();
    let inputs = RecoveryInputs {
        plan: &plan::parse_plan(&read("plan")).unwrap(),
        approved: &VerifiedApprovals::none(),
        backup: &backup,
        checkpoint: None,
        log: None,
        pins: &PinnedCommitments::default(),
        hsm: &hsm,
        state_dir: &directory.join(format!("{name}-state")),
        out_dir: &directory.join(format!("{name}-out")),
        tool: "dta test",
    };
    print_flushed("start");
    recover::run(inputs, &mut prompter).unwrap();
}

/// Writes a child's inputs: keys, shares, plan, backup and the path to the token.
fn write_for_children(lost: &LostHsmFixture) {
    let write = |name: &str, bytes: &[u8]| std::fs::write(lost.path(name), bytes).unwrap();
    let keys = lost.path("keys");
    if !keys.exists() {
        std::fs::create_dir(&keys).unwrap();
        let passphrase = Passphrase::existing(PASSPHRASE.into()).unwrap();
        let old = ["fred", "gina"].map(|name| lost.machine.key(name));
        for key in old.into_iter().chain(&lost.new_holders) {
            key.write_with_cheap_kdf(&keys, &passphrase).unwrap();
        }
        write("backup", lost.backup.to_bytes());
    }
    let shares = lost.domain_shares();
    let shares = format!("{}\n{}\n", shares[0].display(), shares[2].display());
    write("shares", shares.as_bytes());
    write("socket", lost.spare.socket().to_str().unwrap().as_bytes());
    let mut text = String::new();
    plan_for(&lost.backup, &lost.new_holders, &lost.spare, |plan| {
        text.clone_from(&plan);
        plan
    });
    write("plan", text.as_bytes());
}

fn child(lost: &LostHsmFixture, name: &str) -> Command {
    std::fs::write(lost.path("name"), name).unwrap();
    let mut child = Command::new(std::env::current_exe().unwrap());
    child
        .args([
            "recover_kills::recovery",
            "--exact",
            "--ignored",
            "--nocapture",
        ])
        .arg("--test-threads=1")
        .env(DIRECTORY, lost.path(""));
    child
}

fn start(lost: &LostHsmFixture, name: &str) -> Child {
    let mut child = child(lost, name).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.as_mut().unwrap()).lines();
    let started = lines.find(|line| line.as_ref().unwrap().ends_with("start"));
    assert!(started.is_some(), "the child never started");
    child
}

fn print_flushed(line: &str) {
    let mut out = std::io::stdout().lock();
    writeln!(out, "\n{line}").unwrap();
    out.flush().unwrap();
}

mod slow {
    use super::*;

    #[test]
    fn a_recovery_killed_at_any_moment_is_not_done_or_done() {
        let mut lost = LostHsmFixture::new();
        write_for_children(&lost);
        let begun = Instant::now();
        assert!(start(&lost, "whole").wait().unwrap().success());
        let mut kills = KillSchedule::within(begun.elapsed());
        let mut round = 0;
        while let Some(delay) = kills.next() {
            round += 1;
            if round % ROUNDS_PER_TOKEN == 0 {
                lost.spare = SoftHsm::start();
                write_for_children(&lost);
            }
            let name = format!("round-{round}");
            kill_after(&mut start(&lost, &name), delay);
            let done = match StateDir::open(&lost.path(&format!("{name}-state"))) {
                Ok(state) => {
                    drop(state);
                    let opened = lost.recovered_commitments(&name);
                    assert_eq!(opened, lost.commitments, "killed after {delay:?}");
                    true
                }
                Err(StateError::Missing { .. }) => false,
                Err(error) => panic!("round {round}, killed after {delay:?}: {error}"),
            };
            kills.record_outcome(done);
        }
        // The leftovers of the killed recoveries do not block a later one.
        lost.plan = plan_for(&lost.backup, &lost.new_holders, &lost.spare, |text| text);
        lost.recover("last").unwrap();
        assert_eq!(lost.recovered_commitments("last"), lost.commitments);
    }

    #[test]
    fn a_disk_full_at_any_write_of_a_recovery_leaves_no_d_ta_and_nothing_half_done() {
        let lost = LostHsmFixture::new();
        write_for_children(&lost);
        let disk = FullDisk::new();
        let full = |at: usize| {
            let name = format!("full-{at}");
            let place = lost.path(&format!("{name}-"));
            disk.fill_at(at);
            let output = child(&lost, &name)
                .envs(disk.environment(place.to_str().unwrap()))
                .output()
                .unwrap();
            (name, output, disk.writes())
        };
        let (name, output, writes) = full(NEVER);
        assert!(output.status.success());
        assert_eq!(lost.recovered_commitments(&name), lost.commitments);
        assert!(writes > 20, "{writes} writes were seen");
        let step = match std::env::var_os("DTA_TEST_LONG") {
            Some(_) => 1,
            None => writes.div_ceil(12),
        };
        print_flushed(&format!("{writes} writes, every {step}. fails"));
        for at in (1..=writes).rev().step_by(step) {
            let (name, output, _) = full(at);
            let message = String::from_utf8_lossy(&output.stderr);
            if output.status.success() {
                // A write that no longer matters may fail: SQLite checkpoints its journal when it closes.
                assert_eq!(
                    lost.recovered_commitments(&name),
                    lost.commitments,
                    "write {at}"
                );
                continue;
            }
            for left in ["state", "out"] {
                let path = lost.path(&format!("{name}-{left}"));
                assert!(!path.exists(), "write {at}: {left} is left; {message}");
            }
        }
        lost.recover("last").unwrap();
        assert_eq!(lost.recovered_commitments("last"), lost.commitments);
    }
}
