//! Files that a command writes: always new, and never left half written.

use std::fs::{File, OpenOptions};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use base::{Error, Exit, Result};
use thiserror::Error;

/// Who may read a new file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Its owner only.
    Private,
    /// Everybody.
    Public,
}

/// Refuses a path that already exists.
pub fn refuse_existing(path: &Path) -> Result {
    match path.symlink_metadata() {
        Ok(_) => Err(OutputError::Exists(path.to_owned()).into()),
        Err(_) => Ok(()),
    }
}

/// Writes a new file. Never overwrites anything, and never leaves a half-written file.
pub fn write_new(path: &Path, bytes: &[u8], access: Access) -> Result {
    fill_new(path, access, |file| Ok(file.write_all(bytes)))
}

/// Like [`write_new`], for content that comes in parts. The inner error is one of writing the file.
pub fn fill_new(
    path: &Path,
    access: Access,
    fill: impl FnOnce(&mut File) -> Result<std::io::Result<()>>,
) -> Result {
    let mode = match access {
        Access::Private => 0o600,
        Access::Public => 0o644,
    };
    let failed = |source: std::io::Error| match source.kind() {
        ErrorKind::AlreadyExists => OutputError::Exists(path.to_owned()),
        _ => OutputError::Write {
            path: path.to_owned(),
            source,
        },
    };
    let mut file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(mode)
        .open(path)
        .map_err(failed)?;
    let written = fill(&mut file).and_then(|written| {
        let synced = written
            .and_then(|()| file.sync_all())
            .and_then(|()| sync_directory(path));
        synced.map_err(|source| failed(source).into())
    });
    written.inspect_err(|_| {
        // We just created this file. Report the original error, even if the removal fails.
        let _ = std::fs::remove_file(path);
    })
}

/// Makes the file's name durable.
pub fn sync_directory(path: &Path) -> std::io::Result<()> {
    let directory = match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    File::open(directory)?.sync_all()
}

#[derive(Debug, Error)]
enum OutputError {
    #[error("{} already exists", .0.display())]
    Exists(PathBuf),
    #[error("cannot write {}", path.display())]
    Write {
        path: PathBuf,
        source: std::io::Error,
    },
}

impl From<OutputError> for Error {
    fn from(error: OutputError) -> Self {
        let (exit, remedy) = match &error {
            OutputError::Exists(_) => (
                Exit::Conflict,
                "name another file; this command never overwrites one",
            ),
            OutputError::Write { .. } => (Exit::Failed, "check the directory and its free space"),
        };
        Error::new(exit, error).with_remedy(Some(remedy))
    }
}
