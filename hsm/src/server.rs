//! `dta hsm`, the only process that loads the vendor's PKCS#11 library.
//!
//! It listens on a Unix socket and serves only its own user, root and `allow_users`, identified by `SO_PEERCRED`. Each
//! connection has a thread, which answers requests in order.
//!
//! It starts even if the token is unavailable, so that `dta status` can show the cause. Each request tries the token
//! again. On SIGTERM or SIGINT it finishes the current requests first, so no key is left half made.
//!
//! It never takes over the socket of a live process, and never logs a PIN, a plaintext or a signature.

mod connection;

use std::fs;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use base::service_manager;
use base::unix_listener::{LockedUnixListener, SocketBindError};
use rustix::event::{PollFd, PollFlags, Timespec};

use self::connection::HsmConnectionSet;
use crate::child_process::LIFETIME_VARIABLE;
use crate::config::Config;
use crate::new_token;
use crate::security_officer::{self, ROLE, ROLE_VARIABLE};
use crate::token::Pkcs11Token;
use hsm_client::HsmError;
use hsm_client::types::LastPinAttemptPolicy;

/// The limit on concurrent connections. Each costs a thread.
pub const MAX_CONNECTIONS: usize = 64;
/// How often the process checks that its socket still exists.
const SOCKET_CHECK_INTERVAL: Timespec = Timespec {
    tv_sec: 0,
    tv_nsec: 500_000_000,
};

const FIRST_LOGIN_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the token may be unavailable before the process exits. Some libraries recover only in a new process, and
/// only exiting ends a hung call.
const RESTART_AFTER: Duration = Duration::from_secs(300);
/// How long requests in progress may take to finish at shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs `dta hsm --config FILE` until SIGTERM or SIGINT. With `DTA_HSM_LIFETIME=stdin` in its environment, it also
/// exits when its standard input is closed; [`crate::HsmChildProcess`] uses that. With `DTA_HSM_ROLE=security-officer`, it
/// serves a [`crate::SecurityOfficer`] instead.
///
/// # Errors
/// [`HsmError::Config`], [`HsmError::AlreadyRunning`], [`HsmError::Io`]. It starts even if the token is unavailable.
pub fn run_process(config_path: &Path, last_attempt: LastPinAttemptPolicy) -> Result<(), HsmError> {
    let config = Config {
        last_attempt,
        ..Config::read(config_path)?
    };
    forbid_core_dumps()?;
    let mut shutdown = HsmShutdownSignal::on_signals()?;

    if std::env::var_os(ROLE_VARIABLE).is_some_and(|role| role == ROLE) {
        // Signals are caught and ignored, so that they cannot interrupt a PIN change. The process ends with its parent.
        return security_officer::serve(&config);
    }
    if std::env::var_os(ROLE_VARIABLE).is_some_and(|role| role == new_token::ROLE) {
        return new_token::serve(&config);
    }

    if std::env::var_os(LIFETIME_VARIABLE).is_some_and(|value| value == "stdin") {
        shutdown.also_when_stdin_closes()?;
    }
    run(&config, &shutdown)
}

