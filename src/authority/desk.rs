//! The desk runs the operator's operations one at a time. It is the only writer of the state directory.
//!
//! Every step is logged before it is answered. This module dispatches operations and seals the authority. Sessions and
//! shares are in `unlock`, customers in `customers`. Operations wait for the disk and the HSM, so run them on a
//! blocking thread.

use std::sync::{Arc, Mutex, MutexGuard, TryLockError};
use std::time::{Duration, Instant};

use audit::{Clock, Event, Log, SystemClock};
use base::sync::lock;
use base::time::unix_seconds;
use ceremony::approval::SignedApproval;
use quorum::Timestamp;
use state::StateDir;
use tokio::sync::watch;
use wire::{Problem, ProblemType};

use super::backlog::Backlog;
use super::carried::RevocationBook;
use super::drill::Drills;
use super::hsms::Changing;
use super::keyring::Keyring;
use super::ledger::Ledger;
use super::node::ThisNode;
use super::notary::Notary;
use super::other_hsms::OtherHsms;
use super::phase::{Phase, Sealed};
use super::plan_book::PlanBook;
use super::problems::{audit_unavailable, hindered};
use super::reshare::Resharing;
use super::seen::Seen;
use super::start::{Digests, Unlogged};
use super::status::StatusSource;
use super::token::{Token, with_remedy};
use super::vault::Vault;
use crate::operator::{Answer, ClockReply, Hindrance, ManifestChainReply, Op, StatusReport};
use crate::service::link::{PublicKeyRow, Snapshot};

/// The components that the desk uses.
pub(super) struct Equipment {
    pub(super) token: Token,
    pub(super) notary: Arc<Notary>,
    pub(super) other_hsms: OtherHsms,
    pub(super) node: ThisNode,
    pub(super) log: Arc<Log>,
    pub(super) vault: Arc<Vault>,
    pub(super) ledger: Arc<Ledger>,
    pub(super) plans: PlanBook,
    pub(super) status: Arc<StatusSource>,
    pub(super) snapshots: watch::Sender<Arc<Snapshot>>,
    pub(super) seen: Arc<Seen>,
    pub(super) public_authority: String,
    pub(super) session_time: Duration,
    pub(super) digests: Digests,
}

/// How long an operator waits for a change to reach the proxies, so that the very next request sees it.
const PROXIES_PATIENCE: Duration = Duration::from_secs(2);

/// How often a caller with a deadline checks whether the desk is free.
const LOOK_AGAIN: Duration = Duration::from_millis(5);

/// How long to wait before retrying an HSM that failed to destroy a key.
pub(super) const RETIRE_PAUSE: Duration = Duration::from_secs(30);

/// The desk. One operation at a time.
pub(super) struct Desk {
    pub(super) equipment: Equipment,
    state: Mutex<DeskState>,
}

/// The state that only one operation at a time may access.
pub(super) struct DeskState {
    pub(super) state: StateDir,
    pub(super) phase: Phase,
    /// Events of a change that is durable in the state directory but not logged yet. There is at most one such change,
    /// because the next must wait until they are logged.
    pub(super) unlogged: Backlog,
    /// Whether a change to the revocations failed and the disk has been unreadable since.
    pub(super) unread: bool,
    /// Changes by an earlier process that no signed entry records. They are logged once their MACs are checked.
    pub(super) recovered: Option<Unlogged>,
    /// The log's revocations after a restore. Any that the registry lacks are added before anything is issued.
    pub(super) revocation_book: RevocationBook,
    /// A reshare that is waiting for its holders. Exists only while unlocked.
    pub(super) resharing: Option<Box<Resharing>>,
    /// A change of HSMs that is waiting for its holders. Exists only while unlocked.
    pub(super) changing: Option<Box<Changing>>,
    /// When to check again for seal keys to destroy.
    pub(super) retire_again: Option<Instant>,
    /// The seal key of the last reshare that this process opened. It stands in for the note that a token without data objects cannot keep.
    pub(super) newest_key: Option<quorum::Name>,
    /// An open drill, or a backup that was uploaded for one.
    pub(super) drills: Drills,
}

