//! Revokes identities and lifts revocations, on a customer's signed request.
//!
//! A request waits for the controller, because a reshare in progress has a copy of the state that must not go stale.
//! The controller may itself be waiting for the HSM. The request times out early enough for its sender to hear of the
//! failure. While it waits, the identity gets no permits.
//!
//! A revocation first takes effect in memory, atomically with the choice of its day. Later permit requests see it, and
//! earlier permits are in the usage tracker. Then it is made durable, logged and answered. Lifting takes effect last. A
//! crash leaves either the old state or the new one.

use std::sync::{Arc, MutexGuard};
use std::time::Instant;

use audit::{Event, IdentityTag, Roots, SignedRequest};
use base::Hex;
use base::time::unix_seconds;
use state::{
    ChangeError, CustomerId, CustomerStatus, PointMark, Revocation, RevocationStep, Revocations,
    StateError,
};
use wire::api::{IdentityHex, PermitDate, RevocationInfo, Role};
use wire::signature::SKEW_SECONDS;
use wire::{Problem, ProblemType};

use super::customers::roots;
use super::restored_revocations;
use crate::controller::{Controller, ControllerState};
use crate::issue::holds::Hold;
use crate::problems::{problem, state_problem};
use crate::unlock::keyring::Keyring;

/// An approved request for the controller to carry out.
pub(crate) struct Order {
    pub(crate) customer: CustomerId,
    pub(crate) identity: IdentityHex,
    pub(crate) what: What,
    /// The points `A` of the identity under every suite.
    pub(crate) points: [PointMark; 3],
    /// The tags of `points` in the log, in the same order.
    pub(crate) tags: Vec<IdentityTag>,
    pub(crate) request: SignedRequest,
    pub(crate) not_enforced_against: Vec<Role>,
}

/// A durable registry change, as its log entry records it.
#[derive(Clone, Copy, Debug)]
struct Made {
    generation: u64,
    roots: Roots,
}

/// The requested action.
#[derive(Clone, Copy)]
pub(crate) enum What {
    /// Stop issuing permits from this day on.
    Revoke(PermitDate),
    /// Resume issuing permits.
    Lift,
}

impl Controller {
    /// Blocks permits for the identity until the returned value is dropped. Does not wait for the controller.
    ///
    /// # Errors
    /// `sealed`.
    pub(crate) fn hold_back(&self, order: &Order) -> Result<Option<Arc<Hold>>, Problem> {
        let What::Revoke(from) = order.what else {
            return Ok(None);
        };

        let hold = |keyring: &mut Keyring| {
            keyring.holds.add(Hold {
                customer: order.customer.clone(),
                points: order.points,
                from: self.first_day(order, from, unix_seconds()),
            })
        };
        self.shared.vault.change(hold).map(Some)
    }

    /// The first day on which a revocation can take effect. Permits already issued cannot be recalled.
    fn first_day(&self, order: &Order, from: PermitDate, now: u64) -> u32 {
        let ledger = &self.shared.ledger;
        let free = ledger.free_from(order.customer.as_str(), &order.tags, now);
        from.day_number().max(free)
    }

    /// Revokes or lifts if the controller becomes free in time, and returns the identity's new state.
    ///
    /// # Errors
    /// - `overloaded`: the controller stayed busy.
    /// - `expired`: the request has expired.
    /// - `sealed`, `suspended`, `unknown-key`: the state changed meanwhile.
    /// - `not-found`: the revocation was lifted meanwhile.
    /// - `conflict`: there are too many revocations.
    /// - `audit-unavailable`: the change is durable but not logged.
    pub(crate) fn carry_out(
        &self,
        order: &Order,
        deadline: Instant,
    ) -> Result<RevocationInfo, Problem> {
        let mut controller = self.occupy_for(&order.request, deadline)?;
        match order.what {
            What::Revoke(from) => self.revoke(&mut controller, order, from),
            What::Lift => self.lift(&mut controller, order),
        }
    }

    /// Takes the controller for a customer's signed request, if that is still allowed once the controller is free.
    pub(crate) fn occupy_for(
        &self,
        request: &SignedRequest,
        deadline: Instant,
    ) -> Result<MutexGuard<'_, ControllerState>, Problem> {
        let mut controller = self.occupy_by(deadline).ok_or_else(controller_is_busy)?;
        controller.phase.unlocked()?;
        self.check_files(&mut controller)?;
        in_time(request)?;

        if controller.unread {
            let found = read(&controller)?;
            self.serve_revocations(&mut controller, found);
        }

