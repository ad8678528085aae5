//! The open log: append events, sign checkpoints, close shards.
//!
//! About once a month, the log closes its shard and starts the next, without losing an entry or a checkpoint.
//!
//! The writer pauses for at most a second, so that the shard ends exactly at a signed checkpoint. A single `rename`
//! replaces the old journal with the new one and commits the rotation.
//!
//! ```text
//! shards/FIRST.new/   a hard link to `journal`, and the checkpoint that closes it
//! shards/FIRST/       the same, durable
//! journal.new         the next shard, with its first entry, durable and locked
//! journal             the next shard
//! ```

use std::error::Error;
use std::fmt;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::future::Future;
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, TryLockError, mpsc};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use base::files::low_level;
use base::sync::lock;
use tokio::sync::oneshot;

use crate::checkpoint::body;
use crate::clock_monitor::ClockFault;
use crate::entry::DraftEntry;
use crate::entry_trust::{EntryTrustMap, JournalPrescan};
use crate::error::is_disk_full;
use crate::files::{self, CHECKPOINT, CheckpointFiles, JOURNAL};
use crate::journal::JournalFile;
use crate::journal_reader::{JournalItem, JournalReadError, JournalReader};
use crate::lock::take_lock;
use crate::read_back::ReadBackEntries;
use crate::shards::shard_directory;
use crate::summary::LogSummary;
use crate::tile_thread::TileThread;
use crate::tree::MerkleTree;
use crate::writer::{
    BATCH_TIMEOUT, InspectionReason, MAX_PAUSE, NextEntryHint, NextShard, ReceiptSender,
    RotationGate, SharedWriterState, WriterPauseRequest,
};
use crate::{
    AppendError, AuditEvent, Checkpoint, CheckpointError, Clock, OperatorIdentity, SystemClock,
    Timestamp, TreeHead, VerifierKey, journal_format,
};

/// How long a checkpoint waits for its tiles.
const TILES_TIMEOUT: Duration = Duration::from_millis(500);
/// How long the checkpoint that closes a shard waits for its tiles. The writer is paused meanwhile.
const CLOSING_TILES_TIMEOUT: Duration = Duration::from_millis(100);
/// How often a caller polls while another caller makes a checkpoint.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// How a log behaves. [`LogOptions::default`] is what production uses, with an `anchor_dir` added.
#[derive(Clone)]
pub struct LogOptions {
    /// A directory on another disk where the last checkpoint is kept too.
    pub anchor_dir: Option<PathBuf>,
    /// How long an append waits for the disk: 2 seconds.
    pub max_wait: Duration,
    /// How many events may wait for the disk at once: 1,024.
    pub max_waiting: usize,
    /// The minimum interval between periodic checkpoints: 1 second.
    pub checkpoint_interval: Duration,
    /// The size of the file that reserves space for the last entries on a full disk: 1 MiB.
    pub reserve_bytes: u64,
    /// When to close the current shard and start the next: monthly, and at 1 GiB.
    pub shards: ShardPolicy,
    /// How far back startup reads closed shards, which must stay in the log that long. At least the hour for which
    /// nonces matter.
    pub look_back: Duration,
    /// Where the time comes from.
    pub clock: Arc<dyn Clock>,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self {
            anchor_dir: None,
            max_wait: Duration::from_secs(2),
            max_waiting: 1024,
            checkpoint_interval: Duration::from_secs(1),
            reserve_bytes: 1 << 20,
            shards: ShardPolicy::default(),

            look_back: Duration::from_secs(3_600),
            clock: Arc::new(SystemClock),
        }
    }
}

/// Confirms that an event is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendReceipt {
    /// The entry's position in the log, from 0.
    pub index: u64,
    /// The entry's time.
    pub time: Timestamp,
}

/// An event that is queued for the writer.
#[derive(Debug)]
pub struct PendingAppend {
    answer: mpsc::Receiver<Result<AppendReceipt, AppendError>>,
    timeout: Duration,
}

