//! Has the HSM sign the audit log and store its last checkpoint.
//!
//! At startup the authority trusts only entries that a checkpoint covers. So an operation that grants or waives
//! something waits for a checkpoint before it is answered. One that restricts something waits only while the HSM
//! responds. All calls block.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use audit::{AuditLog, Checkpoint, CheckpointError, ShardRotationError};
use base::error::error_chain;
use base::sync::lock;
use operator_protocol::operator::HsmCheckpointStatus;
use wire::{Problem, ProblemType};

use super::token::{self, HsmTokenError, NodeHsm, compare_log, with_remedy};
use crate::status::StatusTracker;

/// How long a change that grants something waits for a checkpoint in progress.
const GRANT_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a restriction waits for a checkpoint in progress.
const RESTRICTION_TIMEOUT: Duration = Duration::from_secs(2);
/// The log is signed every second, so unsigned entries this old mean trouble with the HSM or the disk.
const OVERDUE_AFTER: Duration = Duration::from_secs(4);

const MINUTE: Duration = Duration::from_secs(60);
const DAY: Duration = Duration::from_secs(24 * 3_600);

/// Creates every checkpoint of a running authority, and stores the latest one on the HSM.
pub(crate) struct Checkpointer {
    log: Arc<AuditLog>,
    status: Arc<StatusTracker>,
    /// A separate connection, so that a checkpoint never waits for an operation at the controller.
    token: NodeHsm,
    short_timeout_token: NodeHsm,
    /// The HSM signs nothing until it has been compared with the disk, because it may show that the disk is stale.
    compared: AtomicBool,
    schedule: Mutex<CheckpointStoreSchedule>,
    /// Held while the token is written, so that an older checkpoint never overtakes a newer one.
    store_lock: Mutex<()>,
}

impl Checkpointer {
    /// `compared` is true if the HSM and the disk were compared at startup.
    pub(crate) fn new(
        log: Arc<AuditLog>,
        status: Arc<StatusTracker>,
        token: NodeHsm,
        short_timeout_token: NodeHsm,
        compared: bool,
    ) -> Self {
        Self {
            schedule: Mutex::new(CheckpointStoreSchedule::starting_at(log.tree_head().size)),
            log,
            status,
            token,
            short_timeout_token,
            compared: AtomicBool::new(compared),
            store_lock: Mutex::default(),
        }
    }

    /// Signs the log as it is now.
    pub(crate) fn checkpoint(&self) -> Result<Checkpoint, CheckpointError> {
        self.log.checkpoint(|head| self.sign(&self.token, head))
    }

    /// Closes the log's shard.
    pub(crate) fn rotate(&self) -> Result<Checkpoint, ShardRotationError> {
        self.log.rotate(|head| self.sign(&self.token, head))
    }

    /// Refuses a change before it is made if no checkpoint could cover it.
    pub(crate) fn check_ready(&self) -> Result<(), Problem> {
        let node = self.token.node().node.as_str();
        let ready = match self.token.client().find_node_key(node) {
            Err(error) => Err(CheckpointError::Signer(error.into())),
            Ok(_) if self.log.unsigned_for() >= OVERDUE_AFTER => {
                self.sign_log_with(&self.token, GRANT_TIMEOUT)
            }
            Ok(_) => Ok(()),
        };
        ready.map_err(|error| problem("nothing was changed", &error))
    }

    /// Waits until a checkpoint covers everything that is in the log now.
    pub(crate) fn ensure_log_signed(&self) -> Result<(), Problem> {
        self.sign_log_with(&self.token, GRANT_TIMEOUT)
            .map_err(|error| problem("no checkpoint covers the audit log yet", &error))
    }

    /// Like [`Checkpointer::ensure_log_signed`], for an operation that is already done and must not be repeated.
    pub(crate) fn ensure_log_signed_after_success(&self) -> Result<(), Problem> {
        self.ensure_log_signed().map_err(|problem| {
            let detail = format!("the operation succeeded, but {}", problem.detail());
            let remedy = "do not repeat the operation. `dta status` shows why the log cannot be signed, and signing resumes \
                automatically once that is fixed";
            with_remedy(Problem::new(problem.kind(), detail), Some(remedy))
        })
    }

