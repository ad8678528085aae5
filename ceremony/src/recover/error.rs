//! Why a recovery fails.

use std::path::PathBuf;

use audit::{CheckpointFault, VerifyError};
use hsm::HsmError;
use quorum::{CombineError, Epoch, ManifestHash, Name};
use state::backup::BackupError;
use state::{AnchorError, LockMemoryError, OpenKHsmError, SealError};

use super::pins::Pin;
use crate::admin::AdminError;
use crate::failure::Failure;
use crate::init::{DraftError, InitError, of_own_process};
use crate::plan::HoldsTwo;
use crate::reshare::HOLDER_APPROVES_REMEDY;
use crate::room::AskError;

/// A recovery that stopped.
pub type RecoverFailure = Failure<RecoverError>;

/// Why nothing was recovered.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RecoverError {
    #[error("the plan has no `succeeds`: it founds a D-TA, it recovers none")]
    PlanOfAFounding,
    /// The plan is for another state of the D-TA, or for another D-TA.
    #[error("the plan succeeds manifest {plan}, but manifest {backup} is in force in the backup")]
    OtherManifest {
        plan: ManifestHash,
        /// The hash of the backup's last manifest.
        backup: ManifestHash,
    },
    #[error("the plan is for {plan}, the backup is of {backup}")]
    OtherAuthority { plan: Name, backup: Name },
    #[error("{0} is an approver of this plan and a holder in force by the backup")]
    HolderApproves(String),
    #[error(transparent)]
    HoldsTwo(#[from] HoldsTwo),
    #[error(
        "token {serial} belongs to this D-TA: it knows a manifest, of epoch {epoch}, that the backup does not have"
    )]
    LaterToken {
        /// Its serial number.
        serial: String,
        /// The epoch of the manifest that it knows.
        epoch: Epoch,
    },
    #[error("token {serial} has an anchor of this D-TA that cannot be used")]
    StrangeAnchor {
        /// Its serial number.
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
    #[error("token {0} is one that the D-TA in the backup lives on")]
    SameToken(String),
    /// There is no epoch after this one.
    #[error("the last epoch is reached")]
    LastEpoch,
    #[error("the backup's checkpoint is not one of this D-TA's audit log")]
    BackupCheckpoint(#[source] CheckpointFault),
    #[error("the checkpoint given is not one of this D-TA's audit log")]
    Checkpoint(#[source] CheckpointFault),
    #[error("the backup's checkpoint and the one given are of two different logs of {0} entries")]
    Forked(u64),
    #[error("the copy of the lost log in {} does not fit", path.display())]
    Copy {
        path: PathBuf,
        /// The first thing that is wrong with it.
        #[source]
        source: VerifyError,
    },
    #[error("{have} of the {need} domain shares needed are there")]
    TooFewShares { have: u8, need: u8 },
    #[error("the domain shares do not combine")]
    Combine(#[from] CombineError),
    #[error("the domain shares give another key than the backup's manifest says")]
    OtherDomainKey,
    /// A customer has pinned something that the backup does not have.
    #[error("the backup has no master key {} with the commitment {} that a customer has pinned", .0.key, hex::encode(.0.commitment))]
    UnknownPin(Pin),
    #[error(
        "the backup has no secret of any key that the customers have pinned: all of these are retired in it"
    )]
    RetiredPins,
    #[error(transparent)]
    Ask(#[from] AskError),
    #[error("the backup does not open")]
    Backup(#[from] BackupError),
    #[error(transparent)]
    Manifest(#[from] DraftError),
    #[error(transparent)]
    Hsm(#[from] HsmError),
    #[error("the HSM's half of the lock does not open again")]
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
                "put `succeeds` with the manifest hash that `dta backup inspect` shows into the plan, and have it reviewed"
            }
            Self::OtherAuthority { .. } => "use plan and backup of one D-TA",
            Self::NewDomainSet => {
                "remove [domain]; renew the domain set afterwards by a reshare with [domain] in its plan"
            }
            Self::HolderApproves(_) => HOLDER_APPROVES_REMEDY,
            Self::HoldsTwo(error) => error.remedy(),
            Self::LaterToken { .. } => {
                "start the D-TA with that token, or restore onto it from a later backup; to give it up, plan for another token"
            }
            Self::StrangeAnchor { .. } => "plan for another token, and find out who wrote that",
            Self::NoDomainSet => "use `dta ceremony restore` if HSM and unlock set remain",
            Self::SameToken(_) => {
                "if that token is there, use `dta ceremony restore`; otherwise plan for another one. A new token whose serial number is \
                 only zeros gets one of its own by `token_serial` in hsm.toml"
            }
            Self::BackupCheckpoint(_) => {
                "do not use this file; take another copy, or an earlier backup"
            }
            Self::Checkpoint(_) => {
                "give a signed note of this D-TA's own log, as a customer or a witness has kept it"
            }
            Self::Forked(_) => {
                "stop: one of the two was made up; ask the witnesses, and look into who held the node key"
            }
            Self::Copy { source, .. } => return source.remedy(),
            Self::TooFewShares { .. } => {
                "call more domain holders; each brings their own share and key"
            }
            Self::UnknownPin(_) => {
                "take a later backup, or find out why the customer pins another key than this D-TA had"
            }
            Self::RetiredPins => {
                "give the customer.toml of a customer with a key in use; if there is none, this backup was made up or is too late"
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
                "if a recovery that was killed at its end made it, it is whole: start the authority with it and another anchor_dir; \
                 otherwise give another directory"
            }
            Self::Step(error) => return error.remedy(),
            Self::LastEpoch | Self::Combine(_) | Self::OtherDomainKey => return None,
        })
    }
}
