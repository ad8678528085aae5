//! The scalar that a set's holders share, and the secret that each kind of set derives from it.
//!
//! Every derivation is HKDF-SHA256 (RFC 5869) of the scalar (32 bytes, big endian), with the set id as salt. Each has
//! its own `info`, so no derived secret reveals anything about another.

use std::fmt;

use base::hpke::HpkePrivateKey;
use bls12_381::Scalar;
use hkdf::Hkdf;
use rand_core::CryptoRng;
use serde::{Deserialize, Serialize};
use sha2::Sha256;
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

use crate::feldman::to_be_bytes;
use crate::ids::SetId;

/// The scalar that the holders of one set share: uniform in `1..r`. Wiped when dropped, neither cloned nor printed.
pub struct QuorumSecret(Box<Zeroizing<Scalar>>);

impl QuorumSecret {
    /// A fresh secret.
    pub fn random(rng: &mut impl CryptoRng) -> Self {
        use vsss_rs::elliptic_curve::Field;
        loop {
            let scalar = Zeroizing::new(<Scalar as Field>::random(rng));
            if *scalar != Scalar::zero() {
                return Self::from_scalar(scalar);
            }
        }
    }

    /// For an **unlock** set: `k_quorum`, 32 bytes, with info `dta k_quorum v1`.
    pub fn k_quorum(&self, set_id: &SetId) -> Zeroizing<[u8; 32]> {
        self.derive(set_id, &[b"dta k_quorum v1"])
    }

    /// For a **domain** set: the X25519 private key that decrypts the escrowed master secrets, with info
    /// `dta domain key v1`.
    pub fn domain_key(&self, set_id: &SetId) -> DomainSecretKey {
        DomainSecretKey(Box::new(self.derive(set_id, &[b"dta domain key v1"])))
    }

    /// For an **admin** set: the SO PIN of the HSM with this serial number, with info `dta so pin v1` and the serial.
    pub fn so_pin(&self, set_id: &SetId, hsm_serial: &str) -> SoPin {
        let bytes = self.derive(set_id, &[b"dta so pin v1", hsm_serial.as_bytes()]);
        let mut pin = Zeroizing::new([0; SoPin::LENGTH]);
        for (character, byte) in pin.iter_mut().zip(bytes.iter()) {
            // 32 symbols, so 5 bits of each byte choose one without bias.
            *character = SO_PIN_ALPHABET[usize::from(byte & 31)];
        }
        SoPin(Box::new(pin))
    }

    /// For an **unlock** set: the secret in the form that signs an [`crate::Endorsement`].
    pub fn to_master_secret(&self) -> mpin::MasterSecret {
        mpin::MasterSecret::from_be_bytes(&to_be_bytes(&self.0)).expect("the scalar is in 1..r")
    }

    pub(crate) fn from_scalar(scalar: Zeroizing<Scalar>) -> Self {
        Self(Box::new(scalar))
    }

    pub(crate) fn scalar(&self) -> &Scalar {
        &self.0
    }

    fn derive(&self, set_id: &SetId, info: &[&[u8]]) -> Zeroizing<[u8; 32]> {
        let mut key = Zeroizing::new([0; 32]);
        Hkdf::<Sha256>::new(Some(set_id.as_bytes()), &*to_be_bytes(&self.0))
            .expand_multi_info(info, &mut *key)
            .expect("32 bytes are within what HKDF-SHA256 gives");
        key
    }
}

impl fmt::Debug for QuorumSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("QuorumSecret(..)")
    }
}

/// The X25519 private key (RFC 7748) of a recovery quorum, which decrypts every escrow. Wiped when dropped, neither cloned
/// nor printed.
pub struct DomainSecretKey(Box<Zeroizing<[u8; 32]>>);

impl DomainSecretKey {
    /// The private key's 32 bytes, for HPKE.
    pub fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }

    /// The public key, as it appears in a manifest.
    pub fn public(&self) -> DomainPublicKey {
        DomainPublicKey(HpkePrivateKey::from_bytes(self.as_bytes()).public())
    }
}

impl fmt::Debug for DomainSecretKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DomainSecretKey(..)")
    }
}

/// The X25519 public key of a recovery quorum, 32 bytes. Hex in text and JSON.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct DomainPublicKey([u8; 32]);

impl DomainPublicKey {
    /// Accepts any 32 bytes. HPKE refuses a key of small order later, when something is encrypted to it.
    pub fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    pub fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

impl TryFrom<String> for DomainPublicKey {
    type Error = DomainPublicKeyError;