    /// Call after a restriction that leaves the state digest alone, such as a revocation, which a rolled-back disk
    /// would undo. The write to the token follows in the background, because its ownership check restarts the HSM's
    /// library, which takes a smart card many seconds.
    pub(crate) fn after_restriction(&self) {
        lock(&self.schedule).soon = Some(self.log.tree_head().size);
        self.try_sign();
    }

    /// Call after a change of the state digest, at an unlock, and as a lock ends. A failure refuses nothing, and shows
    /// in the status.
    pub(crate) fn store_now(&self) {
        self.schedule_store();
        if self.try_sign() {
            self.store_if_due();
        }
    }

    /// Has [`Checkpointer::store_if_due`] write as soon as the log's present entries are signed, even after a recent failure.
    pub(crate) fn schedule_store(&self) {
        let mut schedule = lock(&self.schedule);
        schedule.at_once = Some(self.log.tree_head().size);
        schedule.failed = None;
    }

    /// Call after the process logs its last entry.
    pub(crate) fn after_stop(&self) -> Result<(), CheckpointError> {
        let size = self.checkpoint()?.head().size;
        *lock(&self.schedule) = CheckpointStoreSchedule::starting_at(size);
        self.store_if_due();
        Ok(())
    }

    /// Whether [`Checkpointer::store_if_due`] has something to do. Does not block.
    pub(crate) fn is_store_due(&self) -> bool {
        let signed = self.log.last_checkpoint().head().size;
        self.status.owner.may_write() && lock(&self.schedule).is_due(signed, Instant::now())
    }

    /// Stops the checkpointer from writing to the token until the guard is dropped.
    pub(crate) fn pause_storing(&self) -> MutexGuard<'_, ()> {
        lock(&self.store_lock)
    }

    /// Writes the last checkpoint to the token, if that is due, the authority is unlocked, and this machine owns the token.
    pub(crate) fn store_if_due(&self) {
        let _alone = lock(&self.store_lock);
        if !self.is_store_due() {
            return;
        }

        let signed = self.log.last_checkpoint().head().size;
        let outcome = self
            .write_to_token()
            .unwrap_or_else(|error| HsmCheckpointStatus::Failed {
                reason: error.to_string(),
            });
        let has_changed = self.status.record_hsm_checkpoint(&outcome);

        let HsmCheckpointStatus::Failed { reason } = outcome else {
            return lock(&self.schedule).record_write(signed, Instant::now());
        };

        lock(&self.schedule).failed = Some(Instant::now());
        if has_changed {
            tracing::warn!(
                error = reason,
                "could not store the last checkpoint on the HSM; only the anchor directory has it"
            );
        }
    }

    fn write_to_token(&self) -> Result<HsmCheckpointStatus, HsmTokenError> {
        let chain = self.status.manifests();
        let owner = &self.status.owner;
        let token = owner
            .identify_in_use(&chain, token::SHORT_TIMEOUTS)?
            .verify_ownership(owner, &chain)?;
        Ok(token.write_checkpoint(chain.authority_id())?)
    }

    /// Returns whether a checkpoint now covers the log. If not, the status shows that, and an alert fires.
    fn try_sign(&self) -> bool {
        if self.log.unsigned_for() >= OVERDUE_AFTER {
            return false;
        }

        let signed = self.sign_log_with(&self.short_timeout_token, RESTRICTION_TIMEOUT);
        if let Err(error) = &signed {
            tracing::warn!(
                error = error_chain(error),
                "a restriction has taken effect, but no checkpoint covers it yet"
            );
        }
        signed.is_ok()
    }

    fn sign_log_with(&self, token: &NodeHsm, timeout: Duration) -> Result<(), CheckpointError> {
        let size = self.log.tree_head().size;
        let deadline = Instant::now() + timeout;
        self.log
            .ensure_checkpoint_covers(size, deadline, |head| self.sign(token, head))
    }

    fn sign(&self, token: &NodeHsm, head: &[u8]) -> Result<Vec<u8>, HsmTokenError> {
        if !self.compared.load(Ordering::Acquire) {
            let chain = self.status.manifests();
            token.compare(&chain)?;
            compare_log(token.client(), &chain, &self.log)?;
            self.compared.store(true, Ordering::Release);
        }

        Ok(token.sign(head)?)
    }
}

