//! Group commit. Transactions take turns at one connection, and a batch of them shares one sync.
//!
//! The first to come begins the batch and commits it. Each later one is a savepoint in it, so it fails alone. Nobody gets
//! an answer before the commit, not even a refusal, since that may rest on what an earlier member wrote. A member waits
//! for it with its thread, or as a task.

use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::sync::mpsc::SyncSender;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use base::sync::lock;
use rusqlite::Connection;
use tokio::sync::Notify;
use tokio::task::{block_in_place, spawn_blocking};

use super::{Witness, failed};
use crate::{End, Result};

/// How long a batch stays open while others are about: this for each member of the last one, within these bounds.
/// Somebody who is alone never waits.
const GATHER: Duration = Duration::from_millis(1);
const GATHER_FOR: (u32, u32) = (2, 10);
/// After this many changed rows, the log is due for a checkpoint.
const LONG_LOG: u64 = 4_000;

pub(super) struct Writer {
    desk: Mutex<Desk>,
    sessions: AtomicUsize,
    /// The members of the last batch. After several, the next one is likely to have several too.
    crowd: AtomicU32,
}

pub(super) struct Desk {
    pub(super) db: Connection,
    pub(super) watchers: Option<Watchers>,
    batch: Option<Batch>,
    /// The connection's count of changed rows at the last call for a checkpoint.
    logged_from: u64,
}

pub(super) struct Watchers {
    pub(super) witness: Arc<dyn Witness>,
    pub(super) checkpointer: SyncSender<()>,
}

struct Batch {
    outcome: Arc<Outcome>,
    members: u32,
    /// The connection's count of changed rows at its beginning.
    began_at: u64,
}

/// How a batch has ended.
#[derive(Default)]
pub(crate) struct Outcome {
    result: OnceLock<Result<()>>,
    tasks: Notify,
}

/// What of a member waits for the commit.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Waiter {
    Thread,
    Task,
}

impl Outcome {
    pub(super) fn block(&self) -> Result<()> {
        self.result.wait().clone()
    }

    pub(crate) async fn wait(&self) -> Result<()> {
        let ended = self.tasks.notified();
        if self.result.get().is_none() {
            ended.await;
        }
        self.block()
    }
}

impl Writer {
    pub(super) fn new(db: Connection) -> Self {
        Self {
            desk: Mutex::new(Desk {
                db,
                watchers: None,
                batch: None,
                logged_from: 0,
            }),
            sessions: AtomicUsize::new(0),
            crowd: AtomicU32::new(0),
        }
    }

    pub(super) fn arrive(&self) {
        self.sessions.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn leave(&self) {
        self.sessions.fetch_sub(1, Ordering::Relaxed);
    }

    /// Whether the caller has the only session, and nobody came along lately.
    pub(super) fn is_quiet(&self) -> bool {
        self.sessions.load(Ordering::Relaxed) <= 1 && self.crowd.load(Ordering::Relaxed) <= 1
    }

    /// The connection between two batches.
    pub(super) fn desk(&self) -> MutexGuard<'_, Desk> {
        let mut desk = lock(&self.desk);
        desk.commit();
        desk
    }

