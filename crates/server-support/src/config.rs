//! Reads a role's TOML file. Also holds the types of values that several roles use.
//!
//! A configuration file holds paths to secrets, never the secrets.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base::config::{ConfigParseError, field_names};
use base::{Error, ExitKind};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// Open files other than public connections: listeners, the link, scrapes, certificates.
pub const RESERVED_FILE_DESCRIPTORS: u64 = 64;

/// Reads and parses `path` as the configuration of a role.
pub fn load<T: DeserializeOwned>(path: &Path) -> Result<T, ConfigError> {
    load_with_source(path).map(|(config, _)| config)
}

/// What a file was when it was parsed. A second read could find another file.
#[derive(Debug)]
pub struct ConfigSnapshot {
    /// Shows which keys the file sets.
    pub table: toml::Table,
    /// The SHA-256 of the file's bytes.
    pub hash: [u8; 32],
}

/// Like [`load`], and also describes the file.
pub fn load_with_source<T: DeserializeOwned>(
    path: &Path,
) -> Result<(T, ConfigSnapshot), ConfigError> {
    read_with(path, |text, hash| {
        let table = text.parse().unwrap_or_default();
        Ok((parse(text, path)?, ConfigSnapshot { table, hash }))
    })
}

/// Reads `path` as TOML with any keys.
pub(crate) fn load_table(path: &Path) -> Result<toml::Table, ConfigError> {
    let invalid = |error: toml::de::Error| ConfigError::Invalid {
        path: path.to_owned(),
        message: error.message().to_owned(),
    };
    read_with(path, |text, _| text.parse().map_err(invalid))
}

/// Gives `parser` the file's text, and the SHA-256 of its bytes.
fn read_with<T>(
    path: &Path,
    parser: impl Fn(&str, [u8; 32]) -> Result<T, ConfigError>,
) -> Result<T, ConfigError> {
    let unread = |source| ConfigError::Read {
        path: path.to_owned(),
        source,
    };

    let bytes = base::text::read_bytes(path, base::text::MAX_FILE_LEN).map_err(unread)?;
    let text = base::text::decode(&bytes)
        .map_err(|error| unread(io::Error::new(io::ErrorKind::InvalidData, error)))?;

    let hash = base::sha256(&bytes).0;
    base::text::parse_or_tidy(&text, |text| parser(text, hash))
}

/// `host[:port]` as customers write it in their URL and sign it in `@authority`: lower case, and no port if it is 443.
/// Any other spelling would match no signature.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct PublicUrlAuthority(String);

impl PublicUrlAuthority {
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Without the port.
    pub fn host(&self) -> String {
        self.endpoint().host
    }

    pub fn port(&self) -> u16 {
        self.endpoint().port
    }

    fn endpoint(&self) -> wire::address::Endpoint {
        wire::address::Endpoint::parse(&format!("https://{}", self.0))
            .expect("it was parsed before")
    }
}

impl TryFrom<String> for PublicUrlAuthority {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let expected = "expected HOST or HOST:PORT";
        let endpoint = wire::address::Endpoint::parse(&format!("https://{text}"));
        match endpoint.map(|endpoint| endpoint.public_authority) {
            Ok(canonical) if canonical == text => Ok(Self(text)),
            Ok(canonical) => Err(format!(
                "{expected} in the form that customers sign: {canonical}"
            )),
            Err(_) => Err(format!("{expected}, got {text:?}")),
        }
    }
}

/// `HOST:PORT` of a server to connect to.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct HostPort {
    /// A name in lower case, or an IP address without brackets.
    pub host: String,
    pub port: u16,
}

impl TryFrom<String> for HostPort {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let refused = || format!("expected HOST:PORT, got {text:?}");
        let endpoint =
            wire::address::Endpoint::parse(&format!("https://{text}")).map_err(|_| refused())?;
        let wire::address::Endpoint { host, port, .. } = endpoint;

        // The port must come last, even in an address with brackets.
        if !text.ends_with(&format!(":{port}")) {
            return Err(refused());
        }
        Ok(Self { host, port })
    }
}

impl std::fmt::Display for HostPort {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

/// An address that only this machine can reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "SocketAddr")]
pub struct LoopbackAddr(SocketAddr);

impl LoopbackAddr {
    pub fn get(self) -> SocketAddr {
        self.0
    }
}

impl TryFrom<SocketAddr> for LoopbackAddr {
    type Error = String;

