//! `/logout`: an application asks to end the session here too.

use super::{Form, Hint, with_query};
use crate::{Browser, HOUR, Login, Refusal, Result, Secret};

impl Login<'_> {
    /// Where to redirect the browser. Any site can link here, so the page asks for confirmation unless the request has
    /// an ID token for this session.
    pub fn logout(&self, form: &Form, browser: &Browser) -> Result<Secret> {
        let hint = form
            .refuse_doubles()
            .and_then(|()| Hint::of(form, self.settings))
            .map_err(|_| Refusal::Malformed)?;
        let client = match (form.get("client_id"), &hint) {
            (Some(named), Some(hint)) if named != hint.aud => return Err(Refusal::Malformed.into()),
            (named, hint) => named.or(hint.as_ref().map(|hint| hint.aud.as_str())),
        };
        let is_registered = |address| {
            client
                .and_then(|id| self.settings.app(id))
                .is_some_and(|app| app.logout_redirect.iter().any(|known| known == address))
        };
        let next = match form.get("post_logout_redirect_uri") {
            Some(address) if is_registered(address) => {
                with_query(address, &[("state", form.get("state"))])
            }
            Some(_) => return Err(Refusal::UnknownRedirect.into()),
            None => Secret(format!("{}#signed-out", self.page())),
        };
        if self
            .session(browser)?
            .is_some_and(|(_, session)| hint.is_none_or(|hint| hint.sid != session.sid))
        {
            let packed = self.settings.key.pack("logout", &next, self.now + HOUR);
            return Ok(Secret(format!("{}#logout={packed}", self.page())));
        }
        self.sign_out(browser)?;
        Ok(next)
    }

    /// Where to redirect the browser after the user has confirmed.
    pub fn after_logout(&self, packed: &str) -> Option<Secret> {
        self.settings.key.unpack("logout", packed, self.now)
    }
}
