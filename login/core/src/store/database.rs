//! What a verifier keeps of its database while it runs, and what it checks before each decision.

use std::cell::{Cell, RefCell};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use base::sync::lock;

use super::home::{ANCHOR, APPLICATIONS, DATABASE, ENDINGS, Home, anchored_in};
use super::marks::gone_back;
use super::refunds::Refunds;
use super::row_key::{RowKey, guards, openers};
use super::upgrade::FINGERPRINTS;
use super::{Head, Store};
use crate::ids::Era;
use crate::settings::Settings;
use crate::{Error, Result, Seconds, random};

/// Where a verifier's database is.
#[derive(Clone, Copy)]
pub struct Place<'a> {
    /// The state directory.
    pub directory: &'a Path,
    /// The PostgreSQL server. Without one, the database is `login.db` in the state directory.
    pub server: Option<&'a sql::Server>,
}

/// What the caller knows of a state directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Past {
    None,
    /// A verifier has run there.
    Used,
    /// It has had a database with MACs, so there is no version 1 left to upgrade.
    SetUp,
}

/// What a start found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found {
    /// No trace of a login, so it made a database.
    Nothing,
    AsItWasLeft,
    /// A login in PostgreSQL that is no dump. This machine does not remember it, so it could be an older copy of the
    /// server's files.
    WithoutAnchor,
    Version1,
    /// A backup, or another older copy. Its invitations and sessions have ended.
    OlderCopy,
}

/// The open database of the login service. Any number of threads can use it at once.
pub struct Database {
    pub(super) sql: sql::Database,
    /// `None` for a copy that is being made or examined. Closing its files drops this process's locks on `login.db`, so
    /// it must go after `sql`.
    pub(super) home: Option<Arc<Home>>,
    /// The key of the MACs, and the era in which it was read.
    key: Mutex<(Era, Arc<RowKey>)>,
    /// The rows of `login.db` have a new key, whose commit this process still waits for.
    is_renewing: AtomicBool,
    /// The last era of PostgreSQL in which the database was found not to have been rolled back.
    vetted: Mutex<Option<Era>>,
    /// A row was forged, so the next check reads them all.
    pub(super) doubted: AtomicBool,
    /// The schema in PostgreSQL was not ours when it was last examined.
    pub(super) is_foreign: AtomicBool,
    pub(super) refunds: Arc<Refunds>,
    /// The last time that a D-TA has confirmed, and when it did.
    pub(super) confirmed: Mutex<Option<(Seconds, Instant)>>,
}

impl Database {
    /// Opens the database. It is created only if neither the directory nor the caller knows of an earlier one.
    pub fn open(
        place: Place<'_>,
        settings: &Settings,
        now: Seconds,
        past: Past,
    ) -> Result<(Self, Found)> {
        let home = Home::enter(place.directory)?;
        let (mut database, found) = match place.server {
            None => Self::open_file(home, settings, now, past),
            Some(server) => Self::open_cluster(home, server, settings, past),
        }?;

        database.refunds = Arc::new(Refunds::kept_in(place.directory));
        Ok((database, found))
    }

    /// Creates a database without users. It never replaces one.
    pub fn begin_anew(place: Place<'_>, settings: &Settings) -> Result<()> {
        let home = Home::enter(place.directory)?;
        match place.server {
            None => Self::make_file(&home, settings),
            Some(server) => Self::make_cluster(&home, server, |store| store.wrap_key(settings)),
        }
    }

    /// Whether a database with MACs has been used from this directory.
    pub fn is_anchored(directory: &Path) -> bool {
        anchored_in(directory).is_some_and(|anchor| anchor.generation > 0)
    }

    /// Whether a verifier has stored the registered applications in this directory.
    pub fn knows_apps(directory: &Path) -> bool {
        directory.join(APPLICATIONS).exists()
    }

    /// The files that opening or restoring may create in the state directory.
    pub fn files() -> impl Iterator<Item = String> {
        let database = ENDINGS.map(|ending| format!("{DATABASE}{ending}"));
        database
            .into_iter()
            .chain([ANCHOR, APPLICATIONS, FINGERPRINTS].map(str::to_owned))
    }

    /// Whether other verifiers may use it too.
    pub fn is_shared(&self) -> bool {
        matches!(self.sql, sql::Database::Postgres(_))
    }

