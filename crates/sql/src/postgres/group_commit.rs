//! Under load, commits go to the server together, so that they share its syncs. The server could wait for that itself, but
//! only a superuser may ask it to.

use std::sync::{Condvar, Mutex};
use std::time::Duration;

use base::sync::lock;

/// How many commits go together. With fewer sessions than that in use, no commit waits.
pub(super) const GROUP_SIZE: usize = 8;
const LONGEST_WAIT: Duration = Duration::from_millis(10);

#[derive(Default)]
pub(super) struct GroupCommit {
    /// How many companies have left, and how many commits wait for the next.
    count: Mutex<(u64, usize)>,
    released: Condvar,
}

impl GroupCommit {
    /// Returns when the caller's commit is to be sent.
    pub(super) fn wait_for_group(&self, sessions: usize) {
        let mut count = lock(&self.count);
        let own = count.0;
        count.1 += 1;
        if sessions >= GROUP_SIZE && count.1 < GROUP_SIZE {
            let waited = self
                .released
                .wait_timeout_while(count, LONGEST_WAIT, |count| count.0 == own);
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
