//! The endpoints for applications' servers. Errors use the OAuth 2.0 format.

use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ALLOW, PRAGMA, WWW_AUTHENTICATE,
};
use login::applications::{self, FormParams};
use login::email::PhoneNumber;
use login::ids::UserId;
use login::invitations::{Invitee, VerifiedInvitationRequest};
use login::miracl::MiraclSignature;
use login::{Error, LoginRefusal, OAuthErrorCode, Result, SecretText};
use serde::Deserialize;
use serde_json::{Value, json};
use server_support::http::{BufferedResponse, json_reply, reply, with_header};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::browser_api::may_use_a_phone;
use super::forwarded_request::ForwardedPortalRequest;
use crate::portal_protocol::{AppEndpoint, AppRoute};

pub(super) async fn answer(call: &ForwardedPortalRequest, route: &AppRoute) -> BufferedResponse {
    let (method, _) = call.route();
    let methods = route.methods;
    let allows_cors = route.allows_cors;
    let answer = if method == "OPTIONS" && allows_cors {
        // The star does not cover `authorization`.
        let allowed = with_header(
            empty_reply(204),
            ACCESS_CONTROL_ALLOW_HEADERS,
            "authorization, content-type, x-requested-with, *",
        );
        with_header(
            with_header(allowed, ACCESS_CONTROL_ALLOW_METHODS, methods),
            ACCESS_CONTROL_MAX_AGE,
            "7200",
        )
    } else if methods.split(", ").any(|allowed| allowed == method) {
        let form = FormParams::parse(&call.body);
        let answer = serve(call, route.endpoint, &form)
            .await
            .unwrap_or_else(|error| {
                // Expired access tokens are routine.
                if route.endpoint != AppEndpoint::Userinfo && matches!(error, Error::OAuth(..)) {
                    #[expect(
                        clippy::let_underscore_must_use,
                        reason = "the call is refused either way, and the health shows a failure"
                    )]
                    let _ = call.context.decide(|login| {
                        login.record_refused_call(call.header("authorization"), &form, &error)
                    });
                }
                error_reply(&error)
            });
        with_header(answer, PRAGMA, "no-cache")
    } else {
        with_header(empty_reply(405), ALLOW, methods)
    };

    if allows_cors {
        with_header(
            with_header(answer, ACCESS_CONTROL_ALLOW_ORIGIN, "*"),
            ACCESS_CONTROL_EXPOSE_HEADERS,
            "www-authenticate",
        )
    } else {
        answer
    }
}

async fn serve(
    call: &ForwardedPortalRequest,
    endpoint: AppEndpoint,
    form: &FormParams,
) -> Result<BufferedResponse> {
    let settings = call.settings();
    let authorization = call.header("authorization");
    let answer = match endpoint {
        AppEndpoint::Keys => json!(settings.id_tokens.jwks()),
        AppEndpoint::Token => {
            let app = applications::authenticate_client(settings, authorization, form)?;
            call.context
                .decide(|login| login.handle_token_request(app, form))?
        }
        AppEndpoint::Introspect => {
            let app = applications::authenticate_client(settings, authorization, form)?;
            call.context.decide(|login| login.introspect(app, form))?
        }
        AppEndpoint::Revoke => {
            let app = applications::authenticate_client(settings, authorization, form)?;
            call.context.decide(|login| login.revoke_token(app, form))?;
            return Ok(empty_reply(200));
        }
        AppEndpoint::Userinfo => call
            .context
            .decide(|login| login.userinfo(authorization, form))?,
        AppEndpoint::Push => {
            let app = applications::authenticate_client(settings, authorization, form)?;
            return Ok(json_reply(
                201,
                &call.context.decide(|login| login.push_request(app, form))?,
            ));
        }
        AppEndpoint::DeviceAuthorization => {
            let app = applications::authenticate_client(settings, authorization, form)?;
            if !may_use_a_phone(&call.context) {
                return Err(
                    OAuthErrorCode::GrantTypeOff.because("this address is outside phone_networks")
                );
            }
            call.context
                .decide(|login| login.authorize_terminal(app, form))?
        }
        AppEndpoint::VerifySignature => return verify_signature(call),
        AppEndpoint::Verification => verification(call).await?,
        AppEndpoint::Radius => return radius(call, form),
        AppEndpoint::Discovery => applications::discovery(settings),
    };

    Ok(json_reply(200, &answer))
}

