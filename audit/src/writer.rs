//! The one thread that writes the journal: group commit, the latch, and the clock's rules.
//!
//! It takes whatever is waiting, writes it as one batch, syncs once, and only then answers. A failed
//! write or sync blocks the log until it is opened anew; what was written of that batch is cut off
//! again, since a page whose sync failed cannot be trusted to reach the disk later.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, mpsc};
use std::time::{Duration, Instant};

use base::sync::lock;
use tokio::sync::oneshot;

use crate::clock_watch::{ClockFault, ClockWatch};
use crate::entry::{Draft, TooLong};
use crate::error::{is_disk_full, shows_itself};
use crate::event::Class;
use crate::latch::Latch;
use crate::tiler::Orders;
use crate::tree::Tree;
use crate::{AppendError, Clock, Event, LogState, Reading, Receipt, Timestamp, frame};

/// What the writer and the callers of the log share.
#[derive(Debug)]
pub(crate) struct Shared {
    queue: Mutex<Queue>,
    wake: Condvar,
    capacity: usize,
    committed: Mutex<Committed>,
}

#[derive(Debug, Default)]
struct Queue {
    waiting: Vec<Pending>,
    pause: Option<Pause>,
    closed: bool,
    /// The last event of this process was handed over.
    ended: bool,
}

/// What the writer does next.
enum Work {
    Batch(Vec<Pending>),
    Pause(Pause),
}

/// What is durable.
#[derive(Debug)]
pub(crate) struct Committed {
    pub(crate) tree: Tree,
    /// When the oldest entry that no checkpoint covers became durable.
    pub(crate) unsigned_since: Option<Instant>,
    pub(crate) state: LogState,
    pub(crate) syncs: u64,
    /// Since when the writer waits for the disk, while it does.
    pub(crate) writing_since: Option<Instant>,
    /// The journal's length, in bytes.
    pub(crate) length: u64,
    /// The time of the first entry in the journal.
    pub(crate) shard_began: Option<Timestamp>,
}

#[derive(Debug)]
struct Pending {
    draft: Draft,
    class: Class,
    answer: Answer,
}

impl Pending {
    fn new(event: &Event, answer: Answer) -> Result<Self, AppendError> {
        Ok(Self {
            draft: Draft::of(event).map_err(|_| AppendError::NotRepresentable)?,
            class: event.class(),
            answer,
        })
    }
}

/// Where the outcome goes.
#[derive(Debug)]
pub(crate) enum Answer {
    Future(oneshot::Sender<Result<Receipt, AppendError>>),
    Thread(mpsc::SyncSender<Result<Receipt, AppendError>>),
    /// The log's own event: nobody waits.
    Nobody,
}

impl Answer {
    // A caller who no longer waits is no error: it has given up, and its reply never left.
    fn give(self, outcome: Result<Receipt, AppendError>) {
        match self {
            Self::Future(sender) => drop(sender.send(outcome)),
            Self::Thread(sender) => drop(sender.send(outcome)),
            Self::Nobody => {}
        }
    }
}

impl Shared {
    pub(crate) fn new(committed: Committed, capacity: usize) -> Self {
        Self {
            queue: Mutex::default(),
            wake: Condvar::new(),
            capacity,
            committed: Mutex::new(committed),
        }
    }

    /// Hands an event to the writer.
    pub(crate) fn push(&self, event: &Event, answer: Answer) -> Result<(), AppendError> {
        self.enqueue(Pending::new(event, answer)?, false)
    }

    /// The same, and no event is taken after it.
    pub(crate) fn push_last(&self, event: &Event, answer: Answer) -> Result<(), AppendError> {
        self.enqueue(Pending::new(event, answer)?, true)
    }

    fn enqueue(&self, pending: Pending, is_last: bool) -> Result<(), AppendError> {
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
        queue.ended = is_last;
        let first = queue.waiting.len() == 1;
        drop(queue);
        // The writer takes all at once, so it sleeps only while there are none.
        if first {
            self.wake.notify_one();
        }
        Ok(())
    }

    /// Asks the writer to stand still.
    pub(crate) fn pause(&self, pause: Pause) {
        let mut queue = lock(&self.queue);
        if !queue.closed {
            queue.pause = Some(pause);
        }
        drop(queue);
        self.wake.notify_one();
    }

