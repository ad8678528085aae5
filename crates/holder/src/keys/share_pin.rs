//! The PIN or passphrase that protects one copy of a share, as on a PED key. It is a second layer inside the encrypted
//! file.
//!
//! A PIN of 4 to 48 digits is only a confirmation. It stops a share from being entered by mistake, or by somebody who
//! finds it. An attacker with both the file and the holder's key can try all short PINs; only a passphrase protects
//! against that. Both go through Argon2id. The layer, version 1 (integers big endian):
//!
//! | offset | bytes | what |
//! |---|---|---|
//! | 0 | 1 | function, 1: Argon2id, version 0x13 |
//! | 1 | 4 | memory in KiB |
//! | 5 | 4 | passes |
//! | 9 | 1 | lanes |
//! | 10 | 16 | salt |
//! | 26 | 12 | nonce |
//! | 38 | 65 + L | the share's header in the clear ([`quorum::ShareHeader`]) |
//! | 103 + L | 56 | AES-256-GCM of the rest of the share (value, checksum), with its tag |
//!
//! The AAD is `dta share pin v1\n` and everything before the ciphertext. The caller asks for PINs and counts attempts.

use std::fmt;

use aes_gcm::aead::AeadInOut;
use aes_gcm::{Aes256Gcm, KeyInit};
use age::secrecy::ExposeSecret;
use argon2::{Algorithm, Argon2, Params, Version};
use base::ExitKind;
use base::plural::{pluralise, pluralise_with};
use quorum::{ShareDecodeError, ShareHeader};
use zeroize::Zeroizing;

use super::passphrase::{Passphrase, PassphraseError};
use super::stack_wipe::with_stack_wipe;

/// The minimum number of digits in a PIN.
pub const MIN_DIGITS: usize = 4;
/// The maximum number of digits in a PIN.
pub const MAX_DIGITS: usize = 48;

const AAD_PREFIX: &[u8] = b"dta share pin v1\n";
const ARGON2ID: u8 = 1;
const SALT_BYTES: usize = 16;
const NONCE_BYTES: usize = 12;
const PREFIX_BYTES: usize = 10 + SALT_BYTES + NONCE_BYTES;
/// Value, checksum and tag.
const CIPHERTEXT_BYTES: usize = 32 + 8 + 16;

/// The PIN or passphrase for one copy of a share. Zeroised on drop; `Debug` prints `SharePin(..)`.
pub struct SharePin(Passphrase);

/// Why a new PIN is refused, or a share's PIN layer cannot be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SharePinError {
    /// Not 4 to 48 digits.
    #[error(
        "the PIN has {}; it must have {MIN_DIGITS} to {MAX_DIGITS}",
        pluralise(.0, "digit")
    )]
    Digits(usize),
    #[error(transparent)]
    Passphrase(#[from] PassphraseError),
    /// This tool does not support the layer's parameters.
    #[error("the share's PIN protection has unsupported parameters: {0}")]
    Cost(String),
    #[error(
        "the PIN-protected share has the wrong length: {}",
        pluralise(.0, "byte")
    )]
    Length(usize),
    #[error("the PIN-protected share has an invalid header")]
    Header(#[from] ShareDecodeError),
    #[error("the system has {0}")]
    System(&'static str),
}

base::into_error!(SharePinError => SharePinError::exit);

impl SharePinError {
    pub fn exit(&self) -> ExitKind {
        match self {
            Self::Passphrase(error) => error.exit(),
            Self::System(_) => ExitKind::Failed,
            _ => ExitKind::Refused,
        }
    }

    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Digits(_) => Some("choose 4 to 48 digits, or a passphrase of several words"),
            Self::Passphrase(error) => error.remedy(),
            Self::Cost(_) => {
                Some("check where this share came from; if a newer dta wrote it, use that version")
            }
            Self::Length(_) | Self::Header(_) => Some("use another copy of this share"),
            Self::System(_) => Some("free some memory and try again"),
        }
    }
}

impl SharePin {
    /// A new PIN for the holder `name`: 4 to 48 digits, or a strong enough passphrase.
    pub fn validate_new(text: String, name: &str) -> Result<Self, SharePinError> {
        let entered = Passphrase::existing(text)?.normalised();
        let digits = entered.expose().len();
        if !is_digits(&entered) {
            return Ok(Self(Passphrase::validate_new(
                entered.expose().to_owned(),
                name,
            )?));
        }

        if (MIN_DIGITS..=MAX_DIGITS).contains(&digits) {
            Ok(Self(entered))
        } else {
            Err(SharePinError::Digits(digits))
        }
    }

