//! Fetches an authority's request to its holders over the operator socket, and submits shares.

use std::io::Write;
use std::path::Path;

use ceremony::approval::SignedApproval;
use ceremony::armour::LONGEST_ARMOUR;
use ceremony::files::{self, Privacy};
use ceremony::reshare::{ChangeRequest, SignedProposal};
use ceremony::room::console;
use ceremony::session::{Envelope, SessionPurpose, SessionRequest, SignedSession};
use quorum::Timestamp;
use serde_json::json;
use wire::{Problem, ProblemType};

use crate::cli::socket::{SocketArgs, manifest_chain, problem_error};
use crate::operator::{Op, SessionReply, ShareReply};
use crate::term::{CliError, CliResult, Exit, print_json};

/// Joins the open session, or opens one. Returns it with the manifests that authenticate the authority.
pub(super) fn open_or_join(socket: &SocketArgs) -> CliResult<SessionRequest> {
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
pub(super) fn join(socket: &SocketArgs) -> CliResult<SessionRequest> {
    let reply = socket.ask(Op::SessionGet {})?;
    let none = |problem: Problem| {
        let absent = problem.kind() == ProblemType::NotFound;
        let error = problem_error(problem);
        if absent {
            error.with_remedy(Some("open one with `dta session open`"))
        } else {
            error
        }
    };
    read(socket, reply.map_err(none)?)
}

/// The operation that opens a session for unlocking.
pub(super) fn open(minutes: Option<u16>) -> Op {
    let purpose = SessionPurpose::Unlock.as_str().to_owned();
    Op::SessionOpen { purpose, minutes }
}

/// Submits an answer to its session.
pub(super) fn give(
    socket: &SocketArgs,
    session: &SignedSession,
    envelope: &Envelope,
) -> CliResult<Result<ShareReply, Problem>> {
    socket.ask(Op::ShareSubmit {
        session: Box::new(session.clone()),
        envelope: envelope.clone(),
    })
}

/// Combines a session reply and its manifests into a request.
pub(super) fn read(socket: &SocketArgs, reply: SessionReply) -> CliResult<SessionRequest> {
    let session = reply.session;
    let chain = manifest_chain(socket)?;
    Ok(SessionRequest { session, chain })
}

/// An authority's request for a reshare or a change of HSMs, as received over the operator socket.
pub(super) struct Asking<'a> {
    pub(super) session: &'a SignedSession,
    pub(super) proposal: &'a SignedProposal,
    pub(super) plan: &'a str,
    pub(super) approvals: &'a [SignedApproval],
    pub(super) shares: &'a [String],
}

/// Builds the request for holders, with the authority's verified manifests.
pub(super) fn request_from(socket: &SocketArgs, asking: Asking<'_>) -> CliResult<ChangeRequest> {
    Ok(ChangeRequest {
        session: asking.session.clone(),
        proposal: asking.proposal.clone(),
        chain: manifest_chain(socket)?,
        plan: asking.plan.to_owned(),
        approvals: asking.approvals.to_vec(),
        shares: asking.shares.to_vec(),
    })
}

/// Writes the request as text for remote holders, and prints the deadline for answers.
pub(super) fn write_request_file(
    out: &Path,
    (armour, until): (&str, Timestamp),
    json: bool,
) -> CliResult {
    files::create(out, armour.as_bytes(), Privacy::Public)?;
    if json {
        return print_json(&json!({ "request_file": out }));
    }
    println!("Wrote {}; answers must arrive by {until}", out.display());
    Ok(())
}

/// Asks the person at the terminal to confirm what is on the screen.
pub(super) fn agree() -> CliResult {
    if console::ask_yes("Continue?")? {
        return Ok(());
    }
    Err(CliError::new(Exit::Refused, "you did not answer"))
}

/// Prints lines for the holder on standard error, because standard output may carry the answer.
pub(super) fn tell_lines(lines: &[String]) -> CliResult {
    let told = |line: &String| writeln!(std::io::stderr(), "{line}");
    let told = lines.iter().try_for_each(told);
    told.map_err(|error| CliError::new(Exit::Failed, error))
}

/// Prints text for the holder on standard error, wrapped to the screen width.
pub(super) fn tell(text: &str) -> CliResult {
    tell_lines(&console::wrapped("", text))
}

/// Reads a request that `dta session request` wrote.
pub(super) fn read_request(path: &Path) -> CliResult<SessionRequest> {
    let request = SessionRequest::from_armour(&read_text(path)?)?;
    Ok(request)
}

/// The bytes of a text file, or of standard input for `-`.
pub(super) fn read_text(path: &Path) -> CliResult<Vec<u8>> {
    use std::io::Read;
    if path.as_os_str() != "-" {
        return Ok(files::read(path, LONGEST_ARMOUR as u64)?.to_vec());
    }
    let mut text = Vec::new();
    std::io::stdin()
        .lock()
        .take(LONGEST_ARMOUR as u64 + 1)
        .read_to_end(&mut text)
        .map_err(|error| CliError::new(Exit::Failed, error))?;
    Ok(text)
}
