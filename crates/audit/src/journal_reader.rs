//! Reads a journal from the start and checks every record, in bounded memory.
//!
//! Opening, verifying and showing a log all use this reader. It never changes the file.

use std::fs::{File, Metadata};
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::PathBuf;

use crate::entry::{self, EntryFormatError, EntryHeader};
use crate::entry_shape_cache::EntryShapeCache;
use crate::journal_format::{
    self, JournalHeaderError, RECORD_HEADER_LEN, RecordFramingError, RecordHeader,
};
use crate::tree::MerkleTree;
use crate::{LogEntry, MAX_ENTRY_BYTES, Timestamp};

/// What is wrong with a record.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum JournalRecordError {
    #[error(transparent)]
    Frame(#[from] RecordFramingError),
    #[error(transparent)]
    Entry(#[from] EntryFormatError),
    #[error("it has index {found}")]
    Index { found: u64 },
    /// An entry is older than the one before it.
    #[error("its time {time} is earlier than the previous entry's, {last}")]
    Time {
        time: Timestamp,
        /// The time of the entry before it.
        last: Timestamp,
    },
    /// The first entry of a later shard is not the one that continues the log.
    #[error("it is not a `shard-opened` entry with the checkpoint for the preceding entries")]
    NotContinued,
    #[error("it is a `shard-opened` entry, but is not at the start of a shard")]
    ShardWithin,
    /// An entry that only a running authority writes comes after `stop`.
    #[error(
        "it follows a `stop` entry, although only a running authority can write this kind of entry"
    )]
    AfterStop,
}

/// A record that was once durable is damaged or was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("entry {index} at byte {offset} of {}: {fault}", path.display())]
pub struct BadEntryError {
    /// The journal's path. A log has one journal per shard.
    pub path: PathBuf,
    /// The index that the entry there should have.
    pub index: u64,
    /// Where its record starts in the journal, in bytes.
    pub offset: u64,
    pub fault: JournalRecordError,
}

