//! Configuration errors, with the file and key at fault.

use std::path::PathBuf;

use base::paths::shell_quote;
use wire::keys::KeyError;

/// Why a configuration is refused.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// Adds the file name to another error.
    #[error("{} is not a usable customer configuration", path.display())]
    In {
        /// The file.
        path: PathBuf,
        /// The error in the file.
        source: Box<ConfigError>,
    },
    /// A file cannot be read.
    #[error("cannot read {}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: std::io::Error,
    },
    /// Invalid TOML, a missing key, or a value of the wrong type.
    #[error("{0}")]
    Toml(String),
    /// An unknown key.
    #[error("unknown key `{key}`")]
    UnknownKey {
        /// The key's full path, including its tables.
        key: String,
        /// The most similar known key.
        nearest: &'static str,
    },
    /// No D-TA is configured.
    #[error("no D-TA is configured")]
    NoDta,
    /// An invalid value.
    #[error("`{key}`: {reason}")]
    Value {
        /// The key's full path, including its tables.
        key: String,
        /// What was expected.
        reason: String,
    },
    /// Two D-TAs are not distinct.
    #[error("D-TAs {first} and {second} have the same {what}")]
    Same {
        /// The first D-TA's name.
        first: String,
        /// The second D-TA's name.
        second: String,
        /// The setting that they have in common.
        what: &'static str,
    },
    /// The signing key can be read by others.
    #[error("the signing key {} is readable by users other than its owner", path.display())]
    OpenKeyFile {
        /// The file.
        path: PathBuf,
    },
    /// The signing key cannot be used.
    #[error("cannot use the signing key {}", path.display())]
    KeyFile {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: KeyError,
    },
}

impl ConfigError {
    pub(crate) fn value(key: impl Into<String>, reason: impl Into<String>) -> ConfigError {
        ConfigError::Value {
            key: key.into(),
            reason: reason.into(),
        }
    }

    /// What the user can do about this error.
    pub fn remedy(&self) -> Option<String> {
        match self {
            ConfigError::In { source, .. } => source.remedy(),
            ConfigError::Read { .. } => Some("check the file's name and permissions".into()),
            ConfigError::Toml(_) | ConfigError::NoDta => {
                Some("compare it with the sample in docs/specification/api.md".into())
            }
            ConfigError::UnknownKey { key, .. } if super::file::belongs_at_top_level(key) => {
                Some("move it above `[[dta]]` and every other table".into())
            }
            ConfigError::UnknownKey { nearest, .. } => Some(format!("did you mean `{nearest}`?")),
            ConfigError::Value { key, .. } if key.starts_with("group") || key.ends_with(": number") => {
                Some("use the file as `dta request split` wrote it; only a split adds or removes a member".into())
            }
            ConfigError::Value { .. } => {
                Some("copy the value exactly as the D-TA's operators published it".into())
            }
            ConfigError::Same { .. } => Some(
                "configure D-TAs run by different operators: a single operator could impersonate your users"
                    .into(),
            ),
            ConfigError::OpenKeyFile { path } => Some(format!(
                "chmod 600 {}; in a container, mount it with mode 0440, owned by root",
                shell_quote(path)
            )),
            ConfigError::KeyFile { source, path } => source
                .remedy()
                .map(|remedy| remedy.replace("FILE", &shell_quote(path))),
        }
    }
}
