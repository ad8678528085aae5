//! Derives tiles and entry bundles from the entries, in order and in bounded memory.
//!
//! The journal is the source of truth: existing files are compared with it and rewritten if they differ. So the next
//! start repairs a tile that a power cut left half written, and no tile needs an `fsync`.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use crate::files;
use crate::tile::{MAX_LEVEL, TILE_WIDTH, TileContent, TileId};
use crate::tile_check::partial_widths;
use crate::tile_reader::{TileError, TileReader};
use crate::tree::{MerkleTree, leaf_hash, subtree_hash};

/// The right edge of the tiles, and the folder they are written to.
#[derive(Debug)]
pub struct TileWriter {
    directory: PathBuf,
    size: u64,
    /// The hashes of the last tile of each level, fewer than 256 each.
    levels: Vec<Vec<[u8; 32]>>,
    /// The last bundle.
    bundle: Vec<u8>,
    /// Bundles that end before this entry are not written, because their shards were removed from the log.
    bundles_from: u64,
    /// How many files differed from the journal.
    pub(crate) corrected: u64,
    /// Whether the existing partial tiles have been checked.
    partials_checked: bool,
}

impl TileWriter {
    /// Starts at the first entry of the log in `directory`.
    pub fn new(directory: &Path) -> Self {
        Self {
            directory: directory.to_owned(),
            size: 0,
            levels: Vec::new(),
            bundle: Vec::new(),
            bundles_from: 0,
            corrected: 0,
            partials_checked: false,
        }
    }

    /// Skips the bundles that hold only entries before `first`.
    pub fn without_bundles_before(mut self, first: u64) -> Self {
        self.bundles_from = first;
        self
    }

    /// Resumes after the entries of `before`, whose tiles must exist. Checks their right edge against that tree.
    pub fn resume(directory: &Path, before: &MerkleTree) -> Result<Self, TileError> {
        let mut writer = Self::new(directory);
        let mut reader = TileReader::new(directory, before.size());
        reader.check(before)?;

        let mut hashes = before.size();
        for level in 0.. {
            if hashes == 0 {
                break;
            }
            writer.levels.push(reader.edge(level)?);
            hashes /= TILE_WIDTH;
        }

        let first = before.size() / TILE_WIDTH * TILE_WIDTH;
        for entry in reader.entries(first..before.size())? {
            writer.push_to_bundle(&entry);
        }

        writer.size = before.size();
        Ok(writer)
    }

    /// How many entries the tiles cover.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Adds the next entry and writes the tiles that it completes. Do not use the writer after an error.
    pub fn push(&mut self, entry: &[u8]) -> io::Result<()> {
        self.push_to_bundle(entry);
        if (self.size + 1).is_multiple_of(TILE_WIDTH) {
            let bundle = std::mem::take(&mut self.bundle);
            if self.has_bundle(self.size / TILE_WIDTH) {
                self.write_full(TileContent::Entries, self.size / TILE_WIDTH, &bundle)?;
            }
        }
        self.push_hash(leaf_hash(entry))
    }

    /// Adds only the leaf hash of the next entry, whose whole bundle is not written.
    pub fn push_hash(&mut self, mut hash: [u8; 32]) -> io::Result<()> {
        let mut tile_index = self.size;
        self.size += 1;
        for level in 0.. {
            if level == self.levels.len() {
                self.levels.push(Vec::new());
            }
            self.levels[level].push(hash);
            if (self.levels[level].len() as u64) < TILE_WIDTH {
                break;
            }

            let full = std::mem::take(&mut self.levels[level]);
            tile_index /= TILE_WIDTH;
            self.write_full(
                TileContent::Hashes(level as u8),
                tile_index,
                full.as_flattened(),
            )?;
            hash = subtree_hash(&full);
        }
        Ok(())
    }

    /// Writes the partial tiles of the latest checkpoint. Its `size` must not exceed the entries covered so far. The
    /// first call also repairs existing partial tiles.
    pub fn finish(&mut self, size: u64) -> io::Result<()> {
        if !std::mem::replace(&mut self.partials_checked, true) {
            self.fix_all_partials()?;
        }
        self.write_partials(size)?;
        self.remove_old_bundles(size)
    }

    /// Removes the partial bundles that this one supersedes, because one per checkpoint would fill the disk. Keeps the
    /// previous one, which somebody may be reading.
    fn remove_old_bundles(&self, size: u64) -> io::Result<()> {
        let index = size / TILE_WIDTH;
        let width = size % TILE_WIDTH;
        let full = TileId {
            content: TileContent::Entries,
            index,
            width: TILE_WIDTH,
        };
        let mut old =
            partial_widths(&self.directory.join(full.partials_dir())).map_err(io::Error::other)?;
        old.retain(|found| *found < width);
        old.sort_unstable();
        old.pop();

        for width in old {
            fs::remove_file(self.directory.join(TileId { width, ..full }.path()))?;
        }
        Ok(())
    }

