//! The key of the rows' MACs.
//!
//! The key is random, and `login.db` holds it once under each *wrapping key*: the customer's signing key and every ID
//! token key. So any one of them opens the database, and a backup needs no secret that the operator does not keep
//! anyway. The server share is not a wrapping key, because it must not be enough to plant a device.
//!
//! A new signing key brings a new row key, since whoever has had the old wrapping keys may have kept the old row key.

use zeroize::Zeroizing;

use crate::secrets::Label;
use crate::secrets::{Key, random};
use crate::settings::Settings;

pub(super) struct RowKey {
    secret: Zeroizing<Vec<u8>>,
    pub(super) macs: Key,
}

impl RowKey {
    pub(super) fn new() -> Self {
        Self::of(Zeroizing::new(random::<32>().0.to_vec()))
    }

    fn of(secret: Zeroizing<Vec<u8>>) -> Self {
        Self {
            macs: Key::derive(&secret),
            secret,
        }
    }

    /// Decrypts the one of `copies` that is under `wrapping_key`.
    pub(super) fn under(guard: &Key, copies: &[Vec<u8>]) -> Option<Self> {
        let secret = copies
            .iter()
            .find_map(|copy| guard.open(Label::RowKey, &[], copy));
        secret.map(Self::of)
    }

    pub(super) fn wrap(&self, guard: &Key) -> Vec<u8> {
        guard.seal(Label::RowKey, &[], &self.secret)
    }
}

pub(super) fn guards(settings: &Settings) -> impl Iterator<Item = &Key> {
    [&settings.key]
        .into_iter()
        .chain(settings.id_tokens.guards())
}

/// The wrapping keys, and the old signing key of a login service that is changing all of them at once. Nothing new is
/// put under that key.
pub(super) fn openers(settings: &Settings) -> impl Iterator<Item = &Key> {
    let old_key = settings.previous.iter().flat_map(|old| &old.old_key);
    guards(settings).chain(old_key)
}
