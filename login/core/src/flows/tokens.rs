//! `/token`, `/userinfo` and `/revoke`: an application exchanges a code for tokens, and tokens for claims.
//!
//! Each refresh replaces both tokens. A code or a refresh token that comes a second time has been copied, so it ends all
//! that came of it. The exception is a refresh that is repeated at once: its answer was lost, or two tabs have asked.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use serde_json::Value;

use crate::access::{AccessFlow, AuthorizationCode, IssuedTokens, UserLock};
use crate::applications::{FormParams, strip_auth_scheme};
use crate::events::LoginEventKind;
use crate::records::OAuthGrant;
use crate::settings::{RegisteredApp, SCOPES};
use crate::store::DeviceFacts;
use crate::{Error, LoginContext, OAuthErrorCode, Result, none_if_refused};

const INVALID_CODE: Error =
    OAuthErrorCode::InvalidGrant.because("the code is unknown, used or expired");
const INVALID_REFRESH_TOKEN: Error =
    OAuthErrorCode::InvalidGrant.because("the refresh token is unknown, used, revoked or expired");
const INVALID_ACCESS_TOKEN: Error =
    OAuthErrorCode::InvalidToken.because("the access token is unknown, revoked or expired");

impl LoginContext<'_> {
    pub fn handle_token_request(&self, app: &RegisteredApp, form: &FormParams) -> Result<Value> {
        let issued = match form.required("grant_type", "grant_type is missing")? {
            "authorization_code" => self.redeem_code(app, form)?,
            "client_credentials" => return self.service_token(app, form),
            "refresh_token" => self.refresh(app, form)?,
            super::device_grant::GRANT_TYPE => self.poll_device_code(app, form)?,
            _ => {
                return Err(OAuthErrorCode::UnsupportedGrantType
                    .because("grant_type must be one of grant_types_supported"));
            }
        };

        issued.sign(self.settings)
    }

    pub fn userinfo(&self, authorization: Option<&str>, body: &FormParams) -> Result<Value> {
        let token = match (
            authorization.and_then(|field| strip_auth_scheme(field, "Bearer")),
            body.get("access_token"),
        ) {
            (None, None) => return Err(OAuthErrorCode::NoToken.because("no access token was sent")),
            // A request must not send a token in both ways (RFC 6750, section 2).
            (header, field) => header.xor(field).ok_or(INVALID_ACCESS_TOKEN)?,
        };

        let token = self.find_access_token(token)?.ok_or(INVALID_ACCESS_TOKEN)?;
        let app = self.settings.app(&token.authorization.client);
        let app = app.ok_or(INVALID_ACCESS_TOKEN)?;

        // An unexpired token is not enough: its user or device may have lost access since.
        let user = self.check_admission(token.device, token.user, app, AccessFlow::Code);
        let user = none_if_refused(user)?.ok_or(INVALID_ACCESS_TOKEN)?;

        let asked = &token.authorization;
        let mut claims = app.claims(&user, asked.scopes_of_token());
        // A single claim needs no scope, but the application must be allowed the scope that has it.
        // A refresh that has narrowed the scopes gets no single claims.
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
    pub fn revoke_token(&self, app: &RegisteredApp, form: &FormParams) -> Result<()> {
        let token = form.required("token", "token is missing")?;

        // Nothing is stored for a service's token, so a success would falsely say that it has ended (RFC 7009,
        // section 2.2.1).
        if self
            .verify_api_token(token)
            .is_some_and(|token| token.is_service_token() && token.client_id == app.id)
        {
            return Err(OAuthErrorCode::UnsupportedTokenType
                .because("a service's token cannot be revoked, and expires within minutes"));
        }

        let end = |_: &UserLock<'_, '_>, grant: OAuthGrant| {
            self.store.end_grant(&grant.hash)?;
            let device = Some(grant.device);
            self.record_routine_event(
                LoginEventKind::TokenRevoked,
                grant.user,
                device,
                Some(&app.id),
            )
        };
        let find = || {
            Ok(self
                .find_grant(token)?
                .filter(|grant| grant.authorization.client == app.id))
        };
        self.find_and_lock(find, |grant| grant.user, end).map(drop)
    }

    fn redeem_code(&self, app: &RegisteredApp, form: &FormParams) -> Result<IssuedTokens> {
        let code = form.required("code", "code is missing")?;
        self.spend_code(app, form, code, |code| check_binding(form, code))?
            .ok_or(INVALID_CODE)
    }

    /// `None` if there is no such code. Whatever else is wrong, the code is used up. So the inner result has the error,
    /// and the transaction commits.
    pub(super) fn spend_code(
        &self,
        app: &RegisteredApp,
        form: &FormParams,
        code: &str,
        check: impl FnOnce(&AuthorizationCode) -> Result<()>,
    ) -> Result<Option<IssuedTokens>> {
        let redeem = |locked: &UserLock<'_, '_>,
                      (facts, code): (DeviceFacts, AuthorizationCode)| {
            // An application must not redeem a code that was issued to another (RFC 6749, section 4.1.3).
            let is_open = code.is_redeemable(self) && code.authorization.client == app.id;
            let admitted = match check(&code) {
                Ok(()) if is_open => {
                    none_if_refused(locked.admit_with_facts(facts, app, code.flow()))?
                        .ok_or(INVALID_CODE)
                }
                checked => checked.and(Err(INVALID_CODE)),
            };

            let with_audience =
                |admitted| Ok((admitted, self.admit_at_api(locked, app, &code, form)?));
            match admitted.and_then(with_audience) {
                Ok((admitted, api)) => admitted.exchange_code(code)?.for_audience(api, &[]).map(Ok),
                // If the code has come a second time, this also ends the tokens of its first use, which may have been a
                // thief's (RFC 6749, section 4.1.2).
                Err(error) => self.store.end_grant(&code.hash).map(|()| Err(error)),
            }
        };

        let Some(found) = self.find_code(code)? else {
            return Ok(None);
        };
        let redeemed = self.with_user_lock(found.user, |locked| {
            // Of two requests that race with one code, the second must see that it is used.
            let again = self.reload_code(&found)?;
            again.map(|again| redeem(locked, again)).transpose()
        })?;
        redeemed.transpose()
    }

    fn refresh(&self, app: &RegisteredApp, form: &FormParams) -> Result<IssuedTokens> {
        let token = form.required("refresh_token", "refresh_token is missing")?;

        // Another application must be able neither to use the chain nor to end it (RFC 6749, section 6).
        let found = self
            .find_refresh_chain(token)?
            .filter(|chain| chain.authorization.client == app.id);
        let found = found.ok_or(INVALID_REFRESH_TOKEN)?;

        // The inner result has a refusal whose transaction must commit.
        self.with_user_lock(found.user, |locked| {
            let Some((facts, chain)) = self.reload_refresh_chain(found)? else {
                return Ok(Err(INVALID_REFRESH_TOKEN));
            };
            let admitted = locked.admit_with_facts(facts, app, AccessFlow::Refresh);
            let Some(admitted) = none_if_refused(admitted)? else {
                return Ok(Err(INVALID_REFRESH_TOKEN));
            };

            // The refresh token stays good after this refusal, whose event must be committed.
            let api = match self.admit_at_api(locked, app, &chain, form) {
                Err(error) if !error.is_failure() => return Ok(Err(error)),
                api => api?,
            };

            let hash = chain.hash.clone();
            let wanted = form.get_list("scope");
            let Some(issued) = admitted.refresh_tokens(chain, &wanted)? else {
                // The token is spent, so it has been copied. The verifier cannot tell the thief from the owner, and
                // ends the chain for both (RFC 9700, section 4.14.2).
                self.store.end_grant(&hash)?;
                admitted.record_event(LoginEventKind::TokenReused)?;
                return Ok(Err(INVALID_REFRESH_TOKEN));
            };
            issued.for_audience(api, &wanted).map(Ok)
        })?
    }
}

/// A code is good only with the address and the PKCE verifier of its request.
fn check_binding(form: &FormParams, code: &AuthorizationCode) -> Result<()> {
    if form.get("redirect_uri") != Some(&code.authorization.redirect) {
        return Err(OAuthErrorCode::OtherRedirect
            .because("redirect_uri does not match the one the code was issued for"));
    }

    // The comparison also refuses a code verifier for a code without a challenge, which stops a PKCE downgrade
    // (RFC 9700, section 4.8). The lengths are those of RFC 7636, section 4.1.
    let verifier = form.get("code_verifier");
    if verifier.is_some_and(|text| !(43..=128).contains(&text.len()))
        || verifier.map(|text| BASE64_URL_SAFE_NO_PAD.encode(base::sha256(text.as_bytes()).0))
            != code.authorization.challenge
    {
        return Err(
            OAuthErrorCode::InvalidGrant.because("code_verifier does not match code_challenge")
        );
    }
    Ok(())
}
