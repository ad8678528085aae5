//! Creates and opens logs. Everything is checked before anything is written.
//!
//! Opening reads the journal from the start. Only the last unsynced batch can leave a torn tail, which is replaced by
//! an entry that records it. Opening refuses any other damage, a missing file, and another log's files. It also refuses
//! a journal that is shorter than one of its checkpoints or differs from it.

use std::error::Error;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, FileExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use base::files::low_level;

use crate::clock_monitor::ClockMonitor;
use crate::earlier_shards::{earlier_heads, visit_earlier_shards};
use crate::entry_order::{EntryOrderChecker, EventPlacement};
use crate::entry_trust::JournalPrescan;
use crate::failure_latch::FailureLatch;
use crate::files::{self, CHECKPOINT, CheckpointFiles, JOURNAL, RESERVE};
use crate::journal::JournalFile;
use crate::journal_reader::JournalItem;
use crate::lock::lock_journal;
use crate::log::{LatestCheckpoint, sign_checkpoint};
use crate::nonces::RecentNonces;
use crate::parallel_read;
use crate::shards::{self, LogReader, LogShard, check_first_entry};
use crate::summary::LogSummary;
use crate::tile_thread::TileThread;
use crate::tree::MerkleTree;
use crate::writer::{DurableLogState, JournalWriter, SharedWriterState, WriterHealth};
use crate::{
    AuditEvent, AuditLog, BadEntryError, BurntNonce, Checkpoint, EntryTrust, EventName,
    JournalRecordError, LogEntry, LogOptions, LogState, LoggedRegistry, OpenLogError, Timestamp,
    TreeHead, VerifierKey, journal_format,
};

/// The findings from opening a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenLogReport {
    /// How many entries there were.
    pub size: u64,
    /// The registry as the log records it. A different one on the disk was swapped in.
    pub registry: LoggedRegistry,
    /// The first entry that no checkpoint covered. This entry and all later ones may be forged.
    pub unsigned: Option<u64>,
    /// The torn tail that was cut off.
    pub repaired: Option<TornTailRepair>,
    nonces: Vec<BurntNonce>,
}

/// A torn tail that was cut off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TornTailRepair {
    /// The journal's length after the repair, in bytes.
    pub offset: u64,
    /// How many bytes were removed.
    pub removed: u64,
}

impl OpenLogReport {
    /// The nonces of logged requests that expire at `since` (unix seconds) or later. Nonces that
    /// expired more than ten minutes before the last entry are not kept.
    pub fn recent_nonces(&self, since: u64) -> impl Iterator<Item = &BurntNonce> {
        self.nonces
            .iter()
            .filter(move |nonce| nonce.expires >= since)
    }
}

impl AuditLog {
    /// Creates a new authority's log: an empty journal and a first checkpoint, so that a missing checkpoint is never
    /// normal. The directory may exist, but must not contain a log.
    ///
    /// `sign` is as for [`AuditLog::checkpoint`].
    ///
    /// # Errors
    /// When a log already exists, the first checkpoint cannot be signed, or a file cannot be written.
    pub fn create<E>(
        directory: &Path,
        key: &VerifierKey,
        options: LogOptions,
        sign: impl FnOnce(&[u8]) -> Result<Vec<u8>, E>,
    ) -> Result<Self, OpenLogError>
    where
        E: Into<Box<dyn Error + Send + Sync>>,
    {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(directory)
            .map_err(OpenLogError::io(directory))?;

        let journal = directory.join(JOURNAL);
        let checkpoint = directory.join(CHECKPOINT);
        for path in [&journal, &checkpoint] {
            if path.try_exists().map_err(OpenLogError::io(path))? {
                return Err(OpenLogError::Exists {
                    path: directory.to_owned(),
                });
            }
        }

        let first = sign_checkpoint(MerkleTree::default().head(), key, sign)
            .map_err(OpenLogError::FirstCheckpoint)?;
        files::write_atomically(&checkpoint, first.note().as_bytes())
            .map_err(OpenLogError::io(&checkpoint))?;

        let header = journal_format::file_header(key.origin().as_str(), &MerkleTree::default());
        files::write_atomically(&journal, &header).map_err(OpenLogError::io(&journal))?;
        low_level::sync_parent(directory).map_err(OpenLogError::io(directory))?;

        Self::open(directory, key, options).map(|(log, _)| log)
    }

