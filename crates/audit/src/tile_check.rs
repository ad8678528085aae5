//! Compares every tile and entry bundle with the entries, in order and in bounded memory.

use std::fs;
use std::io;
use std::iter;
use std::path::{Path, PathBuf};

use base::files::low_level;

use crate::TileError;
use crate::tile::{MAX_TILE_BYTES, TILE_WIDTH, TILES, TileContent, TileId};

/// How many times to look for a tile. In a growing log, one file can replace another during the search.
pub(crate) const MAX_LOOKUPS: usize = 3;

/// Compares a log's tiles with its entries. It holds the expected right edge of the tiles.
#[derive(Debug)]
pub struct TileChecker {
    directory: PathBuf,
    /// The tiles for a log of this size must exist. Tiles for a larger log may exist too.
    signed: u64,
    /// The bundles of earlier entries may have been archived with their shards.
    bundles_from: u64,
    size: u64,
    levels: Vec<Vec<[u8; 32]>>,
    /// The last bundle, and where each of its entries ends. `None` if its first entries are unknown.
    bundle: Option<Vec<u8>>,
    ends: Vec<usize>,
    report: TileReport,
}

/// The report on a log's tiles when none is wrong.
#[derive(Debug, Default)]
pub struct TileReport {
    /// How many files were compared with the entries.
    pub checked: u64,
    /// The first missing tile that the authority can derive from the journals at startup.
    pub underived: Option<PathBuf>,
    /// The tile that implies the largest log, and that log's size.
    pub largest: Option<(PathBuf, u64)>,
    /// Files whose names are not tile names.
    pub strays: Vec<PathBuf>,
}

impl TileChecker {
    /// Starts at the first entry of the log in `directory`. Returns `None` if the log has no tiles.
    pub fn new(directory: &Path, signed: u64, bundles_from: u64) -> Option<Self> {
        directory.join(TILES).is_dir().then(|| Self {
            directory: directory.to_owned(),
            signed,
            bundles_from,
            size: 0,
            levels: Vec::new(),
            bundle: Some(Vec::new()),
            ends: Vec::new(),
            report: TileReport::default(),
        })
    }

    /// Adds the next leaf, with its entry if known, and checks the tiles that it completes. `whole` is what
    /// [`MerkleTree::push_leaf`](crate::tree::MerkleTree::push_leaf) returned for the leaf.
    pub fn push(
        &mut self,
        leaf: [u8; 32],
        entry: Option<&[u8]>,
        whole: &[[u8; 32]],
    ) -> Result<(), TileError> {
        let mut index = self.size;
        self.size += 1;

        self.add_to_bundle(entry);
        if self.size.is_multiple_of(TILE_WIDTH) {
            self.compare_bundle(index / TILE_WIDTH)?;
            self.bundle.get_or_insert_default().clear();
            self.ends.clear();
        }

        for (level, hash) in iter::once(&leaf).chain(whole).enumerate() {
            if level == self.levels.len() {
                self.levels.push(Vec::new());
            }
            self.levels[level].push(*hash);
            if (self.levels[level].len() as u64) < TILE_WIDTH {
                break;
            }

            let mut full = std::mem::take(&mut self.levels[level]);
            index /= TILE_WIDTH;
            self.compare(
                TileContent::Hashes(level as u8),
                index,
                &ExpectedTile::Hashes(&full),
            )?;
            full.clear();
            self.levels[level] = full;
        }
        Ok(())
    }

    /// Compares the final partial tiles, then checks for files that a log of `size` entries should not have. A log that
    /// has grown meanwhile has more files.
    pub fn finish(
        mut self,
        size: u64,
        has_grown: impl FnOnce() -> bool,
    ) -> Result<TileReport, TileError> {
        if !self.ends.is_empty() {
            self.compare_bundle(self.size / TILE_WIDTH)?;
        }

        let mut index = self.size;
        for level in 0..self.levels.len() {
            index /= TILE_WIDTH;
            let edge = std::mem::take(&mut self.levels[level]);
            if !edge.is_empty() {
                self.compare(
                    TileContent::Hashes(level as u8),
                    index,
                    &ExpectedTile::Hashes(&edge),
                )?;
            }
        }

        self.report.largest = find_largest_tile(&self.directory, &mut self.report.strays)?;
        match &self.report.largest {
            Some((path, needed)) if *needed > size && !has_grown() => Err(TileError::Stray {
                path: path.clone(),
                size,
            }),
            _ => Ok(self.report),
        }
    }

