//! `/token` and `/userinfo`: an application's server exchanges a code for tokens and claims.

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use serde_json::{Value, json};
use zeroize::Zeroizing;

use super::{Form, invalid};
use crate::records::{Grant, User};
use crate::settings::{App, Settings};
use crate::{Error, HOUR, Login, Result, Seconds, Secret, budgets};

const TOKEN_LIFE: Seconds = HOUR;
const UNKNOWN_CALLER: Error = Error::OAuth(
    "invalid_client",
    "the application is unknown, or its secret is wrong or missing",
);
const DEAD_CODE: Error = Error::OAuth("invalid_grant", "the code is unknown, used or expired");
const DEAD_TOKEN: Error = Error::OAuth(
    "invalid_token",
    "the access token is unknown, revoked or expired",
);

/// Identifies the application that calls `/token`, from its `Authorization` header or its form.
pub fn caller<'s>(
    settings: &'s Settings,
    authorization: Option<&str>,
    form: &Form,
) -> Result<&'s App> {
    form.refuse_doubles()?;
    let basic = authorization
        .map(|field| basic(field).ok_or(UNKNOWN_CALLER))
        .transpose()?;
    if basic.as_ref().is_some_and(|basic| {
        ["client_id", "client_secret"].iter().any(|name| {
            form.get(name)
                .is_some_and(|value| Some(value) != basic.get(name))
        })
    }) {
        return Err(invalid(
            "the header and the form contain different credentials",
        ));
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
pub fn caller_with_secret<'s>(
    settings: &'s Settings,
    authorization: Option<&str>,
) -> Result<&'s App> {
    let app = match authorization.and_then(|field| credentials(field, "Bearer")) {
        Some(secret) => settings.apps.iter().find(|app| app.has_secret(secret)),
        None => Some(caller(settings, authorization, &Form::default())?),
    };
    app.filter(|app| !app.public).ok_or(UNKNOWN_CALLER)
}

