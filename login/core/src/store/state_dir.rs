//! The state directory: its lock, and the files that remember what the database was.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::AtomicI64;
use std::time::SystemTime;

use base::sync::lock;
use rusqlite::config::DbConfig;
use rusqlite::{Connection, OpenFlags};
use tempfile::{NamedTempFile, TempPath};

use super::database::StateDirHistory;
use crate::{Error, Result};

pub(super) const DATABASE_FILE: &str = "login.db";
pub(super) const ANCHOR_FILE: &str = "login.anchor";
pub(super) const APPLICATIONS_FILE: &str = "login.applications";
/// The database, and the files that SQLite keeps beside it.
pub(super) const SQLITE_SUFFIXES: [&str; 4] = ["", "-journal", "-wal", "-shm"];
const SCRATCH_PREFIX: &str = ".login-scratch-";
/// A database that a restore has replaced is called `login.replaced-N.db`.
const REPLACED_PREFIX: &str = "login.replaced-";

pub(super) struct LoginStateDir {
    directory: PathBuf,
    /// The open directory, which is also the lock.
    lock: File,
    /// The anchor, with its open file once that has been written anew.
    anchor: Mutex<(DatabaseAnchor, Option<File>)>,
    watched: Option<Mutex<WatchedSqliteFile>>,
    /// SQLite's count of changes to the schema, when it was last examined.
    pub(super) schema: AtomicI64,
}

#[derive(Clone, Copy, Default)]
pub(super) struct DatabaseAnchor {
    /// A database with a lower generation is an older copy.
    pub(super) generation: i64,
    /// The generation that `login.db` has without its log. A log must never be replayed over a lower one.
    checkpointed: i64,
    /// The generation of the last commit that took a right away.
    pub(super) restriction: i64,
}

/// The open `login.db`.
struct WatchedSqliteFile {
    inode: u64,
    without_wal: Connection,
    /// Its time of change when it was last found in order.
    modified: Option<SystemTime>,
}

