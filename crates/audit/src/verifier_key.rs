//! The public keys that verify a log's checkpoints, and their file `authority.vkey`.

use std::fmt;
use std::str::FromStr;

use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1, ED25519, UnparsedPublicKey};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use sha2::{Digest, Sha256};

use crate::note::split_note;
use crate::{LogOrigin, SignedNoteError};

/// Everything before the point in the SPKI of a P-256 key.
const P256_SPKI_PREFIX: [u8; 26] = [
    0x30, 0x59, 0x30, 0x13, 0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01, 0x06, 0x08, 0x2a,
    0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07, 0x03, 0x42, 0x00,
];

const TYPE_ED25519: u8 = 0x01;
const TYPE_ECDSA: u8 = 0x02;

const PEM_BEGIN: &str = "-----BEGIN PUBLIC KEY-----";
const PEM_END: &str = "-----END PUBLIC KEY-----";

/// The contents of `authority.vkey`: a log's origin and the public keys that verify its checkpoints.
///
/// The first key is the current signer's. If the authority has or had several HSMs, verification uses the keys of all
/// of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifierKey {
    origin: LogOrigin,
    key: CheckpointPublicKey,
    others: Vec<CheckpointPublicKey>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum CheckpointPublicKey {
    Ed25519([u8; 32]),
    P256([u8; 65]),
}

impl VerifierKey {
    /// From an Ed25519 public key, 32 bytes (RFC 8032).
    pub fn ed25519(origin: LogOrigin, public_key: &[u8; 32]) -> Self {
        Self {
            origin,
            key: CheckpointPublicKey::Ed25519(*public_key),
            others: Vec::new(),
        }
    }

    /// From a P-256 public key, 65 bytes: `04 || x || y`.
    ///
    /// # Errors
    /// When the bytes do not begin with `04`.
    pub fn p256(origin: LogOrigin, public_key: &[u8; 65]) -> Result<Self, VerifierKeyError> {
        match public_key[0] {
            4 => Ok(Self {
                origin,
                key: CheckpointPublicKey::P256(*public_key),
                others: Vec::new(),
            }),
            _ => Err(VerifierKeyError::KeyBytes),
        }
    }

    /// Adds the keys of `others`, so their signatures verify too.
    ///
    /// # Errors
    /// [`VerifierKeyError::OtherOrigin`] when one belongs to another log.
    pub fn or(mut self, others: impl IntoIterator<Item = Self>) -> Result<Self, VerifierKeyError> {
        for other in others {
            if other.origin != self.origin {
                return Err(VerifierKeyError::OtherOrigin);
            }
            for key in std::iter::once(other.key).chain(other.others) {
                if key != self.key && !self.others.contains(&key) {
                    self.others.push(key);
                }
            }
        }
        Ok(self)
    }

    /// Whether this key verifies everything that the first key of `other` signs.
    pub fn covers(&self, other: &Self) -> bool {
        self.origin == other.origin && (self.key == other.key || self.others.contains(&other.key))
    }

    /// Each key separately, starting with the current signer's.
    fn single_keys(&self) -> impl Iterator<Item = Self> {
        let keys = std::iter::once(&self.key).chain(&self.others);
        keys.map(|key| Self {
            origin: self.origin.clone(),
            key: key.clone(),
            others: Vec::new(),
        })
    }

    /// The raw bytes of each key: 32 for Ed25519, 65 for P-256.
    pub fn public_keys(&self) -> impl Iterator<Item = &[u8]> {
        std::iter::once(&self.key)
            .chain(&self.others)
            .map(|key| match key {
                CheckpointPublicKey::Ed25519(bytes) => bytes.as_slice(),
                CheckpointPublicKey::P256(bytes) => bytes.as_slice(),
            })
    }

    /// The log's origin, which is the key's name.
    pub fn origin(&self) -> &LogOrigin {
        &self.origin
    }

