//! What a verifier keeps of its database while it runs, and what it checks before each decision.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use base::sync::lock;

use super::bookkeeping::PastPinCounts;
use super::pin_attempt_refunds::RefundQueue;
use super::rollback_marks::rollback_error;
use super::row_key::{RowMacKey, unwrapping_keys, wrapping_keys};
use super::state_dir::{
    ANCHOR_FILE, APPLICATIONS_FILE, DATABASE_FILE, LoginStateDir, SQLITE_SUFFIXES, read_anchor,
};
use super::upgrade::FINGERPRINTS_FILE;
use super::witnesses::VerifierDowntime;
use super::{DatabaseHead, LoginStore};
use crate::ids::{DatabaseEra, UserId};
use crate::settings::LoginSettings;
use crate::{Error, Result, Seconds, random};

/// Where a verifier's database is.
#[derive(Clone, Copy)]
pub struct DatabaseLocation<'a> {
    /// The state directory.
    pub directory: &'a Path,
    /// The PostgreSQL server. Without one, the database is `login.db` in the state directory.
    pub server: Option<&'a sql::PostgresConnectOptions>,
}

/// What the caller knows of a state directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StateDirHistory {
    None,
    /// A verifier has run there.
    Used,
    /// It has had a database with MACs, so there is no version 1 left to upgrade.
    SetUp,
}

/// What a start found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DatabaseStartupState {
    /// No trace of a login, so it made a database.
    Created,
    Unchanged,
    Version1,
    /// A backup, or another older copy. Its invitations and sessions have ended, and the alarm is raised.
    OlderCopy,
}

/// The open database of the login service. Any number of threads can use it at once.
pub struct LoginDatabase {
    pub(super) sql: sql::SqlDatabase,
    /// `None` for a copy that is being made or examined. Closing its files drops this process's locks on `login.db`, so
    /// it must go after `sql`.
    pub(super) state_dir: Option<Arc<LoginStateDir>>,
    /// The key of the MACs, and the era in which it was read.
    pub(super) key: Mutex<(DatabaseEra, Arc<RowMacKey>)>,
    /// The rows of `login.db` have a new key, whose commit this process still waits for.
    is_renewing: AtomicBool,
    /// The last era of PostgreSQL in which the database was found not to have been rolled back.
    verified_era: Mutex<Option<DatabaseEra>>,
    /// The last era in which no rollback was found to stop the sign-ins. Only a new era can stop them again.
    pub(super) serving_era: Mutex<Option<DatabaseEra>>,
    /// The era of PostgreSQL in which this process last left a mark.
    pub(super) marked_era: Mutex<Option<DatabaseEra>>,
    /// The name in this machine's heartbeats in PostgreSQL.
    pub(super) verifier: String,
    pub(super) downtime: Mutex<VerifierDowntime>,
    /// A row was forged, so the next check reads them all.
    pub(super) needs_full_check: AtomicBool,
    /// The schema in PostgreSQL was not ours when it was last examined.
    pub(super) has_foreign_schema: AtomicBool,
    pub(super) refunds: Arc<RefundQueue>,
    /// The last time that a D-TA has confirmed, and when it did.
    pub(super) confirmed: Mutex<Option<(Seconds, Instant)>>,
    /// Where the search for an administrator begins.
    pub(super) known_administrator: Mutex<Option<UserId>>,
    /// By the start of their day.
    pub(super) past_pin_counts: Mutex<BTreeMap<Seconds, PastPinCounts>>,
}

impl LoginDatabase {
    /// Opens the database. It is created only if neither the directory nor the caller knows of an earlier one.
    /// `verifier` is the name in this machine's heartbeats.
    pub fn open(
        location: DatabaseLocation<'_>,
        settings: &LoginSettings,
        now: Seconds,
        history: StateDirHistory,
        verifier: &str,
    ) -> Result<(Self, DatabaseStartupState)> {
        let state_dir = LoginStateDir::open(location.directory)?;
        let (mut database, found) = match location.server {
            None => Self::open_file(state_dir, settings, now, history),
            Some(server) => Self::open_postgres(state_dir, server, settings, history, verifier),
        }?;

        database.refunds = Arc::new(RefundQueue::load(location.directory));
        Ok((database, found))
    }