impl PendingAppend {
    /// Waits until the entry is durable. After [`AppendError::TimedOut`] the entry is still pending, and the caller can
    /// wait again.
    pub fn wait(&self) -> Result<AppendReceipt, AppendError> {
        let after = self.timeout;
        self.answer
            .recv_timeout(after)
            .unwrap_or_else(|error| match error {
                mpsc::RecvTimeoutError::Timeout => Err(AppendError::TimedOut { after }),
                mpsc::RecvTimeoutError::Disconnected => Err(AppendError::Closed),
            })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogState {
    /// The log accepts all events.
    Good,
    /// Issuing events are refused until the clock is right.
    ClockFault,
    /// The disk is full: only lock, unlock and stop events are written, into the reserve.
    DiskFull,
    /// The journal was removed, moved or truncated. Nothing is written until it is back.
    Displaced,
    /// A write or a sync failed. Nothing is written until the log is reopened.
    Failed,
    /// The disk has not responded for at least half of the append timeout.
    Stalled,
}

impl LogState {
    /// The state's name in `dta status`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::ClockFault => "clock-fault",
            Self::DiskFull => "disk-full",
            Self::Displaced => "journal-displaced",
            Self::Failed => "failed",
            Self::Stalled => "stalled",
        }
    }
}

/// Counters since the log was opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogStatistics {
    /// How many entries the log holds.
    pub entries: u64,
    /// How many times the disk was synced for them.
    pub syncs: u64,
    /// How many entries no checkpoint covers yet.
    pub unsigned: u64,
    /// The time since the last checkpoint, or since the log was opened.
    pub checkpoint_age: Duration,
}

/// The audit log of a running authority, from [`AuditLog::create`] or [`AuditLog::open`]. Only one process can have it open.
/// Dropping it writes the queued entries and closes the log.
pub struct AuditLog {
    pub(crate) shared: Arc<SharedWriterState>,
    pub(crate) writer: Option<JoinHandle<()>>,
    /// Held while a checkpoint is signed and written.
    pub(crate) files: Mutex<CheckpointFiles>,
    /// Held only briefly, because requests read it while the HSM signs.
    pub(crate) latest: Mutex<LatestCheckpoint>,
    pub(crate) tiler: TileThread,
    pub(crate) directory: PathBuf,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) policy: Mutex<ShardPolicy>,
    pub(crate) key: VerifierKey,
    pub(crate) max_wait: Duration,
    pub(crate) checkpoint_interval: Duration,
    /// How many entries a checkpoint covered when the log was opened.
    pub(crate) signed_at_start: u64,
    /// The first entry that was unsigned at opening, until a new entry reports it. The log signs nothing before then.
    pub(crate) unreported_unsigned: Mutex<Option<u64>>,
    /// When this log replaced a lost one.
    pub(crate) replaced_lost_log_at: Option<Timestamp>,
    /// The heads that tokens' checkpoints were last compared with, newest first.
    pub(crate) cached_heads: Mutex<Vec<TreeHead>>,
}

/// The latest stored checkpoint, and the time of the last attempt.
#[derive(Debug)]
pub(crate) struct LatestCheckpoint {
    pub(crate) checkpoint: Checkpoint,
    pub(crate) last_attempt: Option<Instant>,
    pub(crate) stored_at: Instant,
    /// See [`AuditLog::pending_checkpoint_path`].
    pub(crate) pending_path: Option<PathBuf>,
}

impl AuditLog {
    /// Appends an event. The event is queued at once. The future resolves when the entry is durable, together with all
    /// others in flight. Needs a tokio runtime with timers.
    ///
    /// # Errors
    /// On any error, the caller must not do what the event records. See [`AppendError`].
    pub fn append(
        &self,
        event: AuditEvent,
    ) -> impl Future<Output = Result<AppendReceipt, AppendError>> + Send + use<> {
        self.append_batched(event, false, BATCH_TIMEOUT)
    }

