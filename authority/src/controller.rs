//! The controller runs the operator's operations one at a time. It is the only writer of the state directory.
//!
//! Every step is logged before it is answered. This module dispatches operations and seals the authority. Sessions and
//! shares are in `unlock`, customers in `customers`. Operations wait for the disk and the HSM, so run them on a
//! blocking thread.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, TryLockError};
use std::time::{Duration, Instant};

use audit::{AuditEvent, AuditLog, Clock, LogState, OperatorIdentity, SystemClock};
use base::error::error_chain;
use base::sync::lock;
use base::time::unix_seconds;
use operator_protocol::operator::{
    AuthorityCondition, ClockConfirmReply, ManifestChainReply, NotIssuingReason, OperationEffect,
    OperationPrecondition, OperatorOp, OperatorReplyBody, PermittedCaller, StatusReport,
};
use quorum::Timestamp;
use server_support::proxy_link::{RegistrySnapshot, SnapshotSigningKey};
use state::{CustomerId, StateDir};
use tokio::sync::watch;
use wire::{Problem, ProblemType};

use crate::change::plan_tracker::PlanTracker;
use crate::change::{OpenChange, records};
use crate::conditions::ConditionSource;
use crate::hsm::checkpointer::Checkpointer;
use crate::hsm::node::ThisNode;
use crate::hsm::other_hsms::OtherHsms;
use crate::hsm::ownership::HsmOwner;
use crate::hsm::token::{NodeHsm, with_remedy};
use crate::issue::usage::UsageTracker;
use crate::problems::{audit_unavailable, not_issuing_problem};
use crate::registry::proxy_acks::ProxyAcks;
use crate::registry::restored_revocations::RevocationTracker;
use crate::registry::unlogged_events::UnloggedEvents;
use crate::splits::{BackupTracker, SplitOrderTracker};
use crate::startup::{ProcessDigests, UnloggedGenerations};
use crate::status::StatusTracker;
use crate::unlock::drill::DrillState;
use crate::unlock::keyring::UnlockedKeyring;
use crate::unlock::phase::{AuthorityPhase, SealedPhase};
use crate::unlock::vault::KeyringVault;

/// The components that the controller uses.
pub(crate) struct ControllerComponents {
    pub(crate) token: NodeHsm,
    pub(crate) owner: Arc<HsmOwner>,
    pub(crate) checkpointer: Arc<Checkpointer>,
    pub(crate) other_hsms: OtherHsms,
    pub(crate) node: ThisNode,
    pub(crate) log: Arc<AuditLog>,
    pub(crate) vault: Arc<KeyringVault>,
    pub(crate) usage: Arc<UsageTracker>,
    pub(crate) plans: PlanTracker,
    pub(crate) backups: BackupTracker,
    pub(crate) backup_folder: Option<server_support::backup_stamps::InstanceBackups>,
    pub(crate) split_orders: SplitOrderTracker,
    pub(crate) status: Arc<StatusTracker>,
    pub(crate) snapshots: watch::Sender<Arc<RegistrySnapshot>>,
    pub(crate) acks: Arc<ProxyAcks>,
    pub(crate) public_authority: String,
    pub(crate) session_lifetime: Mutex<Duration>,
    pub(crate) digests: Mutex<ProcessDigests>,
    /// What has happened while the log took no entries. See [`Controller::log_or_defer`].
    pub(crate) deferred: Mutex<UnloggedEvents>,
}

/// How long an operator waits for a change to reach the proxies, so that the very next request sees it.
const PROXY_ACK_TIMEOUT: Duration = Duration::from_secs(2);

/// How often a caller with a deadline checks whether the controller is free.
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// How long to wait before retrying an HSM that failed to destroy a key.
pub(crate) const RETIRE_RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// Runs the operations that change the authority's state, one at a time.
pub(crate) struct Controller {
    pub(crate) shared: ControllerComponents,
    state: Mutex<ControllerState>,
}

