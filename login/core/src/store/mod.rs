//! `login.db`. All SQL stands in this folder, behind methods that are named for what they do.
//!
//! The store believes only what the verifier wrote. The schema must be exactly ours, and each row that grants something
//! has a MAC. Whoever writes the file can still delete rows, or put back older genuine ones.
//!
//! | file | its job |
//! |---|---|
//! | this one | transactions |
//! | `people`, `grants`, `ledger` | the queries |
//! | `memory` | logins in progress |
//! | `sealed`, `columns`, `row_key` | rows and their MACs |
//! | `file`, `home`, `schema`, `upgrade` | opening, backup and restore |

mod columns;
mod file;
mod grants;
mod home;
mod ledger;
mod memory;
mod people;
mod row_key;
mod schema;
mod sealed;
mod upgrade;

use std::cell::{Cell, RefCell};

use rusqlite::types::Value;
use rusqlite::{Connection, Row, Transaction, TransactionBehavior, params_from_iter};

use self::columns::{FromColumn, Values, column};
pub use self::file::{Backup, Found, Past, Restored, Trust};
pub(crate) use self::grants::{Codes, Sessions};
use self::home::Home;
pub(crate) use self::ledger::{Budget, Note};
use self::memory::Memory;
pub(crate) use self::memory::StockLogin;
use self::row_key::RowKey;
use crate::Result;
use crate::secrets::Key;

pub struct Store {
    db: Connection,
    key: RowKey,
    /// `None` for a copy that is being made or examined.
    home: Option<Home>,
    /// A row was forged, so the next check reads them all.
    doubted: Cell<bool>,
    /// Authenticates logins in progress. A restart invalidates them, because it also empties `memory`.
    pub(crate) fleeting: Key,
    memory: RefCell<Memory>,
}

impl Store {
    /// When this returns, either all of `work` is on disk or none of it. A nested call joins the outer transaction.
    ///
    /// A decision reads what it checks inside the transaction that writes, never before it.
    pub(crate) fn atomically<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        if !self.db.is_autocommit() {
            return work();
        }
        let (transaction, changes) = (self.begin()?, self.db.total_changes());
        let done = work()?;
        if self.db.total_changes() == changes {
            transaction.commit()?;
            return Ok(done);
        }
        let sql = "UPDATE meta SET generation = generation + 1 RETURNING generation";
        let generation = self.value(sql, &[])?;
        transaction.commit()?;
        if let Some(home) = &self.home {
            home.anchor(generation)?;
        }
        Ok(done)
    }

    /// Returns the result of `work`, and rolls back its changes.
    pub(crate) fn on_trial<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        let _rolled_back = self.begin()?;
        work()
    }

    /// Takes the write lock at once. SQLite waits for a replicator's lock only then, not halfway through.
    fn begin(&self) -> Result<Transaction<'_>> {
        Ok(Transaction::new_unchecked(
            &self.db,
            TransactionBehavior::Immediate,
        )?)
    }

    fn run(&self, sql: &str, values: Values<'_>) -> Result<()> {
        self.write(sql, values.iter().map(|value| value.to_column()).collect())
            .map(drop)
    }

    /// Returns how many rows changed.
    fn write(&self, sql: &str, values: Vec<Value>) -> Result<usize> {
        self.atomically(|| {
            Ok(self
                .db
                .prepare_cached(sql)?
                .execute(params_from_iter(values))?)
        })
    }

    fn rows<T>(
        &self,
        sql: &str,
        values: Values<'_>,
        read: impl Fn(&Row<'_>) -> Result<T>,
    ) -> Result<Vec<T>> {
        let mut statement = self.db.prepare_cached(sql)?;
        let values = params_from_iter(values.iter().map(|value| value.to_column()));
        statement.query_and_then(values, read)?.collect()
    }

    fn column<T: FromColumn>(&self, sql: &str, values: Values<'_>) -> Result<Vec<T>> {
        self.rows(sql, values, |row| column(row, 0))
    }

    /// The answer to a query that always has one.
    fn value<T: FromColumn>(&self, sql: &str, values: Values<'_>) -> Result<T> {
        let found = self.column(sql, values)?.pop();
        Ok(found.ok_or(rusqlite::Error::QueryReturnedNoRows)?)
    }
}
