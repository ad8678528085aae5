//! The life of `login.db` as a file: made, opened, watched, backed up and restored.

use std::cell::{Cell, RefCell};
use std::fs::File;
use std::path::{Path, PathBuf};

use rusqlite::Connection;
use serde::Serialize;
use tempfile::TempPath;

use super::home::{ANCHOR, DATABASE, ENDINGS, Home, anchored_in, at};
use super::row_key::{RowKey, guards};
use super::upgrade::FINGERPRINTS;
use super::{Store, schema};
use crate::secrets::{Key, random};
use crate::settings::Settings;
use crate::{Error, Result, Seconds};

/// What the caller knows of a state directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Past {
    None,
    /// A verifier has run there.
    Used,
    /// It has had a database of today's version, so there is nothing left to upgrade.
    SetUp,
}

/// What a start found in the state directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found {
    /// No trace of a login, so it made a database.
    Nothing,
    AsItWasLeft,
    Version1,
    /// A backup, or another older copy. Its invitations and sessions have ended.
    OlderCopy,
}

/// Who vouches for the rows of a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trust {
    /// Their MACs. A backup of version 1 has none, and the operator who names it vouches for it.
    Macs,
    Operator,
}

#[derive(Debug, Serialize)]
pub struct Restored {
    pub users: u32,
    /// Whether the MACs of the rows were checked.
    pub verified: bool,
    /// Where the database that was there is now.
    pub replaced: Option<PathBuf>,
}

/// A consistent copy that has not been checked yet.
pub struct Backup(TempPath);

impl Store {
    /// Opens `login.db` in `directory`. It makes one only if neither the directory nor the caller knows of a past.
    pub fn open(
        directory: &Path,
        settings: &Settings,
        now: Seconds,
        past: Past,
    ) -> Result<(Self, Found)> {
        let mut home = Home::enter(directory)?;
        let path = home.path(DATABASE);
        let unusable = |what: &str, remedy| Error::Unusable {
            what: format!("{} {what}", path.display()),
            remedy,
        };
        let is_new =
            past == Past::None && home.anchored().is_none() && path.symlink_metadata().is_err();
        if is_new {
            Self::make(&mut home, settings)?;
        }
        home.inode = home.find_inode().ok_or_else(|| {
            unusable(
                "is missing or empty",
                "put a backup in its place with `dta user restore FILE`, or begin without users with `dta user new-database`",
            )
        })?;
        if home.has_foreign_log() {
            return Err(unusable(
                "was copied beside the write-ahead log of another database",
                "remove login.db-wal and login.db-shm, or use `dta user restore FILE`",
            ));
        }
        let (mut store, version) = Self::connect(&path)?;
        let anchored = home.anchored();
        let found = if version == schema::VERSION {
            store.unlock(settings)?;
            store.check_rows()?;
            match anchored {
                _ if is_new => Found::Nothing,
                Some(anchored) if store.generation()? >= anchored.max(1) => Found::AsItWasLeft,
                _ => Found::OlderCopy,
            }
        } else if past != Past::SetUp
            && anchored.map_or(!home.path(FINGERPRINTS).exists(), |anchored| anchored == 0)
        {
            // 0 says that the upgrade has begun, so that a start after a kill takes it up again.
            home.drop_anchor(0)?;
            store.leave_fingerprints(&home, &settings.key)?;
            // Where no verifier ever ran, somebody has brought this database.
            if past == Past::None {
                Found::OlderCopy
            } else {
                Found::Version1
            }
        } else if store.has_known_fingerprints(&home, &settings.key)? {
            Found::OlderCopy
        } else {
            return Err(unusable(
                "is back at version 1, which has no MACs, and has users or devices that the upgrade did not see",
                "somebody may have forged it; if it is your own backup, vouch for it with `dta user restore FILE`",
            ));
        };
        store.atomically(|| {
            if version < schema::VERSION {
                store.upgrade(settings, now)?;
                store.seal_rows()?;
                store.wrap_key(settings)?;
            }
            if found == Found::OlderCopy {
                store.mark_restored(&home, settings, now)?;
            }
            store.follow_keys(settings)
        })?;
        if version < schema::VERSION {
            // Version 1 left deleted rows in its free pages.
            store.db.execute_batch("VACUUM")?;
        }
        home.drop_anchor(store.generation()?)?;
        home.schema.set(store.value("PRAGMA schema_version", &[])?);
        store.home = Some(home);
        Ok((store, found))
    }

