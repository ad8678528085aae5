//! Encrypts a new share for its way from the authority to its holder.
//!
//! The authority never runs an age plugin, because its process has all the D-TA's secrets. It encrypts a share to an
//! X25519 or a tagged recipient itself, and the result is already a share file. A holder whose key needs a plugin first
//! supplies a [`OneTimeKey`]:
//!
//! 1. The holder's tool generates an X25519 key, encrypts its secret half to the hardware key, and signs both.
//! 2. The authority encrypts the share to the public half, and sends it with the encrypted secret half.
//! 3. The holder's tool decrypts the secret half with the hardware key, and the share with the secret half.
//!
//! The secret half is never stored in the clear. The tool keeps nothing between steps 1 and 3, so a crash loses nothing.
//!
//! ```text
//! one-time key  {"key":{"manifest":"64 hex","recipient":"age1...","sealed":AGE FILE,"sign_key":"64 hex","v":1},
//!                "signature":"128 hex"}
//!               signed by `sign_key` over "dta reshare key v1\n" || canonical JSON of `key`
//! ```

use base::json;
use quorum::{
    FormatVersion1, HolderKey, HolderSignature, HolderSigningKey, ManifestHash, SignaturePurpose,
};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::holder::{AGE_ARMOUR_HEADER, PLAIN_SHARE_HEADER, ShareRecipient};

/// The domain separator for a holder's signature on a one-time key.
pub const ONE_TIME_KEY_PURPOSE: SignaturePurpose = SignaturePurpose::new("dta reshare key v1");
/// The maximum size of an encrypted secret half, in bytes. A request must have room for 32 of them.
pub const MAX_ENCRYPTED_KEY_LEN: usize = 16 * 1024;

/// A key to which the authority encrypts one holder's shares, in one reshare.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OneTimeKey {
    pub v: FormatVersion1,
    /// The successor manifest. It has a fresh set id, so no other reshare has the same.
    pub manifest: ManifestHash,
    /// The holder's signing key in that manifest.
    pub sign_key: HolderKey,
    /// The public half.
    pub recipient: quorum::AgeRecipient,
    /// The secret half, as an armoured age file for the holder's hardware key.
    pub sealed: String,
}

/// A one-time key signed by its holder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SignedOneTimeKey {
    pub key: OneTimeKey,
    pub signature: HolderSignature,
}

impl OneTimeKey {
    /// Signs the key as its holder.
    #[must_use]
    pub fn sign(self, holder: &HolderSigningKey) -> SignedOneTimeKey {
        SignedOneTimeKey {
            signature: holder.sign(ONE_TIME_KEY_PURPOSE, &json::canonical(&self)),
            key: self,
        }
    }

    /// The public half, if both halves have the right form.
    ///
    /// # Errors
    /// Says which half is wrong.
    pub fn validate(&self) -> Result<ShareRecipient, &'static str> {
        let is_text = |byte: u8| byte == b'\n' || byte == b' ' || byte.is_ascii_graphic();
        let encrypted = &self.sealed;

        // The authority passes this text on unread, so it must not carry control characters or grow without limit.
        if encrypted.len() > MAX_ENCRYPTED_KEY_LEN
            || !encrypted.starts_with(AGE_ARMOUR_HEADER)
            || !encrypted.bytes().all(is_text)
        {
            return Err("its private key is not an armoured age file of at most 16 KiB");
        }

        // A plugin's recipient would need a program that the authority never starts.
        let recipient = self.recipient.as_str().parse::<ShareRecipient>().ok();
        recipient
            .filter(|recipient| !recipient.is_hardware())
            .ok_or("its public key is not a valid X25519 recipient")
    }
}

impl SignedOneTimeKey {
    /// Whether the holder whom this one-time key names has signed it.
    #[must_use]
    pub fn is_signed(&self) -> bool {
        let message = json::canonical(&self.key);
        let signer = &self.key.sign_key;
        signer
            .verify(ONE_TIME_KEY_PURPOSE, &message, &self.signature)
            .is_ok()
    }
}

/// Why the authority cannot encrypt a share.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct EncryptShareError(String);

/// Encrypts an encoded share for the holder with this recipient. The text is empty while a one-time key is awaited.
pub(super) fn encrypt_share(
    encoded: &[u8],
    recipient: &ShareRecipient,
    key: Option<&OneTimeKey>,
) -> Result<String, EncryptShareError> {
    // Neither recipient that is used below needs a plugin.
    let (encrypted_key, recipient) = match (recipient.plugin(), key) {
        (None, _) => ("", recipient.clone()),
        (Some(_), Some(key)) => {
            let recipient = key
                .validate()
                .map_err(|why| EncryptShareError(why.to_owned()))?;
            (key.sealed.as_str(), recipient)
        }
        (Some(_), None) => return Ok(String::new()),
    };

    let mut plaintext =
        Zeroizing::new(Vec::with_capacity(PLAIN_SHARE_HEADER.len() + encoded.len()));
    plaintext.extend_from_slice(PLAIN_SHARE_HEADER);
    plaintext.extend_from_slice(encoded);

    let encrypted = recipient.encrypt(&plaintext);
    let encrypted = encrypted.map_err(|error| EncryptShareError(error.to_string()))?;
    Ok(format!("{encrypted_key}{encrypted}"))
}

/// Whether this entry of a request's `shares` still waits for its holder's one-time key.
#[must_use]
pub fn awaits_key(encrypted: &str) -> bool {
    encrypted.is_empty()
}

/// Separates an entry of a request's `shares` into the encrypted one-time key, if there is one, and the share file.
#[must_use]
pub fn split_new_share(encrypted: &str) -> (Option<&str>, &str) {
    match encrypted.rfind(AGE_ARMOUR_HEADER) {
        Some(at @ 1..) => (Some(&encrypted[..at]), &encrypted[at..]),
        _ => (None, encrypted),
    }
}
