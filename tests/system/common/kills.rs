//! Picks random moments to kill a process, some before its work is done and some after, on a machine of any speed.
//! Shared by the kill tests of all crates.
//!
//! 50 kills, or 1,000 with `DTA_TEST_LONG`, and more until both cases have occurred. The seed is printed.

#![allow(clippy::unwrap_used, clippy::print_stdout)]

use std::process::Child;
use std::time::{Duration, Instant};

/// No process that these tests kill runs longer than this.
const LONGEST: Duration = Duration::from_secs(60);

/// The kill times. Each depends on whether the earlier ones were early or late.
pub(crate) struct Kills {
    /// The upper bound for the next delay.
    within: Duration,
    random: u64,
    before: u32,
    after: u32,
}

impl Kills {
    /// For work that takes about `usual`. A wrong guess only costs a few extra kills.
    pub(crate) fn within(usual: Duration) -> Self {
        let mut seed = [0; 8];
        getrandom::fill(&mut seed).unwrap();
        let random = u64::from_le_bytes(seed) | 1;
        println!("seed {random}");
        Self {
            within: usual,
            random,
            before: 0,
            after: 0,
        }
    }

    /// How long the next process may live. `None` once there have been enough early and late kills.
    pub(crate) fn next(&mut self) -> Option<Duration> {
        let enough = match std::env::var_os("DTA_TEST_LONG") {
            Some(_) => 1_000,
            None => 50,
        };
        let Self { before, after, .. } = *self;
        if before + after >= enough && before > 0 && after > 0 {
            println!("{before} kills came before it was done, {after} after");
            return None;
        }
        assert!(
            before + after < 4 * enough,
            "{before} kills came before it was done and {after} after: one side was never seen"
        );
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        let part = f64::from((self.random >> 32) as u32) / f64::from(u32::MAX);
        Some(self.within.mul_f64(part))
    }

    /// Records whether the last kill was early or late. After a late kill the next tends to come sooner, and after an
    /// early one later.
    pub(crate) fn fell(&mut self, done: bool) {
        let (side, times) = match done {
            true => (&mut self.after, 0.8),
            false => (&mut self.before, 1.25),
        };
        *side += 1;
        let least = Duration::from_micros(100);
        self.within = self.within.mul_f64(times).clamp(least, LONGEST);
    }
}

/// Kills the child after `delay` unless it has already exited, and waits for it.
pub(crate) fn kill_after(child: &mut Child, delay: Duration) {
    let until = Instant::now() + delay;
    while Instant::now() < until && child.try_wait().unwrap().is_none() {
        std::thread::sleep(Duration::from_micros(200));
    }
    // Killing fails if the child has already exited.
    let _ = child.kill();
    child.wait().unwrap();
}
