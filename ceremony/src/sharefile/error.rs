//! Why a share file cannot be written or opened.

use std::path::PathBuf;

use quorum::ShareError;

use crate::files::FileError;
use crate::holder::MissingPlugin;
use crate::pin::PinError;

/// Why a share file could not be written or opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ShareFileError {
    #[error("the share file cannot be used")]
    File(#[from] FileError),
    #[error("{} is not a share file", .0.display())]
    NotAShareFile(PathBuf),
    /// An age file under a passphrase, such as a holder's key file.
    #[error("{} is sealed to a passphrase, not to a holder: it is not a share file (a holder key file, perhaps)", .0.display())]
    SealedToAPassphrase(PathBuf),
    #[error("{} is not sealed to the key of {holder}: it is another holder's share", path.display())]
    NotForThisHolder { path: PathBuf, holder: String },
    /// The age plugin that the holder's key needs is not here.
    #[error(transparent)]
    NoPlugin(#[from] MissingPlugin),
    #[error("the age plugin of the holder's key failed: {0}")]
    Plugin(String),
    /// Its bytes changed, or some are missing.
    #[error("{} is damaged: {reason}", path.display())]
    Damaged { path: PathBuf, reason: &'static str },
    /// It is under a PIN, and none was given.
    #[error("{} is under a PIN, and no PIN was given", .0.display())]
    PinNeeded(PathBuf),
    #[error("wrong PIN for {}; the share is unharmed", .0.display())]
    WrongPin(PathBuf),
    #[error("the PIN of {} cannot be used", path.display())]
    Pin {
        path: PathBuf,
        #[source]
        source: PinError,
    },
    /// A share file of a later version, or of a form that this tool does not know.
    #[error("{} has a form that this version of dta does not know: {form}", path.display())]
    UnknownForm {
        path: PathBuf,
        /// The words after `dta share file`.
        form: String,
    },
    #[error("{} opens, but what is in it is not a share", path.display())]
    Share {
        path: PathBuf,
        #[source]
        source: ShareError,
    },
    #[error("cannot seal the share for {}", path.display())]
    Seal {
        path: PathBuf,
        #[source]
        source: Box<age::EncryptError>,
    },
}

impl ShareFileError {
    /// The verdict in one word where it is the share, not its file, that is refused.
    #[must_use]
    pub fn verdict(&self) -> Option<&'static str> {
        match self {
            Self::NotForThisHolder { .. } => Some("wrong-holder"),
            Self::Damaged { .. } | Self::Share { .. } => Some("damaged"),
            _ => None,
        }
    }

    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::File(error) => error.remedy(),
            Self::NotAShareFile(_) | Self::SealedToAPassphrase(_) => {
                Some("pass the file that ends in .share")
            }
            Self::NotForThisHolder { .. } => {
                Some("use your own share; each holder enters only that")
            }
            Self::NoPlugin(_) => Some("install the plugin, or use the machine that has it"),
            Self::Plugin(_) => Some("plug in the hardware key and try again"),
            Self::Damaged { .. } | Self::Share { .. } => {
                Some("use another copy of this share, or let another holder enter one")
            }
            Self::PinNeeded(_) => Some("run it on a terminal, or pass --pin-file"),
            Self::WrongPin(_) => {
                Some("enter the PIN of this very copy; copies may have other ones")
            }
            Self::Pin { source, .. } => source.remedy(),
            Self::UnknownForm { .. } => {
                Some("use the version of dta that wrote it, or a newer one")
            }
            Self::Seal { .. } => None,
        }
    }
}
