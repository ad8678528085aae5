//! Why a founding ceremony fails.

use std::path::PathBuf;

use audit::{AppendError, CheckpointError, OpenError};
use base::files::FileError;
use control::approval::NotApproved;
use control::plan::TokenChoice;
use hsm::{HsmError, TokenId};
use quorum::{ManifestError, NameError, SetKind, ShareIndex};
use state::{LockMemoryError, OpenKHsmError, SealError, StateError};

use super::draft::DraftError;
use crate::admin::AdminError;
use crate::failure::Failure;
use crate::keys::HolderSecretsError;
use crate::keys::hand_over::HandOverError;
use crate::keys::paper::PaperError;
use crate::keys::sharefile::ShareFileError;
use crate::terminal::PrompterError;

/// A failed founding.
pub type InitFailure = Failure<InitError>;

/// Why the ceremony stopped.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum InitError {
    #[error("{} already exists, and a ceremony never overwrites anything", .0.display())]
    Exists(PathBuf),
    #[error("{} already contains a D-TA, and a ceremony never overwrites anything", .0.display())]
    DtaExists(PathBuf),
    /// The two directories are the same, or one contains the other.
    #[error(
        "{} and {} overlap: the shares would be stored with the state that they unlock", state.display(), out.display()
    )]
    OnePlace { state: PathBuf, out: PathBuf },
    #[error("the plan has `succeeds`, so it is for an existing D-TA")]
    PlanOfAReshare,
    #[error("the plan has `follows`, so it is for the admin set of an existing D-TA")]
    PlanOfAnAdminSet,
    #[error("the plan names token {:?} (serial {}), but hsm.toml points to {found}", wanted.label, wanted.serial)]
    OtherToken { wanted: TokenChoice, found: TokenId },
    /// The token's label or serial number is not valid in a manifest.
    #[error("the token's {what} is not valid in a manifest")]
    TokenName {
        /// `label` or `serial number`.
        what: &'static str,
        #[source]
        source: NameError,
    },
    /// The token's public key has an unexpected shape.
    #[error("the token generated an unusable node key")]
    NodeKey(#[source] ManifestError),
    #[error("the token's signature with the node key does not verify")]
    NodeSignature,
    #[error("share {index} was written, but does not open when read back")]
    ReadBack {
        index: ShareIndex,
        #[source]
        source: Box<ShareFileError>,
    },
    #[error("share {index} was read back and differs from the share that was written")]
    NotWhatWasDealt { index: ShareIndex },
    #[error("cannot put share {index} on paper")]
    Paper {
        index: ShareIndex,
        #[source]
        source: Box<PaperError>,
    },
    #[error("there is no share {0}")]
    NoSuchShare(ShareIndex),
    #[error("there is no {0} set")]
    NoSet(SetKind),
    #[error("the dry pass failed; no real keys or shares were created")]
    DryPass(#[source] Box<InitError>),
    /// The state directory has no wrapped `k_hsm`.
    #[error("the new state directory has no wrapped copy of the HSM's half of the lock")]
    NoWrap,
    #[error("the plan has an admin set, but the token's current SO PIN was not given")]
    NoSoPin,
    /// The D-TA exists, but the ceremony's last step failed.
    #[error(
        "the D-TA exists and all its shares are valid, but the token's SO PIN was not handed over to the admin set"
    )]
    SoPinPending(#[source] Box<InitError>),
    #[error("cannot write one of the ceremony's files")]
    File(#[from] FileError),
    #[error("cannot write a share")]
    Share(#[from] ShareFileError),
    #[error(transparent)]
    NotApproved(#[from] NotApproved),
    #[error("cannot generate a throw-away key for the dry pass")]
    StandIn(#[from] HolderSecretsError),
    #[error(transparent)]
    Prompter(#[from] PrompterError),
    #[error(transparent)]
    Admin(#[from] AdminError),
    #[error(transparent)]
    Hsm(#[from] HsmError),
    #[error("cannot reopen the HSM's half of the lock")]
    KHsm(#[from] OpenKHsmError),
    #[error(transparent)]
    Draft(#[from] DraftError),
    #[error(transparent)]
    Seal(#[from] SealError),
    #[error(transparent)]
    Memory(#[from] LockMemoryError),
    #[error("cannot create the audit log")]
    AuditOpen(#[from] OpenError),
    #[error("cannot write the audit log's first entry")]
    AuditAppend(#[from] AppendError),
    /// The checkpoint over the first entry cannot be created.
    #[error("cannot create the audit log's first checkpoint")]
    AuditCheckpoint(#[from] CheckpointError),
    #[error("cannot create the state directory")]
    State(#[from] StateError),
}

impl InitError {
    pub(super) fn of_copy(index: ShareIndex, error: HandOverError<PrompterError>) -> Self {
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
                "name new directories; if an earlier ceremony was killed halfway, its files open nothing and you can delete them",
            ),
            Self::DtaExists(_) => Some(
                "name another directory for a new D-TA; if the founding of this one was killed at its last step, the \
                 D-TA is complete, and if it has an admin set, dta ceremony admin status shows whether the SO PIN \
                 was handed over",
            ),
            Self::OnePlace { .. } => Some(
                "pass separate directories for --state-dir and --out, neither inside the other",
            ),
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
            Self::NoSoPin => Some(
                "pass --so-pin-file, or run this command on a terminal to be prompted for the PIN",
            ),
            Self::SoPinPending(_) => Some(
                "do not run the ceremony again: run dta ceremony admin finish with M admin shares and the same SO PIN",
            ),
            Self::DryPass(source) => source.remedy(),
            Self::ReadBack { source, .. } => source.remedy(),
            Self::NotWhatWasDealt { .. } => Some("check the medium that the shares are written to"),
            Self::Paper { source, .. } => source.remedy(),
            Self::File(error) => error.remedy(),
            Self::Share(error) => error.remedy(),
            Self::NotApproved(error) => error.remedy(),
            Self::StandIn(error) => error.remedy(),
            Self::Prompter(error) => error.remedy(),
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

/// The remedy for an HSM error when this command started the HSM process itself.
pub(crate) fn of_own_process(error: &HsmError) -> Option<&'static str> {
    match error {
        HsmError::NotRunning { .. } => Some(
            "bring the HSM back online, check that its PKCS#11 module works, then run this command again",
        ),
        other => other.remedy(),
    }
}
