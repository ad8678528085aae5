//! The open log: append events, sign checkpoints.

use std::error::Error;
use std::fmt;
use std::future::Future;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, TryLockError, mpsc};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use tokio::sync::oneshot;

use crate::checkpoint::body;
use crate::files::CheckpointFiles;
use crate::tiler::Tiler;
use crate::writer::{Answer, Shared, lock};
use crate::{
    AppendError, Checkpoint, CheckpointError, Clock, Event, ShardPolicy, SystemClock, Timestamp,
    TreeHead, VerifierKey,
};

/// How long a checkpoint waits for its tiles.
const TILES_WAIT: Duration = Duration::from_millis(500);
/// How often a caller looks whether another caller's checkpoint is done.
const LOOK_AGAIN: Duration = Duration::from_millis(2);

/// How a log behaves. [`Options::default`] is what production uses, with an `anchor_dir` added.
#[derive(Clone)]
pub struct Options {
    /// A directory on another disk where the last checkpoint is kept too.
    pub anchor_dir: Option<PathBuf>,
    /// How long an append waits for the disk: 2 seconds.
    pub max_wait: Duration,
    /// How many events may wait for the disk at once: 1,024.
    pub max_waiting: usize,
    /// How often a checkpoint is due at most: every second.
    pub checkpoint_every: Duration,
    /// The size of the file that keeps space for the last entries on a full disk: 1 MiB.
    pub reserve_bytes: u64,
    /// When the journal is closed and the log goes on in a new one: monthly, and at 1 GiB.
    pub shards: ShardPolicy,
    /// How far back a start reads closed shards, which must be there for so long: at least the hour that nonces count.
    pub look_back: Duration,
    /// Where the time comes from.
    pub clock: Arc<dyn Clock>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            anchor_dir: None,
            max_wait: Duration::from_secs(2),
            max_waiting: 1024,
            checkpoint_every: Duration::from_secs(1),
            reserve_bytes: 1 << 20,
            shards: ShardPolicy::default(),

            look_back: Duration::from_secs(3_600),
            clock: Arc::new(SystemClock),
        }
    }
}

/// An event is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// The entry's position in the log, from 0.
    pub index: u64,
    /// The entry's time.
    pub time: Timestamp,
}

/// An event that was handed over.
#[derive(Debug)]
pub struct Handed {
    answer: mpsc::Receiver<Result<Receipt, AppendError>>,
    after: Duration,
}

impl Handed {
    /// Waits until its entry is durable. After [`AppendError::TimedOut`] it is still under way, and can be waited for again.
    ///
    /// # Errors
    /// As [`Log::append`].
    pub fn wait(&self) -> Result<Receipt, AppendError> {
        let after = self.after;
        self.answer
            .recv_timeout(after)
            .unwrap_or_else(|error| match error {
                mpsc::RecvTimeoutError::Timeout => Err(AppendError::TimedOut { after }),
                mpsc::RecvTimeoutError::Disconnected => Err(AppendError::Closed),
            })
    }
}

/// How the log is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogState {
    /// Everything is written.
    Good,
    /// Issuing events are refused until the clock is right.
    ClockFault,
    /// The disk is full: only lock, unlock and stop events are written, into the reserve.
    DiskFull,
    /// A write or a sync failed: nothing is written until the log is opened anew.
    Failed,
    /// The disk has not answered for half as long as an append waits, or longer.
    Stalled,
}

impl LogState {
    /// The word in `dta status`: `good`, `clock-fault`, `disk-full`, `failed` or `stalled`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::ClockFault => "clock-fault",
            Self::DiskFull => "disk-full",
            Self::Failed => "failed",
            Self::Stalled => "stalled",
        }
    }
}

/// Counters since the log was opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Statistics {
    /// How many entries the log holds.
    pub entries: u64,
    /// How many times the disk was synced for them.
    pub syncs: u64,
}

/// The audit log of a running authority. One process at a time; made by [`Log::create`] and
/// [`Log::open`]. Dropping it writes what is waiting and ends.
pub struct Log {
    pub(crate) shared: Arc<Shared>,
    pub(crate) writer: Option<JoinHandle<()>>,
    /// Held while a checkpoint is signed and written.
    pub(crate) files: Mutex<CheckpointFiles>,
    /// Held for moments only: a request reads it while the HSM signs.
    pub(crate) latest: Mutex<Latest>,
    pub(crate) tiler: Tiler,
    pub(crate) directory: PathBuf,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) policy: ShardPolicy,
    pub(crate) key: VerifierKey,
    pub(crate) max_wait: Duration,
    pub(crate) checkpoint_every: Duration,
    /// How many entries were under a checkpoint when it was opened.
    pub(crate) signed_at_start: u64,
    /// The first of the others, until an entry names it. Nothing is signed before that.
    pub(crate) unnamed: Mutex<Option<u64>>,
    /// When this log took the place of a lost one.
    pub(crate) begun_anew: Option<Timestamp>,
}

