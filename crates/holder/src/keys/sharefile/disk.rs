//! Share files on a disk.

use std::path::{Path, PathBuf};

use base::files::{self, FileVisibility};
use operator_protocol::holder::ShareRecipient;
use quorum::HolderShare;

use super::{
    DecryptedShare, MAX_FILE_LEN, ShareCopyOptions, ShareFileContents, ShareFileError,
    ShareFileName,
};
use crate::keys::HolderSecrets;

/// Encrypts `share` to `recipient`, writes it into `dir` and returns its path. `copy` may be a bare number, which means
/// no PIN.
///
/// # Errors
/// [`ShareFileError::File`], including when the file exists, or [`ShareFileError::Encrypt`].
pub fn write<'a>(
    dir: &Path,
    copy: impl Into<ShareCopyOptions<'a>>,
    share: &HolderShare,
    recipient: &ShareRecipient,
) -> Result<PathBuf, ShareFileError> {
    let copy = copy.into();
    let path = dir.join(copy.file_name(share));
    let encrypted = copy.encrypt(share, recipient, &path)?;

    files::create(&path, encrypted.as_bytes(), FileVisibility::Secret)?;
    Ok(path)
}

/// Opens the share file at `path` with a holder's key. The share must have no PIN.
///
/// # Errors
/// When the file is unreadable, damaged, not a share file or encrypted to another holder. [`ShareFileError::PinNeeded`]
/// if the share has a PIN.
pub fn open(path: &Path, holder: &HolderSecrets) -> Result<DecryptedShare, ShareFileError> {
    decrypt_file(path, holder)?.without_pin()
}

/// Decrypts the share file at `path` with a holder's key, except for any PIN layer.
///
/// # Errors
/// When the file is unreadable, damaged, not a share file or encrypted to another holder.
pub fn decrypt_file(
    path: &Path,
    holder: &HolderSecrets,
) -> Result<ShareFileContents, ShareFileError> {
    ShareFileContents::from_file(path, &files::read_age(path, MAX_FILE_LEN)?, holder)
}

/// What a share file reveals without its holder's key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareFileMetadata {
    /// The parsed file name. `None` if the file was renamed.
    pub name: Option<ShareFileName>,
}

/// Inspects a share file without decrypting it.
///
/// # Errors
/// When it is not a share file.
pub fn inspect(path: &Path) -> Result<ShareFileMetadata, ShareFileError> {
    super::check_file(path, &files::read_age(path, MAX_FILE_LEN)?)?;

    let name = path.file_name().and_then(|name| name.to_str());
    Ok(ShareFileMetadata {
        name: name.and_then(|name| name.parse().ok()),
    })
}
