//! The security officer (SO): the token user who sets PINs and cannot use keys.
//!
//! PKCS#11 allows one login per application, as either officer or user. So [`SecurityOfficer`] starts a short-lived `dta hsm`
//! process, separate from the one that serves the authority. They talk over a socket pair. One end is the child's
//! standard input, and the child exits when the other end closes.
//!
//! Real HSMs erase themselves after a few wrong SO PINs. So this module uses the last attempt only if the caller
//! explicitly accepts the risk. It never tries the same wrong PIN twice, repeats a request, or chooses a token by label
//! alone. If a request is lost, the error says that the outcome is unknown.

mod capability_check;
mod protocol;
mod serve;

use std::ffi::OsString;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use self::protocol::{SecurityOfficerReply, SecurityOfficerRequest};
use crate::child_process::{forward_stderr, read_stderr, service_command, stop};
use crate::pin::HsmPin;
use hsm_client::HsmError;
use hsm_client::protocol::{HsmTransportError, receive, send};
use hsm_client::types::{HsmTokenId, LastPinAttemptPolicy, SecurityOfficerInfo};

pub(crate) use self::serve::serve;

/// Set to `security-officer` in the environment of the process that [`SecurityOfficer`] starts.
pub(crate) const ROLE_VARIABLE: &str = "DTA_HSM_ROLE";
pub(crate) const ROLE: &str = "security-officer";

const START_TIMEOUT: Duration = Duration::from_secs(15);
/// Setting a PIN on a network HSM can be slow.
const REPLY_TIMEOUT: Duration = Duration::from_secs(60);

/// The security officer's process for one token. Stopped on drop.
#[derive(Debug)]
pub struct SecurityOfficer {
    process: Child,
    stream: UnixStream,
    token: HsmTokenId,
}

impl SecurityOfficer {
    /// Starts `exe hsm --config FILE` for `token`, using the module that the file names. `environment` is added to the
    /// inherited environment; never put a secret there.
    ///
    /// # Errors
    /// [`HsmError::CannotStart`] with what the process wrote to standard error;
    /// [`HsmError::NoSuchToken`], [`HsmError::AmbiguousToken`].
    pub fn spawn(
        exe: &Path,
        config: &Path,
        token: &HsmTokenId,
        environment: &[(OsString, OsString)],
    ) -> Result<Self, HsmError> {
        let (mut command, _directory) = service_command(&std::env::temp_dir(), exe, config)?;
        command.envs(environment.iter().map(|(name, value)| (name, value)));
        Self::launch(command, token)
    }

    /// Runs `command`, which starts `dta hsm`, in the officer's role.
    pub(crate) fn launch(mut command: Command, token: &HsmTokenId) -> Result<Self, HsmError> {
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

        match receive::<SecurityOfficerReply>(&stream, Instant::now() + START_TIMEOUT)
            .map(|frame| frame.head)
        {
            Ok(SecurityOfficerReply::Hello { .. }) => forward_stderr(&mut process),
            Ok(SecurityOfficerReply::Failed { error }) => {
                stop(&mut process);
                return Err(error);
            }
            other => {
                drop(stream);
                stop(&mut process);
                let stderr = read_stderr(&mut process);
                let silent = || format!("it sent no greeting ({other:?})");
                return Err(cannot(if stderr.is_empty() { silent() } else { stderr }));
            }
        }

        let mut officer = Self {
            process,
            stream,
            token: token.clone(),
        };
        officer.pin_info()?;
        Ok(officer)
    }

    pub fn token(&self) -> &HsmTokenId {
        &self.token
    }

    pub fn id(&self) -> u32 {
        self.process.id()
    }

    /// What the token reports about its PINs. Needs no login and costs no attempt.
    ///
    /// # Errors
    /// If the token cannot be reached.
    pub fn pin_info(&mut self) -> Result<SecurityOfficerInfo, HsmError> {
        let token = self.token.clone();
        match self.call(&SecurityOfficerRequest::Look { token }, &[])?.0 {
            SecurityOfficerReply::Officer { info } => Ok(info),
            other => Err(unexpected(&other)),
        }
    }

    /// The value of a public data object, which anybody may have written.
    ///
    /// # Errors
    /// [`HsmError::KeyMissing`] when there is none.
    pub fn get_note(&mut self, label: &str) -> Result<Vec<u8>, HsmError> {
        let request = SecurityOfficerRequest::Note {
            token: self.token.clone(),
            label: label.parse()?,
        };
        match self.call(&request, &[])? {
            (SecurityOfficerReply::Bytes {}, value) => Ok(value),
            (other, _) => Err(unexpected(&other)),
        }
    }

