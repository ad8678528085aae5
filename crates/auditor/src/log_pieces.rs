//! A log as a backup stores it: the bytes of its journals, once, in pieces. Tiles are derived when it is unpacked.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use audit::files::{CHECKPOINT, JOURNAL};
use audit::journal_reader::JournalItem;
use audit::note::MAX_NOTE_BYTES;
use audit::shards::{self, LogReader, LogShard, shard_directory};
use audit::tile::TILE_WIDTH;
use audit::tile_reader::TileReader;
use audit::tile_writer::TileWriter;
use audit::{Checkpoint, Timestamp, VerifierKey};
use base::files::low_level::{self, NewFileOwner};
use serde::{Deserialize, Serialize};

use crate::archive::remove_shards;
use crate::pieces::{Piece, PiecedFile, is_plain_name};
use crate::{ArchiveError, LogVerifyError, LogVerifyOptions, verify};

const HASH_LEN: u64 = 32;

/// The pieces of one log, from its first backup on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LogPieces {
    /// Tells this log from the D-TA's others, and begins the names of its pieces.
    pub name: String,
    /// The text of `authority.vkey`.
    pub key: String,
    /// The first entry that the live log still had. The shards before it are the archive.
    begin: u64,
    /// The leaf hashes of the full tiles before `begin`. With them, a restore need not read the archive.
    hashes: PiecedFile,
    /// The entries between those tiles and `begin`, one a line.
    bundle: PiecedFile,
    /// By the index of their first entry.
    shards: BTreeMap<u64, ShardPieces>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ShardPieces {
    checkpoint: String,
    journal: PiecedFile,
}

/// Whether the log in `live` has all that the checkpoint `note` covers. If it has, the later entries are verified too.
///
/// # Errors
/// When the log cannot be read.
pub fn continues(live: &Path, key: &VerifierKey, note: &str) -> Result<bool, LogVerifyError> {
    // The HSM that signed the note may have been removed since.
    let Some(head) = Checkpoint::head_in(note) else {
        return Ok(false);
    };
    let options = LogVerifyOptions {
        from: Some((live.to_owned(), Checkpoint::remembered(head))),
        seeks_from_end: true,
        ..LogVerifyOptions::default()
    };
    match verify(live, key, options) {
        Err(error) if error.is_verdict() => Ok(false),
        outcome => outcome.map(|_| true),
    }
}

impl LogPieces {
    /// Verifies the new entries of the log in `live`, and writes them to `store`. If that log does not continue the
    /// `last` one, all of it is verified and written, under the name `new_name`.
    ///
    /// # Errors
    /// When the log does not verify, or a file cannot be read or written.
    pub fn capture(
        live: &Path,
        key: &VerifierKey,
        last: Option<&Self>,
        new_name: &str,
        store: &Path,
    ) -> Result<Self, ArchiveError> {
        let verify_all = || verify(live, key, LogVerifyOptions::default());
        let mut log = match last {
            Some(last) if continues(live, key, last.checkpoint())? => last.clone(),
            _ => verify_all().map(|_| Self::empty(new_name))?,
        };

        // The checkpoint is read before the journal, which therefore has all that it covers.
        let latest = read_note(live)?;
        let found = shards::find(live, &[]).map_err(LogVerifyError::from_path_error)?;
        let current = found.last().expect("a log has a journal").first;
        log.shards.retain(|first, _| *first <= current);

        for shard in &found {
            let checkpoint = match shard.first == current {
                true => latest.clone(),
                false => read_note(&shard.directory)?,
            };
            let stored = log.shards.entry(shard.first).or_insert(ShardPieces {
                checkpoint: String::new(),
                journal: PiecedFile::empty(format!("{}-{:012}", log.name, shard.first)),
            });

            let size = journal_size(shard)?;
            let read = &mut |range| read_range(&shard.file, range);
            let has_changed = stored.checkpoint != checkpoint || stored.journal.size() != size;
            // A crash can take an unsigned tail from the log. But damage must never take the place of a good piece.
            if has_changed
                && (stored.journal.drop_changed_tail(size, read)).map_err(ArchiveError::io(live))?
            {
                verify_all()?;
            }

            (stored.journal.extend(store, size, read)).map_err(ArchiveError::io(store))?;
            stored.checkpoint = checkpoint;
        }

        (log.capture_tiles(live, found[0].first, store)).map_err(ArchiveError::io(store))?;
        log.key = key.to_file();
        Ok(log)
    }

