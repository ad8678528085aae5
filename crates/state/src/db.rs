//! The SQLite file: its schema, and how it is created and opened.
//!
//! The file is opened in WAL mode with `synchronous=FULL`, so a commit is on disk when it returns. From the first write
//! on, an exclusive lock keeps other SQLite programs out, but no check relies on it. Every object in the schema is
//! compared with what this program would create, because a trigger added by hand could change rows unnoticed.

use std::path::Path;
use std::time::Duration;

use rusqlite::config::DbConfig;
use rusqlite::{Connection, OpenFlags, TransactionBehavior};

use crate::error::StateError;

/// The version of the schema below. Versions 4 to 6 have the tables of version 3, and allow more members in their rows.
pub(crate) const SCHEMA_VERSION: i64 = 7;
/// `DTA1`, in the header of the file.
const APPLICATION_ID: i64 = 0x4454_4131;

pub(crate) const TABLE_COUNT: usize = SCHEMA_1.len() + ADDED_TABLES.len() + ADDED_IN_7.len();

/// The tables of version 1; none has changed since.
const SCHEMA_1: [&str; 9] = [
    "CREATE TABLE manifest (number INTEGER PRIMARY KEY, json TEXT NOT NULL) STRICT",
    "CREATE TABLE wrap (hsm TEXT NOT NULL, token_label TEXT NOT NULL, key_label TEXT NOT NULL, \
     iv BLOB NOT NULL, ciphertext BLOB NOT NULL, PRIMARY KEY (hsm, key_label)) STRICT",
    "CREATE TABLE log_key (id INTEGER PRIMARY KEY CHECK (id = 1), sealed BLOB NOT NULL) STRICT",
    "CREATE TABLE customer (key TEXT PRIMARY KEY, body TEXT NOT NULL, mac BLOB NOT NULL) \
     STRICT, WITHOUT ROWID",
    "CREATE TABLE signing_key (key TEXT PRIMARY KEY, body TEXT NOT NULL, mac BLOB NOT NULL) \
     STRICT, WITHOUT ROWID",
    "CREATE TABLE master_key (key TEXT PRIMARY KEY, body TEXT NOT NULL, mac BLOB NOT NULL) \
     STRICT, WITHOUT ROWID",
    "CREATE TABLE revocation (key TEXT PRIMARY KEY, body TEXT NOT NULL, mac BLOB NOT NULL) \
     STRICT, WITHOUT ROWID",
    "CREATE TABLE registry_table (name TEXT PRIMARY KEY, row_count INTEGER NOT NULL, \
     mac BLOB NOT NULL) STRICT, WITHOUT ROWID",
    "CREATE TABLE registry (id INTEGER PRIMARY KEY CHECK (id = 1), generation INTEGER NOT NULL, \
     mac BLOB NOT NULL) STRICT",
];

/// The tables of versions 2 and 3. Version 3 added the last one, and version 2 the others.
const ADDED_TABLES: [&str; 6] = [
    "CREATE TABLE backup_key (id INTEGER PRIMARY KEY CHECK (id = 1), sealed BLOB NOT NULL) STRICT",
    "CREATE TABLE key_escrow (name TEXT PRIMARY KEY, json TEXT NOT NULL) STRICT, WITHOUT ROWID",
    "CREATE TABLE transcript (generation INTEGER PRIMARY KEY, json TEXT NOT NULL) STRICT",
    "CREATE TABLE admin (number INTEGER PRIMARY KEY, json TEXT NOT NULL) STRICT",
    "CREATE TABLE admin_hsm (hsm TEXT PRIMARY KEY, number INTEGER NOT NULL) STRICT, WITHOUT ROWID",
    "CREATE TABLE registry_session (id INTEGER PRIMARY KEY CHECK (id = 1), session BLOB NOT NULL, \
     mac BLOB NOT NULL) STRICT",
];

const ADDED_IN_7: [&str; 1] = [
    "CREATE TABLE earlier_keys (id INTEGER PRIMARY KEY CHECK (id = 1), since INTEGER NOT NULL, \
     sealed BLOB NOT NULL) STRICT",
];

fn schema() -> impl Iterator<Item = &'static str> {
    SCHEMA_1.into_iter().chain(ADDED_TABLES).chain(ADDED_IN_7)
}

/// Creates an empty database in an empty file. It uses a rollback journal, so that the file alone holds the whole
/// database once the connection is closed.
pub(crate) fn create(path: &Path) -> Result<Connection, StateError> {
    let db = connect(path)?;
    let failed = |e| StateError::database("creating the database", e);
    let settings = format!(
        "PRAGMA journal_mode = DELETE; PRAGMA synchronous = FULL; \
         PRAGMA application_id = {APPLICATION_ID}; PRAGMA user_version = {SCHEMA_VERSION}; {};",
        schema().collect::<Vec<_>>().join("; ")
    );
    db.execute_batch(&settings).map_err(failed)?;
    Ok(db)
}

