//! Fills the disk at any write of a rotation or retirement. Afterwards the customer has the old master keys or the new
//! ones, every served key still issues, and the command can be repeated.
//!
//! The long mode tries every write. Otherwise it tries the first and 11 others, chosen by a printed seed.

use std::collections::BTreeMap;

use serde_json::Value;
use test_support::full_disk::{FullDisk, NEVER};

use crate::common::process::CommandOutput;
use crate::reshares::reshare_faults::{SeededRng, SingleHolderDta, is_long_run};

const ROTATE: [&str; 3] = ["customer", "rotate", "acme"];

/// A D-TA whose disk fills up on demand.
struct FullDiskDta {
    solo: SingleHolderDta,
    disk: FullDisk,
}

/// Version, state and commitment.
type MasterKeySummary = (String, String, String);

impl FullDiskDta {
    fn new(name: &str) -> Self {
        let disk = FullDisk::new();
        Self {
            solo: SingleHolderDta::new(name, &disk.authority_environment()),
            disk,
        }
    }

    /// Runs a command with the disk full from write `at` on. Also returns the number of writes.
    fn run_at(&self, at: usize, command: &[&str]) -> (CommandOutput, usize) {
        self.disk.fill_at(at);
        let output = self.solo.dta.operator(command);
        self.disk.make_room();
        (output, self.disk.writes())
    }

    /// Restarts the D-TA on a working disk, and unlocks it.
    fn start_anew(&mut self) {
        self.solo.restart();
        self.solo.unlock();
    }

    /// Rotates the key on a working disk, and returns the number of writes.
    fn rotate(&self) -> usize {
        let (output, writes) = self.run_at(NEVER, &ROTATE);
        output.ok();
        writes
    }

    /// Retires the latest key, with the disk full from write `at` on.
    fn retire_at(&self, at: usize) -> (CommandOutput, usize) {
        let key = self.served().pop().unwrap();
        self.run_at(
            at,
            &[
                "customer",
                "retire",
                "acme",
                &key,
                "--yes",
                &key,
                "--even-if-in-use",
            ],
        )
    }

    fn report(&self) -> Value {
        let shown = self.solo.dta.operator("customer show acme --json");
        serde_json::from_str(&shown.ok()).unwrap()
    }

    /// The customer's master keys, the oldest first.
    fn keys(&self) -> Vec<MasterKeySummary> {
        let report = self.report();
        let keys = report["keys"].as_array().unwrap().iter();
        let text = |key: &Value, field: &str| key[field].as_str().unwrap().to_owned();
        keys.map(|key| {
            (
                text(key, "key"),
                text(key, "state"),
                text(key, "commitment"),
            )
        })
        .collect()
    }

    fn served(&self) -> Vec<String> {
        let served = self.keys().into_iter().filter(|key| key.1 != "retired");
        served.map(|key| key.0).collect()
    }

    /// Pins the keys now served. Each must issue a client share whose proof verifies against its commitment, and k1
    /// must give the same share as before.
    fn check(&self, what: &str) {
        let customer = &self.solo.customer;
        customer.pin_again(&[&self.solo.dta], "");
        let mut shares = BTreeMap::new();
        for key in self.served() {
            let identity = &self.solo.identity;
            let line = format!("client-share --identity {identity:?} --key {key:?} --raw");
            let share = customer.request(&line).ok().trim().to_owned();
            assert!(shares.insert(share, key).is_none(), "{what}: {shares:?}");
        }
        let first = shares.iter().find(|(_, key)| *key == "k1").unwrap().0;
        assert_eq!(first, self.solo.issued.as_str().unwrap(), "{what}");
    }

    /// Goes back to serving only k1.
    fn take_back(&self) {
        for key in self.served().iter().filter(|key| *key != "k1") {
            let retire = format!("customer retire acme {key:?} --yes {key:?} --even-if-in-use");
            self.solo.dta.operator(&retire).ok();
        }
        assert_eq!(self.served(), ["k1"]);
    }

    /// How often a start found a change that was missing from the log.
    fn recovered(&self) -> usize {
        let entries = self.solo.dta.audit_entries();
        let recovered = entries
            .iter()
            .filter(|entry| entry["event"] == "change-recovered");
        recovered.count()
    }
}

/// Which write fails next: each in turn, or one picked from the last run's writes.
struct WriteFailureSchedule {
    rng: SeededRng,
    round: usize,
}

impl WriteFailureSchedule {
    fn new() -> Self {
        let rng = SeededRng::new();
        let round = 0;
        Self { rng, round }
    }

    fn next(&mut self, writes: usize) -> Option<usize> {
        assert!(writes > 5, "{writes} writes were seen");
        self.round += 1;
        match is_long_run() {
            // The authority's other writes vary from run to run.
            true => Some(self.round).filter(|at| *at <= writes + 3),
            false if self.round == 1 => Some(1),
            false => (self.round <= 12).then(|| 1 + self.rng.below(writes as u64) as usize),
        }
    }
}

