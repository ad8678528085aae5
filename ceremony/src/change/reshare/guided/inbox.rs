//! The approvals and the holders' answers that the operator has put into the current directory.
//!
//! Anybody may have written these files. One that does not count is reported, and does not hold up the others.

use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use base::error::error_chain;
use base::text::NotPlainText;
use base::{ExitKind, Result, files};
use cli_support::instance_files::entries;
use cli_support::operator_client::OperatorSocketArgs;
use operator_protocol::approval::SignedApproval;
use operator_protocol::armour::{ArmourError, ArmourKind, MAX_ARMOUR_LEN};
use operator_protocol::change::ManifestChangeRequest;
use operator_protocol::change::reshare::{ReshareAnswer, ReshareAnswerError, ReshareTranscript};
use operator_protocol::plan::CeremonyPlan;
use operator_protocol::session::SessionDocument;
use quorum::Timestamp;
use zeroize::Zeroizing;

use crate::change::reshare::submit;
use crate::cli::approvals;
use crate::cli::current_set_plan::{self, toml_files_here};

/// Files with these extensions are secret, so they are not searched for answers.
const SECRET_EXTENSIONS: [&str; 3] = ["holder", "share", "key"];

/// Approvals, each with the path of its file.
type NamedApprovals = Vec<(String, SignedApproval)>;

/// The approvals of any plan, and a line for each file that is not a valid approval.
pub(super) fn read_approvals() -> Result<(NamedApprovals, Vec<String>)> {
    let mut found = Vec::new();
    let mut refused = Vec::new();
    for file in approvals::files_at(Path::new("."))? {
        let Some(file) = plain_name(&file) else {
            continue;
        };
        match approvals::read_one(&file) {
            Ok(approval) => found.push(approval),
            Err(error) => refused.push(error_chain(&error)),
        }
    }
    Ok((found, refused))
}

/// Leaves out the approvals of other plans in this directory, such as that of the initial key ceremony. They are records,
/// and not mistakes to report.
pub(super) fn drop_other_ceremonies(approvals: &mut NamedApprovals, plan: &CeremonyPlan) {
    for file in toml_files_here() {
        if let Some(other) =
            current_set_plan::read(&file).filter(|other| other.succeeds != plan.succeeds)
        {
            approvals.retain(|(_, signed)| signed.approval.plan != other.hash.0);
        }
    }
}

/// Submits every answer to `request`; the authority ignores a repeated one. Returns a line for each that does not count.
pub(super) fn submit_answers(
    socket: &OperatorSocketArgs,
    request: &ManifestChangeRequest,
) -> Result<Vec<String>> {
    let mut refused = unreadable_answers(ArmourKind::ReshareAnswer, &request.session.session)?;
    for (file, answer) in read_answers()? {
        let name = file.display();
        match answer {
            Err(error) => refused.push(format!("{name}: {}", error_chain(&error))),
            Ok(answer) if answer.session != request.session.session.session => {
                refused.push(format!(
                    "{name}: it answers an earlier request, or that of another D-TA"
                ));
            }
            Ok(answer) => match submit::submit(socket, &answer) {
                Ok(_) => {}
                Err(error) if error.exit() == ExitKind::Refused => {
                    refused.push(format!("{name}: {}", error_chain(&error)));
                }
                // A conflict can be a second one-time key, which means that somebody else may have the holder's key.
                Err(error) => return Err(error.context(format!("cannot submit {name}"))),
            },
        }
    }
    Ok(refused)
}

/// The approvals and answers that belong to this completed reshare.
pub(super) fn used_by(transcript: &ReshareTranscript) -> Result<Vec<PathBuf>> {
    let mut used = Vec::new();
    for (file, signed) in read_approvals()?.0 {
        if signed.approval.plan == transcript.plan {
            used.push(file.into());
        }
    }

    for (file, answer) in read_answers()? {
        if answer.is_ok_and(|answer| answer.session == transcript.session) {
            used.push(file);
        }
    }
    Ok(used)
}

/// Every file that has an answer to a reshare, whole or damaged. Holders and mail programs choose the names.
fn read_answers() -> Result<Vec<(PathBuf, Result<ReshareAnswer, ReshareAnswerError>)>> {
    let mut answers = Vec::new();
    for (file, text) in received_files()? {
        match ReshareAnswer::from_armour(&text) {
            Err(ReshareAnswerError::Armour(error)) if has_no_block(&error) => {}
            answer => answers.push((file, answer)),
        }
    }
    Ok(answers)
}

