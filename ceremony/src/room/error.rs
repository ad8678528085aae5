//! Why a person could not be asked, or did not have what was asked for.

use std::path::PathBuf;

use super::needed::Needed;
use crate::holder::{HolderName, HolderSecretsError};
use crate::paper::PaperError;
use crate::passphrase::PassphraseError;
use crate::pin::PinError;
use crate::sharefile::ShareFileError;

/// Why a holder's key was not opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DeskError {
    #[error("the key of {0} is not among those given")]
    Absent(HolderName),
    #[error("the key of {holder} cannot be opened")]
    Key {
        holder: String,
        #[source]
        source: HolderSecretsError,
    },
    #[error("the passphrase for the key of {holder} cannot be had")]
    Passphrase {
        holder: String,
        #[source]
        source: PassphraseError,
    },
    #[error("copy {copy} of {holder} on paper is not read back")]
    Page {
        holder: String,
        copy: u8,
        #[source]
        source: Box<AskError>,
    },
    #[error("{} did not come within {minutes} minutes", path.display())]
    NoScan { path: PathBuf, minutes: u64 },
    #[error("this is a key of {have}, but not the key that the plan names for {want}")]
    OtherKey { have: HolderName, want: HolderName },
    /// A good key of somebody who is not waited for.
    #[error("the key of {have} was opened, but {why}")]
    NotAwaited { have: HolderName, why: String },
    #[error("{0:?} is nothing that a copy can be made of")]
    NoMedium(String),
    #[error("there is no terminal to ask for {} on", .0.what)]
    NoTerminal(Needed),
    #[error("{} is missing, and --non-interactive forbids to ask for it", .0.what)]
    MayNotAsk(Needed),
    /// The holder steps back, and is called again after the others.
    #[error("the holder is not ready")]
    Later,
    #[error("broken off at the keyboard")]
    BrokenOff,
    #[error("the terminal was closed")]
    HungUp,
    #[error("ended by a signal")]
    Signalled,
    #[error("what was typed is not UTF-8 text")]
    NotText,
    #[error("the terminal cannot be read")]
    Terminal(#[from] std::io::Error),
}

impl DeskError {
    /// Whether nobody can be asked any more, be it this holder or another one.
    #[must_use]
    pub fn leaves_nobody_to_ask(&self) -> bool {
        matches!(
            self,
            Self::NoTerminal(_)
                | Self::MayNotAsk(_)
                | Self::BrokenOff
                | Self::HungUp
                | Self::Signalled
                | Self::Terminal(_)
        )
    }

    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Absent(_) => {
                Some("pass --holder-key and --passphrase-file once for each holder of the plan")
            }
            Self::Key { source, .. } => source.remedy(),
            Self::Passphrase { source, .. } => source.remedy(),
            Self::Page { source, .. } => source.remedy(),
            Self::NoScan { .. } => {
                Some("print the page, scan it, and put what the scanner reads there")
            }
            Self::NoTerminal(needed) | Self::MayNotAsk(needed) => Some(needed.instead),
            Self::OtherKey { .. } => Some("name the key file that belongs to the plan"),
            Self::NotAwaited { .. } => Some("name the key file of a holder who is called"),
            Self::NoMedium(_) => Some("type file or paper"),
            Self::Later | Self::BrokenOff | Self::HungUp | Self::Signalled => {
                Some("run it again when everybody is ready")
            }
            Self::NotText => Some("set the terminal to UTF-8, or type ASCII"),
            Self::Terminal(_) => None,
        }
    }
}

/// Why a share that the holder's key opened stays closed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AskError {
    #[error(transparent)]
    Share(#[from] ShareFileError),
    #[error(transparent)]
    Page(#[from] PaperError),
    /// The PIN file, or a PIN that may not be chosen.
    #[error("the PIN cannot be used")]
    Pin(#[source] PinError),
    #[error("the two entries of the PIN differ")]
    Differ,
    #[error(transparent)]
    Desk(#[from] DeskError),
}

impl AskError {
    /// As the error of a desk that asked `holder` to read a page back.
    pub(crate) fn of_page(self, holder: &HolderName, copy: u8) -> DeskError {
        match self {
            Self::Desk(error) => error,
            source => DeskError::Page {
                holder: holder.to_string(),
                copy,
                source: Box::new(source),
            },
        }
    }

    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Share(error) => error.remedy(),
            Self::Page(error) => error.remedy(),
            Self::Pin(error) => error.remedy(),
            Self::Differ => Some("enter it again, twice"),
            Self::Desk(error) => error.remedy(),
        }
    }

    /// Whether nobody can be asked any more: it is not about this one holder.
    #[must_use]
    pub fn leaves_nobody_to_ask(&self) -> bool {
        matches!(self, Self::Desk(error) if error.leaves_nobody_to_ask())
    }

    /// The verdict in one word where it is the share that is refused.
    #[must_use]
    pub fn verdict(&self) -> Option<&'static str> {
        match self {
            Self::Share(error) => error.verdict(),
            Self::Page(error) => error.verdict(),
            _ => None,
        }
    }
}