    /// `work` finds the connection in `seat`. Its result holds only once the outcome says so.
    pub(super) fn take_turn<'w, T, E>(
        self: &'w Arc<Self>,
        seat: &RefCell<Option<MutexGuard<'w, Desk>>>,
        (end, waiter): (End, Waiter),
        work: impl FnOnce() -> Result<T, E>,
    ) -> Result<(Result<T, E>, Arc<Outcome>)> {
        let mut desk = match (self.desk.try_lock().ok(), waiter) {
            (Some(desk), _) => desk,
            (None, Waiter::Thread) => lock(&self.desk),
            // A sync may be under way.
            (None, Waiter::Task) => block_in_place(|| lock(&self.desk)),
        };
        let is_first = desk.batch.is_none();
        let outcome = desk.join()?;
        seat.replace(Some(desk));
        // The others wait for this batch, so it must end even after a panic.
        let done = catch_unwind(AssertUnwindSafe(work));
        let mut desk = seat.take().expect("nobody else takes it");
        let is_kept = end == End::Commit && matches!(done, Ok(Ok(_)));
        let gathers = is_first && is_kept && !self.is_quiet() && desk.has_changes();
        match (is_first, is_kept) {
            (true, true) if gathers => {}
            (true, true) => self.commit(&mut desk),
            (true, false) => desk.close(Ok(())),
            (false, _) => desk.release(is_kept),
        }
        drop(desk);
        if gathers {
            let (writer, outcome) = (Arc::clone(self), Arc::clone(&outcome));
            let gather = move || writer.gather(&outcome);
            match waiter {
                Waiter::Thread => gather(),
                Waiter::Task => drop(spawn_blocking(gather)),
            }
        }
        Ok((done.unwrap_or_else(|panic| resume_unwind(panic)), outcome))
    }

    fn gather(&self, outcome: &Outcome) {
        let (least, most) = GATHER_FOR;
        std::thread::sleep(GATHER * self.crowd.load(Ordering::Relaxed).clamp(least, most));
        let mut desk = lock(&self.desk);
        if outcome.result.get().is_none() {
            self.commit(&mut desk);
        }
    }

    fn commit(&self, desk: &mut Desk) {
        let members = desk.batch.as_ref().map_or(0, |batch| batch.members);
        self.crowd.store(members, Ordering::Relaxed);
        desk.commit();
    }
}

impl Desk {
    fn join(&mut self) -> Result<Arc<Outcome>> {
        // `IMMEDIATE`, because SQLite waits for a replicator's lock only at the beginning.
        self.say(match self.batch {
            None => "BEGIN IMMEDIATE",
            Some(_) => "SAVEPOINT member",
        })?;
        let batch = self.batch.get_or_insert_with(|| Batch {
            outcome: Arc::default(),
            members: 0,
            began_at: self.db.total_changes(),
        });
        batch.members += 1;
        Ok(Arc::clone(&batch.outcome))
    }

    /// Fails the whole batch if the savepoint is gone. After a full disk, SQLite rolls everything back by itself.
    fn release(&mut self, is_kept: bool) {
        let undone = match is_kept {
            true => Ok(()),
            false => self.say("ROLLBACK TO member"),
        };
        if let Err(error) = undone.and_then(|()| self.say("RELEASE member")) {
            self.close(Err(error));
        }
    }

    fn commit(&mut self) {
        if self.batch.is_some() {
            let committed = self.count_and_commit();
            self.close(committed);
        }
    }

    fn count_and_commit(&mut self) -> Result<()> {
        let Some(watchers) = self.watchers.as_ref().filter(|_| self.has_changes()) else {
            return self.say("COMMIT");
        };
        let number = self
            .db
            .prepare_cached(watchers.witness.count())?
            .query_one([], |row| row.get(0))?;
        self.say("COMMIT")?;
        if self.db.total_changes() - self.logged_from > LONG_LOG {
            self.logged_from = self.db.total_changes();
            // If it is at work, one more call is waiting already.
            let _ = watchers.checkpointer.try_send(());
        }
        watchers.witness.committed(number).map_err(failed)
    }

    /// Rolls back what is not committed, and answers the members.
    fn close(&mut self, outcome: Result<()>) {
        let undone = match self.db.is_autocommit() {
            true => Ok(()),
            false => self.say("ROLLBACK"),
        };
        if let Some(batch) = self.batch.take() {
            let _ = batch.outcome.result.set(outcome.and(undone));
            batch.outcome.tasks.notify_waiters();
        }
    }

    fn has_changes(&self) -> bool {
        self.batch
            .as_ref()
            .is_some_and(|batch| batch.began_at != self.db.total_changes())
    }

    fn say(&self, sql: &str) -> Result<()> {
        self.db.prepare_cached(sql)?.execute([])?;
        Ok(())
    }
}