/// The state that only one operation at a time may access.
pub(crate) struct ControllerState {
    pub(crate) state: StateDir,
    pub(crate) phase: AuthorityPhase,
    /// Events of a change that is durable in the state directory but not logged yet. There is at most one such change,
    /// because the next must wait until they are logged.
    pub(crate) unlogged: UnloggedEvents,
    /// Whether a change to the revocations failed and the disk has been unreadable since.
    pub(crate) revocations_stale: bool,
    /// Changes by an earlier process that no signed entry records. They are logged once their MACs are checked.
    pub(crate) recovered: Option<UnloggedGenerations>,
    /// The log's revocations after a restore. Any that the registry lacks are added before anything is issued.
    pub(crate) revocation_tracker: RevocationTracker,
    pub(crate) change: Option<OpenChange>,
    /// When to check again for seal keys to destroy.
    pub(crate) next_retirement: Option<Instant>,
    /// Spare HSMs that an operator has declared gone while the HSM in use had no seal key.
    pub(crate) dead_spares: Vec<quorum::HsmKey>,
    /// The socket that the operator named for the last removed HSM, in case its keys could not be destroyed at once.
    pub(crate) removed_hsm_socket: Option<PathBuf>,
    /// An open drill, or a backup that was uploaded for a drill.
    pub(crate) drills: DrillState,
    /// Each customer's split, until that split has given this D-TA a threshold share.
    pub(crate) splits: BTreeMap<CustomerId, split::PendingSplit>,
}

impl ControllerState {
    /// Checks what a precondition demands beyond the state's files.
    fn ensure_ready_for(&mut self, precondition: OperationPrecondition) -> Result<(), Problem> {
        let could_end_change = match precondition {
            OperationPrecondition::None | OperationPrecondition::FilesInPlace => return Ok(()),
            OperationPrecondition::Unlocked => false,
            OperationPrecondition::ChangeStep => self.change.is_none(),
            OperationPrecondition::ChangeAbort => true,
        };

        // An abort, or the answer that no change is open, makes holders destroy their new shares. Those are the only
        // valid ones if a commit that reported a failure still takes effect.
        if could_end_change && self.state.is_in_doubt() {
            self.ensure_manifest_settled()?;
        }
        self.phase.ensure_unlocked().map(drop)
    }
}

impl Controller {
    /// A controller for a sealed authority. `recovered` has the changes that are not logged yet.
    pub(crate) fn new(
        shared: ControllerComponents,
        state: StateDir,
        recovered: Option<UnloggedGenerations>,
    ) -> Self {
        shared.status.record_state_digest(&state);
        records::complete_or_warn(&state);
        let phase = AuthorityPhase::Sealed(SealedPhase);
        Self {
            shared,
            state: Mutex::new(ControllerState {
                state,
                phase,
                unlogged: UnloggedEvents::default(),
                revocations_stale: false,
                recovered,
                revocation_tracker: RevocationTracker::default(),
                change: None,
                // The previous process may have died during a reshare.
                next_retirement: Some(Instant::now()),
                dead_spares: Vec::new(),
                removed_hsm_socket: None,
                drills: DrillState::default(),
                splits: BTreeMap::new(),
            }),
        }
    }

    /// Adds the revocations recorded in the log.
    pub(crate) fn with_revocation_tracker(self, tracker: RevocationTracker) -> Self {
        self.acquire().revocation_tracker = tracker;
        self
    }

    /// Whether the instance has a configured copy of its backups, and that copy lacks the present state.
    pub(crate) fn awaits_copy(&self, state: &StateDir) -> bool {
        (self.shared.backup_folder.as_ref())
            .is_some_and(|it| it.awaits_copy(state.state_digest().ok()))
    }

