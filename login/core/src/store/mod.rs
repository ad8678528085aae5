//! The login's database: `login.db`, or PostgreSQL. All SQL stands in this folder, behind methods that are named for what
//! they do. Only the schema and the era differ between the two.
//!
//! The store trusts only what the verifier wrote. The schema must be ours, and each row that grants something has a
//! MAC. Whoever writes the database can still delete rows, or put back older genuine ones.
//!
//! | file | its job |
//! |---|---|
//! | this one | one decision's transactions and locks |
//! | `people`, `addresses`, `memos`, `grants`, `visits`, `ledger`, `pending`, `crew`, `site`, `sweep` | the queries |
//! | `sealed`, `columns`, `row_key` | rows and their MACs |
//! | `facts` | the one query with which a step of a login reads its rows and its counts |
//! | `database`, `home`, `refunds` | what a verifier keeps while it runs |
//! | `file`, `schema`, `upgrade` | opening `login.db` |
//! | `cluster`, `catalogue`, `marks` | opening PostgreSQL, and noticing that it has gone back |
//! | `backup` | backup and restore |

mod addresses;
mod backup;
mod catalogue;
mod cluster;
mod columns;
mod crew;
mod database;
mod facts;
mod file;
mod grants;
mod home;
mod ledger;
mod marks;
mod memos;
mod pending;
mod people;
mod refunds;
mod row_key;
mod schema;
mod sealed;
mod site;
mod sweep;
mod upgrade;
mod visits;

use std::cell::{Cell, RefCell};
use std::fmt::Write;
use std::sync::Arc;

use sql::{Access, End, Session, Unconfirmed, Value};

pub use self::backup::{Restored, Trust};
pub use self::catalogue::ConnectionLimit;
pub use self::cluster::Durability;
use self::columns::{FromColumn, ToColumn, Values, column, to_columns};
pub use self::crew::Lease;
pub use self::database::{Database, Found, Past, Place};
pub(crate) use self::facts::{Counts, Facts, Today};
pub(crate) use self::grants::{Codes, Sessions};
pub(crate) use self::ledger::{Budget, Note};
pub(crate) use self::pending::Room;
pub(crate) use self::refunds::{Pledge, Refund};
use self::row_key::RowKey;
pub(crate) use self::visits::Visit;
use crate::error::TOO_LATE;
use crate::ids::{Epoch, Era, UserId};
#[cfg(test)]
use crate::tests::overtaking::Step;
use crate::{Error, Refusal, Result, Seconds};

/// How many keys one statement names.
const AT_ONCE: usize = 200;

/// The database as one decision uses it.
pub(crate) struct Store<'d> {
    database: &'d Database,
    sql: Session<'d>,
    key: Arc<RowKey>,
    /// `None` while the database is being opened.
    head: Option<Head>,
    /// The era as PostgreSQL spells it. [`Head::era`] is its hash.
    era: RefCell<String>,
    epoch: Cell<Option<Epoch>>,
    /// The users whom the open transaction has locked.
    locked: RefCell<Vec<UserId>>,
}

/// The database's time, era, generation and epoch, which each decision reads first.
#[derive(Clone, Copy)]
pub(crate) struct Head {
    pub(crate) now: Seconds,
    pub(crate) era: Era,
    generation: i64,
    epoch: Option<Epoch>,
}

