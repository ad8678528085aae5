//! Maps a failed request to an exit code, for the program's own commands.

use base::{Error, Exit};
use wire::ProblemType;

use crate::config::ConfigError;
use crate::{ClientError, DtaError, LogError};

/// A configuration that cannot be used.
pub fn config(error: ConfigError) -> Error {
    let remedy = error.remedy();
    Error::new(Exit::Usage, error).with_remedy(remedy)
}

/// A call that failed.
pub fn client(error: ClientError) -> Error {
    let remedy = match error.problem().map(|problem| problem.kind()) {
        Some(ProblemType::KeyUnknown) => Some(
            "`dta request key` lists the keys in service; after a split or a rotation, use the new customer.toml".into(),
        ),
        _ => error.remedy(),
    };

    match (exit(&error), &error) {
        // Neither a locked D-TA nor a load balancer can sign its reply, so leave that cause out.
        (exit, ClientError::Dta { source, .. })
            if source.is_balancer_outage()
                || (exit == Exit::Sealed && matches!(**source, DtaError::Unverified { .. })) =>
        {
            Error::new(exit, format!("{error} {source}"))
        }
        (exit, _) => Error::new(exit, error),
    }
    .with_remedy(remedy)
}

/// Whether a retry would also be refused, because the cause is the request and not its timing.
pub fn is_final(error: &ClientError) -> bool {
    let kind = error.problem().map(|problem| problem.kind());
    kind.is_some_and(|kind| !kind.is_failure() && kind != ProblemType::RateLimited)
}

/// Whether a web server's error page with this status means that the same request may succeed later.
pub fn is_outage(status: u16) -> bool {
    matches!(status, 408 | 429 | 500..)
}

fn exit(error: &ClientError) -> Exit {
    if let Some(problem) = error.problem() {
        return match problem.kind() {
            ProblemType::Sealed => Exit::Sealed,
            ProblemType::HsmUnavailable => Exit::Hsm,
            ProblemType::AuditUnavailable => Exit::AuditBlocked,
            kind if kind.is_failure() => Exit::Failed,
            _ => Exit::Refused,
        };
    }

    match error {
        ClientError::UnknownDta { .. }
        | ClientError::UnknownTogether { .. }
        | ClientError::NoKey
        | ClientError::NoCustomerName { .. }
        | ClientError::NoTicket { .. }
        | ClientError::NotATicket { .. } => Exit::Usage,
        ClientError::Tls(_) => Exit::Failed,
        ClientError::Suites { .. }
        | ClientError::NotTogether { .. }
        | ClientError::Combine(_)
        | ClientError::Revoked { .. }
        | ClientError::Permits => Exit::Refused,
        ClientError::Dta { source, .. } => match &**source {
            DtaError::NoResponseKey => Exit::Sealed,
            DtaError::Log(error) if matches!(**error, LogError::Keep { .. }) => Exit::Failed,
            _ if source.is_balancer_outage() => Exit::Failed,
            DtaError::Connect(_)
            | DtaError::Tls(_)
            | DtaError::Http(_)
            | DtaError::Timeout(_)
            | DtaError::Cut { .. }
            | DtaError::Broken { .. }
            | DtaError::TooLong { .. }
            | DtaError::Request
            | DtaError::Sign(_)
            | DtaError::Random => Exit::Failed,
            _ => Exit::Refused,
        },
    }
}
