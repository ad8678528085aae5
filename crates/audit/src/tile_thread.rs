//! The thread that derives the tiles. It rereads the durable entries from the journal and never blocks issuance.
//!
//! Under load it writes some full tiles ahead of the next checkpoint. Writing a second's worth at once would occupy a
//! core long enough to delay appends. Writing each tile separately would disturb them constantly.
//!
//! At startup it reads the current shard, and earlier ones if their tiles are missing. After a failure it tries again by
//! itself, because a quiet log asks for no further tiles. Tiles are derived data, so a failure is no reason to stop.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;
use std::{fs, io};

use base::sync::lock;

use crate::TileError;
use crate::journal_reader::{JournalItem, JournalReadError, JournalReader};
use crate::shards::{self, LogShard, ShardReadError};
use crate::tile::{TILE_WIDTH, TileContent, TileId};
use crate::tile_writer::TileWriter;

/// How long the thread waits after a failure. The pause doubles, because each attempt reads the whole shard.
const FIRST_RETRY_DELAY: Duration = Duration::from_secs(1);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);

/// The thread's nice value, so that it yields to issuing threads. See nice(7). On Linux each thread has its own.
const NICE: i32 = 10;

/// The thread yields after this many entries. Otherwise the scheduler may let it run for milliseconds.
const ENTRIES_PER_YIELD: u64 = 8;

/// Once this many entries accumulate, their tiles are written ahead of the checkpoint.
const WRITE_AHEAD_ENTRIES: u64 = 16 * TILE_WIDTH;

/// Derives an open log's tiles. Dropping it stops the thread after the current entry.
#[derive(Debug)]
pub(crate) struct TileThread {
    queue: Arc<TileQueue>,
    thread: Option<JoinHandle<()>>,
}

/// The thread's pending work and its progress.
#[derive(Debug, Default)]
pub(crate) struct TileQueue {
    state: Mutex<TileQueueState>,
    changed: Condvar,
}

/// The thread's next job.
enum TileJob {
    /// The full tiles up to this size, a multiple of 256.
    Full(u64),
    /// All tiles of a checkpoint of this size.
    Checkpoint(u64),
}

#[derive(Debug, Default)]
struct TileQueueState {
    /// The sizes of checkpoints whose tiles are wanted, in order.
    wanted: VecDeque<u64>,
    /// The size up to which to write full tiles ahead of a checkpoint.
    full: Option<u64>,
    /// The size up to which the tiles are complete.
    done: u64,
    /// The size of the latest checkpoint.
    latest: u64,
    /// Why the last attempt has failed, until a checkpoint's tiles are complete again.
    failure: Option<String>,
    closed: bool,
}

impl TileQueue {
    /// Reports that the log has grown from one durable size to another.
    pub(crate) fn notify_growth(&self, from: u64, to: u64) {
        if from / WRITE_AHEAD_ENTRIES < to / WRITE_AHEAD_ENTRIES {
            lock(&self.state).full = Some(to / WRITE_AHEAD_ENTRIES * WRITE_AHEAD_ENTRIES);
            self.changed.notify_all();
        }
    }
}

impl TileThread {
    /// Starts the thread for the log in `directory`. It writes only while `has_space` returns true.
    pub(crate) fn start(
        directory: &Path,
        has_space: impl Fn() -> bool + Send + 'static,
    ) -> io::Result<Self> {
        let queue = Arc::new(TileQueue::default());
        let worker = TileWorker {
            queue: Arc::clone(&queue),
            has_space: Box::new(has_space),
            directory: directory.to_owned(),
            cursor: None,
        };

        let thread = std::thread::Builder::new()
            .name("audit-tiles".to_owned())
            .spawn(move || worker.run())?;
        Ok(Self {
            queue,
            thread: Some(thread),
        })
    }

    /// The handle through which the writer reports that the log has grown.
    pub(crate) fn queue(&self) -> Arc<TileQueue> {
        Arc::clone(&self.queue)
    }

    /// Requests all full and partial tiles for a checkpoint of this size.
    pub(crate) fn request(&self, size: u64) {
        let mut state = lock(&self.queue.state);
        state.wanted.push_back(size);
        state.latest = size;
        self.queue.changed.notify_all();
    }

