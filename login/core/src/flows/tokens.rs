//! `/token`, `/userinfo` and `/revoke`: an application exchanges a code for tokens, and tokens for claims.
//!
//! Each refresh replaces both tokens. A code or a refresh token that comes a second time has been copied, so it ends all
//! that came of it. The exception is a refresh that is repeated at once: its answer was lost, or two tabs have asked.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use serde_json::Value;

use crate::access::{Code, Flow, Issued, Locked};
use crate::applications::{Form, credentials};
use crate::events::What;
use crate::records::Grant;
use crate::settings::{App, SCOPES};
use crate::store::Facts;
use crate::{Error, Login, OAuth, Result, unless_refused};

const DEAD_CODE: Error = OAuth::InvalidGrant.because("the code is unknown, used or expired");
const DEAD_REFRESH: Error =
    OAuth::InvalidGrant.because("the refresh token is unknown, used, revoked or expired");
const DEAD_TOKEN: Error =
    OAuth::InvalidToken.because("the access token is unknown, revoked or expired");

impl Login<'_> {
    pub fn token(&self, app: &App, form: &Form) -> Result<Value> {
        let issued = match form.required("grant_type", "grant_type is missing")? {
            "authorization_code" => self.redeem(app, form)?,
            "client_credentials" => return self.service_token(app, form),
            "refresh_token" => self.refresh(app, form)?,
            super::terminal::GRANT_TYPE => self.poll(app, form)?,
            _ => {
                return Err(OAuth::UnsupportedGrantType
                    .because("grant_type must be one of grant_types_supported"));
            }
        };

        issued.sign(self.settings)
    }

    pub fn userinfo(&self, authorization: Option<&str>, body: &Form) -> Result<Value> {
        let token = match (
            authorization.and_then(|field| credentials(field, "Bearer")),
            body.get("access_token"),
        ) {
            (None, None) => return Err(OAuth::NoToken.because("no access token was sent")),
            (header, field) => header.xor(field).ok_or(DEAD_TOKEN)?,
        };

        let token = self.access_token(token)?.ok_or(DEAD_TOKEN)?;
        let app = self.settings.app(&token.authorization.client);
        let app = app.ok_or(DEAD_TOKEN)?;
        let user = self.check_entry(token.device, token.user, app, Flow::Code);
        let user = unless_refused(user)?.ok_or(DEAD_TOKEN)?;

        let asked = &token.authorization;
        let mut claims = app.claims(&user, asked.scopes_of_token());
        // A single claim needs no scope, but the application must be allowed the scope that has it.
        let is_whole = asked.scopes_of_token() == asked.scopes;
        for name in asked.claims.iter().filter(|_| is_whole) {
            if let Some(value) = app.claims(&user, &SCOPES.map(str::to_owned)).get(name) {
                claims[name] = value.clone();
            }
        }

        Ok(claims)
    }

    /// Ends a token of either kind, with its grant. One that is unknown has ended already (RFC 7009). Another
    /// application's token counts as unknown, so that the caller does not learn whether it is good.
    pub fn revoke_token(&self, app: &App, form: &Form) -> Result<()> {
        let token = form.required("token", "token is missing")?;
        if self
            .api_token(token)
            .is_some_and(|token| token.is_a_services() && token.client_id == app.id)
        {
            return Err(OAuth::UnsupportedTokenType
                .because("a service's token cannot be revoked, and expires within minutes"));
        }

        let end = |_: &Locked<'_, '_>, grant: Grant| {
            self.store.end_grant(&grant.hash)?;
            let device = Some(grant.device);
            self.note_routine(What::TokenRevoked, grant.user, device, Some(&app.id))
        };
        let find = || {
            Ok(self
                .grant_of(token)?
                .filter(|grant| grant.authorization.client == app.id))
        };
        self.with_locked(find, |grant| grant.user, end).map(drop)
    }

    fn redeem(&self, app: &App, form: &Form) -> Result<Issued> {
        let code = form.required("code", "code is missing")?;
        self.spend_code(app, form, code, |code| check_binding(form, code))?
            .ok_or(DEAD_CODE)
    }

    /// `None` if there is no such code. Whatever else is wrong, the code is used up. So the inner result has the error,
    /// and the transaction commits.
    pub(super) fn spend_code(
        &self,
        app: &App,
        form: &Form,
        code: &str,
        check: impl FnOnce(&Code) -> Result<()>,
    ) -> Result<Option<Issued>> {
        let redeem = |locked: &Locked<'_, '_>, (facts, code): (Facts, Code)| {
            let is_open = code.is_open(self) && code.authorization.client == app.id;
            let admitted = match check(&code) {
                Ok(()) if is_open => {
                    unless_refused(locked.admit_by(facts, app, code.flow()))?.ok_or(DEAD_CODE)
                }
                checked => checked.and(Err(DEAD_CODE)),
            };

            let with_audience = |admitted| Ok((admitted, self.audience(locked, app, &code, form)?));
            match admitted.and_then(with_audience) {
                Ok((admitted, api)) => admitted.tokens(code)?.for_audience(api, &[]).map(Ok),
                Err(error) => self.store.end_grant(&code.hash).map(|()| Err(error)),
            }
        };

        let Some(found) = self.code(code)? else {
            return Ok(None);
        };
        let redeemed = self.as_user(found.user, |locked| {
            let again = self.code_again(&found)?;
            again.map(|again| redeem(locked, again)).transpose()
        })?;
        redeemed.transpose()
    }

    fn refresh(&self, app: &App, form: &Form) -> Result<Issued> {
        let token = form.required("refresh_token", "refresh_token is missing")?;
        let found = self
            .chain(token)?
            .filter(|chain| chain.authorization.client == app.id);
        let found = found.ok_or(DEAD_REFRESH)?;

        // The inner result has a refusal whose transaction must commit.
        self.as_user(found.user, |locked| {
            let Some((facts, chain)) = self.chain_again(found)? else {
                return Ok(Err(DEAD_REFRESH));
            };
            let admitted = locked.admit_by(facts, app, Flow::Refresh);
            let Some(admitted) = unless_refused(admitted)? else {
                return Ok(Err(DEAD_REFRESH));
            };

            // The refresh token stays good after this refusal, whose event must be committed.
            let api = match self.audience(locked, app, &chain, form) {
                Err(error) if !error.is_failure() => return Ok(Err(error)),
                api => api?,
            };

            let hash = chain.hash.clone();
            let wanted = form.words("scope");
            let Some(issued) = admitted.refreshed(chain, &wanted)? else {
                self.store.end_grant(&hash)?;
                admitted.note(What::TokenReused)?;
                return Ok(Err(DEAD_REFRESH));
            };
            issued.for_audience(api, &wanted).map(Ok)
        })?
    }
}

/// A code is good only with the address and the PKCE verifier of its request.
fn check_binding(form: &Form, code: &Code) -> Result<()> {
    if form.get("redirect_uri") != Some(&code.authorization.redirect) {
        return Err(OAuth::OtherRedirect
            .because("redirect_uri does not match the one the code was issued for"));
    }

    let verifier = form.get("code_verifier");
    if verifier.is_some_and(|text| !(43..=128).contains(&text.len()))
        || verifier.map(|text| BASE64_URL_SAFE_NO_PAD.encode(base::sha256(text.as_bytes()).0))
            != code.authorization.challenge
    {
        return Err(OAuth::InvalidGrant.because("code_verifier does not match code_challenge"));
    }
    Ok(())
}
