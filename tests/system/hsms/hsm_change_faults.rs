//! Interrupts a change of HSMs at any moment. Afterwards the D-TA has the old HSMs or the new ones, each opens the same
//! secrets, and the next change works.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use hsm::HsmClient;
use hsm::harness::SoftHsm;
use test_support::full_disk::FullDisk;
use test_support::kills::{KillSchedule, MAX_KILLS_PER_DTA};

use crate::common::faulty_hsm::{kill_between_calls, watch_calls};
use crate::common::process::{self, CommandOutput};
use crate::common::seal_key_count;
use crate::reshares::reshare_faults::{SingleHolderDta, is_long_run};
use crate::reshares::reshare_two_hsms::started_hsm;

/// A D-TA with one holder, and an HSM that is repeatedly added and removed.
struct HsmChangeFaultFixture {
    solo: SingleHolderDta,
    second: SoftHsm,
    attempts: usize,
}

impl HsmChangeFaultFixture {
    fn new(name: &str, environment: &[(&str, &str)]) -> Self {
        Self {
            solo: SingleHolderDta::new(name, environment),
            second: started_hsm(),
            attempts: 0,
        }
    }

    /// The command that adds the second HSM, or removes it if present.
    fn change(&mut self) -> Command {
        self.attempts += 1;
        let dta = &self.solo.dta;
        let socket = self.second.socket().display().to_string();
        let (word, plan) = match &dta.hsms()[..] {
            [_] => (
                "add",
                dta.hsm_plan(&format!("--add --hsm-socket {socket:?}")),
            ),
            [_, second] => {
                let serial = second["serial"].as_str().unwrap();
                ("remove", dta.hsm_plan(&format!("--remove {serial:?}")))
            }
            other => panic!("{other:?}"),
        };
        let mut command = Command::new(process::dta());
        command.args(["hsm", word, &plan, "--hsm-socket", &socket]);
        command.args(["--out", &dta.arg(&format!("attempt-{}", self.attempts))]);
        command.args(["--socket", &dta.arg("operator.sock"), "--holder-key"]);
        command.arg(dta.holder_key(1));
        command.args(["--passphrase-file", &dta.arg("passphrase")]);
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        command
    }

    fn is_there(&self) -> bool {
        self.solo.dta.hsms().len() == 2
    }

    /// Checks that every HSM opens the same secrets, and that a removed HSM keeps no seal key.
    fn check(&mut self, what: &str) {
        assert_eq!(self.solo.issue(), self.solo.issued, "{what}");
        if !self.is_there() {
            CommandOutput::from(self.change().output().unwrap()).ok();
        }
        let hsms = self.solo.dta.hsms();
        let label = hsms[1]["key"].as_str().unwrap().to_owned();
        let client = HsmClient::connect(&self.second.socket()).unwrap();
        client.check_seal_key(&label).unwrap();
        self.open_with_second(what);
        CommandOutput::from(self.change().output().unwrap()).ok();
        assert_eq!(seal_key_count(&self.second), 0, "{what}");
        assert_eq!(seal_key_count(&self.solo.dta.hsm), 1, "{what}");
        assert!(self.solo.dta.status()["owed"].is_null(), "{what}");
        assert!(!self.is_there(), "{what}");
    }

    fn open_with_second(&mut self, what: &str) {
        let first = self.solo.dta.hsm.socket();
        let second = self.second.socket();
        for socket in [&second, &first] {
            self.solo.dta.restart_with(socket);
            self.solo.unlock();
            assert_eq!(self.solo.issue(), self.solo.issued, "{what}");
        }
        // Restart with the same environment.
        self.solo.restart();
        self.solo.unlock();
    }
}

#[test]
fn killed_at_random_moments_a_change_of_hsms_is_not_done_or_done() {
    let found = || HsmChangeFaultFixture::new("comings", &[]);
    let mut pair = found();
    let mut kills = KillSchedule::within(Duration::from_millis(500));
    let mut number = 0;
    while let Some(delay) = kills.next() {
        if number > 0 && number % MAX_KILLS_PER_DTA == 0 {
            assert_logged_in_full(&pair);
            pair = found();
        }
        let before = pair.is_there();
        let mut child = pair.change().spawn().unwrap();
        std::thread::sleep(delay);
        pair.solo.restart();
        child.wait().unwrap();
        pair.solo.unlock();
        kills.record_outcome(pair.is_there() != before);
        number += 1;
        if number % 10 == 0 {
            pair.check(&format!("kill {number}"));
        }
    }
    assert_logged_in_full(&pair);
}

