//! Generated histories of a D-TA, with the real programs and SoftHSM2.
//!
//! A seed gives a list of [steps], which are what operators and bad luck do. A [history] runs them, while the [holders] do
//! exactly what the program prints. After each step, the [invariant] must hold: **the off-site backup, the HSMs and the
//! shares that the holders were told to keep restore the D-TA, and former holders open nothing.**
//!
//! `DTA_TEST_HISTORIES=7` or `=100-199` chooses the seeds, and `DTA_TEST_PROGRAM` another `dta`. A seed fixes the steps.
//! The authority also writes in the background, so a kill may come a little earlier or later in another run.

mod history;
mod holders;
mod invariant;
mod machine;
mod steps;

use std::ops::RangeInclusive;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;

use self::history::History;
use crate::reshares::reshare_faults::is_long_run;

const GATE_SEEDS: RangeInclusive<u64> = 1..=24;
const LONG_SEEDS: RangeInclusive<u64> = 1..=500;
/// A history spends half of its time waiting for processes and disks.
const HISTORIES_AT_ONCE: usize = 3;

#[test]
fn no_history_loses_a_d_ta_or_leaves_it_open_to_former_holders() {
    let seeds = Mutex::new(seeds());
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

/// Runs one history. After a failure it prints the seed, the steps so far, and the last commands with their output.
fn holds_for(seed: u64) -> bool {
    let directory = tempfile::tempdir_in("/dev/shm").unwrap();
    let mut taken = Vec::new();
    let outcome = catch_unwind(AssertUnwindSafe(|| {
        let mut history = History::begin(directory.path());
        for step in steps::generate(seed) {
            taken.push(format!("{step:?}"));
            history.take(step);
            history.check(step);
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

fn seeds() -> RangeInclusive<u64> {
    match std::env::var("DTA_TEST_HISTORIES") {
        Ok(chosen) => {
            let (first, last) = chosen.split_once('-').unwrap_or((&chosen, &chosen));
            first.parse().unwrap()..=last.parse().unwrap()
        }
        Err(_) if is_long_run() => LONG_SEEDS,
        Err(_) => GATE_SEEDS,
    }
}
