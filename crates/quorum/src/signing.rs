//! Holders' Ed25519 keys and what they sign.
//!
//! Every signature covers `PURPOSE || 0x0a || message`, and no purpose contains a line feed. So a signature for one
//! purpose is invalid for any other. Parsing refuses small-order and non-canonical public keys, because under such a
//! key one signature is valid for many messages.

use std::fmt;
use std::str::FromStr;

use base::signature::{Ed25519Signer, verifies_ed25519};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

/// What a signature is for: the first line of the signed bytes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct SignaturePurpose(&'static str);

impl SignaturePurpose {
    /// A manifest; the message is its hash (32 bytes).
    pub const MANIFEST: Self = Self::new("dta manifest v1");

    /// Creates a purpose from its line, for example `dta unlock session v1`.
    ///
    /// # Panics
    /// If the line is empty, does not begin with `dta `, or contains anything but printable ASCII. In a constant, this
    /// is a compile error.
    pub const fn new(line: &'static str) -> Self {
        let bytes = line.as_bytes();
        assert!(
            bytes.len() > 4
                && bytes[0] == b'd'
                && bytes[1] == b't'
                && bytes[2] == b'a'
                && bytes[3] == b' ',
            "a purpose begins with `dta `"
        );

        // A line feed ends the purpose in a signed message, so one inside it could imitate another purpose.
        let mut at = 0;
        while at < bytes.len() {
            assert!(
                bytes[at] >= 0x20 && bytes[at] < 0x7f,
                "a purpose is printable ASCII"
            );
            at += 1;
        }

        Self(line)
    }

    /// The bytes that are signed: this line, a line feed, the message.
    pub fn frame(self, message: &[u8]) -> Vec<u8> {
        [self.0.as_bytes(), b"\n", message].concat()
    }
}

/// A holder's signing key, made from a 32-byte Ed25519 seed (RFC 8032). The seed is wiped when
/// dropped; the key can be neither cloned nor printed.
pub struct HolderSigningKey {
    /// On the heap, so that a move of the key leaves no copy on the stack.
    seed: Box<Zeroizing<[u8; 32]>>,
    signer: Ed25519Signer,
}

impl HolderSigningKey {
    /// Makes the key from its seed, which must be 32 bytes from a cryptographic generator.
    pub fn from_seed(seed: Zeroizing<[u8; 32]>) -> Self {
        Self {
            signer: Ed25519Signer::from_seed(&seed),
            seed: Box::new(seed),
        }
    }

    /// The seed, for the holder's key file.
    pub fn seed(&self) -> &Zeroizing<[u8; 32]> {
        &self.seed
    }

    /// The public key.
    pub fn public(&self) -> HolderKey {
        HolderKey(self.signer.public())
    }

    /// Signs `message` for `purpose`.
    pub fn sign(&self, purpose: SignaturePurpose, message: &[u8]) -> HolderSignature {
        HolderSignature(self.signer.sign(&purpose.frame(message)))
    }
}

impl fmt::Debug for HolderSigningKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "HolderSigningKey({}, ..)", self.public())
    }
}

/// A holder's public key: 32 bytes, canonical and of large order. Hex in text and JSON.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HolderKey([u8; 32]);

impl HolderKey {
    /// From its 32 bytes (RFC 8032, section 5.1.2).
    ///
    /// # Errors
    /// When the bytes are one of the points of small order, or `y` is not below `2^255 - 19`.
    pub fn from_bytes(bytes: [u8; 32]) -> Result<Self, HolderKeyError> {
        let mut y = bytes;
        y[31] &= 0x7f;

        // Anybody can forge signatures for a key of small order, and an unreduced `y` is a second encoding.
        if SMALL_ORDER_Y.contains(&y) || is_not_reduced(&y) {
            return Err(HolderKeyError::SmallOrder);
        }
        Ok(Self(bytes))
    }

    pub fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }

    /// Checks that `signature` was made by this key over `message` for `purpose`.
    ///
    /// # Errors
    /// When the signature is invalid.
    pub fn verify(
        &self,
        purpose: SignaturePurpose,
        message: &[u8],
        signature: &HolderSignature,
    ) -> Result<(), SignatureInvalid> {
        let is_valid = verifies_ed25519(&self.0, &purpose.frame(message), &signature.0);
        is_valid.then_some(()).ok_or(SignatureInvalid)
    }
}

impl FromStr for HolderKey {
    type Err = HolderKeyError;

    fn from_str(text: &str) -> Result<Self, HolderKeyError> {
        let base::Hex(bytes) = text.parse().map_err(|_| HolderKeyError::Hex)?;
        Self::from_bytes(bytes)
    }
}

base::string_serde!(HolderKey);

impl fmt::Display for HolderKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for HolderKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "HolderKey({self})")
    }
}

/// Why bytes or text are not a valid holder's key.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum HolderKeyError {
    /// Not 64 lower-case hex digits.
    #[error("a holder's signing key must be 32 bytes, written as 64 lower-case hex digits")]
    Hex,
    /// A key under which anybody can sign.
    #[error(
        "this Ed25519 key is non-canonical or has small order, so its signatures prove nothing"
    )]
    SmallOrder,
}

/// An Ed25519 signature by a holder, 64 bytes. Hex in JSON.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct HolderSignature([u8; 64]);

impl HolderSignature {
    /// From its 64 bytes, `R || S` (RFC 8032). Only [`HolderKey::verify`] checks that it is valid.
    pub fn from_bytes(bytes: [u8; 64]) -> Self {
        Self(bytes)
    }

