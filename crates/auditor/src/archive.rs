//! Archives closed shards. Each gets its own directory, which can be verified with the verifier key alone.
//!
//! Existing files are compared, never overwritten. A shard is removed from the log only after its copy and the log,
//! with all its tiles, have been verified. The oldest shard goes first. So every step is safe to repeat after an
//! interruption.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use base::files::low_level;
use serde::Serialize;

use crate::log_copy::copy_shard;
use crate::{LogVerifyError, LogVerifyOptions, LogVerifyReport, verify};
use audit::files::{self, CHECKPOINT, JOURNAL};
use audit::journal_reader::JournalItem;
use audit::shards::{self, LogReader, LogShard, SHARDS, ShardReadError};
use audit::tile::{TILE_WIDTH, TileContent, TileId};
use audit::tile_writer::TileWriter;
use audit::{ReadProgress, Timestamp, VerifierKey};

/// An archived shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ArchivedShard {
    /// The index of its first entry.
    pub first: u64,
    /// The index after its last entry.
    pub end: u64,
    /// The time of its last entry.
    pub closed: Timestamp,
    /// The shard's directory in the archive.
    pub path: PathBuf,
    /// Whether the archive already had it.
    pub was_there: bool,
    /// Whether it was removed from the log.
    pub removed: bool,
}

/// Copies every closed shard into the directory `to` and verifies each copy on its own. Then removes from the log the
/// shards whose last entry is older than `remove_before`, if given. Their entry bundles go too, but the hashes in the
/// tiles stay.
///
/// # Errors
/// When a shard cannot be copied or verification fails. Completed steps are not undone.
pub fn archive(
    directory: &Path,
    key: &VerifierKey,
    to: &Path,
    remove_before: Option<Timestamp>,
    progress: Option<&mut dyn FnMut(ReadProgress)>,
) -> Result<Vec<ArchivedShard>, ArchiveError> {
    let found = shards::find(directory, &[]).map_err(LogVerifyError::from_path_error)?;
    // The last shard is still being written.
    let closed = &found[..found.len() - 1];

    let options = LogVerifyOptions {
        progress,
        ..LogVerifyOptions::default()
    };
    let mut whole = match remove_before.is_some() && !closed.is_empty() {
        true => Some(verify(directory, key, options)?),
        false => None,
    };

    let mut archived = Vec::with_capacity(closed.len());
    let mut may_remove = true;
    for (shard, next) in closed.iter().zip(&found[1..]) {
        let (path, was_there) = copy_to_archive(shard, to)?;
        let (end, time) = match verify(&path, key, LogVerifyOptions::default()) {
            Ok(report) => (report.size, report.last),
            Err(error) if error.is_unsigned() => {
                // The HSM that signed this checkpoint has since been removed. The next shard begins with the
                // checkpoint, so later checkpoints authenticate it.
                if whole.is_none() {
                    whole = Some(verify(directory, key, LogVerifyOptions::default())?);
                }
                read_to_end(&shard.directory).map_err(LogVerifyError::from_path_error)?
            }
            Err(error) => return Err(error.into()),
        };
        let time = time.unwrap_or(Timestamp::from_unix_millis(0));

        // Once one shard stays, all later ones stay too, so that the log has no gaps.
        may_remove &= remove_before.is_some_and(|before| time < before);
        if may_remove && let Some(report) = &whole {
            remove_verified(directory, report, shard, next)?;
        }

        archived.push(ArchivedShard {
            first: shard.first,
            end,
            closed: time,
            path,
            was_there,
            removed: may_remove,
        });
    }

    Ok(archived)
}

/// Verifies the log, and removes all of these shards but the last. They are its oldest, and the caller has their copies.
pub(crate) fn remove_shards(
    directory: &Path,
    key: &VerifierKey,
    shards: &[LogShard],
) -> Result<(), ArchiveError> {
    if shards.len() < 2 {
        return Ok(());
    }
    let report = verify(directory, key, LogVerifyOptions::default())?;
    (shards.windows(2)).try_for_each(|pair| remove_verified(directory, &report, &pair[0], &pair[1]))
}

