//! The temporary directory of a rehearsal or of `dta dev`. It is removed at the end or, after a kill, by the next run.

use std::fs::{File, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use rustix::process::geteuid;
use tempfile::TempDir;

/// The prefix of a rehearsal's directory.
pub(super) const REHEARSAL_PREFIX: &str = "dta-rehearsal-";

/// A private directory, locked while its owning process lives and removed on drop.
pub struct LockedTempDir {
    directory: TempDir,
    _lock: File,
}

impl LockedTempDir {
    /// Creates a directory in `parent`, with a name that begins with `prefix`.
    pub fn create(parent: &Path, prefix: &str) -> io::Result<Self> {
        loop {
            let directory = tempfile::Builder::new()
                .prefix(prefix)
                .permissions(Permissions::from_mode(0o700))
                .tempdir_in(parent)?;

            // Until it is locked, the directory looks abandoned, and a run that starts now may remove it.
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

    pub fn path(&self) -> &Path {
        self.directory.path()
    }

    /// Removes the directory and its contents.
    ///
    /// # Errors
    /// File system errors, which a drop would hide.
    pub fn close(self) -> io::Result<()> {
        self.directory.close()
    }
}

/// Removes the directories of this user's killed runs. Returns each path with its result.
pub fn remove_abandoned(parent: &Path, prefix: &str) -> Vec<(PathBuf, io::Result<()>)> {
    let entries = std::fs::read_dir(parent);
    let paths = entries.into_iter().flatten().flatten().map(|it| it.path());
    paths
        .filter(|path| is_ours(path, prefix))
        .filter_map(|path| remove_unlocked(&path).map(|outcome| (path, outcome)))
        .collect()
}

/// Others can write to the temporary directory, so skip links and anything owned by another user.
fn is_ours(path: &Path, prefix: &str) -> bool {
    let name = path.file_name().and_then(|name| name.to_str());
    name.is_some_and(|name| name.starts_with(prefix))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_directory_that_a_rehearsal_has_abandoned_is_removed() {
        let parent = tempfile::tempdir().unwrap();
        let path = |name: &str| parent.path().join(name);
        let _in_use = LockedTempDir::create(parent.path(), REHEARSAL_PREFIX).unwrap();
        std::fs::create_dir(path("dta-rehearsal-abandoned")).unwrap();
        std::fs::create_dir(path("shares")).unwrap();
        std::os::unix::fs::symlink(path("shares"), path("dta-rehearsal-link")).unwrap();

        let removed = remove_abandoned(parent.path(), REHEARSAL_PREFIX);
        let removed = Vec::from_iter(removed.into_iter().map(|(path, _)| path));
        assert_eq!(removed, [path("dta-rehearsal-abandoned")]);
        assert!(!removed[0].exists());
    }
}
