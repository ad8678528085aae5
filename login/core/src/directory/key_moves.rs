//! Moves a device to a new master key, without a new invitation.
//!
//! A device under the previous key logs in and gets a code, with which it enrols its own successor. The successor's first
//! login removes it. The two are one device to their owner: they have one PIN and one count of wrong ones, and whatever
//! ends one of them ends both.
//!
//! A device can also *renew* itself in this way under the same master key, once, to get a new signing key.

use crate::api::{DeviceKeyMoveStatus, DeviceName};
use crate::events::LoginEventKind;
use crate::ids::{DeviceId, MasterId};
use crate::records::{DeviceRecord, DeviceState};
use crate::settings::PreviousMasterKey;
use crate::{DeviceEndReason, LoginContext, Result, quotas};

impl<'a> LoginContext<'a> {
    pub fn key_move_status(&self, name: &DeviceName) -> Result<DeviceKeyMoveStatus> {
        let (_, device) = self.check_named_device(&self.settings.master, name)?;
        let previous = self
            .previous_master()
            .filter(|previous| previous.master.id == device.master);

        Ok(DeviceKeyMoveStatus {
            moves: previous.is_some(),
            new_pin: previous.is_some_and(|previous| previous.new_pin),
            no_shares: false,
        })
    }

    /// The previous master key, or `None` after its last day.
    pub fn previous_master(&self) -> Option<&'a PreviousMasterKey> {
        self.settings
            .previous
            .as_ref()
            .filter(|previous| self.now < previous.until)
    }

    /// The keys under which devices enrol.
    pub(crate) fn current_masters(&self) -> [MasterId; 2] {
        let own = &self.settings.master;
        [own.id, self.settings.miracl.as_ref().unwrap_or(own).id]
    }

    /// Replaces the device `before` at its successor's first login.
    pub(super) fn complete_move(&self, before: DeviceId, successor: &DeviceRecord) -> Result<()> {
        let [old, new] = [before, successor.identity].map(quotas::pin_attempts);
        self.store.transfer_spent(&old, &new)?;
        self.remove_or_revoke(before, DeviceEndReason::Replaced)?;
        self.record_event(
            LoginEventKind::Moved,
            successor.user,
            Some(successor.identity),
            None,
        )
    }

    /// Whether this device is the successor of one under the same master key.
    pub(crate) fn was_renewed(&self, identity: DeviceId) -> Result<bool> {
        let Some(device) = self.store.device(identity)? else {
            return Ok(false);
        };
        let before = device.predecessor().map(|one| self.store.device(one));
        let before = before.transpose()?.flatten();
        Ok(before.is_some_and(|before| before.master == device.master))
    }

    /// The identities that this device had before each of its moves.
    pub(crate) fn predecessors(&self, device: &DeviceRecord) -> Result<Vec<DeviceId>> {
        let mut earlier = Vec::new();
        let mut next = device.predecessor();
        while let Some(identity) = next {
            earlier.push(identity);
            next = self
                .store
                .device(identity)?
                .and_then(|one| one.predecessor());
        }
        Ok(earlier)
    }

    /// What this device has become by a move.
    pub(super) fn successors(&self, device: &DeviceRecord) -> Result<Vec<DeviceId>> {
        let mut later = self.store.devices_of(&[device.user])?;
        later.retain(|other| {
            other.predecessor() == Some(device.identity) && other.last_login.is_some()
        });
        Ok(later.iter().map(|other| other.identity).collect())
    }
}

/// Of all of one user's devices, oldest first, those that have a revoked predecessor.
pub(super) fn moved_from_revoked(all: &[DeviceRecord]) -> Vec<DeviceId> {
    let is_revoked = |identity| {
        all.iter()
            .any(|one| one.identity == identity && one.effective_state() == DeviceState::Revoked)
    };

    let mut barred = Vec::new();
    for device in all {
        if device
            .predecessor()
            .is_some_and(|earlier| barred.contains(&earlier) || is_revoked(earlier))
        {
            barred.push(device.identity);
        }
    }
    barred
}
