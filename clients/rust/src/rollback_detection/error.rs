//! Why a D-TA's checkpoint is refused or not saved, and what a person can do about it.

use std::io::{self, ErrorKind};
use std::path::PathBuf;

use audit::InvalidCheckpointError;
use base::files::low_level;
use base::plural::pluralise;

/// A D-TA's checkpoint was refused, or cannot be saved.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LogConsistencyError {
    /// The checkpoint is not signed by a pinned node key, or belongs to another log.
    #[error("the audit checkpoint in its reply failed verification")]
    Checkpoint(#[from] InvalidCheckpointError),
    /// Fewer entries than before.
    #[error(
        "its audit log has {}, but had {seen} before: the log was truncated, or an old state was restored",
        pluralise(shown, "entry")
    )]
    Shorter {
        /// The number of entries now.
        shown: u64,
        /// The number of entries seen earlier.
        seen: u64,
        /// The file with the earlier checkpoint.
        path: PathBuf,
    },
    /// The same number of entries, but different content.
    #[error(
        "its audit log still has {}, but a different root: the log was altered",
        pluralise(size, "entry")
    )]
    Differs {
        /// How many entries both logs have.
        size: u64,
        /// The file with the earlier checkpoint.
        path: PathBuf,
    },
    /// The D-TA has proved that its log does not begin with one that it has shown earlier.
    #[error(
        "its audit log does not contain entries that it had signed before: the log was rewritten, or an old state was restored"
    )]
    Forked {
        /// The file with both checkpoints and the proof.
        path: PathBuf,
    },
    /// The file does not hold a valid checkpoint.
    #[error("{} does not contain a checkpoint of this D-TA", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        source: InvalidCheckpointError,
    },
    /// The checkpoint cannot be saved.
    #[error("cannot save the audit checkpoint from its reply in {}", path.display())]
    Keep {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
}

impl LogConsistencyError {
    /// Whether the D-TA has signed two checkpoints that cannot both be true.
    pub fn is_a_contradiction(&self) -> bool {
        matches!(
            self,
            Self::Shorter { .. } | Self::Differs { .. } | Self::Forked { .. }
        )
    }

    /// Whether a checkpoint cannot be saved, because the disk has no room.
    pub fn is_disk_full(&self) -> bool {
        matches!(
            self.why_unsaved(),
            Some(ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
        )
    }

    fn why_unsaved(&self) -> Option<ErrorKind> {
        match self {
            Self::Keep { source, .. } => Some(source.kind()),
            _ => None,
        }
    }

    /// What the user can do about this error.
    pub fn remedy(&self) -> String {
        match self {
            LogConsistencyError::Checkpoint(_) => {
                "ask the operators for all their node keys, and pin them under `more_node_keys` in customer.toml".into()
            }
            LogConsistencyError::Forked { path } if !path.exists() => format!(
                "stop, and tell the operators and their auditors; the proof is not saved yet, so free disk space \
                 for {} and run this again",
                path.display()
            ),
            LogConsistencyError::Shorter { path, .. } | LogConsistencyError::Differs { path, .. } | LogConsistencyError::Forked { path } => format!(
                "stop, tell the operators and their auditors, and keep the files beside {}. Run `dta request \
                 accept-log` only if the operators confirm that they have restored the D-TA",
                path.display()
            ),
            LogConsistencyError::Damaged { path, .. } => format!(
                "if the D-TA was recovered, run `dta request accept-log`; otherwise the disk may be faulty, so move {} \
                 away and keep it",
                path.display()
            ),
            LogConsistencyError::Keep { .. } if self.is_disk_full() => {
                "free some space on that disk, and run this again".into()
            }
            LogConsistencyError::Keep { path, .. } if self.why_unsaved() == Some(ErrorKind::PermissionDenied) => format!(
                "make this user the owner of all files in {}, or set `seen_dir` in customer.toml to another directory",
                low_level::parent_directory(path).display()
            ),
            LogConsistencyError::Keep { .. } => {
                "set `seen_dir` in customer.toml to a directory that you can write to".into()
            }
        }
    }
}
