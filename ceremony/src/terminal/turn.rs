//! A holder's turn: the holder sees what is asked, agrees, and signs. Every ceremony takes its turns here.
//!
//! An [`Agreed`] borrows the key. At a terminal, a ceremony opens the key when its holder sits down, and drops it before
//! the next holder is called.

use std::io::{self, Write};

use base::{Error, Result};
use cli_support::console;
use holder::{Agreed, Line, Matter};

use super::error::PrompterError;
use super::screens;
use crate::keys::HolderSecrets;

const DETAILS: &str = "To see the details that you need not compare, type d.";

/// How a holder agrees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Turn {
    /// The holder reads at the terminal what is to be signed, and answers the question.
    AtTerminal,
    /// A script has passed the holder's passphrase in a file, and that counts as a "yes".
    Scripted(Echo),
}

/// Where a script gets the lines that a holder would have read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Echo {
    Nowhere,
    Stdout,
    Stderr,
}

impl Turn {
    /// The kind of turn that a command line asks for. `--json` is no reason to skip the question.
    #[must_use]
    pub fn of(has_passphrase_file: bool, echo: Echo) -> Self {
        match !has_passphrase_file && console::can_ask() {
            true => Self::AtTerminal,
            false => Self::Scripted(echo),
        }
    }

    /// Shows the holder of `key` what is to be signed, and asks for consent.
    ///
    /// # Errors
    /// [`PrompterError::Declined`] after a "no". Also when the lines cannot be shown, or nobody answers.
    pub fn take<'a, M: Matter>(
        self,
        key: &'a HolderSecrets,
        matter: &'a M,
    ) -> Result<Agreed<'a, M>, PrompterError> {
        Agreed::ask(key, matter, |lines, question| match self {
            Self::AtTerminal => ask(lines, question),
            Self::Scripted(Echo::Stdout) => show(lines, &mut io::stdout()),
            Self::Scripted(Echo::Stderr) => show(lines, &mut io::stderr()),
            Self::Scripted(Echo::Nowhere) => Ok(()),
        })
    }
}

/// The question goes to standard error. So do the lines, or `> FILE` would hide them from the holder.
fn ask(lines: &[Line], question: &str) -> Result<(), PrompterError> {
    let mut in_front = Vec::from_iter(lines.iter().filter(|line| !line.is_detail()).cloned());
    let has_details = in_front.len() < lines.len();
    if has_details {
        in_front.push(Line::text(DETAILS));
    }
    show(&in_front, &mut io::stderr())?;

    let details = has_details.then(|| screens::rows(lines).join("\n"));
    if console::ask_yes_with_details(question, details.as_deref())? {
        Ok(())
    } else {
        Err(PrompterError::Declined)
    }
}

fn show(lines: &[Line], screen: &mut dyn Write) -> Result<(), PrompterError> {
    let rows = screens::rows(lines);
    let shown = rows.iter().try_for_each(|row| writeln!(screen, "{row}"));
    shown.map_err(PrompterError::NotShown)
}

/// For a ceremony that goes on with the next holder after a "no": says that this key signed nothing, and returns
/// `None`. `outcome` is the result of this holder's turn.
pub(crate) fn forgive_no<T>(
    key: &HolderSecrets,
    outcome: Result<T, impl Into<Error>>,
) -> Result<Option<T>> {
    match outcome.map_err(Into::into) {
        Err(error) if matches!(error.downcast_ref(), Some(PrompterError::Declined)) => {
            let text = format!(
                "{0} has not agreed, and the key of {0} signed nothing. The ceremony goes on. The operator can stop \
                 this command with Ctrl-C.",
                key.name()
            );
            console::print_complaint("", &text);
            Ok(None)
        }
        outcome => outcome.map(Some),
    }
}
