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

use audit::{AuditEvent, IdentityTag, RegistryRoots, SignedRequestFields};
use base::Hex;
use base::time::unix_seconds;
use state::{
    CustomerId, CustomerStatus, PointPrefix, RegistryChangeError, RevocationRecord, RevocationSet,
    RevocationStep, StateError,
};
use wire::api::{IdentityHex, KeyRole, PermitDate, RevocationInfo};
use wire::signature::SKEW_SECONDS;
use wire::{Problem, ProblemType};

use super::customers::audit_roots;
use super::restored_revocations;
use crate::controller::{Controller, ControllerState};
use crate::issue::pending_revocations::PendingRevocation;
use crate::problems::{change_problem, state_problem};
use crate::unlock::keyring::UnlockedKeyring;

/// An approved request for the controller to carry out.
pub(crate) struct RevocationRequest {
    pub(crate) customer: CustomerId,
    pub(crate) identity: IdentityHex,
    pub(crate) action: RevocationAction,
    /// The points `A` of the identity under every suite.
    pub(crate) points: [PointPrefix; 3],
    /// The tags of `points` in the log, in the same order.
    pub(crate) tags: Vec<IdentityTag>,
    pub(crate) signed: SignedRequestFields,
    pub(crate) not_enforced_against: Vec<KeyRole>,
}

/// A durable registry change, as its log entry records it.
#[derive(Clone, Copy, Debug)]
struct CommittedRegistryChange {
    generation: u64,
    roots: RegistryRoots,
}

/// The requested action.
#[derive(Clone, Copy)]
pub(crate) enum RevocationAction {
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
    pub(crate) fn block_permits(
        &self,
        request: &RevocationRequest,
    ) -> Result<Option<Arc<PendingRevocation>>, Problem> {
        let RevocationAction::Revoke(from) = request.action else {
            return Ok(None);
        };

        let add_pending = |keyring: &mut UnlockedKeyring| {
            keyring.pending_revocations.add(PendingRevocation {
                customer: request.customer.clone(),
                points: request.points,
                from: self.first_effective_day(request, from, unix_seconds()),
            })
        };
        self.shared.vault.with_mut(add_pending).map(Some)
    }

    /// The first day on which a revocation can take effect. Permits already issued cannot be recalled.
    fn first_effective_day(&self, request: &RevocationRequest, from: PermitDate, now: u64) -> u32 {
        let usage = &self.shared.usage;
        let free = usage.first_day_without_permit(request.customer.as_str(), &request.tags, now);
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
    pub(crate) fn apply_revocation_request(
        &self,
        request: &RevocationRequest,
        deadline: Instant,
    ) -> Result<RevocationInfo, Problem> {
        let mut controller = self.acquire_for_request(&request.signed, deadline)?;
        match request.action {
            RevocationAction::Revoke(from) => self.revoke(&mut controller, request, from),
            RevocationAction::Lift => self.lift(&mut controller, request),
        }
    }

    /// Takes the controller for a customer's signed request, if that is still allowed once the controller is free.
    pub(crate) fn acquire_for_request(
        &self,
        request: &SignedRequestFields,
        deadline: Instant,
    ) -> Result<MutexGuard<'_, ControllerState>, Problem> {
        let mut controller = self
            .acquire_before(deadline)
            .ok_or_else(controller_is_busy)?;
        controller.phase.ensure_unlocked()?;
        self.check_files(&mut controller)?;
        ensure_not_expired(request)?;

        // An earlier write has failed, so the revocations in memory may differ from those on the disk.
        if controller.revocations_stale {
            let found = load_revocations(&controller)?;
            self.serve_revocations(&mut controller, found);
        }

        self.finish_unlogged_change(&mut controller)?;
        self.ensure_still_allowed(request)?;
        Ok(controller)
    }

    /// Waits for a checkpoint over a request that was carried out.
    pub(crate) fn checkpoint_revocation(&self, request: &RevocationRequest) -> Result<(), Problem> {
        let checkpointer = &self.shared.checkpointer;
        if let RevocationAction::Revoke(_) = request.action {
            checkpointer.after_restriction();
            return Ok(());
        }

        checkpointer.ensure_log_signed().map_err(|problem| {
            // The cause names paths of this machine, which are not for customers.
            tracing::warn!(%problem, "a revocation was lifted");
            let detail = "the revocation is lifted, but no checkpoint covers the audit log yet";
            Problem::new(ProblemType::AuditUnavailable, detail)
        })
    }

