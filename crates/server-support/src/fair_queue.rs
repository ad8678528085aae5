//! Shares memory and cores fairly among parties.
//!
//! A party holds a **reservation** while it uses memory. It may hold no more units than are still free. One party alone
//! gets half and two get a third each, which leaves room for newcomers.
//!
//! A party needs a **turn** to use a core. Each party has its own queue, and only the head of each joins the common
//! queue, where the party that has used least goes first. A party that floods the service therefore delays only itself.
//!
//! Callers decide who a party is and what it may do.

use std::cell::Cell;
use std::collections::HashMap;
use std::hash::Hash;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use thiserror::Error;

use crate::backpressure::BackpressurePause;
use crate::fair_scheduler::{FairScheduler, SchedulerPermit};

/// A party that has reserved more units than this has a backlog.
const BACKLOG_THRESHOLD: u32 = 4;

thread_local! {
    /// Whether this worker has run out of tasks since its last turn.
    static WAS_PARKED: Cell<bool> = const { Cell::new(false) };
}

/// A runtime's workers call this when they wake.
pub(crate) fn record_unpark() {
    WAS_PARKED.set(true);
}

/// Shares one resource among parties, through reservations and turns.
#[derive(Debug)]
pub struct FairQueue<P> {
    limits: FairQueueLimits,
    /// Whether a turn takes up a core.
    is_cpu_bound: bool,
    tracker: Mutex<ReservationTracker<P>>,
    /// At most one request of each party waits here.
    turns: Arc<FairScheduler>,
    /// How many have a turn or wait in the common queue.
    active: AtomicUsize,
}

/// The available capacity.
#[derive(Clone, Copy, Debug)]
pub struct FairQueueLimits {
    /// The units that all parties together may reserve.
    pub capacity: u32,
    /// The most units that one party may hold.
    pub capacity_per_party: u32,
    /// Concurrent turns.
    pub turns: usize,
}

/// No capacity is free, or this party already holds its fair share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("too many requests are in progress")]
pub struct NoCapacity;

#[derive(Debug)]
struct ReservationTracker<P> {
    reserved: u32,
    pause: Option<BackpressurePause<P>>,
    /// The last party that had a turn with a backlog. A flood runs dry now and then. If its next request caused a pause,
    /// no occasional party could cause one for that long.
    busy: Option<P>,
    /// The parties that hold reservations.
    parties: HashMap<P, PartyUsage>,
}

#[derive(Debug)]
struct PartyUsage {
    held: u32,
    party_queue: Arc<PartyQueue>,
}

/// A party's own queue.
#[derive(Debug, Default)]
struct PartyQueue {
    /// Locked by the head of the queue. Holds the virtual time up to which the party has had turns.
    head: tokio::sync::Mutex<u64>,
    /// The microseconds of the party's last turn on a core. The next turn is charged that much in advance.
    cost: AtomicU64,
}

impl<P: Clone + Eq + Hash> FairQueue<P> {
    /// A queue whose whole capacity is free.
    pub fn new(limits: FairQueueLimits) -> Arc<Self> {
        Self::with(limits, false)
    }

    /// Like `new`, for turns that each use a core. They count by their length, and cause short pauses (`BackpressurePause`).
    pub fn for_cores(limits: FairQueueLimits) -> Arc<Self> {
        Self::with(limits, true)
    }

    fn with(limits: FairQueueLimits, cores: bool) -> Arc<Self> {
        Arc::new(Self {
            limits,
            is_cpu_bound: cores,
            tracker: Mutex::new(ReservationTracker {
                reserved: 0,
                pause: None,
                busy: None,
                parties: HashMap::new(),
            }),
            turns: FairScheduler::new(limits.turns),
            active: AtomicUsize::new(0),
        })
    }