impl LoginStateDir {
    /// Opens and locks the directory. Only one process can have it at a time.
    pub(super) fn open(directory: &Path) -> Result<Self> {
        let lock = File::open(directory).map_err(io_error_at(directory))?;
        lock.try_lock().map_err(|_| Error::Unusable {
            what: format!("another verifier has its state in {}", directory.display()),
            remedy: "stop it first: systemctl stop dta-verifier@NAME",
        })?;

        for entry in fs::read_dir(directory)
            .map_err(io_error_at(directory))?
            .flatten()
        {
            // Left by a process that was killed during a backup or a restore.
            if entry
                .file_name()
                .to_string_lossy()
                .starts_with(SCRATCH_PREFIX)
            {
                fs::remove_file(entry.path()).map_err(io_error_at(&entry.path()))?;
            }
        }

        Ok(Self {
            directory: directory.to_owned(),
            lock,
            anchor: Mutex::default(),
            watched: None,
            schema: AtomicI64::new(-1),
        })
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    /// An empty private file that is deleted on drop.
    pub(super) fn scratch(&self) -> Result<TempPath> {
        let file = NamedTempFile::with_prefix_in(SCRATCH_PREFIX, &self.directory);
        Ok(file.map_err(io_error_at(&self.directory))?.into_temp_path())
    }

    /// Gives a scratch file its name, durably.
    pub(super) fn persist(&self, scratch: TempPath, name: &str) -> Result<()> {
        let path = self.path(name);
        File::open(&scratch)
            .and_then(|file| file.sync_all())
            .and_then(|()| Ok(scratch.persist(&path)?))
            .and_then(|()| self.lock.sync_all())
            .map_err(io_error_at(&path))
    }

    /// Gives the database and its journals a second name that no file has, and returns it. `None` if there is none.
    pub(super) fn set_aside(&self) -> Result<Option<PathBuf>> {
        if self.is_empty() {
            return Ok(None);
        }

        let name = self.free_name();
        for suffix in SQLITE_SUFFIXES {
            let [from, to] =
                [DATABASE_FILE, &name].map(|name| self.path(&format!("{name}{suffix}")));
            ignore_missing(fs::hard_link(&from, to)).map_err(io_error_at(&from))?;
        }

        self.lock.sync_all().map_err(io_error_at(&self.directory))?;
        Ok(Some(self.path(&name)))
    }

    /// Puts a new database in place. The old one goes first, so a kill never leaves it there without its journal.
    pub(super) fn install(&self, scratch: TempPath) -> Result<()> {
        self.remove_database()?;
        self.persist(scratch, DATABASE_FILE)
    }

    pub(super) fn remove_database(&self) -> Result<()> {
        // Somebody has moved the database away, and its last commits are still here.
        if self.is_empty() && self.has_wal() {
            self.set_wal_aside()?;
        }

        for suffix in SQLITE_SUFFIXES {
            let stale = self.path(&format!("{DATABASE_FILE}{suffix}"));
            ignore_missing(fs::remove_file(&stale)).map_err(io_error_at(&stale))?;
        }
        Ok(())
    }

    /// Whether nothing here tells of an earlier login.
    pub(super) fn is_new(&self, history: StateDirHistory) -> bool {
        history == StateDirHistory::None
            && self.anchored_generation().is_none()
            && self.path(DATABASE_FILE).symlink_metadata().is_err()
    }

    pub(super) fn is_empty(&self) -> bool {
        match fs::metadata(self.path(DATABASE_FILE)) {
            Ok(file) => file.len() == 0,
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        }
    }

    /// A killed verifier leaves its write-ahead log. If somebody has since copied a backup or an older file over the
    /// database, SQLite would mix the two.
    pub(super) fn set_foreign_wal_aside(&self) -> Result<()> {
        if self.is_empty() || !self.has_wal() {
            return Ok(());
        }

        let database = self.path(DATABASE_FILE);
        let mut header = [0; 19];
        let read = File::open(&database).and_then(|mut file| file.read_exact(&mut header));
        let keeps_no_log = read.is_ok() && header[18] == 1;

        let checkpointed = read_anchor(&self.directory).map_or(0, |anchor| anchor.checkpointed);
        let bare = open_without_wal(&database).and_then(|file| generation_of(&file));
        if keeps_no_log || bare.is_ok_and(|generation| generation < checkpointed) {
            self.set_wal_aside()?;
        }
        Ok(())
    }

    pub(super) fn anchored_generation(&self) -> Option<i64> {
        read_anchor(&self.directory).map(|anchor| anchor.generation)
    }

    /// The generation that a new or restored database must pass.
    pub(super) fn generation_floor(&self) -> i64 {
        let readable = self
            .anchored_generation()
            .filter(|anchored| *anchored < i64::MAX);
        readable.unwrap_or(0)
    }

    /// The last restriction that the anchor on the disk knows of.
    pub(super) fn anchored_restriction(&self) -> i64 {
        read_anchor(&self.directory).map_or(0, |anchor| anchor.restriction)
    }

    /// Whether the anchor on the disk shows that no restriction came after this one. An anchor that is behind it, or
    /// missing, has not seen the database's history.
    pub(super) fn has_witnessed(&self, last_restriction: i64) -> bool {
        last_restriction > 0 && self.anchored_restriction() == last_restriction
    }

    /// Writes the anchor anew, with the restriction that it had, and keeps it open.
    pub(super) fn create_anchor(&self, generation: i64) -> Result<()> {
        let restriction = self.anchored_restriction();
        let scratch = self.scratch()?;
        let path = self.path(ANCHOR_FILE);
        let file = File::options().write(true).mode(0o600).open(&scratch);
        *lock(&self.anchor) = (
            DatabaseAnchor::default(),
            Some(file.map_err(io_error_at(&path))?),
        );
        self.anchor_mark(generation, restriction)?;
        self.persist(scratch, ANCHOR_FILE)
    }

    /// Anchors a generation and the last restriction up to it, unless the anchor is already further.
    pub(super) fn anchor_mark(&self, generation: i64, restriction: i64) -> Result<()> {
        let written = self.write_anchor(|anchor| {
            if generation >= anchor.generation {
                (anchor.generation, anchor.restriction) = (generation, restriction);
            }
        });
        written.map_err(io_error_at(&self.path(ANCHOR_FILE)))
    }

    /// For `login.db`, whose commits anchor their generations themselves.
    pub(super) fn anchor_restriction(&self, restriction: i64) -> Result<()> {
        self.write_anchor(|anchor| anchor.restriction = restriction)
            .map_err(io_error_at(&self.path(ANCHOR_FILE)))
    }

    /// What this process has anchored.
    pub(super) fn anchor(&self) -> DatabaseAnchor {
        lock(&self.anchor).0
    }

    pub(super) fn watch_database(&mut self) -> Result<()> {
        let path = self.path(DATABASE_FILE);
        self.watched = Some(Mutex::new(WatchedSqliteFile {
            inode: fs::metadata(&path).map_err(io_error_at(&path))?.ino(),
            without_wal: open_without_wal(&path).map_err(sql::Error::from)?,
            modified: None,
        }));
        Ok(())
    }

    /// Whether `login.db` has been neither moved, nor replaced, nor overwritten with something older.
    pub(super) fn is_database_in_place(&self) -> bool {
        let checkpointed = lock(&self.anchor).0.checkpointed;
        let (Some(watched), Ok(file)) = (&self.watched, fs::metadata(self.path(DATABASE_FILE)))
        else {
            return false;
        };

        let mut watched = lock(watched);
        let modified = file.modified().ok();
        if file.ino() != watched.inode || file.len() == 0 {
            return false;
        }

        if modified != watched.modified {
            // A checkpoint has written it, or somebody else. One read can meet a page that is half written.
            let is_ours =
                |_| generation_of(&watched.without_wal).is_ok_and(|found| found >= checkpointed);
            if !(0..2).any(is_ours) {
                return false;
            }
            watched.modified = modified;
        }

        true
    }

    pub(super) fn replaced_error(&self) -> Error {
        Error::Broken(format!(
            "{} was moved, replaced or emptied; return the original file to that path, or restart the verifier",
            self.path(DATABASE_FILE).display()
        ))
    }

    /// Without a sync: an anchor that lags after a power cut raises no false alarm.
    fn write_anchor(&self, change: impl FnOnce(&mut DatabaseAnchor)) -> io::Result<()> {
        let (anchor, file) = &mut *lock(&self.anchor);
        change(anchor);
        let text = format!(
            "{:020}\n{:020}\n{:020}\n",
            anchor.generation, anchor.checkpointed, anchor.restriction
        );
        file.iter()
            .try_for_each(|file| file.write_all_at(text.as_bytes(), 0))
    }

    fn has_wal(&self) -> bool {
        fs::metadata(self.path(&format!("{DATABASE_FILE}-wal"))).is_ok_and(|log| log.len() > 0)
    }

    fn set_wal_aside(&self) -> Result<()> {
        let [log, aside] =
            [DATABASE_FILE, &self.free_name()].map(|name| self.path(&format!("{name}-wal")));
        fs::rename(&log, aside).map_err(io_error_at(&log))
    }

    fn free_name(&self) -> String {
        let is_free = |name: &String| {
            SQLITE_SUFFIXES
                .iter()
                .all(|suffix| !self.path(&format!("{name}{suffix}")).exists())
        };

        (1..)
            .map(|number| format!("{REPLACED_PREFIX}{number}.db"))
            .find(is_free)
            .unwrap_or_default()
    }
}

impl sql::CommitObserver for LoginStateDir {
    fn counting_statement(&self) -> &'static str {
        "UPDATE meta SET generation = generation + 1 RETURNING generation"
    }

