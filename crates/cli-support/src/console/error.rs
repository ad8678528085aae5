//! Why a question got no answer.

use base::Exit;

use super::Needed;

/// Why a question got no answer.
#[derive(Debug, thiserror::Error)]
pub enum ConsoleError {
    #[error("cannot ask for {} without a terminal", .0.what)]
    NoTerminal(Needed),
    #[error("{} is missing, and --non-interactive turns prompts off", .0.what)]
    MayNotAsk(Needed),
    #[error("interrupted at the keyboard")]
    BrokenOff,
    #[error("the terminal was closed")]
    HungUp,
    #[error("stopped by a signal")]
    Signalled,
    #[error("the input is not UTF-8 text")]
    NotText,
    #[error("cannot read from the terminal")]
    Terminal(#[from] std::io::Error),
}

base::into_error!(ConsoleError => ConsoleError::exit);

impl ConsoleError {
    #[must_use]
    pub fn exit(&self) -> Exit {
        match self {
            Self::NoTerminal(_) | Self::MayNotAsk(_) => Exit::Usage,
            _ => Exit::Failed,
        }
    }

    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::NoTerminal(needed) | Self::MayNotAsk(needed) => Some(needed.instead),
            Self::BrokenOff | Self::HungUp | Self::Signalled => {
                Some("run this command again when everybody is ready")
            }
            Self::NotText => Some("set the terminal to UTF-8, or type ASCII"),
            Self::Terminal(_) => None,
        }
    }
}
