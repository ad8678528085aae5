//! Unix sockets: binding them, and checking who may connect.
//!
//! A server removes only a socket that nobody listens on. A second process started by mistake fails instead of taking
//! over the socket.

use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use base::error::causes;
use base::{Error, Exit};
use thiserror::Error;
use tokio::net::{UnixListener, UnixStream};

use crate::listen::not_accepted;

/// How often an idle socket checks that its file still exists.
const LOOK_AGAIN: Duration = Duration::from_millis(500);

/// The users that may connect: root, the process's own user and those the configuration names.
#[derive(Clone, Debug)]
pub struct AllowedUsers(Vec<u32>);

impl AllowedUsers {
    /// Root, this process's user, and `others`.
    pub fn own_and(others: &[base::User]) -> Self {
        let own = rustix::process::geteuid().as_raw();
        Self(
            [0, own]
                .into_iter()
                .chain(others.iter().map(|user| user.uid))
                .collect(),
        )
    }

    pub fn has(&self, uid: u32) -> bool {
        self.0.contains(&uid)
    }

    /// The peer's user id, if that user may connect.
    pub fn admit(&self, stream: &UnixStream) -> Result<u32, PeerRefused> {
        let uid = stream.peer_cred().map_err(PeerRefused::Unknown)?.uid();
        if self.has(uid) {
            Ok(uid)
        } else {
            Err(PeerRefused::NotAllowed(uid))
        }
    }
}

/// Why a connection is closed before its first byte is read.
#[derive(Debug, Error)]
pub enum PeerRefused {
    #[error("user {0} may not use this socket")]
    NotAllowed(u32),
    #[error("the kernel did not report who connected")]
    Unknown(#[source] io::Error),
}

/// Why a socket could not be bound.
#[derive(Debug, Error)]
pub enum BindError {
    #[error("another process is listening on {}", .0.display())]
    Taken(PathBuf),
    #[error("{} exists and is not a socket", .0.display())]
    NotASocket(PathBuf),
    #[error("cannot bind the socket {}", path.display())]
    Io { path: PathBuf, source: io::Error },
}

impl From<BindError> for Error {
    fn from(error: BindError) -> Self {
        let (exit, remedy) = match &error {
            BindError::Taken(_) => (
                Exit::Conflict,
                "first stop the process that uses the socket",
            ),
            BindError::NotASocket(_) => (
                Exit::Conflict,
                "move the file away, or configure another path",
            ),
            BindError::Io { .. } => (
                Exit::Failed,
                "check that its directory exists and that this user may write there",
            ),
        };
        Self::new(exit, error).with_remedy(Some(remedy))
    }
}

/// A listening socket. It recreates its file if someone removes it, and removes the file on drop.
#[derive(Debug)]
pub struct BoundSocket {
    listener: UnixListener,
    path: PathBuf,
    mode: u32,
    inode: u64,
}

impl BoundSocket {
    /// Binds `path` with mode 0660, replacing a socket file that nobody listens on any more.
    pub fn bind(path: &Path) -> Result<Self, BindError> {
        Self::bind_with(path, 0o660)
    }

    pub fn bind_with(path: &Path, mode: u32) -> Result<Self, BindError> {
        let io = |source| BindError::Io {
            path: path.to_owned(),
            source,
        };
        match std::fs::symlink_metadata(path) {
            Ok(found) if !found.file_type().is_socket() => {
                return Err(BindError::NotASocket(path.to_owned()));
            }
            Ok(_) if std::os::unix::net::UnixStream::connect(path).is_ok() => {
                return Err(BindError::Taken(path.to_owned()));
            }
            Ok(_) => std::fs::remove_file(path).map_err(io)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(io(error)),
        }
        let listener = UnixListener::bind(path).map_err(io)?;
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).map_err(io)?;
        Ok(Self {
            listener,
            mode,
            inode: std::fs::symlink_metadata(path).map_err(io)?.ino(),
            path: path.to_owned(),
        })
    }

    /// The next connection.
    pub async fn accept(&mut self) -> UnixStream {
        loop {
            match tokio::time::timeout(LOOK_AGAIN, self.listener.accept()).await {
                Ok(Ok((stream, _))) => return stream,
                Ok(Err(error)) => not_accepted(&error).await,
                Err(_) if self.is_in_place() => {}
                Err(_) => match Self::bind_with(&self.path, self.mode) {
                    Ok(again) => {
                        *self = again;
                        tracing::info!(socket = %self.path.display(), "the socket was removed; created it again");
                    }
                    Err(error) => tracing::error!(
                        error = causes(&error),
                        "the socket was removed, and cannot be created again"
                    ),
                },
            }
        }
    }

    fn is_in_place(&self) -> bool {
        std::fs::symlink_metadata(&self.path).is_ok_and(|found| found.ino() == self.inode)
    }
}

impl Drop for BoundSocket {
    fn drop(&mut self) {
        // Failure is harmless: the next start replaces a stale socket.
        if self.is_in_place() {
            let _ = std::fs::remove_file(&self.path);
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_socket_in_use_is_not_taken_over_and_a_stale_one_is() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.sock");
        let first = BoundSocket::bind(&path).unwrap();
        let error = BoundSocket::bind(&path).unwrap_err();
        assert_eq!(
            error.to_string(),
            format!("another process is listening on {}", path.display())
        );
        drop(first);
        drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
        BoundSocket::bind(&path).unwrap();
        assert!(!path.exists(), "the socket file goes with its owner");
    }

    #[tokio::test]
    async fn a_file_in_the_place_of_the_socket_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.sock");
        std::fs::write(&path, "precious").unwrap();
        let error = BoundSocket::bind(&path).unwrap_err();
        assert!(
            error.to_string().ends_with("exists and is not a socket"),
            "{error}"
        );
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "precious");
    }

    #[tokio::test]
    async fn the_own_user_is_admitted_and_told_apart() {
        let (left, _right) = UnixStream::pair().unwrap();
        let own = rustix::process::geteuid().as_raw();
        assert_eq!(AllowedUsers::own_and(&[]).admit(&left).unwrap(), own);
        let error = AllowedUsers(vec![own + 1]).admit(&left).unwrap_err();
        assert_eq!(
            error.to_string(),
            format!("user {own} may not use this socket")
        );
    }
}
