//! Browser sessions. A session lasts from login until sign-out or idle timeout.

use crate::api::Account;
use crate::ids::SessionId;
use crate::records::{Device, Session, User};
use crate::store::Sessions;
use crate::{Login, Result, Secret, budgets, random};

/// A browser's cookies.
#[derive(Clone, Debug, Default)]
pub struct Browser {
    /// Random values that tie a request to the browser that made it. Two tabs that arrive at the same time get one
    /// each.
    pub marks: Vec<Secret>,
    pub session: Option<Secret>,
}

impl Login<'_> {
    pub fn account(&self, browser: &Browser) -> Result<Option<Account>> {
        let Some((user, session)) = self.session(browser)? else {
            return Ok(None);
        };
        let mut devices = self.devices(user.id)?;
        devices.retain(|device| device.state.is_kept());
        Ok(Some(Account {
            name: user.name,
            device: session.device,
            devices,
        }))
    }

    /// Ends the browser's session, with its codes and access tokens.
    pub fn sign_out(&self, browser: &Browser) -> Result<()> {
        let find = || self.stored_session(browser);
        self.with_locked(
            find,
            |session| session.user,
            |session| self.end_session(&session),
        )
        .map(drop)
    }

    /// The browser's session, if it still holds.
    pub(crate) fn session(&self, browser: &Browser) -> Result<Option<(User, Session)>> {
        let is_awake = |session: &Session| self.now < session.idle_until.min(session.expires);
        let Some(session) = self.stored_session(browser)?.filter(is_awake) else {
            return Ok(None);
        };
        Ok(self
            .user_at(session.device, session.user)?
            .map(|user| (user, session)))
    }

    /// Runs `work` on the browser's session, with its user's lock. `None` unless it holds and `will_do`.
    pub(crate) fn with_session<T>(
        &self,
        browser: &Browser,
        will_do: impl Fn(&User, &Session) -> bool,
        work: impl FnOnce(&Session) -> Result<T>,
    ) -> Result<Option<T>> {
        let Some(stored) = self.stored_session(browser)? else {
            return Ok(None);
        };
        self.as_user(stored.user, || {
            let found = self
                .session(browser)?
                .filter(|(user, session)| will_do(user, session));
            found.map(|(_, session)| work(&session)).transpose()
        })
    }

    /// Returns the new cookie. The same user keeps the `sid`, and anybody else who was signed in there is signed out.
    pub(crate) fn begin_session(
        &self,
        device: &Device,
        browser: &Browser,
    ) -> Result<(Secret, SessionId)> {
        let cookie = Secret::long();
        let mut session = Session {
            hash: self.session_hash(&cookie),
            sid: SessionId(random()),
            user: device.user,
            device: device.identity,
            began: self.now,
            idle_until: self.now + self.settings.session_idle,
            expires: self.now + self.settings.session_life,
        };
        match self.session(browser)? {
            Some((_, before)) if before.user == device.user => {
                session.sid = before.sid;
                self.store.renew_session(&before, &session)?;
            }
            other => {
                if let Some((_, before)) = other {
                    self.end_session(&before)?;
                }
                for sid in self
                    .store
                    .surplus_sessions(device.user, budgets::SESSIONS - 1)?
                {
                    self.store.end_sessions(Sessions::One(device.user, sid))?;
                }
                self.store.save_session(&session)?;
            }
        }
        Ok((cookie, session.sid))
    }

    pub(crate) fn keep_awake(&self, session: &Session) -> Result<()> {
        self.store.renew_session(
            session,
            &Session {
                idle_until: self.now + self.settings.session_idle,
                ..session.clone()
            },
        )
    }

    fn end_session(&self, session: &Session) -> Result<()> {
        self.store
            .end_sessions(Sessions::One(session.user, session.sid))?;
        self.note_routine("logout", session.user, Some(session.device), None)
    }

    pub(crate) fn stored_session(&self, browser: &Browser) -> Result<Option<Session>> {
        match &browser.session {
            Some(cookie) => self.store.session(&self.session_hash(cookie)),
            None => Ok(None),
        }
    }

    fn session_hash(&self, cookie: &Secret) -> String {
        self.settings.key.tag(&["session", &cookie.0])
    }
}
