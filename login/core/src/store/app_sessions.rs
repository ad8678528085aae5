//! The queries about applications that must hear when a session ends. A row grants nothing, so it has no MAC.

use super::columns::column;
use super::{CodeSelector, LoginStore};
use crate::ids::{DeviceId, SessionId, UserId};
use crate::name_normalisation::shorten;
use crate::records::OAuthGrant;
use crate::{Result, Seconds};

/// A session at one application.
#[derive(Clone, Debug)]
pub(crate) struct AppSession {
    pub(crate) sid: SessionId,
    pub(crate) client: String,
    pub(crate) user: UserId,
    /// How often the application has been told of its end.
    pub(crate) attempts: u32,
}

/// A session at one application that has not ended.
pub(crate) struct OpenAppSession {
    pub(crate) sid: SessionId,
    pub(crate) client: String,
    pub(crate) device: DeviceId,
    pub(crate) began: Seconds,
    pub(crate) expires: Seconds,
}

impl LoginStore<'_> {
    pub(crate) fn open_app_sessions(
        &self,
        user: UserId,
        now: Seconds,
    ) -> Result<Vec<OpenAppSession>> {
        let sql = "SELECT sid, client, device, began, expires FROM visit WHERE user = ?1 AND due IS NULL AND expires > ?2";
        self.query_rows(sql, &[&user, &now], |row| {
            Ok(OpenAppSession {
                sid: column(row, 0)?,
                // These rows have no MAC, and they go to an operator's terminal.
                client: shorten(&column::<String>(row, 1)?),
                device: column(row, 2)?,
                began: column(row, 3)?,
                expires: column(row, 4)?,
            })
        })
    }

    /// Queues the logout of one session at one application. The caller ends the session's tokens.
    pub(crate) fn end_app_session(&self, user: UserId, sid: SessionId, client: &str) -> Result<()> {
        let sql =
            "UPDATE visit SET due = 0 WHERE user = ?1 AND sid = ?2 AND client = ?3 AND due IS NULL";
        self.run(sql, &[&user, &sid, &client])
    }

    /// Keeps at most `limit` application sessions of the user. The oldest ends, so that nobody escapes a logout by
    /// creating many.
    pub(crate) fn save_app_session(
        &self,
        grant: &OAuthGrant,
        expires: Seconds,
        limit: u32,
    ) -> Result<()> {
        self.debug_assert_locked(grant.user);
        let sql = "INSERT INTO visit VALUES (?1, ?2, ?3, ?4, ?5, ?6, NULL, 0)
                   ON CONFLICT (sid, client) DO UPDATE SET device = excluded.device, expires = excluded.expires";
        let OAuthGrant {
            sid,
            user,
            device,
            began,
            authorization,
            ..
        } = grant;
        self.run(
            sql,
            &[sid, &authorization.client, user, device, began, &expires],
        )?;

        let sql = "UPDATE visit SET due = 0 WHERE user = ?1 AND due IS NULL AND sid IN
                   (SELECT sid FROM visit WHERE user = ?1 AND due IS NULL ORDER BY expires DESC LIMIT ?2 OFFSET ?2)";
        self.run(sql, &[user, &limit])
    }

    /// Ends the user's tokens, approvals, passwords and sessions at one application.
    pub(crate) fn end_access(&self, user: UserId, client: &str) -> Result<()> {
        self.end_codes(CodeSelector::PasswordsFor(user, client))?;
        for grant in self.grants_of(user)? {
            if grant.authorization.client == client {
                self.end_grant(&grant.hash)?;
            }
        }

        let sql = "UPDATE visit SET due = 0 WHERE user = ?1 AND client = ?2 AND due IS NULL";
        self.run(sql, &[&user, &client])
    }

    /// Everybody who may still be signed in at some application.
    pub(crate) fn signed_in_users(&self) -> Result<Vec<UserId>> {
        let sql = "SELECT id FROM user WHERE id IN (SELECT user FROM code UNION SELECT user FROM visit WHERE due IS NULL
                   UNION SELECT user FROM invitation WHERE purpose = 'password')";
        self.query_column(sql, &[])
    }

    /// The ended session whose logout this application has waited for longest.
    pub(crate) fn due_logout(&self, client: &str, now: Seconds) -> Result<Option<AppSession>> {
        let sql = "SELECT sid, user, tries FROM visit WHERE client = ?1 AND due IS NOT NULL AND due <= ?2 ORDER BY due LIMIT 1";
        let read = |row: &[sql::SqlValue]| {
            Ok(AppSession {
                sid: column(row, 0)?,
                client: client.to_owned(),
                user: column(row, 1)?,
                attempts: column(row, 2)?,
            })
        };
        Ok(self.query_rows(sql, &[&client, &now], read)?.pop())
    }

    /// Counts an attempt. Of several verifiers, one gets `true`.
    pub(crate) fn postpone_logout(&self, app_session: &AppSession, due: Seconds) -> Result<bool> {
        let sql = "UPDATE visit SET due = ?4, tries = tries + 1 WHERE sid = ?1 AND client = ?2 AND tries = ?3";
        self.try_change(
            sql,
            &[
                &app_session.sid,
                &app_session.client,
                &app_session.attempts,
                &due,
            ],
        )
    }

    pub(crate) fn drop_app_session(&self, app_session: &AppSession) -> Result<()> {
        let sql = "DELETE FROM visit WHERE sid = ?1 AND client = ?2";
        self.run(sql, &[&app_session.sid, &app_session.client])
    }

    /// An attempt is counted before it is made, so only a second one shows that the first has failed.
    pub(crate) fn count_retried_logouts(&self, client: &str) -> Result<u32> {
        let sql = "SELECT count(*) FROM visit WHERE client = ?1 AND due IS NOT NULL AND tries > 1";
        self.query_value(sql, &[&client])
    }

    pub(crate) fn count_pending_logouts(&self, client: &str) -> Result<u32> {
        let sql = "SELECT count(*) FROM visit WHERE client = ?1 AND due IS NOT NULL";
        self.query_value(sql, &[&client])
    }
}
