//! Fetches an authority's request to its holders over the operator socket, and submits shares.

use std::io::Write;
use std::path::Path;

use base::files::{self, Privacy};
use base::{Error, Exit, Result};
use cli_support::console;
use cli_support::output::{is_json, print_json};
use cli_support::socket::{SocketArgs, manifest_chain, problem_error};
use operator_protocol::armour::LONGEST_ARMOUR;
use operator_protocol::operator::{Op, SessionReply, ShareReply};
use operator_protocol::session::{Envelope, SessionPurpose, SessionRequest, SignedSession};
use quorum::Timestamp;
use serde_json::json;
use wire::{Problem, ProblemType};

/// Joins the open session, or opens one. Returns it with the manifests that authenticate the authority.
pub(crate) fn open_or_join(socket: &SocketArgs) -> Result<SessionRequest> {
    let first: Result<SessionReply, Problem> = socket.ask(Op::SessionGet {})?;
    let reply = match first {
        Err(problem) if problem.kind() == ProblemType::NotFound => {
            match socket.ask(open(None))? {
                // Another holder may have opened one at the same moment; otherwise the refusal stands.
                Err(conflict) if conflict.kind() == ProblemType::Conflict => {
                    socket.ask(Op::SessionGet {})?.or(Err(conflict))
                }
                opened => opened,
            }
        }
        found => found,
    };

    read(socket, reply.map_err(problem_error)?)
}

/// The open session with its manifests.
pub(crate) fn join(socket: &SocketArgs) -> Result<SessionRequest> {
    let reply = socket.ask(Op::SessionGet {})?;
    let none = |problem: Problem| {
        let absent = problem.kind() == ProblemType::NotFound;
        let error = problem_error(problem);
        if absent {
            error.remedy_is("open one with `dta session open`")
        } else {
            error
        }
    };
    read(socket, reply.map_err(none)?)
}

/// The operation that opens a session for unlocking.
pub(crate) fn open(minutes: Option<u16>) -> Op {
    let purpose = SessionPurpose::Unlock.as_str().to_owned();
    Op::SessionOpen { purpose, minutes }
}

/// Submits an answer to its session.
pub(crate) fn give(
    socket: &SocketArgs,
    session: &SignedSession,
    envelope: &Envelope,
) -> Result<Result<ShareReply, Problem>> {
    socket.ask(Op::ShareSubmit {
        session: Box::new(session.clone()),
        envelope: envelope.clone(),
    })
}

/// Combines a session reply and its manifests into a request.
pub(crate) fn read(socket: &SocketArgs, reply: SessionReply) -> Result<SessionRequest> {
    let session = reply.session;
    let chain = manifest_chain(socket)?;
    Ok(SessionRequest { session, chain })
}

/// Writes the request as text for remote holders, and prints the deadline for answers.
pub(crate) fn write_request_file(out: &Path, (armour, until): (&str, Timestamp)) -> Result {
    files::create(out, armour.as_bytes(), Privacy::Public)?;
    if is_json() {
        return print_json(&json!({ "request_file": out }));
    }
    println!("Wrote {}; answers must arrive by {until}", out.display());
    Ok(())
}

/// Prints lines for the holder on standard error, because standard output may carry the answer.
pub(crate) fn tell_lines(lines: &[String]) -> Result {
    let told = |line: &String| writeln!(std::io::stderr(), "{line}");
    let told = lines.iter().try_for_each(told);
    told.map_err(|error| Error::new(Exit::Failed, error))
}

/// Prints text for the holder on standard error, wrapped to the screen width.
pub(crate) fn tell(text: &str) -> Result {
    tell_lines(&console::wrapped("", text))
}

/// Reads a request that `dta session request` wrote.
pub(crate) fn read_request(path: &Path) -> Result<SessionRequest> {
    let request = SessionRequest::from_armour(&read_text(path)?)?;
    Ok(request)
}

/// The bytes of a text file, or of standard input for `-`.
pub(crate) fn read_text(path: &Path) -> Result<Vec<u8>> {
    use std::io::Read;
    if path.as_os_str() != "-" {
        return Ok(files::read(path, LONGEST_ARMOUR as u64)?.to_vec());
    }

    let mut text = Vec::new();
    std::io::stdin()
        .lock()
        .take(LONGEST_ARMOUR as u64 + 1)
        .read_to_end(&mut text)
        .map_err(|error| Error::new(Exit::Failed, error))?;
    Ok(text)
}
