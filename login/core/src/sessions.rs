//! Browser sessions. A session lasts from login until sign-out or idle timeout.

use sql::Access;

use crate::api::Account;
use crate::ids::{DeviceId, SessionId, UserId};
use crate::records::{Device, Session, User};
use crate::settings::App;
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

    /// Ends the browser's session, here and at its applications.
    pub fn sign_out(&self, browser: &Browser) -> Result<()> {
        let find = || self.stored_session(browser);
        self.with_locked(
            find,
            |session| session.user,
            |session| self.end_session(session.user, session.sid, session.device),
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
        work: impl FnOnce(&User, &Session) -> Result<T>,
    ) -> Result<Option<T>> {
        let Some(stored) = self.stored_session(browser)? else {
            return Ok(None);
        };
        self.as_user(stored.user, || {
            let found = self
                .session(browser)?
                .filter(|(user, session)| will_do(user, session));
            found
                .map(|(user, session)| work(&user, &session))
                .transpose()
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
                    self.end_session(before.user, before.sid, before.device)?;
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

    /// Ends the tokens and sessions of those whom an application admitted `before`, and admits no more. That is
    /// everybody, if it is gone.
    pub fn follow_apps(&self, before: &[App]) -> Result<()> {
        let is_narrowed = |old: &&App| {
            self.settings
                .app(&old.id)
                .is_none_or(|new| new.groups != old.groups && !new.groups.is_empty())
        };
        let narrowed = Vec::from_iter(before.iter().filter(is_narrowed));
        if narrowed.is_empty() {
            return Ok(());
        }
        self.in_turns(Access::Exclusive, self.store.visitors()?, |id| {
            let user = self.store.user(id)?;
            let mut closed = narrowed.iter().filter(|old| {
                self.settings
                    .app(&old.id)
                    .is_none_or(|new| !new.admits(&user))
            });
            closed.try_for_each(|app| self.store.end_access(id, &app.id))
        })
    }

    /// For a start: the earlier groups are unknown, so it assumes that each application admitted everybody.
    pub fn follow_groups(&self) -> Result<()> {
        let open_to_all = |app: &App| App {
            groups: Vec::new(),
            ..app.clone()
        };
        self.follow_apps(&Vec::from_iter(self.settings.apps.iter().map(open_to_all)))
    }

    /// For a logout without the cookie. It does nothing a second time.
    pub(crate) fn end_session_named(&self, user: UserId, sid: SessionId) -> Result<()> {
        let find = || self.store.device_of_session(user, sid);
        self.with_locked(find, |_| user, |device| self.end_session(user, sid, device))
            .map(drop)
    }

    fn end_session(&self, user: UserId, sid: SessionId, device: DeviceId) -> Result<()> {
        self.store.end_sessions(Sessions::One(user, sid))?;
        self.store.end_stale_visits(user, device, self.now)?;
        self.note_routine("logout", user, Some(device), None)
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
