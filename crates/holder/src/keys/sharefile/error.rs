//! Why a share file cannot be written or opened.

use std::path::PathBuf;

use base::ExitKind;
#[cfg(unix)]
use base::files::FileError;
use quorum::ShareDecodeError;

use crate::keys::MissingAgePlugin;
use crate::keys::share_pin::SharePinError;

/// Why a share file could not be written or opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ShareFileError {
    #[cfg(unix)]
    #[error("cannot use the share file")]
    File(#[from] FileError),
    #[error("{} is not a share file", .0.display())]
    NotAShareFile(PathBuf),
    /// An age file encrypted with a passphrase, such as a holder's key file.
    #[error("{} is not a share file: it is encrypted with a passphrase, not to a holder (it may be a holder key file)", .0.display())]
    EncryptedWithPassphrase(PathBuf),
    #[error("{} is not encrypted to the key of {holder}: it is another holder's share", path.display())]
    NotForThisHolder { path: PathBuf, holder: String },
    /// The key and the recipient do not belong together, or the wrong hardware key is plugged in.
    #[error("the key of {holder} cannot decrypt test data that was encrypted to its recipient")]
    OtherKey { holder: String },
    /// The age plugin that the holder's key needs is not installed.
    #[error(transparent)]
    NoPlugin(#[from] MissingAgePlugin),
    #[error("the age plugin for the holder's key failed: {0}")]
    Plugin(String),
    /// The file was changed or truncated.
    #[error("{} is damaged: {reason}", path.display())]
    Damaged { path: PathBuf, reason: &'static str },
    /// The share needs a PIN, but none was given.
    #[error("{} needs a PIN, but none was given", .0.display())]
    PinNeeded(PathBuf),
    #[error("wrong PIN for {}; the share is unharmed", .0.display())]
    WrongPin(PathBuf),
    #[error("cannot use the PIN for {}", path.display())]
    Pin {
        path: PathBuf,
        #[source]
        source: SharePinError,
    },
    /// A share file with a newer version or an unknown form.
    #[error("{} has a format that this version of dta does not support: {form}", path.display())]
    UnknownForm {
        path: PathBuf,
        /// The words after `dta share file`.
        form: String,
    },
    #[error("{} was decrypted, but does not contain a share", path.display())]
    Share {
        path: PathBuf,
        #[source]
        source: ShareDecodeError,
    },
    #[error("cannot encrypt the share for {}", path.display())]
    Encrypt {
        path: PathBuf,
        #[source]
        source: Box<age::EncryptError>,
    },
}

base::into_error!(ShareFileError => ShareFileError::exit);

impl ShareFileError {
    pub fn exit(&self) -> ExitKind {
        match self {
            #[cfg(unix)]
            Self::File(error) => error.exit(),
            _ => ExitKind::Refused,
        }
    }

    /// The one-word verdict, if the error refuses the share rather than its file.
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
            #[cfg(unix)]
            Self::File(error) => error.remedy(),
            Self::NotAShareFile(_) | Self::EncryptedWithPassphrase(_) => {
                Some("pass the file that ends in .share")
            }
            Self::NotForThisHolder { .. } => Some(
                "use your own share; a holder cannot enter somebody else's. If you generated a key twice, use the other key file",
            ),
            Self::OtherKey { .. } => Some(
                "plug in the right hardware key; if it is already plugged in, run `dta holder new` again with the \
                 recipient that its plugin lists",
            ),
            Self::NoPlugin(_) => Some("install the plugin, or use the machine that has it"),
            Self::Plugin(_) => Some("plug in the hardware key and try again"),
            Self::Damaged { .. } | Self::Share { .. } => {
                Some("use another copy of this share, or let another holder enter theirs")
            }
            Self::PinNeeded(_) => Some("run this command on a terminal, or pass --pin-file"),
            Self::WrongPin(_) => {
                Some("enter the PIN for this copy; other copies may have different PINs")
            }
            Self::Pin { source, .. } => source.remedy(),
            Self::UnknownForm { .. } => {
                Some("use the version of dta that wrote it, or a newer one")
            }
            Self::Encrypt { .. } => None,
        }
    }
}