    fn empty(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            key: String::new(),
            begin: 0,
            hashes: PiecedFile::empty(format!("{name}-hashes")),
            bundle: PiecedFile::empty(format!("{name}-bundle")),
            shards: BTreeMap::new(),
        }
    }

    /// Stores what only the tiles know of the entries before `begin`.
    fn capture_tiles(&mut self, live: &Path, begin: u64, store: &Path) -> io::Result<()> {
        let mut tiles = TileReader::new(live, begin);
        let full = begin / TILE_WIDTH * TILE_WIDTH;
        let entries = tiles.entries(full..begin).map_err(io::Error::other)?;
        let name = format!("{}-bundle", self.name);
        self.bundle = PiecedFile::store(name, &entries.join(&b'\n'), store)?;

        let read = &mut |range: Range<u64>| {
            let mut bytes = Vec::new();
            for index in range.start / HASH_LEN..range.end / HASH_LEN {
                bytes.extend(tiles.leaf(index).map_err(io::Error::other)?);
            }
            Ok(bytes)
        };
        if begin < self.begin {
            self.hashes.drop_changed_tail(full * HASH_LEN, read)?;
        }
        self.begin = begin;
        self.hashes.extend(store, full * HASH_LEN, read)
    }

    /// Whether all names are plain. A reader checks this first.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        let journals = self.shards.values().map(|shard| &shard.journal);
        is_plain_name(&self.name)
            && (journals.chain([&self.hashes, &self.bundle])).all(PiecedFile::is_valid)
    }

    fn checkpoint(&self) -> &str {
        let last = self.shards.values().next_back();
        last.map_or("", |shard| &shard.checkpoint)
    }

    /// The pieces that [`Self::unpack`] needs.
    pub fn pieces(&self) -> impl Iterator<Item = Piece> {
        let journals = self.shards.range(self.begin..).map(|(_, it)| &it.journal);
        (journals.chain([&self.hashes, &self.bundle])).flat_map(PiecedFile::pieces)
    }

    /// The pieces of the shards that have left the live log. An operator may delete them.
    pub fn archived_pieces(&self) -> impl Iterator<Item = Piece> {
        (self.shards.range(..self.begin)).flat_map(|(_, shard)| shard.journal.pieces())
    }

    /// Writes the log as it was, with its tiles, into the new directory `to`. The caller verifies it.
    ///
    /// # Errors
    /// When a piece is missing or damaged, or a file cannot be written.
    pub fn unpack(&self, store: &Path, to: &Path) -> io::Result<()> {
        low_level::create_directory(to)?;
        let mut shards = self.shards.range(self.begin..);
        let (_, current) = shards.next_back().ok_or(ErrorKind::InvalidData)?;
        current.unpack(store, to)?;
        for (first, shard) in shards {
            shard.unpack(store, &shard_directory(to, *first))?;
        }

        let mut tiles = TileWriter::new(to).without_bundles_before(self.begin);
        for piece in self.hashes.pieces() {
            for hash in piece.read(store)?.as_chunks().0 {
                tiles.push_hash(*hash)?;
            }
        }
        let mut bundle = Vec::new();
        self.bundle.write_to(store, &mut bundle)?;
        for entry in bundle.split(|byte| *byte == b'\n') {
            if (1..=audit::MAX_ENTRY_BYTES).contains(&entry.len()) {
                tiles.push(entry)?;
            }
        }
        if tiles.size() != self.begin || !self.hashes.size().is_multiple_of(TILE_WIDTH * HASH_LEN) {
            return Err(ErrorKind::InvalidData.into());
        }

        let unreadable = |error| io::Error::other(LogVerifyError::from_path_error(error));
        let signed = Checkpoint::head_in(self.checkpoint()).map_or(0, |head| head.size);
        let found = shards::find(to, &[]).and_then(LogReader::from_shards);
        let mut reader = found.map_err(unreadable)?;
        while tiles.size() < signed
            && let JournalItem::Entry(entry) = reader.read_next().map_err(unreadable)?
        {
            // An authority resumes its tiles where a shard begins.
            if self.shards.contains_key(&entry.index) {
                tiles.write_partials(tiles.size())?;
            }
            tiles.push(entry.bytes)?;
        }
        tiles.finish(tiles.size())
    }

    /// Writes the archived shards into `to`, as [`archive`](crate::archive()) does. Returns the first index of each
    /// one that is left out, because a piece of it was deleted.
    ///
    /// # Errors
    /// When a piece is damaged, or a file cannot be written.
    pub fn unpack_archive(&self, store: &Path, to: &Path) -> io::Result<Vec<u64>> {
        let mut deleted = Vec::new();
        for (first, shard) in self.shards.range(..self.begin) {
            let directory = to.join(format!("{first:012}"));
            match shard.unpack(store, &directory) {
                Err(error) if error.kind() == ErrorKind::NotFound => {
                    low_level::remove_tree(&directory)?;
                    deleted.push(*first);
                }
                outcome => outcome?,
            }
        }
        Ok(deleted)
    }

    /// Removes the shards that were closed before `before` from the log in `live`, which this was just captured from.
    ///
    /// # Errors
    /// When the log does not verify, or a shard's pieces cannot be read back. That shard then stays.
    pub fn remove_stored_shards(
        &self,
        live: &Path,
        key: &VerifierKey,
        store: &Path,
        before: Timestamp,
    ) -> Result<(), ArchiveError> {
        let found = shards::find(live, &[]).map_err(LogVerifyError::from_path_error)?;
        let mut count = 0;
        for (shard, next) in found.iter().zip(&found[1..]) {
            let closed = next.first_time().map_err(LogVerifyError::from_path_error)?;
            let size = journal_size(shard)?;
            let stored = self.shards.get(&shard.first).map(|it| &it.journal);

            // Only a shard that has a successor here was captured with its closing checkpoint.
            let is_due = closed < before && self.shards.contains_key(&next.first);
            let Some(stored) = stored.filter(|it| is_due && it.size() == size) else {
                break;
            };
            (stored.write_to(store, &mut io::sink())).map_err(ArchiveError::io(store))?;
            count += 1;
        }
        remove_shards(live, key, &found[..=count])
    }
}

impl ShardPieces {
    fn unpack(&self, store: &Path, to: &Path) -> io::Result<()> {
        low_level::create_directories(to, NewFileOwner::Writer)?;
        let mut journal = low_level::create_private(&to.join(JOURNAL))?;
        self.journal.write_to(store, &mut journal)?;
        audit::files::replace(&to.join(CHECKPOINT), self.checkpoint.as_bytes())
    }
}

fn read_note(directory: &Path) -> Result<String, ArchiveError> {
    let path = directory.join(CHECKPOINT);
    low_level::read_regular(&path, MAX_NOTE_BYTES as u64)
        .and_then(|bytes| String::from_utf8(bytes).map_err(io::Error::other))
        .map_err(ArchiveError::io(&path))
}

fn journal_size(shard: &LogShard) -> Result<u64, ArchiveError> {
    let found = shard.file.metadata();
    Ok(found.map_err(ArchiveError::io(&shard.path()))?.len())
}

fn read_range(file: &File, range: Range<u64>) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; (range.end - range.start) as usize];
    file.read_exact_at(&mut bytes, range.start)?;
    Ok(bytes)
}
