//! Tokens for APIs: `resource` (RFC 8707), client credentials (RFC 6749, section 4.4) and `/introspect` (RFC 7662).
//!
//! An API is an application with a `resource`. Its tokens are JWTs (RFC 9068), which open nothing at the login itself.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::access::{AccessFlow, AdmittedDevice, ApiToken, UserLock};
use crate::applications::FormParams;
use crate::records::{AuthorizationParams, OAuthGrant};
use crate::settings::RegisteredApp;
use crate::{LoginContext, OAuthErrorCode, Result, none_if_refused};

impl LoginContext<'_> {
    /// The answer is the same for a token that is unknown, one that has ended, and one that is meant for somebody else.
    pub fn introspect(&self, caller: &RegisteredApp, form: &FormParams) -> Result<Value> {
        if !AccessFlow::Introspect.is_enabled_for(caller) {
            return Err(OAuthErrorCode::UnauthorizedClient
                .because("this application does not have introspect"));
        }

        let token = form.required("token", "token is missing")?;
        let known = match self.verify_api_token(token) {
            Some(token) => self.describe_api_token(caller, &token)?,
            None => self.describe_own_token(caller, token)?,
        };
        let Some(mut answer) = known else {
            return Ok(json!({ "active": false }));
        };

        answer["active"] = json!(true);
        answer["token_type"] = json!("Bearer");
        answer["iss"] = json!(self.settings.issuer);
        if let Some(name) = answer.get("preferred_username").cloned() {
            answer["username"] = name;
        }
        Ok(answer)
    }

    /// A service that may call only one API need not name it.
    pub(super) fn service_token(&self, app: &RegisteredApp, form: &FormParams) -> Result<Value> {
        self.admit_service(app, form.get("resource"))?
            .issue_token(&form.get_list("scope"))
    }

    /// The parts of an authorization request that concern APIs.
    pub(super) fn parse_api_request(
        &self,
        app: &RegisteredApp,
        form: &FormParams,
    ) -> Result<AuthorizationParams> {
        let resource = resource_in(app, form).or(app.default_resource.as_deref());
        let check = |resource: &str| {
            self.check_api_call(app, resource)
                .map(|_| resource.to_owned())
        };
        let asked = form.get_list("scope");
        let allowed = app.allowed_scopes.iter().map(|rule| &rule.scope);
        let scopes = BTreeSet::from_iter(allowed.filter(|scope| asked.contains(&scope.as_str())));

        Ok(AuthorizationParams {
            resource: resource.map(check).transpose()?,
            api_scopes: scopes.into_iter().cloned().collect(),
            ..AuthorizationParams::default()
        })
    }

    /// The grant's user at the API that its next access token is for, if it is for one.
    pub(super) fn admit_at_api<'tx, 's>(
        &'tx self,
        locked: &'tx UserLock<'_, 's>,
        app: &RegisteredApp,
        grant: &OAuthGrant,
        form: &FormParams,
    ) -> Result<Option<AdmittedDevice<'tx, 's>>> {
        let Some(api) = self.target_api(app, &grant.authorization, form)? else {
            return Ok(None);
        };

        let outside =
            OAuthErrorCode::InvalidTarget.because("the user is in none of this resource's groups");
        let admitted = none_if_refused(locked.admit(grant.device, api, AccessFlow::Api))?;
        admitted.ok_or(outside).map(Some)
    }

    /// The API that a request to `/token` wants its access token for. A grant that began with a `resource` stays with it
    /// (RFC 8707, section 2.2).
    pub(super) fn target_api(
        &self,
        app: &RegisteredApp,
        authorization: &AuthorizationParams,
        form: &FormParams,
    ) -> Result<Option<&RegisteredApp>> {
        let granted = authorization.resource.as_deref();
        let Some(resource) = resource_in(app, form).or(granted) else {
            return Ok(None);
        };
        if granted.is_some_and(|granted| granted != resource) {
            return Err(OAuthErrorCode::InvalidTarget.because("the sign-in was for a different resource, set by its request or by default_resource"));
        }

        let api = self.check_api_call(app, resource)?;
        let unseen = OAuthErrorCode::InvalidTarget.because(
            "the application was granted this resource after the user signed in; sign in again",
        );
        authorization
            .covers(resource)
            .then_some(Some(api))
            .ok_or(unseen)
    }

    fn describe_api_token(
        &self,
        caller: &RegisteredApp,
        token: &ApiToken,
    ) -> Result<Option<Value>> {
        // An API must learn nothing about a token that is meant for another (RFC 7662, section 4).
        let is_for_the_caller = |client: &&RegisteredApp| {
            let api = self.check_api_call(client, &token.aud);
            api.is_ok_and(|api| api.id == caller.id) && self.now < token.exp
        };
        let client = self.settings.app(&token.client_id);
        let Some(client) = client.filter(is_for_the_caller) else {
            return Ok(None);
        };

        // The signature shows only that the token was issued. Its grant, or its service's secret, may have ended since.
        let claims = if token.is_service_token() {
            let holds = self.is_service_token_valid(client, token);
            holds.then(|| caller.api_claims_for_service(client, &token.scopes()))
        } else {
            let grant = self.grant_of_api_token(token)?;
            let describe = |grant| self.current_claims(&grant, client, caller, &token.scopes());
            grant.map(describe).transpose()?.flatten()
        };
        Ok(claims.map(|claims| with_audience_and_times(claims, &token.aud, token.iat, token.exp)))
    }

    /// A token without a `resource` is meant for the application that got it.
    fn describe_own_token(&self, caller: &RegisteredApp, token: &str) -> Result<Option<Value>> {
        let token = self.find_access_token(token)?;
        let Some(token) = token.filter(|token| token.authorization.client == caller.id) else {
            return Ok(None);
        };

        let scopes = Vec::from_iter(
            token
                .authorization
                .scopes_of_token()
                .iter()
                .map(String::as_str),
        );
        let claims = self.current_claims(&token, caller, caller, &scopes)?;
        let (iat, exp) = token.lifetime();
        Ok(claims.map(|claims| with_audience_and_times(claims, &caller.id, iat, exp)))
    }

    /// What holds now of a token with these `scopes`, if the user may still enter both applications.
    fn current_claims(
        &self,
        grant: &OAuthGrant,
        client: &RegisteredApp,
        caller: &RegisteredApp,
        scopes: &[&str],
    ) -> Result<Option<Value>> {
        let check = |app, flow| self.check_admission(grant.device, grant.user, app, flow);
        let user =
            check(client, AccessFlow::Code).and_then(|_| check(caller, AccessFlow::Introspect));
        Ok(none_if_refused(user)?
            .map(|user| caller.api_claims_for_user(client, &user, grant, scopes)))
    }
}

/// Some clients always send a `resource`. It means nothing until the application may call an API.
fn resource_in<'f>(app: &RegisteredApp, form: &'f FormParams) -> Option<&'f str> {
    form.get("resource").filter(|_| !app.may_call.is_empty())
}

fn with_audience_and_times(mut claims: Value, audience: &str, iat: i64, exp: i64) -> Value {
    claims["aud"] = json!(audience);
    claims["iat"] = json!(iat);
    claims["exp"] = json!(exp);
    claims
}