/// The latest checkpoint that is kept, and when the last one was tried.
#[derive(Debug)]
pub(crate) struct Latest {
    pub(crate) checkpoint: Checkpoint,
    pub(crate) tried: Option<Instant>,
}

impl Log {
    /// Appends an event. The event is handed over at once; the future resolves when its entry is
    /// durable, together with all others in flight. Needs a tokio runtime with timers.
    ///
    /// # Errors
    /// What the event records must then not happen: see [`AppendError`].
    pub fn append(
        &self,
        event: Event,
    ) -> impl Future<Output = Result<Receipt, AppendError>> + Send + use<> {
        let (sender, answer) = oneshot::channel();
        let queued = self.shared.push(&event, Answer::Future(sender));
        let after = self.max_wait;
        async move {
            queued?;
            match tokio::time::timeout(after, answer).await {
                Ok(Ok(outcome)) => outcome,
                Ok(Err(_)) => Err(AppendError::Closed),
                Err(_) => Err(AppendError::TimedOut { after }),
            }
        }
    }

    /// Appends an event and waits for it, on a thread that may block.
    ///
    /// # Errors
    /// As [`Log::append`].
    pub fn append_blocking(&self, event: Event) -> Result<Receipt, AppendError> {
        self.hand_over(&event)?.wait()
    }

    /// Hands an event over that is to be logged in any case, however long the disk takes.
    ///
    /// # Errors
    /// As [`Log::append`], when it was not taken.
    pub fn hand_over(&self, event: &Event) -> Result<Handed, AppendError> {
        let (sender, answer) = mpsc::sync_channel(1);
        self.shared.push(event, Answer::Thread(sender))?;
        let after = self.max_wait;
        Ok(Handed { answer, after })
    }

    /// Logs the start of an authority. `start` gets the first entry that no checkpoint covered when the log was opened.
    ///
    /// # Errors
    /// As [`Log::append`].
    pub fn append_start(
        &self,
        start: impl FnOnce(Option<u64>) -> Event,
    ) -> Result<(), AppendError> {
        let mut unnamed = lock(&self.unnamed);
        self.append_blocking(start(*unnamed))?;
        *unnamed = None;
        Ok(())
    }

    /// Names the entries that no checkpoint covered when the log was opened, unless a start did. A ceremony calls this first, so
    /// that its own entries do not count among them. Otherwise it happens before the first signature.
    ///
    /// # Errors
    /// As [`Log::append`].
    pub fn name_unsigned(&self) -> Result<(), AppendError> {
        let mut unnamed = lock(&self.unnamed);
        if let Some(first) = *unnamed {
            self.append_blocking(Event::UnsignedFound { first })?;
        }
        *unnamed = None;
        Ok(())
    }

    /// Appends the last entry of this process. A thread that comes later gets [`AppendError::Closed`].
    ///
    /// # Errors
    /// As [`Log::append`].
    pub fn append_last(&self, event: &Event) -> Result<Receipt, AppendError> {
        let (sender, answer) = mpsc::sync_channel(1);
        self.shared.push_last(event, Answer::Thread(sender))?;
        let after = self.max_wait;
        Handed { answer, after }.wait()
    }

    /// The head of the tree over all durable entries.
    pub fn tree_head(&self) -> TreeHead {
        self.shared.committed().tree.head()
    }

    /// The tree head to sign, when there are entries after the last checkpoint and the last attempt
    /// is at least a second ago.
    pub fn checkpoint_due(&self) -> Option<TreeHead> {
        let latest = lock(&self.latest);
        let waited = latest
            .tried
            .is_none_or(|tried| tried.elapsed() >= self.checkpoint_every);
        let signed = latest.checkpoint.head().size;
        let head = self.tree_head();
        (waited && head.size > signed).then_some(head)
    }

    /// Signs the present tree head and keeps it as the latest checkpoint, here and in the anchor
    /// directory. Blocks on the signer and on the disk; appends go on meanwhile.
    ///
    /// `sign` signs the given bytes with the node key and returns 64 bytes: Ed25519, or P-256 over
    /// SHA-256 as `r || s`.
    ///
    /// # Errors
    /// When signing or writing fails; the previous checkpoint then stays the latest.
    pub fn checkpoint<E>(
        &self,
        sign: impl FnOnce(&[u8]) -> Result<Vec<u8>, E>,
    ) -> Result<Checkpoint, CheckpointError>
    where
        E: Into<Box<dyn Error + Send + Sync>>,
    {
        self.sign_into(&mut lock(&self.files), sign)
    }

