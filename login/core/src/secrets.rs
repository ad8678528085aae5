//! Codes and tokens, and the key that hashes them and authenticates data held by a browser.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hmac;
use base::Hex;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use subtle::ConstantTimeEq;
use zeroize::{ZeroizeOnDrop, Zeroizing};

use crate::Seconds;

/// Crockford's base32, which leaves out the letters that people misread.
const ALPHABET: &[u8; 32] = b"0123456789ABCDEFGHJKMNPQRSTVWXYZ";

const LONG_SECRET_LEN: usize = 43;

/// # Panics
/// If the system's random number generator fails.
pub fn random<const N: usize>() -> Hex<N> {
    let mut bytes = [0; N];
    aws_lc_rs::rand::fill(&mut bytes).expect("the system has random numbers");
    Hex(bytes)
}

/// Text that grants access. It is wiped on drop, and `Debug` does not show it.
#[derive(Clone, Serialize, Deserialize, ZeroizeOnDrop)]
pub struct SecretText(pub String);

impl SecretText {
    /// 215 bits, for programs and URLs.
    pub fn random_long() -> Self {
        Self::random_of_length::<LONG_SECRET_LEN>()
    }

    /// 50 bits, for people to type within minutes.
    pub(crate) fn random_short() -> Self {
        Self::random_of_length::<10>()
    }

    fn random_of_length<const N: usize>() -> Self {
        Self::encode(&*Zeroizing::new(random::<N>().0))
    }

    /// As long as [`Self::random_long`], but whoever has `key` can make it again from `name`.
    pub(crate) fn derive(key: &MacKey, label: MacLabel<'_>, name: &str) -> Self {
        let halves = Zeroizing::new(["1", "2"].map(|half| *key.tag_bytes(label, &[half, name])));
        Self::encode(&halves.as_flattened()[..LONG_SECRET_LEN])
    }

    fn encode(bytes: &[u8]) -> Self {
        Self(
            bytes
                .iter()
                .map(|byte| char::from(ALPHABET[usize::from(byte & 31)]))
                .collect(),
        )
    }

    /// A short code, grouped as the page shows it.
    pub(crate) fn hyphenated(&self) -> Self {
        let (first, second) = self.0.split_at(self.0.len() / 2);
        Self([first, second].join("-"))
    }