    /// As [`AuditLog::append`]. With `more_follow`, the entry waits for the next one, so that both share a sync. It waits no
    /// longer than `max_delay` for that, whatever later entries ask for.
    pub fn append_batched(
        &self,
        event: AuditEvent,
        more_follow: bool,
        max_delay: Duration,
    ) -> impl Future<Output = Result<AppendReceipt, AppendError>> + Send + use<> {
        let (sender, answer) = oneshot::channel();
        let then = if more_follow {
            NextEntryHint::More
        } else {
            NextEntryHint::Unknown
        };

        let queued = self
            .shared
            .push(&event, ReceiptSender::Future(sender), then, max_delay);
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

    /// Takes back the `more_follow` of [`AuditLog::append_batched`], so that the waiting entries are written now.
    pub fn flush_batch(&self) {
        self.shared.stop_gathering();
    }

    /// Appends an event and waits for it, on a thread that may block.
    pub fn append_blocking(&self, event: AuditEvent) -> Result<AppendReceipt, AppendError> {
        self.enqueue(&event)?.wait()
    }

    /// Queues an event that must be logged however long the disk takes.
    ///
    /// # Errors
    /// As [`AuditLog::append`], when the event was not queued.
    pub fn enqueue(&self, event: &AuditEvent) -> Result<PendingAppend, AppendError> {
        let (sender, answer) = mpsc::sync_channel(1);
        self.shared.push(
            event,
            ReceiptSender::Thread(sender),
            NextEntryHint::Unknown,
            BATCH_TIMEOUT,
        )?;
        let after = self.max_wait;
        Ok(PendingAppend {
            answer,
            timeout: after,
        })
    }

    /// Logs the start of an authority. `start` gets the first entry that no checkpoint covered when the log was opened.
    pub fn append_start(
        &self,
        start: impl FnOnce(Option<u64>) -> AuditEvent,
    ) -> Result<(), AppendError> {
        let mut unreported = lock(&self.unreported_unsigned);
        self.append_blocking(start(*unreported))?;
        *unreported = None;
        Ok(())
    }

    /// Logs which entries no checkpoint covered when the log was opened, unless a `start` entry already did. A ceremony
    /// calls this first, so its own entries are not among them. Otherwise the log does it before the first signature.
    pub fn report_unsigned(&self) -> Result<(), AppendError> {
        let mut unreported = lock(&self.unreported_unsigned);
        if let Some(first) = *unreported {
            self.append_blocking(AuditEvent::UnsignedFound { first })?;
        }
        *unreported = None;
        Ok(())
    }

    /// Appends this process's last entry. Later appends get [`AppendError::Closed`].
    pub fn append_last(&self, event: &AuditEvent) -> Result<AppendReceipt, AppendError> {
        let (sender, answer) = mpsc::sync_channel(1);
        self.shared.push(
            event,
            ReceiptSender::Thread(sender),
            NextEntryHint::End,
            BATCH_TIMEOUT,
        )?;
        let after = self.max_wait;
        PendingAppend {
            answer,
            timeout: after,
        }
        .wait()
    }

    /// The head of the tree over all durable entries.
    pub fn tree_head(&self) -> TreeHead {
        self.shared.committed().tree.head()
    }

    /// The tree head to sign, if there are entries after the last checkpoint and the last attempt was at least a second
    /// ago.
    pub fn checkpoint_due(&self) -> Option<TreeHead> {
        let latest = lock(&self.latest);
        let waited = latest
            .last_attempt
            .is_none_or(|tried| tried.elapsed() >= self.checkpoint_interval);
        let signed = latest.checkpoint.head().size;
        let head = self.tree_head();
        (waited && head.size > signed).then_some(head)
    }

    /// Signs the current tree head and stores it as the latest checkpoint, here and in the anchor directory. Blocks on
    /// the signer and on the disk. Appends continue meanwhile.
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
        self.sign_and_store(&mut lock(&self.files), sign)
    }

