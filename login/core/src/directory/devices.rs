//! The devices as people and operators see them, and who added whom.

use std::collections::{HashMap, HashSet};

use serde::{Deserialize, Serialize};

use super::device_reviews::unreviewed;
use super::key_moves::moved_from_revoked;
use crate::api::{DeviceName, DeviceView};
use crate::ids::{DeviceId, UserId};
use crate::name_normalisation::strip_invisible;
use crate::records::{DeviceRecord, DeviceState, User, UserFilter, UserStatusFilter};
use crate::settings::LoginMasterKey;
use crate::{LoginContext, Result, Seconds};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LoginStoreStatistics {
    pub users: u32,
    pub devices: u32,
    pub locked: u32,
    pub owed: u32,
    /// The time until which every device has permits. `None` if no device needs any.
    pub covered_until: Option<Seconds>,
    /// Mails in the outbox.
    pub mails: u32,
    /// Logouts that applications have not taken yet.
    pub logouts: u32,
    /// The devices in use under an earlier master key, and their users. During a move, only those that can move count.
    pub devices_to_move: u32,
    pub users_to_move: u32,
    /// Until when they can log in and move.
    pub move_until: Option<Seconds>,
    /// When the database was last put back.
    pub restored_at: Option<Seconds>,
    /// The D-TAs whose lists of revocations it has been waiting for since.
    pub waiting_for: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollback: Option<crate::RollbackAlarm>,
    #[serde(default, skip_serializing_if = "crate::UndeliveredCounts::is_empty")]
    pub undelivered: crate::UndeliveredCounts,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_import: Option<super::imports::LastImport>,
}

