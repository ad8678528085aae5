//! The only thread that writes the journal: group commit, the latch, and the clock rules.
//!
//! It writes all queued entries as one batch, syncs once, and only then answers. A failed write or sync blocks the log
//! until it is reopened. The writer truncates that batch, because a page whose sync failed may never reach the disk.
//!
//! A full disk or a moved journal loses no data. The writer resumes once that is fixed, and logs the outage.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, mpsc};
use std::time::{Duration, Instant};
use std::{fs, io};

use base::sync::lock;
use rustix::fs::StatVfs;
use tokio::sync::oneshot;

use crate::clock_monitor::{ClockFault, ClockMonitor};
use crate::entry::{DraftEntry, EntryTooLong};
use crate::error::stays_observable;
use crate::event::EventClass;
use crate::failure_latch::FailureLatch;
use crate::journal::{JournalFile, PREALLOCATION_BYTES};
use crate::tile_thread::TileQueue;
use crate::tree::MerkleTree;
use crate::{
    AppendError, AppendReceipt, AuditEvent, Clock, ClockReading, LogState, Timestamp, files,
    journal_format,
};

/// The state shared between the writer and the log's callers.
pub(crate) struct SharedWriterState {
    queue: Mutex<WriterQueue>,
    wake: Condvar,
    capacity: usize,
    committed: Mutex<DurableLogState>,
    clock: Arc<dyn Clock>,
    monitor: Mutex<ClockMonitor>,
    /// Whether the failure latch could be written nowhere.
    pub(crate) is_failure_unmarked: AtomicBool,
}

#[derive(Debug, Default)]
struct WriterQueue {
    waiting: Vec<QueuedEntry>,
    pause: Option<WriterPauseRequest>,
    inspection: Option<InspectionReason>,
    closed: bool,
    /// Whether this process's last event has been queued.
    ended: bool,
    /// Whether the latest entry's caller announced another entry.
    more_follow: bool,
    /// The earliest deadline of the waiting entries, at which their batch is written.
    due: Option<Instant>,
}

impl WriterQueue {
    /// Whether the writer should wait briefly for more entries to join the batch.
    fn is_gathering(&self) -> bool {
        self.more_follow && self.waiting.len() < FULL_BATCH && !self.closed
    }
}

/// What follows an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NextEntryHint {
    /// Another entry, within moments.
    More,
    /// The caller does not know whether more will follow.
    Unknown,
    /// Nothing: the log accepts no more entries.
    End,
}

/// What the writer does next.
enum WriterJob {
    Batch(Vec<QueuedEntry>),
    Pause(WriterPauseRequest),
    Inspect(InspectionReason),
}

/// Why the writer should check its file, its disk and the clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum InspectionReason {
    Routine,
    /// Writing the checkpoint found the disk full. The journal would notice only once its preallocated space ran out.
    DiskFull,
}

/// The longest that the writer pauses for the HSM and the disk.
pub(crate) const MAX_PAUSE: Duration = Duration::from_secs(1);

/// The usual time that an entry waits for announced ones, so that they share one sync and one wake-up.
pub const BATCH_TIMEOUT: Duration = Duration::from_millis(2);
/// A batch this large does not wait for more entries. Its sync costs each of them little, and the cores have the next
/// requests to compute meanwhile.
const FULL_BATCH: usize = 24;

/// Asks the writer to pause between two batches.
#[derive(Debug)]
pub(crate) struct WriterPauseRequest {
    /// The writer reports here that it has paused, with the tree and the time that a new entry would get. It sends
    /// nothing if the log is unhealthy.
    pub(crate) ready: mpsc::SyncSender<(MerkleTree, Timestamp)>,
    /// The shard to continue in. If none arrives in time, the writer stays in the current one.
    pub(crate) next_shard: mpsc::Receiver<io::Result<NextShard>>,
    pub(crate) gate: Arc<RotationGate>,
}

/// The next journal, with its first entry.
#[derive(Debug)]
pub(crate) struct NextShard {
    pub(crate) journal: JournalFile,
    pub(crate) tree: MerkleTree,
    pub(crate) time: Timestamp,
}

