//! Under load, commits go to the server together, so that they share its syncs. The server could wait for that itself, but
//! only a superuser may ask it to.

use std::sync::{Condvar, Mutex};
use std::time::Duration;

use base::sync::lock;

/// How many commits go together. With fewer sessions than that in use, no commit waits.
pub(super) const COMPANY: usize = 8;
const LONGEST_WAIT: Duration = Duration::from_millis(10);

#[derive(Default)]
pub(super) struct Company {
    /// How many companies have left, and how many commits wait for the next.
    count: Mutex<(u64, usize)>,
    left: Condvar,
}

impl Company {
    /// Returns when the caller's commit is to be sent.
    pub(super) fn gather(&self, sessions: usize) {
        let mut count = lock(&self.count);
        let own = count.0;
        count.1 += 1;
        if sessions >= COMPANY && count.1 < COMPANY {
            let waited = self
                .left
                .wait_timeout_while(count, LONGEST_WAIT, |count| count.0 == own);
            (count, _) = waited.unwrap_or_else(std::sync::PoisonError::into_inner);
        }
        if count.0 == own {
            let waiting = std::mem::replace(&mut *count, (own + 1, 0)).1;
            drop(count);
            if waiting > 1 {
                self.left.notify_all();
            }
        }
    }
}
