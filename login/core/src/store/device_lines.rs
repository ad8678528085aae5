//! What the login remembers about the lines of lost devices.
//!
//! | row of the table `site` | says |
//! |---|---|
//! | `kept:SUB` | which devices need no review although they descend from a revoked one |
//! | `keepers:SUB` | on which device somebody decided to keep each of them |
//! | `doubted:DEVICE` | that this device descends from another user's revoked one. It is written without its user's lock |
//! | `console-devices` | the parent of each device that has acted on a user in the console, and of each of its ancestors |
//!
//! Earlier releases carry these rows along. A further column in `device` would fail their MAC check.

use std::collections::{BTreeMap, HashSet};

use serde_json::json;

use super::LoginStore;
use crate::Result;
use crate::ids::{DeviceId, UserId};
use crate::records::{DeviceKeepers, DeviceRecord, InstanceValue, KeptDevices};

const CONSOLE_DEVICES_ROW: &str = "console-devices";

type DeviceParents = BTreeMap<DeviceId, Option<DeviceId>>;

fn doubted_row(device: DeviceId) -> String {
    format!("doubted:{device}")
}

impl LoginStore<'_> {
    pub(crate) fn kept_devices(&self, user: UserId) -> Result<KeptDevices> {
        Ok(self
            .instance_value(&format!("kept:{user}"))?
            .unwrap_or_default())
    }

    pub(crate) fn save_kept_devices(&self, user: UserId, kept: &KeptDevices) -> Result<()> {
        self.debug_assert_locked(user);
        self.put_instance_value(&format!("kept:{user}"), kept)
    }

    pub(crate) fn device_keepers(&self, users: &[UserId]) -> Result<DeviceKeepers> {
        let names = Vec::from_iter(users.iter().map(|user| format!("keepers:{user}")));
        let mut keepers = DeviceKeepers::new();
        for row in self.select_in::<InstanceValue>("name", &names)? {
            keepers.extend(row.parse::<DeviceKeepers>()?);
        }
        Ok(keepers)
    }

    pub(crate) fn record_keeper(
        &self,
        user: UserId,
        kept: &[DeviceId],
        keeper: Option<DeviceId>,
    ) -> Result<()> {
        self.debug_assert_locked(user);
        if kept.is_empty() {
            return Ok(());
        }

        let mut keepers = self.device_keepers(&[user])?;
        keepers.extend(kept.iter().map(|device| (*device, keeper)));
        self.put_instance_value(&format!("keepers:{user}"), &keepers)
    }

    /// This is one statement, so pass only a few devices at a time.
    pub(crate) fn record_doubted(&self, devices: &[DeviceRecord]) -> Result<()> {
        let row = |device: &DeviceRecord| InstanceValue {
            name: doubted_row(device.identity),
            content: json!(device.user).to_string(),
        };
        self.put_all(Vec::from_iter(devices.iter().map(row)).iter())
    }

    pub(crate) fn forget_doubted(&self, device: DeviceId) -> Result<()> {
        self.run("DELETE FROM site WHERE name = ?1", &[&doubted_row(device)])
    }

    /// `all` are one user's devices.
    pub(crate) fn doubted_among(&self, all: &[DeviceRecord]) -> Result<HashSet<DeviceId>> {
        if !all.iter().any(DeviceRecord::has_console_parent) {
            return Ok(HashSet::new());
        }

        let names = Vec::from_iter(all.iter().map(|device| doubted_row(device.identity)));
        let rows = self.select_in::<InstanceValue>("name", &names)?;
        let identities = rows
            .iter()
            .filter_map(|row| row.name.split_once(':')?.1.parse().ok());
        Ok(identities.collect())
    }

    pub(crate) fn users_with_doubted_devices(&self) -> Result<Vec<UserId>> {
        // Unlike `LIKE`, a range uses the index. Its bounds are letters, because a collation may ignore the colon.
        let rows: Vec<InstanceValue> =
            self.select("WHERE name > 'doubted' AND name < 'doubtee'", &[])?;
        rows.into_iter().map(InstanceValue::parse).collect()
    }

    pub(crate) fn console_devices(&self) -> Result<DeviceParents> {
        Ok(self
            .instance_value(CONSOLE_DEVICES_ROW)?
            .unwrap_or_default())
    }

    pub(crate) fn save_console_devices(&self, parents: &DeviceParents) -> Result<()> {
        self.put_instance_value(CONSOLE_DEVICES_ROW, parents)
    }

    /// The users who have a device whose invitation was made on this one. This reads the whole table.
    pub(crate) fn users_invited_from(&self, parent: DeviceId) -> Result<Vec<UserId>> {
        let sql = "SELECT DISTINCT user FROM device WHERE added_by LIKE ?1";
        self.query_column(sql, &[&format!("%{parent}")])
    }

    /// The users who have had a device that was added from one of their own that is now revoked or blocked.
    pub(crate) fn users_with_revoked_parent(&self) -> Result<Vec<UserId>> {
        let sql = "SELECT DISTINCT p.user FROM device p WHERE (p.state = 'revoked' OR p.listed_by != '[]')
                   AND EXISTS (SELECT 1 FROM device c WHERE c.user = p.user AND c.added_by LIKE ('%' || p.identity))";
        self.query_column(sql, &[])
    }

    /// Call this while the user still has the devices.
    pub(super) fn forget_lines_of(&self, user: UserId) -> Result<()> {
        let sql = "DELETE FROM site WHERE name IN (SELECT 'doubted:' || identity FROM device WHERE user = ?1)";
        self.run(sql, &[&user])?;
        self.delete_user_flags("kept", &[user])?;
        self.delete_user_flags("keepers", &[user])
    }
}
