//! Closing a shard and going on in the next: once in a month or so, while nobody's entry is lost and no checkpoint is missing.
//!
//! The writer stands still meanwhile, for a second at most: the shard is closed exactly where a checkpoint was signed. Until the
//! new journal takes the place of the old one, by one `rename`, nothing has happened; from then on everything has.
//!
//! ```text
//! shards/FIRST.new/   a hard link to `journal`, and the checkpoint that closes it
//! shards/FIRST/       the same, durable
//! journal.new         the next shard, with its first entry, durable and locked
//! journal             the next shard
//! ```

use std::error::Error;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use crate::carried::Carried;
use crate::entry::Draft;
use crate::files::{self, CHECKPOINT, JOURNAL};
use crate::handover::{Gate, NextShard, Pause};
use crate::lock::take_lock;
use crate::log::seal_checkpoint;
use crate::reader::{JournalReader, ReadError, Step};
use crate::shards::shard_directory;
use crate::tree::Tree;
use crate::weight::{Outline, Weights};
use crate::writer::lock;
use crate::{Checkpoint, CheckpointError, Log, Timestamp, frame};

/// How long the writer stands still at most, while it waits for the HSM and the disk.
pub(crate) const PAUSE: Duration = Duration::from_secs(1);

/// When a shard is closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardPolicy {
    /// At the first checkpoint of a new period.
    pub period: Period,
    /// At the first checkpoint after the journal has so many bytes.
    pub bytes: u64,
}

/// A period of the calendar, in UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Period {
    /// A new shard every day.
    Day,
    /// A new shard every month.
    Month,
    /// A new shard every year.
    Year,
    /// By size alone.
    Never,
}

impl Period {
    /// Whether two moments are in different periods.
    fn differ(self, one: Timestamp, other: Timestamp) -> bool {
        // How much of `2026-11-20T...` names the period.
        let length = match self {
            Self::Day => 10,
            Self::Month => 7,
            Self::Year => 4,
            Self::Never => 0,
        };
        one.to_string()[..length] != other.to_string()[..length]
    }
}

impl ShardPolicy {
    /// Whether a shard that began at `first` and has so many bytes is to be closed now.
    pub(crate) fn is_due(self, first: Option<Timestamp>, bytes: u64, now: Timestamp) -> bool {
        first.is_some_and(|first| bytes >= self.bytes || self.period.differ(first, now))
    }
}

impl Default for ShardPolicy {
    fn default() -> Self {
        Self {
            period: Period::Month,
            bytes: 1 << 30,
        }
    }
}

/// A shard was not closed; the log goes on in it.
#[derive(Debug, thiserror::Error)]
pub enum RotateError {
    #[error("the checkpoint that closes the shard was not made")]
    Checkpoint(#[from] CheckpointError),
    #[error("the journal cannot be read back: {0}")]
    Read(String),
    #[error("{} cannot be used", path.display())]
    Io {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("{} holds another journal than the one that is to be closed", path.display())]
    Occupied { path: PathBuf },
    /// The log is blocked, closed, or its clock is wrong.
    #[error("the log is not in order")]
    NotNow,
    #[error("it took longer than {} ms", PAUSE.as_millis())]
    TooSlow,
}

impl RotateError {
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Checkpoint(error) => error.remedy(),
            Self::Read(_) => Some("run `dta audit verify`"),
            Self::Io { .. } => {
                Some("check that the disk of the audit log is writable and has space")
            }
            Self::Occupied { .. } => Some("find out where it comes from, and move it away"),
            Self::NotNow => Some("see `dta status`; it is tried again"),
            Self::TooSlow => Some("look at the HSM and the disk; it is tried again"),
        }
    }

    fn io(path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::Io { path, source }
    }
}

