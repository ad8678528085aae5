//! Carries the restrictions of the `login.db` that a restore replaces over into the backup, so that nobody comes back.
//!
//! Only what takes a right away is carried. So a replaced database that is older, or of doubtful origin, grants nothing.

use serde::Serialize;

use super::{LoginStore, NewLoginEvent};
use crate::events::LoginEventKind;
use crate::records::{DeviceRecord, DeviceState, User};
use crate::user_changes::UserChanges;
use crate::{Result, Seconds};

/// What the events of a carried restriction record as their origin.
const ORIGIN: &str = "restore";

/// What a restore does with the restrictions in the database that it replaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NewerRestrictions {
    Keep,
    Discard,
}

#[derive(Debug, Default, Serialize)]
pub struct CarriedRestrictions {
    /// The names of the users who have fewer rights than in the backup.
    pub users: Vec<String>,
    /// Whether the replaced database, or a part of it, could not be read.
    pub incomplete: bool,
    /// The replaced database is older than the backup, as after a restore of the wrong one. What it lacks may then be
    /// rights that were granted later, and only the operator can tell those from restrictions.
    pub from_older: bool,
    /// The replaced database has never heard of a user of the backup.
    #[serde(skip)]
    lacks_users: bool,
}

impl CarriedRestrictions {
    /// Whether the replaced database continued the backup, and was read in full.
    pub(super) fn is_from_whole_successor(&self) -> bool {
        !(self.incomplete || self.from_older || self.lacks_users)
    }
}

/// What the replaced database says about one user of the backup.
struct NewerUser {
    /// `None` if the database does not know the user.
    user: Option<User>,
    was_removed: bool,
    is_withdrawn: bool,
    devices: Vec<DeviceRecord>,
}

impl LoginStore<'_> {
    /// `backed_up_at` is the time of this backup's last event. The caller has the exclusive lock.
    pub(super) fn carry_restrictions_from(
        &self,
        replaced: &LoginStore<'_>,
        backed_up_at: Option<Seconds>,
        now: Seconds,
    ) -> Result<CarriedRestrictions> {
        let mut carried = CarriedRestrictions {
            from_older: backed_up_at.is_some_and(|time| replaced.has_missed(time).unwrap_or(false)),
            ..CarriedRestrictions::default()
        };
        let mut after = String::new();
        while let page = self.users_after(&after)?
            && let Some(last) = page.last()
        {
            after.clone_from(&last.folded);
            for user in &page {
                // Damage is the usual reason for a restore, and may have spared the other users.
                let Ok(newer) = replaced.newer_user(user) else {
                    carried.incomplete = true;
                    continue;
                };

                carried.lacks_users |= newer.user.is_none() && !newer.was_removed;
                let has_changed = self.restrict_user(user, &newer, now)?;
                let has_lost_devices = self.restrict_devices(user, &newer.devices, now)?;
                if has_changed || has_lost_devices {
                    carried.users.push(user.name.clone());
                }
            }
        }
        Ok(carried)
    }

    /// Whether this database lacks the events of that second, although they cannot have expired.
    fn has_missed(&self, time: Seconds) -> Result<bool> {
        let sql = "SELECT max(at) FROM event WHERE at <= ?1";
        let last: Option<Seconds> = self.query_value(sql, &[&time])?;
        Ok(last.is_some_and(|last| last < time))
    }

    fn newer_user(&self, old: &User) -> Result<NewerUser> {
        Ok(NewerUser {
            user: self.find_user(old.id)?,
            was_removed: self.has_event(old.id, LoginEventKind::UserRemoved, 0, Seconds::MAX)?,
            is_withdrawn: self.is_withdrawn(old.id)?,
            devices: self.devices_of(&[old.id])?,
        })
    }

    /// Returns whether the user's row has changed.
    fn restrict_user(&self, old: &User, newer: &NewerUser, now: Seconds) -> Result<bool> {
        if newer.is_withdrawn {
            self.record_withdrawn(old.id)?;
        }

        let mut user = old.clone();
        if let Some(newer) = &newer.user {
            user.groups.retain(|group| newer.is_in(group));
            user.email.take_if(|old| !newer.has_address(old));
            if newer.is_disabled() && (!old.is_disabled() || !newer.is_unlisted()) {
                (user.disabled_at, user.unlisted_at) = (newer.disabled_at, newer.unlisted_at);
            }
        } else if newer.was_removed {
            // An event has no MAC, so it is no reason to delete anything.
            (user.disabled_at, user.unlisted_at) = (Some(now), None);
        }
        if user == *old {
            return Ok(false);
        }

        self.save_user(&user)?;
        self.end_tenures(&[user.id])?;

        let event = |kind| NewLoginEvent::for_user(kind, user.id, None, None);
        let changes = UserChanges::between(old, &user);
        let detail = old.changes_to(&user).join(", ");
        let mut events = Vec::new();
        if user.groups != old.groups || user.email != old.email {
            events.push(NewLoginEvent {
                detail: Some(&detail),
                changes: Some(&changes),
                ..event(LoginEventKind::UserChanged)
            });
        }
        if user.disabled_at != old.disabled_at {
            events.push(event(LoginEventKind::UserDisabled));
        }
        self.insert_events(&events, now, ORIGIN)?;
        Ok(true)
    }

    /// Returns whether it has ended a device.
    fn restrict_devices(&self, user: &User, newer: &[DeviceRecord], now: Seconds) -> Result<bool> {
        let mut events = Vec::new();
        for mut device in self.devices_of(&[user.id])? {
            let Some(newer) = newer.iter().find(|one| one.identity == device.identity) else {
                continue;
            };
            let kind = match (device.state, newer.state) {
                (DeviceState::Revoked, _) => continue,
                (_, DeviceState::Revoked) if newer.withheld => LoginEventKind::RevokedHere,
                (_, DeviceState::Revoked) => LoginEventKind::Revoked,
                (DeviceState::Active | DeviceState::Locked, DeviceState::Removed) => {
                    LoginEventKind::Removed
                }
                (DeviceState::Active, DeviceState::Locked) => LoginEventKind::Locked,
                _ => continue,
            };

            device.state = newer.state;
            device.owed = newer.owed;
            device.withheld = newer.withheld;
            device.wrong_in_a_row = newer.wrong_in_a_row;
            self.save_device(&device)?;
            self.drop_permits(device.identity)?;
            let identity = Some(device.identity);
            events.push(NewLoginEvent::for_user(kind, user.id, identity, None));
        }
        self.insert_events(&events, now, ORIGIN)?;
        Ok(!events.is_empty())
    }
}
