//! The key of the rows' MACs.
//!
//! The key is random, and `login.db` holds it once under each *wrapping key*: the customer's signing key and every ID
//! token key. So any one of them opens the database, and a backup needs no secret that the operator does not keep
//! anyway. The server share is not a wrapping key, because it must not be enough to plant a device.
//!
//! A new signing key brings a new row key, since whoever has had the old wrapping keys may have kept the old row key.

use zeroize::Zeroizing;

use crate::secrets::MacLabel;
use crate::secrets::{MacKey, random};
use crate::settings::LoginSettings;

pub(super) struct RowMacKey {
    secret: Zeroizing<Vec<u8>>,
    pub(super) macs: MacKey,
}

impl RowMacKey {
    pub(super) fn new() -> Self {
        Self::from_secret(Zeroizing::new(random::<32>().0.to_vec()))
    }

    fn from_secret(secret: Zeroizing<Vec<u8>>) -> Self {
        Self {
            macs: MacKey::derive(&secret),
            secret,
        }
    }

    /// Decrypts the one of `copies` that is under `wrapping_key`.
    pub(super) fn unwrap_with(wrapping_key: &MacKey, copies: &[Vec<u8>]) -> Option<Self> {
        let secret = copies
            .iter()
            .find_map(|copy| wrapping_key.decrypt(MacLabel::RowKey, &[], copy));
        secret.map(Self::from_secret)
    }

    pub(super) fn wrap(&self, wrapping_key: &MacKey) -> Vec<u8> {
        wrapping_key.encrypt(MacLabel::RowKey, &[], &self.secret)
    }
}

pub(super) fn wrapping_keys(settings: &LoginSettings) -> impl Iterator<Item = &MacKey> {
    [&settings.key]
        .into_iter()
        .chain(settings.id_tokens.wrapping_keys())
}

/// The wrapping keys, and the old signing key of a login service that is changing all of them at once. Nothing new is
/// put under that key.
pub(super) fn unwrapping_keys(settings: &LoginSettings) -> impl Iterator<Item = &MacKey> {
    let old_key = settings.previous.iter().flat_map(|old| &old.old_key);
    wrapping_keys(settings).chain(old_key)
}
