//! Tracks activity on a connection, so that idle ones can be closed.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use base::sync::lock;

/// At shutdown, how long a new connection has to send its first request, and an unauthenticated peer to read a reply.
pub const SHUTDOWN_GRACE: Duration = Duration::from_secs(2);
/// At shutdown, how long to wait for bytes still in transit.
const LINGER: Duration = Duration::from_millis(300);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// What happens on a connection.
#[derive(Debug)]
pub struct ConnectionActivity(Mutex<ActivityState>);

#[derive(Debug)]
struct ActivityState {
    /// Requests in progress.
    requests: usize,
    /// Replies that are not fully sent.
    replies: usize,
    has_had_request: bool,
    /// Whether a signature or a ticket has been verified on this connection.
    is_authenticated: bool,
    is_spare_taken: bool,
    /// When the connection opened, or last sent a piece of a reply.
    last_active: Instant,
}

impl Default for ConnectionActivity {
    fn default() -> Self {
        Self(Mutex::new(ActivityState {
            requests: 0,
            has_had_request: false,
            replies: 0,
            is_authenticated: false,
            is_spare_taken: false,
            last_active: Instant::now(),
        }))
    }
}

impl ConnectionActivity {
    /// Resolves if no first request arrives within `opening`, or no further one within `idle`.
    pub async fn wait_until_idle(&self, opening: Duration, idle: Duration) {
        loop {
            let (limit, quiet) = {
                let state = lock(&self.0);
                let limit = if state.has_had_request { idle } else { opening };
                let quiet = (state.requests == 0).then(|| state.last_active.elapsed());
                (limit, quiet.unwrap_or_default())
            };

            match limit.checked_sub(quiet) {
                None | Some(Duration::ZERO) => return,
                // The other limit may apply by then.
                Some(left) => tokio::time::sleep(left.min(opening).min(idle)).await,
            }
        }
    }

    /// At shutdown, resolves once the first request has arrived or its time is up.
    pub async fn wait_for_first_request(&self) {
        self.until(|state| state.has_had_request || state.last_active.elapsed() >= SHUTDOWN_GRACE)
            .await;
    }

    /// At shutdown, resolves once nothing is left to wait for.
    pub async fn wait_until_drained(&self) {
        let begun = Instant::now();
        tokio::time::sleep(LINGER).await;

        self.until(|state| {
            let is_idle = state.requests + state.replies == 0
                && state.last_active.elapsed() >= SHUTDOWN_GRACE;
            is_idle || (!state.is_authenticated && begun.elapsed() >= SHUTDOWN_GRACE)
        })
        .await;
    }

    async fn until(&self, holds: impl Fn(&ActivityState) -> bool) {
        while !holds(&lock(&self.0)) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    pub fn mark_authenticated(&self) {
        lock(&self.0).is_authenticated = true;
    }

    /// Takes the connection's spare reservation. `None` while another of its requests has it.
    pub fn spare_reservation(&self) -> Option<SpareReservation<'_>> {
        if std::mem::replace(&mut lock(&self.0).is_spare_taken, true) {
            return None;
        }
        Some(SpareReservation(self))
    }

    pub fn record_reply_start(&self) {
        lock(&self.0).replies += 1;
    }

    pub fn record_reply_end(&self) {
        lock(&self.0).replies -= 1;
    }

    /// Records that part of a reply was sent.
    pub fn record_progress(&self) {
        lock(&self.0).last_active = Instant::now();
    }
}

/// Room for the head of one request, which no other connection can take. The limit on connections bounds its memory.
#[derive(Debug)]
pub struct SpareReservation<'a>(&'a ConnectionActivity);

impl Drop for SpareReservation<'_> {
    fn drop(&mut self) {
        lock(&self.0.0).is_spare_taken = false;
    }
}

/// Counts one request as in progress until dropped.
#[derive(Debug)]
pub struct InFlightRequestGuard(Arc<ConnectionActivity>);

impl InFlightRequestGuard {
    pub fn begin(activity: &Arc<ConnectionActivity>) -> Self {
        let mut state = lock(&activity.0);
        state.requests += 1;
        state.has_had_request = true;
        drop(state);
        Self(Arc::clone(activity))
    }
}

impl Drop for InFlightRequestGuard {
    fn drop(&mut self) {
        let mut state = lock(&self.0.0);
        state.requests -= 1;
        state.last_active = Instant::now();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHORT: Duration = Duration::from_millis(40);
    const LONG: Duration = Duration::from_secs(3_600);

    async fn ended(activity: &ConnectionActivity, opening: Duration, idle: Duration) -> bool {
        tokio::time::timeout(4 * SHORT, activity.wait_until_idle(opening, idle))
            .await
            .is_ok()
    }

    #[tokio::test]
    async fn a_connection_ends_when_it_is_idle_and_not_while_a_request_is_in_work() {
        let activity = Arc::new(ConnectionActivity::default());
        assert!(!ended(&activity, LONG, SHORT).await);
        assert!(ended(&activity, SHORT, LONG).await);
        let first = InFlightRequestGuard::begin(&activity);
        let second = InFlightRequestGuard::begin(&activity);
        drop(first);
        assert!(!ended(&activity, SHORT, SHORT).await);
        drop(second);
        assert!(!ended(&activity, SHORT, LONG).await);
        assert!(ended(&activity, LONG, SHORT).await);
    }
}
