//! Has the HSM sign the audit log and store its last checkpoint.
//!
//! At startup the authority trusts only entries that a checkpoint covers. So an operation that grants or waives
//! something waits for a checkpoint before it is answered. One that restricts something waits only while the HSM
//! responds. All calls block.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use audit::{Checkpoint, CheckpointError, Log, RotateError};
use base::error::causes;
use base::sync::lock;
use operator_protocol::operator::HsmCheckpoint;
use wire::{Problem, ProblemType};

use super::token::{self, Token, TokenError, compare_log, with_remedy};
use crate::status::StatusSource;

/// How long a change that grants something waits for a checkpoint in progress.
const PATIENCE: Duration = Duration::from_secs(20);
/// How long a restriction waits for a checkpoint in progress.
const HASTE: Duration = Duration::from_secs(2);
/// The log is signed every second, so unsigned entries this old mean trouble with the HSM or the disk.
const OVERDUE: Duration = Duration::from_secs(4);

const MINUTE: Duration = Duration::from_secs(60);
const DAY: Duration = Duration::from_secs(24 * 3_600);

/// Creates every checkpoint of a running authority, and stores the latest one on the HSM.
pub(crate) struct Checkpointer {
    log: Arc<Log>,
    status: Arc<StatusSource>,
    /// A separate connection, so that a checkpoint never waits for an operation at the controller.
    patient: Token,
    hasty: Token,
    /// The HSM signs nothing until it has been compared with the disk, because it may show that the disk is stale.
    compared: AtomicBool,
    schedule: Mutex<Schedule>,
    /// Held while the token is written, so that an older checkpoint never overtakes a newer one.
    keeping: Mutex<()>,
}

impl Checkpointer {
    /// `compared` is true if the HSM and the disk were compared at startup.
    pub(crate) fn new(
        log: Arc<Log>,
        status: Arc<StatusSource>,
        patient: Token,
        hasty: Token,
        compared: bool,
    ) -> Self {
        Self {
            schedule: Mutex::new(Schedule::starting_at(log.tree_head().size)),
            log,
            status,
            patient,
            hasty,
            compared: AtomicBool::new(compared),
            keeping: Mutex::default(),
        }
    }

    /// Signs the log as it is now.
    pub(crate) fn checkpoint(&self) -> Result<Checkpoint, CheckpointError> {
        self.log.checkpoint(|head| self.sign(&self.patient, head))
    }

    /// Closes the log's shard.
    pub(crate) fn rotate(&self) -> Result<Checkpoint, RotateError> {
        self.log.rotate(|head| self.sign(&self.patient, head))
    }

    /// Refuses a change before it is made if no checkpoint could cover it.
    pub(crate) fn check_ready(&self) -> Result<(), Problem> {
        let node = self.patient.node().node.as_str();
        let ready = match self.patient.client().find_node_key(node) {
            Err(error) => Err(CheckpointError::Signer(error.into())),
            Ok(_) if self.log.unsigned_for() >= OVERDUE => self.cover_by(&self.patient, PATIENCE),
            Ok(_) => Ok(()),
        };
        ready.map_err(|error| problem("nothing was changed", &error))
    }

    /// Waits until a checkpoint covers everything that is in the log now.
    pub(crate) fn cover(&self) -> Result<(), Problem> {
        self.cover_by(&self.patient, PATIENCE)
            .map_err(|error| problem("no checkpoint covers the audit log yet", &error))
    }

    /// Like [`Checkpointer::cover`], for an operation that is already done and must not be repeated.
    pub(crate) fn cover_done(&self) -> Result<(), Problem> {
        self.cover().map_err(|problem| {
            let detail = format!("the operation succeeded, but {}", problem.detail());
            let remedy = "do not repeat it; `dta status` shows why the log cannot be signed, and signing resumes \
             automatically once that is fixed";
            with_remedy(Problem::new(problem.kind(), detail), Some(remedy))
        })
    }

    /// Call after a restriction that leaves the state digest alone, such as a revocation, which a rolled-back disk
    /// would undo.
    pub(crate) fn after_restriction(&self) {
        lock(&self.schedule).soon = Some(self.log.tree_head().size);
        self.cover_and_keep_in_haste();
    }

    /// Call after a change of the state digest, at an unlock, and as a lock ends. A failure refuses nothing, and shows
    /// in the status.
    pub(crate) fn keep_at_once(&self) {
        self.make_keeping_due();
        self.cover_and_keep_in_haste();
    }

    /// Has [`Checkpointer::keep`] write as soon as the log's present entries are signed, even after a recent failure.
    pub(crate) fn make_keeping_due(&self) {
        let mut schedule = lock(&self.schedule);
        schedule.at_once = Some(self.log.tree_head().size);
        schedule.failed = None;
    }

