//! Every reason why a D-TA refuses or fails a request, with its name, HTTP status and remedy.

use std::fmt;

/// Every reason for a refusal or a failure. The list is closed: clients may match on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum ProblemType {
    /// The authority has not been unlocked.
    Sealed,
    /// The HSM does not respond, or does not have the right key.
    HsmUnavailable,
    /// The audit log cannot be written, so nothing is issued.
    AuditUnavailable,
    /// The D-TA is overloaded.
    Overloaded,
    /// The proxy cannot reach its authority.
    AuthorityUnavailable,
    /// The D-TA had an internal error.
    Internal,
    /// The request does not have the shape that the API documents.
    Malformed,
    /// The body or the headers are longer than allowed.
    TooLarge,
    /// No such path, customer, session or key.
    NotFound,
    /// The path does not support this method. The member `allow` lists the methods that it does.
    MethodNotAllowed,
    /// The item to create already exists, or the current state does not allow the operation.
    Conflict,
    /// The request carries no signature.
    Unsigned,
    /// The signature, its algorithm or the body's digest does not match the request.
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
    /// The customer has exceeded its rate limit.
    RateLimited,
    /// The customer has no live master key of this version.
    KeyUnknown,
    /// Several master keys are live: the request must name one.
    KeyRequired,
    /// The reply must be sealed, so the request must name a recipient.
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
                "ask the operators to unlock it: they run `dta unlock --remote-holders`, or each holder runs `dta unlock`",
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
                "ask the operators: `dta status` shows whether the disk that holds `audit/` has failed or the HSM's \
                 signature is missing",
            ),
            Self::Overloaded => (
                "overloaded",
                503,
                "the D-TA is overloaded",
                "wait for the time in `Retry-After`, then retry",
            ),
            Self::AuthorityUnavailable => (
                "authority-unavailable",
                503,
                "the proxy cannot reach its authority",
                "wait for the time in `Retry-After`, then retry; the operators can find the cause in the proxy's log",
            ),
            Self::Internal => (
                "internal",
                500,
                "the D-TA had an internal error",
                "retry; if the error happens again, report it with the time of the request",
            ),
            Self::Malformed => (
                "malformed",
                400,
                "the request is malformed",
                "check the part named in the detail against docs/specification/api.md",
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
                "the resource does not exist",
                "check that the item exists; docs/specification/api.md lists the paths",
            ),
            Self::MethodNotAllowed => (
                "method-not-allowed",
                405,
                "this path requires another method",
                "use a method listed in `allow`",
            ),
            Self::Conflict => (
                "conflict",
                409,
                "the current state does not allow this",
                "check the current state first; nothing was changed",
            ),
            Self::Unsigned => (
                "unsigned",
                401,
                "the request carries no signature",
                "sign the request as described in docs/specification/api.md",
            ),
            Self::BadSignature => (
                "bad-signature",
                401,
                "the signature is invalid",
                "compare `signature_base` with the one you signed, byte by byte",
            ),
            Self::InsufficientCoverage => (
                "insufficient-coverage",
                401,
                "the signature has the wrong components or parameters",
                "include exactly the components and parameters listed in the detail",
            ),
            Self::WrongAuthority => (
                "wrong-authority",
                403,
                "the request was signed for another D-TA",
                "send it to the D-TA whose id is in `dta-authority`, or pin this D-TA's id",
            ),
            Self::Expired => (
                "expired",
                401,
                "the request's time window has passed",
                "sign the request again, or get a new ticket for a device; if it happens again, check the clock",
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
                "the nonce has already been used",
                "sign every request with a new random nonce, or get a new ticket for a device",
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
                "contact the D-TA's operators",
            ),
            Self::NotPermitted => (
                "not-permitted",
                403,
                "this key is not permitted to make this request",
                "see the detail for the reason; ask the operators to change the key's roles or the customer's \
                 policy, or get a new ticket",
            ),
            Self::WrongDay => (
                "wrong-day",
                422,
                "the day is outside the permit window",
                "ask only for today (UTC) and later days, within your limits",
            ),
            Self::Revoked => (
                "revoked",
                403,
                "the identity is revoked",
                "if the revocation was a mistake, lift it with a key that has the role `lift`",
            ),
            Self::RateLimited => (
                "rate-limited",
                429,
                "the rate limit has been reached",
                "wait for the time in `Retry-After`, then retry",
            ),
            Self::KeyUnknown => (
                "key-unknown",
                422,
                "there is no such master key",
                "send a signed `GET /v1/authority` to list your live key versions",
            ),
            Self::KeyRequired => (
                "key-required",
                422,
                "several master keys are live",
                "choose one with `key`; a signed `GET /v1/authority` lists them",
            ),
            Self::RecipientRequired => (
                "recipient-required",
                422,
                "the reply must be sealed to a recipient",
                "set `recipient` to your X25519 public key, so that the reply can be encrypted to it",
            ),
            Self::ShareRefused => (
                "share-refused",
                403,
                "the quorum share was not accepted",
                "see the verdict for the reason; the shares already accepted are kept",
            ),
        }
    }
}

impl fmt::Display for ProblemType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
