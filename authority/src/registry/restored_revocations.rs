//! Recovers from the audit log the revocations that are newer than a restored backup.
//!
//! The restored registry lacks them, but the log has each one's customer, first day, and the tags of the identity's
//! points `A`. The tags do not reveal the identity. They are enough to enforce the revocation, because the authority
//! computes the tags of every identity in a permit request.
//!
//! The first unlock after the restore puts each revocation back into the registry, with tags instead of points and the
//! first tag as its name. It stays in force until the customer lifts it, even if the log is archived.

use std::collections::BTreeMap;

use audit::{Entry, Event, EventName, IdentityTag, SignedRequest, Weight};
use state::{CustomerId, PointMark, Revocation, RevocationStart, Revocations, SealingKey};
use wire::Problem;
use wire::api::PermitDate;

use super::customers::roots;
use super::revoke::{Order, future_day};
use crate::controller::{Controller, ControllerState};
use crate::problems::problem;
use crate::unlock::keyring::Keyring;

/// The events that show which revocations are in force, and which of them a restore lost.
pub(crate) const NOTED: [EventName; 3] = [
    EventName::IdentityRevoked,
    EventName::RevocationLifted,
    EventName::Restored,
];

/// The revocations recorded in the log.
#[derive(Debug, Default)]
pub(crate) struct RevocationBook {
    /// Revocations in the registry, by customer and identity tags.
    kept: BTreeMap<Whose, Logged>,
    /// Revocations that the registry lacks because it was restored from an older backup.
    lost: BTreeMap<Whose, Logged>,
    /// The index of the first entry read.
    first: Option<u64>,
    /// The size of the log when the most recently restored backup was made.
    since: Option<u64>,
    /// The index of the last `restored` entry.
    restored: Option<u64>,
}

type Whose = (String, Vec<[u8; 32]>);

/// A revocation as recorded in the log.
#[derive(Clone, Debug)]
struct Logged {
    request: SignedRequest,
    identities: Vec<IdentityTag>,
    asked: String,
    effective: PermitDate,
    at: u64,
    generation: u64,
    /// The index of the last `restored` entry before this revocation.
    after_restore: Option<u64>,
}

impl RevocationBook {
    /// Processes the log's next entry. An unsigned entry can only add a revocation or bring one forward.
    pub(crate) fn read(&mut self, entry: &Entry<'_>, weight: Weight) {
        self.first.get_or_insert(entry.index);
        if entry.is_one_of(&NOTED)
            && (weight.is_signed() || entry.event == Some(EventName::IdentityRevoked))
            && let Ok(event) = entry.event()
        {
            self.note(event, entry, weight);
        }
    }

    /// The first needed entry that is missing, if any. It may hold a revocation newer than the backup.
    pub(crate) fn lacks(&self) -> Option<u64> {
        self.since
            .filter(|since| self.first.is_some_and(|first| first > *since))
    }

    fn note(&mut self, event: Event, entry: &Entry<'_>, weight: Weight) {
        match event {
            Event::IdentityRevoked {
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

                let whose = whose(&request, &identities);
                let known = self.kept.get_mut(&whose).or(self.lost.get_mut(&whose));
                if let Some(known) = known.filter(|_| !weight.is_signed()) {
                    known.effective = known.effective.min(effective);
                    // Dates sort as their text does.
                    known.asked = from.min(known.asked.clone());
                    known.generation = known.generation.max(generation);
                    return;
                }

                self.lost.remove(&whose);
                let logged = Logged {
                    request,
                    identities,
                    asked: from,
                    effective,
                    at: entry.time.unix_seconds(),
                    after_restore: self.restored,
                    generation,
                };
                self.kept.insert(whose, logged);
            }
            Event::RevocationLifted {
                request,
                identities,
                ..
            } => {
                let whose = whose(&request, &identities);
                self.kept.remove(&whose);
                self.lost.remove(&whose);
            }
            Event::Restored {
                generation, since, ..
            } => {
                (self.since, self.restored) = (since, Some(entry.index));
                // A restore since the backup reuses generation numbers, so revocations after such a restore are lost
                // too.
                let is_lost = |_: &Whose, logged: &mut Logged| {
                    logged.generation > generation
                        || (since.is_some() && logged.after_restore >= since)
                };
                self.lost.extend(self.kept.extract_if(.., is_lost));
            }
            _ => {}
        }
    }
}

fn whose(request: &SignedRequest, identities: &[IdentityTag]) -> Whose {
    let tags = identities.iter().map(|tag| tag.0);
    (request.customer.clone(), tags.collect())
}

impl Controller {
    /// Puts revocations lost in a restore back into the registry, before anything is issued. Idempotent.
    ///
    /// # Errors
    /// If writing to the disk or the log fails. The authority must not unlock then.
    pub(crate) fn take_over_revocations(
        &self,
        controller: &mut ControllerState,
        key: &SealingKey,
        keyring: &mut Keyring,
    ) -> Result<(), Problem> {
        self.log_rest(controller)?;

        let mut taken = 0_u64;
        while let Some((whose, logged)) = controller.revocation_book.lost.pop_first() {
            let entered = self.take_over(controller, key, keyring, &logged);
            if let Err(problem) = entered {
                // The next submitted share retries this.
                controller.revocation_book.lost.insert(whose, logged);
                return Err(problem);
            }
            taken += 1;
        }

        controller.revocation_book = RevocationBook::default();
        if taken > 0 {
            tracing::warn!(
                taken,
                "recovered revocations newer than the backup from the audit log; those identities stay revoked"
            );
        }
        Ok(())
    }

    fn take_over(
        &self,
        controller: &mut ControllerState,
        key: &SealingKey,
        keyring: &mut Keyring,
        logged: &Logged,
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

        let asked = logged.asked.parse().ok();
        let revocation = Revocation {
            from: logged.effective.day_number(),
            requested: asked.and_then(|day| future_day(day, logged.at)),
            at: logged.at,
            points: tags.map(|tag| mark_of_tag(&tag)),
        };

        let step = revocations.step(&customer, name, Some(revocation));
        let made = controller
            .state
            .change_revocation(key, &step)
            .map_err(problem)?;
        revocations.apply(&step);
        revocations.settle(&made);

        let event = Event::IdentityRevoked {
            request: logged.request.clone(),
            identities: logged.identities.clone(),
            from: logged.asked.clone(),
            effective_from: logged.effective.to_string(),
            generation: Some(made.generation),
            roots: roots(made.roots),
        };
        self.log_change(controller, vec![event])
    }
}

/// From when the device with this tag is revoked.
pub(crate) fn revoked_from(
    revocations: &Revocations,
    customer: &CustomerId,
    tag: &IdentityTag,
) -> Option<RevocationStart> {
    revocations.revoked_from(customer, &mark_of_tag(tag))
}

/// The registry name of a revocation that was recovered from the log.
pub(crate) fn name_for(order: &Order) -> [u8; 32] {
    name(&order.tags)
}

/// Whether a revocation was recovered from the log. Only then is its first point a prefix of its name, which is
/// otherwise an identity hash.
pub(crate) fn is_carried(identity: &[u8; 32], revocation: &Revocation) -> bool {
    identity[..16] == revocation.points[0]
}

fn name(tags: &[IdentityTag]) -> [u8; 32] {
    tags[0].0
}

fn mark_of_tag(tag: &IdentityTag) -> PointMark {
    let mut mark = PointMark::default();
    mark.copy_from_slice(&tag.0[..16]);
    mark
}

#[cfg(test)]
mod tests;