    /// Call after the process logs its last entry.
    pub(crate) fn after_stop(&self) -> Result<(), CheckpointError> {
        let size = self.checkpoint()?.head().size;
        *lock(&self.schedule) = Schedule::starting_at(size);
        self.keep();
        Ok(())
    }

    /// Whether [`Checkpointer::keep`] has something to do. Does not block.
    pub(crate) fn is_keeping_due(&self) -> bool {
        let signed = self.log.last_checkpoint().head().size;
        self.status.owner.may_write() && lock(&self.schedule).is_due(signed, Instant::now())
    }

    /// Stops the checkpointer from writing to the token until the guard is dropped.
    pub(crate) fn pause_keeping(&self) -> MutexGuard<'_, ()> {
        lock(&self.keeping)
    }

    /// Writes the last checkpoint to the token, if that is due, the authority is unlocked, and this machine owns the token.
    pub(crate) fn keep(&self) {
        let _alone = lock(&self.keeping);
        if !self.is_keeping_due() {
            return;
        }

        let signed = self.log.last_checkpoint().head().size;
        let outcome = self
            .write_to_token()
            .unwrap_or_else(|error| HsmCheckpoint::Failed {
                reason: error.to_string(),
            });
        let is_news = self.status.note_hsm_checkpoint(&outcome);

        let HsmCheckpoint::Failed { reason } = outcome else {
            return lock(&self.schedule).note_written(signed, Instant::now());
        };

        lock(&self.schedule).failed = Some(Instant::now());
        if is_news {
            tracing::warn!(
                error = reason,
                "could not store the last checkpoint on the HSM; only the anchor directory has it"
            );
        }
    }

    fn write_to_token(&self) -> Result<HsmCheckpoint, TokenError> {
        let chain = self.status.manifests();
        let owner = &self.status.owner;
        let token = owner
            .identify_in_use(&chain, token::PATIENCE)?
            .owned_by(owner, &chain)?;
        Ok(token.write_checkpoint(chain.authority_id())?)
    }

    fn cover_and_keep_in_haste(&self) {
        if self.log.unsigned_for() >= OVERDUE {
            return;
        }

        match self.cover_by(&self.hasty, HASTE) {
            Ok(()) => self.keep(),
            Err(error) => tracing::warn!(
                error = causes(&error),
                "a restriction has taken effect, but no checkpoint covers it yet"
            ),
        }
    }

    fn cover_by(&self, token: &Token, patience: Duration) -> Result<(), CheckpointError> {
        let size = self.log.tree_head().size;
        let deadline = Instant::now() + patience;
        self.log
            .cover(size, deadline, |head| self.sign(token, head))
    }

    fn sign(&self, token: &Token, head: &[u8]) -> Result<Vec<u8>, TokenError> {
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
        CheckpointError::Signer(_) | CheckpointError::Signature(_) | CheckpointError::Busy => {
            ProblemType::HsmUnavailable
        }
        _ => ProblemType::AuditUnavailable,
    };
    with_remedy(
        Problem::new(kind, format!("{what}: {}", causes(error))),
        error.remedy(),
    )
}

/// When to store the last checkpoint on the token. One write per second would wear out its flash memory.
#[derive(Debug, Default)]
struct Schedule {
    /// Write as soon as a checkpoint covers this many entries.
    at_once: Option<u64>,
    /// Like `at_once`, but at most once a minute.
    soon: Option<u64>,
    written: Option<Instant>,
    written_for_soon: Option<Instant>,
    failed: Option<Instant>,
}

impl Schedule {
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

    fn note_written(&mut self, signed: u64, now: Instant) {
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
        let mut schedule = Schedule::starting_at(5);
        let now = Instant::now();
        assert!(!schedule.is_due(4, now + DAY) && schedule.is_due(5, now));
        schedule.note_written(5, now);
        assert!(!schedule.is_due(9, now + DAY - SECOND) && schedule.is_due(9, now + DAY));
    }

    #[test]
    fn restrictions_are_kept_at_most_once_a_minute_and_a_lock_at_once() {
        let mut schedule = Schedule::starting_at(5);
        let now = Instant::now();
        schedule.note_written(5, now);
        schedule.soon = Some(6);
        assert!(!schedule.is_due(5, now) && schedule.is_due(6, now));
        schedule.note_written(6, now);
        schedule.soon = Some(7);
        assert!(!schedule.is_due(7, now + MINUTE - SECOND) && schedule.is_due(7, now + MINUTE));
        schedule.at_once = Some(8);
        assert!(schedule.is_due(8, now));
        schedule.note_written(7, now);
        assert!(
            schedule.is_due(8, now),
            "a write that was under way does not count"
        );
    }

    #[test]
    fn a_write_that_failed_is_tried_again_after_a_minute() {
        let mut schedule = Schedule::starting_at(5);
        let now = Instant::now();
        schedule.failed = Some(now);
        assert!(!schedule.is_due(5, now + SECOND) && schedule.is_due(5, now + MINUTE));
    }
}
