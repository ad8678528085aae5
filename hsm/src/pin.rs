//! PINs: read from a file, never from the environment or the command line.
//!
//! The file is read again for each login, so a corrected PIN needs no restart. It must belong to the
//! user that runs the process (or root) and nobody else may read it. The PIN is zeroised after use.

use std::fmt;
use std::fs::File;
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use cryptoki::types::AuthPin;
use sha2::{Digest, Sha256};
use zeroize::Zeroizing;

use hsm_client::HsmError;

const CREDENTIALS: &str = "CREDENTIALS_DIRECTORY";
const MAX_PIN_BYTES: u64 = 1_024;

/// Where the PIN is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HsmPinSource {
    /// A file of mode 0600 or 0400.
    File(PathBuf),
    /// `$CREDENTIALS_DIRECTORY/NAME`: a credential that systemd passes to this service (`LoadCredential=`), in a
    /// directory that only this service can enter.
    Credential(String),
}

impl HsmPinSource {
    /// Parses the value of `pin_file`, resolving a relative path against `directory`.
    pub(crate) fn parse(text: &str, directory: &Path) -> Self {
        match text.strip_prefix("$CREDENTIALS_DIRECTORY/") {
            // A ceremony does not run as a service. It reads the file beside hsm.toml, which the unit passes to the
            // service. A shell may have inherited the credentials of another unit.
            Some(name)
                if std::env::var_os(CREDENTIALS)
                    .is_none_or(|passed| !Path::new(&passed).join(name).exists())
                    && !name.contains('/')
                    && directory.join(name).exists() =>
            {
                Self::File(directory.join(name))
            }
            Some(name) => Self::Credential(name.to_owned()),
            None => Self::File(directory.join(text)),
        }
    }

    /// Reads the PIN: the whole file without its trailing newline.
    ///
    /// # Errors
    /// [`HsmError::PinFile`] when the file is missing, empty, not UTF-8 or accessible to other users.
    pub fn read(&self) -> Result<HsmPin, HsmError> {
        match self {
            Self::File(path) => read_pin(path, PinFileAccess::OwnerOnly),
            Self::Credential(name) => {
                let refuse = |problem: &str| HsmError::PinFile {
                    path: PathBuf::from(self.to_string()),
                    problem: problem.to_owned(),
                };

                // A path could lead out of systemd's directory, to a file that would get the laxer check of
                // permissions.
                if name.contains('/') {
                    return Err(refuse("must name a credential without any directory"));
                }

                let directory = std::env::var_os(CREDENTIALS).ok_or_else(|| {
                    refuse("cannot be read: systemd passed no credentials to this process")
                })?;
                read_pin(&PathBuf::from(directory).join(name), PinFileAccess::Service)
            }
        }
    }
}

impl fmt::Display for HsmPinSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => path.display().fmt(f),
            Self::Credential(name) => write!(f, "$CREDENTIALS_DIRECTORY/{name}"),
        }
    }
}

/// A PIN in memory: zeroised on drop, not printable.
pub struct HsmPin(Zeroizing<String>);

impl HsmPin {
    /// The PIN's bytes, for the body of a frame or for the PIN file.
    pub fn as_bytes(&self) -> &[u8] {
        self.0.as_bytes()
    }

    /// The PIN's length in bytes.
    pub fn length(&self) -> usize {
        self.0.len()
    }

    /// Converts to the binding's PIN type, which is also zeroised on drop.
    pub(crate) fn to_auth(&self) -> AuthPin {
        AuthPin::from(self.0.as_str())
    }

    pub(crate) fn digest(&self) -> HsmPinDigest {
        HsmPinDigest(Zeroizing::new(Sha256::digest(self.as_bytes()).into()))
    }
}

/// Recognises a PIN without keeping it. Both sides of a comparison are our own input, so timing leaks nothing.
#[derive(PartialEq)]
pub(crate) struct HsmPinDigest(Zeroizing<[u8; 32]>);

impl From<Zeroizing<String>> for HsmPin {
    fn from(text: Zeroizing<String>) -> Self {
        Self(text)
    }
}

impl fmt::Debug for HsmPin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HsmPin(..)")
    }
}

#[derive(Clone, Copy)]
enum PinFileAccess {
    /// The usual case: no permissions for group or others.
    OwnerOnly,
    /// systemd may grant its service access by ACL, which shows as a group read bit.
    Service,
}

