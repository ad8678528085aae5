//! Statements in PostgreSQL's words and types. A connection prepares each once, where its route allows that.

use std::cell::RefCell;
use std::collections::HashMap;
use std::fmt::Write;

use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Error, Row, RowStream};

use crate::Value;

/// For each connection. Lists of different lengths make different statements, so there is no fixed number.
const MOST_PREPARED: usize = 256;

/// By their text as for SQLite.
#[derive(Default)]
pub(super) struct Prepared(RefCell<HashMap<String, tokio_postgres::Statement>>);

pub(super) enum Statement {
    Prepared(tokio_postgres::Statement),
    Text(String),
}

impl Prepared {
    pub(super) fn get(&self, sql: &str) -> Option<tokio_postgres::Statement> {
        self.0.borrow().get(sql).cloned()
    }

    /// The parameters get the types of these values.
    pub(super) async fn add(
        &self,
        client: &Client,
        sql: &str,
        values: &[Value],
    ) -> Result<tokio_postgres::Statement, Error> {
        let types = Vec::from_iter(values.iter().map(type_of));
        let statement = client.prepare_typed(&translated(sql), &types).await?;
        let mut all = self.0.borrow_mut();
        if all.len() == MOST_PREPARED {
            all.clear();
        }
        all.insert(sql.to_owned(), statement.clone());
        Ok(statement)
    }
}

impl Statement {
    /// `prepared`, unless it was prepared for other types.
    pub(super) fn new(
        sql: &str,
        values: &[Value],
        prepared: Option<tokio_postgres::Statement>,
    ) -> Self {
        let fits = |(value, wanted): (&Value, &Type)| match value {
            Value::Null => [Type::INT8, Type::TEXT, Type::BYTEA].contains(wanted),
            _ => type_of(value) == *wanted,
        };
        match prepared {
            Some(one) if values.iter().zip(one.params()).all(fits) => Self::Prepared(one),
            _ => Self::Text(translated(sql)),
        }
    }

    /// Its first poll sends it.
    pub(super) async fn send(&self, client: &Client, values: &[Value]) -> Result<RowStream, Error> {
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

fn type_of(value: &Value) -> Type {
    match value {
        // The server finds its type from the statement.
        Value::Null => Type::UNKNOWN,
        Value::Integer(_) => Type::INT8,
        Value::Text(_) => Type::TEXT,
        Value::Bytes(_) => Type::BYTEA,
    }
}

fn as_sql<'v>(value: &'v Value, wanted: &Type) -> &'v (dyn ToSql + Sync) {
    match (value, wanted) {
        (Value::Null, &Type::INT8) => &None::<i64>,
        (Value::Null, &Type::BYTEA) => &None::<&[u8]>,
        (Value::Null, _) => &None::<&str>,
        (Value::Integer(number), _) => number,
        (Value::Text(text), _) => text,
        (Value::Bytes(bytes), _) => bytes,
    }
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

pub(super) fn owned(row: &Row) -> Result<Vec<Value>, Error> {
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
