//! Offline: the entries of a log one after another, through all its shards, and on into what is written meanwhile.

use std::path::{Path, PathBuf};
use std::slice;

use crate::files::CHECKPOINT;
use crate::reader::{ReadError, Step};
use crate::shards::{self, LogReader, Shard};
use crate::tree::{Tree, leaf_hash};
use crate::{
    Checkpoint, Entry, Outdated, Progress, TreeHead, VerifierKey, VerifyError, blame, closing,
};

/// Reads a log's entries in order. Framing and order are checked on the way; whether the entries are the signed ones is for
/// [`SignedEntries`] and for [`verify`](crate::verify()).
#[derive(Debug)]
pub struct Entries {
    directory: PathBuf,
    reader: LogReader,
    /// Bytes of all journals, when they were opened.
    total: u64,
}

impl Entries {
    /// Of the log in `directory`, with closed shards that lie elsewhere.
    ///
    /// # Errors
    /// When a journal is missing or is none.
    pub fn open(directory: &Path, elsewhere: &[PathBuf]) -> Result<Self, VerifyError> {
        let shards = shards::find(directory, elsewhere).map_err(VerifyError::at)?;
        Self::of(shards, directory)
    }

    fn of(shards: Vec<Shard>, directory: &Path) -> Result<Self, VerifyError> {
        Ok(Self {
            total: shards::total_bytes(&shards).map_err(VerifyError::at)?,
            directory: directory.to_owned(),
            reader: LogReader::of(shards).map_err(VerifyError::at)?,
        })
    }

    /// The next entry; none at the end of what was there when it was looked at last.
    ///
    /// # Errors
    /// When a journal cannot be read or an entry is damaged.
    pub fn next_entry(&mut self) -> Result<Option<Entry<'_>>, VerifyError> {
        match self.reader.step().map_err(VerifyError::at)? {
            Step::Entry(entry) => Ok(Some(entry)),
            Step::Torn(_) | Step::End => Ok(None),
        }
    }

    /// Looks for what was written since: more in this journal, or the journals that came after it.
    pub fn look_again(&mut self) -> Result<(), VerifyError> {
        let is_closed = self.reader.look_again().map_err(VerifyError::at)?;
        if !is_closed {
            return Ok(());
        }
        match shards::find(&self.directory, &[]) {
            Ok(found) => self.reader.go_on_with(found),
            // Between two renames there is no journal for a moment.
            Err((_, ReadError::Io(error))) if error.kind() == std::io::ErrorKind::NotFound => {}
            Err(error) => return Err(VerifyError::at(error)),
        }
        Ok(())
    }
}

/// Reads the entries that the log's latest checkpoint covers, and only those, and compares them with what it signed: whoever has
/// read them to the end has read just what the node key signed. The latest is the file `checkpoint`, or what closed the last
/// shard where somebody put an older one there, or a later one that was [`seen`](SignedEntries::with_seen).
#[derive(Debug)]
pub struct SignedEntries {
    directory: PathBuf,
    key: VerifierKey,
    elsewhere: Vec<PathBuf>,
    entries: Entries,
    tree: Tree,
    /// The checkpoint, under the name by which an error calls it.
    signed: (PathBuf, Checkpoint),
    /// Others that the log must contain.
    seen: Vec<(PathBuf, Checkpoint)>,
    begin: u64,
}

