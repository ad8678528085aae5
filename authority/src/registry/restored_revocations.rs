//! Recovers from the audit log the revocations that are newer than a restored backup.
//!
//! The restored registry lacks them, but the log has each one's customer, first day, and the tags of the identity's
//! points `A`. The tags do not reveal the identity. They are enough to enforce the revocation, because the authority
//! computes the tags of every identity in a permit request.
//!
//! The first unlock after the restore puts each revocation back into the registry, with tags instead of points and the
//! first tag as its name. It stays in force until the customer lifts it, even if the log is archived.

use std::collections::BTreeMap;

use audit::{AuditEvent, EntryTrust, EventName, IdentityTag, LogEntry, SignedRequestFields};
use state::{
    CustomerId, PointPrefix, RevocationRecord, RevocationSet, RevocationStart, SealingKey,
};
use wire::Problem;
use wire::api::PermitDate;

use super::customers::audit_roots;
use super::revoke::{RevocationRequest, future_day};
use crate::controller::{Controller, ControllerState};
use crate::problems::change_problem;
use crate::unlock::keyring::UnlockedKeyring;

/// The events that show which revocations are in force, and which of them a restore lost.
pub(crate) const TRACKED_EVENTS: [EventName; 3] = [
    EventName::IdentityRevoked,
    EventName::RevocationLifted,
    EventName::Restored,
];

/// The revocations recorded in the log.
#[derive(Debug, Default)]
pub(crate) struct RevocationTracker {
    /// Revocations in the registry, by customer and identity tags.
    stored: BTreeMap<RevokedIdentityKey, LoggedRevocation>,
    /// Revocations that the registry lacks because it was restored from an older backup.
    lost: BTreeMap<RevokedIdentityKey, LoggedRevocation>,
    /// The index of the first entry read.
    first: Option<u64>,
    /// The size of the log when the most recently restored backup was made.
    since: Option<u64>,
    /// The index of the last `restored` entry.
    restored: Option<u64>,
}

type RevokedIdentityKey = (String, Vec<[u8; 32]>);

/// A revocation as recorded in the log.
#[derive(Clone, Debug)]
struct LoggedRevocation {
    request: SignedRequestFields,
    identities: Vec<IdentityTag>,
    requested_from: String,
    effective: PermitDate,
    at: u64,
    generation: u64,
    /// The index of the last `restored` entry before this revocation.
    after_restore: Option<u64>,
}

impl RevocationTracker {
    /// Processes the log's next entry. An unsigned entry can only add a revocation or bring one forward.
    pub(crate) fn replay_entry(&mut self, entry: &LogEntry<'_>, trust: EntryTrust) {
        self.first.get_or_insert(entry.index);
        if entry.is_one_of(&TRACKED_EVENTS)
            && (trust.is_signed() || entry.event == Some(EventName::IdentityRevoked))
            && let Ok(event) = entry.event()
        {
            self.record_event(event, entry, trust);
        }
    }

    /// The first needed entry that is missing, if any. It may hold a revocation newer than the backup.
    pub(crate) fn first_missing_entry(&self) -> Option<u64> {
        self.since
            .filter(|since| self.first.is_some_and(|first| first > *since))
    }

    fn record_event(&mut self, event: AuditEvent, entry: &LogEntry<'_>, trust: EntryTrust) {
        match event {
            AuditEvent::IdentityRevoked {
                request,
                identities,
                from,
                effective_from,
                generation: Some(generation),
                ..
            } => {
                let Ok(effective) = effective_from.parse() else {
                    return;
                };

                let revocation_key = identity_key(&request, &identities);
                let known = self
                    .stored
                    .get_mut(&revocation_key)
                    .or(self.lost.get_mut(&revocation_key));
                if let Some(known) = known.filter(|_| !trust.is_signed()) {
                    known.effective = known.effective.min(effective);
                    // Dates sort as their text does.
                    known.requested_from = from.min(known.requested_from.clone());
                    known.generation = known.generation.max(generation);
                    return;
                }

                self.lost.remove(&revocation_key);
                let logged = LoggedRevocation {
                    request,
                    identities,
                    requested_from: from,
                    effective,
                    at: entry.time.unix_seconds(),
                    after_restore: self.restored,
                    generation,
                };
                self.stored.insert(revocation_key, logged);
            }
            AuditEvent::RevocationLifted {
                request,
                identities,
                ..
            } => {
                let revocation_key = identity_key(&request, &identities);
                self.stored.remove(&revocation_key);
                self.lost.remove(&revocation_key);
            }
            AuditEvent::Restored {
                generation, since, ..
            } => {
                (self.since, self.restored) = (since, Some(entry.index));
                // A restore since the backup reuses generation numbers, so revocations after such a restore are lost
                // too.
                let is_lost = |_: &RevokedIdentityKey, logged: &mut LoggedRevocation| {
                    logged.generation > generation
                        || (since.is_some() && logged.after_restore >= since)
                };
                self.lost.extend(self.stored.extract_if(.., is_lost));
            }
            _ => {}
        }
    }
}

