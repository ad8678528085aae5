//! The queries about applications that must hear when a session ends. A row grants nothing, so it has no MAC.

use super::columns::column;
use super::{Codes, Store};
use crate::ids::{DeviceId, SessionId, UserId};
use crate::names::shortened;
use crate::records::Grant;
use crate::{Result, Seconds};

/// A session at one application.
#[derive(Clone, Debug)]
pub(crate) struct Visit {
    pub(crate) sid: SessionId,
    pub(crate) client: String,
    pub(crate) user: UserId,
    /// How often the application has been told of its end.
    pub(crate) tries: u32,
}

/// A session at one application that has not ended.
pub(crate) struct OpenVisit {
    pub(crate) sid: SessionId,
    pub(crate) client: String,
    pub(crate) device: DeviceId,
    pub(crate) began: Seconds,
    pub(crate) expires: Seconds,
}

impl Store<'_> {
    pub(crate) fn open_visits(&self, user: UserId, now: Seconds) -> Result<Vec<OpenVisit>> {
        let sql = "SELECT sid, client, device, began, expires FROM visit WHERE user = ?1 AND due IS NULL AND expires > ?2";
        self.rows(sql, &[&user, &now], |row| {
            Ok(OpenVisit {
                sid: column(row, 0)?,
                // These rows have no MAC, and they go to an operator's terminal.
                client: shortened(&column::<String>(row, 1)?),
                device: column(row, 2)?,
                began: column(row, 3)?,
                expires: column(row, 4)?,
            })
        })
    }

    /// Queues the logout of one session at one application. The caller ends the session's tokens.
    pub(crate) fn end_visit(&self, user: UserId, sid: SessionId, client: &str) -> Result<()> {
        let sql =
            "UPDATE visit SET due = 0 WHERE user = ?1 AND sid = ?2 AND client = ?3 AND due IS NULL";
        self.run(sql, &[&user, &sid, &client])
    }

    /// Keeps at most `limit` application sessions of the user. The oldest ends, so that nobody escapes a logout by
    /// creating many.
    pub(crate) fn save_visit(&self, grant: &Grant, expires: Seconds, most: u32) -> Result<()> {
        self.expect_lock(grant.user);
        let sql = "INSERT INTO visit VALUES (?1, ?2, ?3, ?4, ?5, ?6, NULL, 0)
                   ON CONFLICT (sid, client) DO UPDATE SET device = excluded.device, expires = excluded.expires";
        let Grant {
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
        self.run(sql, &[user, &most])
    }

    /// Ends the user's tokens, approvals, passwords and sessions at one application.
    pub(crate) fn end_access(&self, user: UserId, client: &str) -> Result<()> {
        self.end_codes(Codes::PasswordsFor(user, client))?;
        for grant in self.grants_of(user)? {
            if grant.authorization.client == client {
                self.end_grant(&grant.hash)?;
            }
        }

        let sql = "UPDATE visit SET due = 0 WHERE user = ?1 AND client = ?2 AND due IS NULL";
        self.run(sql, &[&user, &client])
    }

    /// Everybody who may still be signed in at some application.
    pub(crate) fn visitors(&self) -> Result<Vec<UserId>> {
        let sql = "SELECT id FROM user WHERE id IN (SELECT user FROM code UNION SELECT user FROM visit WHERE due IS NULL
                   UNION SELECT user FROM invitation WHERE purpose = 'password')";
        self.column(sql, &[])
    }

    /// The ended session whose logout this application has waited for longest.
    pub(crate) fn due_visit(&self, client: &str, now: Seconds) -> Result<Option<Visit>> {
        let sql = "SELECT sid, user, tries FROM visit WHERE client = ?1 AND due IS NOT NULL AND due <= ?2 ORDER BY due LIMIT 1";
        let read = |row: &[sql::Value]| {
            Ok(Visit {
                sid: column(row, 0)?,
                client: client.to_owned(),
                user: column(row, 1)?,
                tries: column(row, 2)?,
            })
        };
        Ok(self.rows(sql, &[&client, &now], read)?.pop())
    }

    /// Counts an attempt. Of several verifiers, one gets `true`.
    pub(crate) fn put_off_visit(&self, visit: &Visit, due: Seconds) -> Result<bool> {
        let sql = "UPDATE visit SET due = ?4, tries = tries + 1 WHERE sid = ?1 AND client = ?2 AND tries = ?3";
        self.changes(sql, &[&visit.sid, &visit.client, &visit.tries, &due])
    }

    pub(crate) fn drop_visit(&self, visit: &Visit) -> Result<()> {
        let sql = "DELETE FROM visit WHERE sid = ?1 AND client = ?2";
        self.run(sql, &[&visit.sid, &visit.client])
    }

    pub(crate) fn count_ended_visits(&self, client: &str) -> Result<u32> {
        let sql = "SELECT count(*) FROM visit WHERE client = ?1 AND due IS NOT NULL";
        self.value(sql, &[&client])
    }
}
