//! Group commit. Transactions take turns at one connection, and a batch of transactions shares one sync.
//!
//! The first transaction begins the batch and commits it. Each later member is a savepoint in the batch. A member waits
//! for the commit with its thread, or as a task.
//!
//! Gain: a lone PIN login needs 2 syncs, and one of 32 at once needs 0.1. For a code flow, the figures are 3 and 0.2
//! (`docs/design/performance.md`).
//!
//! Invariant: a member that fails undoes only its own writes. No member gets its result before the batch's commit, not
//! even a refusal, because the refusal may rest on what an earlier member wrote. If the commit fails, every member
//! fails.

use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::sync::mpsc::SyncSender;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use base::sync::lock;
use rusqlite::Connection;
use tokio::sync::Notify;
use tokio::task::spawn_blocking;

use super::{CommitObserver, io_error};
use crate::{AbortReason, Result, TransactionEnd, TransactionWork, block_in_place};

/// While other sessions are open, a batch stays open this long for each member of the last batch. A lone session never
/// waits.
const DELAY_PER_MEMBER: Duration = Duration::from_millis(1);
/// The least and the most members that count for the delay.
const DELAY_STEPS: (u32, u32) = (2, 10);
/// After this many changed rows, the log is due for a checkpoint.
const ROWS_PER_CHECKPOINT: u64 = 4_000;

pub(super) struct SqliteWriter {
    connection: Mutex<WriteConnection>,
    sessions: AtomicUsize,
    /// How many members the last batch had. After a batch of several, the next batch is likely to have several too.
    last_batch_size: AtomicU32,
}

pub(super) struct WriteConnection {
    pub(super) db: Connection,
    pub(super) hooks: Option<CommitHooks>,
    batch: Option<CommitBatch>,
    /// The connection's count of changed rows at the last call for a checkpoint.
    logged_from: u64,
}

pub(super) struct CommitHooks {
    pub(super) observer: Arc<dyn CommitObserver>,
    pub(super) checkpointer: SyncSender<()>,
}

struct CommitBatch {
    outcome: Arc<CommitOutcome>,
    members: u32,
    /// The connection's count of changed rows at its beginning.
    began_at: u64,
}

/// How a batch has ended.
#[derive(Default)]
pub(crate) struct CommitOutcome {
    result: OnceLock<Result<()>>,
    tasks: Notify,
}

/// Whether a member's thread or its task waits for the commit.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CommitWaiter {
    Thread,
    Task,
}

impl CommitOutcome {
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

impl SqliteWriter {
    pub(super) fn new(db: Connection) -> Self {
        Self {
            connection: Mutex::new(WriteConnection {
                db,
                hooks: None,
                batch: None,
                logged_from: 0,
            }),
            sessions: AtomicUsize::new(0),
            last_batch_size: AtomicU32::new(0),
        }
    }

    pub(super) fn add_session(&self) {
        self.sessions.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn remove_session(&self) {
        self.sessions.fetch_sub(1, Ordering::Relaxed);
    }

    /// Whether the caller has the only session, and the last batch had at most one member.
    pub(super) fn is_quiet(&self) -> bool {
        self.sessions.load(Ordering::Relaxed) <= 1
            && self.last_batch_size.load(Ordering::Relaxed) <= 1
    }

    /// Commits the open batch, and returns the connection. No batch begins while the caller holds it.
    pub(super) fn between_batches(&self) -> MutexGuard<'_, WriteConnection> {
        let mut connection = lock(&self.connection);
        connection.commit();
        connection
    }

