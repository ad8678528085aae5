//! Browser sessions. A session belongs to one device, and lasts from its PIN until a logout.
//!
//! After some time it *runs out*: it gets nobody in any more, and the sweep deletes its row. But applications may still
//! have its tokens. So the cookie goes on naming it, a logout still ends it, and the next PIN continues it.

use crate::access::{Locked, Recognised};
use crate::api::{Account, SessionView};
use crate::ids::{DeviceId, SessionId, UserId};
use crate::records::{Session, User};
use crate::secrets::Label;
use crate::store::Sessions;
use crate::{Error, Login, Refusal, Result, Seconds, Secret};

/// A browser's cookies.
#[derive(Clone, Debug, Default)]
pub struct Browser {
    /// Random values that tie a request to the browser that made it. Two tabs that arrive at the same time get one
    /// each.
    pub marks: Vec<Secret>,
    pub session: Option<Secret>,
}

/// A session that has not ended, though it may have run out.
#[derive(Clone, Copy)]
pub(crate) struct Named {
    pub(crate) user: UserId,
    pub(crate) sid: SessionId,
    device: DeviceId,
}

/// What a session's cookie says, so that a logout still finds the tokens once the session's row has been swept.
struct Cookie {
    user: UserId,
    sid: SessionId,
    /// The device on which the PIN was typed, and when. A cookie of 0.6.0 has neither.
    pin: Option<(DeviceId, Seconds)>,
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

    /// Where the user of this browser is signed in.
    pub fn own_sessions(&self, browser: &Browser) -> Result<Vec<SessionView>> {
        let (user, _) = self.session(browser)?.ok_or(Refusal::SignedOut)?;
        self.sessions(user.id)
    }

    /// Ends a session of this browser's user, or with the id `all` every one. That needs no PIN, because it grants nothing.
    pub fn end_own_session(&self, browser: &Browser, id: &str) -> Result<()> {
        let end = |who: Recognised<'_, '_>, _: &Session| {
            let ended = match id {
                "all" => self.end_all_sessions(who.user().id),
                _ => self.end_one_session(who.user().id, id),
            };
            match ended {
                // The session has ended since the page listed it.
                Err(Error::Mistake(_)) => Ok(Some(())),
                ended => ended.map(Some),
            }
        };

        Ok(self.with_session(browser, end)?.ok_or(Refusal::SignedOut)?)
    }

    /// The person signs out of this browser. That ends all of the device's browser sessions, also those whose cookies
    /// went when the browser was closed.
    pub fn sign_out(&self, browser: &Browser) -> Result<()> {
        let end = |_: &Locked<'_, '_>, Named { user, sid, device }| {
            self.end_session(user, sid, device)?;
            self.store
                .end_sessions(Sessions::InBrowser(user, device, Seconds::MAX))
        };
        let ended = self.with_locked(|| self.named_by(browser), |named| named.user, end)?;

        // Earlier sessions may have outlasted this one. Later ones stay, or a copy of the cookie could end them for ever.
        if ended.is_none()
            && let Some(Cookie { user, sid, pin }) = self.cookie_of(browser)
            && let Some((device, began)) = pin
            && !self.store.has_cookie(user, sid)?
        {
            let earlier = Sessions::InBrowser(user, device, began);
            self.as_user(user, |_| self.store.end_sessions(earlier))?;
        }
        Ok(())
    }

    /// Whether the browser's cookie was made for this session, even if nothing is left of the session.
    pub(crate) fn has_had_session(&self, browser: &Browser, sid: SessionId) -> bool {
        self.cookie_of(browser)
            .is_some_and(|cookie| cookie.sid == sid)
    }

    /// Ends this session and no other. It does nothing a second time.
    pub(crate) fn end_session_named(&self, user: UserId, sid: SessionId) -> Result<()> {
        let find = || self.store.device_of_session(user, sid);
        let end = |_: &Locked<'_, '_>, device| self.end_session(user, sid, device);
        self.with_locked(find, |_| user, end).map(drop)
    }

