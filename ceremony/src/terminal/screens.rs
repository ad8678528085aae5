//! Screens: numbered steps, passphrase prompts and hashes to read out. They are plain text in 80 columns, so they work
//! over a serial line.
//!
//! Nothing secret is ever printed.

use std::error::Error;
use std::path::{Path, PathBuf};

use cli_support::fingerprint::{hash_lines, print_hash};
use cli_support::step_log;
use cli_support::terminal_io::{
    self, EchoOffGuard, RequiredInput, print_error, print_wrapped, wrap_lines,
};
use holder::ReviewLine;
use operator_protocol::holder::HolderName;
use operator_protocol::transcript::StepRecord;
use quorum::{SetKind, Timestamp};
use zeroize::Zeroizing;

use super::ShareInputError;
use super::error::PrompterError;
use super::prompter::HolderSlot;
use super::prompts::ask_file;
use super::share_request::ShareCheckOutcome;
use crate::keys::paper::PaperShareFiles;
use crate::keys::passphrase::{Passphrase, PassphraseError};
use crate::keys::{HolderSecrets, HolderSecretsError};

/// What a holder types to let somebody else go first.
pub const LATER: &str = "later";

/// The machine's clock, to the second.
#[must_use]
pub fn wall_clock() -> Timestamp {
    let seconds = base::time::unix_seconds();
    Timestamp::from_unix_seconds(seconds)
        .expect("a machine's clock does not run beyond the year 9999")
}

/// Opens a holder's key file with a passphrase from a file or the terminal. At the terminal, asks until the passphrase
/// is right.
pub fn open_key(
    path: &Path,
    passphrase_file: Option<&Path>,
) -> Result<HolderSecrets, PrompterError> {
    let holder = path.display().to_string();
    if let Some(file) = passphrase_file {
        let passphrase =
            Passphrase::from_file(file).map_err(|source| PrompterError::Passphrase {
                holder: holder.clone(),
                source,
            })?;
        return HolderSecrets::open(path, &passphrase)
            .map_err(|source| PrompterError::Key { holder, source });
    }

    let _quiet = EchoOffGuard::begin();
    loop {
        match ask_passphrase(path, "")? {
            Some(key) => return Ok(key),
            None => print_error(&PassphraseError::Empty, PassphraseError::Empty.remedy()),
        }
    }
}

/// Asks until the passphrase is right. Returns `None` for an empty answer. `way_out` is shown after each mistake to
/// explain what an empty answer does.
fn ask_passphrase(path: &Path, way_out: &str) -> Result<Option<HolderSecrets>, PrompterError> {
    let refused = |source| PrompterError::Key {
        holder: path.display().to_string(),
        source,
    };
    RequiredInput::PASSPHRASE.ensure_can_ask()?;
    // Check the path first, so that nobody types a passphrase for nothing.
    HolderSecrets::check_path(path).map_err(refused)?;

    let _quiet = EchoOffGuard::begin();
    loop {
        let typed = terminal_io::ask_secret_raw(
            &format!("Passphrase for {}: ", path.display()),
            RequiredInput::PASSPHRASE,
        )?;
        let Ok(passphrase) = Passphrase::existing(typed) else {
            return Ok(None);
        };

        match HolderSecrets::open(path, &passphrase) {
            Err(error @ HolderSecretsError::WrongPassphrase(_)) => print_error(
                &error,
                Some(&format!("{}{way_out}", error.remedy().unwrap_or_default())),
            ),
            opened => return opened.map(Some).map_err(refused),
        }
    }
}

/// Opens the key file that a holder named. After a mistake, explains it and returns `None`, so that the caller asks for
/// a file again.
pub fn open_named_key(path: &Path) -> Result<Option<HolderSecrets>, PrompterError> {
    Ok(allow_retry(ask_passphrase(path, ". Press Enter to go back"))?.flatten())
}

