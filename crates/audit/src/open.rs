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

use base::files::raw;

use crate::carried::Carried;
use crate::clock_watch::ClockWatch;
use crate::earlier::{earlier_heads, visit_earlier};
use crate::files::{self, CHECKPOINT, CheckpointFiles, JOURNAL, RESERVE};
use crate::journal::Journal;
use crate::latch::Latch;
use crate::lock::lock_journal;
use crate::log::{Latest, seal_checkpoint};
use crate::nonces::RecentNonces;
use crate::pipeline;
use crate::reader::Step;
use crate::shards::{self, LogReader, Shard, check_first};
use crate::story::{Place, Story};
use crate::tiler::Tiler;
use crate::tree::Tree;
use crate::weight::Outline;
use crate::writer::{Committed, Shared, Trouble, Writer};
use crate::{
    BadEntry, BurntNonce, Checkpoint, Entry, Event, EventName, Fault, Log, LogState,
    LoggedRegistry, OpenError, Options, Timestamp, TreeHead, VerifierKey, Weight, frame,
};

/// The findings from opening a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovered {
    /// How many entries there were.
    pub size: u64,
    /// The registry as the log records it. A different one on the disk was swapped in.
    pub registry: LoggedRegistry,
    /// The first entry that no checkpoint covered. This entry and all later ones may be forged.
    pub unsigned: Option<u64>,
    /// The torn tail that was cut off.
    pub repaired: Option<Repair>,
    nonces: Vec<BurntNonce>,
}

/// A torn tail that was cut off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Repair {
    /// The journal's length after the repair, in bytes.
    pub offset: u64,
    /// How many bytes were removed.
    pub removed: u64,
}

impl Recovered {
    /// The nonces of logged requests that expire at `since` (unix seconds) or later. Nonces that
    /// expired more than ten minutes before the last entry are not kept.
    pub fn recent_nonces(&self, since: u64) -> impl Iterator<Item = &BurntNonce> {
        self.nonces
            .iter()
            .filter(move |nonce| nonce.expires >= since)
    }
}

impl Log {
    /// Creates a new authority's log: an empty journal and a first checkpoint, so that a missing checkpoint is never
    /// normal. The directory may exist, but must not contain a log.
    ///
    /// `sign` is as for [`Log::checkpoint`].
    ///
    /// # Errors
    /// When a log already exists, the first checkpoint cannot be signed, or a file cannot be written.
    pub fn create<E>(
        directory: &Path,
        key: &VerifierKey,
        options: Options,
        sign: impl FnOnce(&[u8]) -> Result<Vec<u8>, E>,
    ) -> Result<Self, OpenError>
    where
        E: Into<Box<dyn Error + Send + Sync>>,
    {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(directory)
            .map_err(OpenError::io(directory))?;

        let journal = directory.join(JOURNAL);
        let checkpoint = directory.join(CHECKPOINT);
        for path in [&journal, &checkpoint] {
            if path.try_exists().map_err(OpenError::io(path))? {
                return Err(OpenError::Exists {
                    path: directory.to_owned(),
                });
            }
        }

        let first = seal_checkpoint(Tree::default().head(), key, sign)
            .map_err(OpenError::FirstCheckpoint)?;
        files::write_atomically(&checkpoint, first.note().as_bytes())
            .map_err(OpenError::io(&checkpoint))?;

        let header = frame::file_header(key.origin().as_str(), &Tree::default());
        files::write_atomically(&journal, &header).map_err(OpenError::io(&journal))?;
        raw::sync_parent(directory).map_err(OpenError::io(directory))?;

        Self::open(directory, key, options).map(|(log, _)| log)
    }

    /// Opens the log of this authority and takes its exclusive lock.
    ///
    /// # Errors
    /// [`OpenError`] describes the problem. The log is left unchanged.
    pub fn open(
        directory: &Path,
        key: &VerifierKey,
        options: Options,
    ) -> Result<(Self, Recovered), OpenError> {
        Self::open_with(directory, key, options, |_, _| ())
    }

