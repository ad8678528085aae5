//! Fetches an authority's request to its holders over the operator socket, and submits shares.

use std::io::Write;
use std::path::Path;

use base::files::{self, FileVisibility};
use base::{Error, ExitKind, Result};
use cli_support::operator_client::{OperatorSocketArgs, manifest_chain, problem_error};
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io;
use operator_protocol::armour::MAX_ARMOUR_LEN;
use operator_protocol::operator::{OperatorOp, SessionReply, ShareSubmitReply};
use operator_protocol::session::{SessionPurpose, SessionRequest, ShareEnvelope, SignedSession};
use quorum::Timestamp;
use serde_json::json;
use wire::{Problem, ProblemType};

/// Joins the open session, or opens one. Returns it with the manifests that authenticate the authority.
pub(crate) fn open_or_join(socket: &OperatorSocketArgs) -> Result<SessionRequest> {
    open_or_join_for(socket, None)
}

/// Like [`open_or_join`]. A new session lasts for `minutes`, if that is given.
pub(super) fn open_or_join_for(
    socket: &OperatorSocketArgs,
    minutes: Option<u16>,
) -> Result<SessionRequest> {
    let first: Result<SessionReply, Problem> = socket.try_call(OperatorOp::SessionGet {})?;
    let reply = match first {
        Err(problem) if problem.kind() == ProblemType::NotFound => {
            match socket.try_call(open_op(minutes))? {
                // Another holder may have opened one at the same moment; otherwise the refusal stands.
                Err(conflict) if conflict.kind() == ProblemType::Conflict => socket
                    .try_call(OperatorOp::SessionGet {})?
                    .or(Err(conflict)),
                opened => opened,
            }
        }
        found => found,
    };

    complete_request(socket, reply.map_err(problem_error)?)
}

/// The open session with its manifests.
pub(crate) fn join(socket: &OperatorSocketArgs) -> Result<SessionRequest> {
    let reply = socket.try_call(OperatorOp::SessionGet {})?;
    let none = |problem: Problem| {
        let absent = problem.kind() == ProblemType::NotFound;
        let error = problem_error(problem);
        if absent {
            error.remedy_is("open one with `dta unlock --remote-holders`")
        } else {
            error
        }
    };
    complete_request(socket, reply.map_err(none)?)
}

/// The operation that opens a session for unlocking.
pub(crate) fn open_op(minutes: Option<u16>) -> OperatorOp {
    let purpose = SessionPurpose::Unlock.as_str().to_owned();
    OperatorOp::SessionOpen { purpose, minutes }
}

/// Submits an answer to its session.
pub(crate) fn submit_share(
    socket: &OperatorSocketArgs,
    session: &SignedSession,
    envelope: &ShareEnvelope,
) -> Result<Result<ShareSubmitReply, Problem>> {
    socket.try_call(OperatorOp::ShareSubmit {
        session: Box::new(session.clone()),
        envelope: envelope.clone(),
    })
}

/// Combines a session reply and its manifests into a request.
pub(crate) fn complete_request(
    socket: &OperatorSocketArgs,
    reply: SessionReply,
) -> Result<SessionRequest> {
    let session = reply.session;
    let chain = manifest_chain(socket)?;
    Ok(SessionRequest { session, chain })
}

/// Writes the request as text for remote holders, and prints the deadline for answers.
pub(crate) fn write_request_file(out: &Path, (armour, until): (&str, Timestamp)) -> Result {
    files::create(out, armour.as_bytes(), FileVisibility::Public)?;
    if is_json() {
        return print_json(&json!({ "request_file": out }));
    }
    println!("Wrote {}; answers must arrive by {until}", out.display());
    Ok(())
}

/// Prints lines for the holder on standard error, because standard output may carry the answer.
pub(crate) fn eprint_lines(lines: &[String]) -> Result {
    let written = |line: &String| writeln!(std::io::stderr(), "{line}");
    let written = lines.iter().try_for_each(written);
    written.map_err(|error| Error::new(ExitKind::Failed, error))
}

/// Prints text for the holder on standard error, wrapped to the screen width.
pub(crate) fn eprint_wrapped(text: &str) -> Result {
    eprint_lines(&terminal_io::wrap_lines("", text))
}

/// The bytes of a text file, or of standard input for `-`.
pub(crate) fn read_text(path: &Path) -> Result<Vec<u8>> {
    use std::io::Read;
    if path.as_os_str() != "-" {
        return Ok(files::read(path, MAX_ARMOUR_LEN as u64)?.to_vec());
    }

    let mut text = Vec::new();
    std::io::stdin()
        .lock()
        .take(MAX_ARMOUR_LEN as u64 + 1)
        .read_to_end(&mut text)
        .map_err(|error| Error::new(ExitKind::Failed, error))?;
    Ok(text)
}