    pub fn as_bytes(&self) -> &[u8; 64] {
        &self.0
    }
}

impl TryFrom<String> for HolderSignature {
    type Error = SignatureInvalid;

    fn try_from(text: String) -> Result<Self, SignatureInvalid> {
        let base::Hex(bytes) = text.parse().map_err(|_| SignatureInvalid)?;
        Ok(Self(bytes))
    }
}

impl From<HolderSignature> for String {
    fn from(signature: HolderSignature) -> String {
        hex::encode(signature.0)
    }
}

impl fmt::Debug for HolderSignature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "HolderSignature({})", hex::encode(self.0))
    }
}

/// The signature is not valid for this key, message and purpose.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the signature does not verify")]
pub struct SignatureInvalid;

/// The y-coordinates of the points of order 1, 2, 4 and 8 (little endian, sign bit clear). The
/// remaining encodings of these points are not reduced.
const SMALL_ORDER_Y: [[u8; 32]; 5] = [
    [0; 32],
    [
        1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0,
        0, 0,
    ],
    [
        0x26, 0xe8, 0x95, 0x8f, 0xc2, 0xb2, 0x27, 0xb0, 0x45, 0xc3, 0xf4, 0x89, 0xf2, 0xef, 0x98,
        0xf0, 0xd5, 0xdf, 0xac, 0x05, 0xd3, 0xc6, 0x33, 0x39, 0xb1, 0x38, 0x02, 0x88, 0x6d, 0x53,
        0xfc, 0x05,
    ],
    [
        0xc7, 0x17, 0x6a, 0x70, 0x3d, 0x4d, 0xd8, 0x4f, 0xba, 0x3c, 0x0b, 0x76, 0x0d, 0x10, 0x67,
        0x0f, 0x2a, 0x20, 0x53, 0xfa, 0x2c, 0x39, 0xcc, 0xc6, 0x4e, 0xc7, 0xfd, 0x77, 0x92, 0xac,
        0x03, 0x7a,
    ],
    [
        0xec, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff,
        0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff,
        0xff, 0x7f,
    ],
];

/// True when `y` (little endian, sign bit clear) is at least `p = 2^255 - 19`.
fn is_not_reduced(y: &[u8; 32]) -> bool {
    y[0] >= 0xed && y[1..31].iter().all(|&b| b == 0xff) && y[31] == 0x7f
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::signing_key;

    const OTHER: SignaturePurpose = SignaturePurpose::new("dta test v1");

    #[test]
    fn a_signature_holds_for_its_key_purpose_and_message_only() {
        let alice = signing_key(1);
        let bob = signing_key(2);
        let signature = alice.sign(SignaturePurpose::MANIFEST, b"message");
        let verify =
            |key: HolderKey, purpose, message: &[u8]| key.verify(purpose, message, &signature);
        assert_eq!(
            verify(alice.public(), SignaturePurpose::MANIFEST, b"message"),
            Ok(())
        );
        for refused in [
            verify(bob.public(), SignaturePurpose::MANIFEST, b"message"),
            verify(alice.public(), OTHER, b"message"),
            verify(alice.public(), SignaturePurpose::MANIFEST, b"Message"),
        ] {
            assert_eq!(
                refused.unwrap_err().to_string(),
                "the signature does not verify"
            );
        }
    }

    #[test]
    fn every_flipped_bit_of_a_signature_is_refused() {
        let key = signing_key(1);
        let good = key.sign(OTHER, b"message");
        for bit in 0..512 {
            let mut bytes = *good.as_bytes();
            bytes[bit / 8] ^= 1 << (bit % 8);
            let refused = key
                .public()
                .verify(OTHER, b"message", &HolderSignature(bytes));
            assert_eq!(refused, Err(SignatureInvalid), "bit {bit}");
        }
    }

    #[test]
    fn keys_under_which_anybody_can_sign_are_refused() {
        // R = identity, S = 0: the library accepts this "signature" of anything under the identity.
        let mut identity = [0; 32];
        identity[0] = 1;
        let mut forged = [0; 64];
        forged[0] = 1;
        assert!(verifies_ed25519(&identity, b"anything", &forged));

        let p_plus = |n: u8| {
            let mut y = SMALL_ORDER_Y[4];
            y[0] = 0xed + n;
            y
        };
        let small_order = SMALL_ORDER_Y.into_iter().chain((0..19).map(p_plus));
        for mut bytes in small_order {
            for sign in [0, 0x80] {
                bytes[31] = bytes[31] & 0x7f | sign;
                let error = HolderKey::from_bytes(bytes).unwrap_err();
                assert_eq!(
                    error.to_string(),
                    "this Ed25519 key is non-canonical or has small order, so its signatures prove nothing"
                );
            }
        }
    }

    #[test]
    fn a_key_is_rebuilt_from_its_seed_and_never_printed() {
        let key = signing_key(3);
        let again = HolderSigningKey::from_seed(key.seed().clone());
        assert_eq!(key.public(), again.public());
        let printed = format!("{key:?}");
        assert_eq!(printed, format!("HolderSigningKey({}, ..)", key.public()));
        assert_eq!(
            "AB".repeat(32)
                .parse::<HolderKey>()
                .unwrap_err()
                .to_string(),
            "a holder's signing key must be 32 bytes, written as 64 lower-case hex digits"
        );
    }
}
