//! The tables of `login.db` in each version. A file whose schema is not exactly ours is refused.

use std::collections::BTreeSet;

use rusqlite::Connection;

use super::LoginStore;
use super::columns::column;
use crate::name_normalisation::shorten;
use crate::{Error, Result};

pub(super) const VERSION: i64 = 5;
/// `DTAL`, in SQLite's header.
const APPLICATION_ID: i64 = 0x4454_414c;
pub(super) const VERSION_2: &str = include_str!("schema_2.sql");
pub(super) const FROM_2_TO_3: &str = include_str!("schema_3.sql");
pub(super) const FROM_3_TO_4: &str = include_str!("schema_4.sql");
pub(super) const FROM_4_TO_5: &str = include_str!("schema_5.sql");
/// The statements of each version, from 1 on.
const SCHEMAS: [&[&str]; VERSION as usize] = [
    &[include_str!("schema_1.sql")],
    &[VERSION_2],
    &[VERSION_2, FROM_2_TO_3],
    &[VERSION_2, FROM_2_TO_3, FROM_3_TO_4],
    &[VERSION_2, FROM_2_TO_3, FROM_3_TO_4, FROM_4_TO_5],
];
/// The tables that Litestream and `ANALYZE` add. No query reads them.
const TOLERATED_TABLES: [&str; 4] = [
    "CREATE TABLE _litestream_seq (id INTEGER PRIMARY KEY, seq INTEGER)",
    "CREATE TABLE _litestream_lock (id INTEGER)",
    "CREATE TABLE sqlite_stat1(tbl,idx,stat)",
    "CREATE TABLE sqlite_stat4(tbl,idx,neq,nlt,ndlt,sample)",
];
/// The name, kind and statement of everything in the schema.
const OBJECTS: &str = "SELECT name, type, coalesce(sql, '') FROM sqlite_schema";

impl LoginStore<'_> {
    /// Creates today's tables.
    pub(super) fn create_sqlite_tables(&self) -> Result<()> {
        self.sql.run_script(&SCHEMAS[SCHEMAS.len() - 1].concat())?;
        self.insert_meta_row()?;
        self.write_version()
    }

    pub(super) fn insert_meta_row(&self) -> Result<()> {
        self.run(
            "INSERT INTO meta (generation, awaited) VALUES (0, '[]')",
            &[],
        )
    }

    pub(super) fn write_version(&self) -> Result<()> {
        let sql =
            format!("PRAGMA application_id = {APPLICATION_ID}; PRAGMA user_version = {VERSION}");
        Ok(self.sql.run_script(&sql)?)
    }

    /// The file's version, if it has exactly that version's tables and indexes.
    pub(super) fn verify_sqlite_schema(&self) -> Result<i64> {
        if self.query_value::<i64>("PRAGMA application_id", &[])? != APPLICATION_ID {
            return Err(Error::Broken(
                "the file is not a database of the login service".to_owned(),
            ));
        }

        let version = self.query_value("PRAGMA user_version", &[])?;
        let (_, statements) = (1..)
            .zip(SCHEMAS)
            .find(|(known, _)| *known == version)
            .ok_or_else(|| {
                Error::Broken(format!(
                    "the database has version {version}, but this program supports up to {VERSION}"
                ))
            })?;

        let read = |row: &[sql::SqlValue]| Ok((column(row, 0)?, column(row, 1)?, column(row, 2)?));
        let mut found: BTreeSet<(String, String, String)> =
            self.query_rows(OBJECTS, &[], read)?.into_iter().collect();
        found.retain(|(_, _, statement)| !TOLERATED_TABLES.contains(&statement.as_str()));

        let expected = query_reference_schema(statements, OBJECTS, |row| row.try_into())?;
        match found.symmetric_difference(&expected).next() {
            None => Ok(version),
            Some((name, kind, _)) => Err(Error::Forged(format!(
                "the {} `{}`",
                shorten(kind),
                shorten(name)
            ))),
        }
    }
}

/// Today's tables with their columns. Each comes after those that it refers to.
pub(super) fn tables() -> sql::Result<Vec<(String, Vec<String>)>> {
    let sql = "SELECT name, (SELECT group_concat(name, ' ') FROM pragma_table_info(one.name)) FROM sqlite_schema one
               WHERE type = 'table' ORDER BY rowid";
    query_reference_schema(SCHEMAS[SCHEMAS.len() - 1], sql, |row| {
        let columns: String = row.get(1)?;
        Ok((row.get(0)?, columns.split(' ').map(str::to_owned).collect()))
    })
}

/// Asks an empty database that these statements have made.
fn query_reference_schema<T, All: FromIterator<T>>(
    statements: &[&str],
    sql: &str,
    read: impl FnMut(&rusqlite::Row<'_>) -> rusqlite::Result<T>,
) -> Result<All, sql::Error> {
    let model = Connection::open_in_memory()?;
    model.execute_batch(&statements.concat())?;
    let mut query = model.prepare(sql)?;
    Ok(query.query_map([], read)?.collect::<Result<_, _>>()?)
}
