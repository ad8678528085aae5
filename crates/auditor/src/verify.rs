//! Verifies a log offline, from its files and the public key alone.
//!
//! Verification locks and writes nothing, so it can run while the authority appends. It reads the checkpoint first,
//! then the journal up to the length it had when opened.

use std::ops::Range;
use std::path::{Path, PathBuf};

use serde::Serialize;

use crate::plausibility::{EntryFacts, ImpossibleEntry, PlausibilityChecker};
use crate::verify_state::{JournalToVerify, VerificationState};
use crate::{LogVerifyError, closing_checkpoints, expand_archives, locate_tampering};
use audit::entry_trust::JournalPrescan;
use audit::failure_latch::BLOCKED;
use audit::files::{self, CHECKPOINT, JOURNAL, RESERVE};
use audit::parallel_read::{self, ProgressReporter};
use audit::shards::{self, LogReader, LogShard, SHARD_RETENTION_DAYS, SHARDS};
use audit::tile::TILES;
use audit::tile_check::{TileChecker, TileReport};
use audit::{Checkpoint, Hash, ReadProgress, TileError, Timestamp, TreeHead, VerifierKey};

/// Additional checks, and a progress callback.
#[derive(Default)]
pub struct LogVerifyOptions<'a> {
    /// Checkpoints seen earlier, each with a name for error messages. The log must contain what they cover.
    pub known: Vec<(PathBuf, Checkpoint)>,
    /// A checkpoint up to which the log is already verified. For the entries it covers, only the tile hashes are read.
    /// If those do not match it, all entries are read.
    pub from: Option<(PathBuf, Checkpoint)>,
    /// Finds the end of `from` by a search from the journal's end, and believes the index in the record that it finds.
    /// This is only for one's own journal, and saves reading all of it.
    pub seeks_from_end: bool,
    /// Directories of closed shards that are stored elsewhere, or of whole archives.
    pub shards: Vec<PathBuf>,
    /// Called periodically.
    pub progress: Option<&'a mut dyn FnMut(ReadProgress)>,
}

/// A log whose form and signatures verified.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LogVerifyReport {
    /// The log's name.
    pub origin: String,
    /// How many entries there are.
    pub size: u64,
    /// How many entries the latest checkpoint covers, among the log's own, its shards' closing checkpoints, and those
    /// seen earlier.
    pub signed: u64,
    /// The signed root.
    pub root: Hash,
    /// Well-formed entries after the latest checkpoint, which no signature covers yet.
    pub unsigned_tail: u64,
    /// Entries that were unsigned at a start. A later checkpoint covers them, but anybody could have written them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub found_unsigned: Vec<Range<u64>>,
    /// The first few entries that contradict earlier ones. `impossible_count` has the total.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub impossible: Vec<ImpossibleEntry>,
    pub impossible_count: u64,
    /// Files in the directory that are not part of a log.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub passed_over: Vec<String>,
    /// Bytes after the last entry: a record still being written, or left by a crash.
    pub torn_bytes: u64,
    /// The first entry that was read. Earlier ones are in absent shards, or were already verified.
    pub begin: u64,
    /// Whether the last signed entry is missing, or shards that are too recent for `dta audit archive` to have removed.
    pub lacks_shards: bool,
    /// How many journals were read.
    pub shards: usize,
    /// How many tiles and entry bundles were compared with the entries. `None` if there is no `tile`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tiles: Option<u64>,
    /// The first missing tile that can be derived from the entries. This is not a sign of tampering.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub underived_tile: Option<PathBuf>,
    /// Set if the file `checkpoint` is older than another checkpoint or tile.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outdated: Option<OutdatedCheckpoint>,
    /// How many of the checkpoints seen earlier match this log.
    pub seen: usize,
    /// The time of the first entry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first: Option<Timestamp>,
    /// The time of the last entry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last: Option<Timestamp>,
}

/// The file `checkpoint` is not the log's latest. Somebody replaced it with an older one, or the log was copied while
/// in use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct OutdatedCheckpoint {
    /// How many entries the file covers.
    pub covers: u64,
    /// A later checkpoint, or a tile of a later one.
    pub newer: PathBuf,
    /// How many entries `newer` covers.
    pub size: u64,
}

