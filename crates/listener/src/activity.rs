//! Tracks activity on a connection, so that idle ones can be closed.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use base::sync::lock;

/// At shutdown, how long a new connection has to send its first request, and an unauthenticated peer to read a reply.
pub const GRACE: Duration = Duration::from_secs(2);
/// At shutdown, how long to wait for bytes still in transit.
const LINGER: Duration = Duration::from_millis(300);
const LOOK_AGAIN: Duration = Duration::from_millis(10);

/// What happens on a connection.
#[derive(Debug)]
pub struct Activity(Mutex<Doing>);

#[derive(Debug)]
struct Doing {
    /// Requests in progress.
    requests: usize,
    /// Replies that are not fully sent.
    replies: usize,
    spoken: bool,
    /// Whether a signature or a ticket has been verified on this connection.
    is_proven: bool,
    is_spare_taken: bool,
    /// When the connection opened, or last sent a piece of a reply.
    since: Instant,
}

impl Default for Activity {
    fn default() -> Self {
        Self(Mutex::new(Doing {
            requests: 0,
            spoken: false,
            replies: 0,
            is_proven: false,
            is_spare_taken: false,
            since: Instant::now(),
        }))
    }
}

impl Activity {
    /// Resolves if no first request arrives within `opening`, or no further one within `idle`.
    pub async fn ends(&self, opening: Duration, idle: Duration) {
        loop {
            let (limit, quiet) = {
                let doing = lock(&self.0);
                let limit = if doing.spoken { idle } else { opening };
                let quiet = (doing.requests == 0).then(|| doing.since.elapsed());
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
    pub async fn has_spoken(&self) {
        self.until(|doing| doing.spoken || doing.since.elapsed() >= GRACE)
            .await;
    }

    /// At shutdown, resolves once nothing is left to wait for.
    pub async fn is_drained(&self) {
        let begun = Instant::now();
        tokio::time::sleep(LINGER).await;

        self.until(|doing| {
            let is_idle = doing.requests + doing.replies == 0 && doing.since.elapsed() >= GRACE;
            is_idle || (!doing.is_proven && begun.elapsed() >= GRACE)
        })
        .await;
    }

    async fn until(&self, holds: impl Fn(&Doing) -> bool) {
        while !holds(&lock(&self.0)) {
            tokio::time::sleep(LOOK_AGAIN).await;
        }
    }

    pub fn prove(&self) {
        lock(&self.0).is_proven = true;
    }

    /// Takes the connection's spare reservation. `None` while another of its requests has it.
    pub fn spare_place(&self) -> Option<SparePlace<'_>> {
        if std::mem::replace(&mut lock(&self.0).is_spare_taken, true) {
            return None;
        }
        Some(SparePlace(self))
    }

    pub fn reply_begins(&self) {
        lock(&self.0).replies += 1;
    }

    pub fn reply_ends(&self) {
        lock(&self.0).replies -= 1;
    }

    /// Records that part of a reply was sent.
    pub fn goes_on(&self) {
        lock(&self.0).since = Instant::now();
    }
}

/// Room for the head of one request, which no other connection can take. The limit on connections bounds its memory.
#[derive(Debug)]
pub struct SparePlace<'a>(&'a Activity);

impl Drop for SparePlace<'_> {
    fn drop(&mut self) {
        lock(&self.0.0).is_spare_taken = false;
    }
}

/// Counts one request as in progress until dropped.
#[derive(Debug)]
pub struct Work(Arc<Activity>);

impl Work {
    pub fn begin(activity: &Arc<Activity>) -> Self {
        let mut doing = lock(&activity.0);
        doing.requests += 1;
        doing.spoken = true;
        drop(doing);
        Self(Arc::clone(activity))
    }
}

impl Drop for Work {
    fn drop(&mut self) {
        let mut doing = lock(&self.0.0);
        doing.requests -= 1;
        doing.since = Instant::now();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHORT: Duration = Duration::from_millis(40);
    const LONG: Duration = Duration::from_secs(3_600);

    async fn ended(activity: &Activity, opening: Duration, idle: Duration) -> bool {
        tokio::time::timeout(4 * SHORT, activity.ends(opening, idle))
            .await
            .is_ok()
    }

    #[tokio::test]
    async fn a_connection_ends_when_it_is_idle_and_not_while_a_request_is_in_work() {
        let activity = Arc::new(Activity::default());
        assert!(!ended(&activity, LONG, SHORT).await);
        assert!(ended(&activity, SHORT, LONG).await);
        let first = Work::begin(&activity);
        let second = Work::begin(&activity);
        drop(first);
        assert!(!ended(&activity, SHORT, SHORT).await);
        drop(second);
        assert!(!ended(&activity, SHORT, LONG).await);
        assert!(ended(&activity, LONG, SHORT).await);
    }
}