impl Desk {
    /// A desk for a sealed authority. `recovered` has the changes that are not logged yet.
    pub(super) fn new(equipment: Equipment, state: StateDir, recovered: Option<Unlogged>) -> Self {
        let phase = Phase::Sealed(Sealed);
        Self {
            equipment,
            state: Mutex::new(DeskState {
                state,
                phase,
                unlogged: Backlog::default(),
                unread: false,
                recovered,
                revocation_book: RevocationBook::default(),
                resharing: None,
                changing: None,
                // The previous process may have died during a reshare.
                retire_again: Some(Instant::now()),
                newest_key: None,
                drills: Drills::default(),
            }),
        }
    }

    /// Adds the revocations recorded in the log.
    pub(super) fn with_revocation_book(self, book: RevocationBook) -> Self {
        self.occupy().revocation_book = book;
        self
    }

    /// Performs an operation for the user `uid`.
    ///
    /// # Errors
    /// The problem to send to the operator.
    pub(super) fn perform(&self, op: Op, uid: u32) -> Result<Answer, Problem> {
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
        let done = self.perform_now(op, uid)?;
        let notary = &self.equipment.notary;
        match effect {
            Effect::Gives | Effect::Forgives => notary.cover_done()?,
            Effect::Restricts => notary.after_restriction(),
            Effect::Locks => notary.after_lock(),
            Effect::Other => {}
        }
        if waits {
            // The desk stays free during this wait.
            let number = self.equipment.snapshots.borrow().number;
            if !self.equipment.seen.wait(number, PROXIES_PATIENCE) {
                tracing::warn!("a proxy has not acknowledged the change yet");
            }
        }
        Ok(done)
    }

    fn perform_now(&self, op: Op, uid: u32) -> Result<Answer, Problem> {
        if matches!(op, Op::Lock {}) {
            // An urgent lock must not wait behind an operation that is stuck on a slow HSM.
            self.equipment.vault.seal();
        }
        // Check before taking the desk, so that a hanging HSM does not delay a suspension queued behind this.
        if Effect::of(&op) == Effect::Gives && self.equipment.vault.with(|_| ()).is_ok() {
            self.equipment.notary.check_ready()?;
        }
        let mut desk = self.occupy();
        self.expire(&mut desk);
        // A backup can still rescue a database whose file was deleted.
        if !matches!(
            op,
            Op::Lock {} | Op::Backup {} | Op::ManifestChain {} | Op::ClockConfirm {}
        ) {
            self.check_files(&mut desk).map_err(|problem| {
                with_remedy(problem, Some(Hindrance::StateDisplaced.remedy()))
            })?;
        }
        let answer = match op {
            Op::ClockConfirm {} => self.confirm_clock(uid).map(Answer::from),
            Op::Status {} => Ok(self.equipment.status.report().into()),
            Op::ManifestChain {} => Ok(manifest_chain(&desk.state).into()),
            Op::SessionOpen { purpose, minutes } => self
                .open_session(&mut desk, &purpose, minutes)
                .map(Answer::from),
            Op::SessionExtend { minutes } => {
                self.extend_session(&mut desk, minutes).map(Answer::from)
            }
            Op::SessionClose {} => self.close_session(&mut desk).map(Answer::from),
            Op::SessionGet {} => self.get_session(&mut desk).map(Answer::from),
            Op::ShareSubmit { session, envelope } => self
                .submit(&mut desk, &session, &envelope)
                .map(Answer::from),
            Op::Lock {} => Ok(self.lock(&mut desk, uid).into()),
            Op::ReshareCheck { plan } => self
                .check_reshare_plan(&desk, &plan)
                .map(|_| self.equipment.status.report().into()),
            Op::ResharePapers {} => self.reshare_papers(&desk).map(Answer::from),
            op @ (Op::ReshareOpen { .. }
            | Op::ReshareGet {}
            | Op::ReshareConsent { .. }
            | Op::ReshareKey { .. }
            | Op::ReshareConfirm { .. }
            | Op::ReshareConfirmDomain { .. }
            | Op::ReshareWaive { .. }
            | Op::ReshareCommit {}
            | Op::ReshareAbort {}) => self.reshare(&mut desk, op, uid),
            op @ (Op::DrillLoad { .. }
            | Op::DrillOpen { .. }
            | Op::DrillGet {}
            | Op::DrillShare { .. }
            | Op::DrillClose {}
            | Op::DrillRecord { .. }) => self.drill(&mut desk, op),
            Op::Backup {} => self.backup(&mut desk, uid).map(Answer::from),
            Op::LogKey { recipient } => self
                .export_log_key(&mut desk, uid, &recipient)
                .map(Answer::from),
            op @ (Op::HsmList {}
            | Op::HsmOpen { .. }
            | Op::HsmGet {}
            | Op::HsmSign { .. }
            | Op::HsmCommit {}
            | Op::HsmPapers {}
            | Op::HsmFinish { .. }
            | Op::HsmGone { .. }
            | Op::HsmAbort {}) => self.manage_hsms(&mut desk, op, uid),
            op => self.manage_customers(&mut desk, op, uid),
        };
        // Record the files' new lengths.
        let _ = self.check_files(&mut desk);
        answer
    }