    /// Creates a database without users. It never replaces one.
    pub fn create_empty(location: DatabaseLocation<'_>, settings: &LoginSettings) -> Result<()> {
        let state_dir = LoginStateDir::open(location.directory)?;
        match location.server {
            None => Self::create_file(&state_dir, settings),
            Some(server) => {
                Self::create_postgres(&state_dir, server, |store| store.wrap_key(settings))
            }
        }
    }

    /// Whether a database with MACs has been used from this directory.
    pub fn is_anchored(directory: &Path) -> bool {
        read_anchor(directory).is_some_and(|anchor| anchor.generation > 0)
    }

    /// Whether a verifier has stored the registered applications in this directory.
    pub fn has_stored_apps(directory: &Path) -> bool {
        directory.join(APPLICATIONS_FILE).exists()
    }

    /// The files that opening or restoring may create in the state directory.
    pub fn files() -> impl Iterator<Item = String> {
        let database = SQLITE_SUFFIXES.map(|suffix| format!("{DATABASE_FILE}{suffix}"));
        database
            .into_iter()
            .chain([ANCHOR_FILE, APPLICATIONS_FILE, FINGERPRINTS_FILE].map(str::to_owned))
    }

    /// Whether other verifiers may use it too.
    pub fn is_shared(&self) -> bool {
        matches!(self.sql, sql::SqlDatabase::Postgres(_))
    }

    /// Once a minute, and after a failure: checks that the database is ours and takes a write. Returns whether it was an
    /// older copy, which it then treats as restored.
    pub fn check(&self, settings: &LoginSettings) -> Result<bool> {
        let was_older = self.is_shared() && self.upgrade_and_detect_rollback(settings, false)?;
        let store = self.store(settings)?;
        if self.needs_full_check.load(Ordering::Relaxed) {
            store.verify_all_rows()?;
        }

        match self.is_shared() {
            true => store.write_rollback_mark()?,
            false => store.run("UPDATE meta SET generation = generation", &[])?,
        }
        Ok(was_older)
    }

    /// Whether a decision has found a new era of PostgreSQL since the last [`Self::check`].
    pub fn is_in_unmarked_era(&self) -> bool {
        let era = lock(&self.key).0;
        self.is_shared() && *lock(&self.marked_era) != Some(era)
    }

    /// Moves the write-ahead log into `login.db`, so that the file is complete without it.
    pub fn truncate_wal(&self) -> Result<()> {
        match &self.sql {
            sql::SqlDatabase::Sqlite(sqlite) => Ok(sqlite.truncate_wal()?),
            sql::SqlDatabase::Postgres(_) => Ok(()),
        }
    }

    /// The store for one decision. This fails unless the database is still the one that was opened, since PIN attempts
    /// written to another would be lost.
    pub(crate) fn store(&self, settings: &LoginSettings) -> Result<LoginStore<'_>> {
        let state_dir = self.state_dir();
        if !self.is_shared() && !state_dir.is_database_in_place() {
            return Err(state_dir.replaced_error());
        }

        // First, because a commit raises the anchor after the database.
        let anchor = state_dir.anchor();
        let anchored = anchor.generation;
        let mut store = self.unchecked_store()?;
        store.event_log = settings.event_log;
        let era = lock(&self.key).0;
        let head = match self.is_shared() {
            true => store.recent_head(era, anchored)?,
            false => store.file_head(era)?,
        };

        if head.generation < anchored {
            return Err(match self.is_shared() {
                true => rollback_error(),
                false => state_dir.replaced_error(),
            });
        }

        store.adopt_head(head, settings)?;
        if self.is_shared() && *lock(&self.verified_era) != Some(head.era) {
            if store.was_rolled_back(anchor)? {
                return Err(rollback_error());
            }
            *lock(&self.verified_era) = Some(head.era);
        }