/// A journal cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum JournalReadError {
    #[error("cannot read the journal")]
    Io(#[from] io::Error),
    #[error(transparent)]
    Header(#[from] JournalHeaderError),
    #[error(transparent)]
    BadEntry(#[from] BadEntryError),
    #[error(transparent)]
    Gap(#[from] ShardGap),
    #[error("the journal belongs to the log {found:?}, expected {expected:?}")]
    OtherOrigin { found: String, expected: String },
    #[error("{} holds different entries", than.display())]
    OtherShard { than: PathBuf },
    #[error("it begins with entry {first}, so its folder should be named {first:012}")]
    Misnamed { first: u64 },
}

/// A shard does not begin where the one before it ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("it begins with entry {first}, but the previous shard ends just before entry {expected}")]
pub struct ShardGap {
    /// The index of its first entry.
    pub first: u64,
    /// The index at which it should begin.
    pub expected: u64,
}

/// Checks the form, index and time of an entry whose record has a valid checksum.
pub(crate) fn check_entry<'a>(
    entry: &'a [u8],
    index: u64,
    last: Timestamp,
    shapes: &mut EntryShapeCache,
) -> Result<EntryHeader<'a>, JournalRecordError> {
    let head = entry::decode_next(entry, shapes)?;
    if head.index != index {
        return Err(JournalRecordError::Index { found: head.index });
    }
    match head.time < last {
        true => Err(JournalRecordError::Time {
            time: head.time,
            last,
        }),
        false => Ok(head),
    }
}

/// Complete consecutive records, as stored in a journal.
#[derive(Debug, Default)]
pub struct RecordBlock {
    /// The index of the first record.
    pub first: u64,
    /// Where the first record starts in the journal.
    pub offset: u64,
    /// The records. Bytes after `end` are meaningless.
    pub bytes: Vec<u8>,
    pub end: usize,
}

/// How many bytes of a journal to read at once. Larger than the longest record.
const BLOCK_BYTES: usize = 1 << 20;

/// What comes next in a journal.
#[derive(Debug)]
pub enum JournalItem<'a> {
    /// A good entry.
    Entry(LogEntry<'a>),
    /// Trailing bytes with no good entry after them: left by a crash, or a record that is still being written.
    Torn(BadEntryError),
    /// The end, right after a good entry.
    End,
}

/// A journal, read forward.
#[derive(Debug)]
pub struct JournalReader {
    path: PathBuf,
    file: BufReader<File>,
    origin: String,
    tree_before: MerkleTree,
    length: u64,
    offset: u64,
    synced: u64,
    index: u64,
    last: Timestamp,
    entry: Vec<u8>,
    shapes: EntryShapeCache,
}

impl JournalReader {
    /// Reads the header and notes the file's current length, where reading stops even if the journal grows. `path` is
    /// for error messages.
    pub fn new(path: PathBuf, mut file: File) -> Result<Self, JournalReadError> {
        let length = file.seek(SeekFrom::End(0))?;
        file.seek(SeekFrom::Start(0))?;

        let mut head = Vec::new();
        (&mut file)
            .take(journal_format::MAX_FILE_HEADER_LEN as u64)
            .read_to_end(&mut head)?;
        let header = journal_format::parse_file_header(&head)?;

        let offset = file.seek(SeekFrom::Start(header.length as u64))?;
        Ok(Self {
            path,
            file: BufReader::with_capacity(1 << 20, file),
            origin: header.origin.to_owned(),
            index: header.before.size(),
            tree_before: header.before,
            length,
            offset,
            synced: offset,
            last: Timestamp::from_unix_millis(0),
            entry: Vec::new(),
            shapes: EntryShapeCache::default(),
        })
    }

    /// The log's origin, from the header.
    pub fn origin(&self) -> &str {
        &self.origin
    }

    /// The tree over the entries of the shards before this one.
    pub fn tree_before(&self) -> &MerkleTree {
        &self.tree_before
    }

    /// The index of the next entry.
    pub fn index(&self) -> u64 {
        self.index
    }

    /// Whether all of the file was read.
    pub fn is_at_end(&self) -> bool {
        self.offset == self.length
    }

    /// Continues where the shard `previous` ended.
    pub(crate) fn continue_from(mut self, previous: &Self) -> Result<Self, JournalReadError> {
        if self.index != previous.index {
            return Err(JournalReadError::Gap(ShardGap {
                first: self.index,
                expected: previous.index,
            }));
        }
        if self.origin != previous.origin {
            return Err(JournalReadError::OtherOrigin {
                found: self.origin,
                expected: previous.origin.clone(),
            });
        }

        self.last = previous.last;
        Ok(self)
    }

    /// Refreshes the file's length, to read on in a journal that has grown.
    pub fn refresh_length(&mut self) -> Result<(), io::Error> {
        self.length = self.file.seek(SeekFrom::End(0))?;
        self.file.seek(SeekFrom::Start(self.offset))?;
        Ok(())
    }

    /// Where the next record starts; after [`JournalItem::End`] or [`JournalItem::Torn`], the length of the good part.
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// Where the last good record's batch begins. Everything before that point was on disk when the record was written.
    pub fn synced(&self) -> u64 {
        self.synced
    }

    /// The file's length when it was opened.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Whether this metadata describes the file being read.
    pub(crate) fn is_file(&self, found: &Metadata) -> bool {
        let own = self.file.get_ref().metadata();
        own.is_ok_and(|own| (own.dev(), own.ino()) == (found.dev(), found.ino()))
    }

    /// The time of the last good entry; 1970 when there is none.
    pub fn last_time(&self) -> Timestamp {
        self.last
    }

    /// Reads and checks the next record.
    pub fn read_next(&mut self) -> Result<JournalItem<'_>, JournalReadError> {
        if self.is_at_end() {
            return Ok(JournalItem::End);
        }

        if let Err(fault) = self.read_record()? {
            let bad = self.bad_entry(fault.into());
            return match self.is_followed_by_durable_record()? {
                true => Err(bad.into()),
                false => Ok(JournalItem::Torn(bad)),
            };
        }

        let index = self.index;
        let offset = self.offset;
        // The checksum matched, so any fault from here on was written that way and is not a torn tail.
        let head = match check_entry(&self.entry, index, self.last, &mut self.shapes) {
            Ok(head) => head,
            Err(fault) => return Err(self.bad_entry(fault).into()),
        };

        self.index += 1;
        self.offset += (RECORD_HEADER_LEN + self.entry.len()) as u64;
        self.last = head.time;
        Ok(JournalItem::Entry(head.into_entry(offset)))
    }

    /// Attributes a fault to the next record.
    fn bad_entry(&self, fault: JournalRecordError) -> BadEntryError {
        BadEntryError {
            path: self.path.clone(),
            index: self.index,
            offset: self.offset,
            fault,
        }
    }

    /// Skips to entry `index`, reading only record lengths. Stops early at the end or at an invalid record, which
    /// [`JournalReader::read_next`] then reports.
    pub fn skip_to(&mut self, index: u64) -> Result<(), JournalReadError> {
        while self.index < index && self.length - self.offset >= RECORD_HEADER_LEN as u64 {
            let mut head = [0; RECORD_HEADER_LEN];
            self.file.read_exact(&mut head)?;
            let length = RecordHeader::parse(&head, self.offset).map(|head| head.length as u64);
            let left = self.length - self.offset - RECORD_HEADER_LEN as u64;
            let Some(length) = length.ok().filter(|length| *length <= left) else {
                self.file.seek_relative(-(RECORD_HEADER_LEN as i64))?;
                break;
            };

            self.file.seek_relative(length as i64)?;
            self.offset += RECORD_HEADER_LEN as u64 + length;
            self.index += 1;
        }
        Ok(())
    }

    /// Like [`JournalReader::skip_to`], but searches from the end, so its cost depends only on the entries after
    /// `index`. It believes the index in a record, so it is only for a journal that was verified before.
    pub fn skip_from_end(&mut self, index: u64) -> Result<(), JournalReadError> {
        let mut distance = 4_096;
        while distance < self.length - self.offset {
            if let Some((found, offset)) = self.first_record_from(self.length - distance)?
                && found <= index
            {
                self.seek_to(found, offset, self.last)?;
                break;
            }
            distance *= 2;
        }
        self.skip_to(index)
    }

    /// The index and the offset of the first whole record at or after byte `start`. No entry can pass for a record,
    /// because JSON has no zero bytes.
    fn first_record_from(&self, start: u64) -> io::Result<Option<(u64, u64)>> {
        const TWO_RECORDS: u64 = 2 * (RECORD_HEADER_LEN + MAX_ENTRY_BYTES) as u64;
        let mut window = vec![0; (self.length - start).min(TWO_RECORDS) as usize];
        self.file.get_ref().read_exact_at(&mut window, start)?;

        Ok((0..window.len()).find_map(|at| {
            let offset = start + at as u64;
            let (head, rest) = window[at..].split_first_chunk()?;
            let head = RecordHeader::parse(head, offset).ok()?;
            let bytes = rest.get(..head.length)?;
            head.check(bytes).ok()?;
            Some((entry::decode(bytes).ok()?.index, offset))
        }))
    }

    /// Fills the block with the next records, checking only their lengths. The block stays empty at the end or before
    /// an incomplete record; [`JournalReader::read_next`] reports which.
    pub fn fill(&mut self, block: &mut RecordBlock) -> Result<(), io::Error> {
        block.first = self.index;
        block.offset = self.offset;

        let wanted = (self.length - self.offset).min(BLOCK_BYTES as u64) as usize;
        if block.bytes.len() < wanted {
            block.bytes.resize(wanted, 0);
        }
        self.file.seek(SeekFrom::Start(self.offset))?;
        self.file.read_exact(&mut block.bytes[..wanted])?;

        block.end = 0;
        while let Some((head, rest)) = block.bytes[block.end..wanted].split_first_chunk() {
            let head = RecordHeader::parse(head, self.offset);
            let Some(head) = head.ok().filter(|head| head.length <= rest.len()) else {
                break;
            };
            let length = RECORD_HEADER_LEN + head.length;
            block.end += length;
            self.offset += length as u64;
            self.index += 1;
        }
        Ok(())
    }

    /// Moves to a record whose place is known, such as one that [`JournalReader::fill`] has passed. `last` is the time
    /// of the preceding entry.
    pub fn seek_to(&mut self, index: u64, offset: u64, last: Timestamp) -> io::Result<()> {
        (self.index, self.offset, self.last) = (index, offset, last);
        self.file.seek(SeekFrom::Start(offset)).map(|_| ())
    }

    fn read_record(&mut self) -> Result<Result<(), RecordFramingError>, io::Error> {
        let left = self.length - self.offset;
        if left < RECORD_HEADER_LEN as u64 {
            return Ok(Err(RecordFramingError::Incomplete));
        }

        let mut head = [0; RECORD_HEADER_LEN];
        self.file.read_exact(&mut head)?;
        let head = match RecordHeader::parse(&head, self.offset) {
            Ok(head) => head,
            Err(fault) => return Ok(Err(fault)),
        };
        if left - (RECORD_HEADER_LEN as u64) < head.length as u64 {
            return Ok(Err(RecordFramingError::Incomplete));
        }

        self.entry.resize(head.length, 0);
        self.file.read_exact(&mut self.entry)?;
        let checked = head.check(&self.entry);
        if checked.is_ok() {
            self.synced = head.synced;
        }
        Ok(checked)
    }

    /// Searches past the bad record for a good one from a later batch. Only that proves the bad record was synced.
    /// Windows overlap by one record, so none is missed.
    ///
    /// A crash rarely leaves bytes that look like a header from a later batch. If there are so many such headers that
    /// their entries would be read twice over, they are forged.
    fn is_followed_by_durable_record(&mut self) -> Result<bool, io::Error> {
        const WINDOW: usize = 4 * (RECORD_HEADER_LEN + MAX_ENTRY_BYTES);
        const OVERLAP: usize = RECORD_HEADER_LEN + MAX_ENTRY_BYTES;

        let mut window = Vec::with_capacity(WINDOW);
        let mut start = self.offset + 1;
        let mut read_allowance = 2 * (self.length - self.offset);

        while start < self.length {
            self.file.seek(SeekFrom::Start(start))?;
            window.clear();
            let wanted = (self.length - start).min(WINDOW as u64);
            (&mut self.file).take(wanted).read_to_end(&mut window)?;

            for at in 0..window.len() {
                let Some((head, rest)) = window[at..].split_first_chunk() else {
                    break;
                };
                let head = RecordHeader::parse(head, start + at as u64).ok();
                let Some(head) = head.filter(|head| head.synced > self.offset) else {
                    continue;
                };
                let Some(entry) = rest.get(..head.length) else {
                    continue;
                };

                let remaining = read_allowance.checked_sub(head.length as u64);
                if remaining.is_none() || head.check(entry).is_ok() {
                    return Ok(true);
                }
                read_allowance = remaining.unwrap_or_default();
            }

            if start + window.len() as u64 >= self.length {
                return Ok(false);
            }
            start += (WINDOW - OVERLAP) as u64;
        }
        Ok(false)
    }
}
