//! Errors from using the admin set.

use audit::AppendError;
use hsm::HsmError;
use quorum::{
    AdminChainError, CombineError, Name, NameError, NotAHolder, SetError, SetId, ShareIndex,
};
use state::StateError;

use crate::approval::NotApproved;
use crate::files::FileError;
use crate::hand_over::HandOverError;
use crate::plan::HoldsTwo;
use crate::reshare::HOLDER_APPROVES_REMEDY;
use crate::room::{AskError, DeskError};
use crate::sharefile::ShareFileError;

/// Why it stopped.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AdminError {
    #[error("this D-TA has no admin set: nobody split the SO PIN of its HSM")]
    NoAdminSet,
    #[error(
        "which SO PIN HSM {hsm} has is not settled: a change of the admin set was interrupted, or state.db is an older copy"
    )]
    Unsettled {
        /// Its serial number.
        hsm: String,
    },
    #[error(
        "HSM {hsm} of this D-TA is not among those given; it would keep the SO PIN of the set that is replaced"
    )]
    Forgotten {
        /// Its serial number.
        hsm: Name,
    },
    /// The planned holders could open the unlock set as well.
    #[error(
        "{overlap} of the planned admin holders are in the unlock set: with M = {m_unlock} there and M = {m_admin} here they \
         open both alone; nobody may"
    )]
    OpenBoth {
        overlap: usize,
        m_unlock: u8,
        m_admin: u8,
    },
    /// The planned unlock holders could be security officer as well.
    #[error(
        "{overlap} of the planned unlock holders are in admin set {number}, which has the SO PIN: with M = {m_unlock} here and \
         M = {m_admin} there they open both alone; nobody may"
    )]
    OpenBothAfterwards {
        overlap: usize,
        number: u32,
        m_unlock: u8,
        m_admin: u8,
    },
    #[error(transparent)]
    HoldsTwo(#[from] HoldsTwo),
    #[error("the plan has no [admin] table, so it does not say who gets the next admin set")]
    NoAdminTable,
    #[error("the plan is of another D-TA, {0}")]
    OtherAuthority(Name),
    #[error("the plan does not follow the admin set in force, {0}")]
    OtherMoment(SetId),
    #[error(transparent)]
    NotApproved(#[from] NotApproved),
    #[error("{0} is an approver of this plan and a holder in force")]
    HolderApproves(String),
    /// A holder of the admin set would approve as well.
    #[error("{0} is an approver of this plan and a holder of the admin set in force")]
    OfficerApproves(String),
    #[error(
        "there is a PIN for copy {copy} of a share for {holder}, and no such copy is to be made"
    )]
    StrayPin { holder: Name, copy: u8 },
    #[error("copy {copy} of {holder} is to be on paper, and the new set has no such copy")]
    StrayPaper { holder: Name, copy: u8 },
    #[error("there is no admin set of number {number}")]
    NoSuchSet { number: u32 },
    #[error("{have} of the {need} shares of admin set {number} are there; no HSM has seen a PIN")]
    TooFewShares { number: u32, have: u8, need: u8 },
    /// The same of the set before, whose PIN the HSM still has.
    #[error(
        "{have} of the {need} shares of admin set {number} are there, whose SO PIN is to be replaced; nothing was changed"
    )]
    TooFewBefore { number: u32, have: u8, need: u8 },
    /// Fewer than M holders of the new set are here.
    #[error("{have} holders of the new admin set opened their shares, {need} have to")]
    TooFewPresent { have: u8, need: u8 },
    /// The PIN from before the first set is needed.
    #[error(
        "the first admin set was never put in force, and the SO PIN from before it is not given"
    )]
    NoFirstPin,
    /// After the SO PIN was put together, before the record was kept.
    #[error(
        "the SO PIN of admin set {number} was put together, but no new set is dealt: HSM {hsms} still has that SO PIN, and \
         nothing on it was changed"
    )]
    NotRenewed {
        number: u32,
        /// The serial numbers of the HSMs, joined by commas.
        hsms: String,
        #[source]
        source: Box<AdminError>,
    },
    #[error(
        "the new admin set is dealt and its record is kept, but the change of the SO PIN was interrupted"
    )]
    Interrupted {
        #[source]
        source: Box<AdminError>,
    },
    /// A disk that fails while it writes does not say what it wrote.
    #[error(
        "the new admin set is dealt, but whether its record was kept is not known; no HSM was changed"
    )]
    RecordUnsure {
        #[source]
        source: Box<StateError>,
    },
    #[error("share {index} was written, but what was read back does not open")]
    ReadBack {
        index: ShareIndex,
        #[source]
        source: Box<ShareFileError>,
    },
    #[error("share {index} was read back and is not the share that was written")]
    NotWhatWasDealt { index: ShareIndex },
    /// A holder of the set in force cannot get another share.
    #[error("no new share can be addressed to {holder}: {what}")]
    Roster { holder: Name, what: String },
    /// A serial number that no record can hold.
    #[error("the serial number of the HSM cannot stand in a record")]
    Serial {
        #[source]
        source: NameError,
    },
    /// 2^32 - 1 sets.
    #[error("there can be no further admin set")]
    LastSet,
    #[error("the planned set cannot be described")]
    Set(#[from] SetError),
    #[error(transparent)]
    Combine(#[from] CombineError),
    #[error(transparent)]
    Chain(#[from] AdminChainError),
    #[error("the record cannot be signed")]
    NotAHolder(#[from] NotAHolder),
    #[error(transparent)]
    Hsm(#[from] HsmError),
    #[error(transparent)]
    State(#[from] StateError),
    #[error("it cannot be logged")]
    Log(#[from] AppendError),
    #[error(transparent)]
    Desk(#[from] DeskError),
    #[error(transparent)]
    Ask(#[from] AskError),
    #[error("a share cannot be written")]
    Share(#[from] ShareFileError),
    #[error(transparent)]
    File(#[from] FileError),
}

impl AdminError {
    pub(super) fn of_copy(index: ShareIndex, error: HandOverError<DeskError>) -> Self {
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
                "the SO PIN is where it was before; only a ceremony with [admin] in its plan splits it",
            ),
            Self::Unsettled { .. } | Self::Interrupted { .. } => Some(
                "keep the shares of the new set and of the one before, and run dta ceremony admin finish",
            ),
            Self::NotRenewed { .. } => Some(
                "mend what is named as the cause, and run dta ceremony admin renew with M shares of that set before anything \
                 else: a SO PIN that was put together in one place is used up (reset-pin, run again, renews as well)",
            ),
            Self::RecordUnsure { .. } => Some(
                "keep the shares of the new set and of the one before, mend the disk, and run dta ceremony admin status: \
                 where it says \"not settled\" the record was kept, so finish; otherwise destroy the new shares and run it again",
            ),
            Self::Forgotten { .. } => Some(
                "give its hsm.toml with --also-hsm-config, or say --leave-behind SERIAL and finish it later",
            ),
            Self::StrayPin { .. } | Self::StrayPaper { .. } => {
                Some("see the holders' names and the number of copies; nothing was changed")
            }
            Self::OpenBoth { .. } => Some("plan an admin set of others, or with a higher M"),
            Self::OpenBothAfterwards { .. } => Some(
                "plan an unlock set of others, or with a higher M; or give the SO PIN to others first, with dta ceremony admin renew",
            ),
            Self::OfficerApproves(_) | Self::HolderApproves(_) => Some(HOLDER_APPROVES_REMEDY),
            Self::HoldsTwo(error) => Some(error.remedy()),
            Self::NoAdminTable => Some("name the next admin holders in a plan, and check it"),
            Self::OtherAuthority(_) => Some("pass the plan that was written for this D-TA"),
            Self::OtherMoment(_) => Some(
                "put that set id into the plan as `follows`, above its first table, and have it reviewed and approved",
            ),
            Self::NotApproved(error) => error.remedy(),
            Self::TooFewShares { .. } => {
                Some("run it again when M holders of the admin set are here with shares and keys")
            }
            Self::TooFewBefore { .. } => Some(
                "run it again when M shares of that set are here as well: where the newest PIN may be in force, each run \
                 offers it once",
            ),
            Self::TooFewPresent { .. } => Some("have M holders of the new set bring their keys"),
            Self::NoFirstPin => Some("pass the SO PIN that the HSM had before, in --so-pin-file"),
            Self::ReadBack { .. } | Self::NotWhatWasDealt { .. } => {
                Some("check the medium that shares are written to, and run it again")
            }
            Self::Hsm(error) => error.remedy(),
            Self::State(error) => error.remedy(),
            Self::Log(error) => error.remedy(),
            Self::Desk(error) => error.remedy(),
            Self::Ask(error) => error.remedy(),
            Self::Share(error) => error.remedy(),
            Self::File(error) => error.remedy(),
            _ => None,
        }
    }
}