        self.settle(&mut controller)?;
        self.still_allowed(request)?;
        Ok(controller)
    }

    /// Waits for a checkpoint over a request that was carried out.
    pub(crate) fn cover_order(&self, order: &Order) -> Result<(), Problem> {
        let checkpointer = &self.shared.checkpointer;
        if let What::Revoke(_) = order.what {
            checkpointer.after_restriction();
            return Ok(());
        }

        checkpointer.cover().map_err(|problem| {
            // The cause names paths of this machine, which are not for customers.
            tracing::warn!(%problem, "a revocation was lifted");
            let detail = "the revocation is lifted, but no checkpoint covers the audit log yet";
            Problem::new(ProblemType::AuditUnavailable, detail)
        })
    }

    /// Repeats the checks, because an operator may have changed something while the request waited for the controller.
    fn still_allowed(&self, request: &SignedRequest) -> Result<(), Problem> {
        self.shared.vault.with(|keyring| {
            let keyid = request.keyid.as_str();
            let refused = |kind, detail: &str| Err(Problem::new(kind, detail));
            match keyring.caller(keyid) {
                Some(caller) if caller.signing_key.revoked_at.is_none() => {
                    match caller.customer.status {
                        CustomerStatus::Active => Ok(()),
                        CustomerStatus::Suspended => {
                            refused(ProblemType::Suspended, "this customer is suspended")
                        }
                    }
                }
                _ => refused(ProblemType::UnknownKey, "the signing key was revoked"),
            }
        })?
    }

    fn revoke(
        &self,
        controller: &mut ControllerState,
        order: &Order,
        from: PermitDate,
    ) -> Result<RevocationInfo, Problem> {
        let identity = *order.identity.as_bytes();
        let (step, now) = self.shared.vault.change(|keyring| {
            // Read the clock under the lock: midnight may have passed, and a permit for the new day may have just been
            // issued.
            let at = unix_seconds();
            let new = Revocation {
                from: self.first_day(order, from, at),
                requested: future_day(from, at),
                at,
                points: order.points,
            };

            let revocations = &mut keyring.revocations;
            let known = |name| revocations.get(&order.customer, &name).copied();
            let (known, carried) = (
                known(identity),
                known(restored_revocations::name_for(order)),
            );

            // The earliest date wins. Only lifting a revocation can postpone it.
            let all = [known, carried, Some(new)].into_iter().flatten();
            let now = Revocation {
                requested: all.clone().map(|found| found.requested).min().flatten(),
                points: order.points,
                ..all.min_by_key(|found| found.from).unwrap_or(new)
            };
            if known == Some(now) {
                return (None, now);
            }

            let step = revocations.step(&order.customer, identity, Some(now));
            revocations.apply(&step);
            (Some(step), now)
        })?;

        let made = match &step {
            Some(step) => Some(self.make_durable(controller, step)?),
            None => None,
        };

        let mut info = info(order, &now)?;
        let event = |made: Option<Made>| Event::IdentityRevoked {
            request: order.request.clone(),
            identities: order.tags.clone(),
            from: from.to_string(),
            effective_from: info.effective_from.to_string(),
            generation: made.map(|made| made.generation),
            roots: made.map(|made| made.roots).unwrap_or_default(),
        };
        self.log_change(controller, vec![event(made)])?;

        // If this revocation was recovered from the log under its tag, drop that copy: it is now stored under its
        // identity.
        let carried = restored_revocations::name_for(order);
        self.remove(controller, order, carried, |made| event(Some(made)))?;

        // The reported day may be later than the enforced one. An unsigned entry may record a real permit, and the group
        // before a split may have issued one without this D-TA.
        let ledger = &self.shared.ledger;
        let rumoured = ledger.rumoured_until(order.customer.as_str(), &order.tags);
        let of_groups =
            |keyring: &Keyring| keyring.free_of_old_groups(&order.customer, unix_seconds());
        let free = rumoured
            .map(|last| last + 1)
            .max(self.shared.vault.with(of_groups)?);
        info.effective_from = date(free.map_or(now.from, |free| now.from.max(free)))?;
        Ok(info)
    }

    /// Writes a change. If that fails, undoes its effect in memory.
    fn make_durable(
        &self,
        controller: &mut ControllerState,
        step: &RevocationStep,
    ) -> Result<Made, Problem> {
        let key = &controller.phase.unlocked()?.key;
        let before = controller.state.root().ok();
        let made = controller.state.change_revocation(key, step);

        // If the authority was locked meanwhile, the next unlock reads the state from the disk.
        let _ = self.shared.vault.change(|keyring| match &made {
            Ok(made) => keyring.revocations.settle(made),
            Err(_) => keyring.revocations.undo(step),
        });

        match made {
            Ok(made) => Ok(Made {
                generation: made.generation,
                roots: roots(made.roots),
            }),
            Err(ChangeError::State(
                error @ (StateError::Database { .. }
                | StateError::DiskFull { .. }
                | StateError::Io { .. }),
            )) => {
                let mut made = self.look_again(controller, step, error)?;
                made.roots.registry_before = before.map(Hex);
                Ok(made)
            }
            Err(error) => Err(problem(error)),
        }
    }

    /// A write that reports failure may still have reached the disk. Rereads the state and serves what is there.
    fn look_again(
        &self,
        controller: &mut ControllerState,
        step: &RevocationStep,
        error: StateError,
    ) -> Result<Made, Problem> {
        controller.unread = true;
        let mut found = read(controller)?;
        let generation = controller.state.generation().map_err(state_problem)?;
        let root = controller.state.root().map_err(state_problem)?;

        let made = step.is_made_in(&found);
        if made && step.lifts() {
            // The effect on permits waits until the change is logged.
            found.undo(step);
        }
        self.serve_revocations(controller, found);

        if !made {
            return Err(state_problem(error));
        }

        tracing::warn!(%error, generation, "a change reached the disk although its write reported a failure");
        Ok(Made {
            generation,
            roots: Roots {
                registry: Some(Hex(root)),
                registry_before: None,
            },
        })
    }

    fn serve_revocations(&self, controller: &mut ControllerState, found: Revocations) {
        controller.unread = false;
        let vault = &self.shared.vault;
        let _ = vault.change(|keyring| keyring.revocations = found);
    }

    fn lift(
        &self,
        controller: &mut ControllerState,
        order: &Order,
    ) -> Result<RevocationInfo, Problem> {
        let event = |made: Made| Event::RevocationLifted {
            request: order.request.clone(),
            identities: order.tags.clone(),
            generation: made.generation,
            roots: made.roots,
        };

        let named = self.remove(controller, order, *order.identity.as_bytes(), event)?;
        let carried = self.remove(
            controller,
            order,
            restored_revocations::name_for(order),
            event,
        )?;

        let both = named.into_iter().chain(carried);
        let before = both.min_by_key(|revocation| revocation.from);
        info(order, &before.ok_or_else(not_revoked)?)
    }

    /// Removes and returns the revocation with this name, if any.
    fn remove(
        &self,
        controller: &mut ControllerState,
        order: &Order,
        name: [u8; 32],
        event: impl Fn(Made) -> Event,
    ) -> Result<Option<Revocation>, Problem> {
        let vault = &self.shared.vault;
        let found = vault.with(|keyring| {
            let revocations = &keyring.revocations;
            let before = revocations.get(&order.customer, &name).copied()?;
            Some((revocations.step(&order.customer, name, None), before))
        })?;
        let Some((step, before)) = found else {
            return Ok(None);
        };

        let made = self.make_durable(controller, &step)?;
        // If logging fails, the controller logs and applies this before the next change.
        self.log_change(controller, vec![event(made)])?;
        vault.change(|keyring| keyring.revocations.apply(&step))?;
        Ok(Some(before))
    }
}

