//! The exit code of each refusal.

use base::Exit;

use crate::approval::{CannotApprove, NotApproved};
use crate::change::hsms::HsmAnswerFault;
use crate::change::reshare::AnswerFault;
use crate::change::{ExamineError, OtherPlan, RequestFault};
use crate::consent::ConsentFault;
use crate::drill::DrillError;
use crate::holder::HolderPublicError;
use crate::session::{AnswerTextError, RequestError};

base::into_error! {
    HolderPublicError => |_| Exit::Refused,
    AnswerTextError => |_| Exit::Refused,
    RequestError => |_| Exit::Refused,
    DrillError => |_| Exit::Refused,
    HsmAnswerFault => |_| Exit::Refused,
    ConsentFault => |_| Exit::Refused,
    RequestFault => |_| Exit::Refused,
    AnswerFault => |_| Exit::Refused,
    OtherPlan => |_| Exit::Refused,
    NotApproved => |_| Exit::Refused,
    CannotApprove => |_| Exit::Refused,
    ExamineError => |error| match error {
        ExamineError::OtherPredecessor(_) => Exit::Conflict,
        _ => Exit::Refused,
    },
}
