//! Destroys obsolete seal keys on every HSM of this D-TA: those of earlier epochs, of an abandoned reshare, and of
//! removed HSMs.
//!
//! Each token is verified as a [`VerifiedToken`] first, so a machine that does not own it destroys nothing. Every step can be
//! repeated. The token records the key of an unfinished reshare (see [`state::PendingSealKeyObject`]). A key stays pending
//! destruction (see [`super::pending_destruction`]) until its destruction is verified and logged. Unreachable HSMs are
//! retried.

use std::time::Instant;

use audit::AuditEvent;
use operator_protocol::operator::DestroyedKey;
use quorum::{HsmKey, ManifestChain, Name};
use state::{SEAL_KEY_PREFIX, StateDir};
use wire::{Problem, ProblemType};

use super::conflict;
use super::pending_destruction::SUPERSEDED;
use crate::controller::{Controller, ControllerState, RETIRE_RETRY_INTERVAL};
use crate::hsm::other_hsms::{ManifestHsm, OtherHsms};
use crate::hsm::token::{HsmTokenError, with_remedy};
use crate::hsm::verified_token::VerifiedToken;

/// Why a key that is [in no history](is_in_no_history) stays.
pub(super) const KEPT_KEY: &str = "an earlier release has left an old seal key, which the backups from before its last \
    change need, together with the old shares. Check a later off-site backup with `dta restore DIR --check`, and then run \
    `dta reshare --forget-earlier-backups`";

/// The result of destroying obsolete keys.
#[derive(Default)]
pub(crate) struct KeyRetirementOutcome {
    /// Keys whose destruction is verified and logged.
    pub(crate) destroyed: Vec<DestroyedKey>,
    /// The failure on each HSM of the manifest that may still have obsolete keys.
    pub(crate) failures: Vec<Problem>,
    /// The failure on each removed HSM that may still have obsolete keys.
    pub(crate) failures_on_removed: Vec<Problem>,
    /// Whether an HSM of the manifest keeps a key that is [in no history](is_in_no_history).
    pub(crate) has_kept_key: bool,
    /// Why a removed HSM has kept its node key after its seal key was destroyed. Nothing tries again.
    pub(crate) node_key_failures: Vec<String>,
}

impl Controller {
    /// Destroys obsolete keys on every reachable HSM. The rest are retried periodically.
    pub(crate) fn retire_keys(&self, controller: &mut ControllerState) -> KeyRetirementOutcome {
        let mut retired = KeyRetirementOutcome::default();
        controller.next_retirement = None;

        // After a failed commit, either epoch may be on the disk, so neither epoch's key may be destroyed.
        match controller.ensure_manifest_settled() {
            Ok(()) => self.retire_each(controller, &mut retired),
            Err(problem) => retired.failures.push(problem),
        }

        if !retired.failures.is_empty() || !retired.failures_on_removed.is_empty() {
            controller.next_retirement = Some(Instant::now() + RETIRE_RETRY_INTERVAL);
        }
        retired
    }

    fn retire_each(&self, controller: &ControllerState, retired: &mut KeyRetirementOutcome) {
        let chain = controller.state.chain();
        let in_use = self
            .shared
            .owner
            .verify_in_use(chain)
            .map_err(Problem::from);
        let is_rescue = in_use.as_ref().is_ok_and(|token| {
            is_seal_key_lost(&token.decrypt_stored_wrap(&controller.state), controller)
        });

        // The HSM in use decides whether this machine owns the D-TA, so its failure holds up all others.
        let mut members = ManifestHsm::all(chain);
        members.sort_by_key(|member| member.node != *self.shared.node);
        for member in &members {
            let done = match &in_use {
                Err(problem) => Err(problem.clone()),
                Ok(token) if *token.serial() == member.key.hsm => {
                    self.retire_on(token, &member.key, is_rescue, controller, retired)
                }
                Ok(_) => self
                    .verify_other_hsm(&self.shared.other_hsms, member, chain)
                    .and_then(|token| {
                        self.retire_on(&token, &member.key, is_rescue, controller, retired)
                    }),
            };
            let reason = done.as_ref().err().map(Problem::detail);
            self.record_retirement_result(
                member,
                reason.or(retired.has_kept_key.then_some(KEPT_KEY)),
            );
            retired.failures.extend(done.err());
        }

        match in_use {
            Ok(_) => {
                let socket = controller.removed_hsm_socket.as_deref();
                let hsms = self.shared.other_hsms.with_socket(socket);
                self.retire_removed(&hsms, &controller.state, retired);
            }
            Err(problem) => retired.failures = vec![problem],
        }
    }

