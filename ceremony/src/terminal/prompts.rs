//! Prompts for a share's PIN and for the words of a page. PINs are not echoed. After a typo, only that line of words is
//! asked for again.

use std::io::{self, BufRead, IsTerminal};
use std::path::Path;

use cli_support::console::{self, ConsoleError, Needed, Quiet};

use super::bring::Brought;
use super::error::{AskError, PrompterError};
use super::screens::forgive;
use crate::keys::paper::{self, Entry, Page, PaperError};
use crate::keys::pin::SharePin;
use crate::keys::sharefile::{self, OpenedShare, ShareFileError, Unsealed};
use crate::keys::{HolderSecrets, PluginDialogue};

/// What a holder with a paper share types instead of a file name.
pub const ON_PAPER: &str = "paper";

/// Lets a hardware key's plugin prompt at the terminal.
pub const PLUGIN_DIALOGUE: PluginDialogue = PluginDialogue {
    say: console::note,
    ask: |prompt| console::ask(prompt, Needed::PLUGIN).ok(),
    ask_secret: |prompt| console::ask_secret(prompt, Needed::PLUGIN).ok(),
};

/// Opens the share. Its PIN, if any, comes from `pin_file` or the terminal. At the terminal an empty line gives up.
///
/// # Errors
/// [`AskError`]. The share is unchanged.
pub fn open_share(unsealed: Unsealed, pin_file: Option<&Path>) -> Result<OpenedShare, AskError> {
    let closed = match unsealed {
        Unsealed::Plain(opened) => return Ok(opened),
        Unsealed::UnderPin(closed) => closed,
    };

    if let Some(file) = pin_file {
        let pin = SharePin::from_file(file).map_err(AskError::Pin)?;
        return Ok(closed.open(&pin)?);
    }

    if !console::can_ask() {
        Needed::PIN.check().map_err(|error| match error {
            ConsoleError::NoTerminal(_) => closed.pin_needed().into(),
            forbidden => AskError::from(forbidden),
        })?;
    }

    let _quiet = Quiet::begin();
    loop {
        let pin = SharePin::entered(console::ask_secret_as_typed(
            "PIN of this copy: ",
            Needed::PIN,
        )?);
        if let Some(share) = forgive(closed.open(&pin.map_err(AskError::Pin)?))? {
            return Ok(share);
        }
        console::note("Press Enter to skip this copy.\n");
    }
}

/// A new PIN for a copy, asked for twice; `None` when the holder presses Enter without typing.
pub fn choose_pin(copy: u8, holder: &str) -> Result<Option<SharePin>, PrompterError> {
    Needed::NEW_PIN.check()?;
    console::say(&format!(
        "A PIN for copy {copy}? 4 to 48 digits or a passphrase; Enter for none."
    ));
    let _quiet = Quiet::begin();

    loop {
        let first = console::ask_secret("PIN: ", Needed::NEW_PIN)?;
        if first.is_empty() {
            return Ok(None);
        }

        let chosen = SharePin::chosen(first, holder).map_err(AskError::Pin);
        let agreed = chosen.and_then(|pin| {
            let again = console::ask_secret("Type it again: ", Needed::NEW_PIN)?;
            let again = SharePin::entered(again);
            match again.is_ok_and(|again| again.is_same_as(&pin)) {
                true => Ok(pin),
                false => Err(AskError::Differ),
            }
        });
        if let Some(pin) = forgive(agreed)? {
            return Ok(Some(pin));
        }
    }
}

/// Opens the share at `path` with its holder's key, except for any PIN layer. The file is a share file, a page's words,
/// or a page's scanned QR code.
pub fn unseal(path: &Path, key: &HolderSecrets) -> Result<Unsealed, AskError> {
    match sharefile::unseal(path, key) {
        Err(ShareFileError::NotAShareFile(named)) => match paper::read(path) {
            Err(PaperError::NotAPage) => Err(ShareFileError::NotAShareFile(named).into()),
            page => Ok(page?.unseal(key)?),
        },
        unsealed => Ok(unsealed?),
    }
}