impl SignedEntries {
    /// Of the log in `directory`, up to its latest checkpoint, with closed shards that lie elsewhere.
    ///
    /// # Errors
    /// When the checkpoint is refused, or a journal is missing, is none, or is another log's.
    pub fn open(
        directory: &Path,
        key: &VerifierKey,
        elsewhere: &[PathBuf],
    ) -> Result<Self, VerifyError> {
        // First the checkpoint: the journal only grows beyond it.
        let path = directory.join(CHECKPOINT);
        let own = Checkpoint::read(&path, key).map_err(VerifyError::checkpoint(&path))?;
        let shards = shards::find(directory, elsewhere).map_err(VerifyError::at)?;
        let given = elsewhere.iter().filter_map(|shard| {
            let path = shard.join(CHECKPOINT);
            let closing = Checkpoint::read(&path, key).ok()?;
            Some((path, closing))
        });
        let signed = later(
            (path, own),
            closing::last(&shards, key).into_iter().chain(given),
        );
        let entries = Entries::of(shards, directory)?;
        let journal = entries.reader.journal();
        if journal.origin() != key.origin().as_str() {
            return Err(VerifyError::OtherOrigin {
                found: journal.origin().to_owned(),
                expected: key.origin().to_string(),
            });
        }
        // What a later shard says of the entries before it is under the signature, too.
        let tree = journal.before().clone();
        Ok(Self {
            directory: directory.to_owned(),
            key: key.clone(),
            elsewhere: elsewhere.to_vec(),
            begin: tree.size(),
            entries,
            tree,
            signed,
            seen: Vec::new(),
        })
    }

    /// Of a log of which these checkpoints were shown earlier, each under the name by which an error calls it: the log must
    /// contain what they signed, and is read up to the latest of them. One that ends before the first entry here is passed over.
    #[must_use]
    pub fn with_seen(mut self, seen: Vec<(PathBuf, Checkpoint)>) -> Self {
        self.signed = later(self.signed, seen.iter().cloned());
        self.seen = seen;
        self
    }

