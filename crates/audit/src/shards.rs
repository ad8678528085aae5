//! The journals of one log: the closed shards, oldest first, and the current one.
//!
//! `shards/<first index, 12 digits>/` holds a `journal` and its closing `checkpoint`. It can be moved away and verified
//! on its own. The directory's name must be its journal's first index, or there could be two different copies of one
//! shard.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use base::files::low_level;

use crate::checkpoint::unchecked_head;
use crate::entry_trust::JournalPrescan;
use crate::files::{self, JOURNAL};
use crate::journal_reader::{JournalItem, JournalReadError, JournalReader, RecordBlock};
use crate::tree::MerkleTree;
use crate::{AuditEvent, JournalRecordError, Timestamp, entry, journal_format};

/// The folder of the closed shards in the log's directory.
pub const SHARDS: &str = "shards";

/// One of a log's journals, opened, with the facts from its header.
#[derive(Debug)]
pub struct LogShard {
    /// The index of the shard's first entry.
    pub first: u64,
    /// The tree over the entries before this shard.
    pub tree_before: MerkleTree,
    /// The log that the shard claims to belong to.
    pub origin: String,
    /// The directory that holds the journal and its checkpoint.
    pub directory: PathBuf,
    pub file: File,
}

/// A read error, with the journal's path.
pub type ShardReadError = (PathBuf, JournalReadError);

impl LogShard {
    pub fn open(directory: &Path) -> Result<Self, ShardReadError> {
        let path = directory.join(JOURNAL);
        let failed = |error: JournalReadError| (path.clone(), error);
        let mut file = low_level::open_regular(&path).map_err(|error| failed(error.into()))?;

        let mut head = Vec::new();
        (&mut file)
            .take(journal_format::MAX_FILE_HEADER_LEN as u64)
            .read_to_end(&mut head)
            .map_err(|error| failed(error.into()))?;
        let header =
            journal_format::parse_file_header(&head).map_err(|error| failed(error.into()))?;

        Ok(Self {
            first: header.before.size(),
            tree_before: header.before,
            origin: header.origin.to_owned(),
            directory: directory.to_owned(),
            file,
        })
    }

    pub fn path(&self) -> PathBuf {
        self.directory.join(JOURNAL)
    }

    /// Fails unless this journal is a prefix of `other`.
    fn ensure_prefix_of(&self, other: &Self) -> Result<(), ShardReadError> {
        let path = self.path();
        let failed = |error: io::Error| (path.clone(), error.into());
        let part = low_level::open_regular(&path).map_err(failed)?;
        match files::is_prefix_of(part, &other.path()).map_err(failed)? {
            true => Ok(()),
            false => Err((path, JournalReadError::OtherShard { than: other.path() })),
        }
    }

    /// The time of the shard's first entry; 1970 when it has none yet.
    pub fn first_time(&self) -> Result<Timestamp, ShardReadError> {
        let mut reader = Self::open(&self.directory)?.into_reader()?;
        match reader.read_next().map_err(|error| (self.path(), error))? {
            JournalItem::Entry(entry) => Ok(entry.time),
            JournalItem::Torn(_) | JournalItem::End => Ok(Timestamp::from_unix_millis(0)),
        }
    }

    /// Makes a quick first pass over the journal's records.
    pub fn outline(self) -> Result<JournalPrescan, ShardReadError> {
        let path = self.path();
        let mut reader = self.into_reader()?;
        JournalPrescan::read(|block| reader.fill(block)).map_err(|error| (path, error.into()))
    }

    pub fn into_reader(self) -> Result<JournalReader, ShardReadError> {
        let path = self.path();
        JournalReader::new(path.clone(), self.file).map_err(|error| (path, error))
    }
}

/// The time and the event of the log's very first entry. `None` once its shard has been archived.
pub fn first_entry(directory: &Path) -> Option<(Timestamp, AuditEvent)> {
    let mut reader = find(directory, &[])
        .ok()?
        .into_iter()
        .next()?
        .into_reader()
        .ok()?;
    match reader.read_next().ok()? {
        JournalItem::Entry(entry) if entry.index == 0 => Some((entry.time, entry.event().ok()?)),
        _ => None,
    }
}

