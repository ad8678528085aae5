//! PostgreSQL, at READ COMMITTED and with advisory locks.
//!
//! No statement has a name and no setting outlives a transaction, so a pooler in transaction mode can stand between.

mod address;
mod pool;
mod trust;

use std::cell::{Cell, RefCell};
use std::fmt::Write;
use std::pin::pin;
use std::sync::LazyLock;
use std::time::Duration;

use base::sync::lock;
use deadpool::managed::Object;
use futures_util::{FutureExt, TryStreamExt};
use tokio::runtime::Runtime;
use tokio::task::block_in_place;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Row};

pub use self::address::{Address, Server};
use self::pool::{Connection, Connector, Pool, explain};
use crate::{Access, End, Error, Result, Value};

/// For a connection, and for each answer. Longer than a lock may take, so that the server's own message comes first.
const ANSWER_WITHIN: Duration = Duration::from_secs(20);
/// The same in a snapshot or an exclusive transaction, which may scan large tables.
const SCAN_WITHIN: Duration = Duration::from_secs(120);
const NO_ANSWER: &str = "no answer in time";
/// How many statements may wait to be sent together.
const MOST_WAITING: usize = 256;
/// A frozen process keeps its locks for 10 seconds.
const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL synchronous_commit = on; SET LOCAL lock_timeout = '15s';
    SET LOCAL idle_in_transaction_session_timeout = '10s'; SET LOCAL client_min_messages = warning";
/// The lock that every writer takes. A pair of keys never meets the single keys of named locks.
const EVERYBODY: &str = "(1146372428, 0)";

/// Drives the sockets, so that callers need no runtime of their own.
static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .thread_name("postgres")
        .enable_all()
        .build()
        .expect("the system starts a thread")
});

pub struct Postgres(Pool);

impl Postgres {
    /// It connects when it is first used.
    pub fn new(server: Server) -> Self {
        Self(Pool::new(server))
    }

    /// Further connections are made with this password and these roots.
    pub fn follow(&self, server: Server) {
        self.0.follow(server);
    }

    pub(crate) fn session(&self) -> Result<Session<'_>> {
        let connection = block_in_place(|| RUNTIME.block_on(self.0.get(ANSWER_WITHIN)))?;
        Ok(Session {
            pool: &self.0,
            connection: Some(connection),
            waiting: RefCell::default(),
            patience: Cell::new(ANSWER_WITHIN),
            is_clean: Cell::new(true),
            is_lost: Cell::new(false),
        })
    }
}

pub(crate) struct Session<'d> {
    pool: &'d Pool,
    /// `None` only while it is dropped.
    connection: Option<Object<Connector>>,
    /// Sent with the next query, which saves a round trip for each.
    waiting: RefCell<Vec<Statement>>,
    patience: Cell<Duration>,
    /// No transaction is open, so the next caller can have the connection.
    is_clean: Cell<bool>,
    is_lost: Cell<bool>,
}

enum Statement {
    Script(String),
    Typed(String, Vec<Value>),
}