        // If the verifier that made a restriction is lost together with its commit, this one must know.
        if self.is_shared() && head.generation > anchored {
            store.follow_generation(head.generation)?;
        }

        Ok(store)
    }

    /// The database has a fresh row key until [`LoginStore::load_row_key`].
    pub(super) fn from_sql(sql: sql::SqlDatabase) -> Self {
        Self {
            sql,
            state_dir: None,
            key: Mutex::new((DatabaseEra(random()), Arc::new(RowMacKey::new()))),
            is_renewing: AtomicBool::default(),
            verified_era: Mutex::default(),
            serving_era: Mutex::default(),
            marked_era: Mutex::default(),
            verifier: String::new(),
            downtime: Mutex::default(),
            needs_full_check: AtomicBool::default(),
            has_foreign_schema: AtomicBool::default(),
            refunds: Arc::default(),
            confirmed: Mutex::default(),
            known_administrator: Mutex::default(),
            past_pin_counts: Mutex::default(),
        }
    }

    pub(super) fn unchecked_store(&self) -> Result<LoginStore<'_>> {
        Ok(LoginStore {
            database: self,
            sql: self.sql.session()?,
            key: Arc::clone(&lock(&self.key).1),
            head: None,
            era: RefCell::default(),
            epoch: Cell::new(None),
            locked: RefCell::default(),
            is_restricting: Cell::default(),
            event_log: None,
            pending_events: RefCell::default(),
        })
    }

    pub(super) fn state_dir(&self) -> &LoginStateDir {
        self.state_dir.as_ref().expect("only a copy has none")
    }
}

