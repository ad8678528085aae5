//! Browser sessions. A session lasts from login until sign-out or idle timeout.

use serde::{Deserialize, Serialize};

use crate::api::Account;
use crate::devices::Device;
use crate::users::User;
use crate::{Error, Login, Result, Seconds, Secret, random};

/// A browser's cookies.
#[derive(Clone, Debug, Default)]
pub struct Browser {
    /// Random values that tie a request to the browser that made it. Two tabs that arrive at the same time get one
    /// each.
    pub marks: Vec<Secret>,
    pub session: Option<Secret>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Session {
    /// The `sid`. Unlike the cookie, it stays the same when the same user logs in again.
    pub(crate) id: String,
    pub(crate) user: String,
    pub(crate) device: String,
    pub(crate) auth_time: Seconds,
}

impl Login<'_> {
    pub fn account(&self, browser: &Browser) -> Result<Option<Account>> {
        let Some((user, session)) = self.session(browser)? else {
            return Ok(None);
        };
        let devices = self
            .devices(&user.id)?
            .into_iter()
            .filter(Device::is_listed)
            .collect();
        Ok(Some(Account {
            name: user.name,
            device: session.device,
            devices,
        }))
    }

    /// Ends the browser's session, with its codes and access tokens.
    pub fn sign_out(&self, browser: &Browser) -> Result<()> {
        let Some((user, session)) = self.session(browser)? else {
            return Ok(());
        };
        self.atomically(|| {
            self.run(
                "DELETE FROM session WHERE hash = ?",
                [self.cookie_hash(browser)],
            )?;
            self.run("DELETE FROM code WHERE session = ?", [&session.id])?;
            self.note("logout", &user.id, Some(&session.device), None)
        })
    }

    pub(crate) fn session(&self, browser: &Browser) -> Result<Option<(User, Session)>> {
        let Some(hash) = self.cookie_hash(browser) else {
            return Ok(None);
        };
        let content = self
            .column::<String>(
                "SELECT content FROM session WHERE hash = ? AND idle_until > ?",
                (&hash, self.now),
            )?
            .pop();
        let Some(session) =
            content.and_then(|content| self.settings.key.unpack(&hash, &content, self.now))
        else {
            return Ok(None);
        };
        Ok(self.user_of(&session)?.map(|user| (user, session)))
    }

    /// `None` once the device or the user may no longer log in.
    pub(crate) fn user_of(&self, session: &Session) -> Result<Option<User>> {
        match self.usable(&self.settings.master, &session.device, &session.user) {
            Err(Error::Refused(_)) => Ok(None),
            found => Ok(Some(found?.0)),
        }
    }

    pub(crate) fn begin_session(
        &self,
        device: &Device,
        browser: &Browser,
    ) -> Result<(Secret, Session)> {
        let before = self
            .session(browser)?
            .filter(|(user, _)| user.id == device.user);
        let session = Session {
            id: before.map_or_else(|| random::<16>().to_string(), |(_, before)| before.id),
            user: device.user.clone(),
            device: device.identity.clone(),
            auth_time: self.now,
        };
        let cookie = Secret::long();
        let hash = self.session_hash(&cookie);
        let content =
            self.settings
                .key
                .pack(&hash, &session, self.now + self.settings.session_life);
        self.run(
            "DELETE FROM session WHERE hash = ?",
            [self.cookie_hash(browser)],
        )?;
        self.run(
            "INSERT INTO session VALUES (?, ?, ?, ?, ?)",
            (
                hash,
                content,
                &device.identity,
                self.now,
                self.now + self.settings.session_idle,
            ),
        )?;
        Ok((cookie, session))
    }

    pub(crate) fn keep_awake(&self, browser: &Browser) -> Result<()> {
        self.run(
            "UPDATE session SET idle_until = ? WHERE hash = ?",
            (
                self.now + self.settings.session_idle,
                self.cookie_hash(browser),
            ),
        )
    }

    fn cookie_hash(&self, browser: &Browser) -> Option<String> {
        browser
            .session
            .as_ref()
            .map(|cookie| self.session_hash(cookie))
    }

    fn session_hash(&self, cookie: &Secret) -> String {
        self.settings.key.tag(&["session", &cookie.0])
    }
}
