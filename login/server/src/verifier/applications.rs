//! The endpoints for applications' servers. Errors use the OAuth 2.0 format.

use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ALLOW, PRAGMA, WWW_AUTHENTICATE,
};
use login::applications::{self, Form};
use login::ids::UserId;
use login::invitations::{Verified, Who};
use login::mail::PhoneNumber;
use login::stock::Signature;
use login::{Error, OAuth, Refusal, Result, Secret};
use serde::Deserialize;
use serde_json::{Value, json};
use server_support::http::{Reply, json_reply, reply, with};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::call::Call;
use super::people::may_use_a_phone;
use crate::link::{Endpoint, Route};

pub(super) async fn answer(call: &Call, route: &Route) -> Reply {
    let (method, _) = call.route();
    let methods = route.methods;
    let for_scripts = route.is_for_scripts;
    let answer = if method == "OPTIONS" && for_scripts {
        // The star does not cover `authorization`.
        let allowed = with(
            nothing(204),
            ACCESS_CONTROL_ALLOW_HEADERS,
            "authorization, content-type, x-requested-with, *",
        );
        with(
            with(allowed, ACCESS_CONTROL_ALLOW_METHODS, methods),
            ACCESS_CONTROL_MAX_AGE,
            "7200",
        )
    } else if methods.split(", ").any(|allowed| allowed == method) {
        let form = Form::parse(&call.body);
        let answer = serve(call, route.endpoint, &form)
            .await
            .unwrap_or_else(|error| {
                // Expired access tokens are routine. The store logs its own failures.
                if route.endpoint != Endpoint::Userinfo && matches!(error, Error::OAuth(..)) {
                    let _ = call.context.decide(|login| {
                        login.complain_of_call(call.header("authorization"), &form, &error)
                    });
                }
                failure(&error)
            });
        with(answer, PRAGMA, "no-cache")
    } else {
        with(nothing(405), ALLOW, methods)
    };

    if for_scripts {
        with(
            with(answer, ACCESS_CONTROL_ALLOW_ORIGIN, "*"),
            ACCESS_CONTROL_EXPOSE_HEADERS,
            "www-authenticate",
        )
    } else {
        answer
    }
}

async fn serve(call: &Call, endpoint: Endpoint, form: &Form) -> Result<Reply> {
    let settings = call.settings();
    let authorization = call.header("authorization");
    let answer = match endpoint {
        Endpoint::Keys => json!(settings.id_tokens.published()),
        Endpoint::Token => {
            let app = applications::caller(settings, authorization, form)?;
            call.context.decide(|login| login.token(app, form))?
        }
        Endpoint::Introspect => {
            let app = applications::caller(settings, authorization, form)?;
            call.context.decide(|login| login.introspect(app, form))?
        }
        Endpoint::Revoke => {
            let app = applications::caller(settings, authorization, form)?;
            call.context.decide(|login| login.revoke_token(app, form))?;
            return Ok(nothing(200));
        }
        Endpoint::Userinfo => call
            .context
            .decide(|login| login.userinfo(authorization, form))?,
        Endpoint::Push => {
            let app = applications::caller(settings, authorization, form)?;
            return Ok(json_reply(
                201,
                &call.context.decide(|login| login.push(app, form))?,
            ));
        }
        Endpoint::DeviceAuthorization => {
            let app = applications::caller(settings, authorization, form)?;
            if !may_use_a_phone(&call.context) {
                return Err(OAuth::GrantTypeOff.because("this address is outside phone_networks"));
            }
            call.context
                .decide(|login| login.authorize_terminal(app, form))?
        }
        Endpoint::VerifySignature => return verify_signature(call),
        Endpoint::Verification => verification(call).await?,
        Endpoint::Radius => return radius(call, form),
        Endpoint::Discovery => applications::discovery(settings),
    };

    Ok(json_reply(200, &answer))
}