/// Removes the oldest shard of a log that has verified with this `report`.
fn remove_verified(
    directory: &Path,
    report: &LogVerifyReport,
    shard: &LogShard,
    next: &LogShard,
) -> Result<(), ArchiveError> {
    // Once a shard is removed, only the tiles can prove that its entries are in the log. Later tiles may be missing,
    // as they are on the full disk that this is meant to free.
    let has_tiles = report.underived_tile.as_ref().is_none_or(|path| {
        let tile = path
            .strip_prefix(directory)
            .ok()
            .and_then(TileId::from_path);
        tile.is_some_and(|tile| tile.min_log_size() > next.first)
    });
    if !has_tiles || TileWriter::resume(directory, &next.tree_before).is_err() {
        return Err(ArchiveError::NoTiles {
            path: directory.to_owned(),
        });
    }

    // Tiles are not synced when they are written.
    low_level::sync_tree(directory).map_err(ArchiveError::io(directory))?;
    remove(directory, shard, next.first).map_err(ArchiveError::io(&shard.directory))
}

/// Replaces each archive among these directories with its shards, oldest first. Any other directory stays, so that its
/// reader can say what is wrong with it.
///
/// # Errors
/// When an archive cannot be listed.
pub fn expand_archives(directories: &[PathBuf]) -> Result<Vec<PathBuf>, LogVerifyError> {
    let mut all = Vec::new();
    for directory in directories {
        let mut shards = shards_of_archive(directory).map_err(LogVerifyError::io(directory))?;
        if shards.is_empty() {
            shards.push(directory.clone());
        }
        all.append(&mut shards);
    }
    Ok(all)
}

/// The shards' directories in an archive, without drafts and other files. Empty if `directory` is no archive.
fn shards_of_archive(directory: &Path) -> io::Result<Vec<PathBuf>> {
    if !directory.is_dir() || directory.join(JOURNAL).exists() {
        return Ok(Vec::new());
    }

    let mut shards = Vec::new();
    for item in fs::read_dir(directory)? {
        let item = item?;
        let name = item.file_name();
        if name.as_encoded_bytes().iter().all(u8::is_ascii_digit) {
            shards.push(item.path());
        }
    }

    shards.sort();
    Ok(shards)
}

/// The index after the last entry of a shard, and that entry's time.
fn read_to_end(directory: &Path) -> Result<(u64, Option<Timestamp>), ShardReadError> {
    let mut reader = LogReader::from_shards(vec![LogShard::open(directory)?])?;
    let mut last = None;
    while let JournalItem::Entry(entry) = reader.read_next()? {
        last = Some(entry.time);
    }
    Ok((reader.journal().index(), last))
}

/// Copies a shard into the archive, unless the archive already has it.
fn copy_to_archive(shard: &LogShard, to: &Path) -> Result<(PathBuf, bool), ArchiveError> {
    let name = format!("{:012}", shard.first);
    let destination = to.join(&name);
    if fs::symlink_metadata(&destination).is_ok() {
        return match compare(shard, &destination).map_err(ArchiveError::io(&destination))? {
            ExistingDestination::Copy => {
                // An existing copy may not have been synced.
                sync_copy(&destination).map_err(ArchiveError::io(&destination))?;
                Ok((destination, true))
            }
            ExistingDestination::Itself => Err(ArchiveError::Itself { path: destination }),
            ExistingDestination::Other => Err(ArchiveError::Occupied { path: destination }),
        };
    }

    // Copy to a draft, so that an interrupted run leaves no partial shard under the final name.
    let draft = to.join(format!("{name}.new"));
    let copy = || match low_level::remove_tree(&draft) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => low_level::create_directory(&draft),
    };
    copy().map_err(ArchiveError::io(&draft))?;
    copy_shard(&shard.directory, &draft).map_err(|error| ArchiveError::Copy(Box::new(error)))?;
    if !matches!(compare(shard, &draft), Ok(ExistingDestination::Copy)) {
        return Err(ArchiveError::Occupied { path: draft });
    }

    let publish = || {
        File::open(&draft)?.sync_all()?;
        low_level::rename(&draft, &destination)?;
        low_level::sync_parent(&destination)
    };
    publish().map_err(ArchiveError::io(&destination))?;
    Ok((destination, false))
}

/// Makes an existing copy durable.
fn sync_copy(destination: &Path) -> io::Result<()> {
    for name in [JOURNAL, CHECKPOINT] {
        File::open(destination.join(name))?.sync_all()?;
    }
    File::open(destination)?.sync_all()?;
    low_level::sync_parent(destination)
}

