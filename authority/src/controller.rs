//! The controller runs the operator's operations one at a time. It is the only writer of the state directory.
//!
//! Every step is logged before it is answered. This module dispatches operations and seals the authority. Sessions and
//! shares are in `unlock`, customers in `customers`. Operations wait for the disk and the HSM, so run them on a
//! blocking thread.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, TryLockError};
use std::time::{Duration, Instant};

use audit::{Clock, Event, Log, Operator, SystemClock};
use base::sync::lock;
use base::time::unix_seconds;
use operator_protocol::operator::{
    Answer, ClockReply, Hindrance, ManifestChainReply, Op, StatusReport,
};
use quorum::Timestamp;
use server_support::link::{PublicKeyRow, Snapshot};
use state::{CustomerId, StateDir};
use tokio::sync::watch;
use wire::{Problem, ProblemType};

use crate::change::OpenChange;
use crate::change::plan_book::PlanBook;
use crate::hsm::checkpointer::Checkpointer;
use crate::hsm::node::ThisNode;
use crate::hsm::other_hsms::OtherHsms;
use crate::hsm::owner::Owner;
use crate::hsm::token::{Token, with_remedy};
use crate::issue::ledger::Ledger;
use crate::problems::{audit_unavailable, hindered};
use crate::registry::backlog::Backlog;
use crate::registry::proxy_acks::ProxyAcks;
use crate::registry::restored_revocations::RevocationBook;
use crate::splits::{BackupBook, OrderBook};
use crate::start::{Digests, Unlogged};
use crate::status::StatusSource;
use crate::unlock::drill::Drills;
use crate::unlock::keyring::Keyring;
use crate::unlock::phase::{Phase, Sealed};
use crate::unlock::vault::Vault;

/// The components that the controller uses.
pub(crate) struct Shared {
    pub(crate) token: Token,
    pub(crate) owner: Arc<Owner>,
    pub(crate) checkpointer: Arc<Checkpointer>,
    pub(crate) other_hsms: OtherHsms,
    pub(crate) node: ThisNode,
    pub(crate) log: Arc<Log>,
    pub(crate) vault: Arc<Vault>,
    pub(crate) ledger: Arc<Ledger>,
    pub(crate) plans: PlanBook,
    pub(crate) backups: BackupBook,
    pub(crate) orders: OrderBook,
    pub(crate) status: Arc<StatusSource>,
    pub(crate) snapshots: watch::Sender<Arc<Snapshot>>,
    pub(crate) acks: Arc<ProxyAcks>,
    pub(crate) public_authority: String,
    pub(crate) session_time: Mutex<Duration>,
    pub(crate) digests: Mutex<Digests>,
}

/// How long an operator waits for a change to reach the proxies, so that the very next request sees it.
const PROXIES_PATIENCE: Duration = Duration::from_secs(2);

/// How often a caller with a deadline checks whether the controller is free.
const LOOK_AGAIN: Duration = Duration::from_millis(5);

/// How long to wait before retrying an HSM that failed to destroy a key.
pub(crate) const RETIRE_PAUSE: Duration = Duration::from_secs(30);

/// Runs the operations that change the authority's state, one at a time.
pub(crate) struct Controller {
    pub(crate) shared: Shared,
    state: Mutex<ControllerState>,
}

/// The state that only one operation at a time may access.
pub(crate) struct ControllerState {
    pub(crate) state: StateDir,
    pub(crate) phase: Phase,
    /// Events of a change that is durable in the state directory but not logged yet. There is at most one such change,
    /// because the next must wait until they are logged.
    pub(crate) unlogged: Backlog,
    /// Whether a change to the revocations failed and the disk has been unreadable since.
    pub(crate) unread: bool,
    /// Changes by an earlier process that no signed entry records. They are logged once their MACs are checked.
    pub(crate) recovered: Option<Unlogged>,
    /// The log's revocations after a restore. Any that the registry lacks are added before anything is issued.
    pub(crate) revocation_book: RevocationBook,
    pub(crate) change: Option<OpenChange>,
    /// When to check again for seal keys to destroy.
    pub(crate) retire_again: Option<Instant>,
    /// The seal key of the last reshare that this process opened. It stands in for the note that a token without data objects cannot keep.
    pub(crate) newest_key: Option<quorum::Name>,
    /// Spare HSMs that an operator has declared gone while the HSM in use had no seal key.
    pub(crate) dead_spares: Vec<quorum::HsmKey>,
    /// An open drill, or a backup that was uploaded for a drill.
    pub(crate) drills: Drills,
    /// Each customer's split, until that split has given this D-TA a threshold share.
    pub(crate) splits: BTreeMap<CustomerId, split::Pending>,
}