/// Decides the race between the writer timing out and the caller being ready.
#[derive(Debug, Default)]
pub(crate) struct RotationGate(AtomicBool);

impl RotationGate {
    /// Returns whether this call won the race.
    pub(crate) fn close(&self) -> bool {
        !self.0.swap(true, Ordering::SeqCst)
    }
}

/// The log's durable state.
#[derive(Debug)]
pub(crate) struct DurableLogState {
    pub(crate) tree: MerkleTree,
    /// When the oldest entry that no checkpoint covers became durable.
    pub(crate) unsigned_since: Option<Instant>,
    pub(crate) state: LogState,
    pub(crate) syncs: u64,
    /// The time of the last entry.
    pub(crate) last: Timestamp,
    /// When the writer began waiting for the disk, if it is waiting now.
    pub(crate) writing_since: Option<Instant>,
    /// The journal's length, in bytes.
    pub(crate) length: u64,
    /// The time of the first entry in the journal.
    pub(crate) shard_began: Option<Timestamp>,
}

#[derive(Debug)]
struct QueuedEntry {
    draft: DraftEntry,
    class: EventClass,
    answer: ReceiptSender,
}

impl QueuedEntry {
    fn new(event: &AuditEvent, answer: ReceiptSender) -> Result<Self, AppendError> {
        Ok(Self {
            draft: DraftEntry::from_event(event).map_err(|_| AppendError::NotRepresentable)?,
            class: event.class(),
            answer,
        })
    }
}

/// Where the outcome goes.
#[derive(Debug)]
pub(crate) enum ReceiptSender {
    Future(oneshot::Sender<Result<AppendReceipt, AppendError>>),
    Thread(mpsc::SyncSender<Result<AppendReceipt, AppendError>>),
    /// The log's own event: nobody waits.
    Nobody,
}

impl ReceiptSender {
    // It is fine if the caller is no longer waiting: it gave up and sent no reply.
    fn send(self, outcome: Result<AppendReceipt, AppendError>) {
        match self {
            Self::Future(sender) => drop(sender.send(outcome)),
            Self::Thread(sender) => drop(sender.send(outcome)),
            Self::Nobody => {}
        }
    }
}

impl SharedWriterState {
    pub(crate) fn new(
        committed: DurableLogState,
        capacity: usize,
        clock: Arc<dyn Clock>,
        monitor: ClockMonitor,
    ) -> Self {
        Self {
            queue: Mutex::default(),
            wake: Condvar::new(),
            capacity,
            committed: Mutex::new(committed),
            clock,
            monitor: Mutex::new(monitor),
            is_failure_unmarked: AtomicBool::new(false),
        }
    }

    /// Hands an event to the writer.
    pub(crate) fn push(
        &self,
        event: &AuditEvent,
        answer: ReceiptSender,
        then: NextEntryHint,
        max_delay: Duration,
    ) -> Result<(), AppendError> {
        let pending = QueuedEntry::new(event, answer)?;

        let mut queue = lock(&self.queue);
        if queue.closed || queue.ended {
            return Err(AppendError::Closed);
        }
        if queue.waiting.len() >= self.capacity {
            return Err(AppendError::QueueFull {
                waiting: queue.waiting.len(),
            });
        }

        queue.waiting.push(pending);
        let was_gathering = queue.more_follow;
        let due = Instant::now() + max_delay;
        (queue.ended, queue.more_follow) =
            (then == NextEntryHint::End, then == NextEntryHint::More);

        // The writer sleeps only while there are no entries, or while it gathers.
        let is_sooner = queue.due.is_none_or(|before| due < before);
        let wakes = is_sooner || (was_gathering && !queue.is_gathering());
        if is_sooner {
            queue.due = Some(due);
        }
        drop(queue);

        if wakes {
            self.wake.notify_one();
        }
        Ok(())
    }

    /// Stops waiting for an entry that was announced but will not come.
    pub(crate) fn stop_gathering(&self) {
        let was_gathering = std::mem::take(&mut lock(&self.queue).more_follow);
        if was_gathering {
            self.wake.notify_one();
        }
    }