/// Serves `config.socket` until `shutdown` fires, then removes the socket.
pub fn run(config: &Config, shutdown: &HsmShutdownSignal) -> Result<(), HsmError> {
    let mut listener = bind(config)?;
    let token = Pkcs11Token::new(config.clone());
    let first_login = log_in_in_background(token.clone())?;
    // Returns when the thread ends, or after the timeout: a hung login must not stop the process from becoming ready.
    #[expect(
        clippy::let_underscore_must_use,
        reason = "this only waits; the thread reports its own outcome"
    )]
    let _ = first_login.recv_timeout(FIRST_LOGIN_TIMEOUT);

    let connections = Arc::new(HsmConnectionSet::new(token.clone(), config));
    let mut outcome = Ok(());
    tracing::info!(socket = %config.socket.display(), "dta hsm is ready");
    notify("READY=1");

    while shutdown.wait_for(listener.as_fd()) {
        if service_manager::is_supervised()
            && token.unavailable_for(Instant::now()) >= RESTART_AFTER
        {
            tracing::error!(
                "the token is still unavailable; exiting so that systemd restarts dta hsm and reloads the library"
            );
            outcome = Err(HsmError::timeout("looking for its token", RESTART_AFTER));
            break;
        }

        accept(&listener, &connections);
        if let Err(error) = renew(&mut listener) {
            tracing::error!(%error, "the socket was removed and cannot be recreated");
        }
    }

    notify("STOPPING=1");
    tracing::info!("dta hsm is stopping");
    drop(listener);
    if !connections.drain(DRAIN_TIMEOUT) {
        tracing::warn!("requests were still in progress when dta hsm stopped");
    }

    // A login that is cut off may count as a wrong attempt.
    #[expect(
        clippy::let_underscore_must_use,
        reason = "this only waits; the thread reports its own outcome"
    )]
    let _ = first_login.recv_timeout(FIRST_LOGIN_TIMEOUT);
    // Somebody asked for this stop, so the next start may offer the PIN.
    if outcome.is_ok() {
        #[expect(
            clippy::let_underscore_must_use,
            reason = "with a marker that stays, the next process refuses the PIN and says why"
        )]
        let _ = fs::remove_file(config.login_marker_path());
    }
    outcome
}

fn notify(state: &str) {
    if let Err(error) = service_manager::notify(state) {
        tracing::warn!(%error, state, "cannot notify the service manager");
    }
}

/// Binds `config.socket` with mode 0600, or 0660 if other users are allowed. In that case the socket's group, which is
/// the process's own, decides who can connect, and `allow_users` decides who is served.
///
/// # Errors
/// [`HsmError::AlreadyRunning`] when a live process listens there, [`HsmError::Io`].
fn bind(config: &Config) -> Result<LockedUnixListener, HsmError> {
    let mode = if config.allow_users.is_empty() {
        0o600
    } else {
        0o660
    };
    LockedUnixListener::bind(&config.socket, mode, Ok).map_err(bind_error)
}

/// Recreates the socket if somebody removed it.
fn renew(listener: &mut LockedUnixListener) -> Result<(), HsmError> {
    if listener.rebind_if_removed().map_err(bind_error)? {
        tracing::info!(socket = %listener.path().display(), "the socket was removed; recreating it");
    }
    Ok(())
}

fn bind_error(error: SocketBindError) -> HsmError {
    let (path, problem) = match error {
        SocketBindError::InUse(socket) => return HsmError::AlreadyRunning { socket },
        SocketBindError::NotASocket(path) | SocketBindError::OtherUser(path) => (
            path,
            "exists and is not a socket owned by this user, so it was not removed".to_owned(),
        ),
        SocketBindError::Lock { path, source } => (path, format!("cannot be locked: {source}")),
        SocketBindError::Io { path, source } => {
            (path, format!("cannot listen on the socket: {source}"))
        }
    };
    HsmError::Io { path, problem }
}

/// Logs in on a separate thread. The channel closes when the attempt ends.
fn log_in_in_background(token: Pkcs11Token<'static>) -> Result<mpsc::Receiver<()>, HsmError> {
    let (running, ended) = mpsc::channel();
    let log_in = move || {
        if let Err(error) = token.ping() {
            tracing::error!(%error, remedy = error.remedy(), "the token is not available; will retry on each request");
        }
        drop((token, running));
    };

    let spawned = std::thread::Builder::new()
        .name("first login".to_owned())
        .spawn(log_in);
    spawned.map(|_| ended).map_err(|e| HsmError::Io {
        path: "dta hsm".into(),
        problem: format!("cannot start a thread: {e}"),
    })
}

