//! Screens: numbered steps, passphrase prompts and hashes to read out. They are plain text in 80 columns, so they work
//! over a serial line.
//!
//! Nothing secret is ever printed.

use std::error::Error;
use std::path::{Path, PathBuf};

use cli_support::console::{self, Needed, Quiet, complain, print_wrapped, wrapped};
use cli_support::words::{hash_lines, print_hash};
use holder::Line;
use operator_protocol::holder::HolderName;
use operator_protocol::transcript::StepRecord;
use quorum::{SetKind, Timestamp};
use zeroize::Zeroizing;

use super::AskError;
use super::bring::Judgement;
use super::error::PrompterError;
use super::prompter::Seat;
use crate::keys::paper::PageFiles;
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

    let _quiet = Quiet::begin();
    loop {
        match try_key(path, "")? {
            Some(key) => return Ok(key),
            None => complain(&PassphraseError::Empty, PassphraseError::Empty.remedy()),
        }
    }
}

/// Asks until the passphrase is right. Returns `None` for an empty answer. `way_out` is shown after each mistake to
/// explain what an empty answer does.
fn try_key(path: &Path, way_out: &str) -> Result<Option<HolderSecrets>, PrompterError> {
    let refused = |source| PrompterError::Key {
        holder: path.display().to_string(),
        source,
    };
    Needed::PASSPHRASE.check()?;
    // Check the path first, so that nobody types a passphrase for nothing.
    HolderSecrets::look_at(path).map_err(refused)?;

    let _quiet = Quiet::begin();
    loop {
        let typed = console::ask_secret_as_typed(
            &format!("Passphrase for {}: ", path.display()),
            Needed::PASSPHRASE,
        )?;
        let Ok(passphrase) = Passphrase::entered(typed) else {
            return Ok(None);
        };

        match HolderSecrets::open(path, &passphrase) {
            Err(error @ HolderSecretsError::WrongPassphrase(_)) => complain(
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
    Ok(forgive(try_key(path, ". Press Enter to go back"))?.flatten())
}

/// Asks for a key file until one opens and passes `check`. `None` for [`LATER`], or for an empty answer when there is
/// no `default`.
pub fn ask_for_key(
    prompt: &str,
    default: Option<&str>,
    check: impl Fn(&HolderSecrets) -> Result<(), PrompterError>,
) -> Result<Option<(PathBuf, HolderSecrets)>, PrompterError> {
    loop {
        let typed = console::ask_path(prompt, Needed::KEY_FILE)?;
        let path = match (typed.as_str(), default) {
            ("", None) => return Ok(None),
            (word, _) if word.eq_ignore_ascii_case(LATER) => return Ok(None),
            ("", Some(path)) | (path, _) => PathBuf::from(path),
        };

        if let Some(key) = open_named_key(&path)?
            && forgive(check(&key))?.is_some()
        {
            return Ok(Some((path, key)));
        }
    }
}

/// Tells a holder who is not ready how to let somebody else go first.
pub fn offer_later() {
    console::say(&format!(
        "Not ready? Type {LATER} to call somebody else first."
    ));
}

/// Explains a mistake and returns `None`, so that the caller asks again. Fails only when prompting is no longer
/// possible.
pub fn forgive<T>(outcome: Result<T, impl Into<AskError>>) -> Result<Option<T>, PrompterError> {
    match outcome.map_err(Into::into) {
        Ok(answer) => Ok(Some(answer)),
        Err(AskError::Prompter(error)) if error.leaves_nobody_to_ask() => Err(error),
        Err(error) => {
            let root = std::iter::successors(error.source(), |&cause| cause.source()).last();
            let why = root.map(|root| format!(": {root}")).unwrap_or_default();
            complain(&format!("{error}{why}"), error.remedy());
            Ok(None)
        }
    }
}

/// Asks for a token's current SO PIN. It asks twice because the PIN is not echoed, and a real HSM erases itself after a
/// few wrong PINs.
pub fn ask_so_pin(token: &str) -> Result<Zeroizing<String>, PrompterError> {
    let prompt = format!("Current SO PIN of token {token}, tried once: ");
    Ok(console::ask_token_pin(&prompt, Needed::SO_PIN)?)
}

/// Asks twice for a new passphrase, until it is strong enough and both entries match.
pub fn choose_passphrase(name: &HolderName) -> Result<Passphrase, PrompterError> {
    let _quiet = Quiet::begin();
    loop {
        let first = console::ask_secret(
            &format!("New passphrase for the key of {name}: "),
            Needed::PASSPHRASE,
        )?;
        let error = match Passphrase::chosen(first, name.as_str()) {
            Ok(first) => match Passphrase::entered(console::ask_secret(
                "Type it again: ",
                Needed::PASSPHRASE,
            )?) {
                Ok(again) if again.is_same_as(&first) => return Ok(first),
                _ => PassphraseError::Differ,
            },
            Err(weak) => weak,
        };
        complain(&error, error.remedy());
    }
}

/// Prints the verdict on an old share. A refusal goes to standard error.
pub fn print_judgement(judgement: &Judgement) {
    if judgement.is_accepted() {
        print_wrapped("", &judgement.to_string());
    } else {
        complain(judgement, judgement.remedy());
    }
}

/// Prints the verdict on one of several old shares, and names the holder of a refused share.
pub fn print_judgement_of(judgement: &Judgement, holder: &HolderName) {
    match judgement {
        Judgement::Verdict(verdict) if !verdict.is_accepted() => {
            complain(
                &format!("the share of {holder}: {verdict}"),
                verdict.remedy(),
            );
        }
        _ => print_judgement(judgement),
    }
}

/// Prints a step's number and result, wrapped to 80 columns.
pub fn print_step(step: &StepRecord, total: u32) {
    if console::is_rehearsed() {
        return print_rehearsed_step(step, total);
    }
    print_wrapped(&format!("[{:>2}/{total}] ", step.number), &step.detail);
}

/// As [`print_step`], for a rehearsal.
pub fn print_rehearsed_step(step: &StepRecord, total: u32) {
    let head = format!("REHEARSAL [{:>2}/{total}] ", step.number);
    print_wrapped(&head, &step.detail);
}

/// Marks the point in a rehearsal where a holder would be asked for their key.
pub fn print_rehearsed_turn(seat: Seat<'_>) {
    print_turn(seat);
    console::say("REHEARSAL: the real ceremony asks for the key file and its passphrase here.");
}

/// Marks the point in a rehearsal where a page would be printed.
pub fn print_rehearsed_page(_: &PageFiles) {
    console::say("REHEARSAL: in the real ceremony, you print the page here and read it back.");
}

/// Shows the files of a page to print and read back.
pub fn print_page(files: &PageFiles) {
    console::say("Print one of these, then read the printout back:");
    for path in files.paths() {
        console::say(&format!("  {}", path.display()));
    }
}

pub(crate) fn print_turn(seat: Seat<'_>) {
    let set = match seat.set {
        SetKind::Unlock => "Share",
        SetKind::Admin => "Admin share",
        SetKind::Domain => "Domain share",
    };

    console::say("");
    print_wrapped(
        "",
        &format!(
            "{set} {} of {}. It is {}'s turn.",
            seat.index,
            seat.threshold.n(),
            seat.holder.name
        ),
    );
}

/// Prints a ceremony's two hashes last, so that they do not scroll away.
pub fn read_out(hashes: [(&str, &[u8; 32]); 2]) {
    console::say("Read both out and write them down:");
    for (label, hash) in hashes {
        print_hash(label, hash);
    }
}

/// The lines that describe something to be signed, with their details, in rows of 80 columns.
pub(crate) fn rows(lines: &[Line]) -> Vec<String> {
    let rows_of = |line: &Line| match line {
        Line::Text { label, text } | Line::Detail { label, text } => wrapped(label, text),
        Line::Note { text } => wrapped("note: ", text),
        Line::Hash { label, hash } => hash_lines(label, &hash.0),
    };
    lines.iter().flat_map(rows_of).collect()
}

/// Prints the [`rows`] of these lines.
pub(crate) fn print(lines: &[Line]) {
    rows(lines).iter().for_each(|row| console::say(row));
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn text_is_broken_to_eighty_columns_below_its_beginning() {
        let text = format!(
            "token found: {} and some more words that do not fit on it",
            "0123456789 ".repeat(5)
        );
        let lines = wrapped("[ 3/14] ", &text);
        assert!(
            lines[0].starts_with("[ 3/14] token found: 0123456789"),
            "{lines:#?}"
        );
        assert!(lines[1].starts_with("        "), "{lines:#?}");
        assert!(
            lines.iter().all(|line| line.chars().count() <= 80),
            "{lines:#?}"
        );
        assert_eq!(wrapped("", "one two"), ["one two"]);
    }

    #[test]
    fn without_a_terminal_nobody_is_asked() {
        if console::can_ask() {
            return;
        }
        let error = open_key(Path::new("alice.holder"), None).unwrap_err();
        assert_eq!(
            error.to_string(),
            "cannot ask for a passphrase without a terminal"
        );
        assert!(error.remedy().unwrap().contains("--passphrase-file"));
    }
}
