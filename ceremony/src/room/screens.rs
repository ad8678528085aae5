//! Screens: numbered steps, passphrases asked for, hashes to be read out. Plain text, 80 columns, works over a serial line.
//!
//! Nothing secret is ever printed.

use std::path::Path;

use quorum::{SetKind, Timestamp};
use zeroize::Zeroizing;

use super::bring::Judgement;
use super::console;
use super::console::{Quiet, complain, wrapped};
use super::desk::Seat;
use super::error::DeskError;
use super::needed::Needed;
use crate::holder::{HolderName, HolderSecrets, HolderSecretsError};
use crate::paper::PageFiles;
use crate::passphrase::{Passphrase, PassphraseError};
use crate::transcript::StepRecord;
use crate::words;

/// How often a person may try a passphrase before the tool gives up.
pub(crate) const TRIES: usize = 3;

/// The machine's clock, to the second.
#[must_use]
pub fn wall_clock() -> Timestamp {
    let seconds = base::time::unix_seconds();
    Timestamp::from_unix_seconds(seconds)
        .expect("a machine's clock does not run beyond the year 9999")
}

/// Opens a holder's key file, with the passphrase from a file or from the terminal, where it may be tried three times.
pub fn open_key(path: &Path, passphrase_file: Option<&Path>) -> Result<HolderSecrets, DeskError> {
    let holder = path.display().to_string();
    if let Some(file) = passphrase_file {
        let passphrase = Passphrase::from_file(file).map_err(|source| DeskError::Passphrase {
            holder: holder.clone(),
            source,
        })?;
        return HolderSecrets::open(path, &passphrase)
            .map_err(|source| DeskError::Key { holder, source });
    }
    Needed::PASSPHRASE.check()?;
    // A wrong path costs nobody a passphrase.
    if let Err(source) = HolderSecrets::look_at(path) {
        return Err(DeskError::Key { holder, source });
    }
    let _quiet = Quiet::begin();
    let mut tries = 1;
    loop {
        let passphrase = match ask_passphrase(&format!("Passphrase for {}: ", path.display())) {
            Ok(passphrase) => passphrase,
            Err(DeskError::Passphrase { source, .. }) if tries < TRIES => {
                complain(&source, source.remedy());
                tries += 1;
                continue;
            }
            Err(error) => return Err(error),
        };
        match HolderSecrets::open(path, &passphrase) {
            Err(error @ HolderSecretsError::WrongPassphrase(_)) if tries < TRIES => {
                complain(&error, error.remedy());
                tries += 1;
            }
            result => return result.map_err(|source| DeskError::Key { holder, source }),
        }
    }
}

/// Asks for the SO PIN that a token has now, without echo, once: a real HSM erases itself after a few wrong ones.
pub fn ask_so_pin(token: &str) -> Result<Zeroizing<String>, DeskError> {
    let prompt = format!("Present SO PIN of token {token}, offered once: ");
    Ok(Zeroizing::new(console::ask_secret(
        &prompt,
        Needed::SO_PIN,
    )?))
}

/// Asks for a new passphrase, twice, until it is good and both entries agree; three times at most.
pub fn choose_passphrase(name: &HolderName) -> Result<Passphrase, DeskError> {
    let _quiet = Quiet::begin();
    let mut tries = 1;
    loop {
        match choose_once(name)? {
            Ok(passphrase) => return Ok(passphrase),
            Err(error) if tries < TRIES => {
                complain(&error, error.remedy());
                tries += 1;
            }
            Err(source) => {
                return Err(DeskError::Passphrase {
                    holder: name.to_string(),
                    source,
                });
            }
        }
    }
}

/// One attempt; the inner error is one that a person can mend by trying again.
fn choose_once(name: &HolderName) -> Result<Result<Passphrase, PassphraseError>, DeskError> {
    let prompt = format!("New passphrase for the key of {name}: ");
    let first = console::ask_secret(&prompt, Needed::PASSPHRASE)?;
    let first = match Passphrase::chosen(first, name.as_str()) {
        Ok(first) => first,
        Err(weak) => return Ok(Err(weak)),
    };
    let again = console::ask_secret("The same again: ", Needed::PASSPHRASE)?;
    let same = Passphrase::entered(again).is_ok_and(|second| first.is_same_as(&second));
    Ok(if same {
        Ok(first)
    } else {
        Err(PassphraseError::Differ)
    })
}

fn ask_passphrase(prompt: &str) -> Result<Passphrase, DeskError> {
    let entered = console::ask_secret(prompt, Needed::PASSPHRASE)?;
    Passphrase::entered(entered).map_err(|source| DeskError::Passphrase {
        holder: prompt.trim_end_matches(": ").to_owned(),
        source,
    })
}

/// Prints what became of an old share that was brought: to standard error when it was not taken.
pub fn print_judgement(judgement: &Judgement) {
    if judgement.is_accepted() {
        print_wrapped("", &judgement.to_string());
    } else {
        complain(judgement, judgement.remedy());
    }
}

/// The same where several came at once: whose share was refused is said, too.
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

/// Prints a step: its number, what was done, what came of it, broken to 80 columns.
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

/// What a rehearsal shows where a holder will be asked for the key.
pub fn print_rehearsed_turn(seat: Seat<'_>) {
    print_turn(seat);
    console::say("REHEARSAL: on the day, the key file and its passphrase are asked for here.");
}

/// What a rehearsal shows where a page will be printed.
pub fn print_rehearsed_page(_: &PageFiles) {
    console::say("REHEARSAL: on the day, the page is printed here, and read back from the print.");
}

/// Where a page stands that is to be printed and read back.
pub fn print_page(files: &PageFiles) {
    console::say("Print one of these, then read it back from the print:");
    for path in files.paths() {
        console::say(&format!("  {}", path.display()));
    }
}

/// Waits until a holder has gone, and clears what the next one should not see.
pub fn leave_the_keyboard() {
    // Who does not answer is not missed: the next question ends it.
    let _ = console::ask(
        "Press Enter when you have left the keyboard. ",
        Needed::KEY_FILE,
    );
    console::clear();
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
            "{set} {} of {}. It is the turn of {}.",
            seat.index,
            seat.threshold.n(),
            seat.holder.name
        ),
    );
}

/// Prints `text` behind `head`, broken to 80 columns; further lines begin below the text.
pub fn print_wrapped(head: &str, text: &str) {
    for line in wrapped(head, text) {
        console::say(&line);
    }
}

/// Prints a hash that is to be read out: `label`, 64 hex digits, and below them its 24 words on four lines.
pub fn print_hash(label: &str, hash: &[u8; 32]) {
    if console::is_rehearsed() {
        console::say("REHEARSAL: a hash to read out on the day; this one names nothing.");
    }
    let head = format!("{label} ");
    console::say(&format!("{head}{}", hex::encode(hash)));
    for line in words::lines_of_hash(hash) {
        console::say(&format!("{}{line}", " ".repeat(head.len())));
    }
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
            "there is no terminal to ask for a passphrase on"
        );
        assert!(error.remedy().unwrap().contains("--passphrase-file"));
    }
}
