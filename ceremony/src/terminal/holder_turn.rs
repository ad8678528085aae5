//! A holder's turn: the holder sees what is asked, agrees, and signs. Every ceremony takes its turns here.
//!
//! An [`HolderAgreement`] borrows the key. At a terminal, a ceremony opens the key when its holder sits down, and drops it before
//! the next holder is called.

use std::io::{self, Write};

use base::{Error, Result};
use cli_support::{output, terminal_io};
use holder::{HolderAgreement, ReviewLine, Signable};

use super::error::PrompterError;
use super::screens;
use crate::keys::HolderSecrets;

const DETAILS: &str = "To see the details that you need not compare, type d.";

/// How a holder agrees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HolderTurn {
    /// The holder reads at the terminal what is to be signed, and answers the question.
    AtTerminal,
    /// A script has passed the holder's passphrase in a file, and that counts as a "yes".
    Scripted(EchoTarget),
}

/// Where a script gets the lines that a holder would have read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EchoTarget {
    Nowhere,
    Stdout,
    Stderr,
}

impl HolderTurn {
    /// The kind of turn that a command line asks for. `--json` is no reason to skip the question.
    #[must_use]
    pub fn new(has_passphrase_file: bool, echo: EchoTarget) -> Self {
        match !has_passphrase_file && terminal_io::can_ask() {
            true => Self::AtTerminal,
            false => Self::Scripted(echo),
        }
    }

    /// Shows the holder of `key` what is to be signed, and asks for consent.
    ///
    /// # Errors
    /// [`PrompterError::Declined`] after a "no". Also when the lines cannot be shown, or nobody answers.
    /// [`PrompterError::NewLog`] if a script's answer would accept a new log.
    pub fn take<'a, M: Signable>(
        self,
        key: &'a HolderSecrets,
        signable: &'a M,
    ) -> Result<HolderAgreement<'a, M>, PrompterError> {
        // A passphrase file consents to what is asked, but nobody has checked that there was a restore.
        if self != Self::AtTerminal
            && let Some(verified) = signable.verified_session()
            && let Some(source) = verified.replaced_log()
        {
            let authority = verified.session().authority_id;
            return Err(PrompterError::NewLog { authority, source });
        }

        HolderAgreement::ask(key, signable, |lines, question| match self {
            Self::AtTerminal => ask(lines, question),
            Self::Scripted(EchoTarget::Stdout) => show_on_stdout(lines),
            Self::Scripted(EchoTarget::Stderr) => show_on_stderr(lines),
            Self::Scripted(EchoTarget::Nowhere) => Ok(()),
        })
    }
}

/// The question goes to standard error. So do the lines, or `> FILE` would hide them from the holder.
fn ask(lines: &[ReviewLine], question: &str) -> Result<(), PrompterError> {
    let mut summary = Vec::from_iter(lines.iter().filter(|line| !line.is_detail()).cloned());
    let has_details = summary.len() < lines.len();
    if has_details {
        summary.push(ReviewLine::text(DETAILS));
    }
    show_on_stderr(&summary)?;

    let details = has_details.then(|| screens::rows(lines).join("\n"));
    if terminal_io::ask_yes_with_details(question, details.as_deref())? {
        Ok(())
    } else {
        Err(PrompterError::Declined)
    }
}

fn show_on_stdout(lines: &[ReviewLine]) -> Result<(), PrompterError> {
    for row in screens::rows(lines) {
        println!("{row}");
    }
    output::check_written().map_err(|error| PrompterError::NotShown(io::Error::other(error)))
}

fn show_on_stderr(lines: &[ReviewLine]) -> Result<(), PrompterError> {
    let rows = screens::rows(lines);
    let shown = rows
        .iter()
        .try_for_each(|row| writeln!(io::stderr(), "{row}"));
    shown.map_err(PrompterError::NotShown)
}

/// For a ceremony that goes on with the next holder after a "no": says that this key signed nothing, and returns
/// `None`. `outcome` is the result of this holder's turn.
pub(crate) fn allow_decline<T>(
    key: &HolderSecrets,
    outcome: Result<T, impl Into<Error>>,
) -> Result<Option<T>> {
    match outcome.map_err(Into::into) {
        Err(error) if matches!(error.downcast_ref(), Some(PrompterError::Declined)) => {
            let text = format!(
                "{0} has not agreed, and the key of {0} signed nothing. The ceremony continues. The operator can \
                 stop this command with Ctrl-C.",
                key.name()
            );
            terminal_io::print_diagnostic("", &text);
            Ok(None)
        }
        outcome => outcome.map(Some),
    }
}