    /// Asks the writer to pause.
    pub(crate) fn pause(&self, pause: WriterPauseRequest) {
        let mut queue = lock(&self.queue);
        if !queue.closed {
            queue.pause = Some(pause);
        }
        drop(queue);
        self.wake.notify_one();
    }

    pub(crate) fn inspect(&self, why: InspectionReason) {
        let mut queue = lock(&self.queue);
        queue.inspection = queue.inspection.max(Some(why));
        drop(queue);
        self.wake.notify_one();
    }

    /// Reads the clock and returns any fault with the reading.
    pub(crate) fn read_clock(&self) -> (ClockReading, Option<ClockFault>) {
        let mut reading = self.clock.now();
        let mut monitor = lock(&self.monitor);
        if monitor.has_seen_later(reading) {
            reading = self.clock.now();
        }
        (reading, monitor.validate(reading))
    }

    pub(crate) fn trust_clock(&self, reading: ClockReading) {
        *lock(&self.monitor) = ClockMonitor::from_confirmed(reading);
    }

    /// Tells the writer to finish the queued entries and exit.
    pub(crate) fn close(&self) {
        lock(&self.queue).closed = true;
        self.wake.notify_one();
    }

    pub(crate) fn committed(&self) -> MutexGuard<'_, DurableLogState> {
        lock(&self.committed)
    }

    /// Waits for work; `None` when the log was closed and nothing is left.
    fn next_job(&self) -> Option<WriterJob> {
        let mut queue = self
            .wake
            .wait_while(lock(&self.queue), |queue| {
                // An inspection may write an entry, but nothing may follow the last one.
                if queue.ended {
                    queue.inspection = None;
                }
                queue.waiting.is_empty()
                    && queue.pause.is_none()
                    && !queue.closed
                    && queue.inspection.is_none()
            })
            .unwrap_or_else(PoisonError::into_inner);

        if let Some(pause) = queue.pause.take() {
            return Some(WriterJob::Pause(pause));
        }
        if let Some(why) = queue.inspection.take() {
            return Some(WriterJob::Inspect(why));
        }

        while queue.is_gathering()
            && let Some(due) = queue.due
            && let Some(left) = due.checked_duration_since(Instant::now())
        {
            let woken = self.wake.wait_timeout(queue, left);
            (queue, _) = woken.unwrap_or_else(PoisonError::into_inner);
        }

        queue.due = None;
        let batch = std::mem::take(&mut queue.waiting);
        (!batch.is_empty()).then_some(WriterJob::Batch(batch))
    }
}

/// The writer's own view of the journal, up to the last durable entry.
pub(crate) struct JournalWriter {
    pub(crate) shared: Arc<SharedWriterState>,
    pub(crate) journal: JournalFile,
    pub(crate) tree: MerkleTree,
    pub(crate) last: Timestamp,
    pub(crate) reserve: PathBuf,
    pub(crate) reserve_bytes: u64,
    pub(crate) health: WriterHealth,
    /// The queue of the thread that derives the tiles.
    pub(crate) tiles: Arc<TileQueue>,
    /// The paths of the latch files.
    pub(crate) latches: Vec<PathBuf>,
    /// Whether a torn tail follows the last entry. The tail stays until the entry that records it has durably replaced
    /// it. If it were truncated first, a crash could leave no trace of it.
    pub(crate) torn: bool,
}

/// The problems that make the writer refuse some or all events.
#[derive(Default)]
pub(crate) struct WriterHealth {
    outage: Option<WriterOutage>,
    /// Whether the current clock fault has been logged.
    clock_fault_logged: bool,
}

struct WriterOutage {
    error: AppendError,
    state: LogState,
    since: ClockReading,
}

/// The times of an entry.
#[derive(Clone, Copy)]
struct EntryTimes {
    time: Timestamp,
    /// The wall-clock time, if it is trusted and earlier than `time`.
    wall: Option<Timestamp>,
}