    /// Destroys the keys that are pending destruction on removed HSMs that are reachable through `hsms`.
    pub(crate) fn retire_removed(
        &self,
        hsms: &OtherHsms,
        state: &StateDir,
        retired: &mut KeyRetirementOutcome,
    ) {
        let chain = state.chain();
        let members = ManifestHsm::all(chain);
        let removed =
            |left: &ManifestHsm| members.iter().all(|other| other.key.hsm != left.key.hsm);
        let left = self.shared.status.undestroyed_keys().into_iter();

        for member in left.filter(removed) {
            let found = self.verify_other_hsm(hsms, &member, chain);
            let done =
                found.and_then(|token| self.retire_on_removed(&token, &member, state, retired));

            // Nothing waits for an HSM that was declared gone. If it answered after all, its keys have just been
            // destroyed.
            if self.shared.status.is_declared_gone(&member) {
                continue;
            }
            self.record_retirement_result(&member, done.as_ref().err().map(Problem::detail));
            retired.failures_on_removed.extend(done.err());
        }
    }

    /// Records for the status why an HSM still has obsolete keys. A new reason also goes to the process log.
    fn record_retirement_result(&self, member: &ManifestHsm, reason: Option<&str>) {
        let hsm = &member.key.hsm;
        let status = &self.shared.status;
        if status.record_destruction_failure(hsm.as_str(), reason) {
            match reason {
                Some(reason) => {
                    tracing::warn!(%hsm, reason, "cannot destroy seal keys on an HSM yet")
                }
                None => tracing::info!(%hsm, "an HSM is reachable again"),
            }
        }
    }

    /// Brings a current HSM's anchor up to date. Then destroys every seal key on it that the chain has retired, and the
    /// pending key unless it is in force. `current` is its key in force.
    ///
    /// `is_rescue` means that the HSM in use has lost its seal key. Then, or if `current` is lost, an older key may be the
    /// last that opens a backup. So only the pending key is destroyed, which lets a reshare begin.
    fn retire_on(
        &self,
        token: &VerifiedToken<'_>,
        current: &HsmKey,
        is_rescue: bool,
        controller: &ControllerState,
        retired: &mut KeyRetirementOutcome,
    ) -> Result<(), Problem> {
        let state = &controller.state;
        let advanced = (!is_rescue).then(|| token.advance_anchor(state));
        if let Some(advanced) = advanced.filter(|advanced| !is_seal_key_lost(advanced, controller))
        {
            advanced?;
            let to_destroy = self.shared.status.keys_pending_destruction();
            for key in superseded_keys(state.chain(), current) {
                let is_pending = to_destroy.iter().any(|member| member.key == *key);
                let exists = token.has_seal_key(&key.key_label)?;
                if is_pending && exists && is_in_no_history(key, state) {
                    retired.has_kept_key = true;
                    continue;
                }

                // A pending key is gone already after a crash before its entry was signed, or after a restore of the
                // backup that released it. It must still be logged.
                if is_pending || exists {
                    self.destroy_key(token, &key.key_label, SUPERSEDED, state, retired)?;
                }
            }
        }

        self.retire_uncommitted(token, state, retired)
    }

    /// Destroys the key of a reshare that was never committed. With that reshare's request and shares, it would decrypt
    /// the key history.
    fn retire_uncommitted(
        &self,
        token: &VerifiedToken<'_>,
        state: &StateDir,
        retired: &mut KeyRetirementOutcome,
    ) -> Result<(), Problem> {
        let authority = state.chain().authority_id();
        let is_committed = |label: &Name| {
            let mut keys = (state.chain().manifests().iter()).flat_map(|it| &it.manifest.hsm_keys);
            keys.any(|key| key.key_label == *label)
        };

        let pending = match (
            token.pending_key(authority)?,
            self.shared.status.newest_key(),
        ) {
            (None, Some(label)) if !is_committed(&label) && token.has_seal_key(&label)? => {
                Some(label)
            }
            (noted, _) => noted,
        };
        let Some(label) = pending else { return Ok(()) };

        // Anybody with the HSM's PIN can forge the note, and could name the node key in it.
        if !label.as_str().starts_with(SEAL_KEY_PREFIX) {
            return Err(HsmTokenError::NoSealKey(label).into());
        }

        if !is_committed(&label) {
            self.destroy_key(token, &label, "uncommitted", state, retired)?;
        } else if retired.has_kept_key {
            // The note lets a machine that is restored to the old epoch destroy the new key.
            return Ok(());
        }
        Ok(token
            .record_pending_key(authority, None)
            .map_err(HsmTokenError::Hsm)?)
    }

