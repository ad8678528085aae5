//! Reads a log on all cores, in bounded memory, for a start and for `verify`. Records are read in blocks. Any free
//! thread checks and hashes a block, and the results are put back in order.
//!
//! A good block needs no more work. At a fault or at the end of the journal, the ordinary reader takes over, record by
//! record, and reports what it finds.

use std::collections::VecDeque;
use std::num::NonZero;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, mpsc};
use std::thread;

use base::sync::lock;

use crate::entry::DetachedEntry;
use crate::entry_shape_cache::EntryShapeCache;
use crate::journal_format::{RECORD_HEADER_LEN, RecordHeader};
use crate::journal_reader::{JournalItem, JournalRecordError, RecordBlock, check_entry};
use crate::shards::{LogReader, ShardReadError};
use crate::tree::{leaf_hash, leaf_hash_in_place};
use crate::{BadEntryError, LogEntry, Timestamp};

/// The result of reading to the end.
#[derive(Default)]
pub struct ScanOutcome {
    /// The time of the first entry.
    pub first: Option<Timestamp>,
    /// Where the last entry's batch begins in its journal.
    pub(crate) last_batch: Option<u64>,
    pub torn: Option<BadEntryError>,
}

/// A good entry, with its leaf hash.
pub struct HashedEntry<'a> {
    pub entry: LogEntry<'a>,
    pub journal: &'a Path,
    pub hash: [u8; 32],
}

impl HashedEntry<'_> {
    /// Attributes a fault to this entry.
    pub fn bad_entry(&self, fault: JournalRecordError) -> BadEntryError {
        BadEntryError {
            path: self.journal.to_owned(),
            index: self.entry.index,
            offset: self.entry.offset,
            fault,
        }
    }
}

/// A caller's error type, to which a failure to read the log is converted.
pub trait FromReadError {
    fn from_read_error(error: ShardReadError) -> Self;
}

/// More threads would only wait for the disk.
const MAX_THREADS: usize = 8;

/// Reads the entries and passes each to `take`, in order.
pub fn for_each_entry<E: FromReadError>(
    reader: &mut LogReader,
    mut take: impl FnMut(&HashedEntry<'_>) -> Result<(), E>,
) -> Result<ScanOutcome, E> {
    run(
        reader,
        ProgressReporter::new(None, 0),
        |_| (),
        |leaf, ()| take(leaf),
    )
}

/// As [`for_each_entry`], with progress. `prepare` runs on any core, in any order, and `take` gets its result.
pub fn run<T: Send, E: FromReadError>(
    reader: &mut LogReader,
    progress: ProgressReporter<'_>,
    prepare: impl Fn(&LogEntry<'_>) -> T + Sync,
    take: impl FnMut(&HashedEntry<'_>, T) -> Result<(), E>,
) -> Result<ScanOutcome, E> {
    let cores = thread::available_parallelism().map_or(1, NonZero::get);
    let threads = cores.min(MAX_THREADS);
    let (jobs, waiting) = mpsc::channel();
    let waiting = Mutex::new(waiting);

    thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| run_worker(&waiting, &prepare));
        }

        let collector = BlockCollector {
            prepare: &prepare,
            take,
            progress,
            outcome: ScanOutcome::default(),
            last: Timestamp::from_unix_millis(0),
        };
        // The threads end when the collector drops `jobs`.
        collector.run(reader, jobs, 2 * threads)
    })
}

/// A block to check, and where the answer goes.
struct BlockJob<T> {
    block: RecordBlock,
    answer: mpsc::SyncSender<CheckedBlock<T>>,
}

fn run_worker<T>(
    waiting: &Mutex<mpsc::Receiver<BlockJob<T>>>,
    prepare: &impl Fn(&LogEntry<'_>) -> T,
) {
    let mut shapes = EntryShapeCache::default();
    loop {
        let job = lock(waiting).recv();
        let Ok(BlockJob { block, answer }) = job else {
            return;
        };
        #[expect(
            clippy::let_underscore_must_use,
            reason = "after an error, nobody waits for the answer"
        )]
        let _ = answer.send(CheckedBlock::new(block, &mut shapes, prepare));
    }
}