    fn try_from(address: SocketAddr) -> Result<Self, String> {
        match address.ip().is_loopback() {
            true => Ok(Self(address)),
            false => Err(format!(
                "expected a loopback address such as 127.0.0.1:{}, because this port has no access control",
                address.port()
            )),
        }
    }
}

/// A number from 1 to `MOST`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "u32")]
pub struct UpTo<const MOST: u32>(u32);

impl<const MOST: u32> UpTo<MOST> {
    /// A default value, checked against the maximum at compile time.
    pub const fn new(number: u32) -> Self {
        assert!(number >= 1 && number <= MOST, "a default within its range");
        Self(number)
    }

    /// For `#[serde(default = ...)]`.
    pub const fn usual<const NUMBER: u32>() -> Self {
        const { Self::new(NUMBER) }
    }

    pub fn get(self) -> u32 {
        self.0
    }

    /// The number as a duration in seconds.
    pub fn seconds(self) -> Duration {
        Duration::from_secs(self.0.into())
    }
}

impl<const MOST: u32> TryFrom<u32> for UpTo<MOST> {
    type Error = String;

    fn try_from(number: u32) -> Result<Self, String> {
        if (1..=MOST).contains(&number) {
            Ok(Self(number))
        } else {
            Err(format!("expected a number from 1 to {MOST}, got {number}"))
        }
    }
}

/// Why a configuration file is refused.
#[derive(Debug, Error)]
pub enum ConfigError {
    #[error("cannot read the configuration file {}", path.display())]
    Read {
        path: PathBuf,
        source: std::io::Error,
    },
    #[error("unknown key `{key}` in {}", path.display())]
    UnknownKey {
        path: PathBuf,
        key: String,
        nearest: Option<String>,
        known: String,
    },
    /// TOML assigns a line at the end of a file to the last table.
    #[error("the top-level key `{key}` is inside a table in {}", path.display())]
    KeyInsideTable {
        path: PathBuf,
        key: String,
        /// The header of the file's first table.
        first_table: String,
    },
    /// Not TOML, a key missing, or a value of the wrong type.
    #[error("{} is not a valid configuration: {message}", path.display())]
    Invalid { path: PathBuf, message: String },
}

impl ConfigError {
    pub fn remedy(&self) -> String {
        match self {
            Self::Read { .. } => {
                "pass the file with --config, and check that this user may read it".to_owned()
            }
            Self::UnknownKey {
                nearest: Some(nearest),
                ..
            } => {
                format!("did you mean `{nearest}`?")
            }
            Self::UnknownKey { known, .. } => format!("the known keys are: {known}"),
            Self::KeyInsideTable { first_table, .. } => format!("move it above `{first_table}`"),
            Self::Invalid { .. } => {
                "correct the line; the samples in docs/samples document every key".to_owned()
            }
        }
    }
}

impl From<ConfigError> for Error {
    fn from(error: ConfigError) -> Self {
        let remedy = error.remedy();
        Self::new(ExitKind::Usage, error).remedy_is(remedy)
    }
}

pub fn parse<T: DeserializeOwned>(text: &str, path: &Path) -> Result<T, ConfigError> {
    base::config::parse(text).map_err(|mistake| {
        let path = path.to_owned();
        if let ConfigParseError::UnknownKey { key, .. } = &mistake
            && field_names::<T>().contains(&key.as_str())
            && let Some(first_table) = first_table_header(text)
        {
            return ConfigError::KeyInsideTable {
                path,
                key: key.clone(),
                first_table: first_table.to_owned(),
            };
        }

        match mistake {
            ConfigParseError::UnknownKey {
                key,
                suggestion: meant,
                known,
            } => ConfigError::UnknownKey {
                path,
                key,
                nearest: meant,
                known,
            },
            ConfigParseError::Invalid(message) => ConfigError::Invalid { path, message },
        }
    })
}

fn first_table_header(text: &str) -> Option<&str> {
    text.lines()
        .filter_map(|line| line.split('#').next())
        .map(str::trim)
        .find(|line| line.starts_with('[') && line.parse::<toml::Table>().is_ok())
}

#[cfg(test)]
mod tests;
