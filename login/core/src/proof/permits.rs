//! Time permits, fetched ahead so that logins keep working while a D-TA is down.

use base::Hex;
use mpin::server::PermitPolicy;
use sql::TransactionAccess;

use crate::api::DeviceName;
use crate::ids::{DeviceId, MasterId, UserId};
use crate::{DAY, LoginContext, Result, Seconds, quotas};

impl LoginContext<'_> {
    /// The key of a device that may log in, and its permit if that is stored.
    pub fn stored_permit(
        &self,
        name: &DeviceName,
        day: u32,
    ) -> Result<(MasterId, Option<Hex<48>>)> {
        let (facts, permit) = self.store.facts_for_permit(name.id(), name.user(), day)?;
        let (_, device) = self.check_facts(&self.settings.master, facts, name.user())?;
        Ok((device.master, permit))
    }

    /// Counts a request for a permit that is not stored, before it goes to the D-TAs.
    pub fn count_permit_request(&self, user: UserId) -> Result<()> {
        self.spend_or_refuse(user, quotas::permit_fetches(user))
    }

    /// Whether some device lacks a permit for one of so many days from today on.
    pub fn are_permits_due(&self, master: MasterId, days: u32) -> Result<bool> {
        let until = self.store.permits_until(master)?;
        Ok(until.is_some_and(|day| day < (self.today() + days).into()))
    }

    /// The identities that need a permit for `day`.
    pub fn lacking_permits(&self, master: MasterId, day: u32) -> Result<Vec<DeviceId>> {
        self.store.lacking_permits(master, day)
    }

    /// Skips devices that are no longer active.
    pub fn store_permits(&self, day: u32, permits: &[(DeviceId, Hex<48>)]) -> Result<()> {
        self.in_batches(TransactionAccess::Shared, permits, |(device, permit)| {
            self.store
                .save_permit(*device, (day, self.today()), *permit)
        })
    }

    /// The devices that have no permit for today, each with its master key.
    pub fn devices_without_permit(&self) -> Result<Vec<(MasterId, DeviceId)>> {
        let mut all = Vec::new();
        for master in self.keys_with_permits() {
            let devices = self.lacking_permits(master, self.today())?;
            all.extend(devices.into_iter().map(|device| (master, device)));
        }
        Ok(all)
    }

    pub(crate) fn permits_valid_until(&self) -> Result<Option<Seconds>> {
        let mut days = Vec::new();
        for master in self.keys_with_permits() {
            days.extend(self.store.permits_until(master)?);
        }

        let first = days.into_iter().min();
        Ok(first.map(|day| day.max(self.today().into()).saturating_mul(DAY)))
    }

    fn keys_with_permits(&self) -> impl Iterator<Item = MasterId> {
        let previous = self.previous_master().map(|previous| &previous.master);
        std::iter::once(&self.settings.master)
            .chain(previous)
            .filter(|master| master.permits == PermitPolicy::Required)
            .map(|master| master.id)
    }
}
