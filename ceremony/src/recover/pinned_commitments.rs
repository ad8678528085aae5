//! The commitments that customers pin for a D-TA in their `customer.toml`.
//!
//! This reads only `authority` and `keys` of each `[[dta]]`. The rest of the file, and the signing key it names, belong
//! to the customer.

use quorum::AuthorityId;
use state::{MasterKeyRecord, MasterKeyVersion};
use toml::Table;

/// The maximum size of a `customer.toml`, in bytes.
pub const MAX_PINS_FILE_LEN: u64 = 1024 * 1024;

/// A commitment that a customer has pinned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PinnedCommitment {
    pub key: MasterKeyVersion,
    /// `s * G1`, compressed.
    pub commitment: [u8; 48],
}

impl PinnedCommitment {
    /// Whether this pin matches the master key, whichever customer owns it.
    pub(super) fn matches(&self, key: &MasterKeyRecord) -> bool {
        key.version == self.key && key.commitment == self.commitment
    }
}

/// Commitments that customers have pinned, without duplicates.
#[derive(Clone, Debug, Default)]
pub struct PinnedCommitments(Vec<PinnedCommitment>);

/// Why pins cannot be read from a customer's configuration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PinnedCommitmentsError {
    #[error("the file is not valid TOML: {0}")]
    Toml(String),
    /// A field is missing or malformed.
    #[error("{field} {problem}")]
    Field {
        /// The field's path, such as `dta[2].keys.k1.commitment`.
        field: String,
        problem: &'static str,
    },
    #[error("the file pins no key of authority {0}")]
    NoneForAuthority(AuthorityId),
}

impl PinnedCommitmentsError {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        Some("pass the customer.toml of one of this D-TA's customers")
    }
}

impl PinnedCommitments {
    /// Adds the pins for `authority` from a `customer.toml`.
    ///
    /// # Errors
    /// [`PinnedCommitmentsError`]: the first thing that is not as it should be.
    pub fn add(
        &mut self,
        text: &str,
        authority: AuthorityId,
    ) -> Result<(), PinnedCommitmentsError> {
        let table: Table = text
            .parse()
            .map_err(|e: toml::de::Error| PinnedCommitmentsError::Toml(e.message().to_owned()))?;
        let dtas = table.get("dta").and_then(toml::Value::as_array);
        let dtas = dtas.ok_or_else(|| field_error("dta", "is missing; expected [[dta]] tables"))?;

        let mut found = false;
        for (dta, number) in dtas.iter().zip(1..) {
            let path = format!("dta[{number}]");
            let id = dta.get("authority").and_then(toml::Value::as_str);
            let id: AuthorityId = id.and_then(|id| id.parse().ok()).ok_or_else(|| {
                field_error(
                    format!("{path}.authority"),
                    "is not an authority id of 64 lower-case hex digits",
                )
            })?;
            if id != authority {
                continue;
            }

            let keys = dta.get("keys").and_then(toml::Value::as_table);
            let keys = keys.ok_or_else(|| field_error(format!("{path}.keys"), "is not a table"))?;
            for (version, key) in keys {
                let pin = read_pin(version, key).ok_or_else(|| {
                    field_error(
                        format!("{path}.keys.{version}"),
                        "is not a valid pinned key",
                    )
                })?;
                found = true;
                if !self.0.contains(&pin) {
                    self.0.push(pin);
                }
            }
        }

        if found {
            Ok(())
        } else {
            Err(PinnedCommitmentsError::NoneForAuthority(authority))
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = &PinnedCommitment> {
        self.0.iter()
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

fn read_pin(version: &str, key: &toml::Value) -> Option<PinnedCommitment> {
    let commitment = key.get("commitment")?.as_str()?;
    let mut bytes = [0; 48];
    hex::decode_to_slice(commitment, &mut bytes).ok()?;
    Some(PinnedCommitment {
        key: version.parse().ok()?,
        commitment: bytes,
    })
}

fn field_error(field: impl Into<String>, problem: &'static str) -> PinnedCommitmentsError {
    PinnedCommitmentsError::Field {
        field: field.into(),
        problem,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn authority(byte: u8) -> AuthorityId {
        AuthorityId::from_bytes([byte; 32])
    }

    fn text(authority: AuthorityId, keys: &str) -> String {
        format!("key_file = \"x\"\n[[dta]]\nname = \"a\"\nauthority = \"{authority}\"\n{keys}")
    }

    fn pin(version: &str, byte: &str) -> String {
        format!(
            "[dta.keys.{version}]\nsuite = \"RO\"\ncommitment = \"{}\"\n",
            byte.repeat(48)
        )
    }

    #[test]
    fn the_pins_of_this_d_ta_are_read_once_and_those_of_others_are_not() {
        let mut pins = PinnedCommitments::default();
        let both = format!(
            "{}{}{}",
            text(authority(1), &pin("k1", "aa")),
            pin("k2", "bb"),
            format_args!(
                "[[dta]]\nauthority = \"{}\"\n{}",
                authority(2),
                pin("k1", "cc")
            )
        );
        for _ in 0..2 {
            pins.add(&both, authority(1)).unwrap();
        }
        let found: Vec<_> = pins.iter().map(|pin| pin.key.to_string()).collect();
        assert_eq!(found, ["k1", "k2"]);
        assert_eq!(
            pins.add(&both, authority(3)).unwrap_err(),
            PinnedCommitmentsError::NoneForAuthority(authority(3))
        );
    }

    #[test]
    fn what_is_no_pin_is_named_by_its_place() {
        let refused = |text: &str| {
            PinnedCommitments::default()
                .add(text, authority(1))
                .unwrap_err()
                .to_string()
        };
        assert!(refused("[").starts_with("the file is not valid TOML: "));
        assert_eq!(refused("x = 1"), "dta is missing; expected [[dta]] tables");
        assert_eq!(
            refused("[[dta]]\nauthority = \"zz\""),
            "dta[1].authority is not an authority id of 64 lower-case hex digits"
        );
        assert_eq!(
            refused(&text(authority(1), "")),
            "dta[1].keys is not a table"
        );
        for bad in [pin("x1", "aa"), pin("k1", "a"), pin("k1", "zz")] {
            let said = refused(&text(authority(1), &bad));
            assert!(said.ends_with("is not a valid pinned key"), "{said}");
        }
    }
}
