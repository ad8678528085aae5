//! What a program needs to know about a failure: its D-TA, its problem type, and whether to retry.

use std::error::Error as StdError;
use std::fmt;
use std::io::ErrorKind;
use std::sync::{Mutex, PoisonError};

use base::{Error, ExitKind};
use client::failure::RewordedCallError;
pub(crate) use client::failure::{from_client_error as client, from_config_error, is_final};
use client::{ClientError, DtaError};
use serde::Serialize;
use serde_json::{Value, json};
use wire::ProblemType;

/// The longest wait that an unsigned reply can ask for, in seconds. The crate `client` has the same limit.
const MAX_UNSIGNED_RETRY_SECS: u32 = 10;

static MEMBER_FAILURES: Mutex<Vec<Value>> = Mutex::new(Vec::new());

/// Records a member of a group that has failed to contribute to a call.
pub(super) fn record_member_failure(dta: &str, error: &str) {
    if cli_support::output::has_json_errors() {
        let mut failures = MEMBER_FAILURES
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        failures.push(json!({ "dta": dta, "error": error }));
    }
}

/// The value of the JSON member "troubles". It is empty without `--json-errors`.
pub(crate) fn member_failures() -> Vec<Value> {
    let failures = MEMBER_FAILURES.lock();
    failures.unwrap_or_else(PoisonError::into_inner).clone()
}

/// The members of the JSON object `error` by which a program decides what to do.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct FailureDetails {
    dta: Option<String>,
    problem: Option<&'static str>,
    /// Whether the D-TA has signed the problem.
    signed: bool,
    retry: bool,
    retry_after: Option<u32>,
}

impl FailureDetails {
    /// The details of the failed call that caused an error. An error without such a cause has none.
    pub(crate) fn from_error(error: &Error) -> Self {
        if let Some(known) = error.downcast_ref::<ErrorWithDetails>() {
            return known.details.clone();
        }
        if let Some(call) = error.downcast_ref::<ClientError>() {
            return Self::from_call(call);
        }
        if let Some(reworded) = error.downcast_ref::<RewordedCallError>() {
            return Self::from_call(&reworded.call);
        }
        if let Some(cause) = error.source().and_then(|it| it.downcast_ref::<Error>()) {
            return Self::from_error(cause);
        }

        Self {
            problem: (error.exit() == ExitKind::Sealed).then_some(ProblemType::Sealed.name()),
            ..Self::default()
        }
    }

    fn from_call(error: &ClientError) -> Self {
        match error {
            ClientError::Dta { dta, source } => Self {
                dta: Some(dta.clone()),
                ..Self::from_reply(source)
            },
            ClientError::Revoked { dta, .. } => Self {
                dta: Some(dta.clone()),
                problem: Some(ProblemType::Revoked.name()),
                signed: true,
                ..Self::default()
            },
            ClientError::NoCustomerName { dta } | ClientError::NoTicket { dta } => Self {
                dta: Some(dta.clone()),
                ..Self::default()
            },
            _ => Self::default(),
        }
    }

    /// Applies the rules of "Retries" in `docs/specification/api.md`.
    fn from_reply(error: &DtaError) -> Self {
        let retry = match error {
            DtaError::Refused(problem) => {
                return Self::from_problem(problem.kind(), problem.retry_after(), true);
            }
            DtaError::Unverified {
                claim: Some(claim), ..
            } => return Self::from_problem(claim.kind(), claim.retry_after(), false),
            DtaError::Broken { claim, .. } => {
                return Self::from_problem(claim.kind(), claim.retry_after(), false);
            }
            DtaError::NoResponseKey => return Self::from_problem(ProblemType::Sealed, None, false),
            DtaError::Unverified { .. } => error.is_balancer_outage(),
            // An untrusted certificate stays untrusted.
            DtaError::Tls(cause) => cause.kind() != ErrorKind::InvalidData,
            DtaError::Connect(_)
            | DtaError::Http(_)
            | DtaError::Timeout(_)
            | DtaError::Cut { .. } => true,
            _ => false,
        };

        Self {
            retry,
            ..Self::default()
        }
    }

    fn from_problem(kind: ProblemType, wait: Option<u32>, signed: bool) -> Self {
        let needs_people = matches!(kind, ProblemType::Sealed | ProblemType::HsmUnavailable);
        let retry = kind == ProblemType::RateLimited || (kind.is_failure() && !needs_people);
        let max_wait = if signed {
            u32::MAX
        } else {
            MAX_UNSIGNED_RETRY_SECS
        };

        Self {
            dta: None,
            problem: Some(kind.name()),
            signed,
            retry,
            retry_after: wait.filter(|_| retry).map(|seconds| seconds.min(max_wait)),
        }
    }

    /// Attaches the details to an error. People see no difference.
    fn attach(self, shown: Error) -> Error {
        shown.wrap(|shown| ErrorWithDetails {
            details: self,
            shown,
        })
    }
}

/// Names the D-TA that an error is about.
pub(super) fn with_dta(dta: &str, error: Error) -> Error {
    let details = FailureDetails {
        dta: Some(dta.to_owned()),
        ..FailureDetails::from_error(&error)
    };
    details.attach(error)
}

/// Marks an error after which the same command may succeed.
pub(super) fn mark_retryable(error: Error) -> Error {
    let details = FailureDetails {
        retry: true,
        ..FailureDetails::from_error(&error)
    };
    details.attach(error)
}

#[derive(Debug)]
struct ErrorWithDetails {
    details: FailureDetails,
    shown: Error,
}

impl fmt::Display for ErrorWithDetails {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.shown, f)
    }
}

impl StdError for ErrorWithDetails {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        self.shown.source()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use wire::problem::Problem;
    use wire::signature::ResponseError;

    use super::{ClientError, DtaError, FailureDetails, ProblemType};

    #[test]
    fn a_wait_is_passed_on_under_a_further_message_and_capped_unless_it_is_signed() {
        let slow_down = || Problem::new(ProblemType::RateLimited, "wait").with_retry_after(99);
        let unsigned = DtaError::Unverified {
            source: ResponseError::Unsigned,
            status: 429,
            claim: Some(slow_down()),
        };

        for (source, signed, wait) in [
            (DtaError::Refused(slow_down()), true, 99),
            (unsigned, false, 10),
        ] {
            let error = super::client(ClientError::Dta {
                dta: "one".to_owned(),
                source: Box::new(source),
            });
            assert_eq!(
                json!(FailureDetails::from_error(
                    &error.context("the revocation is not in effect")
                )),
                json!({ "dta": "one", "problem": "rate-limited", "signed": signed, "retry": true, "retry_after": wait })
            );
        }
    }
}
