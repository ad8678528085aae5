//! What a token is called, and how it keeps its half of the lock. Plans, manifests and the `dta hsm` process share these names.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The mechanism by which a seal key decrypts `k_hsm`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SealMechanism {
    #[default]
    AesGcm,
    RsaOaepSha256,
    RsaOaepSha1,
}

impl SealMechanism {
    /// In order of preference.
    pub const ALL: [Self; 3] = [Self::AesGcm, Self::RsaOaepSha256, Self::RsaOaepSha1];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::AesGcm => "aes-gcm",
            Self::RsaOaepSha256 => "rsa-oaep-sha256",
            Self::RsaOaepSha1 => "rsa-oaep-sha1",
        }
    }

    /// The name of this kind of key in a transcript.
    pub fn key_kind(self) -> &'static str {
        match self {
            Self::AesGcm => "AES-256",
            Self::RsaOaepSha256 => "RSA-2048 (OAEP, SHA-256)",
            Self::RsaOaepSha1 => "RSA-2048 (OAEP, SHA-1)",
        }
    }
}

impl fmt::Display for SealMechanism {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected aes-gcm, rsa-oaep-sha256 or rsa-oaep-sha1")]
pub struct UnknownSealMechanism;

impl FromStr for SealMechanism {
    type Err = UnknownSealMechanism;

    fn from_str(text: &str) -> Result<Self, UnknownSealMechanism> {
        Self::ALL
            .into_iter()
            .find(|mechanism| mechanism.as_str() == text)
            .ok_or(UnknownSealMechanism)
    }
}

/// A seal key's public data. `public_key` is a DER `SubjectPublicKeyInfo`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "way", rename_all = "kebab-case", deny_unknown_fields)]
pub enum SealKeyParams {
    /// Never written explicitly: a manifest without `seal` means this variant.
    #[default]
    #[serde(skip)]
    AesGcm,
    RsaOaepSha256 {
        #[serde(with = "hex::serde")]
        public_key: Vec<u8>,
    },
    RsaOaepSha1 {
        #[serde(with = "hex::serde")]
        public_key: Vec<u8>,
    },
}

impl SealKeyParams {
    pub fn mechanism(&self) -> SealMechanism {
        match self {
            Self::AesGcm => SealMechanism::AesGcm,
            Self::RsaOaepSha256 { .. } => SealMechanism::RsaOaepSha256,
            Self::RsaOaepSha1 { .. } => SealMechanism::RsaOaepSha1,
        }
    }

    pub fn is_aes_gcm(&self) -> bool {
        *self == Self::AesGcm
    }
}

/// Normalises a token's label or serial number for comparison and for use in a manifest.
///
/// Removes padding, and a final character that the field's width cut in two. Collapses runs of spaces. Replaces
/// anything else that is not a letter, digit or ASCII punctuation with `?`.
pub fn normalise_token_name(text: &str) -> String {
    let text = text.trim_end_matches([' ', '\0', char::REPLACEMENT_CHARACTER]);
    let is_plain = |c: char| c == ' ' || c.is_ascii_punctuation() || c.is_alphanumeric();
    text.split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
        .replace(|c| !is_plain(c), "?")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_rsa_way_with_its_public_key_is_read() {
        let read = |json: &str| serde_json::from_str::<SealKeyParams>(json).ok();
        assert_eq!(
            read(r#"{"public_key":"30","way":"rsa-oaep-sha256"}"#),
            Some(SealKeyParams::RsaOaepSha256 {
                public_key: vec![0x30]
            })
        );
        for bad in [
            r#"{"way":"aes-gcm"}"#,
            r#"{"way":"rsa-oaep-sha1"}"#,
            r#"{"public_key":"30","way":"rsa"}"#,
            r#"{"public_key":"30","way":"rsa-oaep-sha1","x":1}"#,
        ] {
            assert_eq!(read(bad), None, "{bad}");
        }
    }
}
