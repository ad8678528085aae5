//! `hsm.toml`: where to find the module, the token and its PIN, and who may connect.
//!
//! An unknown key is refused, and the error suggests the nearest known one. The file holds no secret: the PIN has its
//! own file. Relative paths are resolved against the configuration file's directory.

use std::fmt;
use std::path::{Path, PathBuf};

use base::UnixUser;
use base::config::ConfigParseError;
use serde::Deserialize;

use crate::pin::HsmPinSource;
use hsm_client::HsmError;
use hsm_client::types::{LastPinAttemptPolicy, normalise_token_name};

const LABEL_BYTES: usize = 32;

/// The value of `module` for a PKCS#11 library that a flag or a prompt has named. It does not depend on the working
/// directory: a bare name that is not a local file is left to the loader, and any other name becomes absolute.
#[must_use]
pub fn module_setting(library: &Path) -> PathBuf {
    if is_bare_name(library) && matches!(library.try_exists(), Ok(false)) {
        return library.to_owned();
    }
    std::path::absolute(library).unwrap_or_else(|_| library.to_owned())
}

fn is_bare_name(module: &Path) -> bool {
    module.parent() == Some(Path::new(""))
}

/// The configuration of one `dta hsm` process.
#[derive(Debug, Clone)]
pub struct Config {
    /// The vendor's PKCS#11 library. A name without a directory is looked up by the loader.
    pub module: PathBuf,
    pub token_label: String,
    /// The token's serial number, needed if two tokens share a label. It also identifies a token that has no serial
    /// number.
    pub token_serial: Option<String>,
    /// The serial number of the device whose vendor's backup this token holds. `dta hsm` reports it instead of the token's.
    pub replaces_serial: Option<String>,
    /// Where the user PIN is.
    pub pin_file: HsmPinSource,
    /// The Unix socket to listen on.
    pub socket: PathBuf,
    /// Users who may connect, besides root and the process's own user.
    pub allow_users: Vec<UnixUser>,
    /// Not read from the file: only `--spend-last-try` sets it.
    pub last_attempt: LastPinAttemptPolicy,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawHsmConfig {
    module: PathBuf,
    token_label: String,
    token_serial: Option<String>,
    replaces_serial: Option<String>,
    pin_file: String,
    socket: PathBuf,
    #[serde(default)]
    allow_users: Vec<String>,
}

impl Config {
    /// Reads and checks `path`.
    ///
    /// # Errors
    /// [`HsmError::Config`], which names the file, the key and what was expected.
    pub fn read(path: &Path) -> Result<Self, HsmError> {
        let refuse = |problem| HsmError::Config {
            path: path.to_path_buf(),
            problem,
        };

        let text = base::text::read(path).map_err(|e| refuse(e.to_string()))?;
        let directory = absolute_parent(path).map_err(|e| refuse(e.to_string()))?;
        base::text::parse_or_tidy(&text, |text| Self::parse(text, &directory))
            .map_err(|e| refuse(e.to_string()))
    }

    /// Parses a configuration, resolving relative paths against `directory`.
    fn parse(text: &str, directory: &Path) -> Result<Self, HsmConfigProblem> {
        let raw: RawHsmConfig = base::config::parse(text)?;

        // Tools truncate a label at 32 bytes, even in the middle of a character.
        let label = raw.token_label.trim_end();
        let fits = label.char_indices().all(|(at, _)| at < LABEL_BYTES);
        let token_label = normalise_token_name(&label[..label.floor_char_boundary(LABEL_BYTES)]);
        if token_label.is_empty() || !fits {
            return Err(HsmConfigProblem(
                "`token_label` must be 1 to 32 bytes long".to_owned(),
            ));
        }

        let token_serial = serial_number("token_serial", raw.token_serial.as_deref())?;
        let replaces_serial = serial_number("replaces_serial", raw.replaces_serial.as_deref())?;
        if replaces_serial.is_some() && replaces_serial == token_serial {
            return Err(HsmConfigProblem(
                "`token_serial` must be the new device's serial number, and `replaces_serial` must be the old device's serial number".to_owned(),
            ));
        }

        let module = if is_bare_name(&raw.module) {
            raw.module
        } else {
            directory.join(raw.module)
        };

        Ok(Self {
            module,
            token_label,
            token_serial,
            replaces_serial,
            last_attempt: LastPinAttemptPolicy::Spare,
            pin_file: HsmPinSource::parse(&raw.pin_file, directory),
            socket: directory.join(raw.socket),
            allow_users: raw
                .allow_users
                .into_iter()
                .map(|name| {
                    UnixUser::try_from(name)
                        .map_err(|e| HsmConfigProblem(format!("`allow_users`: {e}")))
                })
                .collect::<Result<_, _>>()?,
        })
    }

    /// The serial number under which manifests and plans list the token, if the file has it.
    pub fn listed_serial(&self) -> Option<String> {
        self.replaces_serial.clone().or(self.token_serial.clone())
    }

    /// This configuration as TOML for a private process, with another socket, no other users, and absolute paths.
    pub fn to_private_toml(&self, socket: &Path) -> String {
        let mut table = toml::Table::new();
        let mut set = |key: &str, value: String| table.insert(key.to_owned(), value.into());

        set("module", self.module.display().to_string());
        set("token_label", self.token_label.clone());
        if let Some(serial) = &self.token_serial {
            set("token_serial", serial.clone());
        }
        if let Some(serial) = &self.replaces_serial {
            set("replaces_serial", serial.clone());
        }
        set("pin_file", self.pin_file.to_string());
        set("socket", socket.display().to_string());

        table.to_string()
    }

