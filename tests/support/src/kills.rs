//! Picks random moments to kill a process. The kill tests of all crates share it.
//!
//! [`KillSchedule`] is for work that ends, and [`kill_delays`] for a process that works until it is killed.

#![allow(clippy::print_stdout)]

use std::ops::Range;
use std::process::Child;
use std::time::{Duration, Instant};

/// No process that these tests kill runs longer than this.
const MAX_RUN_TIME: Duration = Duration::from_secs(60);

/// After so many kills a new D-TA takes over. One with hundreds of ceremonies is like no real one, and slow.
pub const MAX_KILLS_PER_DTA: usize = 100;

/// Kills some runs before their work is done and some after, on a machine of any speed. There are 10 kills, or 1,000
/// with `DTA_TEST_LONG`, and more until both cases have occurred.
pub struct KillSchedule {
    /// The upper bound for the next delay.
    within: Duration,
    before: usize,
    after: usize,
}

impl KillSchedule {
    /// For work that takes about `usual`. A wrong guess only costs a few extra kills.
    pub fn within(usual: Duration) -> Self {
        Self {
            within: usual,
            before: 0,
            after: 0,
        }
    }

    /// How long the next process may live. `None` once there have been enough early and late kills.
    #[allow(
        clippy::should_implement_trait,
        reason = "a `for` loop could not call `fell`"
    )]
    pub fn next(&mut self) -> Option<Duration> {
        let enough = rounds(10, 1_000);
        let Self { before, after, .. } = *self;
        if before + after >= enough && before > 0 && after > 0 {
            println!("{before} kills came before it was done, {after} after");
            return None;
        }
        assert!(
            before + after < enough + 190,
            "{before} kills came before it was done and {after} after: one side was never seen"
        );
        Some(random_delay(self.within))
    }

    /// Records whether the last kill was early or late. After a late kill the next tends to come sooner, and after an
    /// early one later.
    pub fn record_outcome(&mut self, done: bool) {
        let (side, times) = match done {
            true => (&mut self.after, 0.8),
            false => (&mut self.before, 1.25),
        };
        *side += 1;
        let least = Duration::from_micros(100);
        self.within = self.within.mul_f64(times).clamp(least, MAX_RUN_TIME);
    }
}

/// The delays of `usual` kills, or of `long` with `DTA_TEST_LONG`. Each is within these milliseconds.
pub fn kill_delays(
    usual: usize,
    long: usize,
    millis: Range<u64>,
) -> impl ExactSizeIterator<Item = Duration> {
    let earliest = Duration::from_millis(millis.start);
    let span = Duration::from_millis(millis.end) - earliest;
    (0..rounds(usual, long)).map(move |_| earliest + random_delay(span))
}

/// A random delay. No seed could repeat a kill, so a failed test shows the delay itself.
pub fn random_delay(within: Duration) -> Duration {
    let part = f64::from(getrandom::u32().unwrap()) / f64::from(u32::MAX);
    let delay = within.mul_f64(part);
    println!("a kill at {delay:?} of {within:?}");
    delay
}

fn rounds(usual: usize, long: usize) -> usize {
    if std::env::var_os("DTA_TEST_LONG").is_some() {
        long
    } else {
        usual
    }
}

/// Kills the child after `delay` unless it has already exited, and waits for it.
pub fn kill_after(child: &mut Child, delay: Duration) {
    let until = Instant::now() + delay;
    while Instant::now() < until && child.try_wait().unwrap().is_none() {
        std::thread::sleep(Duration::from_micros(200));
    }
    // Killing fails if the child has already exited.
    let _ = child.kill();
    child.wait().unwrap();
}
