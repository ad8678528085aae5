//! PostgreSQL, at READ COMMITTED and with advisory locks.
//!
//! Pipelining: a round trip costs more than most statements. So a session queues each statement whose answer it does
//! not need yet, and sends the queue with the next query or with the commit.
//!
//! Gain: a transaction that makes one query takes two round trips. The optimisations of this folder were measured
//! only together: they cut the server's work for a code flow by more than half.
//!
//! Invariant: the server gets the statements in the order of the calls. After any statement fails, the transaction
//! cannot commit, even if the caller overlooks the error.

mod address;
mod connection;
mod group_commit;
mod pool;
mod statement;
mod tls;

use std::cell::{Cell, Ref, RefCell};
use std::pin::pin;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use base::sync::lock;
use deadpool::managed::Object;
use futures_util::{FutureExt, TryStreamExt};
use tokio::runtime::Runtime;
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

pub use self::address::{PostgresConnectOptions, PostgresUrl};
pub(crate) use self::connection::ConnectionRoute;
use self::connection::PostgresConnection;
use self::group_commit::{GROUP_SIZE, GroupCommit};
use self::pool::{PostgresPool, PrimaryConnector, error_message};
#[cfg(test)]
pub(crate) use self::statement::translate;
use self::statement::{PostgresStatement, row_to_values};
use crate::{
    AbortReason, Error, Result, RowSink, SqlValue, TransactionAccess, TransactionEnd,
    TransactionWork, block_in_place,
};

/// How long a session waits for a connection, and for each answer. It is longer than `lock_timeout`, so that the
/// server's own message comes first.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a snapshot or an exclusive transaction waits for each answer. Both may scan large tables.
const SCAN_TIMEOUT: Duration = Duration::from_secs(120);
const LONG_SCRIPT_TIMEOUT: Duration = Duration::from_secs(3_600);
const NO_ANSWER: &str = "no answer in time";
/// How many statements may wait to be sent together.
const MAX_QUEUED: usize = 256;
/// Begins a snapshot. A snapshot may scan, so it gets the server's default settings for the planner.
const BEGIN_SNAPSHOT: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET LOCAL idle_in_transaction_session_timeout = '10min';
    SET LOCAL lock_timeout TO DEFAULT; SET LOCAL plan_cache_mode TO DEFAULT; SET LOCAL enable_seqscan TO DEFAULT";
/// Every transaction that writes takes this advisory lock, either exclusively or shared. The lock has a pair of keys,
/// so it cannot collide with a named lock, which has a single key.
const LOCK_EXCLUSIVE: &str = "SELECT pg_advisory_xact_lock(1146372428, 0)";
const LOCK_SHARED: &str = "SELECT pg_advisory_xact_lock_shared(1146372428, 0)";
const LOCK_SHARED_AND_NAME: &str =
    "SELECT pg_advisory_xact_lock_shared(1146372428, 0), pg_advisory_xact_lock(?1)";

/// Runs the pools' timers, so that callers need no runtime of their own.
static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .thread_name("postgres")
        .enable_time()
        .build()
        .expect("the system starts a thread")
});

pub struct PostgresDatabase {
    pool: PostgresPool,
    group_commit: GroupCommit,
}

impl PostgresDatabase {
    /// Makes a pool, which connects when a session first needs it.
    pub fn new(server: PostgresConnectOptions) -> Self {
        Self {
            pool: PostgresPool::new(server),
            group_commit: GroupCommit::default(),
        }
    }

    /// Makes all further connections with the password and the root certificates of `server`.
    pub fn update_server(&self, server: PostgresConnectOptions) {
        self.pool.update_server(server);
    }

    /// How many servers the URL names.
    pub fn host_count(&self) -> usize {
        self.pool.host_count()
    }

    pub(crate) fn session(&self) -> Result<PostgresSession<'_>> {
        let connection = block_in_place(|| {
            loop {
                let connection = RUNTIME.block_on(self.pool.get(ANSWER_TIMEOUT))?;
                // A cached row shows that the server has just answered on this connection, so we save the probe (no
                // separate figure). If the server has closed the connection since, the session fails with an error and
                // commits nothing.
                if self.cached_row_of(&connection).is_some() || !connection.is_closed() {
                    return Ok::<_, Error>(connection);
                }
                Object::take(connection).driver.is_lost = true;
            }
        })?;

        Ok(PostgresSession {
            database: self,
            connection: Some(connection),
            transaction: RefCell::default(),
            queued: RefCell::default(),
            is_clean: Cell::new(true),
            is_lost: Cell::new(false),
        })
    }

    fn cached_row_of<'c>(
        &self,
        connection: &'c PostgresConnection,
    ) -> Option<Ref<'c, Vec<SqlValue>>> {
        let held = Ref::filter_map(connection.cached_row.borrow(), |cached| {
            let (row, until) = cached.as_ref()?;
            (Instant::now() < *until && self.pool.active_callers() >= GROUP_SIZE).then_some(row)
        });
        held.ok()
    }
}