    /// The browser's session, if it still gets its user in.
    pub(crate) fn session(&self, browser: &Browser) -> Result<Option<(User, Session)>> {
        let Some(session) = self.awake_session(browser)? else {
            return Ok(None);
        };
        let found = self.check_device(&self.settings.master, session.device, session.user);
        Ok(crate::unless_refused(found)?.map(|(user, _)| (user, session)))
    }

    /// Runs `work` on the browser's session, with its user's lock. `None` if there is none that gets its user in.
    pub(crate) fn with_session<T>(
        &self,
        browser: &Browser,
        work: impl FnOnce(Recognised<'_, '_>, &Session) -> Result<Option<T>>,
    ) -> Result<Option<T>> {
        let Some(found) = self.awake_session(browser)? else {
            return Ok(None);
        };

        self.as_user(found.user, |locked| {
            let again = self.store.facts_for_a_session(&found)?;
            let Some((facts, session)) = again.filter(|(_, session)| self.is_awake(session)) else {
                return Ok(None);
            };
            let who = locked.recognise_by(&self.settings.master, facts);
            crate::unless_refused(who)?.map_or(Ok(None), |who| work(who, &session))
        })
    }

    /// Returns the new cookie. The same device continues the browser's session, and any other ends it. The caller has
    /// the locks of both users.
    pub(crate) fn begin_session(
        &self,
        who: &Recognised<'_, '_>,
        browser: &Browser,
    ) -> Result<(Secret, SessionId)> {
        match self.named_by(browser)? {
            Some(before) if before.device == who.device().identity => who.session(Some(before.sid)),
            Some(Named { user, sid, device }) => {
                self.end_session(user, sid, device)?;
                who.session(None)
            }
            None => who.session(None),
        }
    }

    pub(crate) fn keep_awake(&self, session: &Session) -> Result<()> {
        let until = self.now + self.settings.session_idle;
        self.store.prolong_session(session, until)
    }

    /// The session of this browser's cookie, while anything is left of it.
    pub(crate) fn named_by(&self, browser: &Browser) -> Result<Option<Named>> {
        let Some(cookie) = &browser.session else {
            return Ok(None);
        };

        if let Some(Session {
            user, sid, device, ..
        }) = self.store.session(&self.hash_of_cookie(cookie))?
        {
            return Ok(Some(Named { user, sid, device }));
        }

        let Some(Cookie { user, sid, .. }) = self.cookie_of(browser) else {
            return Ok(None);
        };
        // A later PIN has replaced this cookie.
        if self.store.has_cookie(user, sid)? {
            return Ok(None);
        }

        let device = self.store.device_of_session(user, sid)?;
        Ok(device.map(|device| Named { user, sid, device }))
    }

    /// The device and the time share a member with the random part, because a verifier of 0.6.0 expects three members.
    pub(crate) fn new_cookie(&self, user: UserId, sid: SessionId, device: DeviceId) -> Secret {
        let rest = Secret(format!("{device} {} {}", self.now, Secret::long().0));
        let members = (user, sid, rest);
        Secret(
            self.settings
                .key
                .pack(Label::Cookie, &members, Seconds::MAX),
        )
    }

    fn cookie_of(&self, browser: &Browser) -> Option<Cookie> {
        let packed = &browser.session.as_ref()?.0;
        let (user, sid, rest): (_, _, Secret) =
            self.settings.key.unpack(Label::Cookie, packed, self.now)?;

        let mut words = rest.0.split(' ');
        let device = words.next().and_then(|word| word.parse().ok());
        let began = words.next().and_then(|word| word.parse().ok());
        Some(Cookie {
            user,
            sid,
            pin: device.zip(began),
        })
    }

    fn awake_session(&self, browser: &Browser) -> Result<Option<Session>> {
        let Some(cookie) = &browser.session else {
            return Ok(None);
        };
        let session = self.store.session(&self.hash_of_cookie(cookie))?;
        Ok(session.filter(|session| self.is_awake(session)))
    }

    fn is_awake(&self, session: &Session) -> bool {
        self.now < session.idle_until.min(session.expires)
    }
}
