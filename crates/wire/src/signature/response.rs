//! Signing and verifying responses.
//!
//! The response key's signature covers `@status content-digest content-type dta-checkpoint`. With `;req`, it also
//! covers the request's `@method @path signature`, or only `@method @path` if the request is unsigned. For a request
//! with a ticket, the field `dta-ticket-digest` replaces the request's `signature`, and holds the digest of the ticket
//! and body. So nobody can answer one request with another's reply.
//!
//! The parameters are `created keyid alg tag`. Every response from a D-TA has a body, including problems.
//!
//! `dta-checkpoint` is the audit log's latest checkpoint, a note signed by the node key, as a byte sequence (RFC 8941,
//! `:base64:`). This module does not interpret it. The response signature covers it, so nobody on the path can
//! substitute an older one.

use std::borrow::Cow;

use super::base::{signature_base, single_field};
use super::request_profile::{CONTENT_DIGEST, CONTENT_TYPE, SIGNATURE, SIGNATURE_INPUT};
use super::structured_fields::{
    BareItem, CoveredComponent, SignatureInput, parse_bytes, parse_bytes_member, serialize_bytes,
    serialize_bytes_member,
};
use super::{RESPONSE_TAG, SKEW_SECONDS, WINDOW_SECONDS, content_digest, sha256};
use crate::keys::{KeyError, SigningKey, VerifyingKey};
use crate::ticket::{TICKET_DIGEST, TicketDigest};

/// The request that a response answers.
#[derive(Clone, Copy, Debug)]
pub struct RequestBinding<'a> {
    /// The request's method.
    pub method: &'a str,
    /// The request's path.
    pub path: &'a str,
    /// The credential that authorised the request.
    pub credential: RequestCredential<'a>,
}

/// The credential sent with a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestCredential<'a> {
    /// No credential.
    None,
    /// A signature: the value of its `Signature` field.
    Signature(&'a str),
    /// A ticket: the digest of ticket and body.
    Ticket(TicketDigest),
}

impl<'a> RequestCredential<'a> {
    /// The credential for a request with this `Signature` field, or with none.
    pub fn from_signature(field: Option<&'a str>) -> RequestCredential<'a> {
        field.map_or(RequestCredential::None, RequestCredential::Signature)
    }
}

/// A response as it was received.
#[derive(Clone, Debug)]
pub struct ResponseParts<'a> {
    /// The status code.
    pub status: u16,
    /// Every header field line, in order; names in any case.
    pub headers: Vec<(&'a str, &'a [u8])>,
}

/// A response with a valid signature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifiedResponse {
    /// When it was signed, by the D-TA's clock: seconds since 1970.
    pub created: u64,
    /// The media type of the body.
    pub content_type: String,
    /// The signed note of the audit log's latest checkpoint, as the D-TA sent it: not verified.
    pub checkpoint: String,
}

/// A response to sign.
#[derive(Clone, Copy, Debug)]
pub struct ResponseToSign<'a> {
    /// The status code.
    pub status: u16,
    /// The media type of the body.
    pub content_type: &'a str,
    /// The body.
    pub body: &'a [u8],
    /// Now: seconds since 1970.
    pub created: u64,
    /// The signed note of the audit log's latest checkpoint.
    pub checkpoint: &'a str,
}

/// The parts of the response itself that the signature covers.
struct CoveredResponseParts<'a> {
    status: u16,
    digest: &'a str,
    content_type: &'a str,
    checkpoint: &'a str,
}