/// Asks for a key file until one opens and passes `check`. `None` for [`LATER`], or for an empty answer when there is
/// no `default`.
pub fn ask_for_key(
    prompt: &str,
    default: Option<&str>,
    check: impl Fn(&HolderSecrets) -> Result<(), PrompterError>,
) -> Result<Option<(PathBuf, HolderSecrets)>, PrompterError> {
    loop {
        let typed = ask_file(prompt, &[LATER], RequiredInput::KEY_FILE)?;
        let path = match (typed.as_str(), default) {
            ("", None) | (LATER, _) => return Ok(None),
            ("", Some(path)) | (path, _) => PathBuf::from(path),
        };

        if let Some(key) = open_named_key(&path)?
            && allow_retry(check(&key))?.is_some()
        {
            return Ok(Some((path, key)));
        }
    }
}

/// Tells a holder who is not ready how to let somebody else go first.
pub fn offer_later() {
    terminal_io::print_line(&format!(
        "Not ready? Type {LATER} to call somebody else first."
    ));
}

/// Explains a mistake and returns `None`, so that the caller asks again. Fails only when prompting is no longer
/// possible.
pub fn allow_retry<T>(
    outcome: Result<T, impl Into<ShareInputError>>,
) -> Result<Option<T>, PrompterError> {
    match outcome.map_err(Into::into) {
        Ok(answer) => Ok(Some(answer)),
        Err(ShareInputError::Prompter(error)) if error.is_fatal() => Err(error),
        Err(error) => {
            let root = std::iter::successors(error.source(), |&cause| cause.source()).last();
            let why = root.map(|root| format!(": {root}")).unwrap_or_default();
            print_error(&format!("{error}{why}"), error.remedy());
            Ok(None)
        }
    }
}

/// Asks for a token's current SO PIN. It asks twice because the PIN is not echoed, and a real HSM erases itself after a
/// few wrong PINs.
pub fn ask_so_pin(token: &str) -> Result<Zeroizing<String>, PrompterError> {
    let prompt = format!("Current SO PIN of token {token}, tried once: ");
    Ok(terminal_io::ask_token_pin(&prompt, RequiredInput::SO_PIN)?)
}

/// Asks twice for a new passphrase, until it is strong enough and both entries match.
pub fn choose_passphrase(name: &HolderName) -> Result<Passphrase, PrompterError> {
    let _quiet = EchoOffGuard::begin();
    loop {
        let first = terminal_io::ask_secret(
            &format!("New passphrase for the key of {name}: "),
            RequiredInput::PASSPHRASE,
        )?;
        let error = match Passphrase::validate_new(first, name.as_str()) {
            Ok(first) => match Passphrase::existing(terminal_io::ask_secret(
                "Type it again: ",
                RequiredInput::PASSPHRASE,
            )?) {
                Ok(again) if again.is_same_as(&first) => return Ok(first),
                _ => PassphraseError::EntriesDiffer,
            },
            Err(weak) => weak,
        };
        print_error(&error, error.remedy());
    }
}

/// Prints the verdict on an old share. A refusal goes to standard error.
pub fn print_verdict(share_check: &ShareCheckOutcome) {
    if share_check.is_accepted() {
        print_wrapped("", &share_check.to_string());
    } else {
        print_error(share_check, share_check.remedy());
    }
}

/// Prints the verdict on one of several old shares, and names the holder of a refused share.
pub fn print_holder_verdict(share_check: &ShareCheckOutcome, holder: &HolderName) {
    match share_check {
        ShareCheckOutcome::Verdict(verdict) if !verdict.is_accepted() => {
            print_error(
                &format!("the share of {holder}: {verdict}"),
                verdict.remedy(),
            );
        }
        _ => print_verdict(share_check),
    }
}

/// Prints a step's number and result, wrapped to 80 columns, or records them in the step log.
pub fn print_step(step: &StepRecord, total: u32) {
    if terminal_io::is_rehearsal() {
        return print_rehearsed_step(step, total);
    }
    let head = format!("[{:>2}/{total}] ", step.number);
    print_step_lines(head, step, step_log::print_step);
}

