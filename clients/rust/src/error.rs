//! Errors between a customer and its D-TAs. Each names the D-TA, the cause and the remedy.

use std::time::Duration;

use crate::failure::is_outage;
use crate::rollback_detection::{LogConsistencyError, ResponseKeyError};
use base::plural::pluralise;
use mpin::{CombineError, DecodeError, ProofError, ShareMismatch};
use wire::api::{CommitmentHex, FieldError, IdentityHex, KeyVersion, PermitDate, Suite};
use wire::chunk_line::ChunkError;
use wire::keys::KeyError;
use wire::problem::Problem;
use wire::sealed::ReplyDecryptionError;
use wire::signature::{CertificateError, ResponseError};

/// A call failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// A call to one D-TA failed.
    #[error("D-TA {dta}")]
    Dta {
        /// The D-TA's name in `customer.toml`.
        dta: String,
        /// The cause.
        source: Box<DtaError>,
    },
    /// No such D-TA.
    #[error("no D-TA named {name:?} is configured")]
    UnknownDta {
        /// The name asked for.
        name: String,
        /// The configured names.
        known: String,
    },
    /// Shares of different suites are multiples of different points, so they cannot be added.
    #[error("D-TA {first} uses suite {first_suite}, but D-TA {second} uses {second_suite}")]
    Suites {
        /// One D-TA.
        first: String,
        /// The first D-TA's suite.
        first_suite: Suite,
        /// A D-TA with a different suite.
        second: String,
        /// The second D-TA's suite.
        second_suite: Suite,
    },
    /// A request without a ticket needs the customer's signing key.
    #[error("customer.toml has no `key_file`")]
    NoKey,
    /// A ticket must name its customer.
    #[error("D-TA {dta}: customer.toml does not contain your customer name at this D-TA")]
    NoCustomerName {
        /// The D-TA's name.
        dta: String,
    },
    /// There must be one ticket for each D-TA that is asked.
    #[error("there is no ticket for D-TA {dta}")]
    NoTicket {
        /// The D-TA's name.
        dta: String,
    },
    /// The input is not a ticket.
    #[error("line {line} contains no ticket: {reason}")]
    NotATicket {
        /// The line number, counted from 1.
        line: usize,
        /// What is wrong.
        reason: String,
    },
    /// No such table.
    #[error("customer.toml has no table [together.{name}]")]
    UnknownTogether {
        /// The name asked for.
        name: String,
        /// The names of the existing tables.
        known: String,
    },
    /// A sum of shares under keys that do not belong together would be useless.
    #[error("cannot combine the shares: the master keys {keys} are not a configured combination")]
    NotTogether {
        /// The keys, each with its D-TA.
        keys: String,
        /// The names of the tables that list which keys belong together.
        known: String,
    },
    /// The shares cannot be added.
    #[error("cannot combine the shares")]
    Combine(#[from] CombineError),
    /// Permits of different D-TAs do not belong together.
    #[error("the D-TAs' time permits do not match each other")]
    Permits,
    /// One of the identities is revoked and gets no permits.
    #[error("identity {identity} is revoked at D-TA {dta} from {from} onwards")]
    Revoked {
        /// The revoked identity.
        identity: IdentityHex,
        /// The D-TA that revoked it.
        dta: String,
        /// The first day without a permit.
        from: PermitDate,
    },
    /// TLS cannot be set up.
    #[error("cannot set up TLS")]
    Tls(#[from] rustls::Error),
}

impl ClientError {
    /// What the user can do about this error.
    pub fn remedy(&self) -> Option<String> {
        match self {
            ClientError::Dta { source, .. } => source.remedy(),
            ClientError::UnknownDta { known, .. } => Some(format!("the configured D-TAs are: {known}")),
            ClientError::Suites { .. } => {
                Some("choose master keys of the same suite: check `--key` and the pins in customer.toml".into())
            }
            ClientError::UnknownTogether { known, .. } if !known.is_empty() => {
                Some(format!("the tables are: {known}"))
            }
            ClientError::UnknownTogether { .. } => Some("add the table, or choose a key with `--key`".into()),
            ClientError::NotTogether { known, .. } => {
                Some(format!("choose one of these tables with `--together`: {known}"))
            }
            ClientError::Combine(error) => error.remedy().map(str::to_owned),
            ClientError::NoKey => {
                Some("set `key_file` to your signing key; on a device, redeem a ticket instead".into())
            }
            ClientError::NoCustomerName { .. } => Some(
                "add `customer = \"NAME\"` to its [[dta]] table, with the name that the operators gave you".into(),
            ),
            ClientError::NoTicket { .. } => Some(
                "ask the customer for one ticket per D-TA, or choose a single D-TA with `--dta`".into(),
            ),
            ClientError::NotATicket { .. } => {
                Some("pass the output of `dta request ticket`, one ticket per line".into())
            }
            ClientError::Revoked { .. } => {
                Some("leave this identity out of the request, or have its revocation lifted".into())
            }
            ClientError::Permits | ClientError::Tls(_) => None,
        }
    }

    /// Whether a D-TA's log contradicts what it has shown before.
    pub fn is_a_contradiction(&self) -> bool {
        matches!(self, ClientError::Dta { source, .. } if matches!(&**source, DtaError::Log(error) if error.is_a_contradiction()))
    }

    /// Whether the D-TA has too many requests, either under this customer's keys or in total. An attacker with a stolen
    /// key could cause that.
    pub fn is_crowded_out(&self) -> bool {
        use wire::ProblemType::{Overloaded, RateLimited};
        (self.problem()).is_some_and(|problem| matches!(problem.kind(), RateLimited | Overloaded))
    }

    /// Whether the disk of `seen_dir` has no room for a D-TA's checkpoint.
    pub fn is_disk_full(&self) -> bool {
        let ClientError::Dta { source, .. } = self else {
            return false;
        };
        matches!(&**source, DtaError::Log(error) if error.is_disk_full())
    }

    /// Why a D-TA's log could not be read, without the D-TA's name.
    pub fn why_unread(&self) -> String {
        match self {
            ClientError::Dta { source, .. } if self.is_crowded_out() => format!(
                "{source}; if your own programs do not send that many requests, somebody else has your signing key"
            ),
            ClientError::Dta { source, .. } => {
                crate::rollback_detection::describe_log_failure(source)
            }
            other => base::error::error_chain(other),
        }
    }

    /// The problem that a D-TA returned, if any, whether signed or not.
    pub fn problem(&self) -> Option<&Problem> {
        let ClientError::Dta { source, .. } = self else {
            return None;
        };
        match &**source {
            DtaError::Refused(problem) => Some(problem),
            DtaError::Unverified { claim, .. } => claim.as_ref(),
            _ => None,
        }
    }
}

/// Why a call to one D-TA failed.
#[derive(Debug, thiserror::Error)]
pub enum DtaError {
    /// No TCP connection.
    #[error("cannot be reached")]
    Connect(#[source] std::io::Error),
    /// The TLS handshake failed, or the certificate does not chain to the configured roots.
    #[error("the TLS handshake failed")]
    Tls(#[source] std::io::Error),
    /// The connection broke, or the peer did not speak HTTP.
    #[error("the HTTP exchange failed")]
    Http(#[source] hyper::Error),
    /// The call timed out.
    #[error("{}", describe_timeout(*.0))]
    Timeout(Duration),
    /// The reply exceeds the size limit.
    #[error("the reply is longer than {most} bytes")]
    TooLong {
        /// The limit.
        most: usize,
    },
    /// The request cannot be encoded as HTTP.
    #[error("cannot send the request to this URL")]
    Request,
    /// The request cannot be signed.
    #[error("cannot sign the request")]
    Sign(#[source] KeyError),
    /// No random bytes.
    #[error("cannot get random bytes from the system")]
    Random,
    /// The reply has no valid signature, so anybody may have written it.
    #[error("{}", describe_unverified(source, *status, claim.as_ref()))]
    Unverified {
        /// What is wrong with the signature.
        source: ResponseError,
        /// The reply's status code.
        status: u16,
        /// What the reply claims, if it is a problem document.
        claim: Option<Problem>,
    },
    /// The response key is not certified by the pinned node key.
    #[error("its response key cannot be trusted")]
    Certificate(#[from] CertificateError),
    /// The response key is older than one seen before, or cannot be saved.
    #[error(transparent)]
    ResponseKey(Box<ResponseKeyError>),
    /// The audit checkpoint is invalid, conflicts with an earlier one, or cannot be saved.
    #[error(transparent)]
    Log(Box<LogConsistencyError>),
    /// No response key: the authority is sealed.
    #[error("it is locked (sealed): it has no response key")]
    NoResponseKey,
    /// A signed refusal or failure.
    #[error("{0}")]
    Refused(Problem),
    /// A signed reply that does not have the documented form, or that has `part` though there is no group.
    #[error("{}", describe_malformed(.0))]
    Form(#[from] FieldError),
    /// A signed reply that is sealed to another key, or for another request.
    #[error("its reply cannot be decrypted")]
    Sealed(#[from] ReplyDecryptionError),
    /// A signed reply whose status or media type indicates neither a success nor a problem.
    #[error("its reply has status {status} and type {content_type:?}")]
    Status {
        /// The status code.
        status: u16,
        /// The media type.
        content_type: String,
    },
    /// A key version without a pin.
    #[error("its master key {0} is not pinned")]
    NotPinned(KeyVersion),
    /// The commitment differs from the pinned one.
    #[error("master key {key}: the reply has commitment {found}, which is not the pinned one")]
    OtherCommitment {
        /// The key version.
        key: KeyVersion,
        /// The commitment in the reply.
        found: CommitmentHex,
    },
    /// The share is not a valid point.
    #[error("the share is not a point in the expected group")]
    Share(#[from] DecodeError),
    /// The requested proof is missing.
    #[error("the share arrived without the requested proof")]
    NoProof,
    /// The share's proof is invalid.
    #[error("the share does not match the pinned commitment of master key {key}")]
    Proof {
        /// The key version.
        key: KeyVersion,
        /// What is wrong.
        source: ProofError,
    },
    /// The proof of knowledge is invalid.
    #[error(
        "it failed to prove that it knows the secret behind the commitment of master key {key}"
    )]
    Knowledge {
        /// The key version.
        key: KeyVersion,
        /// What is wrong.
        source: ProofError,
    },
    /// The server share does not match the commitment.
    #[error("the server share does not match the pinned commitment of master key {key}")]
    ServerShare {
        /// The key version.
        key: KeyVersion,
        /// What is wrong.
        source: ShareMismatch,
    },
    /// A chunked reply ended early. The chunks received so far are valid, and the caller can resume after them.
    #[error("its reply was cut short before chunk {chunk} of {chunks} (counting from 0)")]
    Cut {
        /// The first missing chunk.
        chunk: u32,
        /// The total number of chunks.
        chunks: u32,
        /// The HTTP error, if the body did not end cleanly.
        source: Option<hyper::Error>,
    },
    /// A chunked reply ended early, with an unauthenticated reason.
    #[error(
        "its reply was cut short before chunk {chunk}, with this unauthenticated reason: {claim}"
    )]
    Broken {
        /// The first missing chunk.
        chunk: u32,
        /// The reason given.
        claim: Box<Problem>,
    },
    /// A chunk failed verification.
    #[error("a chunk of its reply failed verification")]
    Chunk(#[from] ChunkError),
    /// The permits differ from the requested ones, or are in the wrong order.
    #[error("its time permits do not match the request")]
    OtherPermits,
}

impl From<ResponseKeyError> for DtaError {
    fn from(error: ResponseKeyError) -> Self {
        DtaError::ResponseKey(Box::new(error))
    }
}

impl From<LogConsistencyError> for DtaError {
    fn from(error: LogConsistencyError) -> Self {
        DtaError::Log(Box::new(error))
    }
}

/// The member of a reply that marks its key as a threshold share.
const THRESHOLD_SHARE_FIELD: &str = "part";

impl DtaError {
    /// The error for a key that is a threshold share, but whose shares were about to be added. Customers' programs
    /// match on every variant, so this error has no variant of its own.
    pub fn stray_part(key: KeyVersion) -> Self {
        DtaError::Form(FieldError {
            field: THRESHOLD_SHARE_FIELD.to_owned(),
            reason: format!("master key {key} is one party's threshold share of a group's key"),
        })
    }

    /// Whether a proxy or load balancer has answered that it cannot serve the request now. Its reply is
    /// [`Unverified`](Self::Unverified), but means no more than a failed connection does.
    pub fn is_balancer_outage(&self) -> bool {
        matches!(self, DtaError::Unverified { status, claim: None, .. } if is_outage(*status))
    }

    /// What the user can do about this error.
    pub fn remedy(&self) -> Option<String> {
        let fixed = match self {
            DtaError::Log(error) => return Some(error.remedy()),
            DtaError::ResponseKey(error) => return Some(error.remedy()),
            DtaError::Refused(problem) => problem.remedy(),
            DtaError::Form(error) if error.field == THRESHOLD_SHARE_FIELD => Some(
                "use the customer.toml that `dta request split` wrote, including [group] and each D-TA's `number`",
            ),
            DtaError::Unverified {
                claim: Some(claim), ..
            } => claim.remedy(),
            _ if self.is_balancer_outage() => {
                Some("try again later; if the outage lasts, tell the D-TA's operators")
            }
            DtaError::Unverified {
                source: ResponseError::Unsigned,
                status: 300..,
                ..
            } => Some(
                "check the D-TA's URL, and ask its operators whether a firewall or load balancer refuses your requests",
            ),
            DtaError::Unverified { source, .. } => source.remedy(),
            DtaError::Certificate(error) => error.remedy(),
            DtaError::Connect(_) | DtaError::Timeout(_) => {
                Some("check `url` in customer.toml, and that the D-TA is running")
            }
            DtaError::Cut { .. } => Some("repeat the request, starting at that chunk"),
            DtaError::Broken { claim, .. } => claim.remedy(),
            DtaError::Chunk(_) => Some(
                "do not use the reply: something between you and the D-TA answered in its place",
            ),
            DtaError::Tls(_) => Some("check `url` and `ca_file` in customer.toml"),
            DtaError::NoResponseKey => Some("ask the operators to unlock it"),
            DtaError::NotPinned(_) => Some(
                "ask the operators for the key's suite and commitment, then pin them in customer.toml",
            ),
            DtaError::OtherCommitment { .. }
            | DtaError::Proof { .. }
            | DtaError::ServerShare { .. } => Some(
                "do not use the share; check the pinned commitment with the operators: the key may have been rotated",
            ),
            DtaError::Knowledge { .. } => {
                Some("do not pin this commitment, and warn the operators of the other D-TAs too")
            }
            DtaError::Sign(error) => error.remedy(),
            _ => None,
        };
        fixed.map(str::to_owned)
    }
}

fn describe_timeout(waited: Duration) -> String {
    match waited.as_secs() {
        0 => "has not answered yet".to_owned(),
        seconds => format!("did not answer within {}", pluralise(seconds, "second")),
    }
}

fn describe_malformed(error: &FieldError) -> &'static str {
    match error.field.as_str() {
        THRESHOLD_SHARE_FIELD => "it is a member of a group, but customer.toml has no [group]",
        _ => "its reply does not have the documented form",
    }
}

fn describe_unverified(source: &ResponseError, status: u16, claim: Option<&Problem>) -> String {
    match claim {
        // A sealed D-TA has no key to sign with. We only report this claim and never act on it.
        Some(claim) if claim.kind() == wire::ProblemType::Sealed => {
            "is locked (sealed): nothing is issued until its holders unlock it".to_owned()
        }
        None if is_outage(status) => {
            format!("is unavailable: a proxy or load balancer answered with status {status}")
        }
        None if status >= 300 && *source == ResponseError::Unsigned => {
            format!("a firewall or another web server answered with status {status}")
        }
        None if matches!(source, ResponseError::Stale { .. }) => {
            "its reply cannot be trusted because the clocks differ too much".to_owned()
        }
        None => "its reply cannot be trusted".to_owned(),
        Some(claim) => format!("an unauthenticated reply says: {claim}"),
    }
}
