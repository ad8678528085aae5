//! The device grant (RFC 8628): a program without a browser shows a code, and polls while a person approves it.
//!
//! The terminal waits as a screen of [`super::phone`]. The approval turns its device code into an authorization code,
//! which the next poll redeems. No digits travel back, so whoever gets a victim to approve a code gets the tokens.

use serde_json::{Value, json};

use super::phone::Screen;
use crate::access::{Admitted, Flow, Issued};
use crate::api::{Api, Terminal};
use crate::applications::Form;
use crate::records::{Authorization, Via, Waiting};
use crate::secrets::Label;
use crate::settings::{App, SCOPES};
use crate::{DAY, Error, Login, MINUTE, OAuth, Refusal, Result, Seconds, Secret, budgets};

pub(crate) const GRANT_TYPE: &str = "urn:ietf:params:oauth:grant-type:device_code";

const LIFE: Seconds = 10 * MINUTE;
/// Polls only read, except the first that names an API. So no terminal is told to `slow_down`.
const INTERVAL: Seconds = 5;
const IS_OFF: Error = OAuth::GrantTypeOff.because("this application does not have device_grant");

impl Login<'_> {
    /// `/device_authorization` (sections 3.1 and 3.2).
    pub fn authorize_terminal(&self, app: &App, form: &Form) -> Result<Value> {
        Flow::Terminal.expect_at(app, self).or(Err(IS_OFF))?;

        let asked = [&["openid"], &form.words("scope")[..]].concat();
        let mut authorization = Authorization {
            client: app.id.clone(),
            scopes: self.scopes_for(app, &asked),
            via: Some(Via::Terminal),
            ..self.asked_of_apis(app, form)?
        };
        authorization.offer = Some(self.offer_to(app, &authorization));

        let screen = Screen::of_terminal(authorization, self.address);
        let code = self.let_wait(&screen, &budgets::terminals(&self.network()), LIFE)?;

        Ok(json!({
            "device_code": self.device_code(&app.id, &self.hash_for_phone(&code), self.now + LIFE),
            "user_code": code.in_halves(),
            "verification_uri": format!("{}/device", self.settings.page),
            "verification_uri_complete": self.address_to_approve(&code.0),
            "expires_in": LIFE,
            "interval": INTERVAL,
        }))
    }

    /// All that an approval would give the terminal. That includes what its application has lost since it asked, because
    /// the application may get that back.
    pub(super) fn terminal_to_approve(
        &self,
        code: &Secret,
        app: &App,
        asked: &Authorization,
    ) -> Terminal {
        let offer = asked
            .offer
            .clone()
            .unwrap_or_else(|| self.offer_to(app, asked));
        let describe = |resource: String| Api {
            name: self
                .check_call(app, &resource)
                .map_or(resource.as_str(), App::title)
                .to_owned(),
            scopes: asked.scopes_at(&resource).to_vec(),
            resource,
        };

        let scopes = asked
            .scopes
            .iter()
            .filter(|scope| SCOPES.contains(&scope.as_str()) && *scope != "openid");

        let mut apis = offer.resources;
        apis.retain(|resource| asked.covers(resource));
        // The terminal can read its tokens for an API, and so the claims of that API's rules.
        let called = apis.iter().filter_map(|one| self.check_call(app, one).ok());
        let mut readable = called.chain([app]);

        Terminal {
            code: code.as_meant(),
            stays: offer.refresh_life.is_some(),
            days: offer.refresh_life.map(|life| life / DAY),
            scopes: scopes.cloned().collect(),
            roles: readable.any(|one| !(one.claims.is_empty() && one.list_claims.is_empty())),
            apis: apis.into_iter().map(describe).collect(),
        }
    }

    /// Of several approvals, only the one that takes the row counts.
    pub(super) fn let_terminal_in(
        &self,
        waiting: &Waiting,
        authorization: Authorization,
        admitted: &Admitted<'_, '_>,
    ) -> Result<()> {
        if !self.store.take_waiting(&waiting.hash)? {
            return Err(Refusal::UnknownPhoneCode.into());
        }
        let code = self.device_code(&admitted.app().id, &waiting.hash, waiting.expires);
        admitted.device_code(&code, authorization)
    }

    /// `/token` (sections 3.4 and 3.5). An approval replaces the row by the code in one transaction, so reading them in
    /// this order misses neither.
    pub(super) fn poll(&self, app: &App, form: &Form) -> Result<Issued> {
        Flow::Terminal.expect_at(app, self).or(Err(IS_OFF))?;
        let code = form.required("device_code", "device_code is missing")?;
        let (expires, (_, hash)) = self
            .fleeting()
            .unpack_dated::<(String, String)>(Label::DeviceCode, code, Seconds::MIN)
            .filter(|(_, (client, _))| *client == app.id)
            .ok_or(OAuth::InvalidGrant.because("the device code is unknown"))?;

        if let Some(waiting) = self.store.waiting(&hash, self.now)? {
            self.heed_resource(&waiting, app, form)?;
            return Err(OAuth::AuthorizationPending.because("nobody has approved the code yet"));
        }

        let ended = match self.now < expires {
            true => OAuth::AccessDenied.because("the code was declined, or its approval has ended"),
            false => OAuth::ExpiredToken.because("the code has expired; ask for a new one"),
        };
        self.spend_code(app, form, code, |_| Ok(()))?.ok_or(ended)
    }

    /// A terminal may name its API only at `/token`. The page must know of that API to refuse before the PIN, and nobody
    /// should approve a terminal that has been refused.
    fn heed_resource(&self, waiting: &Waiting, app: &App, form: &Form) -> Result<()> {
        let Some(mut screen) = Screen::in_row(waiting) else {
            return Ok(());
        };

        let wanted = screen
            .terminal
            .as_ref()
            .map(|asked| self.api_for(app, asked, form));
        match wanted.transpose().map(Option::flatten) {
            Err(refusal) => self.store.take_waiting(&waiting.hash).and(Err(refusal)),
            Ok(Some(api)) if screen.resource.is_none() => {
                screen.resource.clone_from(&api.resource);
                let content = json!(screen).to_string();
                self.store.change_waiting(waiting, content).map(drop)
            }
            Ok(_) => Ok(()),
        }
    }

    /// The device code names its row under our MAC. So the approval can derive it again, and the database never holds
    /// it.
    fn device_code(&self, client: &str, hash: &str, expires: Seconds) -> Secret {
        let key = self.fleeting();
        Secret(key.pack(Label::DeviceCode, &(client, hash), expires))
    }
}
