//! Fixed-length byte strings, written as lower-case hex.

use std::fmt;
use std::str::FromStr;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use sha2::{Digest, Sha256};

/// `N` public bytes, shown and serialised as `2 * N` lower-case hex digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Hex<const N: usize>(pub [u8; N]);

/// A SHA-256 digest, an authority id or a manifest hash: 32 bytes.
pub type Hash = Hex<32>;

pub fn sha256(bytes: &[u8]) -> Hash {
    Hex(Sha256::digest(bytes).into())
}

/// A text is not `N` bytes of lower-case hex.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("expected {expected} lower-case hex digits, got {found} characters")]
pub struct HexError {
    /// How many hex digits were expected.
    pub expected: usize,
    /// How many characters were given.
    pub found: usize,
}

impl<const N: usize> Hex<N> {
    pub fn as_bytes(&self) -> &[u8; N] {
        &self.0
    }
}

impl<const N: usize> From<[u8; N]> for Hex<N> {
    fn from(bytes: [u8; N]) -> Self {
        Self(bytes)
    }
}

impl<const N: usize> fmt::Display for Hex<N> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut digits = [[0; 2]; N];
        let digits = digits.as_flattened_mut();
        hex::encode_to_slice(self.0, digits).expect("there are two digits for each byte");
        formatter.write_str(std::str::from_utf8(digits).expect("hex digits are ASCII"))
    }
}

impl<const N: usize> fmt::Debug for Hex<N> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, formatter)
    }
}

impl<const N: usize> FromStr for Hex<N> {
    type Err = HexError;

    fn from_str(text: &str) -> Result<Self, HexError> {
        let mut bytes = [0; N];
        if text.len() == 2 * N && base16ct::lower::decode(text, &mut bytes).is_ok() {
            return Ok(Self(bytes));
        }

        Err(HexError {
            expected: 2 * N,
            found: text.chars().count(),
        })
    }
}

impl<const N: usize> Serialize for Hex<N> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de, const N: usize> Deserialize<'de> for Hex<N> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?
            .parse()
            .map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hex_is_lower_case_and_of_the_right_length_only() {
        assert_eq!("00ff".parse::<Hex<2>>().unwrap(), Hex([0, 255]));
        assert_eq!(Hex([0, 255]).to_string(), "00ff");
        for wrong in ["00FF", "00", "00f", "00ffff", "zzzz", ""] {
            assert_eq!(
                wrong.parse::<Hex<2>>().unwrap_err().to_string(),
                format!(
                    "expected 4 lower-case hex digits, got {} characters",
                    wrong.len()
                )
            );
        }
    }
}
