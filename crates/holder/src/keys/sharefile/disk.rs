//! Share files on a disk.

use std::path::{Path, PathBuf};

use base::files::{self, Privacy};
use operator_protocol::holder::ShareRecipient;
use quorum::Share;

use super::{LONGEST_FILE, OpenedShare, ShareCopy, ShareFileError, ShareFileName, Unsealed};
use crate::keys::HolderSecrets;

/// Encrypts `share` to `recipient`, writes it into `dir` and returns its path. `copy` may be a bare number, which means
/// no PIN.
///
/// # Errors
/// [`ShareFileError::File`], including when the file exists, or [`ShareFileError::Seal`].
pub fn write<'a>(
    dir: &Path,
    copy: impl Into<ShareCopy<'a>>,
    share: &Share,
    recipient: &ShareRecipient,
) -> Result<PathBuf, ShareFileError> {
    let copy = copy.into();
    let path = dir.join(copy.file_name(share));
    let sealed = copy.seal(share, recipient, &path)?;

    files::create(&path, sealed.as_bytes(), Privacy::Secret)?;
    Ok(path)
}

/// Opens the share file at `path` with a holder's key. The share must have no PIN.
///
/// # Errors
/// When the file is unreadable, damaged, not a share file or encrypted to another holder. [`ShareFileError::PinNeeded`]
/// if the share has a PIN.
pub fn open(path: &Path, holder: &HolderSecrets) -> Result<OpenedShare, ShareFileError> {
    unseal(path, holder)?.without_pin()
}

/// Decrypts the share file at `path` with a holder's key, except for any PIN layer.
///
/// # Errors
/// When the file is unreadable, damaged, not a share file or encrypted to another holder.
pub fn unseal(path: &Path, holder: &HolderSecrets) -> Result<Unsealed, ShareFileError> {
    Unsealed::from_file(path, &files::read_age(path, LONGEST_FILE)?, holder)
}

/// What a share file reveals without its holder's key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outside {
    /// The parsed file name. `None` if the file was renamed.
    pub name: Option<ShareFileName>,
}

/// Inspects a share file without decrypting it.
///
/// # Errors
/// When it is not a share file.
pub fn look_at(path: &Path) -> Result<Outside, ShareFileError> {
    super::check_file(path, &files::read_age(path, LONGEST_FILE)?)?;

    let name = path.file_name().and_then(|name| name.to_str());
    Ok(Outside {
        name: name.and_then(|name| name.parse().ok()),
    })
}
