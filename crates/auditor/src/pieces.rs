//! Stores a growing file as pieces that are written once. A piece's name ends with its SHA-256.

use std::io::{self, ErrorKind, Write};
use std::ops::Range;
use std::path::Path;

use base::files::{self, FileVisibility, low_level};
use base::{Hash, sha256};
use serde::{Deserialize, Serialize};

/// A piece is held in memory.
const MAX_PIECE_LEN: u64 = 32 << 20;
const MAX_NAME_LEN: usize = 64;

/// Reads a range of the file that is being stored.
pub(crate) type ReadRange<'a> = &'a mut dyn FnMut(Range<u64>) -> io::Result<Vec<u8>>;

/// A file, as the list of its pieces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PiecedFile {
    /// Begins the name of each piece.
    name: String,
    /// The length and the hash of each piece.
    pieces: Vec<(u32, Hash)>,
}

/// One file in the directory of pieces.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    pub name: String,
    pub sha256: Hash,
    /// Its place in the whole file.
    pub(crate) range: Range<u64>,
}

impl PiecedFile {
    pub(crate) fn empty(name: String) -> Self {
        Self {
            name,
            pieces: Vec::new(),
        }
    }

    /// Writes the pieces of `bytes` that the directory `store` lacks.
    pub fn store(name: String, bytes: &[u8], store: &Path) -> io::Result<Self> {
        let mut file = Self::empty(name);
        file.extend(store, bytes.len() as u64, &mut |range| {
            Ok(bytes[range.start as usize..range.end as usize].to_vec())
        })?;
        Ok(file)
    }

    /// Whether each piece is a plain name in its directory, and fits into memory. A reader checks this first.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        is_plain_name(&self.name)
            && (self.pieces.iter()).all(|(len, _)| u64::from(*len) <= MAX_PIECE_LEN)
    }

    pub fn pieces(&self) -> impl Iterator<Item = Piece> {
        self.pieces.iter().scan(0, |offset, &(len, sha256)| {
            let start = *offset;
            *offset += u64::from(len);
            Some(Piece {
                name: format!("{}-{start:012}-{sha256}", self.name),
                sha256,
                range: start..*offset,
            })
        })
    }

    pub(crate) fn size(&self) -> u64 {
        self.pieces.iter().map(|(len, _)| u64::from(*len)).sum()
    }

    /// Reassembles the file, and checks each piece's hash.
    pub fn write_to(&self, store: &Path, out: &mut dyn Write) -> io::Result<()> {
        self.pieces()
            .try_for_each(|piece| out.write_all(&piece.read(store)?))
    }

    /// Forgets the last pieces, as far as the original no longer has their bytes. Returns whether there were any.
    pub(crate) fn drop_changed_tail(&mut self, size: u64, read: ReadRange<'_>) -> io::Result<bool> {
        let count = self.pieces.len();
        while let Some(last) = self.pieces().last()
            && (last.range.end > size || sha256(&read(last.range)?) != last.sha256)
        {
            self.pieces.pop();
        }
        Ok(self.pieces.len() < count)
    }

    /// Adds pieces up to `size`, and writes the earlier ones that `store` has lost again.
    pub(crate) fn extend(
        &mut self,
        store: &Path,
        size: u64,
        read: ReadRange<'_>,
    ) -> io::Result<()> {
        for piece in self.pieces() {
            if !store.join(&piece.name).try_exists()? {
                piece.write(store, &read(piece.range.clone())?)?;
            }
        }

        for start in (self.size()..size).step_by(MAX_PIECE_LEN as usize) {
            let bytes = read(start..size.min(start + MAX_PIECE_LEN))?;
            self.pieces.push((bytes.len() as u32, sha256(&bytes)));

            let piece = self.pieces().last().expect("one was just added");
            if !store.join(&piece.name).try_exists()? {
                piece.write(store, &bytes)?;
            }
        }
        Ok(())
    }
}

impl Piece {
    /// The piece's bytes, if they have its hash. The error names the file.
    pub fn read(&self, store: &Path) -> io::Result<Vec<u8>> {
        let path = store.join(&self.name);
        low_level::read_regular(&path, MAX_PIECE_LEN)
            .and_then(|bytes| self.check(&bytes).map(|()| bytes))
            .map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", path.display())))
    }

    fn write(&self, store: &Path, bytes: &[u8]) -> io::Result<()> {
        self.check(bytes)?;
        let path = store.join(&self.name);
        files::create(&path, bytes, FileVisibility::Secret).map_err(io::Error::other)?;

        // Nothing else reads a new piece before it is needed.
        #[cfg(target_os = "linux")]
        files::drop_page_cache(&path);
        (self.read(store).map(drop)).inspect_err(|_| drop(low_level::remove_if_exists(&path)))
    }

    fn check(&self, bytes: &[u8]) -> io::Result<()> {
        if sha256(bytes) != self.sha256 {
            let what = "its bytes are not those that were backed up";
            return Err(io::Error::new(ErrorKind::InvalidData, what));
        }
        Ok(())
    }
}

pub(crate) fn is_plain_name(name: &str) -> bool {
    (1..=MAX_NAME_LEN).contains(&name.len())
        && (name.bytes()).all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}