    /// Reserves `size` units without waiting, or fails.
    pub fn try_reserve(
        self: &Arc<Self>,
        party: P,
        size: u32,
    ) -> Result<Reservation<P>, NoCapacity> {
        let mut tracker = self.tracker();
        let held = tracker.parties.get(&party).map_or(0, |party| party.held);
        let free = self.limits.capacity.saturating_sub(tracker.reserved);
        let wanted = held.saturating_add(size);

        // The free units after this reservation. A new party may take the last.
        let left = if held == 0 {
            free
        } else {
            free.saturating_sub(size)
        };
        if wanted > left || wanted > self.limits.capacity_per_party {
            return Err(NoCapacity);
        }

        tracker.reserved += size;
        let entry = tracker
            .parties
            .entry(party.clone())
            .or_insert_with(|| PartyUsage {
                held: 0,
                party_queue: Arc::default(),
            });
        entry.held += size;
        let party_queue = Arc::clone(&entry.party_queue);
        drop(tracker);

        Ok(Reservation(Arc::new(ReservationState {
            fair: Arc::clone(self),
            party,
            size,
            party_queue,
        })))
    }

    /// Whether anyone besides the caller has a turn or is about to get one. A paused party does not count.
    pub fn has_others(&self) -> bool {
        self.active.load(Ordering::Relaxed) > 1
    }

    /// Whether nobody has a turn or is about to get one.
    pub fn is_idle(&self) -> bool {
        self.active.load(Ordering::Relaxed) == 0
    }

    /// Yields this thread's core if an occasional party had a turn a moment ago. Call it after a turn has ended.
    ///
    /// Under a flood no worker sleeps, so the other processes that serve the occasional party wait out the kernel's time
    /// slices. Yielding takes a quarter to a third off that party's p99. Yielding after every turn would cost 6 % of the
    /// rate, and far more beside other busy programs.
    pub fn yield_to_occasional_party(&self) {
        let is_recent = |pause: &BackpressurePause<P>| pause.is_recent(Instant::now());
        let had_a_turn = self.tracker().pause.as_ref().is_some_and(is_recent);
        if had_a_turn {
            std::thread::yield_now();
        }
    }

    /// Whether anyone holds a reservation.
    pub fn is_in_use(&self) -> bool {
        self.tracker().reserved > 0
    }

    /// The tracker stays consistent, so a poisoned lock is safe to use.
    fn tracker(&self) -> MutexGuard<'_, ReservationTracker<P>> {
        self.tracker.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A party's share of a queue's capacity, released when it and its turns are dropped.
#[derive(Debug)]
pub struct Reservation<P: Clone + Eq + Hash>(Arc<ReservationState<P>>);

/// A turn, which ends on drop. Move it into work that cannot be cancelled, so that the party is still charged the
/// reservation and the turn after its request goes away.
#[derive(Debug)]
pub struct FairQueueTurn<P: Clone + Eq + Hash> {
    // Dropped first, so that the reservation is free when the next turn starts.
    reservation: ActiveReservation<P>,
    /// When a core's turn began. Such a turn ends before the next `await`.
    began: Option<Instant>,
    /// Whether its party had a backlog when it arrived.
    is_backlog: bool,
    permit: SchedulerPermit,
}

/// A reservation that counts in [`FairQueue::active`] until it is dropped.
#[derive(Debug)]
struct ActiveReservation<P: Clone + Eq + Hash>(Arc<ReservationState<P>>);

impl<P: Clone + Eq + Hash> ActiveReservation<P> {
    fn new(state: &Arc<ReservationState<P>>) -> Self {
        state.fair.active.fetch_add(1, Ordering::Relaxed);
        Self(Arc::clone(state))
    }
}

impl<P: Clone + Eq + Hash> Drop for ActiveReservation<P> {
    fn drop(&mut self) {
        self.0.fair.active.fetch_sub(1, Ordering::Relaxed);
    }
}

#[derive(Debug)]
struct ReservationState<P: Clone + Eq + Hash> {
    fair: Arc<FairQueue<P>>,
    party: P,
    size: u32,
    party_queue: Arc<PartyQueue>,
}

impl<P: Clone + Eq + Hash> Reservation<P> {
    /// The units that this reservation's party holds in all.
    pub fn party_total(&self) -> u32 {
        let tracker = self.0.fair.tracker();
        tracker
            .parties
            .get(&self.0.party)
            .map_or(0, |party| party.held)
    }