    /// Normalises the case and grouping of a typed code.
    pub(crate) fn normalised(&self) -> Self {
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

impl fmt::Debug for SecretText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

/// What a keyed hash or a packed value is for, so that none passes for another. The texts are part of stored formats.
#[derive(Clone, Copy)]
pub(crate) enum MacLabel<'a> {
    Application,
    Approval,
    Code,
    Cookie,
    DeviceCode,
    Digits,
    EraKey,
    Invitation,
    EmailCode,
    LastSignIn,
    Login,
    Logout,
    NextAccessToken,
    NextRefreshToken,
    Onward,
    Phone,
    Pushed,
    QuickCode,
    Receipt,
    ReceiptKey,
    Refresh,
    Registry,
    RowKey,
    Screen,
    Session,
    Settings,
    Shares,
    MiraclLogin,
    Ticket,
    Token,
    /// An application's request, in the browser with this mark.
    RequestOf(&'a SecretText),
    /// What version 1 of the database used.
    Version1(&'a str),
}

impl<'a> MacLabel<'a> {
    fn text(self) -> Cow<'a, str> {
        Cow::Borrowed(match self {
            Self::Application => "application",
            Self::Approval => "approval",
            Self::Code => "code",
            Self::Cookie => "cookie",
            Self::DeviceCode => "device code",
            Self::Digits => "digits",
            Self::EraKey => "fleeting",
            Self::Invitation => "invitation",
            Self::EmailCode => "derived code",
            Self::LastSignIn => "last sign-in",
            Self::Login => "login",
            Self::Logout => "logout",
            Self::NextAccessToken => "next access token",
            Self::NextRefreshToken => "next refresh token",
            Self::Onward => "onward",
            Self::Phone => "phone",
            Self::Pushed => "pushed",
            Self::QuickCode => "quick code",
            Self::Receipt => "receipt",
            Self::ReceiptKey => "receipt key",
            Self::Refresh => "refresh",
            Self::Registry => "registry",
            Self::RowKey => "row key",
            Self::Screen => "screen",
            Self::Session => "session",
            Self::Settings => "settings",
            Self::Shares => "shares",
            Self::MiraclLogin => "stock login",
            Self::Ticket => "ticket",
            Self::Token => "token",
            Self::RequestOf(mark) => return format!("request of {}", mark.0).into(),
            Self::Version1(text) => text,
        })
    }
}

/// An HMAC-SHA256 key. Every message begins with a `MacLabel`.
#[derive(Clone)]
pub struct MacKey(Arc<hmac::Key>);

impl MacKey {
    pub fn derive(secret: &[u8]) -> Self {
        let derived = hmac::sign(
            &hmac::Key::new(hmac::HMAC_SHA256, b"dta login key v1"),
            secret,
        );
        Self(Arc::new(hmac::Key::new(
            hmac::HMAC_SHA256,
            derived.as_ref(),
        )))
    }

    pub(crate) fn tag(&self, label: MacLabel<'_>, parts: &[&str]) -> String {
        BASE64.encode(self.tag_bytes(label, parts))
    }

    pub(crate) fn tag_bytes(&self, label: MacLabel<'_>, parts: &[&str]) -> Zeroizing<[u8; 32]> {
        let mut builder = self.mac_builder();
        builder.add_part(label.text().as_bytes());
        parts
            .iter()
            .for_each(|part| builder.add_part(part.as_bytes()));

        Zeroizing::new(
            builder
                .0
                .sign()
                .as_ref()
                .try_into()
                .expect("SHA-256 has 32 bytes"),
        )
    }

    pub(crate) fn mac_builder(&self) -> MacBuilder {
        MacBuilder(hmac::Context::with_key(&self.0))
    }

    pub(crate) fn verify_tag(&self, tag: &str, label: MacLabel<'_>, parts: &[&str]) -> bool {
        constant_time_eq(tag, &self.tag(label, parts))
    }

    /// A nonce, and `plain` under AES-256-GCM with a key for this purpose.
    pub(crate) fn encrypt(&self, label: MacLabel<'_>, purpose: &[&str], plain: &[u8]) -> Vec<u8> {
        let nonce = random::<NONCE_LEN>().0;
        let mut ciphertext = plain.to_vec();
        let tag = self
            .cipher(label, purpose)
            .seal_in_place_separate_tag(Nonce::from(&nonce), Aad::empty(), &mut ciphertext)
            .expect("it is within the limit of GCM");
        [&nonce, &ciphertext[..], tag.as_ref()].concat()
    }

    pub(crate) fn decrypt(
        &self,
        label: MacLabel<'_>,
        purpose: &[&str],
        ciphertext: &[u8],
    ) -> Option<Zeroizing<Vec<u8>>> {
        let (nonce, ciphertext) = ciphertext.split_first_chunk::<NONCE_LEN>()?;
        let cipher = self.cipher(label, purpose);
        let mut plain = Zeroizing::new(ciphertext.to_vec());
        let opened = cipher.open_in_place(Nonce::from(nonce), Aad::empty(), &mut plain);
        let length = opened.ok()?.len();
        plain.truncate(length);
        Some(plain)
    }

    fn cipher(&self, label: MacLabel<'_>, purpose: &[&str]) -> LessSafeKey {
        let key = UnboundKey::new(&AES_256_GCM, &*self.tag_bytes(label, purpose));
        LessSafeKey::new(key.expect("it has 32 bytes"))
    }

    /// Packs `value` as text that its bearer can read but not change, so an unauthenticated request takes no memory
    /// here.
    ///
    /// An attacker with the signing key can pack anything. So a packed value alone must never let anybody in: its
    /// reader also needs a row, or the device's key.
    pub(crate) fn pack(
        &self,
        label: MacLabel<'_>,
        value: &impl Serialize,
        expires: Seconds,
    ) -> String {
        let body = BASE64.encode(serde_json::json!([expires, value]).to_string());
        format!("{body}.{}", self.tag(label, &[&body]))
    }

    pub(crate) fn unpack<T: DeserializeOwned>(
        &self,
        label: MacLabel<'_>,
        text: &str,
        now: Seconds,
    ) -> Option<T> {
        Some(self.unpack_with_expiry(label, text, now)?.1)
    }

    /// The expiry and the value.
    pub(crate) fn unpack_with_expiry<T: DeserializeOwned>(
        &self,
        label: MacLabel<'_>,
        text: &str,
        now: Seconds,
    ) -> Option<(Seconds, T)> {
        text.split_once('.')
            .filter(|(body, tag)| self.verify_tag(tag, label, &[body]))?;
        let (expires, value) = Self::read_unverified(text)?;
        (now < expires).then_some((expires, value))
    }

    /// The expiry and the value that a packed text claims to have. Anybody may have written them.
    pub(crate) fn read_unverified<T: DeserializeOwned>(text: &str) -> Option<(Seconds, T)> {
        let (body, _) = text.split_once('.')?;
        serde_json::from_slice(&BASE64.decode(body).ok()?).ok()
    }
}

/// Computes a tag from parts. Each part goes in with its length, so no two lists of parts have the same tag.
pub(crate) struct MacBuilder(hmac::Context);

impl MacBuilder {
    pub(crate) fn add_part(&mut self, bytes: &[u8]) {
        self.0.update(&(bytes.len() as u64).to_be_bytes());
        self.0.update(bytes);
    }

    pub(crate) fn finish(self) -> String {
        BASE64.encode(self.0.sign())
    }
}

pub(crate) fn constant_time_eq(one: &str, other: &str) -> bool {
    one.as_bytes().ct_eq(other.as_bytes()).into()
}