impl LoginContext<'_> {
    /// Every device that this user ever finished enrolling, oldest first.
    pub fn devices(&self, user: UserId) -> Result<Vec<DeviceView>> {
        self.views(user, self.store.devices_of(&[user])?)
    }

    /// The next few users by name, each with their enrolled devices. Empty after the last.
    pub fn users_with_devices(&self, after: Option<&User>) -> Result<Vec<(User, Vec<DeviceView>)>> {
        self.with_devices(
            self.store
                .users_after(after.map_or("", |last| &last.folded))?,
        )
    }

    /// Up to `limit` users who pass the filter and have each word of `text` in a name or their address. The closest
    /// matches come first.
    pub fn search_users(
        &self,
        text: &str,
        filter: UserFilter,
        limit: u32,
    ) -> Result<Vec<(User, Vec<DeviceView>)>> {
        self.with_devices(
            self.store
                .search_users(strip_invisible(text).trim(), filter, limit)?,
        )
    }

    /// How many users [`Self::search_users`] finds on all its pages.
    pub fn count_users(&self, text: &str, only: Option<UserStatusFilter>) -> Result<u32> {
        self.store.count_users(strip_invisible(text).trim(), only)
    }

    pub(super) fn with_devices(&self, users: Vec<User>) -> Result<Vec<(User, Vec<DeviceView>)>> {
        let ids = Vec::from_iter(users.iter().map(|user| user.id));
        let mut owned = HashMap::<_, Vec<_>>::new();
        for device in self.store.devices_of(&ids)? {
            owned.entry(device.user).or_default().push(device);
        }

        let with_devices = |user: User| {
            let devices = self.views(user.id, owned.remove(&user.id).unwrap_or_default())?;
            Ok((user, devices))
        };
        users.into_iter().map(with_devices).collect()
    }

    pub fn statistics(&self) -> Result<LoginStoreStatistics> {
        let mut owed = 0;
        for master in self.settings.masters() {
            owed += self.pending_revocations(master)?.len();
        }

        let (devices_to_move, users_to_move) = match self.previous_master() {
            Some(previous) => self.store.count_under_master(previous.master.id)?,
            None => self
                .store
                .count_under_other_masters(self.current_masters())?,
        };

        Ok(LoginStoreStatistics {
            devices_to_move,
            users_to_move,
            move_until: self.previous_master().map(|previous| previous.until),
            users: self.store.count_enabled_users()?,
            devices: self.store.count_active_devices()?,
            locked: self.store.count_locked_devices()?,
            owed: owed.try_into().unwrap_or(u32::MAX),
            covered_until: self.permits_valid_until()?,
            mails: self.store.count_emails()?,
            logouts: self.count_logouts()?,
            restored_at: self.store.restored_at()?,
            waiting_for: self.awaited_dtas()?,
            rollback: self.store.rollback_alarm()?,
            undelivered: self.store.undelivered()?,
            last_import: self.last_import()?,
        })
    }

    /// The device with this name and its user, if it may log in.
    pub(crate) fn check_named_device(
        &self,
        master: &LoginMasterKey,
        name: &DeviceName,
    ) -> Result<(User, DeviceRecord)> {
        self.check_device(master, name.id(), name.user())
    }

    /// One user's devices, without those that have not finished enrolling.
    pub(super) fn views(&self, user: UserId, all: Vec<DeviceRecord>) -> Result<Vec<DeviceView>> {
        let kept = ancestors(
            &all,
            |_| true,
            |one| one.effective_state().is_shown_to_owner(),
        );
        let revoked = ancestors(
            &all,
            |_| true,
            |one| one.effective_state() == DeviceState::Revoked,
        );
        let barred = moved_from_revoked(&all);
        let doubted = self.store.doubted_among(&all)?;
        // Few users have such a device, so the others cost no query.
        let open = match revoked.is_empty() && doubted.is_empty() {
            true => HashSet::new(),
            false => unreviewed(&all, &self.store.kept_devices(user)?, &doubted),
        };

        let current = self.current_masters();
        let previous = self.previous_master().map(|previous| previous.master.id);
        let masters: HashMap<_, _> = all.iter().map(|one| (one.identity, one.master)).collect();

        let view = |device: DeviceRecord| DeviceView {
            state: match device.effective_state() {
                DeviceState::Active if barred.contains(&device.identity) => DeviceState::Revoked,
                state => state,
            },
            descends_from: kept.get(&device.identity).copied(),
            after_revoked: revoked.contains_key(&device.identity)
                || open.contains(&device.identity),
            needs_review: open.contains(&device.identity)
                && device.effective_state().is_shown_to_owner()
                && !barred.contains(&device.identity),
            old_key: !current.contains(&device.master),
            cannot_move: !current.contains(&device.master) && previous != Some(device.master),
            moved: device
                .predecessor()
                .is_some_and(|earlier| masters.get(&earlier) != Some(&device.master)),
            identity: device.identity,
            user: device.user,
            label: device.label,
            added_by: device.added_by,
            enrolled_at: device.enrolled_at,
            last_login: device.last_login,
            wrong_in_a_row: device.wrong_in_a_row,
            owed: device.owed,
            withheld: device.withheld,
            listed_by: device.listed_by,
        };

        let enrolled = all.into_iter().filter(|device| device.last_login.is_some());
        Ok(enrolled.map(view).collect())
    }
}

/// For each of a user's devices, oldest first, it finds the nearest one before it
/// that `is_wanted`. It passes through removed devices, and stops at a device whose link it must not `follow`.
pub(crate) fn ancestors(
    devices: &[DeviceRecord],
    follow: impl Fn(&DeviceRecord) -> bool,
    is_wanted: impl Fn(&DeviceRecord) -> bool,
) -> HashMap<DeviceId, DeviceId> {
    let mut found = HashMap::new();
    let mut handed_on = HashMap::new();
    for device in devices {
        let sponsor = device.added_by.parent().filter(|_| follow(device));
        let inherited = sponsor.and_then(|sponsor| handed_on.get(&sponsor).copied());
        found.extend(inherited.map(|ancestor| (device.identity, ancestor)));

        let own = is_wanted(device).then_some(device.identity);
        handed_on.extend(
            own.or(inherited)
                .map(|ancestor| (device.identity, ancestor)),
        );
    }

    found
}
