//! The key of the rows' MACs.
//!
//! It is random, and `login.db` holds it once under each *guard*: the customer's signing key and every ID token key.
//! So it survives the change of any of them, and a backup needs no secret that the operator does not keep anyway. The
//! server share is no guard, because it must not be enough to plant a device.

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use zeroize::Zeroizing;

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

    /// Opens the one of `copies` that is under `guard`.
    pub(super) fn under(guard: &Key, copies: &[Vec<u8>]) -> Option<Self> {
        copies.iter().find_map(|copy| {
            let (nonce, sealed) = copy.split_first_chunk::<NONCE_LEN>()?;
            let mut secret = Zeroizing::new(sealed.to_vec());
            let opened = cipher(guard).open_in_place(Nonce::from(nonce), Aad::empty(), &mut secret);
            let length = opened.ok()?.len();
            secret.truncate(length);
            Some(Self::of(secret))
        })
    }

    /// The nonce, and the key under AES-256-GCM.
    pub(super) fn wrap(&self, guard: &Key) -> Vec<u8> {
        let (nonce, mut sealed) = (random::<NONCE_LEN>().0, self.secret.to_vec());
        let tag = cipher(guard)
            .seal_in_place_separate_tag(Nonce::from(&nonce), Aad::empty(), &mut sealed)
            .expect("32 bytes are within the limit of GCM");
        [&nonce, &sealed[..], tag.as_ref()].concat()
    }
}

pub(super) fn guards(settings: &Settings) -> impl Iterator<Item = &Key> {
    [&settings.key]
        .into_iter()
        .chain(settings.id_tokens.guards())
}

fn cipher(guard: &Key) -> LessSafeKey {
    let key = UnboundKey::new(&AES_256_GCM, &*guard.bytes(&["row key"]));
    LessSafeKey::new(key.expect("it has 32 bytes"))
}
