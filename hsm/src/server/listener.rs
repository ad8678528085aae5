//! Creates the listening socket with the right mode, and never takes it over from a live process.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, Mode, OFlags};

use crate::config::Config;
use crate::error::HsmError;

/// A listening socket, together with the lock that keeps a second process away from its path.
pub(super) struct Listener {
    pub(super) socket: UnixListener,
    lock: fs::File,
}

impl std::ops::Deref for Listener {
    type Target = UnixListener;

    fn deref(&self) -> &UnixListener {
        &self.socket
    }
}

/// Binds `config.socket` with mode 0600, or 0660 if other users are allowed. In that case the socket's group, which is
/// the process's own, decides who can connect, and `allow_users` decides who is served.
///
/// # Errors
/// [`HsmError::AlreadyRunning`] when a live process listens there, [`HsmError::Io`].
pub(super) fn bind(config: &Config) -> Result<Listener, HsmError> {
    let lock = lock_beside(&config.socket)?;
    Ok(Listener {
        socket: listen(config)?,
        lock,
    })
}

impl Listener {
    /// Recreates the socket if somebody removed it.
    pub(super) fn renew(&mut self, config: &Config) -> Result<(), HsmError> {
        if fs::symlink_metadata(&config.socket).is_ok() {
            return Ok(());
        }
        if self.lock.metadata().is_ok_and(|lock| lock.nlink() == 0) {
            self.lock = lock_beside(&config.socket)?;
        }
        self.socket = listen(config)?;
        tracing::info!(socket = %config.socket.display(), "the socket was removed; recreating it");
        Ok(())
    }
}

fn listen(config: &Config) -> Result<UnixListener, HsmError> {
    let path = &config.socket;
    remove_stale(path)?;
    let mode = if config.allow_users.is_empty() {
        0o600
    } else {
        0o660
    };
    let socket =
        UnixListener::bind(path).map_err(|e| io_error(path, "cannot listen on the socket", &e))?;
    // A peer that connects before the mode is set still has its credentials checked.
    fs::set_permissions(path, fs::Permissions::from_mode(mode))
        .map_err(|e| io_error(path, "cannot set its mode", &e))?;
    socket
        .set_nonblocking(true)
        .map_err(|e| io_error(path, "cannot listen on the socket", &e))?;
    Ok(socket)
}

/// Two processes that start together would both find no live socket, so only the holder of this lock may check. The
/// lock lasts as long as the process.
fn lock_beside(socket: &Path) -> Result<fs::File, HsmError> {
    let mut name = socket.as_os_str().to_owned();
    name.push(".lock");
    let path = PathBuf::from(name);
    let flags = OFlags::CREATE | OFlags::RDWR | OFlags::CLOEXEC | OFlags::NOFOLLOW;
    let mode = Mode::RUSR | Mode::WUSR;
    let fd = rustix::fs::open(&path, flags, mode)
        .map_err(|e| io_error(&path, "cannot be created", &e.into()))?;
    // The file outlives this process. After a start by root, the directory's owner must still be able to open it.
    if rustix::process::geteuid().is_root()
        && let Ok(directory) = fs::metadata(socket.with_file_name("."))
        && directory.uid() != 0
        && rustix::fs::fstat(&fd).is_ok_and(|lock| lock.st_nlink == 1)
    {
        let _ = std::os::unix::fs::fchown(&fd, Some(directory.uid()), Some(directory.gid()));
    }
    match rustix::fs::flock(&fd, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(fd.into()),
        Err(rustix::io::Errno::WOULDBLOCK) => Err(HsmError::AlreadyRunning {
            socket: socket.to_path_buf(),
        }),
        Err(e) => Err(io_error(&path, "cannot be locked", &e.into())),
    }
}

fn remove_stale(path: &Path) -> Result<(), HsmError> {
    let facts = match fs::symlink_metadata(path) {
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(()),
        other => other.map_err(|e| io_error(path, "cannot be examined", &e))?,
    };
    let own = rustix::process::geteuid().as_raw();
    if !facts.file_type().is_socket() || (facts.uid() != own && own != 0) {
        return Err(HsmError::Io {
            path: path.to_path_buf(),
            problem: "exists and is not a socket owned by this user, so it was not removed"
                .to_owned(),
        });
    }
    match UnixStream::connect(path) {
        Err(e) if e.kind() == ErrorKind::ConnectionRefused => {
            fs::remove_file(path).map_err(|e| io_error(path, "cannot remove the stale socket", &e))
        }
        // A live process owns the socket: it answered, or is too busy to.
        _ => Err(HsmError::AlreadyRunning {
            socket: path.to_path_buf(),
        }),
    }
}

fn io_error(path: &Path, what: &str, error: &std::io::Error) -> HsmError {
    HsmError::Io {
        path: path.to_path_buf(),
        problem: format!("{what}: {error}"),
    }
}
