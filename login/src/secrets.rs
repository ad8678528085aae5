//! Codes and tokens, and the key that hashes them and authenticates data held by a browser.

use std::fmt;

use aws_lc_rs::hmac;
use base::Hex;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use subtle::ConstantTimeEq;
use zeroize::ZeroizeOnDrop;

use crate::Seconds;

/// Crockford's base32, which leaves out the letters that people misread.
const ALPHABET: &[u8; 32] = b"0123456789ABCDEFGHJKMNPQRSTVWXYZ";

/// # Panics
/// If the system's random number generator fails.
pub fn random<const N: usize>() -> Hex<N> {
    let mut bytes = [0; N];
    aws_lc_rs::rand::fill(&mut bytes).expect("the system has random numbers");
    Hex(bytes)
}

/// Text that grants access. It is wiped on drop, and `Debug` does not show it.
#[derive(Clone, Serialize, Deserialize, ZeroizeOnDrop)]
pub struct Secret(pub String);

impl Secret {
    /// 215 bits, for programs and URLs.
    pub fn long() -> Self {
        Self::of_length::<43>()
    }

    /// 50 bits, for people to type within minutes.
    pub(crate) fn short() -> Self {
        Self::of_length::<10>()
    }

    fn of_length<const N: usize>() -> Self {
        Self(
            random::<N>()
                .0
                .iter()
                .map(|byte| char::from(ALPHABET[usize::from(byte & 31)]))
                .collect(),
        )
    }

    /// Normalises the case and grouping of a typed code.
    pub(crate) fn as_meant(&self) -> Self {
        let meant = |typed: char| match typed.to_ascii_uppercase() {
            'O' => '0',
            'I' | 'L' => '1',
            other => other,
        };
        Self(
            self.0
                .chars()
                .filter(char::is_ascii_alphanumeric)
                .map(meant)
                .collect(),
        )
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

/// An HMAC-SHA256 key. The first part of every message names its use.
pub struct Key(hmac::Key);

impl Key {
    pub fn derive(secret: &[u8]) -> Self {
        let derived = hmac::sign(
            &hmac::Key::new(hmac::HMAC_SHA256, b"dta login key v1"),
            secret,
        );
        Self(hmac::Key::new(hmac::HMAC_SHA256, derived.as_ref()))
    }

    pub(crate) fn tag(&self, parts: &[&str]) -> String {
        let mut context = hmac::Context::with_key(&self.0);
        for part in parts {
            context.update(&(part.len() as u64).to_be_bytes());
            context.update(part.as_bytes());
        }
        BASE64.encode(context.sign())
    }

    pub(crate) fn vouches(&self, tag: &str, parts: &[&str]) -> bool {
        self.tag(parts).as_bytes().ct_eq(tag.as_bytes()).into()
    }

    /// Packs `value` as text that its bearer can read but not change, so an unauthenticated request takes no memory
    /// here.
    pub(crate) fn pack(&self, kind: &str, value: &impl Serialize, expires: Seconds) -> String {
        let body = BASE64.encode(serde_json::json!([expires, value]).to_string());
        format!("{body}.{}", self.tag(&[kind, &body]))
    }

    pub(crate) fn unpack<T: DeserializeOwned>(
        &self,
        kind: &str,
        text: &str,
        now: Seconds,
    ) -> Option<T> {
        let (body, _) = text
            .split_once('.')
            .filter(|(body, tag)| self.vouches(tag, &[kind, body]))?;
        let (expires, value): (Seconds, T) =
            serde_json::from_slice(&BASE64.decode(body).ok()?).ok()?;
        (now < expires).then_some(value)
    }
}