    /// Makes a checkpoint, unless one already covers the first `size` entries. Concurrent callers share one signature.
    /// Waits until `deadline` for another caller's checkpoint.
    ///
    /// # Errors
    /// As [`AuditLog::checkpoint`], [`CheckpointError::SignerTimedOut`] and [`CheckpointError::Stalled`].
    pub fn ensure_checkpoint_covers<E>(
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
                // Another caller may have made the checkpoint just before this one got the lock.
                Ok(_) if is_covered() => return Ok(()),
                Ok(mut files) => return self.sign_and_store(&mut files, sign).map(drop),
                Err(TryLockError::Poisoned(files)) => {
                    return self.sign_and_store(&mut files.into_inner(), sign).map(drop);
                }
                Err(TryLockError::WouldBlock) if Instant::now() >= deadline => {
                    let stalled = |path| CheckpointError::Stalled { path };
                    return Err(self
                        .pending_checkpoint_path()
                        .map_or(CheckpointError::SignerTimedOut, stalled));
                }
                Err(TryLockError::WouldBlock) => std::thread::sleep(POLL_INTERVAL),
            }
        }
        Ok(())
    }

    fn sign_and_store<E>(
        &self,
        files: &mut CheckpointFiles,
        sign: impl FnOnce(&[u8]) -> Result<Vec<u8>, E>,
    ) -> Result<Checkpoint, CheckpointError>
    where
        E: Into<Box<dyn Error + Send + Sync>>,
    {
        // Anybody who can write the disk may have appended the entries that were unsigned at start-up. Mark them first,
        // or this signature would vouch for them.
        self.report_unsigned()
            .map_err(CheckpointError::MarkUnsigned)?;

        let now = Instant::now();
        lock(&self.latest).last_attempt = Some(now);
        let checkpoint = sign_checkpoint(self.tree_head(), &self.key, sign)
            .inspect_err(|_| lock(&self.latest).pending_path = None)?;

        // Wait briefly, so that readers of the checkpoint find its tiles unless there is a large backlog.
        let size = checkpoint.head().size;
        self.tiler.request(size);
        self.tiler.wait(size, TILES_TIMEOUT);

        self.store(files, &checkpoint).inspect_err(|error| {
            if let CheckpointError::Write { path, source } = error
                && is_disk_full(source)
                && *path == self.directory.join(CHECKPOINT)
            {
                self.shared.inspect(InspectionReason::DiskFull);
            }
        })?;

        self.set_latest(&checkpoint, now);
        Ok(checkpoint)
    }

    fn store(
        &self,
        files: &mut CheckpointFiles,
        checkpoint: &Checkpoint,
    ) -> Result<(), CheckpointError> {
        files.store(checkpoint, |path| {
            lock(&self.latest).pending_path = Some(path.to_owned())
        })?;
        lock(&self.latest).pending_path = None;
        Ok(())
    }

    /// The file to which the newest signed checkpoint is still being written, or could not be written. While there is
    /// such a file, a missing checkpoint is caused by that file's disk, and not by the signer.
    pub fn pending_checkpoint_path(&self) -> Option<PathBuf> {
        lock(&self.latest).pending_path.clone()
    }

    /// Records a stored checkpoint as the latest. Any entry that it does not cover came after `signed_at`.
    pub(crate) fn set_latest(&self, checkpoint: &Checkpoint, signed_at: Instant) {
        let mut latest = lock(&self.latest);
        (latest.checkpoint, latest.stored_at) = (checkpoint.clone(), signed_at);
        drop(latest);

        let mut committed = self.shared.committed();
        let all_signed = committed.tree.size() == checkpoint.head().size;
        committed.unsigned_since = (!all_signed).then_some(signed_at);
    }

    /// Waits until the latest checkpoint's tiles are derived. Returns `false` on timeout.
    pub fn wait_for_tiles(&self, timeout: Duration) -> bool {
        self.tiler.wait(self.last_checkpoint().head().size, timeout)
    }

    /// Why the tiles of the latest checkpoint are not written, if an attempt has failed.
    pub fn tile_failure(&self) -> Option<String> {
        self.tiler.failure()
    }

    /// Whether the log has failed, and could not record that for the next start.
    pub fn is_failure_unmarked(&self) -> bool {
        self.shared.is_failure_unmarked.load(Ordering::Relaxed)
    }

    /// The latest checkpoint, which replies and unlock sessions refer to.
    pub fn last_checkpoint(&self) -> Checkpoint {
        lock(&self.latest).checkpoint.clone()
    }

    /// How long entries have been waiting for a checkpoint. Zero if none are.
    pub fn unsigned_for(&self) -> Duration {
        self.shared
            .committed()
            .unsigned_since
            .map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// The log's state: the clock as of now, and the disk as of the last append or [`AuditLog::inspect`].
    pub fn state(&self) -> LogState {
        let (_, fault) = self.shared.read_clock();
        let committed = self.shared.committed();
        let waited = committed.writing_since.map(|since| since.elapsed());
        match committed.state {
            LogState::Good if fault.is_some() => LogState::ClockFault,
            LogState::Good if waited.is_some_and(|waited| waited >= self.max_wait / 2) => {
                LogState::Stalled
            }
            state => state,
        }
    }

    /// The time of the last entry. Unlike the clock, it never goes back.
    pub fn time(&self) -> Timestamp {
        self.shared.committed().last
    }

    /// Asks the writer to check the journal, disk and clock, and to resume if the problem is fixed. Does not wait.
    pub fn inspect(&self) {
        self.shared.inspect(InspectionReason::Routine);
    }

    /// Trusts the wall clock from now on, and logs who confirmed it. Returns the time that the log expected, or `None`
    /// if the clock was not in doubt.
    ///
    /// # Errors
    /// As [`AuditLog::append`]. The clock then stays in doubt.
    pub fn confirm_clock(
        &self,
        operator: OperatorIdentity,
    ) -> Result<Option<Timestamp>, AppendError> {
        let (reading, Some(ClockFault { expected, .. })) = self.shared.read_clock() else {
            return Ok(None);
        };

        self.append_blocking(AuditEvent::ClockConfirmed {
            wall: reading.wall,
            expected,
            operator,
        })?;

        self.shared.trust_clock(reading);
        Ok(Some(expected))
    }

    /// Counters since the log was opened.
    pub fn statistics(&self) -> LogStatistics {
        let latest = lock(&self.latest);
        let committed = self.shared.committed();
        LogStatistics {
            entries: committed.tree.size(),
            syncs: committed.syncs,
            unsigned: committed
                .tree
                .size()
                .saturating_sub(latest.checkpoint.head().size),
            checkpoint_age: latest.stored_at.elapsed(),
        }
    }
}

