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

use crate::lull::Lull;
use crate::turns::{Permit, Turns};

/// A party that has reserved more units than this has a backlog.
const FEW: u32 = 4;

thread_local! {
    /// Whether this worker has run out of tasks since its last turn.
    static HAS_RESTED: Cell<bool> = const { Cell::new(false) };
}

/// A runtime's workers call this when they wake.
pub(crate) fn note_rest() {
    HAS_RESTED.set(true);
}

/// Shares one resource among parties, through reservations and turns.
#[derive(Debug)]
pub struct Fair<P> {
    limits: Limits,
    /// Whether a turn takes up a core.
    cores: bool,
    book: Mutex<Book<P>>,
    /// At most one request of each party waits here.
    turns: Arc<Turns>,
    /// How many have a turn or wait in the common queue.
    active: AtomicUsize,
}

/// The available capacity.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The units that all parties together may reserve.
    pub places: u32,
    /// The most units that one party may hold.
    pub places_each: u32,
    /// Concurrent turns.
    pub turns: usize,
}

/// No capacity is free, or this party already holds its fair share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("too many requests are in progress")]
pub struct NoPlace;

#[derive(Debug)]
struct Book<P> {
    taken: u32,
    lull: Option<Lull<P>>,
    /// The last party that had a turn with a backlog. A flood runs dry now and then. If its next request caused a pause,
    /// no occasional party could cause one for that long.
    busy: Option<P>,
    /// The parties that hold reservations.
    parties: HashMap<P, Party>,
}

#[derive(Debug)]
struct Party {
    held: u32,
    line: Arc<Line>,
}

/// A party's own queue.
#[derive(Debug, Default)]
struct Line {
    /// Locked by the head of the queue. Holds the virtual time up to which the party has had turns.
    head: tokio::sync::Mutex<u64>,
    /// The microseconds of the party's last turn on a core. The next turn is charged that much in advance.
    cost: AtomicU64,
}

impl<P: Clone + Eq + Hash> Fair<P> {
    /// A queue whose whole capacity is free.
    pub fn new(limits: Limits) -> Arc<Self> {
        Self::with(limits, false)
    }

    /// Like `new`, for turns that each use a core. They count by their length, and cause short pauses (`Lull`).
    pub fn of_cores(limits: Limits) -> Arc<Self> {
        Self::with(limits, true)
    }

    fn with(limits: Limits, cores: bool) -> Arc<Self> {
        Arc::new(Self {
            limits,
            cores,
            book: Mutex::new(Book {
                taken: 0,
                lull: None,
                busy: None,
                parties: HashMap::new(),
            }),
            turns: Turns::new(limits.turns),
            active: AtomicUsize::new(0),
        })
    }

