//! The thread that derives the tiles. It rereads the durable entries from the journal and never blocks issuance.
//!
//! Under load it writes some full tiles ahead of the next checkpoint. Writing a second's worth at once would occupy a
//! core long enough to delay appends. Writing each tile separately would disturb them constantly.
//!
//! At startup it reads the current shard, and earlier ones if their tiles are missing. It reports failures in the
//! service log and retries later. Tiles are derived data, so a failure is no reason to stop.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use std::{fs, io};

use base::sync::lock;

use crate::TileError;
use crate::reader::{JournalReader, ReadError, Step};
use crate::shards::{self, PathError, Shard};
use crate::tile::{Content, Tile, WIDTH};
use crate::tile_writer::TileWriter;

/// How long the thread waits after a failure.
const PAUSE: Duration = Duration::from_secs(60);

/// The thread's nice value, so that it yields to issuing threads. See nice(7). On Linux each thread has its own.
const NICE: i32 = 10;

/// The thread yields after this many entries. Otherwise the scheduler may let it run for milliseconds.
const TURN: u64 = 8;

/// Once this many entries accumulate, their tiles are written ahead of the checkpoint.
const AHEAD: u64 = 16 * WIDTH;

/// Derives an open log's tiles. Dropping it stops the thread after the current entry.
#[derive(Debug)]
pub(crate) struct Tiler {
    orders: Arc<Orders>,
    thread: Option<JoinHandle<()>>,
}

/// The thread's pending work and its progress.
#[derive(Debug, Default)]
pub(crate) struct Orders {
    state: Mutex<State>,
    changed: Condvar,
}

/// The thread's next job.
enum Order {
    /// The full tiles up to this size, a multiple of 256.
    Full(u64),
    /// All tiles of a checkpoint of this size.
    Checkpoint(u64),
}

#[derive(Debug, Default)]
struct State {
    /// The sizes of checkpoints whose tiles are wanted, in order.
    wanted: VecDeque<u64>,
    /// The size up to which to write full tiles ahead of a checkpoint.
    full: Option<u64>,
    /// The size up to which the tiles are complete.
    done: u64,
    closed: bool,
}

impl Orders {
    /// Reports that the log has grown from one durable size to another.
    pub(crate) fn grown(&self, from: u64, to: u64) {
        if from / AHEAD < to / AHEAD {
            lock(&self.state).full = Some(to / AHEAD * AHEAD);
            self.changed.notify_all();
        }
    }
}

impl Tiler {
    /// Starts the thread for the log in `directory`. It writes only while `has_space` returns true.
    pub(crate) fn start(
        directory: &Path,
        has_space: impl Fn() -> bool + Send + 'static,
    ) -> io::Result<Self> {
        let orders = Arc::new(Orders::default());
        let worker = Worker {
            orders: Arc::clone(&orders),
            has_space: Box::new(has_space),
            directory: directory.to_owned(),
            place: None,
        };

        let thread = std::thread::Builder::new()
            .name("audit-tiles".to_owned())
            .spawn(move || worker.run())?;
        Ok(Self {
            orders,
            thread: Some(thread),
        })
    }

    /// The handle through which the writer reports that the log has grown.
    pub(crate) fn orders(&self) -> Arc<Orders> {
        Arc::clone(&self.orders)
    }

    /// Requests all full and partial tiles for a checkpoint of this size.
    pub(crate) fn want(&self, size: u64) {
        lock(&self.orders.state).wanted.push_back(size);
        self.orders.changed.notify_all();
    }

    /// Waits until the tiles for this size exist. Returns `false` on timeout.
    pub(crate) fn wait(&self, size: u64, at_most: Duration) -> bool {
        let state = lock(&self.orders.state);
        let waited = self
            .orders
            .changed
            .wait_timeout_while(state, at_most, |state| state.done < size);
        let (state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        state.done >= size
    }
}

impl Drop for Tiler {
    fn drop(&mut self) {
        lock(&self.orders.state).closed = true;
        self.orders.changed.notify_all();
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("the thread that derives the audit log's tiles panicked");
        }
    }
}

struct Worker {
    orders: Arc<Orders>,
    has_space: Box<dyn Fn() -> bool + Send>,
    directory: PathBuf,
    place: Option<Place>,
}

/// The thread's position. The reader and the writer are always at the same entry.
struct Place {
    reader: JournalReader,
    writer: TileWriter,
}

/// Why deriving tiles failed.
#[derive(Debug, thiserror::Error)]
enum TilerError {
    #[error("cannot read {}: {error}", path.display())]
    Read { path: PathBuf, error: ReadError },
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

impl From<PathError> for TilerError {
    fn from((path, error): PathError) -> Self {
        Self::Read { path, error }
    }
}

impl Worker {
    fn run(mut self) {
        // Only Linux gives each thread its own priority.
        if cfg!(target_os = "linux")
            && let Err(error) = rustix::process::setpriority_process(None, NICE)
        {
            tracing::debug!(%error, "cannot lower the priority of the thread that derives the audit log's tiles");
        }

        let mut failed: Option<Instant> = None;
        while let Some(order) = self.next() {
            if !(self.has_space)() {
                // Retry as soon as the log resumes, without a pause.
                failed = None;
                continue;
            }
            if failed.is_some_and(|at| at.elapsed() < PAUSE) {
                continue;
            }

            failed = None;
            match self.carry_out(&order) {
                Ok(()) | Err(TilerError::Interrupted) => {}
                Err(error) => {
                    tracing::warn!(%error, "cannot write the audit log's tiles; the journal is still being written");
                    self.place = None;
                    failed = Some(Instant::now());
                }
            }
        }
    }

