//! `login.db`, the in-memory state that goes with it, and the event log.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap};
use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use base::Hash;
use rusqlite::types::FromSql;
use rusqlite::{Connection, OptionalExtension, Params, Row};
use serde::{Deserialize, Serialize};

use crate::secrets::{Key, random};
use crate::settings::Settings;
use crate::{DAY, Error, Result, Seconds, pin, stock};

const VERSION: i64 = 1;
/// `DTAL`, in SQLite's header.
const APPLICATION: i64 = 0x4454_414c;

pub struct Store {
    db: Connection,
    path: PathBuf,
    inode: u64,
    /// Authenticates logins in progress. A restart invalidates them, because it also forgets `answered`.
    pub(crate) fleeting: Key,
    /// The challenges that were answered, by their expiry.
    pub(crate) answered: RefCell<BTreeSet<(Seconds, Hash)>>,
    pub(crate) stock_logins: RefCell<HashMap<Hash, stock::Pending>>,
    _lock: File,
}

/// The service at one moment, for one caller.
pub struct Login<'a> {
    pub(crate) store: &'a Store,
    pub(crate) settings: &'a Settings,
    pub(crate) now: Seconds,
    address: &'a str,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Event {
    pub at: Seconds,
    pub what: String,
    pub user: String,
    pub device: Option<String>,
    pub client: Option<String>,
    pub address: String,
}

impl Store {
    /// Opens or creates `login.db` in `directory`. Only one process can have it open at a time.
    pub fn open(directory: &Path) -> Result<Self> {
        let path = directory.join("login.db");
        let broken =
            |what: &dyn std::fmt::Display| Error::Broken(format!("{}: {what}", path.display()));
        let lock = File::open(directory).map_err(|e| broken(&e))?;
        lock.try_lock()
            .map_err(|_| broken(&"another verifier has it open"))?;
        let made = File::options()
            .append(true)
            .create(true)
            .mode(0o600)
            .open(&path);
        let inode = made
            .and_then(|file| file.metadata())
            .map_err(|e| broken(&e))?
            .ino();
        let db = Connection::open(&path)?;
        let header = "SELECT application_id, user_version, (SELECT count(*) FROM sqlite_schema) \
                 FROM pragma_application_id, pragma_user_version";
        match db.query_row(header, [], |row| <(i64, i64, i64)>::try_from(row))? {
            (0, 0, 0) => db.execute_batch(&format!(
                "BEGIN; {} PRAGMA application_id = {APPLICATION}; PRAGMA user_version = \
                 {VERSION}; COMMIT",
                include_str!("schema.sql")
            ))?,
            (APPLICATION, VERSION, _) => {}
            (APPLICATION, later, _) => {
                return Err(broken(&format!(
                    "the database has version {later}, but this program supports {VERSION}"
                )));
            }
            _ => return Err(broken(&"the database belongs to another program")),
        }
        // No write-ahead log: SQLite would replay a killed process's log over a restored backup.
        db.execute_batch(
            "PRAGMA journal_mode = TRUNCATE; PRAGMA synchronous = FULL; PRAGMA \
                 foreign_keys = ON; PRAGMA trusted_schema = OFF",
        )?;
        db.set_prepared_statement_cache_capacity(100);
        Ok(Self {
            db,
            path,
            inode,
            fleeting: Key::derive(&random::<32>().0),
            answered: RefCell::default(),
            stock_logins: RefCell::default(),
            _lock: lock,
        })
    }

    /// # Errors
    /// If the file was moved, replaced or emptied, because tries written to it would be lost.
    pub fn at<'a>(
        &'a self,
        settings: &'a Settings,
        now: Seconds,
        address: &'a str,
    ) -> Result<Login<'a>> {
        if !fs::metadata(&self.path).is_ok_and(|file| file.ino() == self.inode && file.len() > 0) {
            return Err(Error::Broken(format!(
                "{} was moved, replaced or emptied; put it back and restart",
                self.path.display()
            )));
        }
        Ok(Login {
            store: self,
            settings,
            now,
            address,
        })
    }
}

