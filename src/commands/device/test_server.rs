//! `dta device server`: a test M-Pin server on loopback.

use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;

use base::time::unix_seconds;
use base::{Error, ExitKind, Result};
use mpin::server::{LoginError, LoginVerdict, MpinVerifier, PermitPolicy};
use mpin::{
    Day, DecodeError, Identity, IdentityClaim, KnowledgeProof, LoginPoint, ServerShare, Suite,
};
use thiserror::Error;

use super::test_server_protocol::{
    ChallengeResponse, DeviceHello, JsonLineError, JsonLineStream, TestServerReply, VERSION,
};
use super::{files, format_mpin_id};

/// `dta device server`
#[derive(Debug, clap::Args)]
pub(crate) struct TestServerArgs {
    /// The combined server share from `dta request server-share`: 192 hexadecimal digits.
    #[arg(long, value_name = "FILE")]
    server_share: PathBuf,
    /// The loopback address to listen on. Port 0 picks a free port and prints it.
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:0")]
    listen: SocketAddr,
    /// The suite of the customer's key: RO, NU or MILAGRO.
    #[arg(long, default_value = "RO")]
    suite: Suite,
    /// Refuse sign-ins without today's time permit.
    #[arg(long)]
    require_permit: bool,
    /// Require the device's identity proof (proof of x), which stops one user from testing guesses at another user's
    /// PIN.
    #[arg(long)]
    require_proof: bool,
}

/// Runs the server until it is killed.
pub(super) fn run(args: TestServerArgs) -> Result {
    // This server counts no attempts, so anybody who reaches it can guess a stolen token's PIN.
    if !args.listen.ip().is_loopback() {
        let message = format!(
            "a test server listens on loopback only, not on {}",
            args.listen
        );
        return Err(Error::new(ExitKind::Usage, message).remedy_is("--listen 127.0.0.1:0"));
    }

    let policy = match args.require_permit {
        true => PermitPolicy::Required,
        false => PermitPolicy::NotRequired,
    };
    let share = files::read_server_share(&args.server_share)?;
    if let Err(error) = base::files::check_secret_permissions(&args.server_share) {
        cli_support::terminal_io::print_diagnostic("warning: ", &error.to_string());
    }

    let listener =
        TcpListener::bind(args.listen).map_err(|error| Error::new(ExitKind::Failed, error))?;
    let address = listener
        .local_addr()
        .map_err(|error| Error::new(ExitKind::Failed, error))?;
    let mut server = TestServer::new(share, policy, args.suite);
    server.require_proof = args.require_proof;
    println!("listening on {address}");

    for stream in listener.incoming() {
        let outcome = stream
            .map_err(JsonLineError::from)
            .map_err(TestServerRefusal::from);
        match outcome.and_then(|stream| server.serve(stream)) {
            Ok((mpin_id, LoginVerdict::Accepted)) => {
                println!("accepted: {mpin_id}")
            }
            Ok((mpin_id, LoginVerdict::BadPin)) => {
                println!("refused: wrong PIN: {mpin_id}")
            }
            Err(refusal) => println!("refused: {}", refusal.full_message()),
        }
    }
    Ok(())
}

/// A verifier and the details it needs about its customer key.
pub(super) struct TestServer {
    verifier: MpinVerifier,
    suite: Suite,
    pub(super) require_proof: bool,
}

impl TestServer {
    pub(super) fn new(share: ServerShare, policy: PermitPolicy, suite: Suite) -> Self {
        Self {
            verifier: MpinVerifier::new(share, policy),
            suite,
            require_proof: false,
        }
    }

    /// Serves one login, and returns who tried and the result.
    pub(super) fn serve(
        &self,
        stream: TcpStream,
    ) -> Result<(String, LoginVerdict), TestServerRefusal> {
        let mut lines = JsonLineStream::new(stream).map_err(JsonLineError::from)?;
        let outcome = self.log_in(&mut lines);
        if let Err(refusal) = &outcome {
            // The device may have disconnected. The caller reports the refusal either way.
            let _ = lines.send(&TestServerReply::Refused {
                reason: refusal.full_message(),
                remedy: refusal.remedy().map(str::to_owned),
            });
        }
        outcome
    }

    fn log_in(
        &self,
        lines: &mut JsonLineStream,
    ) -> Result<(String, LoginVerdict), TestServerRefusal> {
        let hello: DeviceHello = lines.receive()?;
        if hello.version != VERSION {
            return Err(TestServerRefusal::Version(hello.version));
        }

        let mpin_id = hex::decode(&hello.mpin_id).map_err(|_| TestServerRefusal::Hex("mpin_id"))?;
        let identity = Identity::of_mpin_id(&mpin_id);
        let claim: IdentityClaim = match hello.day {
            Some(day) => IdentityClaim::with_permit(self.suite, &identity, Day::new(day)),
            None => IdentityClaim::without_permit(self.suite, &identity),
        };

        let today = Day::from_unix_seconds(unix_seconds());
        let pending = self
            .verifier
            .open(&claim, today, parse_point("u", &hello.u)?)?;
        let y = pending.challenge().to_be_bytes();
        lines.send(&match self.require_proof {
            true => TestServerReply::ChallengeWithProof { y: hex::encode(y) },
            false => TestServerReply::Challenge { y: hex::encode(y) },
        })?;

        let answer: ChallengeResponse = lines.receive()?;
        match &answer.proof {
            Some(text) => {
                pending.check_proof(&parse_proof(text).ok_or(LoginError::BadProof)?, &y)?
            }
            None if self.require_proof => return Err(LoginError::ProofRequired.into()),
            None => {}
        }

        let outcome = self
            .verifier
            .finish_unproven(pending, &parse_point("v", &answer.v)?);
        lines.send(match outcome {
            LoginVerdict::Accepted => &TestServerReply::Accepted,
            LoginVerdict::BadPin => &TestServerReply::BadPin,
        })?;
        Ok((format_mpin_id(&mpin_id), outcome))
    }
}

fn parse_proof(text: &str) -> Option<KnowledgeProof> {
    KnowledgeProof::from_bytes(&hex::decode(text).ok()?).ok()
}

fn parse_point(field: &'static str, text: &str) -> Result<LoginPoint, TestServerRefusal> {
    let bytes = hex::decode(text).map_err(|_| TestServerRefusal::Hex(field))?;
    LoginPoint::from_compressed(&bytes).map_err(|source| TestServerRefusal::Point { field, source })
}

/// Why a login was refused before its PIN was checked.
#[derive(Debug, Error)]
pub(super) enum TestServerRefusal {
    #[error("no valid sign-in message was received")]
    Line(#[from] JsonLineError),
    #[error("sign-in protocol version {0} is not supported, expected {VERSION}")]
    Version(u8),
    #[error("{0} is not hexadecimal")]
    Hex(&'static str),
    #[error("{field} is not a valid point for a sign-in")]
    Point {
        field: &'static str,
        source: DecodeError,
    },
    #[error(transparent)]
    Login(#[from] LoginError),
}

impl TestServerRefusal {
    fn remedy(&self) -> Option<&'static str> {
        match self {
            TestServerRefusal::Login(error) => error.remedy(),
            _ => None,
        }
    }

    /// The message with its cause, on one line.
    pub(super) fn full_message(&self) -> String {
        match std::error::Error::source(self) {
            Some(cause) => format!("{self}: {cause}"),
            None => self.to_string(),
        }
    }
}
