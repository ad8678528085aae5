//! A new share as the authority sends it. It is already the share file that the holder keeps.
//!
//! The authority seals only to age X25519 recipients. For a plugin's recipient, the process that holds all the D-TA's
//! secrets would have to run the plugin.

use zeroize::Zeroizing;

use crate::holder::ShareRecipient;

/// The first line of a share file without a PIN; see [`crate::sharefile`].
const HEADER: &[u8] = b"dta share file v1 plain\n";

/// Why a share cannot be sealed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CannotSeal {
    /// Not an X25519 recipient.
    #[error("{0} needs an age plugin, and the authority does not run plugins")]
    Plugin(String),
    #[error(transparent)]
    Age(#[from] age::EncryptError),
}

/// Seals an encoded share into a share file for `recipient`.
pub(super) fn seal(encoded: &[u8], recipient: &ShareRecipient) -> Result<String, CannotSeal> {
    let recipient = recipient.to_string();
    let key: age::x25519::Recipient = recipient
        .parse()
        .map_err(|_| CannotSeal::Plugin(recipient))?;
    let mut plaintext = Zeroizing::new(Vec::with_capacity(HEADER.len() + encoded.len()));
    plaintext.extend_from_slice(HEADER);
    plaintext.extend_from_slice(encoded);
    Ok(age::encrypt_and_armor(&key, &plaintext)?)
}
