//! The newest response key certificate seen from each D-TA.
//!
//! The authority generates a response key in memory at each unlock, and its certificate never expires. An attacker with
//! an old key could sign replies for ever. So the client refuses a certificate older than the one it knew when it
//! asked. The newest is saved to a file, as signed, because a command like `dta request` is a new process each time.

use std::io;
use std::path::{Path, PathBuf};

use base::files::low_level;
use wire::api::AuthorityIdHex;
use wire::keys::VerifyingKey;
use wire::signature::{CertificateError, ResponseCertificate};

use super::locked_file::{self, SeenDirLock};
use crate::config::DtaPins;

/// A response key is too old, or the saved certificate cannot be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ResponseKeyError {
    /// The certificate is older than one seen before.
    #[error(
        "its response key was created at {found}, but a newer one, created at {seen}, was seen before (times in seconds since 1970)"
    )]
    Stale {
        /// When the certified key was made.
        found: u64,
        /// When the newest key seen was made.
        seen: u64,
        /// The file with the newest key's certificate.
        path: PathBuf,
    },
    /// The file does not hold a valid certificate.
    #[error("{} does not contain a response key certificate", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        source: serde_json::Error,
    },
    /// The file with the certificate cannot be read.
    #[error("cannot read the certificate of its response key in {}", path.display())]
    Keep {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
}

impl ResponseKeyError {
    /// What the user can do about this error.
    pub fn remedy(&self) -> String {
        match self {
            ResponseKeyError::Stale { path, .. } => format!(
                "stop and tell the operators: someone may be impersonating the D-TA with an old key; move {} away \
                 only if they confirm that its clock was set back",
                path.display()
            ),
            ResponseKeyError::Damaged { path, .. } => {
                format!(
                    "the disk may be faulty: move {} away and keep it",
                    path.display()
                )
            }
            ResponseKeyError::Keep { path, .. } => format!(
                "make this user the owner of all files in {}, or set `seen_dir` in customer.toml to another directory",
                low_level::parent_directory(path).display()
            ),
        }
    }
}

/// Decides whether to trust a D-TA's response key.
#[derive(Clone, Debug)]
pub(crate) struct ResponseKeyTracker {
    /// The file with the newest certificate.
    path: PathBuf,
    authority: AuthorityIdHex,
    /// The keys that may certify a response key. If all fail, the first key's error is reported.
    node_keys: Vec<VerifyingKey>,
}

/// The creation time of the newest response key known before the request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ResponseKeyBaseline(Option<u64>);

impl ResponseKeyBaseline {
    pub(crate) fn is_before(self, certificate: &ResponseCertificate) -> bool {
        self.0 < Some(certificate.statement.created)
    }
}

impl ResponseKeyTracker {
    /// The certificate store for this D-TA. `directory` is created on the first write.
    pub(crate) fn new(directory: &Path, pins: &DtaPins) -> ResponseKeyTracker {
        ResponseKeyTracker {
            path: directory.join(format!("dta-{}.response-key", pins.authority)),
            authority: pins.authority,
            node_keys: std::iter::once(&pins.node_key)
                .chain(&pins.more_node_keys)
                .cloned()
                .collect(),
        }
    }

    /// The response key, if a pinned node key certifies it.
    pub(crate) fn verify_certificate(
        &self,
        certificate: &ResponseCertificate,
    ) -> Result<VerifyingKey, CertificateError> {
        let mut keys = self.node_keys.iter();
        let first = keys.next().expect("at least one node key is always pinned");
        let verify = |key: &VerifyingKey| certificate.verify(&self.authority, key);
        verify(first).or_else(|refused| keys.find_map(|key| verify(key).ok()).ok_or(refused))
    }

    /// The creation time of the newest known key. Call this before asking the D-TA.
    pub(crate) fn newest(&self) -> Result<ResponseKeyBaseline, ResponseKeyError> {
        let Some(text) =
            locked_file::read(&self.path).map_err(|source| self.storage_error(source))?
        else {
            return Ok(ResponseKeyBaseline(None));
        };
        let certificate: ResponseCertificate =
            serde_json::from_str(&text).map_err(|source| ResponseKeyError::Damaged {
                path: self.path.clone(),
                source,
            })?;

        // Ignore a saved certificate whose node key is no longer pinned. Nothing certified by that key is accepted
        // anyway.
        let counts = self.verify_certificate(&certificate).is_ok();
        Ok(ResponseKeyBaseline(
            counts.then_some(certificate.statement.created),
        ))
    }

    /// Refuses a certificate older than the one known before the request, and saves the newest. The caller has already
    /// verified the certificate.
    pub(crate) fn compare(
        &self,
        before: ResponseKeyBaseline,
        certificate: &ResponseCertificate,
    ) -> Result<(), ResponseKeyError> {
        let found = certificate.statement.created;
        if let Some(seen) = before.0.filter(|seen| *seen > found) {
            return Err(ResponseKeyError::Stale {
                found,
                seen,
                path: self.path.clone(),
            });
        }
        if before.0 == Some(found) {
            return Ok(());
        }

        // A failed write stops no request. The reply's checkpoint then cannot be saved either, and that is reported.
        let Ok(locked) = SeenDirLock::acquire(&self.path) else {
            return Ok(());
        };
        // Another process may have saved a newer certificate in the meantime.
        if self.newest()?.0.is_none_or(|other| other < found) {
            let text = serde_json::to_string(certificate).expect("strings and integers only");
            let _ = locked.replace(&self.path, &text);
        }
        Ok(())
    }

    fn storage_error(&self, source: io::Error) -> ResponseKeyError {
        ResponseKeyError::Keep {
            path: self.path.clone(),
            source,
        }
    }
}