/// Verifies a log: framing, checksums, canonical form, the order of indexes and times, and the latest checkpoint's
/// signature. The entries must match that checkpoint, and tiles and bundles must match the entries.
///
/// # Errors
/// The first fault, with an entry's index and byte offset or a file's path. A tile is blamed only if its entries are
/// the signed ones. If no checkpoint covers them, the error names both.
pub fn verify(
    directory: &Path,
    key: &VerifierKey,
    mut options: LogVerifyOptions<'_>,
) -> Result<LogVerifyReport, LogVerifyError> {
    options.shards = expand_archives(&options.shards)?;
    let own = read_checkpoint(directory.join(CHECKPOINT), key)?;
    let (shards, contradiction) = find_shards(directory, &options.shards)?;

    let mut checkpoints = vec![own];
    checkpoints.append(&mut options.known);
    let seen = checkpoints.len() - 1;
    for shard in &options.shards {
        checkpoints.extend(read_closing_checkpoint(shard, key)?);
    }
    checkpoints.extend(closing_checkpoints::last(&shards, key));

    // Always read supplied shards, even if they were verified before.
    let from = match &options.from {
        Some((_, from)) if options.shards.is_empty() => from.head().size,
        _ => 0,
    };
    checkpoints.extend(options.from);

    let verifier = LogVerifier {
        directory,
        key,
        // A mismatch with a checkpoint is a more useful error than two files that differ.
        elsewhere: match contradiction {
            Some(_) => &[],
            None => &options.shards,
        },
        checkpoints,
        seen,
        seeks_from_end: options.seeks_from_end,
    };
    let report = verifier.run_from(from, &mut options.progress);
    let report = report.map_err(|error| {
        locate_tampering::narrow_to_entry(
            error,
            directory,
            verifier.elsewhere,
            &verifier.checkpoints,
        )
    })?;

    contradiction.map_or(Ok(report), Err)
}

/// The journals, and any fault in the supplied shards rather than the log. Those shards are then left out.
fn find_shards(
    directory: &Path,
    elsewhere: &[PathBuf],
) -> Result<(Vec<LogShard>, Option<LogVerifyError>), LogVerifyError> {
    match shards::find(directory, elsewhere).map_err(LogVerifyError::from_path_error) {
        Ok(shards) => Ok((shards, None)),
        Err(error @ LogVerifyError::OtherShard { .. }) => {
            let own = shards::find(directory, &[]).map_err(LogVerifyError::from_path_error)?;
            Ok((own, Some(error)))
        }
        Err(error) => Err(error),
    }
}

/// The checkpoint that closed a shard. `None` if no known key signed it: its HSM has since been removed, and the next
/// shard authenticates it.
fn read_closing_checkpoint(
    shard: &Path,
    key: &VerifierKey,
) -> Result<Option<(PathBuf, Checkpoint)>, LogVerifyError> {
    match read_checkpoint(shard.join(CHECKPOINT), key) {
        Err(error) if error.is_unsigned() => Ok(None),
        outcome => outcome.map(Some),
    }
}

/// The log to read, and the checkpoints to compare it with.
struct LogVerifier<'a> {
    directory: &'a Path,
    key: &'a VerifierKey,
    elsewhere: &'a [PathBuf],
    /// The log's own checkpoint comes first.
    checkpoints: Vec<(PathBuf, Checkpoint)>,
    seen: usize,
    seeks_from_end: bool,
}