impl Controller {
    /// A controller for a sealed authority. `recovered` has the changes that are not logged yet.
    pub(crate) fn new(shared: Shared, state: StateDir, recovered: Option<Unlogged>) -> Self {
        shared.status.note_state(&state);
        let phase = Phase::Sealed(Sealed);
        Self {
            shared,
            state: Mutex::new(ControllerState {
                state,
                phase,
                unlogged: Backlog::default(),
                unread: false,
                recovered,
                revocation_book: RevocationBook::default(),
                change: None,
                // The previous process may have died during a reshare.
                retire_again: Some(Instant::now()),
                newest_key: None,
                dead_spares: Vec::new(),
                drills: Drills::default(),
                splits: BTreeMap::new(),
            }),
        }
    }

    /// Adds the revocations recorded in the log.
    pub(crate) fn with_revocation_book(self, book: RevocationBook) -> Self {
        self.occupy().revocation_book = book;
        self
    }

    /// Performs an operation for an operator.
    ///
    /// # Errors
    /// The problem to send to the operator.
    pub(crate) fn perform(&self, op: Op, operator: Operator) -> Result<Answer, Problem> {
        let waits = matches!(
            op,
            Op::CustomerAdd { .. }
                | Op::CustomerSuspend { .. }
                | Op::CustomerResume { .. }
                | Op::PolicySet { .. }
                | Op::KeyAdd { .. }
                | Op::KeyRevoke { .. }
        );

        let effect = Effect::of(&op);
        let before = self.shared.status.fingerprint();
        let done = self.perform_now(op, operator);
        let has_changed = self.shared.status.fingerprint() != before;

        let checkpointer = &self.shared.checkpointer;
        let done = done.and_then(|done| {
            match effect {
                Effect::Gives | Effect::Forgives => checkpointer.cover_done()?,
                // The backup itself is good even if this fails. After a crash, a split would then ask for a new one.
                Effect::BacksUp => drop(checkpointer.cover()),
                Effect::Restricts if !has_changed => checkpointer.after_restriction(),
                Effect::Restricts | Effect::Other => {}
            }
            Ok(done)
        });
        // An older snapshot would lose the change unnoticed. Even an operation that failed may have made one.
        if has_changed {
            checkpointer.keep_at_once();
        }
        let done = done?;

        if waits {
            // The controller stays free during this wait.
            let number = self.shared.snapshots.borrow().number;
            if !self.shared.acks.wait(number, PROXIES_PATIENCE) {
                tracing::warn!("a proxy has not acknowledged the change yet");
            }
        }
        Ok(done)
    }

    fn perform_now(&self, op: Op, operator: Operator) -> Result<Answer, Problem> {
        if matches!(op, Op::Lock {}) {
            // An urgent lock must not wait behind an operation that is stuck on a slow HSM.
            self.shared.vault.seal();
        }

        // Check before taking the controller, so that a hanging HSM does not delay a suspension queued behind this.
        if Effect::of(&op) == Effect::Gives && self.shared.vault.with(|_| ()).is_ok() {
            self.shared.checkpointer.check_ready()?;
        }

        let mut controller = self.occupy();
        self.expire(&mut controller);

        // A backup can still rescue a database whose file was deleted.
        if !matches!(
            op,
            Op::Lock {} | Op::Backup {} | Op::ManifestChain {} | Op::ClockConfirm {}
        ) {
            self.check_files(&mut controller).map_err(|problem| {
                with_remedy(problem, Some(Hindrance::StateDisplaced.remedy()))
            })?;
        }

        let answer = match op {
            Op::ClockConfirm {} => self.confirm_clock(operator).map(Answer::from),
            Op::Status {} => Ok(self.shared.status.report().into()),
            Op::ManifestChain {} => Ok(manifest_chain(&controller.state).into()),
            Op::SessionOpen { purpose, minutes } => self
                .open_session(&mut controller, &purpose, minutes)
                .map(Answer::from),
            Op::SessionExtend { minutes } => self
                .extend_session(&mut controller, minutes)
                .map(Answer::from),
            Op::SessionClose {} => self.close_session(&mut controller).map(Answer::from),
            Op::SessionGet {} => self.get_session(&mut controller).map(Answer::from),
            Op::ShareSubmit { session, envelope } => self
                .submit(&mut controller, &session, &envelope)
                .map(Answer::from),
            Op::Lock {} => Ok(self.lock(&mut controller, operator).into()),
            op @ (Op::ReshareCheck { .. }
            | Op::ResharePapers {}
            | Op::ReshareOpen { .. }
            | Op::ReshareGet {}
            | Op::ReshareConsent { .. }
            | Op::ReshareKey { .. }
            | Op::ReshareConfirm { .. }
            | Op::ReshareConfirmDomain { .. }
            | Op::ReshareWaive { .. }
            | Op::ReshareCommit {}
            | Op::ReshareAbort {}) => self.reshare(&mut controller, op, operator),
            op @ (Op::DrillLoad { .. }
            | Op::DrillOpen { .. }
            | Op::DrillGet {}
            | Op::DrillShare { .. }
            | Op::DrillClose {}
            | Op::DrillRecord { .. }) => self.drill(&mut controller, op),
            Op::Backup {} => self.backup(&mut controller, operator).map(Answer::from),
            Op::LogKey { recipient } => self
                .export_log_key(&mut controller, operator, &recipient)
                .map(Answer::from),
            Op::HsmReclaim {} => self.reclaim(&mut controller, operator).map(Answer::from),
            op @ (Op::HsmList {}
            | Op::HsmOpen { .. }
            | Op::HsmGet {}
            | Op::HsmSign { .. }
            | Op::HsmCommit {}
            | Op::HsmPapers {}
            | Op::HsmFinish { .. }
            | Op::HsmGone { .. }
            | Op::HsmAbort {}) => self.manage_hsms(&mut controller, op, operator),
            op @ (Op::SplitGet { .. }
            | Op::SplitJoin { .. }
            | Op::SplitSign { .. }
            | Op::SplitAbort { .. }) => self.manage_splits(&mut controller, op, operator),
            op => self.manage_customers(&mut controller, op, operator),
        };

        // The check also records the files' new lengths.
        if self.check_files(&mut controller).is_ok() {
            self.shared.status.note_state(&controller.state);
        }
        answer
    }

