//! Runs the same SQL, and the same kind of transaction, on SQLite and PostgreSQL. The login service stores its data
//! through this crate. Of the workspace's crates, it may use only `base`.
//!
//! Callers write statements as for SQLite, with `?1` for a parameter. Values are integers, text and bytes. Every call
//! is synchronous. On a Tokio runtime, a call that has to wait first hands its thread's other tasks to another thread.
//!
//! Each optimisation states its gain and its invariant where it is implemented. `docs/design/performance.md` has the
//! login's figures with all of them.
//!
//! | optimisation | where |
//! |---|---|
//! | pipelining | `postgres/mod.rs` |
//! | group commit | `postgres/group_commit.rs`, `sqlite/writer.rs` |
//! | prepared statements | `postgres/statement.rs`, `connect` in `sqlite/mod.rs` |
//! | settings once for each connection, and generic plans | `postgres/connection.rs` |
//! | reuse of connections | `postgres/pool.rs`, `sqlite/mod.rs` |
//! | checkpoints in the background | `sqlite/checkpoint.rs` |
//! | asynchronous commit | [`SqlSession::commit_asynchronously`] |
//! | a cached row | [`SqlSession::cache_row`] |
//! | a task that waits for the commit | [`SqlSession::with_deferred_commit`] |
#![forbid(unsafe_code)]
// A failure that is ignored needs a reason.
#![cfg_attr(
    not(test),
    warn(
        clippy::let_underscore_must_use,
        clippy::unused_result_ok,
        clippy::allow_attributes_without_reason
    )
)]

mod blocking;
#[cfg(any(test, feature = "harness"))]
pub mod harness;
mod postgres;
mod sqlite;
#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::sync::Arc;
use std::time::Instant;

pub use self::blocking::block_in_place;
pub use self::postgres::{PostgresConnectOptions, PostgresDatabase, PostgresUrl};
pub use self::sqlite::{CommitObserver, SqliteDatabase};

pub type Result<T, E = Error> = std::result::Result<T, E>;

#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// All members of a batch share the error of its commit.
    #[error("{0}")]
    Sqlite(Arc<dyn std::error::Error + Send + Sync>),
    #[error("{0}")]
    Postgres(String),
    /// The certificate of a PostgreSQL server was refused.
    #[error("{what}")]
    Certificate { what: String, remedy: String },
    /// A text value contains NUL. PostgreSQL cannot store NUL, so this crate refuses it on both databases.
    #[error("text cannot contain the character NUL")]
    Nul,
    /// See [`SqlSession::require_change`].
    #[error("{0}")]
    Unmet(&'static str),
}

impl From<rusqlite::Error> for Error {
    fn from(error: rusqlite::Error) -> Self {
        Self::Sqlite(Arc::new(error))
    }
}

/// Why a transaction or a query has ended early.
///
/// The caller's own error stays in the generic function that the caller has called. The code for both databases sees
/// only this type, so it is compiled once, and not once for each closure.
enum AbortReason {
    /// The caller's closure has returned an error.
    Caller,
    Database(Error),
}

impl From<Error> for AbortReason {
    fn from(error: Error) -> Self {
        Self::Database(error)
    }
}

/// The work of a transaction. It is called at most once.
type TransactionWork<'w> = &'w mut dyn FnMut() -> Result<(), AbortReason>;

/// Takes the rows of a query, one at a time.
type RowSink<'s> = &'s mut dyn FnMut(Vec<SqlValue>) -> Result<(), AbortReason>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SqlValue {
    Null,
    Integer(i64),
    Text(String),
    Bytes(Vec<u8>),
}

pub enum SqlDatabase {
    Sqlite(SqliteDatabase),
    Postgres(PostgresDatabase),
}

/// What a transaction does. This decides which other transactions it waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionAccess {
    /// The transaction only reads, and sees the database as of one moment. No other transaction waits for it.
    Snapshot,
    /// The transaction writes beside others, and guards what it checks with [`SqlSession::lock`].
    Shared,
    /// The transaction writes while no other does.
    Exclusive,
}

/// How a transaction ends if its work succeeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionEnd {
    Commit,
    RollBack,
}

/// One caller's use of a database. Outside a transaction, each query sees what has been committed by then.
pub struct SqlSession<'d> {
    backend: BackendSession<'d>,
    access: Cell<Option<TransactionAccess>>,
}

enum BackendSession<'d> {
    Sqlite(Box<sqlite::SqliteSession<'d>>),
    Postgres(Box<postgres::PostgresSession<'d>>),
}

/// A result that the caller can take only after its commit is durable.
#[must_use]
pub struct PendingCommit<T> {
    value: T,
    commit: Option<Arc<sqlite::CommitOutcome>>,
}

impl<T> PendingCommit<T> {
    pub async fn confirmed(self) -> Result<T> {
        if let Some(commit) = &self.commit {
            commit.wait().await?;
        }
        Ok(self.value)
    }
}

impl SqlDatabase {
    pub fn session(&self) -> Result<SqlSession<'_>> {
        Ok(SqlSession {
            backend: match self {
                Self::Sqlite(sqlite) => BackendSession::Sqlite(Box::new(sqlite.session()?)),
                Self::Postgres(postgres) => BackendSession::Postgres(Box::new(postgres.session()?)),
            },
            access: Cell::new(None),
        })
    }
}

