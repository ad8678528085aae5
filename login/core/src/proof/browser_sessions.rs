//! Browser sessions. A session belongs to one device, and lasts from its PIN until a logout.
//!
//! After some time it *runs out*: it gets nobody in any more, and the sweep deletes its row. But applications may still
//! have its tokens. So the cookie goes on naming it, a logout still ends it, and the next PIN continues it.

use std::collections::BTreeMap;

use crate::access::{RecognisedDevice, UserLock};
use crate::api::{AccountView, SessionView};
use crate::ids::{DeviceId, SessionId, UserId};
use crate::records::{BrowserSession, CodePurpose, User};
use crate::secrets::MacLabel;
use crate::store::SessionSelector;
use crate::{Error, LoginContext, LoginRefusal, Result, Seconds, SecretText, none_if_refused};

/// The cookie that names them goes with every request.
const MAX_REMEMBERED_SESSIONS: usize = 20;

/// A browser's cookies.
#[derive(Clone, Debug, Default)]
pub struct BrowserCookies {
    /// Random values that tie a request to the browser that made it. Two tabs that arrive at the same time get one
    /// each.
    pub marks: Vec<SecretText>,
    pub session: Option<SecretText>,
    /// Says who last signed in or typed a PIN. It grants nothing, and outlasts the browser's restart, as an application's cookie may.
    pub last_sign_in: Option<SecretText>,
}

/// What [`BrowserCookies::last_sign_in`] says.
#[derive(serde::Serialize, serde::Deserialize)]
struct LastSignIn {
    user: UserId,
    /// The user's device in this browser, and the time of its last PIN. A phone that signs the browser in is not that
    /// device, because the phone's own sessions are elsewhere.
    device: Option<DeviceId>,
    at: Seconds,
    /// The sessions that the user has begun here by phone or with a signature, newest first.
    #[serde(default)]
    standalone: Vec<SessionId>,
}

/// A session that has not ended, though it may have run out.
#[derive(Clone, Copy)]
pub(crate) struct CookieSession {
    pub(crate) user: UserId,
    pub(crate) sid: SessionId,
    device: DeviceId,
}

/// What a session's cookie says, so that a logout still finds the tokens once the session's row has been swept.
struct SessionCookieContents {
    user: UserId,
    sid: SessionId,
    /// The device on which the PIN was typed, and when. A cookie of 0.6.0 has neither.
    pin: Option<(DeviceId, Seconds)>,
}

