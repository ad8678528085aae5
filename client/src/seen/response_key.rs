//! The newest response key certificate seen from each D-TA.
//!
//! The authority makes a response key in memory at each unlock, and its certificate never expires. A thief of an old
//! key could sign replies for ever. So the client refuses a certificate older than the one it knew when it asked. The
//! newest is saved to a file, as signed, because a command like `dta request` is a new process each time.

use std::io;
use std::path::{Path, PathBuf};

use wire::api::AuthorityIdHex;
use wire::keys::VerifyingKey;
use wire::signature::{CertificateError, ResponseCertificate};

use super::file::{self, Locked};
use crate::config::DtaPins;

/// A response key is refused for its age, or its certificate cannot be kept.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ResponseKeyError {
    /// An older certificate than one that was shown before.
    #[error(
        "its response key is from {found}, older than one seen before, from {seen} (seconds since 1970)"
    )]
    Stale {
        /// When the certified key was made.
        found: u64,
        /// When the newest key seen was made.
        seen: u64,
        /// Where the certificate of that one is kept.
        path: PathBuf,
    },
    /// The file does not hold a valid certificate.
    #[error("{} holds no certificate of a response key", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        source: serde_json::Error,
    },
    /// What was shown cannot be kept, or not read again.
    #[error("the certificate of its response key cannot be kept in {}", path.display())]
    Keep {
        /// The file.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
}

impl ResponseKeyError {
    /// What the user can do about this error.
    pub fn remedy(&self) -> String {
        match self {
            ResponseKeyError::Stale { path, .. } => format!(
                "do not go on: somebody may answer in its place with a key of old; tell the operators, and only if they say that \
                 its clock was set back, move {} away",
                path.display()
            ),
            ResponseKeyError::Damaged { path, .. } => {
                format!(
                    "the disk may be bad: move {} away and keep it",
                    path.display()
                )
            }
            ResponseKeyError::Keep { .. } => {
                "name a directory that you may write as `seen_dir` in customer.toml".into()
            }
        }
    }
}

/// Believes the response key of one D-TA, or does not.
#[derive(Clone, Debug)]
pub(crate) struct SeenResponseKey {
    /// Where its newest certificate is kept.
    path: PathBuf,
    authority: AuthorityIdHex,
    /// The keys that may certify it. If all fail, the first key's error is reported.
    node_keys: Vec<VerifyingKey>,
}

/// When the newest response key that was known was made, before the D-TA was asked for its own.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Newest(Option<u64>);

impl SeenResponseKey {
    /// The certificate store for this D-TA. `directory` is created on the first write.
    pub(crate) fn new(directory: &Path, pins: &DtaPins) -> SeenResponseKey {
        SeenResponseKey {
            path: directory.join(format!("dta-{}.response-key", pins.authority)),
            authority: pins.authority,
            node_keys: std::iter::once(&pins.node_key)
                .chain(&pins.more_node_keys)
                .cloned()
                .collect(),
        }
    }

    /// The response key, if a pinned node key certifies it.
    pub(crate) fn certified(
        &self,
        certificate: &ResponseCertificate,
    ) -> Result<VerifyingKey, CertificateError> {
        let mut keys = self.node_keys.iter();
        let first = keys.next().expect("one is always pinned");
        let verify = |key: &VerifyingKey| certificate.verify(&self.authority, key);
        verify(first).or_else(|refused| keys.find_map(|key| verify(key).ok()).ok_or(refused))
    }

    /// What is known now, before the D-TA is asked.
    pub(crate) fn newest(&self) -> Result<Newest, ResponseKeyError> {
        let Some(text) = file::read(&self.path).map_err(|source| self.keep_error(source))? else {
            return Ok(Newest(None));
        };
        let certificate: ResponseCertificate =
            serde_json::from_str(&text).map_err(|source| ResponseKeyError::Damaged {
                path: self.path.clone(),
                source,
            })?;
        // Ignore a saved certificate whose node key is no longer pinned. Nothing certified by that key is accepted
        // anyway.
        let counts = self.certified(&certificate).is_ok();
        Ok(Newest(counts.then_some(certificate.statement.created)))
    }

    /// Refuses a certificate that is older than what was known before, and keeps the newest. It is verified already.
    pub(crate) fn compare(
        &self,
        before: Newest,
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
        let locked = Locked::around(&self.path).map_err(|source| self.keep_error(source))?;
        // Another process may have been shown a newer one in the meantime.
        if self.newest()?.0.is_some_and(|other| other >= found) {
            return Ok(());
        }
        let text = serde_json::to_string(certificate).expect("strings and integers only");
        locked
            .replace(&self.path, &text)
            .map_err(|source| self.keep_error(source))
    }

    fn keep_error(&self, source: io::Error) -> ResponseKeyError {
        ResponseKeyError::Keep {
            path: self.path.clone(),
            source,
        }
    }
}
