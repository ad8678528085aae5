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
use state::{CustomerId, CustomerPolicy, PolicyOperation, PolicyRateLimit};
use wire::{Problem, ProblemType};

/// How many of a customer's refusals are logged individually. The rest are counted.
const LOGGED_REFUSAL_RATE: (u64, u64) = (600, 600);
/// Buckets count in fractions of a token, this many per token. A rate of N per minute then adds N each millisecond.
const UNITS_PER_TOKEN: u64 = 60_000;

/// The rate limit for changes to revocations, which each cost a disk write, and for a customer's requests for its own
/// details and for the log.
const FIXED_RATE: (u32, u32) = (600, 1_000);

/// The kinds of request that have their own bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum RateLimitKind {
    /// Issuing shares or permits.
    Operation(PolicyOperation),
    /// Revoking and lifting.
    Revocations,
    /// Signed requests for the caller's own details.
    CustomerDetails,
    /// Signed requests that read the audit log.
    LogReads,
    Refusals,
}

impl RateLimitKind {
    /// The rate that applies under a policy.
    pub(crate) fn rate(self, policy: &CustomerPolicy) -> PolicyRateLimit {
        match self {
            Self::Operation(operation) => policy.rate(operation),
            Self::Revocations | Self::CustomerDetails | Self::LogReads | Self::Refusals => {
                PolicyRateLimit::new(FIXED_RATE.0, FIXED_RATE.1)
                    .expect("two numbers within the range")
            }
        }
    }
}

impl fmt::Display for RateLimitKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Operation(operation) => operation.fmt(f),
            Self::Revocations => f.write_str("revocation"),
            Self::CustomerDetails => f.write_str("authority"),
            Self::LogReads => f.write_str("log"),
            Self::Refusals => f.write_str("refusal"),
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct CustomerRateLimiter(
    Mutex<HashMap<CustomerId, HashMap<RateLimitKind, RateLimitBucket>>>,
);

/// The state of a customer's rate limit, as reported in the reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RateLimitStatus {
    kind: RateLimitKind,
    rate: PolicyRateLimit,
    /// Whole tokens that are left.
    remaining: u64,
    /// Seconds until the next token. After a refusal, seconds until the bucket has enough for the request.
    reset_seconds: u64,
}

impl CustomerRateLimiter {
    /// Takes `tokens` from a customer's bucket for an operation, all or none. `rate` comes from the policy.
    ///
    /// # Errors
    /// `rate-limited` with `Retry-After` and the bucket's state; `too-large` for more than a full bucket holds.
    pub(crate) fn take(
        &self,
        customer: &CustomerId,
        (kind, rate): (RateLimitKind, PolicyRateLimit),
        tokens: u32,
        now: Instant,
    ) -> Result<RateLimitStatus, (Problem, Option<RateLimitStatus>)> {
        let fill = u64::from(rate.per_minute());
        let burst = u64::from(rate.burst());
        let tokens = u64::from(tokens);
        if tokens > burst {
            let detail =
                format!("{tokens} requested at once; this customer's rate limit allows {burst}");
            return Err((Problem::new(ProblemType::TooLarge, detail), None));
        }

        self.with_bucket(customer, kind, (fill, burst), now, |bucket| {
            let taken = bucket.take(tokens);
            let missing = if taken {
                UNITS_PER_TOKEN - bucket.content % UNITS_PER_TOKEN
            } else {
                tokens * UNITS_PER_TOKEN - bucket.content
            };
            let rate_limit = RateLimitStatus {
                kind,
                rate,
                remaining: bucket.content / UNITS_PER_TOKEN,
                reset_seconds: missing.div_ceil(fill).div_ceil(1_000),
            };
            if taken {
                return Ok(rate_limit);
            }

            let detail = format!(
                "{kind}: the limit is {} a minute and {burst} at once; {} are left now",
                rate.per_minute(),
                rate_limit.remaining
            );
            let wait = u32::try_from(rate_limit.reset_seconds)
                .unwrap_or(u32::MAX)
                .max(1);
            let problem = Problem::new(ProblemType::RateLimited, detail).with_retry_after(wait);
            Err((problem, Some(rate_limit)))
        })
    }

    /// Whether this customer's next refusal gets its own log entry.
    pub(crate) fn should_log_refusal(&self, customer: &CustomerId, now: Instant) -> bool {
        self.with_bucket(
            customer,
            RateLimitKind::Refusals,
            LOGGED_REFUSAL_RATE,
            now,
            |bucket| bucket.take(1),
        )
    }

