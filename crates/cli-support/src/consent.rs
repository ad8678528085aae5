//! An operator's consent. A holder's consent is a `Turn` in the crate `ceremony`, because it ends in a signature.

use std::io::IsTerminal;

use base::Result;
use base::error::refused;

use crate::console::{self, Needed};

/// What a command lacks if it has no `--yes` and cannot ask.
pub const CONSENT: Needed = Needed {
    what: "your consent",
    instead: "pass --yes, or run this command in a terminal",
};

/// Asks, unless consent `is_given` by a flag. `otherwise` is what a person who says no can do next.
pub fn confirm(is_given: bool, question: &str, otherwise: &str) -> Result {
    if is_given {
        return Ok(());
    }

    CONSENT.check()?;
    if !console::ask_yes(question)? {
        return Err(refused("you said no").remedy_is(otherwise));
    }
    Ok(())
}

/// Asks a person before something that released scripts do without a flag. A script gets a warning, and goes on.
pub fn confirm_or_warn(is_given: bool, fact: &str, question: &str, otherwise: &str) -> Result {
    if is_given || !is_watched() {
        console::print_complaint("warning: ", &format!("{fact} {question}"));
        return Ok(());
    }

    console::print_complaint("", fact);
    confirm(false, question, otherwise)
}

/// Whether a person would see a question and can answer it. A script that was started at a terminal often has only its input.
#[must_use]
pub fn is_watched() -> bool {
    console::can_ask() && std::io::stderr().is_terminal()
}
