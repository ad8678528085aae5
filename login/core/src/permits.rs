//! Time permits, fetched ahead so that logins keep working while a D-TA is down.

use base::Hex;
use mpin::server::PermitPolicy;

use crate::api::DeviceName;
use crate::ids::{DeviceId, UserId};
use crate::{DAY, Login, Result, Seconds, budgets};

/// A D-TA issues permits at most this many days ahead.
const MOST_DAYS: u32 = 31;

impl Login<'_> {
    /// The permit of a device that may log in, if it is stored.
    pub fn permit(&self, name: &DeviceName, day: u32) -> Result<Option<Hex<48>>> {
        let (_, device) = self.recognise(&self.settings.master, name)?;
        self.store.permit(device.identity, day)
    }

    /// Counts a request for a permit that is not stored, before it goes to the D-TAs.
    pub fn ask_for_permit(&self, user: UserId) -> Result<()> {
        self.spend_or_refuse(budgets::permit_fetches(user))
    }

    /// The identities that need a permit for `day`.
    pub fn lacking_permits(&self, day: u32) -> Result<Vec<DeviceId>> {
        self.store.lacking_permits(self.settings.master.id, day)
    }

    /// Skips devices that are no longer active.
    pub fn keep_permits(&self, day: u32, permits: &[(DeviceId, Hex<48>)]) -> Result<()> {
        self.atomically(|| {
            permits
                .iter()
                .try_for_each(|(device, permit)| self.store.keep_permit(*device, day, *permit))
        })
    }

    pub(crate) fn covered_until(&self) -> Result<Option<Seconds>> {
        if self.settings.master.permits == PermitPolicy::NotRequired {
            return Ok(None);
        }
        for day in self.today()..=self.today() + MOST_DAYS {
            if !self.lacking_permits(day)?.is_empty() {
                return Ok(Some(Seconds::from(day) * DAY));
            }
        }
        Ok(None)
    }
}
