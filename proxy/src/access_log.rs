//! Request ids and the access log. Log lines contain no identity, query or address.

use std::hash::{BuildHasher, RandomState};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use base::sync::lock;
use hyper::StatusCode;
use hyper::header::HeaderValue;
use server_support::routes::ApiCall;

/// How many requests a second are logged at level `info`. Refusals have a separate quota of the same size. The rest go
/// to `debug`, so a flood cannot fill the disk.
const MAX_LINES_PER_SECOND: u32 = 10;

#[derive(Debug, Default)]
pub(crate) struct AccessLog {
    /// An id is a keyed hash of a counter, so it does not reveal how busy the D-TA is.
    key: RandomState,
    requests: AtomicU64,
    answers: LogLineQuota,
    refusals: LogLineQuota,
}

impl AccessLog {
    pub(crate) fn new_id(&self) -> HeaderValue {
        let id = self
            .key
            .hash_one(self.requests.fetch_add(1, Ordering::Relaxed));
        HeaderValue::try_from(format!("{id:016x}")).expect("hex digits")
    }

    pub(crate) fn record_reply(&self, call: Option<ApiCall>, status: StatusCode) {
        let call = call.map(ApiCall::operation);
        let status = status.as_u16();
        let quota = if status < 400 {
            &self.answers
        } else {
            &self.refusals
        };

        if quota.take(base::time::unix_seconds()) {
            tracing::info!(call, status, "answered");
        } else {
            tracing::debug!(call, status, "answered");
        }
    }
}

/// The current second, and the number of lines written in it.
#[derive(Debug, Default)]
struct LogLineQuota(Mutex<(u64, u32)>);

impl LogLineQuota {
    fn take(&self, now: u64) -> bool {
        let (second, lines) = &mut *lock(&self.0);
        *lines = if *second == now {
            lines.saturating_add(1)
        } else {
            1
        };
        *second = now;
        *lines <= MAX_LINES_PER_SECOND
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_gets_ten_lines_a_second() {
        let quota = LogLineQuota::default();
        assert_eq!(
            (0..1_000)
                .filter(|request| quota.take(request / 500))
                .count(),
            20
        );
    }
}
