//! Asking for a PIN: on the terminal without echo, or from a file for scripts.

use std::path::Path;

use base::{Error, ExitKind, Result};
use cli_support::terminal_io::{self, RequiredInput};
use mpin::Pin;
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

const PIN: RequiredInput = RequiredInput {
    what: "the PIN",
    remedy: "pass --pin-file FILE, or run this command in a terminal",
};

/// Asks once, or reads the first line of the file.
pub(super) fn read(file: Option<&Path>) -> Result<Pin> {
    parse(&read_digits(file)?)
}

/// The PIN of a login, and the way to a new one if the service demands that.
pub(super) struct PinInput<'a> {
    typed: Zeroizing<String>,
    is_from_file: bool,
    new_file: Option<&'a Path>,
}

impl<'a> PinInput<'a> {
    pub(super) fn read(file: Option<&Path>, new_file: Option<&'a Path>) -> Result<Self> {
        Ok(Self {
            typed: read_digits(file)?,
            is_from_file: file.is_some(),
            new_file,
        })
    }

    pub(super) fn current(&self) -> Result<Pin> {
        parse(&self.typed)
    }

    /// Whether there is somebody to ask for a new PIN, or a file with one.
    pub(super) fn can_choose(&self) -> bool {
        self.new_file.is_some() || !self.is_from_file
    }

    /// Another PIN of the same length.
    pub(super) fn choose(&self) -> Result<Pin> {
        let new = read_new_digits(self.new_file, Some(self.typed.len()))?;
        if new.as_bytes().ct_eq(self.typed.as_bytes()).into() {
            return Err(
                Error::new(ExitKind::Failed, "the new PIN is the same as the old one")
                    .remedy_is("choose a different PIN"),
            );
        }
        parse(&new)
    }
}

fn read_digits(file: Option<&Path>) -> Result<Zeroizing<String>> {
    file.map_or_else(|| prompt("PIN: "), from_file)
}

/// Asks twice, or reads the first line of the file. A service may require a certain number of `digits`.
pub(super) fn choose(file: Option<&Path>, digits: Option<usize>) -> Result<Pin> {
    parse(&read_new_digits(file, digits)?)
}

fn read_new_digits(file: Option<&Path>, digits: Option<usize>) -> Result<Zeroizing<String>> {
    let wanted = digits.map_or("4 to 8".to_owned(), |digits| digits.to_string());
    let first = file.map_or_else(
        || prompt(&format!("New PIN ({wanted} digits): ")),
        from_file,
    )?;

    parse(&first)?;
    if digits.is_some_and(|digits| digits != first.len()) {
        return Err(Error::new(
            ExitKind::Failed,
            format!("this service requires a PIN of {wanted} digits"),
        ));
    }

    if file.is_none() && *first != *prompt("Repeat the PIN: ")? {
        return Err(Error::new(ExitKind::Failed, "the two PINs do not match"));
    }
    Ok(first)
}

fn from_file(path: &Path) -> Result<Zeroizing<String>> {
    let text = base::text::read(path)
        .map(|text| base::text::tidy_and_trim(&text))
        .map_err(|error| {
            Error::new(ExitKind::Failed, error).remedy_is(format!(
                "pass a readable PIN file instead of {}",
                path.display()
            ))
        })?;
    Ok(Zeroizing::new(
        text.lines().next().unwrap_or_default().to_owned(),
    ))
}

fn prompt(label: &str) -> Result<Zeroizing<String>> {
    Ok(Zeroizing::new(terminal_io::ask_secret(label, PIN)?))
}

fn parse(digits: &str) -> Result<Pin> {
    Pin::from_digits(digits)
        .map_err(|error| Error::new(ExitKind::Failed, error).with_remedy(error.remedy()))
}
