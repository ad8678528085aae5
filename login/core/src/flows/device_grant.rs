//! The device grant (RFC 8628): a program without a browser shows a code, and polls while a person approves it.
//!
//! The terminal waits as a screen of [`super::phone_approval`]. The approval turns its device code into an authorization code,
//! which the next poll redeems. No digits travel back, so whoever gets a victim to approve a code gets the tokens.

use serde_json::{Value, json};

use super::phone_approval::PendingScreen;
use crate::access::{AccessFlow, AdmittedDevice, IssuedTokens};
use crate::api::{ApiAccessView, TerminalApprovalDetails};
use crate::applications::FormParams;
use crate::records::{AuthorizationParams, PendingRequestRow, SessionlessApproval};
use crate::secrets::MacLabel;
use crate::settings::{RegisteredApp, SCOPES};
use crate::{
    DAY, Error, LoginContext, LoginRefusal, MINUTE, OAuthErrorCode, Result, Seconds, SecretText,
    quotas,
};

pub(crate) const GRANT_TYPE: &str = "urn:ietf:params:oauth:grant-type:device_code";

const DEVICE_CODE_LIFETIME: Seconds = 10 * MINUTE;
/// Polls only read, except the first that names an API. So no terminal is told to `slow_down`.
const POLL_INTERVAL: Seconds = 5;
const DEVICE_GRANT_DISABLED: Error =
    OAuthErrorCode::GrantTypeOff.because("this application does not have device_grant");

impl LoginContext<'_> {
    /// `/device_authorization` (sections 3.1 and 3.2).
    pub fn authorize_terminal(&self, app: &RegisteredApp, form: &FormParams) -> Result<Value> {
        AccessFlow::Terminal
            .ensure_enabled_for(app)
            .or(Err(DEVICE_GRANT_DISABLED))?;

        let asked = [&["openid"], &form.get_list("scope")[..]].concat();
        let mut authorization = AuthorizationParams {
            client: app.id.clone(),
            scopes: self.scopes_for(app, &asked),
            via: Some(SessionlessApproval::Terminal),
            ..self.parse_api_request(app, form)?
        };

        // Fix the offer now, so that the terminal gets what the page shows, and nothing that its application gains
        // later.
        authorization.offer = Some(self.offer_to(app, &authorization));

        let screen =
            PendingScreen::for_terminal(authorization, self.own_address().unwrap_or_default());
        let code = self.store_pending_screen(
            &screen,
            &quotas::terminals(&self.network()),
            DEVICE_CODE_LIFETIME,
        )?;

        Ok(json!({
            "device_code": self.device_code(&app.id, &self.hash_for_phone(&code), self.now + DEVICE_CODE_LIFETIME),
            "user_code": code.hyphenated(),
            "verification_uri": format!("{}/device", self.settings.page),
            "verification_uri_complete": self.approval_url(&code.0),
            "expires_in": DEVICE_CODE_LIFETIME,
            "interval": POLL_INTERVAL,
        }))
    }

    /// All that an approval would give the terminal. That includes what its application has lost since it asked, because
    /// the application may get that back.
    pub(super) fn terminal_to_approve(
        &self,
        code: &SecretText,
        app: &RegisteredApp,
        asked: &AuthorizationParams,
    ) -> TerminalApprovalDetails {
        let offer = asked
            .offer
            .clone()
            .unwrap_or_else(|| self.offer_to(app, asked));
        let describe = |resource: String| ApiAccessView {
            name: self
                .check_api_call(app, &resource)
                .map_or(resource.as_str(), RegisteredApp::title)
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
        let called = apis
            .iter()
            .filter_map(|one| self.check_api_call(app, one).ok());
        let mut readable = called.chain([app]);

        TerminalApprovalDetails {
            code: code.normalised(),
            stays: offer.refresh_life.is_some(),
            days: offer.refresh_life.map(|lifetime| lifetime / DAY),
            scopes: scopes.cloned().collect(),
            roles: readable.any(|one| !(one.claims.is_empty() && one.list_claims.is_empty())),
            apis: apis.into_iter().map(describe).collect(),
        }
    }

    /// Of several approvals, only the one that takes the row counts.
    pub(super) fn approve_terminal(
        &self,
        pending: &PendingRequestRow,
        authorization: AuthorizationParams,
        admitted: &AdmittedDevice<'_, '_>,
    ) -> Result<()> {
        if !self.store.take_pending(&pending.hash)? {
            return Err(LoginRefusal::UnknownPhoneCode.into());
        }
        let code = self.device_code(&admitted.app().id, &pending.hash, pending.expires);
        admitted.approve_device_code(&code, authorization)
    }

    /// `/token` (sections 3.4 and 3.5). An approval replaces the row by the code in one transaction, so reading them in
    /// this order misses neither.
    pub(super) fn poll_device_code(
        &self,
        app: &RegisteredApp,
        form: &FormParams,
    ) -> Result<IssuedTokens> {
        AccessFlow::Terminal
            .ensure_enabled_for(app)
            .or(Err(DEVICE_GRANT_DISABLED))?;
        let code = form.required("device_code", "device_code is missing")?;

        // `Seconds::MIN` lets an expired code through, so that the terminal gets `expired_token` below. Another
        // application's code counts as unknown.
        let (expires, (_, hash)) = self
            .era_key()
            .unpack_with_expiry::<(String, String)>(MacLabel::DeviceCode, code, Seconds::MIN)
            .filter(|(_, (client, _))| *client == app.id)
            .ok_or(OAuthErrorCode::InvalidGrant.because("the device code is unknown"))?;

        if let Some(pending) = self.store.find_pending(&hash, self.now)? {
            self.record_requested_api(&pending, app, form)?;
            return Err(
                OAuthErrorCode::AuthorizationPending.because("nobody has approved the code yet")
            );
        }

        let ended = match self.now < expires {
            true => OAuthErrorCode::AccessDenied
                .because("the code was declined, or its approval is no longer valid"),
            false => {
                OAuthErrorCode::ExpiredToken.because("the code has expired; ask for a new one")
            }
        };

        // A device code has no redirect URI and no PKCE challenge to check.
        self.spend_code(app, form, code, |_| Ok(()))?.ok_or(ended)
    }

    /// A terminal may name its API only at `/token`. The page must know of that API to refuse before the PIN, and nobody
    /// should approve a terminal that has been refused.
    fn record_requested_api(
        &self,
        pending: &PendingRequestRow,
        app: &RegisteredApp,
        form: &FormParams,
    ) -> Result<()> {
        let Some(mut screen) = PendingScreen::from_row(pending) else {
            return Ok(());
        };

        let wanted = screen
            .terminal
            .as_ref()
            .map(|asked| self.target_api(app, asked, form));
        match wanted.transpose().map(Option::flatten) {
            Err(refusal) => self.store.take_pending(&pending.hash).and(Err(refusal)),
            Ok(Some(api)) if screen.resource.is_none() => {
                screen.resource.clone_from(&api.resource);
                let content = json!(screen).to_string();
                self.store.update_pending(pending, content).map(drop)
            }
            Ok(_) => Ok(()),
        }
    }

    /// The device code names its row under our MAC. So the approval can derive it again, and the database never holds
    /// it.
    fn device_code(&self, client: &str, hash: &str, expires: Seconds) -> SecretText {
        let key = self.era_key();
        SecretText(key.pack(MacLabel::DeviceCode, &(client, hash), expires))
    }
}
