//! Every reason for which a D-TA does not do what it was asked: its name, its HTTP status, and what to do.

use std::fmt;

/// Every reason for a refusal or a failure. The list is closed: clients may match on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum ProblemType {
    /// The authority has not been unlocked.
    Sealed,
    /// The HSM does not answer, or not with the right key.
    HsmUnavailable,
    /// The audit log cannot be written, so nothing is issued.
    AuditUnavailable,
    /// Too much work at once.
    Overloaded,
    /// The proxy cannot reach its authority.
    AuthorityUnavailable,
    /// The D-TA itself went wrong.
    Internal,
    /// The request does not have the shape that the API documents.
    Malformed,
    /// The body or the headers are longer than allowed.
    TooLarge,
    /// There is nothing at this path, or no such customer, session or key.
    NotFound,
    /// There is something at this path, for another method; the member `allow` names it.
    MethodNotAllowed,
    /// What is to be made exists already, or the state does not allow it now.
    Conflict,
    /// The request carries no signature.
    Unsigned,
    /// The signature, its algorithm or the body's digest does not fit.
    BadSignature,
    /// The signature does not cover exactly what the profile demands.
    InsufficientCoverage,
    /// The request was signed for another D-TA.
    WrongAuthority,
    /// The request's time window has passed.
    Expired,
    /// The request's time window has not begun.
    TooEarly,
    /// The nonce was used before.
    Replayed,
    /// No customer has registered the signing key.
    UnknownKey,
    /// The customer is suspended.
    Suspended,
    /// The signing key or the customer's policy does not allow this.
    NotPermitted,
    /// The day is outside the permit window.
    WrongDay,
    /// The identity is revoked for that day.
    Revoked,
    /// The customer's rate limit is reached.
    RateLimited,
    /// The customer has no live master key of this version.
    KeyUnknown,
    /// Several master keys are live: the request must name one.
    KeyRequired,
    /// The reply is only given sealed: the request must name a recipient.
    RecipientRequired,
    /// A quorum share was not accepted; the member `verdict` says why.
    ShareRefused,
}

impl ProblemType {
    /// Every problem type, in the order of the documentation.
    pub const ALL: [ProblemType; 28] = [
        ProblemType::Sealed,
        ProblemType::HsmUnavailable,
        ProblemType::AuditUnavailable,
        ProblemType::Overloaded,
        ProblemType::AuthorityUnavailable,
        ProblemType::Internal,
        ProblemType::Malformed,
        ProblemType::TooLarge,
        ProblemType::NotFound,
        ProblemType::MethodNotAllowed,
        ProblemType::Conflict,
        ProblemType::Unsigned,
        ProblemType::BadSignature,
        ProblemType::InsufficientCoverage,
        ProblemType::WrongAuthority,
        ProblemType::Expired,
        ProblemType::TooEarly,
        ProblemType::Replayed,
        ProblemType::UnknownKey,
        ProblemType::Suspended,
        ProblemType::NotPermitted,
        ProblemType::WrongDay,
        ProblemType::Revoked,
        ProblemType::RateLimited,
        ProblemType::KeyUnknown,
        ProblemType::KeyRequired,
        ProblemType::RecipientRequired,
        ProblemType::ShareRefused,
    ];

