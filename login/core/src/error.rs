//! Errors for three audiences: the page, applications and operators.

use serde::{Deserialize, Serialize};

pub type Result<T, E = Error> = std::result::Result<T, E>;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Refused(#[from] LoginRefusal),
    /// An OAuth error, with its description.
    #[error("{code}: {1}", code = .0.code())]
    OAuth(OAuthErrorCode, &'static str),
    /// A mistake in an operator's or a site's request.
    #[error("{0}")]
    Mistake(String),
    /// The mistake of asking for a name or an id that is taken.
    #[error("{0}")]
    Exists(String),
    /// A mistake with advice for the command line, which the console leaves out.
    #[error("{0}; {1}")]
    Advised(Box<Self>, String),
    #[error("{name}: {0}", name = database_name(.0))]
    Database(sql::Error),
    /// Something else has changed a row, a value or a part of the schema.
    #[error("the database was modified outside the verifier: {0} failed its integrity check")]
    Forged(String),
    /// The database cannot be opened, and an operator knows what to do about it.
    #[error("{what}")]
    Unusable { what: String, remedy: &'static str },
    #[error("{0}")]
    Broken(String),
}

/// The ways in which a transaction's requirement can fail.
pub(crate) const OTHER_ERA: &str = "the database has been restarted or restored";
pub(crate) const TOO_LATE: &str = "another request was first";

impl From<sql::Error> for Error {
    fn from(error: sql::Error) -> Self {
        match error {
            sql::Error::Nul => LoginRefusal::Malformed.into(),
            sql::Error::Unmet(OTHER_ERA) => LoginRefusal::Unavailable.into(),
            sql::Error::Unmet(TOO_LATE) => LoginRefusal::Expired.into(),
            other => Self::Database(other),
        }
    }
}

fn database_name(error: &sql::Error) -> &'static str {
    match error {
        sql::Error::Postgres(_) | sql::Error::Certificate { .. } => "PostgreSQL",
        _ => "login.db",
    }
}

impl Error {
    pub(crate) fn with_advice(self, advice: impl Into<String>) -> Self {
        Self::Advised(Box::new(self), advice.into())
    }

    /// The error to decide by.
    pub fn without_advice(&self) -> &Self {
        match self {
            Self::Advised(mistake, _) => mistake,
            other => other,
        }
    }

    /// The part of the error that an unauthenticated caller may see.
    pub fn refusal(&self) -> LoginRefusal {
        match self.without_advice() {
            Self::Refused(refusal) => *refusal,
            Self::OAuth(..) | Self::Mistake(_) | Self::Exists(_) => LoginRefusal::Malformed,
            _ => LoginRefusal::Unavailable,
        }
    }

    /// Whether the service is at fault, and not its caller.
    pub fn is_failure(&self) -> bool {
        !matches!(
            self.without_advice(),
            Self::Refused(_) | Self::OAuth(..) | Self::Mistake(_) | Self::Exists(_)
        )
    }

    /// The gate's refusal of somebody outside an application's groups comes with an event. So the transaction commits all
    /// the same, with what it has used up or refunded.
    pub(crate) fn commits(&self) -> bool {
        matches!(self, Self::Refused(LoginRefusal::NotAllowed))
    }

    pub(crate) fn is_rolled_back_refusal(&self) -> bool {
        !self.is_failure() && !self.commits()
    }
}

/// `None` in place of a refusal.
pub(crate) fn none_if_refused<T>(outcome: Result<T>) -> Result<Option<T>> {
    match outcome {
        Err(Error::Refused(_)) => Ok(None),
        outcome => outcome.map(Some),
    }
}

/// The error that an application receives (RFC 6749, sections 4.1.2.1 and 5.2, and the specifications that add to them).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OAuthErrorCode {
    AccessDenied,
    AuthorizationPending,
    ExpiredToken,
    InvalidAuthorizationDetails,
    InvalidClient,
    InvalidGrant,
    /// An `invalid_grant` for another `redirect_uri` than that of the code.
    OtherRedirect,
    InvalidRequest,
    /// An `invalid_request` for a `redirect_uri` that is not registered.
    UnknownRedirect,
    InvalidScope,
    InvalidTarget,
    InvalidToken,
    /// An `invalid_token` for a request without one, whose challenge names no error (RFC 6750, section 3.1).
    NoToken,
    LoginRequired,
    RegistrationNotSupported,
    RequestNotSupported,
    RequestUriNotSupported,
    TemporarilyUnavailable,
    UnauthorizedClient,
    /// An `unauthorized_client` at `/token` or `/device_authorization`, whose status is 400.
    GrantTypeOff,
    UnsupportedGrantType,
    UnsupportedResponseType,
    UnsupportedTokenType,
}