/// As [`unseal`], for the answer to a share prompt. If the answer is [`ON_PAPER`], asks for the words of a page.
///
/// # Errors
/// As [`unseal`] and [`type_page`].
pub fn unseal_answer(answer: &str, key: &HolderSecrets) -> Result<Unsealed, AskError> {
    match answer {
        ON_PAPER => Ok(type_page()?.unseal(key)?),
        path => unseal(path.as_ref(), key),
    }
}

/// Like [`unseal_answer`], then asks for the PIN if there is one.
pub fn open_answer(answer: &str, key: &HolderSecrets) -> Result<OpenedShare, AskError> {
    open_share(unseal_answer(answer, key)?, None)
}

/// Like [`unseal`], with whichever of these keys opens the share. `pin_file` holds its PIN, if any.
///
/// # Errors
/// When no key opens the share, or the PIN is wrong.
pub(crate) fn open_with_any(
    path: &Path,
    pin_file: Option<&Path>,
    keys: &[HolderSecrets],
) -> Result<Brought, AskError> {
    let (at, unsealed) = try_keys(keys, |key| unseal(path, key))?;
    let share = open_share(unsealed, pin_file)?;
    let key = keys[at].twin();
    Ok(Brought { key, share })
}

/// Finds the key with which `unseal` succeeds, and returns its position.
///
/// Hardware keys come last, and a plugin that fails does not end the search. So one holder's hardware need not be
/// plugged in for another holder's share.
///
/// # Errors
/// The first failure of a plugin, or else why the last key does not fit.
pub fn try_keys<'k>(
    keys: impl IntoIterator<Item = &'k HolderSecrets>,
    unseal: impl Fn(&HolderSecrets) -> Result<Unsealed, AskError>,
) -> Result<(usize, Unsealed), AskError> {
    let mut keys: Vec<_> = keys.into_iter().enumerate().collect();
    keys.sort_by_key(|(_, key)| key.public().recipient.is_hardware());

    let mut refusal = AskError::from(ConsoleError::NoTerminal(Needed::KEY_FILE));
    let mut failure = None;
    for (at, key) in keys {
        match unseal(key) {
            Ok(unsealed) => return Ok((at, unsealed)),
            Err(error) if error.is_for_another_key() => refusal = error,
            Err(
                error @ AskError::Share(ShareFileError::NoPlugin(_) | ShareFileError::Plugin(_)),
            ) => {
                failure.get_or_insert(error);
            }
            Err(error) => return Err(error),
        }
    }

    Err(failure.unwrap_or(refusal))
}

/// Reads a page line by line from the terminal or standard input. At a terminal, asks again for a refused line and
/// keeps the earlier ones.
///
/// # Errors
/// [`AskError::Page`] names line and word; [`AskError::Prompter`] when the input ends.
pub fn type_page() -> Result<Page, AskError> {
    if io::stdin().is_terminal() {
        type_lines()
    } else {
        read_lines()
    }
}

fn type_lines() -> Result<Page, AskError> {
    Needed::PAGE.check()?;
    console::note("The first four letters of each word are enough.\n");

    let mut entry = Entry::default();
    while let Some(line) = entry.next_line() {
        let of = entry.of().map_or(String::new(), |of| format!(" of {of}"));
        let typed = console::ask(&format!("line {line}{of}: "), Needed::PAGE)?;
        if let Err(error) = entry.enter(&typed) {
            console::complain(&error, error.remedy());
        }
    }
    Ok(entry.finish()?)
}

/// Stops reading at the end of the page, because another page may follow.
fn read_lines() -> Result<Page, AskError> {
    let mut entry = Entry::default();
    while let Some(line) = entry.next_line() {
        let mut typed = String::new();
        if io::stdin()
            .lock()
            .read_line(&mut typed)
            .map_err(ConsoleError::from)?
            == 0
        {
            return Err(PaperError::Missing { line }.into());
        }

        if !typed.trim().is_empty() {
            entry.enter(&typed)?;
        }
    }
    Ok(entry.finish()?)
}