impl Session<'_> {
    pub(crate) fn transaction<T, E: From<Error>>(
        &self,
        access: Access,
        end: End,
        work: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, E> {
        self.is_clean.set(false);
        let (begin, patience) = match access {
            Access::Snapshot => (
                "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET LOCAL idle_in_transaction_session_timeout = '10min'".to_owned(),
                SCAN_WITHIN,
            ),
            Access::Shared => (
                format!("{BEGIN}; SELECT pg_advisory_xact_lock_shared{EVERYBODY}"),
                ANSWER_WITHIN,
            ),
            Access::Exclusive => (
                format!("{BEGIN}; SELECT pg_advisory_xact_lock{EVERYBODY}"),
                SCAN_WITHIN,
            ),
        };
        self.waiting.replace(vec![Statement::Script(begin)]);
        self.patience.set(patience);
        let done = work();
        self.patience.set(ANSWER_WITHIN);
        let ended = match (&done, end) {
            (Ok(_), End::Commit) => self.commit(),
            _ => {
                self.waiting.take();
                self.script("ROLLBACK")
            }
        };
        self.is_clean.set(ended.is_ok());
        let done = done?;
        ended?;
        Ok(done)
    }

    /// The server reports success, with only a warning, if somebody cancels its wait for the standby.
    fn commit(&self) -> Result<()> {
        lock(&self.connection().warning).take();
        self.script("COMMIT").map_err(|error| match error {
            Error::Postgres(why) if why == NO_ANSWER => Error::Postgres(format!(
                "{why} to a commit; is a standby of `synchronous_standby_names` connected?"
            )),
            other => other,
        })?;
        match lock(&self.connection().warning).take() {
            Some(warning) => Err(Error::Postgres(format!("a commit is in doubt: {warning}"))),
            None => Ok(()),
        }
    }

    pub(crate) fn lock(&self, name: &str) -> Result<()> {
        let hash = base::sha256(name.as_bytes()).0;
        let key = i64::from_be_bytes(std::array::from_fn(|at| hash[at]));
        self.run(
            "SELECT pg_advisory_xact_lock(?1)",
            vec![Value::Integer(key)],
        )
    }

    pub(crate) fn run(&self, sql: &str, values: Vec<Value>) -> Result<()> {
        let statement = Statement::Typed(translated(sql), values);
        self.waiting.borrow_mut().push(statement);
        if self.waiting.borrow().len() < MOST_WAITING {
            return Ok(());
        }
        self.ask(async { Ok(()) })
    }

    pub(crate) fn count(&self, sql: &str, values: &[Value]) -> Result<u64> {
        let client = &self.connection().client;
        self.ask(client.execute_typed(&translated(sql), &typed(values)))
    }

    pub(crate) fn script(&self, sql: &str) -> Result<()> {
        self.ask(self.connection().client.batch_execute(sql))
    }

    pub(crate) fn each<E: From<Error>>(
        &self,
        sql: &str,
        values: &[Value],
        mut take: impl FnMut(Vec<Value>) -> Result<(), E>,
    ) -> Result<(), E> {
        let (client, sql) = (&self.connection().client, translated(sql));
        let mut rows = pin!(self.ask(client.query_typed_raw(&sql, typed(values)))?);
        while let Some(row) = self.ask(rows.try_next())? {
            take(self.or_lost(Some(owned(&row)))?)?;
        }
        Ok(())
    }

    /// Sends the waiting statements and `last`, and only then reads their answers.
    fn ask<T>(&self, last: impl Future<Output = Result<T, tokio_postgres::Error>>) -> Result<T> {
        if self.is_lost.get() {
            return Err(Error::Postgres("the connection is lost".to_owned()));
        }
        let (client, waiting) = (&self.connection().client, self.waiting.take());
        let answers = async {
            let mut sent = Vec::new();
            for statement in &waiting {
                // The first poll sends it, so this keeps their order.
                let mut answer = Box::pin(statement.send(client));
                match (&mut answer).now_or_never() {
                    Some(early) => early?,
                    None => sent.push(answer),
                }
            }
            let earlier = async {
                for answer in sent {
                    answer.await?;
                }
                Ok(())
            };
            // The first error is the cause of the others.
            let (earlier, last) = futures_util::future::join(earlier, last).await;
            earlier.and(last)
        };
        self.or_lost(wait(self.patience.get(), answers))
    }

    /// If this server is gone or no longer the primary, the idle connections lead there too.
    fn or_lost<T>(&self, answer: Option<Result<T, tokio_postgres::Error>>) -> Result<T> {
        let (why, is_lost) = match answer {
            Some(Ok(answer)) => return Ok(answer),
            Some(Err(error)) => (
                explain(&error),
                error
                    .code()
                    .is_none_or(|code| *code == SqlState::READ_ONLY_SQL_TRANSACTION),
            ),
            None => (NO_ANSWER.to_owned(), true),
        };
        if is_lost {
            self.is_lost.set(true);
            self.pool.close_idle();
        }
        Err(Error::Postgres(why))
    }

    fn connection(&self) -> &Connection {
        self.connection.as_ref().expect("only `drop` takes it")
    }
}

impl Drop for Session<'_> {
    fn drop(&mut self) {
        match self.connection.take() {
            Some(connection) if self.is_lost.get() || !self.is_clean.get() => {
                Object::take(connection).is_lost = true;
            }
            Some(connection) => self.pool.give_back(connection),
            None => {}
        }
    }
}

impl Statement {
    async fn send(&self, client: &Client) -> Result<(), tokio_postgres::Error> {
        match self {
            Self::Script(sql) => client.batch_execute(sql).await,
            Self::Typed(sql, values) => client.execute_typed(sql, &typed(values)).await.map(drop),
        }
    }
}

/// `None` if it takes longer.
fn wait<T>(limit: Duration, work: impl Future<Output = T>) -> Option<T> {
    block_in_place(|| RUNTIME.block_on(async { tokio::time::timeout(limit, work).await.ok() }))
}

/// Turns `?1` into `$1`, and quotes the word `user`. Unquoted, it would be the role's name, without any error.
pub(crate) fn translated(sql: &str) -> String {
    let (mut out, mut is_text) = (String::with_capacity(sql.len() + 16), false);
    let is_in_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
    for piece in sql.split_inclusive(|c| !is_in_word(c)) {
        let (word, after) = piece.split_at(piece.trim_end_matches(|c| !is_in_word(c)).len());
        let _ = match (is_text, word, after) {
            (false, "user", _) => write!(out, "\"user\"{after}"),
            (false, _, "?") => write!(out, "{word}$"),
            _ => write!(out, "{piece}"),
        };
        is_text ^= after == "'";
    }
    out
}

fn typed(values: &[Value]) -> Vec<(&(dyn ToSql + Sync), Type)> {
    fn one(value: &Value) -> (&(dyn ToSql + Sync), Type) {
        match value {
            // The server finds its type from the statement.
            Value::Null => (&None::<&str>, Type::UNKNOWN),
            Value::Integer(number) => (number, Type::INT8),
            Value::Text(text) => (text, Type::TEXT),
            Value::Bytes(bytes) => (bytes, Type::BYTEA),
        }
    }
    values.iter().map(one).collect()
}

fn owned(row: &Row) -> Result<Vec<Value>, tokio_postgres::Error> {
    let one = |at: usize| {
        let value = match *row.columns()[at].type_() {
            Type::INT8 => row.try_get::<_, Option<_>>(at)?.map(Value::Integer),
            Type::INT4 => row
                .try_get::<_, Option<i32>>(at)?
                .map(|number| Value::Integer(number.into())),
            Type::BYTEA => row.try_get::<_, Option<_>>(at)?.map(Value::Bytes),
            _ => row.try_get::<_, Option<_>>(at)?.map(Value::Text),
        };
        Ok(value.unwrap_or(Value::Null))
    };
    (0..row.len()).map(one).collect()
}