    /// The contents of `authority.vkey`, one key after another. An Ed25519 key is the C2SP line `<origin>+<key
    /// id>+<base64>`. A P-256 key is a line with the origin, then the SPKI in PEM, which ordinary PEM readers accept.
    pub fn to_file(&self) -> String {
        let one = |single: Self| match &single.key {
            CheckpointPublicKey::Ed25519(_) => format!("{single}\n"),
            CheckpointPublicKey::P256(point) => {
                let body = BASE64.encode(spki(point));
                let (first, second) = body.split_at(64);
                format!(
                    "{}\n-----BEGIN PUBLIC KEY-----\n{first}\n{second}\n-----END PUBLIC KEY-----\n",
                    single.origin
                )
            }
        };
        self.single_keys().map(one).collect()
    }

    /// Parses the contents of `authority.vkey`.
    ///
    /// # Errors
    /// When a key is in neither format, or the keys belong to different logs.
    pub fn from_file(text: &str) -> Result<Self, VerifierKeyError> {
        let lines = text.lines().map(str::trim_end);
        let mut lines = lines.filter(|line| !line.is_empty()).peekable();
        let mut keys = Vec::new();
        while let Some(line) = lines.next() {
            if line == PEM_BEGIN {
                return Err(VerifierKeyError::Unnamed);
            }
            if lines.next_if_eq(&PEM_BEGIN).is_none() {
                keys.push(line.parse()?);
                continue;
            }

            let mut body = String::new();
            loop {
                match lines.next() {
                    Some(PEM_END) => break,
                    Some(more) => body.push_str(more),
                    None => return Err(VerifierKeyError::Form),
                }
            }
            keys.push(Self::from_spki(line.parse()?, &decode(&body)?)?);
        }

        let mut keys = keys.into_iter();
        keys.next().ok_or(VerifierKeyError::Form)?.or(keys)
    }

    fn from_spki(origin: LogOrigin, der: &[u8]) -> Result<Self, VerifierKeyError> {
        let point = der
            .strip_prefix(&P256_SPKI_PREFIX)
            .ok_or(VerifierKeyError::KeyBytes)?;
        Self::p256(
            origin,
            point.try_into().map_err(|_| VerifierKeyError::KeyBytes)?,
        )
    }

    /// The four bytes that name the key in a signature line.
    pub fn key_id(&self) -> [u8; 4] {
        let digest = match &self.key {
            CheckpointPublicKey::Ed25519(bytes) => Sha256::new()
                .chain_update(self.origin.as_str())
                .chain_update([b'\n', TYPE_ED25519])
                .chain_update(bytes)
                .finalize(),
            CheckpointPublicKey::P256(point) => Sha256::digest(spki(point)),
        };
        [digest[0], digest[1], digest[2], digest[3]]
    }

    /// Attaches a signature by one of the keys to a text, and checks it. The signature is 64 bytes as an HSM returns
    /// them: Ed25519, or raw `r || s` for P-256 with SHA-256.
    pub(crate) fn attach_signature(
        &self,
        text: &str,
        signature: &[u8],
    ) -> Result<String, SignedNoteError> {
        let mut notes = self
            .single_keys()
            .map(|key| key.attach_own_signature(text, signature));
        notes
            .find(Result::is_ok)
            .unwrap_or(Err(SignedNoteError::WrongSignature))
    }

    fn attach_own_signature(
        &self,
        text: &str,
        signature: &[u8],
    ) -> Result<String, SignedNoteError> {
        let raw: &[u8; 64] = signature
            .try_into()
            .map_err(|_| SignedNoteError::WrongSignature)?;
        let encoded = match self.key {
            CheckpointPublicKey::Ed25519(_) => raw.to_vec(),
            CheckpointPublicKey::P256(_) => ecdsa_der(raw),
        };
        self.check(text, &encoded)?;

        let line = BASE64.encode([self.key_id().as_slice(), &encoded].concat());
        Ok(format!("{text}\n\u{2014} {} {line}\n", self.origin))
    }

