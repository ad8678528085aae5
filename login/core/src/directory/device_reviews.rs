//! Devices that still work although they descend from a revoked one.
//!
//! A revocation ends the user's own devices in a [line](super::lineage), so one that still works was kept on purpose, and
//! is recorded as kept. Any other may be an attacker's, and *needs review* until somebody keeps or revokes it: one that
//! belongs to another user, that an earlier release has left, or that descends from a device that a D-TA blocks.

use std::collections::{BTreeSet, HashSet};

use crate::api::DeviceView;
use crate::events::LoginEventKind;
use crate::ids::{DeviceId, UserId};
use crate::records::{DeviceRecord, DeviceState, KeptDevices, User};
use crate::store::KEYS_PER_STATEMENT;
use crate::{LoginContext, Result, Seconds};

impl LoginContext<'_> {
    /// The enabled users who have a device that needs review, by name, each with all their devices.
    pub fn users_to_review(&self) -> Result<Vec<(User, Vec<DeviceView>)>> {
        let mut candidates = BTreeSet::from_iter(self.store.users_with_revoked_parent()?);
        candidates.extend(self.store.users_with_doubted_devices()?);
        let mut users = self.store.users_among(&Vec::from_iter(candidates))?;
        users.retain(|user| !user.is_disabled());
        users.sort_by(|one, other| one.folded.cmp(&other.folded));

        let mut owners = self.with_devices(users)?;
        owners.retain(|(_, devices)| devices.iter().any(|device| device.needs_review));
        Ok(owners)
    }

    /// A device that needs review vouches for nothing, or an attacker's could clear itself or another of his.
    pub(crate) fn needs_review(&self, user: UserId, device: DeviceId) -> Result<bool> {
        let all = self.devices(user)?;
        Ok(all
            .iter()
            .any(|one| one.identity == device && one.needs_review))
    }

    /// Records that the user knows these devices. Each entry of `wanted` is a label or the start of an identity.
    /// `keeper` is the device on which somebody says so, or `None` for an operator.
    pub fn keep_devices(
        &self,
        user: &User,
        wanted: &[String],
        keeper: Option<DeviceId>,
    ) -> Result<()> {
        self.with_user_lock(user.id, |_| {
            let chosen = super::revocations::find_devices(user, &self.devices(user.id)?, wanted)?;
            self.keep(user.id, &chosen, keeper)
        })
    }

    /// Like [`Self::keep_devices`]. The caller holds the user's lock.
    pub(crate) fn keep(
        &self,
        user: UserId,
        chosen: &[DeviceId],
        keeper: Option<DeviceId>,
    ) -> Result<()> {
        let reviewed = self.end_reviews(user, chosen)?;
        self.store.record_keeper(user, &reviewed, keeper)
    }

    /// After a revocation, records as kept the devices that it has spared. `before` are the user's devices before it.
    ///
    /// A device that needed review before still does, or an attacker's could clear itself by revoking another.
    pub(super) fn keep_spared(&self, user: UserId, before: &[DeviceView]) -> Result<()> {
        let spared = before.iter().filter(|device| !device.needs_review);
        let spared = Vec::from_iter(spared.map(|device| device.identity));
        self.end_reviews(user, &spared).map(drop)
    }

    /// Puts up for review the other users' devices that descend from these `revoked` ones of `user`, and were enrolled
    /// `since` then. Most are their owners', so revoking them would shut out everybody whom a member has ever helped.
    pub(super) fn doubt_invitees(
        &self,
        user: UserId,
        revoked: &HashSet<DeviceId>,
        acting: Option<DeviceId>,
        since: Seconds,
    ) -> Result<()> {
        let console_devices = self.store.console_devices()?;
        if !console_devices.keys().any(|one| revoked.contains(one)) {
            return Ok(());
        }

        let mut lineage = self.lineage(user)?;
        for (device, parent) in &console_devices {
            lineage.link(*device, *parent);
        }
        let mut invitees = BTreeSet::new();
        for device in lineage.descendants(revoked, acting) {
            if console_devices.contains_key(&device) {
                invitees.extend(self.store.users_invited_from(device)?);
            }
        }
        invitees.remove(&user);
        let invitees = Vec::from_iter(invitees);

        let mut devices = self.store.devices_of(&invitees)?;
        for device in &devices {
            lineage.link(device.identity, device.added_by.parent());
        }
        lineage
            .keepers
            .extend(self.store.device_keepers(&invitees)?);
        let line = lineage.descendants(revoked, acting);

        // An invitation from such a device would enrol one that nobody doubts, even if a thief has removed the device.
        devices.retain(|one| line.contains(&one.identity) && one.enrolled_at >= since);
        for few in devices.chunks(KEYS_PER_STATEMENT) {
            self.end_console_grants(&Vec::from_iter(few.iter().map(|one| one.user)))?;
        }

        // A D-TA can free a device that it blocks, so its list does not count here.
        devices.retain(|one| one.state.is_shown_to_owner());
        for few in devices.chunks(KEYS_PER_STATEMENT) {
            self.store.record_doubted(few)?;
        }
        Ok(())
    }

    /// Ends the review of those among `chosen` that need one, and returns them.
    fn end_reviews(&self, user: UserId, chosen: &[DeviceId]) -> Result<Vec<DeviceId>> {
        let all = self.store.devices_of(&[user])?;
        let mut kept = self.store.kept_devices(user)?;
        let open = unreviewed(&all, &kept, &self.store.doubted_among(&all)?);
        let newest = all.last().map_or(0, |device| device.number);

        let mut reviewed = Vec::new();
        for device in &all {
            if chosen.contains(&device.identity)
                && open.contains(&device.identity)
                && device.effective_state().is_shown_to_owner()
            {
                kept.insert(device.identity, newest);
                self.store.save_kept_devices(user, &kept)?;
                self.store.forget_doubted(device.identity)?;
                self.record_event(LoginEventKind::Kept, user, Some(device.identity), None)?;
                reviewed.push(device.identity);
            }
        }
        Ok(reviewed)
    }
}

/// Of all of one user's devices, oldest first, those that descend from a revoked one and were not kept. Keeping a
/// device also clears those that it adds afterwards. The `doubted` ones descend from another user's revoked device.
pub(super) fn unreviewed(
    all: &[DeviceRecord],
    kept: &KeptDevices,
    doubted: &HashSet<DeviceId>,
) -> HashSet<DeviceId> {
    // An attacker may have kept his devices before anybody doubted them.
    let mut kept = kept.clone();
    kept.retain(|device, _| !doubted.contains(device));

    let mut revoked = HashSet::new();
    // The devices that descend from a revoked one, whether or not they were kept since.
    let mut exposed = doubted.clone();
    for device in all {
        if device.effective_state() == DeviceState::Revoked {
            revoked.insert(device.identity);
        }

        let Some(parent) = device.added_by.parent() else {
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
