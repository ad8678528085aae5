//! Reads hashes and entries from tiles. A proof takes O(log n) files, each read once.
//!
//! Tiles are untrusted: the caller must compare the resulting root with a signed one.

use std::collections::HashMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use base::files::raw;
use base::words::counted;

use crate::files;
use crate::tile::{Content, MAX_TILE_BYTES, Tile, WIDTH};
use crate::tile_check::{LOOKS, widths};
use crate::tree::{Tree, leaf_hash, node_hash, subtree_hash};

/// The tiles of a tree of a certain size.
#[derive(Debug)]
pub struct TileReader {
    directory: PathBuf,
    size: u64,
    known: HashMap<Tile, Vec<[u8; 32]>>,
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
        files::shown(path),
        counted(size, "entry")
    )]
    Stray { path: PathBuf, size: u64 },
    /// The tiles do not match the known tree.
    #[error(
        "the tiles in {} do not match the first {}",
        directory.display(),
        counted(size, "entry")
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
            known: HashMap::new(),
        }
    }

    /// Compares the tiles with a tree of this reader's size.
    pub fn check(&mut self, tree: &Tree) -> Result<(), TileError> {
        let mut at = 0;
        for peak in tree.peaks() {
            let height = (self.size - at).ilog2();
            if self.node(height, at >> height)? != *peak {
                return Err(TileError::Differ {
                    directory: self.directory.clone(),
                    size: self.size,
                });
            }
            at += 1 << height;
        }
        Ok(())
    }

    /// The leaf hash of an entry.
    pub fn leaf(&mut self, index: u64) -> Result<[u8; 32], TileError> {
        // Leaves are read in order, so keep only one tile in memory.
        if index.is_multiple_of(WIDTH) {
            self.known.clear();
        }
        self.node(0, index)
    }

    /// The file that holds an entry's leaf hash.
    pub fn leaf_path(&self, index: u64) -> Result<PathBuf, TileError> {
        let tile = self.tile(Content::Hashes(0), index / WIDTH);
        self.file(tile).map(|file| file.path)
    }

    /// The root over the entries from `from` up to `to`, which must form an RFC 6962 subtree.
    pub fn root(&mut self, from: u64, to: u64) -> Result<[u8; 32], TileError> {
        let count = to - from;
        if count.is_power_of_two() {
            let height = count.ilog2();
            return self.node(height, from >> height);
        }
        let split = from + split(count);
        Ok(node_hash(&self.root(from, split)?, &self.root(split, to)?))
    }

    /// The root of the perfect subtree over `2^height` entries that begins with entry `index * 2^height`.
    fn node(&mut self, height: u32, index: u64) -> Result<[u8; 32], TileError> {
        let level = height / 8;
        let above = height % 8;
        let first = index << above;
        let tile = self.tile(Content::Hashes(level as u8), first / WIDTH);
        let from = (first % WIDTH) as usize;
        let hashes = self.hashes(tile)?;
        Ok(subtree_hash(&hashes[from..from + (1 << above)]))
    }

    /// The hashes of the last tile of a level, if it is a partial one.
    pub(crate) fn edge(&mut self, level: u8) -> Result<Vec<[u8; 32]>, TileError> {
        let hashes = self.size / WIDTH.pow(level.into());
        match hashes % WIDTH {
            0 => Ok(Vec::new()),
            _ => {
                let tile = self.tile(Content::Hashes(level), hashes / WIDTH);
                self.hashes(tile).map(<[_]>::to_vec)
            }
        }
    }

    /// Reads an entry from its bundle and checks it against its hash in the tree.
    pub fn entry(&mut self, index: u64) -> Result<Vec<u8>, TileError> {
        let tile = self.tile(Content::Entries, index / WIDTH);
        let File { path, bytes, .. } = self.file(tile)?;
        let damaged = || TileError::Damaged { path: path.clone() };
        let at = usize::try_from(index % WIDTH).expect("a bundle has 256 entries");
        let entry = entries(&bytes).nth(at).flatten().ok_or_else(damaged)?;

        let leaf = self.root(index, index + 1)?;
        match leaf_hash(entry) == leaf {
            true => Ok(entry.to_vec()),
            false => Err(TileError::Entry { index, path }),
        }
    }

    /// The file of the bundle that holds an entry, and its unchecked bytes.
    pub fn bundle(&self, index: u64) -> Result<(PathBuf, Vec<u8>), TileError> {
        let File { path, bytes, .. } = self.file(self.tile(Content::Entries, index / WIDTH))?;
        Ok((path, bytes))
    }

    fn tile(&self, content: Content, index: u64) -> Tile {
        let hashes = match content {
            Content::Hashes(level) => self.size / WIDTH.pow(level.into()),
            Content::Entries => self.size,
        };
        let width = (hashes - index * WIDTH).min(WIDTH);
        Tile {
            content,
            index,
            width,
        }
    }

    /// A tile's hashes, cut to its width if they come from a wider tile.
    fn hashes(&mut self, tile: Tile) -> Result<&[[u8; 32]], TileError> {
        if !self.known.contains_key(&tile) {
            let File { width, path, bytes } = self.file(tile)?;
            let (hashes, rest) = bytes.as_chunks();
            if hashes.len() as u64 != width || !rest.is_empty() {
                return Err(TileError::Damaged { path });
            }
            let hashes = hashes[..tile.width as usize].to_vec();
            self.known.insert(tile, hashes);
        }
        Ok(&self.known[&tile])
    }

    /// Opens a tile's file, or else the next wider one. Rebuilt tiles have only the widths of the current size, and a
    /// full tile replaces all partial ones.
    fn file(&self, tile: Tile) -> Result<File, TileError> {
        for _ in 0..LOOKS {
            let mut wider = widths(&self.directory.join(tile.partials()))?;
            wider.retain(|width| *width > tile.width);
            wider.sort_unstable();
            for width in [tile.width].into_iter().chain(wider).chain([WIDTH]) {
                if let Some(file) = self.read(Tile { width, ..tile })? {
                    return Ok(file);
                }
            }
        }

        Err(TileError::Missing {
            path: self.directory.join(tile.path()),
        })
    }

    /// Reads exactly this tile's file, or returns `None` if it does not exist.
    fn read(&self, tile: Tile) -> Result<Option<File>, TileError> {
        let path = self.directory.join(tile.path());
        match raw::read_regular(&path, MAX_TILE_BYTES) {
            Ok(bytes) => Ok(Some(File {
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
struct File {
    /// How many hashes or entries the file holds.
    width: u64,
    path: PathBuf,
    bytes: Vec<u8>,
}

/// The entries of a bundle. The last item is `None` if the bundle ends in the middle of an entry.
pub fn entries(bundle: &[u8]) -> impl Iterator<Item = Option<&[u8]>> {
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
pub fn split(count: u64) -> u64 {
    1 << (count - 1).ilog2()
}
