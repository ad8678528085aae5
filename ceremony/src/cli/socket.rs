//! The client's end of the operator socket: one request, one reply, then the connection closes.

use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::Duration;

use base::{Error, Exit, Result};
use control::operator::{MAX_REPLY, ManifestChainReply, Op, Reply, Request, StatusReport};
use quorum::{ManifestChain, SignedManifest};
use rustix::net::{self, AddressFamily, SocketAddrUnix, SocketFlags, SocketType};
use serde::de::DeserializeOwned;
use thiserror::Error;
use wire::{Problem, ProblemType};

use super::installed::installed;

/// The path of the operator socket, unless the command line or the environment overrides it.
const DEFAULT_SOCKET: &str = "/run/dta/operator.sock";
/// Overrides the socket's path, for a shell session on a machine with several D-TAs.
const SOCKET_VARIABLE: &str = "DTA_SOCKET";

/// Longer than any operation takes with a slow HSM behind it.
const TIMEOUT: Duration = Duration::from_secs(90);

/// Status must return within 3 seconds. The authority's own HSM timeout is shorter than this.
const STATUS_TIMEOUT: Duration = Duration::from_millis(2_700);

/// `--socket`, common to every command that talks to a running authority.
#[derive(Debug, clap::Args)]
pub struct SocketArgs {
    /// The authority's operator socket. Defaults to the variable DTA_SOCKET, or to the socket of the only installed
    /// D-TA.
    #[arg(long, value_name = "PATH", default_value_os_t = usual_socket())]
    pub socket: PathBuf,
}

/// The variable sets the default, not the value, so it does not conflict with flags that exclude `--socket`.
fn usual_socket() -> PathBuf {
    let named = std::env::var_os(SOCKET_VARIABLE).filter(|path| !path.is_empty());
    match (named, INSTALLED.as_slice()) {
        (Some(named), _) => named.into(),
        (None, [(_, only)]) if !Path::new(DEFAULT_SOCKET).exists() => only.clone(),
        (None, _) => DEFAULT_SOCKET.into(),
    }
}

/// Name and operator socket of each D-TA on this machine.
static INSTALLED: LazyLock<Vec<(String, PathBuf)>> = LazyLock::new(|| {
    let socket = |(name, directory): (String, PathBuf)| {
        let text = std::fs::read_to_string(directory.join("authority.toml"));
        if text
            .as_ref()
            .is_err_and(|error| error.kind() == ErrorKind::NotFound)
        {
            return None;
        }
        let named = || {
            Some(
                text.ok()?
                    .parse::<toml::Table>()
                    .ok()?
                    .get("operator_socket")?
                    .as_str()?
                    .into(),
            )
        };
        let socket = named().unwrap_or_else(|| format!("/run/dta/{name}/operator.sock").into());
        Some((name, socket))
    };
    installed(Path::new("/"))
        .into_iter()
        .filter_map(socket)
        .collect()
});

impl SocketArgs {
    /// Asks the authority to do `op` and reads its reply.
    pub fn call<T: DeserializeOwned>(&self, op: Op) -> Result<T> {
        self.ask(op)?.map_err(problem_error)
    }

    /// Uses a short timeout, in case the authority is frozen.
    pub fn status(&self) -> Result<StatusReport> {
        exchange(&self.socket, Op::Status {}, STATUS_TIMEOUT)?
            .result
            .map_err(problem_error)
    }

    /// Like [`SocketArgs::call`], but returns the authority's refusal for the caller to inspect.
    pub(crate) fn ask<T: DeserializeOwned>(&self, op: Op) -> Result<Result<T, Problem>> {
        Ok(exchange(&self.socket, op, TIMEOUT)?.result)
    }

    /// Like [`SocketArgs::call`], for an operation that changes which shares or HSMs are valid. If the authority exits
    /// before answering, `unsure` tells the operator how to check the outcome and what to keep until then.
    pub(crate) fn commit<T: DeserializeOwned>(&self, op: Op, unsure: String) -> Result<T> {
        match exchange(&self.socket, op, TIMEOUT) {
            Ok(reply) => reply.result.map_err(problem_error),
            Err(error @ SocketError::Connect { .. }) => Err(error.into()),
            Err(_) => {
                let message =
                    "the authority did not answer, so the change may or may not have been made";
                Err(Error::new(Exit::Failed, message).remedy_is(unsure))
            }
        }
    }
}

/// The authority's manifests, verified.
pub fn manifest_chain(socket: &SocketArgs) -> Result<ManifestChain> {
    let reply: ManifestChainReply = socket.call(Op::ManifestChain {})?;
    verify_chain(reply.chain)
}

/// Verifies the manifests that an authority sent.
pub(crate) fn verify_chain(manifests: Vec<SignedManifest>) -> Result<ManifestChain> {
    ManifestChain::verify(manifests).map_err(|error| {
        Error::new(Exit::Refused, error)
            .remedy_is("do not answer; this authority cannot prove who its holders are")
    })
}

#[derive(Debug, Error)]
enum SocketError {
    #[error("cannot reach the authority on {}", path.display())]
    Connect {
        path: PathBuf,
        source: std::io::Error,
    },
    #[error("the authority on {} did not answer", path.display())]
    Broken {
        path: PathBuf,
        source: std::io::Error,
    },
    #[error("the authority closed the connection: this user may not use {}", .0.display())]
    Closed(PathBuf),
    #[error("the authority on {} did not answer in time", .0.display())]
    Silent(PathBuf),
    #[error("the authority sent an invalid reply")]
    NoReply(Problem),
}

