//! Why a restore fails.

use std::path::PathBuf;

use audit::{AppendError, CheckpointError, CheckpointFault, OpenError, VerifyError};
use base::files::FileError;
use hsm::{HsmError, TokenId};
use quorum::{Epoch, Name};
use state::backup::RestoreError as StateRestoreError;
use state::{AnchorError, OpenKHsmError};

use crate::failure::Failure;

/// A failed restore.
pub type RestoreFailure = Failure<RestoreError>;

/// Why a restore failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    #[error("{} is not empty, and a restore never overwrites anything", .0.display())]
    Used(PathBuf),
    #[error("cannot read {}", path.display())]
    Directory {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    #[error("cannot create a directory")]
    File(#[from] FileError),
    #[error("token {0} is not listed in the backup's manifest")]
    OtherToken(TokenId),
    #[error(
        "the backup is from epoch {backup}, but the token is at epoch {token}: the backup was made before a reshare, \
         and its seal key has been destroyed"
    )]
    BeforeReshare { token: Epoch, backup: Epoch },
    #[error(
        "the backup and the token are both at epoch {0}, but the token records a later manifest: the backup was made \
         before an HSM was added or removed"
    )]
    BeforeHsmChange(Epoch),
    #[error("the backup's manifest lists no node key for the token with serial {0}")]
    NoNode(Name),
    #[error(transparent)]
    Anchor(#[from] AnchorError),
    #[error("the token's key {0} is not the node key listed in the backup's manifest")]
    OtherNodeKey(Name),
    #[error(transparent)]
    Hsm(#[from] HsmError),
    #[error("cannot open the HSM's half of the lock")]
    KHsm(#[from] OpenKHsmError),
    #[error("the backup's checkpoint does not belong to this D-TA's audit log")]
    BackupCheckpoint(#[source] CheckpointFault),
    #[error("the audit log does not verify")]
    Verify(#[from] VerifyError),
    #[error("cannot put the audit log in place")]
    Log(#[from] OpenError),
    #[error("cannot write the audit entry")]
    Append(#[from] AppendError),
    #[error("cannot create the checkpoint over the audit entry")]
    Checkpoint(#[from] CheckpointError),
    #[error(
        "the backup is at generation {backup}, but the audit log only reaches {log}: this is an older copy of the log"
    )]
    LogIsOlder {
        backup: u64,
        /// The last generation in the log.
        log: u64,
    },
    /// Some entries written after the backup are no longer in the log.
    #[error(
        "entries {from} to {} of the audit log were written after the backup, but their shards have been archived",
        to - 1
    )]
    ShardsArchived {
        /// The first entry after the backup.
        from: u64,
        /// The first entry that the log still has.
        to: u64,
    },
    #[error(
        "the backup is at generation {backup}, but the audit log is at {log}; these later changes would be lost:\n  {}",
        lost.join("\n  ")
    )]
    BackupIsOlder {
        backup: u64,
        /// The last generation in the log.
        log: u64,
        lost: Vec<String>,
    },
    #[error("cannot create the state directory")]
    State(#[from] StateRestoreError),
}

impl RestoreError {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        Some(match self {
            Self::Used(_) => {
                "name a directory that is missing or empty; an interrupted restore leaves one without state.db, which you can delete"
            }
            Self::OtherToken(_) | Self::OtherNodeKey(_) | Self::NoNode(_) => {
                "check that hsm.toml points to this D-TA's token"
            }
            Self::BeforeReshare { .. } => "use a backup made after the last reshare",
            Self::BeforeHsmChange(_) => {
                "use a backup made after the last `dta hsm add` or `dta hsm remove`"
            }
            Self::LogIsOlder { .. }
            | Self::Log(OpenError::Shorter { .. } | OpenError::Differs { .. }) => {
                "find the newest copy of the log; if it is lost, pass `--log-is-lost`"
            }
            Self::ShardsArchived { .. } => {
                "copy the archived shards back into the log's `shards` folder, or use a later backup"
            }
            Self::BackupIsOlder { .. } => {
                "use a later backup, or accept the loss with `--accept-older` and make the changes again"
            }
            Self::BackupCheckpoint(_) => {
                "do not use this file; use another copy, or an earlier backup"
            }
            // Everything created is removed, so the log's advice for an authority's operator does not apply.
            Self::Log(OpenError::FirstCheckpoint(CheckpointError::Signer(_)))
            | Self::Checkpoint(CheckpointError::Signer(_)) => {
                "fix the HSM, then run this command again"
            }
            Self::Log(OpenError::Append(AppendError::Blocked { .. }))
            | Self::Append(AppendError::Blocked { .. }) => {
                "fix the disk that holds the state directory, then run this command again"
            }
            Self::File(error) => return error.remedy(),
            Self::Anchor(error) => return error.remedy(),
            Self::Hsm(error) => return error.remedy(),
            Self::KHsm(error) => return error.remedy(),
            Self::Verify(error) => return error.remedy(),
            Self::Log(error) => return error.remedy(),
            Self::Append(error) => return error.remedy(),
            Self::Checkpoint(error) => return error.remedy(),
            Self::State(error) => return error.remedy(),
            Self::Directory { .. } => return None,
        })
    }
}