    /// Performs an operation for an operator.
    ///
    /// # Errors
    /// The problem to send to the operator.
    pub(crate) fn perform(
        &self,
        op: OperatorOp,
        operator: OperatorIdentity,
    ) -> Result<OperatorReplyBody, Problem> {
        let rules = op.rules();
        if rules.caller == PermittedCaller::Root && !is_root(operator) {
            let problem = Problem::new(ProblemType::NotPermitted, "only root may do this");
            return Err(with_remedy(problem, Some("run it as root")));
        }

        let before = self.shared.status.state_digest();
        let done = self.dispatch(op, operator);
        let has_changed = self.shared.status.state_digest() != before;

        let checkpointer = &self.shared.checkpointer;
        let done = done.and_then(|done| {
            match rules.effect {
                // A grant or a waiver that no checkpoint covers could be cut from the log unnoticed.
                OperationEffect::Grants | OperationEffect::WaivesDestruction => {
                    checkpointer.ensure_log_signed_after_success()?
                }
                // Without a checkpoint, whoever gets the secret could cut that entry from the log.
                OperationEffect::Discloses => checkpointer.ensure_log_signed()?,
                OperationEffect::BacksUp => {
                    #[expect(
                        clippy::let_underscore_must_use,
                        reason = "the backup is good without a checkpoint; after a crash, a split asks for a new one"
                    )]
                    let _ = checkpointer.ensure_log_signed();
                }
                OperationEffect::Restricts if !has_changed => checkpointer.after_restriction(),
                OperationEffect::Restricts | OperationEffect::Other => {}
            }
            Ok(done)
        });
        // An older snapshot would lose the change unnoticed. Even an operation that failed may have made one.
        if has_changed {
            checkpointer.store_now();
        }
        let done = done?;

        if rules.waits_for_proxies {
            // The controller stays free during this wait.
            self.wait_for_proxies(PROXY_ACK_TIMEOUT);
        }
        Ok(done)
    }

    /// Only the proxies enforce a customer's address ranges, so one that lags behind is a degraded condition.
    fn wait_for_proxies(&self, timeout: Duration) {
        let number = self.shared.snapshots.borrow().number;
        let is_behind = !self.shared.acks.wait(number, timeout);
        self.shared.status.conditions.record(
            ConditionSource::ProxyAcks,
            is_behind.then_some(AuthorityCondition::ProxyBehind),
        );
    }

    fn dispatch(
        &self,
        op: OperatorOp,
        operator: OperatorIdentity,
    ) -> Result<OperatorReplyBody, Problem> {
        if matches!(op, OperatorOp::Lock {}) {
            // An urgent lock must not wait behind an operation that is stuck on a slow HSM.
            self.shared.vault.seal();
        }

        // Check before taking the controller, so that a hanging HSM does not delay a suspension queued behind this.
        if op.rules().effect == OperationEffect::Grants && self.shared.vault.with(|_| ()).is_ok() {
            self.shared.checkpointer.check_ready()?;
        }

        let mut controller = self.acquire();
        self.expire(&mut controller);

        let precondition = op.rules().precondition;
        if precondition != OperationPrecondition::None {
            self.check_files(&mut controller).map_err(|problem| {
                with_remedy(problem, Some(NotIssuingReason::StateDisplaced.remedy()))
            })?;
        }
        let answer = controller
            .ensure_ready_for(precondition)
            .and_then(|()| self.ensure_real_holders_for(&controller, &op))
            .and_then(|()| self.run(&mut controller, op, operator));

        // The check also records the files' new lengths.
        if self.check_files(&mut controller).is_ok() {
            self.shared.status.record_state_digest(&controller.state);
        }
        answer
    }

    /// No master secret may exist while the operator alone can unlock the D-TA.
    fn ensure_real_holders_for(
        &self,
        controller: &ControllerState,
        op: &OperatorOp,
    ) -> Result<(), Problem> {
        let chain = controller.state.chain();
        if !op.rules().needs_real_holders || !self.shared.status.has_temporary_share(chain) {
            return Ok(());
        }

        let detail = "this D-TA refuses that until its real holders have their shares, and the share of its \
            temporary holder is void";
        Err(with_remedy(
            Problem::new(ProblemType::Conflict, detail),
            Some("run `dta init NAME` again in the directory where it began"),
        ))
    }

    fn run(
        &self,
        controller: &mut ControllerState,
        op: OperatorOp,
        operator: OperatorIdentity,
    ) -> Result<OperatorReplyBody, Problem> {
        match op {
            OperatorOp::ClockConfirm {} => {
                self.confirm_clock(operator).map(OperatorReplyBody::from)
            }
            OperatorOp::Status {} => Ok(self.shared.status.report().into()),
            OperatorOp::CopyCheck {} if self.awaits_copy(&controller.state) => Err(with_remedy(
                Problem::new(
                    ProblemType::Conflict,
                    "the off-site backup does not include the latest change",
                ),
                Some("have root run `dta doctor`"),
            )),
            OperatorOp::CopyCheck {} => Ok(self.shared.status.report().into()),
            OperatorOp::ManifestChain {} => Ok(manifest_chain(&controller.state).into()),
            OperatorOp::Records { offered } => {
                records::complete(&controller.state, offered).map(OperatorReplyBody::from)
            }
            OperatorOp::SessionOpen { purpose, minutes } => self
                .open_session(controller, &purpose, minutes)
                .map(OperatorReplyBody::from),
            OperatorOp::SessionExtend { minutes } => self
                .extend_session(controller, minutes)
                .map(OperatorReplyBody::from),
            OperatorOp::SessionClose {} => {
                self.close_session(controller).map(OperatorReplyBody::from)
            }
            OperatorOp::SessionGet {} => self.get_session(controller).map(OperatorReplyBody::from),
            OperatorOp::ShareSubmit { session, envelope } => self
                .submit_share(controller, &session, &envelope)
                .map(OperatorReplyBody::from),
            OperatorOp::Lock {} => Ok(self.lock(controller, operator).into()),
            op @ (OperatorOp::ReshareCheck { .. }
            | OperatorOp::ResharePapers {}
            | OperatorOp::ReshareOpen { .. }
            | OperatorOp::ReshareGet {}
            | OperatorOp::ReshareConsent { .. }
            | OperatorOp::ReshareKey { .. }
            | OperatorOp::ReshareConfirm { .. }
            | OperatorOp::ReshareConfirmDomain { .. }
            | OperatorOp::ReshareWaive { .. }
            | OperatorOp::ReshareCommit { .. }
            | OperatorOp::ReshareAbort {}) => self.reshare(controller, op, operator),
            op @ (OperatorOp::DrillLoad { .. }
            | OperatorOp::DrillOpen { .. }
            | OperatorOp::DrillGet {}
            | OperatorOp::DrillShare { .. }
            | OperatorOp::DrillClose {}
            | OperatorOp::DrillRecord { .. }) => self.drill(controller, op),
            OperatorOp::Backup {} => self
                .backup(controller, operator)
                .map(OperatorReplyBody::from),
            OperatorOp::BackupSign { sha256 } => self
                .sign_backup_index(controller, sha256)
                .map(OperatorReplyBody::from),
            OperatorOp::LogKey { recipient } => self
                .export_log_key(controller, operator, &recipient)
                .map(OperatorReplyBody::from),
            OperatorOp::HsmReclaim {} => self
                .reclaim(controller, operator)
                .map(OperatorReplyBody::from),
            op @ (OperatorOp::HsmList {}
            | OperatorOp::HsmOpen { .. }
            | OperatorOp::HsmGet {}
            | OperatorOp::HsmSign { .. }
            | OperatorOp::HsmCommit { .. }
            | OperatorOp::HsmPapers {}
            | OperatorOp::HsmFinish { .. }
            | OperatorOp::HsmGone { .. }
            | OperatorOp::HsmAbort {}) => self.manage_hsms(controller, op, operator),
            op @ (OperatorOp::SplitGet { .. }
            | OperatorOp::SplitJoin { .. }
            | OperatorOp::SplitSign { .. }
            | OperatorOp::SplitAbort { .. }) => self.manage_splits(controller, op, operator),
            op @ (OperatorOp::CustomerAdd { .. }
            | OperatorOp::CustomerList {}
            | OperatorOp::CustomerShow { .. }
            | OperatorOp::CustomerSuspend { .. }
            | OperatorOp::CustomerResume { .. }
            | OperatorOp::CustomerRotate { .. }
            | OperatorOp::CustomerRetire { .. }
            | OperatorOp::Revocations { .. }
            | OperatorOp::PolicySet { .. }
            | OperatorOp::KeyAdd { .. }
            | OperatorOp::KeyRevoke { .. }) => self.manage_customers(controller, op, operator),
        }
    }

    /// Publishes the health of the database, and refuses to work on one that the next start would not find.
    pub(crate) fn check_files(&self, controller: &mut ControllerState) -> Result<(), Problem> {
        let status = &self.shared.status;
        let damage = controller.state.damage();
        status.conditions.record(
            ConditionSource::StateCheck,
            damage.map(|found| AuthorityCondition::StateDamaged { found }),
        );

        let displaced = controller.state.displaced_file();
        status.record_state_displaced(displaced.is_some());
        let Some(file) = displaced else { return Ok(()) };
        tracing::error!(file = %file.display(), "file was removed, moved or truncated");
        Err(not_issuing_problem(NotIssuingReason::StateDisplaced))
    }

    fn confirm_clock(&self, operator: OperatorIdentity) -> Result<ClockConfirmReply, Problem> {
        let expected = self
            .shared
            .log
            .confirm_clock(operator)
            .map_err(audit_unavailable)?;
        Ok(ClockConfirmReply {
            now: SystemClock.now().wall,
            expected,
        })
    }

    /// Ends an expired session, and destroys keys left over from a reshare.
    pub(crate) fn tick(&self) {
        let mut controller = self.acquire();
        // Nothing may be logged after shutdown.
        if matches!(controller.phase, AuthorityPhase::Stopping) {
            return;
        }

        self.expire(&mut controller);
        // A change held up by a blocked log is logged and served once the log works again.
        if self.shared.status.not_issuing_reason().is_none()
            && let Err(problem) = self.finish_unlogged_change(&mut controller)
        {
            tracing::warn!(%problem, "the last change is not logged yet");
        }
        self.tick_drills(&mut controller);
        self.retry_failed_steps(&mut controller);

        let due = |time: &Instant| *time <= Instant::now();
        // An HSM that was removed while unreachable still has keys that must be destroyed.
        if controller.next_retirement.is_none()
            && !self.shared.status.keys_pending_destruction().is_empty()
        {
            controller.next_retirement = Some(Instant::now() + RETIRE_RETRY_INTERVAL);
        }

        // The new keys of an open reshare or change of HSMs are not leftovers.
        let open = controller.change.is_some();
        let may_write = self.shared.owner.may_write();
        if controller.next_retirement.as_ref().is_some_and(due) && !open && may_write {
            self.retire_keys(&mut controller);
        }
    }

    /// Repeats the protective steps whose failure has refused nothing.
    fn retry_failed_steps(&self, controller: &mut ControllerState) {
        let conditions = &self.shared.status.conditions;
        if conditions.is_degraded(ConditionSource::ProxyAcks) {
            self.wait_for_proxies(Duration::ZERO);
        }

        let failure = controller.state.wipe_old_pages().err();
        conditions.record(
            ConditionSource::PageWipe,
            failure.map(|error| AuthorityCondition::OldPagesKept {
                reason: error_chain(&error),
            }),
        );

        if self.shared.log.state() == LogState::Good {
            self.log_deferred();
        }
    }

    /// Wipes everything and closes the controller at shutdown.
    pub(crate) fn close(&self) {
        let mut controller = self.acquire();
        self.seal(&mut controller, "stop", None);
        controller.phase = AuthorityPhase::Stopping;
        self.log_deferred();
        if let Err(problem) = self.flush_unlogged(&mut controller) {
            tracing::error!(%problem, "the last change is not logged; the next start will report it");
        }
    }

    fn lock(&self, controller: &mut ControllerState, operator: OperatorIdentity) -> StatusReport {
        self.seal(controller, "operator", Some(operator));

        // The lock is the last act of an unlocked authority, and the last write before the next unlock.
        if self.shared.owner.may_write() {
            self.shared.checkpointer.store_now();
            let _no_write_in_progress = self.shared.checkpointer.pause_storing();
            self.shared.owner.forbid_writes();
        }
        self.shared.status.report()
    }

    /// Seals the authority. It wipes the secrets first and logs afterwards, so that a failing log cannot keep them in
    /// memory.
    pub(crate) fn seal(
        &self,
        controller: &mut ControllerState,
        reason: &str,
        operator: Option<OperatorIdentity>,
    ) {
        self.shared.vault.seal();
        controller.splits.clear();
        let why = if operator.is_some() { "locked" } else { reason };
        self.close_drill(controller, why);

        let event = match &controller.phase {
            AuthorityPhase::Sealed(_) | AuthorityPhase::Stopping => return,
            AuthorityPhase::Unlocked(_) => AuditEvent::Locked {
                reason: reason.to_owned(),
                operator,
            },
            AuthorityPhase::Unlocking(unlocking) => AuditEvent::SessionClosed {
                session: unlocking.id(),
                reason: why.to_owned(),
            },
        };

        controller.phase = AuthorityPhase::Sealed(SealedPhase);
        self.record_phase(&controller.phase);
        self.publish_snapshot();
        tracing::info!(reason, "sealed");

        self.log_or_defer(event);
        self.abort_change(controller, why);
    }

    pub(crate) fn expire(&self, controller: &mut ControllerState) {
        let now = unix_seconds();
        controller
            .splits
            .values_mut()
            .for_each(|pending| pending.expire(now));

        if controller.change.as_mut().is_some_and(OpenChange::expire) {
            self.abort_change(controller, "expired");
        }

        let AuthorityPhase::Unlocking(unlocking) = &mut controller.phase else {
            return;
        };
        if !unlocking.session.expire(Instant::now()) {
            return;
        }

        let event = AuditEvent::SessionClosed {
            session: unlocking.id(),
            reason: "expired".to_owned(),
        };
        controller.phase = AuthorityPhase::Sealed(SealedPhase);
        self.record_phase(&controller.phase);

        tracing::info!("the unlock session expired; wiped its shares");
        self.log_or_defer(event);
    }

    /// Logs an event, and waits until it is durable.
    pub(crate) fn log(&self, event: AuditEvent) -> Result<(), Problem> {
        self.log_with_time(&event).map(drop)
    }

    /// Like [`Self::log`], and returns the entry's time in Unix seconds, which is what the next start will read.
    pub(crate) fn log_with_time(&self, event: &AuditEvent) -> Result<u64, Problem> {
        self.flush_deferred()?;
        let log = &self.shared.log;
        let receipt = log
            .append_blocking(event.clone())
            .map_err(audit_unavailable)?;
        self.record_logged_event(event);
        Ok(receipt.time.unix_seconds())
    }

    /// Updates the in-memory records with an event that was just logged.
    pub(crate) fn record_logged_event(&self, event: &AuditEvent) {
        self.shared.status.record_key_event(event);
        self.shared.plans.record_event(event);
        self.shared.backups.record_event(event);
    }

    /// Records the current phase for the status.
    pub(crate) fn record_phase(&self, phase: &AuthorityPhase) {
        self.shared.status.record_phase(phase);
    }

    /// Sends the proxies a current snapshot. [`UnlockedKeyring::affects_proxies`] must compare all that it contains.
    pub(crate) fn publish_snapshot(&self) {
        let rows = |keyring: &UnlockedKeyring| {
            keyring
                .verifying_keys()
                .map(|(key, customer)| SnapshotSigningKey {
                    pem: key.to_pem(),
                    customer: Some(customer.id.to_string()),
                    ranges: customer.policy.ip_ranges.iter().copied().collect(),
                    origins: customer.policy.origins.iter().cloned().collect(),
                })
                .collect()
        };
        let keys = self.shared.vault.with(rows).ok();

        let before = Arc::clone(&self.shared.snapshots.borrow());
        self.shared
            .snapshots
            .send_replace(Arc::new(RegistrySnapshot {
                keys,
                number: before.number + 1,
                authority_id: before.authority_id.clone(),
                public_authority: before.public_authority.clone(),
            }));
    }

    /// Takes the controller. Its state stays consistent, so a poisoned lock is safe to use.
    pub(crate) fn acquire(&self) -> MutexGuard<'_, ControllerState> {
        lock(&self.state)
    }

    /// Takes the controller with a deadline, for callers that cannot wait for the HSM. `None` if the controller is still busy then.
    pub(crate) fn acquire_before(
        &self,
        deadline: Instant,
    ) -> Option<MutexGuard<'_, ControllerState>> {
        loop {
            match self.state.try_lock() {
                Ok(controller) => return Some(controller),
                Err(TryLockError::Poisoned(controller)) => return Some(controller.into_inner()),
                Err(TryLockError::WouldBlock) if Instant::now() >= deadline => return None,
                Err(TryLockError::WouldBlock) => std::thread::sleep(LOCK_POLL_INTERVAL),
            }
        }
    }
}

/// Whether the operator is root or the authority's own user. Both can use the HSM's socket themselves.
pub(crate) fn is_root(operator: OperatorIdentity) -> bool {
    [0, rustix::process::geteuid().as_raw()].contains(&operator.uid)
}

pub(crate) fn now() -> Result<Timestamp, Problem> {
    Timestamp::from_unix_seconds(unix_seconds()).ok_or_else(|| {
        Problem::new(
            ProblemType::Internal,
            "the clock is outside the supported date range",
        )
    })
}

fn manifest_chain(state: &StateDir) -> ManifestChainReply {
    ManifestChainReply {
        chain: state.chain().manifests().to_vec(),
    }
}

#[cfg(test)]
mod tests;
