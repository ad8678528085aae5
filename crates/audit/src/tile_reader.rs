//! Reads hashes and entries from tiles. A proof takes O(log n) files, each read once.
//!
//! Tiles are untrusted: the caller must compare the resulting root with a signed one.

use std::collections::HashMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use base::files::low_level;
use base::plural::pluralise;

use crate::files;
use crate::tile::{MAX_TILE_BYTES, TILE_WIDTH, TileContent, TileId};
use crate::tile_check::{MAX_LOOKUPS, partial_widths};
use crate::tree::{MerkleTree, leaf_hash, node_hash, subtree_hash};

/// The tiles of a tree of a certain size.
#[derive(Debug)]
pub struct TileReader {
    directory: PathBuf,
    size: u64,
    cache: HashMap<TileId, Vec<[u8; 32]>>,
}

/// A tile cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TileError {
    #[error("the tile {} is missing", path.display())]
    Missing { path: PathBuf },
    #[error("cannot read the tile {}", path.display())]
    Io {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// The tile or one of its entries has the wrong length.
    #[error("the tile {} is damaged", path.display())]
    Damaged { path: PathBuf },
    /// An entry in a bundle does not match its hash in the tile.
    #[error("entry {index} in {} does not match its hash in the tree", path.display())]
    Entry { index: u64, path: PathBuf },
    /// A file does not match the journal's entries.
    #[error("the tile {} does not match the log's entries", path.display())]
    Wrong {
        path: PathBuf,
        /// The range that contains the tile's first mismatch: one entry, or all that one hash covers. Empty if the file
        /// is not a tile at all.
        other: Range<u64>,
    },
    #[error(
        "{} is not a valid tile for a log of {}",
        files::printable_path(path),
        pluralise(size, "entry")
    )]
    Stray { path: PathBuf, size: u64 },
    /// The tiles do not match the known tree.
    #[error(
        "the tiles in {} do not match the first {}",
        directory.display(),
        pluralise(size, "entry")
    )]
    Differ { directory: PathBuf, size: u64 },
}

impl TileError {
    /// The file, or the log's directory.
    pub fn path(&self) -> &Path {
        match self {
            Self::Missing { path }
            | Self::Io { path, .. }
            | Self::Damaged { path }
            | Self::Entry { path, .. }
            | Self::Wrong { path, .. }
            | Self::Stray { path, .. } => path,
            Self::Differ { directory, .. } => directory,
        }
    }
}

impl TileReader {
    /// The tiles in the log's directory, for a tree of `size` entries.
    pub fn new(directory: &Path, size: u64) -> Self {
        Self {
            directory: directory.to_owned(),
            size,
            cache: HashMap::new(),
        }
    }

    /// Compares the tiles with a tree of this reader's size.
    pub fn check(&mut self, tree: &MerkleTree) -> Result<(), TileError> {
        if self.tree()? != *tree {
            return Err(TileError::Differ {
                directory: self.directory.clone(),
                size: self.size,
            });
        }
        Ok(())
    }

    /// The tree of this reader's size, as the tiles have it.
    pub fn tree(&mut self) -> Result<MerkleTree, TileError> {
        let mut peaks = Vec::new();
        let mut at = 0;
        while at < self.size {
            let height = (self.size - at).ilog2();
            peaks.push(self.node(height, at >> height)?);
            at += 1 << height;
        }
        Ok(MerkleTree::resume(self.size, peaks).expect("one peak for each set bit of the size"))
    }

    /// The leaf hash of an entry.
    pub fn leaf(&mut self, index: u64) -> Result<[u8; 32], TileError> {
        // Leaves are read in order, so keep only one tile in memory.
        if index.is_multiple_of(TILE_WIDTH) {
            self.cache.clear();
        }
        self.node(0, index)
    }

    /// The file that holds an entry's leaf hash.
    pub fn leaf_path(&self, index: u64) -> Result<PathBuf, TileError> {
        let tile = self.tile(TileContent::Hashes(0), index / TILE_WIDTH);
        self.file(tile).map(|file| file.path)
    }

    /// The root over the entries from `from` up to `to`, which must form an RFC 6962 subtree.
    pub fn root(&mut self, from: u64, to: u64) -> Result<[u8; 32], TileError> {
        let count = to - from;
        if count.is_power_of_two() {
            let height = count.ilog2();
            return self.node(height, from >> height);
        }
        let split = from + split_point(count);
        Ok(node_hash(&self.root(from, split)?, &self.root(split, to)?))
    }

    /// The root of the perfect subtree over `2^height` entries that begins with entry `index * 2^height`.
    fn node(&mut self, height: u32, index: u64) -> Result<[u8; 32], TileError> {
        let level = height / 8;
        let above = height % 8;
        let first = index << above;
        let tile = self.tile(TileContent::Hashes(level as u8), first / TILE_WIDTH);
        let from = (first % TILE_WIDTH) as usize;
        let hashes = self.hashes(tile)?;
        Ok(subtree_hash(&hashes[from..from + (1 << above)]))
    }

