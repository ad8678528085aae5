//! Why a restore fails.

use std::path::PathBuf;

use audit::{AppendError, CheckpointError, CheckpointFault, OpenError, VerifyError};
use hsm::{HsmError, TokenId};
use quorum::{Epoch, Name};
use state::backup::RestoreError as StateRestoreError;
use state::{AnchorError, OpenKHsmError};

use crate::failure::Failure;
use crate::files::FileError;

/// A restore that stopped.
pub type RestoreFailure = Failure<RestoreError>;

/// Why nothing was restored.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    #[error("{} is not empty, and nothing is ever restored over anything", .0.display())]
    Used(PathBuf),
    #[error("cannot read {}", path.display())]
    Directory {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    #[error("a directory cannot be made")]
    File(#[from] FileError),
    #[error("token {0} is none of those that the backup's manifest names")]
    OtherToken(TokenId),
    #[error(
        "the backup is of epoch {backup}, and the token knows epoch {token}: it was made before a reshare, and its seal key is destroyed"
    )]
    BeforeReshare { token: Epoch, backup: Epoch },
    #[error(
        "the backup is of epoch {0}, as the token, which knows a later manifest: the backup was made before an HSM was added or removed"
    )]
    BeforeHsmChange(Epoch),
    #[error("the backup's manifest names no node key on the token with serial {0}")]
    NoNode(Name),
    #[error(transparent)]
    Anchor(#[from] AnchorError),
    #[error("the token's key {0} is not the node key that the backup's manifest names")]
    OtherNodeKey(Name),
    #[error(transparent)]
    Hsm(#[from] HsmError),
    #[error("the HSM's half of the lock does not open")]
    KHsm(#[from] OpenKHsmError),
    #[error("the backup's checkpoint is not one of this D-TA's audit log")]
    BackupCheckpoint(#[source] CheckpointFault),
    #[error("the audit log does not verify")]
    Verify(#[from] VerifyError),
    #[error("the audit log cannot be put in place")]
    Log(#[from] OpenError),
    #[error("the entry cannot be written")]
    Append(#[from] AppendError),
    #[error("the checkpoint over the entry cannot be made")]
    Checkpoint(#[from] CheckpointError),
    #[error(
        "the backup has generation {backup}, and the audit log knows only {log}: it is an older copy of the log"
    )]
    LogIsOlder {
        backup: u64,
        /// The last one in the log.
        log: u64,
    },
    /// Part of what happened since the backup is not in the log any more.
    #[error(
        "the entries {from} to {} of the audit log came after the backup, and are in shards that were archived",
        to - 1
    )]
    ShardsArchived {
        /// The first entry after the backup.
        from: u64,
        /// The first entry that is there.
        to: u64,
    },
    #[error(
        "the backup has generation {backup}, and the audit log knows {log}; the changes after the backup would be lost:\n  {}",
        lost.join("\n  ")
    )]
    BackupIsOlder {
        backup: u64,
        /// The last one in the log.
        log: u64,
        lost: Vec<String>,
    },
    #[error("the state directory cannot be made")]
    State(#[from] StateRestoreError),
}

impl RestoreError {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        Some(match self {
            Self::Used(_) => {
                "give a directory that is missing or empty; what a killed restore left has no state.db and can be removed"
            }
            Self::OtherToken(_) | Self::OtherNodeKey(_) | Self::NoNode(_) => {
                "check in hsm.toml that this is the token of this D-TA"
            }
            Self::BeforeReshare { .. } => "take a backup that was made after the last reshare",
            Self::BeforeHsmChange(_) => {
                "take a backup that was made after the last `dta hsm add` or `dta hsm remove`"
            }
            Self::LogIsOlder { .. }
            | Self::Log(OpenError::Shorter { .. } | OpenError::Differs { .. }) => {
                "find the newest copy of the log; if it is lost, `--log-is-lost`"
            }
            Self::ShardsArchived { .. } => {
                "copy the archived shards back into the log's folder `shards`, or take a later backup"
            }
            Self::BackupIsOlder { .. } => {
                "take a later backup; or accept the loss with `--accept-older` and make the changes again"
            }
            Self::BackupCheckpoint(_) => {
                "do not use this file; take another copy, or an earlier backup"
            }
            // Everything created is removed, so the log's advice for an authority's operator does not apply.
            Self::Log(OpenError::FirstCheckpoint(CheckpointError::Signer(_)))
            | Self::Checkpoint(CheckpointError::Signer(_)) => "see to the HSM, and run it again",
            Self::Log(OpenError::Append(AppendError::Blocked { .. }))
            | Self::Append(AppendError::Blocked { .. }) => {
                "see to the disk of the state directory, and run it again"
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