impl LoginStore<'_> {
    pub(crate) fn head(&self) -> DatabaseHead {
        self.head.expect("every decision reads it")
    }

    /// Whether the hashes of codes and cookies are under the signing key of `settings`.
    pub(crate) fn has_signing_key(&self, settings: &LoginSettings) -> Result<bool> {
        Ok(RowMacKey::unwrap_with(&settings.key, &self.wrapped_keys()?).is_some())
    }

    /// Keeps the rows' key under the keys of `settings`, and under no others.
    pub(crate) fn adopt_keys(&mut self, settings: &LoginSettings) -> Result<()> {
        if !self.has_signing_key(settings)? {
            return self.renew_key(settings);
        }

        let copies = self.wrapped_keys()?;
        let opens = |wrapping_key| RowMacKey::unwrap_with(wrapping_key, &copies).is_some();
        if wrapping_keys(settings).all(opens) && wrapping_keys(settings).count() == copies.len() {
            return Ok(());
        }
        self.exclusively(|| self.wrap_key(settings))
    }

    /// Computes all rows' MACs under a new key, in one transaction. A new era begins, so no decision with the old key
    /// can write.
    fn renew_key(&mut self, settings: &LoginSettings) -> Result<()> {
        let database = self.database;
        let key = Arc::new(RowMacKey::new());

        let sealed = self.exclusively(|| {
            self.verify_all_rows()?;
            // The hashes of codes and sessions were made with the old signing key.
            self.end_codes_and_sessions()?;
            if self.is_shared() {
                self.begin_era()?;
                self.mark_origin()?;
            }
            self.rekey_rows(&key, settings)?;
            database.is_renewing.store(true, Ordering::SeqCst);
            Ok(())
        });

        let era = DatabaseEra(random());
        if sealed.is_ok() && !self.is_shared() {
            *lock(&database.key) = (era, key);
        }
        database.is_renewing.store(false, Ordering::SeqCst);
        sealed?;

        self.wait_for_head_caches();
        let head = if self.is_shared() {
            self.postgres_head()?
        } else {
            DatabaseHead { era, ..self.head() }
        };
        self.adopt_head(head, settings)
    }

    /// Whether `login.db` has got a new row key since this decision began. PostgreSQL checks the era itself.
    pub(super) fn has_outdated_key(&self) -> bool {
        let database = self.database;
        let is_outdated = |head: DatabaseHead| {
            database.is_renewing.load(Ordering::SeqCst) || lock(&database.key).0 != head.era
        };
        !self.is_shared() && self.head.is_some_and(is_outdated)
    }

    /// Sets the decision's head. In a new era this may be another database, so the schema and the row key are read
    /// again.
    pub(super) fn adopt_head(
        &mut self,
        head: DatabaseHead,
        settings: &LoginSettings,
    ) -> Result<()> {
        let (era, key) = lock(&self.database.key).clone();
        self.key = key;

        let may_differ =
            era != head.era || self.database.has_foreign_schema.load(Ordering::Relaxed);
        if self.is_shared() && may_differ {
            self.verify_postgres_schema()?;
            self.key = Arc::new(self.read_key(settings)?);
            *lock(&self.database.key) = (head.era, Arc::clone(&self.key));
        }

        self.epoch.set(head.epoch);
        self.head = Some(head);
        Ok(())
    }

    pub(super) fn load_row_key(&mut self, settings: &LoginSettings) -> Result<()> {
        self.key = Arc::new(self.read_key(settings)?);
        lock(&self.database.key).1 = Arc::clone(&self.key);
        Ok(())
    }

    pub(super) fn wrap_key(&self, settings: &LoginSettings) -> Result<()> {
        self.wrap(&self.key, settings)
    }

    /// Gives every row a new MAC without checking the old one, and makes `key` the database's key.
    pub(super) fn rekey_rows(&self, key: &RowMacKey, settings: &LoginSettings) -> Result<()> {
        self.rewrite_macs(key)?;
        self.wrap(key, settings)
    }

    fn wrap(&self, key: &RowMacKey, settings: &LoginSettings) -> Result<()> {
        self.run("DELETE FROM row_key", &[])?;
        wrapping_keys(settings).try_for_each(|wrapping_key| {
            self.run(
                "INSERT INTO row_key VALUES (?1)",
                &[&key.wrap(wrapping_key)],
            )
        })
    }

    pub(super) fn generation(&self) -> Result<i64> {
        self.query_value("SELECT generation FROM meta", &[])
    }

    /// Counts on from `least`, so that every copy of the database that this one replaces is older.
    pub(super) fn raise_generation_above(&self, least: i64) -> Result<()> {
        let sql = "UPDATE meta SET generation = 1 + CASE WHEN generation < ?1 THEN ?1 ELSE generation END";
        self.run(sql, &[&least])
    }

    /// An older copy has invitations that were used and sessions that were ended since.
    pub(super) fn mark_restored(&self, now: Seconds) -> Result<()> {
        self.end_codes_and_sessions()?;
        self.rotate_epoch()?;
        self.run("UPDATE meta SET restored_at = ?1", &[&now])
    }

    /// For a database that may lack revocations, of which any one D-TA may be the only one to know.
    pub(super) fn await_revocation_lists(&self, settings: &LoginSettings) -> Result<()> {
        self.set_awaited_lists(settings.revocation_lists().map(|(list, _)| list).collect())
    }

    fn read_key(&self, settings: &LoginSettings) -> Result<RowMacKey> {
        let copies = self.wrapped_keys()?;
        let key = unwrapping_keys(settings)
            .find_map(|wrapping_key| RowMacKey::unwrap_with(wrapping_key, &copies));
        key.ok_or_else(|| Error::Unusable {
            what: "neither the signing key nor any key of `id_token_keys` decrypts this database's MAC key".to_owned(),
            remedy: "if you have replaced the keys by hand, restore one of the old keys. Never restore a key that was \
                stolen or that `dta login change` has replaced. Otherwise restore a later backup, or run `dta restore \
                FILE --unverified` on a copy that nobody can have changed (docs/guide/operations/restore-login.md)",
        })
    }

    fn wrapped_keys(&self) -> Result<Vec<Vec<u8>>> {
        self.query_column("SELECT wrapped FROM row_key", &[])
    }
}