async fn verification(call: &ForwardedPortalRequest) -> Result<Value> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct VerificationRequestBody {
        user_id: Option<String>,
        sub: Option<UserId>,
        device_name: Option<String>,
        #[serde(rename = "redirectURI")]
        redirect_uri: Option<String>,
        expiration: Option<String>,
        delivery: Option<String>,
        phone_number: Option<String>,
    }

    let app = applications::authenticate_confidential_client(
        call.settings(),
        call.header("authorization"),
    )?;
    let request: VerificationRequestBody = serde_json::from_slice(&call.body)
        .map_err(|error| Error::Mistake(format!("expected JSON with userId: {error}")))?;

    let expires = request
        .expiration
        .map(|text| OffsetDateTime::parse(&text, &Rfc3339).map(OffsetDateTime::unix_timestamp))
        .transpose();
    let invitee = match (&request.user_id, request.sub) {
        (Some(name), None) => Invitee::Name(name),
        (None, Some(sub)) => Invitee::Sub(sub),
        _ => {
            return Err(Error::Mistake(
                "expected JSON with either userId or sub".to_owned(),
            ));
        }
    };
    let verified = VerifiedInvitationRequest {
        invitee,
        label: request.device_name.as_deref(),
        redirect: request.redirect_uri.as_deref(),
        expires: expires.map_err(|_| {
            Error::Mistake("expiration must be a time such as 2030-01-31T12:00:00Z".to_owned())
        })?,
    };

    let number = (request.delivery.as_deref() == Some("sms")).then(|| {
        call.context.ensure_sms_configured()?;
        let number = request
            .phone_number
            .clone()
            .or(request.user_id.clone())
            .unwrap_or_default();
        PhoneNumber::try_from(number).map_err(|why| Error::Mistake(format!("phoneNumber: {why}")))
    });
    let number = number.transpose()?;

    let (invitation, text) = call.context.decide(|login| {
        login.atomically(|| {
            let invitation = login.invite_verified(app, &verified)?;
            let text = number
                .as_ref()
                .map(|_| login.text_message(&invitation, true))
                .transpose()?;
            Ok((invitation, text))
        })
    })?;

    if let Some((number, text)) = number.zip(text)
        && !call.context.send_sms(&number, text).await
    {
        return Err(LoginRefusal::Unavailable.into());
    }
    Ok(json!({ "verificationURL": invitation.url, "sub": invitation.user.id }))
}

/// MIRACL's libraries take 401 for a wrong PIN, and 410 for a device that is out.
fn verify_signature(call: &ForwardedPortalRequest) -> Result<BufferedResponse> {
    #[derive(Deserialize)]
    struct VerifySignatureBody {
        signature: MiraclSignature,
        timestamp: u32,
    }

    let app = applications::authenticate_confidential_client(
        call.settings(),
        call.header("authorization"),
    )?;
    let request: VerifySignatureBody = call.json().map_err(|_| {
        Error::Mistake("expected JSON with the client's signature and its timestamp".to_owned())
    })?;

    let verified = call
        .context
        .decide(|login| login.miracl_verify(app, request.signature, request.timestamp));
    let (status, refusal) = match verified {
        Ok(certificate) => return Ok(json_reply(200, &json!({ "certificate": certificate }))),
        Err(Error::Refused(refusal @ LoginRefusal::WrongPin { .. })) => (401, refusal),
        Err(Error::Refused(
            refusal @ (LoginRefusal::Locked | LoginRefusal::Revoked | LoginRefusal::Removed),
        )) => (410, refusal),
        Err(Error::Refused(LoginRefusal::Expired)) => {
            return Err(Error::Mistake(
                "this signature has been checked before".to_owned(),
            ));
        }
        Err(Error::Refused(refusal)) => (refusal.status(), refusal),
        Err(error) => return Err(error),
    };

    Ok(json_reply(
        status,
        &json!({ "error": refusal.code(), "error_description": refusal.to_string() }),
    ))
}

/// Accepts the form or the JSON from FreeRADIUS's `rest` module, which treats 204 as yes and 401 as no.
fn radius(call: &ForwardedPortalRequest, form: &FormParams) -> Result<BufferedResponse> {
    let app = applications::authenticate_confidential_client(
        call.settings(),
        call.header("authorization"),
    )?;

    let json: Value = call.json().unwrap_or_default();
    let [name, password] = ["User-Name", "User-Password"].map(|name| {
        json[name]["value"][0]
            .as_str()
            .or(json[name].as_str())
            .or(form.get(name))
    });
    let (name, password) = name
        .zip(password)
        .ok_or(OAuthErrorCode::InvalidRequest.because("expected User-Name and User-Password"))?;

    match call
        .context
        .decide(|login| login.redeem_password(app, name, &SecretText(password.to_owned())))
    {
        Err(Error::Refused(refusal)) if refusal.status() == 403 => Ok(empty_reply(401)),
        redeemed => redeemed.map(|()| empty_reply(204)),
    }
}

fn error_reply(error: &Error) -> BufferedResponse {
    let (kind, description) = match error.without_advice() {
        Error::OAuth(kind, description) => (*kind, *description),
        Error::Mistake(description) | Error::Exists(description) => {
            (OAuthErrorCode::InvalidRequest, description.as_str())
        }
        _ => (OAuthErrorCode::TemporarilyUnavailable, "try again later"),
    };

    let with_status = |status| {
        json_reply(
            status,
            &json!({ "error": kind.code(), "error_description": description }),
        )
    };

    match kind {
        OAuthErrorCode::InvalidClient => {
            with_header(with_status(401), WWW_AUTHENTICATE, "Basic realm=\"login\"")
        }
        OAuthErrorCode::NoToken => with_header(with_status(401), WWW_AUTHENTICATE, "Bearer"),
        OAuthErrorCode::InvalidToken => with_header(
            with_status(401),
            WWW_AUTHENTICATE,
            "Bearer error=\"invalid_token\"",
        ),
        OAuthErrorCode::UnauthorizedClient => with_status(403),
        // RFC 9126, section 2.3.
        OAuthErrorCode::TemporarilyUnavailable if error.refusal() == LoginRefusal::TooMany => {
            with_status(429)
        }
        OAuthErrorCode::TemporarilyUnavailable => with_status(503),
        _ => with_status(400),
    }
}

fn empty_reply(status: u16) -> BufferedResponse {
    reply(status, "text/plain", Vec::new(), None)
}
