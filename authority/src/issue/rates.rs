//! All customer rate limits: one token bucket per customer and operation.
//!
//! A bucket holds the policy's `burst` and refills at `per_minute`. Each share or permit costs one token. Buckets use
//! the monotonic clock, so setting the wall clock has no effect. They live in memory and are full after a restart, but
//! every restart needs a quorum. One more bucket per customer limits how many refusals are logged individually.

use std::collections::HashMap;
use std::fmt;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use base::sync::lock;
use state::{CustomerId, Operation, Policy, Rate};
use wire::{Problem, ProblemType};

/// How many of a customer's refusals are logged individually. The rest are counted.
const REFUSALS: (u64, u64) = (600, 600);
/// Buckets count in fractions of a token, this many per token. A rate of N per minute then adds N each millisecond.
const TOKEN: u64 = 60_000;

/// The rate limit for changes to revocations, which each cost a disk write, and for a customer's requests for its own
/// details and for the log.
const CHANGES: (u32, u32) = (600, 1_000);

/// The kinds of request that have their own bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Meter {
    /// Issuing shares or permits.
    Operation(Operation),
    /// Revoking and lifting.
    Revocations,
    /// Signed requests for the caller's own details.
    Introductions,
    /// Signed requests that read the audit log.
    Readings,
    Refusals,
}

impl Meter {
    /// The rate that applies under a policy.
    pub(crate) fn rate(self, policy: &Policy) -> Rate {
        match self {
            Self::Operation(operation) => policy.rate(operation),
            Self::Revocations | Self::Introductions | Self::Readings | Self::Refusals => {
                Rate::new(CHANGES.0, CHANGES.1).expect("two numbers within the range")
            }
        }
    }
}

impl fmt::Display for Meter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Operation(operation) => operation.fmt(f),
            Self::Revocations => f.write_str("revocation"),
            Self::Introductions => f.write_str("authority"),
            Self::Readings => f.write_str("log"),
            Self::Refusals => f.write_str("refusal"),
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Rates(Mutex<HashMap<CustomerId, HashMap<Meter, Bucket>>>);

/// The state of a customer's rate limit, as reported in the reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Standing {
    meter: Meter,
    rate: Rate,
    /// Whole tokens that are left.
    left: u64,
    /// Seconds until the next token. After a refusal, seconds until the bucket has enough for the request.
    more_in: u64,
}

impl Rates {
    /// Takes `tokens` from a customer's bucket for an operation, all or none. `rate` comes from the policy.
    ///
    /// # Errors
    /// `rate-limited` with `Retry-After` and the bucket's state; `too-large` for more than a full bucket holds.
    pub(crate) fn take(
        &self,
        customer: &CustomerId,
        (meter, rate): (Meter, Rate),
        tokens: u32,
        now: Instant,
    ) -> Result<Standing, (Problem, Option<Standing>)> {
        let fill = u64::from(rate.per_minute());
        let burst = u64::from(rate.burst());
        let tokens = u64::from(tokens);
        if tokens > burst {
            let detail =
                format!("{tokens} requested at once; this customer's rate limit allows {burst}");
            return Err((Problem::new(ProblemType::TooLarge, detail), None));
        }

        self.with(customer, meter, (fill, burst), now, |bucket| {
            let taken = bucket.take(tokens);
            let missing = if taken {
                TOKEN - bucket.content % TOKEN
            } else {
                tokens * TOKEN - bucket.content
            };
            let standing = Standing {
                meter,
                rate,
                left: bucket.content / TOKEN,
                more_in: missing.div_ceil(fill).div_ceil(1_000),
            };
            if taken {
                return Ok(standing);
            }

            let detail = format!(
                "{meter}: the limit is {} a minute and {burst} at once; {} are left now",
                rate.per_minute(),
                standing.left
            );
            let wait = u32::try_from(standing.more_in).unwrap_or(u32::MAX).max(1);
            let problem = Problem::new(ProblemType::RateLimited, detail).with_retry_after(wait);
            Err((problem, Some(standing)))
        })
    }

    /// Whether this customer's next refusal gets its own log entry.
    pub(crate) fn logs_refusal(&self, customer: &CustomerId, now: Instant) -> bool {
        self.with(customer, Meter::Refusals, REFUSALS, now, |bucket| {
            bucket.take(1)
        })
    }

    fn with<T>(
        &self,
        customer: &CustomerId,
        meter: Meter,
        (fill, burst): (u64, u64),
        now: Instant,
        ask: impl FnOnce(&mut Bucket) -> T,
    ) -> T {
        // The buckets stay consistent, so a poisoned lock is safe to use.
        let mut buckets = lock(&self.0);
        if !buckets.contains_key(customer) {
            buckets.insert(customer.clone(), HashMap::new());
        }

        let of = buckets.get_mut(customer).expect("it was just made");
        let bucket = of.entry(meter).or_insert(Bucket {
            content: burst * TOKEN,
            at: now,
        });
        bucket.fill(fill, burst, now);
        ask(bucket)
    }
}