/// Signs a response. Returns the header fields to send with it, including `content-type` and `content-digest`, with
/// lower-case names.
///
/// # Errors
/// [`KeyError::Library`] if signing fails.
pub fn sign_response(
    response: &ResponseToSign<'_>,
    request: &RequestBinding<'_>,
    key: &SigningKey,
) -> Result<Vec<(&'static str, String)>, KeyError> {
    let digest = content_digest(response.body);
    let text = |value| BareItem::Text(Cow::Borrowed(value));
    let created = i64::try_from(response.created).unwrap_or(i64::MAX);
    let input = SignatureInput {
        label: LABEL,
        components: required_components(request),
        parameters: vec![
            ("created", BareItem::Integer(created)),
            ("keyid", text(key.keyid())),
            ("alg", text(key.verifying_key().algorithm().as_str())),
            ("tag", text(RESPONSE_TAG)),
        ],
    };

    let checkpoint = serialize_bytes(response.checkpoint.as_bytes());
    let covered = CoveredResponseParts {
        status: response.status,
        digest: &digest,
        content_type: response.content_type,
        checkpoint: &checkpoint,
    };
    let base = build_base(&input, request, &covered)
        .expect("every component of the profile has a value here");
    let signature = key.sign(base.as_bytes())?;

    let mut fields = vec![
        (CONTENT_TYPE, response.content_type.to_owned()),
        (CONTENT_DIGEST, digest),
        (SIGNATURE_INPUT, input.serialize()),
        (SIGNATURE, serialize_bytes_member(LABEL, &signature)),
        (CHECKPOINT_HEADER, checkpoint),
    ];
    if let RequestCredential::Ticket(digest) = request.credential {
        fields.push((TICKET_DIGEST, digest.field()));
    }
    Ok(fields)
}

/// Verifies a response against the request that it claims to answer.
///
/// # Errors
/// [`ResponseError`] says what is wrong. [`ResponseError::OtherKey`] may mean that the authority was unlocked again.
/// The caller should then refetch the certificate once.
pub fn verify_response(
    parts: &ResponseParts<'_>,
    body: &[u8],
    request: &RequestBinding<'_>,
    key: &VerifyingKey,
    now_unix: u64,
) -> Result<VerifiedResponse, ResponseError> {
    let field = |name| single_field(&parts.headers, name).map_err(ResponseError::Malformed);
    let (Some(input), Some(signature)) = (field(SIGNATURE_INPUT)?, field(SIGNATURE)?) else {
        return Err(ResponseError::Unsigned);
    };

    let unreadable =
        |error: super::structured_fields::StructuredFieldError| ResponseError::Malformed(error.0);
    let input = SignatureInput::parse(input).map_err(unreadable)?;
    let (label, signature) = parse_bytes_member(signature).map_err(unreadable)?;

    let mut covered = input.components.clone();
    let mut required = required_components(request);
    covered.sort_by_key(CoveredComponent::serialize);
    required.sort_by_key(CoveredComponent::serialize);
    if label != input.label || covered != required {
        return Err(ResponseError::Coverage);
    }
    let created = check_parameters(&input.parameters, key)?;

    let missing = |name: &str| ResponseError::Malformed(format!("`{name}` is missing"));
    let digest = field(CONTENT_DIGEST)?.ok_or_else(|| missing(CONTENT_DIGEST))?;
    let content_type = field(CONTENT_TYPE)?.ok_or_else(|| missing(CONTENT_TYPE))?;
    let checkpoint = field(CHECKPOINT_HEADER)?.ok_or_else(|| missing(CHECKPOINT_HEADER))?;

    let (algorithm, claimed) = parse_bytes_member(digest).map_err(unreadable)?;
    if algorithm != "sha-256" || claimed != sha256(body) {
        return Err(ResponseError::Digest);
    }

    let covered = CoveredResponseParts {
        status: parts.status,
        digest,
        content_type,
        checkpoint,
    };
    let base = build_base(&input, request, &covered).ok_or(ResponseError::Coverage)?;
    key.verify(base.as_bytes(), &signature)
        .map_err(|_| ResponseError::BadSignature)?;

    if created.abs_diff(now_unix) > WINDOW_SECONDS + SKEW_SECONDS {
        return Err(ResponseError::Stale {
            created,
            now: now_unix,
        });
    }

    let note = parse_bytes(checkpoint).map_err(unreadable)?;
    let checkpoint = String::from_utf8(note)
        .map_err(|_| ResponseError::Malformed(format!("`{CHECKPOINT_HEADER}` is not UTF-8")))?;
    Ok(VerifiedResponse {
        created,
        content_type: content_type.to_owned(),
        checkpoint,
    })
}

