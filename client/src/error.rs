//! Errors between a customer and its D-TAs. Each names the D-TA, the cause and the remedy.

use std::time::Duration;

use crate::seen::{LogError, ResponseKeyError};
use mpin::{CombineError, DecodeError, ProofError, ShareMismatch};
use wire::api::{CommitmentHex, FieldError, IdentityHex, KeyVersion, PermitDate, Suite};
use wire::chunk_line::ChunkError;
use wire::keys::KeyError;
use wire::problem::Problem;
use wire::sealed::DoesNotOpen;
use wire::signature::{CertificateError, ResponseError};

/// A call failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// One D-TA did not give what it was asked for.
    #[error("D-TA {dta}")]
    Dta {
        /// Its name in `customer.toml`.
        dta: String,
        /// What happened.
        source: Box<DtaError>,
    },
    /// No such D-TA.
    #[error("no D-TA {name:?} is configured")]
    UnknownDta {
        /// The name asked for.
        name: String,
        /// The configured names.
        known: String,
    },
    /// Shares of different suites fit no common point.
    #[error("D-TA {first} uses suite {first_suite}, but D-TA {second} uses {second_suite}")]
    Suites {
        /// One D-TA.
        first: String,
        /// Its suite.
        first_suite: Suite,
        /// Another.
        second: String,
        /// Its suite.
        second_suite: Suite,
    },
    /// Only a customer can ask without a ticket.
    #[error("customer.toml names no `key_file`")]
    NoKey,
    /// A ticket says whose it is.
    #[error("D-TA {dta}: customer.toml does not say which customer this is there")]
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
    #[error("line {line} is no ticket: {reason}")]
    NotATicket {
        /// The line, from 1.
        line: usize,
        /// What is wrong.
        reason: String,
    },
    /// No such table.
    #[error("customer.toml has no table [together.{name}]")]
    UnknownTogether {
        /// The name asked for.
        name: String,
        /// The names there are.
        known: String,
    },
    /// Shares under keys that do not belong together open nothing.
    #[error("the master keys {keys} do not belong together, so their shares are not combined")]
    NotTogether {
        /// The keys, each with its D-TA.
        keys: String,
        /// The names of the tables that say what does.
        known: String,
    },
    /// The shares cannot be added.
    #[error("the shares cannot be combined")]
    Combine(#[from] CombineError),
    /// Permits of different D-TAs do not belong together.
    #[error("the permits of the D-TAs do not belong together")]
    Permits,
    /// One of them is given none.
    #[error("identity {identity} is revoked at D-TA {dta} from {from} on")]
    Revoked {
        /// The revoked identity.
        identity: IdentityHex,
        /// Where.
        dta: String,
        /// The first day without a permit.
        from: PermitDate,
    },
    /// TLS cannot be set up.
    #[error("TLS cannot be set up")]
    Tls(#[from] rustls::Error),
}

impl ClientError {
    /// What the user can do about this error.
    pub fn remedy(&self) -> Option<String> {
        match self {
            ClientError::Dta { source, .. } => source.remedy(),
            ClientError::UnknownDta { known, .. } => Some(format!("configured are: {known}")),
            ClientError::Suites { .. } => {
                Some("name master keys of one suite: `--key`, and the pins in customer.toml".into())
            }
            ClientError::UnknownTogether { known, .. } if !known.is_empty() => {
                Some(format!("there are: {known}"))
            }
            ClientError::UnknownTogether { .. } => Some("add it, or name a key with `--key`".into()),
            ClientError::NotTogether { known, .. } if !known.is_empty() => {
                Some(format!("name one of the tables with `--together`: {known}"))
            }
            ClientError::NotTogether { .. } => Some(
                "say in a [together.NAME] table of customer.toml which keys belong together, and name it".into(),
            ),
            ClientError::Combine(error) => error.remedy().map(str::to_owned),
            ClientError::NoKey => {
                Some("name the signing key in `key_file`; a device redeems a ticket instead".into())
            }
            ClientError::NoCustomerName { .. } => Some(
                "add `customer = \"NAME\"` to its [[dta]]: the name that the operators gave you".into(),
            ),
            ClientError::NoTicket { .. } => Some(
                "ask the customer for a ticket for each D-TA, or ask one with `--dta`".into(),
            ),
            ClientError::NotATicket { .. } => {
                Some("expected what `dta request ticket` prints, one ticket on each line".into())
            }
            ClientError::Revoked { .. } => {
                Some("ask for the others alone, or have its revocation lifted".into())
            }
            ClientError::Permits | ClientError::Tls(_) => None,
        }
    }

    /// The signed refusal or the unverified claim of a D-TA, if it was one.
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

/// What happened with one D-TA.
#[derive(Debug, thiserror::Error)]
pub enum DtaError {
    /// No TCP connection.
    #[error("cannot be reached")]
    Connect(#[source] std::io::Error),
    /// No TLS connection, or with a certificate that does not lead to the configured roots.
    #[error("the TLS handshake failed")]
    Tls(#[source] std::io::Error),
    /// The connection broke, or did not speak HTTP.
    #[error("the HTTP exchange failed")]
    Http(#[source] hyper::Error),
    /// It took too long.
    #[error("did not answer within {} seconds", .0.as_secs())]
    Timeout(Duration),
    /// The reply is longer than any reply can be.
    #[error("the reply is longer than {most} bytes")]
    TooLong {
        /// The limit.
        most: usize,
    },
    /// The request cannot be put into HTTP.
    #[error("the request cannot be sent to this URL")]
    Request,
    /// The request cannot be signed.
    #[error("the request cannot be signed")]
    Sign(#[source] KeyError),
    /// No random bytes.
    #[error("the system gave no random bytes")]
    Random,
    /// The reply has no valid signature, so anybody may have written it.
    #[error("{}", unverified(source, claim.as_ref()))]
    Unverified {
        /// What is wrong with the signature.
        source: ResponseError,
        /// Its status code.
        status: u16,
        /// What the reply claims, if it is a problem document.
        claim: Option<Problem>,
    },
    /// The response key is not certified by the pinned node key.
    #[error("its response key cannot be believed")]
    Certificate(#[from] CertificateError),
    /// The response key is older than one that was known, or cannot be kept.
    #[error(transparent)]
    ResponseKey(Box<ResponseKeyError>),
    /// Its audit log is not the one that was known, or cannot be.
    #[error(transparent)]
    Log(Box<LogError>),
    /// No response key: the authority is sealed.
    #[error("it is locked (sealed): it has no response key")]
    NoResponseKey,
    /// A signed refusal or failure.
    #[error("{0}")]
    Refused(Problem),
    /// A signed reply of another form than documented.
    #[error("its reply has not the documented form")]
    Form(#[from] FieldError),
    /// A signed reply that is sealed to another key, or for another request.
    #[error("its reply cannot be opened")]
    Sealed(#[from] DoesNotOpen),
    /// A signed reply with a status or media type that is neither a reply nor a problem.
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
    /// Another commitment than the pinned one.
    #[error("master key {key}: it names commitment {found}, not the pinned one")]
    OtherCommitment {
        /// The key version.
        key: KeyVersion,
        /// What it named.
        found: CommitmentHex,
    },
    /// The share is no point.
    #[error("the share is not a point of the right group")]
    Share(#[from] DecodeError),
    /// No proof, though one was asked for.
    #[error("the share comes without the proof that was asked for")]
    NoProof,
    /// The proof does not hold.
    #[error("the share does not belong to the pinned commitment of master key {key}")]
    Proof {
        /// The key version.
        key: KeyVersion,
        /// What is wrong.
        source: ProofError,
    },
    /// The proof of knowledge does not hold.
    #[error("it does not prove to know the secret behind its commitment of master key {key}")]
    Knowledge {
        /// The key version.
        key: KeyVersion,
        /// What is wrong.
        source: ProofError,
    },
    /// The server share does not belong to the commitment.
    #[error("the server share does not belong to the pinned commitment of master key {key}")]
    ServerShare {
        /// The key version.
        key: KeyVersion,
        /// What is wrong.
        source: ShareMismatch,
    },
    /// A reply in chunks ends before its end. What came before is good, and it can be gone on with.
    #[error("its reply was cut short: it ends before chunk {chunk} of {chunks}, counted from 0")]
    Cut {
        /// The chunk that did not come.
        chunk: u32,
        /// How many there are.
        chunks: u32,
        /// How it ended, if not in good order.
        source: Option<hyper::Error>,
    },
    /// A chunked reply ended early, with an unauthenticated reason.
    #[error(
        "its reply was cut short before chunk {chunk}; it says, without proof of being the D-TA, {claim}"
    )]
    Broken {
        /// The chunk that did not come.
        chunk: u32,
        /// The reason given.
        claim: Box<Problem>,
    },
    /// A chunk failed verification.
    #[error("a part of its reply cannot be believed")]
    Chunk(#[from] ChunkError),
    /// Not the permits that were asked for, in that order.
    #[error("its permits are not those that were asked for")]
    OtherPermits,
}

impl From<ResponseKeyError> for DtaError {
    fn from(error: ResponseKeyError) -> Self {
        DtaError::ResponseKey(Box::new(error))
    }
}

impl From<LogError> for DtaError {
    fn from(error: LogError) -> Self {
        DtaError::Log(Box::new(error))
    }
}

impl DtaError {
    /// What the user can do about this error.
    pub fn remedy(&self) -> Option<String> {
        let fixed = match self {
            DtaError::Log(error) => return Some(error.remedy()),
            DtaError::ResponseKey(error) => return Some(error.remedy()),
            DtaError::Refused(problem) => problem.remedy(),
            DtaError::Unverified {
                claim: Some(claim), ..
            } => claim.remedy(),
            DtaError::Unverified { source, .. } => source.remedy(),
            DtaError::Certificate(error) => error.remedy(),
            DtaError::Connect(_) | DtaError::Timeout(_) => {
                Some("check `url` in customer.toml, and that the D-TA runs")
            }
            DtaError::Cut { .. } => Some("ask again, from that chunk on"),
            DtaError::Broken { claim, .. } => claim.remedy(),
            DtaError::Chunk(_) => {
                Some("do not use it: something between you and the D-TA answered instead of it")
            }
            DtaError::Tls(_) => Some("check `url` and `ca_file` in customer.toml"),
            DtaError::NoResponseKey => Some("ask the operators to unlock it"),
            DtaError::NotPinned(_) => {
                Some("ask the operators for its suite and commitment and pin them in customer.toml")
            }
            DtaError::OtherCommitment { .. }
            | DtaError::Proof { .. }
            | DtaError::ServerShare { .. } => Some(
                "do not use the share; compare the pinned commitment with the operators: the key \
                 may have been rotated",
            ),
            DtaError::Knowledge { .. } => {
                Some("do not pin this commitment; tell the operators of the other D-TAs as well")
            }
            DtaError::Sign(error) => error.remedy(),
            _ => None,
        };
        fixed.map(str::to_owned)
    }
}

fn unverified(source: &ResponseError, claim: Option<&Problem>) -> String {
    match claim {
        // A locked D-TA has no key to sign with, and nothing is done on its word.
        Some(claim) if claim.kind() == wire::ProblemType::Sealed => {
            "is locked (sealed): nothing is issued until its holders unlock it".to_owned()
        }
        None if matches!(source, ResponseError::Stale { .. }) => {
            "the clocks differ too much to believe its reply".to_owned()
        }
        None => "its reply cannot be believed".to_owned(),
        Some(claim) => format!("says, without proof of being the D-TA, {claim}"),
    }
}
