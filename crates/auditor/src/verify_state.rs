//! The state of a verification: what it has read so far, and what that must match.
//!
//! If a tile and its entries disagree, either could be wrong. So verification remembers the first mismatch and reads
//! on. It blames the tile only if the entries prove to be the signed ones.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use base::files::low_level;

use crate::LogVerifyError;
use audit::entry_order::{EntryOrderChecker, EventPlacement};
use audit::files::CHECKPOINT;
use audit::journal_reader::BadEntryError;
use audit::note::MAX_NOTE_BYTES;
use audit::parallel_read::HashedEntry;
use audit::shards::{LogReader, LogShard, check_first_entry};
use audit::tile_check::{TileChecker, TileReport};
use audit::tile_reader::TileReader;
use audit::tree::MerkleTree;
use audit::{Checkpoint, TileError, TreeHead, VerifierKey};

/// A journal that is read from its first entry.
pub(crate) struct JournalToVerify {
    path: PathBuf,
    /// The tree that the journal continues.
    tree_before: MerkleTree,
    /// The previous shard's closing checkpoint, if available.
    closing: Option<PathBuf>,
}

impl JournalToVerify {
    /// The starts of the shards that begin at or after entry `begin`.
    pub(crate) fn from_shards(shards: &[LogShard], begin: u64) -> Vec<Self> {
        let mut closing = None;
        let start = |shard: &LogShard| Self {
            path: shard.path(),
            tree_before: shard.tree_before.clone(),
            closing: closing.replace(shard.directory.join(CHECKPOINT)),
        };
        let mut starts: Vec<Self> = shards.iter().map(start).collect();
        starts.retain(|start| start.tree_before.size() >= begin);
        starts
    }

    /// Checks the first entry of the journal that follows `tree`. That entry holds the note that closed the previous
    /// shard. Every later checkpoint authenticates the note, even if the key that signed it is gone. If the entry is
    /// not among the `covered` ones, the note's own signature must be valid.
    fn check(
        &self,
        key: &VerifierKey,
        leaf: &HashedEntry<'_>,
        tree: &MerkleTree,
        covered: u64,
    ) -> Result<(), LogVerifyError> {
        if self.tree_before != *tree {
            return Err(self.not_continued(key, tree));
        }

        let note =
            check_first_entry(leaf.entry.bytes, tree).map_err(|fault| leaf.bad_entry(fault))?;
        if let Some(note) = &note
            && covered < tree.size()
        {
            let refused = |source| LogVerifyError::Checkpoint {
                path: self.closing.clone().unwrap_or(self.path.clone()),
                source,
            };
            Checkpoint::open(note, key).map_err(refused)?;
        }

        let Some(path) = &self.closing else {
            return Ok(());
        };
        let found = low_level::read_regular(path, MAX_NOTE_BYTES as u64)
            .map_err(LogVerifyError::io(path))?;
        match note.is_none_or(|note| note.as_bytes() == found) {
            true => Ok(()),
            false => Err(LogVerifyError::Closing { path: path.clone() }),
        }
    }

    /// Blames the earlier entries, not this journal's header, if they do not match their shard's closing checkpoint.
    fn not_continued(&self, key: &VerifierKey, tree: &MerkleTree) -> LogVerifyError {
        let TreeHead { size, root: found } = tree.head();
        let closing = self.closing.as_ref().and_then(|path| {
            let head = Checkpoint::read(path, key).ok()?.head();
            (head.size == size && head.root != found).then_some((path, head.root))
        });

        match closing {
            Some((path, signed)) => LogVerifyError::Differs {
                path: path.clone(),
                size,
                found,
                signed,
            },
            None => LogVerifyError::NotContinued {
                path: self.path.clone(),
            },
        }
    }
}

/// The entries read so far, and what they must match.
pub(crate) struct VerificationState<'a> {
    checkpoints: &'a [(PathBuf, Checkpoint)],
    /// How many entries each checkpoint covers.
    sizes: BTreeSet<u64>,
    tree: MerkleTree,
    /// The tile check, until the first tile that does not match the entries.
    tiles: Option<TileChecker>,
    tile_error: Option<TileError>,
    starts: Vec<JournalToVerify>,
    entry_order: EntryOrderChecker,
}

impl<'a> VerificationState<'a> {
    pub(crate) fn new(
        checkpoints: &'a [(PathBuf, Checkpoint)],
        tiles: Option<TileChecker>,
        starts: Vec<JournalToVerify>,
    ) -> Self {
        let sizes = checkpoints
            .iter()
            .map(|(_, checkpoint)| checkpoint.head().size);
        Self {
            checkpoints,
            sizes: sizes.collect(),
            tree: MerkleTree::default(),
            tiles,
            tile_error: None,
            starts,
            entry_order: EntryOrderChecker::default(),
        }
    }

    /// How many entries were read or skipped.
    pub(crate) fn size(&self) -> u64 {
        self.tree.size()
    }

    /// How many entries the largest of the checkpoints covers.
    fn covered(&self) -> u64 {
        self.sizes.last().copied().unwrap_or_default()
    }

    /// Whether a tile did not match the entries.
    pub(crate) fn has_wrong_tile(&self) -> bool {
        self.tile_error.is_some()
    }

