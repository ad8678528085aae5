//! One text of SQL, and one kind of transaction, for SQLite and PostgreSQL.
//!
//! Statements are written as for SQLite, with `?1` for a parameter. Values are integers, text and bytes. Every call is
//! synchronous. One that has to wait first frees its thread of a Tokio runtime, if it is on one.
#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

#[cfg(any(test, feature = "harness"))]
pub mod harness;
mod postgres;
mod sqlite;
#[cfg(test)]
mod tests;
mod text;

use std::cell::Cell;
use std::sync::Arc;
use std::time::Instant;

use tokio::task::block_in_place;

pub use self::postgres::{Address, Postgres, Server};
pub use self::sqlite::{CommitObserver, Sqlite};
pub use self::text::{Sql, Table};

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
    /// PostgreSQL cannot store it, so neither database is asked.
    #[error("text cannot contain the character NUL")]
    Nul,
    /// See [`Session::require`].
    #[error("{0}")]
    Unmet(&'static str),
}

impl From<rusqlite::Error> for Error {
    fn from(error: rusqlite::Error) -> Self {
        Self::Sqlite(Arc::new(error))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    Null,
    Integer(i64),
    Text(String),
    Bytes(Vec<u8>),
}

pub enum Database {
    Sqlite(Sqlite),
    Postgres(Postgres),
}

/// What a transaction does, and so what it must wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// It only reads, and sees one moment however long it takes. Nobody waits for it.
    Snapshot,
    /// It writes beside others, and guards what it checks by [`Session::lock`].
    Shared,
    /// It writes while nobody else does.
    Exclusive,
}

/// How a transaction ends if its work succeeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    Commit,
    RollBack,
}

/// One caller's use of a database. Outside a transaction, each query sees what has been committed by then.
pub struct Session<'d> {
    link: Link<'d>,
    access: Cell<Option<Access>>,
}

enum Link<'d> {
    Sqlite(Box<sqlite::Session<'d>>),
    Postgres(Box<postgres::Session<'d>>),
}

/// A result that nobody can see until it is durable.
#[must_use]
pub struct Unconfirmed<T> {
    value: T,
    commit: Option<Arc<sqlite::Outcome>>,
}

impl<T> Unconfirmed<T> {
    pub async fn confirmed(self) -> Result<T> {
        if let Some(commit) = &self.commit {
            commit.wait().await?;
        }
        Ok(self.value)
    }
}

impl Database {
    pub fn session(&self) -> Result<Session<'_>> {
        Ok(Session {
            link: match self {
                Self::Sqlite(sqlite) => Link::Sqlite(Box::new(sqlite.session()?)),
                Self::Postgres(postgres) => Link::Postgres(Box::new(postgres.session()?)),
            },
            access: Cell::new(None),
        })
    }
}

