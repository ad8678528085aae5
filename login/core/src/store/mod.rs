//! The login's database: `login.db`, or PostgreSQL. All SQL stands in this folder, behind methods that are named for what
//! they do. Only the schema and the era differ between the two.
//!
//! The store trusts only what the verifier wrote. The schema must be ours, and each row that grants something has a
//! MAC. Whoever writes the database can still delete rows, or put back older genuine ones.
//!
//! | file | its job |
//! |---|---|
//! | this one | one decision's transactions and locks |
//! | `users_and_devices`, `console_emails`, `user_flags`, `group_sizes`, `grants`, `app_sessions`, `bookkeeping`, `pending_requests`, `cluster_members`, `instance_values`, `sweep` | the queries |
//! | `mac_rows`, `columns`, `row_key` | rows and their MACs |
//! | `device_facts` | the one query with which a step of a login reads its rows and its counts |
//! | `database`, `state_dir`, `pin_attempt_refunds` | what a verifier keeps while it runs |
//! | `sqlite_file`, `schema`, `upgrade` | opening `login.db` |
//! | `postgres`, `postgres_catalogue`, `postgres_indexes`, `rollback_marks` | opening PostgreSQL, and noticing that it has gone back |
//! | `undelivered` | how many logouts and emails were given up |
//! | `restrictions`, `witnesses` | whether what was lost took a right away, and who can tell |
//! | `rollback_alarm` | what follows when either database has gone back |
//! | `event_log` | the events as lines of JSON, for a SIEM |
//! | `backup`, `carry_over` | backup and restore |

mod app_sessions;
mod backup;
mod bookkeeping;
mod carry_over;
mod cluster_members;
mod columns;
mod console_emails;
mod database;
mod device_facts;
mod device_lines;
mod event_log;
mod grants;
mod group_sizes;
mod instance_values;
mod mac_rows;
mod pending_requests;
mod pin_attempt_refunds;
mod postgres;
mod postgres_catalogue;
mod postgres_indexes;
mod restrictions;
mod rollback_alarm;
mod rollback_marks;
mod row_key;
mod schema;
mod sqlite_file;
mod state_dir;
mod sweep;
mod undelivered;
mod upgrade;
mod user_flags;
mod users_and_devices;
mod witnesses;

use std::cell::{Cell, RefCell};
use std::fmt::Write;
use std::sync::Arc;

use sql::{PendingCommit, SqlSession, SqlValue, TransactionAccess, TransactionEnd};

pub(crate) use self::app_sessions::AppSession;
pub use self::backup::{BackupTrust, LoginRestoreReport};
pub(crate) use self::bookkeeping::{NewLoginEvent, UsageQuota};
pub use self::carry_over::{CarriedRestrictions, NewerRestrictions};
pub(crate) use self::cluster_members::HEARTBEAT_TIMEOUT;
pub use self::cluster_members::JobLease;
use self::columns::{FromColumn, SqlParams, ToColumn, column, to_columns};
pub use self::database::{DatabaseLocation, DatabaseStartupState, LoginDatabase, StateDirHistory};
pub(crate) use self::device_facts::{DeviceFacts, EventsToday, PrefetchedCounts};
pub(crate) use self::event_log::json_len;
pub(crate) use self::grants::{CodeSelector, SessionSelector};
pub(crate) use self::pending_requests::PendingRequestQuota;
pub(crate) use self::pin_attempt_refunds::{PinAttemptRefund, RefundGuard};
pub use self::postgres::PostgresDurability;
pub use self::postgres_catalogue::ConnectionLimit;
pub use self::rollback_alarm::RollbackAlarm;
use self::row_key::RowMacKey;
pub use self::undelivered::UndeliveredCounts;
use crate::error::TOO_LATE;
use crate::ids::{DatabaseEra, PageEpoch, UserId};
#[cfg(test)]
use crate::tests::race_control::RacePoint;
use crate::{Error, LoginRefusal, Result, Seconds};

/// How many keys one statement names.
pub(crate) const KEYS_PER_STATEMENT: usize = 200;

