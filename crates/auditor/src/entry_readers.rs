//! Reads a log's entries offline, across all shards, and can follow the log as it grows.

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::slice;

use crate::{
    EntryFilter, LogVerifyError, OutdatedCheckpoint, closing_checkpoints, expand_archives,
    locate_tampering,
};
use audit::files::CHECKPOINT;
use audit::journal_reader::{JournalItem, JournalReadError};
use audit::shards::{self, LogReader, LogShard};
use audit::tree::{MerkleTree, leaf_hash};
use audit::{Checkpoint, LogEntry, ReadProgress, TreeHead, VerifierKey};

/// The log name that the journal in this directory claims.
///
/// # Errors
/// When there is no journal.
pub fn read_origin(directory: &Path) -> Result<String, LogVerifyError> {
    let shard = LogShard::open(directory).map_err(LogVerifyError::from_path_error)?;
    Ok(shard.origin)
}

/// Passes the entries that match the filter to `visit`, in order, until it breaks. Checks framing and order only. Use
/// [`verify`](crate::verify()) to check that the entries are the signed ones.
///
/// # Errors
/// When the journal cannot be read or an entry is damaged.
pub fn show(
    directory: &Path,
    filter: &EntryFilter,
    mut visit: impl FnMut(&LogEntry<'_>) -> ControlFlow<()>,
) -> Result<(), LogVerifyError> {
    let mut entries = UnverifiedEntries::open(directory, &[])?;
    while let Some(entry) = entries.next_entry()? {
        if filter.matches(&entry) && visit(&entry).is_break() {
            break;
        }
    }
    Ok(())
}

/// Reads a log's entries and checks their framing and order. To check that they are the signed ones, use
/// [`SignedEntries`] or [`verify`](crate::verify()).
#[derive(Debug)]
pub struct UnverifiedEntries {
    directory: PathBuf,
    reader: LogReader,
    /// The total size of the journals when they were opened, in bytes.
    total: u64,
}

impl UnverifiedEntries {
    /// Opens the log in `directory`, plus the closed shards or archives in `elsewhere`.
    ///
    /// # Errors
    /// When a journal is missing or invalid.
    pub fn open(directory: &Path, elsewhere: &[PathBuf]) -> Result<Self, LogVerifyError> {
        let elsewhere = &expand_archives(elsewhere)?;
        let shards = shards::find(directory, elsewhere).map_err(LogVerifyError::from_path_error)?;
        Self::from_shards(shards, directory)
    }

    fn from_shards(shards: Vec<LogShard>, directory: &Path) -> Result<Self, LogVerifyError> {
        Ok(Self {
            total: shards::total_bytes(&shards).map_err(LogVerifyError::from_path_error)?,
            directory: directory.to_owned(),
            reader: LogReader::from_shards(shards).map_err(LogVerifyError::from_path_error)?,
        })
    }

    /// The index of the entry that comes next.
    pub fn next_index(&self) -> u64 {
        self.reader.journal().index()
    }

    /// The next entry, or `None` at the last known end of the log.
    ///
    /// # Errors
    /// When a journal cannot be read or an entry is damaged.
    pub fn next_entry(&mut self) -> Result<Option<LogEntry<'_>>, LogVerifyError> {
        match self
            .reader
            .read_next()
            .map_err(LogVerifyError::from_path_error)?
        {
            JournalItem::Entry(entry) => Ok(Some(entry)),
            JournalItem::Torn(_) | JournalItem::End => Ok(None),
        }
    }

    /// Looks for new entries in this journal, or for newer journals.
    pub fn refresh(&mut self) -> Result<(), LogVerifyError> {
        let is_closed = self
            .reader
            .refresh_length()
            .map_err(LogVerifyError::from_path_error)?;
        if !is_closed {
            return Ok(());
        }

        match shards::find(&self.directory, &[]) {
            Ok(found) => self.reader.continue_with(found),
            // The journal is briefly absent between two renames.
            Err((_, JournalReadError::Io(error)))
                if error.kind() == std::io::ErrorKind::NotFound => {}
            Err(error) => return Err(LogVerifyError::from_path_error(error)),
        }
        Ok(())
    }
}

