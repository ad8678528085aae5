//! Why a recovery fails.

use std::path::PathBuf;

use audit::{CheckpointFault, VerifyError};
use control::change::HOLDER_APPROVES_REMEDY;
use control::plan::HoldsTwo;
use hsm::HsmError;
use quorum::{CombineError, Epoch, ManifestHash, Name};
use state::backup::BackupError;
use state::{AnchorError, LockMemoryError, OpenKHsmError, SealError};

use super::pins::Pin;
use crate::admin::AdminError;
use crate::failure::Failure;
use crate::found::{DraftError, InitError, of_own_process};
use crate::terminal::AskError;

/// A failed recovery.
pub type RecoverFailure = Failure<RecoverError>;

/// Why a recovery failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RecoverError {
    #[error("the plan has no `succeeds`, so it is for a founding, not a recovery")]
    PlanOfAFounding,
    /// The plan is for another state of the D-TA, or for another D-TA.
    #[error("the plan succeeds manifest {plan}, but the backup's current manifest is {backup}")]
    OtherManifest {
        plan: ManifestHash,
        /// The hash of the backup's last manifest.
        backup: ManifestHash,
    },
    #[error("the plan is for {plan}, but the backup is from {backup}")]
    OtherAuthority { plan: Name, backup: Name },
    #[error("{0} is both an approver of this plan and a current holder in the backup")]
    HolderApproves(String),
    #[error(transparent)]
    HoldsTwo(#[from] HoldsTwo),
    #[error(
        "token {serial} belongs to this D-TA: it records a manifest of epoch {epoch} that is not in the backup"
    )]
    LaterToken {
        /// The token's serial number.
        serial: String,
        /// The epoch of the manifest in the token's anchor.
        epoch: Epoch,
    },
    #[error("token {serial} has an unusable anchor for this D-TA")]
    StrangeAnchor {
        /// The token's serial number.
        serial: String,
        #[source]
        source: AnchorError,
    },
    #[error("the plan has a [domain] table, but a recovery keeps the domain set")]
    NewDomainSet,
    #[error(transparent)]
    Admin(#[from] AdminError),
    #[error("the D-TA in the backup has no domain set: nobody can recover it without its HSM")]
    NoDomainSet,
    #[error("the D-TA in the backup already uses token {0}")]
    SameToken(String),
    /// There is no epoch after this one.
    #[error("the limit on the number of epochs has been reached")]
    LastEpoch,
    #[error("the backup's checkpoint does not belong to this D-TA's audit log")]
    BackupCheckpoint(#[source] CheckpointFault),
    #[error("the checkpoint you passed does not belong to this D-TA's audit log")]
    Checkpoint(#[source] CheckpointFault),
    #[error(
        "the backup's checkpoint and the one you passed are from two different logs, both with {0} entries"
    )]
    Forked(u64),
    #[error("the copy of the lost log in {} is damaged or does not match the known checkpoints", path.display())]
    Copy {
        path: PathBuf,
        /// The first error found in the copy.
        #[source]
        source: VerifyError,
    },
    #[error("only {have} of the {need} domain shares needed were entered")]
    TooFewShares { have: u8, need: u8 },
    #[error("cannot combine the domain shares")]
    Combine(#[from] CombineError),
    #[error("the key reconstructed from the domain shares does not match the backup's manifest")]
    OtherDomainKey,
    /// A customer has pinned something that the backup does not have.
    #[error("the backup has no master key {} with the commitment {} that a customer has pinned", .0.key, hex::encode(.0.commitment))]
    UnknownPin(Pin),
    #[error(
        "every key that the customers have pinned is retired in the backup, so it has none of their secrets"
    )]
    RetiredPins,
    #[error(transparent)]
    Ask(#[from] AskError),
    #[error("cannot open the backup")]
    Backup(#[from] BackupError),
    #[error(transparent)]
    Manifest(#[from] DraftError),
    #[error(transparent)]
    Hsm(#[from] HsmError),
    #[error("cannot reopen the HSM's half of the lock")]
    KHsm(#[from] OpenKHsmError),
    #[error(transparent)]
    Seal(#[from] SealError),
    #[error(transparent)]
    Memory(#[from] LockMemoryError),
    #[error(transparent)]
    Step(#[from] InitError),
}

impl RecoverError {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        Some(match self {
            Self::PlanOfAFounding | Self::OtherManifest { .. } => {
                "set `succeeds` in the plan to the manifest hash that `dta backup inspect` shows, then have the plan reviewed"
            }
            Self::OtherAuthority { .. } => "use a plan and a backup of the same D-TA",
            Self::NewDomainSet => {
                "remove [domain]; afterwards, renew the domain set with a reshare that has [domain] in its plan"
            }
            Self::HolderApproves(_) => HOLDER_APPROVES_REMEDY,
            Self::HoldsTwo(error) => error.remedy(),
            Self::LaterToken { .. } => {
                "start the D-TA with that token, or restore onto it from a later backup; to abandon that token, name \
                 another one in the plan"
            }
            Self::StrangeAnchor { .. } => {
                "name another token in the plan, and find out who wrote that anchor"
            }
            Self::NoDomainSet => {
                "use `dta ceremony restore` if you still have the HSM and the unlock set"
            }
            Self::SameToken(_) => {
                "if you still have that token, use `dta ceremony restore`; otherwise name another token in the plan. \
                 If a new token's serial number is all zeros, give it its own with `token_serial` in hsm.toml"
            }
            Self::BackupCheckpoint(_) => {
                "do not use this file; use another copy, or an earlier backup"
            }
            Self::Checkpoint(_) => {
                "pass a signed note from this D-TA's own log, as kept by a customer or a witness"
            }
            Self::Forked(_) => {
                "stop: one of the two is forged; ask the witnesses, and find out who had access to the node key"
            }
            Self::Copy { source, .. } => return source.remedy(),
            Self::TooFewShares { .. } => {
                "call more domain holders; each brings their own share and key"
            }
            Self::UnknownPin(_) => {
                "use a later backup, or find out why the customer pins a key that this D-TA did not have"
            }
            Self::RetiredPins => {
                "pass the customer.toml of a customer whose key is in use; if there is none, this backup is forged \
                 or was made after the keys were retired"
            }
            Self::Admin(error) => return error.remedy(),
            Self::Ask(error) => return error.remedy(),
            Self::Backup(error) => return error.remedy(),
            Self::Manifest(error) => return error.remedy(),
            Self::Hsm(error) => return of_own_process(error),
            Self::KHsm(error) => return error.remedy(),
            Self::Seal(error) => return error.remedy(),
            Self::Memory(error) => return Some(error.remedy()),
            Self::Step(InitError::DtaExists(_)) => {
                "if a recovery that was killed at its last step created it, it is complete: start the authority with \
                 it and a new anchor_dir; otherwise name another directory"
            }
            Self::Step(error) => return error.remedy(),
            Self::LastEpoch | Self::Combine(_) | Self::OtherDomainKey => return None,
        })
    }
}