    /// A PIN for opening an existing share. Accepts any non-empty text.
    pub fn existing(text: String) -> Result<Self, SharePinError> {
        Ok(Self(Passphrase::existing(text)?))
    }

    /// The PIN as the passphrase of a key file.
    #[must_use]
    pub fn as_passphrase(&self) -> &Passphrase {
        &self.0
    }

    /// Whether both are the same.
    #[must_use]
    pub fn is_same_as(&self, other: &Self) -> bool {
        self.0.is_same_as(&other.0)
    }

    /// Whether the PIN has only digits, which makes it a confirmation rather than protection.
    #[must_use]
    pub fn is_digits(&self) -> bool {
        is_digits(&self.0)
    }
}

impl fmt::Debug for SharePin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SharePin(..)")
    }
}

fn is_digits(text: &Passphrase) -> bool {
    text.expose().bytes().all(|byte| byte.is_ascii_digit())
}

/// The cost of one PIN attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PinKdfCost {
    kib: u32,
    passes: u32,
    lanes: u8,
}

impl PinKdfCost {
    /// 256 MiB, 3 passes, 1 lane: about a second, and as much memory as opening a holder's key file.
    pub const STANDARD: Self = Self {
        kib: 256 * 1024,
        passes: 3,
        lanes: 1,
    };
    /// The upper limit. A higher cost can only be an attempt to tie up the machine.
    const MAX: Self = Self {
        kib: 1024 * 1024,
        passes: 16,
        lanes: 16,
    };
    /// A cost for tests only.
    pub const CHEAP: Self = Self {
        kib: 16,
        passes: 1,
        lanes: 1,
    };

    /// The cost of a layer that is made now.
    #[must_use]
    pub fn for_new_layer() -> Self {
        match super::cheap_test_kdf::is_enabled() {
            true => Self::CHEAP,
            false => Self::STANDARD,
        }
    }

    fn params(self) -> Result<Params, SharePinError> {
        let max = Self::MAX;
        let refused = || {
            SharePinError::Cost(format!(
                "{} KiB, {} and {} of Argon2id",
                self.kib,
                pluralise_with(self.passes, "pass", "passes"),
                pluralise(self.lanes, "lane")
            ))
        };

        if self.kib > max.kib || self.passes > max.passes || self.lanes > max.lanes {
            return Err(refused());
        }
        Params::new(self.kib, self.passes, self.lanes.into(), Some(32)).map_err(|_| refused())
    }
}

/// Encrypts an encoded share under a PIN.
///
/// # Errors
/// [`SharePinError::Header`] when `encoded` is not a share; [`SharePinError::System`].
pub fn encrypt(encoded: &[u8], pin: &SharePin, cost: PinKdfCost) -> Result<Vec<u8>, SharePinError> {
    let (_, secret) = ShareHeader::decode_prefix(encoded)?;
    let mut fresh = [0; SALT_BYTES + NONCE_BYTES];
    getrandom::fill(&mut fresh).map_err(|_| SharePinError::System("no random numbers"))?;

    let mut layer = vec![ARGON2ID];
    layer.extend_from_slice(&cost.kib.to_be_bytes());
    layer.extend_from_slice(&cost.passes.to_be_bytes());
    layer.push(cost.lanes);
    layer.extend_from_slice(&fresh);
    layer.extend_from_slice(&encoded[..encoded.len() - secret.len()]);

    // Leave room for the tag: a vector that grows leaves a copy of the share's value behind.
    let mut encrypted = Zeroizing::new(Vec::with_capacity(secret.len() + CIPHERTEXT_BYTES));
    encrypted.extend_from_slice(secret);
    let (salt, nonce) = salt_and_nonce(&layer);
    with_stack_wipe(|| {
        cipher(pin.0.expose(), cost, salt)?
            .encrypt_in_place(nonce.into(), &aad(&layer), &mut *encrypted)
            .map_err(|_| SharePinError::System("no cipher"))
    })?;

    layer.extend_from_slice(&encrypted);
    Ok(layer)
}

