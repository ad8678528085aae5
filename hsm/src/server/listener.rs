//! The listening socket: its mode, and its failures as an [`HsmError`].

use base::socket::{BindError, Listener};

use crate::config::Config;
use hsm_client::HsmError;

/// Binds `config.socket` with mode 0600, or 0660 if other users are allowed. In that case the socket's group, which is
/// the process's own, decides who can connect, and `allow_users` decides who is served.
///
/// # Errors
/// [`HsmError::AlreadyRunning`] when a live process listens there, [`HsmError::Io`].
pub(super) fn bind(config: &Config) -> Result<Listener, HsmError> {
    let mode = if config.allow_users.is_empty() {
        0o600
    } else {
        0o660
    };
    Listener::bind(&config.socket, mode, Ok).map_err(not_bound)
}

/// Recreates the socket if somebody removed it.
pub(super) fn renew(listener: &mut Listener) -> Result<(), HsmError> {
    if listener.renew().map_err(not_bound)? {
        tracing::info!(socket = %listener.path().display(), "the socket was removed; recreating it");
    }
    Ok(())
}

fn not_bound(error: BindError) -> HsmError {
    let (path, problem) = match error {
        BindError::Taken(socket) => return HsmError::AlreadyRunning { socket },
        BindError::NotASocket(path) | BindError::OtherUser(path) => (
            path,
            "exists and is not a socket owned by this user, so it was not removed".to_owned(),
        ),
        BindError::Lock { path, source } => (path, format!("cannot be locked: {source}")),
        BindError::Io { path, source } => (path, format!("cannot listen on the socket: {source}")),
    };
    HsmError::Io { path, problem }
}
