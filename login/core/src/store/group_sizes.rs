//! How many members each group has. The row `group:NAME` of the table `site` holds the number, unless it is 0.
//!
//! Gain: a warning about a group, and the list of groups, need not read every user.
//!
//! Invariant: the transaction that changes a user's groups also changes their sizes. Nobody is admitted or refused by a
//! size. A database of 0.9.0 or earlier has no sizes, so each start counts again.

use std::collections::{BTreeMap, BTreeSet};

use super::columns::column;
use super::{KEYS_PER_STATEMENT, LoginStore, in_clause};
use crate::ids::UserId;
use crate::name_normalisation::normalise_group;
use crate::records::{InstanceValue, User};
use crate::{Error, Result};

const ROW_PREFIX: &str = "group:";
/// Unlike other locks, this one comes after the users' locks. No transaction locks another user once it has it.
const SIZES_LOCK: &str = "the sizes of groups";

/// A number of members for each group, or the change of that number.
#[derive(Default)]
struct MemberCounts(BTreeMap<String, i64>);

impl MemberCounts {
    /// Adds `count` to each group of one user's list.
    fn add(&mut self, groups: &[String], count: i64) {
        for group in BTreeSet::from_iter(groups.iter().map(|group| normalise_group(group))) {
            *self.0.entry(group.into_owned()).or_default() += count;
        }
    }
}

impl LoginStore<'_> {
    /// Corrects the stored sizes. This reads every user.
    pub(super) fn recount_groups(&self) -> Result<()> {
        self.atomically(|| {
            self.lock(SIZES_LOCK)?;

            let mut errors = self.count_members()?;
            for (group, size) in self.group_sizes()? {
                *errors.0.entry(group).or_default() -= i64::from(size);
            }
            self.resize_groups(errors)
        })
    }

    /// Call this before the rows of a few `users` are deleted, or replaced by `new`. The caller holds their locks.
    pub(super) fn update_group_sizes(&self, users: &[UserId], new: &[User]) -> Result<()> {
        if users.is_empty() {
            return Ok(());
        }

        let mut changes = MemberCounts::default();
        let (among, ids) = in_clause(1, users);
        let sql = format!("SELECT groups FROM user WHERE id {among}");
        for groups in self.query_column::<Vec<String>>(&sql, &ids)? {
            changes.add(&groups, -1);
        }
        for user in new {
            changes.add(&user.groups, 1);
        }
        self.resize_groups(changes)
    }

    fn resize_groups(&self, changes: MemberCounts) -> Result<()> {
        let changes = changes.0.into_iter().filter(|(_, change)| *change != 0);
        let mut sizes = BTreeMap::from_iter(
            changes.map(|(group, change)| (format!("{ROW_PREFIX}{group}"), change)),
        );
        if sizes.is_empty() {
            return Ok(());
        }

        self.lock(SIZES_LOCK)?;
        let names = Vec::from_iter(sizes.keys().cloned());
        for row in self.select_in::<InstanceValue>("name", &names)? {
            let size = sizes.entry(row.name.clone()).or_default();
            *size += row.parse::<i64>()?;
        }

        let mut rows = Vec::new();
        for (name, size) in sizes {
            if size > 0 {
                let content = size.to_string();
                rows.push(InstanceValue { name, content });
            } else {
                self.run("DELETE FROM site WHERE name = ?1", &[&name])?;
            }
        }
        rows.chunks(KEYS_PER_STATEMENT)
            .try_for_each(|rows| self.put_all(rows))
    }

    /// Each group that somebody has, with the number of its members.
    pub(crate) fn group_sizes(&self) -> Result<BTreeMap<String, u32>> {
        let mut sizes = BTreeMap::new();
        for row in self.select::<InstanceValue>("WHERE substr(name, 1, 6) = 'group:'", &[])? {
            if let Some(group) = row.name.strip_prefix(ROW_PREFIX).map(str::to_owned) {
                sizes.insert(group, row.parse()?);
            }
        }
        Ok(sizes)
    }

    fn count_members(&self) -> Result<MemberCounts> {
        let mut counts = MemberCounts::default();
        self.sql
            .for_each_row("SELECT groups FROM user", &[], |row| {
                counts.add(&column::<Vec<String>>(&row, 0)?, 1);
                Ok::<_, Error>(())
            })?;
        Ok(counts)
    }
}
