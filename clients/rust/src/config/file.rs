//! The fields of `customer.toml` as parsed, before validation.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use base::config::{field_names, nearest, unknown_key};
use mpin::Commitment;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use wire::api::CommitmentHex;
use wire::keys::VerifyingKey;

use super::{CA_COMMENT, ConfigError, DtaPins, Endpoint, KeyPin, LOCAL_CA_COMMENT, read};
use crate::group::DtaGroup;
use crate::retry::RetryPolicy;
use crate::tls::TlsRoots;

#[derive(Deserialize)]
pub(super) struct CustomerToml {
    pub(super) key_file: Option<PathBuf>,
    #[serde(default = "default_timeout_seconds")]
    pub(super) timeout_seconds: u64,
    #[serde(default = "default_attempts")]
    pub(super) attempts: u32,
    #[serde(default = "default_deadline_seconds")]
    pub(super) deadline_seconds: u64,
    pub(super) seen_dir: Option<PathBuf>,
    #[serde(default)]
    pub(super) dta: Vec<DtaTable>,
    #[serde(default)]
    pub(super) together: BTreeMap<String, BTreeMap<String, String>>,
    pub(super) group: Option<GroupTable>,
}

#[derive(Deserialize)]
pub(super) struct GroupTable {
    threshold: u8,
    commitment: String,
}

impl GroupTable {
    pub(super) fn validate(
        &self,
        dtas: &[DtaPins],
        numbers: &[Option<u8>],
    ) -> Result<DtaGroup, ConfigError> {
        let whole = parse_commitment(&self.commitment)
            .map_err(|reason| ConfigError::value("group.commitment", reason))?;
        DtaGroup::validate(self.threshold, whole, dtas, numbers)
    }
}

fn default_timeout_seconds() -> u64 {
    15
}

fn default_attempts() -> u32 {
    RetryPolicy::default().attempts
}

fn default_deadline_seconds() -> u64 {
    RetryPolicy::default().deadline.as_secs()
}

#[derive(Deserialize)]
pub(super) struct DtaTable {
    name: String,
    pub(super) number: Option<u8>,
    url: String,
    ca_file: Option<PathBuf>,
    authority: String,
    customer: Option<String>,
    node_key: Option<String>,
    node_key_p256: Option<String>,
    #[serde(default)]
    more_node_keys: Vec<String>,
    #[serde(default)]
    keys: BTreeMap<String, KeyPinTable>,
}

#[derive(Deserialize)]
struct KeyPinTable {
    suite: String,
    commitment: String,
}

/// For each of the `count` tables `[[dta]]` in `text`, the line that may be a comment with its CA.
///
/// Each table comes from another operator, who must not choose the CA of any other D-TA. So the comment counts only
/// right below a table's header, and none counts if the headers cannot be matched with the tables.
pub(super) fn lines_below_headers(text: &str, count: usize) -> Vec<&str> {
    let pairs = text.lines().zip(text.lines().skip(1).chain([""]));
    let headers = pairs.filter(|(line, _)| line.trim() == "[[dta]]");
    let below = Vec::from_iter(headers.map(|(_, next)| next));

    if below.len() == count {
        below
    } else {
        vec![""; count]
    }
}

