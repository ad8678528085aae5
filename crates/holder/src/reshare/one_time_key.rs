//! The holder's side of a [`OneTimeKey`]: generates it, and decrypts the new share with it.

use std::path::Path;

use age::secrecy::ExposeSecret;
use operator_protocol::change::reshare::{OneTimeKey, split_new_share};
use operator_protocol::holder::{ShareRecipient, x25519};
use quorum::{FormatVersion1, ManifestHash};

use crate::keys::sharefile::{self, DecryptedShare, ShareFileContents, ShareFileError};
use crate::keys::{HolderSecrets, with_stack_wipe};

/// Generates a key for the reshare that leads to `manifest`, and checks that the hardware key decrypts it.
pub fn generate_one_time_key(
    manifest: ManifestHash,
    holder: &HolderSecrets,
) -> Result<OneTimeKey, ShareFileError> {
    let identity = x25519::generate();
    let secret = identity.to_string();
    let public = holder.public();

    let encrypted = sharefile::encrypt_and_verify(
        secret.expose_secret().as_bytes(),
        &public.recipient,
        holder,
        Path::new("the one-time key"),
    )?;

    Ok(OneTimeKey {
        v: FormatVersion1,
        manifest,
        sign_key: public.sign_key,
        recipient: ShareRecipient::from(identity.to_public()).to_recipient(),
        sealed: encrypted,
    })
}

/// Decrypts an entry of a request's `shares` with its holder's key.
///
/// # Errors
/// When it is damaged or another holder's, or the holder's plugin fails.
pub fn decrypt_new_share(
    encrypted: &str,
    holder: &HolderSecrets,
) -> Result<DecryptedShare, ShareFileError> {
    let name = holder.name();
    let display_name = format!("the new share of {name}");
    let (Some(key), share) = split_new_share(encrypted) else {
        return sharefile::decrypt_text(encrypted, &display_name, holder);
    };

    let path = Path::new(&display_name);
    let secret = sharefile::decrypt(path, key.as_bytes(), holder)?;
    let plaintext = with_stack_wipe(|| {
        let identity = str::from_utf8(&secret)
            .ok()
            .and_then(|text| text.parse().ok());
        let identity: x25519::Identity = identity.ok_or_else(|| ShareFileError::Damaged {
            path: path.to_owned(),
            reason: "its one-time key is not an X25519 identity",
        })?;
        sharefile::decrypt_with(path, share.as_bytes(), &identity, name)
    })?;

    ShareFileContents::parse(&plaintext, path)?.without_pin()
}