    /// Refuses to work on a database that the next start would not find.
    pub(crate) fn check_files(&self, controller: &mut ControllerState) -> Result<(), Problem> {
        let displaced = controller.state.displaced_file();
        self.shared.status.note_state_displaced(displaced.is_some());
        let Some(file) = displaced else { return Ok(()) };
        tracing::error!(file = %file.display(), "file was removed, moved or truncated");
        Err(hindered(Hindrance::StateDisplaced))
    }

    fn confirm_clock(&self, operator: Operator) -> Result<ClockReply, Problem> {
        let expected = self
            .shared
            .log
            .confirm_clock(operator)
            .map_err(audit_unavailable)?;
        Ok(ClockReply {
            now: SystemClock.now().wall,
            expected,
        })
    }

    /// Ends an expired session, and destroys keys left over from a reshare.
    pub(crate) fn tick(&self) {
        let mut controller = self.occupy();
        // Nothing may be logged after shutdown.
        if matches!(controller.phase, Phase::Stopping) {
            return;
        }

        self.expire(&mut controller);
        // A change held up by a blocked log is logged and served once the log works again.
        if self.shared.status.hindrance().is_none()
            && let Err(problem) = self.settle(&mut controller)
        {
            tracing::warn!(%problem, "the last change is not logged yet");
        }
        self.look_after_drills(&mut controller);

        let due = |time: &Instant| *time <= Instant::now();
        // An HSM that was removed while unreachable still has keys that must be destroyed.
        if controller.retire_again.is_none() && !self.shared.status.owed_keys().is_empty() {
            controller.retire_again = Some(Instant::now() + RETIRE_PAUSE);
        }

        // The new keys of an open reshare or change of HSMs are not leftovers.
        let open = controller.change.is_some();
        let may_write = self.shared.owner.may_write();
        if controller.retire_again.as_ref().is_some_and(due) && !open && may_write {
            self.retire_keys(&mut controller);
        }
    }

    /// Wipes everything and closes the controller at shutdown.
    pub(crate) fn close(&self) {
        let mut controller = self.occupy();
        self.seal(&mut controller, "stop", None);
        controller.phase = Phase::Stopping;
        if let Err(problem) = self.log_rest(&mut controller) {
            tracing::error!(%problem, "the last change is not logged; the next start will report it");
        }
    }