    /// Writes the partial tiles for a checkpoint of `size` entries. A tile that is full by now needs none.
    pub fn write_partials(&mut self, size: u64) -> io::Result<()> {
        let mut hashes = size;
        let mut known = self.size;
        for level in 0..self.levels.len() {
            let index = hashes / TILE_WIDTH;
            let width = hashes % TILE_WIDTH;
            (hashes, known) = (index, known / TILE_WIDTH);
            if width == 0 || index < known {
                continue;
            }

            let content = TileContent::Hashes(level as u8);
            let tile = TileId {
                content,
                index,
                width,
            };
            let hashes = &self.levels[level][..width as usize];
            self.corrected += write_tile(&self.directory, tile, hashes.as_flattened())?;

            if level == 0 && self.has_bundle(index) {
                let content = TileContent::Entries;
                let entries =
                    first_entries(&self.bundle, width).expect("as many as there are hashes");
                self.corrected += write_tile(&self.directory, TileId { content, ..tile }, entries)?;
            }
        }
        Ok(())
    }

    /// Compares the partial tiles of earlier checkpoints with the entries. Removes larger ones that have no checkpoint,
    /// because the log may continue with different entries.
    fn fix_all_partials(&mut self) -> io::Result<()> {
        let mut hashes = self.size;
        for level in 0..=MAX_LEVEL {
            hashes /= TILE_WIDTH;
            let edge = self.levels.get(usize::from(level));
            let edge = edge.map_or([].as_slice(), |edge| edge.as_flattened());
            let begins = |width| edge.get(..32 * width as usize);
            self.corrected +=
                fix_partials(&self.directory, TileContent::Hashes(level), hashes, begins)?;
        }

        let begins = |width| first_entries(&self.bundle, width);
        self.corrected += fix_partials(
            &self.directory,
            TileContent::Entries,
            self.size / TILE_WIDTH,
            begins,
        )?;
        Ok(())
    }

    fn has_bundle(&self, index: u64) -> bool {
        (index + 1) * TILE_WIDTH > self.bundles_from
    }

    fn push_to_bundle(&mut self, entry: &[u8]) {
        let length = u16::try_from(entry.len()).expect("an entry is at most 65,535 bytes");
        self.bundle.extend_from_slice(&length.to_be_bytes());
        self.bundle.extend_from_slice(entry);
    }

    /// Writes a full tile, which makes its partial tiles obsolete.
    fn write_full(&mut self, content: TileContent, index: u64, bytes: &[u8]) -> io::Result<()> {
        let width = TILE_WIDTH;
        let tile = TileId {
            content,
            index,
            width,
        };
        self.corrected += write_tile(&self.directory, tile, bytes)?;

        match fs::remove_dir_all(self.directory.join(tile.partials_dir())) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }
}

/// Ensures that each existing partial tile holds the bytes that `begins` gives for its width, and that none is wider
/// than the known data. Returns how many were wrong.
fn fix_partials<'a>(
    directory: &Path,
    content: TileContent,
    index: u64,
    begins: impl Fn(u64) -> Option<&'a [u8]>,
) -> io::Result<u64> {
    let mut differed = 0;
    let width = TILE_WIDTH;
    let full = TileId {
        content,
        index,
        width,
    };

    for width in partial_widths(&directory.join(full.partials_dir())).map_err(io::Error::other)? {
        let tile = TileId { width, ..full };
        match begins(width) {
            Some(bytes) => differed += write_tile(directory, tile, bytes)?,
            None => {
                tracing::warn!(%tile, "removing a tile that extends past the signed entries");
                fs::remove_file(directory.join(tile.path()))?;
                differed += 1;
            }
        }
    }
    Ok(differed)
}

/// The first `count` entries of a bundle, or `None` if it has fewer.
fn first_entries(bundle: &[u8], count: u64) -> Option<&[u8]> {
    let mut rest = bundle;
    for _ in 0..count {
        let (length, after) = rest.split_first_chunk()?;
        rest = after.get(u16::from_be_bytes(*length).into()..)?;
    }
    Some(&bundle[..bundle.len() - rest.len()])
}

/// Ensures that a tile's file holds these bytes. Returns 1 if it held different bytes, otherwise 0.
fn write_tile(directory: &Path, tile: TileId, bytes: &[u8]) -> io::Result<u64> {
    let path = directory.join(tile.path());
    let differed = match fs::read(&path) {
        Ok(found) if found == bytes => return Ok(0),
        Ok(_) => {
            tracing::warn!(%tile, "rewriting a tile that does not match the journal");
            1
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
        Err(error) => return Err(error),
    };

    let folder = path.parent().expect("a tile lies in a folder");
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(folder)?;
    files::replace(&path, bytes)?;
    Ok(differed)
}