    /// Makes a checkpoint, unless one covers the first `size` entries already. Callers that come together share one signature. It
    /// waits for another caller's checkpoint until `deadline`.
    ///
    /// # Errors
    /// As [`Log::checkpoint`], and [`CheckpointError::Busy`].
    pub fn cover<E>(
        &self,
        size: u64,
        deadline: Instant,
        sign: impl FnOnce(&[u8]) -> Result<Vec<u8>, E>,
    ) -> Result<(), CheckpointError>
    where
        E: Into<Box<dyn Error + Send + Sync>>,
    {
        let is_covered = || lock(&self.latest).checkpoint.head().size >= size;
        while !is_covered() {
            match self.files.try_lock() {
                Ok(_) if is_covered() => return Ok(()),
                Ok(mut files) => return self.sign_into(&mut files, sign).map(drop),
                Err(TryLockError::Poisoned(files)) => {
                    return self.sign_into(&mut files.into_inner(), sign).map(drop);
                }
                Err(TryLockError::WouldBlock) if Instant::now() >= deadline => {
                    return Err(CheckpointError::Busy);
                }
                Err(TryLockError::WouldBlock) => std::thread::sleep(LOOK_AGAIN),
            }
        }
        Ok(())
    }

    fn sign_into<E>(
        &self,
        files: &mut CheckpointFiles,
        sign: impl FnOnce(&[u8]) -> Result<Vec<u8>, E>,
    ) -> Result<Checkpoint, CheckpointError>
    where
        E: Into<Box<dyn Error + Send + Sync>>,
    {
        self.name_unsigned().map_err(CheckpointError::Unnamed)?;
        let now = Instant::now();
        lock(&self.latest).tried = Some(now);
        let checkpoint = seal_checkpoint(self.tree_head(), &self.key, sign)?;
        // Whoever reads the checkpoint finds its tiles, except while many are still to be derived.
        let size = checkpoint.head().size;
        self.tiler.want(size);
        self.tiler.wait(size, TILES_WAIT);
        files.store(&checkpoint)?;
        self.set_latest(&checkpoint, now);
        Ok(checkpoint)
    }

    /// Takes note of a checkpoint that is kept. Entries that it does not cover came after `signed_at`.
    pub(crate) fn set_latest(&self, checkpoint: &Checkpoint, signed_at: Instant) {
        lock(&self.latest).checkpoint = checkpoint.clone();
        let mut committed = self.shared.committed();
        let all_signed = committed.tree.size() == checkpoint.head().size;
        committed.unsigned_since = (!all_signed).then_some(signed_at);
    }

    /// Waits until the tiles of the latest checkpoint are derived; `false` when they are not by then.
    pub fn wait_for_tiles(&self, at_most: Duration) -> bool {
        self.tiler.wait(self.last_checkpoint().head().size, at_most)
    }

    /// The latest checkpoint, to be named in replies and unlock sessions.
    pub fn last_checkpoint(&self) -> Checkpoint {
        lock(&self.latest).checkpoint.clone()
    }

    /// For how long there have been entries that no checkpoint covers; zero when there are none.
    pub fn unsigned_for(&self) -> Duration {
        self.shared
            .committed()
            .unsigned_since
            .map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// How the log is, as of the last append.
    pub fn state(&self) -> LogState {
        let committed = self.shared.committed();
        let since = committed.writing_since.map(|since| since.elapsed());
        match since.is_some_and(|since| since >= self.max_wait / 2) {
            true => LogState::Stalled,
            false => committed.state,
        }
    }

    /// Counters since the log was opened.
    pub fn statistics(&self) -> Statistics {
        let committed = self.shared.committed();
        Statistics {
            entries: committed.tree.size(),
            syncs: committed.syncs,
        }
    }
}

impl fmt::Debug for Log {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut log = formatter.debug_struct("Log");
        log.field("directory", &self.directory)
            .finish_non_exhaustive()
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        self.shared.close();
        if let Some(writer) = self.writer.take()
            && writer.join().is_err()
        {
            tracing::error!("the audit log's writer panicked");
        }
    }
}

/// Signs a tree head and checks the signature.
pub(crate) fn seal_checkpoint<E>(
    head: TreeHead,
    key: &VerifierKey,
    sign: impl FnOnce(&[u8]) -> Result<Vec<u8>, E>,
) -> Result<Checkpoint, CheckpointError>
where
    E: Into<Box<dyn Error + Send + Sync>>,
{
    let signature = sign(body(key.origin(), &head).as_bytes())
        .map_err(|error| CheckpointError::Signer(error.into()))?;
    Checkpoint::seal(head, key, &signature).map_err(CheckpointError::Signature)
}