    fn add_to_bundle(&mut self, entry: Option<&[u8]>) {
        let (Some(bundle), Some(entry)) = (&mut self.bundle, entry) else {
            self.bundle = None;
            return self.ends.clear();
        };

        bundle.extend_from_slice(&(entry.len() as u16).to_be_bytes());
        bundle.extend_from_slice(entry);
        self.ends.push(bundle.len());
    }

    fn compare_bundle(&mut self, index: u64) -> Result<(), TileError> {
        let Some(bundle) = self.bundle.take() else {
            return Ok(());
        };
        let ends = std::mem::take(&mut self.ends);
        let compared = self.compare(
            TileContent::Entries,
            index,
            &ExpectedTile::Entries(&bundle, &ends),
        );
        (self.bundle, self.ends) = (Some(bundle), ends);
        compared
    }

    /// Compares a tile and its partial tiles with the known content.
    fn compare(
        &mut self,
        content: TileContent,
        index: u64,
        known: &ExpectedTile<'_>,
    ) -> Result<(), TileError> {
        let width = TILE_WIDTH;
        let full = TileId {
            content,
            index,
            width,
        };
        let needed = self.needed(full);
        let archived =
            content == TileContent::Entries && (index + 1) * TILE_WIDTH <= self.bundles_from;

        for _ in 0..MAX_LOOKUPS {
            if self.compare_files(full, needed, known)? || archived || needed.width == 0 {
                return Ok(());
            }
        }

        let path = self.directory.join(needed.path());
        if needed.min_log_size() <= self.bundles_from {
            return Err(TileError::Missing { path });
        }
        // The disk was full, or the log was copied while in use. The available journals are enough to derive the tile.
        self.report.underived.get_or_insert(path);
        Ok(())
    }

    /// Compares the full and partial tiles. Returns whether one of them covers `needed`.
    fn compare_files(
        &mut self,
        full: TileId,
        needed: TileId,
        known: &ExpectedTile<'_>,
    ) -> Result<bool, TileError> {
        let mut is_covered = self.compare_file(full, known)?;
        let mut widths = partial_widths(&self.directory.join(full.partials_dir()))?;
        widths.sort_unstable();
        for width in widths {
            // A tile wider than the known content replaced a narrower one when the log grew.
            if width <= known.count() || !is_covered {
                let found = self.compare_file(TileId { width, ..full }, known)?;
                is_covered |= found && width >= needed.width;
            }
        }
        Ok(is_covered)
    }

    /// The part of a tile that a log of the signed size has.
    fn needed(&self, full: TileId) -> TileId {
        let level = match full.content {
            TileContent::Hashes(level) => level,
            TileContent::Entries => 0,
        };
        let hashes = self.signed / TILE_WIDTH.pow(level.into());
        let width = hashes
            .saturating_sub(full.index * TILE_WIDTH)
            .min(TILE_WIDTH);
        TileId { width, ..full }
    }

    /// Returns whether the file exists. Fails if it does not match the known content.
    fn compare_file(&mut self, tile: TileId, known: &ExpectedTile<'_>) -> Result<bool, TileError> {
        let path = self.directory.join(tile.path());
        match low_level::read_regular(&path, MAX_TILE_BYTES) {
            Ok(found) if known.matches(&found, tile.width) => {
                self.report.checked += 1;
                Ok(true)
            }
            Ok(found) => {
                let other = known
                    .first_mismatch(&found)
                    .map_or(0..0, |at| tile.covers(at));
                Err(TileError::Wrong { path, other })
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            // Not a regular file, or too long to be a tile.
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::InvalidInput | io::ErrorKind::FileTooLarge
                ) =>
            {
                Err(TileError::Wrong { path, other: 0..0 })
            }
            Err(source) => Err(TileError::Io { path, source }),
        }
    }
}