    /// Reads all of them, and then hands them out from the first one on.
    ///
    /// # Errors
    /// As [`SignedEntries::next_entry`] for any of the entries.
    pub fn verified(
        mut self,
        mut progress: impl FnMut(Progress),
    ) -> Result<VerifiedEntries, VerifyError> {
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

    /// The first entry that is here; those before it lie in shards that were moved away.
    pub fn begin(&self) -> u64 {
        self.begin
    }

    /// The checkpoint up to which is read.
    pub fn checkpoint(&self) -> &Checkpoint {
        &self.signed.1
    }

    /// What is newer than the file `checkpoint`, as that is now: a log that is written goes on meanwhile.
    pub fn outdated(&self) -> Option<Outdated> {
        let now = Checkpoint::read(&self.directory.join(CHECKPOINT), &self.key).ok()?;
        let (covers, size) = (now.head().size, self.checkpoint().head().size);
        (covers < size).then(|| Outdated {
            covers,
            newer: self.signed.0.clone(),
            size,
        })
    }

    /// How many entries come after those that were read. Nothing more is said of them: they can be damaged, or anybody's.
    pub fn unsigned_tail(&self) -> Result<u64, VerifyError> {
        let read = self.entries.reader.journal();
        let (first, index, offset) = (read.before().size(), read.index(), read.offset());
        let mut shards = shards::find(&self.directory, &self.elsewhere).map_err(VerifyError::at)?;
        shards.retain(|shard| shard.first >= first);
        let mut rest = LogReader::of(shards).map_err(VerifyError::at)?;
        if rest.journal().length() < offset {
            return Ok(0);
        }
        rest.go_to(index, offset, read.last_time())
            .map_err(VerifyError::at)?;
        loop {
            // By their lengths alone, so that a damaged one does not hide those after it.
            rest.skip_to(u64::MAX).map_err(VerifyError::at)?;
            if !matches!(rest.step(), Ok(Step::Entry(_))) {
                return Ok(rest.journal().index() - index);
            }
        }
    }

    /// How far the reading is.
    pub fn progress(&self) -> Progress {
        let Entries { reader, total, .. } = &self.entries;
        Progress {
            done: reader.done(),
            total: *total,
        }
    }

    /// The next entry; none after the last that is signed. Nothing that was read counts before this returned none.
    ///
    /// # Errors
    /// As [`verify`](crate::verify()) for what is wrong with an entry, and when the entries end before the checkpoint does.
    pub fn next_entry(&mut self) -> Result<Option<Entry<'_>>, VerifyError> {
        let name = |error, signed| {
            let signed = slice::from_ref(signed);
            blame::name_entry(error, &self.directory, &self.elsewhere, signed)
        };
        let read = self.tree.size();
        let of_size = |signed: &&(PathBuf, Checkpoint)| signed.1.head().size == read;
        let is_read = self.checkpoint().head().size <= read;
        let seen = self.seen.iter().filter(of_size);
        let mut due = seen.chain(is_read.then_some(&self.signed));
        if let Some(signed) = due.find(|signed| signed.1.head() != self.tree.head()) {
            let TreeHead { size, root } = signed.1.head();
            let differs = VerifyError::Differs {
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
            // Written since, or closed.
            self.entries.look_again()?;
        }
        let error = match self.entries.reader.step() {
            Ok(Step::Entry(entry)) => {
                self.tree.push_leaf(leaf_hash(entry.bytes));
                return Ok(Some(entry));
            }
            // It was durable when it was signed.
            Ok(Step::Torn(bad)) => bad.into(),
            Ok(Step::End) => VerifyError::Shorter {
                path: self.signed.0.clone(),
                found: self.tree.size(),
                signed: self.signed.1.head().size,
            },
            Err(error) => VerifyError::at(error),
        };
        Err(name(error, &self.signed))
    }

    /// Goes on to a later checkpoint of the same log.
    fn go_on_to(&mut self, signed: (PathBuf, Checkpoint)) -> Result<(), VerifyError> {
        self.signed = signed;
        self.entries.look_again()
    }
}

/// The checkpoint that covers most; the first of those that cover as much.
fn later(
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

/// Reads the entries that the log's latest checkpoint covers, as [`SignedEntries`], and hands out none before all of them were
/// compared with what was signed. For that each is read twice.
#[derive(Debug)]
pub struct VerifiedEntries {
    /// Is at the checkpoint's end always.
    ahead: SignedEntries,
    behind: SignedEntries,
}

impl VerifiedEntries {
    /// Of the log in `directory`, up to its latest checkpoint, with closed shards that lie elsewhere.
    ///
    /// # Errors
    /// As [`SignedEntries::open`], and as [`SignedEntries::next_entry`] for any of the entries.
    pub fn open(
        directory: &Path,
        key: &VerifierKey,
        elsewhere: &[PathBuf],
        progress: impl FnMut(Progress),
    ) -> Result<Self, VerifyError> {
        SignedEntries::open(directory, key, elsewhere)?.verified(progress)
    }

    /// The first entry that is here; those before it lie in shards that were moved away.
    pub fn begin(&self) -> u64 {
        self.behind.begin()
    }

    /// The checkpoint up to which is read.
    pub fn checkpoint(&self) -> &Checkpoint {
        self.behind.checkpoint()
    }

    /// As [`SignedEntries::outdated`]; the newer one can have been the file `checkpoint` itself, before somebody put an older one
    /// there.
    pub fn outdated(&self) -> Option<Outdated> {
        self.ahead.outdated()
    }

    /// As [`SignedEntries::unsigned_tail`].
    pub fn unsigned_tail(&self) -> Result<u64, VerifyError> {
        self.ahead.unsigned_tail()
    }

    /// The next entry; none after the last that is signed.
    ///
    /// # Errors
    /// When the files were changed since they were compared.
    pub fn next_entry(&mut self) -> Result<Option<Entry<'_>>, VerifyError> {
        self.behind.next_entry()
    }

    /// Goes on to the log's latest checkpoint, once all entries before were read; stays where it is while an older one is there,
    /// which [`VerifiedEntries::outdated`] tells.
    ///
    /// # Errors
    /// When that checkpoint is refused, or as [`SignedEntries::next_entry`] for any of the entries.
    pub fn look_again(&mut self) -> Result<(), VerifyError> {
        let path = self.ahead.directory.join(CHECKPOINT);
        let latest = Checkpoint::read(&path, &self.ahead.key);
        let latest = latest.map_err(VerifyError::checkpoint(&path))?;
        let (known, found) = (self.ahead.checkpoint().head(), latest.head());
        if found.size < known.size || found == known {
            return Ok(());
        }
        let latest = (path, latest);
        self.ahead.go_on_to(latest.clone())?;
        while self.ahead.next_entry()?.is_some() {}
        self.behind.go_on_to(latest)
    }
}