/// A block whose entries were checked, up to the first bad one.
struct CheckedBlock<T> {
    block: RecordBlock,
    good: Vec<CheckedEntry<T>>,
    /// The times of the first and last good entries.
    times: Option<(Timestamp, Timestamp)>,
    last_batch: Option<u64>,
    fault: Option<JournalRecordError>,
}

struct CheckedEntry<T> {
    entry: DetachedEntry,
    /// Where the entry is in its block.
    bytes: Range<usize>,
    hash: [u8; 32],
    prepared: T,
}

impl<T> CheckedBlock<T> {
    fn new(
        block: RecordBlock,
        shapes: &mut EntryShapeCache,
        prepare: &impl Fn(&LogEntry<'_>) -> T,
    ) -> Self {
        let mut checked = Self {
            good: Vec::with_capacity(block.end / 256),
            block,
            times: None,
            last_batch: None,
            fault: None,
        };
        checked.fault = checked.check(shapes, prepare).err();
        checked
    }

    fn check(
        &mut self,
        shapes: &mut EntryShapeCache,
        prepare: &impl Fn(&LogEntry<'_>) -> T,
    ) -> Result<(), JournalRecordError> {
        let records = &mut self.block.bytes[..self.block.end];
        let mut at = 0;
        while let Some((head, rest)) = records[at..].split_first_chunk() {
            let offset = self.block.offset + at as u64;
            let head = RecordHeader::parse(head, offset)?;
            head.check(&rest[..head.length])?;

            let index = self.block.first + self.good.len() as u64;
            let last = self
                .times
                .map_or(Timestamp::from_unix_millis(0), |(_, last)| last);
            let entry = check_entry(&rest[..head.length], index, last, shapes)?.into_entry(offset);
            let first = self.times.map_or(entry.time, |(first, _)| first);
            (self.times, self.last_batch) = (Some((first, entry.time)), Some(head.synced));

            let bytes = at + RECORD_HEADER_LEN..at + RECORD_HEADER_LEN + head.length;
            at = bytes.end;
            self.good.push(CheckedEntry {
                prepared: prepare(&entry),
                entry: DetachedEntry::from_entry(&entry),
                // This overwrites the last byte of the checksum, which is no longer needed.
                hash: leaf_hash_in_place(&mut records[bytes.start - 1..bytes.end]),
                bytes,
            });
        }

        Ok(())
    }

    /// The fault, with the place of the record after the last good one.
    fn bad_entry(&self, journal: &Path) -> Option<BadEntryError> {
        let end = self.good.last().map_or(0, |good| good.bytes.end);
        Some(BadEntryError {
            fault: self.fault.clone()?,
            path: journal.to_owned(),
            index: self.block.first + self.good.len() as u64,
            offset: self.block.offset + end as u64,
        })
    }
}

/// A block that is being checked: its journal, and where the answer arrives.
struct PendingBlock<T> {
    journal: PathBuf,
    answer: mpsc::Receiver<CheckedBlock<T>>,
}

/// Puts the blocks back in order.
struct BlockCollector<'a, P, F> {
    prepare: P,
    take: F,
    progress: ProgressReporter<'a>,
    outcome: ScanOutcome,
    last: Timestamp,
}

impl<T, E, P, F> BlockCollector<'_, P, F>
where
    E: FromReadError,
    P: Fn(&LogEntry<'_>) -> T,
    F: FnMut(&HashedEntry<'_>, T) -> Result<(), E>,
{
    fn run(
        mut self,
        reader: &mut LogReader,
        jobs: mpsc::Sender<BlockJob<T>>,
        max_ahead: usize,
    ) -> Result<ScanOutcome, E> {
        let mut ahead = VecDeque::with_capacity(max_ahead);
        let mut spare = Vec::new();
        // Set after the last block, or after a read error.
        let mut end = None;

        loop {
            while end.is_none() && ahead.len() < max_ahead {
                let mut block: RecordBlock = spare.pop().unwrap_or_default();
                match reader.fill(&mut block) {
                    Ok(()) if block.end > 0 => ahead.push_back(send(&jobs, block, reader)),
                    outcome => end = Some(outcome),
                }
            }

            let Some(PendingBlock { journal, answer }) = ahead.pop_front() else {
                break;
            };
            // There is no answer only if that thread panicked. The scope reports that.
            let Ok(mut checked) = answer.recv() else {
                break;
            };

            let bad = checked.bad_entry(&journal);
            self.collect(&mut checked, &journal)?;
            match bad {
                None => {}
                // In the last journal, a broken record may be what a crash left.
                Some(bad)
                    if matches!(bad.fault, JournalRecordError::Frame(_))
                        && journal == reader.path() =>
                {
                    return self.read_rest(bad.index, bad.offset, reader);
                }
                Some(bad) => return Err(E::from_read_error((journal, bad.into()))),
            }

            self.progress.report(reader.bytes_read());
            spare.push(checked.block);
        }

        end.unwrap_or(Ok(())).map_err(E::from_read_error)?;
        let index = reader.journal().index();
        let offset = reader.journal().offset();
        self.read_rest(index, offset, reader)
    }

    /// Takes the good entries of a block.
    fn collect(&mut self, checked: &mut CheckedBlock<T>, journal: &Path) -> Result<(), E> {
        let (block, Some((time, last))) = (&checked.block, checked.times) else {
            return Ok(());
        };
        if time < self.last {
            let bad = BadEntryError {
                path: journal.to_owned(),
                index: block.first,
                offset: block.offset,
                fault: JournalRecordError::Time {
                    time,
                    last: self.last,
                },
            };
            return Err(E::from_read_error((journal.to_owned(), bad.into())));
        }

        self.outcome.first.get_or_insert(time);
        (self.last, self.outcome.last_batch) = (last, checked.last_batch);
        for good in checked.good.drain(..) {
            let leaf = HashedEntry {
                entry: good.entry.attach(&block.bytes[good.bytes]),
                journal,
                hash: good.hash,
            };
            (self.take)(&leaf, good.prepared)?;
        }
        Ok(())
    }

    /// Reads the rest of the journal record by record.
    fn read_rest(
        mut self,
        index: u64,
        offset: u64,
        reader: &mut LogReader,
    ) -> Result<ScanOutcome, E> {
        reader
            .seek_to(index, offset, self.last)
            .map_err(E::from_read_error)?;

        let journal = &reader.path().to_owned();
        self.outcome.torn = loop {
            let entry = match reader.read_next().map_err(E::from_read_error)? {
                JournalItem::Entry(entry) => entry,
                JournalItem::Torn(bad) => break Some(bad),
                JournalItem::End => break None,
            };

            self.outcome.first.get_or_insert(entry.time);
            let leaf = HashedEntry {
                entry,
                journal,
                hash: leaf_hash(entry.bytes),
            };
            (self.take)(&leaf, (self.prepare)(&entry))?;
            self.outcome.last_batch = Some(reader.journal().synced());
        };

        self.progress.finish();
        Ok(self.outcome)
    }
}

fn send<T>(
    jobs: &mpsc::Sender<BlockJob<T>>,
    block: RecordBlock,
    reader: &LogReader,
) -> PendingBlock<T> {
    let (answer, receiver) = mpsc::sync_channel(1);
    #[expect(
        clippy::let_underscore_must_use,
        reason = "the threads wait for jobs until `jobs` is dropped"
    )]
    let _ = jobs.send(BlockJob { block, answer });
    PendingBlock {
        journal: reader.path().to_owned(),
        answer: receiver,
    }
}

/// The progress of a verification, in journal bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadProgress {
    /// Bytes read.
    pub done: u64,
    /// Bytes to read.
    pub total: u64,
}

/// Tells the caller about progress, once every mebibyte.
pub struct ProgressReporter<'a> {
    call: Option<&'a mut dyn FnMut(ReadProgress)>,
    total: u64,
    next: u64,
}

impl<'a> ProgressReporter<'a> {
    pub fn new(call: Option<&'a mut dyn FnMut(ReadProgress)>, total: u64) -> Self {
        Self {
            call,
            total,
            next: 0,
        }
    }

    fn report(&mut self, done: u64) {
        if done >= self.next
            && let Some(call) = &mut self.call
        {
            call(ReadProgress {
                done,
                total: self.total,
            });
            self.next = done + (1 << 20);
        }
    }

    fn finish(&mut self) {
        self.next = 0;
        self.report(self.total);
    }
}
