//! `/token`, `/userinfo` and `/revoke`: an application exchanges a code for tokens, and tokens for claims.
//!
//! One [`Grant`] stands for a code and everything that came of it. Each refresh replaces both of its tokens. A code or a
//! refresh token that comes a second time has been copied, so it ends the grant.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use serde_json::{Value, json};

use super::callers::credentials;
use super::{ACR, Form, OFFLINE, invalid};
use crate::id_tokens::Kind;
use crate::records::{Grant, Occasion, User};
use crate::secrets::same;
use crate::settings::App;
use crate::{DAY, Error, HOUR, Login, Result, Seconds, Secret, budgets};

const TOKEN_LIFE: Seconds = HOUR;
/// How long after its last token an application is taken to have a session.
const VISIT_LIFE: Seconds = 90 * DAY;

pub const NO_TOKEN: &str = "no access token was sent";
const DEAD_CODE: Error = Error::OAuth("invalid_grant", "the code is unknown, used or expired");
const DEAD_REFRESH: Error = Error::OAuth(
    "invalid_grant",
    "the refresh token is unknown, used, revoked or expired",
);
const DEAD_TOKEN: Error = Error::OAuth(
    "invalid_token",
    "the access token is unknown, revoked or expired",
);

/// The answer, and the claims of its ID token.
type Issued = (Value, Value);

impl Login<'_> {
    pub fn token(&self, app: &App, form: &Form) -> Result<Value> {
        let (mut answer, id) = match form
            .get("grant_type")
            .ok_or(invalid("grant_type is missing"))?
        {
            "authorization_code" => self.redeem(app, form)?,
            "refresh_token" => self.refresh(app, form)?,
            _ => {
                return Err(Error::OAuth(
                    "unsupported_grant_type",
                    "grant_type must be authorization_code or refresh_token",
                ));
            }
        };
        // Signing takes long, so it comes after the transaction.
        answer["id_token"] = json!(self.settings.id_tokens.sign(
            app.algorithm,
            Kind::Identity,
            &id
        )?);
        Ok(answer)
    }

    pub fn userinfo(&self, authorization: Option<&str>, body: &Form) -> Result<Value> {
        let token = match (
            authorization.and_then(|field| credentials(field, "Bearer")),
            body.get("access_token"),
        ) {
            (None, None) => return Err(Error::OAuth("invalid_token", NO_TOKEN)),
            (header, field) => header.xor(field).ok_or(DEAD_TOKEN)?,
        };
        let grant = self
            .store
            .grant_of_token(&self.settings.key.tag(&["token", token]))?;
        let grant = grant
            .filter(|grant| grant.token_until.is_none_or(|until| self.now < until))
            .ok_or(DEAD_TOKEN)?;
        let app = self.settings.app(&grant.terms.client).ok_or(DEAD_TOKEN)?;
        let user = self.holder(app, &grant)?.ok_or(DEAD_TOKEN)?;
        Ok(claims(app, &user, &grant.terms.scopes))
    }

    /// Ends a token of either kind, with its grant. One that is unknown has ended already (RFC 7009).
    pub fn revoke_token(&self, app: &App, form: &Form) -> Result<()> {
        let token = form.get("token").ok_or(invalid("token is missing"))?;
        let find = || match self.chain_of(token) {
            Some(hash) => self.store.grant_of_code(&hash),
            None => self
                .store
                .grant_of_token(&self.settings.key.tag(&["token", token])),
        };
        let end = |grant: Grant| {
            if grant.terms.client != app.id {
                return Err(Error::OAuth(
                    "invalid_grant",
                    "the token is another application's",
                ));
            }
            self.store.end_grant(&grant.hash)?;
            self.note_routine(
                "token-revoked",
                grant.user,
                Some(grant.device),
                Some(&app.id),
            )
        };
        self.with_locked(find, |grant| grant.user, end).map(drop)
    }

    fn redeem(&self, app: &App, form: &Form) -> Result<Issued> {
        let code = form.get("code").ok_or(invalid("code is missing"))?;
        let hash = self.settings.key.tag(&["code", code]);
        let redeem = |grant: Grant| {
            let is_open =
                grant.token_hash.is_none() && grant.terms.era.is_none_or(|era| era == self.era());
            let user = self.holder(app, &grant)?.filter(|_| is_open);
            match check_binding(form, &grant).and(user.ok_or(DEAD_CODE)) {
                Ok(user) => self.issue(app, &user, grant).map(Ok),
                Err(error) => self.store.end_grant(&hash).map(|()| Err(error)),
            }
        };
        self.with_locked(
            || self.store.grant_of_code(&hash),
            |grant| grant.user,
            redeem,
        )?
        .unwrap_or(Err(DEAD_CODE))
    }

    fn refresh(&self, app: &App, form: &Form) -> Result<Issued> {
        let token = form
            .get("refresh_token")
            .ok_or(invalid("refresh_token is missing"))?;
        let hash = self
            .chain_of(token)
            .filter(|_| app.refresh_tokens)
            .ok_or(DEAD_REFRESH)?;
        let refresh = |grant: Grant| {
            let user = self.holder(app, &grant)?.ok_or(DEAD_REFRESH)?;
            let presented = self.settings.key.tag(&["token", token]);
            if !grant
                .refresh_hash
                .as_ref()
                .is_some_and(|current| same(current, &presented))
            {
                self.store.end_grant(&hash)?;
                self.note_routine("token-reused", user.id, Some(grant.device), Some(&app.id))?;
                return Ok(Err(DEAD_REFRESH));
            }
            self.issue(app, &user, grant).map(Ok)
        };
        self.with_locked(
            || self.store.grant_of_code(&hash),
            |grant| grant.user,
            refresh,
        )?
        .unwrap_or(Err(DEAD_REFRESH))
    }

    /// A refresh token names its grant under our MAC. So we know an earlier one without having kept it.
    fn chain_of(&self, token: &str) -> Option<String> {
        let (hash, _): (String, Secret) = self.settings.key.unpack("refresh", token, self.now)?;
        Some(hash)
    }

    fn issue(&self, app: &App, user: &User, mut grant: Grant) -> Result<Issued> {
        let (key, token, expires) = (&self.settings.key, Secret::long(), self.now + TOKEN_LIFE);
        let mut answer = json!({
            "token_type": "Bearer",
            "access_token": token,
            "expires_in": TOKEN_LIFE,
            "scope": grant.terms.scopes.join(" "),
        });
        // A grant is kept for long, and a nonce can be 8 KiB.
        let (nonce, occasion) = (grant.terms.nonce.take(), grant.terms.occasion.take());
        grant.token_hash = Some(key.tag(&["token", &token.0]));
        grant.expires = expires;
        // A PIN for one occasion keeps nobody signed in.
        if app.refresh_tokens && occasion.is_none() {
            let end = grant.began + self.settings.refresh_life;
            let next = Secret(key.pack("refresh", &(&grant.hash, Secret::long()), end));
            grant.refresh_hash = Some(key.tag(&["token", &next.0]));
            (grant.token_until, grant.expires) = (Some(expires), end.max(expires));
            grant.offline = grant
                .terms
                .scopes
                .iter()
                .any(|scope| scope == OFFLINE)
                .then_some(true);
            answer["refresh_token"] = json!(next);
        }
        self.store.save_grant(&grant, budgets::TOKENS)?;
        if app.backchannel_logout.is_some() {
            self.store
                .save_visit(&grant, self.now + VISIT_LIFE, budgets::VISITS)?;
        }
        self.note_routine("token", user.id, Some(grant.device), Some(&app.id))?;

        let mut id = claims(app, user, &grant.terms.scopes);
        id["iss"] = json!(self.settings.issuer);
        id["aud"] = json!(app.id);
        id["iat"] = json!(self.now);
        id["exp"] = json!(expires);
        id["auth_time"] = json!(grant.began);
        id["sid"] = json!(grant.sid);
        id["acr"] = json!(ACR);
        id["amr"] = json!(["pin", "swk", "mfa"]);
        id["dtas"] = json!(self.settings.master.dtas);
        match occasion {
            Some(Occasion::Phone) => id["amr"] = json!(["pin", "swk", "mfa", "mca"]),
            Some(Occasion::Signed(detail, signature)) => {
                answer["authorization_details"] = json!([detail]);
                id["authorization_details"] = json!([detail]);
                id["device_signature"] = json!(signature);
            }
            None => {}
        }
        if let Some(nonce) = nonce {
            id["nonce"] = json!(nonce);
        }
        Ok((answer, id))
    }

    /// The user of this application's grant, unless it has expired, or they could not get it again on its device.
    fn holder(&self, app: &App, grant: &Grant) -> Result<Option<User>> {
        if grant.expires <= self.now || grant.terms.client != app.id {
            return Ok(None);
        }
        Ok(self
            .user_at(grant.device, grant.user)?
            .filter(|user| app.admits(user)))
    }
}

