//! Finds the answers or the approvals that the operator has put into a directory.
//!
//! People and email programs choose the names, so a file counts by its content. Anybody may have written these files: one
//! that does not count is reported, and does not hold up the others.

use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use base::error::error_chain;
use base::text::NotPlainText;
use base::{Result, files};
use cli_support::terminal_io::print_diagnostic;
use operator_protocol::approval::SignedApproval;
use operator_protocol::armour::{ArmourError, ArmourKind, MAX_ARMOUR_LEN};
use operator_protocol::session::SessionDocument;
use quorum::Timestamp;

/// Files with these extensions are secret, so they are not read.
const SECRET_EXTENSIONS: [&str; 3] = ["holder", "share", "key"];

/// The documents of one kind in a directory.
pub(crate) struct Inbox {
    /// Each file that has such a document, whole or damaged, with its content.
    pub(crate) received: Vec<(PathBuf, Vec<u8>)>,
    /// A line for each file that has none, although somebody has probably put it there as one.
    pub(crate) not_counted: Vec<String>,
}

/// What is looked for.
struct WantedDocument<'a> {
    kind: ArmourKind,
    /// The session that answers belong to.
    session: Option<&'a SessionDocument>,
}

impl Inbox {
    pub(crate) fn read(
        directory: &Path,
        kind: ArmourKind,
        session: Option<&SessionDocument>,
    ) -> Result<Self> {
        let wanted = WantedDocument { kind, session };
        let mut inbox = Self {
            received: Vec::new(),
            not_counted: Vec::new(),
        };

        for path in cli_support::instance_files::entries(directory)? {
            let file = path.strip_prefix(".").unwrap_or(&path);
            match wanted.examine(&path) {
                Ok(Some(text)) => inbox.received.push((file.to_owned(), text)),
                Ok(None) => {}
                Err(reason) => {
                    // A file name must not send control characters to the terminal.
                    let name = file.to_string_lossy().replace(char::is_control, "?");
                    inbox.not_counted.push(format!("{name}: {reason}"));
                }
            }
        }
        Ok(inbox)
    }
}

pub(crate) fn print_not_counted(lines: &[String]) {
    for line in lines {
        print_diagnostic("not counted: ", line);
    }
}

impl WantedDocument<'_> {
    /// The file's content if it has the document, and `None` if it is about something else. The error says why a file
    /// that looks like the document is not one.
    fn examine(&self, path: &Path) -> Result<Option<Vec<u8>>, String> {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let is_secret = path
            .extension()
            .is_some_and(|it| SECRET_EXTENSIONS.iter().any(|secret| it == *secret));
        // macOS leaves `._NAME` beside each file on a USB stick.
        if is_secret || name.starts_with("._") {
            return Ok(None);
        }

        let is_named_so = self.is_named_so(&name);
        let unless_unrelated = |reason| if is_named_so { Err(reason) } else { Ok(None) };
        if !path.is_file() {
            return unless_unrelated(
                "it is not a file; put the files directly into this directory".to_owned(),
            );
        }
        let text = match files::read(path, MAX_ARMOUR_LEN as u64) {
            Ok(text) => text,
            Err(error) => return unless_unrelated(error_chain(&error)),
        };

        // Early releases wrote approvals as bare JSON.
        let is_bare = self.kind == ArmourKind::Approval && SignedApproval::parse(&text).is_ok();
        match self.kind.read(&text) {
            Err(error) if has_no_block(&error) && !is_bare => {
                match self.looks_meant(path, &text, &error, is_named_so) {
                    true => Err(self.describe(&error)),
                    false => Ok(None),
                }
            }
            _ if name.starts_with('.') || name.contains(char::is_control) => {
                Err("its name is hidden, or has a control character; rename it".to_owned())
            }
            _ => Ok(Some(text.to_vec())),
        }
    }

    fn is_named_so(&self, name: &str) -> bool {
        let name = name.to_lowercase();
        match self.session {
            // The holders' tools put the beginning of the session's id into an answer's name.
            Some(session) => {
                name.contains("answer")
                    || name.contains(&format!("{:.8}", session.session.to_string()))
            }
            None => self.kind == ArmourKind::Approval && name.contains(".approval"),
        }
    }

    /// Whether a file without the block was meant to have it. A request is no answer, whatever its name.
    fn looks_meant(
        &self,
        path: &Path,
        text: &[u8],
        error: &ArmourError,
        is_named_so: bool,
    ) -> bool {
        let is_approval = self.kind == ArmourKind::Approval;
        match (error, self.session) {
            // An answer that is older than the request is left from an earlier ceremony.
            (ArmourError::OtherKind { found, .. }, session) if !is_approval => {
                found.ends_with("answer") && session.is_none_or(|it| is_newer(path, it.created))
            }
            _ if is_named_so => true,
            // A compressed document does not show its text, so each one counts that has arrived since the request.
            (ArmourError::NotText(NotPlainText::Document(_)), Some(session))
                if is_newer(path, session.created) =>
            {
                true
            }
            // The end of the block's first or last line, in UTF-8 or UTF-16.
            _ => String::from_utf8_lossy(text)
                .replace('\0', "")
                .contains(if is_approval {
                    " APPROVAL-----"
                } else {
                    " ANSWER-----"
                }),
        }
    }

    fn describe(&self, error: &ArmourError) -> String {
        match (error, self.session) {
            (ArmourError::OtherKind { .. }, Some(session)) => format!(
                "{error} (try: ask that holder to answer the {}'s request)",
                session.purpose
            ),
            _ => format!("{error} (try: {})", error.remedy().unwrap_or_default()),
        }
    }
}

/// Whether a text has nothing that could be the wanted block.
fn has_no_block(error: &ArmourError) -> bool {
    matches!(
        error,
        ArmourError::NoBegin(_)
            | ArmourError::OtherKind { .. }
            | ArmourError::NotText(_)
            | ArmourError::TooLong(_)
    )
}

fn is_newer(path: &Path, time: Timestamp) -> bool {
    let since = UNIX_EPOCH + Duration::from_secs(time.unix_seconds());
    path.metadata()
        .and_then(|it| it.modified())
        .is_ok_and(|modified| modified >= since)
}
