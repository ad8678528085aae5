//! Generated histories of a D-TA, with the real programs and SoftHSM2.
//!
//! A seed gives a list of [steps], which are what operators and bad luck do. A [history] runs them, while the [holders] do
//! exactly what the program prints. After each step, the [invariant] must hold: **every backup that ever reached the
//! [destination] restores with an HSM and what the holders were told to keep, and former holders open none.**
//!
//! In each unlock, reshare and change of HSMs, the seed also decides who comes to the keyboard and who answers from home.
//!
//! The long run takes 500 seeds, and any other run a sample of them.
//! `DTA_TEST_HISTORIES=7` or `=100-199` chooses the seeds, and `DTA_TEST_PROGRAM` another `dta`. A seed fixes the steps.
//! The authority also writes in the background, so a kill may come a little earlier or later in another run.

mod destination;
mod history;
mod holders;
mod invariant;
mod locks;
mod machine;
mod restore;
mod steps;

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;

use self::history::History;
use crate::common::sample::{shuffled, shuffled_by};
use crate::reshares::reshare_faults::is_long_run;

const SEEDS: RangeInclusive<u64> = 1..=500;
const MIN_SAMPLED_HISTORIES: usize = 6;
/// A history spends half of its time waiting for processes and disks.
const HISTORIES_AT_ONCE: usize = 3;

#[test]
fn no_history_loses_a_d_ta_or_leaves_it_open_to_former_holders() {
    let seeds = Mutex::new(seeds().into_iter());
    let next_seed = || seeds.lock().unwrap().next();
    let failed = Mutex::new(Vec::new());

    std::thread::scope(|scope| {
        for _ in 0..HISTORIES_AT_ONCE {
            scope.spawn(|| {
                while let Some(seed) = next_seed() {
                    if !holds_for(seed) {
                        failed.lock().unwrap().push(seed);
                    }
                }
            });
        }
    });

    let failed = failed.into_inner().unwrap();
    assert!(failed.is_empty(), "these seeds have failed: {failed:?}");
}

#[test]
fn every_sample_has_every_kind_of_step_and_differs_from_the_others() {
    let all_kinds = BTreeSet::from_iter(SEEDS.flat_map(kinds_of_step));
    for kind in ["Forget", "Drill", "Restore", "KeepsOldState", "FailedSync"] {
        assert!(all_kinds.contains(kind), "{kind}");
    }

    let samples = ["1", "2", "3", "4"].map(|commit| sample(shuffled_by(commit, SEEDS)));
    for seeds in &samples {
        let kinds = seeds.iter().copied().flat_map(kinds_of_step);
        assert_eq!(BTreeSet::from_iter(kinds), all_kinds, "{seeds:?}");
    }
    assert_eq!(BTreeSet::from(samples).len(), 4);
}

/// Runs one history. After a failure it prints the seed, the steps so far, and the last commands with their output.
fn holds_for(seed: u64) -> bool {
    let directory = tempfile::tempdir_in("/dev/shm").unwrap();
    let mut taken = Vec::new();
    let outcome = catch_unwind(AssertUnwindSafe(|| {
        let mut history = History::begin(directory.path(), seed);
        for step in steps::generate(seed) {
            taken.push(format!("{step:?}"));
            history.take(step);
            history.check();
        }

        taken.push("the end, without bad luck".to_owned());
        history.end();
    }));

    if let Err(panic) = &outcome {
        println!(
            "\n{}\nDTA_TEST_HISTORIES={seed} has failed after these steps:\n  {}\n{}\n",
            machine::last_commands(directory.path()),
            taken.join("\n  "),
            panic.downcast_ref::<String>().map_or("", String::as_str),
        );
    }
    outcome.is_ok()
}

fn seeds() -> Vec<u64> {
    match std::env::var("DTA_TEST_HISTORIES") {
        Ok(chosen) => {
            let (first, last) = chosen.split_once('-').unwrap_or((&chosen, &chosen));
            Vec::from_iter(first.parse().unwrap()..=last.parse().unwrap())
        }
        Err(_) if is_long_run() => Vec::from_iter(SEEDS),
        Err(_) => sample(shuffled(SEEDS)),
    }
}

/// The first few seeds, and each later one that brings a new kind of step. So the assertions of every step run.
fn sample(seeds: Vec<u64>) -> Vec<u64> {
    let mut chosen = Vec::new();
    let mut covered = BTreeSet::new();
    for seed in seeds {
        let kinds = kinds_of_step(seed);
        if chosen.len() < MIN_SAMPLED_HISTORIES || !kinds.is_subset(&covered) {
            chosen.push(seed);
            covered.extend(kinds);
        }
    }
    chosen
}

/// The names of the steps, operations and kinds of luck in a history.
fn kinds_of_step(seed: u64) -> BTreeSet<String> {
    let steps = format!("{:?}", steps::generate(seed));
    let names = steps.split(|c: char| !c.is_alphabetic());
    names.map(str::to_owned).collect()
}
