//! The private half of a [`VerifyingKey`].

use std::fmt;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, Ed25519KeyPair, KeyPair as _,
};
use zeroize::Zeroizing;

use super::{
    KeyError, KeyFormatError, SIGNATURE_LEN, SignatureAlgorithm, VerifyingKey, decode_pem,
    encode_pem,
};

/// A private key with its algorithm. Never `Clone`; wiped on drop.
pub struct SigningKey {
    pair: SigningKeyPair,
    public: VerifyingKey,
    keyid: String,
}

enum SigningKeyPair {
    Ed25519(Ed25519KeyPair),
    EcdsaP256(EcdsaKeyPair),
}

impl SigningKey {
    /// A fresh key from the library's generator.
    ///
    /// # Errors
    /// [`KeyError::Library`] if the generator or the library fails.
    pub fn generate(algorithm: SignatureAlgorithm) -> Result<SigningKey, KeyError> {
        let pair = match algorithm {
            SignatureAlgorithm::Ed25519 => Ed25519KeyPair::generate().map(SigningKeyPair::Ed25519),
            SignatureAlgorithm::EcdsaP256Sha256 => {
                EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING)
                    .map(SigningKeyPair::EcdsaP256)
            }
        };
        Self::from_pair(pair.map_err(|_| KeyError::Library)?)
    }

    /// From unencrypted PKCS#8 (RFC 5208; RFC 5958 for Ed25519), as OpenSSL writes it.
    ///
    /// # Errors
    /// [`KeyError::Pkcs8`] for other algorithms and encodings.
    pub fn from_pkcs8_der(der: &[u8]) -> Result<SigningKey, KeyError> {
        if let Ok(pair) = Ed25519KeyPair::from_pkcs8(der) {
            return Self::from_pair(SigningKeyPair::Ed25519(pair));
        }
        let pair = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, der)
            .map_err(|_| KeyError::Pkcs8)?;
        Self::from_pair(SigningKeyPair::EcdsaP256(pair))
    }

    /// From PEM `PRIVATE KEY` (RFC 7468 section 10).
    ///
    /// # Errors
    /// [`KeyError::Pem`] or as [`Self::from_pkcs8_der`].
    pub fn from_pem(pem: &str) -> Result<SigningKey, KeyError> {
        Self::from_pkcs8_der(&decode_pem(pem, "PRIVATE KEY")?)
    }

    /// The key as PEM `PRIVATE KEY`, unencrypted PKCS#8 version 1.
    ///
    /// # Errors
    /// [`KeyError::Library`] if the library fails.
    pub fn to_pem(&self) -> Result<Zeroizing<String>, KeyError> {
        let document = match &self.pair {
            SigningKeyPair::Ed25519(pair) => pair.to_pkcs8v1(),
            SigningKeyPair::EcdsaP256(pair) => pair.to_pkcs8v1(),
        };
        let document = document.map_err(|_| KeyError::Library)?;
        Ok(encode_pem(document.as_ref(), "PRIVATE KEY"))
    }

    /// The public half.
    pub fn verifying_key(&self) -> &VerifyingKey {
        &self.public
    }

    /// The public half's [`keyid`](VerifyingKey::keyid), which every signature names.
    pub(crate) fn keyid(&self) -> &str {
        &self.keyid
    }

    /// Signs `message`: 64 bytes.
    ///
    /// # Errors
    /// [`KeyError::Library`] if the library fails.
    pub fn sign(&self, message: &[u8]) -> Result<[u8; SIGNATURE_LEN], KeyError> {
        let signature = match &self.pair {
            SigningKeyPair::Ed25519(pair) => pair.try_sign(message),
            SigningKeyPair::EcdsaP256(pair) => pair.sign(&SystemRandom::new(), message),
        };
        let signature = signature.map_err(|_| KeyError::Library)?;
        <[u8; SIGNATURE_LEN]>::try_from(signature.as_ref()).map_err(|_| KeyError::Library)
    }

    /// From `ECPrivateKey` (RFC 5915), as `openssl ecparam -genkey` writes it.
    pub(crate) fn from_sec1_der(der: &[u8]) -> Result<SigningKey, KeyError> {
        let pair = EcdsaKeyPair::from_private_key_der(&ECDSA_P256_SHA256_FIXED_SIGNING, der);
        Self::from_pair(SigningKeyPair::EcdsaP256(
            pair.map_err(|_| KeyFormatError::OtherAlgorithm)?,
        ))
    }

    /// From a seed or a scalar, which must yield the given public key.
    pub(crate) fn from_parts(
        secret: &[u8; 32],
        public: &VerifyingKey,
    ) -> Result<SigningKey, KeyError> {
        let pair = match public {
            VerifyingKey::Ed25519(point) => {
                Ed25519KeyPair::from_seed_and_public_key(secret, point).map(SigningKeyPair::Ed25519)
            }
            VerifyingKey::EcdsaP256(point) => EcdsaKeyPair::from_private_key_and_public_key(
                &ECDSA_P256_SHA256_FIXED_SIGNING,
                secret,
                point,
            )
            .map(SigningKeyPair::EcdsaP256),
        };
        Self::from_pair(pair.map_err(|_| KeyFormatError::Damaged)?)
    }

    fn from_pair(pair: SigningKeyPair) -> Result<SigningKey, KeyError> {
        let public = match &pair {
            SigningKeyPair::Ed25519(pair) => VerifyingKey::from_raw(pair.public_key().as_ref()),
            SigningKeyPair::EcdsaP256(pair) => VerifyingKey::from_raw(pair.public_key().as_ref()),
        }?;
        let keyid = public.keyid();
        Ok(SigningKey {
            pair,
            public,
            keyid,
        })
    }
}

impl fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SigningKey(..)")
    }
}
