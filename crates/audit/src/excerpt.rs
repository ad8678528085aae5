//! Reads a running log for the public API: consistency proofs, and ranges of entries.
//!
//! Both read only tiles, so they never wait for the writer. Tiles are derived files that anybody with the disk can change,
//! so nothing is handed out that does not lead to the checkpoint's root.

use std::ops::{ControlFlow, Range};
use std::path::Path;

use crate::entry::decode_next;
use crate::shape::Shapes;
use crate::tile::WIDTH;
use crate::tile_reader::{TileError, TileReader, entries};
use crate::tree::leaf_hash;
use crate::{Checkpoint, Entry, Hash, Log, TreeHead, merkle, shards};

/// A log as it was at one checkpoint.
#[derive(Debug)]
pub struct Excerpt<'a> {
    directory: &'a Path,
    checkpoint: Checkpoint,
    tiles: TileReader,
}

/// How far [`Excerpt::read`] has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Read {
    /// The entries before this index were visited.
    Until(u64),
    /// The entries before this index have left the log with their shard.
    Gap(u64),
}

impl Log {
    /// The log at its latest checkpoint.
    pub fn excerpt(&self) -> Excerpt<'_> {
        let checkpoint = self.last_checkpoint();
        Excerpt {
            directory: &self.directory,
            tiles: TileReader::new(&self.directory, checkpoint.head().size),
            checkpoint,
        }
    }
}

impl Excerpt<'_> {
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
            0 => TreeHead::of_nothing().root,
            _ => self.tiles.root(0, size)?.into(),
        };

        let hashes = merkle::consistency(&mut self.tiles, size, head.size)?;
        match head.extends(TreeHead { size, root }, &hashes) {
            true => Ok(Some((root, hashes))),
            false => Err(self.differs()),
        }
    }

    /// Visits the entries of `range` that the checkpoint covers, until `visit` breaks after one of them. Starts no
    /// further bundle after `max_bytes` have been read.
    pub fn read(
        &mut self,
        range: Range<u64>,
        most_bytes: usize,
        mut visit: impl FnMut(&Entry<'_>) -> ControlFlow<()>,
    ) -> Result<Read, TileError> {
        let head = self.checkpoint.head();
        let mut next = range.start;
        let end = range.end.min(head.size);
        let mut shapes = Shapes::default();
        let mut bytes_read = 0;

        while next < end && bytes_read < most_bytes {
            let (path, bundle) = match self.tiles.bundle(next) {
                Err(missing @ TileError::Missing { .. }) if next == range.start => {
                    let kept = self.first_kept().filter(|kept| *kept > next);
                    return kept.map(|kept| Read::Gap(kept.min(end))).ok_or(missing);
                }
                bundle => bundle?,
            };
            bytes_read += bundle.len();

            // One leaf's proof is built from all the other hashes in its tile, so it authenticates them too.
            let leaf = self.tiles.leaf(next)?;
            let first = next / WIDTH * WIDTH;
            let proof = merkle::inclusion(&mut self.tiles, next, head.size)?;
            if merkle::root_of_inclusion(leaf, next, head.size, &proof) != Some(head.root) {
                return Err(self.differs());
            }

            let mut all = entries(&bundle).skip((next - first) as usize);
            while next < end.min(first + WIDTH) {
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
                if visit(&entry.at(0)).is_break() {
                    return Ok(Read::Until(next));
                }
            }
        }

        Ok(Read::Until(next))
    }

    /// The first entry of the first bundle that archiving has left.
    fn first_kept(&self) -> Option<u64> {
        let shards = shards::find(self.directory, &[]).ok()?;
        Some(shards.first()?.first / WIDTH * WIDTH)
    }

    fn differs(&self) -> TileError {
        TileError::Differ {
            directory: self.directory.to_owned(),
            size: self.checkpoint.head().size,
        }
    }
}
