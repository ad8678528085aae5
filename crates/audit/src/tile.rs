//! File names from c2sp.org/tlog-tiles: which file holds which hashes or entries.
//!
//! `tile/<L>/<N>` holds 256 hashes of level `L`, each covering `256^L` entries. `tile/entries/<N>` holds the entries
//! whose leaf hashes are in `tile/0/<N>`. A file with the suffix `.p/<W>` holds only the first `W`.

use std::fmt;
use std::ops::Range;
use std::path::{Path, PathBuf};

use crate::MAX_ENTRY_BYTES;

/// The number of hashes in a full tile, and of entries in a full bundle.
pub const TILE_WIDTH: u64 = 256;

/// The maximum size of a tile or bundle: a full bundle of the longest entries, each with its length prefix.
pub(crate) const MAX_TILE_BYTES: u64 = TILE_WIDTH * (2 + MAX_ENTRY_BYTES as u64);

/// The folder of all tiles in the log's directory.
pub const TILES: &str = "tile";

/// What a tile holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TileContent {
    /// Hashes of this level, 0 to 7: level 7 covers more entries than there can be.
    Hashes(u8),
    /// Entries, each prefixed with its 16-bit big-endian length.
    Entries,
}

/// One file of the tree: a tile or an entry bundle.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TileId {
    pub content: TileContent,
    /// The tile's index within its level.
    pub index: u64,
    /// How many hashes or entries it holds, 1 to 256.
    pub width: u64,
}

/// The highest level that is read.
pub(crate) const MAX_LEVEL: u8 = 7;

impl TileId {
    /// The full tile, 256 wide, that begins with `self`.
    fn full(self) -> Self {
        Self {
            width: TILE_WIDTH,
            ..self
        }
    }

    /// The entries covered by this tile's hash or entry number `at`.
    pub fn covers(self, at: u64) -> Range<u64> {
        let before = Self { width: at, ..self }.min_log_size();
        before..Self {
            width: at + 1,
            ..self
        }
        .min_log_size()
    }

    /// How many entries a log needs for this tile to exist.
    pub fn min_log_size(self) -> u64 {
        let level = match self.content {
            TileContent::Hashes(level) => level,
            TileContent::Entries => 0,
        };
        let hashes = self
            .index
            .saturating_mul(TILE_WIDTH)
            .saturating_add(self.width);
        hashes.saturating_mul(TILE_WIDTH.saturating_pow(level.into()))
    }

    /// The folder of its partial tiles, relative to the log's directory.
    pub fn partials_dir(self) -> PathBuf {
        format!("{}.p", self.full()).into()
    }

    /// The tile's path, relative to the log's directory.
    pub fn path(self) -> PathBuf {
        self.to_string().into()
    }

    /// The tile at a path relative to the log's directory, or `None` if no tile has that path.
    pub fn from_path(path: &Path) -> Option<Self> {
        let text = path.to_str()?;
        let (content, rest) = text
            .strip_prefix(TILES)?
            .strip_prefix('/')?
            .split_once('/')?;
        let content = match content {
            "entries" => TileContent::Entries,
            level => TileContent::Hashes(level.parse().ok().filter(|level| *level <= MAX_LEVEL)?),
        };

        let (index, width) = match rest.split_once(".p/") {
            Some((index, width)) => (index, width.parse().ok()?),
            None => (rest, TILE_WIDTH),
        };
        let index = index.replace(['/', 'x'], "").parse().ok()?;

        let tile = Self {
            content,
            index,
            width,
        };
        // Each tile has exactly one name. This catches whatever the lenient parsing above let through.
        (tile.to_string() == text && (1..=TILE_WIDTH).contains(&width)).then_some(tile)
    }
}

impl fmt::Display for TileId {
    /// The path relative to the log's directory, such as `tile/0/x001/234.p/5`.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.content {
            TileContent::Hashes(level) => write!(formatter, "{TILES}/{level}")?,
            TileContent::Entries => write!(formatter, "{TILES}/entries")?,
        }

        let digits = self.index.to_string();
        let digits = format!(
            "{digits:0>width$}",
            width = digits.len().next_multiple_of(3)
        );
        for at in (0..digits.len()).step_by(3) {
            let x = if at + 3 < digits.len() { "x" } else { "" };
            write!(formatter, "/{x}{}", &digits[at..at + 3])?;
        }

        match self.width {
            TILE_WIDTH => Ok(()),
            width => write!(formatter, ".p/{width}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hashes(level: u8, index: u64, width: u64) -> TileId {
        TileId {
            content: TileContent::Hashes(level),
            index,
            width,
        }
    }

    #[test]
    fn the_names_are_those_of_the_specification() {
        let bundle = |index, width| TileId {
            content: TileContent::Entries,
            index,
            width,
        };
        let named = [
            (hashes(0, 1_234_067, 256), "tile/0/x001/x234/067"),
            (hashes(0, 0, 256), "tile/0/000"),
            (hashes(0, 273, 112), "tile/0/273.p/112"),
            (hashes(1, 1, 17), "tile/1/001.p/17"),
            (hashes(2, 0, 1), "tile/2/000.p/1"),
            (bundle(1_000, 255), "tile/entries/x001/000.p/255"),
        ];
        for (tile, name) in named {
            assert_eq!(tile.to_string(), name);
            assert_eq!(TileId::from_path(Path::new(name)), Some(tile));
        }
        assert_eq!(
            hashes(0, 273, 112).partials_dir(),
            Path::new("tile/0/273.p")
        );
    }

    #[test]
    fn a_tile_has_no_other_name() {
        let wrong = [
            "tile",
            "tile/0",
            "tile/0/",
            "tile/0/0",
            "tile/0/00",
            "tile/0/0000",
            "tile/00/000",
            "tile/8/000",
            "tile/x/000",
            "tile/0/x000/001",
            "tile/0/001/002",
            "tile/0/x001",
            "tile/0/000.p",
            "tile/0/000.p/",
            "tile/0/000.p/0",
            "tile/0/000.p/01",
            "tile/0/000.p/256",
            "tile/0/000.p/257",
            "tile/0/000.new",
            "tile/0/+01",
            "tile/entry/000",
            "/tile/0/000",
            "tile/0/x001/x000",
            "tile/0/x18/446/744/073/709/551/616",
            "\u{442}ile/0/000",
        ];
        for name in wrong {
            assert_eq!(TileId::from_path(Path::new(name)), None, "{name}");
        }
    }

    #[test]
    fn a_tile_says_how_large_a_log_it_needs() {
        // The example of the specification: a tree of 70,000 entries.
        let of_70000 = [hashes(0, 273, 112), hashes(1, 1, 17), hashes(2, 0, 1)];
        assert_eq!(of_70000.map(TileId::min_log_size), [70_000, 69_888, 65_536]);
        assert_eq!(hashes(7, u64::MAX, 1).min_log_size(), u64::MAX);
    }
}
