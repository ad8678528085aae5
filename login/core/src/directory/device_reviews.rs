//! Devices that still work although they descend from a revoked one.
//!
//! A revocation ends a device's whole [line](super::lineage), so such a device was kept on purpose, and is recorded as
//! kept. Any other was left by an earlier release, or descends from a device that a D-TA blocks. It may be an attacker's,
//! so it *needs review* until somebody keeps or revokes it.

use std::collections::HashSet;

use crate::api::DeviceView;
use crate::events::LoginEventKind;
use crate::ids::{DeviceId, UserId};
use crate::records::{DeviceRecord, DeviceState, KeptDevices, User};
use crate::{LoginContext, Result};

impl LoginContext<'_> {
    /// The enabled users who have a device that needs review, by name, each with all their devices.
    pub fn users_to_review(&self) -> Result<Vec<(User, Vec<DeviceView>)>> {
        let candidates = self.store.users_with_revoked_parent()?;
        let mut users = self.store.users_among(&candidates)?;
        users.retain(|user| !user.is_disabled());
        users.sort_by(|one, other| one.folded.cmp(&other.folded));

        let mut owners = self.with_devices(users)?;
        owners.retain(|(_, devices)| devices.iter().any(|device| device.needs_review));
        Ok(owners)
    }

    /// Records that the user knows these devices. Each entry of `wanted` is a label or the start of an identity.
    pub fn keep_devices(&self, user: &User, wanted: &[String]) -> Result<()> {
        self.with_user_lock(user.id, |_| {
            let chosen = super::revocations::find_devices(user, &self.devices(user.id)?, wanted)?;
            self.keep(user.id, &chosen)
        })
    }

    /// After a revocation, records as kept the devices that it has spared. `before` are the user's devices before it.
    ///
    /// A device that needed review before still does, or an attacker's could clear itself by revoking another.
    pub(super) fn keep_spared(&self, user: UserId, before: &[DeviceView]) -> Result<()> {
        let spared = before.iter().filter(|device| !device.needs_review);
        self.keep(user, &Vec::from_iter(spared.map(|device| device.identity)))
    }

    /// Ends the review of those among `chosen` that need one. The caller holds the user's lock.
    pub(crate) fn keep(&self, user: UserId, chosen: &[DeviceId]) -> Result<()> {
        let all = self.store.devices_of(&[user])?;
        let mut kept = self.store.kept_devices(user)?;
        let doubted = unreviewed(&all, &kept);
        let newest = all.last().map_or(0, |device| device.number);

        for device in &all {
            if chosen.contains(&device.identity)
                && doubted.contains(&device.identity)
                && device.effective_state().is_shown_to_owner()
            {
                kept.insert(device.identity, newest);
                self.store.save_kept_devices(user, &kept)?;
                self.record_event(LoginEventKind::Kept, user, Some(device.identity), None)?;
            }
        }
        Ok(())
    }
}

/// Of all of one user's devices, oldest first, those that descend from a revoked one and were not kept. Keeping a
/// device also clears those that it adds afterwards.
pub(super) fn unreviewed(all: &[DeviceRecord], kept: &KeptDevices) -> HashSet<DeviceId> {
    let mut revoked = HashSet::new();
    // The devices that descend from a revoked one, whether or not they were kept since.
    let mut exposed = HashSet::new();
    for device in all {
        if device.effective_state() == DeviceState::Revoked {
            revoked.insert(device.identity);
        }

        let Some(parent) = device.added_by.device() else {
            continue;
        };
        let is_cleared = kept
            .get(&parent)
            .is_some_and(|newest| *newest < device.number);
        if revoked.contains(&parent) || (exposed.contains(&parent) && !is_cleared) {
            exposed.insert(device.identity);
        }
    }

    exposed.retain(|device| !kept.contains_key(device));
    exposed
}