fn problem(what: &str, error: &CheckpointError) -> Problem {
    let kind = match error {
        CheckpointError::Signer(_)
        | CheckpointError::Signature(_)
        | CheckpointError::SignerTimedOut => ProblemType::HsmUnavailable,
        _ => ProblemType::AuditUnavailable,
    };
    with_remedy(
        Problem::new(kind, format!("{what}: {}", error_chain(error))),
        error.remedy(),
    )
}

/// When to store the last checkpoint on the token. One write per second would wear out its flash memory.
#[derive(Debug, Default)]
struct CheckpointStoreSchedule {
    /// Write as soon as a checkpoint covers this many entries.
    at_once: Option<u64>,
    /// Like `at_once`, but at most once a minute.
    soon: Option<u64>,
    written: Option<Instant>,
    written_for_soon: Option<Instant>,
    failed: Option<Instant>,
}

impl CheckpointStoreSchedule {
    /// The first write waits for a checkpoint made by this process, because the one on the disk may be older than the
    /// token's.
    fn starting_at(size: u64) -> Self {
        Self {
            at_once: Some(size),
            ..Self::default()
        }
    }

    fn is_due(&self, signed: u64, now: Instant) -> bool {
        let covered = |size| size <= signed;
        let ago = |pause| move |then| now.saturating_duration_since(then) >= pause;
        let wanted = self.at_once.is_some_and(covered)
            || (self.soon.is_some_and(covered) && self.written_for_soon.is_none_or(ago(MINUTE)))
            || self.written.is_some_and(ago(DAY));
        wanted && self.failed.is_none_or(ago(MINUTE))
    }

    fn record_write(&mut self, signed: u64, now: Instant) {
        self.at_once.take_if(|size| *size <= signed);
        if self.soon.take_if(|size| *size <= signed).is_some() {
            self.written_for_soon = Some(now);
        }
        (self.written, self.failed) = (Some(now), None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn the_token_is_written_once_the_start_is_signed_and_then_daily() {
        let mut schedule = CheckpointStoreSchedule::starting_at(5);
        let now = Instant::now();
        assert!(!schedule.is_due(4, now + DAY) && schedule.is_due(5, now));
        schedule.record_write(5, now);
        assert!(!schedule.is_due(9, now + DAY - SECOND) && schedule.is_due(9, now + DAY));
    }

    #[test]
    fn restrictions_are_kept_at_most_once_a_minute_and_a_lock_at_once() {
        let mut schedule = CheckpointStoreSchedule::starting_at(5);
        let now = Instant::now();
        schedule.record_write(5, now);
        schedule.soon = Some(6);
        assert!(!schedule.is_due(5, now) && schedule.is_due(6, now));
        schedule.record_write(6, now);
        schedule.soon = Some(7);
        assert!(!schedule.is_due(7, now + MINUTE - SECOND) && schedule.is_due(7, now + MINUTE));
        schedule.at_once = Some(8);
        assert!(schedule.is_due(8, now));
        schedule.record_write(7, now);
        assert!(
            schedule.is_due(8, now),
            "a write that was under way does not count"
        );
    }

    #[test]
    fn a_write_that_failed_is_tried_again_after_a_minute() {
        let mut schedule = CheckpointStoreSchedule::starting_at(5);
        let now = Instant::now();
        schedule.failed = Some(now);
        assert!(!schedule.is_due(5, now + SECOND) && schedule.is_due(5, now + MINUTE));
    }
}