    /// Refuses to work on a database that the next start would not find.
    pub(super) fn check_files(&self, desk: &mut DeskState) -> Result<(), Problem> {
        let displaced = desk.state.displaced_file();
        self.equipment
            .status
            .note_state_displaced(displaced.is_some());
        let Some(file) = displaced else { return Ok(()) };
        tracing::error!(file = %file.display(), "file was removed, moved or truncated");
        Err(hindered(Hindrance::StateDisplaced))
    }

    fn confirm_clock(&self, uid: u32) -> Result<ClockReply, Problem> {
        let expected = self
            .equipment
            .log
            .confirm_clock(uid)
            .map_err(audit_unavailable)?;
        Ok(ClockReply {
            now: SystemClock.now().wall,
            expected,
        })
    }

    /// Ends an expired session, and destroys keys left over from a reshare.
    pub(super) fn tick(&self) {
        let mut desk = self.occupy();
        // Nothing may be logged after shutdown.
        if matches!(desk.phase, Phase::Stopping) {
            return;
        }
        self.expire(&mut desk);
        // A change held up by a blocked log is logged and served once the log works again.
        if self.equipment.status.hindrance().is_none()
            && let Err(problem) = self.settle(&mut desk)
        {
            tracing::warn!(%problem, "the last change is not logged yet");
        }
        self.look_after_drills(&mut desk);
        let due = |time: &Instant| *time <= Instant::now();
        // Keys are still owed on an HSM that was removed while unreachable.
        if desk.retire_again.is_none() && !self.equipment.status.owed_keys().is_empty() {
            desk.retire_again = Some(Instant::now() + RETIRE_PAUSE);
        }
        // The new keys of an open reshare or change of HSMs are not leftovers.
        let open = desk.resharing.is_some() || desk.changing.is_some();
        if desk.retire_again.as_ref().is_some_and(due) && !open {
            self.retire_keys(&mut desk);
        }
    }

    /// Wipes everything and closes the desk at shutdown.
    pub(super) fn close(&self) {
        let mut desk = self.occupy();
        self.seal(&mut desk, "stop", None);
        desk.phase = Phase::Stopping;
        if let Err(problem) = self.log_rest(&mut desk) {
            tracing::error!(%problem, "the last change is not logged; the next start will report it");
        }
    }

    fn lock(&self, desk: &mut DeskState, uid: u32) -> StatusReport {
        self.seal(desk, "operator", Some(uid));
        self.equipment.status.report()
    }

    /// Wipes first and logs afterwards, so that a failing log cannot keep secrets in memory.
    pub(super) fn seal(&self, desk: &mut DeskState, reason: &str, operator: Option<u32>) {
        self.equipment.vault.seal();
        self.close_drill(desk, if operator.is_some() { "locked" } else { reason });
        let resharing = desk.resharing.take();
        let event = match &desk.phase {
            Phase::Sealed(_) | Phase::Stopping => return,
            Phase::Unlocked(_) => Event::Locked {
                reason: reason.to_owned(),
                operator,
            },
            Phase::Unlocking(unlocking) => Event::SessionClosed {
                session: unlocking.id(),
                reason: if operator.is_some() { "locked" } else { reason }.to_owned(),
            },
        };
        desk.phase = Phase::Sealed(Sealed);
        self.note(&desk.phase);
        self.publish();
        tracing::info!(reason, "sealed");
        if let Err(error) = self.equipment.log.append_blocking(event) {
            tracing::error!(%error, "wiped the secrets, but could not write the audit entry");
        }
        let why = if operator.is_some() { "locked" } else { reason };
        self.undo_change(desk, why);
        if let Some(resharing) = resharing {
            self.close_reshare(desk, *resharing, why);
        }
    }