/// A PIN-protected share. Everything except its value is readable.
#[derive(Clone, Debug)]
pub struct PinEncryptedShare {
    header: ShareHeader,
    cost: PinKdfCost,
    layer: Vec<u8>,
}

/// The PIN does not open the share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WrongSharePin;

impl PinEncryptedShare {
    /// Parses a layer without decrypting its share.
    ///
    /// # Errors
    /// When the layer is invalid. No key derivation has run by then.
    pub fn parse(layer: &[u8]) -> Result<Self, SharePinError> {
        let length = SharePinError::Length(layer.len());
        let Some((prefix, rest)) = layer.split_first_chunk::<PREFIX_BYTES>() else {
            return Err(length);
        };
        let word = |at: usize| {
            u32::from_be_bytes([prefix[at], prefix[at + 1], prefix[at + 2], prefix[at + 3]])
        };

        if prefix[0] != ARGON2ID {
            return Err(SharePinError::Cost(format!("function {}", prefix[0])));
        }
        let cost = PinKdfCost {
            kib: word(1),
            passes: word(5),
            lanes: prefix[9],
        };

        // The layer sets its own cost, and nothing authenticates that until Argon2id has run.
        cost.params()?;

        let (header, ciphertext) = ShareHeader::decode_prefix(rest)?;
        if ciphertext.len() != CIPHERTEXT_BYTES {
            return Err(length);
        }

        Ok(Self {
            header,
            cost,
            layer: layer.to_vec(),
        })
    }

    #[must_use]
    pub fn header(&self) -> &ShareHeader {
        &self.header
    }

    /// Decrypts the encoded share with the PIN.
    ///
    /// # Errors
    /// The outer error is [`SharePinError::System`], the inner one [`WrongSharePin`].
    pub fn decrypt(
        &self,
        pin: &SharePin,
    ) -> Result<Result<Zeroizing<Vec<u8>>, WrongSharePin>, SharePinError> {
        let (public, ciphertext) = self.layer.split_at(self.layer.len() - CIPHERTEXT_BYTES);
        let (salt, nonce) = salt_and_nonce(public);

        for encoding in pin.0.encodings() {
            let mut secret = Zeroizing::new(ciphertext.to_vec());
            let decrypted = with_stack_wipe(|| {
                cipher(encoding.expose_secret(), self.cost, salt)
                    .map(|cipher| cipher.decrypt_in_place(nonce.into(), &aad(public), &mut *secret))
            })?;
            if decrypted.is_ok() {
                return Ok(Ok([&public[PREFIX_BYTES..], &secret].concat().into()));
            }
        }

        Ok(Err(WrongSharePin))
    }
}

/// Both come last in the prefix of a PIN layer, after the algorithm and its cost.
fn salt_and_nonce(layer: &[u8]) -> (&[u8], &[u8; NONCE_BYTES]) {
    layer[10..PREFIX_BYTES]
        .split_last_chunk()
        .expect("the prefix ends with the nonce")
}

fn cipher(pin: &str, cost: PinKdfCost, salt: &[u8]) -> Result<Aes256Gcm, SharePinError> {
    let mut key = Zeroizing::new([0; 32]);
    let params = cost.params()?;
    // The key can be derived from the last blocks, and `argon2` would not wipe its own.
    let mut memory = Zeroizing::new(vec![argon2::Block::default(); params.block_count()]);
    Argon2::new(Algorithm::Argon2id, Version::V0x13, params)
        .hash_password_into_with_memory(pin.as_bytes(), salt, key.as_mut(), &mut memory[..])
        .map_err(|_| SharePinError::System("too little memory to derive a key from the PIN"))?;
    Ok(Aes256Gcm::new((&*key).into()))
}

