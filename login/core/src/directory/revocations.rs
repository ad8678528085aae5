//! How a device ends: here, for good; or at a D-TA, for as long as that D-TA lists it.
//!
//! Only what was revoked here goes to the D-TAs. So one D-TA's list, which may be false, never spreads to the others.

use std::collections::HashSet;

use base::words::counted;
use sql::{Access, End};

use super::devices::ancestors;
use super::moves::moved_from_revoked;
use crate::api::DeviceView;
use crate::events::What;
use crate::ids::{DeviceId, MasterId, UserId};
use crate::records::{Device, State, User};
use crate::settings::Master;
use crate::store::{Codes, Sessions};
use crate::{DAY, Error, Login, Result, Seconds, budgets};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    Replaced,
    /// The user has reported the loss. Beyond the user's quota the device is still revoked here, but the D-TAs are not
    /// told.
    ReportedLost,
    /// The operator has reported the loss.
    Lost,
}

/// Whether a D-TA's list of revocations is complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listing {
    /// The D-TA may have more revocations.
    Part,
    /// The D-TA had no other revocations when it was asked at this time.
    Whole(Seconds),
}

impl Login<'_> {
    /// Each entry of `wanted` is a label or the start of an identity. An empty list means all devices, and also ends the
    /// enrolments that are under way.
    pub fn revoke(&self, user: &User, wanted: &[String], ending: Ending) -> Result<()> {
        self.as_user(user.id, |_| {
            let all = self.devices(user.id)?;
            let find = |text: &String| {
                let is_meant = |one: &&DeviceView| {
                    (may_end(one) && one.label == *text)
                        || (text.len() >= 4 && one.identity.to_string().starts_with(text))
                };
                match Vec::from_iter(all.iter().filter(is_meant))[..] {
                    [one] => Ok(one),
                    ref found => Err(Error::Mistake(format!(
                        "{} of {} match {text:?}; `dta user show` lists their ids",
                        counted(found.len(), "device"),
                        user.name
                    ))),
                }
            };

            let chosen: Vec<_> = if wanted.is_empty() {
                self.end_codes_of(&[user.id])?;
                if all.is_empty() {
                    self.store.note_withdrawn(user.id)?;
                }
                all.iter().filter(|one| may_end(one)).collect()
            } else {
                wanted.iter().map(find).collect::<Result<_>>()?
            };

            chosen
                .into_iter()
                .try_for_each(|device| self.end(device.identity, ending))
        })
    }

    /// Cleans up after a compromise of the portal. Revokes each device that the portal may have seen in that period,
    /// and the devices that those have added since. Ends every session and invitation from before the end, and moves
    /// the page.
    pub fn clean(
        &self,
        from: Seconds,
        to: Seconds,
        dry_run: bool,
    ) -> Result<Vec<(User, DeviceView)>> {
        let end = if dry_run { End::RollBack } else { End::Commit };
        let ended = self.store.transaction(Access::Exclusive, end, || {
            self.store.end_sessions(Sessions::BegunUntil(to))?;
            self.store.end_codes(Codes::MadeUntil(to))?;
            self.store.draw_epoch()?;

            let mut ended = Vec::new();
            for user in self.store.users_active_since(from)? {
                let exposed = self.exposed(user, from, to)?;
                let (user, before) = (self.store.user(user)?, self.devices(user)?);
                exposed
                    .iter()
                    .try_for_each(|device| self.end(*device, Ending::Lost))?;
                let shown = before
                    .into_iter()
                    .filter(|device| exposed.contains(&device.identity));
                ended.extend(shown.map(|device| (user.clone(), device)));
            }
            Ok(ended)
        });

        // The operator's next invitation must lead to the new page.
        self.store.outlast_heads();
        ended
    }

    /// Blocks the devices that this D-TA lists. A whole list also frees those that it no longer names, but none under a
    /// detached key: the list that has blocked such a device may be that of the old customer.
    pub fn heed_list(
        &self,
        master: &Master,
        dta: &str,
        named: &[DeviceId],
        listing: Listing,
    ) -> Result<()> {
        let masters = self.settings.revoked_with(master);
        let is_news = |device: &Device| {
            masters.contains(&device.master)
                && device.state != State::Revoked
                && device.listed_by.iter().all(|one| one != dta)
        };

        self.change_devices(named, is_news, |mut device| {
            device.listed_by.push(dta.to_owned());
            self.end_device(&device)?;
            // If it has moved to a new key, its successors are signed out too.
            let all = self.store.devices_of(&[device.user])?;
            let barred = moved_from_revoked(&all);
            all.iter()
                .filter(|other| barred.contains(&other.identity))
                .try_for_each(|successor| self.end_device(successor))?;
            self.note(What::Blocked, device.user, Some(device.identity), Some(dta))
        })?;

        let Listing::Whole(asked_at) = listing else {
            return Ok(());
        };

        let named: HashSet<_> = named.iter().collect();
        // A D-TA that has left `customer.toml` names nobody.
        let still_lists = |one: &String, device: DeviceId| {
            master.dtas.contains(one) && (one != dta || named.contains(&device))
        };
        let is_freed = |device: &Device| {
            device
                .listed_by
                .iter()
                .any(|one| !still_lists(one, device.identity))
        };

        let listed = self.store.listed_devices(master.id)?;
        let freed = listed
            .into_iter()
            .filter(is_freed)
            .map(|device| device.identity);
        self.change_devices(&Vec::from_iter(freed), is_freed, |mut device| {
            // Another verifier may have had a newer list.
            if self.store.is_shared()
                && self
                    .store
                    .has_event(device.user, What::Blocked, asked_at, Seconds::MAX)?
            {
                return Ok(());
            }

            device
                .listed_by
                .retain(|one| still_lists(one, device.identity));
            self.store.save_device(&device)?;
            self.note(
                What::Unblocked,
                device.user,
                Some(device.identity),
                Some(dta),
            )
        })?;

        self.stop_awaiting(|list| list == master.list_of(dta))
    }

    /// The D-TAs that have not given a whole list since a restore. Any of them may be the only one that knows of a
    /// revocation, so nobody may log in.
    pub fn waiting_for(&self) -> Result<Vec<String>> {
        let awaited = self.store.awaited_lists()?;
        let lists = self
            .settings
            .lists()
            .filter(|(list, _)| awaited.contains(list));
        let mut names: Vec<_> = lists.map(|(_, dta)| dta.clone()).collect();
        names.sort();
        names.dedup();
        Ok(names)
    }

    /// Ends the wait for a group's lists. The caller has whole ones from t parties, and those hold every revocation
    /// that is in force.
    pub fn has_enough_lists(&self, master: &Master) -> Result<()> {
        self.stop_awaiting(|list| master.dtas.iter().any(|dta| list == master.list_of(dta)))
    }

    /// The operator overrules [`Self::waiting_for`], whose last answer this returns.
    pub fn stop_waiting(&self) -> Result<Vec<String>> {
        let unheard = self.waiting_for()?;
        self.stop_awaiting(|_| true)?;
        Ok(unheard)
    }

    /// The devices to ask a D-TA about when it has revocations that it cannot name.
    pub fn active_devices(&self, master: &Master) -> Result<Vec<DeviceId>> {
        self.revoked_with(master, |id| self.store.active_devices(id))
    }

    /// The revocations that a D-TA has not confirmed.
    pub fn owed(&self, master: &Master) -> Result<Vec<DeviceId>> {
        let owed = self.revoked_with(master, |id| self.store.owed_devices(id))?;
        Ok(owed.iter().map(|device| device.identity).collect())
    }

    /// Records that every D-TA has confirmed these revocations.
    pub fn settle(&self, identities: &[DeviceId]) -> Result<()> {
        self.change_devices(
            identities,
            |device| device.owed,
            |device| {
                self.store.save_device(&Device {
                    owed: false,
                    ..device
                })
            },
        )
    }

    /// The revocations that were made here, and that every D-TA has confirmed.
    pub fn settled(&self, master: &Master) -> Result<Vec<DeviceId>> {
        self.revoked_with(master, |id| self.store.settled_devices(id))
    }

    /// Records that a D-TA lacks these revocations. Skips a device that was not revoked here, or whose
    /// revocation is withheld.
    pub fn owe_again(&self, identities: &[DeviceId]) -> Result<()> {
        let is_ours = |device: &Device| device.state == State::Revoked && !device.withheld;
        self.change_devices(identities, is_ours, |device| {
            self.store.save_device(&Device {
                owed: true,
                ..device
            })
        })
    }

    /// What `query` finds for each master key whose devices are revoked at the D-TAs of `master`.
    fn revoked_with<T>(
        &self,
        master: &Master,
        query: impl Fn(MasterId) -> Result<Vec<T>>,
    ) -> Result<Vec<T>> {
        let mut found = Vec::new();
        for id in self.settings.revoked_with(master) {
            found.extend(query(id)?);
        }
        Ok(found)
    }

    /// Runs `change` on those that need it, as they are under their user's lock. One user to a transaction, so that
    /// none waits for another's lock while it holds one.
    fn change_devices(
        &self,
        identities: &[DeviceId],
        needs_it: impl Fn(&Device) -> bool,
        change: impl Fn(Device) -> Result<()>,
    ) -> Result<()> {
        let found = self.store.devices_among(identities)?;
        found.into_iter().filter(&needs_it).try_for_each(|device| {
            self.as_user(device.user, |_| {
                let device = self.store.device(device.identity)?;
                device.filter(&needs_it).map_or(Ok(()), &change)
            })
        })
    }

    fn stop_awaiting(&self, has_come: impl Fn(&str) -> bool) -> Result<()> {
        if !self
            .store
            .awaited_lists()?
            .iter()
            .any(|list| has_come(list))
        {
            return Ok(());
        }

        self.atomically(|| {
            self.store.lock("the awaited lists")?;
            let mut awaited = self.store.awaited_lists()?;
            awaited.retain(|list| !has_come(list));
            self.store.await_lists(awaited)
        })
    }

    pub(crate) fn end(&self, identity: DeviceId, ending: Ending) -> Result<()> {
        self.change_devices(
            &[identity],
            |_| true,
            |mut device| {
                let (state, is_passed_on) = match (ending, device.state) {
                    (Ending::Lost, State::Revoked) if device.withheld => (State::Revoked, true),
                    (_, State::Revoked) => return Ok(()),
                    (Ending::Replaced, State::Removed) => {
                        return self.end_each(self.successors(&device)?, ending);
                    }
                    (Ending::Replaced, _) => (State::Removed, false),
                    (Ending::ReportedLost, _) => (
                        State::Revoked,
                        self.afford(&[budgets::revocations(device.user)])?,
                    ),
                    (Ending::Lost, _) => (State::Revoked, true),
                };

                // No D-TA that we still call knows a device under a key that is gone.
                let has_dtas = self
                    .settings
                    .masters()
                    .any(|master| master.id == device.master);
                device.state = state;
                device.owed = is_passed_on && has_dtas;
                device.withheld = state == State::Revoked && !is_passed_on;
                device.listed_by.retain(|_| state != State::Revoked);
                self.end_device(&device)?;

                let what = match state {
                    State::Revoked if device.withheld => What::RevokedHere,
                    State::Revoked => What::Revoked,
                    _ => What::Removed,
                };
                self.note(what, device.user, Some(identity), None)?;

                if state != State::Revoked {
                    return Ok(());
                }
                let mut selves = self.successors(&device)?;
                selves.extend(device.predecessor());
                self.end_each(selves, if is_passed_on { Ending::Lost } else { ending })
            },
        )
    }

    fn end_each(&self, devices: Vec<DeviceId>, ending: Ending) -> Result<()> {
        devices
            .into_iter()
            .try_for_each(|one| self.end(one, ending))
    }

    /// The user's devices whose PIN, token or invitation the portal may have seen, with those that they added since.
    fn exposed(&self, user: UserId, from: Seconds, to: Seconds) -> Result<Vec<DeviceId>> {
        let all = self.store.devices_of(&[user])?;
        let tried = self.store.devices_tried(user, from, to)?;
        let has_gap = self
            .store
            .has_event(user, What::EventsDropped, from - from % DAY, to)?;

        let was_seen = |device: &Device| {
            let was_used =
                |last| last >= from && (last <= to || (has_gap && device.enrolled_at <= to));
            (device.invited_at <= to && device.enrolled_at >= from)
                || device.last_login.is_some_and(was_used)
                || tried.contains(&device.identity)
        };

        let heirs = ancestors(&all, |device| device.enrolled_at >= from, was_seen);
        let exposed = all.iter().filter(|device| {
            (device.state != State::Revoked || device.withheld)
                && (was_seen(device) || heirs.contains_key(&device.identity))
        });
        Ok(exposed.map(|device| device.identity).collect())
    }
}

/// Whether revoking the device still changes something. A list can free a device again, so one that is only blocked
/// counts.
fn may_end(device: &DeviceView) -> bool {
    device.state.is_kept() || device.withheld || !device.listed_by.is_empty()
}
