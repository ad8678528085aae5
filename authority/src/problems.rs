//! Turns errors from the log and the state directory into problems for operators and customers.

use audit::AppendError;
use operator_protocol::operator::NotIssuingReason;
use server_support::fair_queue::NoCapacity;
use state::{RegistryChangeError, StateError};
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
        AppendError::QueueFull { .. } => overloaded(NoCapacity),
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

/// The controller has passed an operation to a module that does not perform it.
pub(crate) fn unknown_operation() -> Problem {
    Problem::new(ProblemType::NotFound, "unknown operation")
}

pub(crate) fn overloaded(error: NoCapacity) -> Problem {
    Problem::new(ProblemType::Overloaded, error.to_string()).with_retry_after(1)
}

pub(crate) fn change_problem(error: RegistryChangeError) -> Problem {
    let kind = match &error {
        RegistryChangeError::UnknownCustomer { .. }
        | RegistryChangeError::UnknownKey { .. }
        | RegistryChangeError::UnknownMasterKey { .. } => ProblemType::NotFound,
        RegistryChangeError::CustomerExists { .. }
        | RegistryChangeError::StatusAlready { .. }
        | RegistryChangeError::KeyExists { .. }
        | RegistryChangeError::AlreadyRevoked { .. }
        | RegistryChangeError::AlreadyRetired { .. }
        | RegistryChangeError::LastKey { .. }
        | RegistryChangeError::NeededByGroup { .. }
        | RegistryChangeError::BackupFull
        | RegistryChangeError::TooManyRevocations
        | RegistryChangeError::TooManyOfCustomer { .. }
        | RegistryChangeError::NoMoreVersions { .. }
        | RegistryChangeError::State(StateError::Damaged { .. }) => ProblemType::Conflict,
        RegistryChangeError::NoRole { .. }
        | RegistryChangeError::NeverValid { .. }
        | RegistryChangeError::PublicKey(_)
        | RegistryChangeError::SuiteNotAllowed { .. } => ProblemType::Malformed,
        RegistryChangeError::State(_) => ProblemType::Internal,
    };
    with_remedy(Problem::new(kind, error.to_string()), error.remedy())
}

pub(crate) fn state_problem(error: StateError) -> Problem {
    change_problem(error.into())
}

/// The problem that callers get while issuing is blocked.
pub(crate) fn not_issuing_problem(reason: NotIssuingReason) -> Problem {
    match reason {
        NotIssuingReason::Sealed => crate::unlock::vault::sealed_problem(),
        blocked => {
            Problem::new(ProblemType::AuditUnavailable, blocked.description()).with_retry_after(5)
        }
    }
}