    /// The file beside the socket that exists while a PIN is being offered.
    pub(crate) fn login_marker_path(&self) -> PathBuf {
        let mut name = self.socket.clone().into_os_string();
        name.push(".login");
        name.into()
    }
}

fn serial_number(key: &str, text: Option<&str>) -> Result<Option<String>, HsmConfigProblem> {
    if text.is_some_and(|text| text.trim().is_empty() || text.len() > 16) {
        return Err(HsmConfigProblem(format!(
            "`{key}` must be 1 to 16 bytes long"
        )));
    }
    Ok(text.map(normalise_token_name))
}

struct HsmConfigProblem(String);

impl From<ConfigParseError> for HsmConfigProblem {
    fn from(mistake: ConfigParseError) -> Self {
        Self(match mistake {
            ConfigParseError::UnknownKey {
                key,
                suggestion: Some(meant),
                ..
            } => {
                format!("unknown key `{key}`; the nearest known key is `{meant}`")
            }
            ConfigParseError::UnknownKey { key, known, .. } => {
                format!("unknown key `{key}`; the known keys are {known}")
            }
            ConfigParseError::Invalid(message) => message.replace('\n', "\n  "),
        })
    }
}

impl fmt::Display for HsmConfigProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

fn absolute_parent(path: &Path) -> std::io::Result<PathBuf> {
    let path = std::path::absolute(path)?;
    Ok(path
        .parent()
        .map_or_else(|| PathBuf::from("/"), Path::to_path_buf))
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: &str = r#"
        module = "/usr/lib/softhsm/libsofthsm2.so"
        token_label = "acme"
        pin_file = "pin"
        socket = "/run/dta/acme/hsm.sock"
        allow_users = ["root", "4711"]
    "#;

    fn parse(text: &str) -> Result<Config, String> {
        Config::parse(text, Path::new("/etc/dta/acme")).map_err(|e| e.to_string())
    }

    #[test]
    fn a_complete_file_is_read_with_paths_from_its_directory() {
        let config = parse(GOOD).unwrap();
        assert_eq!(config.pin_file.to_string(), "/etc/dta/acme/pin");
        assert_eq!(config.socket, Path::new("/run/dta/acme/hsm.sock"));
        let uids: Vec<u32> = config.allow_users.iter().map(|u| u.uid).collect();
        assert_eq!(uids, [0, 4711]);
    }

    #[test]
    fn an_unknown_key_is_refused_with_the_nearest_known_name() {
        let problem = parse(&format!("{GOOD}\ntoken_seral = \"1\"")).unwrap_err();
        assert_eq!(
            problem,
            "unknown key `token_seral`; the nearest known key is `token_serial`"
        );
        let problem = parse(&format!("{GOOD}\nq = 1")).unwrap_err();
        assert!(
            problem.starts_with("unknown key `q`; the known keys are module, "),
            "{problem}"
        );
    }

    #[test]
    fn a_missing_key_and_a_wrong_type_are_named() {
        let problem = parse("module = \"m\"").unwrap_err();
        assert!(problem.contains("missing field `token_label`"), "{problem}");
        let problem = parse(&GOOD.replace("\"acme\"", "7")).unwrap_err();
        assert!(problem.contains("expected a string"), "{problem}");
    }

    #[test]
    fn an_unknown_user_is_refused_by_name() {
        let problem = parse(&GOOD.replace("\"root\"", "\"no-such-user\"")).unwrap_err();
        assert_eq!(
            problem,
            "`allow_users`: user `no-such-user` is not in /etc/passwd"
        );
    }

    #[test]
    fn a_label_longer_than_a_token_can_have_is_refused() {
        let problem =
            parse(&GOOD.replace("\"acme\"", &format!("{:?}", "x".repeat(33)))).unwrap_err();
        assert_eq!(problem, "`token_label` must be 1 to 32 bytes long");
    }

    #[test]
    fn a_replaced_serial_number_has_1_to_16_bytes_and_is_not_the_tokens_own() {
        for (replaced, wanted) in [
            (" ", "`replaces_serial` must be 1 to 16 bytes long"),
            (
                "12345678901234567",
                "`replaces_serial` must be 1 to 16 bytes long",
            ),
            ("7", "`token_serial` must be the new device's"),
        ] {
            let text = format!("{GOOD}\ntoken_serial = \"7\"\nreplaces_serial = {replaced:?}");
            let problem = parse(&text).unwrap_err();
            assert!(problem.starts_with(wanted), "{problem}");
        }
    }

    #[test]
    fn a_private_copy_allows_nobody_else() {
        let text = parse(GOOD)
            .unwrap()
            .to_private_toml(Path::new("/tmp/x/hsm.sock"));
        let copy = parse(&text).unwrap();
        assert_eq!(copy.socket, Path::new("/tmp/x/hsm.sock"));
        assert_eq!(copy.pin_file.to_string(), "/etc/dta/acme/pin");
        assert!(copy.allow_users.is_empty());
    }
}
