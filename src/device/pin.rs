//! Asking for a PIN: on the terminal without echo, or from a file for scripts.

use std::path::Path;

use base::{Error, Exit, Result};
use mpin::Pin;
use site::console::{self, Needed};
use zeroize::Zeroizing;

const PIN: Needed = Needed {
    what: "the PIN",
    instead: "pass --pin-file FILE, or run this command in a terminal",
};

/// Asks once, or reads the first line of the file.
pub(super) fn read(file: Option<&Path>) -> Result<Pin> {
    match file {
        Some(path) => parse(&from_file(path)?),
        None => parse(&prompt("PIN: ")?),
    }
}

/// Asks twice, or reads the first line of the file. A service may require a certain number of `digits`.
pub(super) fn choose(file: Option<&Path>, digits: Option<usize>) -> Result<Pin> {
    let wanted = digits.map_or("4 to 8".to_owned(), |digits| digits.to_string());
    let first = file.map_or_else(
        || prompt(&format!("New PIN ({wanted} digits): ")),
        from_file,
    )?;
    let pin = parse(&first)?;
    if digits.is_some_and(|digits| digits != first.len()) {
        return Err(Error::new(
            Exit::Failed,
            format!("this service requires a PIN of {wanted} digits"),
        ));
    }
    if file.is_none() && *first != *prompt("Repeat the PIN: ")? {
        return Err(Error::new(Exit::Failed, "the two PINs do not match"));
    }
    Ok(pin)
}

fn from_file(path: &Path) -> Result<Zeroizing<String>> {
    let text = base::text::read(path)
        .map(|text| base::text::trimmed(&text))
        .map_err(|error| {
            Error::new(Exit::Failed, error)
                .remedy_is(format!("a readable PIN file instead of {}", path.display()))
        })?;
    Ok(Zeroizing::new(
        text.lines().next().unwrap_or_default().to_owned(),
    ))
}

fn prompt(label: &str) -> Result<Zeroizing<String>> {
    Ok(Zeroizing::new(console::ask_secret(label, PIN)?))
}

fn parse(digits: &str) -> Result<Pin> {
    Pin::from_digits(digits)
        .map_err(|error| Error::new(Exit::Failed, error).with_remedy(error.remedy()))
}
