//! The signing seed of a key file of version 2, which only the holder's hardware key decrypts.
//!
//! The seed is stored as an armoured age file for the holder's recipient, in base64 once more so that it fits on one
//! line. The plaintext is [`LABEL`] and the 32 bytes. The label keeps the seed apart from the shares that the same
//! hardware decrypts.

use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use operator_protocol::holder::HolderName;
use zeroize::Zeroizing;

use super::HolderSecrets;
use super::age_identity::HolderAgeIdentity;
use super::sharefile::{self, ShareFileError};

const LABEL: &[u8] = b"dta holder seed v1\n";

/// Encrypts the seed to the key's own recipient, and checks that the hardware decrypts it.
pub(super) fn encrypt(seed: &[u8; 32], key: &HolderSecrets) -> Result<String, ShareFileError> {
    let plaintext = Zeroizing::new([LABEL, seed].concat());
    let display_name = Path::new("the signing key");

    let encrypted =
        sharefile::encrypt_and_verify(&plaintext, &key.public().recipient, key, display_name)?;
    Ok(STANDARD.encode(encrypted))
}

/// Has the hardware decrypt the seed in the key file `path`.
pub(super) fn decrypt(
    encrypted: &str,
    identity: &HolderAgeIdentity,
    holder: &HolderName,
    path: &Path,
) -> Result<Zeroizing<[u8; 32]>, ShareFileError> {
    let damaged = || ShareFileError::Damaged {
        path: path.to_owned(),
        reason: "its encrypted seed is invalid",
    };
    let encrypted = STANDARD.decode(encrypted).map_err(|_| damaged())?;
    let plaintext = sharefile::decrypt_as(path, &encrypted, identity, holder)?;

    // Anything else that was encrypted to this hardware key, such as a share, must not pass as the seed.
    let seed = plaintext.strip_prefix(LABEL).ok_or_else(damaged)?;
    Ok(Zeroizing::new(seed.try_into().map_err(|_| damaged())?))
}