/// The PIN and opened keys pass through this process. Keep them out of core files, and away from debuggers run by the
/// same user.
fn forbid_core_dumps() -> Result<(), HsmError> {
    use rustix::process::{DumpableBehavior, Resource, Rlimit, set_dumpable_behavior, setrlimit};

    let nothing = Rlimit {
        current: Some(0),
        maximum: Some(0),
    };
    let forbidden = setrlimit(Resource::Core, nothing)
        .and_then(|()| set_dumpable_behavior(DumpableBehavior::NotDumpable));
    forbidden.map_err(|e| HsmError::Io {
        path: "dta hsm".into(),
        problem: format!("cannot disable core dumps: {e}"),
    })
}

fn accept(listener: &UnixListener, connections: &Arc<HsmConnectionSet>) {
    match listener.accept() {
        Ok((stream, _)) => HsmConnectionSet::serve(connections, stream),
        Err(e) if e.kind() == std::io::ErrorKind::WouldBlock => {}
        Err(e) => {
            tracing::error!(error = %e, "cannot accept a connection");
            // Out of file descriptors: wait for some to be freed instead of spinning.
            std::thread::sleep(Duration::from_millis(100));
        }
    }
}

/// The shutdown signal. It fires when one of its descriptors becomes readable or is closed at the other end.
#[derive(Debug)]
pub struct HsmShutdownSignal {
    sources: Vec<OwnedFd>,
}

/// Triggers shutdown when dropped.
#[derive(Debug)]
pub struct ShutdownHandle {
    _other_end: UnixStream,
}

impl HsmShutdownSignal {
    /// Shuts down when the handle is dropped.
    ///
    /// # Errors
    /// [`HsmError::Io`] when the process is out of file descriptors.
    pub fn by_handle() -> Result<(Self, ShutdownHandle), HsmError> {
        let (ours, theirs) = pair()?;
        Ok((
            Self {
                sources: vec![ours.into()],
            },
            ShutdownHandle { _other_end: theirs },
        ))
    }

    /// Shuts down on SIGTERM or SIGINT.
    ///
    /// # Errors
    /// [`HsmError::Io`] when the handlers cannot be installed.
    pub fn on_signals() -> Result<Self, HsmError> {
        let mut sources = Vec::new();
        for signal in [signal_hook::consts::SIGTERM, signal_hook::consts::SIGINT] {
            let (ours, theirs) = pair()?;
            signal_hook::low_level::pipe::register(signal, theirs).map_err(|e| setup_error(&e))?;
            sources.push(ours.into());
        }
        Ok(Self { sources })
    }

    fn also_when_stdin_closes(&mut self) -> Result<(), HsmError> {
        self.sources.push(
            std::io::stdin()
                .as_fd()
                .try_clone_to_owned()
                .map_err(|e| setup_error(&e))?,
        );
        Ok(())
    }

    /// Returns true when `listener` has a connection or a short wait has passed, and false at shutdown.
    fn wait_for(&self, listener: BorrowedFd<'_>) -> bool {
        let mut all: Vec<PollFd<'_>> = self
            .sources
            .iter()
            .map(|fd| PollFd::new(fd, PollFlags::IN))
            .collect();
        all.push(PollFd::from_borrowed_fd(listener, PollFlags::IN));

        loop {
            match rustix::event::poll(&mut all, Some(&SOCKET_CHECK_INTERVAL)) {
                Ok(_) => {
                    return all[..self.sources.len()]
                        .iter()
                        .all(|fd| fd.revents().is_empty());
                }
                Err(rustix::io::Errno::INTR) => {}
                Err(e) => {
                    tracing::error!(error = %e, "cannot wait for connections");
                    return false;
                }
            }
        }
    }
}

fn pair() -> Result<(UnixStream, UnixStream), HsmError> {
    UnixStream::pair().map_err(|e| setup_error(&e))
}

fn setup_error(error: &std::io::Error) -> HsmError {
    HsmError::Io {
        path: "dta hsm".into(),
        problem: format!("cannot set up shutdown handling: {error}"),
    }
}
