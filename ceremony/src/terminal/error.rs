//! Why a prompt failed, or a person could not supply what was asked for.

use std::path::PathBuf;

use base::ExitKind;
use base::plural::pluralise;
use cli_support::terminal_io::PromptError;
use holder::session::LogRollbackError;
use operator_protocol::holder::HolderName;
use quorum::AuthorityId;

use crate::keys::HolderSecretsError;
use crate::keys::paper::PaperShareError;
use crate::keys::passphrase::PassphraseError;
use crate::keys::share_pin::SharePinError;
use crate::keys::sharefile::ShareFileError;

/// Why a holder's key was not opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PrompterError {
    #[error("no key was passed for {0}")]
    Absent(HolderName),
    #[error("cannot decrypt the key of {holder}")]
    Key {
        holder: String,
        #[source]
        source: HolderSecretsError,
    },
    #[error("cannot get the passphrase for the key of {holder}")]
    Passphrase {
        holder: String,
        #[source]
        source: PassphraseError,
    },
    #[error("paper copy {copy} of {holder} was not read back")]
    Page {
        holder: String,
        copy: u8,
        #[source]
        source: Box<ShareInputError>,
    },
    #[error(
        "{} did not appear within {}",
        path.display(),
        pluralise(minutes, "minute")
    )]
    NoScan { path: PathBuf, minutes: u64 },
    #[error("this key belongs to {have}; it is not the key that the plan lists for {want}")]
    OtherKey { have: HolderName, want: HolderName },
    /// A valid key, but the ceremony is not waiting for its holder.
    #[error("the key of {have} was decrypted, but {why}")]
    UnexpectedHolder { have: HolderName, why: String },
    #[error("that is neither file nor paper")]
    NoMedium,
    /// The holder lets the others go first, and is called again afterwards.
    #[error("the holder is not ready")]
    Postponed,
    /// The holder has answered "no".
    #[error("you did not agree; your key signed nothing, and you gave no share")]
    Declined,
    #[error(
        "authority {authority} has begun a new audit log in a restore, which only a person can accept"
    )]
    NewLog {
        authority: AuthorityId,
        source: LogRollbackError,
    },
    #[error("cannot display the request")]
    NotShown(#[source] std::io::Error),
    #[error(transparent)]
    Console(#[from] PromptError),
}

base::into_error!(PrompterError => PrompterError::exit);

impl PrompterError {
    fn exit(&self) -> ExitKind {
        match self {
            Self::Key { source, .. } => source.exit(),
            Self::Passphrase { source, .. } => source.exit(),
            Self::Page { source, .. } => source.exit(),
            Self::Console(error) => error.exit(),
            Self::Absent(_) => ExitKind::Usage,
            Self::OtherKey { .. }
            | Self::UnexpectedHolder { .. }
            | Self::Declined
            | Self::NewLog { .. } => ExitKind::Refused,
            _ => ExitKind::Failed,
        }
    }

    /// Whether prompting is now impossible for every holder, not just this one.
    #[must_use]
    pub fn is_fatal(&self) -> bool {
        matches!(self, Self::Console(_) | Self::NotShown(_))
    }

    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Absent(_) => {
                Some("pass --holder-key and --passphrase-file once for each holder in the plan")
            }
            Self::Key { source, .. } => source.remedy(),
            Self::Passphrase { source, .. } => source.remedy(),
            Self::Page { source, .. } => source.remedy(),
            Self::NoScan { .. } => {
                Some("print the page, scan it, and save the scanner's output at that path")
            }
            Self::Console(error) => error.remedy(),
            Self::OtherKey { .. } => Some("use the key file that matches the plan"),
            Self::UnexpectedHolder { .. } => Some("use the key file of a holder whose turn it is"),
            Self::NoMedium => Some("type file or paper"),
            Self::Postponed => Some("run this command again when everybody is ready"),
            Self::NewLog { .. } => Some(
                "answer at a terminal without --passphrase-file, or confirm the restore with the operator and run \
                 `dta holder forget-log --holder-key FILE --authority ID`",
            ),
            Self::Declined | Self::NotShown(_) => None,
        }
    }
}

/// Why a share could not be opened, although the holder's key was.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ShareInputError {
    #[error(transparent)]
    Share(#[from] ShareFileError),
    #[error(transparent)]
    Page(#[from] PaperShareError),
    /// The PIN file is unusable, or the new PIN is not allowed.
    #[error("cannot use the PIN")]
    Pin(#[source] SharePinError),
    #[error("the two PIN entries differ")]
    PinMismatch,
    #[error(transparent)]
    Prompter(#[from] PrompterError),
}

base::into_error!(ShareInputError => ShareInputError::exit);

impl From<PromptError> for ShareInputError {
    fn from(error: PromptError) -> Self {
        Self::Prompter(error.into())
    }
}

/// The reason why a question got no answer, if that is what `error` is about.
pub(crate) fn console_error(error: &base::Error) -> Option<&PromptError> {
    match (error.downcast_ref(), error.downcast_ref()) {
        (Some(ShareInputError::Prompter(PrompterError::Console(reason))), _)
        | (_, Some(PrompterError::Console(reason))) => Some(reason),
        _ => error.downcast_ref(),
    }
}

impl ShareInputError {
    fn exit(&self) -> ExitKind {
        match self {
            Self::Share(error) => error.exit(),
            Self::Page(error) => error.exit(),
            Self::Pin(error) => error.exit(),
            Self::Prompter(error) => error.exit(),
            Self::PinMismatch => ExitKind::Refused,
        }
    }

    /// Converts this into the error for a page that `holder` failed to read back.
    pub(crate) fn into_page_error(self, holder: &HolderName, copy: u8) -> PrompterError {
        match self {
            Self::Prompter(error) => error,
            source => PrompterError::Page {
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
            Self::PinMismatch => Some("enter it again, twice"),
            Self::Prompter(error) => error.remedy(),
        }
    }

    /// Whether prompting is now impossible for every holder, not just this one.
    #[must_use]
    pub fn is_fatal(&self) -> bool {
        matches!(self, Self::Prompter(error) if error.is_fatal())
    }

    /// Whether the share or page is encrypted to another holder's key.
    pub(crate) fn is_for_another_key(&self) -> bool {
        matches!(
            self,
            Self::Share(ShareFileError::NotForThisHolder { .. })
                | Self::Page(PaperShareError::NotForThisHolder(_))
        )
    }

    /// The one-word verdict, if the share itself was refused.
    #[must_use]
    pub fn verdict(&self) -> Option<&'static str> {
        match self {
            Self::Share(error) => error.verdict(),
            Self::Page(error) => error.verdict(),
            _ => None,
        }
    }
}
