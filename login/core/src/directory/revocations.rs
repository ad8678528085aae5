//! How a device ends: here, for good; or at a D-TA, for as long as that D-TA lists it.
//!
//! Only what was revoked here goes to the D-TAs. So one D-TA's list, which may be false, never spreads to the others.

use std::collections::{BTreeMap, HashSet};

use base::plural::pluralise;
use sql::{TransactionAccess, TransactionEnd};

use super::devices::ancestors;
use super::key_moves::moved_from_revoked;
use super::lineage::DevicesEndingWith;
use crate::api::DeviceView;
use crate::events::LoginEventKind;
use crate::ids::{DeviceId, MasterId, UserId};
use crate::records::{DeviceRecord, DeviceState, User};
use crate::settings::LoginMasterKey;
use crate::store::{CodeSelector, SessionSelector};
use crate::{DAY, Error, LoginContext, Result, Seconds};

const AWAITED_LISTS_LOCK: &str = "the awaited lists";
const SKIPPED_LISTS_ROW: &str = "skipped lists";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeviceEndReason {
    Replaced,
    Lost,
}

/// The devices that stay although they are in the line of a lost one.
#[derive(Clone, Copy, Default)]
pub(crate) struct SparedDevices<'a> {
    /// The device on which somebody reports the loss. If it is the owner's, it stays, with what was added from it.
    pub(crate) acting: Option<DeviceId>,
    /// The devices that somebody has chosen to keep, without what was added from them.
    pub(crate) kept: &'a [DeviceId],
}

/// Whether a D-TA's list of revocations is complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RevocationListExtent {
    /// The D-TA may have more revocations.
    Partial,
    /// The D-TA had no other revocations when it was asked at this time.
    Complete(Seconds),
}