/// The next process logged in full whatever the killed one could not.
fn assert_logged_in_full(pair: &HsmChangeFaultFixture) {
    let entries = pair.solo.dta.audit_entries();
    assert!(
        entries
            .iter()
            .all(|entry| entry["event"] != "change-recovered"),
        "{entries:?}"
    );
    pair.solo.dta.audit_verify().ok();
}

/// The steps that the authority logs. The test loses an HSM at each.
const STEPS: [&str; 7] = [
    "hsm: making the new keys",
    "hsm: the new keys are made",
    "hsm: opened",
    "hsm: a holder has signed",
    "hsm: the half of the lock is wrapped",
    "hsm: committing",
    "hsm: committed",
];

#[test]
fn either_hsm_lost_at_any_step_leaves_the_hsms_of_before_or_those_of_after() {
    let mut pair = HsmChangeFaultFixture::new("parted", &[]);
    watch_calls(&mut pair.second);
    watch_calls(&mut pair.solo.dta.hsm);
    for step in STEPS {
        for second_goes in [false, true] {
            let what = format!("{step}, second {second_goes}");
            let seen = pair.solo.dta.authority_log().len();
            let mut child = pair.change().spawn().unwrap();
            let started = Instant::now();
            while !pair.solo.dta.authority_log()[seen..].contains(step) {
                assert!(
                    started.elapsed() < Duration::from_secs(30),
                    "{what}: {}",
                    pair.solo.dta.authority_log()
                );
                std::thread::sleep(Duration::from_micros(200));
            }
            let lost = match second_goes {
                true => &mut pair.second,
                false => &mut pair.solo.dta.hsm,
            };
            kill_between_calls(lost);
            child.wait().unwrap();
            lost.start_with(process::dta()).unwrap();
            // Both the same process and a restarted one keep working.
            pair.solo.dta.operator("lock").ok();
            pair.solo.unlock();
            pair.check(&what);
        }
    }
    pair.solo.dta.audit_verify().ok();
}

#[test]
fn a_commit_of_hsms_that_is_written_and_not_synced_is_said_and_costs_no_key() {
    let disk = FullDisk::new();
    let mut pair = HsmChangeFaultFixture::new("wavering", &disk.authority_environment());
    for restarts_unsynced in [false, true] {
        let mut command = pair.change();
        disk.fail_syncs();
        let output = CommandOutput::from(command.output().unwrap());
        assert_ne!(output.code, 0, "{output:?}");
        let printed = output
            .stderr
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ");
        assert!(printed.contains("only a restart will show"), "{printed}");
        if restarts_unsynced {
            pair.solo.dta.authority.as_mut().unwrap().kill();
            disk.allow_syncs();
            pair.solo.start();
            pair.solo.unlock();
        } else {
            disk.allow_syncs();
            assert!(!pair.is_there(), "it was not done");
        }
        // If the log has the change, the added HSM has kept its keys.
        pair.check("not synced");
    }
    pair.solo.dta.audit_verify().ok();
}

#[test]
fn a_disk_that_is_full_at_any_write_leaves_the_hsms_of_before_or_those_of_after() {
    let disk = FullDisk::new();
    let mut pair = HsmChangeFaultFixture::new("cramped", &disk.authority_environment());
    let stride = if is_long_run() { 1 } else { 4 };
    let mut failed = 0;
    let mut limit = 1;
    loop {
        let before = pair.is_there();
        let mut command = pair.change();
        disk.fill_at(limit);
        let output = CommandOutput::from(command.output().unwrap());
        disk.make_room();
        pair.solo.restart();
        pair.solo.unlock();
        let done = pair.is_there() != before;
        assert!(done || output.code != 0, "{output:?}");
        failed += usize::from(!done);
        pair.check(&format!("write {limit}"));
        // Far beyond the last write nothing fails any more.
        if output.code == 0 && !output.stdout.contains("some steps are incomplete") {
            break;
        }
        limit += stride;
        assert!(limit < 400, "{output:?}");
    }
    println!("{failed} changes were not done, up to write {limit}");
    assert!(failed > 2, "{failed} failed");
    pair.solo.dta.audit_verify().ok();
}