impl fmt::Debug for AuditLog {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut log = formatter.debug_struct("AuditLog");
        log.field("directory", &self.directory)
            .finish_non_exhaustive()
    }
}

impl Drop for AuditLog {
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
pub(crate) fn sign_checkpoint<E>(
    head: TreeHead,
    key: &VerifierKey,
    sign: impl FnOnce(&[u8]) -> Result<Vec<u8>, E>,
) -> Result<Checkpoint, CheckpointError>
where
    E: Into<Box<dyn Error + Send + Sync>>,
{
    let signature = sign(body(key.origin(), &head).as_bytes())
        .map_err(|error| CheckpointError::Signer(error.into()))?;
    Checkpoint::from_signature(head, key, &signature).map_err(CheckpointError::Signature)
}

/// When to close a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardPolicy {
    /// At the first checkpoint of a new period.
    pub period: RotationPeriod,
    /// At the first checkpoint after the journal reaches this many bytes.
    pub bytes: u64,
}

/// A calendar period, in UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RotationPeriod {
    /// A new shard every day.
    Day,
    /// A new shard every month.
    Month,
    /// A new shard every year.
    Year,
    /// By size alone.
    Never,
}

impl RotationPeriod {
    /// Whether two moments are in different periods.
    fn differ(self, one: Timestamp, other: Timestamp) -> bool {
        // The length of the prefix of `2026-11-20T...` that identifies the period.
        let length = match self {
            Self::Day => 10,
            Self::Month => 7,
            Self::Year => 4,
            Self::Never => 0,
        };
        one.to_string()[..length] != other.to_string()[..length]
    }
}