    /// Opens the log of this authority and takes its exclusive lock.
    ///
    /// # Errors
    /// [`OpenLogError`] describes the problem. The log is left unchanged.
    pub fn open(
        directory: &Path,
        key: &VerifierKey,
        options: LogOptions,
    ) -> Result<(Self, OpenLogReport), OpenLogError> {
        Self::open_with(directory, key, options, |_, _| ())
    }

    /// Opens the log and passes entries to `visit` in order, each with its `EntryTrust`. The closed shards within
    /// [`LogOptions::look_back`] come first, then the current shard. The log is checked against its checkpoints only after
    /// the last entry.
    pub fn open_with(
        directory: &Path,
        key: &VerifierKey,
        options: LogOptions,
        visit: impl FnMut(&LogEntry<'_>, EntryTrust),
    ) -> Result<(Self, OpenLogReport), OpenLogError> {
        FailureLatch::ensure_clear(&FailureLatch::paths(directory, key, &options))?;
        Self::open_ignoring_latch(directory, key, options, false, visit)
    }

    /// Opens the log although its latch is set, and rewrites the last batch. After a failed sync the kernel treats
    /// those bytes as written, but the disk may lack them.
    pub(crate) fn open_latched(
        directory: &Path,
        key: &VerifierKey,
        options: LogOptions,
    ) -> Result<(Self, OpenLogReport), OpenLogError> {
        Self::open_ignoring_latch(directory, key, options, true, |_, _| ())
    }

    fn open_ignoring_latch(
        directory: &Path,
        key: &VerifierKey,
        options: LogOptions,
        is_latched: bool,
        visit: impl FnMut(&LogEntry<'_>, EntryTrust),
    ) -> Result<(Self, OpenLogReport), OpenLogError> {
        let path = directory.join(JOURNAL);
        let journal = lock_journal(&path)?;
        let mut stored = StoredCheckpoints::read(directory, key, &options)?;

        // A killed process may have left unsynced bytes. Make them durable before relying on them.
        if let Err(error) = journal.file().sync_data() {
            // The kernel reports a failed sync only once, so the next start would assume that the bytes are durable.
            FailureLatch {
                operation: "syncing".to_owned(),
                entry: stored.signed(),
                error: error.to_string(),
                failed: options.clock.now().wall,
            }
            .set(&FailureLatch::paths(directory, key, &options));
            return Err(OpenLogError::io(&path)(error));
        }

        let outline = LogShard::open(directory)
            .and_then(LogShard::outline)
            .map_err(OpenLogError::from_path_error)?;
        stored.forget_lost(&outline);
        let scan = JournalScan::read(directory, key, &stored, &outline, &options, visit)?;
        stored.check_journal(&scan)?;
        if !outline.is_confirmed_by(&scan.second_pass, scan.signed) {
            return Err(OpenLogError::Rewritten { path });
        }
        check_shard_opening(directory, key, stored.signed())?;

        if is_latched {
            rewrite_range(journal.file(), scan.synced..scan.valid_length)
                .map_err(OpenLogError::io(&path))?;
        }
        let repaired = scan.repair();
        let reserve = directory.join(RESERVE);
        files::fill_reserve(&reserve, options.reserve_bytes).map_err(OpenLogError::io(&reserve))?;
        let new_anchor = stored.initialise_anchor(&scan)?;

        let report = OpenLogReport {
            size: scan.tree.size(),
            registry: scan.summary.changes.logged_registry(),
            unsigned: scan.unsigned(),
            repaired,
            nonces: scan.nonces.clone(),
        };
        let log = start(directory, journal.into_file(), &scan, stored, key, &options)?;

        if let Some(TornTailRepair { offset, removed }) = repaired {
            log.append_blocking(AuditEvent::LogRepaired { offset, removed })
                .map_err(OpenLogError::Append)?;
        }
        if let Some(directory) = new_anchor {
            log.append_blocking(AuditEvent::AnchorAdded { directory })
                .map_err(OpenLogError::Append)?;
        }

        Ok((log, report))
    }
}

/// The findings from one pass over the journal.
struct JournalScan {
    tree: MerkleTree,
    /// The tree heads at the sizes of the checkpoints.
    heads: Vec<TreeHead>,
    /// The length of the good part, and of the whole file.
    valid_length: u64,
    length: u64,
    /// Where the last batch begins.
    synced: u64,
    torn: Option<BadEntryError>,
    last: Timestamp,
    /// The wall-clock time of the last entry. Only a signed entry's `wall` field is trusted.
    last_wall: Timestamp,
    /// The time of the first entry of the shard.
    first: Option<Timestamp>,
    summary: LogSummary,
    /// The last entry that records a restore of the state directory.
    restored: Option<u64>,
    /// How many entries a checkpoint covers, or are otherwise verified.
    signed: u64,
    nonces: Vec<BurntNonce>,
    /// What the quick first pass should have found.
    second_pass: JournalPrescan,
}

impl JournalScan {
    fn read(
        directory: &Path,
        key: &VerifierKey,
        stored: &StoredCheckpoints,
        outline: &JournalPrescan,
        options: &LogOptions,
        mut visit: impl FnMut(&LogEntry<'_>, EntryTrust),
    ) -> Result<Self, OpenLogError> {
        let now = options.clock.now().wall;
        let mut nonces = RecentNonces::new(now);
        let millis = u64::try_from(options.look_back.as_millis()).unwrap_or(u64::MAX);
        let since = Timestamp::from_unix_millis(now.unix_millis().saturating_sub(millis));

        let mut entries =
            LogReader::from_journal(directory).map_err(OpenLogError::from_path_error)?;
        let reader = entries.journal();
        if reader.origin() != key.origin().as_str() {
            return Err(OpenLogError::OtherOrigin {
                found: reader.origin().to_owned(),
                expected: key.origin().to_string(),
            });
        }

        if reader.tree_before().size() > 0 {
            let continued = visit_earlier_shards(directory, Some(since), |entry, trust| {
                nonces.apply(entry);
                visit(entry, trust);
            })?;
            // The checkpoints authenticate only the header that this reader has seen.
            if continued != *reader.tree_before() {
                let path = directory.join(JOURNAL);
                return Err(OpenLogError::Rewritten { path });
            }
        }

        let sizes: Vec<u64> = stored
            .all()
            .map(|(_, checkpoint)| checkpoint.head().size)
            .collect();
        let mut tree = reader.tree_before().clone();
        let mut heads = earlier_heads(directory, &tree, &sizes)?;
        let mut summary = LogSummary::default();
        let mut restored = None;
        let mut second_pass = JournalPrescan::default();

        // The first entry of a later shard counts as signed, because [`check_shard_opening`] checks it against the previous
        // shard.
        let signed = match tree.size() {
            0 => stored.signed(),
            before => stored.signed().max(before + 1),
        };
        let trust_map = outline.trust_map(signed);

        let mut entry_order = EntryOrderChecker::default();
        let shard = tree.size();
        let mut previous = reader.last_time();
        let mut last_wall = reader.last_time();
        let mut record_head = |tree: &MerkleTree| {
            if sizes.contains(&tree.size()) {
                heads.push(tree.head());
            }
        };
        record_head(&tree);

        let read = parallel_read::for_each_entry(&mut entries, |leaf| {
            let entry = &leaf.entry;
            if entry.index == shard {
                check_first_entry(entry.bytes, &tree)
                    .map_err(|fault| OpenLogError::BadEntry(leaf.bad_entry(fault)))?;
            }

            let begins = shard > 0 && entry.index == shard;
            match entry_order.check_next(EventPlacement::from_event(entry.event), begins) {
                Err(fault) if entry.index >= signed => {
                    return Err(OpenLogError::OutOfPlace(leaf.bad_entry(fault)));
                }
                // In an earlier release a late thread could write after `stop`. Such a log must still open.
                Ok(()) | Err(JournalRecordError::AfterStop) => {}
                Err(fault) => return Err(OpenLogError::BadEntry(leaf.bad_entry(fault))),
            }

            tree.push_leaf(leaf.hash);
            record_head(&tree);
            second_pass.apply(entry.index, entry.bytes);

            let trust = trust_map.get(entry.index);
            if trust.is_signed() && !begins {
                last_wall = entry.wall_time();
            } else if entry.time > previous {
                last_wall = entry.time;
            }
            previous = entry.time;

            summary.apply(entry, trust);
            nonces.apply(entry);
            if entry.event == Some(EventName::Restored) {
                restored = Some(entry.index);
            }
            visit(entry, trust);
            Ok(())
        })?;

        let reader = entries.journal();
        let good = reader.offset();
        let length = reader.length();
        let last = reader.last_time();
        Ok(Self {
            tree,
            heads,
            valid_length: good,
            length,
            synced: read.last_batch.unwrap_or(good),
            torn: read.torn,
            last,
            last_wall,
            first: read.first,
            summary,
            restored,
            signed,
            nonces: nonces.finish(last),
            second_pass,
        })
    }

    /// The first entry that no checkpoint covers.
    fn unsigned(&self) -> Option<u64> {
        (self.signed < self.tree.size()).then_some(self.signed)
    }

    /// The torn tail to remove, if any.
    fn repair(&self) -> Option<TornTailRepair> {
        let bad = self.torn.as_ref()?;
        let repair = TornTailRepair {
            offset: self.valid_length,
            removed: self.length - self.valid_length,
        };
        tracing::warn!(%bad, removed = repair.removed, "the audit log ended in an incomplete entry");
        Some(repair)
    }
}

/// Rewrites this range of a file with the same bytes, and syncs it.
fn rewrite_range(file: &File, bytes: Range<u64>) -> io::Result<()> {
    let mut chunk = vec![0; 1 << 20];
    for at in bytes.clone().step_by(chunk.len()) {
        let length = (bytes.end - at).min(chunk.len() as u64) as usize;
        file.read_exact_at(&mut chunk[..length], at)?;
        file.write_all_at(&chunk[..length], at)?;
    }
    file.sync_data()
}

fn start(
    directory: &Path,
    journal: File,
    scan: &JournalScan,
    stored: StoredCheckpoints,
    key: &VerifierKey,
    options: &LogOptions,
) -> Result<AuditLog, OpenLogError> {
    let (files, checkpoint) = stored.into_files();
    let unsigned = scan.tree.size() > checkpoint.head().size;
    let committed = DurableLogState {
        tree: scan.tree.clone(),
        unsigned_since: unsigned.then(Instant::now),
        state: LogState::Good,
        syncs: 0,
        last: scan.last,
        writing_since: None,
        length: scan.valid_length,
        shard_began: scan.first,
    };

    let watch = ClockMonitor::new(options.clock.now(), scan.last_wall);
    let shared = Arc::new(SharedWriterState::new(
        committed,
        options.max_waiting,
        Arc::clone(&options.clock),
        watch,
    ));

    // On a full disk, tiles must leave the reserved space for the last entries.
    let has_space = {
        let shared = Arc::clone(&shared);
        move || shared.committed().state == LogState::Good
    };
    let tiler = TileThread::start(directory, has_space).map_err(OpenLogError::io(directory))?;

    let writer = JournalWriter {
        shared: Arc::clone(&shared),
        journal: JournalFile::new(directory, journal, scan.valid_length)
            .map_err(OpenLogError::io(directory))?,
        tree: scan.tree.clone(),
        last: scan.last,
        reserve_bytes: options.reserve_bytes,
        reserve: directory.join(RESERVE),
        health: WriterHealth::default(),
        tiles: tiler.queue(),
        latches: FailureLatch::paths(directory, key, options),
        torn: scan.torn.is_some(),
    };

    let writer = std::thread::Builder::new()
        .name("audit-log".to_owned())
        .spawn(move || writer.run())
        .map_err(OpenLogError::io(directory))?;

    tiler.request(checkpoint.head().size);
    Ok(AuditLog {
        shared,
        writer: Some(writer),
        files: Mutex::new(files),
        latest: Mutex::new(LatestCheckpoint {
            checkpoint,
            last_attempt: None,
            stored_at: Instant::now(),
            pending_path: None,
        }),
        tiler,
        directory: directory.to_owned(),
        clock: Arc::clone(&options.clock),
        policy: Mutex::new(options.shards),
        key: key.clone(),
        max_wait: options.max_wait,
        checkpoint_interval: options.checkpoint_interval,
        signed_at_start: scan.signed,
        unreported_unsigned: Mutex::new(scan.unsigned()),
        replaced_lost_log_at: scan.summary.replaced_lost_log_at,
        cached_heads: Mutex::default(),
    })
}

/// This log's stored checkpoints.
struct StoredCheckpoints {
    own: (PathBuf, Checkpoint),
    anchor: Option<AnchorCheckpoint>,
}

struct AnchorCheckpoint {
    /// The directory as recorded in entries.
    directory: String,
    path: PathBuf,
    checkpoint: Option<Checkpoint>,
}

impl StoredCheckpoints {
    /// Reads the checkpoints and verifies their signatures.
    fn read(
        directory: &Path,
        key: &VerifierKey,
        options: &LogOptions,
    ) -> Result<Self, OpenLogError> {
        let path = directory.join(CHECKPOINT);
        let own = read_checkpoint(&path, key)?
            .ok_or_else(|| OpenLogError::Missing { path: path.clone() })?;

        let anchor = options.anchor_dir.as_ref().map(|directory| {
            let absolute = fs::canonicalize(directory).map_err(OpenLogError::io(directory))?;
            let path = files::anchor_path(directory, key.origin());
            let checkpoint = read_checkpoint(&path, key)?;
            let directory = absolute.to_string_lossy().into_owned();
            Ok(AnchorCheckpoint {
                directory,
                path,
                checkpoint,
            })
        });

        Ok(Self {
            own: (path, own),
            anchor: anchor.transpose()?,
        })
    }

    /// Each checkpoint with its path.
    fn all(&self) -> impl Iterator<Item = (&Path, &Checkpoint)> {
        let anchor = self
            .anchor
            .iter()
            .filter_map(|anchor| Some((anchor.path.as_path(), anchor.checkpoint.as_ref()?)));
        std::iter::once((self.own.0.as_path(), &self.own.1)).chain(anchor)
    }

    /// How many entries a checkpoint covers.
    fn signed(&self) -> u64 {
        let sizes = self.all().map(|(_, checkpoint)| checkpoint.head().size);
        sizes.max().unwrap_or_default()
    }

    /// Ignores the anchor directory's copy if this log's first entry names it as the last checkpoint of a lost log.
    /// [`StoredCheckpoints::check_journal`] requires a checkpoint to cover that entry.
    fn forget_lost(&mut self, outline: &JournalPrescan) {
        if let Some(anchor) = &mut self.anchor {
            let lost = |checkpoint: &mut Checkpoint| Some(checkpoint.head()) == outline.lost;
            anchor.checkpoint.take_if(lost);
        }
    }

    /// Refuses a journal that lacks what the stored checkpoints cover, and an anchor directory that has lost its copy.
    fn check_journal(&self, scan: &JournalScan) -> Result<(), OpenLogError> {
        if let Some(anchor) = &self.anchor
            && anchor.checkpoint.is_none()
            && scan.summary.anchors.contains(&anchor.directory)
        {
            return Err(OpenLogError::AnchorMissing {
                path: anchor.path.clone(),
            });
        }

        for (path, checkpoint) in self.all() {
            let path = path.to_owned();
            let TreeHead { size, root: signed } = checkpoint.head();
            if size > scan.tree.size() {
                return Err(match &scan.torn {
                    Some(bad) => OpenLogError::BadEntry(bad.clone()),
                    None => OpenLogError::Shorter {
                        path,
                        found: scan.tree.size(),
                        signed: size,
                    },
                });
            }

            let root = scan
                .heads
                .iter()
                .find(|head| head.size == size)
                .map(|head| head.root);
            match root {
                Some(scan) if scan != signed => {
                    return Err(OpenLogError::Differs {
                        path,
                        size,
                        found: scan,
                        signed,
                    });
                }
                _ => {}
            }
        }

        // An attacker who can write to the disk could append a `restored` entry, then roll back to any older state
        // directory.
        if let Some(index) = scan.restored
            && self
                .all()
                .all(|(_, checkpoint)| checkpoint.head().size <= index)
        {
            return Err(OpenLogError::UnsignedRestore { index });
        }
        Ok(())
    }

    /// Copies the checkpoint into an anchor directory on its first use. Returns the directory if that must be logged.
    fn initialise_anchor(&self, scan: &JournalScan) -> Result<Option<String>, OpenLogError> {
        let Some(anchor) = &self.anchor else {
            return Ok(None);
        };

        if anchor.checkpoint.is_none() {
            files::write_atomically(&anchor.path, self.own.1.note().as_bytes())
                .map_err(OpenLogError::io(&anchor.path))?;
        }

        let logged = scan.summary.anchors.contains(&anchor.directory);
        Ok((!logged).then(|| anchor.directory.clone()))
    }

    /// Returns the checkpoint files and the checkpoint that the open log starts from.
    fn into_files(self) -> (CheckpointFiles, Checkpoint) {
        let (path, own) = self.own;
        let anchored = self.anchor.map(|anchor| {
            let content = anchor.checkpoint.as_ref().unwrap_or(&own).note().to_owned();
            (anchor.path, content)
        });
        (CheckpointFiles::new(path, anchored), own)
    }
}

fn read_checkpoint(path: &Path, key: &VerifierKey) -> Result<Option<Checkpoint>, OpenLogError> {
    let note = files::read_if_exists(path).map_err(OpenLogError::io(path))?;
    note.map(|note| Checkpoint::open(&note, key))
        .transpose()
        .map_err(|source| OpenLogError::Checkpoint {
            path: path.to_owned(),
            source,
        })
}

/// Checks the first entry of the current shard, which carries forward what startup needs.
///
/// Anybody could have written that entry until a checkpoint covers it. So unless it is among the `signed` entries, it
/// must agree with the previous shard, as signed by that shard's closing checkpoint.
fn check_shard_opening(
    directory: &Path,
    key: &VerifierKey,
    signed: u64,
) -> Result<(), OpenLogError> {
    let mut shards = shards::find(directory, &[]).map_err(OpenLogError::from_path_error)?;
    let open = shards.pop().expect("a log has a journal");
    if open.first == 0 || signed > open.first {
        return Ok(());
    }
    let path = open.path();
    let first = open.first;
    let before = open.tree_before.clone();
    let forged = || OpenLogError::UnsignedShard { index: first };

    let mut reader = open.into_reader().map_err(OpenLogError::from_path_error)?;
    let JournalItem::Entry(entry) = reader.read_next().map_err(OpenLogError::read(&path))? else {
        return Err(forged());
    };
    let note = check_first_entry(entry.bytes, &before).ok().flatten();
    let closing = note.and_then(|note| Checkpoint::open(&note, key).ok());
    let closing = closing.ok_or_else(forged)?;
    let logged = entry.event().map_err(|_| forged())?;

    let closed = shards
        .pop()
        .ok_or(OpenLogError::ShardMissing { path, first })?;
    // Check its time too, because that determines how far back startup reads closed shards.
    match expected_shard_opening(closed, &closing)? {
        Some((event, last)) if event == logged && entry.time >= last => Ok(()),
        _ => Err(forged()),
    }
}

/// The entry that must begin the next shard, and its earliest possible time. `None` if this shard does not match its
/// closing checkpoint.
fn expected_shard_opening(
    closed: LogShard,
    closing: &Checkpoint,
) -> Result<Option<(AuditEvent, Timestamp)>, OpenLogError> {
    let mut tree = closed.tree_before.clone();
    let mut summary = LogSummary::default();
    let trust_map = LogShard::open(&closed.directory)
        .and_then(LogShard::outline)
        .map_err(OpenLogError::from_path_error)?
        .trust_map(closing.head().size);

    let mut reader = LogReader::from_shards(vec![closed]).map_err(OpenLogError::from_path_error)?;
    parallel_read::for_each_entry::<OpenLogError>(&mut reader, |leaf| {
        tree.push_leaf(leaf.hash);
        summary.apply(&leaf.entry, trust_map.get(leaf.entry.index));
        Ok(())
    })?;

    let last = reader.journal().last_time();
    Ok((tree.head() == closing.head()).then(|| (summary.into_event(closing), last)))
}
