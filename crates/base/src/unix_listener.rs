//! Binds a Unix socket, and never takes it over from a live process.
//!
//! Two processes that start together would both find no live socket. So only the holder of the lock on `SOCKET.lock`
//! may look, and it keeps the lock for as long as it listens. It still looks, because another program or an older
//! release may listen without the lock.

use std::fs::{self, File, Metadata, OpenOptions, Permissions, TryLockError};
use std::io::{self, ErrorKind};
use std::ops::Deref;
use std::os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};

use crate::ExitKind;
use crate::files::low_level;

/// A listening socket that does not block. On drop it removes its file and its lock.
#[derive(Debug)]
pub struct LockedUnixListener<L = UnixListener> {
    listener: L,
    adopt: fn(UnixListener) -> io::Result<L>,
    path: PathBuf,
    mode: u32,
    file: Metadata,
    lock: SocketLock,
}

impl<L> LockedUnixListener<L> {
    /// Binds `path`, replacing a socket that nobody listens on any more. `adopt` hands the socket to a runtime; without
    /// one, pass `Ok`.
    ///
    /// A peer may connect before `mode` is set, so the server must also check who calls.
    pub fn bind(
        path: &Path,
        mode: u32,
        adopt: fn(UnixListener) -> io::Result<L>,
    ) -> Result<Self, SocketBindError> {
        let lock = SocketLock::acquire(path)?;
        let (listener, file) = listen(path, mode, adopt)?;
        Ok(Self {
            listener,
            adopt,
            path: path.to_owned(),
            mode,
            file,
            lock,
        })
    }

    /// Binds the socket again if somebody removed it. Returns whether it had to.
    pub fn rebind_if_removed(&mut self) -> Result<bool, SocketBindError> {
        if is_same_file(&self.path, &self.file) {
            return Ok(false);
        }

        if !self.lock.is_in_place() {
            self.lock = SocketLock::acquire(&self.path)?;
        }
        (self.listener, self.file) = listen(&self.path, self.mode, self.adopt)?;
        Ok(true)
    }

    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl<L> Deref for LockedUnixListener<L> {
    type Target = L;

    fn deref(&self) -> &L {
        &self.listener
    }
}

impl<L> Drop for LockedUnixListener<L> {
    fn drop(&mut self) {
        // Failure is harmless: the next start replaces a stale socket.
        if is_same_file(&self.path, &self.file) {
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// Why a socket could not be bound.
#[derive(Debug, thiserror::Error)]
pub enum SocketBindError {
    #[error("another process is listening on {}", .0.display())]
    InUse(PathBuf),
    #[error("{} exists and is not a socket", .0.display())]
    NotASocket(PathBuf),
    #[error("the socket {} belongs to another user", .0.display())]
    OtherUser(PathBuf),
    #[error("cannot lock {}", path.display())]
    Lock { path: PathBuf, source: io::Error },
    #[error("cannot bind the socket {}", path.display())]
    Io { path: PathBuf, source: io::Error },
}

crate::into_error!(SocketBindError => SocketBindError::exit);

impl SocketBindError {
    fn exit(&self) -> ExitKind {
        match self {
            Self::InUse(_) | Self::NotASocket(_) | Self::OtherUser(_) => ExitKind::Conflict,
            Self::Lock { .. } | Self::Io { .. } => ExitKind::Failed,
        }
    }

    fn remedy(&self) -> Option<&'static str> {
        Some(match self {
            Self::InUse(_) => "first stop the process that uses the socket",
            Self::NotASocket(_) => "move the file away, or configure another path",
            Self::OtherUser(_) => "remove it if no process uses it, or configure another path",
            Self::Lock { .. } => {
                "check that its directory exists and that this user may write there; \
                 if another user's process left the file behind, remove it"
            }
            Self::Io { .. } => "check that its directory exists and that this user may write there",
        })
    }

    fn io(path: &Path) -> impl Fn(io::Error) -> Self {
        |source| Self::Io {
            path: path.to_owned(),
            source,
        }
    }
}

fn listen<L>(
    path: &Path,
    mode: u32,
    adopt: fn(UnixListener) -> io::Result<L>,
) -> Result<(L, Metadata), SocketBindError> {
    remove_stale(path)?;

    let bind = || {
        let listener = UnixListener::bind(path)?;
        fs::set_permissions(path, Permissions::from_mode(mode))?;
        listener.set_nonblocking(true)?;
        Ok((adopt(listener)?, fs::symlink_metadata(path)?))
    };
    bind().map_err(SocketBindError::io(path))
}

fn remove_stale(path: &Path) -> Result<(), SocketBindError> {
    let found = match fs::symlink_metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        other => other.map_err(SocketBindError::io(path))?,
    };
    if !found.file_type().is_socket() {
        return Err(SocketBindError::NotASocket(path.to_owned()));
    }

    let user = rustix::process::geteuid();
    let may_remove = user.is_root() || found.uid() == user.as_raw();
    match UnixStream::connect(path).map_err(|error| error.kind()) {
        // A process that stops right now removes its own socket.
        Err(ErrorKind::NotFound) => Ok(()),
        Err(_) if !may_remove => Err(SocketBindError::OtherUser(path.to_owned())),
        Err(ErrorKind::ConnectionRefused) => {
            low_level::remove_if_exists(path).map_err(SocketBindError::io(path))
        }
        // A live process owns the socket: it answered, or is too busy to.
        _ => Err(SocketBindError::InUse(path.to_owned())),
    }
}

/// The lock on a socket's path. Its file is removed on drop, or it would keep out the next user of that path.
#[derive(Debug)]
struct SocketLock {
    path: PathBuf,
    file: File,
}

impl SocketLock {
    fn acquire(socket: &Path) -> Result<Self, SocketBindError> {
        let path = socket.with_added_extension("lock");
        let failed = |source| SocketBindError::Lock {
            path: path.clone(),
            source,
        };
        loop {
            let file = OpenOptions::new()
                .read(true)
                .write(true)
                .create(true)
                .truncate(false)
                .mode(0o600)
                .custom_flags(rustix::fs::OFlags::NOFOLLOW.bits().cast_signed())
                .open(&path)
                .map_err(failed)?;
            let opened = file.metadata().map_err(failed)?;

            // A killed process leaves the file. After a start by root, the directory's owner must still be able to
            // open it. A file with a second name could be anybody's.
            if let Some((user, group)) =
                low_level::non_root_owner(low_level::parent_directory(socket))
                && opened.nlink() == 1
            {
                let _ = fchown(&file, Some(user), Some(group));
            }

            match file.try_lock() {
                Ok(()) if is_same_file(&path, &opened) => return Ok(Self { path, file }),
                // The last holder removed the file after we opened it, so this lock keeps nobody out.
                Ok(()) => {}
                Err(TryLockError::WouldBlock) => {
                    return Err(SocketBindError::InUse(socket.to_owned()));
                }
                Err(TryLockError::Error(error)) => return Err(failed(error)),
            }
        }
    }