    fn destroy_key(
        &self,
        token: &VerifiedToken<'_>,
        label: &Name,
        reason: &str,
        state: &StateDir,
        retired: &mut KeyRetirementOutcome,
    ) -> Result<(), Problem> {
        let hsm = token.serial();
        token.destroy(label, state)?;
        self.log(key_destroyed_event(hsm, label, reason))?;
        tracing::info!(%hsm, key = %label, reason, "destroyed a seal key");
        retired.destroyed.push(DestroyedKey {
            hsm: hsm.to_string(),
            key: label.to_string(),
        });
        Ok(())
    }

    /// Destroys the keys on an HSM that has left the manifest, along with its node.
    fn retire_on_removed(
        &self,
        token: &VerifiedToken<'_>,
        member: &ManifestHsm,
        state: &StateDir,
        retired: &mut KeyRetirementOutcome,
    ) -> Result<(), Problem> {
        let label = &member.key.key_label;
        if is_in_no_history(&member.key, state) && token.has_seal_key(label)? {
            return Err(conflict(KEPT_KEY, None));
        }
        self.retire_uncommitted(token, state, retired)?;
        token.destroy(label, state)?;
        self.log(key_destroyed_event(&member.key.hsm, label, "removed"))?;

        // If a crash leaves the entry unsigned, the key is pending destruction again, and the HSM needs its node key to
        // prove its identity.
        self.shared.checkpointer.ensure_log_signed()?;
        retired.destroyed.push(DestroyedKey {
            hsm: member.key.hsm.to_string(),
            key: label.to_string(),
        });

        // The node key is no longer trusted. Destroy it last, because the HSM proves its identity with it.
        let others = self.shared.status.undestroyed_keys();
        if others.iter().all(|other| other.node != member.node) {
            let node = token.destroy(&member.node.node, state);
            if let Err(error) = node {
                tracing::warn!(%error, "could not destroy the node key on a removed HSM");
                retired.node_key_failures.push(format!(
                    "node key {} may still be on HSM {} ({error}), so destroy it with the vendor's tool",
                    member.node.node, member.key.hsm
                ));
            }
        }
        Ok(())
    }

    /// Connects to an HSM other than the one in use. It must prove its identity, and belong to this machine.
    pub(crate) fn verify_other_hsm(
        &self,
        hsms: &OtherHsms,
        member: &ManifestHsm,
        chain: &ManifestChain,
    ) -> Result<VerifiedToken<'_>, Problem> {
        let found = hsms.find(member).map_err(|error| {
            let problem = Problem::new(ProblemType::HsmUnavailable, error.to_string());
            with_remedy(problem, error.remedy())
        })?;
        Ok(found.verify_ownership(&self.shared.owner, chain)?)
    }
}

/// Whether a release without key histories has retired this key, so that a backup may still need it. Every later change
/// that retires a key stores the history.
fn is_in_no_history(key: &HsmKey, state: &StateDir) -> bool {
    let epoch = state.chain().current().unlock.epoch();
    let is_of_this_epoch = (state.chain().manifests().iter())
        .any(|it| it.manifest.unlock.epoch() == epoch && it.manifest.hsm_keys.contains(key));
    state
        .earlier_keys()
        .is_none_or(|keys| !is_of_this_epoch && keys.since == epoch)
}

/// Whether the seal key is lost while the authority is unlocked. A reshare can then replace that key.
pub(super) fn is_seal_key_lost<T>(
    opened: &Result<T, HsmTokenError>,
    controller: &ControllerState,
) -> bool {
    matches!(opened, Err(HsmTokenError::SealKeyLost(_)))
        && controller.phase.ensure_unlocked().is_ok()
}

fn key_destroyed_event(hsm: &Name, key: &Name, reason: &str) -> AuditEvent {
    AuditEvent::SealKeyDestroyed {
        hsm: hsm.to_string(),
        key: key.to_string(),
        reason: reason.to_owned(),
    }
}

/// The seal keys that earlier manifests list on the HSM of `current`, latest first.
fn superseded_keys<'a>(
    chain: &'a ManifestChain,
    current: &'a HsmKey,
) -> impl Iterator<Item = &'a HsmKey> {
    let earlier = chain.manifests().iter().rev().skip(1);
    let mut last = &current.key_label;
    earlier
        .flat_map(|signed| &signed.manifest.hsm_keys)
        .filter(|key| key.hsm == current.hsm && key.key_label != current.key_label)
        .filter(move |key| std::mem::replace(&mut last, &key.key_label) != &key.key_label)
}
