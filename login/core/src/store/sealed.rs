//! Rows with a MAC. The store reads and writes them whole, so no decision rests on a column that it has not checked.

use rusqlite::Row;
use rusqlite::types::{Value, ValueRef};

use super::Store;
use super::columns::{ToColumn, Values, column};
use super::row_key::RowKey;
use crate::records::{Device, Grant, Letter, Pass, Session, User};
use crate::{Error, Result};

pub(super) struct Table {
    name: &'static str,
    /// The first is the primary key. `mac` follows the last.
    columns: &'static [&'static str],
    select: &'static str,
    upsert: &'static str,
}

pub(super) trait Sealed: Sized {
    const TABLE: Table;
    fn values(&self) -> Vec<Value>;
    fn read(row: &Row<'_>) -> Result<Self>;
}

macro_rules! sealed {
    ($($record:ident in $table:literal: $key:ident $($field:ident)+;)+) => {
        const TABLES: &[Table] = &[$($record::TABLE),+];

        $(impl Sealed for $record {
            const TABLE: Table = Table {
                name: $table,
                columns: &[stringify!($key), $(stringify!($field)),+],
                select: concat!("SELECT ", stringify!($key, $($field,)+), " mac FROM ", $table),
                upsert: concat!(
                    "INSERT INTO ", $table, " (", stringify!($key, $($field,)+), " mac) VALUES (:",
                    stringify!($key), $(", :", stringify!($field),)+ ", :mac) ON CONFLICT (", stringify!($key),
                    ") DO UPDATE SET ", $(stringify!($field), " = :", stringify!($field), ", ",)+ "mac = :mac"
                ),
            };

            fn values(&self) -> Vec<Value> {
                vec![self.$key.to_column(), $(self.$field.to_column()),+]
            }

            fn read(row: &Row<'_>) -> Result<Self> {
                let mut at = 0;
                Ok(Self { $key: column(row, at)?, $($field: { at += 1; column(row, at)? }),+ })
            }
        })+
    };
}

sealed! {
    User in "user": id name folded email groups language disabled_at;
    Device in "device": identity user number label master added_by invited_at enrolled_at last_login wrong_in_a_row
        state owed withheld listed_by proves;
    Pass in "invitation": hash user purpose made_by made_at expires label redirect device attempts made_with;
    Session in "session": hash sid user device began idle_until expires;
    Grant in "code": hash token_hash sid user device began terms expires;
    Letter in "outbox": id user device language made_at due tries;
}

impl Table {
    /// Covers the table's name, and the type and content of each column.
    fn mac<'v>(&self, key: &RowKey, values: impl Iterator<Item = ValueRef<'v>>) -> String {
        let mut tagger = key.macs.tagger();
        tagger.part(self.name.as_bytes());
        for value in values {
            let (kind, content) = match value {
                ValueRef::Null => (b"n", &[][..]),
                ValueRef::Integer(number) => (b"i", &number.to_be_bytes()[..]),
                ValueRef::Real(number) => (b"r", &number.to_be_bytes()[..]),
                ValueRef::Text(text) => (b"t", text),
                ValueRef::Blob(bytes) => (b"b", bytes),
            };
            tagger.part(kind);
            tagger.part(content);
        }
        tagger.tag()
    }

    fn mac_of(&self, key: &RowKey, row: &Row<'_>) -> String {
        self.mac(
            key,
            (0..self.columns.len()).map(|at| row.get_ref_unwrap(at)),
        )
    }
}

impl Store {
    /// The rows that `filter` selects. It begins with `WHERE` or `ORDER BY`.
    pub(super) fn select<R: Sealed>(&self, filter: &str, values: Values<'_>) -> Result<Vec<R>> {
        self.rows(&format!("{} {filter}", R::TABLE.select), values, |row| {
            self.believe(&R::TABLE, row)?;
            R::read(row)
        })
    }

    /// The rows that have this value. Each is compared again, because a forged index can lead to any genuine row.
    pub(super) fn all_with<R: Sealed>(&self, name: &str, value: &dyn ToColumn) -> Result<Vec<R>> {
        let at = R::TABLE.columns.iter().position(|one| *one == name);
        let at = at.expect("the store names its own columns");
        let found = self.select::<R>(&format!("WHERE {name} = ?1"), &[value])?;
        match found
            .iter()
            .all(|record| record.values()[at] == value.to_column())
        {
            true => Ok(found),
            false => Err(self.doubt(format!("an index of the table `{}`", R::TABLE.name))),
        }
    }

    pub(super) fn one_with<R: Sealed>(
        &self,
        name: &str,
        value: &dyn ToColumn,
    ) -> Result<Option<R>> {
        Ok(self.all_with(name, value)?.pop())
    }

    /// Adds the row, or replaces the one with its key.
    pub(super) fn put<R: Sealed>(&self, record: &R) -> Result<()> {
        self.write(R::TABLE.upsert, self.with_mac(record)).map(drop)
    }

    /// Replaces a row only if it is still `old`, and returns whether it did.
    pub(super) fn swap<R: Sealed>(&self, old: &R, new: &R) -> Result<bool> {
        let mut values = self.with_mac(new);
        values.extend(self.with_mac(old).pop());
        let sql = format!("{} WHERE {}.mac = :old", R::TABLE.upsert, R::TABLE.name);
        Ok(self.write(&sql, values)? == 1)
    }

    /// Checks every MAC, one row at a time.
    pub(super) fn check_rows(&self) -> Result<()> {
        for table in TABLES {
            self.rows(table.select, &[], |row| self.believe(table, row))?;
        }
        self.doubted.set(false);
        Ok(())
    }

    /// Vouches for every row as it stands. The caller has checked them, or an operator has answered for them.
    pub(super) fn seal_rows(&self) -> Result<()> {
        for table in TABLES {
            let sql = format!(
                "UPDATE {} SET mac = ?2 WHERE {} = ?1",
                table.name, table.columns[0]
            );
            let with_mac =
                |row: &Row<'_>| Ok((column::<String>(row, 0)?, table.mac_of(&self.key, row)));
            for (key, mac) in self.rows(table.select, &[], with_mac)? {
                self.run(&sql, &[&key, &mac])?;
            }
        }
        Ok(())
    }

    fn with_mac<R: Sealed>(&self, record: &R) -> Vec<Value> {
        let mut values = record.values();
        let mac = R::TABLE.mac(&self.key, values.iter().map(ValueRef::from));
        values.push(mac.into());
        values
    }

    fn believe(&self, table: &Table, row: &Row<'_>) -> Result<()> {
        let mac: String = column(row, table.columns.len())?;
        if crate::secrets::same(&mac, &table.mac_of(&self.key, row)) {
            return Ok(());
        }
        let key = crate::names::shortened(&column::<String>(row, 0)?);
        Err(self.doubt(format!("the row {key:?} of the table `{}`", table.name)))
    }

    fn doubt(&self, what: String) -> Error {
        self.doubted.set(true);
        Error::Forged(what)
    }
}
