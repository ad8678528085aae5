//! `/logout`: an application asks to end the session here too (OpenID Connect RP-Initiated Logout 1.0).

use super::id_token_hint::{IdTokenHint, IdTokenHintClaims};
use super::response::ResponseMode;
use super::{AuthorizationResponse, FormParams};
use crate::events::LoginEventKind;
use crate::secrets::MacLabel;
use crate::{BrowserCookies, HOUR, LoginContext, LoginRefusal, Result, SecretText};

impl LoginContext<'_> {
    /// Ends the session that the ID token names, whoever brings it, and says where to go next. If that is the browser's
    /// own session, the person [signs out](Self::sign_out). Any site can link here, so otherwise the page asks first.
    ///
    /// # Errors
    /// If nothing has ended, and either the request has a mistake or there is no person to ask: `is_seen` is false for a
    /// frame or a server.
    pub fn logout(
        &self,
        form: &FormParams,
        browser: &BrowserCookies,
        is_seen: bool,
    ) -> Result<SecretText> {
        let named = form.get("client_id");
        let is_of_the_caller =
            |hint: &IdTokenHintClaims| named.is_none_or(|named| named == hint.aud);
        let (hint, is_mistaken) = match IdTokenHint::from_form(form, self.settings) {
            IdTokenHint::Absent => (None, false),
            IdTokenHint::Genuine(hint) if is_of_the_caller(&hint) => (Some(hint), false),
            // We cannot tell it from a forgery, so it counts as none.
            IdTokenHint::RetiredKey(hint) if is_of_the_caller(&hint) => (None, false),
            _ => (None, true),
        };
        let app = named
            .or(hint.as_ref().map(|hint| hint.aud.as_str()))
            .and_then(|id| self.settings.app(id));

        let wanted = form.get("post_logout_redirect_uri");
        let is_registered = |address: &&str| {
            app.is_some_and(|app| app.is_registered_uri(&app.logout_redirect, address))
        };
        let unknown = wanted.filter(|address| !is_registered(address));
        if let Some(address) = unknown {
            let lacking = app.map_or(", without a client_id or a valid id_token_hint", |_| "");
            let detail = format!("post_logout_redirect_uri{lacking}: {address}");
            self.record_integration_error(LoginEventKind::UnknownRedirect, app, &detail)?;
        }

        let own = self.cookie_session(browser)?.map(|session| session.sid);
        let is_about_own = hint.as_ref().is_some_and(|hint| Some(hint.sid) == own);
        let asks = own.is_some() && (unknown.is_some() || !is_about_own);
        let has_a_person = is_seen || browser.session.is_some();

        match &hint {
            Some(_) if asks && is_about_own => {}
            Some(_) if is_about_own => self.sign_out(browser)?,
            Some(hint) => {
                // A cookie outlasts its session, and still leads to the device's earlier ones.
                if self.has_had_session(browser, hint.sid) {
                    self.sign_out(browser)?;
                }
                self.end_session_by_id(hint.sub, hint.sid)?;
            }
            None if !has_a_person => {
                let detail = "a server or a frame sent no valid id_token_hint";
                self.record_integration_error(LoginEventKind::LogoutRefused, app, detail)?;
                return Err(LoginRefusal::NoSession.into());
            }
            None if is_mistaken => {
                let detail = "the id_token_hint is not an ID token of this application";
                self.record_integration_error(LoginEventKind::LogoutRefused, app, detail)?;
                if !asks {
                    return Err(LoginRefusal::NoSession.into());
                }
            }
            None => {}
        }

        // Section 4: after a mistake in the request there is no redirect.
        let next = match wanted.filter(|address| is_registered(address) && !is_mistaken) {
            Some(address) => AuthorizationResponse::new(
                address,
                ResponseMode::Query,
                &[("state", form.get("state"))],
            )
            .url(),
            // The browser may have been closed since its session began. The page must not claim to have ended that.
            None if hint.is_none() && own.is_none() => {
                SecretText(format!("{}#signed-out=nobody", self.page_url()))
            }
            None => SecretText(format!("{}#signed-out", self.page_url())),
        };
        if !asks {
            return Ok(next);
        }

        let packed = self
            .settings
            .key
            .pack(MacLabel::Logout, &next, self.now + HOUR);
        Ok(SecretText(format!("{}#logout={packed}", self.page_url())))
    }

    /// Where to redirect the browser after the user has confirmed.
    pub fn post_logout_redirect(&self, packed: &str) -> Option<SecretText> {
        self.settings.key.unpack(MacLabel::Logout, packed, self.now)
    }
}