impl ShardPolicy {
    /// Whether a shard that began at `first` and has this many bytes is due to be closed.
    pub(crate) fn is_due(self, first: Option<Timestamp>, bytes: u64, now: Timestamp) -> bool {
        first.is_some_and(|first| bytes >= self.bytes || self.period.differ(first, now))
    }
}

impl Default for ShardPolicy {
    fn default() -> Self {
        Self {
            period: RotationPeriod::Month,
            bytes: 1 << 30,
        }
    }
}

/// Why closing a shard failed. The log continues in the same shard.
#[derive(Debug, thiserror::Error)]
pub enum ShardRotationError {
    #[error("cannot create the shard's closing checkpoint")]
    Checkpoint(#[from] CheckpointError),
    #[error("cannot read the journal back: {0}")]
    Read(String),
    #[error("the summary for the next shard does not fit in one entry")]
    SummaryTooLarge,
    #[error("cannot access {}", path.display())]
    Io {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("{} already holds a different journal from the one being closed", path.display())]
    Occupied { path: PathBuf },
    /// The log is blocked, closed, or its clock is wrong.
    #[error("the log is blocked or closed, or its clock is wrong")]
    LogUnavailable,
    #[error("closing the shard took longer than {} ms", MAX_PAUSE.as_millis())]
    TooSlow,
}

impl ShardRotationError {
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Checkpoint(error) => error.remedy(),
            Self::Read(_) => Some("run `dta audit verify`"),
            Self::SummaryTooLarge => None,
            Self::Io { .. } => {
                Some("check that the audit log's disk is writable and has free space")
            }
            Self::Occupied { .. } => {
                Some("find out where that journal came from, and move it away")
            }
            Self::LogUnavailable => Some("check `dta status`; the authority will retry"),
            Self::TooSlow => Some("check the HSM and the disk; the authority will retry"),
        }
    }

    fn io(path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::Io { path, source }
    }
}

impl AuditLog {
    /// Whether the shard is due to be closed, according to [`LogOptions::shards`](crate::LogOptions::shards).
    pub fn rotation_due(&self) -> bool {
        let committed = self.shared.committed();
        let first = committed.shard_began;
        let bytes = committed.length;
        drop(committed);

        // Use the wall clock, because the log's time may be frozen in a future month.
        let now = self.clock.now().wall;
        base::sync::lock(&self.policy).is_due(
            first,
            bytes,
            first.map_or(now, |first| first.max(now)),
        )
    }

    /// Replaces [`LogOptions::shards`](crate::LogOptions::shards).
    pub fn set_shard_policy(&self, policy: ShardPolicy) {
        *base::sync::lock(&self.policy) = policy;
    }

