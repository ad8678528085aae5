//! Back-Channel Logout: tells applications that a session has ended.
//!
//! The transaction that ends a session marks its application sessions as due for logout. Each is deleted only when its
//! application has answered. So a logout may arrive twice, but a restart loses none.

use serde_json::json;

use crate::events::LoginEventKind;
use crate::settings::RegisteredApp;
use crate::store::AppSession;
use crate::{HOUR, LoginContext, MINUTE, Result, Seconds, SecretText, random};

/// Longer than a call may take, so that two verifiers do not make it at once.
const FIRST_RETRY_DELAY: Seconds = 10;
/// With pauses that double up to an hour, that is a day.
const MAX_ATTEMPTS: u32 = 32;
const LOGOUT_TOKEN_LIFETIME: Seconds = 2 * MINUTE;

/// A logout token on its way.
#[derive(Debug)]
pub struct BackchannelLogout {
    pub token: SecretText,
    app_session: AppSession,
}

impl LoginContext<'_> {
    /// The next logout to send to this application. It is returned again after a delay, unless [`Self::record_logout_outcome`] records a
    /// success.
    pub fn next_logout(&self, app: &RegisteredApp) -> Result<Option<BackchannelLogout>> {
        while let Some(app_session) = self.store.due_logout(&app.id, self.now)? {
            if app_session.attempts >= MAX_ATTEMPTS {
                self.close_app_session(&app_session, LoginEventKind::LogoutDropped)?;
            } else if self.store.postpone_logout(
                &app_session,
                self.now + (FIRST_RETRY_DELAY << app_session.attempts).min(HOUR),
            )? {
                let claims = json!({
                    "iss": self.settings.issuer, "aud": app.id, "sub": app_session.user, "sid": app_session.sid,
                    "iat": self.now, "exp": self.now + LOGOUT_TOKEN_LIFETIME, "jti": random::<16>(),
                    "events": { "http://schemas.openid.net/event/backchannel-logout": {} },
                });
                let token = self.logout_token(app.algorithm, claims)?;
                return Ok(Some(BackchannelLogout { token, app_session }));
            }
        }

        Ok(None)
    }

    /// Records how the call went. An error says why it failed.
    pub fn record_logout_outcome(
        &self,
        app: &RegisteredApp,
        logout: &BackchannelLogout,
        outcome: &Result<(), String>,
    ) -> Result<()> {
        match outcome {
            Ok(()) => self.close_app_session(&logout.app_session, LoginEventKind::LogoutSent),
            Err(why) => self.record_integration_error(LoginEventKind::LogoutFailed, Some(app), why),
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
            .map(|app| self.store.count_pending_logouts(&app.id))
            .sum()
    }

    /// The ids of the applications that have not accepted a logout at its first attempt.
    pub fn apps_with_failing_logouts(&self) -> Result<Vec<String>> {
        let mut ids = Vec::new();
        for app in &self.settings.apps {
            if app.backchannel_logout.is_some() && self.store.count_retried_logouts(&app.id)? > 0 {
                ids.push(app.id.clone());
            }
        }
        Ok(ids)
    }

    fn close_app_session(&self, app_session: &AppSession, kind: LoginEventKind) -> Result<()> {
        self.atomically(|| {
            self.store.drop_app_session(app_session)?;
            if kind == LoginEventKind::LogoutDropped {
                self.store
                    .update_undelivered(|counts| counts.logouts += 1)?;
            }
            self.record_routine_event(kind, app_session.user, None, Some(&app_session.client))
        })
    }
}
