//! Group commit: under load, sessions send their commits together, so that the commits share the server's syncs. The
//! server could delay commits itself (`commit_delay`), but only a superuser may set that.
//!
//! Gain: under load, a code flow's three durable commits need about two syncs (`docs/design/performance.md`).
//!
//! Invariant: this module only delays a commit, by at most `MAX_WAIT`. Each session still sends its own `COMMIT`,
//! and waits for the server's answer to it.

use std::sync::{Condvar, Mutex};
use std::time::Duration;

use base::sync::lock;

/// How many commits go together. With fewer sessions than that in use, no commit waits.
pub(super) const GROUP_SIZE: usize = 8;
const MAX_WAIT: Duration = Duration::from_millis(10);

#[derive(Default)]
pub(super) struct GroupCommit {
    /// How many groups have been released, and how many commits wait in the next group.
    count: Mutex<(u64, usize)>,
    released: Condvar,
}

impl GroupCommit {
    /// Returns when the caller should send its commit. `sessions` is the number of sessions in use.
    pub(super) fn wait_for_group(&self, sessions: usize) {
        let mut count = lock(&self.count);
        let own = count.0;
        count.1 += 1;

        if sessions >= GROUP_SIZE && count.1 < GROUP_SIZE {
            let waited = self
                .released
                .wait_timeout_while(count, MAX_WAIT, |count| count.0 == own);
            (count, _) = waited.unwrap_or_else(std::sync::PoisonError::into_inner);
        }

        if count.0 == own {
            let waiting = std::mem::replace(&mut *count, (own + 1, 0)).1;
            drop(count);
            if waiting > 1 {
                self.released.notify_all();
            }
        }
    }
}
