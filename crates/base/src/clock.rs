//! The machine's clocks, behind a trait so that tests can turn them back.

use rustix::time::ClockId;

use crate::time::Timestamp;

/// The monotonic clock that keeps counting during suspend. On macOS, `CLOCK_MONOTONIC` does.
#[cfg(target_os = "macos")]
const SINCE_BOOT: ClockId = ClockId::Monotonic;
#[cfg(not(target_os = "macos"))]
const SINCE_BOOT: ClockId = ClockId::Boottime;

/// One reading of both clocks, taken together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockReading {
    /// The wall clock.
    pub wall: Timestamp,
    /// Milliseconds on a monotonic clock that keeps counting during suspend.
    pub monotonic_millis: u64,
}

/// A source of time.
pub trait Clock: Send + Sync {
    /// Reads both clocks.
    fn now(&self) -> ClockReading;
}

/// The machine's clocks: `CLOCK_REALTIME` and, on Linux, `CLOCK_BOOTTIME`.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn now(&self) -> ClockReading {
        ClockReading {
            wall: Timestamp::from_unix_millis(read_millis(ClockId::Realtime)),
            monotonic_millis: read_millis(SINCE_BOOT),
        }
    }
}

fn read_millis(clock: ClockId) -> u64 {
    let reading = rustix::time::clock_gettime(clock);
    // A wall clock before 1970 reads as 1970, which the audit log refuses.
    let seconds = u64::try_from(reading.tv_sec).unwrap_or(0);
    seconds * 1000 + u64::try_from(reading.tv_nsec).unwrap_or(0) / 1_000_000
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_system_clock_is_past_the_day_this_was_written() {
        assert!(SystemClock.now().wall.to_string().as_str() > "2026-01-01");
    }
}