/// What is already at the destination of a shard's copy.
enum ExistingDestination {
    Copy,
    /// Another path to the shard's own files, rather than a copy.
    Itself,
    Other,
}

fn compare(shard: &LogShard, destination: &Path) -> io::Result<ExistingDestination> {
    for name in [JOURNAL, CHECKPOINT] {
        let own = shard.directory.join(name);
        let other = destination.join(name);
        let other = match low_level::open_regular(&other) {
            Ok(other) => other,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(ExistingDestination::Other);
            }
            Err(error) => return Err(error),
        };

        let its = fs::metadata(&own)?;
        let theirs = other.metadata()?;

        // Through a link, the shard would pass as its own copy, and removing it could lose the only one.
        if (its.dev(), its.ino()) == (theirs.dev(), theirs.ino()) {
            return Ok(ExistingDestination::Itself);
        }
        if theirs.len() != its.len() || !files::is_prefix_of(other, &own)? {
            return Ok(ExistingDestination::Other);
        }
    }
    Ok(ExistingDestination::Copy)
}

/// Removes a shard from the log, and the bundles that hold no later entry.
fn remove(directory: &Path, shard: &LogShard, end: u64) -> io::Result<()> {
    for index in shard.first / TILE_WIDTH..end / TILE_WIDTH {
        let bundle = TileId {
            content: TileContent::Entries,
            index,
            width: TILE_WIDTH,
        };
        let full = fs::remove_file(directory.join(bundle.path()));
        let partials = fs::remove_dir_all(directory.join(bundle.partials_dir()));
        for outcome in [full, partials] {
            if let Err(error) = outcome
                && error.kind() != io::ErrorKind::NotFound
            {
                return Err(error);
            }
        }
    }

    // Readers ignore drafts, so the rename removes the shard atomically.
    let draft = shard.directory.with_extension("new");
    fs::rename(&shard.directory, &draft)?;
    fs::remove_dir_all(&draft)?;
    File::open(directory.join(SHARDS))?.sync_all()
}

/// Reads an entry from one of these shards, which are in order, if they have it.
pub(crate) fn read_archived_entry(
    shards: &[PathBuf],
    index: u64,
) -> Result<Option<Vec<u8>>, ShardReadError> {
    let mut holding = None;
    for directory in shards {
        let shard = LogShard::open(directory)?;
        if shard.first <= index {
            holding = Some(shard);
        }
    }
    let Some(shard) = holding else {
        return Ok(None);
    };

    let mut reader = LogReader::from_shards(vec![shard])?;
    reader.skip_to(index)?;
    match reader.read_next()? {
        JournalItem::Entry(entry) if entry.index == index => Ok(Some(entry.bytes.to_vec())),
        JournalItem::Entry(_) | JournalItem::Torn(_) | JournalItem::End => Ok(None),
    }
}

/// Why archiving a shard failed.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    /// The log, or the copy of a shard, does not verify or cannot be read.
    #[error(transparent)]
    Verify(#[from] LogVerifyError),
    #[error("cannot copy a shard")]
    Copy(#[source] Box<audit::OpenLogError>),
    #[error("cannot access {}", path.display())]
    Io {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("{} already exists and is not a copy of the shard", path.display())]
    Occupied { path: PathBuf },
    #[error("{} is the log's own shard, not a copy of it", path.display())]
    Itself { path: PathBuf },
    #[error("the log in {} is missing tiles, so inclusion proofs would be impossible for the entries of a removed shard", path.display())]
    NoTiles { path: PathBuf },
}

impl ArchiveError {
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Verify(error) => error.remedy(),
            Self::Copy(_) | Self::Io { .. } => Some(
                "check that the directory exists, is writable and has free space, then run this command again",
            ),
            Self::Occupied { .. } => {
                Some("find out what it contains, and pass another directory to --out")
            }
            Self::Itself { .. } => {
                Some("pass --out a directory outside the log, ideally on another disk")
            }
            Self::NoTiles { .. } => Some(
                "restart the authority to rebuild the tiles from the journal, or run `dta audit restore-tiles` if \
                 shards were removed earlier; then run this command again",
            ),
        }
    }

    pub(crate) fn io(path: &Path) -> impl FnOnce(io::Error) -> Self + use<> {
        let path = path.to_owned();
        move |source| Self::Io { path, source }
    }
}
