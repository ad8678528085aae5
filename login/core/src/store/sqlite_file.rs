//! Creates, upgrades and opens `login.db`.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use base::sync::lock;
use sql::SqliteDatabase;

use super::columns::column;
use super::database::{DatabaseStartupState, LoginDatabase, StateDirHistory};
use super::schema::VERSION;
use super::state_dir::{DATABASE_FILE, LoginStateDir};
use super::upgrade::FINGERPRINTS_FILE;
use super::{DatabaseHead, LoginStore, no_meta};
use crate::ids::DatabaseEra;
use crate::settings::LoginSettings;
use crate::{Error, Result, Seconds};

impl LoginDatabase {
    pub(super) fn open_file(
        mut state_dir: LoginStateDir,
        settings: &LoginSettings,
        now: Seconds,
        history: StateDirHistory,
    ) -> Result<(Self, DatabaseStartupState)> {
        let path = state_dir.path(DATABASE_FILE);
        let unusable = |what: &str, remedy| Error::Unusable {
            what: format!("{} {what}", path.display()),
            remedy,
        };

        let is_new = state_dir.is_new(history);
        if is_new {
            Self::create_file(&state_dir, settings)?;
        }
        if state_dir.is_empty() {
            return Err(unusable(
                "is missing or empty",
                "restore a backup with `dta restore FILE`, or start without users by running `dta login new-database`",
            ));
        }

        state_dir.set_foreign_wal_aside()?;
        let mut database = Self::from_file(&path)?;
        let mut store = database.unchecked_store()?;
        let version = store.verify_sqlite_schema()?;
        let anchored = state_dir.anchored_generation();

        let found = if version > 1 {
            store.load_row_key(settings)?;
            match anchored {
                _ if is_new => DatabaseStartupState::Created,
                Some(anchored) if store.generation()? >= anchored.max(1) => {
                    DatabaseStartupState::Unchanged
                }
                _ => DatabaseStartupState::OlderCopy,
            }
        } else if history != StateDirHistory::SetUp
            && anchored.map_or(!state_dir.path(FINGERPRINTS_FILE).exists(), |anchored| {
                anchored == 0
            })
        {
            // 0 says that the upgrade has begun, so that a start after a kill takes it up again.
            state_dir.create_anchor(0)?;
            store.write_fingerprints(&state_dir, &settings.key)?;
            // Where no verifier ever ran, somebody has brought this database.
            if history == StateDirHistory::None {
                DatabaseStartupState::OlderCopy
            } else {
                DatabaseStartupState::Version1
            }
        } else if store.has_known_fingerprints(&state_dir, &settings.key)? {
            DatabaseStartupState::OlderCopy
        } else {
            return Err(unusable(
                "has reverted to schema version 1, which has no MACs, and contains users or devices that did not exist at the upgrade",
                "somebody may have forged it; if it is your own backup, restore it with `dta restore FILE`",
            ));
        };

        store.event_log = settings.event_log;
        store.exclusively(|| {
            store.upgrade(version, settings, now)?;
            if version == 1 {
                store.rekey_rows(&store.key, settings)?;
            } else {
                store.verify_all_rows()?;
            }
            store.recount_groups()?;

            let is_older = found == DatabaseStartupState::OlderCopy;
            let last_restriction = store.last_restriction()?;
            let halts = is_older && !state_dir.has_witnessed(last_restriction);
            let last_used = store.last_used_at()?;
            lock(&database.downtime).period = last_used.unwrap_or(now)..now;
            if is_older {
                store.mark_rolled_back(settings, now, last_used, halts)?;
            }

            // Without an anchor, only the time is beyond the generations of all other copies.
            let is_unanchored = is_older && anchored.is_none();
            store.raise_generation_above(match is_unanchored {
                true => now * 1_000,
                false => state_dir.generation_floor(),
            })?;
            if halts || last_restriction == 0 {
                store.supersede_earlier_copies()?;
            }
            store.deregister_all_verifiers()
        })?;
        state_dir.create_anchor(store.generation()?)?;
        state_dir.anchor_restriction(store.last_restriction()?)?;
        drop(store);

        if version == 1 {
            // Version 1 left deleted rows in its free pages.
            database.sqlite().execute_standalone("VACUUM")?;
        }

        state_dir.watch_database()?;
        let state_dir = Arc::new(state_dir);
        database.state_dir = Some(Arc::clone(&state_dir));
        database.sqlite().enable_wal(state_dir)?;
        database.store(settings)?;
        Ok((database, found))
    }

    pub(super) fn create_file(state_dir: &LoginStateDir, settings: &LoginSettings) -> Result<()> {
        if !state_dir.is_empty() {
            return Err(Error::Unusable {
                what: format!("{} exists", state_dir.path(DATABASE_FILE).display()),
                remedy: "if you are sure that everybody should enrol again, first move this file and login.db-wal elsewhere",
            });
        }

        let scratch = state_dir.scratch()?;
        let database = Self::from_scratch_file(&scratch)?;
        let store = database.unchecked_store()?;
        store.exclusively(|| {
            store.create_sqlite_tables()?;
            store.raise_generation_above(state_dir.generation_floor())?;
            store.wrap_key(settings)
        })?;

        state_dir.install(scratch)?;
        state_dir.create_anchor(state_dir.generation_floor() + 1)
    }

    /// Nothing is synced until the file gets its name, and no journal is left after a commit. Filling or checking a copy
    /// visits the pages of its indexes in random order, so it gets a cache of 32 MiB.
    pub(super) fn from_scratch_file(path: &Path) -> Result<Self> {
        let mut database = Self::from_file(path)?;
        database
            .sqlite()
            .execute_standalone("PRAGMA synchronous = OFF; PRAGMA cache_size = -32768")?;
        Ok(database)
    }

    /// Opens the file in the journal mode that it has.
    pub(super) fn from_file(path: &Path) -> Result<Self> {
        Ok(Self::from_sql(sql::SqlDatabase::Sqlite(
            SqliteDatabase::open(path)?,
        )))
    }

    /// Merges the write-ahead log that a killed verifier has left into its database.
    pub(super) fn merge_wal(path: &Path) -> Result<()> {
        Ok(SqliteDatabase::open(path)?.execute_standalone("PRAGMA journal_mode = DELETE")?)
    }

    fn sqlite(&mut self) -> &mut SqliteDatabase {
        match &mut self.sql {
            sql::SqlDatabase::Sqlite(sqlite) => sqlite,
            sql::SqlDatabase::Postgres(_) => unreachable!("it was opened as a file"),
        }
    }
}

impl LoginStore<'_> {
    /// The era is the process's. The schema is examined again whenever something has changed it.
    pub(super) fn file_head(&self, era: DatabaseEra) -> Result<DatabaseHead> {
        let state_dir = self.database.state_dir();
        let changes = self.query_value("PRAGMA schema_version", &[])?;
        if changes != state_dir.schema.load(Ordering::Relaxed) {
            if self.verify_sqlite_schema()? != VERSION {
                return Err(Error::Forged("its version".to_owned()));
            }
            state_dir.schema.store(changes, Ordering::Relaxed);
        }

        let read = |row: &[sql::SqlValue]| {
            Ok(DatabaseHead {
                now: base::time::unix_seconds().cast_signed(),
                era,
                generation: column(row, 0)?,
                epoch: column(row, 1)?,
            })
        };
        let head = self.query_rows("SELECT generation, epoch FROM meta", &[], read)?;
        head.first().copied().ok_or_else(no_meta)
    }
}
