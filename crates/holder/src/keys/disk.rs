//! Key files, passphrases and PINs on a disk.

use std::path::{Path, PathBuf};

use base::files::{self, FileError, FileVisibility};
use base::text;
use operator_protocol::holder::HolderName;

use super::key_file::{self, HolderSecrets, HolderSecretsError};
use super::share_pin::{SharePin, SharePinError};
use super::{Passphrase, PassphraseError, with_stack_wipe};

const MAX_KEY_FILE_LEN: u64 = 256 * 1024;
const MAX_PASSPHRASE_FILE_LEN: u64 = 4096;

/// `DIR/NAME.holder`.
#[must_use]
pub fn key_path(dir: &Path, name: &HolderName) -> PathBuf {
    dir.join(format!("{name}.holder"))
}

/// `DIR/NAME.holder.pub`.
#[must_use]
pub fn public_path(dir: &Path, name: &HolderName) -> PathBuf {
    dir.join(format!("{name}.holder.pub"))
}

impl HolderSecrets {
    /// Writes `NAME.holder` (0600) and `NAME.holder.pub` into `dir`; returns both paths.
    ///
    /// # Errors
    /// [`HolderSecretsError::File`]. If either file exists, neither is written.
    pub fn write(
        &self,
        dir: &Path,
        passphrase: &Passphrase,
    ) -> Result<(PathBuf, PathBuf), HolderSecretsError> {
        self.write_with(dir, passphrase, key_file::work_factor())
    }

    /// Like [`HolderSecrets::write`], but with scrypt N = 2^2 to keep tests fast. Not in release builds.
    #[cfg(any(test, debug_assertions))]
    pub fn write_with_cheap_kdf(
        &self,
        dir: &Path,
        passphrase: &Passphrase,
    ) -> Result<(PathBuf, PathBuf), HolderSecretsError> {
        self.write_with(dir, passphrase, key_file::CHEAP_WORK_FACTOR)
    }

    pub(super) fn write_with(
        &self,
        dir: &Path,
        passphrase: &Passphrase,
        work: u8,
    ) -> Result<(PathBuf, PathBuf), HolderSecretsError> {
        let secret = key_path(dir, self.name());
        let public = public_path(dir, self.name());

        // Check this first, so that a conflict leaves no private key beside somebody else's public file.
        files::ensure_absent(&public)?;

        files::create(
            &secret,
            &self.to_file_with(passphrase, work),
            FileVisibility::Secret,
        )?;
        files::create(&public, &self.public().to_bytes(), FileVisibility::Public)?;
        Ok((secret, public))
    }

    /// Atomically re-encrypts the key file at `path` with a new passphrase. A link to the file stays a link.
    pub fn change_passphrase(
        &self,
        path: &Path,
        passphrase: &Passphrase,
    ) -> Result<(), HolderSecretsError> {
        let encrypted = self.to_file(passphrase);
        // This may be the only copy, so check that the new file decrypts before replacing the old one.
        with_stack_wipe(|| key_file::decrypt(path, &encrypted, passphrase.secret()))?;

        let target = files::links::resolve(path).map_err(|source| FileError::Io {
            verb: "write",
            path: path.to_owned(),
            source,
        })?;
        Ok(files::replace(&target, &encrypted, FileVisibility::Secret)?)
    }

    /// Like [`HolderSecrets::check_file`], for the file at `path`.
    pub fn check_path(path: &Path) -> Result<(), HolderSecretsError> {
        Self::check_file(path, &files::read_age(path, MAX_KEY_FILE_LEN)?)
    }

    /// Like [`HolderSecrets::from_file`], for the file at `path`.
    pub fn open(path: &Path, passphrase: &Passphrase) -> Result<Self, HolderSecretsError> {
        Self::from_file(path, &files::read_age(path, MAX_KEY_FILE_LEN)?, passphrase)
    }
}

impl Passphrase {
    /// Reads the passphrase from the first line of a file, without the line ending.
    ///
    /// # Errors
    /// [`PassphraseError::File`] (unreadable, readable by everybody, or not text), `Empty`.
    pub fn from_file(path: &Path) -> Result<Self, PassphraseError> {
        Self::existing(first_line(path)?)
    }

    /// Like [`Passphrase::from_file`], with the checks of [`Passphrase::validate_new`].
    pub fn new_from_file(path: &Path, name: &str) -> Result<Self, PassphraseError> {
        Self::validate_new(first_line(path)?, name)
    }
}

impl SharePin {
    /// Reads the PIN from the first line of a file.
    pub fn from_file(path: &Path) -> Result<Self, SharePinError> {
        Self::existing(first_line(path)?)
    }

    /// Like [`SharePin::from_file`], with the checks of [`SharePin::validate_new`].
    pub fn new_from_file(path: &Path, name: &str) -> Result<Self, SharePinError> {
        Self::validate_new(first_line(path)?, name)
    }
}

fn first_line(path: &Path) -> Result<String, PassphraseError> {
    let bytes = files::read_secret(path, MAX_PASSPHRASE_FILE_LEN)?;
    let decoded = files::decode(path, &bytes)?;

    // An older key may have been created from this file with its byte order mark included.
    let mark = if bytes.starts_with("\u{feff}".as_bytes()) {
        "\u{feff}"
    } else {
        ""
    };
    Ok([mark, text::first_line(&decoded)].concat())
}