impl Store<'_> {
    /// When this returns `Ok`, all of `work` is on disk. A nested call joins the outer transaction.
    ///
    /// Other transactions may run beside it. So a decision first takes a lock, and only then reads what it checks.
    pub(crate) fn atomically<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        self.transaction(Access::Shared, End::Commit, work)
    }

    /// Like [`Self::atomically`], but nothing else writes meanwhile, so `work` needs no locks. It cannot be nested in a
    /// weaker transaction.
    pub(crate) fn exclusively<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        self.transaction(Access::Exclusive, End::Commit, work)
    }

    pub(crate) fn transaction<T>(
        &self,
        access: Access,
        end: End,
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
        access: Access,
        end: End,
        work: &mut dyn FnMut() -> Result<()>,
    ) -> Result<()> {
        if self.sql.access().is_some() {
            return self.sql.transaction(access, end, work);
        }
        #[cfg(test)]
        Step::Transaction.reached();

        self.locked.take();
        self.sql.transaction(access, end, || {
            // A restore or a migration may have had the exclusive lock since the decision began.
            if self.head.is_some() && self.is_shared() {
                self.require_era()?;
            }
            if self.has_outdated_key() {
                return Err(Refusal::Unavailable.into());
            }
            work()
        })
    }

    /// Only for a transaction that grants nothing until a later, durable one uses what it has written. A crash then loses
    /// both or neither. The era is no help here: it outlasts the crash of a single server process.
    pub(crate) fn commit_asynchronously(&self) {
        self.sql.commit_asynchronously();
    }

    pub(crate) fn ahead_of_commit<T>(&self, work: impl FnOnce() -> T) -> Unconfirmed<T> {
        self.sql.ahead_of_commit(work)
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
        self.sql.access() == Some(Access::Exclusive)
    }

    /// Whether other verifiers may use this database too.
    pub(crate) fn is_shared(&self) -> bool {
        self.database.is_shared()
    }

    /// Lets every test find a missing lock, on either database.
    fn expect_lock(&self, user: UserId) {
        debug_assert!(match self.sql.access() {
            Some(Access::Shared) => self.locked.borrow().contains(&user),
            access => access == Some(Access::Exclusive),
        });
    }

    fn run(&self, sql: &str, values: Values<'_>) -> Result<()> {
        self.write(sql, to_columns(values))
    }

    fn write(&self, sql: &str, values: Vec<Value>) -> Result<()> {
        self.atomically(|| Ok(self.sql.run(sql, values)?))
    }

    /// Unless the statement changes a row, the transaction is refused as expired. That may show only at its end.
    fn require(&self, sql: &str, values: Values<'_>) -> Result<()> {
        self.atomically(|| Ok(self.sql.require(sql, to_columns(values), TOO_LATE)?))
    }

    /// Whether the statement has changed a row.
    fn changes(&self, sql: &str, values: Values<'_>) -> Result<bool> {
        #[cfg(test)]
        Step::ConditionalWrite.reached();

        self.atomically(|| Ok(self.sql.count(sql, &to_columns(values))? > 0))
    }

    fn rows<T>(
        &self,
        sql: &str,
        values: Values<'_>,
        read: impl Fn(&[Value]) -> Result<T>,
    ) -> Result<Vec<T>> {
        let mut all = Vec::new();
        self.sql.each(sql, &to_columns(values), |row| {
            read(&row).map(|one| all.push(one))
        })?;
        Ok(all)
    }

    fn column<T: FromColumn>(&self, sql: &str, values: Values<'_>) -> Result<Vec<T>> {
        self.rows(sql, values, |row| column(row, 0))
    }

    /// The answer to a query that always has one.
    fn value<T: FromColumn>(&self, sql: &str, values: Values<'_>) -> Result<T> {
        self.column(sql, values)?.pop().ok_or_else(no_meta)
    }
}

fn no_meta() -> Error {
    Error::Forged("the table `meta`".to_owned())
}

/// `?FIRST, ...`: the placeholders for `count` parameters.
fn places(first: usize, count: usize) -> String {
    let mut all = String::with_capacity(5 * count);
    for number in first..first + count {
        let comma = if number == first { "" } else { ", " };
        let _ = write!(all, "{comma}?{number}");
    }
    all
}

/// `(?1, ?2), (?3, ?4), ...`: the placeholders for `count` rows.
fn rows_of(width: usize, count: usize) -> String {
    let row = |at| format!("({})", places(1 + at * width, width));
    Vec::from_iter((0..count).map(row)).join(", ")
}

/// `IN (?FIRST, ...)`, and the values for it.
fn among(first: usize, users: &[UserId]) -> (String, Vec<&dyn ToColumn>) {
    let values = users.iter().map(|user| user as &dyn ToColumn);
    (
        format!("IN ({})", places(first, users.len())),
        values.collect(),
    )
}