/// Reads only the entries that the latest checkpoint covers, and checks them against it. A caller that reaches the end
/// has read exactly what the node key signed.
///
/// The latest checkpoint is normally the file `checkpoint`. The last shard's closing checkpoint, or one that was
/// [`seen`](SignedEntries::with_seen), takes its place if it is newer.
#[derive(Debug)]
pub struct SignedEntries {
    directory: PathBuf,
    key: VerifierKey,
    elsewhere: Vec<PathBuf>,
    entries: UnverifiedEntries,
    tree: MerkleTree,
    /// The checkpoint, with its name for error messages.
    signed: (PathBuf, Checkpoint),
    /// Other checkpoints that the log must match.
    seen: Vec<(PathBuf, Checkpoint)>,
    first_index: u64,
}

impl SignedEntries {
    /// Opens the log in `directory` up to its latest checkpoint, plus the closed shards or archives in `elsewhere`.
    ///
    /// # Errors
    /// When the checkpoint is refused, or a journal is missing, invalid or from another log.
    pub fn open(
        directory: &Path,
        key: &VerifierKey,
        elsewhere: &[PathBuf],
    ) -> Result<Self, LogVerifyError> {
        let elsewhere = &expand_archives(elsewhere)?;

        // Read the checkpoint first. The journal only grows, so it will contain all that the checkpoint covers.
        let path = directory.join(CHECKPOINT);
        let own = Checkpoint::read(&path, key).map_err(LogVerifyError::checkpoint(&path))?;

        let shards = shards::find(directory, elsewhere).map_err(LogVerifyError::from_path_error)?;
        let given = elsewhere.iter().filter_map(|shard| {
            let path = shard.join(CHECKPOINT);
            let closing = Checkpoint::read(&path, key).ok()?;
            Some((path, closing))
        });
        let signed = latest_checkpoint(
            (path, own),
            closing_checkpoints::last(&shards, key)
                .into_iter()
                .chain(given),
        );

        let entries = UnverifiedEntries::from_shards(shards, directory)?;
        let journal = entries.reader.journal();
        if journal.origin() != key.origin().as_str() {
            return Err(LogVerifyError::OtherOrigin {
                found: journal.origin().to_owned(),
                expected: key.origin().to_string(),
            });
        }

        // The signature also covers a later shard's summary of the earlier entries.
        let tree = journal.tree_before().clone();
        Ok(Self {
            directory: directory.to_owned(),
            key: key.clone(),
            elsewhere: elsewhere.to_vec(),
            first_index: tree.size(),
            entries,
            tree,
            signed,
            seen: Vec::new(),
        })
    }

    /// Adds checkpoints that were seen earlier, each with a name for error messages. The log must contain what they
    /// cover, and is read up to the latest of them. A checkpoint that ends before the first available entry is skipped.
    #[must_use]
    pub fn with_seen(mut self, seen: Vec<(PathBuf, Checkpoint)>) -> Self {
        self.signed = latest_checkpoint(self.signed, seen.iter().cloned());
        self.seen = seen;
        self
    }

    /// Checks all entries, then returns a reader that starts again at the first.
    ///
    /// # Errors
    /// As [`SignedEntries::next_entry`] for any of the entries.
    pub fn verify_all(
        mut self,
        mut progress: impl FnMut(ReadProgress),
    ) -> Result<VerifiedEntries, LogVerifyError> {
        while self.next_entry()?.is_some() {
            progress(self.progress());
        }

        let mut behind = Self::open(&self.directory, &self.key, &self.elsewhere)?;
        behind.signed = self.signed.clone();
        Ok(VerifiedEntries {
            ahead: self,
            behind,
        })
    }

