//! The holder's side of a [`OneTimeKey`]: generates it, and decrypts the new share with it.

use std::path::Path;

use age::secrecy::ExposeSecret;
use operator_protocol::change::reshare::{OneTimeKey, split_new_share};
use operator_protocol::holder::ShareRecipient;
use quorum::{ManifestHash, Version1};

use crate::keys::sharefile::{self, OpenedShare, ShareFileError, Unsealed};
use crate::keys::{HolderSecrets, leaving_no_trace};

/// Generates a key for the reshare that leads to `manifest`, and checks that the hardware key decrypts it.
pub fn make_one_time_key(
    manifest: ManifestHash,
    holder: &HolderSecrets,
) -> Result<OneTimeKey, ShareFileError> {
    let identity = age::x25519::Identity::generate();
    let secret = identity.to_string();
    let public = holder.public();

    let sealed = sharefile::seal_and_open(
        secret.expose_secret().as_bytes(),
        &public.recipient,
        holder,
        Path::new("the one-time key"),
    )?;

    Ok(OneTimeKey {
        v: Version1,
        manifest,
        sign_key: public.sign_key,
        recipient: ShareRecipient::from(identity.to_public()).to_recipient(),
        sealed,
    })
}

/// Decrypts an entry of a request's `shares` with its holder's key.
///
/// # Errors
/// When it is damaged or another holder's, or the holder's plugin fails.
pub fn open_new_share(sealed: &str, holder: &HolderSecrets) -> Result<OpenedShare, ShareFileError> {
    let name = holder.name();
    let called = format!("the new share of {name}");
    let (Some(key), share) = split_new_share(sealed) else {
        return sharefile::open_text(sealed, &called, holder);
    };

    let path = Path::new(&called);
    let secret = sharefile::decrypt(path, key.as_bytes(), holder)?;
    let plaintext = leaving_no_trace(|| {
        let identity = str::from_utf8(&secret)
            .ok()
            .and_then(|text| text.parse().ok());
        let identity: age::x25519::Identity = identity.ok_or_else(|| ShareFileError::Damaged {
            path: path.to_owned(),
            reason: "its one-time key is not an X25519 identity",
        })?;
        sharefile::decrypt_with(path, share.as_bytes(), &identity, name)
    })?;

    Unsealed::parse(&plaintext, path)?.without_pin()
}