impl Session<'_> {
    /// Returns `Ok` only once the commit is durable, and never repeats one. After an error of `work`, nothing has changed.
    /// A nested call joins the outer transaction.
    ///
    /// # Panics
    /// If it needs more than the outer transaction gives.
    pub fn transaction<T, E: From<Error>>(
        &self,
        access: Access,
        end: End,
        work: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, E> {
        if let Some(outer) = self.access.get() {
            assert!(end == End::Commit && [access, Access::Exclusive].contains(&outer));
            return work();
        }
        self.access.set(Some(access));
        let done = match &self.link {
            Link::Sqlite(session) => session.transaction(access, end, work),
            Link::Postgres(session) => block_in_place(|| session.transaction(access, end, work)),
        };
        self.access.set(None);
        done
    }

    /// Lets a task wait for the last commit of `work`, which costs less than a thread's wait. Within `work`, only the
    /// session's next use waits for a commit, so nothing else there may rest on one. It needs a Tokio runtime.
    pub fn ahead_of_commit<T>(&self, work: impl FnOnce() -> T) -> Unconfirmed<T> {
        let (value, commit) = match &self.link {
            Link::Sqlite(session) => session.ahead_of_commit(work),
            Link::Postgres(_) => (work(), None),
        };
        Unconfirmed { value, commit }
    }

    /// That of the open transaction.
    pub fn access(&self) -> Option<Access> {
        self.access.get()
    }

    /// Until this transaction ends, no other gets past the lock of this name. Later queries see what its last holder
    /// committed. SQLite has one writer, so there is nothing to do.
    pub fn lock(&self, name: &str) -> Result<()> {
        match (&self.link, self.access.get()) {
            (Link::Postgres(session), Some(Access::Shared)) => session.lock(name),
            _ => Ok(()),
        }
    }

    /// A statement of the open transaction. PostgreSQL gets it with the next query or the commit, and its error comes
    /// from there.
    pub fn run<'t>(&self, sql: impl Into<Sql<'t>>, values: Vec<Value>) -> Result<()> {
        let sql: Sql<'t> = sql.into();
        debug_assert!(self.access.get().is_some(), "{sql:?}");
        refuse_nul(&values)?;
        match &self.link {
            Link::Sqlite(session) => session.count(sql.text(), &values).map(drop),
            Link::Postgres(session) => session.run(&sql, values),
        }
    }

    /// Runs a statement that must change a row, as [`Self::run`] does. On PostgreSQL, the statement may also be a query
    /// from [`Sql::select`] that must find a row. Without such a row, the transaction fails with [`Error::Unmet`] and
    /// `what`, which must have no apostrophe.
    pub fn require<'t>(
        &self,
        sql: impl Into<Sql<'t>>,
        values: Vec<Value>,
        what: &'static str,
    ) -> Result<()> {
        let sql: Sql<'t> = sql.into();
        debug_assert!(self.access.get().is_some(), "{sql:?}");
        refuse_nul(&values)?;
        match &self.link {
            Link::Sqlite(session) => {
                let is_met = session.count(sql.text(), &values)? > 0;
                is_met.then_some(()).ok_or(Error::Unmet(what))
            }
            Link::Postgres(session) => session.require(&sql, values, what),
        }
    }

    /// Lets PostgreSQL answer the open transaction's commit before it is durable. A crash of the server may then lose it.
    pub fn commit_asynchronously(&self) {
        if let Link::Postgres(session) = &self.link {
            session.commit_asynchronously();
        }
    }

    /// Prefetches the queries that `queries` makes, which saves their round trips. On SQLite it does nothing.
    ///
    /// On PostgreSQL, `queries` runs at once, and each query in it is recorded and finds no rows. The session sends the
    /// recorded queries with the next real query, after all earlier locks and writes. All of these queries must come from
    /// [`Sql::select`]. An answer serves once. The session drops it at the next round trip or lock, and at any write that
    /// is not declared to be for another table.
    ///
    /// # Panics
    /// If a recorded query has a subquery. With debug assertions, also if a recorded query is plain text.
    pub fn prefetch(&self, queries: impl FnOnce()) {
        if let Link::Postgres(session) = &self.link {
            session.prefetch(queries);
        }
    }

    /// Leaves an answer of the server with this connection, so that its next users need not ask again.
    pub fn cache_row(&self, row: Vec<Value>, until: Instant) {
        if let Link::Postgres(session) = &self.link {
            session.cache_row(row, until);
        }
    }

    /// What [`Self::cache_row`] has left, while it holds. Only a busy pool of direct connections to PostgreSQL has notes.
    pub fn cached_row(&self) -> Option<Vec<Value>> {
        match &self.link {
            Link::Sqlite(_) => None,
            Link::Postgres(session) => session.cached_row(),
        }
    }

    /// As [`Self::run`], but it waits to learn how many rows have changed.
    pub fn count(&self, sql: &str, values: &[Value]) -> Result<u64> {
        debug_assert!(self.access.get().is_some(), "{sql}");
        refuse_nul(values)?;
        match &self.link {
            Link::Sqlite(session) => session.count(sql, values),
            Link::Postgres(session) => session.count(sql, values),
        }
    }

    /// Statements without parameters, in the words of this session's database.
    pub fn script(&self, sql: &str) -> Result<()> {
        match &self.link {
            Link::Sqlite(session) => session.script(sql),
            Link::Postgres(session) => session.script(sql),
        }
    }

    /// Hands out the rows as they arrive, so they need not fit into memory. On PostgreSQL, `take` must not use this
    /// session.
    pub fn each<'t, E: From<Error>>(
        &self,
        sql: impl Into<Sql<'t>>,
        values: &[Value],
        take: impl FnMut(Vec<Value>) -> Result<(), E>,
    ) -> Result<(), E> {
        let sql: Sql<'t> = sql.into();
        refuse_nul(values)?;
        match &self.link {
            Link::Sqlite(session) => session.each(sql.text(), values, take),
            Link::Postgres(session) => session.each(&sql, values, take),
        }
    }

    /// The end of a `SELECT` that locks its rows, and leaves out those that another transaction has.
    pub fn skip_locked(&self) -> &'static str {
        match self.link {
            Link::Sqlite(_) => "",
            Link::Postgres(_) => "FOR NO KEY UPDATE SKIP LOCKED",
        }
    }
}

fn refuse_nul(values: &[Value]) -> Result<()> {
    let has_nul = |value: &Value| matches!(value, Value::Text(text) if text.contains('\0'));
    match values.iter().any(has_nul) {
        true => Err(Error::Nul),
        false => Ok(()),
    }
}
