//! Why a question got no answer.

use base::ExitKind;

use super::RequiredInput;

/// Why a question got no answer.
#[derive(Debug, thiserror::Error)]
pub enum PromptError {
    #[error("cannot ask for {} without a terminal", .0.what)]
    NoTerminal(RequiredInput),
    #[error("{} is missing, and --non-interactive turns prompts off", .0.what)]
    PromptsDisabled(RequiredInput),
    #[error("interrupted at the keyboard")]
    Interrupted,
    #[error("the terminal was closed")]
    HungUp,
    #[error("stopped by a signal")]
    Signalled,
    #[error("the input is not UTF-8 text")]
    NotText,
    #[error("cannot read from the terminal")]
    Terminal(#[from] std::io::Error),
}

base::into_error!(PromptError => PromptError::exit);

impl PromptError {
    #[must_use]
    pub fn exit(&self) -> ExitKind {
        match self {
            Self::NoTerminal(_) | Self::PromptsDisabled(_) => ExitKind::Usage,
            _ => ExitKind::Failed,
        }
    }

    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::NoTerminal(required) | Self::PromptsDisabled(required) => Some(required.remedy),
            Self::Interrupted | Self::HungUp | Self::Signalled => {
                Some("run this command again when everybody is ready")
            }
            Self::NotText => Some("set the terminal to UTF-8, or type ASCII"),
            Self::Terminal(_) => None,
        }
    }
}
