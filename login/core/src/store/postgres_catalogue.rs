//! What PostgreSQL's catalogue says: whether somebody's code would run in our statements, and how many may connect.

use std::sync::atomic::Ordering;

use serde::{Deserialize, Serialize};
use sql::{TransactionAccess, TransactionEnd};

use super::LoginStore;
use super::columns::column;
use crate::name_normalisation::shorten;
use crate::{Error, Result};

/// The lowest of the server's limits on our connections.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ConnectionLimit {
    pub most: u32,
    /// The setting that an operator would raise.
    pub set_by: String,
}

impl LoginStore<'_> {
    /// Refuses what could run code in our statements, or swallow our writes. Plain indexes and columns are allowed,
    /// since a later release may have added them.
    pub(super) fn verify_postgres_schema(&self) -> Result<()> {
        let tables = super::schema::tables()?;
        let names = Vec::from_iter(tables.iter().map(|(name, _)| name.as_str())).join(" ");

        let find = || {
            let sql = "SELECT pg_catalog.current_schemas(true)::pg_catalog.text";
            let path: String = self.query_value(sql, &[])?;
            // Otherwise a planted function or operator could answer the examination itself.
            self.sql.run_script("SET LOCAL search_path = pg_catalog")?;
            let read = |row: &[sql::SqlValue]| {
                let what: String = column(row, 0)?;
                let name: String = column(row, 1)?;
                Ok(format!("{what} `{}`", shorten(&name)))
            };
            self.query_rows(include_str!("catalogue.sql"), &[&names, &path], read)
        };

        let found = self
            .sql
            .transaction(TransactionAccess::Snapshot, TransactionEnd::Commit, find);
        let foreign = found?.pop();
        self.database
            .has_foreign_schema
            .store(foreign.is_some(), Ordering::Relaxed);
        foreign.map_or(Ok(()), |what| Err(Error::Forged(what)))
    }

    pub(super) fn connection_limit(&self) -> Result<Option<ConnectionLimit>> {
        let sql = "SELECT * FROM (
                   SELECT current_setting('max_connections')::integer - sum(setting::integer), '`max_connections`'
                       FROM pg_settings WHERE name IN ('superuser_reserved_connections', 'reserved_connections')
                   UNION SELECT rolconnlimit, 'the CONNECTION LIMIT of the role' FROM pg_roles WHERE rolname = session_user
                   UNION SELECT datconnlimit, 'the CONNECTION LIMIT of the database' FROM pg_database WHERE datname = current_database()
                   ) limits (most, set_by) WHERE most >= 0 ORDER BY most LIMIT 1";

        let read = |row: &[sql::SqlValue]| {
            Ok(ConnectionLimit {
                most: column(row, 0)?,
                set_by: column(row, 1)?,
            })
        };
        Ok(self.query_rows(sql, &[], read)?.pop())
    }
}