/// As [`print_step`], for a rehearsal.
pub fn print_rehearsed_step(step: &StepRecord, total: u32) {
    let head = format!("REHEARSAL [{:>2}/{total}] ", step.number);
    print_step_lines(head, step, print_wrapped);
}

/// Keeps a step's own line breaks, such as those in a fingerprint.
fn print_step_lines(mut head: String, step: &StepRecord, print: fn(&str, &str)) {
    for line in step.detail.lines() {
        print(&head, line);
        head = " ".repeat(head.len());
    }
}

/// Marks the point in a rehearsal where a holder would be asked for their key.
pub fn print_rehearsed_turn(slot: HolderSlot<'_>) {
    print_turn(slot);
    terminal_io::print_line(
        "REHEARSAL: the real ceremony asks for the key file and its passphrase here.",
    );
}

/// Marks the point in a rehearsal where a page would be printed.
pub fn print_rehearsed_page(_: &PaperShareFiles) {
    terminal_io::print_line(
        "REHEARSAL: in the real ceremony, you print the page here and read it back.",
    );
}

/// Shows the files of a page to print and read back.
pub fn print_page(files: &PaperShareFiles) {
    terminal_io::print_line("Print one of these, then read the printout back:");
    for path in files.paths() {
        terminal_io::print_line(&format!("  {}", path.display()));
    }
}

pub(crate) fn print_turn(slot: HolderSlot<'_>) {
    let set = match slot.set {
        SetKind::Unlock => "Share",
        SetKind::Admin => "Admin share",
        SetKind::Domain => "Recovery share",
    };

    terminal_io::print_line("");
    print_wrapped(
        "",
        &format!(
            "{set} {} of {}. It is {}'s turn.",
            slot.index,
            slot.threshold.n(),
            slot.holder.name
        ),
    );
}

/// Prints a ceremony's two hashes last, so that they do not scroll away.
pub fn print_fingerprints(hashes: [(&str, &[u8; 32]); 2]) {
    terminal_io::print_line("Read out both fingerprints and write them down:");
    for (label, hash) in hashes {
        print_hash(label, hash);
    }
}

/// The lines that describe something to be signed, with their details, in rows of 80 columns.
pub(crate) fn rows(lines: &[ReviewLine]) -> Vec<String> {
    let rows_of = |line: &ReviewLine| match line {
        ReviewLine::Text { label, text } | ReviewLine::Detail { label, text } => {
            wrap_lines(label, text)
        }
        ReviewLine::Note { text } => wrap_lines("note: ", text),
        ReviewLine::Hash { label, hash } => hash_lines(label, &hash.0),
    };
    lines.iter().flat_map(rows_of).collect()
}

/// Prints the [`rows`] of these lines.
pub(crate) fn print(lines: &[ReviewLine]) {
    rows(lines)
        .iter()
        .for_each(|row| terminal_io::print_line(row));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_broken_to_eighty_columns_below_its_beginning() {
        let text = format!(
            "token found: {} and some more words that do not fit on it",
            "0123456789 ".repeat(5)
        );
        let lines = wrap_lines("[ 3/14] ", &text);
        assert!(
            lines[0].starts_with("[ 3/14] token found: 0123456789"),
            "{lines:#?}"
        );
        assert!(lines[1].starts_with("        "), "{lines:#?}");
        assert!(
            lines.iter().all(|line| line.chars().count() <= 80),
            "{lines:#?}"
        );
        assert_eq!(wrap_lines("", "one two"), ["one two"]);

        let long_path = "/a folder".repeat(10);
        assert_eq!(wrap_lines(&long_path, ""), [long_path.as_str()]);
    }

    #[test]
    fn without_a_terminal_nobody_is_asked() {
        assert!(!terminal_io::can_ask(), "run `cargo test </dev/null`");

        let error = open_key(Path::new("alice.holder"), None).unwrap_err();
        assert_eq!(
            error.to_string(),
            "cannot ask for a passphrase without a terminal"
        );
        assert!(error.remedy().unwrap().contains("--passphrase-file"));
    }
}
