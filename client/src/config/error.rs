//! What is wrong with a configuration, and where.

use std::path::PathBuf;

use base::paths::shell_word;
use wire::keys::KeyError;

/// Why a configuration is refused.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The place of another error.
    #[error("{} is not a usable customer configuration", path.display())]
    In {
        /// The file.
        path: PathBuf,
        /// What is wrong in it.
        source: Box<ConfigError>,
    },
    /// A file cannot be read.
    #[error("cannot read {}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// Why.
        source: std::io::Error,
    },
    /// Not TOML, a key missing, or a value of another type.
    #[error("{0}")]
    Toml(String),
    /// A key that has no meaning here.
    #[error("unknown key `{key}`")]
    UnknownKey {
        /// The key, with its tables.
        key: String,
        /// The nearest known one.
        nearest: &'static str,
    },
    /// No D-TA.
    #[error("no D-TA is configured")]
    NoDta,
    /// A value that does not fit.
    #[error("`{key}`: {reason}")]
    Value {
        /// The key, with its tables.
        key: String,
        /// What was expected.
        reason: String,
    },
    /// Two D-TAs that are one.
    #[error("D-TAs {first} and {second} have the same {what}")]
    Same {
        /// The one.
        first: String,
        /// The other.
        second: String,
        /// What they share.
        what: &'static str,
    },
    /// The signing key can be read by others.
    #[error("the signing key {} can be read by others than its owner", path.display())]
    OpenKeyFile {
        /// The file.
        path: PathBuf,
    },
    /// The signing key cannot be used.
    #[error("the signing key {} cannot be used", path.display())]
    KeyFile {
        /// The file.
        path: PathBuf,
        /// Why.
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
            ConfigError::Read { .. } => Some("check the name and that you may read it".into()),
            ConfigError::Toml(_) | ConfigError::NoDta => {
                Some("compare it with the sample in docs/api.md".into())
            }
            ConfigError::UnknownKey { nearest, .. } => Some(format!("did you mean `{nearest}`?")),
            ConfigError::Value { .. } => {
                Some("copy the value as the operators of the D-TA published it".into())
            }
            ConfigError::Same { .. } => Some(
                "configure D-TAs of different operators: one alone could impersonate your users"
                    .into(),
            ),
            ConfigError::OpenKeyFile { path } => Some(format!(
                "chmod 600 {}; in a container, mount it with mode 0440, owned by root",
                shell_word(path)
            )),
            ConfigError::KeyFile { source, path } => source
                .remedy()
                .map(|remedy| remedy.replace("FILE", &shell_word(path))),
        }
    }
}
