//! A small file that is read and replaced as a whole, by one process at a time.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;

/// The maximum size to read, in bytes.
const LONGEST: u64 = 65_536;

/// The file's content, or `None` if the file does not exist.
pub(super) fn read(path: &Path) -> io::Result<Option<String>> {
    match File::open(path) {
        Ok(file) => io::read_to_string(io::Read::take(file, LONGEST)).map(Some),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// A lock on a directory. While it is held, no other process replaces a file there.
pub(super) struct Locked(File);

impl Locked {
    /// Waits for the lock on this file's directory. Creates the directory if needed, with access for its owner only.
    pub(super) fn around(path: &Path) -> io::Result<Locked> {
        let directory = path.parent().unwrap_or(Path::new("."));
        let mut builder = DirBuilder::new();
        builder.recursive(true).mode(0o700).create(directory)?;
        let lock = File::open(directory)?;
        lock.lock()?;
        Ok(Locked(lock))
    }

    /// Replaces the file atomically: write, fsync, rename, then fsync the directory.
    pub(super) fn replace(&self, path: &Path, text: &str) -> io::Result<()> {
        let mut draft = path.as_os_str().to_owned();
        draft.push(".new");
        let draft = Path::new(&draft);
        match fs::remove_file(draft) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        write_new(draft, text)?;
        fs::rename(draft, path)?;
        self.0.sync_all()
    }
}

/// Creates a file that only its owner can read. Never overwrites a file.
pub(super) fn write_new(path: &Path, text: &str) -> io::Result<()> {
    let mut file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}