impl LoginContext<'_> {
    pub fn account(&self, browser: &BrowserCookies) -> Result<Option<AccountView>> {
        let Some((user, session)) = self.session(browser)? else {
            return Ok(None);
        };

        let lineage = self.lineage(user.id)?;
        let all = &lineage.devices;
        let mut account = AccountView {
            name: user.name,
            device: session.device,
            devices: Vec::new(),
            ending_with: BTreeMap::new(),
            added_at: BTreeMap::new(),
            added_from: BTreeMap::new(),
        };

        for device in all.iter().filter(|one| one.state.is_shown_to_owner()) {
            let others = lineage.ending_with(device.identity, Some(session.device));
            account.ending_with.insert(device.identity, others);

            let mut first = device;
            while let Some(earlier) = first.before_change_of_pin(all) {
                first = earlier;
            }
            account.added_at.insert(device.identity, first.enrolled_at);
            if let Some(parent) = first.added_from(all) {
                account
                    .added_from
                    .insert(device.identity, parent.label.clone());
            }
            account.devices.push(device.clone());
        }
        Ok(Some(account))
    }

    /// Refuses if somebody other than `user` is signed in at this browser, as after a sign-in in another tab.
    pub fn ensure_no_other_user(&self, browser: &BrowserCookies, user: UserId) -> Result<()> {
        match self.cookie_session(browser)? {
            Some(session) if session.user != user => Err(LoginRefusal::OtherUser.into()),
            _ => Ok(()),
        }
    }

    /// Whether `code` is a one-time password of this browser's user that still works.
    pub fn is_password_open(&self, browser: &BrowserCookies, code: &SecretText) -> Result<bool> {
        let (user, _) = self.session(browser)?.ok_or(LoginRefusal::SignedOut)?;
        let open = none_if_refused(self.validate_code(code, CodePurpose::Password))?;
        Ok(open.is_some_and(|open| open.user.id == user.id))
    }

    /// Where the user of this browser is signed in.
    pub fn own_sessions(&self, browser: &BrowserCookies) -> Result<Vec<SessionView>> {
        let (user, _) = self.session(browser)?.ok_or(LoginRefusal::SignedOut)?;
        self.sessions(user.id)
    }

    /// Ends a session of this browser's user, or with the id `all` every one. That needs no PIN, because it grants nothing.
    pub fn end_own_session(&self, browser: &BrowserCookies, id: &str) -> Result<()> {
        let end = |who: RecognisedDevice<'_, '_>, _: &BrowserSession| {
            let ended = match id {
                "all" => self.end_all_sessions(who.user().id),
                _ => self.end_one_session(who.user().id, id),
            };
            match ended {
                // The session has ended since the page listed it.
                Err(error) if matches!(error.without_advice(), Error::Mistake(_)) => Ok(Some(())),
                ended => ended.map(Some),
            }
        };

        Ok(self
            .with_session(browser, end)?
            .ok_or(LoginRefusal::SignedOut)?)
    }

    /// The person signs out of this browser. That ends all of the device's browser sessions, also those whose cookies
    /// went when the browser was closed, and the codes that it has shown.
    pub fn sign_out(&self, browser: &BrowserCookies) -> Result<()> {
        let end = |_: &UserLock<'_, '_>, CookieSession { user, sid, device }| {
            self.end_session(user, sid, device)?;
            self.store
                .end_sessions(SessionSelector::InBrowser(user, device, Seconds::MAX))
        };
        let ended = self.find_and_lock(|| self.cookie_session(browser), |named| named.user, end)?;

        // Earlier sessions may have outlasted this one. Later ones stay, or a copy of the cookie could end them for ever.
        if ended.is_none()
            && let Some(SessionCookieContents { user, sid, pin }) = self.unpack_cookie(browser)
            && let Some((device, began)) = pin
            && !self.store.has_cookie(user, sid)?
        {
            let earlier = SessionSelector::InBrowser(user, device, began);
            self.with_user_lock(user, |_| self.store.end_sessions(earlier))?;
        }
        Ok(())
    }

    /// Whether the browser's cookie was made for this session, even if nothing is left of the session.
    pub(crate) fn has_had_session(&self, browser: &BrowserCookies, sid: SessionId) -> bool {
        self.unpack_cookie(browser)
            .is_some_and(|cookie| cookie.sid == sid)
    }

    /// Ends this session and no other. It does nothing a second time.
    pub(crate) fn end_session_by_id(&self, user: UserId, sid: SessionId) -> Result<()> {
        let find = || self.store.device_of_session(user, sid);
        let end = |_: &UserLock<'_, '_>, device| self.end_session(user, sid, device);
        self.find_and_lock(find, |_| user, end).map(drop)
    }

    /// The browser's session, if it still gets its user in.
    pub(crate) fn session(
        &self,
        browser: &BrowserCookies,
    ) -> Result<Option<(User, BrowserSession)>> {
        let Some(session) = self.unexpired_session(browser)? else {
            return Ok(None);
        };
        let found = self.check_device(&self.settings.master, session.device, session.user);
        Ok(none_if_refused(found)?.map(|(user, _)| (user, session)))
    }

    /// Runs `work` on the browser's session, with its user's lock. `None` if there is none that gets its user in.
    pub(crate) fn with_session<T>(
        &self,
        browser: &BrowserCookies,
        work: impl FnOnce(RecognisedDevice<'_, '_>, &BrowserSession) -> Result<Option<T>>,
    ) -> Result<Option<T>> {
        let Some(found) = self.unexpired_session(browser)? else {
            return Ok(None);
        };

        self.with_user_lock(found.user, |locked| {
            // A logout may have ended the session before the lock was taken.
            let again = self.store.facts_for_session(&found)?;
            let Some((facts, session)) = again.filter(|(_, session)| self.is_unexpired(session))
            else {
                return Ok(None);
            };
            let who = locked.recognise_with_facts(&self.settings.master, facts);
            none_if_refused(who)?.map_or(Ok(None), |who| work(who, &session))
        })
    }

    /// Returns the new cookie. The same device continues the browser's session.
    pub(crate) fn begin_session(
        &self,
        who: &RecognisedDevice<'_, '_>,
        browser: &BrowserCookies,
    ) -> Result<(SecretText, SessionId)> {
        let before = self.cookie_session(browser)?;
        let own = before.filter(|session| session.device == who.device().identity);
        who.issue_session(own.map(|session| session.sid))
    }

    /// However a person signs in or approves, that ends what the last person has in this browser. So every correct PIN
    /// comes here with its `device`, and a sign-in by phone without one. `standalone` is the session that the person's
    /// phone or signature has begun.
    ///
    /// Returns the new value of [`BrowserCookies::last_sign_in`]. The caller has the locks of `user` and of
    /// [`Self::displaced_user`].
    pub(crate) fn hand_browser_to(
        &self,
        browser: &BrowserCookies,
        user: UserId,
        device: Option<DeviceId>,
        standalone: Option<SessionId>,
    ) -> Result<SecretText> {
        // A user's new device displaces their earlier one too, since the cookies can name only one.
        let displaces = |other_user: UserId, other_device: DeviceId| {
            other_user != user || device.is_some_and(|own| own != other_device)
        };
        if let Some(session) = self.cookie_session(browser)?
            && displaces(session.user, session.device)
        {
            self.end_session(session.user, session.sid, session.device)?;
        }

        let mut next = LastSignIn {
            user,
            device,
            at: self.now,
            standalone: Vec::from_iter(standalone),
        };

        // A closed browser forgets its session's cookie, and may keep those of the applications.
        if let Some(last) = self.last_sign_in(browser) {
            match last.device {
                // Later sessions stay, or a copy of the cookie could end them for ever.
                Some(other) if displaces(last.user, other) => self
                    .store
                    .end_sessions(SessionSelector::InBrowser(last.user, other, last.at + 1))?,
                Some(_) if device.is_none() => (next.device, next.at) = (last.device, last.at),
                _ => {}
            }

            for sid in last.standalone {
                if last.user == user {
                    next.standalone.push(sid);
                } else {
                    self.end_session_by_id(last.user, sid)?;
                }
            }
        }

        next.standalone.truncate(MAX_REMEMBERED_SESSIONS);
        let key = &self.settings.key;
        let packed = key.pack(MacLabel::LastSignIn, &next, Seconds::MAX);
        Ok(SecretText(packed))
    }

    /// The user whom another's sign-in at this browser signs out.
    pub(crate) fn displaced_user(&self, browser: &BrowserCookies) -> Result<Option<UserId>> {
        let signed_in = self.cookie_session(browser)?.map(|session| session.user);
        Ok(signed_in.or_else(|| Some(self.last_sign_in(browser)?.user)))
    }

    fn last_sign_in(&self, browser: &BrowserCookies) -> Option<LastSignIn> {
        let packed = &browser.last_sign_in.as_ref()?.0;
        self.settings
            .key
            .unpack(MacLabel::LastSignIn, packed, self.now)
    }

    pub(crate) fn extend_idle_timeout(&self, session: &BrowserSession) -> Result<()> {
        let until = self.now + self.settings.session_idle;
        self.store.prolong_session(session, until)
    }

    /// The session of this browser's cookie, while anything is left of it.
    pub(crate) fn cookie_session(&self, browser: &BrowserCookies) -> Result<Option<CookieSession>> {
        let Some(cookie) = &browser.session else {
            return Ok(None);
        };

        if let Some(BrowserSession {
            user, sid, device, ..
        }) = self.store.session(&self.hash_of_cookie(cookie))?
        {
            return Ok(Some(CookieSession { user, sid, device }));
        }

        // The sweep may have deleted the row while applications still have the session's tokens.
        let Some(SessionCookieContents { user, sid, .. }) = self.unpack_cookie(browser) else {
            return Ok(None);
        };
        // A later PIN has replaced this cookie.
        if self.store.has_cookie(user, sid)? {
            return Ok(None);
        }

        let device = self.store.device_of_session(user, sid)?;
        Ok(device.map(|device| CookieSession { user, sid, device }))
    }

    /// The device and the time share a member with the random part, because a verifier of 0.6.0 expects three members.
    pub(crate) fn new_cookie(&self, user: UserId, sid: SessionId, device: DeviceId) -> SecretText {
        let rest = SecretText(format!(
            "{device} {} {}",
            self.now,
            SecretText::random_long().0
        ));
        let members = (user, sid, rest);
        SecretText(
            self.settings
                .key
                .pack(MacLabel::Cookie, &members, Seconds::MAX),
        )
    }

    fn unpack_cookie(&self, browser: &BrowserCookies) -> Option<SessionCookieContents> {
        let packed = &browser.session.as_ref()?.0;
        let (user, sid, rest): (_, _, SecretText) =
            self.settings
                .key
                .unpack(MacLabel::Cookie, packed, self.now)?;

        let mut parts = rest.0.split(' ');
        let device = parts.next().and_then(|word| word.parse().ok());
        let began = parts.next().and_then(|word| word.parse().ok());
        Some(SessionCookieContents {
            user,
            sid,
            pin: device.zip(began),
        })
    }

    fn unexpired_session(&self, browser: &BrowserCookies) -> Result<Option<BrowserSession>> {
        let Some(cookie) = &browser.session else {
            return Ok(None);
        };
        let session = self.store.session(&self.hash_of_cookie(cookie))?;
        Ok(session.filter(|session| self.is_unexpired(session)))
    }

    fn is_unexpired(&self, session: &BrowserSession) -> bool {
        self.now < session.idle_until.min(session.expires)
    }
}