/// Why a response failed verification.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ResponseError {
    /// No signature at all.
    #[error("the response is not signed")]
    Unsigned,
    /// A field cannot be read.
    #[error("the response's signature cannot be read: {0}")]
    Malformed(String),
    /// The signature does not have exactly the profile's components and parameters.
    #[error(
        "the response's signature does not cover the required parts of the response and this request"
    )]
    Coverage,
    /// Signed by a key other than the certified one.
    #[error("the response is signed by key {found}, not by the certified response key {expected}")]
    OtherKey {
        /// The `keyid` of the certified key.
        expected: String,
        /// The `keyid` that the response names.
        found: String,
    },
    /// The body does not match the signed digest.
    #[error("the response's body does not match its signed digest")]
    Digest,
    /// The signature is invalid: the response was forged or altered, or answers another request.
    #[error(
        "the response's signature is invalid: the response was altered or answers another request"
    )]
    BadSignature,
    /// Signed too long ago, or in the future.
    #[error("this machine's clock is {} s {} the D-TA's: the response was signed at {created}, but it is {now} here",
        now.abs_diff(*created),
        if now > created { "ahead of" } else { "behind" })]
    Stale {
        /// When it was signed.
        created: u64,
        /// When it arrived.
        now: u64,
    },
}

impl ResponseError {
    /// What the user can do about this error.
    pub fn remedy(&self) -> Option<&'static str> {
        Some(match self {
            ResponseError::Stale { .. } => {
                "check your clock; it may differ from the D-TA's by at most 5 s"
            }
            ResponseError::OtherKey { .. } => {
                "try again; the authority may have been unlocked again in the meantime"
            }
            _ => "do not use the reply, because it came from an intermediary and not from the D-TA",
        })
    }
}

const LABEL: &str = "dta";

/// The field with the audit log's latest checkpoint.
pub const CHECKPOINT_HEADER: &str = "dta-checkpoint";

fn required_components(request: &RequestBinding<'_>) -> Vec<CoveredComponent<'static>> {
    let mut components: Vec<_> = ["@status", CONTENT_DIGEST, CONTENT_TYPE, CHECKPOINT_HEADER]
        .map(CoveredComponent::plain)
        .into();
    components.extend(["@method", "@path"].map(CoveredComponent::from_request));
    match request.credential {
        RequestCredential::None => {}
        RequestCredential::Signature(_) => {
            components.push(CoveredComponent::from_request(SIGNATURE))
        }
        RequestCredential::Ticket(_) => components.push(CoveredComponent::plain(TICKET_DIGEST)),
    }
    components
}

fn build_base(
    input: &SignatureInput<'_>,
    request: &RequestBinding<'_>,
    covered: &CoveredResponseParts<'_>,
) -> Option<String> {
    signature_base(input, |component| {
        let of_request = !component.parameters.is_empty();
        Some(match (&*component.name, of_request) {
            // Take the digest from the request, never from the response's own field.
            (TICKET_DIGEST, false) => match request.credential {
                RequestCredential::Ticket(digest) => Cow::from(digest.field()),
                _ => return None,
            },
            ("@status", false) => Cow::from(covered.status.to_string()),
            (CONTENT_DIGEST, false) => Cow::from(covered.digest),
            (CONTENT_TYPE, false) => Cow::from(covered.content_type),
            (CHECKPOINT_HEADER, false) => Cow::from(covered.checkpoint),
            ("@method", true) => Cow::from(request.method),
            ("@path", true) => Cow::from(request.path),
            (SIGNATURE, true) => match request.credential {
                RequestCredential::Signature(field) => Cow::from(field),
                _ => return None,
            },
            _ => return None,
        })
    })
    .ok()
}

/// Checks that the parameters are exactly the profile's and name this key. Returns `created`.
fn check_parameters(
    parameters: &[(&str, BareItem<'_>)],
    key: &VerifyingKey,
) -> Result<u64, ResponseError> {
    let mut names: Vec<_> = parameters.iter().map(|(name, _)| *name).collect();
    names.sort_unstable();
    if names != ["alg", "created", "keyid", "tag"] {
        return Err(ResponseError::Coverage);
    }

    let mut created = None;
    for (name, value) in parameters {
        match (*name, value) {
            ("created", BareItem::Integer(seconds)) => created = u64::try_from(*seconds).ok(),
            ("tag", BareItem::Text(tag)) if tag == RESPONSE_TAG => {}
            ("keyid", BareItem::Text(found)) if *found != key.keyid() => {
                return Err(ResponseError::OtherKey {
                    expected: key.keyid(),
                    found: found.to_string(),
                });
            }
            ("keyid", BareItem::Text(_)) => {}
            ("alg", BareItem::Text(alg)) if alg == key.algorithm().as_str() => {}
            _ => return Err(ResponseError::Coverage),
        }
    }

    created.ok_or(ResponseError::Coverage)
}
