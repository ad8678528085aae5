//! Turns errors from the log and the state directory into problems for operators and customers.

use audit::AppendError;
use operator_protocol::operator::Hindrance;
use server_support::fair::NoPlace;
use state::{ChangeError, StateError};
use wire::{Problem, ProblemType};

use crate::hsm::token::with_remedy;

/// An operation that cannot be logged is refused.
pub(crate) fn audit_unavailable(error: AppendError) -> Problem {
    // A periodic task reports a blocked log once, so do not repeat it here.
    if matches!(
        error,
        AppendError::TooLong { .. } | AppendError::NotRepresentable
    ) {
        tracing::error!(%error, "nothing is issued: could not write an entry to the audit log");
    }

    match error {
        AppendError::QueueFull { .. } => overloaded(NoPlace),
        error => {
            let detail = "the entry could not be written to the audit log, so nothing was issued";
            let problem = Problem::new(ProblemType::AuditUnavailable, detail);
            if matches!(error, AppendError::TimedOut { .. }) {
                problem.with_retry_after(2)
            } else {
                problem
            }
        }
    }
}

pub(crate) fn overloaded(error: NoPlace) -> Problem {
    Problem::new(ProblemType::Overloaded, error.to_string()).with_retry_after(1)
}

pub(crate) fn problem(error: ChangeError) -> Problem {
    let kind = match &error {
        ChangeError::UnknownCustomer { .. }
        | ChangeError::UnknownKey { .. }
        | ChangeError::UnknownMasterKey { .. } => ProblemType::NotFound,
        ChangeError::CustomerExists { .. }
        | ChangeError::StatusAlready { .. }
        | ChangeError::KeyExists { .. }
        | ChangeError::AlreadyRevoked { .. }
        | ChangeError::AlreadyRetired { .. }
        | ChangeError::LastKey { .. }
        | ChangeError::OfAGroup { .. }
        | ChangeError::TooManyRevocations
        | ChangeError::TooManyOfCustomer { .. }
        | ChangeError::NoMoreVersions { .. } => ProblemType::Conflict,
        ChangeError::NoRole { .. }
        | ChangeError::NeverValid { .. }
        | ChangeError::PublicKey(_)
        | ChangeError::SuiteNotAllowed { .. } => ProblemType::Malformed,
        ChangeError::State(_) => ProblemType::Internal,
    };
    with_remedy(Problem::new(kind, error.to_string()), error.remedy())
}

pub(crate) fn state_problem(error: StateError) -> Problem {
    problem(error.into())
}

/// The problem that callers get while issuing is blocked.
pub(crate) fn hindered(hindrance: Hindrance) -> Problem {
    match hindrance {
        Hindrance::Sealed => crate::unlock::vault::sealed(),
        blocked => Problem::new(ProblemType::AuditUnavailable, blocked.what()).with_retry_after(5),
    }
}
