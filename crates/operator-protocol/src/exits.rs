//! The exit code of each refusal.

use base::Exit;

use crate::approval::{CannotApprove, NotApproved};
use crate::change::ExamineError;

base::into_error! {
    NotApproved => |_| Exit::Refused,
    CannotApprove => |_| Exit::Refused,
    ExamineError => |error| match error {
        ExamineError::OtherPredecessor(_) => Exit::Conflict,
        _ => Exit::Refused,
    },
}

#[cfg(unix)]
base::into_error!(crate::drill::DrillError => |_| Exit::Refused);

#[cfg(feature = "texts")]
base::into_error! {
    crate::holder::HolderPublicError => |_| Exit::Refused,
    crate::session::AnswerTextError => |_| Exit::Refused,
    crate::session::RequestError => |_| Exit::Refused,
    crate::change::hsms::HsmAnswerFault => |_| Exit::Refused,
    crate::consent::ConsentFault => |_| Exit::Refused,
    crate::change::RequestFault => |_| Exit::Refused,
    crate::change::reshare::AnswerFault => |_| Exit::Refused,
    crate::change::OtherPlan => |_| Exit::Refused,
}