impl Log {
    /// Whether the shard is to be closed, by [`Options::shards`](crate::Options::shards).
    pub fn rotation_due(&self) -> bool {
        let committed = self.shared.committed();
        let (first, bytes) = (committed.shard_began, committed.length);
        drop(committed);
        self.policy.is_due(first, bytes, self.clock.now().wall)
    }

    /// Closes the shard that is being written and goes on in the next. Blocks on the signer and on the disk; appends wait for
    /// a second at most, after which it is given up.
    ///
    /// `sign` is as for [`Log::checkpoint`].
    ///
    /// # Errors
    /// Why the shard was not closed. Nothing is lost then, and it can be tried again.
    pub fn rotate<E>(
        &self,
        sign: impl FnOnce(&[u8]) -> Result<Vec<u8>, E>,
    ) -> Result<Checkpoint, RotateError>
    where
        E: Into<Box<dyn Error + Send + Sync>>,
    {
        let mut kept = lock(&self.files);
        self.name_unsigned().map_err(CheckpointError::Unnamed)?;
        let mut closing = Closing::read(&self.directory)?;
        clear(&self.directory, closing.first())?;
        let (ready, paused) = mpsc::sync_channel(1);
        let (answer, order) = mpsc::sync_channel(1);
        let gate = Arc::new(Gate::default());
        self.shared.pause(Pause {
            ready,
            order,
            gate: Arc::clone(&gate),
        });
        let (tree, time) = paused.recv().map_err(|_| RotateError::NotNow)?;
        let stopped = Instant::now();
        let checkpoint = seal_checkpoint(tree.head(), &self.key, sign)?;
        kept.store(&checkpoint)?;
        // The writer may have gone on meanwhile, without this rotation.
        self.set_latest(&checkpoint, stopped);
        closing.read_on()?;
        let shard = closing.keep(&self.directory, &checkpoint)?;
        let next = begin(&self.directory, closing, &tree, time, &checkpoint)?;
        if !gate.close() {
            // What is left of it in case of an error is cleared the next time.
            discard(&shard).map_err(RotateError::io(&shard))?;
            return Err(RotateError::TooSlow);
        }
        let journal = self.directory.join(JOURNAL);
        let renamed = fs::rename(self.directory.join(DRAFT), &journal);
        let durable = renamed.and_then(|()| files::sync_parent(&journal));
        let outcome = durable.map(|()| next);
        let failed = outcome
            .as_ref()
            .err()
            .map(|error| io::Error::from(error.kind()));
        // The writer waits for it, whatever it is.
        let _ = answer.send(outcome);
        // It lets go of its end once it goes on.
        let _ = paused.recv();
        match failed {
            Some(source) => Err(RotateError::io(&journal)(source)),
            None => {
                self.tiler.want(checkpoint.head().size);
                Ok(checkpoint)
            }
        }
    }
}

/// The next journal, until it takes the place of the old one.
const DRAFT: &str = "journal.new";

/// The shard that is being closed, read back.
struct Closing {
    path: PathBuf,
    reader: JournalReader,
    weights: Weights,
    carried: Carried,
}

impl Closing {
    /// Reads most of it, while the writer goes on.
    fn read(directory: &Path) -> Result<Self, RotateError> {
        let path = directory.join(JOURNAL);
        let open = || {
            let file = File::open(&path).map_err(RotateError::io(&path))?;
            JournalReader::new(path.clone(), file)
                .map_err(|error| RotateError::Read(error.to_string()))
        };
        let mut outline = open()?;
        let outline = Outline::read(|block| outline.fill(block)).map_err(RotateError::io(&path))?;
        let mut closing = Self {
            reader: open()?,
            path,
            // The checkpoint that closes the shard covers the rest.
            weights: outline.weights(u64::MAX),
            carried: Carried::default(),
        };
        // What is being written just now is read once the writer stands still.
        closing
            .go_on()
            .map_err(|error| RotateError::Read(error.to_string()))?;
        Ok(closing)
    }