    /// Reserves `size` units without waiting, or fails.
    pub fn enter(self: &Arc<Self>, party: P, size: u32) -> Result<Place<P>, NoPlace> {
        let mut book = self.book();
        let held = book.parties.get(&party).map_or(0, |party| party.held);
        let free = self.limits.places.saturating_sub(book.taken);
        let wanted = held.saturating_add(size);

        // The free units after this reservation. A new party may take the last.
        let left = if held == 0 {
            free
        } else {
            free.saturating_sub(size)
        };
        if wanted > left || wanted > self.limits.places_each {
            return Err(NoPlace);
        }

        book.taken += size;
        let entry = book.parties.entry(party.clone()).or_insert_with(|| Party {
            held: 0,
            line: Arc::default(),
        });
        entry.held += size;
        let line = Arc::clone(&entry.line);
        drop(book);

        Ok(Place(Arc::new(Taken {
            fair: Arc::clone(self),
            party,
            size,
            line,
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

    /// Whether an occasional party had a turn a moment ago.
    pub fn had_an_occasional_turn(&self) -> bool {
        let is_recent = |lull: &Lull<P>| lull.is_recent(Instant::now());
        self.book().lull.as_ref().is_some_and(is_recent)
    }

    /// Whether anyone holds a reservation.
    pub fn is_in_use(&self) -> bool {
        self.book().taken > 0
    }

    /// The tracker stays consistent, so a poisoned lock is safe to use.
    fn book(&self) -> MutexGuard<'_, Book<P>> {
        self.book.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A party's share of a queue's capacity, released when it and its turns are dropped.
#[derive(Debug)]
pub struct Place<P: Clone + Eq + Hash>(Arc<Taken<P>>);

/// A turn, which ends on drop. Move it into work that cannot be cancelled, so that the party is still charged the
/// reservation and the turn after its request goes away.
#[derive(Debug)]
pub struct Turn<P: Clone + Eq + Hash> {
    // Dropped first, so that the reservation is free when the next turn starts.
    place: Active<P>,
    /// When a core's turn began. Such a turn ends before the next `await`.
    began: Option<Instant>,
    /// Whether its party had a backlog when it arrived.
    is_backlog: bool,
    permit: Permit,
}

/// A reservation that counts in [`Fair::active`] until it is dropped.
#[derive(Debug)]
struct Active<P: Clone + Eq + Hash>(Arc<Taken<P>>);

impl<P: Clone + Eq + Hash> Active<P> {
    fn new(taken: &Arc<Taken<P>>) -> Self {
        taken.fair.active.fetch_add(1, Ordering::Relaxed);
        Self(Arc::clone(taken))
    }
}

impl<P: Clone + Eq + Hash> Drop for Active<P> {
    fn drop(&mut self) {
        self.0.fair.active.fetch_sub(1, Ordering::Relaxed);
    }
}

#[derive(Debug)]
struct Taken<P: Clone + Eq + Hash> {
    fair: Arc<Fair<P>>,
    party: P,
    size: u32,
    line: Arc<Line>,
}

impl<P: Clone + Eq + Hash> Place<P> {
    /// The units that this reservation's party holds in all.
    pub fn held_by_its_party(&self) -> u32 {
        let book = self.0.fair.book();
        book.parties
            .get(&self.0.party)
            .map_or(0, |party| party.held)
    }

    /// Whether another party has a backlog.
    pub fn is_beside_a_backlog(&self) -> bool {
        let book = self.0.fair.book();
        let other = book.busy.as_ref().filter(|busy| **busy != self.0.party);
        other
            .and_then(|busy| book.parties.get(busy))
            .is_some_and(|busy| busy.held > FEW)
    }

    /// The party that holds this reservation.
    pub fn party(&self) -> &P {
        &self.0.party
    }

    /// Waits for this party's turn. A cancelled wait leaves nothing in the queues.
    pub async fn turn(&self) -> Turn<P> {
        let taken = &self.0;
        let (mut head, has_waited) = match taken.line.head.try_lock() {
            Ok(head) => (head, false),
            Err(_) => (taken.line.head.lock().await, true),
        };

        // Most of a flood waits elsewhere, such as for the disk, so its own queue is often empty.
        let is_backlog = taken.fair.cores && (has_waited || self.held_by_its_party() > FEW);
        if is_backlog && let Some(end) = taken.pause() {
            tokio::time::sleep_until(end.into()).await;
        }

        let place = Active::new(taken);
        let (permit, start) = taken.fair.turns.take(*head).await;
        *head = start + taken.line.cost.load(Ordering::Relaxed).max(1);
        drop(head);

        if taken.fair.cores && !taken.is_alone() {
            // Let this thread's ready tasks, and new input, go first. So the next in line can take another core, and new
            // requests join their parties' queues. Otherwise each would find a turn free as soon as it has a thread,
            // and everything would wait behind a flood in the runtime's own queue. A lone request would only wake
            // another thread for nothing.
            tokio::task::yield_now().await;
        }

        Turn {
            permit,
            place,
            began: taken.fair.cores.then(Instant::now),
            is_backlog,
        }
    }
}

impl<P: Clone + Eq + Hash> Taken<P> {
    /// The time until which this party leaves the cores to others.
    fn pause(&self) -> Option<Instant> {
        let book = self.fair.book();
        book.lull.as_ref()?.end_for(&self.party, Instant::now())
    }

    /// Whether this is the only reservation, and this thread's first turn since it woke. Requests that have not run yet
    /// hold no reservation, and a connection's requests share one, so the reservations alone do not show a flood.
    fn is_alone(&self) -> bool {
        HAS_RESTED.replace(false) && self.fair.book().taken == self.size
    }
}

impl<P: Clone + Eq + Hash> Drop for Turn<P> {
    fn drop(&mut self) {
        let Some(began) = self.began else { return };
        let Taken {
            fair, party, line, ..
        } = &*self.place.0;

        let now = Instant::now();
        let took = now - began;
        self.permit.cost = u32::try_from(took.as_micros()).unwrap_or(u32::MAX).into();
        line.cost.store(self.permit.cost, Ordering::Relaxed);

        let mut book = fair.book();
        if book.busy.as_ref() == Some(party) {
            return;
        }
        if self.is_backlog || line.head.try_lock().is_err() {
            book.busy = Some(party.clone());
            return;
        }

        let lull = &mut book.lull;
        if lull.as_ref().is_none_or(|lull| lull.may_be_followed(now)) {
            let cores = u32::try_from(fair.limits.turns).unwrap_or(u32::MAX);
            *lull = Some(Lull::after(party.clone(), took, now, cores));
        }
    }
}

impl<P: Clone + Eq + Hash> Drop for Taken<P> {
    fn drop(&mut self) {
        let mut book = self.fair.book();
        book.taken -= self.size;
        if let Some(party) = book.parties.get_mut(&self.party) {
            party.held -= self.size;
            if party.held == 0 {
                book.parties.remove(&self.party);
            }
        }
    }
}

#[cfg(test)]
mod tests;
