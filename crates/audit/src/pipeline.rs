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

use crate::entry::Detached;
use crate::frame::{RECORD_HEAD, RecordHead};
use crate::reader::{Block, Fault, Step, check_entry};
use crate::shape::Shapes;
use crate::shards::{LogReader, PathError};
use crate::tree::{leaf_hash, leaf_hash_behind};
use crate::{BadEntry, Entry, Timestamp};

/// The result of reading to the end.
#[derive(Default)]
pub struct Read {
    /// The time of the first entry.
    pub first: Option<Timestamp>,
    /// Where the last entry's batch begins in its journal.
    pub(crate) last_batch: Option<u64>,
    pub torn: Option<BadEntry>,
}

/// A good entry, with its leaf hash.
pub struct Leaf<'a> {
    pub entry: Entry<'a>,
    pub journal: &'a Path,
    pub hash: [u8; 32],
}

impl Leaf<'_> {
    /// Attributes a fault to this entry.
    pub fn bad(&self, fault: Fault) -> BadEntry {
        BadEntry {
            path: self.journal.to_owned(),
            index: self.entry.index,
            offset: self.entry.offset,
            fault,
        }
    }
}

/// A caller's error type, to which a failure to read the log is converted.
pub trait Unreadable {
    fn unreadable(error: PathError) -> Self;
}

/// More threads would only wait for the disk.
const MOST_THREADS: usize = 8;

/// Reads the entries and passes each to `take`, in order.
pub fn each<E: Unreadable>(
    reader: &mut LogReader,
    mut take: impl FnMut(&Leaf<'_>) -> Result<(), E>,
) -> Result<Read, E> {
    run(reader, Watch::new(None, 0), |_| (), |leaf, ()| take(leaf))
}

/// As [`each`], with progress. `prepare` runs on any core, in any order, and `take` gets its result.
pub fn run<T: Send, E: Unreadable>(
    reader: &mut LogReader,
    watch: Watch<'_>,
    prepare: impl Fn(&Entry<'_>) -> T + Sync,
    take: impl FnMut(&Leaf<'_>, T) -> Result<(), E>,
) -> Result<Read, E> {
    let cores = thread::available_parallelism().map_or(1, NonZero::get);
    let threads = cores.min(MOST_THREADS);
    let (jobs, waiting) = mpsc::channel();
    let waiting = Mutex::new(waiting);

    thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| work(&waiting, &prepare));
        }

        let collector = Collector {
            prepare: &prepare,
            take,
            watch,
            read: Read::default(),
            last: Timestamp::from_unix_millis(0),
        };
        // The threads end when the collector drops `jobs`.
        collector.run(reader, jobs, 2 * threads)
    })
}

/// A block to check, and where the answer goes.
struct Job<T> {
    block: Block,
    answer: mpsc::SyncSender<Checked<T>>,
}