    /// Makes a database without users. It never replaces one.
    pub fn begin_anew(directory: &Path, settings: &Settings) -> Result<()> {
        let mut home = Home::enter(directory)?;
        if !home.is_empty() {
            return Err(Error::Unusable {
                what: format!("{} exists", home.path(DATABASE).display()),
                remedy: "if you are sure that everybody should enrol again, move it away first",
            });
        }
        Self::make(&mut home, settings)
    }

    /// Checks a copy of `backup`, and puts it in place. Until the very end, a failure or a kill changes nothing.
    ///
    /// The copy gets a new key for its MACs. Once every guard has changed too, the old key is worth nothing.
    pub fn restore(
        directory: &Path,
        backup: &Path,
        trust: Trust,
        settings: &Settings,
        now: Seconds,
    ) -> Result<Restored> {
        let mut home = Home::enter(directory)?;
        File::open(backup).map_err(at(backup))?;
        // A snapshot may have caught a commit halfway, which SQLite then has to roll back.
        let source = schema::connect(backup)?;
        schema::examine(&source)?;
        let scratch = copy_of(&source, &home)?;
        drop(source);

        let (mut store, version) = Self::connect(&scratch)?;
        let verified = version == schema::VERSION && trust == Trust::Macs;
        if verified {
            store.unlock(settings)?;
            store.check_rows()?;
            store.key = RowKey::new();
        }
        store.atomically(|| {
            if version < schema::VERSION {
                store.upgrade(settings, now)?;
            }
            store.mark_restored(&home, settings, now)?;
            store.seal_rows()?;
            store.wrap_key(settings)
        })?;
        let (users, generation) = (store.count_enabled_users()?, store.generation()?);
        store.close_copy()?;

        let replaced = home.set_aside()?;
        home.install(scratch)?;
        home.drop_anchor(generation)?;
        Ok(Restored {
            users,
            verified,
            replaced,
        })
    }

    /// Whether a database of today's version has been in this directory.
    pub fn is_anchored(directory: &Path) -> bool {
        anchored_in(directory).is_some_and(|generation| generation > 0)
    }

    /// The files that [`Self::restore`] and [`Self::begin_anew`] may create in the state directory.
    pub fn files() -> impl Iterator<Item = String> {
        let database = ENDINGS.map(|ending| format!("{DATABASE}{ending}"));
        database
            .into_iter()
            .chain([ANCHOR, FINGERPRINTS].map(str::to_owned))
    }

    /// SQLite makes the copy, so it is whole in every journal mode, and holds nothing that was deleted.
    pub(crate) fn backup(&self) -> Result<Backup> {
        let home = self
            .home
            .as_ref()
            .expect("only the opened database is backed up");
        copy_of(&self.db, home).map(Backup)
    }

    /// Keeps the rows' key under the keys of `settings`, and under no others.
    pub(crate) fn follow_keys(&self, settings: &Settings) -> Result<()> {
        self.atomically(|| {
            let copies = self.wrapped_keys()?;
            let opens = |guard| RowKey::under(guard, &copies).is_some();
            if !opens(&settings.key) {
                // Their hashes were made with the old signing key.
                self.end_codes_and_sessions()?;
            }
            match guards(settings).all(opens) && guards(settings).count() == copies.len() {
                true => Ok(()),
                false => self.wrap_key(settings),
            }
        })
    }

    /// Before each decision: this is still the database that was opened. Tries written to another would be lost.
    pub(crate) fn watch(&self) -> Result<()> {
        let Some(home) = &self.home else {
            return Ok(());
        };
        if home.find_inode() != Some(home.inode) || self.generation()? < home.generation.get() {
            return Err(Error::Broken(format!(
                "{} was moved, replaced or emptied; put it back, or restart the verifier",
                home.path(DATABASE).display()
            )));
        }
        let changes = self.value("PRAGMA schema_version", &[])?;
        if changes != home.schema.get() {
            if schema::examine(&self.db)? != schema::VERSION {
                return Err(Error::Forged("its version".to_owned()));
            }
            home.schema.set(changes);
        }
        Ok(())
    }