    fn is_in_place(&self) -> bool {
        self.file
            .metadata()
            .is_ok_and(|file| is_same_file(&self.path, &file))
    }
}

impl Drop for SocketLock {
    fn drop(&mut self) {
        // Failure is harmless: the next start locks the same file.
        if self.is_in_place() {
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// Whether `path` still names this very file.
fn is_same_file(path: &Path, file: &Metadata) -> bool {
    fs::symlink_metadata(path)
        .is_ok_and(|found| (found.dev(), found.ino()) == (file.dev(), file.ino()))
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    fn place() -> (tempfile::TempDir, PathBuf) {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.sock");
        (dir, path)
    }

    fn bind(path: &Path) -> Result<LockedUnixListener, SocketBindError> {
        LockedUnixListener::bind(path, 0o660, Ok)
    }

    #[track_caller]
    fn assert_taken(path: &Path) {
        assert_eq!(
            bind(path).unwrap_err().to_string(),
            format!("another process is listening on {}", path.display())
        );
    }

    #[test]
    fn a_socket_in_use_is_not_taken_over_and_a_stale_one_is() {
        let (dir, path) = place();
        let first = bind(&path).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o660);
        assert_taken(&path);
        drop(first);
        // What a killed process leaves.
        drop(UnixListener::bind(&path).unwrap());
        fs::write(dir.path().join("a.sock.lock"), "").unwrap();
        bind(&path).unwrap();
        let left = fs::read_dir(dir.path()).unwrap().count();
        assert_eq!(left, 0, "the socket and the lock go with their owner");
    }

    #[test]
    fn of_two_starts_at_once_only_one_listens() {
        let (_dir, path) = place();
        for _ in 0..200 {
            drop(UnixListener::bind(&path).unwrap());
            let together = Barrier::new(2);
            let start = || {
                together.wait();
                bind(&path)
            };
            let outcomes = std::thread::scope(|scope| {
                [scope.spawn(start), scope.spawn(start)].map(|thread| thread.join().unwrap())
            });
            let ([Ok(winner), Err(SocketBindError::InUse(_))]
            | [Err(SocketBindError::InUse(_)), Ok(winner)]) = &outcomes
            else {
                panic!("{outcomes:?}");
            };
            let _caller = UnixStream::connect(&path).unwrap();
            winner.accept().unwrap();
        }
    }

    #[test]
    fn a_start_that_does_not_listen_yet_keeps_the_next_one_out() {
        let (_dir, path) = place();
        let _first = SocketLock::acquire(&path).unwrap();
        assert_taken(&path);
        assert_taken(&path);
        assert!(!path.exists());
    }

    #[test]
    fn an_older_release_that_listens_without_the_lock_keeps_its_socket() {
        let (_dir, path) = place();
        let older = UnixListener::bind(&path).unwrap();
        assert_taken(&path);
        UnixStream::connect(&path).unwrap();
        drop(older);
        bind(&path).unwrap();
    }

    #[test]
    fn a_removed_socket_comes_back_with_its_lock() {
        let (dir, path) = place();
        let mut listener = bind(&path).unwrap();
        assert!(!listener.rebind_if_removed().unwrap());
        fs::remove_file(&path).unwrap();
        fs::remove_file(dir.path().join("a.sock.lock")).unwrap();
        assert!(listener.rebind_if_removed().unwrap());
        let _caller = UnixStream::connect(&path).unwrap();
        listener.accept().unwrap();
        assert!(matches!(
            SocketLock::acquire(&path),
            Err(SocketBindError::InUse(_))
        ));
    }

    #[test]
    fn a_file_in_the_place_of_the_socket_is_left_alone() {
        let (_dir, path) = place();
        fs::write(&path, "precious").unwrap();
        let error = bind(&path).unwrap_err();
        assert!(
            error.to_string().ends_with("exists and is not a socket"),
            "{error}"
        );
        assert_eq!(fs::read_to_string(&path).unwrap(), "precious");
    }
}
