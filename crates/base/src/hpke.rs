//! HPKE (RFC 9180) in base mode, single shot: DHKEM(X25519, HKDF-SHA256), HKDF-SHA256, ChaCha20-Poly1305.
//!
//! Each use has its own `info`, so that a message sealed for one use cannot be opened in another.

use hpke::aead::ChaCha20Poly1305 as Aead;
use hpke::kdf::HkdfSha256 as Kdf;
use hpke::kem::X25519HkdfSha256 as X25519;
use hpke::{Deserializable, Kem, OpModeR, OpModeS, Serializable};
use zeroize::Zeroizing;

pub struct HpkeCiphertext {
    /// The encapsulated key.
    pub enc: [u8; 32],
    /// The encrypted message, with its 16-byte tag.
    pub ciphertext: Vec<u8>,
}

/// Encrypts `plaintext` to `recipient`. Returns `None` if `recipient` is not an X25519 key, or has small order, which
/// would let anybody decrypt.
///
/// # Panics
/// If the system's random number generator fails.
pub fn seal(recipient: &[u8], info: &[u8], plaintext: &[u8], aad: &[u8]) -> Option<HpkeCiphertext> {
    let recipient = Deserializable::from_bytes(recipient).ok()?;
    let (enc, ciphertext) = hpke::single_shot_seal::<Aead, Kdf, X25519>(
        &OpModeS::Base,
        &recipient,
        info,
        plaintext,
        aad,
    )
    .ok()?;
    let enc = enc.to_bytes().into();
    Some(HpkeCiphertext { enc, ciphertext })
}

/// An X25519 private key. It is wiped on drop and cannot be printed.
pub struct HpkePrivateKey(<X25519 as Kem>::PrivateKey);

impl HpkePrivateKey {
    /// `DeriveKeyPair` of RFC 9180.
    pub fn derive(random: &[u8; 32]) -> Self {
        Self(X25519::derive_keypair(random).0)
    }

    /// From the scalar of RFC 7748.
    pub fn from_bytes(bytes: &[u8; 32]) -> Self {
        Self(Deserializable::from_bytes(bytes).expect("any 32 bytes are an X25519 key"))
    }

    pub fn to_bytes(&self) -> Zeroizing<[u8; 32]> {
        Zeroizing::new(self.0.to_bytes().into())
    }

    pub fn public(&self) -> [u8; 32] {
        X25519::sk_to_pk(&self.0).to_bytes().into()
    }

    /// Decrypts a message. Returns `None` if any input differs from what [`seal`] used or produced.
    pub fn open(
        &self,
        enc: &[u8],
        info: &[u8],
        ciphertext: &[u8],
        aad: &[u8],
    ) -> Option<Zeroizing<Vec<u8>>> {
        let enc = Deserializable::from_bytes(enc).ok()?;
        let opened = hpke::single_shot_open::<Aead, Kdf, X25519>(
            &OpModeR::Base,
            &self.0,
            &enc,
            info,
            ciphertext,
            aad,
        );
        opened.map(Zeroizing::new).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_opens_with_its_own_key_info_and_aad_only() {
        let key = HpkePrivateKey::derive(&[1; 32]);
        let other = HpkePrivateKey::derive(&[2; 32]);
        let sealed = seal(&key.public(), b"i", b"text", b"a").expect("a good key");
        let open =
            |key: &HpkePrivateKey, info, aad| key.open(&sealed.enc, info, &sealed.ciphertext, aad);
        assert_eq!(open(&key, b"i", b"a").as_deref(), Some(&b"text".to_vec()));
        assert_eq!(
            [
                open(&other, b"i", b"a"),
                open(&key, b"x", b"a"),
                open(&key, b"i", b"x")
            ],
            [None, None, None]
        );
        assert!(seal(&[0; 32], b"i", b"text", b"a").is_none());
    }
}