    /// The hashes of the last tile of a level, if it is a partial one.
    pub(crate) fn edge(&mut self, level: u8) -> Result<Vec<[u8; 32]>, TileError> {
        let hashes = self.size / TILE_WIDTH.pow(level.into());
        match hashes % TILE_WIDTH {
            0 => Ok(Vec::new()),
            _ => {
                let tile = self.tile(TileContent::Hashes(level), hashes / TILE_WIDTH);
                self.hashes(tile).map(<[_]>::to_vec)
            }
        }
    }

    /// Reads an entry from its bundle and checks it against its hash in the tree.
    pub fn entry(&mut self, index: u64) -> Result<Vec<u8>, TileError> {
        Ok(self.entries(index..index + 1)?.remove(0))
    }

    /// Like [`TileReader::entry`], for entries of one bundle, which it reads once.
    pub fn entries(&mut self, range: Range<u64>) -> Result<Vec<Vec<u8>>, TileError> {
        if range.is_empty() {
            return Ok(Vec::new());
        }
        let (path, bytes) = self.bundle(range.start)?;
        let mut stored = bundle_entries(&bytes).skip((range.start % TILE_WIDTH) as usize);

        let mut entries = Vec::new();
        for index in range {
            let Some(Some(entry)) = stored.next() else {
                return Err(TileError::Damaged { path });
            };
            if leaf_hash(entry) != self.root(index, index + 1)? {
                return Err(TileError::Entry { index, path });
            }
            entries.push(entry.to_vec());
        }
        Ok(entries)
    }

    /// The file of the bundle that holds an entry, and its unchecked bytes.
    pub fn bundle(&self, index: u64) -> Result<(PathBuf, Vec<u8>), TileError> {
        let TileFile { path, bytes, .. } =
            self.file(self.tile(TileContent::Entries, index / TILE_WIDTH))?;
        Ok((path, bytes))
    }

    fn tile(&self, content: TileContent, index: u64) -> TileId {
        let hashes = match content {
            TileContent::Hashes(level) => self.size / TILE_WIDTH.pow(level.into()),
            TileContent::Entries => self.size,
        };
        let width = (hashes - index * TILE_WIDTH).min(TILE_WIDTH);
        TileId {
            content,
            index,
            width,
        }
    }

    /// A tile's hashes, cut to its width if they come from a wider tile.
    fn hashes(&mut self, tile: TileId) -> Result<&[[u8; 32]], TileError> {
        if !self.cache.contains_key(&tile) {
            let TileFile { width, path, bytes } = self.file(tile)?;
            let (hashes, rest) = bytes.as_chunks();
            if hashes.len() as u64 != width || !rest.is_empty() {
                return Err(TileError::Damaged { path });
            }
            let hashes = hashes[..tile.width as usize].to_vec();
            self.cache.insert(tile, hashes);
        }
        Ok(&self.cache[&tile])
    }

    /// Opens a tile's file, or else the next wider one. Rebuilt tiles have only the widths of the current size, and a
    /// full tile replaces all partial ones.
    fn file(&self, tile: TileId) -> Result<TileFile, TileError> {
        for _ in 0..MAX_LOOKUPS {
            let mut wider = partial_widths(&self.directory.join(tile.partials_dir()))?;
            wider.retain(|width| *width > tile.width);
            wider.sort_unstable();
            for width in [tile.width].into_iter().chain(wider).chain([TILE_WIDTH]) {
                if let Some(file) = self.read(TileId { width, ..tile })? {
                    return Ok(file);
                }
            }
        }

        Err(TileError::Missing {
            path: self.directory.join(tile.path()),
        })
    }

    /// Reads exactly this tile's file, or returns `None` if it does not exist.
    fn read(&self, tile: TileId) -> Result<Option<TileFile>, TileError> {
        let path = self.directory.join(tile.path());
        match low_level::read_regular(&path, MAX_TILE_BYTES) {
            Ok(bytes) => Ok(Some(TileFile {
                width: tile.width,
                path,
                bytes,
            })),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(source) => Err(TileError::Io { path, source }),
        }
    }
}

/// A tile's file, as read from disk.
struct TileFile {
    /// How many hashes or entries the file holds.
    width: u64,
    path: PathBuf,
    bytes: Vec<u8>,
}

/// The entries of a bundle. The last item is `None` if the bundle ends in the middle of an entry.
pub fn bundle_entries(bundle: &[u8]) -> impl Iterator<Item = Option<&[u8]>> {
    let mut rest = bundle;
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }

        let taken = rest
            .split_first_chunk()
            .and_then(|(length, after)| after.split_at_checked(u16::from_be_bytes(*length).into()));
        let (entry, after) =
            taken.map_or((None, [].as_slice()), |(entry, after)| (Some(entry), after));
        rest = after;
        Some(entry)
    })
}

/// Where RFC 6962 splits a tree of `count` entries, 2 or more: the largest power of two below it.
pub fn split_point(count: u64) -> u64 {
    1 << (count - 1).ilog2()
}