impl Login<'_> {
    /// A copy of the whole database. The file is consistent between requests.
    pub fn backup(&self) -> Result<Vec<u8>> {
        fs::read(&self.store.path)
            .map_err(|error| Error::Broken(format!("cannot read login.db: {error}")))
    }

    /// Checks that the disk is writable, without changing any data.
    pub fn try_writing(&self) -> Result<()> {
        Ok(self.store.db.pragma_update(None, "user_version", VERSION)?)
    }

    /// Deletes what has expired.
    pub fn sweep(&self) -> Result<()> {
        self.atomically(|| {
            self.run("DELETE FROM invitation WHERE expires <= ?", [self.now])?;
            self.run("DELETE FROM session WHERE idle_until <= ?", [self.now])?;
            self.run("DELETE FROM code WHERE expires <= ?", [self.now])?;
            self.run("DELETE FROM permit WHERE day < ?", [self.today()])?;
            self.run(
                "DELETE FROM wrong_pin WHERE at <= ?",
                [self.now - pin::LATELY],
            )?;
            self.run(
                "DELETE FROM event WHERE at < ?",
                [self.now - self.settings.keep_events],
            )?;
            self.run(
                "DELETE FROM device WHERE last_login IS NULL AND NOT EXISTS (SELECT 1 FROM \
                 invitation WHERE device = identity)",
                [],
            )
        })
    }

    /// The last `most` events, for all users or for this one, oldest first.
    pub fn events(&self, user: Option<&str>, most: u32) -> Result<Vec<Event>> {
        let sql = "SELECT at, what, name, device, client, address FROM event JOIN user ON id = user
                   WHERE ?1 IS NULL OR id = ?1 ORDER BY event.rowid DESC LIMIT ?2";
        let mut events = self.rows(sql, (user, most), |row| {
            let (at, what, user, device, client, address) = row.try_into()?;
            Ok(Event {
                at,
                what,
                user,
                device,
                client,
                address,
            })
        })?;
        events.reverse();
        Ok(events)
    }

    pub fn today(&self) -> u32 {
        u32::try_from(self.now / DAY).unwrap_or(0)
    }

    pub(crate) fn note(
        &self,
        what: &str,
        user: &str,
        device: Option<&str>,
        client: Option<&str>,
    ) -> Result<()> {
        self.run(
            "INSERT INTO event VALUES (?, ?, ?, ?, ?, ?)",
            (self.now, what, user, device, client, self.address),
        )
    }

    /// When this returns, either all of `work` is on disk or none of it. A nested call joins the outer transaction.
    pub fn atomically<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        if !self.store.db.is_autocommit() {
            return work();
        }
        let transaction = self.store.db.unchecked_transaction()?;
        let done = work()?;
        transaction.commit()?;
        Ok(done)
    }

    /// Returns the result of `work`, and rolls back its changes.
    pub fn on_trial<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        let _rolled_back = self.store.db.unchecked_transaction()?;
        work()
    }

    pub(crate) fn run(&self, sql: &str, values: impl Params) -> Result<()> {
        self.store.db.prepare_cached(sql)?.execute(values)?;
        Ok(())
    }

    pub(crate) fn row<T>(
        &self,
        sql: &str,
        values: impl Params,
        read: impl FnOnce(&Row<'_>) -> rusqlite::Result<T>,
    ) -> Result<Option<T>> {
        Ok(self
            .store
            .db
            .prepare_cached(sql)?
            .query_row(values, read)
            .optional()?)
    }

    pub(crate) fn rows<T>(
        &self,
        sql: &str,
        values: impl Params,
        read: impl FnMut(&Row<'_>) -> rusqlite::Result<T>,
    ) -> Result<Vec<T>> {
        Ok(self
            .store
            .db
            .prepare_cached(sql)?
            .query_map(values, read)?
            .collect::<rusqlite::Result<_>>()?)
    }

    pub(crate) fn column<T: FromSql>(&self, sql: &str, values: impl Params) -> Result<Vec<T>> {
        self.rows(sql, values, |row| row.get(0))
    }

    pub(crate) fn count(&self, sql: &str, values: impl Params) -> Result<u32> {
        Ok(self.row(sql, values, |row| row.get(0))?.unwrap_or(0))
    }
}
