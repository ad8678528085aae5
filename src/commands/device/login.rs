//! `dta device login`: a two-pass login across a socket.

use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;

use base::time::unix_seconds;
use base::{Error, ExitKind, Result};
use mpin::device::{DatedPermit, Device, DeviceError, LoginFactors};
use mpin::server::LoginVerdict;
use mpin::{ChallengeScalar, Day, ScalarError};
use thiserror::Error;

use super::fetch::ShareFetcher;
use super::files::DeviceFile;
use super::pin;
use super::test_server_protocol::{
    ChallengeResponse, DeviceHello, JsonLineError, JsonLineStream, TestServerReply, VERSION,
};
use crate::commands::request::MasterKeyArgs;

/// `dta device login`
#[derive(Debug, clap::Args)]
#[command(
    mut_arg("key", |flag| flag.requires("config").conflicts_with_all(["at", "new_pin_file"])),
    mut_arg("together", |flag| flag.requires("config").conflicts_with_all(["at", "new_pin_file"]))
)]
pub(crate) struct DeviceLoginArgs {
    /// The device file that `dta device enroll` created.
    #[arg(long, value_name = "FILE")]
    device: PathBuf,
    /// The test M-Pin server. Not needed for a device enrolled at a login service.
    #[arg(long, value_name = "ADDRESS", requires = "permit")]
    server: Option<SocketAddr>,
    /// Sign in to this application, as a browser does, and print its page.
    #[arg(long, value_name = "URL", conflicts_with = "server")]
    at: Option<url::Url>,
    /// The customer's configuration, to fetch today's time permit from every D-TA.
    #[arg(long, value_name = "FILE", group = "permit", requires = "server", conflicts_with_all = ["at", "new_pin_file"])]
    config: Option<PathBuf>,
    #[command(flatten)]
    key: MasterKeyArgs,
    /// Sign in without a time permit.
    #[arg(long, group = "permit", requires = "server", conflicts_with_all = ["at", "new_pin_file", "key", "together"])]
    no_permit: bool,
    /// Read the PIN from the first line of this file instead of asking for it.
    #[arg(long, value_name = "FILE")]
    pin_file: Option<PathBuf>,
    /// If the login service requires a new PIN after a key compromise, read that PIN from this file.
    #[arg(long, value_name = "FILE", conflicts_with = "server")]
    new_pin_file: Option<PathBuf>,
}

/// Logs in and prints the result.
pub(super) fn run(args: DeviceLoginArgs) -> Result {
    let Some(server) = args.server else {
        return super::portal_client::log_in(
            &args.device,
            args.at,
            args.pin_file.as_deref(),
            args.new_pin_file.as_deref(),
        );
    };

    let file = DeviceFile::read(&args.device)?;
    let day = Day::from_unix_seconds(unix_seconds());
    let permit = match &args.config {
        Some(config) => {
            Some(ShareFetcher::open(config, &args.key)?.time_permit(&file.identity(), day)?)
        }
        None => None,
    };

    let pin = pin::read(args.pin_file.as_deref())?;
    let identity = file.identity();
    let factors = LoginFactors {
        suite: file.suite(),
        identity: &identity,
        token: file.token(),
        pin: &pin,
    };
    let device = match &permit {
        Some(permit) => Device::with_permit(&factors, &DatedPermit { day, permit }),
        None => Device::without_permit(&factors),
    }
    .map_err(|error| Error::new(ExitKind::Failed, error))?;

    match log_in(server, &device, file.mpin_id())? {
        LoginVerdict::Accepted => {
            println!("accepted");
            Ok(())
        }
        LoginVerdict::BadPin => Err(Error::new(ExitKind::Refused, "refused: wrong PIN")
            .remedy_is("enter the correct PIN; if the PIN was correct, enrol the device again")),
    }
}

/// Runs the device's side of the protocol.
pub(super) fn log_in(
    server: SocketAddr,
    device: &Device,
    mpin_id: &[u8],
) -> Result<LoginVerdict, DeviceLoginError> {
    let stream = TcpStream::connect(server)
        .map_err(|source| DeviceLoginError::Connect { server, source })?;
    let mut lines = JsonLineStream::new(stream).map_err(JsonLineError::from)?;

    let login = device.begin().map_err(DeviceError::from)?;
    lines.send(&DeviceHello {
        version: VERSION,
        mpin_id: hex::encode(mpin_id),
        day: device.claim().day().map(Day::number),
        u: hex::encode(login.u().to_compressed()),
    })?;

    let (y, with_proof) = match receive(&mut lines)? {
        TestServerReply::Challenge { y } => (parse_challenge(&y)?, false),
        TestServerReply::ChallengeWithProof { y } => (parse_challenge(&y)?, true),
        _ => return Err(DeviceLoginError::Unexpected),
    };

    let proof = with_proof.then(|| hex::encode(login.proof(&y.to_be_bytes()).to_bytes()));
    lines.send(&ChallengeResponse {
        v: hex::encode(login.respond(&y)?.to_compressed()),
        proof,
    })?;

    match receive(&mut lines)? {
        TestServerReply::Accepted => Ok(LoginVerdict::Accepted),
        TestServerReply::BadPin => Ok(LoginVerdict::BadPin),
        _ => Err(DeviceLoginError::Unexpected),
    }
}

fn receive(lines: &mut JsonLineStream) -> Result<TestServerReply, DeviceLoginError> {
    match lines.receive()? {
        TestServerReply::Refused { reason, remedy } => {
            Err(DeviceLoginError::Refused { reason, remedy })
        }
        reply => Ok(reply),
    }
}

fn parse_challenge(text: &str) -> Result<ChallengeScalar, DeviceLoginError> {
    let mut bytes = [0; 32];
    hex::decode_to_slice(text, &mut bytes).map_err(|_| DeviceLoginError::Unexpected)?;
    Ok(ChallengeScalar::from_be_bytes(&bytes)?)
}

/// Why a login could not be completed.
#[derive(Debug, Error)]
pub(super) enum DeviceLoginError {
    #[error("cannot reach the M-Pin server at {server}")]
    Connect {
        server: SocketAddr,
        source: std::io::Error,
    },
    #[error("no answer from the M-Pin server")]
    Line(#[from] JsonLineError),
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

impl From<DeviceLoginError> for Error {
    fn from(error: DeviceLoginError) -> Self {
        let (exit, remedy) = match &error {
            DeviceLoginError::Connect { .. } => {
                let server =
                    "dta device server --server-share FILE, then pass its address to --server";
                (ExitKind::Failed, Some(server.to_owned()))
            }
            DeviceLoginError::Refused { remedy, .. } => (ExitKind::Refused, remedy.clone()),
            _ => (ExitKind::Failed, None),
        };
        Error::new(exit, error).with_remedy(remedy)
    }
}