    /// Closes the current shard and starts the next. Blocks on the signer and on the disk. Appends wait for at most a
    /// second; after that the rotation is abandoned.
    ///
    /// `sign` is as for [`AuditLog::checkpoint`].
    ///
    /// # Errors
    /// When the shard was not closed. Nothing is lost, and the caller can retry.
    pub fn rotate<E>(
        &self,
        sign: impl FnOnce(&[u8]) -> Result<Vec<u8>, E>,
    ) -> Result<Checkpoint, ShardRotationError>
    where
        E: Into<Box<dyn Error + Send + Sync>>,
    {
        let mut stored = lock(&self.files);
        self.report_unsigned()
            .map_err(CheckpointError::MarkUnsigned)?;
        let mut closing = ClosingShard::read(&self.directory)?;
        remove_leftovers(&self.directory, closing.first())?;

        // Pause the writer, so that the shard ends exactly at the checkpoint.
        let (ready, paused) = mpsc::sync_channel(1);
        let (answer, next_shard) = mpsc::sync_channel(1);
        let gate = Arc::new(RotationGate::default());
        self.shared.pause(WriterPauseRequest {
            ready,
            next_shard,
            gate: Arc::clone(&gate),
        });
        let (tree, time) = paused
            .recv()
            .map_err(|_| ShardRotationError::LogUnavailable)?;
        let stopped = Instant::now();

        let checkpoint = sign_checkpoint(tree.head(), &self.key, sign)?;
        // Readers get this checkpoint and need its tiles, even if a later step fails.
        self.tiler.request(tree.size());
        self.tiler.wait(tree.size(), CLOSING_TILES_TIMEOUT);
        self.store(&mut stored, &checkpoint)?;
        // The writer may have timed out and resumed without this rotation.
        self.set_latest(&checkpoint, stopped);

        closing.read_rest(tree.head())?;
        let shard = closing.store(&self.directory, &checkpoint)?;
        let next = create_next_journal(&self.directory, closing, &tree, time, &checkpoint)?;

        // A writer that has stopped waiting appends to the old journal again, so replacing it would lose entries.
        if !gate.close() {
            // If this fails, the next rotation clears the leftovers.
            discard(&shard).map_err(ShardRotationError::io(&shard))?;
            return Err(ShardRotationError::TooSlow);
        }

        // The rename commits the rotation.
        let journal = self.directory.join(JOURNAL);
        let renamed = fs::rename(self.directory.join(DRAFT_JOURNAL), &journal);
        let durable = renamed.and_then(|()| low_level::sync_parent(&journal));
        let outcome = durable.map(|()| next);
        let failed = outcome
            .as_ref()
            .err()
            .map(|error| io::Error::from(error.kind()));

        // The writer waits for the outcome, good or bad.
        #[expect(
            clippy::let_underscore_must_use,
            reason = "a writer that has ended needs no outcome"
        )]
        let _ = answer.send(outcome);
        #[expect(
            clippy::let_underscore_must_use,
            reason = "the writer drops its end of the channel when it resumes"
        )]
        let _ = paused.recv();

        match failed {
            Some(source) => Err(ShardRotationError::io(&journal)(source)),
            None => Ok(checkpoint),
        }
    }
}

/// The next journal's name until it replaces the old one.
const DRAFT_JOURNAL: &str = "journal.new";

/// The shard that is being closed, read back.
struct ClosingShard {
    path: PathBuf,
    reader: JournalReader,
    outline: JournalPrescan,
    trust_map: EntryTrustMap,
    read_back: ReadBackEntries,
    summary: LogSummary,
}

impl ClosingShard {
    /// Reads most of the shard while the writer is still running.
    fn read(directory: &Path) -> Result<Self, ShardRotationError> {
        let path = directory.join(JOURNAL);
        let open = || {
            let file = File::open(&path).map_err(ShardRotationError::io(&path))?;
            JournalReader::new(path.clone(), file)
                .map_err(|error| ShardRotationError::Read(error.to_string()))
        };

        let mut outline = open()?;
        let outline = JournalPrescan::read(|block| outline.fill(block))
            .map_err(ShardRotationError::io(&path))?;
        let reader = open()?;
        let mut closing = Self {
            read_back: ReadBackEntries::new(reader.tree_before()),
            reader,
            path,
            // The checkpoint that closes the shard covers the rest.
            trust_map: outline.trust_map(u64::MAX),
            outline,
            summary: LogSummary::default(),
        };

        // Entries being written right now are read once the writer has paused.
        closing
            .read_available(u64::MAX)
            .map_err(|error| ShardRotationError::Read(error.to_string()))?;
        Ok(closing)
    }

    /// Reads the rest, and checks that the shard ends in `head`.
    fn read_rest(&mut self, head: TreeHead) -> Result<(), ShardRotationError> {
        self.reader
            .refresh_length()
            .map_err(ShardRotationError::io(&self.path))?;
        self.read_available(head.size)
            .map_err(|error| ShardRotationError::Read(error.to_string()))?;

        if !self.reader.is_at_end() {
            return Err(ShardRotationError::Read(
                "it does not end with a complete entry".to_owned(),
            ));
        }

        // The summary gets signed, and tells every later start which registry is current.
        self.read_back
            .ensure_head(head, &self.path)
            .and_then(|()| {
                self.read_back
                    .ensure_prescan(&self.outline, head.size, &self.path)
            })
            .map_err(|error| ShardRotationError::Read(error.to_string()))
    }

