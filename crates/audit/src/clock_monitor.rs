//! Checks the wall clock against the monotonic clock.
//!
//! Small differences are normal: NTP steps the clock, or the machine pauses for a snapshot. The log accepts up to five
//! minutes a day in total. An operator must confirm anything more.

use std::collections::VecDeque;

use crate::{AppendError, AuditEvent, ClockReading, Timestamp};

/// The clock steps of one day must add up to less than this.
const ALLOWANCE_MILLIS: u64 = 5 * 60 * 1000;
const DAY_MILLIS: u64 = 24 * 60 * 60 * 1000;
/// Smaller differences accumulate and do not count as steps yet, because the two clocks are not read at the same
/// instant.
const STEP_MILLIS: u64 = 1000;

#[derive(Debug)]
pub(crate) struct ClockMonitor {
    /// The reading at which the wall clock was last accepted.
    base: ClockReading,
    /// The last day's steps: the monotonic time and the size of each.
    steps: VecDeque<(u64, u64)>,
    /// The time of the log's last entry, if the clock was far behind it at startup and has not caught up yet.
    floor: Option<Timestamp>,
}

impl ClockMonitor {
    /// Starts watching a log opened at `now`, whose last entry was written at `last`.
    pub(crate) fn new(now: ClockReading, last: Timestamp) -> Self {
        let mut watch = Self::from_confirmed(now);
        match last.unix_millis().saturating_sub(now.wall.unix_millis()) {
            behind @ ..ALLOWANCE_MILLIS => watch.steps.push_back((now.monotonic_millis, behind)),
            _ => watch.floor = Some(last),
        }
        watch
    }

    /// Starts from a reading that an operator has confirmed.
    pub(crate) fn from_confirmed(base: ClockReading) -> Self {
        Self {
            base,
            steps: VecDeque::new(),
            floor: None,
        }
    }

    /// Whether a step was accepted after `reading` was taken. Another thread may have done so, and `reading` would then
    /// look like a step back.
    pub(crate) fn has_seen_later(&self, reading: ClockReading) -> bool {
        self.base.monotonic_millis > reading.monotonic_millis
    }

    /// Accepts a reading, or returns what is wrong with it.
    pub(crate) fn validate(&mut self, reading: ClockReading) -> Option<ClockFault> {
        let ClockReading {
            wall,
            monotonic_millis: now,
        } = reading;
        let fault = |kind, expected| {
            Some(ClockFault {
                kind,
                wall,
                expected,
            })
        };

        let elapsed = now.saturating_sub(self.base.monotonic_millis);
        let expected = self.base.wall.unix_millis().saturating_add(elapsed);
        let step = wall.unix_millis().abs_diff(expected);
        if step >= STEP_MILLIS {
            self.steps
                .retain(|(then, _)| now.saturating_sub(*then) < DAY_MILLIS);
            let taken: u64 = self.steps.iter().map(|(_, step)| step).sum();
            if taken.saturating_add(step) >= ALLOWANCE_MILLIS {
                return fault(
                    ClockFaultKind::Jumped,
                    Timestamp::from_unix_millis(expected),
                );
            }

            tracing::info!(millis = step, "accepted a small clock step");
            self.steps.push_back((now, step));
            self.base = reading;
        }

        self.floor.take_if(|floor| *floor <= wall);
        fault(ClockFaultKind::Behind, self.floor?)
    }
}

/// The wall clock cannot be right.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClockFault {
    kind: ClockFaultKind,
    wall: Timestamp,
    /// The earliest acceptable time if the clock is behind, or the approximate time if it jumped.
    pub(crate) expected: Timestamp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ClockFaultKind {
    Behind,
    Jumped,
}

impl ClockFault {
    /// The error that refuses an issuing event.
    pub(crate) fn error(self) -> AppendError {
        let Self { wall, expected, .. } = self;
        match self.kind {
            ClockFaultKind::Behind => AppendError::ClockBehind {
                wall,
                last: expected,
            },
            ClockFaultKind::Jumped => AppendError::ClockJumped { wall, expected },
        }
    }

    /// The event that records this fault.
    pub(crate) fn event(self) -> AuditEvent {
        let fault = match self.kind {
            ClockFaultKind::Behind => "behind",
            ClockFaultKind::Jumped => "jumped",
        };
        AuditEvent::ClockFault {
            wall: self.wall,
            expected: self.expected,
            fault: fault.to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: u64 = 1_795_200_000_000;

    /// A reading `millis` after the start, with the wall clock `off` seconds ahead.
    fn reading(millis: u64, off: i64) -> ClockReading {
        ClockReading {
            wall: Timestamp::from_unix_millis((START + millis).saturating_add_signed(off * 1000)),
            monotonic_millis: millis,
        }
    }

    fn kind(watch: &mut ClockMonitor, millis: u64, off: i64) -> Option<ClockFaultKind> {
        watch.validate(reading(millis, off)).map(|fault| fault.kind)
    }

    #[test]
    fn a_pause_every_night_never_adds_up() {
        let mut watch = ClockMonitor::from_confirmed(reading(0, 0));
        for night in 1..1_000 {
            assert_eq!(
                kind(&mut watch, night * DAY_MILLIS, 13 * night.cast_signed()),
                None
            );
        }
    }

    #[test]
    fn steps_in_both_directions_count_towards_five_minutes_a_day() {
        let mut watch = ClockMonitor::from_confirmed(reading(0, 0));
        assert_eq!(kind(&mut watch, 1, 200), None);
        assert_eq!(kind(&mut watch, 2, 101), None);
        assert_eq!(kind(&mut watch, 3, 102), Some(ClockFaultKind::Jumped));
        assert_eq!(kind(&mut watch, DAY_MILLIS + 2, 102), None);
        assert_eq!(
            kind(&mut watch, 9 * DAY_MILLIS, 402),
            Some(ClockFaultKind::Jumped)
        );
    }

    #[test]
    fn a_start_far_before_the_last_entry_waits_until_the_clock_is_there() {
        let mut watch = ClockMonitor::new(reading(0, 0), reading(0, 300).wall);
        assert_eq!(kind(&mut watch, 299_999, 0), Some(ClockFaultKind::Behind));
        assert_eq!(kind(&mut watch, 300_000, 0), None);
        let mut watch = ClockMonitor::new(reading(0, 0), reading(0, 299).wall);
        assert_eq!(kind(&mut watch, 0, 0), None);
    }
}