/// The expected beginning of a tile.
enum ExpectedTile<'a> {
    Hashes(&'a [[u8; 32]]),
    /// A bundle, and where its entries end.
    Entries(&'a [u8], &'a [usize]),
}

impl ExpectedTile<'_> {
    fn count(&self) -> u64 {
        match self {
            Self::Hashes(hashes) => hashes.len() as u64,
            Self::Entries(_, ends) => ends.len() as u64,
        }
    }

    /// The position of the first hash or entry that differs in the file. `None` if the file only has too few or too
    /// many.
    fn first_mismatch(&self, found: &[u8]) -> Option<u64> {
        let (bytes, ends) = match self {
            Self::Hashes(hashes) => (hashes.as_flattened(), None),
            Self::Entries(bundle, ends) => (*bundle, Some(ends)),
        };

        let mut pairs = bytes.iter().zip(found);
        let at = pairs.position(|(known, found)| known != found)?;
        let number = ends.map_or(at / 32, |ends| ends.partition_point(|end| *end <= at));
        Some(number as u64)
    }

    /// Whether a file of this width can be right. One that is wider than what is known belongs to a log that has grown since.
    fn matches(&self, found: &[u8], width: u64) -> bool {
        let (bytes, end) = match self {
            Self::Hashes(hashes) => (hashes.as_flattened(), 32 * width as usize),
            Self::Entries(bundle, ends) => {
                let end = ends.get(width as usize - 1);
                (*bundle, end.copied().unwrap_or(bundle.len()))
            }
        };

        match width <= self.count() {
            true => *found == bytes[..end],
            false => found.starts_with(bytes),
        }
    }
}

/// The widths of the partial tiles in a folder.
pub(crate) fn partial_widths(folder: &Path) -> Result<Vec<u64>, TileError> {
    let width = |item: &FolderItem| {
        item.name
            .parse()
            .ok()
            .filter(|width| (1..TILE_WIDTH).contains(width))
    };
    Ok(list_folder(folder)?.iter().filter_map(width).collect())
}

/// The tile that needs the most entries, and that number. Adds files that are not tiles to `strays`.
fn find_largest_tile(
    directory: &Path,
    strays: &mut Vec<PathBuf>,
) -> Result<Option<(PathBuf, u64)>, TileError> {
    let mut folders = vec![directory.join(TILES)];
    let mut largest: Option<(PathBuf, u64)> = None;
    while let Some(folder) = folders.pop() {
        for item in list_folder(&folder)? {
            let path = folder.join(&item.name);
            if item.is_folder {
                folders.push(path);
                continue;
            }
            // A draft is still being written, or was left by a crash.
            if item.name.ends_with(".new") {
                continue;
            }

            let Some(tile) = path
                .strip_prefix(directory)
                .ok()
                .and_then(TileId::from_path)
            else {
                strays.push(path);
                continue;
            };
            let needed = tile.min_log_size();
            if largest.as_ref().is_none_or(|(_, most)| needed > *most) {
                largest = Some((path, needed));
            }
        }
    }

    Ok(largest)
}

struct FolderItem {
    name: String,
    is_folder: bool,
}

/// Lists a folder. A missing folder counts as empty.
fn list_folder(folder: &Path) -> Result<Vec<FolderItem>, TileError> {
    let failed = |source| TileError::Io {
        path: folder.to_owned(),
        source,
    };
    let listing = match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        listing => listing.map_err(failed)?,
    };

    let item = |item: io::Result<fs::DirEntry>| {
        let item = item?;
        Ok(FolderItem {
            name: item.file_name().to_string_lossy().into_owned(),
            is_folder: item.file_type()?.is_dir(),
        })
    };
    listing.map(item).collect::<io::Result<_>>().map_err(failed)
}
