//! Tokens for APIs: `resource` (RFC 8707), client credentials (RFC 6749, section 4.4) and `/introspect` (RFC 7662).
//!
//! An API is an application with a `resource`. Its tokens are JWTs (RFC 9068), which open nothing at the login itself.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::access::{Admitted, ApiToken, Flow, Locked};
use crate::applications::Form;
use crate::records::{Authorization, Grant};
use crate::settings::App;
use crate::{Login, OAuth, Result, unless_refused};

impl Login<'_> {
    /// The answer is the same for a token that is unknown, one that has ended, and one that is meant for somebody else.
    pub fn introspect(&self, caller: &App, form: &Form) -> Result<Value> {
        if !Flow::Introspect.is_on_at(caller, self) {
            return Err(
                OAuth::UnauthorizedClient.because("this application does not have introspect")
            );
        }

        let token = form.required("token", "token is missing")?;
        let known = match self.api_token(token) {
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
    pub(super) fn service_token(&self, app: &App, form: &Form) -> Result<Value> {
        self.admit_service(app, form.get("resource"))?
            .token(&form.words("scope"))
    }

    /// The parts of an authorization request that concern APIs.
    pub(super) fn asked_of_apis(&self, app: &App, form: &Form) -> Result<Authorization> {
        let resource = resource_in(app, form).or(app.default_resource.as_deref());
        let check = |resource: &str| self.check_call(app, resource).map(|_| resource.to_owned());
        let asked = form.words("scope");
        let allowed = app.allowed_scopes.iter().map(|rule| &rule.scope);
        let scopes = BTreeSet::from_iter(allowed.filter(|scope| asked.contains(&scope.as_str())));

        Ok(Authorization {
            resource: resource.map(check).transpose()?,
            api_scopes: scopes.into_iter().cloned().collect(),
            ..Authorization::default()
        })
    }

    /// The grant's user at the API that its next access token is for, if it is for one.
    pub(super) fn audience<'tx, 's>(
        &'tx self,
        locked: &'tx Locked<'_, 's>,
        app: &App,
        grant: &Grant,
        form: &Form,
    ) -> Result<Option<Admitted<'tx, 's>>> {
        let Some(api) = self.api_for(app, &grant.authorization, form)? else {
            return Ok(None);
        };

        let outside = OAuth::InvalidTarget.because("the user is in none of this resource's groups");
        let admitted = unless_refused(locked.admit(grant.device, api, Flow::Api))?;
        admitted.ok_or(outside).map(Some)
    }

    /// The API that a request to `/token` wants its access token for. A grant that began with a `resource` stays with it
    /// (RFC 8707, section 2.2).
    pub(super) fn api_for(
        &self,
        app: &App,
        authorization: &Authorization,
        form: &Form,
    ) -> Result<Option<&App>> {
        let granted = authorization.resource.as_deref();
        let Some(resource) = resource_in(app, form).or(granted) else {
            return Ok(None);
        };
        if granted.is_some_and(|granted| granted != resource) {
            return Err(OAuth::InvalidTarget.because("the login was for another resource, which its request or default_resource has named"));
        }

        let api = self.check_call(app, resource)?;
        let unseen = OAuth::InvalidTarget
            .because("the application got this resource only after the login; sign in again");
        authorization
            .covers(resource)
            .then_some(Some(api))
            .ok_or(unseen)
    }

    fn describe_api_token(&self, caller: &App, token: &ApiToken) -> Result<Option<Value>> {
        let is_for_the_caller = |client: &&App| {
            let api = self.check_call(client, &token.aud);
            api.is_ok_and(|api| api.id == caller.id) && self.now < token.exp
        };
        let client = self.settings.app(&token.client_id);
        let Some(client) = client.filter(is_for_the_caller) else {
            return Ok(None);
        };

        let claims = if token.is_a_services() {
            let holds = self.is_still_a_service(client, token);
            holds.then(|| caller.claims_of_a_service(client, &token.scopes()))
        } else {
            let grant = self.grant_of_api_token(token)?;
            let describe = |grant| self.describe(&grant, client, caller, &token.scopes());
            grant.map(describe).transpose()?.flatten()
        };
        Ok(claims.map(|claims| dated(claims, &token.aud, token.iat, token.exp)))
    }

    /// A token without a `resource` is meant for the application that got it.
    fn describe_own_token(&self, caller: &App, token: &str) -> Result<Option<Value>> {
        let token = self.access_token(token)?;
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
        let claims = self.describe(&token, caller, caller, &scopes)?;
        let (iat, exp) = token.lifetime();
        Ok(claims.map(|claims| dated(claims, &caller.id, iat, exp)))
    }

    /// What holds now of a token with these `scopes`, if the user may still enter both applications.
    fn describe(
        &self,
        grant: &Grant,
        client: &App,
        caller: &App,
        scopes: &[&str],
    ) -> Result<Option<Value>> {
        let check = |app, flow| self.check_entry(grant.device, grant.user, app, flow);
        let user = check(client, Flow::Code).and_then(|_| check(caller, Flow::Introspect));
        Ok(unless_refused(user)?.map(|user| caller.claims_of_a_call(client, &user, grant, scopes)))
    }
}

/// Some clients always send a `resource`. It means nothing until the application may call an API.
fn resource_in<'f>(app: &App, form: &'f Form) -> Option<&'f str> {
    form.get("resource").filter(|_| !app.may_call.is_empty())
}

fn dated(mut claims: Value, audience: &str, iat: i64, exp: i64) -> Value {
    claims["aud"] = json!(audience);
    claims["iat"] = json!(iat);
    claims["exp"] = json!(exp);
    claims
}
