//! The exclusive lock of a log. A process must lock the journal before it writes to the log's directory.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;

use rustix::fs::{FlockOperation, OFlags};

use crate::OpenLogError;

/// The locked journal. Dropping it releases the lock, but [`Self::into_file`] does not.
pub struct LockedJournal(Option<File>);

impl LockedJournal {
    pub fn file(&self) -> &File {
        self.0.as_ref().expect("it is there until it is kept")
    }

    /// Returns the file, which stays locked.
    pub fn into_file(mut self) -> File {
        self.0.take().expect("it is kept once")
    }
}

impl Drop for LockedJournal {
    /// Unlocks explicitly. Closing the file is not enough, because a child process that is just starting has a copy of
    /// the descriptor. A failure here is harmless.
    fn drop(&mut self) {
        if let Some(journal) = &self.0 {
            #[expect(
                clippy::let_underscore_must_use,
                reason = "closing the file releases the lock too"
            )]
            let _ = rustix::fs::flock(journal, FlockOperation::Unlock);
        }
    }
}

/// Locks the journal at `path`, which must exist.
pub fn lock_journal(path: &Path) -> Result<LockedJournal, OpenLogError> {
    let mut options = OpenOptions::new();
    let options = options.read(true).write(true);
    let journal = match options
        .custom_flags(OFlags::NOFOLLOW.bits() as i32)
        .open(path)
    {
        Ok(journal) => journal,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Err(OpenLogError::Missing {
                path: path.to_owned(),
            });
        }
        Err(error) => return Err(OpenLogError::io(path)(error)),
    };

    let in_use = || OpenLogError::InUse {
        path: path.to_owned(),
    };
    match take_lock(&journal) {
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Err(in_use()),
        Err(error) => return Err(OpenLogError::io(path)(error)),
    }

    let journal = LockedJournal(Some(journal));
    match is_at(journal.file(), path) {
        Ok(true) => Ok(journal),
        // The process that has the log open has just closed this shard.
        Ok(false) => Err(in_use()),
        Err(error) => Err(OpenLogError::io(path)(error)),
    }
}

/// Takes the exclusive lock of an open log.
pub(crate) fn take_lock(journal: &File) -> io::Result<()> {
    Ok(rustix::fs::flock(
        journal,
        FlockOperation::NonBlockingLockExclusive,
    )?)
}

/// Whether this file is the one at `path`.
fn is_at(file: &File, path: &Path) -> io::Result<bool> {
    let one = file.metadata()?;
    let other = std::fs::metadata(path)?;
    Ok((one.dev(), one.ino()) == (other.dev(), other.ino()))
}