/// The database as one decision uses it.
pub(crate) struct LoginStore<'d> {
    database: &'d LoginDatabase,
    sql: SqlSession<'d>,
    key: Arc<RowMacKey>,
    /// `None` while the database is being opened.
    head: Option<DatabaseHead>,
    /// The era as PostgreSQL spells it. [`DatabaseHead::era`] is its hash.
    era: RefCell<String>,
    epoch: Cell<Option<PageEpoch>>,
    /// The users whom the open transaction has locked.
    locked: RefCell<Vec<UserId>>,
    /// Whether the open transaction takes a right away.
    is_restricting: Cell<bool>,
    /// Receives each committed event, if events are logged.
    event_log: Option<fn(&str)>,
    /// The events to log if the open transaction commits.
    pending_events: RefCell<Vec<event_log::PendingLogEvent>>,
}

/// The database's time, era, generation and epoch, which each decision reads first.
#[derive(Clone, Copy)]
pub(crate) struct DatabaseHead {
    pub(crate) now: Seconds,
    pub(crate) era: DatabaseEra,
    generation: i64,
    epoch: Option<PageEpoch>,
}

impl LoginStore<'_> {
    /// When this returns `Ok`, all of `work` is on disk. A nested call joins the outer transaction.
    ///
    /// Other transactions may run beside it. So a decision first takes a lock, and only then reads what it checks.
    pub(crate) fn atomically<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        self.transaction(TransactionAccess::Shared, TransactionEnd::Commit, work)
    }

    /// Like [`Self::atomically`], but nothing else writes meanwhile, so `work` needs no locks. It cannot be nested in a
    /// weaker transaction.
    pub(crate) fn exclusively<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        self.transaction(TransactionAccess::Exclusive, TransactionEnd::Commit, work)
    }

    pub(crate) fn transaction<T>(
        &self,
        access: TransactionAccess,
        end: TransactionEnd,
        work: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        // This shell is compiled for each closure, so it only erases their types.
        let mut work = Some(work);
        let mut value = None;
        self.run_transaction(access, end, &mut || {
            if let Some(work) = work.take() {
                value = Some(work()?);
            }
            Ok(())
        })?;

        Ok(value.expect("a transaction succeeds only after its work has run"))
    }

    fn run_transaction(
        &self,
        access: TransactionAccess,
        end: TransactionEnd,
        work: &mut dyn FnMut() -> Result<()>,
    ) -> Result<()> {
        if self.sql.access().is_some() {
            return self.sql.transaction(access, end, work);
        }
        #[cfg(test)]
        RacePoint::Transaction.pause_if_due();

        self.locked.take();
        self.pending_events.take();
        self.is_restricting.take();

        let mut lines = Vec::new();
        let mut restriction = None;
        let outcome: Result<()> = self.sql.transaction(access, end, || {
            // A restore or a migration may have had the exclusive lock since the decision began.
            if self.head.is_some() && self.is_shared() {
                self.require_era()?;
            }
            if self.has_outdated_key() {
                return Err(LoginRefusal::Unavailable.into());
            }
            work()?;
            // A database that is being opened or restored has no anchor yet.
            if self.is_restricting.get() && self.head.is_some() && end == TransactionEnd::Commit {
                restriction = Some(self.number_restriction()?);
            }
            lines = self.take_event_lines()?;
            Ok(())
        });

        if let Some(log) = self.event_log
            && outcome.is_ok()
            && end == TransactionEnd::Commit
        {
            for line in &lines {
                log(line);
            }
        }
        outcome?;

        match restriction.filter(|_| self.is_shared()) {
            Some(generation) => (self.database.state_dir()).anchor_mark(generation, generation),
            None => Ok(()),
        }
    }

    /// Only for a transaction that grants nothing until a later, durable one uses what it has written. A crash then loses
    /// both or neither. The era is no help here: it outlasts the crash of a single server process.
    pub(crate) fn commit_asynchronously(&self) {
        self.sql.commit_asynchronously();
    }

    pub(crate) fn ahead_of_commit<T>(&self, work: impl FnOnce() -> T) -> PendingCommit<T> {
        // Events are logged when their transaction returns, so its commit cannot be deferred. The task that waits for
        // a deferred commit cannot log them instead, because that task may be cancelled.
        if self.event_log.is_some() {
            let committed = work();
            return self.sql.with_deferred_commit(|| committed);
        }

        self.sql.with_deferred_commit(work)
    }

    /// Guards everything that belongs to this user: devices, PIN attempts, invitations, sessions and codes.
    pub(crate) fn lock_user(&self, user: UserId) -> Result<()> {
        if !self.locked.borrow().contains(&user) {
            self.locked.borrow_mut().push(user);
            self.lock(&user.to_string())?;
        }
        Ok(())
    }

    /// Guards what belongs to no user. Take it before any user's lock.
    pub(crate) fn lock(&self, name: &str) -> Result<()> {
        debug_assert!(self.sql.access().is_some());
        Ok(self.sql.lock(name)?)
    }

    pub(crate) fn is_exclusive(&self) -> bool {
        self.sql.access() == Some(TransactionAccess::Exclusive)
    }

    /// Whether other verifiers may use this database too.
    pub(crate) fn is_shared(&self) -> bool {
        self.database.is_shared()
    }

    /// Lets every test find a missing lock, on either database.
    fn debug_assert_locked(&self, user: UserId) {
        debug_assert!(match self.sql.access() {
            Some(TransactionAccess::Shared) => self.locked.borrow().contains(&user),
            access => access == Some(TransactionAccess::Exclusive),
        });
    }

    /// How much the database has worked so far: SQLite's steps on this thread, or the rows that PostgreSQL has read in the
    /// open transaction.
    #[cfg(test)]
    pub(crate) fn work_so_far(&self) -> Result<i64> {
        if !self.is_shared() {
            return Ok(sql::harness::sqlite_steps());
        }
        let sql = "SELECT sum(pg_stat_get_xact_tuples_returned(oid))::bigint FROM pg_class
                   WHERE relnamespace = 'public'::regnamespace";
        self.query_value(sql, &[])
    }

    fn run(&self, sql: &str, values: SqlParams<'_>) -> Result<()> {
        self.write(sql, to_columns(values))
    }

    fn write(&self, sql: &str, values: Vec<SqlValue>) -> Result<()> {
        self.atomically(|| Ok(self.sql.run(sql, values)?))
    }

    /// Unless the statement changes a row, the transaction is refused as expired. That may show only at its end.
    fn require_change(&self, sql: &str, values: SqlParams<'_>) -> Result<()> {
        self.atomically(|| Ok(self.sql.require_change(sql, to_columns(values), TOO_LATE)?))
    }

    /// Whether the statement has changed a row.
    fn try_change(&self, sql: &str, values: SqlParams<'_>) -> Result<bool> {
        #[cfg(test)]
        RacePoint::ConditionalWrite.pause_if_due();

        self.atomically(|| Ok(self.sql.count_changes(sql, &to_columns(values))? > 0))
    }

    fn query_rows<T>(
        &self,
        sql: &str,
        values: SqlParams<'_>,
        read: impl Fn(&[SqlValue]) -> Result<T>,
    ) -> Result<Vec<T>> {
        let mut all = Vec::new();
        self.sql.for_each_row(sql, &to_columns(values), |row| {
            read(&row).map(|one| all.push(one))
        })?;
        Ok(all)
    }

    fn query_column<T: FromColumn>(&self, sql: &str, values: SqlParams<'_>) -> Result<Vec<T>> {
        self.query_rows(sql, values, |row| column(row, 0))
    }

    /// The answer to a query that always has one.
    fn query_value<T: FromColumn>(&self, sql: &str, values: SqlParams<'_>) -> Result<T> {
        self.query_column(sql, values)?.pop().ok_or_else(no_meta)
    }
}

fn no_meta() -> Error {
    Error::Forged("the table `meta`".to_owned())
}

/// `?FIRST, ...`: the placeholders for `count` parameters.
fn placeholders(first: usize, count: usize) -> String {
    let mut all = String::with_capacity(5 * count);
    for number in first..first + count {
        let comma = if number == first { "" } else { ", " };
        #[expect(clippy::let_underscore_must_use, reason = "a string takes any text")]
        let _ = write!(all, "{comma}?{number}");
    }
    all
}

/// `(?1, ?2), (?3, ?4), ...`: the placeholders for `count` rows.
fn row_placeholders(width: usize, count: usize) -> String {
    let row = |at| format!("({})", placeholders(1 + at * width, width));
    Vec::from_iter((0..count).map(row)).join(", ")
}

/// `IN (?FIRST, ...)`, and the values for it.
fn in_clause(first: usize, users: &[UserId]) -> (String, Vec<&dyn ToColumn>) {
    let values = users.iter().map(|user| user as &dyn ToColumn);
    (
        format!("IN ({})", placeholders(first, users.len())),
        values.collect(),
    )
}