    /// Checks a signed note and returns its text.
    pub fn open<'a>(&self, note: &'a str) -> Result<&'a str, SignedNoteError> {
        let (text, signatures) = split_note(note)?;
        let mut signed = false;
        for (name, id, signature) in signatures {
            for known in self.single_keys() {
                if name == known.origin.as_str() && id == known.key_id() {
                    known.check(text, &signature)?;
                    signed = true;
                }
            }
        }

        match signed {
            true => Ok(text),
            false => Err(SignedNoteError::Unsigned {
                name: self.origin.to_string(),
            }),
        }
    }

    fn check(&self, text: &str, signature: &[u8]) -> Result<(), SignedNoteError> {
        match &self.key {
            CheckpointPublicKey::Ed25519(bytes) => {
                UnparsedPublicKey::new(&ED25519, bytes).verify(text.as_bytes(), signature)
            }
            CheckpointPublicKey::P256(point) => {
                UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, point)
                    .verify(text.as_bytes(), signature)
            }
        }
        .map_err(|_| SignedNoteError::WrongSignature)
    }
}

impl fmt::Display for VerifierKey {
    /// The C2SP verifier key, `<origin>+<key id>+<base64(type || public key)>`.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let encoded = match &self.key {
            CheckpointPublicKey::Ed25519(bytes) => [&[TYPE_ED25519], bytes.as_slice()].concat(),
            CheckpointPublicKey::P256(point) => [&[TYPE_ECDSA], spki(point).as_slice()].concat(),
        };
        let id = hex::encode(self.key_id());
        write!(formatter, "{}+{id}+{}", self.origin, BASE64.encode(encoded))
    }
}

impl FromStr for VerifierKey {
    type Err = VerifierKeyError;

    fn from_str(line: &str) -> Result<Self, VerifierKeyError> {
        let mut parts = line.splitn(3, '+');
        let (Some(name), Some(id), Some(key)) = (parts.next(), parts.next(), parts.next()) else {
            return Err(VerifierKeyError::Form);
        };

        let origin: LogOrigin = name.parse()?;
        let verifier = match decode(key)?.as_slice() {
            [TYPE_ED25519, bytes @ ..] => {
                let bytes = bytes.try_into().map_err(|_| VerifierKeyError::KeyBytes)?;
                Self::ed25519(origin, bytes)
            }
            [TYPE_ECDSA, der @ ..] => Self::from_spki(origin, der)?,
            _ => return Err(VerifierKeyError::KeyType),
        };

        match hex::encode(verifier.key_id()) == id {
            true => Ok(verifier),
            false => Err(VerifierKeyError::KeyId),
        }
    }
}

fn decode(base64: &str) -> Result<Vec<u8>, VerifierKeyError> {
    BASE64.decode(base64).map_err(|_| VerifierKeyError::Form)
}

fn spki(point: &[u8; 65]) -> Vec<u8> {
    [P256_SPKI_PREFIX.as_slice(), point].concat()
}

/// `SEQUENCE { INTEGER r, INTEGER s }`, each in its shortest form.
fn ecdsa_der(raw: &[u8; 64]) -> Vec<u8> {
    let mut body = Vec::with_capacity(70);
    for half in raw.as_chunks::<32>().0 {
        let zeros = half.iter().take_while(|byte| **byte == 0).count().min(31);
        let digits = &half[zeros..];
        let padding = usize::from(digits[0] >= 0x80);
        body.extend_from_slice(&[0x02, (digits.len() + padding) as u8]);
        body.extend_from_slice(&[0][..padding]);
        body.extend_from_slice(digits);
    }
    [&[0x30, body.len() as u8], body.as_slice()].concat()
}

/// A verifier key cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum VerifierKeyError {
    /// Neither a C2SP line nor a PEM file.
    #[error("expected a line NAME+KEYID+BASE64, or a name and a PEM public key")]
    Form,
    #[error("the PEM public key must be preceded by a line with the log's name")]
    Unnamed,
    /// The name has a space or a plus, or is empty or too long.
    #[error("a key name must be 1 to 255 bytes long, without spaces or plus signs")]
    Name,
    /// Not Ed25519 or ECDSA.
    #[error("the key type is neither 1 (Ed25519) nor 2 (ECDSA P-256)")]
    KeyType,
    /// The bytes are not a valid key of that type.
    #[error("the bytes are not a public key of that type")]
    KeyBytes,
    #[error("the keys belong to different logs; all keys in a file must belong to the same log")]
    OtherOrigin,
    #[error("the key id does not match the name and key: the line was changed")]
    KeyId,
}

#[cfg(test)]
mod tests;