/// Checks the message of a command that failed on a full disk.
#[track_caller]
fn assert_reports_outcome(output: &CommandOutput, done: bool, what: &str) {
    let printed = output
        .stderr
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ");
    let (code, wanted) = match done {
        true => (
            7,
            "the change was made, but could not be written to the audit log",
        ),
        false => (
            1,
            "the disk is full: changing the registry in state.db failed",
        ),
    };
    assert_eq!(output.code, code, "{what}");
    let is_unsigned =
        output.code == 7 && printed.contains("the operation succeeded, but no checkpoint covers");
    assert!(printed.contains(wanted) || is_unsigned, "{what}");
    assert!(printed.contains("try: "), "{what}");
}

#[test]
fn a_disk_that_is_full_at_any_write_of_a_rotation_leaves_the_keys_of_before_or_those_of_after() {
    let mut cramped = FullDiskDta::new("rotating");
    let mut writes = cramped.rotate();
    let mut moments = WriteFailureSchedule::new();
    let mut not_done = 0;
    let mut done = 0;
    let mut unlogged = 0;
    while let Some(at) = moments.next(writes) {
        cramped.take_back();
        let before = cramped.keys();
        let (output, _) = cramped.run_at(at, &ROTATE);
        cramped.start_anew();
        let after = cramped.keys();
        let what = format!("write {at} of {writes}: {output:?}");
        if after.len() == before.len() {
            assert_eq!(after, before, "{what}");
            assert_reports_outcome(&output, false, &what);
            not_done += 1;
        } else {
            assert_eq!(after.len(), before.len() + 1, "{what}");
            assert_eq!(cramped.served().len(), 2, "{what}");
            assert_eq!(after.last().unwrap().1, "live", "{what}");
            if output.code != 0 {
                assert_reports_outcome(&output, true, &what);
            }
            let is_signed = was_signed(&cramped, "master-key-created");
            assert!(is_signed || output.code != 0, "{what}");
            unlogged += usize::from(!is_signed);
            done += 1;
        }
        cramped.check(&what);
        writes = cramped.rotate();
        assert_eq!(cramped.keys().len(), after.len() + 1, "{what}");
        cramped.check(&what);
    }
    println!(
        "{writes} writes: {not_done} times not done, {done} times done, {unlogged} of them not logged at once"
    );
    assert!(not_done > 0);
    assert_eq!(cramped.recovered(), unlogged);
    cramped.solo.dta.audit_verify().ok();
}

#[test]
fn a_disk_that_is_full_at_any_write_of_a_retirement_leaves_the_key_in_service_or_retired() {
    let mut cramped = FullDiskDta::new("retiring");
    cramped.rotate();
    let (output, mut writes) = cramped.retire_at(NEVER);
    output.ok();
    let mut moments = WriteFailureSchedule::new();
    let mut not_done = 0;
    let mut done = 0;
    let mut unlogged = 0;
    while let Some(at) = moments.next(writes) {
        cramped.rotate();
        let before = cramped.keys();
        let (output, _) = cramped.retire_at(at);
        cramped.start_anew();
        let what = format!("write {at} of {writes}: {output:?}");
        if cramped.served().len() == 2 {
            assert_eq!(cramped.keys(), before, "{what}");
            assert_reports_outcome(&output, false, &what);
            not_done += 1;
        } else {
            assert_eq!(cramped.served(), ["k1"], "{what}");
            if output.code != 0 {
                assert_reports_outcome(&output, true, &what);
            }
            unlogged += usize::from(!was_signed(&cramped, "master-key-retired"));
            done += 1;
            cramped.rotate();
        }
        cramped.check(&what);
        let (output, seen) = cramped.retire_at(NEVER);
        output.ok();
        writes = seen;
        cramped.check(&what);
    }
    println!(
        "{writes} writes: {not_done} times not retired, {done} times retired, {unlogged} of them not logged at once"
    );
    assert!(not_done > 0);
    assert_eq!(cramped.recovered(), unlogged);
    cramped.solo.dta.audit_verify().ok();
}

/// Whether the last start found the last change's entry covered by a checkpoint.
fn was_signed(cramped: &FullDiskDta, event: &str) -> bool {
    let entries = cramped.solo.dta.audit_entries();
    let last = |event: &str| entries.iter().rfind(|entry| entry["event"] == event);
    let start = last("start").unwrap();
    let change = last(event).unwrap();
    let signed = start["unsigned"].as_u64().unwrap_or(u64::MAX);
    change["generation"] == start["generation"] && change["index"].as_u64().unwrap() < signed
}
