//! SQLite: any number of readers, and one writer whose transactions share their commits.
//!
//! Sessions reuse the readers' connections. Gain: a session need not open the file or compile its queries. There is no
//! separate figure. Invariant: an idle reader has no open transaction, so its next query sees every commit.

mod checkpoint;
mod writer;

use std::cell::{Cell, RefCell};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use base::sync::lock;
use rusqlite::config::DbConfig;
use rusqlite::types::{Assign, ValueRef};
use rusqlite::{Connection, OpenFlags, ToSql, params_from_iter};

use self::checkpoint::WalCheckpointer;
pub(crate) use self::writer::CommitOutcome;
use self::writer::{CommitWaiter, SqliteWriter, WriteConnection};
use crate::{
    AbortReason, Error, Result, RowSink, SqlValue, TransactionAccess, TransactionEnd,
    TransactionWork, block_in_place,
};

/// How long a connection waits for SQLite's write lock. A replicator holds that lock for moments.
const LOCK_TIMEOUT: Duration = Duration::from_secs(5);

pub struct SqliteDatabase {
    path: PathBuf,
    checkpointer: Option<WalCheckpointer>,
    readers: Mutex<Vec<Connection>>,
    writer: Arc<SqliteWriter>,
}

/// Records outside the database how many commits the database has, so that an older copy can be noticed.
pub trait CommitObserver: Send + Sync {
    /// A statement that counts a commit, and returns its number.
    fn counting_statement(&self) -> &'static str;
    fn committed(&self, number: i64) -> std::io::Result<()>;
    /// Called when the main file has every commit, even without the log.
    fn checkpointed(&self) -> std::io::Result<()>;
    /// Whether the main file is still the one that the log belongs to.
    fn is_in_place(&self) -> bool;
}

impl SqliteDatabase {
    /// Opens a file that exists, in the journal mode that it has.
    pub fn open(path: &Path) -> Result<Self> {
        let db = connect(path)?;
        db.execute_batch("PRAGMA foreign_keys = ON; PRAGMA secure_delete = ON")?;
        Ok(Self {
            path: path.to_owned(),
            checkpointer: None,
            readers: Mutex::default(),
            writer: Arc::new(SqliteWriter::new(db)),
        })
    }

    /// Turns on the write-ahead log, with which readers and the writer do not wait for each other.
    pub fn enable_wal(&mut self, observer: Arc<dyn CommitObserver>) -> Result<()> {
        self.execute_standalone(
            "PRAGMA journal_mode = WAL; PRAGMA wal_autocheckpoint = 0; PRAGMA cache_size = -8192",
        )?;
        self.checkpointer = Some(WalCheckpointer::start(&self.path, &self.writer, observer)?);
        self.truncate_wal()
    }

    /// Runs statements that allow neither a transaction nor another connection, such as `VACUUM`.
    pub fn execute_standalone(&mut self, sql: &str) -> Result<()> {
        lock(&self.readers).clear();
        Ok(self.writer.between_batches().db.execute_batch(sql)?)
    }

    /// Moves the log into the main file and truncates the log, so that no deleted data stays in it. If a long reader
    /// still needs the log, such as a backup or a replicator, the log stays as it is.
    pub fn truncate_wal(&self) -> Result<()> {
        self.checkpointer.as_ref().map_or(Ok(()), |checkpointer| {
            block_in_place(|| checkpointer.truncate_wal())
        })
    }

    pub(crate) fn session(&self) -> Result<SqliteSession<'_>> {
        let idle = lock(&self.readers).pop();
        let reader = idle.map_or_else(|| connect_to_read(&self.path), Ok)?;
        self.writer.add_session();

        Ok(SqliteSession {
            sqlite: self,
            reader: Some(reader),
            connection: RefCell::new(None),
            waiter: Cell::new(CommitWaiter::Thread),
            pending_commit: Cell::new(None),
        })
    }
}

pub(crate) struct SqliteSession<'d> {
    sqlite: &'d SqliteDatabase,
    /// `None` only while the session is being dropped.
    reader: Option<Connection>,
    /// The writer's connection, while it is this session's turn.
    connection: RefCell<Option<MutexGuard<'d, WriteConnection>>>,
    waiter: Cell<CommitWaiter>,
    /// The commit of this session's last transaction, if nobody has waited for it yet.
    pending_commit: Cell<Option<Arc<CommitOutcome>>>,
}

