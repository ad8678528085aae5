//! Which devices end with a lost one.
//!
//! A device's *parent* is the device on which its invitation was made, on the PIN page or in the console, whoever's that
//! is. Whoever has a device and its PIN can add further devices, end the stolen one, and give its label to another. So
//! labels decide nothing, and the *line* of a lost device is everything that descends from it, or from an ancestor that
//! the same user no longer has.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::iter::successors;

use crate::access::ConsoleMember;
use crate::api::DeviceView;
use crate::ids::{DeviceId, UserId};
use crate::records::{DeviceKeepers, DeviceRecord, DeviceState};
use crate::{LoginContext, Result};

/// For a device, the others that its owner still has and would lose with it, oldest first.
pub type DevicesEndingWith = BTreeMap<DeviceId, Vec<DeviceId>>;

/// Who added whom, among all the devices that one user has ever had, and the other users' devices between them.
#[derive(Default)]
pub(crate) struct DeviceLineage {
    /// The user's devices, oldest first.
    pub(crate) devices: Vec<DeviceView>,
    parents: HashMap<DeviceId, DeviceId>,
    children: HashMap<DeviceId, Vec<DeviceId>>,
    /// What each of the user's devices was before it moved to a new key.
    predecessors: HashMap<DeviceId, DeviceId>,
    pub(super) keepers: DeviceKeepers,
}

impl LoginContext<'_> {
    pub(crate) fn lineage(&self, user: UserId) -> Result<DeviceLineage> {
        let all = self.store.devices_of(&[user])?;
        let mut lineage = DeviceLineage::default();
        for device in &all {
            lineage.link(device.identity, device.added_by.parent());
            if let Some(earlier) = device.predecessor() {
                lineage.predecessors.insert(device.identity, earlier);
            }
        }

        let has_console_parent = all.iter().any(DeviceRecord::has_console_parent);
        lineage.devices = self.views(user, all)?;

        // Most users need neither row, so they cost no query.
        if lineage.devices.iter().any(|one| one.after_revoked) || has_console_parent {
            lineage.keepers = self.store.device_keepers(&[user])?;
            for (device, parent) in self.store.console_devices()? {
                lineage.link(device, parent);
            }
        }
        Ok(lineage)
    }

    /// Has an entry for each of the user's devices, working or not, whose loss would end others. Until it is revoked,
    /// one whose line has acted in the console has an entry too, since other users' devices may be in that line.
    pub fn devices_ending_with(&self, user: UserId) -> Result<DevicesEndingWith> {
        let lineage = self.lineage(user)?;
        let console_devices = self.store.console_devices()?;

        let mut ending_with = DevicesEndingWith::new();
        for device in &lineage.devices {
            let others = lineage.ending_with(device.identity, None);
            let line = lineage.line(device.identity, None);
            let may_have_invited = device.state != DeviceState::Revoked
                && line.iter().any(|one| console_devices.contains_key(one));
            if !others.is_empty() || may_have_invited {
                ending_with.insert(device.identity, others);
            }
        }
        Ok(ending_with)
    }

    /// Records the ancestors of a device that acts on users in the console. The record outlasts the member, or a thief
    /// could cut the line by removing a user of his own making.
    pub(crate) fn record_console_device(&self, member: &ConsoleMember<'_>) -> Result<()> {
        if self.store.console_devices()?.contains_key(&member.device()) {
            return Ok(());
        }

        self.store.lock("the console's devices")?;
        let mut known = self.store.console_devices()?;
        let own = self.store.devices_of(&[member.user().id])?;
        let mut next = Some(member.device());
        while let Some(device) = own.iter().find(|one| Some(one.identity) == next) {
            next = device.added_by.parent();
            known.insert(device.identity, next);
        }
        self.store.save_console_devices(&known)
    }
}

impl DeviceLineage {
    /// The line of the device `lost`, with that device, with those that have ended already, and with other users'.
    pub(super) fn line(&self, lost: DeviceId, acting: Option<DeviceId>) -> HashSet<DeviceId> {
        // A move to a new key ends a device's identity, but its owner still has the device.
        let is_lost = |device| self.identities_of(device).any(|one| one == lost);
        let mut ended = HashSet::new();
        for device in &self.devices {
            ended.insert(device.identity);
            if device.state.is_shown_to_owner() && !is_lost(device.identity) {
                for identity in self.identities_of(device.identity) {
                    ended.remove(&identity);
                }
            }
        }

        let ancestors = successors(Some(lost), |one| self.parents.get(one).copied());
        let roots = ancestors.filter(|one| ended.contains(one));
        self.descendants(&roots.collect(), acting.filter(|one| !is_lost(*one)))
    }

    /// The devices that their owner still has, and would lose with `lost`.
    pub(crate) fn ending_with(&self, lost: DeviceId, acting: Option<DeviceId>) -> Vec<DeviceId> {
        let line = self.line(lost, acting);
        let shown = self
            .devices
            .iter()
            .filter(|one| one.state.is_shown_to_owner());
        shown
            .map(|one| one.identity)
            .filter(|one| *one != lost && line.contains(one))
            .collect()
    }

    /// The `roots` and their descendants. The walk stops at a device that was kept, and at the `acting` device if its
    /// owner is the one who reports the loss.
    pub(super) fn descendants(
        &self,
        roots: &HashSet<DeviceId>,
        acting: Option<DeviceId>,
    ) -> HashSet<DeviceId> {
        let mut spared = HashSet::new();
        if let Some(in_hand) = self.devices.iter().find(|one| Some(one.identity) == acting)
            && in_hand.state.is_shown_to_owner()
        {
            spared.extend(self.identities_of(in_hand.identity));
        }

        loop {
            let mut found = roots.clone();
            let mut unvisited = Vec::from_iter(roots.iter().copied());
            while let Some(parent) = unvisited.pop() {
                for child in self.children.get(&parent).into_iter().flatten() {
                    if !spared.contains(child) && found.insert(*child) {
                        unvisited.push(*child);
                    }
                }
            }

            // A thief can keep devices too, so a decision counts only if it was made outside the line.
            let count = spared.len();
            for (kept, keeper) in &self.keepers {
                if keeper.is_none_or(|keeper| !found.contains(&keeper)) {
                    spared.insert(*kept);
                }
            }
            if spared.len() == count {
                return found;
            }
        }
    }

    pub(super) fn link(&mut self, device: DeviceId, parent: Option<DeviceId>) {
        if let Some(parent) = parent {
            self.parents.insert(device, parent);
            self.children.entry(parent).or_default().push(device);
        }
    }

    /// The device's identity, and those that it had before each of its moves.
    fn identities_of(&self, device: DeviceId) -> impl Iterator<Item = DeviceId> {
        successors(Some(device), |one| self.predecessors.get(one).copied())
    }
}

impl DeviceView {
    /// The device among `all` of its user's that has added this one on the PIN page.
    pub(crate) fn added_from<'a>(&self, all: &'a [Self]) -> Option<&'a Self> {
        let parent = self.added_by.device()?;
        all.iter().find(|one| one.identity == parent)
    }

    /// What this device was before a change of its PIN or its key. A thief can give any device that look, so this only
    /// chooses words.
    pub(crate) fn before_change_of_pin<'a>(&self, all: &'a [Self]) -> Option<&'a Self> {
        let parent = self.added_from(all)?;
        let youngest = all.iter().rfind(|one| one.added_by == self.added_by)?;
        let is_the_same = !parent.state.is_shown_to_owner()
            && youngest.identity == self.identity
            && parent.label == self.label
            && parent.last_login <= Some(self.enrolled_at);
        is_the_same.then_some(parent)
    }
}