    /// Whether another party has a backlog.
    pub fn other_party_has_backlog(&self) -> bool {
        let tracker = self.0.fair.tracker();
        let other = tracker.busy.as_ref().filter(|busy| **busy != self.0.party);
        other
            .and_then(|busy| tracker.parties.get(busy))
            .is_some_and(|busy| busy.held > BACKLOG_THRESHOLD)
    }

    /// The queue that this reservation belongs to.
    pub fn queue(&self) -> &FairQueue<P> {
        &self.0.fair
    }

    /// The party that holds this reservation.
    pub fn party(&self) -> &P {
        &self.0.party
    }

    /// Waits for this party's turn. A cancelled wait leaves nothing in the queues.
    pub async fn turn(&self) -> FairQueueTurn<P> {
        let state = &self.0;
        let (mut head, has_waited) = match state.party_queue.head.try_lock() {
            Ok(head) => (head, false),
            Err(_) => (state.party_queue.head.lock().await, true),
        };

        // Most of a flood waits elsewhere, such as for the disk, so its own queue is often empty.
        let is_backlog =
            state.fair.is_cpu_bound && (has_waited || self.party_total() > BACKLOG_THRESHOLD);
        if is_backlog && let Some(end) = state.paused_until() {
            tokio::time::sleep_until(end.into()).await;
        }

        let reservation = ActiveReservation::new(state);
        let (permit, start) = state.fair.turns.acquire(*head).await;
        *head = start + state.party_queue.cost.load(Ordering::Relaxed).max(1);
        drop(head);

        if state.fair.is_cpu_bound && !state.is_alone() {
            // Let this thread's ready tasks, and new input, go first. So the next in line can take another core, and new
            // requests join their parties' queues. Otherwise each would find a turn free as soon as it has a thread,
            // and everything would wait behind a flood in the runtime's own queue. A lone request would only wake
            // another thread for nothing.
            tokio::task::yield_now().await;
        }

        FairQueueTurn {
            permit,
            reservation,
            began: state.fair.is_cpu_bound.then(Instant::now),
            is_backlog,
        }
    }
}

impl<P: Clone + Eq + Hash> ReservationState<P> {
    /// The time until which this party leaves the cores to others.
    fn paused_until(&self) -> Option<Instant> {
        let tracker = self.fair.tracker();
        tracker.pause.as_ref()?.end_for(&self.party, Instant::now())
    }

    /// Whether this is the only reservation, and this thread's first turn since it woke. Requests that have not run yet
    /// hold no reservation, and a connection's requests share one, so the reservations alone do not show a flood.
    fn is_alone(&self) -> bool {
        WAS_PARKED.replace(false) && self.fair.tracker().reserved == self.size
    }
}

impl<P: Clone + Eq + Hash> Drop for FairQueueTurn<P> {
    fn drop(&mut self) {
        let Some(began) = self.began else { return };
        let ReservationState {
            fair,
            party,
            party_queue,
            ..
        } = &*self.reservation.0;

        let now = Instant::now();
        let took = now - began;
        self.permit.cost = u32::try_from(took.as_micros()).unwrap_or(u32::MAX).into();
        party_queue.cost.store(self.permit.cost, Ordering::Relaxed);

        let mut tracker = fair.tracker();
        if tracker.busy.as_ref() == Some(party) {
            return;
        }
        if self.is_backlog || party_queue.head.try_lock().is_err() {
            tracker.busy = Some(party.clone());
            return;
        }

        let pause = &mut tracker.pause;
        if pause
            .as_ref()
            .is_none_or(|pause| pause.allows_next_pause(now))
        {
            let cores = u32::try_from(fair.limits.turns).unwrap_or(u32::MAX);
            *pause = Some(BackpressurePause::after(party.clone(), took, now, cores));
        }
    }
}

impl<P: Clone + Eq + Hash> Drop for ReservationState<P> {
    fn drop(&mut self) {
        let mut tracker = self.fair.tracker();
        tracker.reserved -= self.size;
        if let Some(party) = tracker.parties.get_mut(&self.party) {
            party.held -= self.size;
            if party.held == 0 {
                tracker.parties.remove(&self.party);
            }
        }
    }
}

#[cfg(test)]
mod tests;
