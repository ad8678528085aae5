//! Request ids and the access log. Log lines contain no identity, query or address.

use std::hash::{BuildHasher, RandomState};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use base::sync::lock;
use hyper::StatusCode;
use hyper::header::HeaderValue;
use server_support::routes::Call;

/// How many requests a second are logged at level `info`. Refusals have a separate quota of the same size. The rest go
/// to `debug`, so a flood cannot fill the disk.
const LINES_A_SECOND: u32 = 10;

#[derive(Debug, Default)]
pub(crate) struct AccessLog {
    /// An id is a keyed hash of a counter, so it does not reveal how busy the D-TA is.
    key: RandomState,
    requests: AtomicU64,
    answers: Budget,
    refusals: Budget,
}

impl AccessLog {
    pub(crate) fn new_id(&self) -> HeaderValue {
        let id = self
            .key
            .hash_one(self.requests.fetch_add(1, Ordering::Relaxed));
        HeaderValue::try_from(format!("{id:016x}")).expect("hex digits")
    }

    pub(crate) fn answered(&self, call: Option<Call>, status: StatusCode) {
        let call = call.map(Call::operation);
        let status = status.as_u16();
        let budget = if status < 400 {
            &self.answers
        } else {
            &self.refusals
        };

        if budget.take(base::time::unix_seconds()) {
            tracing::info!(call, status, "answered");
        } else {
            tracing::debug!(call, status, "answered");
        }
    }
}

/// The current second, and the number of lines written in it.
#[derive(Debug, Default)]
struct Budget(Mutex<(u64, u32)>);

impl Budget {
    fn take(&self, now: u64) -> bool {
        let (second, lines) = &mut *lock(&self.0);
        *lines = if *second == now {
            lines.saturating_add(1)
        } else {
            1
        };
        *second = now;
        *lines <= LINES_A_SECOND
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_gets_ten_lines_a_second() {
        let budget = Budget::default();
        assert_eq!(
            (0..1_000)
                .filter(|request| budget.take(request / 500))
                .count(),
            20
        );
    }
}
