//! How a guided unlock or drill reaches remote holders: through a request and their answers in the current directory.

use std::path::Path;

use base::Result;
use base::error::{conflict, error_chain, failed};
use base::files::{self, FileVisibility, low_level};
use cli_support::operator_client::problem_error;
use cli_support::terminal_io::{print_diagnostic, print_line, print_wrapped};
use operator_protocol::armour::ArmourKind;
use operator_protocol::session::{
    SessionAnswerError, SessionPurpose, SessionRequest, ShareEnvelope,
};
use wire::Problem;

use super::fetch_request;
use crate::change::reshare::{has_no_block, received_files, unreadable_answers};

/// The remedy of a command that waits for answers.
pub(crate) const AWAIT_ANSWERS: &str =
    "put their answer files into this directory, and run the same command again";

/// What has become of one answer.
pub(crate) enum AnswerOutcome<T> {
    /// It counts, perhaps since an earlier run, and more are needed.
    Counted,
    Refused(Problem),
    /// It was the last one that the session needed.
    Completed(T),
}

/// Keeps `request` in `request_file`, and gives each answer to `submit` until one completes the session. If none does,
/// it names the files that did not count, and says what to send to the holders.
pub(crate) fn exchange<T>(
    request: &SessionRequest,
    request_file: &Path,
    submit: &mut dyn FnMut(&ShareEnvelope) -> Result<AnswerOutcome<T>>,
) -> Result<Option<T>> {
    let session = &request.session.session;
    // Until a request has been written, answers to others are left from earlier sessions, and are nobody's mistake.
    let is_sent = request_file.exists();
    write_request(request_file, request)?;

    let mut not_counted = unreadable_answers(ArmourKind::SessionAnswer, session)?;
    for (file, text) in received_files()? {
        let why = match ShareEnvelope::from_armour(&text) {
            Err(SessionAnswerError::Armour(error)) if has_no_block(&error) => continue,
            Err(error) => error_chain(&error),
            Ok(answer) if answer.session != session.session => {
                "it answers an earlier request, or that of another D-TA".to_owned()
            }
            Ok(answer) => match submit(&answer)? {
                AnswerOutcome::Counted => continue,
                AnswerOutcome::Refused(problem) => error_chain(&problem_error(problem)),
                AnswerOutcome::Completed(result) => return Ok(Some(result)),
            },
        };
        not_counted.push(format!("{}: {why}", file.display()));
    }

    if is_sent {
        for line in &not_counted {
            print_diagnostic("not counted: ", line);
        }
    }
    print_next_step(request, request_file);
    Ok(None)
}

/// Removes the request of a session that is over, however it has ended.
pub fn remove_request(file: &Path) -> Result {
    if read_request(file).is_some() {
        low_level::remove_if_exists(file)
            .map_err(|error| failed(format!("cannot remove {}: {error}", file.display())))?;
    }
    Ok(())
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
            let message = format!(
                "{} exists, but is not a request to the holders",
                file.display()
            );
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
    let purpose = match session.purpose {
        SessionPurpose::Drill => "a drill",
        _ => "an unlock",
    };
    print_wrapped(
        "Next: ",
        &format!(
            "send {shown} to the holders. Tell them that it is for {purpose}, and that they must answer by {}. Each \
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