/// Opens the database for reading and writing.
pub(crate) fn open(path: &Path) -> Result<Connection, StateError> {
    let mut db = connect(path)?;
    let version = check_versions(&db)?;
    if version < SCHEMA_VERSION {
        migrate(&mut db, version)?;
    }
    check_schema(&db)?;

    let failed = |e| StateError::database("opening the database", e);
    db.execute_batch(
        "PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; \
         PRAGMA secure_delete = ON; PRAGMA cell_size_check = ON;",
    )
    .map_err(failed)?;
    check_integrity(&db)?;

    // A killed process may have left pages with data that should have been wiped.
    truncate_wal(&db)?;
    Ok(db)
}

/// Checkpoints and empties the write-ahead log, so that its old pages keep nothing that `secure_delete` wiped from the
/// database.
pub(crate) fn truncate_wal(db: &Connection) -> Result<(), StateError> {
    db.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |_| Ok(()))
        .map_err(|e| StateError::database("emptying the write-ahead log", e))
}

fn connect(path: &Path) -> Result<Connection, StateError> {
    let failed = |e| StateError::database("opening the database", e);
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let db = Connection::open_with_flags(path, flags).map_err(failed)?;

    db.busy_timeout(Duration::from_secs(2)).map_err(failed)?;
    db.set_db_config(DbConfig::SQLITE_DBCONFIG_DEFENSIVE, true)
        .map_err(failed)?;
    db.set_db_config(DbConfig::SQLITE_DBCONFIG_TRUSTED_SCHEMA, false)
        .map_err(failed)?;
    Ok(db)
}

/// Checks that this program supports the schema version, and returns it.
fn check_versions(db: &Connection) -> Result<i64, StateError> {
    let read = |pragma| {
        db.pragma_query_value(None, pragma, |row| row.get::<_, i64>(0))
            .map_err(|e| StateError::database("opening the database", e))
    };

    let application = read("application_id")?;
    if application != APPLICATION_ID {
        return Err(StateError::NotState {
            detail: format!("its application id is {application}, expected {APPLICATION_ID}"),
        });
    }

    match read("user_version")? {
        found @ 1..=SCHEMA_VERSION => Ok(found),
        found if found > SCHEMA_VERSION => Err(StateError::NewerSchema {
            found,
            known: SCHEMA_VERSION,
        }),
        found => Err(StateError::NotState {
            detail: format!("its schema version is {found}, expected {SCHEMA_VERSION}"),
        }),
    }
}

/// Creates the tables that `version` lacks, and sets the present version, in one transaction.
fn migrate(db: &mut Connection, version: i64) -> Result<(), StateError> {
    let failed = |e| StateError::database("migrating to the new schema", e);
    let transaction = db
        .transaction_with_behavior(TransactionBehavior::Immediate)
        .map_err(failed)?;

    let present = schema_objects(&transaction)?;
    // A missing table that the version should have is damage, which an empty one would hide.
    let added: &[&str] = if version < 3 { &ADDED_TABLES } else { &[] };
    for sql in added.iter().chain(&ADDED_IN_7) {
        if !present.iter().any(|(_, existing)| existing == sql) {
            transaction.execute_batch(sql).map_err(failed)?;
        }
    }
    transaction
        .pragma_update(None, "user_version", SCHEMA_VERSION)
        .map_err(failed)?;

    // Check the schema before committing, in case anything else is missing.
    check_schema(&transaction)?;
    transaction.commit().map_err(failed)
}

pub(crate) fn check_schema(db: &Connection) -> Result<(), StateError> {
    let found = schema_objects(db)?;
    let foreign = |(_, sql): &&(String, String)| !schema().any(|known| known == sql);
    if let Some((name, _)) = found.iter().find(foreign) {
        return Err(StateError::NotState {
            detail: format!("the {name} is not part of the expected schema"),
        });
    }

    if found.len() == TABLE_COUNT {
        Ok(())
    } else {
        Err(StateError::NotState {
            detail: format!("it has {} tables, expected {TABLE_COUNT}", found.len()),
        })
    }
}

/// The type and name, and the SQL, of each schema object. Omits SQLite's automatic indexes, which have no SQL.
fn schema_objects(db: &Connection) -> Result<Vec<(String, String)>, StateError> {
    let failed = |e| StateError::database("reading the schema", e);
    let sql = "SELECT type, name, sql FROM sqlite_schema WHERE type <> 'index' OR sql IS NOT NULL";
    let mut statement = db.prepare(sql).map_err(failed)?;

    let object = |row: &rusqlite::Row<'_>| {
        let name = format!("{} {}", row.get::<_, String>(0)?, row.get::<_, String>(1)?);
        Ok((name, row.get::<_, Option<String>>(2)?.unwrap_or_default()))
    };
    let objects = statement.query_map([], object).map_err(failed)?;
    objects.collect::<Result<_, _>>().map_err(failed)
}

fn check_integrity(db: &Connection) -> Result<(), StateError> {
    let check = db
        .pragma_query_value(None, "quick_check", |row| row.get::<_, String>(0))
        .map_err(|e| StateError::database("checking the database", e))?;
    if check == "ok" {
        Ok(())
    } else {
        Err(StateError::Corrupt { detail: check })
    }
}
