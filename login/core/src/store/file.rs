//! Creates, upgrades and opens `login.db`.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use sql::Sqlite;

use super::columns::column;
use super::database::{Database, Found, Past};
use super::home::{DATABASE, Home};
use super::schema::VERSION;
use super::upgrade::FINGERPRINTS;
use super::{Head, Store, no_meta};
use crate::ids::Era;
use crate::settings::Settings;
use crate::{Error, Result, Seconds};

impl Database {
    pub(super) fn open_file(
        mut home: Home,
        settings: &Settings,
        now: Seconds,
        past: Past,
    ) -> Result<(Self, Found)> {
        let path = home.path(DATABASE);
        let unusable = |what: &str, remedy| Error::Unusable {
            what: format!("{} {what}", path.display()),
            remedy,
        };

        let is_new = home.is_new(past);
        if is_new {
            Self::make_file(&home, settings)?;
        }
        if home.is_empty() {
            return Err(unusable(
                "is missing or empty",
                "put a backup in its place with `dta restore FILE`, or begin without users with `dta login new-database`",
            ));
        }

        home.set_foreign_log_aside()?;
        let mut database = Self::in_file(&path)?;
        let mut store = database.unwatched()?;
        let version = store.examine_file()?;
        let anchored = home.anchored();

        let found = if version > 1 {
            store.unlock(settings)?;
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
                "somebody may have forged it; if it is your own backup, vouch for it with `dta restore FILE`",
            ));
        };

        store.exclusively(|| {
            store.upgrade(version, settings, now)?;
            if version == 1 {
                store.seal_under(&store.key, settings)?;
            } else {
                store.check_rows()?;
            }
            if found == Found::OlderCopy {
                store.mark_restored(settings, now)?;
            }
            store.overtake(home.floor())?;
            store.dismiss_crew(now)
        })?;
        home.drop_anchor(store.generation()?)?;
        drop(store);

        if version == 1 {
            // Version 1 left deleted rows in its free pages.
            database.sqlite().execute_standalone("VACUUM")?;
        }

        home.watch_the_file()?;
        let home = Arc::new(home);
        database.home = Some(Arc::clone(&home));
        database.sqlite().serve(home)?;
        database.store(settings)?;
        Ok((database, found))
    }

    pub(super) fn make_file(home: &Home, settings: &Settings) -> Result<()> {
        if !home.is_empty() {
            return Err(Error::Unusable {
                what: format!("{} exists", home.path(DATABASE).display()),
                remedy: "if you are sure that everybody should enrol again, move it away first, with login.db-wal",
            });
        }

        let scratch = home.scratch()?;
        let database = Self::in_scratch(&scratch)?;
        let store = database.unwatched()?;
        store.exclusively(|| {
            store.create_file()?;
            store.overtake(home.floor())?;
            store.wrap_key(settings)
        })?;

        home.install(scratch)?;
        home.drop_anchor(home.floor() + 1)
    }

    /// Nothing is synced until the file gets its name, and no journal is left after a commit.
    pub(super) fn in_scratch(path: &Path) -> Result<Self> {
        let mut database = Self::in_file(path)?;
        database
            .sqlite()
            .execute_standalone("PRAGMA synchronous = OFF")?;
        Ok(database)
    }

    /// Opens the file in the journal mode that it has.
    pub(super) fn in_file(path: &Path) -> Result<Self> {
        Ok(Self::over(sql::Database::Sqlite(Sqlite::open(path)?)))
    }

    /// Merges the write-ahead log that a killed verifier has left into its database.
    pub(super) fn fold_log(path: &Path) -> Result<()> {
        Ok(Sqlite::open(path)?.execute_standalone("PRAGMA journal_mode = DELETE")?)
    }

    fn sqlite(&mut self) -> &mut Sqlite {
        match &mut self.sql {
            sql::Database::Sqlite(sqlite) => sqlite,
            sql::Database::Postgres(_) => unreachable!("it was opened as a file"),
        }
    }
}

impl Store<'_> {
    /// The era is the process's. The schema is examined again whenever something has changed it.
    pub(super) fn file_head(&self, era: Era) -> Result<Head> {
        let home = self.database.home();
        let changes = self.value("PRAGMA schema_version", &[])?;
        if changes != home.schema.load(Ordering::Relaxed) {
            if self.examine_file()? != VERSION {
                return Err(Error::Forged("its version".to_owned()));
            }
            home.schema.store(changes, Ordering::Relaxed);
        }

        let read = |row: &[sql::Value]| {
            Ok(Head {
                now: base::time::unix_seconds().cast_signed(),
                era,
                generation: column(row, 0)?,
                epoch: column(row, 1)?,
            })
        };
        let head = self.rows("SELECT generation, epoch FROM meta", &[], read)?;
        head.first().copied().ok_or_else(no_meta)
    }
}
