//! The exit code of each refusal.

use base::ExitKind;

use crate::approval::{SignApprovalError, TooFewApprovals};
use crate::change::ProposalError;

base::into_error! {
    TooFewApprovals => |_| ExitKind::Refused,
    SignApprovalError => |_| ExitKind::Refused,
    ProposalError => |error| match error {
        ProposalError::OtherPredecessor(_) => ExitKind::Conflict,
        _ => ExitKind::Refused,
    },
}

#[cfg(unix)]
base::into_error!(crate::drill_report::DrillError => |_| ExitKind::Refused);

#[cfg(feature = "texts")]
base::into_error! {
    crate::holder::HolderPublicFileError => |_| ExitKind::Refused,
    crate::session::SessionAnswerError => |_| ExitKind::Refused,
    crate::session::SessionRequestError => |_| ExitKind::Refused,
    crate::change::hsms::HsmChangeAnswerError => |_| ExitKind::Refused,
    crate::split_consent::SplitConsentError => |_| ExitKind::Refused,
    crate::change::ChangeRequestError => |_| ExitKind::Refused,
    crate::change::reshare::ReshareAnswerError => |_| ExitKind::Refused,
    crate::change::PlanTextMismatch => |_| ExitKind::Refused,
}
