//! Translates statements and values for PostgreSQL, and caches prepared statements. A connection prepares each
//! statement once, if its route allows that.
//!
//! Gain: the server parses and plans a statement once for each connection. `postgres/mod.rs` has the joint figure.
//!
//! Invariant: the cache holds plans and never rows. A prepared statement runs only for the same text, and only if the
//! values have the types for which it was prepared.

use std::cell::RefCell;
use std::collections::HashMap;
use std::fmt::Write;

use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Error, Row, RowStream};

use crate::SqlValue;

/// How many prepared statements a connection keeps. Lists of different lengths make different statements, so the cache
/// needs a limit.
const MAX_PREPARED: usize = 256;

/// A connection's prepared statements, by their text before translation.
#[derive(Default)]
pub(super) struct PreparedStatementCache(RefCell<HashMap<String, tokio_postgres::Statement>>);

pub(super) enum PostgresStatement {
    Prepared(tokio_postgres::Statement),
    Text(String),
}

impl PreparedStatementCache {
    pub(super) fn get(&self, sql: &str) -> Option<tokio_postgres::Statement> {
        self.0.borrow().get(sql).cloned()
    }

    /// Prepares `sql` with the types of `values`, and caches it. A full cache is emptied first.
    pub(super) async fn add(
        &self,
        client: &Client,
        sql: &str,
        values: &[SqlValue],
    ) -> Result<tokio_postgres::Statement, Error> {
        let types = Vec::from_iter(values.iter().map(type_of));
        let statement = client.prepare_typed(&translate(sql), &types).await?;

        let mut all = self.0.borrow_mut();
        if all.len() == MAX_PREPARED {
            all.clear();
        }
        all.insert(sql.to_owned(), statement.clone());
        Ok(statement)
    }
}

impl PostgresStatement {
    /// Uses `prepared` if its types fit `values`, and the translated text otherwise.
    pub(super) fn new(
        sql: &str,
        values: &[SqlValue],
        prepared: Option<tokio_postgres::Statement>,
    ) -> Self {
        let fits = |(value, wanted): (&SqlValue, &Type)| match value {
            SqlValue::Null => [Type::INT8, Type::TEXT, Type::BYTEA].contains(wanted),
            _ => type_of(value) == *wanted,
        };
        match prepared {
            Some(one) if values.iter().zip(one.params()).all(fits) => Self::Prepared(one),
            _ => Self::Text(translate(sql)),
        }
    }

    /// The first poll of this future sends the statement.
    pub(super) async fn send(
        &self,
        client: &Client,
        values: &[SqlValue],
    ) -> Result<RowStream, Error> {
        match self {
            Self::Prepared(statement) => {
                let pairs = values.iter().zip(statement.params());
                let values = pairs.map(|(value, wanted)| as_sql(value, wanted));
                client.query_raw(statement, values).await
            }
            Self::Text(sql) => {
                let typed = |value| (as_sql(value, &Type::UNKNOWN), type_of(value));
                client.query_typed_raw(sql, values.iter().map(typed)).await
            }
        }
    }
}

fn type_of(value: &SqlValue) -> Type {
    match value {
        // The server infers the type of a NULL from the statement.
        SqlValue::Null => Type::UNKNOWN,
        SqlValue::Integer(_) => Type::INT8,
        SqlValue::Text(_) => Type::TEXT,
        SqlValue::Bytes(_) => Type::BYTEA,
    }
}

fn as_sql<'v>(value: &'v SqlValue, wanted: &Type) -> &'v (dyn ToSql + Sync) {
    match (value, wanted) {
        (SqlValue::Null, &Type::INT8) => &None::<i64>,
        (SqlValue::Null, &Type::BYTEA) => &None::<&[u8]>,
        (SqlValue::Null, _) => &None::<&str>,
        (SqlValue::Integer(number), _) => number,
        (SqlValue::Text(text), _) => text,
        (SqlValue::Bytes(bytes), _) => bytes,
    }
}

/// Turns `?1` into `$1`, and quotes the word `user`. PostgreSQL would read an unquoted `user` as the role's name,
/// without any error.
pub(crate) fn translate(sql: &str) -> String {
    let mut out = String::with_capacity(sql.len() + 16);
    let mut is_text = false;
    let is_in_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
    for piece in sql.split_inclusive(|c| !is_in_word(c)) {
        let (word, after) = piece.split_at(piece.trim_end_matches(|c| !is_in_word(c)).len());
        #[expect(clippy::let_underscore_must_use, reason = "a string takes any text")]
        let _ = match (is_text, word, after) {
            (false, "user", _) => write!(out, "\"user\"{after}"),
            (false, _, "?") => write!(out, "{word}$"),
            _ => write!(out, "{piece}"),
        };
        is_text ^= after == "'";
    }

    out
}

pub(super) fn row_to_values(row: &Row) -> Result<Vec<SqlValue>, Error> {
    let one = |at: usize| {
        let value = match *row.columns()[at].type_() {
            Type::INT8 => row.try_get::<_, Option<_>>(at)?.map(SqlValue::Integer),
            Type::INT4 => row
                .try_get::<_, Option<i32>>(at)?
                .map(|number| SqlValue::Integer(number.into())),
            Type::BYTEA => row.try_get::<_, Option<_>>(at)?.map(SqlValue::Bytes),
            _ => row.try_get::<_, Option<_>>(at)?.map(SqlValue::Text),
        };
        Ok(value.unwrap_or(SqlValue::Null))
    };

    (0..row.len()).map(one).collect()
}