fn aad(public: &[u8]) -> Vec<u8> {
    [AAD_PREFIX, public].concat()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::testing::HoldersWithShares;

    #[test]
    fn a_new_layer_has_the_standard_cost() {
        assert_eq!(PinKdfCost::for_new_layer(), PinKdfCost::STANDARD);
    }

    fn pin(text: &str) -> SharePin {
        SharePin::existing(text.into()).unwrap()
    }

    fn refusal(text: &str) -> String {
        SharePin::validate_new(text.into(), "alice")
            .unwrap_err()
            .to_string()
    }

    #[test]
    fn a_pin_has_4_to_48_digits_or_is_a_good_passphrase() {
        for good in ["0000", &"7".repeat(48), "eleven otters row"] {
            assert!(
                SharePin::validate_new(good.into(), "alice").is_ok(),
                "{good}"
            );
        }
        assert_eq!(refusal("123"), "the PIN has 3 digits; it must have 4 to 48");
        assert_eq!(
            refusal(&"1".repeat(49)),
            "the PIN has 49 digits; it must have 4 to 48"
        );
        assert_eq!(
            refusal("hunter2"),
            "the passphrase has 7 characters; at least 12 are needed"
        );
        assert_eq!(refusal(""), "the passphrase is empty");
        assert!(pin("1234").is_digits() && !pin("12 34").is_digits());
        assert_eq!(format!("{:?}", pin("1234")), "SharePin(..)");
    }

    #[test]
    fn every_changed_byte_of_a_layer_is_refused_before_or_by_the_cipher() {
        let encoded = HoldersWithShares::new(1, 1).shares[0].encode();
        let layer = encrypt(&encoded, &pin("2468"), PinKdfCost::CHEAP).unwrap();
        for at in 0..layer.len() {
            let mut changed = layer.clone();
            changed[at] ^= 1;
            if let Ok(pinned) = PinEncryptedShare::parse(&changed) {
                assert_eq!(
                    pinned.decrypt(&pin("2468")).unwrap(),
                    Err(WrongSharePin),
                    "byte {at}"
                );
            }
        }
        for length in 0..layer.len() {
            assert!(PinEncryptedShare::parse(&layer[..length]).is_err());
        }
    }

    #[test]
    fn a_layer_that_asks_for_too_much_work_is_refused_before_any_is_done() {
        let encoded = HoldersWithShares::new(1, 1).shares[0].encode();
        let mut layer = encrypt(&encoded, &pin("2468"), PinKdfCost::CHEAP).unwrap();

        // With 1 MiB, Argon2 itself would allow 17 passes and 17 lanes.
        layer[1..5].copy_from_slice(&1024_u32.to_be_bytes());
        for (at, excess) in [(8, "17 passes"), (9, "17 lanes")] {
            let mut layer = layer.clone();
            layer[at] = 16;
            PinEncryptedShare::parse(&layer).unwrap();
            layer[at] = 17;
            let error = PinEncryptedShare::parse(&layer).unwrap_err();
            assert!(error.to_string().contains(excess), "{error}");
        }

        layer[1..5].copy_from_slice(&u32::MAX.to_be_bytes());
        assert_eq!(
            PinEncryptedShare::parse(&layer).unwrap_err().to_string(),
            "the share's PIN protection has unsupported parameters: 4294967295 KiB, 1 pass and 1 lane of Argon2id"
        );
        layer[0] = 2;
        assert_eq!(
            PinEncryptedShare::parse(&layer).unwrap_err().to_string(),
            "the share's PIN protection has unsupported parameters: function 2"
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn a_pin_round_trips_and_another_never_yields_a_share(right in "[0-9]{4,48}", wrong in ".{1,20}") {
            let encoded = HoldersWithShares::new(1, 1).shares[0].encode();
            let layer = encrypt(&encoded, &pin(&right), PinKdfCost::CHEAP).unwrap();
            let pinned = PinEncryptedShare::parse(&layer).unwrap();
            prop_assert_eq!(pinned.decrypt(&pin(&right)).unwrap().unwrap(), encoded);
            if wrong != right {
                prop_assert_eq!(pinned.decrypt(&pin(&wrong)).unwrap(), Err(WrongSharePin));
            }
        }

        #[test]
        fn no_bytes_make_the_layer_panic(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
            let _ = PinEncryptedShare::parse(&bytes);
        }
    }

    mod slow {
        use super::*;

        #[test]
        fn the_standard_cost_opens_too() {
            let encoded = HoldersWithShares::new(1, 1).shares[0].encode();
            let layer = encrypt(&encoded, &pin("2468"), PinKdfCost::STANDARD).unwrap();
            let decrypted = PinEncryptedShare::parse(&layer)
                .unwrap()
                .decrypt(&pin("2468"))
                .unwrap();
            assert_eq!(decrypted.unwrap(), encoded);
        }
    }
}
