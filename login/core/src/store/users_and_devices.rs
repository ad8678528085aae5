//! The queries about users, their devices, and the devices' notices and permits.

use base::Hex;
use base::sync::lock;
use sql::{TransactionAccess, TransactionEnd};
use unicode_normalization::UnicodeNormalization;

use super::columns::{ToColumn, column, to_columns};
use super::{KEYS_PER_STATEMENT, LoginStore, SqlParams, in_clause};
use crate::ids::{DeviceId, MasterId, UserId};
use crate::name_normalisation::{normalise_email, plain_form};
use crate::records::{DeviceRecord, SkippedReminders, User, UserFilter, UserStatusFilter};
use crate::user_search::UserSearch;
use crate::{Error, LoginRefusal, Result, Seconds};

/// The devices that have finished enrolling, and that no D-TA blocks.
const ENROLLED: &str = "listed_by = '[]' AND last_login IS NOT NULL";
/// The devices that may log in, leaving their PIN attempts aside.
const IN_USE: &str = "FROM device WHERE master = ?1 AND state = 'active' AND listed_by = '[]' AND last_login IS NOT NULL
    AND EXISTS (SELECT 1 FROM user WHERE id = device.user AND disabled_at IS NULL)";
/// The enabled users who have never had a device and have no invitation.
///
/// PostgreSQL looks a count up for each user. It would make a join of `NOT EXISTS`, and a plan from a time when
/// `invitation` was empty would read that whole table for each batch of an import.
const NEWCOMERS: &str = "disabled_at IS NULL
    AND (SELECT count(*) FROM device WHERE device.user = id AND last_login IS NOT NULL) = 0
    AND (SELECT count(*) FROM invitation WHERE invitation.user = id AND expires > ?1) = 0";
/// The condition of the index `user_unusual`: the name or the address has two blanks in a row, or a character other
/// than these.
const UNUSUAL: &str = "ltrim(replace(name, '  ', '!') || coalesce(email, ''), \
    'abcdefghijklmnopqrstuvwxyz0123456789.@-_ ABCDEFGHIJKLMNOPQRSTUVWXYZ') != ''";

