//! The client's end of the operator socket: one request, one reply, then the connection closes.

use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use base::{Error, ExitKind, Result, release};
use operator_protocol::operator::{
    MAX_REPLY_LEN, ManifestChainReply, OperatorOp, OperatorSocketReply, OperatorSocketRequest,
    StatusReport,
};
use quorum::{ManifestChain, SignedManifest};
use rustix::net::{self, AddressFamily, SocketAddrUnix, SocketFlags, SocketType};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use thiserror::Error;
use wire::{Problem, ProblemType};

use crate::{BY_PATH_HEADING, Instance, InstanceArgs, InstanceKind, ServerRole};

/// The operator socket of a D-TA whose files lie in `/etc/dta` itself.
const NAMELESS_SOCKET: &str = "/run/dta/operator.sock";
/// Names the socket, unless the command line names an instance or a socket.
const SOCKET_VARIABLE: &str = "DTA_SOCKET";

/// Longer than any operation takes with a slow HSM behind it.
const TIMEOUT: Duration = Duration::from_secs(90);

/// Status must return within 3 seconds. The authority's own HSM timeout is shorter than this.
const STATUS_TIMEOUT: Duration = Duration::from_millis(2_700);

// How a command finds a running authority. A doc comment would become that command's help.
#[derive(Clone, Debug, clap::Args)]
pub struct OperatorSocketArgs {
    #[command(flatten)]
    pub instance: InstanceArgs,
    /// The authority's operator socket [default: $DTA_SOCKET].
    #[arg(long, value_name = "PATH", conflicts_with_all = ["InstanceArgs", "root"], help_heading = BY_PATH_HEADING)]
    socket: Option<PathBuf>,
    /// Set once the authority has reported a version that this command works with.
    #[arg(skip)]
    is_supported: OnceLock<()>,
}

impl OperatorSocketArgs {
    pub fn from_path(socket: PathBuf) -> Self {
        Self {
            instance: InstanceArgs::default(),
            socket: Some(socket),
            is_supported: OnceLock::new(),
        }
    }

    pub fn from_instance(instance: InstanceArgs) -> Self {
        Self {
            instance,
            socket: None,
            is_supported: OnceLock::new(),
        }
    }

    /// Whether the command line names an instance or a socket.
    pub fn is_given(&self) -> bool {
        self.instance.is_given() || self.socket.is_some()
    }

    /// The socket that takes the place of an instance: the one from the flag, the one from the variable, or the socket
    /// of an authority which runs without a name.
    pub fn direct_path(&self) -> Option<PathBuf> {
        if self.is_given() {
            return self.socket.clone();
        }
        let named = std::env::var_os(SOCKET_VARIABLE).filter(|path| !path.is_empty());
        let nameless = || Some(PathBuf::from(NAMELESS_SOCKET)).filter(|path| path.exists());
        named.map(PathBuf::from).or_else(nameless)
    }

    /// The operator socket of the D-TA that the command line means.
    pub fn path(&self) -> Result<PathBuf> {
        if let Some(path) = self.direct_path() {
            return Ok(path);
        }

        match self.instance.find(InstanceKind::Dta) {
            Ok(instance) => Ok(instance.operator_socket()),
            Err(error) if self.instance.is_given() => Err(error),
            // Monitors read exit code 1 as "no authority answers".
            Err(error) => Err(error.with_exit(ExitKind::Failed)),
        }
    }

    /// The instance of that D-TA. `None` for one that setup has not laid out.
    pub fn instance(&self) -> Result<Option<Instance>> {
        let socket = self.path()?;
        let is_it = |instance: &Instance| {
            instance.is_named()
                && instance.has_role(ServerRole::Authority)
                && instance.operator_socket() == socket
        };
        // A caller who was given only the socket need not be allowed to read /etc/dta.
        let all = Instance::all(&self.instance.root).unwrap_or_default();
        let found = all.into_iter().find(is_it);
        Ok(found.or_else(|| Instance::from_operator_socket(&socket)))
    }

    /// Asks the authority to do `op` and reads its reply.
    pub fn call<T: DeserializeOwned>(&self, op: OperatorOp) -> Result<T> {
        self.try_call(op)?.map_err(problem_error)
    }

    /// Uses a short timeout, in case the authority is frozen.
    pub fn status(&self) -> Result<StatusReport> {
        self.request(&self.path()?, OperatorOp::Status {}, STATUS_TIMEOUT)?
            .result
            .map_err(problem_error)
    }

    /// Like [`OperatorSocketArgs::call`], but returns the authority's refusal for the caller to inspect.
    pub fn try_call<T: DeserializeOwned>(&self, op: OperatorOp) -> Result<Result<T, Problem>> {
        Ok(self.request(&self.path()?, op, TIMEOUT)?.result)
    }

