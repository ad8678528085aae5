//! Signature keys of customers and nodes: Ed25519 (RFC 8032) and ECDSA over P-256 with SHA-256
//! (FIPS 186-5, signatures as raw `r || s`).
//!
//! A [`VerifyingKey`] always holds a valid public key of its algorithm. A [`SigningKey`] is not `Clone`, and is
//! serialised only on request, as PKCS#8. The cryptographic library wipes it on drop. This module reads no files, and
//! uses only that library's random generator.

use std::fmt;

use base::signature::{is_p256_point, verifies_ed25519, verifies_p256};
use base::text::{PemBlock, find_blocks};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

#[cfg(unix)]
mod signing_key;

#[cfg(unix)]
pub use signing_key::SigningKey;

/// Length of every signature made or checked here: Ed25519 `R || S`, P-256 `r || s`.
pub const SIGNATURE_LEN: usize = 64;

/// A signature algorithm, under its name in the RFC 9421 registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SignatureAlgorithm {
    /// Ed25519, RFC 8032 section 5.1.6, no prehash.
    Ed25519,
    /// ECDSA over P-256 with SHA-256, signature as raw `r || s`.
    EcdsaP256Sha256,
}

impl SignatureAlgorithm {
    /// The name in the RFC 9421 registry: `ed25519` or `ecdsa-p256-sha256`.
    pub const fn as_str(self) -> &'static str {
        match self {
            SignatureAlgorithm::Ed25519 => "ed25519",
            SignatureAlgorithm::EcdsaP256Sha256 => "ecdsa-p256-sha256",
        }
    }

    /// The algorithm with this name in the RFC 9421 registry.
    pub fn from_name(name: &str) -> Option<SignatureAlgorithm> {
        [
            SignatureAlgorithm::Ed25519,
            SignatureAlgorithm::EcdsaP256Sha256,
        ]
        .into_iter()
        .find(|algorithm| algorithm.as_str() == name)
    }
}

impl fmt::Display for SignatureAlgorithm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A public key with its algorithm.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum VerifyingKey {
    /// 32 bytes, RFC 8032.
    Ed25519([u8; 32]),
    /// 65 bytes, SEC 1 uncompressed: `04 || x || y`, a point of the curve.
    EcdsaP256([u8; 65]),
}

impl VerifyingKey {
    /// From the 32 bytes of RFC 8032.
    ///
    /// # Errors
    /// [`KeyError::SmallOrder`] for a point under which anybody can forge signatures.
    pub fn from_ed25519(bytes: [u8; 32]) -> Result<VerifyingKey, KeyError> {
        if is_small_order(&bytes) {
            return Err(KeyError::SmallOrder);
        }
        Ok(VerifyingKey::Ed25519(bytes))
    }

    /// From the 65 bytes `04 || x || y` of SEC 1.
    ///
    /// # Errors
    /// [`KeyError::NotAPoint`] if that is not a point of P-256.
    pub fn from_p256(bytes: [u8; 65]) -> Result<VerifyingKey, KeyError> {
        if !is_p256_point(&bytes) {
            return Err(KeyError::NotAPoint);
        }
        Ok(VerifyingKey::EcdsaP256(bytes))
    }

    /// From raw bytes: 32 are Ed25519, 65 starting with `04` are P-256.
    ///
    /// # Errors
    /// [`KeyError::Length`] for other lengths, else as the two constructors above.
    pub fn from_raw(bytes: &[u8]) -> Result<VerifyingKey, KeyError> {
        if let Ok(ed25519) = <[u8; 32]>::try_from(bytes) {
            return Self::from_ed25519(ed25519);
        }
        match <[u8; 65]>::try_from(bytes) {
            Ok(p256) => Self::from_p256(p256),
            Err(_) => Err(KeyError::Length { got: bytes.len() }),
        }
    }

    /// From raw bytes in hex: 64 digits are Ed25519, 130 are P-256.
    ///
    /// # Errors
    /// [`KeyError::Hex`], else as [`Self::from_raw`].
    pub fn from_hex(text: &str) -> Result<VerifyingKey, KeyError> {
        Self::from_raw(&hex::decode(text).map_err(|_| KeyError::Hex)?)
    }

