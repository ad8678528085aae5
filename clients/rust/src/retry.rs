//! Retries when a D-TA does not answer.
//!
//! Issuing is deterministic, so a retry gives the same share. Each retry is signed again, with a new nonce and a new
//! `created`.
//!
//! The client retries after a failed connection, a timeout, a failure of the D-TA (5xx) or a rate limit. Every other
//! refusal (4xx) is final. So is a sealed D-TA, because people must unlock it. So is a reply that fails verification,
//! because an attacker on the path would interfere again.
//!
//! The wait doubles with each attempt. Half of it is random, so that clients do not all return at once. If the D-TA
//! names a wait, the client waits at least that long. A wait from an unsigned reply is capped at [`MAX_UNSIGNED_WAIT`].

use std::future::Future;
use std::time::Duration;

use tokio::time::Instant;
use wire::ProblemType;
use wire::problem::Problem;

use crate::error::DtaError;

/// The number of attempts and the deadline for a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetryPolicy {
    /// The maximum number of attempts, including the first. At least 1.
    pub attempts: u32,
    /// The time limit for all attempts together, including waits.
    pub deadline: Duration,
}

impl Default for RetryPolicy {
    /// Three attempts within one minute.
    fn default() -> Self {
        RetryPolicy {
            attempts: 3,
            deadline: Duration::from_secs(60),
        }
    }
}

/// The wait before the second attempt. It doubles for each later one.
const FIRST_WAIT: Duration = Duration::from_millis(250);
/// The longest wait if the D-TA names none.
const MAX_WAIT: Duration = Duration::from_secs(8);
/// The longest wait that an unsigned reply can ask for.
const MAX_UNSIGNED_WAIT: Duration = Duration::from_secs(10);

/// Which failures allow a retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RetryMode {
    /// Retry after any failure, because the request is idempotent.
    Idempotent,
    /// Retry only if the request certainly had no effect, because a duplicate would be refused.
    IfNotDone,
}

impl RetryPolicy {
    /// Repeats a call until it gets an answer, or until another attempt would be pointless or too late. Each attempt
    /// may take up to `timeout`.
    pub(crate) async fn run<T, F>(
        &self,
        repeat: RetryMode,
        timeout: Duration,
        mut attempt: impl FnMut() -> F,
    ) -> Result<T, DtaError>
    where
        F: Future<Output = Result<T, DtaError>>,
    {
        let begun = Instant::now();
        // A deadline that overflows the clock means no deadline.
        let end = begun.checked_add(self.deadline);
        let end = end.unwrap_or_else(|| begun + Duration::from_secs(u32::MAX.into()));

        let mut number = 1;
        loop {
            let left = end.saturating_duration_since(Instant::now()).min(timeout);
            let error = match tokio::time::timeout(left, attempt()).await {
                Ok(Ok(given)) => return Ok(given),
                Ok(Err(error)) => error,
                Err(_) => DtaError::Timeout(timeout),
            };

            let wait = wait_after(&error, repeat, number);
            let Some(wait) = wait.filter(|wait| Instant::now() + *wait < end) else {
                return Err(error);
            };
            if number >= self.attempts {
                return Err(error);
            }

            tokio::time::sleep(wait).await;
            number += 1;
        }
    }
}

/// How long to wait before the next attempt, or `None` to give up.
fn wait_after(error: &DtaError, repeat: RetryMode, number: u32) -> Option<Duration> {
    let own = backoff(number);
    match error {
        DtaError::Connect(_) => Some(own),
        // An untrusted certificate will still be untrusted on the next attempt.
        DtaError::Tls(source) if source.kind() != std::io::ErrorKind::InvalidData => Some(own),
        DtaError::Refused(problem) => {
            let temporary = is_temporary(problem.kind());
            let too_fast = problem.kind() == ProblemType::RateLimited;
            (temporary || too_fast).then(|| own + requested_wait(problem))
        }
        _ if repeat == RetryMode::IfNotDone => None,
        DtaError::Http(_) | DtaError::Timeout(_) => Some(own),
        DtaError::Unverified {
            claim: Some(claim), ..
        } => is_temporary(claim.kind()).then(|| own + requested_wait(claim).min(MAX_UNSIGNED_WAIT)),
        _ if error.is_balancer_outage() => Some(own),
        _ => None,
    }
}

/// Whether the failure clears without anyone's help.
fn is_temporary(kind: ProblemType) -> bool {
    kind.is_failure() && !matches!(kind, ProblemType::Sealed | ProblemType::HsmUnavailable)
}

fn requested_wait(problem: &Problem) -> Duration {
    Duration::from_secs(problem.retry_after().unwrap_or(0).into())
}