impl Login<'_> {
    pub fn token(&self, app: &App, form: &Form) -> Result<Value> {
        if form
            .get("grant_type")
            .ok_or(invalid("grant_type is missing"))?
            != "authorization_code"
        {
            return Err(Error::OAuth(
                "unsupported_grant_type",
                "grant_type must be authorization_code",
            ));
        }
        let hash = self
            .settings
            .key
            .tag(&["code", form.get("code").ok_or(invalid("code is missing"))?]);
        let find = || self.store.grant_of_code(&hash);
        let redeemed = self.with_locked(
            find,
            |grant| grant.user,
            |grant| {
                match self.redeem(app, form, grant) {
                    // Someone else has this code. Revoke it, along with the token from its first use.
                    Err(error @ Error::OAuth(..)) => {
                        self.store.end_grant(&hash).map(|()| Err(error))
                    }
                    redeemed => redeemed.map(Ok),
                }
            },
        )?;
        // Signing takes long, so it comes after the transaction.
        let (mut answer, id) = redeemed.unwrap_or(Err(DEAD_CODE))?;
        answer["id_token"] = json!(self.settings.id_tokens.sign(app.algorithm, &id)?);
        Ok(answer)
    }

    pub fn userinfo(&self, authorization: Option<&str>, body: &Form) -> Result<Value> {
        let token = authorization
            .and_then(|field| credentials(field, "Bearer"))
            .xor(body.get("access_token"))
            .ok_or(DEAD_TOKEN)?;
        let hash = self.settings.key.tag(&["token", token]);
        let (Grant { terms, .. }, user) = self
            .still_good(self.store.grant_of_token(&hash)?)?
            .ok_or(DEAD_TOKEN)?;
        Ok(claims(
            self.settings.app(&terms.client).ok_or(DEAD_TOKEN)?,
            &user,
            &terms.scopes,
        ))
    }

    /// The answer, and the claims of its ID token.
    fn redeem(&self, app: &App, form: &Form, grant: Grant) -> Result<(Value, Value)> {
        let (mut grant, user) = self
            .still_good(Some(grant))?
            .filter(|(grant, _)| grant.token_hash.is_none() && grant.terms.client == app.id)
            .filter(|(grant, _)| grant.terms.era.is_none_or(|era| era == self.era()))
            .ok_or(DEAD_CODE)?;
        let terms = &grant.terms;
        if form.get("redirect_uri") != Some(&terms.redirect) {
            return Err(Error::OAuth(
                "invalid_grant",
                "redirect_uri does not match the one the code was issued for",
            ));
        }
        let verifier = form.get("code_verifier");
        if verifier.is_some_and(|text| !(43..=128).contains(&text.len()))
            || verifier.map(|text| BASE64_URL_SAFE_NO_PAD.encode(base::sha256(text.as_bytes()).0))
                != terms.challenge
        {
            return Err(Error::OAuth(
                "invalid_grant",
                "code_verifier does not match code_challenge",
            ));
        }
        let (token, expires) = (Secret::long(), self.now + TOKEN_LIFE);
        // A token is kept for an hour, and a nonce can be 8 KiB long.
        let nonce = grant.terms.nonce.take();
        grant.token_hash = Some(self.settings.key.tag(&["token", &token.0]));
        grant.expires = expires;
        self.store.save_grant(&grant, budgets::TOKENS)?;
        self.note_routine("token", user.id, Some(grant.device), Some(&app.id))?;

        let mut id = claims(app, &user, &grant.terms.scopes);
        id["iss"] = json!(self.settings.issuer);
        id["aud"] = json!(app.id);
        id["iat"] = json!(self.now);
        id["exp"] = json!(expires);
        id["auth_time"] = json!(grant.began);
        id["sid"] = json!(grant.sid);
        id["amr"] = json!(["pin", "swk", "mfa"]);
        id["dtas"] = json!(self.settings.master.dtas);
        if let Some(nonce) = nonce {
            id["nonce"] = json!(nonce);
        }
        let answer = json!({
            "token_type": "Bearer",
            "access_token": token,
            "expires_in": TOKEN_LIFE,
            "scope": grant.terms.scopes.join(" "),
        });
        Ok((answer, id))
    }

    /// The grant and its user, unless it has expired or its device may no longer log in.
    fn still_good(&self, grant: Option<Grant>) -> Result<Option<(Grant, User)>> {
        let Some(grant) = grant.filter(|grant| grant.expires > self.now) else {
            return Ok(None);
        };
        Ok(self
            .user_at(grant.device, grant.user)?
            .map(|user| (grant, user)))
    }
}

fn claims(app: &App, user: &User, scopes: &[String]) -> Value {
    let mut claims = json!({ "sub": user.id });
    for scope in scopes.iter().filter(|scope| app.may_see(scope)) {
        match (scope.as_str(), &user.email) {
            ("profile", _) => claims["preferred_username"] = json!(user.name),
            ("groups", _) => claims["groups"] = json!(user.groups),
            // No user can set an address: the operator or the site vouches for it.
            ("email", Some(email)) => {
                claims["email"] = json!(email);
                claims["email_verified"] = json!(true);
            }
            _ => {}
        }
    }
    claims
}

fn credentials<'f>(field: &'f str, scheme: &str) -> Option<&'f str> {
    field
        .split_once(' ')
        .filter(|(name, _)| name.eq_ignore_ascii_case(scheme))
        .map(|(_, rest)| rest.trim())
}

/// Both parts are encoded as in a form (RFC 6749, section 2.3.1).
fn basic(field: &str) -> Option<Form> {
    let pair = Zeroizing::new(BASE64_STANDARD.decode(credentials(field, "Basic")?).ok()?);
    let (id, secret) = std::str::from_utf8(&pair)
        .ok()
        .filter(|pair| !pair.contains('&'))?
        .split_once(':')?;
    Some(Form::parse(
        Zeroizing::new(["client_id=", id, "&client_secret=", secret].concat()).as_bytes(),
    ))
}