    /// From a DER `SubjectPublicKeyInfo` (RFC 8410; RFC 5480 with the named curve and an
    /// uncompressed point): exactly the encoding that [`Self::to_spki_der`] gives.
    ///
    /// # Errors
    /// [`KeyError::Spki`] for every other encoding or algorithm.
    pub fn from_spki_der(der: &[u8]) -> Result<VerifyingKey, KeyError> {
        if let Some(raw) = der.strip_prefix(&ED25519_SPKI_PREFIX[..]) {
            let raw = <[u8; 32]>::try_from(raw).map_err(|_| KeyError::Spki)?;
            return Self::from_ed25519(raw);
        }
        let raw = der
            .strip_prefix(&P256_SPKI_PREFIX[..])
            .ok_or(KeyError::Spki)?;
        Self::from_p256(<[u8; 65]>::try_from(raw).map_err(|_| KeyError::Spki)?)
    }

    /// From a PEM `PUBLIC KEY` (RFC 7468 section 13).
    ///
    /// # Errors
    /// [`KeyError::Pem`] or as [`Self::from_spki_der`].
    pub fn from_pem(pem: &str) -> Result<VerifyingKey, KeyError> {
        Self::from_spki_der(&decode_pem(pem, "PUBLIC KEY")?)
    }

    /// The key as DER `SubjectPublicKeyInfo`: 44 bytes for Ed25519, 91 for P-256.
    pub fn to_spki_der(&self) -> Vec<u8> {
        let prefix = match self {
            VerifyingKey::Ed25519(_) => &ED25519_SPKI_PREFIX[..],
            VerifyingKey::EcdsaP256(_) => &P256_SPKI_PREFIX[..],
        };
        [prefix, self.as_bytes()].concat()
    }

    /// The key as PEM `PUBLIC KEY`.
    pub fn to_pem(&self) -> String {
        encode_pem(&self.to_spki_der(), "PUBLIC KEY")
            .as_str()
            .to_owned()
    }

    /// The raw bytes: 32 for Ed25519, 65 for P-256.
    pub fn as_bytes(&self) -> &[u8] {
        match self {
            VerifyingKey::Ed25519(bytes) => bytes,
            VerifyingKey::EcdsaP256(bytes) => bytes,
        }
    }

    /// The raw bytes in lower-case hex.
    pub fn to_hex(&self) -> String {
        hex::encode(self.as_bytes())
    }

    /// The algorithm.
    pub fn algorithm(&self) -> SignatureAlgorithm {
        match self {
            VerifyingKey::Ed25519(_) => SignatureAlgorithm::Ed25519,
            VerifyingKey::EcdsaP256(_) => SignatureAlgorithm::EcdsaP256Sha256,
        }
    }

    /// The `keyid`: the first 22 characters (132 bits) of the base64url of SHA-256 over the DER
    /// `SubjectPublicKeyInfo`. The same key has the same `keyid` everywhere.
    pub fn keyid(&self) -> String {
        let mut text = URL_SAFE_NO_PAD.encode(Sha256::digest(self.to_spki_der()));
        text.truncate(KEYID_LEN);
        text
    }

    /// Checks a signature of 64 bytes over `message`.
    ///
    /// # Errors
    /// [`SignatureMismatch`], whatever the reason.
    pub fn verify(&self, message: &[u8], signature: &[u8]) -> Result<(), SignatureMismatch> {
        let is_valid = match self {
            VerifyingKey::Ed25519(key) => verifies_ed25519(key, message, signature),
            VerifyingKey::EcdsaP256(key) => verifies_p256(key, message, signature),
        };
        is_valid.then_some(()).ok_or(SignatureMismatch)
    }