    /// Repeats the checks, because an operator may have changed something while the request waited for the controller.
    fn ensure_still_allowed(&self, request: &SignedRequestFields) -> Result<(), Problem> {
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
        request: &RevocationRequest,
        from: PermitDate,
    ) -> Result<RevocationInfo, Problem> {
        let identity = *request.identity.as_bytes();
        let (step, now) = self.shared.vault.with_mut(|keyring| {
            // Read the clock under the lock: midnight may have passed, and a permit for the new day may have just been
            // issued.
            let at = unix_seconds();
            let new = RevocationRecord {
                from: self.first_effective_day(request, from, at),
                requested: future_day(from, at),
                at,
                points: request.points,
            };

            let revocations = &mut keyring.revocations;
            let known = |name| revocations.get(&request.customer, &name).copied();
            let (known, recovered) = (
                known(identity),
                known(restored_revocations::name_for(request)),
            );

            // The earliest date wins. Only lifting a revocation can postpone it.
            let all = [known, recovered, Some(new)].into_iter().flatten();
            let now = RevocationRecord {
                requested: all.clone().map(|found| found.requested).min().flatten(),
                points: request.points,
                ..all.min_by_key(|found| found.from).unwrap_or(new)
            };
            if known == Some(now) {
                return (None, now);
            }

            let step = revocations.step(&request.customer, identity, Some(now));
            revocations.apply(&step);
            (Some(step), now)
        })?;

        let committed = match &step {
            Some(step) => Some(self.persist_revocation(controller, step)?),
            None => None,
        };

        let mut info = revocation_info(request, &now)?;
        let event = |committed: Option<CommittedRegistryChange>| AuditEvent::IdentityRevoked {
            request: request.signed.clone(),
            identities: request.tags.clone(),
            from: from.to_string(),
            effective_from: info.effective_from.to_string(),
            generation: committed.map(|committed| committed.generation),
            roots: committed
                .map(|committed| committed.roots)
                .unwrap_or_default(),
        };
        self.log_change(controller, vec![event(committed)])?;

        // If this revocation was recovered from the log under its tag, drop that copy: it is now stored under its
        // identity.
        let recovered = restored_revocations::name_for(request);
        self.remove_revocation(controller, request, recovered, |committed| {
            event(Some(committed))
        })?;

        // The reported day may be later than the enforced one. An unsigned entry may record a real permit, and the group
        // before a split may have issued one without this D-TA.
        let usage = &self.shared.usage;
        let last_unsigned =
            usage.last_unsigned_permit_day(request.customer.as_str(), &request.tags);
        let of_groups = |keyring: &UnlockedKeyring| {
            keyring.first_day_without_old_group_permits(&request.customer, unix_seconds())
        };
        let free = last_unsigned
            .map(|last| last + 1)
            .max(self.shared.vault.with(of_groups)?);
        info.effective_from = permit_date(free.map_or(now.from, |free| now.from.max(free)))?;
        Ok(info)
    }