    fn committed(&self, generation: i64) -> io::Result<()> {
        self.write_anchor(|anchor| anchor.generation = anchor.generation.max(generation))
    }

    fn checkpointed(&self) -> io::Result<()> {
        self.write_anchor(|anchor| anchor.checkpointed = anchor.generation)
    }

    fn is_in_place(&self) -> bool {
        self.is_database_in_place()
    }
}

/// An anchor that cannot be read counts as ahead of every database.
pub(super) fn read_anchor(directory: &Path) -> Option<DatabaseAnchor> {
    let text = match fs::read_to_string(directory.join(ANCHOR_FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
        text => text.unwrap_or_default(),
    };
    let mut numbers = text.split_whitespace().map_while(|line| line.parse().ok());
    let generation = numbers.next().unwrap_or(i64::MAX);
    Some(DatabaseAnchor {
        generation,
        checkpointed: numbers.next().unwrap_or(0),
        // An earlier release does not say, so its last commit may have been one.
        restriction: numbers.next().unwrap_or(generation),
    })
}

/// Opens the main file alone: no log, no locks, and no code of its own.
fn open_without_wal(path: &Path) -> rusqlite::Result<Connection> {
    let absolute = std::path::absolute(path).unwrap_or_default();
    let url =
        url::Url::from_file_path(&absolute).map_err(|()| rusqlite::Error::InvalidPath(absolute))?;

    let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_URI;
    let file = Connection::open_with_flags(format!("{url}?immutable=1"), flags)?;
    file.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_VIEW, false)?;
    // A checkpoint that is under way has written the new size into the header, but not yet the pages.
    file.set_db_config(DbConfig::SQLITE_DBCONFIG_WRITABLE_SCHEMA, true)?;
    Ok(file)
}

fn generation_of(bare: &Connection) -> rusqlite::Result<i64> {
    bare.execute_batch("PRAGMA shrink_memory")?;
    bare.query_one("SELECT generation FROM meta", [], |row| row.get(0))
}

pub(super) fn io_error_at(path: &Path) -> impl Fn(io::Error) -> Error {
    move |error| Error::Broken(format!("{}: {error}", path.display()))
}

fn ignore_missing(done: io::Result<()>) -> io::Result<()> {
    done.or_else(|error| match error.kind() {
        io::ErrorKind::NotFound => Ok(()),
        _ => Err(error),
    })
}