    fn with_bucket<T>(
        &self,
        customer: &CustomerId,
        kind: RateLimitKind,
        (fill, burst): (u64, u64),
        now: Instant,
        ask: impl FnOnce(&mut RateLimitBucket) -> T,
    ) -> T {
        // The buckets stay consistent, so a poisoned lock is safe to use.
        let mut buckets = lock(&self.0);
        if !buckets.contains_key(customer) {
            buckets.insert(customer.clone(), HashMap::new());
        }

        let customer_buckets = buckets.get_mut(customer).expect("it was just made");
        let bucket = customer_buckets.entry(kind).or_insert(RateLimitBucket {
            content: burst * UNITS_PER_TOKEN,
            at: now,
        });
        bucket.refill(fill, burst, now);
        ask(bucket)
    }
}

impl RateLimitStatus {
    /// The fields `RateLimit-Policy` and `RateLimit` (draft-ietf-httpapi-ratelimit-headers-10). The quota is the burst,
    /// and the window is the time that an empty bucket takes to fill. They are unsigned, and only informative.
    pub(crate) fn header_fields(&self) -> [(&'static str, String); 2] {
        let name = self.kind;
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
                format!("\"{name}\";r={};t={}", self.remaining, self.reset_seconds),
            ),
        ]
    }
}

#[derive(Debug)]
struct RateLimitBucket {
    /// In fractions of a token.
    content: u64,
    /// When `content` was last updated.
    at: Instant,
}

impl RateLimitBucket {
    /// Refills for the whole milliseconds since the last fill, at the current policy's rate.
    fn refill(&mut self, per_minute: u64, burst: u64, now: Instant) {
        let since = now.saturating_duration_since(self.at).as_millis();
        let since = u64::try_from(since).unwrap_or(u64::MAX);
        self.at += Duration::from_millis(since);

        let content = self
            .content
            .saturating_add(per_minute.saturating_mul(since));
        self.content = content.min(burst * UNITS_PER_TOKEN);
    }

    fn take(&mut self, tokens: u64) -> bool {
        let left = self.content.checked_sub(tokens * UNITS_PER_TOKEN);
        self.content = left.unwrap_or(self.content);
        left.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHARES: RateLimitKind = RateLimitKind::Operation(PolicyOperation::ClientShare);
    const PERMITS: RateLimitKind = RateLimitKind::Operation(PolicyOperation::TimePermit);

    fn acme() -> CustomerId {
        "acme".parse().unwrap()
    }

    fn rate(per_minute: u32, burst: u32) -> PolicyRateLimit {
        PolicyRateLimit::new(per_minute, burst).unwrap()
    }

    #[test]
    fn a_burst_is_given_at_once_and_then_as_fast_as_the_rate() {
        let rates = CustomerRateLimiter::default();
        let start = Instant::now();
        let take = |tokens, millis| {
            let now = start + Duration::from_millis(millis);
            rates.take(&acme(), (SHARES, rate(60, 3)), tokens, now)
        };
        for left in [2, 1, 0] {
            assert_eq!(take(1, 0).unwrap().remaining, left);
        }
        let (problem, rate_limit) = take(1, 0).unwrap_err();
        assert_eq!(problem.kind(), ProblemType::RateLimited);
        assert_eq!(
            problem.detail(),
            "client-share: the limit is 60 a minute and 3 at once; 0 are left now"
        );
        assert_eq!(problem.retry_after(), Some(1));
        assert_eq!(
            rate_limit.unwrap().header_fields(),
            [
                ("ratelimit-policy", "\"client-share\";q=3;w=3".to_owned()),
                ("ratelimit", "\"client-share\";r=0;t=1".to_owned()),
            ]
        );
        assert!(take(1, 999).is_err());
        assert!(take(1, 1_000).is_ok());
        assert_eq!(
            take(1, 3_600_000).unwrap().remaining,
            2,
            "never more than the burst"
        );
    }

    #[test]
    fn permits_take_a_token_each_all_or_none() {
        let rates = CustomerRateLimiter::default();
        let now = Instant::now();
        let take = |tokens| rates.take(&acme(), (PERMITS, rate(600, 100)), tokens, now);
        assert_eq!(take(70).unwrap().remaining, 30);
        let (problem, _) = take(31).unwrap_err();
        assert_eq!(problem.retry_after(), Some(1));
        assert_eq!(take(30).unwrap().remaining, 0);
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
        let rates = CustomerRateLimiter::default();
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
        let rates = CustomerRateLimiter::default();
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
        let rates = CustomerRateLimiter::default();
        let start = Instant::now();
        let logged = |at: Instant| {
            (0..2_000)
                .filter(|_| rates.should_log_refusal(&acme(), at))
                .count()
        };
        assert_eq!(logged(start), 600);
        assert_eq!(logged(start + Duration::from_secs(1)), 10);
    }
}
