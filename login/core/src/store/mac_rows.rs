//! Rows with a MAC. The store reads and writes them whole, so no decision rests on a column that it has not checked.

use std::sync::atomic::Ordering;

use sql::SqlValue;

use super::columns::{SqlParams, ToColumn, column};
use super::row_key::RowMacKey;
use super::{KEYS_PER_STATEMENT, LoginStore, placeholders, row_placeholders};
use crate::records::{
    BrowserSession, DeviceRecord, ImportBatch, InstanceValue, OAuthGrant, OutboxEmail,
    PendingRequestRow, SingleUseCode, User,
};
use crate::{Error, LoginRefusal, Result};

pub(super) struct MacTable {
    name: &'static str,
    /// The first is the primary key. `mac` follows the last.
    columns: &'static [&'static str],
    /// How many columns the table had when it got its MACs.
    original: usize,
    /// All columns and `mac`, with commas between them.
    listed: &'static str,
    select: &'static str,
    /// Each column but the first, set to the value that an `INSERT` brought.
    replace: &'static str,
}

pub(super) trait MacProtectedRow: Sized {
    const TABLE: MacTable;
    fn values(&self) -> Vec<SqlValue>;
    fn read(row: &[SqlValue]) -> Result<Self>;
}

/// The column of a field. Renaming a field of these records changes its SQL column.
macro_rules! name {
    (authorization) => {
        "terms"
    };
    ($field:ident) => {
        stringify!($field)
    };
}

macro_rules! sealed {
    ($($record:ident in $table:literal ($original:literal): $key:ident $($field:ident)+;)+) => {
        const TABLES: &[MacTable] = &[$($record::TABLE),+];

        $(impl MacProtectedRow for $record {
            const TABLE: MacTable = MacTable {
                name: $table,
                columns: &[name!($key), $(name!($field)),+],
                original: $original,
                listed: concat!(name!($key), ", ", $(name!($field), ", ",)+ "mac"),
                select: concat!("SELECT ", name!($key), ", ", $(name!($field), ", ",)+ "mac FROM ", $table),
                replace: concat!($(name!($field), " = excluded.", name!($field), ", ",)+ "mac = excluded.mac"),
            };

            fn values(&self) -> Vec<SqlValue> {
                vec![self.$key.to_column(), $(self.$field.to_column()),+]
            }

            fn read(row: &[SqlValue]) -> Result<Self> {
                let mut at = 0;
                Ok(Self { $key: column(row, at)?, $($field: { at += 1; column(row, at)? }),+ })
            }
        })+
    };
}

sealed! {
    User in "user" (7): id name folded email groups language disabled_at
        full_name given_name family_name stable_id unlisted_at;
    DeviceRecord in "device" (15): identity user number label master added_by invited_at enrolled_at last_login wrong_in_a_row
        state owed withheld listed_by proves moved;
    SingleUseCode in "invitation" (11): hash user purpose made_by made_at expires label redirect device attempts made_with;
    BrowserSession in "session" (7): hash sid user device began idle_until expires;
    OAuthGrant in "code" (8): hash token_hash sid user device began authorization expires refresh_hash token_until offline;
    OutboxEmail in "outbox" (7): id user device language made_at due tries;
    PendingRequestRow in "errand" (4): hash owner content expires;
    ImportBatch in "import" (2): number steps;
    InstanceValue in "site" (2): name content;
}

impl MacTable {
    /// Covers the table's name, and the type and content of each column. Later columns count only up to the last that
    /// has a value, so that adding one leaves the rows' MACs valid.
    fn mac(&self, key: &RowMacKey, values: &[SqlValue]) -> String {
        let mut builder = key.macs.mac_builder();
        builder.add_part(self.name.as_bytes());

        let later = &values[self.original..self.columns.len()];
        let filled = later.iter().rposition(|value| *value != SqlValue::Null);
        for value in &values[..self.original + filled.map_or(0, |at| at + 1)] {
            let (kind, content) = match value {
                SqlValue::Null => (b"n", &[][..]),
                SqlValue::Integer(number) => (b"i", &number.to_be_bytes()[..]),
                SqlValue::Text(text) => (b"t", text.as_bytes()),
                SqlValue::Bytes(bytes) => (b"b", &bytes[..]),
            };
            builder.add_part(kind);
            builder.add_part(content);
        }

        builder.finish()
    }
}