    /// The first available entry. Earlier ones are in shards that were moved away.
    pub fn first_index(&self) -> u64 {
        self.first_index
    }

    /// The checkpoint at which reading stops.
    pub fn checkpoint(&self) -> &Checkpoint {
        &self.signed.1
    }

    /// Reports a checkpoint that is newer than the file `checkpoint`. Rereads that file, because a live log may have
    /// grown meanwhile.
    pub fn outdated(&self) -> Option<OutdatedCheckpoint> {
        let now = Checkpoint::read(&self.directory.join(CHECKPOINT), &self.key).ok()?;
        let covers = now.head().size;
        let size = self.checkpoint().head().size;
        (covers < size).then(|| OutdatedCheckpoint {
            covers,
            newer: self.signed.0.clone(),
            size,
        })
    }

    /// How many entries follow those that were read. They may be damaged or forged.
    pub fn unsigned_tail(&self) -> Result<u64, LogVerifyError> {
        let read = self.entries.reader.journal();
        let first = read.tree_before().size();
        let index = read.index();
        let offset = read.offset();

        let mut shards = shards::find(&self.directory, &self.elsewhere)
            .map_err(LogVerifyError::from_path_error)?;
        shards.retain(|shard| shard.first >= first);
        let mut rest = LogReader::from_shards(shards).map_err(LogVerifyError::from_path_error)?;
        if rest.journal().length() < offset {
            return Ok(0);
        }

        rest.seek_to(index, offset, read.last_time())
            .map_err(LogVerifyError::from_path_error)?;
        loop {
            // Count records by their lengths alone, so that a damaged one does not hide the rest.
            rest.skip_to(u64::MAX)
                .map_err(LogVerifyError::from_path_error)?;
            if !matches!(rest.read_next(), Ok(JournalItem::Entry(_))) {
                return Ok(rest.journal().index() - index);
            }
        }
    }

    /// How much has been read.
    pub fn progress(&self) -> ReadProgress {
        let UnverifiedEntries { reader, total, .. } = &self.entries;
        ReadProgress {
            done: reader.bytes_read(),
            total: *total,
        }
    }

    /// The next entry, or `None` after the last signed one. Trust no entry until this has returned `None`.
    ///
    /// # Errors
    /// As [`verify`](crate::verify()) for a bad entry, and when there are fewer entries than the checkpoint covers.
    pub fn next_entry(&mut self) -> Result<Option<LogEntry<'_>>, LogVerifyError> {
        let name = |error, signed| {
            let signed = slice::from_ref(signed);
            locate_tampering::narrow_to_entry(error, &self.directory, &self.elsewhere, signed)
        };

        let read = self.tree.size();
        let of_size = |signed: &&(PathBuf, Checkpoint)| signed.1.head().size == read;
        let is_read = self.checkpoint().head().size <= read;
        let seen = self.seen.iter().filter(of_size);
        let mut due = seen.chain(is_read.then_some(&self.signed));
        if let Some(signed) = due.find(|signed| signed.1.head() != self.tree.head()) {
            let TreeHead { size, root } = signed.1.head();
            let differs = LogVerifyError::Differs {
                path: signed.0.clone(),
                size,
                found: self.tree.head().root,
                signed: root,
            };
            return Err(name(differs, signed));
        }

        if is_read {
            return Ok(None);
        }

        if self.entries.reader.journal().is_at_end() {
            // The journal may have grown or been closed since it was opened.
            self.entries.refresh()?;
        }

