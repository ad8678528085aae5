//! An operator's consent. A holder's consent is a `HolderTurn` in the crate `ceremony`, because it ends in a signature.

use std::io::IsTerminal;

use base::Result;
use base::error::refused;

use crate::terminal_io::{self, RequiredInput};

/// What a command lacks if it has no `--yes` and cannot ask.
pub const CONSENT: RequiredInput = RequiredInput {
    what: "your consent",
    remedy: "pass --yes, or run this command in a terminal",
};

/// Asks, unless consent `is_given` by a flag. `otherwise` is what a person who says no can do next.
pub fn confirm(is_given: bool, question: &str, otherwise: &str) -> Result {
    if is_given {
        return Ok(());
    }

    CONSENT.ensure_can_ask()?;
    if !terminal_io::ask_yes(question)? {
        return Err(refused("you answered no").remedy_is(otherwise));
    }
    Ok(())
}

/// Asks a person before something that released scripts do without a flag. A script gets a warning, and goes on.
pub fn confirm_or_warn(is_given: bool, fact: &str, question: &str, otherwise: &str) -> Result {
    if is_given || !is_interactive() {
        terminal_io::print_diagnostic("warning: ", &format!("{fact} {question}"));
        return Ok(());
    }

    terminal_io::print_diagnostic("", fact);
    confirm(false, question, otherwise)
}

/// Whether a person would see a question and can answer it. A script that was started at a terminal often has only its input.
#[must_use]
pub fn is_interactive() -> bool {
    terminal_io::can_ask() && std::io::stderr().is_terminal()
}
