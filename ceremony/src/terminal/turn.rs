//! A holder's turn: the holder sees what is asked, agrees, and signs. Every ceremony takes its turns here.
//!
//! | value | shows |
//! |---|---|
//! | [`Matter`] | what a holder is asked to sign, and how it reads on the screen |
//! | [`Agreed`] | the holder of this key has agreed to this matter |
//!
//! Only [`Turn::take`] makes an [`Agreed`], and only an [`Agreed`] gives out a holder's signing key. So a "no" cannot
//! sign anything. Each ceremony keeps the methods that sign its matter beside the lines that show it.
//!
//! An [`Agreed`] borrows the key. At a terminal, a ceremony opens the key when its holder sits down, and drops it before
//! the next holder is called.

use std::io::{self, Write};

use base::{Error, Result};
use control::holder::HolderPublic;
use site::console;

use super::error::PrompterError;
use crate::keys::HolderSecrets;

/// Something that a holder or an approver is asked to sign, or to give a share for.
pub trait Matter {
    /// Everything that this holder's "yes" stands for, in lines of 80 columns.
    fn lines(&self, holder: &HolderPublic) -> Vec<String>;

    /// The question under the lines.
    fn question(&self) -> &'static str {
        "Continue?"
    }
}

/// How a holder agrees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Turn {
    /// The holder reads the matter at the terminal, and answers its question.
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

/// A matter to which the holder of a key has agreed.
#[derive(Debug)]
pub struct Agreed<'a, M> {
    key: &'a HolderSecrets,
    matter: &'a M,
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

    /// Shows the matter to the holder of `key`, and asks.
    ///
    /// # Errors
    /// [`PrompterError::Declined`] after a "no". Also when the lines cannot be shown, or nobody answers.
    pub fn take<'a, M: Matter>(
        self,
        key: &'a HolderSecrets,
        matter: &'a M,
    ) -> Result<Agreed<'a, M>, PrompterError> {
        let show = |screen: &mut dyn Write| {
            let lines = matter.lines(key.public());
            let shown = lines.iter().try_for_each(|line| writeln!(screen, "{line}"));
            shown.map_err(PrompterError::NotShown)
        };
        match self {
            Self::AtTerminal => {
                // The question goes to standard error. So do the lines, or `> FILE` would hide them from the holder.
                show(&mut io::stderr())?;
                if !console::ask_yes(matter.question())? {
                    return Err(PrompterError::Declined);
                }
            }
            Self::Scripted(Echo::Stdout) => show(&mut io::stdout())?,
            Self::Scripted(Echo::Stderr) => show(&mut io::stderr())?,
            Self::Scripted(Echo::Nowhere) => {}
        }
        Ok(Agreed { key, matter })
    }
}

/// For a ceremony that goes on with the next holder after a "no": says that this key signed nothing, and returns
/// `None`. `outcome` is that of a turn of this key's holder.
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

impl<'a, M> Agreed<'a, M> {
    /// The key of the holder who has agreed.
    #[must_use]
    pub fn key(&self) -> &'a HolderSecrets {
        self.key
    }

    #[must_use]
    pub fn matter(&self) -> &'a M {
        self.matter
    }

    /// An agreement that nobody was asked for, so that a unit test can sign any value.
    #[cfg(test)]
    pub(crate) fn assumed(key: &'a HolderSecrets, matter: &'a M) -> Self {
        Self { key, matter }
    }
}