    /// Reads a C2SP verifier key, `name+hash+base64(01 || public key)` (signed-note, Ed25519 only):
    /// the name and the key. The hash is checked.
    ///
    /// # Errors
    /// [`KeyError::Vkey`] says which part is invalid.
    pub fn from_vkey(text: &str) -> Result<(String, VerifyingKey), KeyError> {
        let mut parts = text.trim_end().splitn(3, '+');
        let (Some(name), Some(hash), Some(encoded)) = (parts.next(), parts.next(), parts.next())
        else {
            return Err(KeyError::Vkey("expected name+hash+base64"));
        };

        let bytes = STANDARD
            .decode(encoded)
            .map_err(|_| KeyError::Vkey("the third part is not base64"))?;
        let raw = match bytes.split_first() {
            Some((1, raw)) => <[u8; 32]>::try_from(raw).ok(),
            _ => None,
        };
        let raw = raw.ok_or(KeyError::Vkey("expected an Ed25519 key: 01 and 32 bytes"))?;
        let key = Self::from_ed25519(raw)?;

        if name.is_empty() || hash != vkey_hash(name, &raw) {
            return Err(KeyError::Vkey(
                "the hash does not match the name and the key",
            ));
        }

        Ok((name.to_owned(), key))
    }

    /// The key as a C2SP verifier key with this name. `None` for P-256, which that format does not support, and for a
    /// name that is empty or contains white space or `+`.
    pub fn to_vkey(&self, name: &str) -> Option<String> {
        let VerifyingKey::Ed25519(raw) = self else {
            return None;
        };
        if name.is_empty() || name.contains(|c: char| c.is_whitespace() || c == '+') {
            return None;
        }

        let encoded = STANDARD.encode([&[1][..], raw].concat());
        Some(format!("{name}+{}+{encoded}", vkey_hash(name, raw)))
    }
}

impl fmt::Debug for VerifyingKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "VerifyingKey({} {})", self.algorithm(), self.keyid())
    }
}

/// A key could not be read or used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// Not PEM with this label.
    #[error("expected exactly one PEM `{label}` block")]
    Pem {
        /// The label that was expected.
        label: &'static str,
    },
    /// Not an Ed25519 or P-256 public key.
    #[error("not a SubjectPublicKeyInfo of an Ed25519 or uncompressed P-256 key")]
    Spki,
    /// Not an Ed25519 or P-256 private key.
    #[error("not an unencrypted PKCS#8 Ed25519 or P-256 private key")]
    Pkcs8,
    /// The key file is in an unsupported form.
    #[error(transparent)]
    Form(#[from] KeyFormatError),
    /// Not hex.
    #[error("expected a raw public key in hex: 64 digits (Ed25519) or 130 (P-256)")]
    Hex,
    /// Not 32 or 65 bytes.
    #[error("expected a raw public key of 32 bytes (Ed25519) or 65 (P-256), got {got}")]
    Length {
        /// The length found.
        got: usize,
    },
    /// Not a point of the curve.
    #[error("the bytes are not a point on the curve")]
    NotAPoint,
    /// A point under which signatures prove nothing.
    #[error("the Ed25519 key is a point of small order")]
    SmallOrder,
    /// Not a C2SP verifier key.
    #[error("not a verifier key: {0}")]
    Vkey(&'static str),
    /// The cryptographic library failed.
    #[error("the cryptographic library failed")]
    Library,
}

impl KeyError {
    /// What the user can do about this error.
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            KeyError::Form(form) => Some(form.remedy()),
            KeyError::Library => Some("try again; if it fails again, the random source is faulty"),
            KeyError::Vkey(_) => Some("copy the whole line of `authority.vkey`"),
            KeyError::Pkcs8 => Some("create a key: `openssl genpkey -algorithm ed25519`"),
            _ => Some("extract the public key: `openssl pkey -in acme.key -pubout`"),
        }
    }
}

/// What an unusable key file contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KeyFormatError {
    #[error("it is encrypted with a passphrase")]
    Encrypted,
    #[error("it is an SSH key that is encrypted with a passphrase")]
    EncryptedSsh,
    #[error("it is a PuTTY key")]
    Putty,
    #[error("it is a public key, but signing needs the private key")]
    Public,
    #[error("it is a certificate")]
    Certificate,
    #[error("it is a P-256 key with a compressed point")]
    Compressed,
    #[error("it is neither an Ed25519 nor a P-256 key")]
    OtherAlgorithm,
    #[error("it was altered or truncated")]
    Damaged,
}

