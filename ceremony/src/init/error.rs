//! Why a founding ceremony fails.

use std::path::PathBuf;

use audit::{AppendError, CheckpointError, OpenError};
use hsm::{HsmError, TokenId};
use quorum::{ManifestError, NameError, SetKind, ShareIndex};
use state::{LockMemoryError, OpenKHsmError, SealError, StateError};

use super::draft::DraftError;
use crate::admin::AdminError;
use crate::approval::NotApproved;
use crate::failure::Failure;
use crate::files::FileError;
use crate::hand_over::HandOverError;
use crate::holder::HolderSecretsError;
use crate::paper::PaperError;
use crate::plan::TokenChoice;
use crate::room::DeskError;
use crate::sharefile::ShareFileError;

/// A founding that stopped.
pub type InitFailure = Failure<InitError>;

/// Why the ceremony stopped.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum InitError {
    #[error("{} exists already, and a ceremony never writes over anything", .0.display())]
    Exists(PathBuf),
    #[error("a D-TA stands in {} already, and a ceremony never writes over anything", .0.display())]
    DtaExists(PathBuf),
    /// One of the two directories is, or holds, the other.
    #[error(
        "{} and {} are one place: shares would lie beside the state that they unlock", state.display(), out.display()
    )]
    OnePlace { state: PathBuf, out: PathBuf },
    #[error("the plan has `succeeds`: it is for a D-TA that exists")]
    PlanOfAReshare,
    #[error("the plan has `follows`: it is for the admin set of a D-TA that exists")]
    PlanOfAnAdminSet,
    #[error("the plan names token {:?} (serial {}), but hsm.toml leads to {found}", wanted.label, wanted.serial)]
    OtherToken { wanted: TokenChoice, found: TokenId },
    /// The token's label or serial number is not valid in a manifest.
    #[error("the token's {what} cannot be written into a manifest")]
    TokenName {
        /// `label` or `serial number`.
        what: &'static str,
        #[source]
        source: NameError,
    },
    /// The token's public key has an unexpected shape.
    #[error("the token made a node key that cannot be used")]
    NodeKey(#[source] ManifestError),
    #[error("the token signed with the node key, and the signature does not verify")]
    NodeSignature,
    #[error("share {index} was written, but what was read back does not open")]
    ReadBack {
        index: ShareIndex,
        #[source]
        source: Box<ShareFileError>,
    },
    #[error("share {index} was read back and is not the share that was written")]
    NotWhatWasDealt { index: ShareIndex },
    #[error("share {index} is not on paper")]
    Paper {
        index: ShareIndex,
        #[source]
        source: Box<PaperError>,
    },
    #[error("there is no share {0}")]
    NoSuchShare(ShareIndex),
    #[error("there is no {0} set")]
    NoSet(SetKind),
    #[error("the dry pass failed, and nothing real was made")]
    DryPass(#[source] Box<InitError>),
    /// The state directory has no wrapped `k_hsm`.
    #[error("the state directory that was made has no wrap of the HSM's half of the lock")]
    NoWrap,
    #[error("the plan has an admin set, and the SO PIN that the token has now is not given")]
    NoSoPin,
    /// The D-TA exists, and its last step is not done.
    #[error(
        "the D-TA exists and all its shares are good, but the SO PIN of the token was not handed over to the admin set"
    )]
    SoPinPending(#[source] Box<InitError>),
    #[error("a file of the ceremony cannot be written")]
    File(#[from] FileError),
    #[error("a share cannot be written")]
    Share(#[from] ShareFileError),
    #[error(transparent)]
    NotApproved(#[from] NotApproved),
    #[error("a throw-away key for the dry pass cannot be made")]
    StandIn(#[from] HolderSecretsError),
    #[error(transparent)]
    Desk(#[from] DeskError),
    #[error(transparent)]
    Admin(#[from] AdminError),
    #[error(transparent)]
    Hsm(#[from] HsmError),
    #[error("the HSM's half of the lock does not open again")]
    KHsm(#[from] OpenKHsmError),
    #[error(transparent)]
    Draft(#[from] DraftError),
    #[error(transparent)]
    Seal(#[from] SealError),
    #[error(transparent)]
    Memory(#[from] LockMemoryError),
    #[error("the audit log cannot be made")]
    AuditOpen(#[from] OpenError),
    #[error("the first entry of the audit log cannot be written")]
    AuditAppend(#[from] AppendError),
    /// The first entry cannot be signed for.
    #[error("the first checkpoint of the audit log cannot be made")]
    AuditCheckpoint(#[from] CheckpointError),
    #[error("the state directory cannot be made")]
    State(#[from] StateError),
}

impl InitError {
    pub(super) fn of_copy(index: ShareIndex, error: HandOverError<DeskError>) -> Self {
        match error {
            HandOverError::Write(error) => error.into(),
            HandOverError::ReadBack(source) => Self::ReadBack {
                index,
                source: source.into(),
            },
            HandOverError::Differs(_) => Self::NotWhatWasDealt { index },
            HandOverError::Paper(error) => Self::Paper {
                index,
                source: error.into(),
            },
            HandOverError::NotRead(error) => error.into(),
        }
    }

    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Exists(_) => Some(
                "give directories of its own; if an earlier ceremony was killed half way, its files open nothing and can be removed",
            ),
            Self::DtaExists(_) => Some(
                "give another directory for another D-TA; if the ceremony that founded this one was killed at its end, it is \
                 whole: where it has an admin set, dta ceremony admin status says whether the SO PIN is handed over",
            ),
            Self::OnePlace { .. } => {
                Some("give --state-dir and --out directories of which neither holds the other")
            }
            Self::PlanOfAnAdminSet => Some(
                "run `dta ceremony admin renew --plan`, or remove `follows` to found another D-TA",
            ),
            Self::PlanOfAReshare => Some(
                "run `dta ceremony reshare` or `dta ceremony recover`; only a founding can be rehearsed",
            ),
            Self::OtherToken { .. } => {
                Some("put the right token into hsm.toml, or have the plan reviewed again")
            }
            Self::TokenName { .. } => {
                Some("initialise the token with a label of letters, digits and punctuation")
            }
            Self::NoSoPin => {
                Some("pass --so-pin-file, or run it on a terminal, where it is asked for")
            }
            Self::SoPinPending(_) => Some(
                "do not run the ceremony again: run dta ceremony admin finish with M admin shares and the same SO PIN",
            ),
            Self::DryPass(source) => source.remedy(),
            Self::ReadBack { source, .. } => source.remedy(),
            Self::NotWhatWasDealt { .. } => Some("check the medium that shares are written to"),
            Self::Paper { source, .. } => source.remedy(),
            Self::File(error) => error.remedy(),
            Self::Share(error) => error.remedy(),
            Self::NotApproved(error) => error.remedy(),
            Self::StandIn(error) => error.remedy(),
            Self::Desk(error) => error.remedy(),
            Self::Admin(error) => error.remedy(),
            Self::Hsm(error) => of_own_process(error),
            Self::KHsm(error) => error.remedy(),
            Self::Draft(error) => error.remedy(),
            Self::Seal(error) => error.remedy(),
            Self::Memory(error) => Some(error.remedy()),
            Self::AuditOpen(error) => error.remedy(),
            Self::AuditAppend(error) => error.remedy(),
            Self::AuditCheckpoint(error) => error.remedy(),
            Self::State(error) => error.remedy(),
            Self::NodeKey(_)
            | Self::NodeSignature
            | Self::NoSuchShare(_)
            | Self::NoSet(_)
            | Self::NoWrap => None,
        }
    }
}

/// What to do about an HSM whose process this very command had started.
pub(crate) fn of_own_process(error: &HsmError) -> Option<&'static str> {
    match error {
        HsmError::NotRunning { .. } => {
            Some("bring the HSM back, see that its PKCS#11 module works, and run it again")
        }
        other => other.remedy(),
    }
}