/// Reads the revocations from the disk.
fn read(controller: &ControllerState) -> Result<Revocations, Problem> {
    let key = &controller.phase.unlocked()?.key;
    controller.state.revocations(key).map_err(state_problem)
}

/// The refusal of a request that timed out while waiting for the controller.
pub(crate) fn controller_is_busy() -> Problem {
    let detail = "other changes are in progress and may be waiting for the HSM; nothing was changed, and permits are \
     no longer held back";
    Problem::new(ProblemType::Overloaded, detail).with_retry_after(2)
}

/// Refuses an expired request: its sender has given up and may no longer want it.
fn in_time(request: &SignedRequest) -> Result<(), Problem> {
    let expires = request.expires;
    let now = unix_seconds();
    if now <= expires.saturating_add(SKEW_SECONDS) {
        return Ok(());
    }

    let detail =
        format!("`expires` was {expires}, but the request's turn did not come until {now}");
    Err(Problem::new(ProblemType::Expired, detail))
}

fn info(order: &Order, revocation: &Revocation) -> Result<RevocationInfo, Problem> {
    Ok(RevocationInfo {
        identity: order.identity,
        effective_from: date(revocation.from)?,
        revoked_at: revocation.at,
        not_enforced_against: order.not_enforced_against.clone(),
    })
}

/// The number of `day`, if that day had not begun at the Unix time `at`.
pub(crate) fn future_day(day: PermitDate, at: u64) -> Option<u32> {
    (Some(day) > PermitDate::from_unix_seconds(at)).then(|| day.day_number())
}

/// Converts a revocation's day number to the API's date.
pub(crate) fn date(day: u32) -> Result<PermitDate, Problem> {
    PermitDate::from_day_number(day).ok_or_else(|| {
        Problem::new(
            ProblemType::Internal,
            "the day is outside the supported date range",
        )
    })
}

/// The refusal when there is no revocation to lift.
pub(crate) fn not_revoked() -> Problem {
    Problem::new(ProblemType::NotFound, "this identity is not revoked")
}

#[cfg(test)]
mod tests;
