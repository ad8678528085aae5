//! Which master keys of different D-TAs belong together.
//!
//! After a rotation, a customer has two keys at a D-TA for a while. Shares made with the new key do not work with
//! shares made with the old one. The customer lists the keys that belong together in `customer.toml`:
//!
//! ```toml
//! [together.autumn]
//! alpha = "k2"
//! beta = "k1"
//! ```
//!
//! Without such a table, the client combines each D-TA's oldest pinned key, or the keys of the version that the caller
//! names.

use std::collections::BTreeMap;
use std::fmt;

use wire::api::KeyVersion;

use crate::config::{ConfigError, DtaPins};
use crate::group::DtaGroup;

/// Selects the master keys to use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum KeySelection<'a> {
    /// Each D-TA's oldest pinned key, so that pinning a new key changes nothing.
    #[default]
    Only,
    /// The keys of this version, at every D-TA.
    Version(KeyVersion),
    /// The keys of a `[together.NAME]` table.
    Together(&'a str),
}

impl From<Option<KeyVersion>> for KeySelection<'_> {
    fn from(version: Option<KeyVersion>) -> Self {
        version.map_or(Self::Only, Self::Version)
    }
}

impl From<KeyVersion> for KeySelection<'_> {
    fn from(version: KeyVersion) -> Self {
        Self::Version(version)
    }
}

/// The rules in `customer.toml` for combining keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyCombinations {
    tables: BTreeMap<String, BTreeMap<String, KeyVersion>>,
    group: Option<DtaGroup>,
}

impl KeyCombinations {
    /// Checks the tables against the D-TAs and their pins.
    pub(crate) fn validate(
        tables: BTreeMap<String, BTreeMap<String, String>>,
        dtas: &[DtaPins],
    ) -> Result<Self, ConfigError> {
        let check = |(name, table): (String, BTreeMap<String, String>)| {
            let keys = check_table(&name, &table, dtas)?;
            Ok((name, keys))
        };
        Ok(Self {
            tables: tables.into_iter().map(check).collect::<Result<_, _>>()?,
            group: None,
        })
    }

    /// The members of a group have one key each, and those belong together.
    pub(crate) fn in_group(group: DtaGroup) -> Self {
        Self {
            group: Some(group),
            ..Self::default()
        }
    }

    /// The group, if the keys are threshold shares of one.
    pub fn group(&self) -> Option<&DtaGroup> {
        self.group.as_ref()
    }

    /// The names of the tables.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.tables.keys().map(String::as_str)
    }

    /// The key version that a table lists for a D-TA, or `None` if there is no such table.
    pub(crate) fn version_of(&self, table: &str, dta: &str) -> Option<KeyVersion> {
        self.tables.get(table)?.get(dta).copied()
    }

    /// Whether shares made with these keys, one per D-TA, may be added.
    pub(crate) fn allows<'k>(&self, keys: impl Iterator<Item = (&'k str, KeyVersion)>) -> bool {
        let keys: BTreeMap<&str, KeyVersion> = keys.collect();
        let same = |table: &BTreeMap<String, KeyVersion>| {
            table.len() == keys.len()
                && table
                    .iter()
                    .all(|(dta, key)| keys.get(dta.as_str()) == Some(key))
        };
        self.tables.is_empty() || self.tables.values().any(same)
    }
}

fn check_table(
    name: &str,
    table: &BTreeMap<String, String>,
    dtas: &[DtaPins],
) -> Result<BTreeMap<String, KeyVersion>, ConfigError> {
    let at = |dta: &str| format!("together.{name}.{dta}");
    if let Some(unknown) = table
        .keys()
        .find(|dta| !dtas.iter().any(|d| d.name == **dta))
    {
        let known: Vec<_> = dtas.iter().map(|dta| dta.name.as_str()).collect();
        let reason = format!(
            "no such D-TA; the configured D-TAs are {}",
            known.join(", ")
        );
        return Err(ConfigError::value(at(unknown), reason));
    }

    let mut keys = BTreeMap::new();
    let mut suite = None;
    for dta in dtas {
        let text = table.get(&dta.name).ok_or_else(|| {
            ConfigError::value(at(&dta.name), "expected one master key for each D-TA")
        })?;
        let version: KeyVersion = text
            .parse()
            .map_err(|reason: String| ConfigError::value(at(&dta.name), reason))?;
        let pin = dta
            .keys
            .get(&version)
            .ok_or_else(|| ConfigError::value(at(&dta.name), format!("{version} is not pinned")))?;

        let first = *suite.get_or_insert(pin.suite);
        if first != pin.suite {
            let reason = format!(
                "{version} has suite {}, but another key in the table has suite {first}",
                pin.suite
            );
            return Err(ConfigError::value(at(&dta.name), reason));
        }
        keys.insert(dta.name.clone(), version);
    }

    Ok(keys)
}

impl fmt::Display for KeyCombinations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<_> = self.names().collect();
        f.write_str(&names.join(", "))
    }
}

#[cfg(test)]
mod tests;
