//! `customer.toml`: each D-TA's address and pins.
//!
//! ```toml
//! key_file = "acme.key"            # the signing key, PKCS#8 PEM, mode 0600; a device leaves it out
//! timeout_seconds = 15             # for one attempt; 15 if absent
//! attempts = 3                     # of one call, if a D-TA gives no answer; 3 if absent
//! deadline_seconds = 60            # for all attempts of one call; 60 if absent
//! seen_dir = "seen"                # keeps what each D-TA showed last of its log and response key; "seen" if absent
//!
//! [[dta]]
//! name = "alpha"                   # what messages call it
//! url = "https://alpha.example"    # no path
//! ca_file = "alpha-ca.pem"         # absent: the public web's roots
//! authority = "64 hex digits"      # the authority id
//! customer = "acme"                # the customer's name there; needed to make tickets
//! node_key = "alpha+1a2b3c4d+..."  # C2SP verifier key; or node_key_p256 = "PEM"
//! [dta.keys.k1]
//! suite = "RO"
//! commitment = "96 hex digits"
//!
//! [together.autumn]                # which keys belong together; needed when they are not of one version
//! alpha = "k2"
//! ```
//!
//! Paths are relative to `customer.toml`. The operators supply the pins out of band. No two D-TAs may have the same
//! authority id or commitment, except that the machines of one party in a [`DtaGroup`](crate::DtaGroup) share a commitment.

mod error;
mod file;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base::text::{self, ZeroizingText};
use file::{CustomerToml, check_names};
use mpin::Commitment;
use rustix::fs::{Access, access};
use wire::api::{AuthorityIdHex, KeyVersion, MasterKeyInfo, Suite};
use wire::import::import_signing_key;
use wire::keys::{SigningKey, VerifyingKey};

use crate::key_combinations::KeyCombinations;
use crate::retry::RetryPolicy;
use crate::tls::TlsRoots;

pub use error::ConfigError;
pub use wire::address::Endpoint;

/// Begins the comment in which `dta customer add` gives the certificates of the D-TA's private CA, as PEM on one line.
///
/// It is not a key, because earlier clients refuse keys that they do not know.
#[doc(hidden)]
pub const CA_COMMENT: &str = "# CA: ";

/// Begins the comment in which release 0.10.0 gave the path of that CA on the D-TA's own machine.
#[doc(hidden)]
pub const LOCAL_CA_COMMENT: &str = "# local CA: ";

/// A customer's configuration, fully loaded and validated.
#[derive(Debug)]
pub struct Config {
    /// The customer's signing key; a device has none.
    pub key: Option<SigningKey>,
    /// How long one attempt may take.
    pub timeout: Duration,
    /// The number of attempts and the deadline for a call that gets no answer.
    pub retry: RetryPolicy,
    /// Stores each D-TA's latest audit checkpoint and response key. Created on first use.
    pub seen_dir: PathBuf,
    /// The D-TAs, in the order of the file: at least one.
    pub dtas: Vec<DtaPins>,
    /// Which master keys of these D-TAs may be combined, and whether they form a group.
    pub together: KeyCombinations,
}

/// One D-TA and its pinned values.
#[derive(Clone, Debug)]
pub struct DtaPins {
    /// The name used in messages.
    pub name: String,
    /// The address of the D-TA's proxy.
    pub endpoint: Endpoint,
    /// The root certificates trusted for the D-TA's TLS certificate.
    pub roots: TlsRoots,
    /// The D-TA's authority id.
    pub authority: AuthorityIdHex,
    /// The customer's name at this D-TA, if configured.
    pub customer: Option<String>,
    /// The node key that certifies the D-TA's response key.
    pub node_key: VerifyingKey,
    /// The D-TA's other node keys. A D-TA with several HSMs has one node key on each.
    pub more_node_keys: Vec<VerifyingKey>,
    /// The customer's master keys at this D-TA.
    pub keys: BTreeMap<KeyVersion, KeyPin>,
}

/// The pinned values of one master key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyPin {
    /// How identities are hashed to the curve.
    pub suite: Suite,
    /// The key's commitment, already validated as a point.
    pub commitment: Commitment,
}

impl KeyPin {
    /// Whether the key that a D-TA describes matches this pin.
    pub fn is_of(&self, key: &MasterKeyInfo) -> bool {
        self.suite == key.suite && self.commitment.to_compressed() == *key.commitment.as_bytes()
    }
}

impl Config {
    /// Reads `customer.toml` and the files that it names.
    ///
    /// # Errors
    /// [`ConfigError`] names the file and the key.
    pub fn load(path: &Path) -> Result<Config, ConfigError> {
        let text = read(path)?;
        let fail = |source| ConfigError::In {
            path: path.to_owned(),
            source: Box::new(source),
        };
        Self::parse(&text, path.parent().unwrap_or(Path::new(""))).map_err(fail)
    }