    pub(crate) fn failure(&self) -> Option<String> {
        lock(&self.queue.state).failure.clone()
    }

    /// Waits until the tiles for this size exist. Returns `false` on timeout.
    pub(crate) fn wait(&self, size: u64, timeout: Duration) -> bool {
        let state = lock(&self.queue.state);
        let waited = self
            .queue
            .changed
            .wait_timeout_while(state, timeout, |state| state.done < size);
        let (state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        state.done >= size
    }
}

impl Drop for TileThread {
    fn drop(&mut self) {
        lock(&self.queue.state).closed = true;
        self.queue.changed.notify_all();
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("the thread that derives the audit log's tiles panicked");
        }
    }
}

struct TileWorker {
    queue: Arc<TileQueue>,
    has_space: Box<dyn Fn() -> bool + Send>,
    directory: PathBuf,
    cursor: Option<TileCursor>,
}

/// The thread's position. The reader and the writer are always at the same entry.
struct TileCursor {
    reader: JournalReader,
    writer: TileWriter,
}

/// Why deriving tiles failed.
#[derive(Debug, thiserror::Error)]
enum TileThreadError {
    #[error("cannot read {}: {error}", path.display())]
    Read {
        path: PathBuf,
        error: JournalReadError,
    },
    #[error(transparent)]
    Tile(#[from] TileError),
    #[error("cannot write a tile: {0}")]
    Write(io::Error),
    #[error("the journal ends before entry {0}")]
    Ends(u64),
    /// The log needs the remaining disk space, or is being closed.
    #[error("it was interrupted")]
    Interrupted,
}

impl From<ShardReadError> for TileThreadError {
    fn from((path, error): ShardReadError) -> Self {
        Self::Read { path, error }
    }
}

impl TileWorker {
    fn run(mut self) {
        // Only Linux gives each thread its own priority.
        if cfg!(target_os = "linux")
            && let Err(error) = rustix::process::setpriority_process(None, NICE)
        {
            tracing::debug!(%error, "cannot lower the priority of the thread that derives the audit log's tiles");
        }

        let mut delay = FIRST_RETRY_DELAY;
        while let Some(job) = self.next_job() {
            let outcome = match (self.has_space)() {
                true => self.run_job(&job),
                false => Err(TileThreadError::Interrupted),
            };

            match outcome {
                Ok(()) => delay = FIRST_RETRY_DELAY,
                // A full disk has its own status and alert. The tiles follow as soon as the log resumes.
                Err(TileThreadError::Interrupted) => self.pause_and_retry(FIRST_RETRY_DELAY),
                Err(error) => {
                    tracing::warn!(%error, "cannot write the audit log's tiles; the journal is still being written");
                    lock(&self.queue.state).failure = Some(error.to_string());
                    self.cursor = None;
                    self.pause_and_retry(delay);
                    delay = MAX_RETRY_DELAY.min(2 * delay);
                }
            }
        }
    }