    /// The name, as in the URI: `wrong-authority`.
    pub const fn name(self) -> &'static str {
        self.row().0
    }

    /// The HTTP status code.
    pub const fn status(self) -> u16 {
        self.row().1
    }

    /// The title: the same for every occurrence (RFC 9457, section 3.1.3).
    pub const fn title(self) -> &'static str {
        self.row().2
    }

    /// What the user can do about this problem.
    pub const fn remedy(self) -> &'static str {
        self.row().3
    }

    /// The `type` member: a path relative to the D-TA, `/problems/NAME`.
    pub fn uri(self) -> String {
        format!("/problems/{}", self.name())
    }

    /// The problem type with this name.
    pub fn from_name(name: &str) -> Option<ProblemType> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }

    /// The problem type with this `type` member.
    pub fn from_uri(uri: &str) -> Option<ProblemType> {
        Self::from_name(uri.strip_prefix("/problems/")?)
    }

    /// Whether the D-TA failed (status 5xx: the same request may succeed later) rather than
    /// refused.
    pub const fn is_failure(self) -> bool {
        self.status() >= 500
    }

    /// Name, status, title, remedy: one row per problem type.
    const fn row(self) -> (&'static str, u16, &'static str, &'static str) {
        match self {
            Self::Sealed => (
                "sealed",
                503,
                "the authority is sealed",
                "ask the operators to unlock it: `dta status`, then `dta unlock` by each holder",
            ),
            Self::HsmUnavailable => (
                "hsm-unavailable",
                503,
                "the HSM is unavailable",
                "check the `dta hsm` process and its token",
            ),
            Self::AuditUnavailable => (
                "audit-unavailable",
                503,
                "the audit log cannot be written",
                "ask the operators: `dta status` says whether the disk under `audit/` or the HSM's signature is missing",
            ),
            Self::Overloaded => (
                "overloaded",
                503,
                "too much work at once",
                "repeat the request after the time in `Retry-After`",
            ),
            Self::AuthorityUnavailable => (
                "authority-unavailable",
                503,
                "the proxy cannot reach its authority",
                "repeat the request after the time in `Retry-After`; the operators see why in the proxy's log",
            ),
            Self::Internal => (
                "internal",
                500,
                "the D-TA itself went wrong",
                "repeat the request; if it happens again, report it with the time",
            ),
            Self::Malformed => (
                "malformed",
                400,
                "the request has not the documented shape",
                "compare the request with docs/api.md; the detail names the part",
            ),
            Self::TooLarge => (
                "too-large",
                413,
                "the request is too large",
                "send fewer identities at a time",
            ),
            Self::NotFound => (
                "not-found",
                404,
                "there is no such thing",
                "look at what there is first; paths stand in docs/api.md",
            ),
            Self::MethodNotAllowed => (
                "method-not-allowed",
                405,
                "this path takes another method",
                "use the method that `allow` names",
            ),
            Self::Conflict => (
                "conflict",
                409,
                "the present state does not allow this",
                "look at the present state first; nothing was changed",
            ),
            Self::Unsigned => (
                "unsigned",
                401,
                "the request carries no signature",
                "sign the request as docs/api.md shows",
            ),
            Self::BadSignature => (
                "bad-signature",
                401,
                "the signature does not fit",
                "compare `signature_base` with the one you signed, byte by byte",
            ),
            Self::InsufficientCoverage => (
                "insufficient-coverage",
                401,
                "the signature does not cover exactly what it must",
                "cover the components and parameters that the detail lists, and no others",
            ),
            Self::WrongAuthority => (
                "wrong-authority",
                403,
                "the request was signed for another D-TA",
                "send it to the D-TA whose id is in `dta-authority`, or pin this one's id",
            ),
            Self::Expired => (
                "expired",
                401,
                "the request's time window has passed",
                "sign the request afresh, a device asks for another ticket; if it happens again, check the clock",
            ),
            Self::TooEarly => (
                "too-early",
                401,
                "the request's time window has not begun",
                "check your clock against the D-TA's",
            ),
            Self::Replayed => (
                "replayed",
                409,
                "the nonce was used before",
                "sign every request afresh, with a new random nonce; a device asks for another ticket",
            ),
            Self::UnknownKey => (
                "unknown-key",
                401,
                "no customer has registered this signing key",
                "send your public key to the operators, who run `dta customer key add`",
            ),
            Self::Suspended => (
                "suspended",
                403,
                "the customer is suspended",
                "ask the operators of the D-TA",
            ),
            Self::NotPermitted => (
                "not-permitted",
                403,
                "this key may not do that",
                "the detail says what forbids it: roles of the key and the customer's policy are changed by the operators, a ticket is made anew",
            ),
            Self::WrongDay => (
                "wrong-day",
                422,
                "the day is outside the permit window",
                "ask for days from today (UTC) on, as many as your limits allow",
            ),
            Self::Revoked => (
                "revoked",
                403,
                "the identity is revoked",
                "lift the revocation with a key that has that role, if it was a mistake",
            ),
            Self::RateLimited => (
                "rate-limited",
                429,
                "the rate limit is reached",
                "repeat the request after the time in `Retry-After`",
            ),
            Self::KeyUnknown => (
                "key-unknown",
                422,
                "there is no such master key",
                "ask `GET /v1/authority`, signed, for your live key versions",
            ),
            Self::KeyRequired => (
                "key-required",
                422,
                "several master keys are live",
                "name one in `key`; `GET /v1/authority`, signed, lists them",
            ),
            Self::RecipientRequired => (
                "recipient-required",
                422,
                "the reply is only given sealed",
                "name in `recipient` an X25519 key of yours that the reply is to be sealed to",
            ),
            Self::ShareRefused => (
                "share-refused",
                403,
                "the quorum share was not accepted",
                "the verdict says why; shares accepted before are kept",
            ),
        }
    }
}

impl fmt::Display for ProblemType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