/// Where the shard that begins with entry `first` is kept once it is closed.
pub fn shard_directory(log: &Path, first: u64) -> PathBuf {
    log.join(SHARDS).join(format!("{first:012}"))
}

/// Lists the journals in `directory` and `elsewhere`, oldest first. The last is the current one. The caller must check
/// that they are contiguous. A shard from `elsewhere` is never ignored: it is listed, is a copy of a listed one, or is
/// refused.
pub fn find(directory: &Path, elsewhere: &[PathBuf]) -> Result<Vec<LogShard>, ShardReadError> {
    // Open the current journal first. If its shard is closed meanwhile, the code below finds it again and skips it.
    let journal = LogShard::open(directory)?;

    let mut shards: Vec<LogShard> = Vec::new();
    for folder in &folders(&directory.join(SHARDS))? {
        let shard = match LogShard::open(folder) {
            // A rotation that gives up removes its folder again, perhaps just after the listing.
            Err(_) if *folder == shard_directory(directory, journal.first) && !folder.exists() => {
                continue;
            }
            shard => shard?,
        };
        if *folder != shard_directory(directory, shard.first) {
            let misnamed = JournalReadError::Misnamed { first: shard.first };
            return Err((shard.path(), misnamed));
        }
        // A shard that begins where the current journal does is left over from an interrupted rotation.
        if shard.first < journal.first {
            shards.push(shard);
        }
    }

    for folder in elsewhere {
        let shard = LogShard::open(folder)?;
        if shard.origin != journal.origin {
            let found = shard.origin.clone();
            let expected = journal.origin.clone();
            return Err((
                shard.path(),
                JournalReadError::OtherOrigin { found, expected },
            ));
        }
        if shard.first >= journal.first {
            shard.ensure_prefix_of(&journal)?;
        } else if let Some(same) = shards.iter().find(|other| other.first == shard.first) {
            shard.ensure_prefix_of(same)?;
            same.ensure_prefix_of(&shard)?;
        } else {
            shards.push(shard);
        }
    }

    shards.sort_by_key(|shard| shard.first);
    shards.push(journal);
    Ok(shards)
}

/// The shards' folders, except drafts, whose names end in `.new`.
fn folders(directory: &Path) -> Result<Vec<PathBuf>, ShardReadError> {
    let failed = |error: io::Error| (directory.to_owned(), error.into());
    let listing = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        listing => listing.map_err(failed)?,
    };

    let mut folders = Vec::new();
    for item in listing {
        let item = item.map_err(failed)?;
        let name = item.file_name();
        let digits = name
            .to_str()
            .is_some_and(|name| name.bytes().all(|byte| byte.is_ascii_digit()));
        if digits {
            folders.push(item.path());
        }
    }
    Ok(folders)
}

/// The total size of these journals.
pub fn total_bytes(shards: &[LogShard]) -> Result<u64, ShardReadError> {
    let length = |shard: &LogShard| match shard.file.metadata() {
        Ok(found) => Ok(found.len()),
        Err(error) => Err((shard.path(), error.into())),
    };
    shards.iter().map(length).sum()
}

/// Reads a log's entries across all its shards.
#[derive(Debug)]
pub struct LogReader {
    current: JournalReader,
    path: PathBuf,
    /// The remaining shards, in reverse order.
    rest: Vec<LogShard>,
    /// The total size of the journals already read, in bytes.
    finished_bytes: u64,
}

impl LogReader {
    /// Reads these journals, one after another.
    pub fn from_shards(mut shards: Vec<LogShard>) -> Result<Self, ShardReadError> {
        shards.reverse();
        let first = shards.pop().expect("a log has a journal");
        Ok(Self {
            path: first.path(),
            current: first.into_reader()?,
            rest: shards,
            finished_bytes: 0,
        })
    }

    /// Reads only the journal in this directory.
    pub(crate) fn from_journal(directory: &Path) -> Result<Self, ShardReadError> {
        Self::from_shards(vec![LogShard::open(directory)?])
    }

    /// The journal that is being read.
    pub fn journal(&self) -> &JournalReader {
        &self.current
    }

    /// How many bytes were read.
    pub fn bytes_read(&self) -> u64 {
        self.finished_bytes + self.current.offset()
    }