    fn try_from(text: String) -> Result<Self, DomainPublicKeyError> {
        let base::Hex(bytes) = text.parse().map_err(|_| DomainPublicKeyError)?;
        Ok(Self(bytes))
    }
}

impl From<DomainPublicKey> for String {
    fn from(key: DomainPublicKey) -> String {
        key.to_string()
    }
}

impl fmt::Display for DomainPublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for DomainPublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "DomainPublicKey({self})")
    }
}

/// Text that is not a recovery quorum's public key.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "the public key of a recovery quorum must be 32 bytes, written as 64 lower-case hex digits"
)]
pub struct DomainPublicKeyError;

/// The SO PIN of one HSM: 32 characters, 160 bits. Wiped when dropped, neither cloned nor printed; compares in constant time.
pub struct SoPin(Box<Zeroizing<[u8; SoPin::LENGTH]>>);

impl SoPin {
    /// The PIN's length in characters.
    pub const LENGTH: usize = 32;

    /// The PIN's characters, which are digits and lower-case letters.
    pub fn as_str(&self) -> &str {
        std::str::from_utf8(&self.0[..]).expect("digits and letters are UTF-8")
    }
}

impl PartialEq for SoPin {
    fn eq(&self, other: &Self) -> bool {
        self.0[..].ct_eq(&other.0[..]).into()
    }
}

impl Eq for SoPin {}

impl fmt::Debug for SoPin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SoPin(..)")
    }
}

/// Digits and lower-case letters except i, l, o and u. No tool can mistake these for a quote, a space or an option.
const SO_PIN_ALPHABET: &[u8; 32] = b"0123456789abcdefghjkmnpqrstvwxyz";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::rng;

    #[test]
    fn k_quorum_differs_with_the_secret_and_with_the_set() {
        let mut rng = rng(8);
        let one = QuorumSecret::random(&mut rng);
        let two = QuorumSecret::random(&mut rng);
        let set = SetId::random(&mut rng);
        let other = SetId::random(&mut rng);
        assert_eq!(one.k_quorum(&set), one.k_quorum(&set));
        assert_ne!(one.k_quorum(&set), one.k_quorum(&other));
        assert_ne!(one.k_quorum(&set), two.k_quorum(&set));
    }

    #[test]
    fn what_is_derived_for_one_kind_of_set_is_not_what_is_derived_for_another() {
        let mut rng = rng(10);
        let secret = QuorumSecret::random(&mut rng);
        let set = SetId::random(&mut rng);
        let quorum = secret.k_quorum(&set);
        let domain = secret.domain_key(&set);
        assert_ne!(&*quorum, domain.as_bytes());
        assert_eq!(domain.public(), secret.domain_key(&set).public());
        assert_ne!(domain.public().as_bytes(), domain.as_bytes());
        let other = SetId::random(&mut rng);
        assert_ne!(domain.public(), secret.domain_key(&other).public());
    }

    #[test]
    fn an_so_pin_is_of_its_set_and_its_hsm_and_of_digits_and_letters() {
        let mut rng = rng(11);
        let secret = QuorumSecret::random(&mut rng);
        let set = SetId::random(&mut rng);
        let pin = secret.so_pin(&set, "7f3a9b2c");
        assert!(pin == secret.so_pin(&set, "7f3a9b2c"));
        assert!(pin != secret.so_pin(&set, "7f3a9b2d"));
        assert!(pin != secret.so_pin(&SetId::random(&mut rng), "7f3a9b2c"));
        assert_eq!(pin.as_str().len(), SoPin::LENGTH);
        assert!(pin.as_str().bytes().all(|b| b.is_ascii_alphanumeric()));
    }

    #[test]
    fn what_is_derived_prints_as_dots() {
        let mut rng = rng(9);
        let secret = QuorumSecret::random(&mut rng);
        let set = SetId::random(&mut rng);
        assert_eq!(format!("{secret:?}"), "QuorumSecret(..)");
        assert_eq!(
            format!("{:?}", secret.domain_key(&set)),
            "DomainSecretKey(..)"
        );
        assert_eq!(format!("{:?}", secret.so_pin(&set, "1")), "SoPin(..)");
    }

    #[test]
    fn a_public_key_that_is_no_hex_is_refused() {
        for bad in [String::new(), "AB".repeat(32), "ab".repeat(31)] {
            let error = DomainPublicKey::try_from(bad).unwrap_err();
            assert_eq!(
                error.to_string(),
                "the public key of a recovery quorum must be 32 bytes, written as 64 lower-case hex digits"
            );
        }
    }
}
