//! Throttles log messages that unauthenticated callers can trigger at will, and reports how often each occurred.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use base::sync::lock;

/// The minimum time between two messages.
const MIN_INTERVAL: Duration = Duration::from_secs(10);

/// Counts occurrences, and decides when to log them.
#[derive(Debug, Default)]
pub struct LogThrottle(Mutex<LogThrottleState>);

#[derive(Debug, Default)]
struct LogThrottleState {
    last_logged: Option<Instant>,
    unreported: u64,
}

impl LogThrottle {
    /// Counts one occurrence. If a message is due, returns the count since the last one.
    pub fn count(&self) -> Option<u64> {
        self.count_at(Instant::now())
    }

    fn count_at(&self, now: Instant) -> Option<u64> {
        // The state stays consistent, so a poisoned lock is safe to use.
        let mut state = lock(&self.0);
        state.unreported += 1;

        let quiet = |last_logged| now.saturating_duration_since(last_logged) < MIN_INTERVAL;
        if state.last_logged.is_some_and(quiet) {
            return None;
        }

        state.last_logged = Some(now);
        Some(std::mem::take(&mut state.unreported))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_is_said_at_once_and_the_next_ones_together() {
        let seldom = LogThrottle::default();
        let start = Instant::now();
        assert_eq!(seldom.count_at(start), Some(1));
        assert_eq!(seldom.count_at(start + MIN_INTERVAL / 2), None);
        assert_eq!(seldom.count_at(start + MIN_INTERVAL), Some(2));
        assert_eq!(seldom.count_at(start + MIN_INTERVAL), None);
    }
}
