//! Tracks which changes the connected proxies have acknowledged.

use std::collections::HashMap;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

use base::sync::lock;

/// The number of the snapshot that each connected proxy uses.
#[derive(Debug, Default)]
pub(crate) struct ProxyAcks {
    state: Mutex<ProxyAckState>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct ProxyAckState {
    next: u64,
    by_proxy: HashMap<u64, u64>,
}

impl ProxyAcks {
    /// Registers a proxy that has not seen any snapshot yet.
    pub(crate) fn subscribe(self: &Arc<Self>) -> SnapshotSubscription {
        let mut state = lock(&self.state);
        state.next += 1;
        let id = state.next;
        state.by_proxy.insert(id, 0);

        SnapshotSubscription {
            acks: Arc::clone(self),
            id,
        }
    }

    /// Waits until every connected proxy uses this snapshot or a later one. Returns false on timeout.
    pub(crate) fn wait(&self, number: u64, timeout: Duration) -> bool {
        let end = Instant::now() + timeout;
        let mut state = lock(&self.state);
        loop {
            if state.by_proxy.values().all(|seen| *seen >= number) {
                return true;
            }

            let left = end.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return false;
            }
            let waited = self.changed.wait_timeout(state, left);
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
    }
}

/// A proxy's subscription to snapshots. Dropping it unsubscribes.
#[derive(Debug)]
pub(crate) struct SnapshotSubscription {
    acks: Arc<ProxyAcks>,
    id: u64,
}

impl SnapshotSubscription {
    /// Records that the proxy now uses this snapshot.
    pub(crate) fn acknowledge(&self, number: u64) {
        let mut state = lock(&self.acks.state);
        if let Some(seen) = state.by_proxy.get_mut(&self.id) {
            *seen = number.max(*seen);
        }
        self.acks.changed.notify_all();
    }
}

impl Drop for SnapshotSubscription {
    fn drop(&mut self) {
        lock(&self.acks.state).by_proxy.remove(&self.id);
        self.acks.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHORT: Duration = Duration::from_millis(20);
    const LONG: Duration = Duration::from_secs(60);

    #[test]
    fn a_change_is_waited_for_until_every_proxy_that_is_there_knows_of_it() {
        let acks = Arc::new(ProxyAcks::default());
        assert!(acks.wait(7, SHORT), "nobody is there");
        let first = acks.subscribe();
        let second = acks.subscribe();
        assert!(!acks.wait(1, SHORT));
        first.acknowledge(2);
        assert!(!acks.wait(1, SHORT), "one of two");
        std::thread::scope(|scope| {
            let waiting = scope.spawn(|| acks.wait(2, LONG));
            second.acknowledge(1);
            second.acknowledge(2);
            assert!(waiting.join().unwrap());
        });
        assert!(!acks.wait(3, SHORT));
        // Nothing waits for a proxy that has disconnected.
        first.acknowledge(3);
        std::thread::scope(|scope| {
            let waiting = scope.spawn(|| acks.wait(3, LONG));
            drop(second);
            assert!(waiting.join().unwrap());
        });
    }
}