pub(crate) struct PostgresSession<'d> {
    database: &'d PostgresDatabase,
    /// `None` only while the session is being dropped.
    connection: Option<Object<PrimaryConnector>>,
    transaction: RefCell<Option<PostgresTransaction>>,
    queued: RefCell<Vec<QueuedStatement>>,
    /// No transaction is open, so the next caller can have the connection.
    is_clean: Cell<bool>,
    is_lost: Cell<bool>,
}

struct PostgresTransaction {
    access: TransactionAccess,
    /// Whether the session has sent `BEGIN`.
    is_begun: bool,
    /// The key of the first named lock. The session takes it in one statement with the writers' lock.
    first_lock: Option<SqlValue>,
    is_asynchronous: bool,
    /// The transaction's error. Every later round trip fails with it, so a caller who overlooks an error commits
    /// nothing.
    failure: Option<Error>,
}

enum QueuedStatement {
    Script(String),
    /// A statement, its values, and the message for [`Error::Unmet`] if it must change or find a row.
    Statement(PostgresStatement, Vec<SqlValue>, Option<&'static str>),
}

/// An error of the driver, with the message for [`Error::Unmet`] if its statement had one.
type StatementError = (tokio_postgres::Error, Option<&'static str>);

impl PostgresSession<'_> {
    pub(crate) fn transaction(
        &self,
        access: TransactionAccess,
        end: TransactionEnd,
        work: TransactionWork<'_>,
    ) -> Result<(), AbortReason> {
        #[cfg(any(test, feature = "harness"))]
        crate::harness::PostgresTraffic::count_transaction();

        self.is_clean.set(false);
        self.transaction.replace(Some(PostgresTransaction {
            access,
            is_begun: false,
            first_lock: None,
            is_asynchronous: false,
            failure: None,
        }));

        let done = work();
        let failure = self.in_transaction(|open| open.failure.take()).flatten();
        if done.is_ok() && end == TransactionEnd::Commit && failure.is_none() {
            let committed = self.commit(access);
            self.transaction.take();
            self.is_clean
                .set(matches!(committed, Ok(()) | Err(Error::Unmet(_))));
            committed?;
            return done;
        }

        self.queued.take();
        let ended = match self.transaction.take().is_some_and(|open| open.is_begun) {
            true => self.run_script("ROLLBACK"),
            false => Ok(()),
        };
        self.is_clean.set(ended.is_ok());

        done?;
        Ok(failure.map_or(ended, Err)?)
    }

    /// Commits, and treats a warning as a failure. If somebody cancels the server's wait for the standby, the server
    /// reports success with only a warning.
    fn commit(&self, access: TransactionAccess) -> Result<()> {
        if self.in_transaction(|open| open.is_asynchronous) == Some(true) {
            let setting = QueuedStatement::Script("SET LOCAL synchronous_commit = off".to_owned());
            self.queued.borrow_mut().push(setting);
        } else if access == TransactionAccess::Shared {
            self.database
                .group_commit
                .wait_for_group(self.database.pool.active_callers());
        }

        lock(&self.connection().warning).take();
        let committed = self.round_trip(ANSWER_TIMEOUT, self.client().batch_execute("COMMIT"));
        committed.map_err(|error| match error {
            Error::Postgres(why) if why == NO_ANSWER => Error::Postgres(format!(
                "{why} to a commit; is a standby of `synchronous_standby_names` connected?"
            )),
            other => other,
        })?;

        match lock(&self.connection().warning).take() {
            Some(warning) => Err(Error::Postgres(format!(
                "the outcome of a commit is unknown: {warning}"
            ))),
            None => Ok(()),
        }
    }

    pub(crate) fn commit_asynchronously(&self) {
        self.in_transaction(|open| open.is_asynchronous = true);
    }

    pub(crate) fn lock(&self, name: &str) -> Result<()> {
        let hash = base::sha256(name.as_bytes()).0;
        let key = SqlValue::Integer(i64::from_be_bytes(std::array::from_fn(|at| hash[at])));
        if let Some(open) = &mut *self.transaction.borrow_mut()
            && !open.is_begun
            && open.first_lock.is_none()
        {
            open.first_lock = Some(key);
            return Ok(());
        }

        self.enqueue("SELECT pg_advisory_xact_lock(?1)", vec![key], None)
    }

    pub(crate) fn run(&self, sql: &str, values: Vec<SqlValue>) -> Result<()> {
        self.enqueue(sql, values, None)?;
        if self.queued.borrow().len() < MAX_QUEUED {
            return Ok(());
        }
        self.round_trip(self.time_limit(), async { Ok(()) })
    }

    /// Queues a statement that must return a row. The server itself must fail the transaction otherwise,
    /// because `COMMIT` may be in the same pipeline. SQL has no statement that raises an error, so we cast a text to an
    /// integer. That text tells the reader of the server's log what has happened.
    pub(crate) fn require_row(
        &self,
        sql: &str,
        values: Vec<SqlValue>,
        what: &'static str,
    ) -> Result<()> {
        let sql = format!(
            "WITH met AS ({sql}) SELECT (CASE count(*) WHEN 0 THEN 'refused as intended: {what}' ELSE '0' END)::integer FROM met"
        );
        self.enqueue(&sql, values, Some(what))
    }

    pub(crate) fn count_changes(&self, sql: &str, values: &[SqlValue]) -> Result<u64> {
        let statement = self.statement(sql, values)?;
        self.round_trip(self.time_limit(), async {
            let mut rows = pin!(statement.send(self.client(), values).await?);
            while rows.try_next().await?.is_some() {}
            Ok(rows.rows_affected().unwrap_or(0))
        })
    }

    pub(crate) fn run_script(&self, sql: &str) -> Result<()> {
        self.round_trip(self.time_limit(), self.client().batch_execute(sql))
    }

    pub(crate) fn run_long_script(&self, sql: &str) -> Result<()> {
        self.round_trip(LONG_SCRIPT_TIMEOUT, self.client().batch_execute(sql))
    }

    /// Caches nothing behind a pooler, where the next query may reach another server.
    pub(crate) fn cache_row(&self, row: Vec<SqlValue>, until: Instant) {
        if self.connection().route == ConnectionRoute::Direct {
            self.connection().cached_row.replace(Some((row, until)));
        }
    }

    pub(crate) fn cached_row(&self) -> Option<Vec<SqlValue>> {
        let row = self.database.cached_row_of(self.connection());
        row.as_deref().cloned()
    }

    pub(crate) fn for_each_row(
        &self,
        sql: &str,
        values: &[SqlValue],
        take: RowSink<'_>,
    ) -> Result<(), AbortReason> {
        block_in_place(|| {
            let statement = self.statement(sql, values)?;
            let query = statement.send(self.client(), values);
            let mut rows = pin!(self.round_trip(self.time_limit(), query)?);

            loop {
                let next = match rows.try_next().now_or_never() {
                    Some(next) => Some(next),
                    None => self.connection().wait(self.time_limit(), rows.try_next()),
                };
                let next = next.map(|next| next?.as_ref().map(row_to_values).transpose());
                match self.check_answer(next.map(|next| next.map_err(|error| (error, None))))? {
                    Some(row) => take(row)?,
                    None => return Ok(()),
                }
            }
        })
    }

    #[cfg(test)]
    pub(crate) fn route(&self) -> ConnectionRoute {
        self.connection().route
    }

    fn enqueue(&self, sql: &str, values: Vec<SqlValue>, what: Option<&'static str>) -> Result<()> {
        let queued = QueuedStatement::Statement(self.statement(sql, &values)?, values, what);
        self.queued.borrow_mut().push(queued);
        Ok(())
    }

    /// Prepares the statement only where the planner has our settings. Elsewhere the statement goes as text.
    fn statement(&self, sql: &str, values: &[SqlValue]) -> Result<PostgresStatement> {
        let connection = self.connection();
        let prepared = match (connection.route, self.in_transaction(|open| open.access)) {
            (_, Some(TransactionAccess::Snapshot))
            | (ConnectionRoute::PlainPooler, _)
            | (ConnectionRoute::PreparingPooler, None) => None,
            _ => Some(match connection.prepared.get(sql) {
                Some(known) => known,
                None => {
                    self.ensure_no_failure()?;
                    let adding = connection.prepared.add(self.client(), sql, values);
                    let added = connection.wait(self.time_limit(), adding);
                    self.check_answer(added.map(|added| added.map_err(|error| (error, None))))?
                }
            }),
        };

        Ok(PostgresStatement::new(sql, values, prepared))
    }

    /// Takes the queue. If the transaction has not begun on the server yet, `BEGIN` and the writers' lock come first.
    fn take_queued(&self) -> Result<Vec<QueuedStatement>> {
        let unsent = self.in_transaction(|open| {
            (!open.is_begun).then(|| (open.access, open.first_lock.clone()))
        });
        let Some((access, first_lock)) = unsent.flatten() else {
            return Ok(self.queued.take());
        };

        let entry = match (access, &first_lock) {
            (TransactionAccess::Snapshot, _) => None,
            (TransactionAccess::Exclusive, _) => Some(LOCK_EXCLUSIVE),
            (TransactionAccess::Shared, None) => Some(LOCK_SHARED),
            (TransactionAccess::Shared, Some(_)) => Some(LOCK_SHARED_AND_NAME),
        };
        let mut all = match entry {
            None => vec![QueuedStatement::Script(BEGIN_SNAPSHOT.to_owned())],
            Some(sql) => {
                let values = Vec::from_iter(first_lock);
                let entry = QueuedStatement::Statement(self.statement(sql, &values)?, values, None);
                vec![
                    QueuedStatement::Script(self.connection().begin_statement()),
                    entry,
                ]
            }
        };

        self.in_transaction(|open| open.is_begun = true);
        all.append(&mut self.queued.borrow_mut());
        Ok(all)
    }

    /// Sends the queued statements and `last`, and only then reads their answers.
    fn round_trip<T>(
        &self,
        time_limit: Duration,
        last: impl Future<Output = Result<T, tokio_postgres::Error>>,
    ) -> Result<T> {
        self.ensure_no_failure()?;
        let queued = self.take_queued()?;
        #[cfg(any(test, feature = "harness"))]
        crate::harness::PostgresTraffic::count_round_trip(queued.len() + 1);

        let answers = async {
            let mut sent = Vec::new();
            for statement in &queued {
                // The first poll sends a statement, so polling each once keeps their order. No answer can have come
                // yet.
                let mut answer = Box::pin(statement.send(self.client()));
                (&mut answer).now_or_never().transpose()?;
                sent.push(answer);
            }

            let earlier = async {
                for answer in sent {
                    answer.await?;
                }
                Ok(())
            };
            // The first error is the cause of the others.
            let (earlier, last) = futures_util::future::join(earlier, last).await;
            earlier.and(last.map_err(|error| (error, None)))
        };

        self.check_answer(self.connection().wait(time_limit, answers))
    }

    fn ensure_no_failure(&self) -> Result<()> {
        if self.is_lost.get() {
            return Err(Error::Postgres("the connection is lost".to_owned()));
        }
        let failure = self.in_transaction(|open| open.failure.clone());
        failure.flatten().map_or(Ok(()), Err)
    }

    /// Turns a fault or a timeout (`None`) into an error, and records the error in the open transaction.
    ///
    /// If the server is gone, is no longer the primary, or has lost our prepared statements, the pool's idle
    /// connections have the same fault. So this closes them too.
    fn check_answer<T>(&self, answer: Option<Result<T, StatementError>>) -> Result<T> {
        let (error, is_lost) = match answer {
            Some(Ok(answer)) => return Ok(answer),
            Some(Err((error, Some(what))))
                if error.code() == Some(&SqlState::INVALID_TEXT_REPRESENTATION) =>
            {
                (Error::Unmet(what), false)
            }
            Some(Err((error, _))) => {
                let fatal = [
                    SqlState::READ_ONLY_SQL_TRANSACTION,
                    SqlState::INVALID_SQL_STATEMENT_NAME,
                    SqlState::DUPLICATE_PSTATEMENT,
                    SqlState::FEATURE_NOT_SUPPORTED,
                ];
                let is_lost = error.code().is_none_or(|code| fatal.contains(code));
                (Error::Postgres(error_message(&error)), is_lost)
            }
            None => (Error::Postgres(NO_ANSWER.to_owned()), true),
        };

        if is_lost {
            self.is_lost.set(true);
            self.database.pool.close_idle();
        }
        self.in_transaction(|open| open.failure = Some(error.clone()));
        Err(error)
    }

    fn time_limit(&self) -> Duration {
        match self.in_transaction(|open| open.access) {
            Some(TransactionAccess::Snapshot | TransactionAccess::Exclusive) => SCAN_TIMEOUT,
            _ => ANSWER_TIMEOUT,
        }
    }

    fn in_transaction<T>(&self, work: impl FnOnce(&mut PostgresTransaction) -> T) -> Option<T> {
        self.transaction.borrow_mut().as_mut().map(work)
    }

    fn client(&self) -> &Client {
        &self.connection().client
    }

    fn connection(&self) -> &PostgresConnection {
        self.connection.as_ref().expect("only `drop` takes it")
    }
}

impl Drop for PostgresSession<'_> {
    fn drop(&mut self) {
        match self.connection.take() {
            Some(connection) if self.is_lost.get() || !self.is_clean.get() => {
                Object::take(connection).driver.is_lost = true;
            }
            Some(connection) => self.database.pool.give_back(connection),
            None => {}
        }
    }
}

impl QueuedStatement {
    async fn send(&self, client: &Client) -> Result<(), StatementError> {
        match self {
            Self::Script(sql) => client
                .batch_execute(sql)
                .await
                .map_err(|error| (error, None)),
            Self::Statement(statement, values, what) => {
                let done = async {
                    let mut rows = pin!(statement.send(client, values).await?);
                    while rows.try_next().await?.is_some() {}
                    Ok(())
                };
                done.await.map_err(|error| (error, *what))
            }
        }
    }
}
