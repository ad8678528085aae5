//! Time permits, fetched ahead so that logins keep working while a D-TA is down.

use base::Hex;
use mpin::server::PermitPolicy;

use crate::api::DeviceName;
use crate::{DAY, Login, Result, Seconds};

/// A D-TA issues permits at most this many days ahead.
const MOST_DAYS: u32 = 31;
const IN_USE: &str = "FROM device JOIN user ON id = user WHERE master = ?1 AND state = 'active' \
                 AND disabled_at IS NULL AND last_login IS NOT NULL";

impl Login<'_> {
    /// The permit of a device that may log in, if it is stored.
    pub fn permit(&self, name: &DeviceName, day: u32) -> Result<Option<Hex<48>>> {
        let (_, device) = self.recognise(&self.settings.master, name)?;
        self.row(
            "SELECT permit FROM permit WHERE device = ? AND day = ?",
            (device.identity, day),
            |row| row.get(0).map(Hex),
        )
    }

    /// The identities that need a permit for `day`.
    pub fn lacking_permits(&self, day: u32) -> Result<Vec<String>> {
        self.column(
            &format!(
                "SELECT identity {IN_USE} AND NOT EXISTS (SELECT 1 FROM permit WHERE device \
                 = identity AND day = ?2)"
            ),
            (&self.settings.master.id, day),
        )
    }

    /// Skips devices that are no longer active.
    pub fn keep_permits(&self, day: u32, permits: &[(String, [u8; 48])]) -> Result<()> {
        let sql = "INSERT OR REPLACE INTO permit SELECT identity, ?, ? FROM device WHERE identity = ? AND state = 'active'";
        self.atomically(|| {
            permits
                .iter()
                .try_for_each(|(identity, permit)| self.run(sql, (day, permit, identity)))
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