    fn expire(&self, desk: &mut DeskState) {
        if let Some(over) = desk.resharing.take_if(|resharing| resharing.expire()) {
            self.close_reshare(desk, *over, "expired");
        }
        if desk.changing.as_mut().is_some_and(|open| open.expire()) {
            self.undo_change(desk, "expired");
        }
        let Phase::Unlocking(unlocking) = &mut desk.phase else {
            return;
        };
        if !unlocking.session.expire(Instant::now()) {
            return;
        }
        let event = Event::SessionClosed {
            session: unlocking.id(),
            reason: "expired".to_owned(),
        };
        desk.phase = Phase::Sealed(Sealed);
        self.note(&desk.phase);
        tracing::info!("the unlock session expired; wiped its shares");
        if let Err(error) = self.equipment.log.append_blocking(event) {
            tracing::error!(%error, "could not write the end of the session to the audit log");
        }
    }

    /// Logs an event, and waits until it is durable.
    pub(super) fn log(&self, event: Event) -> Result<(), Problem> {
        let log = &self.equipment.log;
        log.append_blocking(event.clone())
            .map_err(audit_unavailable)?;
        self.note_logged(&event);
        Ok(())
    }

    /// Updates the in-memory records with an event that was just logged.
    pub(super) fn note_logged(&self, event: &Event) {
        self.equipment.status.note_key(event);
        self.equipment.plans.note(event);
    }

    /// Records the current phase for the status.
    pub(super) fn note(&self, phase: &Phase) {
        self.equipment.status.note(phase);
    }

    /// Sends the proxies a current snapshot.
    pub(super) fn publish(&self) {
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
        let keys = self.equipment.vault.with(rows).ok();
        let before = Snapshot::clone(&self.equipment.snapshots.borrow());
        self.equipment.snapshots.send_replace(Arc::new(Snapshot {
            keys,
            number: before.number + 1,
            ..before
        }));
    }

    /// Takes the desk. Its state stays consistent, so a poisoned lock is safe to use.
    pub(super) fn occupy(&self) -> MutexGuard<'_, DeskState> {
        lock(&self.state)
    }

    /// Takes the desk with a deadline, for callers that cannot wait for the HSM. `None` if the desk is still busy then.
    pub(super) fn occupy_by(&self, deadline: Instant) -> Option<MutexGuard<'_, DeskState>> {
        loop {
            match self.state.try_lock() {
                Ok(desk) => return Some(desk),
                Err(TryLockError::Poisoned(desk)) => return Some(desk.into_inner()),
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
    /// Waives the destruction of an owed key.
    Forgives,
    Restricts,
    Locks,
    /// None of the above, or a ceremony that waits for its own checkpoint.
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
            Op::Lock {} => Self::Locks,
            _ => Self::Other,
        }
    }
}

pub(super) fn now() -> Result<Timestamp, Problem> {
    Timestamp::from_unix_seconds(unix_seconds()).ok_or_else(|| {
        Problem::new(
            ProblemType::Internal,
            "the clock is outside the supported date range",
        )
    })
}

/// Numbers the approvals from the socket, so that a refusal can name each one.
pub(super) fn numbered(approvals: &[SignedApproval]) -> Vec<(String, SignedApproval)> {
    let names = (1..).map(|number| format!("approval {number}"));
    names.zip(approvals.iter().cloned()).collect()
}

fn manifest_chain(state: &StateDir) -> ManifestChainReply {
    ManifestChainReply {
        chain: state.chain().manifests().to_vec(),
    }
}

#[cfg(test)]
#[path = "desk_tests.rs"]
mod tests;
