//! The state directory: its lock, and the files beside `login.db` that remember what the database was.

use std::cell::Cell;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use tempfile::{NamedTempFile, TempPath};

use crate::{Error, Result};

pub(super) const DATABASE: &str = "login.db";
/// The number of the last commit. A database with a lower one was put back.
pub(super) const ANCHOR: &str = "login.anchor";
/// The database, and the files that SQLite keeps beside it.
pub(super) const ENDINGS: [&str; 4] = ["", "-journal", "-wal", "-shm"];
const SCRATCH: &str = ".login-scratch-";

pub(super) struct Home {
    directory: PathBuf,
    /// The open directory, which is also the lock.
    lock: File,
    anchor: Option<File>,
    /// The open database, as this process left it.
    pub(super) inode: u64,
    pub(super) generation: Cell<i64>,
    pub(super) schema: Cell<i64>,
}

impl Home {
    /// Only one process can be at home at a time.
    pub(super) fn enter(directory: &Path) -> Result<Self> {
        let lock = File::open(directory).map_err(at(directory))?;
        lock.try_lock().map_err(|_| Error::Unusable {
            what: format!(
                "another verifier has {} open",
                directory.join(DATABASE).display()
            ),
            remedy: "stop it first: systemctl stop dta-verifier@NAME",
        })?;
        for entry in fs::read_dir(directory).map_err(at(directory))?.flatten() {
            // Left by a process that was killed during a backup or a restore.
            if entry.file_name().to_string_lossy().starts_with(SCRATCH) {
                fs::remove_file(entry.path()).map_err(at(&entry.path()))?;
            }
        }
        Ok(Self {
            directory: directory.to_owned(),
            lock,
            anchor: None,
            inode: 0,
            generation: Cell::default(),
            schema: Cell::default(),
        })
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    /// An empty private file that is deleted on drop.
    pub(super) fn scratch(&self) -> Result<TempPath> {
        let file = NamedTempFile::with_prefix_in(SCRATCH, &self.directory);
        Ok(file.map_err(at(&self.directory))?.into_temp_path())
    }

    /// Gives a scratch file its name, durably.
    pub(super) fn keep(&self, scratch: TempPath, name: &str) -> Result<()> {
        let path = self.path(name);
        File::open(&scratch)
            .and_then(|file| file.sync_all())
            .and_then(|()| Ok(scratch.persist(&path)?))
            .and_then(|()| self.lock.sync_all())
            .map_err(at(&path))
    }

    /// Gives the database and its journals a second name that no file has, and returns it. `None` if there is none.
    pub(super) fn set_aside(&self) -> Result<Option<PathBuf>> {
        if self.is_empty() {
            return Ok(None);
        }
        let is_free = |name: &String| {
            ENDINGS
                .iter()
                .all(|ending| !self.path(&format!("{name}{ending}")).exists())
        };
        let name = (1..)
            .map(|number| format!("login.replaced-{number}.db"))
            .find(is_free)
            .unwrap_or_default();
        for ending in ENDINGS {
            let [from, to] = [DATABASE, &name].map(|name| self.path(&format!("{name}{ending}")));
            ignore_missing(fs::hard_link(&from, to)).map_err(at(&from))?;
        }
        self.lock.sync_all().map_err(at(&self.directory))?;
        Ok(Some(self.path(&name)))
    }

    /// Puts a new database in place. The old one goes first, so a kill never leaves it there without its journal.
    pub(super) fn install(&self, scratch: TempPath) -> Result<()> {
        for ending in ENDINGS {
            let stale = self.path(&format!("{DATABASE}{ending}"));
            ignore_missing(fs::remove_file(&stale)).map_err(at(&stale))?;
        }
        self.keep(scratch, DATABASE)
    }

    pub(super) fn is_empty(&self) -> bool {
        match fs::metadata(self.path(DATABASE)) {
            Ok(file) => file.len() == 0,
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        }
    }

    /// Whether a write-ahead log lies beside a database that has none, as after a copy by hand.
    pub(super) fn has_foreign_log(&self) -> bool {
        let mut header = [0; 19];
        let read =
            File::open(self.path(DATABASE)).and_then(|mut file| file.read_exact(&mut header));
        let log = fs::metadata(self.path(&format!("{DATABASE}-wal")));
        read.is_ok() && header[18] == 1 && log.is_ok_and(|log| log.len() > 0)
    }

    pub(super) fn anchored(&self) -> Option<i64> {
        anchored_in(&self.directory)
    }

    /// Writes the anchor anew, and keeps it open for [`Self::anchor`].
    pub(super) fn drop_anchor(&mut self, generation: i64) -> Result<()> {
        let (scratch, path) = (self.scratch()?, self.path(ANCHOR));
        self.anchor = Some(
            File::options()
                .write(true)
                .mode(0o600)
                .open(&scratch)
                .map_err(at(&path))?,
        );
        self.anchor(generation)?;
        self.keep(scratch, ANCHOR)
    }

    /// After each commit, and without a sync: an anchor that lags after a power cut raises no false alarm.
    pub(super) fn anchor(&self, generation: i64) -> Result<()> {
        self.generation.set(generation);
        let Some(file) = &self.anchor else {
            return Ok(());
        };
        file.write_all_at(format!("{generation:020}\n").as_bytes(), 0)
            .map_err(at(&self.path(ANCHOR)))
    }

    /// `None` if the database is missing or empty.
    pub(super) fn find_inode(&self) -> Option<u64> {
        let file = fs::metadata(self.path(DATABASE)).ok()?;
        (file.len() > 0).then(|| file.ino())
    }
}

/// The anchor's number. One that cannot be read counts as ahead of every database.
pub(super) fn anchored_in(directory: &Path) -> Option<i64> {
    match fs::read_to_string(directory.join(ANCHOR)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        text => Some(
            text.ok()
                .and_then(|text| text.trim().parse().ok())
                .unwrap_or(i64::MAX),
        ),
    }
}

pub(super) fn at(path: &Path) -> impl Fn(io::Error) -> Error {
    move |error| Error::Broken(format!("{}: {error}", path.display()))
}

fn ignore_missing(done: io::Result<()>) -> io::Result<()> {
    done.or_else(|error| match error.kind() {
        io::ErrorKind::NotFound => Ok(()),
        _ => Err(error),
    })
}
