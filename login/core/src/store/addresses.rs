//! The queries about mail addresses that were given at the console.
//!
//! They are rows of the table `site`, which earlier releases carry along without reading them. A further column in
//! `user` would fail the MAC check of a verifier that has not been upgraded yet.

use std::collections::HashMap;

use super::columns::ToColumn;
use super::{Store, places};
use crate::Result;
use crate::ids::UserId;
use crate::records::{GivenAddress, SiteValue, Tenures, User};

fn address_row(user: UserId) -> String {
    format!("address:{user}")
}

fn tenures_row(member: UserId) -> String {
    format!("tenures:{member}")
}

impl Store<'_> {
    pub(crate) fn given_address(&self, user: &User) -> Result<Option<GivenAddress>> {
        let given = self.site_value::<GivenAddress>(&address_row(user.id))?;
        Ok(given.filter(|given| given.is_of(user)))
    }

    /// The records for a few users, or for all. The caller asks [`GivenAddress::is_of`].
    pub(crate) fn given_addresses(
        &self,
        only: Option<&[UserId]>,
    ) -> Result<HashMap<UserId, GivenAddress>> {
        let rows: Vec<SiteValue> = match only {
            Some(users) => self.all_among(
                "name",
                &Vec::from_iter(users.iter().copied().map(address_row)),
            )?,
            None => self.select("WHERE name LIKE 'address:%'", &[])?,
        };

        let read = |row: SiteValue| row.read().map(|given: GivenAddress| (given.user, given));
        rows.into_iter().map(read).collect()
    }

    pub(crate) fn save_given_address(&self, given: &GivenAddress) -> Result<()> {
        self.expect_lock(given.user);
        self.put_site_value(&address_row(given.user), given)
    }

    pub(crate) fn forget_given_address(&self, user: UserId) -> Result<()> {
        self.expect_lock(user);
        self.run("DELETE FROM site WHERE name = ?1", &[&address_row(user)])
    }

    pub(crate) fn tenures(&self, member: UserId) -> Result<Tenures> {
        Ok(self.site_value(&tenures_row(member))?.unwrap_or_default())
    }

    pub(crate) fn save_tenures(&self, member: UserId, tenures: &Tenures) -> Result<()> {
        self.expect_lock(member);
        self.put_site_value(&tenures_row(member), tenures)
    }

    /// Ends the tenures of a few members. `members` must not be empty.
    pub(crate) fn end_tenures(&self, members: &[UserId]) -> Result<()> {
        let names = Vec::from_iter(members.iter().copied().map(tenures_row));
        let values = Vec::from_iter(names.iter().map(|name| name as &dyn ToColumn));
        let sql = format!(
            "DELETE FROM site WHERE name IN ({})",
            places(1, names.len())
        );
        self.run(&sql, &values)
    }
}
