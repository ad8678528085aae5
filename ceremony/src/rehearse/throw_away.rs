//! A rehearsal's temporary directory. It is removed at the end or, after a kill, by the next rehearsal.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::process::geteuid;
use tempfile::TempDir;

const PREFIX: &str = "dta-rehearsal-";

/// A private directory, locked while its owning process lives and removed on drop.
pub(crate) struct ThrowAway {
    directory: TempDir,
    _lock: File,
}

impl ThrowAway {
    /// Creates it in the temporary directory.
    pub(crate) fn make() -> io::Result<Self> {
        loop {
            let directory = tempfile::Builder::new().prefix(PREFIX).tempdir()?;
            // Until it is locked, the directory looks abandoned, and a rehearsal that starts now may remove it.
            let lock = match File::open(directory.path()) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                opened => opened?,
            };
            lock.lock()?;
            if directory.path().try_exists()? {
                return Ok(Self {
                    directory,
                    _lock: lock,
                });
            }
        }
    }

    pub(crate) fn path(&self) -> &Path {
        self.directory.path()
    }

    /// Removes the directory and its contents.
    ///
    /// # Errors
    /// File system errors, which a drop would hide.
    pub(crate) fn close(self) -> io::Result<()> {
        self.directory.close()
    }
}

/// Removes the directories of this user's killed rehearsals. Returns each path with its result.
pub(crate) fn remove_forgotten() -> Vec<(PathBuf, io::Result<()>)> {
    let entries = std::fs::read_dir(std::env::temp_dir());
    let paths = entries.into_iter().flatten().flatten().map(|it| it.path());
    paths
        .filter(|path| is_of_a_rehearsal(path))
        .filter_map(|path| remove_unlocked(&path).map(|outcome| (path, outcome)))
        .collect()
}

/// Others can write to the temporary directory, so skip links and anything owned by another user.
fn is_of_a_rehearsal(path: &Path) -> bool {
    let name = path.file_name().and_then(|name| name.to_str());
    name.is_some_and(|name| name.starts_with(PREFIX))
        && path
            .symlink_metadata()
            .is_ok_and(|it| it.is_dir() && it.uid() == geteuid().as_raw())
}

/// `None` if its owner is still running. The kernel releases the lock when a process ends for any reason.
fn remove_unlocked(path: &Path) -> Option<io::Result<()>> {
    let lock = File::open(path).ok()?;
    lock.try_lock().ok()?;
    Some(std::fs::remove_dir_all(path))
}
