//! The text of a statement, with the table that the statement is declared to read or to write.
//!
//! The declarations decide which prefetched answers a write drops. A constructor of [`Sql`] writes both the verb and the
//! table into the text, so the text cannot name another target than the declaration does. Plain text declares nothing,
//! and counts as a write to every table.
//!
//! A statement that calls a stored function which reads or writes tables must be plain text.

use std::borrow::Cow;
use std::fmt::Display;

/// A table that statements can declare.
///
/// Declare only an ordinary table: no view, no trigger, no rule, no inheritance, and no foreign key with an `ON UPDATE`
/// action that refers to it. An insert or an update then changes no other table.
#[derive(Clone, Copy, Debug)]
pub struct Table {
    name: &'static str,
    /// Whether a foreign key may carry a delete on to another table.
    may_cascade: bool,
}

/// One statement, written as for SQLite. A `&str` or a `&String` converts into a statement that declares nothing.
#[derive(Debug)]
pub struct Sql<'t> {
    text: Cow<'t, str>,
    pub(crate) effect: Effect,
}

/// What a statement declares. Each name is a table's.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Effect {
    /// The statement may read and write any table.
    Unknown,
    /// The statement reads this table and writes none.
    Reads(&'static str),
    /// The statement writes only this table. It may read any.
    Writes(&'static str),
}

impl Table {
    /// A table that foreign keys may refer to. A delete from it drops all prefetched answers.
    ///
    /// # Panics
    /// Unless `name` has only small letters and underscores. A table thus has one spelling.
    pub const fn named(name: &'static str) -> Self {
        let (bytes, mut at) = (name.as_bytes(), 0);
        while at < bytes.len() {
            assert!(
                matches!(bytes[at], b'a'..=b'z' | b'_'),
                "write a table's name with small letters and underscores"
            );
            at += 1;
        }
        Self {
            name,
            may_cascade: true,
        }
    }

    /// A table that no foreign key refers to, so a delete from it changes no other table. This crate cannot see the
    /// schema: the caller must hold that claim with a test.
    pub const fn unreferenced(name: &'static str) -> Self {
        Self {
            name: Self::named(name).name,
            may_cascade: false,
        }
    }

    pub const fn name(self) -> &'static str {
        self.name
    }
}

impl Sql<'static> {
    /// `SELECT columns FROM table WHERE condition`. Only such a query can be prefetched, and
    /// [`crate::Session::prefetch`] refuses one that has a subquery.
    pub fn select(columns: &str, table: Table, condition: impl Display) -> Self {
        let name = table.name;
        Self {
            text: Cow::Owned(format!("SELECT {columns} FROM {name} WHERE {condition}")),
            effect: Effect::Reads(name),
        }
    }

    /// `INSERT INTO table rest`.
    pub fn insert(table: Table, rest: impl Display) -> Self {
        let name = table.name;
        Self {
            text: Cow::Owned(format!("INSERT INTO {name} {rest}")),
            effect: Effect::Writes(name),
        }
    }

    /// `UPDATE table SET rest`.
    pub fn update(table: Table, rest: impl Display) -> Self {
        let name = table.name;
        Self {
            text: Cow::Owned(format!("UPDATE {name} SET {rest}")),
            effect: Effect::Writes(name),
        }
    }

    /// `DELETE FROM table WHERE condition`.
    pub fn delete(table: Table, condition: impl Display) -> Self {
        let name = table.name;
        Self {
            text: Cow::Owned(format!("DELETE FROM {name} WHERE {condition}")),
            effect: match table.may_cascade {
                true => Effect::Unknown,
                false => Effect::Writes(name),
            },
        }
    }
}

impl Sql<'_> {
    pub fn text(&self) -> &str {
        &self.text
    }
}

impl<'t> From<&'t str> for Sql<'t> {
    fn from(text: &'t str) -> Self {
        Self {
            text: Cow::Borrowed(text),
            effect: Effect::Unknown,
        }
    }
}

impl<'t> From<&'t String> for Sql<'t> {
    fn from(text: &'t String) -> Self {
        Self::from(text.as_str())
    }
}
