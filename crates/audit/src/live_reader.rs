//! Reads a running log for the public API: consistency proofs, and ranges of entries.
//!
//! Both read only tiles, so they never wait for the writer. Tiles are derived files that anybody with the disk can change,
//! so nothing is handed out that does not lead to the checkpoint's root.

use std::ops::{ControlFlow, Range};
use std::path::Path;

use crate::entry::decode_next;
use crate::entry_shape_cache::EntryShapeCache;
use crate::tile::TILE_WIDTH;
use crate::tile_reader::{TileError, TileReader, bundle_entries};
use crate::tree::leaf_hash;
use crate::{AuditLog, Checkpoint, Hash, LogEntry, TreeHead, merkle, shards};

/// A log as it was at one checkpoint.
#[derive(Debug)]
pub struct LogSnapshot<'a> {
    directory: &'a Path,
    checkpoint: Checkpoint,
    tiles: TileReader,
}

/// How far [`LogSnapshot::read`] has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SnapshotReadOutcome {
    /// The entries before this index were visited.
    Until(u64),
    /// The entries before this index have left the log with their shard.
    Gap(u64),
}

impl AuditLog {
    /// The log at its latest checkpoint.
    pub fn snapshot(&self) -> LogSnapshot<'_> {
        let checkpoint = self.last_checkpoint();
        LogSnapshot {
            directory: &self.directory,
            tiles: TileReader::new(&self.directory, checkpoint.head().size),
            checkpoint,
        }
    }
}

impl LogSnapshot<'_> {
    pub fn checkpoint(&self) -> &Checkpoint {
        &self.checkpoint
    }

    /// The root of the first `size` entries, and the proof that the checkpoint extends them. `None` if the checkpoint
    /// covers fewer. Reads at most two tiles of each level.
    pub fn prove(&mut self, size: u64) -> Result<Option<(Hash, Vec<Hash>)>, TileError> {
        let head = self.checkpoint.head();
        let root = match size {
            _ if size > head.size => return Ok(None),
            _ if size == head.size => head.root,
            0 => TreeHead::empty().root,
            _ => self.tiles.root(0, size)?.into(),
        };

        let hashes = merkle::consistency_proof(&mut self.tiles, size, head.size)?;
        match head.extends(TreeHead { size, root }, &hashes) {
            true => Ok(Some((root, hashes))),
            false => Err(self.mismatch_error()),
        }
    }

    /// Visits the entries of `range` that the checkpoint covers, until `visit` breaks after one of them. Starts no
    /// further bundle after `max_bytes` have been read.
    pub fn read(
        &mut self,
        range: Range<u64>,
        max_bytes: usize,
        mut visit: impl FnMut(&LogEntry<'_>) -> ControlFlow<()>,
    ) -> Result<SnapshotReadOutcome, TileError> {
        let head = self.checkpoint.head();
        let mut next = range.start;
        let end = range.end.min(head.size);
        let mut shapes = EntryShapeCache::default();
        let mut bytes_read = 0;

        while next < end && bytes_read < max_bytes {
            let (path, bundle) = match self.tiles.bundle(next) {
                Err(missing @ TileError::Missing { .. }) if next == range.start => {
                    let kept = self.first_unarchived().filter(|kept| *kept > next);
                    return kept
                        .map(|kept| SnapshotReadOutcome::Gap(kept.min(end)))
                        .ok_or(missing);
                }
                bundle => bundle?,
            };
            bytes_read += bundle.len();

            // One leaf's proof is built from all the other hashes in its tile, so it authenticates them too.
            let leaf = self.tiles.leaf(next)?;
            let first = next / TILE_WIDTH * TILE_WIDTH;
            let proof = merkle::inclusion_proof(&mut self.tiles, next, head.size)?;
            if merkle::root_of_inclusion(leaf, next, head.size, &proof) != Some(head.root) {
                return Err(self.mismatch_error());
            }

            let mut all = bundle_entries(&bundle).skip((next - first) as usize);
            while next < end.min(first + TILE_WIDTH) {
                let wrong = || TileError::Entry {
                    index: next,
                    path: path.clone(),
                };
                let bytes = all.next().flatten().ok_or_else(wrong)?;
                if leaf_hash(bytes) != self.tiles.root(next, next + 1)? {
                    return Err(wrong());
                }

                let entry = decode_next(bytes, &mut shapes).map_err(|_| wrong())?;
                next += 1;
                if visit(&entry.into_entry(0)).is_break() {
                    return Ok(SnapshotReadOutcome::Until(next));
                }
            }
        }

        Ok(SnapshotReadOutcome::Until(next))
    }

    /// The first entry of the first bundle that archiving has left.
    fn first_unarchived(&self) -> Option<u64> {
        let shards = shards::find(self.directory, &[]).ok()?;
        Some(shards.first()?.first / TILE_WIDTH * TILE_WIDTH)
    }

    fn mismatch_error(&self) -> TileError {
        TileError::Differ {
            directory: self.directory.to_owned(),
            size: self.checkpoint.head().size,
        }
    }
}