impl SqlSession<'_> {
    /// Runs `work` in a transaction. Returns `Ok` only once the commit is durable, unless `work` calls
    /// [`Self::commit_asynchronously`] or runs within [`Self::with_deferred_commit`]. The session never repeats a commit. If
    /// `work` returns an error, nothing has changed. A nested call joins the outer transaction.
    ///
    /// # Panics
    /// If a nested call asks for a rollback, or for an access that the outer transaction does not give.
    pub fn transaction<T, E: From<Error>>(
        &self,
        access: TransactionAccess,
        end: TransactionEnd,
        work: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, E> {
        let mut work = Some(work);
        let mut result = None;
        let ended = self.run_transaction(access, end, &mut || {
            result = work.take().map(|work| work());
            match result {
                Some(Ok(_)) => Ok(()),
                _ => Err(AbortReason::Caller),
            }
        });

        match (ended, result) {
            (Err(AbortReason::Database(error)), _) => Err(error.into()),
            (_, Some(result)) => result,
            (_, None) => unreachable!("only the database's error keeps the work from running"),
        }
    }

    fn run_transaction(
        &self,
        access: TransactionAccess,
        end: TransactionEnd,
        work: TransactionWork<'_>,
    ) -> Result<(), AbortReason> {
        if let Some(outer) = self.access.get() {
            assert!(
                end == TransactionEnd::Commit
                    && [access, TransactionAccess::Exclusive].contains(&outer)
            );
            return work();
        }

        self.access.set(Some(access));
        let done = match &self.backend {
            BackendSession::Sqlite(session) => session.transaction(access, end, work),
            BackendSession::Postgres(session) => {
                block_in_place(|| session.transaction(access, end, work))
            }
        };
        self.access.set(None);
        done
    }

    /// Runs `work`, and lets a task wait for its last commit on SQLite. It needs a Tokio runtime.
    ///
    /// Gain: no thread is blocked while the group commit waits. There is no separate figure.
    ///
    /// Invariant: the result of `work` stays in [`PendingCommit`] until the commit is durable, and the session's next use
    /// waits for the commit too. Within `work`, a transaction returns before its commit, so `work` must do nothing
    /// outside the database that rests on the commit.
    pub fn with_deferred_commit<T>(&self, work: impl FnOnce() -> T) -> PendingCommit<T> {
        let (value, commit) = match &self.backend {
            BackendSession::Sqlite(session) => session.with_deferred_commit(work),
            BackendSession::Postgres(_) => (work(), None),
        };
        PendingCommit { value, commit }
    }

    /// The access of the open transaction, or `None` outside a transaction.
    pub fn access(&self) -> Option<TransactionAccess> {
        self.access.get()
    }

    /// Takes the lock `name` until the open transaction ends. Later queries see what the lock's last holder committed.
    /// SQLite has only one writer, so it needs no lock.
    pub fn lock(&self, name: &str) -> Result<()> {
        match (&self.backend, self.access.get()) {
            (BackendSession::Postgres(session), Some(TransactionAccess::Shared)) => {
                session.lock(name)
            }
            _ => Ok(()),
        }
    }

    /// Runs a statement in the open transaction. On PostgreSQL, the session queues the statement until the next query
    /// or the commit, and that call returns the statement's error.
    pub fn run(&self, sql: &str, values: Vec<SqlValue>) -> Result<()> {
        debug_assert!(self.access.get().is_some(), "{sql}");
        refuse_nul(&values)?;
        match &self.backend {
            BackendSession::Sqlite(session) => session.count_changes(sql, &values).map(drop),
            BackendSession::Postgres(session) => session.run(sql, values),
        }
    }

    /// Runs a statement that must change a row, as [`Self::run`] does. If it changes none, the transaction fails with
    /// [`Error::Unmet`] and `what`, which must have no apostrophe.
    pub fn require_change(
        &self,
        sql: &str,
        values: Vec<SqlValue>,
        what: &'static str,
    ) -> Result<()> {
        debug_assert!(self.access.get().is_some(), "{sql}");
        refuse_nul(&values)?;

        match &self.backend {
            BackendSession::Sqlite(session) => {
                let is_met = session.count_changes(sql, &values)? > 0;
                is_met.then_some(()).ok_or(Error::Unmet(what))
            }
            BackendSession::Postgres(session) => {
                session.require_row(&format!("{sql} RETURNING 1"), values, what)
            }
        }
    }

    /// Runs a query that must find a row. It is queued, and fails the transaction, like a statement of [`Self::require_change`].
    pub fn require_row(&self, sql: &str, values: Vec<SqlValue>, what: &'static str) -> Result<()> {
        debug_assert!(self.access.get().is_some(), "{sql}");
        refuse_nul(&values)?;

        match &self.backend {
            BackendSession::Sqlite(_) => {
                let mut is_met = false;
                self.for_each_row(sql, &values, |_| {
                    is_met = true;
                    Ok::<_, Error>(())
                })?;
                is_met.then_some(()).ok_or(Error::Unmet(what))
            }
            BackendSession::Postgres(session) => session.require_row(sql, values, what),
        }
    }

    /// Lets PostgreSQL confirm the open transaction's commit before the commit is durable (`synchronous_commit = off`).
    ///
    /// Gain: of the two transactions of a single sign-on, only one waits for the disk.
    ///
    /// Invariant: a crash of the server can lose this commit, but only if no durable commit has followed it. So the
    /// transaction must grant nothing until a later, durable transaction uses what it wrote.
    pub fn commit_asynchronously(&self) {
        if let BackendSession::Postgres(session) = &self.backend {
            session.commit_asynchronously();
        }
    }

    /// Caches one row with this connection, so that its next sessions need not ask the server again before `until`.
    ///
    /// Gain: each such session saves a round trip. There is no separate figure.
    ///
    /// Invariant: only this connection returns the row, only before `until`, and never behind a pooler. No write drops
    /// the row, so the caller must tolerate a row of that age, or check it again in its transaction.
    pub fn cache_row(&self, row: Vec<SqlValue>, until: Instant) {
        if let BackendSession::Postgres(session) = &self.backend {
            session.cache_row(row, until);
        }
    }

    /// The row from [`Self::cache_row`], unless it has expired. Only a direct connection to PostgreSQL returns one, and
    /// only while its pool is busy.
    pub fn cached_row(&self) -> Option<Vec<SqlValue>> {
        match &self.backend {
            BackendSession::Sqlite(_) => None,
            BackendSession::Postgres(session) => session.cached_row(),
        }
    }

    /// Runs a statement in the open transaction at once, and returns how many rows it changed.
    pub fn count_changes(&self, sql: &str, values: &[SqlValue]) -> Result<u64> {
        debug_assert!(self.access.get().is_some(), "{sql}");
        refuse_nul(values)?;
        match &self.backend {
            BackendSession::Sqlite(session) => session.count_changes(sql, values),
            BackendSession::Postgres(session) => session.count_changes(sql, values),
        }
    }

    /// Runs statements without parameters. They are not translated, so write them in the dialect of this session's
    /// database.
    pub fn run_script(&self, sql: &str) -> Result<()> {
        match &self.backend {
            BackendSession::Sqlite(session) => session.run_script(sql),
            BackendSession::Postgres(session) => session.run_script(sql),
        }
    }

    /// Runs a script that may take minutes, such as building an index.
    pub fn run_long_script(&self, sql: &str) -> Result<()> {
        match &self.backend {
            BackendSession::Sqlite(session) => session.run_script(sql),
            BackendSession::Postgres(session) => session.run_long_script(sql),
        }
    }

    /// Runs a query and hands its rows to `take` as they arrive, so they need not fit into memory. On PostgreSQL,
    /// `take` must not use this session.
    pub fn for_each_row<E: From<Error>>(
        &self,
        sql: &str,
        values: &[SqlValue],
        mut take: impl FnMut(Vec<SqlValue>) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut taken = Ok(());
        let ended = self.run_query(sql, values, &mut |row| {
            taken = take(row);
            match taken {
                Ok(()) => Ok(()),
                Err(_) => Err(AbortReason::Caller),
            }
        });

        match ended {
            Err(AbortReason::Database(error)) => Err(error.into()),
            _ => taken,
        }
    }

    fn run_query(
        &self,
        sql: &str,
        values: &[SqlValue],
        take: RowSink<'_>,
    ) -> Result<(), AbortReason> {
        refuse_nul(values)?;
        match &self.backend {
            BackendSession::Sqlite(session) => session.for_each_row(sql, values, take),
            BackendSession::Postgres(session) => session.for_each_row(sql, values, take),
        }
    }

    /// The clause that makes a `SELECT` lock its rows, and skip the rows that another transaction has locked.
    pub fn skip_locked(&self) -> &'static str {
        match self.backend {
            BackendSession::Sqlite(_) => "",
            BackendSession::Postgres(_) => "FOR NO KEY UPDATE SKIP LOCKED",
        }
    }
}

fn refuse_nul(values: &[SqlValue]) -> Result<()> {
    let has_nul = |value: &SqlValue| matches!(value, SqlValue::Text(text) if text.contains('\0'));
    match values.iter().any(has_nul) {
        true => Err(Error::Nul),
        false => Ok(()),
    }
}