    /// Once a minute, and after a failure: checks that the database is ours and takes a write. Returns whether it was an
    /// older copy, which it then treats as restored.
    pub fn check(&self, settings: &Settings) -> Result<bool> {
        let was_older = self.is_shared() && self.catch_up(settings)?;
        let store = self.store(settings)?;
        if self.doubted.load(Ordering::Relaxed) {
            store.check_rows()?;
        }

        match self.is_shared() {
            true => store.leave_mark()?,
            false => store.run("UPDATE meta SET generation = generation", &[])?,
        }
        Ok(was_older)
    }

    /// Moves the write-ahead log into `login.db`, so that the file is complete without it.
    pub fn empty_log(&self) -> Result<()> {
        match &self.sql {
            sql::Database::Sqlite(sqlite) => Ok(sqlite.empty_log()?),
            sql::Database::Postgres(_) => Ok(()),
        }
    }

    /// The store for one decision. This fails unless the database is still the one that was opened, since PIN attempts
    /// written to another would be lost.
    pub(crate) fn store(&self, settings: &Settings) -> Result<Store<'_>> {
        let home = self.home();
        if !self.is_shared() && !home.holds_the_file() {
            return Err(home.replaced());
        }

        // First, because a commit raises the anchor after the database.
        let anchored = home.generation();
        let mut store = self.unwatched()?;
        let era = lock(&self.key).0;
        let head = match self.is_shared() {
            true => store.recent_head(era, anchored)?,
            false => store.file_head(era)?,
        };

        if head.generation < anchored {
            return Err(match self.is_shared() {
                true => gone_back(),
                false => home.replaced(),
            });
        }

        store.enter(head, settings)?;
        if self.is_shared() && *lock(&self.vetted) != Some(head.era) {
            if store.has_gone_back(anchored)? {
                return Err(gone_back());
            }
            *lock(&self.vetted) = Some(head.era);
        }

        Ok(store)
    }

    /// The database has a fresh row key until [`Store::unlock`].
    pub(super) fn over(sql: sql::Database) -> Self {
        Self {
            sql,
            home: None,
            key: Mutex::new((Era(random()), Arc::new(RowKey::new()))),
            is_renewing: AtomicBool::default(),
            vetted: Mutex::default(),
            doubted: AtomicBool::default(),
            is_foreign: AtomicBool::default(),
            refunds: Arc::default(),
            confirmed: Mutex::default(),
        }
    }

    pub(super) fn unwatched(&self) -> Result<Store<'_>> {
        Ok(Store {
            database: self,
            sql: self.sql.session()?,
            key: Arc::clone(&lock(&self.key).1),
            head: None,
            era: RefCell::default(),
            epoch: Cell::new(None),
            locked: RefCell::default(),
        })
    }

    pub(super) fn home(&self) -> &Home {
        self.home.as_ref().expect("only a copy has none")
    }
}