async fn verification(call: &Call) -> Result<Value> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Order {
        user_id: Option<String>,
        sub: Option<UserId>,
        device_name: Option<String>,
        #[serde(rename = "redirectURI")]
        redirect_uri: Option<String>,
        expiration: Option<String>,
        delivery: Option<String>,
        phone_number: Option<String>,
    }

    let app = applications::caller_with_secret(call.settings(), call.header("authorization"))?;
    let order: Order = serde_json::from_slice(&call.body)
        .map_err(|error| Error::Mistake(format!("expected JSON with userId: {error}")))?;

    let expires = order
        .expiration
        .map(|text| OffsetDateTime::parse(&text, &Rfc3339).map(OffsetDateTime::unix_timestamp))
        .transpose();
    let who = match (&order.user_id, order.sub) {
        (Some(name), None) => Who::Name(name),
        (None, Some(sub)) => Who::Sub(sub),
        _ => {
            return Err(Error::Mistake(
                "expected JSON with either userId or sub".to_owned(),
            ));
        }
    };
    let verified = Verified {
        who,
        label: order.device_name.as_deref(),
        redirect: order.redirect_uri.as_deref(),
        expires: expires.map_err(|_| {
            Error::Mistake("expiration must be a time such as 2030-01-31T12:00:00Z".to_owned())
        })?,
    };

    let number = (order.delivery.as_deref() == Some("sms")).then(|| {
        call.context.expect_sms()?;
        let number = order
            .phone_number
            .clone()
            .or(order.user_id.clone())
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
        return Err(Refusal::Unavailable.into());
    }
    Ok(json!({ "verificationURL": invitation.url, "sub": invitation.user.id }))
}

/// MIRACL's libraries take 401 for a wrong PIN, and 410 for a device that is out.
fn verify_signature(call: &Call) -> Result<Reply> {
    #[derive(Deserialize)]
    struct Order {
        signature: Signature,
        timestamp: u32,
    }

    let app = applications::caller_with_secret(call.settings(), call.header("authorization"))?;
    let order: Order = call.json().map_err(|_| {
        Error::Mistake("expected JSON with the client's signature and its timestamp".to_owned())
    })?;

    let verified = call
        .context
        .decide(|login| login.stock_verify(app, order.signature, order.timestamp));
    let (status, refusal) = match verified {
        Ok(certificate) => return Ok(json_reply(200, &json!({ "certificate": certificate }))),
        Err(Error::Refused(refusal @ Refusal::WrongPin { .. })) => (401, refusal),
        Err(Error::Refused(refusal @ (Refusal::Locked | Refusal::Revoked | Refusal::Removed))) => {
            (410, refusal)
        }
        Err(Error::Refused(Refusal::Expired)) => {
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
fn radius(call: &Call, form: &Form) -> Result<Reply> {
    let app = applications::caller_with_secret(call.settings(), call.header("authorization"))?;

    let json: Value = call.json().unwrap_or_default();
    let [name, password] = ["User-Name", "User-Password"].map(|name| {
        json[name]["value"][0]
            .as_str()
            .or(json[name].as_str())
            .or(form.get(name))
    });
    let (name, password) = name
        .zip(password)
        .ok_or(OAuth::InvalidRequest.because("expected User-Name and User-Password"))?;

    match call
        .context
        .decide(|login| login.redeem_password(app, name, &Secret(password.to_owned())))
    {
        Err(Error::Refused(refusal)) if refusal.status() == 403 => Ok(nothing(401)),
        redeemed => redeemed.map(|()| nothing(204)),
    }
}

fn failure(error: &Error) -> Reply {
    let (kind, description) = match error {
        Error::OAuth(kind, description) => (*kind, *description),
        Error::Mistake(description) => (OAuth::InvalidRequest, description.as_str()),
        _ => (OAuth::TemporarilyUnavailable, "try again later"),
    };

    let say = |status| {
        json_reply(
            status,
            &json!({ "error": kind.code(), "error_description": description }),
        )
    };

    match kind {
        OAuth::InvalidClient => with(say(401), WWW_AUTHENTICATE, "Basic realm=\"login\""),
        OAuth::NoToken => with(say(401), WWW_AUTHENTICATE, "Bearer"),
        OAuth::InvalidToken => with(say(401), WWW_AUTHENTICATE, "Bearer error=\"invalid_token\""),
        OAuth::UnauthorizedClient => say(403),
        // RFC 9126, section 2.3.
        OAuth::TemporarilyUnavailable if error.refusal() == Refusal::TooMany => say(429),
        OAuth::TemporarilyUnavailable => say(503),
        _ => say(400),
    }
}

fn nothing(status: u16) -> Reply {
    reply(status, "text/plain", Vec::new(), None)
}