/// The columns of a record and its MAC, for a join in which its table is called `alias`.
pub(super) fn columns_of<R: MacProtectedRow>(alias: &str) -> String {
    let listed = R::TABLE.listed.replace(", ", &format!(", {alias}."));
    format!("{alias}.{listed}")
}

impl LoginStore<'_> {
    /// The rows that `filter` selects. It begins with `WHERE` or `ORDER BY`.
    pub(super) fn select<R: MacProtectedRow>(
        &self,
        filter: &str,
        values: SqlParams<'_>,
    ) -> Result<Vec<R>> {
        self.query_rows(&format!("{} {filter}", R::TABLE.select), values, |row| {
            self.verify_row(&R::TABLE, row)?;
            R::read(row)
        })
    }

    pub(super) fn select_by<R: MacProtectedRow>(
        &self,
        name: &str,
        value: &dyn ToColumn,
    ) -> Result<Vec<R>> {
        self.select_in(name, &[value.to_column()])
    }

    /// The rows that have one of these values.
    pub(super) fn select_in<R: MacProtectedRow>(
        &self,
        name: &str,
        wanted: &[impl ToColumn],
    ) -> Result<Vec<R>> {
        let table = &R::TABLE;
        let at = table.columns.iter().position(|one| *one == name);
        let at = at.expect("the store names its own columns");
        let mut found = Vec::new();

        for wanted in wanted.chunks(KEYS_PER_STATEMENT) {
            let wanted = Vec::from_iter(wanted.iter().map(ToColumn::to_column));
            let among = placeholders(1, wanted.len());
            let sql = format!("{} WHERE {name} IN ({among})", table.select);
            self.sql.for_each_row(&sql, &wanted, |row| {
                self.verify_found_row(table, &row, at, &wanted)?;
                R::read(&row).map(|record| found.push(record))
            })?;
        }

        Ok(found)
    }

    pub(super) fn select_one_by<R: MacProtectedRow>(
        &self,
        name: &str,
        value: &dyn ToColumn,
    ) -> Result<Option<R>> {
        Ok(self.select_by(name, value)?.pop())
    }

    /// Takes a record from the front of a joined row, where [`columns_of`] has put it. `key` is the primary key that the
    /// join has asked for. `None` if the join has found no such row.
    pub(super) fn take_joined<R: MacProtectedRow>(
        &self,
        row: &mut Vec<SqlValue>,
        key: &dyn ToColumn,
    ) -> Result<Option<R>> {
        let table = &R::TABLE;
        let own = Vec::from_iter(row.drain(..=table.columns.len()));
        if own[0] == SqlValue::Null {
            return Ok(None);
        }
        self.verify_found_row(table, &own, 0, &[key.to_column()])?;
        R::read(&own).map(Some)
    }

    /// Adds the row, or replaces the one with its key.
    pub(super) fn put<R: MacProtectedRow>(&self, record: &R) -> Result<()> {
        self.put_all([record])
    }

    /// Adds or replaces a few rows with different keys, in one statement.
    pub(super) fn put_all<'r, R: MacProtectedRow + 'r>(
        &self,
        records: impl IntoIterator<Item = &'r R>,
    ) -> Result<()> {
        let table = &R::TABLE;
        let mut values = Vec::new();
        for record in records {
            let row = record.values();
            let mac = SqlValue::Text(table.mac(&self.key, &row));
            values.extend(row.into_iter().chain([mac]));
        }
        if values.is_empty() {
            return Ok(());
        }

        let width = table.columns.len() + 1;
        let sql = format!(
            "INSERT INTO {} ({}) VALUES {} ON CONFLICT ({}) DO UPDATE SET {}",
            table.name,
            table.listed,
            row_placeholders(width, values.len() / width),
            table.columns[0],
            table.replace
        );
        self.write(&sql, values)
    }

    /// Replaces a row only if it is still `old`, and returns whether it did.
    pub(super) fn compare_and_swap<R: MacProtectedRow>(&self, old: &R, new: &R) -> Result<bool> {
        self.compare_and_swap_with(Self::try_change, old, new)
    }

    /// Gives `write` the statement that replaces `old` by `new`. It has only the columns that differ, which spares
    /// their indexes.
    pub(super) fn compare_and_swap_with<R: MacProtectedRow, T>(
        &self,
        write: impl FnOnce(&Self, &str, SqlParams<'_>) -> Result<T>,
        old: &R,
        new: &R,
    ) -> Result<T> {
        let table = &R::TABLE;
        let old = old.values();
        let new = new.values();
        let macs = [&old, &new].map(|values| table.mac(&self.key, values));

        let mut values: Vec<&dyn ToColumn> = vec![&old[0], &macs[0], &macs[1]];
        let mut sql = format!("UPDATE {} SET mac = ?3", table.name);
        for (at, name) in table.columns.iter().enumerate() {
            if old[at] != new[at] {
                values.push(&new[at]);
                sql += &format!(", {name} = ?{}", values.len());
            }
        }
        sql += &format!(" WHERE {} = ?1 AND mac = ?2", table.columns[0]);

        write(self, &sql, &values)
    }

    /// Checks every MAC, one row at a time.
    pub(super) fn verify_all_rows(&self) -> Result<()> {
        for table in TABLES {
            self.sql
                .for_each_row(table.select, &[], |row| self.verify_row(table, &row))?;
        }
        self.database
            .needs_full_check
            .store(false, Ordering::Relaxed);
        Ok(())
    }

    /// Gives every row a new MAC without checking the old one. The caller has verified the rows, or an operator has
    /// attested to them.
    pub(super) fn rewrite_macs(&self, key: &RowMacKey) -> Result<()> {
        for table in TABLES {
            let sql = format!(
                "UPDATE {} SET mac = ?2 WHERE {} = ?1",
                table.name, table.columns[0]
            );
            let with_mac = |row: &[SqlValue]| Ok((row[0].clone(), table.mac(key, row)));
            for (id, mac) in self.query_rows(table.select, &[], with_mac)? {
                self.run(&sql, &[&id, &mac])?;
            }
        }
        Ok(())
    }

    fn flag_forgery(&self, what: String) -> Error {
        if self.has_outdated_key() {
            return LoginRefusal::Unavailable.into();
        }
        self.database
            .needs_full_check
            .store(true, Ordering::Relaxed);
        Error::Forged(what)
    }

    /// Verifies a row that a query has found by its column `at`. That column is compared again, because a forged index
    /// can lead to any genuine row.
    fn verify_found_row(
        &self,
        table: &MacTable,
        row: &[SqlValue],
        at: usize,
        wanted: &[SqlValue],
    ) -> Result<()> {
        self.verify_row(table, row)?;
        if !wanted.contains(&row[at]) {
            return Err(self.flag_forgery(format!("an index of the table `{}`", table.name)));
        }
        Ok(())
    }

    fn verify_row(&self, table: &MacTable, row: &[SqlValue]) -> Result<()> {
        let mac: Option<String> = column(row, table.columns.len()).ok();
        if mac.is_some_and(|mac| crate::secrets::constant_time_eq(&mac, &table.mac(&self.key, row)))
        {
            return Ok(());
        }

        let key = match &row[0] {
            SqlValue::Integer(number) => number.to_string(),
            _ => crate::name_normalisation::shorten(&column::<String>(row, 0)?),
        };
        Err(self.flag_forgery(format!("the row {key:?} of the table `{}`", table.name)))
    }
}