/// A code is good only with the address and the PKCE verifier of its request.
fn check_binding(form: &Form, grant: &Grant) -> Result<()> {
    if form.get("redirect_uri") != Some(&grant.terms.redirect) {
        return Err(Error::OAuth(
            "invalid_grant",
            "redirect_uri does not match the one the code was issued for",
        ));
    }
    let verifier = form.get("code_verifier");
    if verifier.is_some_and(|text| !(43..=128).contains(&text.len()))
        || verifier.map(|text| BASE64_URL_SAFE_NO_PAD.encode(base::sha256(text.as_bytes()).0))
            != grant.terms.challenge
    {
        return Err(Error::OAuth(
            "invalid_grant",
            "code_verifier does not match code_challenge",
        ));
    }
    Ok(())
}

fn claims(app: &App, user: &User, scopes: &[String]) -> Value {
    let mut claims = json!({ "sub": user.id });
    for scope in scopes.iter().filter(|scope| app.may_see(scope)) {
        match (scope.as_str(), &user.email) {
            ("profile", _) => {
                claims["preferred_username"] = json!(user.name);
                for (claim, known) in [
                    ("name", &user.display_name()),
                    ("given_name", &user.given_name),
                    ("family_name", &user.family_name),
                ] {
                    if known.is_some() {
                        claims[claim] = json!(known);
                    }
                }
            }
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
