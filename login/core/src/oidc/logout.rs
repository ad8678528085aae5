//! `/logout`: an application asks to end the session here too.

use super::response::Mode;
use super::{Form, Hint, Response};
use crate::{Browser, HOUR, Login, Refusal, Result, Secret};

impl Login<'_> {
    /// Ends the session that the ID token names, whoever brings it, and says where to go next. Any site can link here,
    /// so the page asks before any other session of this browser ends.
    ///
    /// # Errors
    /// If nothing has ended, and there is no person to ask: `is_seen` is false for a frame or a server.
    pub fn logout(&self, form: &Form, browser: &Browser, is_seen: bool) -> Result<Secret> {
        let named = form.get("client_id");
        let hint = Hint::of(form, self.settings).ok().flatten();
        let hint = hint.filter(|hint| named.is_none_or(|named| named == hint.aud));
        let app = named
            .or(hint.as_ref().map(|hint| hint.aud.as_str()))
            .and_then(|id| self.settings.app(id));

        let wanted = form.get("post_logout_redirect_uri");
        let back = wanted
            .filter(|address| app.is_some_and(|app| app.has_among(&app.logout_redirect, address)));
        let unknown = wanted.filter(|_| back.is_none());
        if let Some(address) = unknown {
            let lacking = app.map_or(", without a client_id or a valid id_token_hint", |_| "");
            self.complain(
                "unknown-redirect",
                app,
                &format!("post_logout_redirect_uri{lacking}: {address}"),
            )?;
        }
        let next = match back {
            Some(address) => {
                Response::new(address, Mode::Query, &[("state", form.get("state"))]).url()
            }
            None => Secret(format!("{}#signed-out", self.page())),
        };

        let own = self.session(browser)?.map(|(_, session)| session.sid);
        let asks = own.is_some_and(|own| {
            unknown.is_some() || hint.as_ref().is_none_or(|hint| hint.sid != own)
        });
        match &hint {
            Some(hint) if asks && own == Some(hint.sid) => {}
            Some(hint) => self.end_session_named(hint.sub, hint.sid)?,
            None if is_seen || browser.session.is_some() => {}
            None => {
                self.complain(
                    "logout-refused",
                    app,
                    "a server or a frame sent no valid id_token_hint",
                )?;
                return Err(Refusal::NoSession.into());
            }
        }
        if asks {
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