impl DtaTable {
    /// `comment` is the line below the table's header.
    pub(super) fn validate(self, directory: &Path, comment: &str) -> Result<DtaPins, ConfigError> {
        let prefix = format!("dta {}", self.name);
        let at = |key: &str| format!("{prefix}: {key}");
        let length = self.name.chars().count();
        if !(1..=64).contains(&length) || self.name.contains(char::is_control) {
            let reason = "must have 1 to 64 characters and no control characters";
            return Err(ConfigError::value("dta: name", reason));
        }

        let endpoint =
            Endpoint::parse(&self.url).map_err(|reason| ConfigError::value(at("url"), reason))?;
        let authority = self
            .authority
            .parse()
            .map_err(|reason: String| ConfigError::value(at("authority"), reason))?;

        let node_key = match (&self.node_key, &self.node_key_p256) {
            (Some(vkey), None) => VerifyingKey::from_vkey(vkey)
                .map(|(_, key)| key)
                .map_err(|error| ConfigError::value(at("node_key"), error.to_string()))?,
            (None, Some(pem)) => {
                parse_p256(pem).map_err(|reason| ConfigError::value(at("node_key_p256"), reason))?
            }
            _ => {
                let reason = "expected exactly one of `node_key` and `node_key_p256`";
                return Err(ConfigError::value(at("node_key"), reason));
            }
        };

        let further = self.more_node_keys.iter().map(|key| {
            let read = match key.starts_with("-----BEGIN") {
                true => parse_p256(key),
                false => VerifyingKey::from_vkey(key)
                    .map(|(_, key)| key)
                    .map_err(|error| error.to_string()),
            };
            read.map_err(|reason| ConfigError::value(at("more_node_keys"), reason))
        });
        let more_node_keys = further.collect::<Result<_, _>>()?;

        let local_ca = comment.strip_prefix(LOCAL_CA_COMMENT).map(PathBuf::from);
        let local_ca = local_ca.filter(|file| file.is_absolute() && file.is_file());
        let roots = match (self.ca_file.or(local_ca), comment.strip_prefix(CA_COMMENT)) {
            (Some(file), _) => TlsRoots::from_pem(&read(&directory.join(file))?),
            (None, Some(pem)) => TlsRoots::from_pem(pem),
            (None, None) => Ok(TlsRoots::system()),
        };
        let roots = roots.map_err(|reason| ConfigError::value(at("ca_file"), reason))?;

        let mut keys = BTreeMap::new();
        for (version, table) in self.keys {
            let pin = table.validate().map_err(|(key, reason)| {
                ConfigError::value(at(&format!("keys.{version}.{key}")), reason)
            })?;
            let version = version
                .parse()
                .map_err(|reason: String| ConfigError::value(at("keys"), reason))?;
            keys.insert(version, pin);
        }

        Ok(DtaPins {
            name: self.name,
            endpoint,
            roots,
            authority,
            customer: self.customer,
            node_key,
            more_node_keys,
            keys,
        })
    }
}

impl KeyPinTable {
    fn validate(&self) -> Result<KeyPin, (&'static str, String)> {
        let suite = self.suite.parse().map_err(|reason| ("suite", reason))?;
        let commitment =
            parse_commitment(&self.commitment).map_err(|reason| ("commitment", reason))?;
        Ok(KeyPin { suite, commitment })
    }
}

fn parse_commitment(text: &str) -> Result<Commitment, String> {
    let bytes: CommitmentHex = text.parse()?;
    Commitment::from_compressed(bytes.as_bytes()).map_err(|error| error.to_string())
}

fn parse_p256(pem: &str) -> Result<VerifyingKey, String> {
    match VerifyingKey::from_pem(pem) {
        Ok(key @ VerifyingKey::EcdsaP256(_)) => Ok(key),
        Ok(VerifyingKey::Ed25519(_)) => {
            Err("is an Ed25519 key; write it as a verifier key under `node_key`".into())
        }
        Err(error) => Err(error.to_string()),
    }
}

/// Refuses an unknown key, and names it with its tables.
pub(super) fn check_names(table: &toml::Table) -> Result<(), ConfigError> {
    check_table::<CustomerToml>(table, "")?;
    if let Some(group) = table.get("group").and_then(toml::Value::as_table) {
        check_table::<GroupTable>(group, "group.")?;
    }

    let dtas = table.get("dta").and_then(toml::Value::as_array);
    for dta in dtas.into_iter().flatten().filter_map(toml::Value::as_table) {
        check_table::<DtaTable>(dta, "dta.")?;
        let keys = dta.get("keys").and_then(toml::Value::as_table);
        for (version, key) in keys.into_iter().flatten() {
            if let Some(key) = key.as_table() {
                check_table::<KeyPinTable>(key, &format!("dta.keys.{version}."))?;
            }
        }
    }
    Ok(())
}

/// Whether an unknown key, named with its tables, is a top-level key. TOML assigns a line at the end of a file to the
/// last table.
pub(super) fn belongs_at_top_level(path: &str) -> bool {
    path.rsplit_once('.')
        .is_some_and(|(_, key)| field_names::<CustomerToml>().contains(&key))
}

fn check_table<T: DeserializeOwned>(table: &toml::Table, prefix: &str) -> Result<(), ConfigError> {
    match unknown_key::<T>(table) {
        None => Ok(()),
        Some(key) => Err(ConfigError::UnknownKey {
            key: format!("{prefix}{key}"),
            nearest: nearest(key, field_names::<T>()).expect("every table has known names"),
        }),
    }
}
