//! Prompts for a file, for a share's PIN and for the words of a page. PINs are not echoed. After a typo, only that line
//! of words is asked for again.
//!
//! Every command asks a holder in the same order: key file, passphrase, share, PIN. So habit leads nobody to type a
//! passphrase at a prompt that shows it.

use std::io::{self, BufRead, IsTerminal};
use std::path::Path;

use cli_support::terminal_io::{self, EchoOffGuard, PromptError, RequiredInput};

use super::error::{PrompterError, ShareInputError};
use super::screens::allow_retry;
use super::share_request::SuppliedShare;
use crate::keys::paper::{self, PaperShare, PaperShareError, PaperShareInput};
use crate::keys::share_pin::SharePin;
use crate::keys::sharefile::{self, DecryptedShare, ShareFileContents, ShareFileError};
use crate::keys::{AgePluginPrompts, HolderSecrets};

/// What a holder with a paper share types instead of a file name.
pub const ON_PAPER: &str = "paper";

/// Lets a hardware key's plugin prompt at the terminal.
pub const PLUGIN_DIALOGUE: AgePluginPrompts = AgePluginPrompts {
    print: terminal_io::print_stderr,
    ask: |prompt| terminal_io::ask(prompt, RequiredInput::PLUGIN).ok(),
    ask_secret: |prompt| terminal_io::ask_secret(prompt, RequiredInput::PLUGIN).ok(),
};

/// Asks until the answer is empty, one of these `words`, or the path of something that exists.
///
/// Any other answer may be a passphrase. It never reaches the caller, so no error or record can repeat it.
pub fn ask_file(
    prompt: &str,
    words: &[&str],
    required: RequiredInput,
) -> Result<String, PromptError> {
    loop {
        let typed = terminal_io::ask_path(prompt, required)?;
        if let Some(word) = words.iter().find(|word| word.eq_ignore_ascii_case(&typed)) {
            return Ok((*word).to_owned());
        }
        if typed.is_empty() || check_typed_path(&typed) {
            return Ok(typed);
        }
    }
}

/// Whether something exists at the path that a person has typed. If not, says so without repeating the path.
pub fn check_typed_path(typed: &str) -> bool {
    match Path::new(typed).metadata() {
        Ok(_) => return true,
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => terminal_io::print_error(
            &"you have no permission to open that file",
            Some("check the permissions of its folder"),
        ),
        Err(_) => terminal_io::print_error(
            &"there is no such file",
            Some(
                "type the file's path. If you typed your passphrase and somebody saw it, change it later with \
                 `dta holder passphrase`",
            ),
        ),
    }
    false
}

/// Shows the share that the tool has found, in place of the prompt for it. Returns it as the answer to that prompt.
pub(crate) fn announce_share(file: &Path) -> String {
    terminal_io::print_stderr(&format!("Share file: {}\n", file.display()));
    file.display().to_string()
}

/// Opens the share. Its PIN, if any, comes from `pin_file` or the terminal. At the terminal an empty line gives up.
///
/// # Errors
/// [`ShareInputError`]. The share is unchanged.
pub fn open_share(
    decrypted: ShareFileContents,
    pin_file: Option<&Path>,
) -> Result<DecryptedShare, ShareInputError> {
    let closed = match decrypted {
        ShareFileContents::Plain(opened) => return Ok(opened),
        ShareFileContents::PinProtected(closed) => closed,
    };

    if let Some(file) = pin_file {
        let pin = SharePin::from_file(file).map_err(ShareInputError::Pin)?;
        return Ok(closed.decrypt(&pin)?);
    }

    if !terminal_io::can_ask() {
        RequiredInput::PIN
            .ensure_can_ask()
            .map_err(|error| match error {
                PromptError::NoTerminal(_) => closed.pin_needed().into(),
                forbidden => ShareInputError::from(forbidden),
            })?;
    }

    let _quiet = EchoOffGuard::begin();
    loop {
        let pin = SharePin::existing(terminal_io::ask_secret_raw(
            "PIN of this copy: ",
            RequiredInput::PIN,
        )?);
        if let Some(share) = allow_retry(closed.decrypt(&pin.map_err(ShareInputError::Pin)?))? {
            return Ok(share);
        }
        terminal_io::print_stderr("Press Enter to skip this copy.\n");
    }
}

/// A new PIN for a copy, asked for twice; `None` when the holder presses Enter without typing.
pub fn choose_pin(copy: u8, holder: &str) -> Result<Option<SharePin>, PrompterError> {
    RequiredInput::NEW_PIN.ensure_can_ask()?;
    terminal_io::print_line(&format!(
        "A PIN for copy {copy}? 4 to 48 digits or a passphrase; Enter for none."
    ));
    let _quiet = EchoOffGuard::begin();

    loop {
        let first = terminal_io::ask_secret("PIN: ", RequiredInput::NEW_PIN)?;
        if first.is_empty() {
            return Ok(None);
        }

        let chosen = SharePin::validate_new(first, holder).map_err(ShareInputError::Pin);
        let agreed = chosen.and_then(|pin| {
            let again = terminal_io::ask_secret("Type it again: ", RequiredInput::NEW_PIN)?;
            let again = SharePin::existing(again);
            match again.is_ok_and(|again| again.is_same_as(&pin)) {
                true => Ok(pin),
                false => Err(ShareInputError::PinMismatch),
            }
        });
        if let Some(pin) = allow_retry(agreed)? {
            return Ok(Some(pin));
        }
    }
}