fn read_pin(path: &Path, access: PinFileAccess) -> Result<HsmPin, HsmError> {
    let refuse = |problem: String| HsmError::PinFile {
        path: path.to_path_buf(),
        problem,
    };
    let failed = |e: std::io::Error| refuse(format!("cannot be read: {e}"));

    let mut file = File::open(path).map_err(failed)?;
    // Check the open file, so that nobody can swap it between the check and the read.
    let metadata = file.metadata().map_err(failed)?;
    if !metadata.is_file() {
        return Err(refuse("is not a regular file".to_owned()));
    }

    // Any other owner could read the PIN or replace it, whatever the file's mode.
    let own = rustix::process::geteuid().as_raw();
    if metadata.uid() != own && metadata.uid() != 0 {
        return Err(refuse(format!(
            "belongs to user id {}, expected {own} or root",
            metadata.uid()
        )));
    }

    let forbidden = match access {
        PinFileAccess::OwnerOnly => 0o077,
        PinFileAccess::Service => 0o037,
    };
    let mode = metadata.mode() & 0o777;
    if mode & forbidden != 0 {
        return Err(refuse(format!(
            "has mode {mode:04o}, expected 0600 or 0400"
        )));
    }
    if let Err(error) = base::files::check_secret_permissions(path) {
        tracing::warn!(remedy = error.remedy(), "{error}");
    }

    if metadata.len() > MAX_PIN_BYTES {
        return Err(refuse(format!(
            "is {} bytes long; a PIN may have at most {MAX_PIN_BYTES}",
            metadata.len()
        )));
    }

    // Allocate once: a growing buffer would leave unwiped copies of the PIN behind.
    let mut bytes = Zeroizing::new(Vec::with_capacity(MAX_PIN_BYTES as usize + 1));
    (&mut file)
        .take(MAX_PIN_BYTES)
        .read_to_end(&mut bytes)
        .map_err(failed)?;

    let text = std::str::from_utf8(&bytes).map_err(|_| refuse("is not UTF-8".to_owned()))?;
    let text = text.trim_end_matches(['\r', '\n']);
    if text.is_empty() {
        return Err(refuse("is empty".to_owned()));
    }
    if let Some(stray) = find_stray_characters(text) {
        return Err(refuse(format!(
            "contains {stray}, so the PIN was not tried"
        )));
    }

    Ok(HsmPin(Zeroizing::new(text.to_owned())))
}

/// Finds characters that an editor may have added. We clean up other texts, but never a PIN, because a wrong guess
/// costs one of the token's few attempts.
fn find_stray_characters(pin: &str) -> Option<&'static str> {
    if pin.starts_with('\u{feff}') {
        Some("a byte-order mark")
    } else if pin.contains('\0') {
        Some("zero bytes (it may be UTF-16)")
    } else if pin.contains(['\r', '\n']) {
        Some("more than one line")
    } else if pin.trim() != pin {
        Some("whitespace before or after the PIN")
    } else if pin.contains(base::text::is_invisible) {
        Some("an invisible character")
    } else {
        None
    }
}
#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn pin_file(content: &str, mode: u32) -> (tempfile::TempDir, HsmPinSource) {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("pin");
        fs::write(&path, content).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
        (directory, HsmPinSource::File(path))
    }

    fn refusal(content: &str, mode: u32) -> String {
        let (_directory, source) = pin_file(content, mode);
        source.read().unwrap_err().to_string()
    }

    #[test]
    fn a_trailing_newline_is_not_part_of_the_pin() {
        for content in ["1234", "1234\n", "1234\r\n"] {
            let (_directory, source) = pin_file(content, 0o600);
            assert_eq!(source.read().unwrap().0.as_str(), "1234");
        }
    }

    #[test]
    fn a_pin_file_that_others_may_read_is_refused() {
        assert!(refusal("1234", 0o644).ends_with("has mode 0644, expected 0600 or 0400"));
        assert!(refusal("1234", 0o640).ends_with("has mode 0640, expected 0600 or 0400"));
    }

    #[test]
    fn an_empty_a_huge_and_a_missing_pin_file_are_refused() {
        assert!(refusal("\n", 0o600).ends_with("is empty"));
        assert!(refusal(&"1".repeat(1025), 0o600).ends_with("a PIN may have at most 1024"));
        let missing = HsmPinSource::File("/nonexistent/pin".into())
            .read()
            .unwrap_err();
        assert!(missing.to_string().contains("No such file"), "{missing}");
        assert!(missing.remedy().unwrap().contains("mode 0600"));
    }

    #[test]
    fn a_credential_name_may_not_leave_its_directory() {
        let source = HsmPinSource::parse("$CREDENTIALS_DIRECTORY/../pin", Path::new("/etc/dta"));
        let problem = source.read().unwrap_err().to_string();
        assert!(
            problem.ends_with("must name a credential without any directory"),
            "{problem}"
        );
    }

    #[test]
    fn a_pin_is_never_printed() {
        let (_directory, source) = pin_file("1234", 0o600);
        assert_eq!(format!("{:?}", source.read().unwrap()), "HsmPin(..)");
    }

    #[test]
    fn a_pin_with_something_that_an_editor_added_costs_no_attempt() {
        for (content, stray) in [
            ("\u{feff}pin", "a byte-order mark"),
            ("p\0in", "zero bytes"),
            ("pin\npin", "more than one line"),
            ("pin ", "whitespace"),
            ("p\u{200b}in", "an invisible character"),
        ] {
            assert!(refusal(content, 0o600).contains(stray), "{content:?}");
        }
    }

    #[test]
    fn a_credential_is_a_regular_file_that_at_most_its_group_can_read() {
        let read = |mode, name| {
            let (directory, _) = pin_file("1234", mode);
            read_pin(&directory.path().join(name), PinFileAccess::Service)
                .map_err(|error| error.to_string())
        };

        read(0o440, "pin").unwrap();
        assert!(read(0o444, "pin").unwrap_err().contains("has mode 0444"));
        assert!(read(0o460, "pin").unwrap_err().contains("has mode 0460"));
        assert!(
            read(0o440, ".")
                .unwrap_err()
                .contains("is not a regular file")
        );
    }

    #[test]
    fn a_foreign_user_is_turned_away_as_the_owner_of_a_pin_file() {
        let (directory, source) = pin_file("1234", 0o600);
        std::os::unix::fs::chown(directory.path().join("pin"), Some(47_110), None).unwrap();

        let refusal = source.read().unwrap_err().to_string();
        assert!(refusal.contains("belongs to user id 47110"), "{refusal}");
    }
}