    /// The next job, checkpoints first. Returns `None` at shutdown.
    fn next(&self) -> Option<Order> {
        let state = lock(&self.orders.state);
        let idle =
            |state: &mut State| state.wanted.is_empty() && state.full.is_none() && !state.closed;
        let state = self.orders.changed.wait_while(state, idle);
        let mut state = state.unwrap_or_else(PoisonError::into_inner);
        if state.closed {
            return None;
        }

        let checkpoint = state.wanted.pop_front().map(Order::Checkpoint);
        checkpoint.or_else(|| state.full.take().map(Order::Full))
    }

    fn carry_out(&mut self, order: &Order) -> Result<(), TilerError> {
        match *order {
            Order::Full(size) => self.reach(size).map(|_| ()),
            Order::Checkpoint(size) => {
                let place = self.reach(size)?;
                place.writer.finish(size).map_err(TilerError::Write)?;

                let mut state = lock(&self.orders.state);
                state.done = state.done.max(size);
                self.orders.changed.notify_all();
                Ok(())
            }
        }
    }

    /// Processes entries up to this size, unless it is already past that point.
    fn reach(&mut self, size: u64) -> Result<&mut Place, TilerError> {
        if self.place.is_none() {
            self.place = Some(begin(&self.directory)?);
        }
        let place = self.place.as_mut().expect("it was just set");
        place.reader.look_again().map_err(TilerError::Write)?;

        while place.writer.size() < size {
            if place.writer.size().is_multiple_of(WIDTH)
                && (!(self.has_space)() || lock(&self.orders.state).closed)
            {
                return Err(TilerError::Interrupted);
            }

            if place.reader.is_at_end() {
                let next = next_shard(&self.directory, place.writer.size())?;
                // A shard ends with a checkpoint.
                let end = place.writer.size();
                place
                    .writer
                    .write_partials(end)
                    .map_err(TilerError::Write)?;
                place.reader = next;
            }

            let failed = |error| TilerError::Read {
                path: self.directory.clone(),
                error,
            };
            match place.reader.step().map_err(failed)? {
                Step::Entry(entry) => place.writer.push(entry.bytes).map_err(TilerError::Write)?,
                Step::Torn(_) | Step::End => return Err(TilerError::Ends(size)),
            }

            if place.writer.size().is_multiple_of(TURN) {
                std::thread::yield_now();
            }
        }
        Ok(place)
    }
}

/// Finds where to start: the first shard with missing tiles, or else the current shard.
fn begin(directory: &Path) -> Result<Place, TilerError> {
    let shards = shards::find(directory, &[])?;
    let ends = shards.iter().skip(1).map(|shard| shard.first);
    let whole = shards
        .iter()
        .zip(ends)
        .take_while(|(shard, end)| has_tiles(directory, shard.first, *end));
    let mut at = whole.count();

    let mut shards: Vec<Option<Shard>> = shards.into_iter().map(Some).collect();
    loop {
        let shard = shards[at].take().expect("each is tried once");
        let reader = shard.read()?;
        if reader.before().size() == 0 {
            let writer = TileWriter::new(directory);
            return Ok(Place { reader, writer });
        }

        match TileWriter::resume(directory, reader.before()) {
            Ok(writer) => return Ok(Place { reader, writer }),
            Err(error) if at == 0 => return Err(error.into()),
            Err(_) => at -= 1,
        }
    }
}

/// The journal that continues after `size` entries.
fn next_shard(directory: &Path, size: u64) -> Result<JournalReader, TilerError> {
    let shards = shards::find(directory, &[])?;
    let next = shards.into_iter().find(|shard| shard.first == size);
    Ok(next.ok_or(TilerError::Ends(size))?.read()?)
}

/// Whether every full tile that ends between these entries exists and has the right length. A power cut can leave a
/// tile empty.
fn has_tiles(directory: &Path, from: u64, to: u64) -> bool {
    let there = |content, index| {
        let width = WIDTH;
        let tile = Tile {
            content,
            index,
            width,
        };
        let found = fs::metadata(directory.join(tile.path()));
        found.is_ok_and(|found| match content {
            Content::Hashes(_) => found.len() == 32 * WIDTH,
            Content::Entries => found.len() >= 2 * WIDTH,
        })
    };

    let mut first = from / WIDTH;
    let mut end = to / WIDTH;
    if !(first..end).all(|index| there(Content::Entries, index)) {
        return false;
    }

    for level in 0.. {
        if !(first..end).all(|index| there(Content::Hashes(level), index)) {
            return false;
        }
        (first, end) = (first / WIDTH, end / WIDTH);
        if end == 0 {
            break;
        }
    }
    true
}