fn identity_key(request: &SignedRequestFields, identities: &[IdentityTag]) -> RevokedIdentityKey {
    let tags = identities.iter().map(|tag| tag.0);
    (request.customer.clone(), tags.collect())
}

impl Controller {
    /// Puts revocations lost in a restore back into the registry, before anything is issued. Idempotent.
    ///
    /// # Errors
    /// If writing to the disk or the log fails. The authority must not unlock then.
    pub(crate) fn recover_lost_revocations(
        &self,
        controller: &mut ControllerState,
        key: &SealingKey,
        keyring: &mut UnlockedKeyring,
    ) -> Result<(), Problem> {
        self.flush_unlogged(controller)?;

        let mut taken = 0_u64;
        while let Some((revocation_key, logged)) = controller.revocation_tracker.lost.pop_first() {
            let entered = self.recover_revocation(controller, key, keyring, &logged);
            if let Err(problem) = entered {
                // The next submitted share retries this.
                controller
                    .revocation_tracker
                    .lost
                    .insert(revocation_key, logged);
                return Err(problem);
            }
            taken += 1;
        }

        controller.revocation_tracker = RevocationTracker::default();
        if taken > 0 {
            tracing::warn!(
                taken,
                "recovered revocations newer than the backup from the audit log; those identities stay revoked"
            );
        }
        Ok(())
    }

    fn recover_revocation(
        &self,
        controller: &mut ControllerState,
        key: &SealingKey,
        keyring: &mut UnlockedKeyring,
        logged: &LoggedRevocation,
    ) -> Result<(), Problem> {
        // A customer newer than the backup is missing too, so nobody can ask for its permits.
        let customer = logged.request.customer.parse::<CustomerId>().ok();
        let Some(customer) = customer.filter(|id| keyring.registry().customer(id).is_some()) else {
            return Ok(());
        };
        let Ok(tags) = <[IdentityTag; 3]>::try_from(logged.identities.clone()) else {
            return Ok(());
        };

        let name = name(&tags);
        let revocations = &mut keyring.revocations;
        if revocations.get(&customer, &name).is_some() {
            return Ok(());
        }

        let asked = logged.requested_from.parse().ok();
        let revocation = RevocationRecord {
            from: logged.effective.day_number(),
            requested: asked.and_then(|day| future_day(day, logged.at)),
            at: logged.at,
            points: tags.map(|tag| tag_prefix(&tag)),
        };

        let step = revocations.step(&customer, name, Some(revocation));
        let change = controller
            .state
            .change_revocation(key, &step)
            .map_err(change_problem)?;
        revocations.apply(&step);
        revocations.adopt_hash(&change);

        let event = AuditEvent::IdentityRevoked {
            request: logged.request.clone(),
            identities: logged.identities.clone(),
            from: logged.requested_from.clone(),
            effective_from: logged.effective.to_string(),
            generation: Some(change.generation),
            roots: audit_roots(change.roots),
        };
        self.log_change(controller, vec![event])
    }
}

/// From when the device with this tag is revoked.
pub(crate) fn revoked_from(
    revocations: &RevocationSet,
    customer: &CustomerId,
    tag: &IdentityTag,
) -> Option<RevocationStart> {
    revocations.revoked_from(customer, &tag_prefix(tag))
}

/// The registry name of a revocation that was recovered from the log.
pub(crate) fn name_for(request: &RevocationRequest) -> [u8; 32] {
    name(&request.tags)
}

/// Whether a revocation was recovered from the log. Only then is its first point a prefix of its name, which is
/// otherwise an identity hash.
pub(crate) fn is_recovered(identity: &[u8; 32], revocation: &RevocationRecord) -> bool {
    identity[..16] == revocation.points[0]
}

fn name(tags: &[IdentityTag]) -> [u8; 32] {
    tags[0].0
}

fn tag_prefix(tag: &IdentityTag) -> PointPrefix {
    let mut mark = PointPrefix::default();
    mark.copy_from_slice(&tag.0[..16]);
    mark
}

#[cfg(test)]
mod tests;
