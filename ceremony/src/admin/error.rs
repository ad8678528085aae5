//! Errors from using the admin set.

use audit::AppendError;
use base::files::FileError;
use control::apart::ApartError;
use control::approval::NotApproved;
use control::change::HOLDER_APPROVES_REMEDY;
use hsm::HsmError;
use quorum::{
    AdminChainError, CombineError, Name, NameError, NotAHolder, SetError, SetId, ShareIndex,
};
use state::StateError;

use crate::keys::UnusableKey;
use crate::keys::hand_over::HandOverError;
use crate::keys::sharefile::ShareFileError;
use crate::terminal::{AskError, PrompterError};

/// Why an admin set operation failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AdminError {
    #[error("this D-TA has no admin set: its HSM's SO PIN was never split")]
    NoAdminSet,
    #[error(
        "the SO PIN of HSM {hsm} is not settled: a change of the admin set was interrupted, or state.db is an older copy"
    )]
    Unsettled {
        /// The HSM's serial number.
        hsm: String,
    },
    #[error(
        "HSM {hsm} belongs to this D-TA but was not passed; it would keep the old admin set's SO PIN"
    )]
    Forgotten {
        /// The HSM's serial number.
        hsm: Name,
    },
    #[error(transparent)]
    Apart(#[from] ApartError),
    #[error("the plan has no [admin] table, so it does not say who gets the next admin set")]
    NoAdminTable,
    #[error("the plan is for another D-TA, {0}")]
    OtherAuthority(Name),
    #[error("the plan does not follow the current admin set, {0}")]
    OtherMoment(SetId),
    #[error(transparent)]
    NotApproved(#[from] NotApproved),
    #[error("{0} is both an approver of this plan and a current holder")]
    HolderApproves(String),
    #[error(
        "a PIN was given for copy {copy} of the share for {holder}, but the new set has no such copy"
    )]
    StrayPin { holder: Name, copy: u8 },
    #[error("copy {copy} for {holder} was requested on paper, but the new set has no such copy")]
    StrayPaper { holder: Name, copy: u8 },
    #[error(transparent)]
    UnusableKey(#[from] UnusableKey),
    #[error("there is no admin set number {number}")]
    NoSuchSet { number: u32 },
    #[error(
        "only {have} of the {need} shares needed for admin set {number} were entered; no PIN was sent to any HSM"
    )]
    TooFewShares { number: u32, have: u8, need: u8 },
    /// Too few shares of the previous set, whose PIN the HSM still has.
    #[error(
        "only {have} of the {need} shares needed for admin set {number} were entered, so its SO PIN cannot be \
         replaced; nothing was changed"
    )]
    TooFewBefore { number: u32, have: u8, need: u8 },
    /// Fewer than M holders of the new set are present.
    #[error("only {have} holders of the new admin set opened their shares; {need} are needed")]
    TooFewPresent { have: u8, need: u8 },
    /// The original SO PIN, from before the first set, is needed.
    #[error("the first admin set never took effect, and the original SO PIN was not given")]
    NoFirstPin,
    /// A failure after the SO PIN was reconstructed but before the record was stored.
    #[error(
        "the SO PIN of admin set {number} was reconstructed, but no new set was dealt: HSM {hsms} is unchanged and \
         still has that SO PIN"
    )]
    NotRenewed {
        number: u32,
        /// The serial numbers of the HSMs, joined by commas.
        hsms: String,
        #[source]
        source: Box<AdminError>,
    },
    #[error(
        "the new admin set was dealt and its record stored, but the SO PIN change was interrupted"
    )]
    Interrupted {
        #[source]
        source: Box<AdminError>,
    },
    /// After a failed write, the record may or may not be on disk.
    #[error(
        "the new admin set was dealt, but its record may not have been stored; no HSM was changed"
    )]
    RecordUnsure {
        #[source]
        source: Box<StateError>,
    },
    #[error("share {index} was written, but does not open when read back")]
    ReadBack {
        index: ShareIndex,
        #[source]
        source: Box<ShareFileError>,
    },
    #[error("share {index} was read back and differs from the share that was written")]
    NotWhatWasDealt { index: ShareIndex },
    /// A serial number that is not valid in a record.
    #[error("the HSM's serial number is not valid in an admin record")]
    Serial {
        #[source]
        source: NameError,
    },
    /// The limit of 2^32 - 1 sets is reached.
    #[error("the limit on the number of admin sets has been reached")]
    LastSet,
    #[error("the planned set is not valid")]
    Set(#[from] SetError),
    #[error(transparent)]
    Combine(#[from] CombineError),
    #[error(transparent)]
    Chain(#[from] AdminChainError),
    #[error("cannot sign the record")]
    NotAHolder(#[from] NotAHolder),
    #[error(transparent)]
    Hsm(#[from] HsmError),
    #[error(transparent)]
    State(#[from] StateError),
    #[error("cannot write to the audit log")]
    Log(#[from] AppendError),
    #[error(transparent)]
    Prompter(#[from] PrompterError),
    #[error(transparent)]
    Ask(#[from] AskError),
    #[error("cannot write a share")]
    Share(#[from] ShareFileError),
    #[error(transparent)]
    File(#[from] FileError),
}

impl AdminError {
    pub(super) fn of_copy(index: ShareIndex, error: HandOverError<PrompterError>) -> Self {
        match error {
            HandOverError::Write(error) => error.into(),
            HandOverError::ReadBack(source) => Self::ReadBack {
                index,
                source: source.into(),
            },
            HandOverError::Differs(_) => Self::NotWhatWasDealt { index },
            HandOverError::Paper(error) => Self::Ask(error.into()),
            HandOverError::NotRead(error) => error.into(),
        }
    }

    /// Whether the shares of the new set may be needed.
    pub(super) fn leaves_new_shares(&self) -> bool {
        matches!(self, Self::Interrupted { .. } | Self::RecordUnsure { .. })
    }

    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::NoAdminSet => Some(
                "use the HSM's existing SO PIN; only a ceremony with [admin] in its plan splits it",
            ),
            Self::Unsettled { .. } | Self::Interrupted { .. } => Some(
                "keep the shares of both the new and the previous set, and run dta ceremony admin finish",
            ),
            Self::NotRenewed { .. } => Some(
                "fix the cause, then run dta ceremony admin renew with M shares of that set before anything else: an \
                 SO PIN must be replaced once it has been reconstructed (running reset-pin again also renews it)",
            ),
            Self::RecordUnsure { .. } => Some(
                "keep the shares of both the new and the previous set, fix the disk, then run dta ceremony admin \
                 status; if it shows \"not settled\", the record was stored, so run dta ceremony admin finish; \
                 otherwise destroy the new shares and run this command again",
            ),
            Self::Forgotten { .. } => Some(
                "pass its hsm.toml with --also-hsm-config, or pass --leave-behind SERIAL and finish that HSM later",
            ),
            Self::StrayPin { .. } | Self::StrayPaper { .. } => {
                Some("check the holders' names and the number of copies; nothing was changed")
            }
            Self::UnusableKey(error) => error.remedy(),
            Self::Apart(error) => error.remedy(),
            Self::HolderApproves(_) => Some(HOLDER_APPROVES_REMEDY),
            Self::NoAdminTable => Some("name the next admin holders in a plan, and check it"),
            Self::OtherAuthority(_) => Some("pass the plan that was written for this D-TA"),
            Self::OtherMoment(_) => Some(
                "add that set id to the plan as `follows`, above the first table, then have the plan reviewed and approved",
            ),
            Self::NotApproved(error) => error.remedy(),
            Self::TooFewShares { .. } => Some(
                "run this command again when M admin holders are present with their shares and keys",
            ),
            Self::TooFewBefore { .. } => Some(
                "run this command again once you also have M shares of that set; each run tries the newest PIN once \
                 if the HSM may already have it",
            ),
            Self::TooFewPresent { .. } => Some("have M holders of the new set bring their keys"),
            Self::NoFirstPin => Some("pass the HSM's original SO PIN with --so-pin-file"),
            Self::ReadBack { .. } | Self::NotWhatWasDealt { .. } => {
                Some("check the medium that the shares are written to, then run this command again")
            }
            Self::Hsm(error) => error.remedy(),
            Self::State(error) => error.remedy(),
            Self::Log(error) => error.remedy(),
            Self::Prompter(error) => error.remedy(),
            Self::Ask(error) => error.remedy(),
            Self::Share(error) => error.remedy(),
            Self::File(error) => error.remedy(),
            _ => None,
        }
    }
}
