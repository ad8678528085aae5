//! Reads what startup needs from earlier shards: recently used values, and the tree heads at old checkpoints.

use std::path::Path;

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
    let missing = OpenError::ShardMissing {
        path: shards[open].path(),
        first: shards[open].first,
    };
    let (path, before) = (shards[open].path(), shards[open].before.clone());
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
    if tree.size() != before.size() {
        return Err(missing);
    }
    match tree == before {
        true => Ok(()),
        false => Err(OpenError::NotContinued { path }),
    }
}

/// Computes from the tiles the tree heads for the sizes that precede this shard. Checks the tiles against the tree that
/// the shard continues.
pub(crate) fn earlier_heads(
    directory: &Path,
    before: &Tree,
    sizes: &[u64],
) -> Result<Vec<TreeHead>, OpenError> {
    if sizes.iter().all(|size| *size >= before.size()) {
        return Ok(Vec::new());
    }
    let (mut tree, mut heads) = (Tree::default(), Vec::new());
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
