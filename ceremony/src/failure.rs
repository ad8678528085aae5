//! A ceremony that fails removes what it created, and reports what it could not remove.

use std::path::{Path, PathBuf};
use std::{fmt, fs};

use audit::OpenLogError;
use base::Error;
use base::files::{self, FileError};
use hsm::{HsmClient, HsmTokenId};
use quorum::ManifestChain;

/// The files that a half-created state directory may contain. Cleanup removes them in reverse order: once `state.db` is
/// gone, the rest is not a D-TA.
const STATE_FILES: [&str; 7] = [
    "state.lock",
    "state.db.new-journal",
    "state.db.new",
    "state.db-journal",
    "state.db-shm",
    "state.db-wal",
    "state.db",
];

/// Why a ceremony stopped, and what it left behind.
#[derive(Debug)]
pub struct CeremonyFailure {
    pub error: Error,
    /// What was removed and what is left, one line each: `removed: ...`, `left: ...`.
    pub cleanup_report: Vec<String>,
    /// Whether files remain that a second run would refuse to overwrite.
    pub leaves_files: bool,
}

impl fmt::Display for CeremonyFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.error.fmt(f)
    }
}

/// A file is in the way, so the ceremony can go on only in other directories.
#[derive(Debug, thiserror::Error)]
#[error("{} already exists, and a ceremony never overwrites anything", .0.display())]
pub(crate) struct FileExistsError(pub(crate) PathBuf);

/// Everything that a ceremony has created so far, oldest first, to be removed if it fails.
#[derive(Debug, Default)]
pub(crate) struct CleanupList {
    created: Vec<CreatedResource>,
    token: Option<HsmTokenId>,
}

#[derive(Debug)]
enum CreatedResource {
    Key(String),
    Anchor { label: String, names: String },
    File(PathBuf),
    Directory(PathBuf),
    Tree(PathBuf),
}

impl CleanupList {
    /// Records which token holds the keys and data objects.
    pub(crate) fn set_token(&mut self, token: HsmTokenId) {
        self.token = Some(token);
    }

    /// Records a seal key or node key on the token.
    pub(crate) fn add_key(&mut self, label: &str) {
        self.created.push(CreatedResource::Key(label.to_owned()));
    }

    /// Forgets a key that has since been destroyed.
    pub(crate) fn forget_key(&mut self, label: &str) {
        self.created
            .retain(|resource| !matches!(resource, CreatedResource::Key(key) if key == label));
    }

    /// Keeps everything, because a D-TA now depends on it.
    pub(crate) fn keep_all(&mut self) {
        self.created.clear();
    }

    /// Records the anchor: the data object on the token that names this chain's last manifest.
    pub(crate) fn add_anchor(&mut self, label: &str, chain: &ManifestChain) {
        let names = match chain.manifests() {
            [_] => "a D-TA that does not exist".to_owned(),
            _ => format!(
                "epoch {} of the D-TA, which does not exist; a recovery overwrites it",
                chain.current().unlock.epoch()
            ),
        };
        self.created.push(CreatedResource::Anchor {
            label: label.to_owned(),
            names,
        });
    }

    pub(crate) fn add_file(&mut self, path: &Path) {
        self.created.push(CreatedResource::File(path.to_owned()));
    }

    /// Removes the share copies of a holder who is starting again.
    pub(crate) fn remove_files(&mut self, paths: &[PathBuf]) -> Result<(), FileError> {
        for path in paths {
            files::low_level::remove_if_exists(path).map_err(|source| FileError::Io {
                verb: "remove",
                path: path.clone(),
                source,
            })?;
        }

        self.created.retain(
            |resource| !matches!(resource, CreatedResource::File(path) if paths.contains(path)),
        );
        Ok(())
    }

    /// Records the directory of an audit log after an attempt to create it, unless somebody else's log is there.
    pub(crate) fn add_log<T>(&mut self, path: &Path, attempt: &Result<T, OpenLogError>) {
        if !matches!(attempt, Err(OpenLogError::Exists { .. })) {
            self.add_tree(path);
        }
    }

    pub(crate) fn add_tree(&mut self, path: &Path) {
        self.created.push(CreatedResource::Tree(path.to_owned()));
    }

    /// Records what a failed attempt to create `state.db` may have left.
    pub(crate) fn add_state_files(&mut self, directory: &Path) {
        for name in STATE_FILES {
            self.add_file(&directory.join(name));
        }
    }

    /// Durably creates a directory that only its owner can access, unless it exists.
    pub(crate) fn create_directory(&mut self, path: &Path) -> Result<(), FileError> {
        match files::low_level::create_directory(path) {
            Ok(()) => {
                self.created
                    .push(CreatedResource::Directory(path.to_owned()));
                // Otherwise a power cut could lose the directory, and the shares in it.
                files::sync_directory(path)?;
            }
            Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists && path.is_dir() => {}
            Err(source) => {
                return Err(FileError::Io {
                    verb: "make",
                    path: path.to_owned(),
                    source,
                });
            }
        }
        Ok(())
    }

    /// Removes everything after `error`, newest first.
    pub(crate) fn roll_back(self, hsm: &HsmClient, error: Error) -> CeremonyFailure {
        let token = match &self.token {
            Some(token) => format!("token {token}"),
            None => "the token".to_owned(),
        };

        let mut cleanup_report = Vec::new();
        let mut leaves_files = false;
        for resource in self.created.iter().rev() {
            let line = match resource.remove(hsm) {
                Ok(()) => format!("removed: {}", resource.describe(&token)),
                Err(why) => {
                    leaves_files |= resource.is_file();
                    format!("left: {}{why}", resource.describe(&token))
                }
            };
            cleanup_report.push(line);
        }

        CeremonyFailure {
            error,
            cleanup_report,
            leaves_files,
        }
    }
}

impl CreatedResource {
    fn describe(&self, token: &str) -> String {
        match self {
            Self::Key(label) => format!("key {label} on {token}"),
            Self::Anchor { label, .. } => format!("data object {label} on {token}"),
            Self::File(path) | Self::Directory(path) | Self::Tree(path) => {
                path.display().to_string()
            }
        }
    }

    fn is_file(&self) -> bool {
        match self {
            Self::Key(_) | Self::Anchor { .. } => false,
            Self::File(_) | Self::Directory(_) | Self::Tree(_) => true,
        }
    }

    /// Removes the item. The error explains why it remains and what that means.
    fn remove(&self, hsm: &HsmClient) -> Result<(), String> {
        let by_hand = |why| format!(" ({why}); it cannot unlock anything, so remove it by hand");
        match self {
            Self::Key(label) => hsm.destroy_key(label).map_err(|why| {
                format!(" ({why}); it is unused and harmless, so remove it with the vendor's tool")
            }),
            Self::Anchor { names, .. } => Err(format!(
                "; it cannot unlock anything, and refers to {names}"
            )),
            Self::File(path) => {
                ignore_not_found(files::low_level::remove_if_exists(path)).map_err(by_hand)
            }
            // Not recursive: the directory may have gained files that this ceremony did not create.
            Self::Directory(path) => ignore_not_found(fs::remove_dir(path)).map_err(by_hand),
            Self::Tree(path) => {
                ignore_not_found(files::low_level::remove_tree(path)).map_err(by_hand)
            }
        }
    }
}

/// Treats a file that is already gone as removed.
fn ignore_not_found(outcome: std::io::Result<()>) -> Result<(), String> {
    match outcome {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error.to_string()),
        _ => Ok(()),
    }
}