impl SqliteSession<'_> {
    pub(crate) fn transaction(
        &self,
        access: TransactionAccess,
        end: TransactionEnd,
        work: TransactionWork<'_>,
    ) -> Result<(), AbortReason> {
        self.wait_for_pending_commit()?;
        let writer = &self.sqlite.writer;
        let waiter = self.waiter.get();
        if access == TransactionAccess::Snapshot {
            let _snapshot = self.reader().unchecked_transaction().map_err(Error::from)?;
            return block_in_place(work);
        }

        let mut run_in_batch = || {
            let (done, outcome) = writer.run_in_batch(&self.connection, (end, waiter), work)?;
            match waiter {
                CommitWaiter::Thread => outcome.block()?,
                CommitWaiter::Task => self.pending_commit.set(Some(outcome)),
            }
            done
        };

        // A lone session skips `block_in_place`, which costs as much as the sync. The thread has no other logins to
        // hand on then, and only the scheduling differs.
        match waiter == CommitWaiter::Task || writer.is_quiet() {
            true => run_in_batch(),
            false => block_in_place(run_in_batch),
        }
    }

    pub(crate) fn with_deferred_commit<T>(
        &self,
        work: impl FnOnce() -> T,
    ) -> (T, Option<Arc<CommitOutcome>>) {
        self.waiter.set(CommitWaiter::Task);
        let done = work();
        self.waiter.set(CommitWaiter::Thread);
        (done, self.pending_commit.take())
    }

    pub(crate) fn count_changes(&self, sql: &str, values: &[SqlValue]) -> Result<u64> {
        self.on_connection(|db| {
            let mut statement = db.prepare_cached(sql)?;
            let changed = statement.execute(params_from_iter(values))?;
            #[cfg(any(test, feature = "harness"))]
            crate::harness::count_sqlite_steps(&statement);
            Ok(changed as u64)
        })
    }

    pub(crate) fn run_script(&self, sql: &str) -> Result<()> {
        self.on_connection(|db| Ok(db.execute_batch(sql)?))
    }

    pub(crate) fn for_each_row(
        &self,
        sql: &str,
        values: &[SqlValue],
        take: RowSink<'_>,
    ) -> Result<(), AbortReason> {
        self.on_connection(|db| {
            let mut statement = db.prepare_cached(sql).map_err(Error::from)?;
            let columns = statement.column_count();
            let mut rows = statement
                .query(params_from_iter(values))
                .map_err(Error::from)?;

            while let Some(row) = rows.next().map_err(Error::from)? {
                take(
                    (0..columns)
                        .map(|at| to_value(row.get_ref_unwrap(at)))
                        .collect(),
                )?;
            }

            drop(rows);
            #[cfg(any(test, feature = "harness"))]
            crate::harness::count_sqlite_steps(&statement);
            Ok(())
        })
    }

    fn on_connection<T, E: From<Error>>(
        &self,
        work: impl FnOnce(&Connection) -> Result<T, E>,
    ) -> Result<T, E> {
        match &*self.connection.borrow() {
            Some(connection) => work(&connection.db),
            None => {
                self.wait_for_pending_commit()?;
                work(self.reader())
            }
        }
    }

    /// Waits for the commit of this session's last transaction. The session's next statement must see that transaction,
    /// and must not run if its commit fails.
    fn wait_for_pending_commit(&self) -> Result<()> {
        let Some(outcome) = self.pending_commit.take() else {
            return Ok(());
        };
        block_in_place(|| outcome.block()).inspect_err(|_| self.pending_commit.set(Some(outcome)))
    }

    fn reader(&self) -> &Connection {
        self.reader.as_ref().expect("only `drop` takes it")
    }
}

impl Drop for SqliteSession<'_> {
    fn drop(&mut self) {
        self.sqlite.writer.remove_session();
        lock(&self.sqlite.readers).extend(self.reader.take());
    }
}

/// Opens a connection on which nothing in the file can run code: triggers and views are off.
///
/// The connection caches compiled statements by their text. Gain: SQLite compiles each statement once (no separate
/// figure). Invariant: the cache holds no rows, and SQLite compiles a statement again when the schema changes.
fn connect(path: &Path) -> Result<Connection> {
    let db = Connection::open_with_flags(
        path,
        OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX,
    )?;

    for (setting, is_on) in [
        (DbConfig::SQLITE_DBCONFIG_DEFENSIVE, true),
        (DbConfig::SQLITE_DBCONFIG_TRUSTED_SCHEMA, false),
        (DbConfig::SQLITE_DBCONFIG_ENABLE_TRIGGER, false),
        (DbConfig::SQLITE_DBCONFIG_ENABLE_VIEW, false),
        // Otherwise SQLite compiles a statement again whenever a parameter might change its plan.
        (DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG, true),
        // Only the checkpointer knows whether the file is still ours.
        (DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true),
    ] {
        db.set_db_config(setting, is_on)?;
    }

    db.busy_timeout(LOCK_TIMEOUT)?;
    db.set_prepared_statement_cache_capacity(128);
    // A large sort would otherwise need a temporary directory, and a container's file system is read-only.
    db.execute_batch(
        "PRAGMA cell_size_check = ON; PRAGMA synchronous = FULL; PRAGMA temp_store = MEMORY",
    )?;
    Ok(db)
}

/// Opens a reader's connection. Each commit empties a reader's page cache, so a small cache will do.
///
/// The reader does not sync. Gain: syncing a large copy would hold up the commits (no separate figure). Invariant: a
/// reader writes only copies, by `VACUUM INTO`, and never the database itself.
fn connect_to_read(path: &Path) -> Result<Connection> {
    let db = connect(path)?;
    db.execute_batch("PRAGMA cache_size = -256; PRAGMA synchronous = OFF")?;
    Ok(db)
}

/// Converts a column. A real number or invalid text becomes bytes, which no caller accepts as a number or as text.
fn to_value(value: ValueRef<'_>) -> SqlValue {
    match value {
        ValueRef::Null => SqlValue::Null,
        ValueRef::Integer(number) => SqlValue::Integer(number),
        ValueRef::Real(number) => SqlValue::Bytes(number.to_be_bytes().to_vec()),
        ValueRef::Text(text) => String::from_utf8(text.to_vec())
            .map_or_else(|error| SqlValue::Bytes(error.into_bytes()), SqlValue::Text),
        ValueRef::Blob(bytes) => SqlValue::Bytes(bytes.to_vec()),
    }
}

impl ToSql for SqlValue {
    fn to_sql(&self, parameter: Assign<'_>) -> rusqlite::Result<()> {
        match self {
            Self::Null => parameter.assign_null(),
            Self::Integer(number) => number.to_sql(parameter),
            Self::Text(text) => text.to_sql(parameter),
            Self::Bytes(bytes) => bytes.to_sql(parameter),
        }
    }
}

fn io_error(error: std::io::Error) -> Error {
    Error::Sqlite(Arc::new(error))
}
