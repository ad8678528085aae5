//! The OpenID Connect messages to and from applications, apart from the flows that grant them something.

mod backchannel;
mod client_auth;
mod end_session;
mod form;
mod id_token_hint;
mod integration_errors;
mod response;
mod url_redaction;

use serde_json::{Value, json};

pub use self::backchannel::BackchannelLogout;
pub(crate) use self::client_auth::strip_auth_scheme;
pub use self::client_auth::{authenticate_client, authenticate_confidential_client, bearer_token};
pub use self::form::FormParams;
pub(crate) use self::id_token_hint::IdTokenHint;
pub use self::response::AuthorizationResponse;
pub(crate) use self::response::ResponseMode;
use crate::access::{ACR, OFFLINE_ACCESS};
use crate::flows::device_grant;
use crate::settings::{LoginSettings, SCOPES};

/// The metadata of OpenID Connect Discovery, which is that of RFC 8414 too.
pub fn discovery(settings: &LoginSettings) -> Value {
    let LoginSettings { issuer, page, .. } = settings;
    let mut document = json!({
        "issuer": issuer,
        "authorization_endpoint": format!("{page}/authorize"),
        "end_session_endpoint": format!("{page}/logout"),
        "token_endpoint": format!("{issuer}/token"),
        "userinfo_endpoint": format!("{issuer}/userinfo"),
        "revocation_endpoint": format!("{issuer}/revoke"),
        "introspection_endpoint": format!("{issuer}/introspect"),
        "introspection_endpoint_auth_methods_supported": ["client_secret_basic", "client_secret_post"],
        "pushed_authorization_request_endpoint": format!("{issuer}/par"),
        "jwks_uri": format!("{issuer}/jwks"),
        "scopes_supported": ([&SCOPES[..], &[OFFLINE_ACCESS]].concat()),
        "response_types_supported": ["code"],
        "response_modes_supported": ["query", "fragment", "form_post"],
        "grant_types_supported": ["authorization_code", "refresh_token", "client_credentials"],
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
        "ui_locales_supported": settings.translations.languages(),
        "backchannel_logout_supported": true,
        "backchannel_logout_session_supported": true,
        "authorization_response_iss_parameter_supported": true,
        "claims_parameter_supported": false,
        "request_parameter_supported": false,
        "request_uri_parameter_supported": false,
    });

    if settings.apps.iter().any(|app| app.device_grant) {
        document["device_authorization_endpoint"] = json!(format!("{issuer}/device_authorization"));
        if let Some(grants) = document["grant_types_supported"].as_array_mut() {
            grants.push(json!(device_grant::GRANT_TYPE));
        }
    }
    if settings.apps.iter().any(|app| app.may_sign) {
        document["authorization_details_types_supported"] = json!(["sign"]);
    }

    document
}