impl LogVerifier<'_> {
    /// Verifies what follows the first `from` entries, which a checkpoint covers. If the tiles or the log do not match
    /// that checkpoint, reads all entries to find out why.
    fn run_from(
        &self,
        from: u64,
        progress: &mut Option<&mut dyn FnMut(ReadProgress)>,
    ) -> Result<LogVerifyReport, LogVerifyError> {
        if from <= self.own_head().size
            && let Some(report) = self.run(from, progress)?
        {
            return Ok(report);
        }
        let report = self.run(0, progress)?;
        Ok(report.expect("a run from entry 0 always returns a report"))
    }

    /// The tree head in the log's file `checkpoint`.
    fn own_head(&self) -> TreeHead {
        self.checkpoints[0].1.head()
    }

    /// The checkpoint that covers the most entries.
    fn latest(&self) -> &(PathBuf, Checkpoint) {
        let latest = self.checkpoints.iter().rev();
        let latest = latest.max_by_key(|(_, checkpoint)| checkpoint.head().size);
        latest.expect("the log's own is always there")
    }

    /// Reads the entries starting at `from`, and uses tile hashes for the earlier ones. Returns `None` if the tiles do
    /// not lead up to `from`.
    fn run(
        &self,
        from: u64,
        progress: &mut Option<&mut dyn FnMut(ReadProgress)>,
    ) -> Result<Option<LogVerifyReport>, LogVerifyError> {
        let directory = self.directory;
        let mut shards =
            shards::find(directory, self.elsewhere).map_err(LogVerifyError::from_path_error)?;
        let own = |shard: &&LogShard| shard.directory.starts_with(directory);
        let archived = shards.iter().find(own).is_some_and(|own| own.first > 0);
        let oldest = (shards[0].first > 0 && is_whole_log(directory))
            .then(|| shards[0].first_time().ok())
            .flatten();

        let skipped = shards.iter().skip(1).take_while(|next| next.first <= from);
        shards.drain(..skipped.count());
        let begin = from.max(shards[0].first);
        let bundles_from = shards.iter().find(own).map_or(0, |shard| shard.first);
        let count = shards.len();
        let total = shards::total_bytes(&shards).map_err(LogVerifyError::from_path_error)?;
        let starts = JournalToVerify::from_shards(&shards, begin);

        let mut reader = LogReader::from_shards(shards).map_err(LogVerifyError::from_path_error)?;
        if reader.journal().origin() != self.key.origin().as_str() {
            return Err(LogVerifyError::OtherOrigin {
                found: reader.journal().origin().to_owned(),
                expected: self.key.origin().to_string(),
            });
        }

        let tiles = TileChecker::new(directory, self.own_head().size, bundles_from);
        let mut state = VerificationState::new(&self.checkpoints, tiles, starts);
        state.compare_checkpoints()?;
        let skipped = state.skip_to(directory, begin, &reader);
        if from > 0 && (skipped.is_err() || state.has_wrong_tile()) {
            return Ok(None);
        }
        skipped?;

        match self.seeks_from_end && begin > reader.journal().index() {
            true => reader.skip_from_end(begin),
            false => reader.skip_to(begin),
        }
        .map_err(LogVerifyError::from_path_error)?;
        let call = progress.as_deref_mut();
        let reporter =
            ProgressReporter::new(call.map(|call| call as &mut dyn FnMut(ReadProgress)), total);
        let mut outline = JournalPrescan::default();
        let mut plausibility = PlausibilityChecker::default();
        let read = parallel_read::run(
            &mut reader,
            reporter,
            EntryFacts::from_entry,
            |leaf, facts| {
                outline.apply(leaf.entry.index, leaf.entry.bytes);
                plausibility.apply(leaf.entry.index, facts, leaf.entry.bytes);
                state.push(self.key, leaf)
            },
        )?;

        let size = state.size();
        let signed = self.latest().1.head();
        let tiles = state.finish(read.torn, || reader.has_grown());
        let tiles = tiles.map_err(|error| match error {
            LogVerifyError::Tile(TileError::Wrong { path, other }) if other.end > signed.size => {
                self.disputed(path, other.start.max(signed.size)..other.end)
            }
            LogVerifyError::Tile(fault) if bundles_from > 0 => LogVerifyError::ArchivedTile(fault),
            error => error,
        })?;

        let tiles = match tiles {
            None if is_whole_log(directory) => {
                let path = directory.join(TILES);
                if path.symlink_metadata().is_ok() {
                    return Err(TileError::Stray { path, size }.into());
                }
                if archived {
                    return Err(LogVerifyError::ArchivedTile(TileError::Missing { path }));
                }
                TileReport {
                    underived: Some(path),
                    ..TileReport::default()
                }
            }
            tiles => tiles.unwrap_or_default(),
        };

        let first = read.first;
        let mut strays = find_stray_files(directory)?;
        strays.extend(tiles.strays);
        strays.sort();

        let last = reader.journal().last_time();
        Ok(Some(LogVerifyReport {
            origin: self.key.origin().to_string(),
            size,
            signed: signed.size,
            root: signed.root,
            unsigned_tail: size - signed.size,
            found_unsigned: outline.trust_map(signed.size).unsigned,
            impossible: plausibility.findings,
            impossible_count: plausibility.count,
            passed_over: strays
                .iter()
                .map(|path| files::printable_path(path))
                .collect(),
            torn_bytes: reader.journal().length() - reader.journal().offset(),
            begin,
            shards: count,
            lacks_shards: oldest
                .is_some_and(|oldest| self.is_within_retention(oldest, signed.size)),
            tiles: (tiles.checked > 0).then_some(tiles.checked),
            underived_tile: tiles.underived,
            outdated: self.outdated(tiles.largest),
            seen: self.seen,
            first,
            last: first.map(|_| last),
        }))
    }

    /// Whether shards that ended at this time were still in the log when its last signed entry was written. The times
    /// of later entries are ignored, because anybody could have written them. If the last signed entry is absent, that
    /// entry itself is what is missing.
    fn is_within_retention(&self, ended: Timestamp, signed: u64) -> bool {
        let last = signed.checked_sub(1);
        let last = last
            .and_then(|last| locate_tampering::entry_time(last, self.directory, self.elsewhere));
        let retention_millis = SHARD_RETENTION_DAYS * 86_400_000;
        last.is_none_or(|last| ended.unix_millis() + retention_millis > last.unix_millis())
    }

    /// The error for entries that do not match their tile and that no checkpoint covers. Either side may have been
    /// changed.
    fn disputed(&self, tile: PathBuf, entries: Range<u64>) -> LogVerifyError {
        match locate_tampering::locate_entry(entries.start, self.directory, self.elsewhere) {
            Ok((path, offset)) => LogVerifyError::Disputed {
                covered: self.latest().1.head().size,
                entries,
                offset,
                path,
                tile,
            },
            Err(error) => LogVerifyError::from_path_error(error),
        }
    }

    /// Reports a checkpoint or tile that is newer than the file `checkpoint`. Rereads that file, because a live log may
    /// have grown meanwhile.
    fn outdated(&self, largest_tile: Option<(PathBuf, u64)>) -> Option<OutdatedCheckpoint> {
        let now = Checkpoint::read(&self.checkpoints[0].0, self.key).ok()?;
        let covers = now.head().size;

        let (path, latest) = self.latest();
        let latest = (path.clone(), latest.head().size);
        let (newer, size) = largest_tile
            .filter(|(_, size)| *size > latest.1)
            .unwrap_or(latest);
        (size > covers).then_some(OutdatedCheckpoint {
            covers,
            newer,
            size,
        })
    }
}