    /// Reads the rest.
    fn read_on(&mut self) -> Result<(), RotateError> {
        self.reader
            .look_again()
            .map_err(RotateError::io(&self.path))?;
        self.go_on()
            .map_err(|error| RotateError::Read(error.to_string()))?;
        match self.reader.is_at_end() {
            true => Ok(()),
            false => Err(RotateError::Read(
                "it does not end with an entry".to_owned(),
            )),
        }
    }

    fn go_on(&mut self) -> Result<(), ReadError> {
        while let Step::Entry(entry) = self.reader.step()? {
            let weight = self.weights.of(entry.index);
            self.carried.note(&entry, weight);
        }
        Ok(())
    }

    fn first(&self) -> u64 {
        self.reader.before().size()
    }

    /// Puts it into the folder of the closed shards, under the checkpoint that closes it.
    fn keep(&self, directory: &Path, checkpoint: &Checkpoint) -> Result<PathBuf, RotateError> {
        let place = shard_directory(directory, self.first());
        let draft = draft_of(&place);
        let folder = place.parent().expect("it lies in `shards`");
        let put = || {
            DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(&draft)?;
            fs::hard_link(&self.path, draft.join(JOURNAL))?;
            files::write_atomically(&draft.join(CHECKPOINT), checkpoint.note().as_bytes())?;
            fs::rename(&draft, &place)?;
            files::sync_parent(&place)?;
            files::sync_parent(folder)
        };
        put().map_err(RotateError::io(&place))?;
        Ok(place)
    }
}

/// Removes what a rotation left that did not come to its end: a journal that begins with all that was closed then.
fn clear(directory: &Path, first: u64) -> Result<(), RotateError> {
    let place = shard_directory(directory, first);
    for folder in [draft_of(&place), place] {
        let kept = folder.join(JOURNAL);
        let is_ours = match File::open(&kept) {
            Ok(kept) => files::is_beginning(kept, &directory.join(JOURNAL))
                .map_err(RotateError::io(&folder))?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => true,
            Err(error) => return Err(RotateError::io(&kept)(error)),
        };
        if !is_ours {
            return Err(RotateError::Occupied { path: folder });
        }
        discard(&folder).map_err(RotateError::io(&folder))?;
    }
    Ok(())
}

/// Removes a shard's folder, if it is there. Readers pass over drafts: it is gone at once, and not first its journal.
fn discard(folder: &Path) -> io::Result<()> {
    let draft = draft_of(folder);
    let gone = |outcome: io::Result<()>| match outcome {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    };
    gone(fs::rename(folder, &draft))?;
    gone(fs::remove_dir_all(&draft))
}

fn draft_of(folder: &Path) -> PathBuf {
    folder.with_extension("new")
}

/// Writes the next journal with its first entry, durable and locked, under its draft's name.
fn begin(
    directory: &Path,
    closing: Closing,
    before: &Tree,
    time: Timestamp,
    checkpoint: &Checkpoint,
) -> Result<NextShard, RotateError> {
    let path = directory.join(DRAFT);
    let event = closing.carried.into_event(checkpoint);
    let draft = Draft::of(&event).ok();
    let entry = draft
        .and_then(|draft| draft.entry(before.size(), time).ok())
        .ok_or_else(|| RotateError::Read("too much is to be carried on".to_owned()))?;
    let mut bytes = frame::file_header(closing.reader.origin(), before);
    let synced = bytes.len() as u64;
    frame::push_record(&mut bytes, synced, &entry);
    let mut tree = before.clone();
    tree.push(&entry);
    let write = || {
        match fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let mut journal = OpenOptions::new()
            .read(true)
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&path)?;
        take_lock(&journal)?;
        journal.write_all(&bytes)?;
        journal.sync_all()?;
        Ok(journal)
    };
    Ok(NextShard {
        journal: write().map_err(RotateError::io(&path))?,
        length: bytes.len() as u64,
        tree,
        time,
    })
}
