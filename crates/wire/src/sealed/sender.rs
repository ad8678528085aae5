//! The sending half of HPKE (RFC 9180, sections 4.1, 5.1 and 6.1), for the one suite and mode of a sealed reply.
//!
//! Nearly every reply is sealed, and aws-lc's X25519 takes a third of the time of the crate `hpke`, which cannot use
//! it. Replies are still opened with that crate, so each checks the other.

use std::sync::LazyLock;

use aws_lc_rs::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::agreement::{EphemeralPrivateKey, UnparsedPublicKey, X25519, agree_ephemeral};
use aws_lc_rs::error::Unspecified;
use aws_lc_rs::hkdf::{HKDF_SHA256, KeyType, Prk, Salt};
use aws_lc_rs::hmac;
use aws_lc_rs::rand::SystemRandom;
use base::hpke::HpkeCiphertext;
use zeroize::Zeroizing;

const VERSION: &[u8] = b"HPKE-v1";
/// DHKEM(X25519, HKDF-SHA256).
const KEM: &[u8] = b"KEM\x00\x20";
/// The suite id for DHKEM(X25519, HKDF-SHA256), HKDF-SHA256 and ChaCha20-Poly1305.
const SUITE: &[u8] = b"HPKE\x00\x20\x00\x01\x00\x03";
const BASE_MODE: &[u8] = &[0];

static NO_SALT: LazyLock<hmac::Key> = LazyLock::new(|| hmac::Key::new(hmac::HMAC_SHA256, &[]));
static NO_PSK: LazyLock<hmac::Tag> = LazyLock::new(|| hash(b"psk_id_hash", &[]));

/// As [`base::hpke::seal`] with an empty `aad`. Fails if `recipient` has small order, or there is no randomness.
pub(super) fn seal(
    recipient: &[u8; 32],
    info: &[u8],
    plaintext: &[u8],
) -> Result<HpkeCiphertext, Unspecified> {
    let ephemeral = EphemeralPrivateKey::generate(&X25519, &SystemRandom::new())?;
    let enc: [u8; 32] = ephemeral.compute_public_key()?.as_ref().try_into()?;
    let peer = UnparsedPublicKey::new(&X25519, recipient);
    let ciphertext = agree_ephemeral(ephemeral, peer, Unspecified, |dh| {
        encrypt(dh, [enc, *recipient], info, plaintext, &[])
    })?;
    Ok(HpkeCiphertext { enc, ciphertext })
}

/// Runs the key schedule on the agreed secret `dh`, and encrypts. `keys` are the ephemeral public key and the
/// recipient's.
fn encrypt(
    dh: &[u8],
    keys: [[u8; 32]; 2],
    info: &[u8],
    plaintext: &[u8],
    aad: &[u8],
) -> Result<Vec<u8>, Unspecified> {
    let prk = extract(KEM, &[], b"eae_prk", dh);
    let shared = expand::<32>(KEM, &prk, b"shared_secret", keys.as_flattened())?;

    let info = hash(b"info_hash", info);
    let context = [BASE_MODE, NO_PSK.as_ref(), info.as_ref()].concat();
    let secret = extract(SUITE, &*shared, b"secret", &[]);
    let key = expand::<32>(SUITE, &secret, b"key", &context)?;
    let nonce = expand::<NONCE_LEN>(SUITE, &secret, b"base_nonce", &context)?;

    // Reserve room for the tag: a reallocation would leave a copy of the plaintext behind.
    let mut ciphertext = Vec::with_capacity(plaintext.len() + CHACHA20_POLY1305.tag_len());
    ciphertext.extend_from_slice(plaintext);
    let key = LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, &*key)?);
    let nonce = Nonce::assume_unique_for_key(*nonce);
    key.seal_in_place_append_tag(nonce, Aad::from(aad), &mut ciphertext)?;
    Ok(ciphertext)
}

/// `LabeledExtract`.
fn extract(suite: &[u8], salt: &[u8], label: &[u8], ikm: &[u8]) -> Prk {
    let labelled = Zeroizing::new([VERSION, suite, label, ikm].concat());
    Salt::new(HKDF_SHA256, salt).extract(&labelled)
}

/// `LabeledExtract` without a salt, as bytes, which a [`Prk`] does not give.
fn hash(label: &[u8], text: &[u8]) -> hmac::Tag {
    hmac::sign(&NO_SALT, &[VERSION, SUITE, label, text].concat())
}

/// `LabeledExpand`.
fn expand<const N: usize>(
    suite: &[u8],
    prk: &Prk,
    label: &[u8],
    info: &[u8],
) -> Result<Zeroizing<[u8; N]>, Unspecified> {
    struct OutputLength(usize);
    impl KeyType for OutputLength {
        fn len(&self) -> usize {
            self.0
        }
    }

    let mut out = Zeroizing::new([0; N]);
    let labelled = [&(N as u16).to_be_bytes(), VERSION, suite, label, info];
    prk.expand(&labelled, OutputLength(N))?.fill(&mut *out)?;
    Ok(out)
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::agreement::{PrivateKey, agree};
    use hex::FromHex;

    use super::*;

    /// RFC 9180, appendix A.2.1, is the one vector of this suite and mode. A reply is always the first message.
    #[test]
    fn the_sender_gives_the_ciphertext_of_rfc_9180() {
        let [ephemeral, enc, recipient] = [
            "f4ec9b33b792c372c1d2c2063507b684ef925b8c75a42dbcbf57d63ccd381600",
            "1afa08d3dec047a643885163f1180476fa7ddb54c6a8029ea33f95796bf2ac4a",
            "4310ee97d88cc1f088a5576c77ab0cf5c3ac797f3d95139c6c84b5429c59662a",
        ]
        .map(|key| <[u8; 32]>::from_hex(key).unwrap());
        let ephemeral = PrivateKey::from_private_key(&X25519, &ephemeral).unwrap();
        assert_eq!(ephemeral.compute_public_key().unwrap().as_ref(), enc);
        let info = b"Ode on a Grecian Urn";
        let plaintext = b"Beauty is truth, truth beauty";
        let peer = UnparsedPublicKey::new(&X25519, recipient);
        let ciphertext = agree(&ephemeral, peer, Unspecified, |dh| {
            encrypt(dh, [enc, recipient], info, plaintext, b"Count-0")
        });
        assert_eq!(
            hex::encode(ciphertext.unwrap()),
            "1c5250d8034ec2b784ba2cfd69dbdb8af406cfe3ff938e131f0def8c8b60b4db21993c62ce81883d2dd1b51a28"
        );
    }
}