/// Whether the directory holds a whole log. A closed shard's directory has only `journal` and `checkpoint`.
fn is_whole_log(directory: &Path) -> bool {
    [TILES, SHARDS, RESERVE]
        .iter()
        .any(|name| directory.join(name).exists())
}

fn read_checkpoint(
    path: PathBuf,
    key: &VerifierKey,
) -> Result<(PathBuf, Checkpoint), LogVerifyError> {
    match Checkpoint::read(&path, key) {
        Ok(checkpoint) => Ok((path, checkpoint)),
        Err(error) => Err(LogVerifyError::checkpoint(path)(error)),
    }
}

/// Stray files in the log's directory, outside `tile`.
fn find_stray_files(directory: &Path) -> Result<Vec<PathBuf>, LogVerifyError> {
    let list = |folder: &Path| match base::files::low_level::entries(folder) {
        Err(error) if error.kind() == std::io::ErrorKind::NotADirectory => Ok(Vec::new()),
        listed => listed.map_err(LogVerifyError::io(folder)),
    };
    // A draft is still being written, or was left by a crash.
    let name = |path: &Path| {
        path.file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .trim_end_matches(".new")
            .to_owned()
    };

    let own = [JOURNAL, CHECKPOINT, RESERVE, BLOCKED, TILES, SHARDS];
    let (shards, mut strays): (Vec<_>, Vec<_>) = list(&directory.join(SHARDS))?
        .into_iter()
        .partition(|path| name(path).bytes().all(|byte| byte.is_ascii_digit()));
    for folder in shards.iter().map(PathBuf::as_path).chain([directory]) {
        let files = list(folder)?.into_iter();
        strays.extend(files.filter(|path| !own.contains(&name(path).as_str())));
    }
    Ok(strays)
}