    /// Checks whether the journal has grown. Returns `true` if there is still nothing more to read.
    pub fn refresh_length(&mut self) -> Result<bool, ShardReadError> {
        if !self.rest.is_empty() {
            return Ok(false);
        }

        let failed = |error: io::Error| -> ShardReadError { (self.path.clone(), error.into()) };
        self.current.refresh_length().map_err(failed)?;
        if self.current.length() < self.current.offset() {
            return Err(failed(io::Error::other(
                "it was truncated while being read",
            )));
        }
        Ok(self.current.is_at_end())
    }

    /// Continues with the journals in `found` that follow the finished one.
    pub fn continue_with(&mut self, found: Vec<LogShard>) {
        let first = self.current.tree_before().size();
        let next = self.current.index();
        // An empty journal would be its own successor.
        if next == first || !found.iter().any(|shard| shard.first == next) {
            return;
        }

        self.rest = found;
        self.rest.retain(|shard| shard.first >= next);
        self.rest.reverse();
    }

    /// Whether the journal has grown since it was opened, or was closed and replaced by another file.
    pub fn has_grown(&self) -> bool {
        fs::metadata(&self.path)
            .is_ok_and(|found| found.len() > self.current.length() || !self.current.is_file(&found))
    }

    /// Skips the entries before `index` without checking them.
    pub fn skip_to(&mut self, index: u64) -> Result<(), ShardReadError> {
        let skipped = self.current.skip_to(index);
        skipped.map_err(|error| (self.path.clone(), error))
    }

    /// As [`JournalReader::skip_from_end`].
    pub fn skip_from_end(&mut self, index: u64) -> Result<(), ShardReadError> {
        let skipped = self.current.skip_from_end(index);
        skipped.map_err(|error| (self.path.clone(), error))
    }

    /// The path of the journal being read.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Fills the block with the next records, as [`JournalReader::fill`].
    pub fn fill(&mut self, block: &mut RecordBlock) -> Result<(), ShardReadError> {
        self.next_journal()?;
        let filled = self.current.fill(block);
        filled.map_err(|error| (self.path.clone(), error.into()))
    }

    /// Goes back to a record of the journal that is being read, as [`JournalReader::seek_to`].
    pub fn seek_to(
        &mut self,
        index: u64,
        offset: u64,
        last: Timestamp,
    ) -> Result<(), ShardReadError> {
        let gone = self.current.seek_to(index, offset, last);
        gone.map_err(|error| (self.path.clone(), error.into()))
    }

    /// Moves to the next journal if the current one is finished.
    fn next_journal(&mut self) -> Result<(), ShardReadError> {
        while self.current.is_at_end() {
            let Some(next) = self.rest.pop() else {
                break;
            };

            let path = next.path();
            let next = next.into_reader()?;
            self.finished_bytes += self.current.length();
            self.current = next
                .continue_from(&self.current)
                .map_err(|error| (path.clone(), error))?;
            self.path = path;
        }
        Ok(())
    }

    /// Reads and checks the next entry.
    pub fn read_next(&mut self) -> Result<JournalItem<'_>, ShardReadError> {
        self.next_journal()?;
        let path = &self.path;
        let is_last = self.rest.is_empty();
        match self.current.read_next() {
            // Only the journal that is being written can have a torn end.
            Ok(JournalItem::Torn(bad)) if !is_last => Err((path.clone(), bad.into())),
            outcome => outcome.map_err(|error| (path.clone(), error)),
        }
    }
}

/// Checks that a shard's first entry continues the tree `before`. The first shard may begin with any entry. Returns the
/// note that closed the previous shard.
pub fn check_first_entry(
    entry: &[u8],
    before: &MerkleTree,
) -> Result<Option<String>, JournalRecordError> {
    if before.size() == 0 {
        return Ok(None);
    }
    match entry::parse_event(entry) {
        Ok(AuditEvent::ShardOpened { checkpoint, .. })
            if unchecked_head(&checkpoint) == Some(before.head()) =>
        {
            Ok(Some(checkpoint))
        }
        _ => Err(JournalRecordError::NotContinued),
    }
}

/// How many days a closed shard stays in its log. Startup reads the last 33 days of nonces and permits from the shards.
pub const SHARD_RETENTION_DAYS: u64 = 34;
