//! Verifies on all cores, in bounded memory. Records are read in blocks. Any free thread checks and hashes a block, and
//! the results are put back in order.
//!
//! A good block needs no more work. At a fault or at the end of the journal, the ordinary reader takes over, record by
//! record, and reports what it finds.

use std::collections::VecDeque;
use std::num::NonZero;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError, mpsc};
use std::thread;

use crate::frame::{RECORD_HEAD, RecordHead};
use crate::history::Act;
use crate::reader::{Block, Fault, Step, check_entry};
use crate::shape::Shapes;
use crate::shards::LogReader;
use crate::story::Place;
use crate::tree::{leaf_hash, leaf_hash_behind};
use crate::{BadEntry, Progress, Timestamp, VerifyError};

/// What came of reading to the end.
#[derive(Default)]
pub(crate) struct Read {
    pub(crate) first: Option<Timestamp>,
    pub(crate) torn: Option<BadEntry>,
}

/// A good entry.
pub(crate) struct Leaf<'a> {
    pub(crate) index: u64,
    /// Where its record starts in the journal.
    pub(crate) offset: u64,
    pub(crate) journal: &'a Path,
    pub(crate) hash: [u8; 32],
    pub(crate) place: Place,
    pub(crate) act: Act,
    pub(crate) entry: &'a [u8],
}

/// More threads than that wait for the disk.
const MOST_THREADS: usize = 8;

/// Reads the entries and gives each to `take`, in their order.
pub(crate) fn run(
    reader: &mut LogReader,
    watch: Watch<'_>,
    take: impl FnMut(&Leaf<'_>) -> Result<(), VerifyError>,
) -> Result<Read, VerifyError> {
    let cores = thread::available_parallelism().map_or(1, NonZero::get);
    let threads = cores.min(MOST_THREADS);
    let (jobs, waiting) = mpsc::channel::<Job>();
    let waiting = Mutex::new(waiting);
    thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| work(&waiting));
        }
        let collector = Collector {
            take,
            watch,
            read: Read::default(),
            last: Timestamp::from_unix_millis(0),
        };
        // It drops its end of the channel, and with that the threads end.
        collector.run(reader, jobs, 2 * threads)
    })
}

/// A block to check, and where the answer goes.
struct Job {
    block: Block,
    answer: mpsc::SyncSender<Checked>,
}

fn work(waiting: &Mutex<mpsc::Receiver<Job>>) {
    let mut shapes = Shapes::default();
    loop {
        let job = waiting
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .recv();
        let Ok(Job { block, answer }) = job else {
            return;
        };
        // Nobody waits for it after an error.
        let _ = answer.send(Checked::of(block, &mut shapes));
    }
}

/// A block whose entries were checked, up to the first bad one.
struct Checked {
    block: Block,
    leaves: Vec<([u8; 32], Place, Act, Range<usize>)>,
    times: Option<(Timestamp, Timestamp)>,
    fault: Option<Fault>,
}

impl Checked {
    fn of(block: Block, shapes: &mut Shapes) -> Self {
        let mut checked = Self {
            leaves: Vec::with_capacity(block.bytes.len() / 256),
            block,
            times: None,
            fault: None,
        };
        checked.fault = checked.check(shapes).err();
        checked
    }

    fn check(&mut self, shapes: &mut Shapes) -> Result<(), Fault> {
        let records = &mut self.block.bytes[..self.block.end];
        let mut at = 0;
        while let Some((head, rest)) = records[at..].split_first_chunk() {
            let head = RecordHead::parse(head, self.block.offset + at as u64)?;
            let entry = &rest[..head.length];
            head.check(entry)?;
            let index = self.block.first + self.leaves.len() as u64;
            let last = self
                .times
                .map_or(Timestamp::from_unix_millis(0), |(_, last)| last);
            let checked = check_entry(entry, index, last, shapes)?;
            let (time, place) = (checked.time, Place::of(checked.event));
            let act = Act::of(checked.event, time, &checked.envelope);
            self.times = Some((self.times.map_or(time, |(first, _)| first), time));
            let entry = at + RECORD_HEAD..at + RECORD_HEAD + head.length;
            // The last byte of the checksum is not needed any more.
            let hash = leaf_hash_behind(&mut records[entry.start - 1..entry.end]);
            at = entry.end;
            self.leaves.push((hash, place, act, entry));
        }
        Ok(())
    }

    /// Where the first bad record would be, which is where the last good one ends.
    fn good(&self) -> (u64, u64) {
        let end = self.leaves.last().map_or(0, |(.., entry)| entry.end);
        let index = self.block.first + self.leaves.len() as u64;
        (index, self.block.offset + end as u64)
    }
}

/// A block that is being checked: of which journal it is, and where the answer comes.
struct Ahead {
    journal: PathBuf,
    answer: mpsc::Receiver<Checked>,
}