    /// Runs `work` as a member of the open batch, or of a new batch. `work` finds the connection in `slot`. The result
    /// of `work` counts only once the returned outcome is `Ok`.
    pub(super) fn run_in_batch<'w>(
        self: &'w Arc<Self>,
        slot: &RefCell<Option<MutexGuard<'w, WriteConnection>>>,
        (end, waiter): (TransactionEnd, CommitWaiter),
        work: TransactionWork<'_>,
    ) -> Result<(Result<(), AbortReason>, Arc<CommitOutcome>)> {
        let mut connection = match (self.connection.try_lock().ok(), waiter) {
            (Some(connection), _) => connection,
            (None, CommitWaiter::Thread) => lock(&self.connection),
            // A sync may be under way.
            (None, CommitWaiter::Task) => block_in_place(|| lock(&self.connection)),
        };

        let is_first = connection.batch.is_none();
        let outcome = connection.join_batch()?;
        slot.replace(Some(connection));

        // The other members wait for this batch, so the batch must end even after a panic.
        let done = catch_unwind(AssertUnwindSafe(work));
        let mut connection = slot.take().expect("nobody else takes it");

        let is_kept = end == TransactionEnd::Commit && matches!(done, Ok(Ok(())));
        let is_delayed = is_first && is_kept && !self.is_quiet() && connection.has_changes();
        match (is_first, is_kept) {
            (true, true) if is_delayed => {}
            (true, true) => self.commit(&mut connection),
            (true, false) => connection.close_batch(Ok(())),
            (false, _) => connection.release_savepoint(is_kept),
        }
        drop(connection);

        if is_delayed {
            let writer = Arc::clone(self);
            let outcome = Arc::clone(&outcome);
            let commit_after_delay = move || writer.commit_after_delay(&outcome);
            match waiter {
                CommitWaiter::Thread => commit_after_delay(),
                CommitWaiter::Task => drop(spawn_blocking(commit_after_delay)),
            }
        }

        Ok((done.unwrap_or_else(|panic| resume_unwind(panic)), outcome))
    }

    fn commit_after_delay(&self, outcome: &CommitOutcome) {
        let (least, most) = DELAY_STEPS;
        std::thread::sleep(
            DELAY_PER_MEMBER
                * self
                    .last_batch_size
                    .load(Ordering::Relaxed)
                    .clamp(least, most),
        );

        let mut connection = lock(&self.connection);
        if outcome.result.get().is_none() {
            self.commit(&mut connection);
        }
    }

    fn commit(&self, connection: &mut WriteConnection) {
        let members = connection.batch.as_ref().map_or(0, |batch| batch.members);
        self.last_batch_size.store(members, Ordering::Relaxed);
        connection.commit();
    }
}

impl WriteConnection {
    fn join_batch(&mut self) -> Result<Arc<CommitOutcome>> {
        // `IMMEDIATE`, because SQLite waits for a replicator's lock only at the beginning.
        self.execute(match self.batch {
            None => "BEGIN IMMEDIATE",
            Some(_) => "SAVEPOINT member",
        })?;

        let batch = self.batch.get_or_insert_with(|| CommitBatch {
            outcome: Arc::default(),
            members: 0,
            began_at: self.db.total_changes(),
        });
        batch.members += 1;
        Ok(Arc::clone(&batch.outcome))
    }

    /// Ends a member's savepoint. If the savepoint is gone, the whole batch fails: after a full disk, SQLite rolls
    /// everything back by itself.
    fn release_savepoint(&mut self, is_kept: bool) {
        let undone = match is_kept {
            true => Ok(()),
            false => self.execute("ROLLBACK TO member"),
        };
        if let Err(error) = undone.and_then(|()| self.execute("RELEASE member")) {
            self.close_batch(Err(error));
        }
    }

    fn commit(&mut self) {
        if self.batch.is_some() {
            let committed = self.count_and_commit();
            self.close_batch(committed);
        }
    }

    fn count_and_commit(&mut self) -> Result<()> {
        let Some(hooks) = self.hooks.as_ref().filter(|_| self.has_changes()) else {
            return self.execute("COMMIT");
        };

        let number = self
            .db
            .prepare_cached(hooks.observer.counting_statement())?
            .query_one([], |row| row.get(0))?;
        self.execute("COMMIT")?;

        if self.db.total_changes() - self.logged_from > ROWS_PER_CHECKPOINT {
            self.logged_from = self.db.total_changes();
            #[expect(
                clippy::let_underscore_must_use,
                reason = "if the channel is full, a request is waiting already"
            )]
            let _ = hooks.checkpointer.try_send(());
        }
        hooks.observer.committed(number).map_err(io_error)
    }

    /// Rolls back what is not committed, and answers the members.
    fn close_batch(&mut self, outcome: Result<()>) {
        let undone = match self.db.is_autocommit() {
            true => Ok(()),
            false => self.execute("ROLLBACK"),
        };
        if let Some(batch) = self.batch.take() {
            #[expect(
                clippy::let_underscore_must_use,
                reason = "a batch ends only once, since it is taken here"
            )]
            let _ = batch.outcome.result.set(outcome.and(undone));
            batch.outcome.tasks.notify_waiters();
        }
    }

    fn has_changes(&self) -> bool {
        self.batch
            .as_ref()
            .is_some_and(|batch| batch.began_at != self.db.total_changes())
    }

    fn execute(&self, sql: &str) -> Result<()> {
        self.db.prepare_cached(sql)?.execute([])?;
        Ok(())
    }
}