    /// Like [`OperatorSocketArgs::call`], for an operation that changes which shares or HSMs are valid. If the authority exits
    /// before answering, `unsure` tells the operator how to check the outcome and what to keep until then.
    pub fn commit<T: DeserializeOwned>(&self, op: OperatorOp, unsure: String) -> Result<T> {
        match self.request(&self.path()?, op, TIMEOUT) {
            Ok(reply) => reply.result.map_err(problem_error),
            Err(error @ (OperatorSocketError::Connect { .. } | OperatorSocketError::Outdated)) => {
                Err(error.into())
            }
            Err(_) => {
                let message =
                    "the authority did not answer, so the change may or may not have been made";
                Err(Error::new(ExitKind::Failed, message).remedy_is(unsure))
            }
        }
    }

    /// Sends `op`, unless the authority is too old for this command. Only a status has the authority's version, so a command
    /// asks for one before its first operation.
    fn request<T: DeserializeOwned>(
        &self,
        path: &Path,
        op: OperatorOp,
        timeout: Duration,
    ) -> Result<OperatorSocketReply<T>, OperatorSocketError> {
        #[derive(Deserialize)]
        struct VersionOnly {
            version: String,
        }

        let is_status = matches!(op, OperatorOp::Status {});
        if is_status || self.is_supported.get().is_none() {
            let status = exchange(path, OperatorOp::Status {}, timeout)?;
            let Ok(VersionOnly { version }) = parse_reply(&status)?.result else {
                return parse_reply(&status);
            };
            if !release::is_supported_peer(&version) {
                return Err(OperatorSocketError::Outdated);
            }

            self.is_supported.get_or_init(|| ());
            if is_status {
                return parse_reply(&status);
            }
        }

        parse_reply(&exchange(path, op, timeout)?)
    }
}

/// The user id with which the person who runs this command has logged in. `sudo` and `su` do not change it.
///
/// `None` where nobody has logged in, as under a timer, and on a system that keeps no login uid.
pub fn login_uid() -> Option<u32> {
    parse_login_uid(&std::fs::read_to_string("/proc/self/loginuid").ok()?)
}

fn parse_login_uid(text: &str) -> Option<u32> {
    // Linux prints -1 as an unsigned number if the id is unset, or unknown in this user namespace.
    text.trim().parse().ok().filter(|uid| *uid != u32::MAX)
}

/// The authority's manifests, verified.
pub fn manifest_chain(socket: &OperatorSocketArgs) -> Result<ManifestChain> {
    let reply: ManifestChainReply = socket.call(OperatorOp::ManifestChain {})?;
    verify_chain(reply.chain)
}

/// Verifies the manifests that an authority sent.
pub fn verify_chain(manifests: Vec<SignedManifest>) -> Result<ManifestChain> {
    ManifestChain::verify(manifests).map_err(|error| {
        Error::new(ExitKind::Refused, error)
            .remedy_is("do not answer; this authority cannot prove who its holders are")
    })
}

#[derive(Debug, Error)]
enum OperatorSocketError {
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
    TimedOut(PathBuf),
    #[error("the authority sent an invalid reply")]
    InvalidReply(Problem),
    #[error("the authority is too old")]
    Outdated,
}

impl From<OperatorSocketError> for Error {
    fn from(error: OperatorSocketError) -> Self {
        let remedy = match &error {
            OperatorSocketError::TimedOut(_) => {
                "the authority is frozen or overloaded: check its state with `ps`, and check its disks. A restart seals the authority"
            }
            OperatorSocketError::Connect { .. } => {
                "check that `dta authority` is running, and that you may use that socket; `dta doctor` shows details"
            }
            OperatorSocketError::Broken { .. } => "check the log of `dta authority`",
            OperatorSocketError::Closed(_) => {
                "run this command as the authority's user or as root, or add this user to `operator_users`"
            }
            OperatorSocketError::InvalidReply(problem) => {
                let remedy = "use the same version of dta as the authority";
                return problem_error(problem.clone()).remedy_is(remedy);
            }
            OperatorSocketError::Outdated => return release::outdated_peer("the authority"),
        };

        Self::new(ExitKind::Failed, error).remedy_is(remedy)
    }
}

