//! The common queue for turns, by start-time fair queueing: the party that has used least goes first.
//!
//! Use is measured on a virtual clock. A party that was idle starts at the clock, so it cannot save up, and goes before
//! every party that has just had a turn. Each turn also advances the clock by an equal share of its cost. Otherwise a
//! stream of newcomers would stop the clock, and a party that is ahead of it would wait for ever.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::oneshot;

/// A fixed number of turns, and those who wait for one.
#[derive(Debug)]
pub(super) struct FairScheduler(Mutex<SchedulerQueue>);

#[derive(Debug)]
struct SchedulerQueue {
    /// The number of free turns, which is zero whenever anybody waits.
    free: usize,
    clock: u64,
    arrivals: u64,
    /// The waiters, by virtual start and then by arrival.
    waiting: BTreeMap<(u64, u64), oneshot::Sender<()>>,
}

/// A turn or an entry in the queue. Dropping it passes the turn on, or leaves the queue.
#[derive(Debug)]
pub(super) struct SchedulerPermit {
    turns: Arc<FairScheduler>,
    key: (u64, u64),
    /// The virtual time that the turn has taken.
    pub(super) cost: u64,
}

impl FairScheduler {
    pub(super) fn new(free: usize) -> Arc<Self> {
        Arc::new(Self(Mutex::new(SchedulerQueue {
            free,
            clock: 0,
            arrivals: 0,
            waiting: BTreeMap::new(),
        })))
    }

    /// Waits for a turn, for a party that has `used` the virtual time up to there. Also returns the turn's virtual start.
    pub(super) async fn acquire(self: &Arc<Self>, used: u64) -> (SchedulerPermit, u64) {
        let (key, granted) = self.join(used);
        let turns = Arc::clone(self);
        let permit = SchedulerPermit {
            turns,
            key,
            cost: 1,
        };

        if let Some(granted) = granted {
            #[expect(
                clippy::let_underscore_must_use,
                reason = "`SchedulerPermit::drop` grants the turn by dropping the sender"
            )]
            let _ = granted.await;
        }
        (permit, key.0)
    }

    fn join(&self, used: u64) -> ((u64, u64), Option<oneshot::Receiver<()>>) {
        let mut queue = self.queue();
        queue.arrivals += 1;
        let key = (used.max(queue.clock), queue.arrivals);
        if queue.free > 0 {
            queue.free -= 1;
            queue.clock = key.0;
            return (key, None);
        }

        let (grant, granted) = oneshot::channel();
        queue.waiting.insert(key, grant);
        (key, Some(granted))
    }

    /// The queue stays consistent, so a poisoned lock is safe to use.
    fn queue(&self) -> MutexGuard<'_, SchedulerQueue> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for SchedulerPermit {
    fn drop(&mut self) {
        let mut queue = self.turns.queue();
        if queue.waiting.remove(&self.key).is_some() {
            return;
        }

        queue.clock += self.cost.div_ceil(queue.waiting.len() as u64 + 1);
        match queue.waiting.pop_first() {
            Some(((start, _), _grant)) => queue.clock = start.max(queue.clock),
            None => queue.free += 1,
        }
    }
}