    fn lock(&self, controller: &mut ControllerState, operator: Operator) -> StatusReport {
        self.seal(controller, "operator", Some(operator));

        // The lock is the last act of an unlocked authority, and the last write before the next unlock.
        if self.shared.owner.may_write() {
            self.shared.checkpointer.keep_at_once();
            let _no_write_in_progress = self.shared.checkpointer.pause_keeping();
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
        operator: Option<Operator>,
    ) {
        self.shared.vault.seal();
        controller.splits.clear();
        let why = if operator.is_some() { "locked" } else { reason };
        self.close_drill(controller, why);

        let event = match &controller.phase {
            Phase::Sealed(_) | Phase::Stopping => return,
            Phase::Unlocked(_) => Event::Locked {
                reason: reason.to_owned(),
                operator,
            },
            Phase::Unlocking(unlocking) => Event::SessionClosed {
                session: unlocking.id(),
                reason: why.to_owned(),
            },
        };

        controller.phase = Phase::Sealed(Sealed);
        self.note(&controller.phase);
        self.publish();
        tracing::info!(reason, "sealed");

        if let Err(error) = self.shared.log.append_blocking(event) {
            tracing::error!(%error, "wiped the secrets, but could not write the audit entry");
        }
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

        let Phase::Unlocking(unlocking) = &mut controller.phase else {
            return;
        };
        if !unlocking.session.expire(Instant::now()) {
            return;
        }

        let event = Event::SessionClosed {
            session: unlocking.id(),
            reason: "expired".to_owned(),
        };
        controller.phase = Phase::Sealed(Sealed);
        self.note(&controller.phase);

        tracing::info!("the unlock session expired; wiped its shares");
        if let Err(error) = self.shared.log.append_blocking(event) {
            tracing::error!(%error, "could not write the end of the session to the audit log");
        }
    }

    /// Logs an event, and waits until it is durable.
    pub(crate) fn log(&self, event: Event) -> Result<(), Problem> {
        let log = &self.shared.log;
        log.append_blocking(event.clone())
            .map_err(audit_unavailable)?;
        self.note_logged(&event);
        Ok(())
    }

    /// Updates the in-memory records with an event that was just logged.
    pub(crate) fn note_logged(&self, event: &Event) {
        self.shared.status.note_key(event);
        self.shared.plans.note(event);
        self.shared.backups.note(event);
    }

    /// Records the current phase for the status.
    pub(crate) fn note(&self, phase: &Phase) {
        self.shared.status.note(phase);
    }

    /// Sends the proxies a current snapshot.
    pub(crate) fn publish(&self) {
        let rows = |keyring: &Keyring| {
            keyring
                .verifying_keys()
                .map(|(key, customer)| PublicKeyRow {
                    pem: key.to_pem(),
                    customer: Some(customer.id.to_string()),
                    ranges: customer.policy.ip_ranges.iter().copied().collect(),
                    origins: customer.policy.origins.iter().cloned().collect(),
                })
                .collect()
        };
        let keys = self.shared.vault.with(rows).ok();

        let before = Snapshot::clone(&self.shared.snapshots.borrow());
        self.shared.snapshots.send_replace(Arc::new(Snapshot {
            keys,
            number: before.number + 1,
            ..before
        }));
    }

    /// Takes the controller. Its state stays consistent, so a poisoned lock is safe to use.
    pub(crate) fn occupy(&self) -> MutexGuard<'_, ControllerState> {
        lock(&self.state)
    }

    /// Takes the controller with a deadline, for callers that cannot wait for the HSM. `None` if the controller is still busy then.
    pub(crate) fn occupy_by(&self, deadline: Instant) -> Option<MutexGuard<'_, ControllerState>> {
        loop {
            match self.state.try_lock() {
                Ok(controller) => return Some(controller),
                Err(TryLockError::Poisoned(controller)) => return Some(controller.into_inner()),
                Err(TryLockError::WouldBlock) if Instant::now() >= deadline => return None,
                Err(TryLockError::WouldBlock) => std::thread::sleep(LOOK_AGAIN),
            }
        }
    }
}

/// What an operation does to people's rights. That decides whether its answer waits for a checkpoint.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Effect {
    /// A registry change that may grant something.
    Gives,
    /// Waives the pending destruction of a seal key.
    Forgives,
    /// Makes a backup. After a restart, a split can finish only if a checkpoint covers the backup's entry.
    BacksUp,
    Restricts,
    /// Any other operation, or a ceremony that waits for its own checkpoint.
    Other,
}

impl Effect {
    fn of(op: &Op) -> Self {
        match op {
            Op::CustomerAdd { .. }
            | Op::CustomerResume { .. }
            | Op::CustomerRotate { .. }
            | Op::PolicySet { .. }
            | Op::KeyAdd { .. } => Self::Gives,
            Op::HsmGone { .. } => Self::Forgives,
            Op::CustomerSuspend { .. } | Op::CustomerRetire { .. } | Op::KeyRevoke { .. } => {
                Self::Restricts
            }
            Op::Backup {} => Self::BacksUp,
            _ => Self::Other,
        }
    }
}

/// Whether the operator is root or the authority's own user. Both can use the HSM's socket themselves.
pub(crate) fn is_root(operator: Operator) -> bool {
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
