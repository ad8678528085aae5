//! Connects to a database, and refuses one whose schema is not exactly ours.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use rusqlite::config::DbConfig;
use rusqlite::{Connection, OpenFlags};

use crate::names::shortened;
use crate::{Error, Result};

pub(super) const VERSION: i64 = 2;
/// `DTAL`, in SQLite's header.
const APPLICATION: i64 = 0x4454_414c;
/// The statements of each version, from 1 on.
const SCHEMAS: [&str; VERSION as usize] =
    [include_str!("schema_1.sql"), include_str!("schema.sql")];
/// The tables that Litestream and `ANALYZE` add. No query reads them.
const GUESTS: [&str; 4] = [
    "CREATE TABLE _litestream_seq (id INTEGER PRIMARY KEY, seq INTEGER)",
    "CREATE TABLE _litestream_lock (id INTEGER)",
    "CREATE TABLE sqlite_stat1(tbl,idx,stat)",
    "CREATE TABLE sqlite_stat4(tbl,idx,neq,nlt,ndlt,sample)",
];
/// A replicator holds the write lock for moments.
pub(super) const WAIT_FOR_LOCK: Duration = Duration::from_secs(5);

/// Opens a file that exists. Nothing in it can run code: triggers and views are off.
pub(super) fn connect(path: &Path) -> Result<Connection> {
    let db = Connection::open_with_flags(
        path,
        OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX,
    )?;
    for (setting, is_on) in [
        (DbConfig::SQLITE_DBCONFIG_DEFENSIVE, true),
        (DbConfig::SQLITE_DBCONFIG_TRUSTED_SCHEMA, false),
        (DbConfig::SQLITE_DBCONFIG_ENABLE_TRIGGER, false),
        (DbConfig::SQLITE_DBCONFIG_ENABLE_VIEW, false),
    ] {
        db.set_db_config(setting, is_on)?;
    }
    db.busy_timeout(WAIT_FOR_LOCK)?;
    db.set_prepared_statement_cache_capacity(100);
    Ok(db)
}

pub(super) fn connect_to_write(path: &Path) -> Result<Connection> {
    let db = connect(path)?;
    // A write-ahead log is only for those who ask for it, such as a replicator: SQLite would replay a killed process's
    // log over a backup that was copied by hand.
    if db.pragma_query_value(None, "journal_mode", |row| row.get::<_, String>(0))? != "wal" {
        db.execute_batch("PRAGMA journal_mode = TRUNCATE")?;
    }
    db.execute_batch(
        "PRAGMA synchronous = FULL; PRAGMA foreign_keys = ON; PRAGMA secure_delete = ON; PRAGMA cell_size_check = ON",
    )?;
    Ok(db)
}

/// Makes today's tables.
pub(super) fn create(db: &Connection) -> Result<()> {
    Ok(db.execute_batch(&format!(
        "{} INSERT INTO meta VALUES (0, NULL, NULL, '[]');
         PRAGMA application_id = {APPLICATION}; PRAGMA user_version = {VERSION}",
        SCHEMAS[SCHEMAS.len() - 1]
    ))?)
}

/// The database's version, if it has exactly that version's tables and indexes.
pub(super) fn examine(db: &Connection) -> Result<i64> {
    let header = |name| db.pragma_query_value(None, name, |row| row.get::<_, i64>(0));
    if header("application_id")? != APPLICATION {
        return Err(Error::Broken(
            "the file is not a database of the login".to_owned(),
        ));
    }
    let version = header("user_version")?;
    let (_, statements) = (1..)
        .zip(SCHEMAS)
        .find(|(known, _)| *known == version)
        .ok_or_else(|| {
            Error::Broken(format!(
                "the database has version {version}, but this program supports up to {VERSION}"
            ))
        })?;
    let model = Connection::open_in_memory()?;
    model.execute_batch(statements)?;
    match objects(db)?.symmetric_difference(&objects(&model)?).next() {
        None => Ok(version),
        Some((name, kind, _)) => Err(Error::Forged(format!(
            "the {} `{}`",
            shortened(kind),
            shortened(name)
        ))),
    }
}

/// The name, kind and statement of everything in the schema.
fn objects(db: &Connection) -> Result<BTreeSet<(String, String, String)>> {
    let mut query = db.prepare("SELECT name, type, coalesce(sql, '') FROM sqlite_schema")?;
    let mut all: BTreeSet<(_, _, String)> = query
        .query_map([], |row| row.try_into())?
        .collect::<rusqlite::Result<_>>()?;
    all.retain(|(_, _, statement)| !GUESTS.contains(&statement.as_str()));
    Ok(all)
}