/// Converts the authority's refusal into a terminal error with the matching exit code.
pub fn problem_error(problem: Problem) -> Error {
    let exit = match problem.kind() {
        ProblemType::Sealed => ExitKind::Sealed,
        ProblemType::HsmUnavailable => ExitKind::Hsm,
        ProblemType::AuditUnavailable => ExitKind::AuditBlocked,
        ProblemType::Conflict => ExitKind::Conflict,
        kind if kind.is_failure() => ExitKind::Failed,
        _ => ExitKind::Refused,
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

/// A refused share, with its documented verdict and the reason.
#[derive(Debug, thiserror::Error)]
#[error("share refused, {verdict}: {why}")]
pub struct ShareRefused {
    pub verdict: String,
    why: String,
}

pub fn share_refused(verdict: &str, why: impl std::fmt::Display) -> Error {
    let refusal = ShareRefused {
        verdict: verdict.to_owned(),
        why: why.to_string(),
    };
    Error::new(ExitKind::Refused, refusal)
}

fn parse_reply<T: DeserializeOwned>(
    line: &[u8],
) -> Result<OperatorSocketReply<T>, OperatorSocketError> {
    OperatorSocketReply::parse(line).map_err(OperatorSocketError::InvalidReply)
}

/// Sends `op`, and returns the line of its reply.
fn exchange(
    path: &Path,
    op: OperatorOp,
    timeout: Duration,
) -> Result<Vec<u8>, OperatorSocketError> {
    let request = OperatorSocketRequest {
        id: 1,
        op,
        login_uid: login_uid(),
    };
    let broken = |source: std::io::Error| match source.kind() {
        ErrorKind::WouldBlock => OperatorSocketError::TimedOut(path.to_owned()),
        _ => OperatorSocketError::Broken {
            path: path.to_owned(),
            source,
        },
    };

    let mut stream = connect(path, timeout).map_err(|source| OperatorSocketError::Connect {
        path: path.to_owned(),
        source,
    })?;

    // A refused peer sees a closed connection, on either the write or the read.
    let sent = stream.write_all(&request.to_line());
    let mut line = Vec::new();
    let read = BufReader::new(stream.take(MAX_REPLY_LEN as u64 + 1)).read_until(b'\n', &mut line);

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
        return Err(OperatorSocketError::Closed(path.to_owned()));
    }

    read.map_err(broken)?;
    Ok(line)
}

/// Connecting needs a timeout too: it blocks once a frozen process's backlog is full.
fn connect(path: &Path, timeout: Duration) -> std::io::Result<UnixStream> {
    let stream = UnixStream::from(net::socket_with(
        AddressFamily::UNIX,
        SocketType::STREAM,
        SocketFlags::CLOEXEC,
        None,
    )?);

    stream.set_write_timeout(Some(timeout))?;
    stream.set_read_timeout(Some(timeout))?;
    net::connect(&stream, &SocketAddrUnix::new(path)?)?;
    Ok(stream)
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixListener;

    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_login_uid_that_is_not_set_is_not_claimed() {
        let read = ["1001", "0", "4294967295", ""].map(parse_login_uid);
        assert_eq!(read, [Some(1001), Some(0), None, None]);
    }

    /// Tells an authority of this version twice to lock. Returns the second result, and the operations that arrived.
    fn lock_twice(version: &'static str) -> (Result<Value>, Vec<OperatorOp>) {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("operator.sock");
        let listener = UnixListener::bind(&path).unwrap();

        let (arrived, operations) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let mut stream = stream.unwrap();
                let mut line = String::new();
                BufReader::new(&stream).read_line(&mut line).unwrap();
                let request = OperatorSocketRequest::parse(line.as_bytes()).unwrap();
                arrived.send(request.op).unwrap();

                let result = Ok(json!({ "version": version }));
                let reply = OperatorSocketReply { id: 1, result };
                stream.write_all(&reply.to_line()).unwrap();
            }
        });

        let socket = OperatorSocketArgs::from_path(path);
        let [_, second] = [(); 2].map(|()| socket.commit(OperatorOp::Lock {}, String::new()));
        (second, operations.try_iter().collect())
    }

    #[test]
    fn an_authority_before_the_oldest_peer_is_refused_and_gets_no_operation() {
        let (result, operations) = lock_twice("0.9.0");
        let error = result.unwrap_err();
        assert_eq!(
            error.to_string(),
            "the authority runs a release before 0.10.0, which this release cannot work with"
        );
        assert!(
            error
                .remedy()
                .unwrap()
                .starts_with("install release 0.10.0")
        );
        assert_eq!(operations, [OperatorOp::Status {}, OperatorOp::Status {}]);
    }

    #[test]
    fn a_supported_authority_is_asked_for_its_version_once() {
        let (result, operations) = lock_twice("0.10.0");
        result.unwrap();
        assert_eq!(
            operations,
            [
                OperatorOp::Status {},
                OperatorOp::Lock {},
                OperatorOp::Lock {}
            ]
        );
    }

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
