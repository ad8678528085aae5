//! The device file (the token and its owner, never a PIN or a share) and the server-share file.
//!
//! A device file is one JSON object: `{"mpin_id":hex,"suite":"RO","token":hex of 48 bytes,"version":1}`. It is written
//! with mode 0600 and never overwrites another file.

use std::io;
use std::path::{Path, PathBuf};

use base::files::{self, FileVisibility};
use base::{Error, ExitKind, Result};
use mpin::{DecodeError, DeviceToken, Identity, ServerShare, Suite, UnknownSuite};
use serde::{Deserialize, Serialize};
use thiserror::Error;
use zeroize::{Zeroize, Zeroizing};

const VERSION: u8 = 1;

/// What a device keeps.
pub struct DeviceFile {
    mpin_id: Vec<u8>,
    suite: Suite,
    token: DeviceToken,
}

impl DeviceFile {
    pub(super) fn new(mpin_id: Vec<u8>, suite: Suite, token: DeviceToken) -> Self {
        Self {
            mpin_id,
            suite,
            token,
        }
    }

    pub fn mpin_id(&self) -> &[u8] {
        &self.mpin_id
    }

    pub fn identity(&self) -> Identity {
        Identity::of_mpin_id(&self.mpin_id)
    }

    pub(super) fn suite(&self) -> Suite {
        self.suite
    }

    pub(super) fn token(&self) -> &DeviceToken {
        &self.token
    }

    /// Writes a new file, mode 0600.
    pub fn write(&self, path: &Path) -> Result {
        let stored = DeviceFileJson {
            version: VERSION,
            mpin_id: hex::encode(&self.mpin_id),
            suite: self.suite.to_string(),
            token: hex::encode(self.token.to_compressed()),
        };
        let text = serde_json::to_vec(&stored).map(Zeroizing::new);
        let text = text.map_err(|error| Error::new(ExitKind::Failed, error))?;
        Ok(files::create(path, &text, FileVisibility::Secret)?)
    }

    pub fn read(path: &Path) -> Result<Self, DeviceFileError> {
        let text = read(path)?;
        let stored: DeviceFileJson =
            serde_json::from_str(&text).map_err(|source| DeviceFileError::Json {
                path: path.to_owned(),
                source,
            })?;
        if stored.version != VERSION {
            let path = path.to_owned();
            let found = stored.version;
            return Err(DeviceFileError::Version { path, found });
        }

        let suite = stored.suite.parse();
        let suite = suite.map_err(|source| DeviceFileError::Suite {
            path: path.to_owned(),
            source,
        })?;

        let token = unhex(path, "token", &stored.token)?;
        let token =
            DeviceToken::from_compressed(&token).map_err(|source| DeviceFileError::Point {
                path: path.to_owned(),
                source,
            })?;

        Ok(Self {
            mpin_id: unhex(path, "mpin_id", &stored.mpin_id)?.to_vec(),
            suite,
            token,
        })
    }
}

/// Reads a combined server share: 192 hexadecimal digits.
pub fn read_server_share(path: &Path) -> Result<ServerShare, DeviceFileError> {
    let bytes = unhex(path, "server share", read(path)?.trim())?;
    ServerShare::from_compressed(&bytes).map_err(|source| DeviceFileError::Point {
        path: path.to_owned(),
        source,
    })
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct DeviceFileJson {
    version: u8,
    mpin_id: String,
    suite: String,
    token: String,
}

impl Drop for DeviceFileJson {
    fn drop(&mut self) {
        self.token.zeroize();
    }
}

fn read(path: &Path) -> Result<Zeroizing<String>, DeviceFileError> {
    base::text::read(path)
        .map(|text| base::text::tidy_and_trim(&text))
        .map_err(|source| DeviceFileError::Read {
            path: path.to_owned(),
            source,
        })
}

fn unhex(
    path: &Path,
    field: &'static str,
    text: &str,
) -> Result<Zeroizing<Vec<u8>>, DeviceFileError> {
    hex::decode(text)
        .map(Zeroizing::new)
        .map_err(|_| DeviceFileError::Hex {
            path: path.to_owned(),
            field,
        })
}

/// Why a file could not be read or written.
#[derive(Debug, Error)]
pub enum DeviceFileError {
    #[error("cannot read {}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("{} is not a device file", path.display())]
    Json {
        path: PathBuf,
        source: serde_json::Error,
    },
    #[error("{} is a device file of version {found}, expected {VERSION}", path.display())]
    Version { path: PathBuf, found: u8 },
    #[error("{} does not name a known suite", path.display())]
    Suite { path: PathBuf, source: UnknownSuite },
    #[error("the {field} in {} is not hexadecimal", path.display())]
    Hex { path: PathBuf, field: &'static str },
    #[error("{} does not contain a valid point of the expected group", path.display())]
    Point { path: PathBuf, source: DecodeError },
}

impl From<DeviceFileError> for Error {
    fn from(error: DeviceFileError) -> Self {
        Error::new(ExitKind::Failed, error)
            .remedy_is("check the file name; `dta device enroll` creates a device file")
    }
}
