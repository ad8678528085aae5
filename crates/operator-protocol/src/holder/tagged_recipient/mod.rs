//! Encrypts to a tagged recipient, a hardware key that needs no plugin on the sender's side.
//!
//! The stanzas are `p256tag` and `mlkem768p256tag`, from "The tagged recipient types" in <https://c2sp.org/age>. The crate
//! `age` writes only their second versions, which the plugins that holders have installed ignore. A reshare would then
//! deal them shares that they cannot decrypt.

use std::collections::HashSet;
use std::fmt;
use std::str::FromStr;

use age::EncryptError;
use age::secrecy::ExposeSecret;
use age_core::format::{FileKey, Stanza};
use age_core::primitives::{bech32_decode, hpke_seal};
use base64::prelude::{BASE64_STANDARD_NO_PAD, Engine};
use getrandom::SysRng;
use hkdf::Hkdf;
use hpke::kem::{DhP256HkdfSha256, MlKem768P256};
use hpke::{Deserializable, Kem, Serializable};
use p256::elliptic_curve::sec1::ToSec1Point;
use rand_core::UnwrapErr;
use sha2::{Digest, Sha256};

const COMPRESSED_POINT_LEN: usize = 33;
/// The length of the ML-KEM-768 key, which comes before the point in a hybrid recipient.
const ML_KEM_KEY_LEN: usize = 1184;
const TAG_LEN: usize = 4;

/// `age1tag1...` or `age1tagpq1...`.
#[derive(Clone)]
pub(super) struct TaggedRecipient {
    text: String,
    key: PublicKey,
    /// The SHA-256 of the P-256 point, as the recipient encodes it.
    point_hash: [u8; 32],
}

#[derive(Clone)]
enum PublicKey {
    P256(<DhP256HkdfSha256 as Kem>::PublicKey),
    Hybrid(Box<<MlKem768P256 as Kem>::PublicKey>),
}

impl TaggedRecipient {
    /// Seals `file_key` with HPKE, and adds the tag by which a plugin knows its stanza without asking for a touch.
    fn stanza<K: Kem>(&self, kind: &str, key: &K::PublicKey, file_key: &FileKey) -> Stanza {
        let label = format!("age-encryption.org/{kind}");
        let (enc, body) = hpke_seal::<K, _>(
            key,
            label.as_bytes(),
            file_key.expose_secret(),
            &mut UnwrapErr(SysRng),
        );
        let enc = enc.to_bytes();

        let tagged = [enc.as_slice(), &self.point_hash[..TAG_LEN]].concat();
        let (tag, _) = Hkdf::<Sha256>::extract(Some(label.as_bytes()), &tagged);
        Stanza {
            tag: kind.to_owned(),
            args: [&tag[..TAG_LEN], enc.as_slice()]
                .map(|bytes| BASE64_STANDARD_NO_PAD.encode(bytes))
                .into(),
            body,
        }
    }
}

impl age::Recipient for TaggedRecipient {
    fn wrap_file_key(
        &self,
        file_key: &FileKey,
    ) -> Result<(Vec<Stanza>, HashSet<String>), EncryptError> {
        let stanza = match &self.key {
            PublicKey::P256(key) => self.stanza::<DhP256HkdfSha256>("p256tag", key, file_key),
            PublicKey::Hybrid(key) => self.stanza::<MlKem768P256>("mlkem768p256tag", key, file_key),
        };
        // Labels decide which recipients may share a file, and ours have one recipient each.
        Ok((vec![stanza], HashSet::new()))
    }
}

impl FromStr for TaggedRecipient {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, &'static str> {
        let (prefix, bytes) = bech32_decode(
            text,
            |_| "invalid Bech32 encoding",
            |_| Ok(()),
            |prefix, bytes| Ok((prefix, bytes.collect::<Vec<u8>>())),
        )?;

        let (key, point) = match prefix.as_str() {
            "age1tag" => {
                let key = decompress(&bytes).ok_or("its key is not a compressed point of P-256")?;
                (PublicKey::P256(key), &bytes[..])
            }
            "age1tagpq" => {
                let key = Deserializable::from_bytes(&bytes)
                    .map_err(|_| "its key is not one of ML-KEM-768 with P-256")?;
                (PublicKey::Hybrid(Box::new(key)), &bytes[ML_KEM_KEY_LEN..])
            }
            _ => return Err("it is not a tagged recipient"),
        };

        Ok(Self {
            text: text.to_owned(),
            key,
            point_hash: Sha256::digest(point).into(),
        })
    }
}

/// HPKE takes only the uncompressed form of a point.
fn decompress(point: &[u8]) -> Option<<DhP256HkdfSha256 as Kem>::PublicKey> {
    // SEC 1 has other encodings of the same point, and each would be another recipient with another tag.
    if point.len() != COMPRESSED_POINT_LEN || !matches!(point[0], 2 | 3) {
        return None;
    }
    let point = p256::PublicKey::from_sec1_bytes(point).ok()?;
    Deserializable::from_bytes(point.to_sec1_point(false).as_bytes()).ok()
}

impl fmt::Display for TaggedRecipient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.text.fmt(f)
    }
}

#[cfg(test)]
mod tests;