    /// Writes a change. If that fails, undoes its effect in memory.
    fn persist_revocation(
        &self,
        controller: &mut ControllerState,
        step: &RevocationStep,
    ) -> Result<CommittedRegistryChange, Problem> {
        let key = &controller.phase.ensure_unlocked()?.key;
        let before = controller.state.root().ok();
        let committed = controller.state.change_revocation(key, step);

        #[expect(
            clippy::let_underscore_must_use,
            reason = "after a lock, the next unlock reads the state from the disk"
        )]
        let _ = self.shared.vault.with_mut(|keyring| match &committed {
            Ok(committed) => keyring.revocations.adopt_hash(committed),
            Err(_) => keyring.revocations.undo(step),
        });

        match committed {
            Ok(committed) => Ok(CommittedRegistryChange {
                generation: committed.generation,
                roots: audit_roots(committed.roots),
            }),
            Err(RegistryChangeError::State(
                error @ (StateError::Database { .. }
                | StateError::DiskFull { .. }
                | StateError::Io { .. }),
            )) => {
                let mut committed = self.reread_after_failed_write(controller, step, error)?;
                committed.roots.registry_before = before.map(Hex);
                Ok(committed)
            }
            Err(error) => Err(change_problem(error)),
        }
    }

    /// A write that reports failure may still have reached the disk. Rereads the state and serves what is there.
    fn reread_after_failed_write(
        &self,
        controller: &mut ControllerState,
        step: &RevocationStep,
        error: StateError,
    ) -> Result<CommittedRegistryChange, Problem> {
        // Set first, so that the next request reads the disk again if this read fails too.
        controller.revocations_stale = true;
        let mut found = load_revocations(controller)?;
        let generation = controller.state.generation().map_err(state_problem)?;
        let root = controller.state.root().map_err(state_problem)?;

        let committed = step.is_applied_in(&found);
        if committed && step.lifts() {
            // The effect on permits waits until the change is logged.
            found.undo(step);
        }
        self.serve_revocations(controller, found);

        if !committed {
            return Err(state_problem(error));
        }

        tracing::warn!(%error, generation, "a change reached the disk although its write reported a failure");
        Ok(CommittedRegistryChange {
            generation,
            roots: RegistryRoots {
                registry: Some(Hex(root)),
                registry_before: None,
            },
        })
    }

    fn serve_revocations(&self, controller: &mut ControllerState, found: RevocationSet) {
        controller.revocations_stale = false;
        let vault = &self.shared.vault;
        #[expect(
            clippy::let_underscore_must_use,
            reason = "after a lock, the next unlock reads the state from the disk"
        )]
        let _ = vault.with_mut(|keyring| keyring.revocations = found);
    }

    fn lift(
        &self,
        controller: &mut ControllerState,
        request: &RevocationRequest,
    ) -> Result<RevocationInfo, Problem> {
        let event = |committed: CommittedRegistryChange| AuditEvent::RevocationLifted {
            request: request.signed.clone(),
            identities: request.tags.clone(),
            generation: committed.generation,
            roots: committed.roots,
        };

        let named =
            self.remove_revocation(controller, request, *request.identity.as_bytes(), event)?;
        let recovered = self.remove_revocation(
            controller,
            request,
            restored_revocations::name_for(request),
            event,
        )?;

        let both = named.into_iter().chain(recovered);
        let before = both.min_by_key(|revocation| revocation.from);
        revocation_info(request, &before.ok_or_else(not_revoked)?)
    }

    /// Removes and returns the revocation with this name, if any.
    fn remove_revocation(
        &self,
        controller: &mut ControllerState,
        request: &RevocationRequest,
        name: [u8; 32],
        event: impl Fn(CommittedRegistryChange) -> AuditEvent,
    ) -> Result<Option<RevocationRecord>, Problem> {
        let vault = &self.shared.vault;
        let found = vault.with(|keyring| {
            let revocations = &keyring.revocations;
            let before = revocations.get(&request.customer, &name).copied()?;
            Some((revocations.step(&request.customer, name, None), before))
        })?;
        let Some((step, before)) = found else {
            return Ok(None);
        };

        let committed = self.persist_revocation(controller, &step)?;
        // If logging fails, the controller logs and applies this before the next change.
        self.log_change(controller, vec![event(committed)])?;
        vault.with_mut(|keyring| keyring.revocations.apply(&step))?;
        Ok(Some(before))
    }
}

/// Reads the revocations from the disk.
fn load_revocations(controller: &ControllerState) -> Result<RevocationSet, Problem> {
    let key = &controller.phase.ensure_unlocked()?.key;
    controller.state.revocations(key).map_err(state_problem)
}

/// The refusal of a request that timed out while waiting for the controller.
pub(crate) fn controller_is_busy() -> Problem {
    let detail = "other changes are in progress and may be waiting for the HSM. Nothing was changed, and time permits are no \
        longer blocked";
    Problem::new(ProblemType::Overloaded, detail).with_retry_after(2)
}

/// Refuses an expired request: its sender has given up and may no longer want it.
fn ensure_not_expired(request: &SignedRequestFields) -> Result<(), Problem> {
    let expires = request.expires;
    let now = unix_seconds();
    if now <= expires.saturating_add(SKEW_SECONDS) {
        return Ok(());
    }

    let detail = format!("`expires` was {expires}, but the request was queued until {now}");
    Err(Problem::new(ProblemType::Expired, detail))
}

fn revocation_info(
    request: &RevocationRequest,
    revocation: &RevocationRecord,
) -> Result<RevocationInfo, Problem> {
    Ok(RevocationInfo {
        identity: request.identity,
        effective_from: permit_date(revocation.from)?,
        revoked_at: revocation.at,
        not_enforced_against: request.not_enforced_against.clone(),
    })
}

/// The number of `day`, if that day had not begun at the Unix time `at`.
pub(crate) fn future_day(day: PermitDate, at: u64) -> Option<u32> {
    (Some(day) > PermitDate::from_unix_seconds(at)).then(|| day.day_number())
}

/// Converts a revocation's day number to the API's date.
pub(crate) fn permit_date(day: u32) -> Result<PermitDate, Problem> {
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
