//! Client authentication: identifies the application that is calling.

use base64::prelude::{BASE64_STANDARD, Engine};
use zeroize::Zeroizing;

use super::FormParams;
use crate::settings::{LoginSettings, RegisteredApp};
use crate::{Error, OAuthErrorCode, Result, SecretText};

const UNKNOWN_CALLER: Error = OAuthErrorCode::InvalidClient
    .because("the application is unknown, or its secret is wrong or missing");

/// Identifies the application that calls `/token`, from its `Authorization` header or its form.
pub fn authenticate_client<'s>(
    settings: &'s LoginSettings,
    authorization: Option<&str>,
    form: &FormParams,
) -> Result<&'s RegisteredApp> {
    form.ensure_no_duplicates()?;

    let basic = authorization
        .map(|field| parse_basic_auth(field).ok_or(UNKNOWN_CALLER))
        .transpose()?;
    if basic.as_ref().is_some_and(|basic| {
        ["client_id", "client_secret"].iter().any(|name| {
            form.get(name)
                .is_some_and(|value| Some(value) != basic.get(name))
        })
    }) {
        return Err(OAuthErrorCode::InvalidRequest
            .because("the header and the form contain different credentials"));
    }

    let given = basic.as_ref().unwrap_or(form);
    let app = given.get("client_id").and_then(|id| settings.app(id));
    app.filter(|app| {
        given
            .get("client_secret")
            .map_or(app.public, |secret| app.has_secret(secret))
    })
    .ok_or(UNKNOWN_CALLER)
}

/// Identifies the application by its secret, sent as Basic or Bearer.
pub fn authenticate_confidential_client<'s>(
    settings: &'s LoginSettings,
    authorization: Option<&str>,
) -> Result<&'s RegisteredApp> {
    let app = match authorization.and_then(|field| strip_auth_scheme(field, "Bearer")) {
        Some(secret) => settings.apps.iter().find(|app| app.has_secret(secret)),
        None => Some(authenticate_client(
            settings,
            authorization,
            &FormParams::default(),
        )?),
    };
    app.filter(|app| !app.public).ok_or(UNKNOWN_CALLER)
}

/// The `client_id` and `client_secret` of a call, right or wrong, and where they stood.
pub(super) fn presented_credentials(
    authorization: Option<&str>,
    form: &FormParams,
) -> (FormParams, &'static str) {
    let bearer = authorization.and_then(|field| strip_auth_scheme(field, "Bearer"));
    match (authorization.and_then(parse_basic_auth), bearer) {
        (Some(basic), _) => (basic, "in the header"),
        (_, Some(secret)) => (
            FormParams::parse(Zeroizing::new(["client_secret=", secret].concat()).as_bytes()),
            "as Bearer",
        ),
        _ => (form.clone(), "in the form"),
    }
}

/// The access token in an `Authorization` header.
pub fn bearer_token(authorization: &str) -> Option<SecretText> {
    strip_auth_scheme(authorization, "Bearer").map(|token| SecretText(token.to_owned()))
}

pub(crate) fn strip_auth_scheme<'f>(field: &'f str, scheme: &str) -> Option<&'f str> {
    field
        .split_once(' ')
        .filter(|(name, _)| name.eq_ignore_ascii_case(scheme))
        .map(|(_, rest)| rest.trim())
}

/// Both parts are encoded as in a form (RFC 6749, section 2.3.1).
fn parse_basic_auth(field: &str) -> Option<FormParams> {
    let pair = Zeroizing::new(
        BASE64_STANDARD
            .decode(strip_auth_scheme(field, "Basic")?)
            .ok()?,
    );
    let (id, secret) = std::str::from_utf8(&pair)
        .ok()
        .filter(|pair| !pair.contains('&'))?
        .split_once(':')?;
    Some(FormParams::parse(
        Zeroizing::new(["client_id=", id, "&client_secret=", secret].concat()).as_bytes(),
    ))
}
