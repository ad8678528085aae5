//! Errors from creating or reading a page.

use base::ExitKind;
use base::plural::pluralise;

use crate::keys::share_pin::SharePinError;
use crate::keys::sharefile::ShareFileError;

/// Why a share on paper cannot be created or read. Lines and words count from 1.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PaperShareError {
    #[error("line {line}, word {word}: {text:?} is not on the word list")]
    UnknownWord {
        line: usize,
        word: usize,
        text: String,
    },
    /// All words are on the list, but one differs from the printed word.
    #[error(
        "line {line}, word {word}: this word is on the list, but is not the one that was printed"
    )]
    WrongWord { line: usize, word: usize },
    #[error("line {line}: more than one word differs from what was printed")]
    WrongLine { line: usize },
    #[error("line {line}: {}; every line has 8", pluralise(have, "word"))]
    WrongWordCount { line: usize, have: usize },
    #[error("line {line}: these are the words of line {is}")]
    OtherLine { line: usize, is: usize },
    #[error("line {line} is missing")]
    MissingLine { line: usize },
    #[error("line {line} appears twice")]
    DuplicateLine { line: usize },
    #[error("every line is valid, but the lines are not all from the same page")]
    OtherPage,
    #[error("found neither lines of words nor the text of a QR code")]
    NotAPage,
    #[error("the text of the QR code is damaged")]
    QrText,
    /// A page with a newer version or an unknown form.
    #[error("this version of dta does not support the paper share's format: {0}")]
    UnknownForm(u8),
    #[error("the paper share is not encrypted to the key of {0}: it is another holder's share")]
    NotForThisHolder(String),
    /// A holder with a hardware key can protect a share on paper only with a passphrase.
    #[error("a share on paper cannot be encrypted to an age plugin's key")]
    PluginRecipient,
    /// Digits do not protect a page that anybody can photograph.
    #[error("a numeric PIN alone is too weak to protect a paper share")]
    DigitsAlone,
    #[error("cannot create the paper share: {0}")]
    CannotCreate(&'static str),
    #[error(transparent)]
    Pin(#[from] SharePinError),
    #[error(transparent)]
    Share(#[from] ShareFileError),
}

base::into_error!(PaperShareError => PaperShareError::exit);

impl PaperShareError {
    pub(crate) fn exit(&self) -> ExitKind {
        match self {
            Self::Share(error) => error.exit(),
            Self::Pin(error) => error.exit(),
            Self::CannotCreate(_) => ExitKind::Failed,
            _ => ExitKind::Refused,
        }
    }

    /// The one-word verdict, if the error refuses the share itself.
    #[must_use]
    pub fn verdict(&self) -> Option<&'static str> {
        match self {
            Self::NotForThisHolder(_) => Some("wrong-holder"),
            Self::Share(error) => error.verdict(),
            _ => None,
        }
    }

    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::UnknownWord { .. }
            | Self::WrongWord { .. }
            | Self::WrongLine { .. }
            | Self::WrongWordCount { .. }
            | Self::OtherLine { .. }
            | Self::MissingLine { .. }
            | Self::DuplicateLine { .. } => {
                Some("compare that line with the page, and enter it again")
            }
            Self::OtherPage => Some("check that all lines come from one page"),
            Self::NotAPage => Some("enter the page's lines, or the text scanned from its QR code"),
            Self::QrText => Some("scan it again, or use the words"),
            Self::UnknownForm(_) => Some("use the version of dta that printed it, or a newer one"),
            Self::NotForThisHolder(_) => {
                Some("use your own share; a holder cannot enter somebody else's")
            }
            Self::PluginRecipient => Some(
                "keep the share as a file, and create a passphrase-protected paper copy with `dta holder duplicate \
                 --share FILE --holder-key KEY --copy 2 --onto paper --without-key`",
            ),
            Self::DigitsAlone => Some("choose a passphrase of five or six unrelated words"),
            Self::CannotCreate(_) => None,
            Self::Pin(error) => error.remedy(),
            Self::Share(error) => error.remedy(),
        }
    }
}

/// Compares errors about the words by value, for tests and other callers.
impl PartialEq for PaperShareError {
    fn eq(&self, other: &Self) -> bool {
        self.to_string() == other.to_string()
    }
}