impl From<SocketError> for Error {
    fn from(error: SocketError) -> Self {
        let remedy = match &error {
            SocketError::Connect { path, .. }
                if path == Path::new(DEFAULT_SOCKET) && INSTALLED.len() > 1 =>
            {
                let (names, flags): (Vec<_>, Vec<_>) = INSTALLED
                    .iter()
                    .map(|(name, socket)| (name.as_str(), format!("--socket {}", socket.display())))
                    .unzip();
                let what = format!("this machine has several D-TAs: {}", names.join(", "));
                return Self::new(Exit::Failed, what).remedy_is(flags.join(" or "));
            }
            SocketError::Silent(_) => {
                "the authority is frozen or overloaded: check its state with `ps`, and check its disks. A restart seals it"
            }
            SocketError::Connect { .. } => {
                "check that `dta authority` is running, and pass its `operator_socket` with --socket"
            }
            SocketError::Broken { .. } => "check the log of `dta authority`",
            SocketError::Closed(_) => {
                "run this command as the authority's user or as root, or add this user to `operator_users`"
            }
            SocketError::NoReply(problem) => {
                let remedy = "use the same version of dta as the authority";
                return problem_error(problem.clone()).remedy_is(remedy);
            }
        };
        Self::new(Exit::Failed, error).remedy_is(remedy)
    }
}

/// Converts the authority's refusal into a terminal error with the matching exit code.
pub(crate) fn problem_error(problem: Problem) -> Error {
    let exit = match problem.kind() {
        ProblemType::Sealed => Exit::Sealed,
        ProblemType::HsmUnavailable => Exit::Hsm,
        ProblemType::AuditUnavailable => Exit::AuditBlocked,
        ProblemType::Conflict => Exit::Conflict,
        kind if kind.is_failure() => Exit::Failed,
        _ => Exit::Refused,
    };
    let remedy = remedy_of(&problem);
    match problem
        .extension("verdict")
        .and_then(|verdict| verdict.as_str())
    {
        Some(verdict) => share_refused(verdict, problem.detail()),
        None => Error::new(exit, problem),
    }
    .with_remedy(remedy)
}

/// The authority's own remedy, or else the one for the problem type. The remedy for `NotFound` is written for API
/// callers, so it is replaced.
fn remedy_of(problem: &Problem) -> Option<String> {
    let own = problem.extension("remedy").and_then(|own| own.as_str());
    let of_type = match problem.kind() {
        ProblemType::NotFound => {
            Some("check the name you passed; `dta status` and `dta customer list` show what exists")
        }
        _ => problem.remedy(),
    };
    own.or(of_type).map(str::to_owned)
}

/// The error for a refused share, with its documented verdict and the reason.
pub(crate) fn share_refused(verdict: &str, why: impl std::fmt::Display) -> Error {
    Error::new(Exit::Refused, format!("share refused, {verdict}: {why}"))
}

fn exchange<T: DeserializeOwned>(
    path: &Path,
    op: Op,
    patience: Duration,
) -> Result<Reply<T>, SocketError> {
    let broken = |source: std::io::Error| match source.kind() {
        ErrorKind::WouldBlock => SocketError::Silent(path.to_owned()),
        _ => SocketError::Broken {
            path: path.to_owned(),
            source,
        },
    };
    let mut stream = connect(path, patience).map_err(|source| SocketError::Connect {
        path: path.to_owned(),
        source,
    })?;
    // A refused peer sees a closed connection, on either the write or the read.
    let sent = stream.write_all(&Request { id: 1, op }.to_line());
    let mut line = Vec::new();
    let read = BufReader::new(stream.take(MAX_REPLY as u64 + 1)).read_until(b'\n', &mut line);
    let is_closed = |error: &std::io::Error| {
        matches!(
            error.kind(),
            ErrorKind::BrokenPipe | ErrorKind::ConnectionReset
        )
    };
    if line.is_empty()
        && (sent.as_ref().is_err_and(is_closed)
            || read.as_ref().is_err_and(is_closed)
            || matches!(read, Ok(0)))
    {
        return Err(SocketError::Closed(path.to_owned()));
    }
    read.map_err(broken)?;
    Reply::parse(&line).map_err(SocketError::NoReply)
}

/// Connecting needs a timeout too: it blocks once a frozen process's backlog is full.
fn connect(path: &Path, patience: Duration) -> std::io::Result<UnixStream> {
    let stream = UnixStream::from(net::socket_with(
        AddressFamily::UNIX,
        SocketType::STREAM,
        SocketFlags::CLOEXEC,
        None,
    )?);
    stream.set_write_timeout(Some(patience))?;
    stream.set_read_timeout(Some(patience))?;
    net::connect(&stream, &SocketAddrUnix::new(path)?)?;
    Ok(stream)
}
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn what_an_operator_did_not_find_is_not_looked_for_in_the_api() {
        let problem = || Problem::new(ProblemType::NotFound, "no reshare is open");
        let said = remedy_of(&problem()).unwrap();
        assert!(
            said.contains("`dta status`") && !said.contains("api.md"),
            "{said}"
        );
        let own = problem().with("remedy", "open one".into());
        assert_eq!(remedy_of(&own).unwrap(), "open one");
        let sealed = Problem::new(ProblemType::Sealed, "sealed");
        assert_eq!(remedy_of(&sealed).unwrap(), ProblemType::Sealed.remedy());
    }
}
