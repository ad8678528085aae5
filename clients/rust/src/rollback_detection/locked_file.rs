//! A small file that is read and replaced as a whole, by one process at a time.
//!
//! What root creates belongs to the owner of its directory, so that a command with `sudo` locks no server out.

use std::fs::File;
use std::io::{self, ErrorKind, Read as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use base::files::low_level::{self, NewFileOwner};
use rustix::fs::OFlags;

/// The maximum size to read, in bytes.
const MAX_FILE_LEN: u64 = 65_536;

/// The file's content, or `None` if the file does not exist. Damage is left for the caller's parser to find.
pub(super) fn read(path: &Path) -> io::Result<Option<String>> {
    // Root may copy the content into a file of the directory's owner, so it follows no link of theirs.
    let mut options = File::options();
    if low_level::non_root_owner(low_level::parent_directory(path)).is_some() {
        options.custom_flags(OFlags::NOFOLLOW.bits().cast_signed());
    }

    match options.read(true).open(path) {
        Ok(file) => {
            let mut bytes = Vec::new();
            file.take(MAX_FILE_LEN).read_to_end(&mut bytes)?;
            Ok(Some(String::from_utf8_lossy(&bytes).into_owned()))
        }
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// A lock on a file's directory. While it is held, no other process replaces a file there.
pub(super) struct SeenDirLock {
    _directory: File,
}

impl SeenDirLock {
    /// Waits for the lock on this file's directory. Creates the directory if needed, with access for its owner only.
    pub(super) fn acquire(path: &Path) -> io::Result<SeenDirLock> {
        let directory = low_level::parent_directory(path);
        low_level::create_directories(directory, NewFileOwner::DirectoryOwner)?;
        let lock = File::open(directory)?;
        lock.lock()?;
        Ok(SeenDirLock { _directory: lock })
    }

    /// Replaces the file atomically and durably. Creates its directory if needed.
    pub(super) fn replace(&self, path: &Path, text: &str) -> io::Result<()> {
        low_level::create_directories(
            low_level::parent_directory(path),
            NewFileOwner::DirectoryOwner,
        )?;
        low_level::rewrite(path, text.as_bytes(), NewFileOwner::DirectoryOwner).inspect_err(|_| {
            // Evidence is named after its content, so no later write would remove this draft.
            let _ = low_level::remove_if_exists(&path.with_added_extension("new"));
        })
    }
}