impl LoginContext<'_> {
    /// Each entry of `wanted` is a label or the start of an identity. An empty list means all devices, and also ends the
    /// enrolments that are under way.
    pub fn revoke(&self, user: &User, wanted: &[String], reason: DeviceEndReason) -> Result<()> {
        self.revoke_except(user, wanted, reason, &[], None)
    }

    /// Like [`Self::revoke`], but spares the devices in `keep`, and the `acting` device with what was added from it.
    pub fn revoke_except(
        &self,
        user: &User,
        wanted: &[String],
        reason: DeviceEndReason,
        keep: &[String],
        acting: Option<DeviceId>,
    ) -> Result<()> {
        self.with_user_lock(user.id, |_| {
            let all = self.devices(user.id)?;
            let ending_with = match reason {
                DeviceEndReason::Replaced => DevicesEndingWith::new(),
                DeviceEndReason::Lost => self.devices_ending_with(user.id)?,
            };
            let chosen = if wanted.is_empty() {
                self.withdraw_invitations(user.id)?;
                all.iter()
                    .filter(|one| may_end(one) || ending_with.contains_key(&one.identity))
                    .map(|one| one.identity)
                    .collect()
            } else {
                find_lost_devices(user, &all, &ending_with, wanted)?
            };

            let kept = &find_devices(user, &all, keep)?;
            if kept.iter().any(|one| chosen.contains(one)) {
                return Err(Error::Mistake(
                    "the same device cannot be both revoked and kept; name it only once".to_owned(),
                ));
            }
            self.end_devices(user.id, &chosen, reason, SparedDevices { acting, kept })
        })
    }

    /// The one way in which a person, the console or an operator ends devices. A lost device takes its line with it.
    ///
    /// The caller holds the user's lock, so no device can join the line between its reading and its end.
    pub(crate) fn end_devices(
        &self,
        user: UserId,
        named: &[DeviceId],
        reason: DeviceEndReason,
        spared: SparedDevices<'_>,
    ) -> Result<()> {
        if reason == DeviceEndReason::Replaced {
            return self.remove_or_revoke_all(named.to_vec(), reason);
        }

        let lineage = self.lineage(user)?;
        let before = &lineage.devices;
        let mut ending = HashSet::new();
        for lost in named {
            ending.extend(lineage.line(*lost, spared.acting));
        }

        // Only a device that would have ended was really decided on.
        let mut kept = Vec::new();
        for device in before {
            let identity = device.identity;
            let is_kept = spared.kept.contains(&identity) && !named.contains(&identity);
            if is_kept && ending.remove(&identity) && !device.needs_review {
                kept.push(identity);
            }
        }
        self.store.record_keeper(user, &kept, spared.acting)?;

        // Revoking what a device was before a move would revoke that device too.
        let records = self.store.devices_of(&[user])?;
        for device in records.iter().rev() {
            if let Some(earlier) = device.predecessor()
                && device.last_login.is_some()
                && !ending.contains(&device.identity)
            {
                ending.remove(&earlier);
            }
        }

        // Removed devices are revoked too, since a restore could bring them back.
        let mut revoked = HashSet::new();
        for device in &records {
            if ending.contains(&device.identity) || named.contains(&device.identity) {
                self.remove_or_revoke(device.identity, reason)?;
                revoked.insert(device.identity);
            }
        }

        self.keep_spared(user, before)?;
        self.doubt_invitees(user, &revoked, spared.acting, 0)
    }

    /// Cleans up after a compromise of the portal. Revokes each device that the portal may have seen in that period,
    /// and the devices that those have added since. Ends every session and invitation from before the end, and moves
    /// the page.
    pub fn clean_up_compromise(
        &self,
        from: Seconds,
        to: Seconds,
        dry_run: bool,
    ) -> Result<Vec<(User, DeviceView)>> {
        let end = if dry_run {
            TransactionEnd::RollBack
        } else {
            TransactionEnd::Commit
        };
        let ended = self
            .store
            .transaction(TransactionAccess::Exclusive, end, || {
                self.store.end_sessions(SessionSelector::BegunUntil(to))?;
                self.store.end_codes(CodeSelector::MadeUntil(to))?;
                self.store.rotate_epoch()?;
                self.store.note_restriction();

                let mut ended = Vec::new();
                let is_blind = self.store.has_lost_events_between(from, to)?;
                let active_since = if is_blind { 0 } else { from };
                for user in self.store.users_active_since(active_since)? {
                    let exposed = self.exposed_devices(user, from, to, is_blind)?;
                    let (user, before) = (self.store.user(user)?, self.devices(user)?);
                    exposed.iter().try_for_each(|device| {
                        self.remove_or_revoke(*device, DeviceEndReason::Lost)
                    })?;
                    self.keep_spared(user.id, &before)?;
                    if !exposed.is_empty() {
                        let revoked = exposed.iter().copied().collect();
                        self.doubt_invitees(user.id, &revoked, None, from)?;
                    }
                    let shown = before
                        .into_iter()
                        .filter(|device| exposed.contains(&device.identity));
                    ended.extend(shown.map(|device| (user.clone(), device)));
                }
                Ok(ended)
            });

        // The operator's next invitation must lead to the new page.
        self.store.wait_for_head_caches();
        ended
    }

    /// Blocks the devices that this D-TA lists. A whole list also frees those that it no longer names, but none under a
    /// detached key: the list that has blocked such a device may be that of the old customer.
    pub fn apply_revocation_list(
        &self,
        master: &LoginMasterKey,
        dta: &str,
        named: &[DeviceId],
        extent: RevocationListExtent,
    ) -> Result<()> {
        let masters = self.settings.revoked_with(master);
        let is_newly_listed = |device: &DeviceRecord| {
            masters.contains(&device.master)
                && device.state != DeviceState::Revoked
                && device.listed_by.iter().all(|one| one != dta)
        };

        self.change_devices(named, is_newly_listed, |mut device| {
            device.listed_by.push(dta.to_owned());
            self.end_device(&device)?;
            // If it has moved to a new key, its successors are signed out too.
            let all = self.store.devices_of(&[device.user])?;
            let barred = moved_from_revoked(&all);
            all.iter()
                .filter(|other| barred.contains(&other.identity))
                .try_for_each(|successor| self.end_device(successor))?;
            self.record_event(
                LoginEventKind::Blocked,
                device.user,
                Some(device.identity),
                Some(dta),
            )
        })?;

        let RevocationListExtent::Complete(asked_at) = extent else {
            return Ok(());
        };

        let named: HashSet<_> = named.iter().collect();
        // A D-TA that has left `customer.toml` names nobody.
        let still_lists = |one: &String, device: DeviceId| {
            master.dtas.contains(one) && (one != dta || named.contains(&device))
        };
        let is_freed = |device: &DeviceRecord| {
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
                && self.store.has_event(
                    device.user,
                    LoginEventKind::Blocked,
                    asked_at,
                    Seconds::MAX,
                )?
            {
                return Ok(());
            }

            device
                .listed_by
                .retain(|one| still_lists(one, device.identity));
            self.store.save_device(&device)?;
            self.record_event(
                LoginEventKind::Unblocked,
                device.user,
                Some(device.identity),
                Some(dta),
            )
        })?;

        self.stop_awaiting(|list| list == master.revocation_list_name(dta))
    }

    /// The D-TAs that have not given a whole list since a restore. Any of them may be the only one that knows of a
    /// revocation, so nobody may log in.
    pub fn awaited_dtas(&self) -> Result<Vec<String>> {
        Ok(self.dtas_of(&self.store.awaited_lists()?))
    }

    /// The D-TAs for which an operator has ended the wait after a restore, and whose whole lists have not come since.
    pub fn skipped_dtas(&self) -> Result<Vec<String>> {
        Ok(self.dtas_of(&self.skipped_lists()?))
    }

    fn skipped_lists(&self) -> Result<Vec<String>> {
        Ok(self
            .store
            .instance_value(SKIPPED_LISTS_ROW)?
            .unwrap_or_default())
    }

    fn dtas_of(&self, wanted: &[String]) -> Vec<String> {
        let lists = self
            .settings
            .revocation_lists()
            .filter(|(list, _)| wanted.contains(list));
        let mut names: Vec<_> = lists.map(|(_, dta)| dta.clone()).collect();
        names.sort();
        names.dedup();
        names
    }

    /// Ends the wait for a group's lists. The caller has whole ones from t parties, and those hold every revocation
    /// that is in force.
    pub fn stop_awaiting_group(&self, master: &LoginMasterKey) -> Result<()> {
        self.stop_awaiting(|list| {
            master
                .dtas
                .iter()
                .any(|dta| list == master.revocation_list_name(dta))
        })
    }

    /// The operator overrules [`Self::awaited_dtas`], whose last answer this returns.
    pub fn stop_awaiting_all(&self) -> Result<Vec<String>> {
        self.atomically(|| {
            self.store.lock(AWAITED_LISTS_LOCK)?;
            let awaited = self.store.awaited_lists()?;
            // A restore awaits every list anew, so these replace any that were skipped before.
            if !awaited.is_empty() {
                self.store.put_instance_value(SKIPPED_LISTS_ROW, &awaited)?;
                self.store.set_awaited_lists(Vec::new())?;
            }
            Ok(self.dtas_of(&awaited))
        })
    }

    /// The devices to ask a D-TA about when it has revocations that it cannot name.
    pub fn active_devices(&self, master: &LoginMasterKey) -> Result<Vec<DeviceId>> {
        self.query_related_masters(master, |id| self.store.active_devices(id))
    }

    /// The revocations that a D-TA has not confirmed.
    pub fn pending_revocations(&self, master: &LoginMasterKey) -> Result<Vec<DeviceId>> {
        let pending =
            self.query_related_masters(master, |id| self.store.pending_revocations(id))?;
        Ok(pending.iter().map(|device| device.identity).collect())
    }

    /// Records that every D-TA has confirmed these revocations.
    pub fn confirm_revocations(&self, identities: &[DeviceId]) -> Result<()> {
        self.change_devices(
            identities,
            |device| device.owed,
            |device| {
                self.store.save_device(&DeviceRecord {
                    owed: false,
                    ..device
                })
            },
        )
    }

    /// The revocations that were made here, and that every D-TA has confirmed.
    pub fn confirmed_revocations(&self, master: &LoginMasterKey) -> Result<Vec<DeviceId>> {
        self.query_related_masters(master, |id| self.store.confirmed_revocations(id))
    }

    /// Records that a D-TA lacks these revocations. Skips a device that was not revoked here, or whose
    /// revocation is withheld.
    pub fn requeue_revocations(&self, identities: &[DeviceId]) -> Result<()> {
        let is_ours =
            |device: &DeviceRecord| device.state == DeviceState::Revoked && !device.withheld;
        self.change_devices(identities, is_ours, |device| {
            self.store.save_device(&DeviceRecord {
                owed: true,
                ..device
            })
        })
    }

    /// What `query` finds for each master key whose devices are revoked at the D-TAs of `master`.
    fn query_related_masters<T>(
        &self,
        master: &LoginMasterKey,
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
        needs_it: impl Fn(&DeviceRecord) -> bool,
        change: impl Fn(DeviceRecord) -> Result<()>,
    ) -> Result<()> {
        let found = self.store.devices_among(identities)?;
        found.into_iter().filter(&needs_it).try_for_each(|device| {
            self.with_user_lock(device.user, |_| {
                let device = self.store.device(device.identity)?;
                device.filter(&needs_it).map_or(Ok(()), &change)
            })
        })
    }

    fn stop_awaiting(&self, has_come: impl Fn(&str) -> bool) -> Result<()> {
        let missing = [self.store.awaited_lists()?, self.skipped_lists()?].concat();
        if !missing.iter().any(|list| has_come(list)) {
            return Ok(());
        }

        self.atomically(|| {
            self.store.lock(AWAITED_LISTS_LOCK)?;
            let mut skipped = self.skipped_lists()?;
            if !skipped.is_empty() {
                skipped.retain(|list| !has_come(list));
                self.store.put_instance_value(SKIPPED_LISTS_ROW, &skipped)?;
            }

            let mut awaited = self.store.awaited_lists()?;
            awaited.retain(|list| !has_come(list));
            self.store.set_awaited_lists(awaited)
        })
    }

    pub(crate) fn remove_or_revoke(
        &self,
        identity: DeviceId,
        reason: DeviceEndReason,
    ) -> Result<()> {
        self.change_devices(
            &[identity],
            |_| true,
            |mut device| {
                let state = match (reason, device.state) {
                    (DeviceEndReason::Lost, _) if device.withheld => DeviceState::Revoked,
                    (_, DeviceState::Revoked) => return Ok(()),
                    (DeviceEndReason::Replaced, DeviceState::Removed) => {
                        return self.remove_or_revoke_all(self.successors(&device)?, reason);
                    }
                    (DeviceEndReason::Replaced, _) => DeviceState::Removed,
                    (DeviceEndReason::Lost, _) => DeviceState::Revoked,
                };

                // No D-TA that we still call knows a device under a key that is gone.
                let has_dtas = self
                    .settings
                    .masters()
                    .any(|master| master.id == device.master);
                device.state = state;
                device.owed = state == DeviceState::Revoked && has_dtas;
                device.withheld = false;
                device.listed_by.retain(|_| state != DeviceState::Revoked);
                self.end_device(&device)?;

                let kind = match state {
                    DeviceState::Revoked => LoginEventKind::Revoked,
                    _ => LoginEventKind::Removed,
                };
                self.record_event(kind, device.user, Some(identity), None)?;

                if state != DeviceState::Revoked {
                    return Ok(());
                }
                let mut related = self.successors(&device)?;
                related.extend(device.predecessor());
                self.remove_or_revoke_all(related, reason)
            },
        )
    }

    fn remove_or_revoke_all(&self, devices: Vec<DeviceId>, reason: DeviceEndReason) -> Result<()> {
        devices
            .into_iter()
            .try_for_each(|one| self.remove_or_revoke(one, reason))
    }

    /// The user's devices whose PIN, token or invitation the portal may have seen, with those that they added since. A
    /// database that `is_blind` to the period rules out no device that worked then.
    fn exposed_devices(
        &self,
        user: UserId,
        from: Seconds,
        to: Seconds,
        is_blind: bool,
    ) -> Result<Vec<DeviceId>> {
        let all = self.store.devices_of(&[user])?;
        let tried = self.store.devices_tried(user, from, to)?;
        // Where the events have expired or were summed up, any device that existed may have been used.
        let has_expired = !self.store.has_events_until(from)?;
        let has_gap = has_expired
            || (self.store).has_event(
                user,
                LoginEventKind::EventsDropped,
                from - from % DAY,
                to,
            )?;

        let was_seen = |device: &DeviceRecord| {
            let was_used =
                |last| last >= from && (last <= to || (has_gap && device.enrolled_at <= to));
            (device.invited_at <= to && device.enrolled_at >= from)
                || device.last_login.is_some_and(was_used)
                || tried.contains(&device.identity)
                || (has_expired && device.enrolled_at <= to && device.wrong_in_a_row > 0)
                || (is_blind && device.enrolled_at <= to && device.state.is_shown_to_owner())
        };

        let descendants = ancestors(&all, |device| device.enrolled_at >= from, was_seen);
        let exposed = all.iter().filter(|device| {
            (device.state != DeviceState::Revoked || device.withheld)
                && (was_seen(device) || descendants.contains_key(&device.identity))
        });
        Ok(exposed.map(|device| device.identity).collect())
    }
}