/// Whether a text has nothing that could be the block of the wanted answer.
pub(crate) fn has_no_block(error: &ArmourError) -> bool {
    matches!(
        error,
        ArmourError::NoBegin(_)
            | ArmourError::OtherKind { .. }
            | ArmourError::NotText(_)
            | ArmourError::TooLong(_)
    )
}

/// A line for each file that has no answer of this kind, although somebody has probably put it here as one.
pub(crate) fn unreadable_answers(
    kind: ArmourKind,
    session: &SessionDocument,
) -> Result<Vec<String>> {
    let paths = entries(Path::new("."))?;
    let mut lines = Vec::new();
    for path in paths.iter().filter(|path| !is_secret(path)) {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if let Some(reason) = why_unreadable(path, &name, kind, session) {
            lines.push(format!("{}: {reason}", name.replace(char::is_control, "?")));
        }
    }
    Ok(lines)
}

/// `None` for a received file with a block of this kind, and for one that does not look like an answer.
fn why_unreadable(
    path: &Path,
    name: &str,
    kind: ArmourKind,
    session: &SessionDocument,
) -> Option<String> {
    // The holders' tools put the beginning of the session's id into an answer's name.
    let is_named_so = name.to_lowercase().contains("answer")
        || name.contains(&format!("{:.8}", session.session.to_string()));
    if !path.is_file() {
        return is_named_so
            .then(|| "it is not a file; put the answers directly into this directory".to_owned());
    }

    let text = match files::read(path, MAX_ARMOUR_LEN as u64) {
        Ok(text) => text,
        Err(error) => return is_named_so.then(|| error_chain(&error)),
    };
    let error = match kind.read(&text) {
        Err(error) if has_no_block(&error) => error,
        _ => {
            return plain_name(path)
                .is_none()
                .then(|| "its name is hidden, or has a control character; rename it".to_owned());
        }
    };

    let is_answer = match &error {
        ArmourError::OtherKind { found, .. } => found.ends_with("answer"),
        // A compressed document does not show its text, so each one counts that has arrived since the request.
        ArmourError::NotText(NotPlainText::Document(_)) if is_newer(path, session.created) => true,
        _ => is_named_so || mentions_an_answer(&text),
    };
    let remedy = match &error {
        ArmourError::OtherKind { .. } => &format!(
            "ask that holder to answer the {}'s request",
            session.purpose
        ),
        _ => error.remedy().unwrap_or_default(),
    };
    is_answer.then(|| format!("{error} (try: {remedy})"))
}

/// Whether the bytes have the end of an answer's first or last line, in UTF-8 or UTF-16.
fn mentions_an_answer(bytes: &[u8]) -> bool {
    String::from_utf8_lossy(bytes)
        .replace('\0', "")
        .contains(" ANSWER-----")
}

fn is_newer(path: &Path, time: Timestamp) -> bool {
    let since = UNIX_EPOCH + Duration::from_secs(time.unix_seconds());
    path.metadata()
        .and_then(|it| it.modified())
        .is_ok_and(|modified| modified >= since)
}

fn is_secret(file: &Path) -> bool {
    file.extension()
        .is_some_and(|it| SECRET_EXTENSIONS.iter().any(|secret| it == *secret))
}

/// The files in the current directory that may be answers, each with its content.
pub(crate) fn received_files() -> Result<impl Iterator<Item = (PathBuf, Zeroizing<Vec<u8>>)>> {
    Ok(entries(Path::new("."))?.into_iter().filter_map(|path| {
        let file = plain_name(&path).filter(|file| !is_secret(file))?;
        let text = files::read(&file, MAX_ARMOUR_LEN as u64).ok()?;
        Some((file, text))
    }))
}

/// The name of a regular file. `None` for a hidden one, and for a name that would send control characters to the terminal.
fn plain_name(file: &Path) -> Option<PathBuf> {
    let name = file.file_name()?;
    let text = name.to_string_lossy();
    let is_plain = !text.starts_with('.') && !text.contains(char::is_control);
    (is_plain && file.is_file()).then(|| name.into())
}
