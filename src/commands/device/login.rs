//! `dta device login`: a two-pass login across a socket.

use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;

use base::time::unix_seconds;
use base::{Error, Exit, Result};
use mpin::device::{DatedPermit, Device, DeviceError, Factors};
use mpin::server::Login;
use mpin::{Challenge, Day, ScalarError};
use thiserror::Error;

use super::fetch::Dtas;
use super::files::DeviceFile;
use super::messages::{Answer, Hello, LineError, Lines, Reply, VERSION};
use super::pin;
use crate::commands::request::KeyChoice;

/// `dta device login`
#[derive(Debug, clap::Args)]
pub(crate) struct LoginArgs {
    /// The device file that `dta device enroll` created.
    #[arg(long, value_name = "FILE")]
    device: PathBuf,
    /// The test M-Pin server. Not needed for a device enrolled at a login service.
    #[arg(long, value_name = "ADDRESS", requires = "permit")]
    server: Option<SocketAddr>,
    /// Log in to this application, as a browser does, and print its page.
    #[arg(long, value_name = "URL", conflicts_with = "server")]
    at: Option<url::Url>,
    /// The customer's configuration, to fetch today's time permit from every D-TA.
    #[arg(long, value_name = "FILE", group = "permit", requires = "server")]
    config: Option<PathBuf>,
    #[command(flatten)]
    key: KeyChoice,
    /// Log in without a time permit.
    #[arg(long, group = "permit", requires = "server")]
    no_permit: bool,
    /// Read the PIN from the first line of this file instead of asking for it.
    #[arg(long, value_name = "FILE")]
    pin_file: Option<PathBuf>,
    /// If the login service demands a new PIN after a theft of its keys, read that PIN from this file.
    #[arg(long, value_name = "FILE", conflicts_with = "server")]
    new_pin_file: Option<PathBuf>,
}

/// Logs in and prints the result.
pub(super) fn run(args: LoginArgs) -> Result {
    let Some(server) = args.server else {
        return super::service::log_in(
            &args.device,
            args.at,
            args.pin_file.as_deref(),
            args.new_pin_file.as_deref(),
        );
    };

    let file = DeviceFile::read(&args.device)?;
    let day = Day::from_unix_seconds(unix_seconds());
    let permit = match &args.config {
        Some(config) => Some(Dtas::of(config, &args.key)?.time_permit(&file.identity(), day)?),
        None => None,
    };

    let pin = pin::read(args.pin_file.as_deref())?;
    let identity = file.identity();
    let factors = Factors {
        suite: file.suite(),
        identity: &identity,
        token: file.token(),
        pin: &pin,
    };
    let device = match &permit {
        Some(permit) => Device::with_permit(&factors, &DatedPermit { day, permit }),
        None => Device::without_permit(&factors),
    }
    .map_err(|error| Error::new(Exit::Failed, error))?;

    match log_in(server, &device, file.mpin_id())? {
        Login::Accepted => {
            println!("accepted");
            Ok(())
        }
        Login::BadPin => Err(Error::new(Exit::Refused, "refused: wrong PIN")
            .remedy_is("the right PIN; if it was right, enrol the device again")),
    }
}

/// Runs the device's side of the protocol.
pub(super) fn log_in(
    server: SocketAddr,
    device: &Device,
    mpin_id: &[u8],
) -> Result<Login, SessionError> {
    let stream =
        TcpStream::connect(server).map_err(|source| SessionError::Connect { server, source })?;
    let mut lines = Lines::new(stream).map_err(LineError::from)?;

    let login = device.begin().map_err(DeviceError::from)?;
    lines.send(&Hello {
        version: VERSION,
        mpin_id: hex::encode(mpin_id),
        day: device.claim().day().map(Day::number),
        u: hex::encode(login.u().to_compressed()),
    })?;

    let (y, with_proof) = match receive(&mut lines)? {
        Reply::Challenge { y } => (challenge(&y)?, false),
        Reply::ChallengeWithProof { y } => (challenge(&y)?, true),
        _ => return Err(SessionError::Unexpected),
    };

    let proof = with_proof.then(|| hex::encode(login.proof(&y.to_be_bytes()).to_bytes()));
    lines.send(&Answer {
        v: hex::encode(login.respond(&y)?.to_compressed()),
        proof,
    })?;

    match receive(&mut lines)? {
        Reply::Accepted => Ok(Login::Accepted),
        Reply::BadPin => Ok(Login::BadPin),
        _ => Err(SessionError::Unexpected),
    }
}

fn receive(lines: &mut Lines) -> Result<Reply, SessionError> {
    match lines.receive()? {
        Reply::Refused { reason, remedy } => Err(SessionError::Refused { reason, remedy }),
        reply => Ok(reply),
    }
}

fn challenge(text: &str) -> Result<Challenge, SessionError> {
    let mut bytes = [0; 32];
    hex::decode_to_slice(text, &mut bytes).map_err(|_| SessionError::Unexpected)?;
    Ok(Challenge::from_be_bytes(&bytes)?)
}

/// Why a login could not be completed.
#[derive(Debug, Error)]
pub(super) enum SessionError {
    #[error("cannot reach the M-Pin server at {server}")]
    Connect {
        server: SocketAddr,
        source: std::io::Error,
    },
    #[error("no answer from the M-Pin server")]
    Line(#[from] LineError),
    #[error("refused: {reason}")]
    Refused {
        reason: String,
        remedy: Option<String>,
    },
    #[error("the M-Pin server sent an unexpected message")]
    Unexpected,
    #[error("the M-Pin server's challenge is not a valid scalar")]
    Challenge(#[from] ScalarError),
    #[error("the device cannot answer the challenge")]
    Device(#[from] DeviceError),
}

impl From<SessionError> for Error {
    fn from(error: SessionError) -> Self {
        let (exit, remedy) = match &error {
            SessionError::Connect { .. } => {
                let server =
                    "dta device server --server-share FILE, then pass its address to --server";
                (Exit::Failed, Some(server.to_owned()))
            }
            SessionError::Refused { remedy, .. } => (Exit::Refused, remedy.clone()),
            _ => (Exit::Failed, None),
        };
        Error::new(exit, error).with_remedy(remedy)
    }
}
