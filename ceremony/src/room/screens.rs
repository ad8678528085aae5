//! Screens: numbered steps, passphrases asked for, hashes to be read out. Plain text, 80 columns, works over a serial line.
//!
//! Nothing secret is ever printed.

use std::error::Error;
use std::path::{Path, PathBuf};

use aws_lc_rs::constant_time::verify_slices_are_equal;
use quorum::{SetKind, Timestamp};
use zeroize::Zeroizing;

use super::AskError;
use super::bring::Judgement;
use super::console::{self, Quiet, complain, wrapped};
use super::desk::Seat;
use super::error::DeskError;
use super::needed::Needed;
use crate::holder::{HolderName, HolderSecrets, HolderSecretsError};
use crate::paper::PageFiles;
use crate::passphrase::{Passphrase, PassphraseError};
use crate::transcript::StepRecord;
use crate::words;

/// What a holder types who wants somebody else to be called first.
pub const LATER: &str = "later";

/// The machine's clock, to the second.
#[must_use]
pub fn wall_clock() -> Timestamp {
    let seconds = base::time::unix_seconds();
    Timestamp::from_unix_seconds(seconds)
        .expect("a machine's clock does not run beyond the year 9999")
}

/// Opens a holder's key file, with the passphrase from a file or from the terminal, where it is asked for until it is right.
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
    let _quiet = Quiet::begin();
    loop {
        match try_key(path, "")? {
            Some(key) => return Ok(key),
            None => complain(&PassphraseError::Empty, PassphraseError::Empty.remedy()),
        }
    }
}

/// Asks until the passphrase is right. `None` for Enter alone; `way_out` says after each slip what that does.
fn try_key(path: &Path, way_out: &str) -> Result<Option<HolderSecrets>, DeskError> {
    let refused = |source| DeskError::Key {
        holder: path.display().to_string(),
        source,
    };
    Needed::PASSPHRASE.check()?;
    // A wrong path costs nobody a passphrase.
    HolderSecrets::look_at(path).map_err(refused)?;
    let _quiet = Quiet::begin();
    loop {
        let typed = console::ask_secret(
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

/// Opens the key file that a holder has named. `None` after a slip, which is explained: the caller asks for a file again.
pub fn open_named_key(path: &Path) -> Result<Option<HolderSecrets>, DeskError> {
    Ok(forgive(try_key(path, ". Enter alone goes back"))?.flatten())
}

/// Asks for a key file until one opens that `check` takes. `None` for [`LATER`], and for Enter where there is no `default`.
pub fn ask_for_key(
    prompt: &str,
    default: Option<&str>,
    check: impl Fn(&HolderSecrets) -> Result<(), DeskError>,
) -> Result<Option<(PathBuf, HolderSecrets)>, DeskError> {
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

/// Says how a holder who is not ready lets somebody else go first.
pub fn offer_later() {
    console::say(&format!(
        "Not ready? Type {LATER} to call somebody else first."
    ));
}

/// Explains a slip and gives `None`, so that the caller asks again. It fails only when nobody can be asked any more.
pub fn forgive<T>(outcome: Result<T, impl Into<AskError>>) -> Result<Option<T>, DeskError> {
    match outcome.map_err(Into::into) {
        Ok(answer) => Ok(Some(answer)),
        Err(AskError::Desk(error)) if error.leaves_nobody_to_ask() => Err(error),
        Err(error) => {
            let root = std::iter::successors(error.source(), |&cause| cause.source()).last();
            let why = root.map(|root| format!(": {root}")).unwrap_or_default();
            complain(&format!("{error}{why}"), error.remedy());
            Ok(None)
        }
    }
}

/// Asks for the SO PIN that a token has now. It is typed blind, so twice: a real HSM erases itself after a few wrong ones.
pub fn ask_so_pin(token: &str) -> Result<Zeroizing<String>, DeskError> {
    ask_token_pin(
        &format!("Present SO PIN of token {token}, offered once: "),
        Needed::SO_PIN,
    )
}

/// Asks for a PIN of a token until two entries agree.
pub fn ask_token_pin(prompt: &str, needed: Needed) -> Result<Zeroizing<String>, DeskError> {
    let _quiet = Quiet::begin();
    let typed = |prompt| console::ask_secret(prompt, needed).map(Zeroizing::new);
    loop {
        let pin = typed(prompt)?;
        if !pin.is_empty()
            && verify_slices_are_equal(pin.as_bytes(), typed("The same again: ")?.as_bytes())
                .is_ok()
        {
            return Ok(pin);
        }
        complain(
            &"the PIN is empty, or the two entries differ",
            Some("enter it again; the token has seen neither"),
        );
    }
}

/// Asks for a new passphrase, twice, until it is good and both entries agree.
pub fn choose_passphrase(name: &HolderName) -> Result<Passphrase, DeskError> {
    let _quiet = Quiet::begin();
    loop {
        let first = console::ask_secret(
            &format!("New passphrase for the key of {name}: "),
            Needed::PASSPHRASE,
        )?;
        let error = match Passphrase::chosen(first, name.as_str()) {
            Ok(first) => match Passphrase::entered(console::ask_secret(
                "The same again: ",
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

/// Prints what became of an old share that was brought: to standard error when it was not taken.
pub fn print_judgement(judgement: &Judgement) {
    if judgement.is_accepted() {
        print_wrapped("", &judgement.to_string());
    } else {
        complain(judgement, judgement.remedy());
    }
}

/// The same for several shares at once. Also names the holder of a refused share.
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

/// Shows the files of a page to print and read back.
pub fn print_page(files: &PageFiles) {
    console::say("Print one of these, then read it back from the print:");
    for path in files.paths() {
        console::say(&format!("  {}", path.display()));
    }
}

/// Waits until a holder has gone, and clears what the next one should not see.
pub fn leave_the_keyboard() -> Result<(), DeskError> {
    console::guard_finished_work();
    let left = console::ask(
        "Press Enter when you have left the keyboard. ",
        Needed::KEY_FILE,
    );
    console::clear();
    left.map(drop)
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

/// Ends the screen of a ceremony with its two hashes, so that nothing scrolls them away.
pub fn read_out(hashes: [(&str, &[u8; 32]); 2]) {
    console::say("Read both out and write them down:");
    for (label, hash) in hashes {
        print_hash(label, hash);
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
