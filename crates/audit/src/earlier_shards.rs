//! Reads what startup needs from earlier shards: recently used values, and the tree heads at old checkpoints.

use std::path::{Path, PathBuf};

use crate::entry_trust::JournalPrescan;
use crate::files::JOURNAL;
use crate::parallel_read;
use crate::read_back::ReadBackEntries;
use crate::shards::{self, LogReader, LogShard};
use crate::tile_reader::TileReader;
use crate::tree::MerkleTree;
use crate::{AuditLog, EntryTrust, LogEntry, OpenLogError, TileError, Timestamp, TreeHead};

impl AuditLog {
    /// Passes the entries of all local shards to `visit`, oldest first. Only after the last entry does it check them
    /// against what was found when the log was opened.
    ///
    /// # Errors
    /// As [`AuditLog::open`], for the shards.
    pub fn replay(
        &self,
        mut visit: impl FnMut(&LogEntry<'_>, EntryTrust),
    ) -> Result<(), OpenLogError> {
        let head = self.tree_head();
        let path = self.directory.join(JOURNAL);
        let continued = visit_earlier_shards(&self.directory, None, &mut visit)?;

        let outline = LogShard::open(&self.directory)
            .and_then(LogShard::outline)
            .map_err(OpenLogError::from_path_error)?;
        let trust_map = outline.trust_map(self.signed_at_start);

        let mut reader =
            LogReader::from_journal(&self.directory).map_err(OpenLogError::from_path_error)?;
        let mut read_back = ReadBackEntries::new(&continued);
        parallel_read::for_each_entry::<OpenLogError>(&mut reader, |leaf| {
            if leaf.entry.index < head.size {
                read_back.push(&leaf.entry);
                visit(&leaf.entry, trust_map.get(leaf.entry.index));
            }
            Ok(())
        })?;

        read_back.ensure_head(head, &path)?;
        read_back.ensure_prescan(&outline, self.signed_at_start, &path)
    }
}

/// Visits the entries of the closed shards that end after `since`, oldest first, to find recently used values. Without
/// `since`, visits all local closed shards. Only after the last entry does it check them against the tree that the
/// journal continues. Returns that tree, which the caller must authenticate.
pub(crate) fn visit_earlier_shards(
    directory: &Path,
    since: Option<Timestamp>,
    mut visit: impl FnMut(&LogEntry<'_>, EntryTrust),
) -> Result<MerkleTree, OpenLogError> {
    let mut shards = shards::find(directory, &[]).map_err(OpenLogError::from_path_error)?;
    let open = shards.len() - 1;
    let path = shards[open].path();
    let before = shards[open].tree_before.clone();

    let mut from = open;
    loop {
        let shard = &shards[from];
        let time = shard.first_time().map_err(OpenLogError::from_path_error)?;
        if shard.first == 0 || since.is_some_and(|since| time < since) {
            break;
        }
        from = match (from.checked_sub(1), since) {
            (Some(earlier), _) => earlier,
            (None, None) => break,
            (None, Some(_)) => {
                return Err(OpenLogError::ShardMissing {
                    path: shard.path(),
                    first: shard.first,
                });
            }
        };
    }

    if from == open {
        return Ok(before);
    }

    shards.truncate(open);
    shards.drain(..from);
    let mut tree = shards[0].tree_before.clone();

    let reopened = shards.iter().map(|shard| LogShard::open(&shard.directory));
    let reopened = reopened
        .collect::<Result<_, _>>()
        .map_err(OpenLogError::from_path_error)?;
    let mut outline = LogReader::from_shards(reopened).map_err(OpenLogError::from_path_error)?;
    let outline =
        JournalPrescan::read(|block| outline.fill(block)).map_err(OpenLogError::from_path_error)?;
    // Each shard was closed with a checkpoint that covers its last entry.
    let trust_map = outline.trust_map(before.size());

    let mut reader = LogReader::from_shards(shards).map_err(OpenLogError::from_path_error)?;
    let mut second_pass = JournalPrescan::default();
    parallel_read::for_each_entry::<OpenLogError>(&mut reader, |leaf| {
        tree.push_leaf(leaf.hash);
        second_pass.apply(leaf.entry.index, leaf.entry.bytes);
        visit(&leaf.entry, trust_map.get(leaf.entry.index));
        Ok(())
    })?;

    ensure_continued(&tree, &before, path.clone())?;
    if !outline.is_confirmed_by(&second_pass, before.size()) {
        return Err(OpenLogError::Rewritten { path });
    }
    Ok(before)
}

/// Checks that the tree over the closed shards is `before`, which the journal at `path` continues.
fn ensure_continued(
    closed: &MerkleTree,
    before: &MerkleTree,
    path: PathBuf,
) -> Result<(), OpenLogError> {
    let first = before.size();
    if closed.size() != first {
        return Err(OpenLogError::ShardMissing { path, first });
    }
    if closed != before {
        return Err(OpenLogError::NotContinued { path });
    }
    Ok(())
}

/// Computes the tree heads for the sizes that precede a shard. `before` is the tree that the shard continues.
///
/// Tiles are quicker to read than journals. But they are written in the background, so a shard that has just been closed
/// may lack them.
pub(crate) fn earlier_heads(
    directory: &Path,
    before: &MerkleTree,
    sizes: &[u64],
) -> Result<Vec<TreeHead>, OpenLogError> {
    heads_from_tiles(directory, before, sizes)
        .or_else(|_| heads_from_journals(directory, before, sizes))
}

/// Computes [`earlier_heads`] from the closed journals, and checks them against `before`. Only a size in an archived
/// shard needs tiles.
fn heads_from_journals(
    directory: &Path,
    before: &MerkleTree,
    sizes: &[u64],
) -> Result<Vec<TreeHead>, OpenLogError> {
    let mut closed = shards::find(directory, &[]).map_err(OpenLogError::from_path_error)?;
    closed.retain(|shard| shard.first < before.size());
    let precedes_all = |shard: &LogShard| sizes.iter().all(|size| shard.first <= *size);
    let from = closed.iter().rposition(precedes_all).unwrap_or(0);
    closed.drain(..from);
    let Some(oldest) = closed.first() else {
        return heads_from_tiles(directory, before, sizes);
    };

    let mut tree = oldest.tree_before.clone();
    let mut heads = heads_from_tiles(directory, &tree, sizes)?;
    let mut reader = LogReader::from_shards(closed).map_err(OpenLogError::from_path_error)?;
    parallel_read::for_each_entry::<OpenLogError>(&mut reader, |leaf| {
        if sizes.contains(&tree.size()) {
            heads.push(tree.head());
        }
        tree.push_leaf(leaf.hash);
        Ok(())
    })?;

    // This also authenticates the oldest journal's header, against which the tiles were checked.
    ensure_continued(&tree, before, directory.join(JOURNAL))?;
    Ok(heads)
}

/// Computes [`earlier_heads`] from the tiles, and checks them against `before`.
fn heads_from_tiles(
    directory: &Path,
    before: &MerkleTree,
    sizes: &[u64],
) -> Result<Vec<TreeHead>, OpenLogError> {
    if sizes.iter().all(|size| *size >= before.size()) {
        return Ok(Vec::new());
    }

    let mut tree = MerkleTree::default();
    let mut heads = Vec::new();
    let mut tiles = TileReader::new(directory, before.size());
    tiles.check(before).map_err(OpenLogError::Tiles)?;

    loop {
        if sizes.contains(&tree.size()) {
            heads.push(tree.head());
        }
        if tree.size() == before.size() {
            break;
        }
        tree.push_leaf(tiles.leaf(tree.size()).map_err(OpenLogError::Tiles)?);
    }

    match tree == *before {
        true => Ok(heads),
        false => Err(OpenLogError::Tiles(TileError::Differ {
            directory: directory.to_owned(),
            size: before.size(),
        })),
    }
}