impl OAuthErrorCode {
    pub const fn because(self, description: &'static str) -> Error {
        Error::OAuth(self, description)
    }

    pub fn code(self) -> &'static str {
        match self {
            Self::AccessDenied => "access_denied",
            Self::AuthorizationPending => "authorization_pending",
            Self::ExpiredToken => "expired_token",
            Self::InvalidAuthorizationDetails => "invalid_authorization_details",
            Self::InvalidClient => "invalid_client",
            Self::InvalidGrant | Self::OtherRedirect => "invalid_grant",
            Self::InvalidRequest | Self::UnknownRedirect => "invalid_request",
            Self::InvalidScope => "invalid_scope",
            Self::InvalidTarget => "invalid_target",
            Self::InvalidToken | Self::NoToken => "invalid_token",
            Self::LoginRequired => "login_required",
            Self::RegistrationNotSupported => "registration_not_supported",
            Self::RequestNotSupported => "request_not_supported",
            Self::RequestUriNotSupported => "request_uri_not_supported",
            Self::TemporarilyUnavailable => "temporarily_unavailable",
            Self::UnauthorizedClient | Self::GrantTypeOff => "unauthorized_client",
            Self::UnsupportedGrantType => "unsupported_grant_type",
            Self::UnsupportedResponseType => "unsupported_response_type",
            Self::UnsupportedTokenType => "unsupported_token_type",
        }
    }
}

/// The error that a device receives: `{"error":CODE}`. The page has a text `error.CODE` for each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(tag = "error", rename_all = "kebab-case")]
pub enum LoginRefusal {
    #[error("the request is malformed")]
    Malformed,
    #[error("the invitation is unknown, used or expired")]
    UnknownCode,
    #[error("wrong PIN; attempts left on this device: {left}")]
    WrongPin { left: u32 },
    #[error("this device is locked after too many wrong PINs")]
    Locked,
    #[error("this device was revoked")]
    Revoked,
    #[error("this device was removed")]
    Removed,
    #[error("this user is disabled")]
    Disabled,
    #[error("this user has too many devices")]
    TooManyDevices,
    #[error("the device's signature is not valid")]
    BadSignature,
    #[error("this user has enrolled too many devices recently")]
    TooManyEnrolments,
    #[error("the device's identity proof (proof of x) is not valid")]
    BadProof,
    #[error("this login service requires the device's identity proof (proof of x)")]
    ProofRequired,
    #[error("the sign-in took too long")]
    Expired,
    #[error("the application's request has expired, or was started in another browser")]
    StaleRequest,
    #[error("the application expects another user")]
    OtherUser,
    #[error("this user is in none of the application's groups")]
    NotAllowed,
    #[error("the logout request identifies no session, so no session was ended")]
    NoSession,
    #[error("the code for the phone is unknown, used or expired")]
    UnknownPhoneCode,
    #[error("no phone has approved this code yet")]
    NotApproved,
    #[error("wrong digits; attempts left: {left}")]
    WrongDigits { left: u32 },
    #[error("this application does not accept one-time passwords")]
    NoPasswords,
    #[error("nobody is signed in")]
    SignedOut,
    #[error("the application is unknown")]
    UnknownApplication,
    #[error("the application did not register this address")]
    UnknownRedirect,
    #[error("there is nothing at this address")]
    NotFound,
    #[error("too many requests from this address")]
    TooMany,
    #[error("the login service or a D-TA is not available")]
    Unavailable,
}

impl LoginRefusal {
    pub fn code(self) -> String {
        serde_json::json!(self)["error"]
            .as_str()
            .unwrap_or_default()
            .to_owned()
    }

    /// Whether the device or its user may not log in at all.
    pub fn is_about_the_device(self) -> bool {
        matches!(
            self,
            Self::Locked | Self::Revoked | Self::Removed | Self::Disabled
        )
    }

    pub fn status(self) -> u16 {
        match self {
            Self::Malformed
            | Self::NoSession
            | Self::UnknownApplication
            | Self::UnknownRedirect => 400,
            Self::NotFound => 404,
            Self::TooMany => 429,
            Self::Unavailable => 503,
            _ => 403,
        }
    }
}
