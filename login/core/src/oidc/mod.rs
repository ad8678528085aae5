//! OpenID Connect for applications. Only the code flow is supported.

mod authorize;
mod backchannel;
mod callers;
mod form;
mod logout;
mod phone;
mod pushed;
mod response;
mod token;

use serde::Deserialize;
use serde_json::{Value, json};

pub(crate) use self::authorize::Entry;
pub use self::backchannel::Logout;
pub(crate) use self::callers::presented;
pub use self::callers::{caller, caller_with_secret};
pub use self::form::Form;
pub use self::response::Response;
pub use self::token::NO_TOKEN;
use crate::ids::{SessionId, UserId};
use crate::settings::{SCOPES, Settings};
use crate::{Error, Result};

/// The one way to log in: a device's key and its PIN.
const ACR: &str = "urn:dta:pin";
const OFFLINE: &str = "offline_access";

pub fn discovery(settings: &Settings) -> Value {
    let Settings { issuer, page, .. } = settings;
    let mut document = json!({
        "issuer": issuer,
        "authorization_endpoint": format!("{page}/authorize"),
        "end_session_endpoint": format!("{page}/logout"),
        "token_endpoint": format!("{issuer}/token"),
        "userinfo_endpoint": format!("{issuer}/userinfo"),
        "revocation_endpoint": format!("{issuer}/revoke"),
        "jwks_uri": format!("{issuer}/jwks"),
        "scopes_supported": ([&SCOPES[..], &[OFFLINE]].concat()),
        "response_types_supported": ["code"],
        "response_modes_supported": ["query", "fragment", "form_post"],
        "grant_types_supported": ["authorization_code", "refresh_token"],
        "acr_values_supported": [ACR],
        "subject_types_supported": ["public"],
        "id_token_signing_alg_values_supported": settings.id_tokens.algorithms(),
        "token_endpoint_auth_methods_supported": ["client_secret_basic", "client_secret_post", "none"],
        "revocation_endpoint_auth_methods_supported": ["client_secret_basic", "client_secret_post", "none"],
        "code_challenge_methods_supported": ["S256"],
        "claims_supported": [
            "iss", "sub", "aud", "exp", "iat", "auth_time", "nonce", "sid", "acr", "amr", "dtas",
            "preferred_username", "name", "given_name", "family_name", "email", "email_verified", "groups",
        ],
        "ui_locales_supported": settings.words.languages(),
        "backchannel_logout_supported": true,
        "backchannel_logout_session_supported": true,
        "authorization_response_iss_parameter_supported": true,
        "claims_parameter_supported": false,
        "request_parameter_supported": false,
        "request_uri_parameter_supported": false,
    });
    if settings.takes_pushed_requests() {
        document["pushed_authorization_request_endpoint"] = json!(format!("{issuer}/par"));
        document["authorization_details_types_supported"] = json!(["sign"]);
    }
    document
}

/// The contents of an `id_token_hint`.
#[derive(Deserialize)]
struct Hint {
    iss: String,
    sub: UserId,
    aud: String,
    sid: SessionId,
    /// A logout token has the same key and the claims above, but not this one.
    #[serde(rename = "auth_time")]
    _began: i64,
}

impl Hint {
    fn of(form: &Form, settings: &Settings) -> Result<Option<Self>> {
        let read = |token| {
            settings
                .id_tokens
                .read::<Self>(token)
                .filter(|hint| hint.iss == settings.issuer.as_str())
                .ok_or(invalid("id_token_hint is not an ID token from this issuer"))
        };
        form.get("id_token_hint").map(read).transpose()
    }
}

fn invalid(description: &'static str) -> Error {
    Error::OAuth("invalid_request", description)
}
