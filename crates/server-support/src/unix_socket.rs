//! Unix sockets: binding them, and checking who may connect.

use std::io;
use std::os::fd::AsFd;
use std::path::Path;
use std::time::Duration;

use base::error::error_chain;
use base::unix_listener::{LockedUnixListener, SocketBindError};
use thiserror::Error;
use tokio::net::{UnixListener, UnixStream};

use crate::tcp_listeners::back_off_after_accept_error;

/// How often an idle socket checks that its file still exists.
const REBIND_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The users that may connect: root, the process's own user and those the configuration names.
#[derive(Clone, Debug)]
pub struct AllowedUsers(Vec<u32>);

impl AllowedUsers {
    /// Root, this process's user, and `others`.
    pub fn with_own_user(others: &[base::UnixUser]) -> Self {
        let own = rustix::process::geteuid().as_raw();
        Self(
            [0, own]
                .into_iter()
                .chain(others.iter().map(|user| user.uid))
                .collect(),
        )
    }

    pub fn contains(&self, uid: u32) -> bool {
        self.0.contains(&uid)
    }

    /// The peer's user id, if that user may connect.
    pub fn admit(&self, stream: &UnixStream) -> Result<u32, UnixPeerRefusal> {
        let uid = peer_credentials::peer_uid(stream.as_fd()).map_err(UnixPeerRefusal::Unknown)?;
        if self.contains(uid) {
            Ok(uid)
        } else {
            Err(UnixPeerRefusal::NotAllowed(uid))
        }
    }
}

/// Why a connection is closed before its first byte is read.
#[derive(Debug, Error)]
pub enum UnixPeerRefusal {
    #[error("user {0} may not use this socket")]
    NotAllowed(u32),
    #[error("the kernel did not report who connected")]
    Unknown(#[source] io::Error),
}

/// A listening socket. It recreates its file if someone removes it, and removes the file on drop.
#[derive(Debug)]
pub struct BoundSocket(LockedUnixListener<UnixListener>);

impl BoundSocket {
    /// Binds `path` with mode 0660, replacing a socket file that nobody listens on any more.
    pub fn bind(path: &Path) -> Result<Self, SocketBindError> {
        Self::bind_with(path, 0o660)
    }

    pub fn bind_with(path: &Path, mode: u32) -> Result<Self, SocketBindError> {
        LockedUnixListener::bind(path, mode, UnixListener::from_std).map(Self)
    }

    /// The next connection.
    pub async fn accept(&mut self) -> UnixStream {
        loop {
            match tokio::time::timeout(REBIND_CHECK_INTERVAL, self.0.accept()).await {
                Ok(Ok((stream, _))) => return stream,
                Ok(Err(error)) => back_off_after_accept_error(&error).await,
                Err(_) => self.rebind_if_removed(),
            }
        }
    }

    fn rebind_if_removed(&mut self) {
        match self.0.rebind_if_removed() {
            Ok(false) => {}
            Ok(true) => {
                tracing::info!(socket = %self.0.path().display(), "the socket was removed; created it again");
            }
            Err(error) => tracing::error!(
                error = error_chain(&error),
                "the socket was removed, and cannot be created again"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_own_user_is_admitted_and_told_apart() {
        let (left, _right) = UnixStream::pair().unwrap();
        let own = rustix::process::geteuid().as_raw();
        assert_eq!(AllowedUsers::with_own_user(&[]).admit(&left).unwrap(), own);
        let error = AllowedUsers(vec![own + 1]).admit(&left).unwrap_err();
        assert_eq!(
            error.to_string(),
            format!("user {own} may not use this socket")
        );
    }
}