/// A random wait between half and all of the exponential delay.
fn backoff(number: u32) -> Duration {
    let doubled = FIRST_WAIT.saturating_mul(1 << (number - 1).min(16));
    let max = doubled.min(MAX_WAIT);
    let mut random = [0; 1];
    // Safe to ignore: without random bytes, signing the request fails anyway.
    let _ = getrandom::fill(&mut random);
    max / 2 + max / 2 * u32::from(random[0]) / 255
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(kind: ProblemType) -> DtaError {
        DtaError::Refused(Problem::new(kind, "for a test"))
    }

    fn claimed(problem: Problem) -> DtaError {
        DtaError::Unverified {
            source: wire::signature::ResponseError::Unsigned,
            status: problem.status(),
            claim: Some(problem),
        }
    }

    fn repeats(error: &DtaError) -> (bool, bool) {
        let wait = |repeat| wait_after(error, repeat, 1).is_some();
        (wait(RetryMode::Idempotent), wait(RetryMode::IfNotDone))
    }

    #[test]
    fn a_failure_is_repeated_and_a_refusal_is_not() {
        let broken = || std::io::ErrorKind::ConnectionReset.into();
        let certificate = || std::io::Error::new(std::io::ErrorKind::InvalidData, "certificate");
        let timeout = DtaError::Timeout(Duration::from_secs(1));
        let page = |status| DtaError::Unverified {
            source: wire::signature::ResponseError::Unsigned,
            status,
            claim: None,
        };
        let unsigned = |kind| claimed(Problem::new(kind, "for a test"));
        for (error, expected) in [
            (DtaError::Connect(broken()), (true, true)),
            (DtaError::Tls(broken()), (true, true)),
            (DtaError::Tls(certificate()), (false, false)),
            (timeout, (true, false)),
            (refused(ProblemType::Overloaded), (true, true)),
            (refused(ProblemType::AuditUnavailable), (true, true)),
            (refused(ProblemType::Internal), (true, true)),
            (refused(ProblemType::RateLimited), (true, true)),
            (refused(ProblemType::Sealed), (false, false)),
            (refused(ProblemType::HsmUnavailable), (false, false)),
            (refused(ProblemType::Revoked), (false, false)),
            (refused(ProblemType::Suspended), (false, false)),
            (refused(ProblemType::Replayed), (false, false)),
            (unsigned(ProblemType::AuthorityUnavailable), (true, false)),
            (unsigned(ProblemType::Sealed), (false, false)),
            (unsigned(ProblemType::RateLimited), (false, false)),
            (unsigned(ProblemType::BadSignature), (false, false)),
            (page(502), (true, false)),
            (page(429), (true, false)),
            (page(200), (false, false)),
            (page(404), (false, false)),
            (DtaError::NoProof, (false, false)),
            (DtaError::NoResponseKey, (false, false)),
        ] {
            assert_eq!(repeats(&error), expected, "{error:?}");
        }
    }

    #[test]
    fn the_wait_doubles_is_random_by_half_and_never_shorter_than_was_asked_for() {
        let own = |number| {
            wait_after(
                &refused(ProblemType::Overloaded),
                RetryMode::Idempotent,
                number,
            )
        };
        for (number, max) in [(1, 250), (2, 500), (3, 1_000), (6, 8_000), (40, 8_000)] {
            let max = Duration::from_millis(max);
            let waits: Vec<_> = (0..64).map(|_| own(number).unwrap()).collect();
            assert!(waits.iter().all(|wait| *wait >= max / 2 && *wait <= max));
            assert!(waits.iter().any(|wait| *wait != waits[0]), "{waits:?}");
        }
        let later =
            |seconds| Problem::new(ProblemType::Overloaded, "busy").with_retry_after(seconds);
        let signed =
            wait_after(&DtaError::Refused(later(3_600)), RetryMode::Idempotent, 1).unwrap();
        assert!(signed >= Duration::from_secs(3_600));
        let unsigned = wait_after(&claimed(later(3_600)), RetryMode::Idempotent, 1).unwrap();
        assert!(unsigned >= MAX_UNSIGNED_WAIT && unsigned < MAX_UNSIGNED_WAIT * 2);
    }

    #[tokio::test]
    async fn attempts_end_by_number_and_a_wait_that_would_end_too_late_is_not_begun() {
        let count = |retry: RetryPolicy, error: fn() -> DtaError| async move {
            let mut calls = 0;
            let attempt = || {
                calls += 1;
                std::future::ready(Err::<(), _>(error()))
            };
            let run = retry.run(RetryMode::Idempotent, Duration::from_secs(5), attempt);
            run.await.unwrap_err();
            calls
        };
        let busy = || refused(ProblemType::Overloaded);
        let retry = RetryPolicy {
            attempts: 2,
            ..RetryPolicy::default()
        };
        assert_eq!(count(retry, busy).await, 2);
        assert_eq!(count(retry, || refused(ProblemType::Revoked)).await, 1);
        let an_hour = || {
            let problem = Problem::new(ProblemType::RateLimited, "slowly").with_retry_after(3_600);
            DtaError::Refused(problem)
        };
        assert_eq!(count(retry, an_hour).await, 1);
    }
}