    /// Skips the entries before `begin` and takes their hashes from the tiles. Without tiles it uses what the shard
    /// claims about them. The first checkpoint then tests that claim.
    pub(crate) fn skip_to(
        &mut self,
        directory: &Path,
        begin: u64,
        reader: &LogReader,
    ) -> Result<(), LogVerifyError> {
        let before = reader.journal().tree_before();
        let is_here = before.size() == begin;

        if self.tiles.is_some() {
            let skipped = self.skip_by_tiles(directory, begin);
            if self.tree == *before || !is_here {
                return skipped;
            }

            // Trust the header for now, since a signature will test it. If the header is right, the tiles are wrong.
            let differ = || TileError::Differ {
                directory: directory.to_owned(),
                size: begin,
            };
            self.record_tile_error(match skipped {
                Err(LogVerifyError::Tile(fault)) => fault,
                _ => differ(),
            });
            self.tree = before.clone();
            return self.compare_checkpoints();
        }

        if begin == 0 {
            return Ok(());
        }
        if !is_here {
            let path = directory.join(audit::tile::TILES);
            return Err(TileError::Missing { path }.into());
        }

        let missed =
            |(_, checkpoint): &&(PathBuf, Checkpoint)| (1..begin).contains(&checkpoint.head().size);
        if let Some((path, checkpoint)) = self.checkpoints.iter().find(missed) {
            return Err(LogVerifyError::Unreachable {
                path: path.clone(),
                size: checkpoint.head().size,
                begin,
            });
        }

        self.tree = before.clone();
        self.compare_checkpoints()
    }

    /// Reads all hashes before it reports the first checkpoint that they contradict. That error counts only if the
    /// hashes prove to be the log's.
    fn skip_by_tiles(&mut self, directory: &Path, begin: u64) -> Result<(), LogVerifyError> {
        let mut hashes = TileReader::new(directory, begin);
        let mut outcome = Ok(());
        while self.tree.size() < begin {
            let leaf = hashes.leaf(self.tree.size())?;
            self.add(leaf, None);
            outcome = outcome.and(self.compare_checkpoints());
        }
        outcome
    }

    /// Processes the next journal entry.
    pub(crate) fn push(
        &mut self,
        key: &VerifierKey,
        leaf: &HashedEntry<'_>,
    ) -> Result<(), LogVerifyError> {
        let next = self
            .starts
            .partition_point(|start| start.tree_before.size() < leaf.entry.index);
        let start = self.starts.get(next);
        let start = start.filter(|start| start.tree_before.size() == leaf.entry.index);

        let begins = start.is_some() && leaf.entry.index > 0;
        self.entry_order
            .check_next(EventPlacement::from_event(leaf.entry.event), begins)
            .map_err(|fault| leaf.bad_entry(fault))?;

        if let Some(start) = start {
            if start.path != leaf.journal {
                return Err(LogVerifyError::CutShard {
                    path: leaf.journal.to_owned(),
                    found: leaf.entry.index + 1,
                    checkpoint: start.closing.clone().unwrap_or(start.path.clone()),
                    signed: leaf.entry.index,
                });
            }
            start.check(key, leaf, &self.tree, self.covered())?;
        }

        self.add(leaf.hash, Some(leaf.entry.bytes));
        self.compare_checkpoints()
    }

    fn add(&mut self, leaf: [u8; 32], entry: Option<&[u8]>) {
        let whole = self.tree.push_leaf(leaf);
        let checked = self
            .tiles
            .as_mut()
            .map(|tiles| tiles.push(leaf, entry, &whole));
        if let Some(Err(fault)) = checked {
            self.record_tile_error(fault);
        }
    }

    fn record_tile_error(&mut self, fault: TileError) {
        self.tile_error.get_or_insert(fault);
        self.tiles = None;
    }

    /// The final checks: nothing is missing, no tile is wrong, and no tile covers more entries than were read. Returns
    /// the report on the tiles, if there are any.
    pub(crate) fn finish(
        self,
        torn: Option<BadEntryError>,
        has_grown: impl FnOnce() -> bool,
    ) -> Result<Option<TileReport>, LogVerifyError> {
        let found = self.tree.size();
        for (path, checkpoint) in self.checkpoints {
            let signed = checkpoint.head().size;
            if signed > found {
                return Err(match torn {
                    Some(bad) => bad.into(),
                    None => LogVerifyError::Shorter {
                        path: path.clone(),
                        found,
                        signed,
                    },
                });
            }
        }

        if let Some(fault) = self.tile_error {
            return Err(fault.into());
        }
        let checked = self.tiles.map(|tiles| tiles.finish(found, has_grown));
        Ok(checked.transpose()?)
    }

    /// Compares the tree with every checkpoint of its current size.
    pub(crate) fn compare_checkpoints(&self) -> Result<(), LogVerifyError> {
        if !self.sizes.contains(&self.tree.size()) {
            return Ok(());
        }

        for (path, checkpoint) in self.checkpoints {
            let TreeHead { size, root: signed } = checkpoint.head();
            if size != self.tree.size() {
                continue;
            }
            let found = self.tree.head().root;
            if found != signed {
                return Err(LogVerifyError::Differs {
                    path: path.clone(),
                    size,
                    found,
                    signed,
                });
            }
        }

        Ok(())
    }
}
