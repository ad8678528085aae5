//! Limits one party's CPU use while others are active.
//!
//! Rotating turns is not enough. During a flood, an occasional request would find every core busy at each of its many
//! steps through two processes. So a party pauses between turns while others are active, which usually leaves them a
//! free core. A party that is alone never pauses.

use std::time::{Duration, Instant};

/// While others are active, a party gets 1/`PARTS` of the total core time.
const PARTS: u32 = 5;
/// How long a party counts as active after a turn.
const HERE: Duration = Duration::from_secs(1);
/// How much time a party may make up at once, since timers wake it a little late.
const CATCH_UP: Duration = Duration::from_millis(4);

/// The parties that had a turn recently.
#[derive(Debug)]
pub(super) struct Lately<P> {
    latest: Option<(P, Instant)>,
    /// The last turn of any party other than the latest.
    others: Option<Instant>,
}

impl<P> Lately<P> {
    /// No party has had a turn yet.
    pub(super) const fn nobody() -> Self {
        Self {
            latest: None,
            others: None,
        }
    }
}

impl<P: Clone + Eq> Lately<P> {
    /// Records a turn that ends `now`.
    pub(super) fn note(&mut self, party: &P, now: Instant) {
        match &mut self.latest {
            Some((latest, time)) if latest == party => *time = now,
            latest => self.others = latest.replace((party.clone(), now)).map(|(_, time)| time),
        }
    }

    /// Whether another party is active.
    pub(super) fn besides(&self, party: &P, now: Instant) -> bool {
        let last = match &self.latest {
            Some((latest, time)) if latest != party => Some(*time),
            _ => self.others,
        };
        last.is_some_and(|time| now.saturating_duration_since(time) <= HERE)
    }
}

/// When a party may have its next turn.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pace {
    next: Instant,
}

impl Pace {
    /// Allows a turn immediately.
    pub(super) fn from(now: Instant) -> Self {
        Self { next: now }
    }

    /// When the pause ends, if the party has to pause.
    pub(super) fn pause(self, now: Instant) -> Option<Instant> {
        (self.next > now).then_some(self.next)
    }

    /// Charges for a turn that ends `now` while others are waiting. `turns` is the number of concurrent turns.
    pub(super) fn charge(&mut self, took: Duration, now: Instant, turns: u32) {
        let earliest = now.checked_sub(CATCH_UP).unwrap_or(now);
        self.next = self.next.max(earliest) + took.saturating_mul(PARTS) / turns.max(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MILLI: Duration = Duration::from_millis(1);

    /// How many one-millisecond turns a flood gets in a second on `cores` cores.
    fn turns_within_a_second(cores: u32, others: bool) -> u32 {
        let start = Instant::now();
        let (mut lately, mut pace) = (Lately::nobody(), Pace::from(start));
        let (mut now, mut turns) = (start, 0);
        while now < start + 1000 * MILLI {
            if others {
                lately.note(&"other", now);
            }
            now = pace.pause(now).unwrap_or(now) + MILLI;
            turns += 1;
            lately.note(&"flood", now);
            if lately.besides(&"flood", now) {
                pace.charge(MILLI, now, cores);
            }
        }
        turns
    }

    #[test]
    fn a_party_has_its_part_of_the_cores_while_others_are_here_and_all_when_alone() {
        assert_eq!(turns_within_a_second(1, false), 1000);
        for cores in 1..=PARTS {
            // A flood of consecutive turns, which uses one core when it is alone.
            let part = 1000 * cores / PARTS;
            let turns = turns_within_a_second(cores, true);
            assert!(turns.abs_diff(part) <= 10, "{turns} on {cores} cores");
        }
    }

    #[test]
    fn who_had_no_turn_for_a_second_is_not_here_any_more() {
        let start = Instant::now();
        let mut lately = Lately::nobody();
        let turns = [
            ("one", 0),
            ("two", 1),
            ("one", 2),
            ("one", 1001),
            ("one", 1002),
        ];
        let had_company = turns.map(|(party, millis)| {
            let now = start + millis * MILLI;
            let company = lately.besides(&party, now);
            lately.note(&party, now);
            company
        });
        assert_eq!(had_company, [false, true, true, true, false]);
    }
}
