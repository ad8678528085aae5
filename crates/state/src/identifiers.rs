//! Names in the registry: customers, signing keys and master key versions.
//!
//! Each has exactly one spelling, so names can be compared as text and used as row keys.

use std::fmt;
use std::str::FromStr;

/// A customer's name: 1 to 64 of `a-z`, `0-9` and `-`, not beginning or ending with `-`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct CustomerId(String);

impl CustomerId {
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for CustomerId {
    type Err = CustomerIdError;

    fn from_str(text: &str) -> Result<Self, CustomerIdError> {
        let allowed = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-';
        let fits = (1..=64).contains(&text.len())
            && text.bytes().all(allowed)
            && !text.starts_with('-')
            && !text.ends_with('-');

        if fits {
            Ok(Self(text.to_owned()))
        } else {
            Err(CustomerIdError)
        }
    }
}

base::string_serde!(CustomerId);

impl fmt::Display for CustomerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

/// Text that is not a valid customer name.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "a customer's name must be 1 to 64 characters from a-z, 0-9 and -, and must not begin or end with -"
)]
pub struct CustomerIdError;

/// A signing key's id, unique across all customers. It is the first 22 characters of the base64url SHA-256 of the key's
/// SubjectPublicKeyInfo, as `wire` computes it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct SigningKeyId(String);

impl SigningKeyId {
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for SigningKeyId {
    type Err = SigningKeyIdError;

    fn from_str(text: &str) -> Result<Self, SigningKeyIdError> {
        let allowed = |b: u8| b.is_ascii_alphanumeric() || b == b'-' || b == b'_';
        if text.len() == 22 && text.bytes().all(allowed) {
            Ok(Self(text.to_owned()))
        } else {
            Err(SigningKeyIdError)
        }
    }
}

base::string_serde!(SigningKeyId);

impl fmt::Display for SigningKeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

/// Text that is not a valid key id.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("a key id has 22 base64url characters")]
pub struct SigningKeyIdError;

/// The version of a master key, `k1`, `k2` and so on.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct MasterKeyVersion(u32);

impl MasterKeyVersion {
    /// The version of a customer's first master key.
    pub const FIRST: Self = Self(1);

    /// The number after the `k`.
    pub fn number(self) -> u32 {
        self.0
    }

    /// The next version, or `None` on overflow.
    pub fn next(self) -> Option<Self> {
        self.0.checked_add(1).map(Self)
    }
}

impl FromStr for MasterKeyVersion {
    type Err = MasterKeyVersionError;

    fn from_str(text: &str) -> Result<Self, MasterKeyVersionError> {
        let digits = text.strip_prefix('k').ok_or(MasterKeyVersionError)?;
        let number = digits.parse().map_err(|_| MasterKeyVersionError)?;

        // One text per version: no leading zero, no sign.
        let version = Self(number);
        if number > 0 && version.to_string() == text {
            Ok(version)
        } else {
            Err(MasterKeyVersionError)
        }
    }
}

base::string_serde!(MasterKeyVersion);

impl fmt::Display for MasterKeyVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "k{}", self.0)
    }
}

/// Text that is not a valid key version.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("a key version is k1, k2 and so on")]
pub struct MasterKeyVersionError;

/// A name that is not in a fixed list.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("\"{name}\" is not one of {known}")]
pub struct UnknownNameError {
    name: String,
    known: String,
}

impl UnknownNameError {
    pub(crate) fn find<T: Copy>(
        name: &str,
        all: &[T],
        as_str: fn(T) -> &'static str,
    ) -> Result<T, Self> {
        all.iter()
            .copied()
            .find(|one| as_str(*one) == name)
            .ok_or_else(|| {
                let known: Vec<_> = all.iter().map(|one| as_str(*one)).collect();
                Self {
                    name: name.to_owned(),
                    known: known.join(", "),
                }
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn customer_names_are_slugs() {
        for good in ["a", "bank-1", &"x".repeat(64)] {
            assert_eq!(good.parse::<CustomerId>().unwrap().as_str(), good);
        }
        for bad in ["", "Bank", "a_b", "-a", "a-", "a b", "a/b", &"x".repeat(65)] {
            assert_eq!(
                bad.parse::<CustomerId>().unwrap_err().to_string(),
                "a customer's name must be 1 to 64 characters from a-z, 0-9 and -, and must not begin or end with -",
                "{bad:?}"
            );
        }
    }

    #[test]
    fn key_ids_and_versions_have_one_spelling() {
        assert!("AbCdEfGhIjKlMnOpQrSt-_".parse::<SigningKeyId>().is_ok());
        for bad in ["", "AbCdEfGhIjKlMnOpQrSt-", "AbCdEfGhIjKlMnOpQrSt+/"] {
            let error = bad.parse::<SigningKeyId>().unwrap_err();
            assert_eq!(error.to_string(), "a key id has 22 base64url characters");
        }
        assert_eq!("k12".parse::<MasterKeyVersion>().unwrap().number(), 12);
        for bad in ["", "k", "k0", "k01", "k+1", "K1", "1", "k4294967296"] {
            let error = bad.parse::<MasterKeyVersion>().unwrap_err();
            assert_eq!(
                error.to_string(),
                "a key version is k1, k2 and so on",
                "{bad}"
            );
        }
    }
}
