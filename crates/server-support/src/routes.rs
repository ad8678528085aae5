//! Maps methods and paths to API calls. Proxy and authority share this table.

use hyper::Method;
use wire::api::{
    AUTHORITY_PATH, CLIENT_SHARES_PATH, LIFT_PATH, LOG_ENTRIES_PATH, LOG_PATH, MAX_BODY,
    MAX_TIME_PERMITS_BODY, REVOCATIONS_PATH, SERVER_SHARES_PATH, SPLITS_PATH, TIME_PERMITS_PATH,
};
use wire::signature::RequestParts;
use wire::ticket::{TicketOperation, raw_ticket};
use wire::{Problem, ProblemType};

/// A call of `/v1`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ApiCall {
    /// `POST /v1/client-shares`
    ClientShare,
    /// `POST /v1/server-shares`
    ServerShare,
    /// `POST /v1/time-permits`
    TimePermits,
    /// `POST /v1/revocations`
    Revoke,
    /// `GET /v1/revocations`
    Revocations,
    /// `POST /v1/revocations/lift`
    Lift,
    /// `POST /v1/splits`
    Split,
    /// `GET /v1/authority`
    Authority,
    /// `GET /v1/log`
    Log,
    /// `GET /v1/log/entries`
    LogEntries,
}

/// The credential that a request presents, before it is verified.
#[derive(Clone, Copy)]
pub enum ClaimedCredential<'a> {
    /// A signature, or nothing at all.
    Signature,
    Ticket(&'a [u8]),
    /// A ticket on a call that does not accept tickets.
    StrayTicket,
}

impl ApiCall {
    /// Whether the call asks for a share or for permits.
    pub fn issues(self) -> bool {
        matches!(
            self,
            Self::ClientShare | Self::ServerShare | Self::TimePermits
        )
    }

    /// Decides between ticket and signature. Proxy and authority both use this, so they cannot disagree.
    pub fn claimed_credential<'a>(self, request: &RequestParts<'a>) -> ClaimedCredential<'a> {
        match (raw_ticket(request), self.ticket_operation()) {
            (None, _) => ClaimedCredential::Signature,
            (Some(ticket), Some(_)) => ClaimedCredential::Ticket(ticket),
            (Some(_), None) => ClaimedCredential::StrayTicket,
        }
    }

    pub const ALL: [ApiCall; 10] = [
        ApiCall::ClientShare,
        ApiCall::ServerShare,
        ApiCall::TimePermits,
        ApiCall::Revoke,
        ApiCall::Revocations,
        ApiCall::Lift,
        ApiCall::Split,
        ApiCall::Authority,
        ApiCall::Log,
        ApiCall::LogEntries,
    ];

    /// The call at this method and path.
    ///
    /// # Errors
    /// `not-found` for an unknown path, `method-not-allowed` for a known one with another method.
    pub fn find(method: &Method, path: &str) -> Result<ApiCall, Problem> {
        let method = if method == Method::HEAD {
            &Method::GET
        } else {
            method
        };

        let at_path = Self::ALL.into_iter().filter(|call| call.path() == path);
        if let Some(call) = at_path.clone().find(|call| call.method() == *method) {
            return Ok(call);
        }

        let allow: Vec<_> = at_path
            .map(|call| {
                if call.method() == Method::GET {
                    "GET, HEAD"
                } else {
                    "POST"
                }
            })
            .collect();
        if allow.is_empty() {
            return Err(Problem::new(
                ProblemType::NotFound,
                "there is nothing at this path",
            ));
        }

        let detail = format!("{path} accepts only {}", allow.join(", "));
        Err(Problem::new(ProblemType::MethodNotAllowed, detail)
            .with("allow", allow.join(", ").into()))
    }

    /// The maximum body length, in bytes.
    pub fn body_limit(self) -> usize {
        match self {
            Self::ClientShare | Self::ServerShare | Self::Revoke | Self::Lift | Self::Split => {
                MAX_BODY
            }
            Self::TimePermits => MAX_TIME_PERMITS_BODY,
            Self::Revocations | Self::Authority | Self::Log | Self::LogEntries => 0,
        }
    }

    /// Whether the call is refused without a signature or a ticket.
    pub fn needs_signature(self) -> bool {
        !matches!(self, Self::Authority | Self::Log)
    }

    /// The operation that a ticket must name for this call. `None` if the call takes no tickets.
    pub fn ticket_operation(self) -> Option<TicketOperation> {
        match self {
            Self::ClientShare => Some(TicketOperation::ClientShare),
            Self::TimePermits => Some(TicketOperation::TimePermit),
            Self::ServerShare
            | Self::Authority
            | Self::Revoke
            | Self::Revocations
            | Self::Lift
            | Self::Split
            | Self::Log
            | Self::LogEntries => None,
        }
    }

    /// The name in audit entries.
    pub fn operation(self) -> &'static str {
        match self {
            Self::ClientShare => "client-share",
            Self::ServerShare => "server-share",
            Self::TimePermits => "time-permits",
            Self::Revoke => "revoke",
            Self::Revocations => "revocations",
            Self::Lift => "lift",
            Self::Split => "split",
            Self::Authority => "authority",
            Self::Log => "log",
            Self::LogEntries => "log-entries",
        }
    }

    pub fn path(self) -> &'static str {
        match self {
            Self::ClientShare => CLIENT_SHARES_PATH,
            Self::ServerShare => SERVER_SHARES_PATH,
            Self::TimePermits => TIME_PERMITS_PATH,
            Self::Revoke | Self::Revocations => REVOCATIONS_PATH,
            Self::Lift => LIFT_PATH,
            Self::Split => SPLITS_PATH,
            Self::Authority => AUTHORITY_PATH,
            Self::Log => LOG_PATH,
            Self::LogEntries => LOG_ENTRIES_PATH,
        }
    }

    pub fn method(self) -> Method {
        match self {
            Self::Revocations | Self::Authority | Self::Log | Self::LogEntries => Method::GET,
            Self::ClientShare
            | Self::ServerShare
            | Self::TimePermits
            | Self::Revoke
            | Self::Lift
            | Self::Split => Method::POST,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_call_is_found_at_its_method_and_path() {
        for call in ApiCall::ALL {
            assert_eq!(ApiCall::find(&call.method(), call.path()).unwrap(), call);
        }
    }

    #[test]
    fn unknown_paths_and_wrong_methods_are_told_apart() {
        for path in [
            "/",
            "/v1",
            "/v1/client-shares/",
            "/V1/client-shares",
            "/internal/v1/registry",
        ] {
            let problem = ApiCall::find(&Method::POST, path).unwrap_err();
            assert_eq!(problem.kind(), ProblemType::NotFound, "{path}");
        }
        let problem = ApiCall::find(&Method::GET, "/v1/client-shares").unwrap_err();
        assert_eq!(problem.kind(), ProblemType::MethodNotAllowed);
        assert_eq!(problem.detail(), "/v1/client-shares accepts only POST");
        let problem = ApiCall::find(&Method::PUT, "/v1/revocations").unwrap_err();
        assert_eq!(
            problem.detail(),
            "/v1/revocations accepts only POST, GET, HEAD"
        );
        assert_eq!(problem.extension("allow").unwrap(), "POST, GET, HEAD");
    }
}
