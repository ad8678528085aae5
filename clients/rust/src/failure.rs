//! Maps a failed request to an exit code, for the program's own commands.

use base::error::{conflict, error_chain};
use base::{Error, ExitKind};
use wire::ProblemType;

use crate::config::ConfigError;
use crate::{
    ClientError, DtaAnswer, DtaError, LogConsistencyError, MAX_SYNCED, RevocationSyncReport,
};

/// A failed call whose message is replaced. People see only the new message, but a program can still examine the call.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct RewordedCallError {
    pub message: String,
    pub call: ClientError,
}

/// A configuration that cannot be used.
pub fn from_config_error(error: ConfigError) -> Error {
    let remedy = error.remedy();
    Error::new(ExitKind::Usage, error).with_remedy(remedy)
}

/// A call that failed.
pub fn from_client_error(error: ClientError) -> Error {
    let remedy = match error.problem().map(|problem| problem.kind()) {
        Some(ProblemType::KeyUnknown) => Some(
            "`dta request key` lists the keys in service; after a split, use the new customer.toml; after a rotation, pin the new key, and remove the retired one".into(),
        ),
        _ => error.remedy(),
    };

    let exit = exit_code(&error);
    match &error {
        ClientError::Dta { source, .. } if cannot_be_signed(source) => {
            let message = format!("{error} {source}");
            Error::new(
                exit,
                RewordedCallError {
                    message,
                    call: error,
                },
            )
        }
        _ => Error::new(exit, error),
    }
    .with_remedy(remedy)
}

/// The answers of the D-TAs that succeeded, and the first failure.
pub fn partition_answers<T>(answers: Vec<DtaAnswer<T>>) -> (Vec<(String, T)>, Option<ClientError>) {
    let mut done = Vec::new();
    let mut first = None;
    for (dta, answer) in answers {
        match answer {
            Ok(answer) => done.push((dta, answer)),
            Err(error) => first = first.or(Some(error)),
        }
    }
    (done, first)
}

/// Fails unless, after this sync, every D-TA has all the revocations that any lists.
pub fn ensure_synced(
    answers: Vec<DtaAnswer<RevocationSyncReport>>,
) -> Result<Vec<(String, RevocationSyncReport)>, Error> {
    let (done, error) = partition_answers(answers);
    if done.iter().any(|(_, synced)| synced.withheld > 0) {
        let left_out = done
            .iter()
            .filter(|(_, synced)| synced.is_left_out)
            .map(|(dta, _)| dta.as_str());
        let left_out = Vec::from_iter(left_out).join(" and ");
        return Err(conflict(format!("the lists have more than {MAX_SYNCED} revocations together, so the list of {left_out} was not synchronised"))
            .remedy_is("one D-TA may be reporting false revocations: compare the lists with `dta request revocations`; if \
                they are right, pass --force"));
    }

    error.map_or(Ok(done), |error| Err(from_client_error(error)))
}

/// A failed call and its causes on one line, for a status or a log.
pub fn describe(error: &ClientError) -> String {
    match error {
        ClientError::Dta { source, .. } => format!("{error}: {}", describe_cause(source)),
        _ => error_chain(error),
    }
}

pub(crate) fn describe_cause(error: &DtaError) -> String {
    match cannot_be_signed(error) {
        true => error.to_string(),
        false => error_chain(error),
    }
}

/// Neither a sealed D-TA nor a load balancer can sign its reply. Naming the missing signature would suggest an attack.
fn cannot_be_signed(error: &DtaError) -> bool {
    match error {
        DtaError::Unverified {
            claim: Some(claim), ..
        } => claim.kind() == ProblemType::Sealed,
        _ => error.is_balancer_outage(),
    }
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

fn exit_code(error: &ClientError) -> ExitKind {
    if let Some(problem) = error.problem() {
        return match problem.kind() {
            ProblemType::Sealed => ExitKind::Sealed,
            ProblemType::HsmUnavailable => ExitKind::Hsm,
            ProblemType::AuditUnavailable => ExitKind::AuditBlocked,
            kind if kind.is_failure() => ExitKind::Failed,
            _ => ExitKind::Refused,
        };
    }

    match error {
        ClientError::UnknownDta { .. }
        | ClientError::UnknownTogether { .. }
        | ClientError::NoKey
        | ClientError::NoCustomerName { .. }
        | ClientError::NoTicket { .. }
        | ClientError::NotATicket { .. } => ExitKind::Usage,
        ClientError::Tls(_) => ExitKind::Failed,
        ClientError::Suites { .. }
        | ClientError::NotTogether { .. }
        | ClientError::Combine(_)
        | ClientError::Revoked { .. }
        | ClientError::Permits => ExitKind::Refused,
        ClientError::Dta { source, .. } => match &**source {
            DtaError::NoResponseKey => ExitKind::Sealed,
            DtaError::Log(error) if matches!(**error, LogConsistencyError::Keep { .. }) => {
                ExitKind::Failed
            }
            _ if source.is_balancer_outage() => ExitKind::Failed,
            DtaError::Connect(_)
            | DtaError::Tls(_)
            | DtaError::Http(_)
            | DtaError::Timeout(_)
            | DtaError::Cut { .. }
            | DtaError::Broken { .. }
            | DtaError::TooLong { .. }
            | DtaError::Request
            | DtaError::Sign(_)
            | DtaError::Random => ExitKind::Failed,
            _ => ExitKind::Refused,
        },
    }
}
