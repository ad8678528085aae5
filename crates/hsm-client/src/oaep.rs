//! The public side of RSA-OAEP, for tokens without AES-GCM.
//!
//! Tokens disagree about OAEP's label, so none is used. The plaintext begins with SHA-256 of the AAD instead.

use aws_lc_rs::rsa::{
    OAEP_SHA1_MGF1SHA1, OAEP_SHA256_MGF1SHA256, OaepPublicEncryptingKey, PublicEncryptingKey,
};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

/// The hash function for OAEP and MGF1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OaepHash {
    Sha256,
    Sha1,
}

/// Encrypts the hash of `aad` and `secret`. Returns `None` if `public_key` is not an RSA key of at least 2,048 bits, or
/// `secret` is too long for it.
pub fn encrypt(public_key: &[u8], hash: OaepHash, aad: &[u8], secret: &[u8]) -> Option<Vec<u8>> {
    let key = OaepPublicEncryptingKey::new(PublicEncryptingKey::from_der(public_key).ok()?).ok()?;
    let algorithm = match hash {
        OaepHash::Sha256 => &OAEP_SHA256_MGF1SHA256,
        OaepHash::Sha1 => &OAEP_SHA1_MGF1SHA1,
    };

    let plaintext = Zeroizing::new([base::sha256(aad).as_bytes(), secret].concat());
    let mut ciphertext = vec![0; key.ciphertext_size()];
    key.encrypt(algorithm, &plaintext, &mut ciphertext, None)
        .ok()?;
    Some(ciphertext)
}

/// The secret in a decrypted plaintext, if it was encrypted for `aad`.
pub fn extract_secret(plaintext: &[u8], aad: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let (digest, secret) = plaintext.split_first_chunk::<32>()?;
    aws_lc_rs::constant_time::verify_slices_are_equal(digest, base::sha256(aad).as_bytes()).ok()?;
    Some(Zeroizing::new(secret.to_vec()))
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::encoding::AsDer;
    use aws_lc_rs::rsa::{KeySize, OaepPrivateDecryptingKey, PrivateDecryptingKey};

    use super::*;

    #[test]
    fn the_plaintext_is_the_digest_of_the_aad_and_then_the_secret_under_no_label() {
        let key = PrivateDecryptingKey::generate(KeySize::Rsa2048).unwrap();
        let public = key.public_key().as_der().unwrap();
        let ciphertext = encrypt(public.as_ref(), OaepHash::Sha256, b"abc", &[0x11; 32]).unwrap();
        let mut buffer = [0; 256];
        let plaintext = OaepPrivateDecryptingKey::new(key)
            .unwrap()
            .decrypt(&OAEP_SHA256_MGF1SHA256, &ciphertext, &mut buffer, None)
            .unwrap();
        let digest = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        assert_eq!(
            hex::encode(plaintext),
            format!("{digest}{}", "11".repeat(32))
        );
        assert_eq!(encrypt(b"no key", OaepHash::Sha256, b"", b""), None);
    }

    #[test]
    fn a_plaintext_gives_its_secret_only_for_its_own_aad() {
        let plaintext = [base::sha256(b"abc").as_bytes().as_slice(), b"secret"].concat();

        assert_eq!(
            extract_secret(&plaintext, b"abc").unwrap().as_slice(),
            b"secret"
        );
        assert!(extract_secret(&plaintext, b"abd").is_none());
        assert!(extract_secret(&plaintext[..31], b"abc").is_none());
    }
}
