//! Throttles log messages that unauthenticated callers can trigger at will, and reports how often each occurred.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use base::sync::lock;

/// The minimum time between two messages.
const PAUSE: Duration = Duration::from_secs(10);

/// Counts occurrences, and decides when to log them.
#[derive(Debug, Default)]
pub struct Seldom(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    said: Option<Instant>,
    untold: u64,
}

impl Seldom {
    /// Counts one occurrence. If a message is due, returns the count since the last one.
    pub fn count(&self) -> Option<u64> {
        self.count_at(Instant::now())
    }

    fn count_at(&self, now: Instant) -> Option<u64> {
        // The state stays consistent, so a poisoned lock is safe to use.
        let mut state = lock(&self.0);
        state.untold += 1;

        let quiet = |said| now.saturating_duration_since(said) < PAUSE;
        if state.said.is_some_and(quiet) {
            return None;
        }

        state.said = Some(now);
        Some(std::mem::take(&mut state.untold))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_is_said_at_once_and_the_next_ones_together() {
        let seldom = Seldom::default();
        let start = Instant::now();
        assert_eq!(seldom.count_at(start), Some(1));
        assert_eq!(seldom.count_at(start + PAUSE / 2), None);
        assert_eq!(seldom.count_at(start + PAUSE), Some(2));
        assert_eq!(seldom.count_at(start + PAUSE), None);
    }
}