impl LoginStore<'_> {
    /// The next few users by name. The first page comes after the empty name.
    pub(crate) fn users_after(&self, folded: &str) -> Result<Vec<User>> {
        let filter = format!("WHERE folded > ?1 ORDER BY folded LIMIT {KEYS_PER_STATEMENT}");
        self.select(&filter, &[&folded])
    }

    pub(crate) fn find_user(&self, id: UserId) -> Result<Option<User>> {
        self.select_one_by("id", &id)
    }

    /// The user that a row refers to, who may have been removed since it was read.
    pub(crate) fn user(&self, id: UserId) -> Result<User> {
        Ok(self.find_user(id)?.ok_or(LoginRefusal::Removed)?)
    }

    /// The user who was an administrator when this process last looked, as that user is now.
    pub(crate) fn known_administrator(&self) -> Result<Option<User>> {
        let known = *lock(&self.database.known_administrator);
        known.map_or(Ok(None), |id| self.find_user(id))
    }

    pub(crate) fn remember_administrator(&self, user: Option<&User>) {
        *lock(&self.database.known_administrator) = user.map(|user| user.id);
    }

    pub(crate) fn user_named(&self, folded: &str) -> Result<Option<User>> {
        self.select_one_by("folded", &folded)
    }

    pub(crate) fn users_among(&self, ids: &[UserId]) -> Result<Vec<User>> {
        self.select_in("id", ids)
    }

    pub(crate) fn users_named(&self, folded: &[String]) -> Result<Vec<User>> {
        self.select_in("folded", folded)
    }

    /// A few of the users who have this address, as far as the index finds them. It knows the case of ASCII only.
    pub(crate) fn users_with_email(&self, address: &str) -> Result<Vec<User>> {
        let mut found: Vec<User> = self.select(
            "WHERE lower(email) IN (?1, ?2) LIMIT 10",
            &[&address.to_ascii_lowercase(), &normalise_email(address)],
        )?;
        found.retain(|user| user.has_address(address));
        Ok(found)
    }

    /// Like [`Self::users_with_email`], but also finds the address in another form. That may read every user, so no
    /// unauthenticated caller can ask for it.
    pub(crate) fn users_with_equivalent_email(&self, address: &str) -> Result<Vec<User>> {
        let wanted = normalise_email(address);
        let mut found = self.users_with_email(address)?;

        if !address.is_ascii() || wanted.contains("xn--") {
            let sql = format!(
                "SELECT id, email FROM user WHERE {UNUSUAL} AND length(email) != octet_length(email)"
            );
            let mut ids = Vec::<UserId>::new();
            self.sql.for_each_row(&sql, &[], |row| {
                if ids.len() < 10 && normalise_email(&column::<String>(&row, 1)?) == wanted {
                    ids.push(column(&row, 0)?);
                }
                Ok::<_, Error>(())
            })?;

            ids.retain(|id| found.iter().all(|user| user.id != *id));
            found.extend(self.users_among(&ids)?);
        }

        Ok(found)
    }

    /// The name and address of each user who may have one that looks like `text`. Their MACs are not checked, so they
    /// can only be a reason to refuse.
    pub(crate) fn each_name_resembling(
        &self,
        text: &str,
        mut take: impl FnMut(&str, Option<&str>) -> Result<()>,
    ) -> Result<()> {
        let mut sql = "SELECT name, email FROM user".to_owned();
        let mut values = Vec::new();
        // Two texts in ASCII look alike only if their plain forms are the same.
        if text.is_ascii() {
            sql = format!(
                "{sql} WHERE folded = ?1 UNION ALL {sql} WHERE lower(email) = ?1 UNION ALL {sql} WHERE {UNUSUAL}"
            );
            values.push(plain_form(text).to_column());
        }

        self.sql.for_each_row(&sql, &values, |row| {
            let email: Option<String> = column(&row, 1)?;
            take(&column::<String>(&row, 0)?, email.as_deref())
        })
    }

    /// Up to `limit` users who pass the filter and match the [`UserSearch`] for this text, by rank and then by name.
    pub(crate) fn search_users(
        &self,
        text: &str,
        wanted: UserFilter,
        limit: u32,
    ) -> Result<Vec<User>> {
        self.with_status_condition(wanted.only, |condition| {
            self.page_of_users(condition, &[], text, wanted.skip, limit)
        })
    }

    pub(crate) fn count_users(&self, text: &str, only: Option<UserStatusFilter>) -> Result<u32> {
        let search = UserSearch::new(text);
        self.with_status_condition(only, |condition| {
            if search.matches_everybody() {
                let sql = format!("SELECT count(*) FROM user WHERE {condition}");
                return self.query_value(&sql, &[]);
            }
            let found = self.matching_users(condition, &[], &search)?;
            Ok(found.len().try_into().unwrap_or(u32::MAX))
        })
    }

    /// Runs `query` with the SQL condition for the users who have this status.
    fn with_status_condition<T>(
        &self,
        only: Option<UserStatusFilter>,
        query: impl Fn(&str) -> Result<T>,
    ) -> Result<T> {
        match only {
            None => query("true"),
            // In a snapshot, PostgreSQL plans for today's sizes, and can read each table once instead of once for each user.
            Some(UserStatusFilter::NoDevice) => {
                let condition = format!(
                    "disabled_at IS NULL
                     AND NOT EXISTS (SELECT 1 FROM device WHERE device.user = id AND {ENROLLED} AND state = 'active')"
                );
                self.transaction(TransactionAccess::Snapshot, TransactionEnd::Commit, || {
                    query(&condition)
                })
            }
            // Few devices are locked, so the query starts from them.
            Some(UserStatusFilter::Locked) => query(&format!(
                "disabled_at IS NULL AND id IN (SELECT user FROM device WHERE state = 'locked' AND {ENROLLED})"
            )),
            Some(UserStatusFilter::Disabled) => query("disabled_at IS NOT NULL"),
        }
    }

    /// The members of a group who match the search for `text`, in its order. Unlike `LIKE`, `replace` heeds the case
    /// on both databases. Accents may be stored in either form.
    pub(crate) fn users_in_group(
        &self,
        group: &str,
        text: &str,
        skip: u32,
        limit: u32,
    ) -> Result<Vec<User>> {
        let quoted = serde_json::json!(group).to_string();
        let [together, apart] = [
            String::from_iter(quoted.nfc()),
            String::from_iter(quoted.nfd()),
        ];

        let is_member = "replace(replace(groups, ?1, ''), ?2, '') != groups";
        let mut found = self.page_of_users(is_member, &[&together, &apart], text, skip, limit)?;
        found.retain(|user| user.is_in(group));
        Ok(found)
    }

    fn page_of_users(
        &self,
        condition: &str,
        values: SqlParams<'_>,
        text: &str,
        skip: u32,
        limit: u32,
    ) -> Result<Vec<User>> {
        let search = UserSearch::new(text);
        if search.matches_everybody() {
            let next = values.len() + 1;
            let filter = format!(
                "WHERE {condition} ORDER BY folded LIMIT ?{next} OFFSET ?{}",
                next + 1
            );
            let page: SqlParams<'_> = &[&limit, &skip];
            return self.select(&filter, &[values, page].concat());
        }

        let matching = self.matching_users(condition, values, &search)?;
        let ids = Vec::from_iter(
            matching
                .into_iter()
                .skip(skip as usize)
                .take(limit as usize),
        );
        let mut found = self.users_among(&ids)?;
        found.sort_by_cached_key(|user| ids.iter().position(|id| *id == user.id));
        Ok(found)
    }

    /// Neither database compares letters as a [`UserSearch`] does, so this reads the names of all who meet the
    /// `condition`.
    fn matching_users(
        &self,
        condition: &str,
        values: SqlParams<'_>,
        search: &UserSearch,
    ) -> Result<Vec<UserId>> {
        let sql = format!(
            "SELECT id, name, name || ' ' || coalesce(email, '') || ' ' || coalesce(full_name, '') || ' '
             || coalesce(given_name, '') || ' ' || coalesce(family_name, '') FROM user WHERE {condition} ORDER BY folded"
        );
        let mut ranked = Vec::new();
        self.sql.for_each_row(&sql, &to_columns(values), |row| {
            let name: String = column(&row, 1)?;
            if let Some(rank) = search.rank(&name, &column::<String>(&row, 2)?) {
                ranked.push((rank, column::<UserId>(&row, 0)?));
            }
            Ok::<_, Error>(())
        })?;

        ranked.sort_by_key(|(rank, _)| *rank);
        Ok(ranked.into_iter().map(|(_, id)| id).collect())
    }

    /// The newcomers whom an import invites. They come by their ids, so that the invitations and events of one batch
    /// share the pages of the indexes.
    pub(crate) fn newcomers(&self, now: Seconds) -> Result<Vec<UserId>> {
        let sql = format!(
            "SELECT id FROM user WHERE {NEWCOMERS}
             AND (SELECT count(*) FROM site WHERE site.name = 'invited:' || id) = 0 ORDER BY id"
        );
        self.query_column(&sql, &[&now])
    }

    /// By name: the newcomers who have a mail address, unless an operator has withdrawn their invitation.
    pub(crate) fn newcomers_to_remind(&self, now: Seconds) -> Result<Vec<UserId>> {
        let sql = format!(
            "SELECT id FROM user WHERE {NEWCOMERS} AND email IS NOT NULL
             AND (SELECT count(*) FROM site WHERE site.name = 'invited:' || id AND content = ?2) = 0 ORDER BY folded"
        );
        self.query_column(&sql, &[&now, &super::user_flags::WITHDRAWN])
    }

    /// Why a reminder leaves out enabled users who have no device that works. Each counts once, for the first reason.
    pub(crate) fn count_unremindable(&self, now: Seconds) -> Result<SkippedReminders> {
        let devices =
            "SELECT count(*) FROM device WHERE device.user = id AND last_login IS NOT NULL";
        let counts = Vec::from_iter(
            (1..=4).map(|reason| format!("count(*) FILTER (WHERE reason = {reason})")),
        );
        let sql = format!(
            "SELECT {} FROM (SELECT CASE WHEN ({devices}) > 0 THEN 1
                 WHEN (SELECT count(*) FROM invitation WHERE invitation.user = id AND expires > ?1) > 0 THEN 2
                 WHEN email IS NULL THEN 3
                 WHEN (SELECT count(*) FROM site WHERE site.name = 'invited:' || id AND content = ?2) > 0 THEN 4 END AS reason
             FROM user WHERE disabled_at IS NULL AND ({devices} AND listed_by = '[]' AND state = 'active') = 0) AS waiting",
            counts.join(", ")
        );
        let mut rows = self.query_rows(&sql, &[&now, &super::user_flags::WITHDRAWN], |row| {
            Ok(SkippedReminders {
                had_a_device: column(row, 0)?,
                still_invited: column(row, 1)?,
                no_address: column(row, 2)?,
                withdrawn: column(row, 3)?,
            })
        })?;
        Ok(rows.pop().unwrap_or_default())
    }

    /// Those of a few users who still are newcomers.
    pub(crate) fn newcomers_among(&self, users: &[UserId], now: Seconds) -> Result<Vec<User>> {
        let (among, ids) = in_clause(2, users);
        let values = [&[&now as &dyn ToColumn][..], &ids].concat();
        self.select(
            &format!("WHERE {NEWCOMERS} AND id {among} ORDER BY folded"),
            &values,
        )
    }

    pub(crate) fn save_user(&self, user: &User) -> Result<()> {
        self.save_users(std::slice::from_ref(user))
    }

    /// Saves the users in one statement, so pass only a few at a time.
    pub(crate) fn save_users(&self, users: &[User]) -> Result<()> {
        users
            .iter()
            .for_each(|user| self.debug_assert_locked(user.id));

        let ids = Vec::from_iter(users.iter().map(|user| user.id));
        self.update_group_sizes(&ids, users)?;
        self.put_all(users)
    }

    /// Deletes the user and their devices. Nobody can have those identities again, because they contain the user's id.
    pub(crate) fn delete_user(&self, user: UserId) -> Result<()> {
        self.debug_assert_locked(user);
        self.forget_lines_of(user)?;
        for table in ["invitation", "outbox", "device"] {
            self.run(&format!("DELETE FROM {table} WHERE user = ?1"), &[&user])?;
        }
        self.forget_given_address(user)?;
        self.update_group_sizes(&[user], &[])?;
        self.run("DELETE FROM user WHERE id = ?1", &[&user])
    }

    pub(crate) fn count_enabled_users(&self) -> Result<u32> {
        self.query_value("SELECT count(*) FROM user WHERE disabled_at IS NULL", &[])
    }

    pub(crate) fn device(&self, identity: DeviceId) -> Result<Option<DeviceRecord>> {
        self.select_one_by("identity", &identity)
    }

    pub(crate) fn devices_among(&self, identities: &[DeviceId]) -> Result<Vec<DeviceRecord>> {
        self.select_in("identity", identities)
    }

    /// Oldest first, with those that have not finished enrolling.
    pub(crate) fn devices_of(&self, users: &[UserId]) -> Result<Vec<DeviceRecord>> {
        let mut devices: Vec<DeviceRecord> = self.select_in("user", users)?;
        devices.sort_by_key(|device| device.number);
        Ok(devices)
    }

    /// Whether the user has ever finished enrolling a device.
    pub(crate) fn has_enrolled(&self, user: UserId) -> Result<bool> {
        let devices = self.devices_of(&[user])?;
        Ok(devices.iter().any(|device| device.last_login.is_some()))
    }

    /// Every device under `master` that has not ended here.
    pub(crate) fn active_devices(&self, master: MasterId) -> Result<Vec<DeviceId>> {
        self.query_column(
            "SELECT identity FROM device WHERE master = ?1 AND state = 'active'",
            &[&master],
        )
    }

    pub(crate) fn listed_devices(&self, master: MasterId) -> Result<Vec<DeviceRecord>> {
        self.select("WHERE master = ?1 AND listed_by != '[]'", &[&master])
    }

    pub(crate) fn pending_revocations(&self, master: MasterId) -> Result<Vec<DeviceRecord>> {
        self.select("WHERE master = ?1 AND owed = 1", &[&master])
    }

    pub(crate) fn confirmed_revocations(&self, master: MasterId) -> Result<Vec<DeviceId>> {
        self.query_column(
            "SELECT identity FROM device WHERE master = ?1 AND state = 'revoked' AND owed = 0 AND withheld = 0",
            &[&master],
        )
    }

    /// The users with a device that may have been enrolled, used or tried since `from`.
    pub(crate) fn users_active_since(&self, from: Seconds) -> Result<Vec<UserId>> {
        let sql = "SELECT user FROM device WHERE enrolled_at >= ?1 OR last_login >= ?1 OR wrong_in_a_row > 0
                   UNION SELECT id FROM event JOIN user ON id = user WHERE at >= ?1";
        self.query_column(sql, &[&from])
    }

    pub(crate) fn save_device(&self, device: &DeviceRecord) -> Result<()> {
        self.debug_assert_locked(device.user);
        self.put(device)
    }

    /// One conditional write: of several attempts that read the same row, one is granted. The others' transactions are
    /// refused as expired.
    pub(crate) fn change_device(&self, before: &DeviceRecord, after: &DeviceRecord) -> Result<()> {
        self.debug_assert_locked(before.user);
        self.compare_and_swap_with(Self::require_change, before, after)
    }

    /// Only for a device that never logged in. The others stay, so that no identity gets a second share.
    pub(crate) fn delete_device(&self, identity: DeviceId) -> Result<()> {
        self.run("DELETE FROM device WHERE identity = ?1", &[&identity])
    }

    pub(crate) fn count_active_devices(&self) -> Result<u32> {
        let sql = format!("SELECT count(*) FROM device WHERE state = 'active' AND {ENROLLED}");
        self.query_value(&sql, &[])
    }

    pub(crate) fn count_locked_devices(&self) -> Result<u32> {
        let sql = format!("SELECT count(*) FROM device WHERE state = 'locked' AND {ENROLLED}");
        self.query_value(&sql, &[])
    }

    /// The devices in use under this master key, and their users.
    pub(crate) fn count_under_master(&self, master: MasterId) -> Result<(u32, u32)> {
        self.count_with_users(IN_USE, &[&master])
    }

    /// The devices in use, and their users, whose master key is neither of these.
    pub(crate) fn count_under_other_masters(&self, masters: [MasterId; 2]) -> Result<(u32, u32)> {
        let in_use = IN_USE.replace("master = ?1", "master NOT IN (?1, ?2)");
        self.count_with_users(&in_use, &[&masters[0], &masters[1]])
    }

    fn count_with_users(&self, devices: &str, masters: SqlParams<'_>) -> Result<(u32, u32)> {
        let sql = format!("SELECT count(*), count(DISTINCT user) {devices}");
        let read = |row: &[sql::SqlValue]| Ok((column(row, 0)?, column(row, 1)?));
        Ok(self
            .query_rows(&sql, masters, read)?
            .pop()
            .unwrap_or_default())
    }

    pub(crate) fn notify_other_devices(&self, about: &DeviceRecord) -> Result<()> {
        let sql = "INSERT INTO news SELECT identity, ?1 FROM device WHERE user = ?2 AND state = 'active' AND identity != ?1
                   ON CONFLICT DO NOTHING";
        self.run(sql, &[&about.identity, &about.user])
    }

    /// The devices that were enrolled since this one last asked.
    pub(crate) fn take_notices(&self, device: DeviceId) -> Result<Vec<DeviceId>> {
        let notices = self.query_column("SELECT about FROM news WHERE device = ?1", &[&device])?;
        if !notices.is_empty() {
            self.run("DELETE FROM news WHERE device = ?1", &[&device])?;
        }
        Ok(notices)
    }

    pub(crate) fn lacking_permits(&self, master: MasterId, day: u32) -> Result<Vec<DeviceId>> {
        let sql = format!("SELECT identity {IN_USE} AND permits_until <= ?2");
        self.query_column(&sql, &[&master, &day])
    }

    /// The first day for which some device has no permit. It may be past. `None` if no device is in use.
    pub(crate) fn permits_until(&self, master: MasterId) -> Result<Option<i64>> {
        let sql = format!("SELECT permits_until {IN_USE} ORDER BY permits_until LIMIT 1");
        Ok(self.query_column(&sql, &[&master])?.pop())
    }

    /// Skips a device that ended while its permit was on the way. If a login has the device's row just now, the permit is
    /// kept but not counted, and so is fetched once more.
    pub(crate) fn save_permit(
        &self,
        device: DeviceId,
        (day, today): (u32, u32),
        permit: Hex<48>,
    ) -> Result<()> {
        let valid = "FROM device WHERE identity = ?1 AND state = 'active' AND listed_by = '[]'";
        let sql =
            format!("INSERT INTO permit SELECT identity, ?2, ?3 {valid} ON CONFLICT DO NOTHING");
        self.run(&sql, &[&device, &day, &permit])?;

        let sql = format!(
            "UPDATE device SET permits_until = ?2 + 1 WHERE identity IN (SELECT identity {valid} {})
             AND (permits_until = ?2 OR (permits_until < ?2 AND ?2 <= ?3))",
            self.sql.skip_locked()
        );
        self.run(&sql, &[&device, &day, &today])
    }

    pub(crate) fn drop_permits(&self, device: DeviceId) -> Result<()> {
        self.run("DELETE FROM permit WHERE device = ?1", &[&device])?;
        self.run(
            "UPDATE device SET permits_until = 0 WHERE identity = ?1",
            &[&device],
        )
    }
}