    /// Waits, and then asks for the tiles of the latest checkpoint in place of all that was asked for meanwhile.
    fn pause_and_retry(&self, delay: Duration) {
        let state = lock(&self.queue.state);
        let waited = self
            .queue
            .changed
            .wait_timeout_while(state, delay, |state| !state.closed);
        let (mut state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        state.wanted = [state.latest].into();
    }

    /// The next job, checkpoints first. Returns `None` at shutdown.
    fn next_job(&self) -> Option<TileJob> {
        let state = lock(&self.queue.state);
        let idle = |state: &mut TileQueueState| {
            state.wanted.is_empty() && state.full.is_none() && !state.closed
        };
        let state = self.queue.changed.wait_while(state, idle);
        let mut state = state.unwrap_or_else(PoisonError::into_inner);
        if state.closed {
            return None;
        }

        let checkpoint = state.wanted.pop_front().map(TileJob::Checkpoint);
        checkpoint.or_else(|| state.full.take().map(TileJob::Full))
    }

    fn run_job(&mut self, job: &TileJob) -> Result<(), TileThreadError> {
        match *job {
            TileJob::Full(size) => self.advance_to(size).map(|_| ()),
            TileJob::Checkpoint(size) => {
                let cursor = self.advance_to(size)?;
                cursor.writer.finish(size).map_err(TileThreadError::Write)?;

                let mut state = lock(&self.queue.state);
                state.done = state.done.max(size);
                state.failure = None;
                self.queue.changed.notify_all();
                Ok(())
            }
        }
    }

    /// Processes entries up to this size, unless it is already past that point.
    fn advance_to(&mut self, size: u64) -> Result<&mut TileCursor, TileThreadError> {
        if self.cursor.is_none() {
            self.cursor = Some(initial_cursor(&self.directory)?);
        }
        let cursor = self.cursor.as_mut().expect("it was just set");
        cursor
            .reader
            .refresh_length()
            .map_err(TileThreadError::Write)?;

        while cursor.writer.size() < size {
            if cursor.writer.size().is_multiple_of(TILE_WIDTH)
                && (!(self.has_space)() || lock(&self.queue.state).closed)
            {
                return Err(TileThreadError::Interrupted);
            }

            if cursor.reader.is_at_end() {
                let next = next_shard(&self.directory, cursor.writer.size())?;
                // A shard ends with a checkpoint.
                let end = cursor.writer.size();
                cursor
                    .writer
                    .write_partials(end)
                    .map_err(TileThreadError::Write)?;
                cursor.reader = next;
            }

            let failed = |error| TileThreadError::Read {
                path: self.directory.clone(),
                error,
            };
            match cursor.reader.read_next().map_err(failed)? {
                JournalItem::Entry(entry) => cursor
                    .writer
                    .push(entry.bytes)
                    .map_err(TileThreadError::Write)?,
                JournalItem::Torn(_) | JournalItem::End => return Err(TileThreadError::Ends(size)),
            }

            if cursor.writer.size().is_multiple_of(ENTRIES_PER_YIELD) {
                std::thread::yield_now();
            }
        }
        Ok(cursor)
    }
}

/// Finds where to start: the first shard with missing tiles, or else the current shard.
fn initial_cursor(directory: &Path) -> Result<TileCursor, TileThreadError> {
    let shards = shards::find(directory, &[])?;
    let ends = shards.iter().skip(1).map(|shard| shard.first);
    let whole = shards
        .iter()
        .zip(ends)
        .take_while(|(shard, end)| has_tiles(directory, shard.first, *end));
    let mut at = whole.count();

    let mut shards: Vec<Option<LogShard>> = shards.into_iter().map(Some).collect();
    loop {
        let shard = shards[at].take().expect("each is tried once");
        let reader = shard.into_reader()?;
        if reader.tree_before().size() == 0 {
            let writer = TileWriter::new(directory);
            return Ok(TileCursor { reader, writer });
        }

        match TileWriter::resume(directory, reader.tree_before()) {
            Ok(writer) => return Ok(TileCursor { reader, writer }),
            Err(error) if at == 0 => return Err(error.into()),
            Err(_) => at -= 1,
        }
    }
}

/// The journal that continues after `size` entries.
fn next_shard(directory: &Path, size: u64) -> Result<JournalReader, TileThreadError> {
    let shards = shards::find(directory, &[])?;
    let next = shards.into_iter().find(|shard| shard.first == size);
    Ok(next.ok_or(TileThreadError::Ends(size))?.into_reader()?)
}

/// Whether every full tile that ends between these entries exists and has the right length. A power cut can leave a
/// tile empty.
fn has_tiles(directory: &Path, from: u64, to: u64) -> bool {
    let exists = |content, index| {
        let width = TILE_WIDTH;
        let tile = TileId {
            content,
            index,
            width,
        };
        let found = fs::metadata(directory.join(tile.path()));
        found.is_ok_and(|found| match content {
            TileContent::Hashes(_) => found.len() == 32 * TILE_WIDTH,
            TileContent::Entries => found.len() >= 2 * TILE_WIDTH,
        })
    };

    let mut first = from / TILE_WIDTH;
    let mut end = to / TILE_WIDTH;
    if !(first..end).all(|index| exists(TileContent::Entries, index)) {
        return false;
    }

    for level in 0.. {
        if !(first..end).all(|index| exists(TileContent::Hashes(level), index)) {
            return false;
        }
        (first, end) = (first / TILE_WIDTH, end / TILE_WIDTH);
        if end == 0 {
            break;
        }
    }
    true
}
