//! Holders who are elsewhere answer an open request through the current directory: the operator sends them the request
//! file, and puts their answers beside it.

use std::path::Path;

use base::Result;
use base::error::{conflict, error_chain, failed, refused};
use base::files::{self, FileVisibility, low_level};
use cli_support::terminal_io::{print_diagnostic, print_line, print_wrapped};
use holder::RequestToHolder;
use operator_protocol::armour::ArmourKind;
use operator_protocol::change::hsms::HsmChangeAnswer;
use operator_protocol::change::reshare::ReshareAnswer;
use operator_protocol::session::{SessionPurpose, SessionRequest, ShareEnvelope};
use operator_protocol::split_consent::SplitConsent;

use super::inbox::{Inbox, print_not_counted};
use super::{AwaitedHolder, OpenRequest};
use crate::unlock::fetch_request::read_text;

/// The remedy of a command that waits for answers.
pub(crate) const AWAIT_ANSWERS: &str =
    "put their answer files into this directory, and run the same command again";

/// Submits every answer in the current directory. Returns a line for each file that does not count.
pub(crate) fn submit_answers(open: &mut dyn OpenRequest) -> Result<Vec<String>> {
    let request = open.request();
    let kind = match request {
        RequestToHolder::Share(_) => ArmourKind::SessionAnswer,
        RequestToHolder::Reshare(_) => ArmourKind::ReshareAnswer,
        RequestToHolder::Hsms(..) => ArmourKind::HsmAnswer,
        RequestToHolder::Split(_) => ArmourKind::SplitAnswer,
    };
    let Inbox {
        received,
        mut not_counted,
    } = Inbox::read(Path::new("."), kind, Some(&request.session().session))?;

    for (file, text) in received {
        let name = file.display();
        let error = match is_new(open, &request, &text) {
            Ok(false) => continue,
            Ok(true) => match open.submit(&text) {
                Ok(()) => continue,
                Err(error) if open.is_about_one_answer(&error) => error,
                // A conflict can be a second one-time key, which means that somebody else may have the holder's key.
                Err(error) => return Err(error.context(format!("cannot submit {name}"))),
            },
            Err(error) => error,
        };
        not_counted.push(format!("{name}: {}", error_chain(&error)));
    }
    Ok(not_counted)
}

/// Whether the authority has yet to get this answer. Fails for one that is damaged, or belongs to another request.
fn is_new(open: &dyn OpenRequest, request: &RequestToHolder, text: &[u8]) -> Result<bool> {
    let (session, is_new) = match request {
        // The authority refuses a repeated share. It ignores every other repeated answer.
        RequestToHolder::Share(_) => {
            let answer = ShareEnvelope::from_armour(text)?;
            let roster = request.chain().current().unlock.roster();
            let is_known = roster.iter().any(|holder| holder.name == answer.holder);
            let is_awaited =
                AwaitedHolder::names(&open.awaited()).contains(&answer.holder.as_str());
            (answer.session, is_awaited || !is_known)
        }
        RequestToHolder::Reshare(_) => (ReshareAnswer::from_armour(text)?.session, true),
        RequestToHolder::Hsms(..) => (HsmChangeAnswer::from_armour(text)?.session, true),
        RequestToHolder::Split(_) => (SplitConsent::from_armour(text)?.session, true),
    };

    if session != request.session().session.session {
        return Err(refused(
            "it answers an earlier request, or that of another D-TA",
        ));
    }
    Ok(is_new)
}

/// One run of an unlock or a drill: keeps `request` in `request_file`, and submits the answers. If more are needed, it
/// names the files that did not count, and says what to send to the holders.
pub(crate) fn exchange(
    open: &mut dyn OpenRequest,
    request: &SessionRequest,
    request_file: &Path,
) -> Result {
    // Until a request has been written, answers to others are left from earlier sessions, and are nobody's mistake.
    let is_sent = request_file.exists();
    if write_request(request_file, &request.to_armour())?.is_some() {
        print_diagnostic(
            "note: ",
            "the earlier request has ended, so every holder must answer the new one.",
        );
    }

    let not_counted = submit_answers(open)?;
    if !open.awaited().is_empty() {
        if is_sent {
            print_not_counted(&not_counted);
        }
        print_next_step(request, request_file);
    }
    Ok(())
}

/// `None` if there is no such file. Refuses a file that is not a request, because somebody else wrote it.
pub(crate) fn read_request(file: &Path) -> Result<Option<RequestToHolder>> {
    if file.symlink_metadata().is_err() {
        return Ok(None);
    }

    let request = read_text(file).and_then(|text| RequestToHolder::parse(&text));
    request.map(Some).map_err(|_| {
        conflict(format!(
            "{} exists, but is not a request to the holders",
            file.display()
        ))
        .remedy_is("rename that file, and run the same command again")
    })
}

/// Brings the request file up to date. Returns the request that it held, if that was of an earlier session.
pub(crate) fn write_request(file: &Path, text: &str) -> Result<Option<RequestToHolder>> {
    let earlier = read_request(file)?;
    if earlier.is_some() && read_text(file)? == text.as_bytes() {
        return Ok(None);
    }

    let session = RequestToHolder::parse(text.as_bytes())?
        .session()
        .session
        .session;
    files::replace(file, text.as_bytes(), FileVisibility::Public)?;
    Ok(earlier.filter(|earlier| earlier.session().session.session != session))
}

/// Removes the request of a session that is over, however it has ended.
pub fn remove_request(file: &Path) -> Result {
    if let Ok(Some(_)) = read_request(file) {
        low_level::remove_if_exists(file)
            .map_err(|error| failed(format!("cannot remove {}: {error}", file.display())))?;
    }
    Ok(())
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