impl KeyFormatError {
    /// What the user can do about this error. `FILE` stands for the key file.
    pub fn remedy(self) -> &'static str {
        match self {
            Self::Encrypted => "run `openssl pkey -in FILE -out FILE.plain`, then use the new file",
            Self::EncryptedSsh => {
                "run `cp FILE FILE.plain && ssh-keygen -p -N '' -f FILE.plain`, then use the new file"
            }
            Self::Putty => {
                "run `puttygen FILE -O private-openssh-new -o FILE.ssh`, then use the new file"
            }
            Self::Public => "use the private key file instead",
            Self::Certificate => {
                "run `openssl x509 -in FILE -pubkey -noout -out FILE.pub`, then use the new file"
            }
            Self::Compressed => {
                "run `openssl ec -pubin -in FILE -conv_form uncompressed -out FILE.pub`, then use the new file"
            }
            Self::OtherAlgorithm => {
                "it cannot be converted: run `dta request new-key --out new.key`, and have new.pub registered"
            }
            Self::Damaged => "use another copy of the file",
        }
    }
}

/// A signature does not match the key and message. The error deliberately gives no details.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the signature does not match the key and message")]
pub struct SignatureMismatch;

/// The length of a `keyid`, in characters.
pub const KEYID_LEN: usize = 22;

/// `SubjectPublicKeyInfo` of Ed25519 up to the 32 key bytes (RFC 8410 section 4).
const ED25519_SPKI_PREFIX: [u8; 12] = [
    0x30, 0x2a, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x03, 0x21, 0x00,
];

/// `SubjectPublicKeyInfo` of a P-256 key up to the 65 point bytes (RFC 5480 section 2).
const P256_SPKI_PREFIX: [u8; 26] = [
    0x30, 0x59, 0x30, 0x13, 0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01, 0x06, 0x08, 0x2a,
    0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07, 0x03, 0x42, 0x00,
];

/// The y coordinates (little endian, sign bit clear) of the Ed25519 points whose order divides 8,
/// with the two that are written as y + p.
const SMALL_ORDER_Y: [&str; 7] = [
    "0000000000000000000000000000000000000000000000000000000000000000",
    "0100000000000000000000000000000000000000000000000000000000000000",
    "26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc05",
    "c7176a703d4dd84fba3c0b760d10670f2a2053fa2c39ccc64ec7fd7792ac037a",
    "ecffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
    "edffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
    "eeffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
];

fn is_small_order(bytes: &[u8; 32]) -> bool {
    let mut y = *bytes;
    y[31] &= 0x7f;
    SMALL_ORDER_Y.contains(&hex::encode(y).as_str())
}

/// First 4 bytes, in hex, of SHA-256(name || LF || 01 || key), as C2SP signed-note defines.
fn vkey_hash(name: &str, raw: &[u8; 32]) -> String {
    let digest = Sha256::new()
        .chain_update(name)
        .chain_update([b'\n', 1])
        .chain_update(raw)
        .finalize();
    hex::encode(&digest[..4])
}

fn encode_pem(der: &[u8], label: &str) -> Zeroizing<String> {
    PemBlock::new(label, STANDARD.encode(der).into()).to_pem()
}

/// Decodes the only PEM block of a text, which must have this label.
fn decode_pem(pem: &str, label: &'static str) -> Result<Zeroizing<Vec<u8>>, KeyError> {
    let blocks = find_blocks(pem);
    let block = match blocks.as_slice() {
        [block] if block.label == label && block.is_complete => block,
        _ => return Err(KeyError::Pem { label }),
    };

    let der = STANDARD
        .decode(block.body.as_bytes())
        .map_err(|_| KeyError::Pem { label })?;
    Ok(Zeroizing::new(der))
}

#[cfg(test)]
mod tests;
