//! What the login remembers about a user beside their row.
//!
//! | row of the table `site` | says |
//! |---|---|
//! | `invited:SUB` | that no import invites the user again: one has mailed them, or an operator has withdrawn their invitation. After a withdrawal, only staff can have one emailed |
//! | `disabled:SUB` | when the help desk disabled the user, if nobody else has wanted them disabled since |
//!
//! Earlier releases carry these rows along without reading them. A further column in `user` would fail their MAC check.

use super::columns::ToColumn;
use super::{LoginStore, placeholders};
use crate::ids::UserId;
use crate::records::InstanceValue;
use crate::{Result, Seconds};

/// The contents of a row `invited:SUB`, as JSON.
const MAILED: &str = "\"mailed\"";
pub(super) const WITHDRAWN: &str = "\"withdrawn\"";

impl LoginStore<'_> {
    /// Records that an import has emailed these few users.
    pub(crate) fn record_emailed(&self, users: &[UserId]) -> Result<()> {
        self.record_invited(users, MAILED)
    }

    pub(crate) fn record_withdrawn(&self, user: UserId) -> Result<()> {
        self.note_restriction();
        self.record_invited(&[user], WITHDRAWN)
    }

    pub(crate) fn is_withdrawn(&self, user: UserId) -> Result<bool> {
        let flag: Option<InstanceValue> = self.select_one_by("name", &format!("invited:{user}"))?;
        Ok(flag.is_some_and(|flag| flag.content == WITHDRAWN))
    }

    /// Lets reminders and requested emails reach the user again. Imports still leave them alone.
    pub(crate) fn lift_withdrawal(&self, user: UserId) -> Result<()> {
        if self.is_withdrawn(user)? {
            self.record_emailed(&[user])?;
        }
        Ok(())
    }

    pub(crate) fn forget_invited(&self, user: UserId) -> Result<()> {
        self.delete_user_flags("invited", &[user])
    }

    pub(crate) fn record_disabled_by_help_desk(&self, user: UserId, at: Seconds) -> Result<()> {
        self.debug_assert_locked(user);
        self.put_instance_value(&format!("disabled:{user}"), &at)
    }

    pub(crate) fn disabled_by_help_desk_at(&self, user: UserId) -> Result<Option<Seconds>> {
        self.instance_value(&format!("disabled:{user}"))
    }

    /// No MAC is checked, so this can only be a reason to take a right away.
    pub(crate) fn all_disabled_by_help_desk(&self) -> Result<Vec<UserId>> {
        let sql = "SELECT replace(name, 'disabled:', '') FROM site WHERE name LIKE 'disabled:%'";
        self.query_column(sql, &[])
    }

    /// This is one statement, so pass only a few users at a time.
    pub(crate) fn forget_disabled_by_help_desk(&self, users: &[UserId]) -> Result<()> {
        self.delete_user_flags("disabled", users)
    }

    fn record_invited(&self, users: &[UserId], content: &str) -> Result<()> {
        let row = |user: &UserId| InstanceValue {
            name: format!("invited:{user}"),
            content: content.to_owned(),
        };
        let rows = Vec::from_iter(users.iter().map(row));
        self.put_all(rows.iter())
    }

    pub(super) fn delete_user_flags(&self, kind: &str, users: &[UserId]) -> Result<()> {
        if users.is_empty() {
            return Ok(());
        }

        let names = Vec::from_iter(users.iter().map(|user| format!("{kind}:{user}")));
        let values = Vec::from_iter(names.iter().map(|name| name as &dyn ToColumn));
        let among = placeholders(1, names.len());
        self.run(
            &format!("DELETE FROM site WHERE name IN ({among})"),
            &values,
        )
    }
}