/// The one device among `all` of the user's that each entry of `wanted` means, by its label or the start of its identity.
pub fn find_devices(user: &User, all: &[DeviceView], wanted: &[String]) -> Result<Vec<DeviceId>> {
    find_lost_devices(user, all, &DevicesEndingWith::new(), wanted)
}

/// Like [`find_devices`], but a label may also mean a device that has ended and left others. A thief may have ended it.
pub fn find_lost_devices(
    user: &User,
    all: &[DeviceView],
    ending_with: &DevicesEndingWith,
    wanted: &[String],
) -> Result<Vec<DeviceId>> {
    let mut chosen = Vec::new();
    for text in wanted {
        let mut found = Vec::from_iter(all.iter().filter(|one| {
            (may_end(one) && one.label == *text)
                || (text.len() >= 4 && one.identity.to_string().starts_with(text))
        }));
        if found.is_empty() {
            // Changes of PIN leave namesakes with the same line, of which the newest counts.
            let mut by_line = BTreeMap::new();
            for one in all.iter().filter(|one| one.label == *text) {
                by_line.extend(ending_with.get(&one.identity).map(|line| (line, one)));
            }
            found.extend(by_line.into_values());
        }
        let [one] = found[..] else {
            let count = pluralise(found.len(), "device");
            let what = format!("{count} of {} match {text:?}", user.name);
            return Err(Error::Mistake(what).with_advice("`dta user show` lists their ids"));
        };
        chosen.push(one.identity);
    }
    Ok(chosen)
}

/// Whether revoking the device still changes something. A list can free a device again, so one that is only blocked
/// counts.
fn may_end(device: &DeviceView) -> bool {
    device.state.is_shown_to_owner() || device.withheld || !device.listed_by.is_empty()
}