    /// Parses the text of a `customer.toml`. Paths in it are relative to `directory`.
    ///
    /// # Errors
    /// [`ConfigError`] names the key.
    pub fn parse(text: &str, directory: &Path) -> Result<Config, ConfigError> {
        let table: toml::Table =
            text::parse_or_tidy(text, text::parse_toml).map_err(ConfigError::Toml)?;
        check_names(&table)?;

        // Parse the text again, and not the table, because only then does an error have a line number.
        let file: CustomerToml = text::parse_or_tidy(text, |text| toml::from_str(text))
            .map_err(|error| ConfigError::Toml(error.to_string().trim().to_owned()))?;
        if file.dta.is_empty() {
            return Err(ConfigError::NoDta);
        }

        for (key, value) in [
            ("timeout_seconds", file.timeout_seconds),
            ("attempts", file.attempts.into()),
            ("deadline_seconds", file.deadline_seconds),
        ] {
            if value == 0 {
                return Err(ConfigError::value(key, "must be 1 or more"));
            }
        }

        let numbers: Vec<_> = file.dta.iter().map(|dta| dta.number).collect();
        let comments = self::file::lines_below_headers(text, file.dta.len());
        let dtas = file
            .dta
            .into_iter()
            .zip(comments)
            .map(|(dta, comment)| dta.validate(directory, comment))
            .collect::<Result<Vec<_>, _>>()?;
        check_distinct(&dtas, file.group.is_some())?;

        let together = match file.group {
            Some(_) if !file.together.is_empty() => {
                return Err(ConfigError::value(
                    "together",
                    "cannot be used with [group]",
                ));
            }
            Some(group) => KeyCombinations::in_group(group.validate(&dtas, &numbers)?),
            None if numbers.iter().any(Option::is_some) => {
                return Err(ConfigError::value(
                    "group",
                    "is missing, but a D-TA has a party `number`",
                ));
            }
            None => KeyCombinations::validate(file.together, &dtas)?,
        };

        Ok(Config {
            key: match file.key_file {
                Some(file) => Some(read_signing_key(&directory.join(file))?),
                None => None,
            },
            timeout: Duration::from_secs(file.timeout_seconds),
            retry: RetryPolicy {
                attempts: file.attempts,
                deadline: Duration::from_secs(file.deadline_seconds),
            },
            seen_dir: file.seen_dir.map_or_else(
                || default_seen_dir(directory),
                |named| directory.join(named),
            ),
            together,
            dtas,
        })
    }
}

/// Reads a signing key: PKCS#8, SEC 1 or OpenSSH, not encrypted. Only its owner may read it, and its group if the owner is root,
/// which is how containers mount secrets.
///
/// # Errors
/// [`ConfigError`] names the file.
pub fn read_signing_key(path: &Path) -> Result<SigningKey, ConfigError> {
    let bytes = text::read_bytes(path, text::MAX_FILE_LEN).map_err(|source| ConfigError::Read {
        path: path.to_owned(),
        source,
    })?;
    let key = import_signing_key(&bytes).map_err(|source| ConfigError::KeyFile {
        path: path.to_owned(),
        source,
    })?;

    if base::files::check_secret_permissions(path).is_err() {
        return Err(ConfigError::OpenKeyFile {
            path: path.to_owned(),
        });
    }
    Ok(key)
}

/// `seen` beside the configuration. If that is missing and cannot be created, `seen` in the user's state directory.
fn default_seen_dir(directory: &Path) -> PathBuf {
    let beside = directory.join("seen");
    let is_read_only =
        directory.join(".").exists() && access(directory.join("."), Access::WRITE_OK).is_err();

    // A command with `sudo` may have created `seen` since this user began with the state directory.
    let is_another_users = |own: &Path| own.exists() && access(&beside, Access::EXEC_OK).is_err();
    match base::paths::user_state_dir().map(|state| state.join("seen")) {
        Some(own) if is_read_only && (!beside.exists() || is_another_users(&own)) => own,
        _ => beside,
    }
}

/// Refuses two D-TAs with the same name, authority id, node key or commitment. A group has its own rules for
/// commitments.
fn check_distinct(dtas: &[DtaPins], are_a_group: bool) -> Result<(), ConfigError> {
    for (at, second) in dtas.iter().enumerate() {
        for first in &dtas[..at] {
            let shared = first.keys.values().any(|one| {
                second
                    .keys
                    .values()
                    .any(|other| one.commitment == other.commitment)
            });
            let what = if first.name == second.name {
                "name"
            } else if first.authority == second.authority {
                "authority id"
            } else if first.node_key == second.node_key {
                "node key"
            } else if shared && !are_a_group {
                "commitment"
            } else {
                continue;
            };

            return Err(ConfigError::Same {
                first: first.name.clone(),
                second: second.name.clone(),
                what,
            });
        }
    }
    Ok(())
}

fn read(path: &Path) -> Result<ZeroizingText, ConfigError> {
    text::read(path).map_err(|source| ConfigError::Read {
        path: path.to_owned(),
        source,
    })
}

#[cfg(test)]
mod tests;
