//! OpenID Connect for applications. Only the code flow is supported.

mod authorize;
mod form;
mod logout;
mod token;

use serde::Deserialize;
use serde_json::{Value, json};
use url::form_urlencoded;

pub use self::form::Form;
pub use self::token::{caller, caller_with_secret};
use crate::ids::{SessionId, UserId};
use crate::settings::{SCOPES, Settings};
use crate::{Error, Result, Secret};

pub fn discovery(settings: &Settings) -> Value {
    let Settings { issuer, page, .. } = settings;
    json!({
        "issuer": issuer,
        "authorization_endpoint": format!("{page}/authorize"),
        "end_session_endpoint": format!("{page}/logout"),
        "token_endpoint": format!("{issuer}/token"),
        "userinfo_endpoint": format!("{issuer}/userinfo"),
        "jwks_uri": format!("{issuer}/jwks"),
        "scopes_supported": SCOPES,
        "response_types_supported": ["code"],
        "response_modes_supported": ["query"],
        "grant_types_supported": ["authorization_code"],
        "subject_types_supported": ["public"],
        "id_token_signing_alg_values_supported": settings.id_tokens.algorithms(),
        "token_endpoint_auth_methods_supported": ["client_secret_basic", "client_secret_post", "none"],
        "code_challenge_methods_supported": ["S256"],
        "claims_supported": [
            "iss", "sub", "aud", "exp", "iat", "auth_time", "nonce", "sid", "amr", "dtas",
            "preferred_username", "email", "email_verified", "groups",
        ],
        "ui_locales_supported": crate::mail::LANGUAGES.map(|(name, _)| name),
        "authorization_response_iss_parameter_supported": true,
        "claims_parameter_supported": false,
        "request_parameter_supported": false,
        "request_uri_parameter_supported": false,
    })
}

/// The contents of an `id_token_hint`.
#[derive(Deserialize)]
struct Hint {
    iss: String,
    sub: UserId,
    aud: String,
    sid: SessionId,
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

/// Appends `pairs` to the query of a registered URL, skipping pairs without a value.
fn with_query(address: &str, pairs: &[(&str, Option<&str>)]) -> Secret {
    let query = form_urlencoded::Serializer::new(String::new())
        .extend_pairs(
            pairs
                .iter()
                .filter_map(|(name, value)| Some((name, (*value)?))),
        )
        .finish();
    let joint = match (query.is_empty(), address.contains('?')) {
        (true, _) => "",
        (_, true) => "&",
        _ => "?",
    };
    Secret(format!("{address}{joint}{query}"))
}