    /// Tries `pin` once. The login lasts until the session is dropped. To only check a PIN, drop the session at once.
    ///
    /// # Errors
    /// [`HsmError::WrongSoPin`] costs one attempt. [`HsmError::SoFinalTry`], [`HsmError::SoPinLocked`],
    /// [`HsmError::OfficerUnsupported`] and [`HsmError::OfficerBlocked`] cost none. After [`HsmError::OfficerLost`],
    /// the cost is unknown.
    pub fn log_in(
        &mut self,
        pin: &HsmPin,
        last_attempt: LastPinAttemptPolicy,
    ) -> Result<SecurityOfficerSession<'_>, HsmError> {
        let token = self.token.clone();
        self.execute(
            &SecurityOfficerRequest::LogIn {
                token,
                last_try: last_attempt,
            },
            pin.as_bytes(),
        )?;
        Ok(SecurityOfficerSession { officer: self })
    }

    /// Tries a user PIN once, the way `dta hsm` will.
    pub fn check_user_pin(&mut self, pin: &HsmPin) -> Result<(), HsmError> {
        let token = self.token.clone();
        self.execute(
            &SecurityOfficerRequest::CheckUserPin { token },
            pin.as_bytes(),
        )
    }

    fn execute(&mut self, request: &SecurityOfficerRequest, body: &[u8]) -> Result<(), HsmError> {
        match self.call(request, body)?.0 {
            SecurityOfficerReply::Done {} => Ok(()),
            other => Err(unexpected(&other)),
        }
    }

    /// Sends one request and reads the reply. Never retries.
    fn call(
        &mut self,
        request: &SecurityOfficerRequest,
        body: &[u8],
    ) -> Result<(SecurityOfficerReply, Vec<u8>), HsmError> {
        let doing = request.description();
        let deadline = Instant::now() + REPLY_TIMEOUT;
        let lost = |broken| match broken {
            HsmTransportError::Invalid(error) => error,
            HsmTransportError::TimedOut => HsmError::timeout(doing, REPLY_TIMEOUT),
            HsmTransportError::Closed | HsmTransportError::Lost => HsmError::OfficerLost {
                doing: doing.to_owned(),
            },
        };

        send(&self.stream, request, body, deadline).map_err(lost)?;
        let frame = receive::<SecurityOfficerReply>(&self.stream, deadline).map_err(lost)?;
        match frame.head {
            SecurityOfficerReply::Failed { error } => Err(error),
            head => Ok((head, frame.body.as_bytes().to_vec())),
        }
    }
}

impl Drop for SecurityOfficer {
    fn drop(&mut self) {
        // This closes the child's standard input.
        #[expect(
            clippy::let_underscore_must_use,
            reason = "the socket may be closed already"
        )]
        let _ = self.stream.shutdown(std::net::Shutdown::Both);
        stop(&mut self.process);
    }
}

/// The officer, logged in. Logged out on drop.
#[derive(Debug)]
pub struct SecurityOfficerSession<'a> {
    officer: &'a mut SecurityOfficer,
}

impl SecurityOfficerSession<'_> {
    /// Tests every operation that an admin set needs, and leaves the PINs unchanged. The token must already have
    /// accepted the PIN in `pin_file`.
    ///
    /// # Errors
    /// [`HsmError::Unfit`] with everything that the token refused.
    pub fn test_admin_operations(self) -> Result<(), HsmError> {
        match self
            .officer
            .call(&SecurityOfficerRequest::TryDuties {}, &[])?
            .0
        {
            SecurityOfficerReply::Lacks { lacks } if lacks.is_empty() => Ok(()),
            SecurityOfficerReply::Lacks { lacks } => Err(HsmError::Unfit { lacks }),
            other => Err(unexpected(&other)),
        }
    }

    /// Resets the user's PIN (`C_InitPIN`). Keys are kept. A process that is logged in stays logged in until its
    /// session ends.
    ///
    /// # Errors
    /// [`HsmError::NewPinRefused`]: the old one is still in force.
    pub fn set_user_pin(&mut self, pin: &HsmPin) -> Result<(), HsmError> {
        self.officer
            .execute(&SecurityOfficerRequest::SetUserPin {}, pin.as_bytes())
    }

    /// Sets the officer's PIN (`C_SetPIN`), then logs out and in again with it.
    ///
    /// # Errors
    /// [`HsmError::NewPinRefused`]: the old one is still in force. [`HsmError::SoPinUnsure`]: the token
    /// reported a change but refuses the new PIN. After any other error, either PIN may be the valid one.
    pub fn set_so_pin(&mut self, pin: &HsmPin) -> Result<(), HsmError> {
        self.officer
            .execute(&SecurityOfficerRequest::SetSoPin {}, pin.as_bytes())
    }

    /// Creates or replaces the public data object with this label.
    ///
    /// # Errors
    /// [`HsmError::AlreadyExists`] when another kind of object has that label.
    pub fn put_note(&mut self, label: &str, value: &[u8]) -> Result<(), HsmError> {
        let label = label.parse()?;
        self.officer
            .execute(&SecurityOfficerRequest::PutNote { label }, value)
    }
}

impl Drop for SecurityOfficerSession<'_> {
    fn drop(&mut self) {
        #[expect(
            clippy::let_underscore_must_use,
            reason = "the process is about to exit, which ends the login"
        )]
        let _ = self
            .officer
            .execute(&SecurityOfficerRequest::LogOut {}, &[]);
    }
}

fn unexpected(reply: &SecurityOfficerReply) -> HsmError {
    HsmError::Protocol {
        problem: format!("the reply does not match the request: {reply:?}"),
    }
}
