//! Makes busy parties pause briefly after an occasional party's turn.
//!
//! Going first in the queue is not enough. After its turn, a request still has to be logged, signed and passed through
//! the proxy, and during a flood it would find every core busy at each step. So parties with a backlog leave the cores
//! free for a moment. The pause is proportional to the turn, so cheap requests cannot slow anybody down.

use std::time::{Duration, Instant};

/// The core time that is left free, as a multiple of the turn's own time. A turn is a small part of its request.
const FACTOR: u32 = 48;
/// The longest pause. A request is answered within this time.
const MAX_PAUSE: Duration = Duration::from_millis(6);
/// A pause is followed by 1/`GAP` of its length without one, so no mix of requests can stop a busy party.
const GAP: u32 = 4;
/// A pause is recent for so many times its length after its end. Callers often send several requests in a row.
const RECENT: u32 = 4;

/// The latest pause.
#[derive(Debug)]
pub(super) struct BackpressurePause<P> {
    cause: P,
    end: Instant,
    /// The earliest start of the next pause.
    next: Instant,
    recent_until: Instant,
}

impl<P: Eq> BackpressurePause<P> {
    /// The pause after a turn of `cause` that `took` so long and ends `now`, on a machine with so many `cores`.
    pub(super) fn after(cause: P, took: Duration, now: Instant, cores: u32) -> Self {
        let length = (took.saturating_mul(FACTOR) / cores.max(1)).min(MAX_PAUSE);
        Self {
            cause,
            end: now + length,
            next: now + length + length / GAP,
            recent_until: now + length + length * RECENT,
        }
    }

    /// Whether another pause may start.
    pub(super) fn allows_next_pause(&self, now: Instant) -> bool {
        self.next <= now
    }

    /// Whether the occasional party may well send its next request now.
    pub(super) fn is_recent(&self, now: Instant) -> bool {
        now < self.recent_until
    }

    /// Until when a `party` with a backlog pauses. No party pauses for itself.
    pub(super) fn end_for(&self, party: &P, now: Instant) -> Option<Instant> {
        (now < self.end && self.cause != *party).then_some(self.end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The percentage of a second in which a busy party may work, beside a turn of `micros` every `period` microseconds.
    fn left(micros: u64, period: u64, cores: u32, cause: &'static str) -> usize {
        let start = Instant::now();
        let took = Duration::from_micros(micros);
        let mut lull = BackpressurePause::after(cause, took, start, cores);
        let free = (0..1_000_000).step_by(10).filter(|passed| {
            let now = start + Duration::from_micros(*passed);
            if passed % period == 0 && lull.allows_next_pause(now) {
                lull = BackpressurePause::after(cause, took, now, cores);
            }
            lull.end_for(&"busy", now).is_none()
        });
        free.count() / 1_000
    }

    #[test]
    fn a_busy_party_pauses_in_proportion_to_what_others_use() {
        assert_eq!(left(100, 500_000, 1, "stranger"), 99);
        assert_eq!(left(250, 100_000, 1, "customer"), 94);
        assert_eq!(left(250, 10_000, 2, "customer"), 40);
        assert_eq!(left(250, 10_000, 12, "customer"), 90);
    }

    #[test]
    fn a_pause_is_recent_in_proportion_to_its_turn_and_never_for_long() {
        let start = Instant::now();
        let millis = |micros| {
            let lull = BackpressurePause::after((), Duration::from_micros(micros), start, 2);
            let recent = |passed: &u64| lull.is_recent(start + Duration::from_millis(*passed));
            (0..1_000).filter(recent).count()
        };
        assert_eq!([25, 250, 9_000].map(millis), [3, 30, 30]);
    }

    #[test]
    fn a_busy_party_keeps_a_fifth_of_the_time_and_never_pauses_for_itself() {
        assert_eq!(left(100, 10, 1, "many others"), 19);
        assert_eq!(left(1_500, 10, 1, "busy"), 100);
    }
}
