//! The queries about mail addresses that were given at the console.
//!
//! They are rows of the table `site`, which earlier releases carry along without reading them. A further column in
//! `user` would fail the MAC check of a verifier that has not been upgraded yet.

use std::collections::HashMap;

use super::columns::ToColumn;
use super::{LoginStore, placeholders};
use crate::Result;
use crate::ids::UserId;
use crate::records::{ConsoleGivenEmail, InstanceValue, MemberTenures, User};

fn address_row(user: UserId) -> String {
    format!("address:{user}")
}

fn tenures_row(member: UserId) -> String {
    format!("tenures:{member}")
}

impl LoginStore<'_> {
    pub(crate) fn given_address(&self, user: &User) -> Result<Option<ConsoleGivenEmail>> {
        let given = self.instance_value::<ConsoleGivenEmail>(&address_row(user.id))?;
        Ok(given.filter(|given| given.is_current_for(user)))
    }

    /// The records for a few users, or for all. The caller asks [`ConsoleGivenEmail::is_current_for`].
    pub(crate) fn given_addresses(
        &self,
        only: Option<&[UserId]>,
    ) -> Result<HashMap<UserId, ConsoleGivenEmail>> {
        let rows: Vec<InstanceValue> = match only {
            Some(users) => self.select_in(
                "name",
                &Vec::from_iter(users.iter().copied().map(address_row)),
            )?,
            None => self.select("WHERE name LIKE 'address:%'", &[])?,
        };

        let read = |row: InstanceValue| {
            row.parse()
                .map(|given: ConsoleGivenEmail| (given.user, given))
        };
        rows.into_iter().map(read).collect()
    }

    pub(crate) fn save_given_address(&self, given: &ConsoleGivenEmail) -> Result<()> {
        self.debug_assert_locked(given.user);
        self.put_instance_value(&address_row(given.user), given)
    }

    pub(crate) fn forget_given_address(&self, user: UserId) -> Result<()> {
        self.debug_assert_locked(user);
        self.run("DELETE FROM site WHERE name = ?1", &[&address_row(user)])
    }

    pub(crate) fn tenures(&self, member: UserId) -> Result<MemberTenures> {
        Ok(self
            .instance_value(&tenures_row(member))?
            .unwrap_or_default())
    }

    pub(crate) fn save_tenures(&self, member: UserId, tenures: &MemberTenures) -> Result<()> {
        self.debug_assert_locked(member);
        self.put_instance_value(&tenures_row(member), tenures)
    }

    /// Ends the tenures of a few members. `members` must not be empty.
    pub(crate) fn end_tenures(&self, members: &[UserId]) -> Result<()> {
        let names = Vec::from_iter(members.iter().copied().map(tenures_row));
        let values = Vec::from_iter(names.iter().map(|name| name as &dyn ToColumn));
        let sql = format!(
            "DELETE FROM site WHERE name IN ({})",
            placeholders(1, names.len())
        );
        self.run(&sql, &values)
    }
}