/// A batch being assembled. None of it takes effect until it is durable.
struct EntryBatch {
    bytes: Vec<u8>,
    tree: MerkleTree,
    last: Timestamp,
    staged: Vec<(QueuedEntry, AppendReceipt)>,
}

/// Closes the queue when the writer exits, even by panic, so that no caller is left waiting.
struct CloseOnDrop(Arc<SharedWriterState>);

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        let mut queue = lock(&self.0.queue);
        queue.closed = true;
        // Dropping the answer channels notifies the callers.
        queue.waiting.clear();
        queue.pause = None;
    }
}

impl JournalWriter {
    /// Writes until the log is closed.
    pub(crate) fn run(mut self) {
        let shared = CloseOnDrop(Arc::clone(&self.shared));
        while let Some(work) = shared.0.next_job() {
            match work {
                WriterJob::Batch(pending) => self.commit(pending),
                WriterJob::Pause(pause) => self.pause_for_rotation(pause),
                WriterJob::Inspect(why) => self.inspect(why),
            }
        }
    }

    fn commit(&mut self, pending: Vec<QueuedEntry>) {
        self.shared.committed().writing_since = Some(Instant::now());
        self.check_journal_in_place();

        let (reading, fault) = self.shared.read_clock();
        let stamp = self.stamp(reading, fault);
        let mut batch = self.new_batch();

        // Log a clock fault only once, when it first appears.
        let was_logged = std::mem::replace(&mut self.health.clock_fault_logged, fault.is_some());
        let fault_entry = fault
            .filter(|_| !was_logged)
            .and_then(|fault| QueuedEntry::new(&fault.event(), ReceiptSender::Nobody).ok());

        for pending in fault_entry.into_iter().chain(pending) {
            match self.refusal(pending.class, fault) {
                Some(error) => pending.answer.send(Err(error)),
                None => self.stage(&mut batch, pending, stamp),
            }
        }

        self.write(batch, stamp);
        self.shared.committed().writing_since = None;
    }

    fn new_batch(&self) -> EntryBatch {
        EntryBatch {
            bytes: Vec::with_capacity(4096),
            tree: self.tree.clone(),
            last: self.last,
            staged: Vec::new(),
        }
    }

    /// Picks an entry's time, never before the last entry's. Ignores a wall clock that jumped, because the log's time
    /// would then freeze until real time caught up.
    fn stamp(&self, reading: ClockReading, fault: Option<ClockFault>) -> EntryTimes {
        let time = fault
            .map_or(reading.wall, |fault| fault.expected)
            .max(self.last);
        let wall = (fault.is_none() && reading.wall < time).then_some(reading.wall);
        EntryTimes { time, wall }
    }

    fn refusal(&self, class: EventClass, clock: Option<ClockFault>) -> Option<AppendError> {
        match &self.health.outage {
            Some(outage) if outage.state == LogState::DiskFull && class == EventClass::Reserved => {
                None
            }
            Some(outage) => Some(outage.error.clone()),
            None if class == EventClass::Issuing => clock.map(ClockFault::error),
            None => None,
        }
    }

    fn stage(
        &self,
        batch: &mut EntryBatch,
        pending: QueuedEntry,
        EntryTimes { time, wall }: EntryTimes,
    ) {
        let index = batch.tree.size();
        match pending.draft.encode_with_wall(index, time, wall) {
            Ok(bytes) => {
                journal_format::push_record(&mut batch.bytes, self.journal.length, &bytes);
                batch.tree.push(&bytes);
                batch.last = time;
                batch.staged.push((pending, AppendReceipt { index, time }));
            }
            Err(EntryTooLong(length)) => pending.answer.send(Err(AppendError::TooLong { length })),
        }
    }