    /// Lets the writer finish what is waiting and end.
    pub(crate) fn close(&self) {
        lock(&self.queue).closed = true;
        self.wake.notify_one();
    }

    pub(crate) fn committed(&self) -> MutexGuard<'_, Committed> {
        lock(&self.committed)
    }

    /// Waits for work; `None` when the log was closed and nothing is left.
    fn next(&self) -> Option<Work> {
        let mut queue = self
            .wake
            .wait_while(lock(&self.queue), |queue| {
                queue.waiting.is_empty() && queue.pause.is_none() && !queue.closed
            })
            .unwrap_or_else(PoisonError::into_inner);
        if let Some(pause) = queue.pause.take() {
            return Some(Work::Pause(pause));
        }
        let batch = std::mem::take(&mut queue.waiting);
        (!batch.is_empty()).then_some(Work::Batch(batch))
    }
}

/// The writer's own view of the journal; it ends with the last durable entry.
pub(crate) struct Writer {
    pub(crate) shared: Arc<Shared>,
    pub(crate) journal: File,
    pub(crate) length: u64,
    pub(crate) tree: Tree,
    pub(crate) last: Timestamp,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) watch: ClockWatch,
    pub(crate) reserve: PathBuf,
    pub(crate) trouble: Trouble,
    /// Who derives the tiles.
    pub(crate) tiles: Arc<Orders>,
    /// Where the latch is kept.
    pub(crate) latches: Vec<PathBuf>,
    /// Whether a torn tail stands behind `length`. It stays until the entry that says so stands in its place, durable: whoever cut
    /// it first and died then would have taken it away without a word.
    pub(crate) torn: bool,
}

/// What keeps the writer from writing everything.
#[derive(Default)]
pub(crate) struct Trouble {
    /// The error that every refused event is answered with.
    block: Option<Block>,
    /// Whether the present clock fault has its entry.
    clock_fault_logged: bool,
}

#[derive(Clone)]
pub(crate) struct Block {
    error: AppendError,
    /// Reserved events still fit into the space of the reserve.
    reserve_open: bool,
}

/// A batch being put together: nothing of it counts before it is durable.
struct Batch {
    bytes: Vec<u8>,
    tree: Tree,
    last: Timestamp,
    staged: Vec<(Pending, Receipt)>,
}

/// Closes the queue when the writer ends, also by a panic, so that nobody waits for nothing.
struct CloseOnDrop(Arc<Shared>);

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        let mut queue = lock(&self.0.queue);
        queue.closed = true;
        // Dropping the answers tells their callers.
        queue.waiting.clear();
        queue.pause = None;
    }
}

impl Writer {
    /// Writes until the log is closed.
    pub(crate) fn run(mut self) {
        let shared = CloseOnDrop(Arc::clone(&self.shared));
        while let Some(work) = shared.0.next() {
            match work {
                Work::Batch(pending) => self.commit(pending),
                Work::Pause(pause) => self.stand_still(pause),
            }
        }
        // Closing the file is not enough while a child process that is being spawned still holds it.
        if let Err(error) = rustix::fs::flock(&self.journal, rustix::fs::FlockOperation::Unlock) {
            tracing::warn!(%error, "the audit log's lock could not be released");
        }
    }

    fn commit(&mut self, pending: Vec<Pending>) {
        let reading = self.clock.now();
        let fault = self.watch.fault(reading, self.last);
        let mut batch = self.new_batch();
        let time = self.entry_time(reading, fault);
        match fault {
            None => self.trouble.clock_fault_logged = false,
            Some(fault) if !self.trouble.clock_fault_logged => {
                tracing::error!(error = %fault.error(), "issuing stops until the clock is right");
                self.trouble.clock_fault_logged = true;
                // A log that is blocked takes nothing, nor this.
                if let Ok(pending) = Pending::new(&fault.event(), Answer::Nobody)
                    && self.refusal(pending.class, None).is_none()
                {
                    self.stage(&mut batch, pending, time);
                }
            }
            Some(_) => {}
        }
        // Before anybody is refused for it.
        let state = self.state(fault.is_some());
        let mut committed = self.shared.committed();
        (committed.state, committed.writing_since) = (state, Some(Instant::now()));
        drop(committed);
        for pending in pending {
            match self.refusal(pending.class, fault) {
                Some(error) => pending.answer.give(Err(error)),
                None => self.stage(&mut batch, pending, time),
            }
        }
        if !batch.staged.is_empty() {
            self.write(batch, time);
        }
        self.shared.committed().writing_since = None;
    }

