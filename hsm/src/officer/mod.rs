//! The security officer (SO): the token user who sets PINs and cannot use keys.
//!
//! PKCS#11 allows one login per application, as either officer or user. So [`Officer`] starts a short-lived `dta hsm`
//! process, separate from the one that serves the authority. They talk over a socket pair. One end is the child's
//! standard input, and the child exits when the other end closes.
//!
//! Real HSMs erase themselves after a few wrong SO PINs. So this module uses the last attempt only if the caller
//! explicitly accepts the risk. It never tries the same wrong PIN twice, repeats a request, or chooses a token by label
//! alone. If a request is lost, the error says that the outcome is unknown.

mod fitness;
mod protocol;
mod serve;

use std::ffi::OsString;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use self::protocol::{Reply, Request};
use crate::child::{drain_errors, errors_of, like_the_service, stop};
use crate::pin::Pin;
use hsm_client::HsmError;
use hsm_client::protocol::{Broken, receive, send};
use hsm_client::types::{LastTry, OfficerInfo, TokenId};

pub(crate) use self::serve::serve;

/// Set to `security-officer` in the environment of the process that [`Officer`] starts.
pub(crate) const ROLE_VARIABLE: &str = "DTA_HSM_ROLE";
pub(crate) const ROLE: &str = "security-officer";

const READY_WITHIN: Duration = Duration::from_secs(15);
/// Setting a PIN on a network HSM can be slow.
const ANSWER_WITHIN: Duration = Duration::from_secs(60);

/// The security officer's process for one token. Stopped on drop.
#[derive(Debug)]
pub struct Officer {
    process: Child,
    stream: UnixStream,
    token: TokenId,
}

impl Officer {
    /// Starts `exe hsm --config FILE` for `token`, using the module that the file names. `environment` is added to the
    /// inherited environment; never put a secret there.
    ///
    /// # Errors
    /// [`HsmError::CannotStart`] with what the process wrote to standard error;
    /// [`HsmError::NoSuchToken`], [`HsmError::AmbiguousToken`].
    pub fn spawn(
        exe: &Path,
        config: &Path,
        token: &TokenId,
        environment: &[(OsString, OsString)],
    ) -> Result<Self, HsmError> {
        let (mut command, _directory) = like_the_service(&std::env::temp_dir(), exe, config)?;
        command.envs(environment.iter().map(|(name, value)| (name, value)));
        Self::launch(command, token)
    }

    /// Runs `command`, which starts `dta hsm`, in the officer's role.
    pub(crate) fn launch(mut command: Command, token: &TokenId) -> Result<Self, HsmError> {
        let program = PathBuf::from(command.get_program());
        let cannot = |problem: String| HsmError::CannotStart {
            program: program.clone(),
            problem,
        };

        let (stream, theirs) = UnixStream::pair().map_err(|e| cannot(e.to_string()))?;
        command
            .env(ROLE_VARIABLE, ROLE)
            .stdin(Stdio::from(OwnedFd::from(theirs)))
            .stdout(Stdio::null())
            .stderr(Stdio::piped());
        let mut process = command.spawn().map_err(|e| cannot(e.to_string()))?;
        // `command` still holds the child's end of the socket.
        drop(command);

        match receive::<Reply>(&stream, Instant::now() + READY_WITHIN).map(|frame| frame.head) {
            Ok(Reply::Hello { .. }) => drain_errors(&mut process),
            Ok(Reply::Failed { error }) => {
                stop(&mut process);
                return Err(error);
            }
            other => {
                drop(stream);
                stop(&mut process);
                let said = errors_of(&mut process);
                let silent = || format!("it sent no greeting ({other:?})");
                return Err(cannot(if said.is_empty() { silent() } else { said }));
            }
        }

        let mut officer = Self {
            process,
            stream,
            token: token.clone(),
        };
        officer.look()?;
        Ok(officer)
    }

    pub fn token(&self) -> &TokenId {
        &self.token
    }

    pub fn id(&self) -> u32 {
        self.process.id()
    }

    /// What the token reports about its PINs. Needs no login and costs no attempt.
    ///
    /// # Errors
    /// If the token cannot be reached.
    pub fn look(&mut self) -> Result<OfficerInfo, HsmError> {
        let token = self.token.clone();
        match self.ask(&Request::Look { token }, &[])?.0 {
            Reply::Officer { info } => Ok(info),
            other => Err(unexpected(&other)),
        }
    }

    /// The value of a public data object, which anybody may have written.
    ///
    /// # Errors
    /// [`HsmError::KeyMissing`] when there is none.
    pub fn note(&mut self, label: &str) -> Result<Vec<u8>, HsmError> {
        let request = Request::Note {
            token: self.token.clone(),
            label: label.parse()?,
        };
        match self.ask(&request, &[])? {
            (Reply::Bytes {}, value) => Ok(value),
            (other, _) => Err(unexpected(&other)),
        }
    }

