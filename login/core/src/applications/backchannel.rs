//! Back-Channel Logout: tells applications that a session has ended.
//!
//! The transaction that ends a session marks its application sessions as due for logout. Each is deleted only when its
//! application has answered. So a logout may arrive twice, but a restart loses none.

use serde_json::json;

use crate::events::What;
use crate::settings::App;
use crate::store::Visit;
use crate::{HOUR, Login, MINUTE, Result, Seconds, Secret, random};

/// Longer than a call may take, so that two verifiers do not make it at once.
const FIRST_PAUSE: Seconds = 10;
/// With pauses that double up to an hour, that is a day.
const MOST_TRIES: u32 = 32;
const TOKEN_LIFE: Seconds = 2 * MINUTE;

/// A logout token on its way.
#[derive(Debug)]
pub struct Logout {
    pub token: Secret,
    visit: Visit,
}

impl Login<'_> {
    /// The next logout to send to this application. It is returned again after a delay, unless [`Self::told`] records a
    /// success.
    pub fn next_logout(&self, app: &App) -> Result<Option<Logout>> {
        while let Some(visit) = self.store.due_visit(&app.id, self.now)? {
            if visit.tries >= MOST_TRIES {
                self.close_visit(&visit, What::LogoutDropped)?;
            } else if self
                .store
                .put_off_visit(&visit, self.now + (FIRST_PAUSE << visit.tries).min(HOUR))?
            {
                let claims = json!({
                    "iss": self.settings.issuer, "aud": app.id, "sub": visit.user, "sid": visit.sid,
                    "iat": self.now, "exp": self.now + TOKEN_LIFE, "jti": random::<16>(),
                    "events": { "http://schemas.openid.net/event/backchannel-logout": {} },
                });
                let token = self.logout_token(app.algorithm, claims)?;
                return Ok(Some(Logout { token, visit }));
            }
        }

        Ok(None)
    }

    /// Records how the call went. An error says why it failed.
    pub fn told(&self, app: &App, logout: &Logout, outcome: &Result<(), String>) -> Result<()> {
        match outcome {
            Ok(()) => self.close_visit(&logout.visit, What::LogoutSent),
            Err(why) => self.complain(What::LogoutFailed, Some(app), why),
        }
    }

    /// How many logouts wait to be sent.
    pub(crate) fn count_logouts(&self) -> Result<u32> {
        let listening = self
            .settings
            .apps
            .iter()
            .filter(|app| app.backchannel_logout.is_some());
        listening
            .map(|app| self.store.count_ended_visits(&app.id))
            .sum()
    }

    fn close_visit(&self, visit: &Visit, what: What) -> Result<()> {
        self.atomically(|| {
            self.store.drop_visit(visit)?;
            self.note_routine(what, visit.user, None, Some(&visit.client))
        })
    }
}
