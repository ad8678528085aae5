//! The name of a log.

use std::fmt;
use std::str::FromStr;

use crate::VerifierKeyError;

/// The name of a log and of the key that signs for it: `dta/<authority id>`, a schema-less URL.
///
/// Every text that the node key signs for the log starts with the origin, so a checkpoint cannot be mistaken for an
/// unlock session or a certificate.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct LogOrigin(String);

impl LogOrigin {
    /// The origin of an authority's log.
    pub fn of_authority(id: &[u8; 32]) -> Self {
        Self(format!("dta/{}", hex::encode(id)))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for LogOrigin {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

impl FromStr for LogOrigin {
    type Err = VerifierKeyError;

    /// Any key name of 1 to 255 bytes that the note format allows.
    fn from_str(name: &str) -> Result<Self, VerifierKeyError> {
        let allowed = |c: char| !c.is_whitespace() && !c.is_control() && c != '+';
        match (1..=255).contains(&name.len()) && name.chars().all(allowed) {
            true => Ok(Self(name.to_owned())),
            false => Err(VerifierKeyError::Name),
        }
    }
}