impl Store<'_> {
    pub(crate) fn head(&self) -> Head {
        self.head.expect("every decision reads it")
    }

    /// Whether the hashes of codes and cookies are under the signing key of `settings`.
    pub(crate) fn has_signing_key(&self, settings: &Settings) -> Result<bool> {
        Ok(RowKey::under(&settings.key, &self.wrapped_keys()?).is_some())
    }

    /// Keeps the rows' key under the keys of `settings`, and under no others.
    pub(crate) fn follow_keys(&mut self, settings: &Settings) -> Result<()> {
        if !self.has_signing_key(settings)? {
            return self.renew_key(settings);
        }

        let copies = self.wrapped_keys()?;
        let opens = |guard| RowKey::under(guard, &copies).is_some();
        if guards(settings).all(opens) && guards(settings).count() == copies.len() {
            return Ok(());
        }
        self.exclusively(|| self.wrap_key(settings))
    }

    /// Computes all rows' MACs under a new key, in one transaction. A new era begins, so no decision with the old key
    /// can write.
    fn renew_key(&mut self, settings: &Settings) -> Result<()> {
        let database = self.database;
        let key = Arc::new(RowKey::new());

        let sealed = self.exclusively(|| {
            self.check_rows()?;
            // The hashes of codes and sessions were made with the old signing key.
            self.end_codes_and_sessions()?;
            if self.is_shared() {
                self.begin_era()?;
                self.mark_origin()?;
            }
            self.seal_under(&key, settings)?;
            database.is_renewing.store(true, Ordering::SeqCst);
            Ok(())
        });

        let era = Era(random());
        if sealed.is_ok() && !self.is_shared() {
            *lock(&database.key) = (era, key);
        }
        database.is_renewing.store(false, Ordering::SeqCst);
        sealed?;

        self.outlast_heads();
        let head = if self.is_shared() {
            self.cluster_head()?
        } else {
            Head { era, ..self.head() }
        };
        self.enter(head, settings)
    }

    /// Whether `login.db` has got a new row key since this decision began. PostgreSQL checks the era itself.
    pub(super) fn has_outdated_key(&self) -> bool {
        let database = self.database;
        let is_outdated = |head: Head| {
            database.is_renewing.load(Ordering::SeqCst) || lock(&database.key).0 != head.era
        };
        !self.is_shared() && self.head.is_some_and(is_outdated)
    }

    /// Sets the decision's head. In a new era this may be another database, so the schema and the row key are read
    /// again.
    pub(super) fn enter(&mut self, head: Head, settings: &Settings) -> Result<()> {
        let (era, key) = lock(&self.database.key).clone();
        self.key = key;

        let may_differ = era != head.era || self.database.is_foreign.load(Ordering::Relaxed);
        if self.is_shared() && may_differ {
            self.examine_cluster()?;
            self.key = Arc::new(self.read_key(settings)?);
            *lock(&self.database.key) = (head.era, Arc::clone(&self.key));
        }

        self.epoch.set(head.epoch);
        self.head = Some(head);
        Ok(())
    }

    pub(super) fn unlock(&mut self, settings: &Settings) -> Result<()> {
        self.key = Arc::new(self.read_key(settings)?);
        lock(&self.database.key).1 = Arc::clone(&self.key);
        Ok(())
    }

    pub(super) fn wrap_key(&self, settings: &Settings) -> Result<()> {
        self.wrap(&self.key, settings)
    }

    /// Gives every row a new MAC without checking the old one, and makes `key` the database's key.
    pub(super) fn seal_under(&self, key: &RowKey, settings: &Settings) -> Result<()> {
        self.seal_rows(key)?;
        self.wrap(key, settings)
    }

    fn wrap(&self, key: &RowKey, settings: &Settings) -> Result<()> {
        self.run("DELETE FROM row_key", &[])?;
        guards(settings)
            .try_for_each(|guard| self.run("INSERT INTO row_key VALUES (?1)", &[&key.wrap(guard)]))
    }

    pub(super) fn generation(&self) -> Result<i64> {
        self.value("SELECT generation FROM meta", &[])
    }

    /// Counts on from `least`, so that every copy of the database that this one replaces is older.
    pub(super) fn overtake(&self, least: i64) -> Result<()> {
        let sql = "UPDATE meta SET generation = 1 + CASE WHEN generation < ?1 THEN ?1 ELSE generation END";
        self.run(sql, &[&least])
    }

    /// An older copy has invitations that were used and sessions that were ended since, and lacks revocations.
    pub(super) fn mark_restored(&self, settings: &Settings, now: Seconds) -> Result<()> {
        self.end_codes_and_sessions()?;
        self.draw_epoch()?;
        self.await_lists(settings.lists().map(|(list, _)| list).collect())?;
        self.run("UPDATE meta SET restored_at = ?1", &[&now])
    }

    fn read_key(&self, settings: &Settings) -> Result<RowKey> {
        let copies = self.wrapped_keys()?;
        let key = openers(settings).find_map(|guard| RowKey::under(guard, &copies));
        key.ok_or_else(|| Error::Unusable {
            what: "neither the signing key nor any key of `id_token_keys` opens the key of this database's MACs".to_owned(),
            remedy: "if you have replaced the keys by hand, put an old one back, but never a key that was stolen or that `dta login change` has replaced. \
                Otherwise restore a later backup, or run `dta restore FILE --unverified` on a copy that nobody can have changed \
                (docs/reference/site/restore.md)",
        })
    }

    fn wrapped_keys(&self) -> Result<Vec<Vec<u8>>> {
        self.column("SELECT wrapped FROM row_key", &[])
    }
}