/// Puts the blocks together again.
struct Collector<'a, T> {
    take: T,
    watch: Watch<'a>,
    read: Read,
    last: Timestamp,
}

impl<T: FnMut(&Leaf<'_>) -> Result<(), VerifyError>> Collector<'_, T> {
    fn run(
        mut self,
        reader: &mut LogReader,
        jobs: mpsc::Sender<Job>,
        most_ahead: usize,
    ) -> Result<Read, VerifyError> {
        let mut ahead = VecDeque::with_capacity(most_ahead);
        let mut spare = Vec::new();
        // Set once there is no further block; the error is one of reading.
        let mut end = None;
        loop {
            while end.is_none() && ahead.len() < most_ahead {
                let mut block: Block = spare.pop().unwrap_or_default();
                match reader.fill(&mut block) {
                    Ok(()) if block.end > 0 => ahead.push_back(send(&jobs, block, reader)),
                    Ok(()) => end = Some(Ok(())),
                    Err(error) => end = Some(Err(VerifyError::at(error))),
                }
            }
            let Some(Ahead { journal, answer }) = ahead.pop_front() else {
                break;
            };
            // It is missing only when that thread panicked, which the scope tells.
            let Ok(checked) = answer.recv() else {
                break;
            };
            let good = checked.good();
            if let Some(fault) = self.collect(&checked, &journal)? {
                return self.stop_at(good, fault, reader, journal);
            }
            self.watch.at(reader.done());
            spare.push(checked.block);
        }
        end.unwrap_or(Ok(()))?;
        let (index, offset) = (reader.journal().index(), reader.journal().offset());
        self.go_on(index, offset, reader)
    }

    /// Takes the good entries of a block; returns what is wrong with the one after them.
    fn collect(&mut self, checked: &Checked, journal: &Path) -> Result<Option<Fault>, VerifyError> {
        let Block {
            first,
            offset,
            bytes,
            ..
        } = &checked.block;
        if let Some((time, last)) = checked.times {
            if time < self.last {
                return Err(VerifyError::BadEntry(BadEntry {
                    path: journal.to_owned(),
                    index: *first,
                    offset: *offset,
                    fault: Fault::Time {
                        time,
                        last: self.last,
                    },
                }));
            }
            self.read.first.get_or_insert(time);
            self.last = last;
        }
        for (index, (hash, place, act, entry)) in (*first..).zip(&checked.leaves) {
            (self.take)(&Leaf {
                index,
                offset: offset + (entry.start - RECORD_HEAD) as u64,
                journal,
                hash: *hash,
                place: *place,
                act: *act,
                entry: &bytes[entry.clone()],
            })?;
        }
        Ok(checked.fault.clone())
    }

    /// After a bad record. In the journal that is being written it may be what a crash left.
    fn stop_at(
        self,
        (index, offset): (u64, u64),
        fault: Fault,
        reader: &mut LogReader,
        journal: PathBuf,
    ) -> Result<Read, VerifyError> {
        match fault {
            Fault::Frame(_) if journal == reader.path() => self.go_on(index, offset, reader),
            fault => Err(VerifyError::BadEntry(BadEntry {
                path: journal,
                index,
                offset,
                fault,
            })),
        }
    }

    /// Reads what is left record by record, up to where the journal ends.
    fn go_on(
        mut self,
        index: u64,
        offset: u64,
        reader: &mut LogReader,
    ) -> Result<Read, VerifyError> {
        reader
            .go_to(index, offset, self.last)
            .map_err(VerifyError::at)?;
        let journal = reader.path().to_owned();
        loop {
            match reader.step().map_err(VerifyError::at)? {
                Step::Entry(entry) => {
                    self.read.first.get_or_insert(entry.time);
                    (self.take)(&Leaf {
                        index: entry.index,
                        offset: entry.offset,
                        journal: &journal,
                        hash: leaf_hash(entry.bytes),
                        place: Place::of(entry.event),
                        act: Act::of(entry.event, entry.time, &entry.envelope),
                        entry: entry.bytes,
                    })?;
                    continue;
                }
                Step::Torn(bad) => self.read.torn = Some(bad),
                Step::End => {}
            }
            self.watch.done();
            return Ok(self.read);
        }
    }
}

fn send(jobs: &mpsc::Sender<Job>, block: Block, reader: &LogReader) -> Ahead {
    let (answer, receiver) = mpsc::sync_channel(1);
    // The threads wait for jobs as long as this end is there.
    let _ = jobs.send(Job { block, answer });
    Ahead {
        journal: reader.path().to_owned(),
        answer: receiver,
    }
}

/// Tells the caller about progress, once every mebibyte.
pub(crate) struct Watch<'a> {
    call: Option<&'a mut dyn FnMut(Progress)>,
    total: u64,
    next: u64,
}

impl<'a> Watch<'a> {
    pub(crate) fn new(call: Option<&'a mut dyn FnMut(Progress)>, total: u64) -> Self {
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
