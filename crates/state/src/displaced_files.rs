//! Detects a database that was removed, moved or truncated while this process has it open. SQLite would carry on
//! silently.
//!
//! The files are never opened here: closing any descriptor of a file drops SQLite's locks on it.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::error::StateError;
use crate::state_dir::StateDir;

/// A file as it was last seen. It only grows.
#[derive(Debug)]
pub(crate) struct WatchedDatabaseFile {
    path: PathBuf,
    /// Device and inode.
    identity: Option<(u64, u64)>,
    length: u64,
    /// After a truncation, the file's content cannot be trusted until the next start checks it.
    was_truncated: bool,
}

impl WatchedDatabaseFile {
    pub(crate) fn new(path: PathBuf) -> Self {
        let mut file = Self {
            path,
            identity: None,
            length: 0,
            was_truncated: false,
        };
        file.is_in_place();
        file
    }

    fn is_in_place(&mut self) -> bool {
        let Ok(found) = std::fs::symlink_metadata(&self.path) else {
            return self.identity.is_none();
        };

        let identity = (found.dev(), found.ino());
        if *self.identity.get_or_insert(identity) != identity {
            return false;
        }

        self.was_truncated |= found.len() < self.length;
        self.length = found.len();
        !self.was_truncated
    }
}

impl StateDir {
    /// The path of `state.db` or its write-ahead log, if the file there is no longer the intact one that this process
    /// has open.
    pub fn displaced_file(&mut self) -> Option<&Path> {
        [&mut self.database_file, &mut self.wal_file]
            .into_iter()
            .find_map(|file| (!file.is_in_place()).then_some(file.path.as_path()))
    }

    /// Call after a committed change that has overwritten a secret.
    pub(crate) fn begin_wiping_old_pages(&mut self) {
        self.has_old_pages = true;
        #[expect(
            clippy::let_underscore_must_use,
            reason = "an error would imply that the change has failed; the authority retries, and reports it"
        )]
        let _ = self.wipe_old_pages();
    }

    /// Empties the write-ahead log if it may still hold a secret that was overwritten.
    ///
    /// # Errors
    /// If the disk fails. Call it again later.
    pub fn wipe_old_pages(&mut self) -> Result<(), StateError> {
        if self.has_old_pages && !self.in_doubt {
            self.truncate_wal()?;
            self.has_old_pages = false;
        }
        Ok(())
    }

    /// Empties the write-ahead log. This is the only legitimate way for it to shrink.
    pub(crate) fn truncate_wal(&mut self) -> Result<(), StateError> {
        self.wal_file.length = 0;
        crate::db::truncate_wal(&self.db)
    }
}
