//! Which devices end with a lost one.
//!
//! Whoever has a device and its PIN can add further devices, and can hide the stolen one behind a successor. So a lost
//! device ends with its whole *line*:
//!
//! - the ended devices whose place it has taken, as their successor or under their name;
//! - every device that was added from it or from those, at any depth.
//!
//! A change of PIN, a replacement and a move all add a device and then end the old one. So the *successor* of an ended
//! device is the last one that it added. That needs no record, and also holds for what an earlier release has stored.

use std::collections::{HashMap, HashSet};

use crate::api::DeviceView;
use crate::ids::DeviceId;

/// Who added whom, among all the devices that one user has ever had.
pub struct DeviceLineage<'a> {
    /// Oldest first, so a parent comes before its children.
    devices: &'a [DeviceView],
    by_id: HashMap<DeviceId, &'a DeviceView>,
    /// For each ended device that has a successor, the last of its successors.
    latest: HashMap<DeviceId, &'a DeviceView>,
}

impl<'a> DeviceLineage<'a> {
    /// `devices` are as [`crate::LoginContext::devices`] returns them.
    pub fn new(devices: &'a [DeviceView]) -> Self {
        let mut lineage = Self {
            devices,
            by_id: devices.iter().map(|one| (one.identity, one)).collect(),
            latest: HashMap::new(),
        };

        for device in devices.iter().rev() {
            if let Some(parent) = lineage.parent(device)
                && !parent.state.is_shown_to_owner()
            {
                let latest = lineage.latest_successor(device);
                lineage.latest.entry(parent.identity).or_insert(latest);
            }
        }
        lineage
    }

    /// The line of the device `lost`, oldest first, with that device and with those that have ended already.
    ///
    /// `acting` is the device on which its owner reports the loss. It stays, and so does what was added from it, unless
    /// that is the lost device itself.
    pub fn line(&self, lost: DeviceId, acting: Option<DeviceId>) -> Vec<&'a DeviceView> {
        let mut roots = HashSet::from([lost]);
        if let Some(lost) = self.by_id.get(&lost) {
            let earlier = self
                .ancestors(lost)
                .filter(|one| self.has_taken_place_of(lost, one));
            roots.extend(earlier.map(|one| one.identity));
        }

        let mut members = HashSet::new();
        let mut line = Vec::new();
        for device in self.devices {
            let is_in_hand = Some(self.latest_successor(device).identity) == acting;
            let descends = self
                .parent(device)
                .is_some_and(|parent| members.contains(&parent.identity));
            if roots.contains(&device.identity) || (descends && !is_in_hand) {
                members.insert(device.identity);
                line.push(device);
            }
        }
        line
    }

    /// The devices that their owner still has, and would lose with `lost`.
    pub fn ending_with(&self, lost: DeviceId, acting: Option<DeviceId>) -> Vec<&'a DeviceView> {
        let mut line = self.line(lost, acting);
        line.retain(|one| one.identity != lost && one.state.is_shown_to_owner());
        line
    }

    /// The ended devices that can still be reported as lost: none of the owner's devices has their label, but some are in
    /// their line. A thief may have replaced such a device. Of namesakes with the same line, only the newest counts.
    pub fn ended_with_heirs(&self) -> Vec<&'a DeviceView> {
        let shown = self
            .devices
            .iter()
            .filter(|one| one.state.is_shown_to_owner());
        let labels: HashSet<_> = shown.map(|one| &one.label).collect();

        let mut seen = HashSet::new();
        let ended = self.devices.iter().rev().filter(|device| {
            !labels.contains(&device.label) && {
                let heirs = self.ending_with(device.identity, None);
                let heirs = Vec::from_iter(heirs.iter().map(|one| one.identity));
                !heirs.is_empty() && seen.insert((device.label.clone(), heirs))
            }
        });
        ended.collect()
    }

    /// The device from which this one was added.
    pub fn parent(&self, device: &DeviceView) -> Option<&'a DeviceView> {
        self.by_id.get(&device.added_by.device()?).copied()
    }

    /// Whether `device` is its parent under a new PIN: the parent has ended, and was not used after it added `device`.
    pub(crate) fn is_change_of_pin(&self, device: &'a DeviceView) -> bool {
        self.parent(device).is_some_and(|parent| {
            self.latest_successor(parent).identity == self.latest_successor(device).identity
                && parent.label == device.label
                && parent.last_login <= Some(device.enrolled_at)
        })
    }

    /// Whether somebody who looks for `ancestor` in the list of devices would pick `device`.
    fn has_taken_place_of(&self, device: &'a DeviceView, ancestor: &'a DeviceView) -> bool {
        let heir = self.latest_successor(ancestor);
        let is_still_listed = heir.state.is_shown_to_owner() && heir.label == ancestor.label;

        heir.identity == self.latest_successor(device).identity
            || (device.label == ancestor.label && !is_still_listed)
    }

    /// What this device has become, which may be the device itself.
    fn latest_successor(&self, device: &'a DeviceView) -> &'a DeviceView {
        self.latest.get(&device.identity).copied().unwrap_or(device)
    }

    fn ancestors(&self, device: &DeviceView) -> impl Iterator<Item = &'a DeviceView> {
        std::iter::successors(self.parent(device), |one| self.parent(one))
    }
}