impl Standing {
    /// The fields `RateLimit-Policy` and `RateLimit` (draft-ietf-httpapi-ratelimit-headers-10). The quota is the burst,
    /// and the window is the time that an empty bucket takes to fill. They are unsigned, and only informative.
    pub(crate) fn fields(&self) -> [(&'static str, String); 2] {
        let name = self.meter;
        let rate = self.rate;
        let window = u64::from(rate.burst()) * 60;
        let window = window.div_ceil(u64::from(rate.per_minute()));

        [
            (
                "ratelimit-policy",
                format!("\"{name}\";q={};w={window}", rate.burst()),
            ),
            (
                "ratelimit",
                format!("\"{name}\";r={};t={}", self.left, self.more_in),
            ),
        ]
    }
}

#[derive(Debug)]
struct Bucket {
    /// In fractions of a token.
    content: u64,
    /// When `content` was last updated.
    at: Instant,
}

impl Bucket {
    /// Refills for the whole milliseconds since the last fill, at the current policy's rate.
    fn fill(&mut self, per_minute: u64, burst: u64, now: Instant) {
        let since = now.saturating_duration_since(self.at).as_millis();
        let since = u64::try_from(since).unwrap_or(u64::MAX);
        self.at += Duration::from_millis(since);

        let content = self
            .content
            .saturating_add(per_minute.saturating_mul(since));
        self.content = content.min(burst * TOKEN);
    }

    fn take(&mut self, tokens: u64) -> bool {
        let left = self.content.checked_sub(tokens * TOKEN);
        self.content = left.unwrap_or(self.content);
        left.is_some()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    const SHARES: Meter = Meter::Operation(Operation::ClientShare);
    const PERMITS: Meter = Meter::Operation(Operation::TimePermit);

    fn acme() -> CustomerId {
        "acme".parse().unwrap()
    }

    fn rate(per_minute: u32, burst: u32) -> Rate {
        Rate::new(per_minute, burst).unwrap()
    }

    #[test]
    fn a_burst_is_given_at_once_and_then_as_fast_as_the_rate() {
        let rates = Rates::default();
        let start = Instant::now();
        let take = |tokens, millis| {
            let now = start + Duration::from_millis(millis);
            rates.take(&acme(), (SHARES, rate(60, 3)), tokens, now)
        };
        for left in [2, 1, 0] {
            assert_eq!(take(1, 0).unwrap().left, left);
        }
        let (problem, standing) = take(1, 0).unwrap_err();
        assert_eq!(problem.kind(), ProblemType::RateLimited);
        assert_eq!(
            problem.detail(),
            "client-share: the limit is 60 a minute and 3 at once; 0 are left now"
        );
        assert_eq!(problem.retry_after(), Some(1));
        assert_eq!(
            standing.unwrap().fields(),
            [
                ("ratelimit-policy", "\"client-share\";q=3;w=3".to_owned()),
                ("ratelimit", "\"client-share\";r=0;t=1".to_owned()),
            ]
        );
        assert!(take(1, 999).is_err());
        assert!(take(1, 1_000).is_ok());
        assert_eq!(
            take(1, 3_600_000).unwrap().left,
            2,
            "never more than the burst"
        );
    }

    #[test]
    fn permits_take_a_token_each_all_or_none() {
        let rates = Rates::default();
        let now = Instant::now();
        let take = |tokens| rates.take(&acme(), (PERMITS, rate(600, 100)), tokens, now);
        assert_eq!(take(70).unwrap().left, 30);
        let (problem, _) = take(31).unwrap_err();
        assert_eq!(problem.retry_after(), Some(1));
        assert_eq!(take(30).unwrap().left, 0);
        let (problem, _) = take(100).unwrap_err();
        assert_eq!(problem.retry_after(), Some(10));
        let (problem, _) = take(101).unwrap_err();
        assert_eq!(problem.kind(), ProblemType::TooLarge);
        assert_eq!(
            problem.detail(),
            "101 requested at once; this customer's rate limit allows 100"
        );
    }

    #[test]
    fn customers_and_operations_do_not_share_a_bucket_and_a_new_rate_counts_at_once() {
        let rates = Rates::default();
        let now = Instant::now();
        let beta: CustomerId = "beta".parse().unwrap();
        let one = rate(1, 1);
        assert!(rates.take(&acme(), (SHARES, one), 1, now).is_ok());
        assert!(rates.take(&acme(), (SHARES, one), 1, now).is_err());
        assert!(rates.take(&acme(), (PERMITS, one), 1, now).is_ok());
        assert!(rates.take(&beta, (SHARES, one), 1, now).is_ok());
        let second = now + Duration::from_secs(1);
        assert!(
            rates
                .take(&acme(), (SHARES, rate(60, 5)), 1, second)
                .is_ok()
        );
    }

    #[test]
    fn an_earlier_moment_fills_nothing_and_takes_nothing_away() {
        let rates = Rates::default();
        let start = Instant::now();
        let later = start + Duration::from_secs(60);
        let one = (SHARES, rate(60, 1));
        assert!(rates.take(&acme(), one, 1, later).is_ok());
        assert!(rates.take(&acme(), one, 1, start).is_err());
        assert!(
            rates
                .take(&acme(), one, 1, later + Duration::from_secs(1))
                .is_ok()
        );
    }

    #[test]
    fn however_many_are_refused_ten_a_second_are_logged_one_by_one() {
        let rates = Rates::default();
        let start = Instant::now();
        let logged = |at: Instant| {
            (0..2_000)
                .filter(|_| rates.logs_refusal(&acme(), at))
                .count()
        };
        assert_eq!(logged(start), 600);
        assert_eq!(logged(start + Duration::from_secs(1)), 10);
    }
}
