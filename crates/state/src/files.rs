//! Files and directories: private, locked, durable.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

use base::files::low_level;
use rustix::fs::{FlockOperation, OFlags};

use crate::error::StateError;

pub(crate) const DATABASE: &str = "state.db";
/// The database while genesis is being written.
pub(crate) const UNFINISHED: &str = "state.db.new";
const LOCK: &str = "state.lock";

/// Creates a private directory durably. An existing directory must already be private.
pub(crate) fn create_directory(path: &Path) -> Result<(), StateError> {
    match DirBuilder::new().mode(0o700).create(path) {
        Ok(()) => sync(low_level::parent_directory(path)),
        Err(e) if e.kind() == io::ErrorKind::AlreadyExists => check_private(path),
        Err(e) => Err(io_error("make", path)(e)),
    }
}

/// The exclusive lock on a directory.
#[derive(Debug)]
pub(crate) struct StateDirLock(File);

impl Drop for StateDirLock {
    /// Unlocks explicitly, because a child process that is just starting holds a copy of the descriptor. Unlocking
    /// affects all copies, and closing does not.
    fn drop(&mut self) {
        #[expect(
            clippy::let_underscore_must_use,
            reason = "the lock then lasts until the last copy of the file is closed"
        )]
        let _ = rustix::fs::flock(&self.0, FlockOperation::Unlock);
    }
}

/// Takes the exclusive lock and records our process id for other processes to read.
pub(crate) fn lock(path: &Path) -> Result<StateDirLock, StateError> {
    let file_path = path.join(LOCK);
    let mut file = private_file(&file_path, OpenOptions::new().create(true).truncate(false))?;
    match rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => {}
        Err(rustix::io::Errno::WOULDBLOCK) => {
            let mut text = String::new();
            let pid = file
                .read_to_string(&mut text)
                .ok()
                .and_then(|_| lock_holder(&text));
            return Err(StateError::InUse {
                path: path.to_owned(),
                pid,
            });
        }
        Err(e) => return Err(io_error("lock", &file_path)(e.into())),
    }

    file.set_len(0)
        .and_then(|()| writeln!(file, "{} {}", std::process::id(), pid_namespace()))
        .map_err(io_error("write", &file_path))?;
    Ok(StateDirLock(file))
}

/// The process id in a lock file, unless it is of another PID namespace, where the same number is another process.
fn lock_holder(text: &str) -> Option<u32> {
    let (pid, namespace) = text.trim().split_once(' ')?;
    pid.parse().ok().filter(|_| namespace == pid_namespace())
}

/// The kernel's name for our PID namespace. Empty without `/proc`.
fn pid_namespace() -> String {
    let link = std::fs::read_link("/proc/self/ns/pid").unwrap_or_default();
    link.display().to_string()
}

/// Removes what an interrupted genesis left behind. Call it only while holding the lock.
pub(crate) fn remove_unfinished(path: &Path) -> Result<(), StateError> {
    for name in [UNFINISHED.to_owned(), format!("{UNFINISHED}-journal")] {
        let file = path.join(name);
        low_level::remove_if_exists(&file).map_err(io_error("remove the unfinished", &file))?;
    }
    Ok(())
}

/// Opens a file that is private from its creation. Does not follow a symbolic link, which would overwrite the link's
/// target.
pub(crate) fn private_file(path: &Path, options: &mut OpenOptions) -> Result<File, StateError> {
    let options = options.read(true).write(true).mode(0o600);
    let options = options.custom_flags(OFlags::NOFOLLOW.bits() as i32);
    options.open(path).map_err(io_error("open", path))
}

/// Refuses a directory or file that other users may enter or read, and a symbolic link.
pub(crate) fn check_private(path: &Path) -> Result<(), StateError> {
    let metadata = fs::symlink_metadata(path).map_err(io_error("examine", path))?;
    if metadata.is_symlink() {
        return Err(StateError::NotState {
            detail: format!("{} is a symbolic link", path.display()),
        });
    }

    let mode = metadata.permissions().mode() & 0o777;
    if mode & 0o077 != 0 {
        return Err(StateError::NotPrivate {
            path: path.to_owned(),
            mode,
        });
    }
    Ok(())
}

/// Whether anything exists at this path.
pub(crate) fn exists(path: &Path) -> Result<bool, StateError> {
    match fs::symlink_metadata(path) {
        Ok(_) => Ok(true),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(e) => Err(io_error("examine", path)(e)),
    }
}

/// Makes a file, or the names in a directory, durable.
pub(crate) fn sync(path: &Path) -> Result<(), StateError> {
    low_level::sync(path).map_err(io_error("sync", path))
}

/// Converts an I/O error.
pub(crate) fn io_error<'a>(
    doing: &'static str,
    path: &'a Path,
) -> impl FnOnce(io::Error) -> StateError + 'a {
    move |source| {
        if source.kind() == io::ErrorKind::StorageFull {
            return StateError::DiskFull { doing };
        }
        StateError::Io {
            doing,
            path: path.to_owned(),
            source,
        }
    }
}