/// Opens the share at `path` with its holder's key, except for any PIN layer. The file is a share file, a page's words,
/// or a page's scanned QR code.
pub fn decrypt(path: &Path, key: &HolderSecrets) -> Result<ShareFileContents, ShareInputError> {
    match sharefile::decrypt_file(path, key) {
        Err(ShareFileError::NotAShareFile(named)) => match paper::read(path) {
            Err(PaperShareError::NotAPage) => Err(ShareFileError::NotAShareFile(named).into()),
            page => Ok(page?.decrypt(key)?),
        },
        decrypted => Ok(decrypted?),
    }
}

/// As [`decrypt`], for the answer to a share prompt. If the answer is [`ON_PAPER`], asks for the words of a page.
///
/// # Errors
/// As [`decrypt`] and [`type_page`].
pub fn decrypt_answer(
    answer: &str,
    key: &HolderSecrets,
) -> Result<ShareFileContents, ShareInputError> {
    match answer {
        ON_PAPER => Ok(type_page()?.decrypt(key)?),
        path => decrypt(path.as_ref(), key),
    }
}

/// Like [`decrypt_answer`], then asks for the PIN if there is one.
pub fn open_answer(answer: &str, key: &HolderSecrets) -> Result<DecryptedShare, ShareInputError> {
    open_share(decrypt_answer(answer, key)?, None)
}

/// Like [`decrypt`], with whichever of these keys opens the share. `pin_file` holds its PIN, if any.
///
/// # Errors
/// When no key opens the share, or the PIN is wrong.
pub(crate) fn open_with_any(
    path: &Path,
    pin_file: Option<&Path>,
    keys: &[HolderSecrets],
) -> Result<SuppliedShare, ShareInputError> {
    let (at, decrypted) = try_keys(keys, |key| decrypt(path, key))?;
    let share = open_share(decrypted, pin_file)?;
    let key = keys[at].duplicate();
    Ok(SuppliedShare { key, share })
}

/// Finds the key with which `decrypt` succeeds, and returns its position.
///
/// Hardware keys come last, and a plugin that fails does not end the search. So one holder's hardware need not be
/// plugged in for another holder's share.
///
/// # Errors
/// The first failure of a plugin, or else why the last key does not fit.
pub fn try_keys<'k>(
    keys: impl IntoIterator<Item = &'k HolderSecrets>,
    decrypt: impl Fn(&HolderSecrets) -> Result<ShareFileContents, ShareInputError>,
) -> Result<(usize, ShareFileContents), ShareInputError> {
    let mut keys: Vec<_> = keys.into_iter().enumerate().collect();
    keys.sort_by_key(|(_, key)| key.public().recipient.is_hardware());

    let mut refusal = ShareInputError::from(PromptError::NoTerminal(RequiredInput::KEY_FILE));
    let mut failure = None;
    for (at, key) in keys {
        match decrypt(key) {
            Ok(decrypted) => return Ok((at, decrypted)),
            Err(error) if error.is_for_another_key() => refusal = error,
            Err(
                error @ ShareInputError::Share(
                    ShareFileError::NoPlugin(_) | ShareFileError::Plugin(_),
                ),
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
/// [`ShareInputError::Page`] names line and word; [`ShareInputError::Prompter`] when the input ends.
pub fn type_page() -> Result<PaperShare, ShareInputError> {
    if io::stdin().is_terminal() {
        type_lines()
    } else {
        read_lines()
    }
}

fn type_lines() -> Result<PaperShare, ShareInputError> {
    RequiredInput::PAPER_SHARE.ensure_can_ask()?;
    terminal_io::print_stderr("The first four letters of each word are enough.\n");

    let mut input = PaperShareInput::default();
    while let Some(line) = input.next_line() {
        let of = input
            .total_lines()
            .map_or(String::new(), |of| format!(" of {of}"));
        let typed = terminal_io::ask(&format!("line {line}{of}: "), RequiredInput::PAPER_SHARE)?;
        if let Err(error) = input.enter(&typed) {
            terminal_io::print_error(&error, error.remedy());
        }
    }
    Ok(input.finish()?)
}

/// Stops reading at the end of the page, because another page may follow.
fn read_lines() -> Result<PaperShare, ShareInputError> {
    let mut input = PaperShareInput::default();
    while let Some(line) = input.next_line() {
        let mut typed = String::new();
        if io::stdin()
            .lock()
            .read_line(&mut typed)
            .map_err(PromptError::from)?
            == 0
        {
            return Err(PaperShareError::MissingLine { line }.into());
        }

        if !typed.trim().is_empty() {
            input.enter(&typed)?;
        }
    }
    Ok(input.finish()?)
}
