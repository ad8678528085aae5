//! Browser sessions. A session belongs to one device, and lasts from its PIN until a logout.
//!
//! After some time it *runs out*: it gets nobody in any more, and the sweep deletes its row. But applications may still
//! have its tokens. So the cookie goes on naming it, a logout still ends it, and the next PIN continues it.

use std::collections::BTreeMap;

use crate::access::{RecognisedDevice, UserLock};
use crate::api::{AccountView, SessionView};
use crate::ids::{DeviceId, SessionId, UserId};
use crate::lineage::DeviceLineage;
use crate::records::{BrowserSession, CodePurpose, User};
use crate::secrets::MacLabel;
use crate::store::SessionSelector;
use crate::{Error, LoginContext, LoginRefusal, Result, Seconds, SecretText, none_if_refused};

/// A browser's cookies.
#[derive(Clone, Debug, Default)]
pub struct BrowserCookies {
    /// Random values that tie a request to the browser that made it. Two tabs that arrive at the same time get one
    /// each.
    pub marks: Vec<SecretText>,
    pub session: Option<SecretText>,
    /// Says who signed in last. It grants nothing, and outlasts the browser's restart, as an application's cookie may.
    pub last_sign_in: Option<SecretText>,
}

/// What [`BrowserCookies::last_sign_in`] says.
#[derive(serde::Serialize, serde::Deserialize)]
struct LastSignIn {
    user: UserId,
    device: DeviceId,
    at: Seconds,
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

        let all = self.devices(user.id)?;
        let lineage = DeviceLineage::new(&all);
        let mut account = AccountView {
            name: user.name,
            device: session.device,
            devices: Vec::new(),
            ending_with: BTreeMap::new(),
            added_from: BTreeMap::new(),
        };

        for device in all.iter().filter(|one| one.state.is_shown_to_owner()) {
            let others = lineage.ending_with(device.identity, Some(session.device));
            let others = others.iter().map(|one| one.identity).collect();
            account.ending_with.insert(device.identity, others);
            if let Some(parent) = lineage.parent(device) {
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
    /// went when the browser was closed.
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

    /// Returns the new cookie. The same device continues the browser's session, and any other ends it. The caller has
    /// the locks of both users.
    pub(crate) fn begin_session(
        &self,
        who: &RecognisedDevice<'_, '_>,
        browser: &BrowserCookies,
    ) -> Result<(SecretText, SessionId)> {
        let before = self.cookie_session(browser)?;

        // A closed browser forgets its session's cookie, and may keep those of the applications. Later sessions stay,
        // or a copy of the cookie could end them for ever.
        if let Some(LastSignIn { user, device, at }) = self.last_sign_in(browser)
            && device != who.device().identity
            && before.is_none_or(|session| session.user == user)
        {
            self.store
                .end_sessions(SessionSelector::InBrowser(user, device, at + 1))?;
        }

        match before {
            Some(before) if before.device == who.device().identity => {
                who.issue_session(Some(before.sid))
            }
            Some(CookieSession { user, sid, device }) => {
                self.end_session(user, sid, device)?;
                who.issue_session(None)
            }
            None => who.issue_session(None),
        }
    }

    /// The user whom another's sign-in at this browser signs out.
    pub(crate) fn displaced_user(&self, browser: &BrowserCookies) -> Result<Option<UserId>> {
        let signed_in = self.cookie_session(browser)?.map(|session| session.user);
        Ok(signed_in.or_else(|| Some(self.last_sign_in(browser)?.user)))
    }

    /// The value of [`BrowserCookies::last_sign_in`] for a sign-in at this moment.
    pub(crate) fn last_sign_in_cookie(&self, who: &RecognisedDevice<'_, '_>) -> SecretText {
        let last = LastSignIn {
            user: who.user().id,
            device: who.device().identity,
            at: self.now,
        };
        SecretText(
            self.settings
                .key
                .pack(MacLabel::LastSignIn, &last, Seconds::MAX),
        )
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
