//! An unlock by remote holders, in as many runs of a guided command as they need. It takes the steps of `dta session`.

use std::path::Path;

use base::error::{conflict, error_chain, failed};
use base::files::{self, FileVisibility, low_level};
use base::{Error, Result};
use cli_support::operator_client::{OperatorSocketArgs, problem_error};
use cli_support::output::{self, AwaitedParty};
use cli_support::terminal_io::{print_diagnostic, print_line, print_wrapped};
use operator_protocol::armour::ArmourKind;
use operator_protocol::operator::{AuthorityState, OperatorOp, StatusReport};
use operator_protocol::session::{SessionAnswerError, SessionRequest, ShareEnvelope};
use serde_json::json;

use super::fetch_request;
use crate::change::driver::MAX_OPEN_MINUTES;
use crate::change::reshare::{has_no_block, received_files, unreadable_answers};

/// Opens a session unless one is open, keeps its request in `request_file`, and submits the answers in the current
/// directory. Succeeds once the D-TA is unlocked.
pub fn unlock(socket: &OperatorSocketArgs, request_file: &Path) -> Result {
    let request = open_for_a_day(socket)?;
    write_request(request_file, &request)?;

    let mut not_counted = unreadable_answers(ArmourKind::SessionAnswer, &request.session.session)?;
    for (file, text) in received_files()? {
        let why = match ShareEnvelope::from_armour(&text) {
            Err(SessionAnswerError::Armour(error)) if has_no_block(&error) => continue,
            Err(error) => error_chain(&error),
            Ok(answer) if answer.session != request.session.session.session => {
                "it answers an earlier request, or that of another D-TA".to_owned()
            }
            Ok(answer) if has_answered(&socket.status()?, answer.holder.as_str()) => continue,
            Ok(answer) => match fetch_request::submit_share(socket, &request.session, &answer)? {
                Ok(reply) if reply.status.state == AuthorityState::Unlocked => return Ok(()),
                Ok(_) => continue,
                Err(problem) => error_chain(&problem_error(problem)),
            },
        };
        not_counted.push(format!("{}: {why}", file.display()));
    }

    for line in &not_counted {
        print_diagnostic("not counted: ", line);
    }
    print_next_step(&request, request_file);
    let details =
        json!({ "request_file": request_file, "expires": request.session.session.expires });
    Err(waiting_error(&socket.status()?, details)
        .remedy_is("put their answer files into this directory, and run the same command again"))
}

/// Removes the request of an unlock that is over, however it has ended.
pub fn remove_request(file: &Path) -> Result {
    if read_request(file).is_some() {
        low_level::remove_if_exists(file)
            .map_err(|error| failed(format!("cannot remove {}: {error}", file.display())))?;
    }
    Ok(())
}

/// The error of a guided command that waits for the holders' shares. `details` are further members of its JSON.
#[must_use]
pub fn waiting_error(status: &StatusReport, details: serde_json::Value) -> Error {
    let mut missing = status.set.holders.clone();
    missing.retain(|holder| !has_answered(status, holder));

    let message = format!(
        "the D-TA is sealed: it has {} of {} shares, and is waiting for {}",
        status.accepted.len(),
        status.set.m,
        missing.join(", ")
    );
    output::waiting(AwaitedParty::Holders, &missing, details, message)
}

/// `dta unlock` opens a session for a few minutes, which would end before the holders have read their mail.
fn open_for_a_day(socket: &OperatorSocketArgs) -> Result<SessionRequest> {
    let request = fetch_request::open_or_join_for(socket, Some(MAX_OPEN_MINUTES))?;
    let session = &request.session.session;
    let seconds = (session.expires.unix_seconds()).saturating_sub(session.created.unix_seconds());
    let lifetime = u16::try_from(seconds.div_ceil(60)).unwrap_or(u16::MAX);
    if lifetime >= MAX_OPEN_MINUTES {
        return Ok(request);
    }

    let minutes = Some(MAX_OPEN_MINUTES - lifetime);
    fetch_request::complete_request(socket, socket.call(OperatorOp::SessionExtend { minutes })?)
}

fn has_answered(status: &StatusReport, holder: &str) -> bool {
    // The last share stays to be sent again if the HSM was down when it arrived.
    let is_complete = status.accepted.len() >= usize::from(status.set.m);
    !is_complete && status.accepted.iter().any(|share| share.holder == holder)
}

fn read_request(file: &Path) -> Option<SessionRequest> {
    SessionRequest::from_armour(&fetch_request::read_text(file).ok()?).ok()
}

fn write_request(file: &Path, request: &SessionRequest) -> Result {
    match read_request(file) {
        Some(earlier) if earlier.session == request.session => return Ok(()),
        Some(earlier) if earlier.session.session.session != request.session.session.session => {
            print_diagnostic(
                "note: ",
                "the earlier request has ended, so every holder must answer the new one.",
            );
        }
        None if file.symlink_metadata().is_ok() => {
            let message = format!("{} exists, but is not an unlock's request", file.display());
            return Err(
                conflict(message).remedy_is("rename that file, and run the same command again")
            );
        }
        Some(_) | None => {}
    }
    Ok(files::replace(
        file,
        request.to_armour().as_bytes(),
        FileVisibility::Public,
    )?)
}

fn print_next_step(request: &SessionRequest, file: &Path) {
    let session = &request.session.session;
    let shown = file.display();
    print_wrapped(
        "Next: ",
        &format!(
            "send {shown} to the holders. Tell them that it is for an unlock, and that they must answer by {}. Each \
             opens it in dta-holder.html, or runs:",
            session.expires
        ),
    );
    print_line(&format!("  dta answer {shown}"));

    if let Some(restore) = session.restored_from {
        print_wrapped(
            "",
            "Call them, say why the D-TA was restored, and read out the backup's fingerprint. Their screens show it too.",
        );
        cli_support::fingerprint::print_hash("backup", restore.backup.as_bytes());
    }
}