    fn write(&mut self, batch: EntryBatch, stamp: EntryTimes) {
        if batch.staged.is_empty() {
            return;
        }

        if let Err(error) = self.journal.write(&batch.bytes) {
            return self.write_failed(batch, stamp, error);
        }
        let end = self.journal.length + batch.bytes.len() as u64;
        if let Err(error) = self.journal.sync().and_then(|()| self.cut_torn_tail(end)) {
            return batch.fail(&self.fail("syncing", error));
        }

        let before = self.tree.size();
        (self.journal.length, self.tree, self.last) = (end, batch.tree, batch.last);

        let mut committed = self.shared.committed();
        committed.tree = self.tree.clone();
        committed.length = end;
        committed.last = self.last;
        committed.shard_began.get_or_insert(self.last);
        committed.unsigned_since.get_or_insert_with(Instant::now);
        committed.syncs += 1;
        // Clear this before answering, so that a caller with a receipt never finds the log stalled.
        committed.writing_since = None;
        drop(committed);

        for (pending, receipt) in batch.staged {
            pending.answer.send(Ok(receipt));
        }
        self.tiles.notify_growth(before, self.tree.size());
    }

    /// Removes the rest of a torn tail after the durable entry that records the repair. That entry ends at `end`.
    fn cut_torn_tail(&mut self, end: u64) -> io::Result<()> {
        if self.torn {
            self.journal.truncate(end)?;
            self.journal.sync()?;
            self.torn = false;
        }
        Ok(())
    }

    /// On a full disk the reserve makes room for the events that lock, unlock and stop.
    fn write_failed(&mut self, batch: EntryBatch, stamp: EntryTimes, error: io::Error) {
        let error = self.fail("writing", error);
        if !self.release_reserve() {
            return batch.fail(&error);
        }

        let mut retry = self.new_batch();
        for (pending, _) in batch.staged {
            match pending.class {
                EventClass::Reserved => self.stage(&mut retry, pending, stamp),
                _ => pending.answer.send(Err(error.clone())),
            }
        }

        self.write(retry, stamp);
    }

    fn release_reserve(&self) -> bool {
        self.state() == LogState::DiskFull && fs::remove_file(&self.reserve).is_ok()
    }

    /// Blocks the log, and sets the latch unless the disk is merely full. Truncates anything after the last durable
    /// entry, if the disk allows. Reopening the log repairs the rest.
    fn fail(&mut self, operation: &'static str, source: io::Error) -> AppendError {
        let cut = if self.torn {
            Ok(())
        } else {
            self.journal.truncate(self.journal.length)
        };
        if let Err(error) = &cut {
            tracing::error!(%error, "cannot truncate the journal's unfinished end");
        }

        let is_full = stays_observable(operation, &source);
        let state = if is_full && cut.is_ok() {
            LogState::DiskFull
        } else {
            LogState::Failed
        };
        if self.state() != state {
            tracing::error!(operation, error = %source, "the audit log is blocked");
        }

        let index = self.tree.size();
        let latch = FailureLatch {
            operation: operation.to_owned(),
            entry: index,
            error: source.to_string(),
            failed: self.shared.clock.now().wall,
        };
        let error = AppendError::Blocked {
            operation,
            index,
            source: Arc::new(source),
        };

        self.block(state, error.clone());
        if !is_full && !latch.set(&self.latches) {
            self.shared
                .is_failure_unmarked
                .store(true, Ordering::Relaxed);
        }
        error
    }

    fn block(&mut self, state: LogState, error: AppendError) {
        let since = self
            .health
            .outage
            .as_ref()
            .map_or_else(|| self.shared.clock.now(), |outage| outage.since);
        self.health.outage = Some(WriterOutage {
            error,
            state,
            since,
        });
        self.shared.committed().state = state;
    }

    fn state(&self) -> LogState {
        self.health
            .outage
            .as_ref()
            .map_or(LogState::Good, |outage| outage.state)
    }

    /// Blocks the log if its journal has moved: an entry is not durable if the next start cannot find its file.
    fn check_journal_in_place(&mut self) {
        if self.state() != LogState::Failed && !self.journal.is_in_place() {
            self.block(LogState::Displaced, AppendError::Displaced);
            self.journal.rescue();
        }
    }

