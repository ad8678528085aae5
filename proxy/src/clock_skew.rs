//! Estimates the customers' time from their signed requests.
//!
//! If the local clock is wrong, every request is refused and nothing local shows why. The estimate only raises a
//! warning: customers must not set this machine's time.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use base::sync::lock;

/// How long a request contributes to the estimate.
const SAMPLE_LIFETIME: Duration = Duration::from_secs(600);
/// How many customers are sampled. That is enough to find a majority.
const MAX_CUSTOMERS: usize = 1_000;

/// Each customer's last `created`, and when it arrived.
#[derive(Debug, Default)]
pub(crate) struct ClockSkewEstimator(Mutex<HashMap<String, (u64, Instant)>>);

impl ClockSkewEstimator {
    pub(crate) fn record_sample(&self, customer: String, created: u64) {
        let mut seen = lock(&self.0);
        if seen.len() < MAX_CUSTOMERS || seen.contains_key(&customer) {
            seen.insert(customer, (created, Instant::now()));
        }
    }

    /// `now` is ahead of more than half of the customers by at least this many seconds (negative: behind). `None` with
    /// fewer than two customers.
    pub(crate) fn difference(&self, now: u64) -> Option<i64> {
        let mut seen = lock(&self.0);
        seen.retain(|_, (_, received)| received.elapsed() < SAMPLE_LIFETIME);

        let ahead = |(created, received): &(u64, Instant)| {
            now.cast_signed()
                .saturating_sub_unsigned(created.saturating_add(received.elapsed().as_secs()))
        };
        let mut all: Vec<_> = seen.values().map(ahead).collect();
        drop(seen);

        all.sort_unstable();
        (all.len() >= 2).then(|| 0.clamp(all[(all.len() - 1) / 2], all[all.len() / 2]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// In whole hours, so the test's running time does not matter.
    fn difference(ahead_of_each: &[i64]) -> Option<i64> {
        let clocks = ClockSkewEstimator::default();
        let now = 1_795_200_000_u64;
        for (customer, hours) in ahead_of_each.iter().enumerate() {
            clocks.record_sample(
                customer.to_string(),
                now.saturating_add_signed(-3_600 * hours),
            );
        }
        clocks
            .difference(now)
            .map(|seconds| (seconds + 1_800).div_euclid(3_600))
    }

    #[test]
    fn only_a_majority_of_several_customers_says_that_our_clock_is_off() {
        assert_eq!(difference(&[5]), None);
        assert_eq!(difference(&[5, 0]), Some(0));
        assert_eq!(difference(&[5, -5]), Some(0));
        assert_eq!(difference(&[5, 5, 0, 0, 0]), Some(0));
        assert_eq!(difference(&[5, 6]), Some(5));
        assert_eq!(difference(&[-5, -6, 0]), Some(-5));
    }
}