    /// Opens the log and passes entries to `visit` in order, each with its `Weight`. The closed shards within
    /// [`Options::look_back`] come first, then the current shard. The log is checked against its checkpoints only after
    /// the last entry.
    pub fn open_with(
        directory: &Path,
        key: &VerifierKey,
        options: Options,
        visit: impl FnMut(&Entry<'_>, Weight),
    ) -> Result<(Self, Recovered), OpenError> {
        Latch::refuse(&Latch::paths(directory, key, &options))?;
        Self::open_anyway(directory, key, options, false, visit)
    }

    /// Opens the log although its latch is set, and rewrites the last batch. After a failed sync the kernel treats
    /// those bytes as written, but the disk may lack them.
    pub(crate) fn open_latched(
        directory: &Path,
        key: &VerifierKey,
        options: Options,
    ) -> Result<(Self, Recovered), OpenError> {
        Self::open_anyway(directory, key, options, true, |_, _| ())
    }

    fn open_anyway(
        directory: &Path,
        key: &VerifierKey,
        options: Options,
        is_latched: bool,
        visit: impl FnMut(&Entry<'_>, Weight),
    ) -> Result<(Self, Recovered), OpenError> {
        let path = directory.join(JOURNAL);
        let journal = lock_journal(&path)?;
        let mut kept = Kept::read(directory, key, &options)?;

        // A killed process may have left unsynced bytes. Make them durable before relying on them.
        if let Err(error) = journal.file().sync_data() {
            // The kernel reports a failed sync only once, so the next start would assume that the bytes are durable.
            Latch {
                operation: "syncing".to_owned(),
                entry: kept.signed(),
                error: error.to_string(),
                failed: options.clock.now().wall,
            }
            .set(&Latch::paths(directory, key, &options));
            return Err(OpenError::io(&path)(error));
        }

        let outline = Shard::open(directory)
            .and_then(Shard::outline)
            .map_err(OpenError::at)?;
        kept.forget_lost(&outline);
        let found = Found::read(directory, key, &kept, &outline, &options, visit)?;
        kept.compare(&found)?;
        check_opening(directory, key, kept.signed())?;

        if is_latched {
            write_again(journal.file(), found.synced..found.good).map_err(OpenError::io(&path))?;
        }
        let repaired = found.repair();
        let reserve = directory.join(RESERVE);
        files::fill_reserve(&reserve, options.reserve_bytes).map_err(OpenError::io(&reserve))?;
        let new_anchor = kept.new_anchor(&found)?;

        let recovered = Recovered {
            size: found.tree.size(),
            registry: found.carried.changes.known(),
            unsigned: found.unsigned(),
            repaired,
            nonces: found.nonces.clone(),
        };
        let log = start(directory, journal.keep(), &found, kept, key, &options)?;

        if let Some(Repair { offset, removed }) = repaired {
            log.append_blocking(Event::LogRepaired { offset, removed })
                .map_err(OpenError::Append)?;
        }
        if let Some(directory) = new_anchor {
            log.append_blocking(Event::AnchorAdded { directory })
                .map_err(OpenError::Append)?;
        }

        Ok((log, recovered))
    }
}

/// The findings from one pass over the journal.
struct Found {
    tree: Tree,
    /// The tree heads at the sizes of the checkpoints.
    heads: Vec<TreeHead>,
    /// The length of the good part, and of the whole file.
    good: u64,
    length: u64,
    /// Where the last batch begins.
    synced: u64,
    torn: Option<BadEntry>,
    last: Timestamp,
    /// The wall-clock time of the last entry. Only a signed entry's `wall` field is trusted.
    last_wall: Timestamp,
    /// The time of the first entry of the shard.
    first: Option<Timestamp>,
    carried: Carried,
    /// The last entry that records a restore of the state directory.
    restored: Option<u64>,
    /// How many entries a checkpoint covers, or are otherwise verified.
    signed: u64,
    nonces: Vec<BurntNonce>,
}

impl Found {
    fn read(
        directory: &Path,
        key: &VerifierKey,
        kept: &Kept,
        outline: &Outline,
        options: &Options,
        mut visit: impl FnMut(&Entry<'_>, Weight),
    ) -> Result<Self, OpenError> {
        let now = options.clock.now().wall;
        let mut nonces = RecentNonces::new(now);
        let millis = u64::try_from(options.look_back.as_millis()).unwrap_or(u64::MAX);
        let since = Timestamp::from_unix_millis(now.unix_millis().saturating_sub(millis));

        let mut entries = LogReader::of_journal(directory).map_err(OpenError::at)?;
        let reader = entries.journal();
        if reader.origin() != key.origin().as_str() {
            return Err(OpenError::OtherOrigin {
                found: reader.origin().to_owned(),
                expected: key.origin().to_string(),
            });
        }

        if reader.before().size() > 0 {
            visit_earlier(directory, Some(since), |entry, weight| {
                nonces.note(entry);
                visit(entry, weight);
            })?;
        }

        let sizes: Vec<u64> = kept
            .all()
            .map(|(_, checkpoint)| checkpoint.head().size)
            .collect();
        let mut tree = reader.before().clone();
        let mut heads = earlier_heads(directory, &tree, &sizes)?;
        let mut carried = Carried::default();
        let mut restored = None;

        // The first entry of a later shard counts as signed, because [`check_opening`] checks it against the previous
        // shard.
        let signed = match tree.size() {
            0 => kept.signed(),
            before => kept.signed().max(before + 1),
        };
        let weights = outline.weights(signed);

        let mut story = Story::default();
        let shard = tree.size();
        let mut previous = reader.last_time();
        let mut last_wall = reader.last_time();
        let mut note_head = |tree: &Tree| {
            if sizes.contains(&tree.size()) {
                heads.push(tree.head());
            }
        };
        note_head(&tree);

        let read = pipeline::each(&mut entries, |leaf| {
            let entry = &leaf.entry;
            if entry.index == shard {
                check_first(entry.bytes, &tree)
                    .map_err(|fault| OpenError::BadEntry(leaf.bad(fault)))?;
            }

            let begins = shard > 0 && entry.index == shard;
            match story.next(Place::of(entry.event), begins) {
                Err(fault) if entry.index >= signed => {
                    return Err(OpenError::OutOfPlace(leaf.bad(fault)));
                }
                // In an earlier release a late thread could write after `stop`. Such a log must still open.
                Ok(()) | Err(Fault::AfterStop) => {}
                Err(fault) => return Err(OpenError::BadEntry(leaf.bad(fault))),
            }

            tree.push_leaf(leaf.hash);
            note_head(&tree);

            let weight = weights.of(entry.index);
            if weight.is_signed() && !begins {
                last_wall = entry.wall();
            } else if entry.time > previous {
                last_wall = entry.time;
            }
            previous = entry.time;

            carried.note(entry, weight);
            nonces.note(entry);
            if entry.event == Some(EventName::Restored) {
                restored = Some(entry.index);
            }
            visit(entry, weight);
            Ok(())
        })?;

        let reader = entries.journal();
        let good = reader.offset();
        let length = reader.length();
        let last = reader.last_time();
        Ok(Self {
            tree,
            heads,
            good,
            length,
            synced: read.last_batch.unwrap_or(good),
            torn: read.torn,
            last,
            last_wall,
            first: read.first,
            carried,
            restored,
            signed,
            nonces: nonces.finish(last),
        })
    }

    /// The first entry that no checkpoint covers.
    fn unsigned(&self) -> Option<u64> {
        (self.signed < self.tree.size()).then_some(self.signed)
    }

    /// The torn tail to remove, if any.
    fn repair(&self) -> Option<Repair> {
        let bad = self.torn.as_ref()?;
        let repair = Repair {
            offset: self.good,
            removed: self.length - self.good,
        };
        tracing::warn!(%bad, removed = repair.removed, "the audit log ended in an incomplete entry");
        Some(repair)
    }
}

/// Rewrites this range of a file with the same bytes, and syncs it.
fn write_again(file: &File, bytes: Range<u64>) -> io::Result<()> {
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
    found: &Found,
    kept: Kept,
    key: &VerifierKey,
    options: &Options,
) -> Result<Log, OpenError> {
    let (files, checkpoint) = kept.into_files();
    let unsigned = found.tree.size() > checkpoint.head().size;
    let committed = Committed {
        tree: found.tree.clone(),
        unsigned_since: unsigned.then(Instant::now),
        state: LogState::Good,
        syncs: 0,
        last: found.last,
        writing_since: None,
        length: found.good,
        shard_began: found.first,
    };

    let watch = ClockWatch::new(options.clock.now(), found.last_wall);
    let shared = Arc::new(Shared::new(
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
    let tiler = Tiler::start(directory, has_space).map_err(OpenError::io(directory))?;

    let writer = Writer {
        shared: Arc::clone(&shared),
        journal: Journal::new(directory, journal, found.good).map_err(OpenError::io(directory))?,
        tree: found.tree.clone(),
        last: found.last,
        reserve_bytes: options.reserve_bytes,
        reserve: directory.join(RESERVE),
        trouble: Trouble::default(),
        tiles: tiler.orders(),
        latches: Latch::paths(directory, key, options),
        torn: found.torn.is_some(),
    };

    let writer = std::thread::Builder::new()
        .name("audit-log".to_owned())
        .spawn(move || writer.run())
        .map_err(OpenError::io(directory))?;

    tiler.want(checkpoint.head().size);
    Ok(Log {
        shared,
        writer: Some(writer),
        files: Mutex::new(files),
        latest: Mutex::new(Latest {
            checkpoint,
            tried: None,
            kept: Instant::now(),
            unstored: None,
        }),
        tiler,
        directory: directory.to_owned(),
        clock: Arc::clone(&options.clock),
        policy: Mutex::new(options.shards),
        key: key.clone(),
        max_wait: options.max_wait,
        checkpoint_every: options.checkpoint_every,
        signed_at_start: found.signed,
        unnamed: Mutex::new(found.unsigned()),
        begun_anew: found.carried.begun_anew,
        known_heads: Mutex::default(),
    })
}

/// This log's stored checkpoints.
struct Kept {
    own: (PathBuf, Checkpoint),
    anchor: Option<KeptAnchor>,
}

struct KeptAnchor {
    /// The directory as recorded in entries.
    directory: String,
    path: PathBuf,
    checkpoint: Option<Checkpoint>,
}

impl Kept {
    /// Reads the checkpoints and verifies their signatures.
    fn read(directory: &Path, key: &VerifierKey, options: &Options) -> Result<Self, OpenError> {
        let path = directory.join(CHECKPOINT);
        let own = read_checkpoint(&path, key)?
            .ok_or_else(|| OpenError::Missing { path: path.clone() })?;

        let anchor = options.anchor_dir.as_ref().map(|directory| {
            let absolute = fs::canonicalize(directory).map_err(OpenError::io(directory))?;
            let path = files::anchor_path(directory, key.origin());
            let checkpoint = read_checkpoint(&path, key)?;
            let directory = absolute.to_string_lossy().into_owned();
            Ok(KeptAnchor {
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
    /// [`Kept::compare`] requires a checkpoint to cover that entry.
    fn forget_lost(&mut self, outline: &Outline) {
        if let Some(anchor) = &mut self.anchor {
            let lost = |checkpoint: &mut Checkpoint| Some(checkpoint.head()) == outline.lost;
            anchor.checkpoint.take_if(lost);
        }
    }

    /// Refuses a journal that lacks what the stored checkpoints cover, and an anchor directory that has lost its copy.
    fn compare(&self, found: &Found) -> Result<(), OpenError> {
        if let Some(anchor) = &self.anchor
            && anchor.checkpoint.is_none()
            && found.carried.anchors.contains(&anchor.directory)
        {
            return Err(OpenError::AnchorMissing {
                path: anchor.path.clone(),
            });
        }

        for (path, checkpoint) in self.all() {
            let path = path.to_owned();
            let TreeHead { size, root: signed } = checkpoint.head();
            if size > found.tree.size() {
                return Err(match &found.torn {
                    Some(bad) => OpenError::BadEntry(bad.clone()),
                    None => OpenError::Shorter {
                        path,
                        found: found.tree.size(),
                        signed: size,
                    },
                });
            }

            let root = found
                .heads
                .iter()
                .find(|head| head.size == size)
                .map(|head| head.root);
            match root {
                Some(found) if found != signed => {
                    return Err(OpenError::Differs {
                        path,
                        size,
                        found,
                        signed,
                    });
                }
                _ => {}
            }
        }

        // An attacker who can write to the disk could append a `restored` entry, then roll back to any older state
        // directory.
        if let Some(index) = found.restored
            && self
                .all()
                .all(|(_, checkpoint)| checkpoint.head().size <= index)
        {
            return Err(OpenError::UnsignedRestore { index });
        }
        Ok(())
    }

    /// Copies the checkpoint into an anchor directory on its first use. Returns the directory if that must be logged.
    fn new_anchor(&self, found: &Found) -> Result<Option<String>, OpenError> {
        let Some(anchor) = &self.anchor else {
            return Ok(None);
        };

        if anchor.checkpoint.is_none() {
            files::write_atomically(&anchor.path, self.own.1.note().as_bytes())
                .map_err(OpenError::io(&anchor.path))?;
        }

        let said = found.carried.anchors.contains(&anchor.directory);
        Ok((!said).then(|| anchor.directory.clone()))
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

fn read_checkpoint(path: &Path, key: &VerifierKey) -> Result<Option<Checkpoint>, OpenError> {
    let note = files::read_if_there(path).map_err(OpenError::io(path))?;
    note.map(|note| Checkpoint::open(&note, key))
        .transpose()
        .map_err(|source| OpenError::Checkpoint {
            path: path.to_owned(),
            source,
        })
}

/// Checks the first entry of the current shard, which carries forward what startup needs.
///
/// Anybody could have written that entry until a checkpoint covers it. So unless it is among the `signed` entries, it
/// must agree with the previous shard, as signed by that shard's closing checkpoint.
fn check_opening(directory: &Path, key: &VerifierKey, signed: u64) -> Result<(), OpenError> {
    let mut shards = shards::find(directory, &[]).map_err(OpenError::at)?;
    let open = shards.pop().expect("a log has a journal");
    if open.first == 0 || signed > open.first {
        return Ok(());
    }
    let path = open.path();
    let first = open.first;
    let before = open.before.clone();
    let made_up = || OpenError::UnsignedShard { index: first };

    let mut reader = open.read().map_err(OpenError::at)?;
    let Step::Entry(entry) = reader.step().map_err(OpenError::read(&path))? else {
        return Err(made_up());
    };
    let note = check_first(entry.bytes, &before).ok().flatten();
    let closing = note.and_then(|note| Checkpoint::open(&note, key).ok());
    let closing = closing.ok_or_else(made_up)?;
    let said = entry.event().map_err(|_| made_up())?;

    let closed = shards
        .pop()
        .ok_or(OpenError::ShardMissing { path, first })?;
    // Check its time too, because that determines how far back startup reads closed shards.
    match carried_on(closed, &closing)? {
        Some((event, last)) if event == said && entry.time >= last => Ok(()),
        _ => Err(made_up()),
    }
}

/// The entry that must begin the next shard, and its earliest possible time. `None` if this shard does not match its
/// closing checkpoint.
fn carried_on(
    closed: Shard,
    closing: &Checkpoint,
) -> Result<Option<(Event, Timestamp)>, OpenError> {
    let mut tree = closed.before.clone();
    let mut carried = Carried::default();
    let weights = Shard::open(&closed.directory)
        .and_then(Shard::outline)
        .map_err(OpenError::at)?
        .weights(closing.head().size);

    let mut reader = LogReader::of(vec![closed]).map_err(OpenError::at)?;
    pipeline::each::<OpenError>(&mut reader, |leaf| {
        tree.push_leaf(leaf.hash);
        carried.note(&leaf.entry, weights.of(leaf.entry.index));
        Ok(())
    })?;

    let last = reader.journal().last_time();
    Ok((tree.head() == closing.head()).then(|| (carried.into_event(closing), last)))
}