    /// After a failure: the disk takes a write again, and no row is forged any more.
    pub(crate) fn check_again(&self) -> Result<()> {
        if self.doubted.get() {
            self.check_rows()?;
        }
        self.run("UPDATE meta SET generation = generation", &[])
    }

    /// The store has a fresh key until [`Self::unlock`].
    fn connect(path: &Path) -> Result<(Self, i64)> {
        let db = schema::connect_to_write(path)?;
        let version = schema::examine(&db)?;
        Ok((Self::over(db), version))
    }

    fn over(db: Connection) -> Self {
        Self {
            db,
            key: RowKey::new(),
            home: None,
            doubted: Cell::default(),
            fleeting: Key::derive(&random::<32>().0),
            memory: RefCell::default(),
        }
    }

    fn make(home: &mut Home, settings: &Settings) -> Result<()> {
        let scratch = home.scratch()?;
        let store = Self::over(schema::connect_to_write(&scratch)?);
        store.atomically(|| {
            schema::create(&store.db)?;
            store.overtake(home)?;
            store.wrap_key(settings)
        })?;
        let generation = store.generation()?;
        store.close_copy()?;
        home.install(scratch)?;
        home.drop_anchor(generation)
    }

    /// Leaves no journal behind.
    fn close_copy(self) -> Result<()> {
        Ok(self.db.execute_batch("PRAGMA journal_mode = DELETE")?)
    }

    fn unlock(&mut self, settings: &Settings) -> Result<()> {
        let copies = self.wrapped_keys()?;
        let key = guards(settings).find_map(|guard| RowKey::under(guard, &copies));
        self.key = key.ok_or_else(|| Error::Unusable {
            what: "neither the signing key nor any key of `id_token_keys` opens the key of this database's MACs".to_owned(),
            remedy: "put one of its time back into `id_token_keys`; if all are lost, `dta user restore FILE --unverified`",
        })?;
        Ok(())
    }

    fn wrapped_keys(&self) -> Result<Vec<Vec<u8>>> {
        self.column("SELECT wrapped FROM row_key", &[])
    }

    fn wrap_key(&self, settings: &Settings) -> Result<()> {
        self.run("DELETE FROM row_key", &[])?;
        guards(settings).try_for_each(|guard| {
            self.run("INSERT INTO row_key VALUES (?1)", &[&self.key.wrap(guard)])
        })
    }

    fn generation(&self) -> Result<i64> {
        self.value("SELECT generation FROM meta", &[])
    }

    /// Counts on from the anchor, so that every copy of the database that this one replaces is older.
    fn overtake(&self, home: &Home) -> Result<()> {
        let anchored = home.anchored().filter(|anchored| *anchored < i64::MAX);
        self.run(
            "UPDATE meta SET generation = ?1 WHERE generation < ?1",
            &[&anchored],
        )
    }

    /// An older copy has invitations that were used and sessions that were ended since, and lacks revocations.
    fn mark_restored(&self, home: &Home, settings: &Settings, now: Seconds) -> Result<()> {
        self.overtake(home)?;
        self.end_codes_and_sessions()?;
        self.draw_epoch()?;
        self.await_lists(settings.lists().map(|(list, _)| list).collect())?;
        self.run("UPDATE meta SET restored_at = ?1", &[&now])
    }
}

impl Backup {
    /// Checks every row, so that nobody keeps a backup that cannot be restored. Returns the file, which has no name any
    /// more, and its length.
    pub fn finish(self, settings: &Settings) -> Result<(File, u64)> {
        let (mut copy, _) = Store::connect(&self.0)?;
        copy.unlock(settings)?;
        copy.check_rows()?;
        // Lower than every anchor, so that a start knows it for a backup wherever it is put.
        copy.db.execute_batch("UPDATE meta SET generation = 0")?;
        copy.close_copy()?;
        let file = File::open(&self.0).map_err(at(&self.0))?;
        let length = file.metadata().map_err(at(&self.0))?.len();
        Ok((file, length))
    }
}

fn copy_of(db: &Connection, home: &Home) -> Result<TempPath> {
    let scratch = home.scratch()?;
    db.execute("VACUUM INTO ?1", [scratch.to_string_lossy()])?;
    Ok(scratch)
}
