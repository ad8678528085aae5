//! A new master key without enrolling again.
//!
//! A device under the previous key logs in and gets a code, with which it enrols its own successor. The successor's first
//! login removes it. The two are one device to their owner, so a revocation of either ends both.

use crate::api::{DeviceName, Moving};
use crate::ids::{DeviceId, MasterId};
use crate::records::{Device, State};
use crate::settings::{Master, Previous};
use crate::{Login, Result};

impl<'a> Login<'a> {
    pub fn moving(&self, name: &DeviceName) -> Result<Moving> {
        let (_, device) = self.recognise(&self.settings.master, name)?;
        let previous = self
            .previous()
            .filter(|previous| previous.master.id == device.master);
        Ok(Moving {
            moves: previous.is_some(),
            new_pin: previous.is_some_and(|previous| previous.new_pin),
        })
    }

    /// `None` after its last day.
    pub fn previous(&self) -> Option<&'a Previous> {
        self.settings
            .previous
            .as_ref()
            .filter(|previous| self.now < previous.until)
    }

    /// The key with this id: `master` itself, or the one that it follows.
    pub(crate) fn key_of<'m>(&'m self, master: &'m Master, id: MasterId) -> Option<&'m Master> {
        let previous = self
            .previous()
            .filter(|_| master.id == self.settings.master.id);
        [master]
            .into_iter()
            .chain(previous.map(|previous| &previous.master))
            .find(|one| one.id == id)
    }

    /// The keys under which devices enrol.
    pub(crate) fn current_masters(&self) -> [MasterId; 2] {
        let own = &self.settings.master;
        [own.id, self.settings.stock.as_ref().unwrap_or(own).id]
    }

    /// A D-TA's list may name only an identity that the device had earlier.
    pub(crate) fn was_revoked_before_moving(&self, device: &Device) -> Result<bool> {
        let earlier = predecessor(device)
            .map(|identity| self.store.device(identity))
            .transpose()?;
        match earlier.flatten() {
            Some(earlier) => {
                Ok(earlier.standing() == State::Revoked
                    || self.was_revoked_before_moving(&earlier)?)
            }
            None => Ok(false),
        }
    }

    /// What this device was before a move, and what it has become.
    pub(crate) fn other_selves(&self, device: &Device) -> Result<Vec<DeviceId>> {
        let mut later = self.store.devices_of(&[device.user])?;
        later.retain(|other| {
            predecessor(other) == Some(device.identity) && other.last_login.is_some()
        });
        Ok(later
            .iter()
            .map(|other| other.identity)
            .chain(predecessor(device))
            .collect())
    }
}

pub(crate) fn predecessor(device: &Device) -> Option<DeviceId> {
    device.moved.and(device.added_by.device())
}

/// As [`Login::was_revoked_before_moving`], for all of one user's devices, oldest first.
pub(crate) fn moved_from_revoked(all: &[Device]) -> Vec<DeviceId> {
    let is_revoked = |identity| {
        all.iter()
            .any(|one| one.identity == identity && one.standing() == State::Revoked)
    };
    let mut barred = Vec::new();
    for device in all {
        if predecessor(device)
            .is_some_and(|earlier| barred.contains(&earlier) || is_revoked(earlier))
        {
            barred.push(device.identity);
        }
    }
    barred
}