fn work<T>(waiting: &Mutex<mpsc::Receiver<Job<T>>>, prepare: &impl Fn(&Entry<'_>) -> T) {
    let mut shapes = Shapes::default();
    loop {
        let job = lock(waiting).recv();
        let Ok(Job { block, answer }) = job else {
            return;
        };
        // After an error, nobody waits for the answer.
        let _ = answer.send(Checked::of(block, &mut shapes, prepare));
    }
}

/// A block whose entries were checked, up to the first bad one.
struct Checked<T> {
    block: Block,
    good: Vec<Good<T>>,
    /// The times of the first and last good entries.
    times: Option<(Timestamp, Timestamp)>,
    last_batch: Option<u64>,
    fault: Option<Fault>,
}

struct Good<T> {
    entry: Detached,
    /// Where the entry is in its block.
    bytes: Range<usize>,
    hash: [u8; 32],
    prepared: T,
}

impl<T> Checked<T> {
    fn of(block: Block, shapes: &mut Shapes, prepare: &impl Fn(&Entry<'_>) -> T) -> Self {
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
        shapes: &mut Shapes,
        prepare: &impl Fn(&Entry<'_>) -> T,
    ) -> Result<(), Fault> {
        let records = &mut self.block.bytes[..self.block.end];
        let mut at = 0;
        while let Some((head, rest)) = records[at..].split_first_chunk() {
            let offset = self.block.offset + at as u64;
            let head = RecordHead::parse(head, offset)?;
            head.check(&rest[..head.length])?;

            let index = self.block.first + self.good.len() as u64;
            let last = self
                .times
                .map_or(Timestamp::from_unix_millis(0), |(_, last)| last);
            let entry = check_entry(&rest[..head.length], index, last, shapes)?.at(offset);
            let first = self.times.map_or(entry.time, |(first, _)| first);
            (self.times, self.last_batch) = (Some((first, entry.time)), Some(head.synced));

            let bytes = at + RECORD_HEAD..at + RECORD_HEAD + head.length;
            at = bytes.end;
            self.good.push(Good {
                prepared: prepare(&entry),
                entry: Detached::of(&entry),
                // This overwrites the last byte of the checksum, which is no longer needed.
                hash: leaf_hash_behind(&mut records[bytes.start - 1..bytes.end]),
                bytes,
            });
        }

        Ok(())
    }

    /// The fault, with the place of the record after the last good one.
    fn bad_entry(&self, journal: &Path) -> Option<BadEntry> {
        let end = self.good.last().map_or(0, |good| good.bytes.end);
        Some(BadEntry {
            fault: self.fault.clone()?,
            path: journal.to_owned(),
            index: self.block.first + self.good.len() as u64,
            offset: self.block.offset + end as u64,
        })
    }
}

/// A block that is being checked: its journal, and where the answer arrives.
struct Ahead<T> {
    journal: PathBuf,
    answer: mpsc::Receiver<Checked<T>>,
}

/// Puts the blocks back in order.
struct Collector<'a, P, F> {
    prepare: P,
    take: F,
    watch: Watch<'a>,
    read: Read,
    last: Timestamp,
}

impl<T, E, P, F> Collector<'_, P, F>
where
    E: Unreadable,
    P: Fn(&Entry<'_>) -> T,
    F: FnMut(&Leaf<'_>, T) -> Result<(), E>,
{
    fn run(
        mut self,
        reader: &mut LogReader,
        jobs: mpsc::Sender<Job<T>>,
        most_ahead: usize,
    ) -> Result<Read, E> {
        let mut ahead = VecDeque::with_capacity(most_ahead);
        let mut spare = Vec::new();
        // Set after the last block, or after a read error.
        let mut end = None;

        loop {
            while end.is_none() && ahead.len() < most_ahead {
                let mut block: Block = spare.pop().unwrap_or_default();
                match reader.fill(&mut block) {
                    Ok(()) if block.end > 0 => ahead.push_back(send(&jobs, block, reader)),
                    outcome => end = Some(outcome),
                }
            }

            let Some(Ahead { journal, answer }) = ahead.pop_front() else {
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
                Some(bad) if matches!(bad.fault, Fault::Frame(_)) && journal == reader.path() => {
                    return self.go_on(bad.index, bad.offset, reader);
                }
                Some(bad) => return Err(E::unreadable((journal, bad.into()))),
            }

            self.watch.at(reader.done());
            spare.push(checked.block);
        }

        end.unwrap_or(Ok(())).map_err(E::unreadable)?;
        let index = reader.journal().index();
        let offset = reader.journal().offset();
        self.go_on(index, offset, reader)
    }

    /// Takes the good entries of a block.
    fn collect(&mut self, checked: &mut Checked<T>, journal: &Path) -> Result<(), E> {
        let (block, Some((time, last))) = (&checked.block, checked.times) else {
            return Ok(());
        };
        if time < self.last {
            let bad = BadEntry {
                path: journal.to_owned(),
                index: block.first,
                offset: block.offset,
                fault: Fault::Time {
                    time,
                    last: self.last,
                },
            };
            return Err(E::unreadable((journal.to_owned(), bad.into())));
        }

        self.read.first.get_or_insert(time);
        (self.last, self.read.last_batch) = (last, checked.last_batch);
        for good in checked.good.drain(..) {
            let leaf = Leaf {
                entry: good.entry.with(&block.bytes[good.bytes]),
                journal,
                hash: good.hash,
            };
            (self.take)(&leaf, good.prepared)?;
        }
        Ok(())
    }

    /// Reads the rest of the journal record by record.
    fn go_on(mut self, index: u64, offset: u64, reader: &mut LogReader) -> Result<Read, E> {
        reader
            .go_to(index, offset, self.last)
            .map_err(E::unreadable)?;

        let journal = &reader.path().to_owned();
        self.read.torn = loop {
            let entry = match reader.step().map_err(E::unreadable)? {
                Step::Entry(entry) => entry,
                Step::Torn(bad) => break Some(bad),
                Step::End => break None,
            };

            self.read.first.get_or_insert(entry.time);
            let leaf = Leaf {
                entry,
                journal,
                hash: leaf_hash(entry.bytes),
            };
            (self.take)(&leaf, (self.prepare)(&entry))?;
            self.read.last_batch = Some(reader.journal().synced());
        };

        self.watch.done();
        Ok(self.read)
    }
}

fn send<T>(jobs: &mpsc::Sender<Job<T>>, block: Block, reader: &LogReader) -> Ahead<T> {
    let (answer, receiver) = mpsc::sync_channel(1);
    // This cannot fail: the threads wait for jobs until `jobs` is dropped.
    let _ = jobs.send(Job { block, answer });
    Ahead {
        journal: reader.path().to_owned(),
        answer: receiver,
    }
}

/// The progress of a verification, in journal bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// Bytes read.
    pub done: u64,
    /// Bytes to read.
    pub total: u64,
}

/// Tells the caller about progress, once every mebibyte.
pub struct Watch<'a> {
    call: Option<&'a mut dyn FnMut(Progress)>,
    total: u64,
    next: u64,
}

impl<'a> Watch<'a> {
    pub fn new(call: Option<&'a mut dyn FnMut(Progress)>, total: u64) -> Self {
        Self {
            call,
            total,
            next: 0,
        }
    }

    fn at(&mut self, done: u64) {
        if done >= self.next
            && let Some(call) = &mut self.call
        {
            call(Progress {
                done,
                total: self.total,
            });
            self.next = done + (1 << 20);
        }
    }

    fn done(&mut self) {
        self.next = 0;
        self.at(self.total);
    }
}