    fn new_batch(&self) -> Batch {
        Batch {
            bytes: Vec::with_capacity(4096),
            tree: self.tree.clone(),
            last: self.last,
            staged: Vec::new(),
        }
    }

    /// The time of the next entries: never before the last one, and not a wall clock that jumped,
    /// which would keep the log from going on once the clock is set right.
    fn entry_time(&self, reading: Reading, fault: Option<ClockFault>) -> Timestamp {
        fault
            .map_or(reading.wall, |fault| fault.expected)
            .max(self.last)
    }

    fn refusal(&self, class: Class, clock: Option<ClockFault>) -> Option<AppendError> {
        match &self.trouble.block {
            Some(block) if block.reserve_open && class == Class::Reserved => None,
            Some(block) => Some(block.error.clone()),
            None if class == Class::Issuing => clock.map(ClockFault::error),
            None => None,
        }
    }

    fn stage(&self, batch: &mut Batch, pending: Pending, time: Timestamp) {
        let index = batch.tree.size();
        match pending.draft.entry(index, time) {
            Ok(bytes) => {
                frame::push_record(&mut batch.bytes, self.length, &bytes);
                batch.tree.push(&bytes);
                batch.last = time;
                batch.staged.push((pending, Receipt { index, time }));
            }
            Err(TooLong(length)) => pending.answer.give(Err(AppendError::TooLong { length })),
        }
    }

    fn write(&mut self, batch: Batch, time: Timestamp) {
        if let Err(error) = self.journal.write_all_at(&batch.bytes, self.length) {
            return self.write_failed(batch, time, error);
        }
        let end = self.length + batch.bytes.len() as u64;
        if let Err(error) = self
            .journal
            .sync_data()
            .and_then(|()| self.cut_torn_tail(end))
        {
            let error = self.block("syncing", error);
            return batch.fail(&error);
        }
        self.length = end;
        let before = self.tree.size();
        self.tree = batch.tree;
        self.last = batch.last;
        let mut committed = self.shared.committed();
        committed.tree = self.tree.clone();
        committed.length = self.length;
        committed.shard_began.get_or_insert(self.last);
        committed.unsigned_since.get_or_insert_with(Instant::now);
        committed.syncs += 1;
        // Before the answers leave: a caller that has its receipt must not find the log stalled.
        committed.writing_since = None;
        drop(committed);
        for (pending, receipt) in batch.staged {
            pending.answer.give(Ok(receipt));
        }
        self.tiles.grown(before, self.tree.size());
    }

    /// Cuts off what is left of a torn tail behind the entry that says so, which ends at `end` and is durable.
    fn cut_torn_tail(&mut self, end: u64) -> io::Result<()> {
        if self.torn {
            self.journal.set_len(end)?;
            self.journal.sync_all()?;
            self.torn = false;
        }
        Ok(())
    }

    /// A full disk blocks the log too, but the reserve makes room for the events that say so.
    fn write_failed(&mut self, batch: Batch, time: Timestamp, error: io::Error) {
        let first_time = self.trouble.block.is_none() && is_disk_full(&error);
        let error = self.block("writing", error);
        let block = self
            .trouble
            .block
            .as_mut()
            .expect("the log was just blocked");
        let cut = match self.torn {
            true => Ok(()),
            false => self.journal.set_len(self.length),
        };
        block.reserve_open = first_time && cut.is_ok() && fs::remove_file(&self.reserve).is_ok();
        let reserve_open = block.reserve_open;
        self.shared.committed().state = self.state(false);
        if !reserve_open {
            return batch.fail(&error);
        }
        let mut retry = self.new_batch();
        for (pending, _) in batch.staged {
            match pending.class {
                Class::Reserved => self.stage(&mut retry, pending, time),
                _ => pending.answer.give(Err(error.clone())),
            }
        }
        if !retry.staged.is_empty() {
            self.write(retry, time);
        }
    }

