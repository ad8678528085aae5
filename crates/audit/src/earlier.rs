//! Reads what startup needs from earlier shards: recently used values, and the tree heads at old checkpoints.

use std::path::{Path, PathBuf};

use crate::files::JOURNAL;
use crate::pipeline;
use crate::shards::{self, LogReader, Shard};
use crate::tile_reader::TileReader;
use crate::tree::Tree;
use crate::weight::Outline;
use crate::{Entry, Log, OpenError, TileError, Timestamp, TreeHead, Weight};

impl Log {
    /// Passes the entries of all local shards to `visit`, oldest first. Only after the last entry does it check them
    /// against what was found when the log was opened.
    ///
    /// # Errors
    /// As [`Log::open`], for the shards.
    pub fn read_back(&self, mut visit: impl FnMut(&Entry<'_>, Weight)) -> Result<(), OpenError> {
        visit_earlier(&self.directory, None, &mut visit)?;

        let outline = Shard::open(&self.directory).and_then(Shard::outline);
        let weights = outline
            .map_err(OpenError::at)?
            .weights(self.signed_at_start);

        let mut reader = LogReader::of_journal(&self.directory).map_err(OpenError::at)?;
        let read = pipeline::each(&mut reader, |leaf| {
            visit(&leaf.entry, weights.of(leaf.entry.index));
            Ok(())
        });
        read.map(drop)
    }
}

/// Visits the entries of the closed shards that end after `since`, oldest first, to find recently used values. Without
/// `since`, visits all local closed shards. Only after the last entry does it check them against the tree that the
/// journal continues.
pub(crate) fn visit_earlier(
    directory: &Path,
    since: Option<Timestamp>,
    mut visit: impl FnMut(&Entry<'_>, Weight),
) -> Result<(), OpenError> {
    let mut shards = shards::find(directory, &[]).map_err(OpenError::at)?;
    let open = shards.len() - 1;
    let path = shards[open].path();
    let before = shards[open].before.clone();

    let mut from = open;
    loop {
        let shard = &shards[from];
        let time = shard.first_time().map_err(OpenError::at)?;
        if shard.first == 0 || since.is_some_and(|since| time < since) {
            break;
        }
        from = match (from.checked_sub(1), since) {
            (Some(earlier), _) => earlier,
            (None, None) => break,
            (None, Some(_)) => {
                return Err(OpenError::ShardMissing {
                    path: shard.path(),
                    first: shard.first,
                });
            }
        };
    }

    if from == open {
        return Ok(());
    }

    shards.truncate(open);
    shards.drain(..from);
    let mut tree = shards[0].before.clone();

    let again = shards.iter().map(|shard| Shard::open(&shard.directory));
    let again = again.collect::<Result<_, _>>().map_err(OpenError::at)?;
    let mut outline = LogReader::of(again).map_err(OpenError::at)?;
    let outline = Outline::read(|block| outline.fill(block)).map_err(OpenError::at)?;
    // Each shard was closed with a checkpoint that covers its last entry.
    let weights = outline.weights(before.size());

    let mut reader = LogReader::of(shards).map_err(OpenError::at)?;
    pipeline::each::<OpenError>(&mut reader, |leaf| {
        tree.push_leaf(leaf.hash);
        visit(&leaf.entry, weights.of(leaf.entry.index));
        Ok(())
    })?;

    expect_continued(&tree, &before, path)
}

/// Checks that the tree over the closed shards is `before`, which the journal at `path` continues.
fn expect_continued(closed: &Tree, before: &Tree, path: PathBuf) -> Result<(), OpenError> {
    let first = before.size();
    if closed.size() != first {
        return Err(OpenError::ShardMissing { path, first });
    }
    if closed != before {
        return Err(OpenError::NotContinued { path });
    }
    Ok(())
}

/// Computes the tree heads for the sizes that precede a shard. `before` is the tree that the shard continues.
///
/// Tiles are quicker to read than journals. But they are written in the background, so a shard that has just been closed
/// may lack them.
pub(crate) fn earlier_heads(
    directory: &Path,
    before: &Tree,
    sizes: &[u64],
) -> Result<Vec<TreeHead>, OpenError> {
    heads_from_tiles(directory, before, sizes)
        .or_else(|_| heads_from_journals(directory, before, sizes))
}

/// Computes [`earlier_heads`] from the closed journals, and checks them against `before`. Only a size in an archived
/// shard needs tiles.
fn heads_from_journals(
    directory: &Path,
    before: &Tree,
    sizes: &[u64],
) -> Result<Vec<TreeHead>, OpenError> {
    let mut closed = shards::find(directory, &[]).map_err(OpenError::at)?;
    closed.retain(|shard| shard.first < before.size());
    let precedes_all = |shard: &Shard| sizes.iter().all(|size| shard.first <= *size);
    let from = closed.iter().rposition(precedes_all).unwrap_or(0);
    closed.drain(..from);
    let Some(oldest) = closed.first() else {
        return heads_from_tiles(directory, before, sizes);
    };

    let mut tree = oldest.before.clone();
    let mut heads = heads_from_tiles(directory, &tree, sizes)?;
    let mut reader = LogReader::of(closed).map_err(OpenError::at)?;
    pipeline::each::<OpenError>(&mut reader, |leaf| {
        if sizes.contains(&tree.size()) {
            heads.push(tree.head());
        }
        tree.push_leaf(leaf.hash);
        Ok(())
    })?;

    // This also authenticates the oldest journal's header, against which the tiles were checked.
    expect_continued(&tree, before, directory.join(JOURNAL))?;
    Ok(heads)
}

/// Computes [`earlier_heads`] from the tiles, and checks them against `before`.
fn heads_from_tiles(
    directory: &Path,
    before: &Tree,
    sizes: &[u64],
) -> Result<Vec<TreeHead>, OpenError> {
    if sizes.iter().all(|size| *size >= before.size()) {
        return Ok(Vec::new());
    }

    let mut tree = Tree::default();
    let mut heads = Vec::new();
    let mut tiles = TileReader::new(directory, before.size());
    tiles.check(before).map_err(OpenError::Tiles)?;

    loop {
        if sizes.contains(&tree.size()) {
            heads.push(tree.head());
        }
        if tree.size() == before.size() {
            break;
        }
        tree.push_leaf(tiles.leaf(tree.size()).map_err(OpenError::Tiles)?);
    }

    match tree == *before {
        true => Ok(heads),
        false => Err(OpenError::Tiles(TileError::Differ {
            directory: directory.to_owned(),
            size: before.size(),
        })),
    }
}