    /// Tries `pin` once. The login lasts until the session is dropped. To only check a PIN, drop the session at once.
    ///
    /// # Errors
    /// [`HsmError::WrongSoPin`] costs one attempt. [`HsmError::SoFinalTry`], [`HsmError::SoPinLocked`],
    /// [`HsmError::OfficerUnsupported`] and [`HsmError::OfficerBlocked`] cost none. After [`HsmError::OfficerLost`],
    /// the cost is unknown.
    pub fn log_in(&mut self, pin: &Pin, last_try: LastTry) -> Result<OfficerSession<'_>, HsmError> {
        let token = self.token.clone();
        self.expect_done(&Request::LogIn { token, last_try }, pin.as_bytes())?;
        Ok(OfficerSession { officer: self })
    }

    /// Tries a user PIN once, the way `dta hsm` will.
    pub fn check_user_pin(&mut self, pin: &Pin) -> Result<(), HsmError> {
        let token = self.token.clone();
        self.expect_done(&Request::CheckUserPin { token }, pin.as_bytes())
    }

    fn expect_done(&mut self, request: &Request, body: &[u8]) -> Result<(), HsmError> {
        match self.ask(request, body)?.0 {
            Reply::Done {} => Ok(()),
            other => Err(unexpected(&other)),
        }
    }

    /// Sends one request and reads the reply. Never retries.
    fn ask(&mut self, request: &Request, body: &[u8]) -> Result<(Reply, Vec<u8>), HsmError> {
        let doing = request.doing();
        let deadline = Instant::now() + ANSWER_WITHIN;
        let lost = |broken| match broken {
            Broken::Invalid(error) => error,
            Broken::TimedOut => HsmError::timeout(doing, ANSWER_WITHIN),
            Broken::Closed | Broken::Lost => HsmError::OfficerLost {
                doing: doing.to_owned(),
            },
        };

        send(&self.stream, request, body, deadline).map_err(lost)?;
        let frame = receive::<Reply>(&self.stream, deadline).map_err(lost)?;
        match frame.head {
            Reply::Failed { error } => Err(error),
            head => Ok((head, frame.body.as_bytes().to_vec())),
        }
    }
}

impl Drop for Officer {
    fn drop(&mut self) {
        // This closes the child's standard input. It does not matter if the socket is already closed.
        let _ = self.stream.shutdown(std::net::Shutdown::Both);
        stop(&mut self.process);
    }
}

/// The officer, logged in. Logged out on drop.
#[derive(Debug)]
pub struct OfficerSession<'a> {
    officer: &'a mut Officer,
}

impl OfficerSession<'_> {
    /// Tests every operation that an admin set needs, and leaves the PINs unchanged. The token must already have
    /// accepted the PIN in `pin_file`.
    ///
    /// # Errors
    /// [`HsmError::Unfit`] with everything that the token refused.
    pub fn try_duties(self) -> Result<(), HsmError> {
        match self.officer.ask(&Request::TryDuties {}, &[])?.0 {
            Reply::Lacks { lacks } if lacks.is_empty() => Ok(()),
            Reply::Lacks { lacks } => Err(HsmError::Unfit { lacks }),
            other => Err(unexpected(&other)),
        }
    }

    /// Resets the user's PIN (`C_InitPIN`). Keys are kept. A process that is logged in stays logged in until its
    /// session ends.
    ///
    /// # Errors
    /// [`HsmError::NewPinRefused`]: the old one is still in force.
    pub fn set_user_pin(&mut self, pin: &Pin) -> Result<(), HsmError> {
        self.officer
            .expect_done(&Request::SetUserPin {}, pin.as_bytes())
    }

    /// Sets the officer's PIN (`C_SetPIN`), then logs out and in again with it.
    ///
    /// # Errors
    /// [`HsmError::NewPinRefused`]: the old one is still in force. [`HsmError::SoPinUnsure`]: the token
    /// reported a change but refuses the new PIN. After any other error, either PIN may be the valid one.
    pub fn set_so_pin(&mut self, pin: &Pin) -> Result<(), HsmError> {
        self.officer
            .expect_done(&Request::SetSoPin {}, pin.as_bytes())
    }

    /// Creates or replaces the public data object with this label.
    ///
    /// # Errors
    /// [`HsmError::AlreadyExists`] when another kind of object has that label.
    pub fn put_note(&mut self, label: &str, value: &[u8]) -> Result<(), HsmError> {
        let label = label.parse()?;
        self.officer.expect_done(&Request::PutNote { label }, value)
    }
}

impl Drop for OfficerSession<'_> {
    fn drop(&mut self) {
        // The process is about to exit anyway, which ends the login.
        let _ = self.officer.expect_done(&Request::LogOut {}, &[]);
    }
}

fn unexpected(reply: &Reply) -> HsmError {
    HsmError::Protocol {
        problem: format!("the reply does not match the request: {reply:?}"),
    }
}