    /// Latches. What was written after the last durable entry is cut off as far as the disk allows;
    /// opening the log anew repairs the rest.
    fn block(&mut self, operation: &'static str, source: io::Error) -> AppendError {
        tracing::error!(operation, error = %source, "the audit log is blocked");
        if !self.torn
            && let Err(error) = self.journal.set_len(self.length)
        {
            tracing::error!(%error, "the journal's unfinished end could not be cut off");
        }
        let latch = (!shows_itself(operation, &source)).then(|| Latch {
            operation: operation.to_owned(),
            entry: self.tree.size(),
            error: source.to_string(),
            failed: self.clock.now().wall,
        });
        let (index, source) = (self.tree.size(), Arc::new(source));
        let error = AppendError::Blocked {
            operation,
            index,
            source,
        };
        self.trouble.block = Some(Block {
            error: error.clone(),
            reserve_open: false,
        });
        self.shared.committed().state = self.state(false);
        if let Some(latch) = latch {
            latch.set(&self.latches);
        }
        error
    }

    fn state(&self, clock_is_wrong: bool) -> LogState {
        match &self.trouble.block {
            Some(block) if block.reserve_open => LogState::DiskFull,
            Some(_) => LogState::Failed,
            None if clock_is_wrong => LogState::ClockFault,
            None => LogState::Good,
        }
    }
}

impl Batch {
    fn fail(self, error: &AppendError) {
        for (pending, _) in self.staged {
            pending.answer.give(Err(error.clone()));
        }
    }
}

/// How long the writer stands still at most, while it waits for the HSM and the disk.
pub(crate) const PAUSE: Duration = Duration::from_secs(1);

/// The writer is asked to stand still between two batches.
#[derive(Debug)]
pub(crate) struct Pause {
    /// Where it says that it does, with the tree and the time of an entry that would be written now. It says nothing when the
    /// log is not in order.
    pub(crate) ready: mpsc::SyncSender<(Tree, Timestamp)>,
    /// Where it goes on, if that comes in time; whoever sends nothing lets it go on as it was.
    pub(crate) order: mpsc::Receiver<io::Result<NextShard>>,
    pub(crate) gate: Arc<Gate>,
}

/// The next journal, with its first entry.
#[derive(Debug)]
pub(crate) struct NextShard {
    pub(crate) journal: File,
    pub(crate) length: u64,
    pub(crate) tree: Tree,
    pub(crate) time: Timestamp,
}

/// Who is first: the writer that has waited long enough, or the caller that has everything ready.
#[derive(Debug, Default)]
pub(crate) struct Gate(AtomicBool);

impl Gate {
    /// Whether the caller of this was the first.
    pub(crate) fn close(&self) -> bool {
        !self.0.swap(true, Ordering::SeqCst)
    }
}

impl Writer {
    /// Between two batches: everything so far is durable, and goes on here or in the next shard.
    fn stand_still(&mut self, pause: Pause) {
        let reading = self.clock.now();
        let fault = self.watch.fault(reading, self.last);
        if self.trouble.block.is_some() || fault.is_some() || self.tree.size() == 0 {
            return;
        }
        let time = self.entry_time(reading, fault);
        if pause.ready.send((self.tree.clone(), time)).is_err() {
            return;
        }
        let order = match pause.order.recv_timeout(PAUSE) {
            // Everything is ready: the rest takes no longer than one sync.
            Err(mpsc::RecvTimeoutError::Timeout) if !pause.gate.close() => pause.order.recv().ok(),
            order => order.ok(),
        };
        match order {
            Some(Ok(next)) => self.go_on_in(next),
            Some(Err(error)) => drop(self.block("rotating", error)),
            None => {}
        }
    }

    fn go_on_in(&mut self, next: NextShard) {
        let closed = std::mem::replace(&mut self.journal, next.journal);
        if let Err(error) = rustix::fs::flock(&closed, rustix::fs::FlockOperation::Unlock) {
            tracing::warn!(%error, "the lock of the closed shard could not be released");
        }
        (self.length, self.tree, self.last) = (next.length, next.tree, next.time);
        let mut committed = self.shared.committed();
        committed.tree = self.tree.clone();
        committed.length = self.length;
        committed.shard_began = Some(next.time);
        // The one entry that there is after the checkpoint.
        committed.unsigned_since = Some(Instant::now());
    }
}