    /// Detects problems while the log is idle, and resumes once they are fixed.
    fn inspect(&mut self, why: InspectionReason) {
        self.commit(Vec::new());
        match self.state() {
            LogState::Good | LogState::DiskFull if self.journal.was_emptied() => {
                self.block(LogState::Displaced, AppendError::Displaced)
            }
            LogState::Good if why == InspectionReason::DiskFull => {
                self.fail("writing", io::ErrorKind::StorageFull.into());
                self.release_reserve();
            }
            LogState::DiskFull if self.refill_reserve() => self.resume(),
            LogState::Displaced if self.journal.try_reattach(&self.tree) => {
                // The disk may have been full earlier. If it still is, writing the entry reveals that.
                self.refill_reserve();
                self.resume();
            }
            _ => {}
        }
    }

    /// Refills the reserve. Requires extra free space, or the log would block and resume every few entries.
    fn refill_reserve(&mut self) -> bool {
        let disk = rustix::fs::statvfs(self.reserve.with_file_name("."));
        let wanted = self.reserve_bytes + 3 * PREALLOCATION_BYTES;
        let is_tight = |disk: StatVfs| {
            disk.f_bavail.saturating_mul(disk.f_frsize) < wanted
                || (disk.f_files > 0 && disk.f_favail < 16)
        };
        if disk.is_ok_and(is_tight) {
            return false;
        }

        let taken = files::fill_reserve(&self.reserve, self.reserve_bytes)
            .and_then(|()| self.journal.preallocate(PREALLOCATION_BYTES));
        if taken.is_err() {
            self.release_reserve();
        }
        taken.is_ok()
    }

    /// Logs the outage. The log resumes only if that entry becomes durable.
    fn resume(&mut self) {
        let Some(WriterOutage { state, since, .. }) = self.health.outage else {
            return;
        };

        let (reading, fault) = self.shared.read_clock();
        let outage = AuditEvent::Outage {
            reason: state.as_str().to_owned(),
            since: since.wall,
            seconds: reading
                .monotonic_millis
                .saturating_sub(since.monotonic_millis)
                .div_ceil(1000),
        };
        let Ok(pending) = QueuedEntry::new(&outage, ReceiptSender::Nobody) else {
            return;
        };

        let mut batch = self.new_batch();
        let stamp = self.stamp(reading, fault);
        let before = self.tree.size();
        self.stage(&mut batch, pending, stamp);
        self.write(batch, stamp);

        if self.tree.size() > before {
            self.health.outage = None;
            self.shared.committed().state = LogState::Good;
        }
    }

    /// Pauses between two batches, when everything so far is durable. Then continues in this shard or the next.
    fn pause_for_rotation(&mut self, pause: WriterPauseRequest) {
        self.check_journal_in_place();
        let (reading, fault) = self.shared.read_clock();
        if self.health.outage.is_some() || fault.is_some() || self.tree.size() == 0 {
            return;
        }

        let time = self.stamp(reading, fault).time;
        if pause.ready.send((self.tree.clone(), time)).is_err() {
            return;
        }

        let next_shard = match pause.next_shard.recv_timeout(MAX_PAUSE) {
            // Everything is ready: the rest takes no longer than one sync.
            Err(mpsc::RecvTimeoutError::Timeout) if !pause.gate.close() => {
                pause.next_shard.recv().ok()
            }
            next_shard => next_shard.ok(),
        };
        match next_shard {
            Some(Ok(next)) => self.switch_shard(next),
            Some(Err(error)) => drop(self.fail("rotating", error)),
            None => {}
        }
    }

    fn switch_shard(&mut self, next: NextShard) {
        (self.journal, self.tree, self.last) = (next.journal, next.tree, next.time);
        let mut committed = self.shared.committed();
        committed.tree = self.tree.clone();
        committed.length = self.journal.length;
        committed.shard_began = Some(next.time);
        // The new shard's first entry is the only one after the checkpoint.
        committed.unsigned_since = Some(Instant::now());
    }
}

impl EntryBatch {
    fn fail(self, error: &AppendError) {
        for (pending, _) in self.staged {
            pending.answer.send(Err(error.clone()));
        }
    }
}