    /// Entries from `end` on are skipped. The writer adds them if it has stopped waiting for this rotation.
    fn read_available(&mut self, end: u64) -> Result<(), JournalReadError> {
        while let JournalItem::Entry(entry) = self.reader.read_next()? {
            if entry.index >= end {
                continue;
            }
            let trust = self.trust_map.get(entry.index);
            self.read_back.push(&entry);
            self.summary.apply(&entry, trust);
        }
        Ok(())
    }

    fn first(&self) -> u64 {
        self.reader.tree_before().size()
    }

    /// Stores the shard and its closing checkpoint in the folder of closed shards.
    fn store(
        &self,
        directory: &Path,
        checkpoint: &Checkpoint,
    ) -> Result<PathBuf, ShardRotationError> {
        let shard_dir = shard_directory(directory, self.first());
        let draft = draft_path(&shard_dir);
        let folder = shard_dir.parent().expect("it lies in `shards`");

        let put = || {
            DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(&draft)?;
            fs::hard_link(&self.path, draft.join(JOURNAL))?;
            files::write_atomically(&draft.join(CHECKPOINT), checkpoint.note().as_bytes())?;
            fs::rename(&draft, &shard_dir)?;
            low_level::sync_parent(&shard_dir)?;
            low_level::sync_parent(folder)
        };

        put().map_err(ShardRotationError::io(&shard_dir))?;
        Ok(shard_dir)
    }
}

/// Removes the leftovers of an interrupted rotation. Their journal must be a prefix of the current one.
fn remove_leftovers(directory: &Path, first: u64) -> Result<(), ShardRotationError> {
    let shard_dir = shard_directory(directory, first);
    for folder in [draft_path(&shard_dir), shard_dir] {
        let stored = folder.join(JOURNAL);
        let is_ours = match File::open(&stored) {
            Ok(stored) => files::is_prefix_of(stored, &directory.join(JOURNAL))
                .map_err(ShardRotationError::io(&folder))?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => true,
            Err(error) => return Err(ShardRotationError::io(&stored)(error)),
        };
        if !is_ours {
            return Err(ShardRotationError::Occupied { path: folder });
        }

        discard(&folder).map_err(ShardRotationError::io(&folder))?;
    }
    Ok(())
}

/// Removes a shard's folder if it exists. Renames it to a draft first, which readers ignore, so they never see it half
/// deleted.
fn discard(folder: &Path) -> io::Result<()> {
    let draft = draft_path(folder);
    let gone = |outcome: io::Result<()>| match outcome {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    };
    gone(fs::rename(folder, &draft))?;
    gone(fs::remove_dir_all(&draft))
}

fn draft_path(folder: &Path) -> PathBuf {
    folder.with_extension("new")
}

/// Durably writes the next journal with its first entry, under the draft name, and locks it.
fn create_next_journal(
    directory: &Path,
    closing: ClosingShard,
    before: &MerkleTree,
    time: Timestamp,
    checkpoint: &Checkpoint,
) -> Result<NextShard, ShardRotationError> {
    let path = directory.join(DRAFT_JOURNAL);
    let event = closing.summary.into_event(checkpoint);
    let draft = DraftEntry::from_event(&event).ok();
    let entry = draft
        .and_then(|draft| draft.encode(before.size(), time).ok())
        .ok_or(ShardRotationError::SummaryTooLarge)?;

    let mut bytes = journal_format::file_header(closing.reader.origin(), before);
    let synced = bytes.len() as u64;
    journal_format::push_record(&mut bytes, synced, &entry);
    let mut tree = before.clone();
    tree.push(&entry);

    let write = || {
        // Remove and create, so that a symbolic link in the draft's place is never written through.
        match fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }

        let mut journal = OpenOptions::new()
            .read(true)
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&path)?;
        take_lock(&journal)?;
        journal.write_all(&bytes)?;
        journal.sync_all()?;
        JournalFile::new(directory, journal, bytes.len() as u64)
    };

    Ok(NextShard {
        journal: write().map_err(ShardRotationError::io(&path))?,

        tree,
        time,
    })
}