        let error = match self.entries.reader.read_next() {
            Ok(JournalItem::Entry(entry)) => {
                self.tree.push_leaf(leaf_hash(entry.bytes));
                return Ok(Some(entry));
            }
            // A signed entry was durable, so this cannot be a torn tail.
            Ok(JournalItem::Torn(bad)) => bad.into(),
            Ok(JournalItem::End) => LogVerifyError::Shorter {
                path: self.signed.0.clone(),
                found: self.tree.size(),
                signed: self.signed.1.head().size,
            },
            Err(error) => LogVerifyError::from_path_error(error),
        };
        Err(name(error, &self.signed))
    }

    /// Advances to a later checkpoint of the same log.
    fn advance_to(&mut self, signed: (PathBuf, Checkpoint)) -> Result<(), LogVerifyError> {
        self.signed = signed;
        self.entries.refresh()
    }
}

/// The checkpoint that covers the most entries. In a tie, the first one wins.
fn latest_checkpoint(
    first: (PathBuf, Checkpoint),
    others: impl IntoIterator<Item = (PathBuf, Checkpoint)>,
) -> (PathBuf, Checkpoint) {
    let size = |signed: &(PathBuf, Checkpoint)| signed.1.head().size;
    others
        .into_iter()
        .fold(first, |latest, other| match size(&other) > size(&latest) {
            true => other,
            false => latest,
        })
}

/// Like [`SignedEntries`], but checks all entries against the checkpoint before it returns the first. So it reads each
/// entry twice.
#[derive(Debug)]
pub struct VerifiedEntries {
    /// The reader that verifies. It has always read up to the checkpoint.
    ahead: SignedEntries,
    behind: SignedEntries,
}

impl VerifiedEntries {
    /// Opens the log in `directory` up to its latest checkpoint, plus the closed shards or archives in `elsewhere`.
    ///
    /// # Errors
    /// As [`SignedEntries::open`], and as [`SignedEntries::next_entry`] for any of the entries.
    pub fn open(
        directory: &Path,
        key: &VerifierKey,
        elsewhere: &[PathBuf],
        progress: impl FnMut(ReadProgress),
    ) -> Result<Self, LogVerifyError> {
        SignedEntries::open(directory, key, elsewhere)?.verify_all(progress)
    }

    /// The first available entry. Earlier ones are in shards that were moved away.
    pub fn first_index(&self) -> u64 {
        self.behind.first_index()
    }

    /// The checkpoint at which reading stops.
    pub fn checkpoint(&self) -> &Checkpoint {
        self.behind.checkpoint()
    }

    /// As [`SignedEntries::outdated`]. The newer checkpoint may have come from the file `checkpoint` itself, before
    /// somebody replaced it with an older one.
    pub fn outdated(&self) -> Option<OutdatedCheckpoint> {
        self.ahead.outdated()
    }

    /// As [`SignedEntries::unsigned_tail`].
    pub fn unsigned_tail(&self) -> Result<u64, LogVerifyError> {
        self.ahead.unsigned_tail()
    }

    /// The next entry, or `None` after the last signed one.
    ///
    /// # Errors
    /// When the files have changed since they were checked.
    pub fn next_entry(&mut self) -> Result<Option<LogEntry<'_>>, LogVerifyError> {
        self.behind.next_entry()
    }

    /// Advances to the log's latest checkpoint, once all earlier entries have been read. If it finds an older
    /// checkpoint, it does not move, and [`VerifiedEntries::outdated`] reports that.
    ///
    /// # Errors
    /// When that checkpoint is refused, or as [`SignedEntries::next_entry`] for any of the entries.
    pub fn refresh(&mut self) -> Result<(), LogVerifyError> {
        let path = self.ahead.directory.join(CHECKPOINT);
        let latest = Checkpoint::read(&path, &self.ahead.key);
        let latest = latest.map_err(LogVerifyError::checkpoint(&path))?;

        let known = self.ahead.checkpoint().head();
        let found = latest.head();
        if found.size < known.size || found == known {
            return Ok(());
        }

        let latest = (path, latest);
        self.ahead.advance_to(latest.clone())?;
        while self.ahead.next_entry()?.is_some() {}
        self.behind.advance_to(latest)
    }
}
