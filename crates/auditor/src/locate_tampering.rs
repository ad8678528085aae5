//! Uses the tiles to find which entry was rewritten, dropped or added. This works if the tiles match the signed root.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};

use crate::LogVerifyError;
use audit::checkpoint::unchecked_head;
use audit::files::CHECKPOINT;
use audit::journal_reader::JournalItem;
use audit::shards::{self, LogReader, LogShard, ShardReadError};
use audit::tile_reader::TileReader;
use audit::tree::{MerkleTree, leaf_hash};
use audit::{Checkpoint, ShardGap, Timestamp, files};

/// Narrows an error about changed or missing entries to the first entry that differs from what was signed. Indexes
/// alone do not show it: an attacker who drops an entry can renumber the rest. Returns the error unchanged if the tiles
/// do not help.
pub(crate) fn narrow_to_entry(
    error: LogVerifyError,
    directory: &Path,
    elsewhere: &[PathBuf],
    checkpoints: &[(PathBuf, Checkpoint)],
) -> LogVerifyError {
    let is_vague = matches!(
        error,
        LogVerifyError::Differs { .. }
            | LogVerifyError::NotContinued { .. }
            | LogVerifyError::Shorter { .. }
            | LogVerifyError::Gap { .. }
    );
    if !is_vague {
        return error;
    }

    let mut latest_first: Vec<_> = checkpoints.iter().collect();
    latest_first.sort_by_key(|(_, checkpoint)| Reverse(checkpoint.head().size));
    let mut named = latest_first
        .into_iter()
        .filter_map(|signed| first_rewritten(directory, elsewhere, signed));

    match (named.next(), &error) {
        (Some(named), _) => named,
        (None, LogVerifyError::Gap { source, .. }) => {
            blame_shard_before_gap(directory, elsewhere, *source).unwrap_or(error)
        }
        (None, _) => error,
    }
}

/// Compares the tile hashes with the entries. The hashes are trusted only once they lead to the signed root, because an
/// attacker who rewrites an entry can rewrite a tile too.
fn first_rewritten(
    directory: &Path,
    elsewhere: &[PathBuf],
    (checkpoint, signed): &(PathBuf, Checkpoint),
) -> Option<LogVerifyError> {
    let signed = signed.head();
    let mut tiles = TileReader::new(directory, signed.size);
    let shards = shards::find(directory, elsewhere).ok()?;
    let begin = shards[0].first;
    let mut journals = LogReader::from_shards(shards).ok()?;

    let mut tree = MerkleTree::default();
    let mut first = None;
    while tree.size() < signed.size {
        let index = tree.size();
        let leaf = tiles.leaf(index).ok()?;
        tree.push_leaf(leaf);
        if index < begin || first.is_some() {
            continue;
        }

        // All entries so far match the signed ones, so the end of the log is missing.
        let JournalItem::Entry(entry) = journals.read_next().ok()? else {
            return None;
        };
        if leaf_hash(entry.bytes) != leaf {
            let offset = entry.offset;
            first = Some(LogVerifyError::Rewritten {
                index,
                offset,
                path: journals.path().to_owned(),
                checkpoint: checkpoint.clone(),
                tile: tiles.leaf_path(index).ok()?,
            });
        }
    }

    first.filter(|_| tree.head() == signed)
}

/// Blames the shard before a gap if its closing checkpoint leads to the shard after the gap. The earlier shard then has
/// too few or too many entries.
fn blame_shard_before_gap(
    directory: &Path,
    elsewhere: &[PathBuf],
    gap: ShardGap,
) -> Option<LogVerifyError> {
    let shards = shards::find(directory, elsewhere).ok()?;
    let next = shards.iter().position(|shard| shard.first == gap.first)?;
    let cut = &shards[next.checked_sub(1)?];

    let checkpoint = cut.directory.join(CHECKPOINT);
    let signed = unchecked_head(&files::read_if_exists(&checkpoint).ok()??)?.size;
    (signed == gap.first).then(|| LogVerifyError::CutShard {
        path: cut.path(),
        found: gap.expected,
        checkpoint,
        signed,
    })
}

/// The journal that holds an entry, and the offset of its record.
pub(crate) fn locate_entry(
    index: u64,
    directory: &Path,
    elsewhere: &[PathBuf],
) -> Result<(PathBuf, u64), ShardReadError> {
    let journal = reader_at(index, shards::find(directory, elsewhere)?)?;
    Ok((journal.path().to_owned(), journal.journal().offset()))
}

/// The time of an entry, or `None` if the entry is not available.
pub(crate) fn entry_time(index: u64, directory: &Path, elsewhere: &[PathBuf]) -> Option<Timestamp> {
    let shards = shards::find(directory, elsewhere).ok()?;
    if index < shards[0].first {
        return None;
    }
    match reader_at(index, shards).ok()?.read_next().ok()? {
        JournalItem::Entry(entry) => Some(entry.time),
        JournalItem::Torn(_) | JournalItem::End => None,
    }
}

/// A reader that starts at this entry, in the journal that holds it.
fn reader_at(index: u64, mut shards: Vec<LogShard>) -> Result<LogReader, ShardReadError> {
    shards.truncate(shards.partition_point(|shard| shard.first <= index));
    let mut journal = LogReader::from_shards(shards.split_off(shards.len().saturating_sub(1)))?;
    journal.skip_to(index)?;
    Ok(journal)
}
